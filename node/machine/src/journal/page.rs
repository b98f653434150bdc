//! Keyset pagination for reads of the history. Every item has a *position*, which sorts as bytes and means the same on
//! every shard. A continuation is the last position that was examined, so it stays valid through splits and trimming.

use bytes::Bytes;
use dtkv_contract::history::PAGE_ITEMS_MAX;
use dtkv_contract::key::by_segment;
use dtkv_contract::limits::LIST_BYTES_MAX;
use dtkv_contract::v1::{Edit, KeyChange, Node};
use prost::Message;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The overhead of an item in a page, besides its encoded form.
const ITEM_BYTES: usize = 32;
/// The length of the prefix (time and index) before the key, in the position of a change.
pub(super) const POINT_BYTES: usize = 16;

/// Selects one page.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// Empty for the root.
    pub key: Bytes,
    /// The continuation of the previous page; empty for the first page.
    pub after: Bytes,
    /// Maximum number of items; 0 = as many as fit.
    pub limit: u32,
    /// Omits the values.
    pub keys_only: bool,
    /// Includes everything below the key.
    pub recursive: bool,
}

impl Query {
    /// The key in the continuation of a listing or a diff; empty for the first page.
    pub fn after_key(&self) -> Vec<u8> {
        key_at(&self.after)
    }

    /// The continuation that follows a key, in a listing or a diff.
    pub fn position_of(key: &[u8]) -> Bytes {
        key.iter().map(|byte| if *byte == b'.' { 0 } else { *byte }).collect()
    }
}

pub(super) fn key_at(position: &[u8]) -> Vec<u8> {
    position.iter().map(|byte| if *byte == 0 { b'.' } else { *byte }).collect()
}

fn items_max(limit: u32) -> usize {
    if limit == 0 { PAGE_ITEMS_MAX } else { PAGE_ITEMS_MAX.min(limit as usize) }
}

/// An item of a page.
pub trait Paged: Message {
    /// The sort key of the item.
    fn position(&self) -> Bytes;
}

impl Paged for Node {
    fn position(&self) -> Bytes {
        Query::position_of(&self.key)
    }
}

impl Paged for Edit {
    fn position(&self) -> Bytes {
        Query::position_of(&self.key)
    }
}

/// Changes sort newest first.
impl Paged for KeyChange {
    fn position(&self) -> Bytes {
        let time = (!self.time_ms).to_be_bytes();
        let index = (!self.index).to_be_bytes();
        [&time[..], &index, &Query::position_of(&self.key)].concat().into()
    }
}

/// All items between two positions, sorted.
#[derive(Debug, Default, PartialEq)]
pub struct Page<T> {
    /// May be empty even if more pages follow.
    pub items: Vec<T>,
    /// Empty on the last page.
    pub next: Bytes,
}

impl<T: Paged> Page<T> {
    /// Keeps as many items as fit, and at least one.
    #[must_use]
    pub fn cut(mut self, limit: u32) -> Page<T> {
        let mut budget = PageBudget::new(limit);
        let fitting = self.items.iter().take_while(|item| budget.take(item.encoded_len())).count();
        if fitting < self.items.len() {
            self.items.truncate(fitting);
            self.next = self.items[fitting - 1].position();
        }
        self
    }

    /// Merges the pages that two shards returned for the same continuation, without duplicates.
    #[must_use]
    pub fn merge(self, other: Page<T>, limit: u32) -> Page<T> {
        let next = earlier_end(self.next, other.next);
        let all = self.items.into_iter().chain(other.items).map(|item| (item.position(), item));
        let sorted = BTreeMap::from_iter(all.filter(|(position, _)| next.is_empty() || *position <= next));
        Page { items: sorted.into_values().collect(), next }.cut(limit)
    }
}

/// The continuation that comes first. An empty one stands for the end.
pub(super) fn earlier_end(one: Bytes, other: Bytes) -> Bytes {
    [one, other].into_iter().filter(|next| !next.is_empty()).min().unwrap_or_default()
}

/// Counts items and bytes against the limits of a page.
pub(crate) struct PageBudget {
    items_max: usize,
    items: usize,
    bytes: usize,
}

impl PageBudget {
    pub fn new(limit: u32) -> PageBudget {
        PageBudget { items_max: items_max(limit), items: 0, bytes: 0 }
    }

    /// Counts an item, and returns whether it fits. The first one always does.
    pub fn take(&mut self, bytes: usize) -> bool {
        self.items += 1;
        self.bytes += ITEM_BYTES + bytes;
        !self.is_exceeded()
    }

    fn give_back(&mut self, bytes: usize) {
        self.items -= 1;
        self.bytes -= ITEM_BYTES + bytes;
    }

    fn is_exceeded(&self) -> bool {
        self.items > self.items_max || self.items > 1 && self.bytes > LIST_BYTES_MAX
    }
}

/// A key that sorts by segment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Sorted<'a>(pub &'a [u8]);

impl Ord for Sorted<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        by_segment(self.0, other.0)
    }
}

impl PartialOrd for Sorted<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Takes items in any order, and keeps the first ones that fit into a page.
pub(super) struct Selection<K, V> {
    items: BTreeMap<K, (V, usize)>,
    budget: PageBudget,
    /// Whether items after the last one were left out.
    is_cut: bool,
}

impl<K: Ord + Copy, V> Selection<K, V> {
    pub fn new(limit: u32) -> Selection<K, V> {
        Selection { items: BTreeMap::new(), budget: PageBudget::new(limit), is_cut: false }
    }

    /// The last position, if later ones were left out.
    pub fn end(&self) -> Option<K> {
        if !self.is_cut {
            return None;
        }
        self.items.last_key_value().map(|(position, _)| *position)
    }

    /// Leaves out all later items, as if the page were full. The selection must not be empty.
    pub fn close(&mut self) {
        self.is_cut = true;
    }

    /// Adds an item, and evicts the last ones if the page overflows. If the position is taken, the earlier item stays.
    pub fn add(&mut self, position: K, item: V, bytes: usize) {
        if self.end().is_some_and(|end| position > end) || self.items.contains_key(&position) {
            return;
        }
        self.budget.take(bytes);
        self.items.insert(position, (item, bytes));
        while self.budget.is_exceeded()
            && let Some((_, (_, bytes))) = self.items.pop_last()
        {
            self.budget.give_back(bytes);
            self.is_cut = true;
        }
    }

    pub fn into_items(self) -> impl Iterator<Item = (K, V)> {
        self.items.into_iter().map(|(position, (item, _))| (position, item))
    }
}
