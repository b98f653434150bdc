//! A k-way merge of the sorted pages of shards into one page. It does no I/O.
//!
//! A node's position is certain once every shard has been read up to its key. Each shard is first asked for little more
//! than its share of the page, and again only if its page has ended too early.

use bytes::Bytes;
use dtkv_contract::limits::LIST_BYTES_MAX;
use dtkv_contract::v1::Node;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::tree::NODE_OVERHEAD_BYTES;
use prost::Message;
use std::cmp::Ordering;

/// The order of a listing.
pub(super) type Order = fn(&[u8], &[u8]) -> Ordering;

/// How much a page may hold.
#[derive(Clone, Copy)]
pub(super) struct Capacity {
    pub nodes: u32,
    pub bytes: usize,
}

/// Sorted nodes of one shard, or of all.
#[derive(Default)]
pub(super) struct Page {
    pub nodes: Vec<Node>,
    /// The last key that was examined; empty if there are no more.
    pub next: Bytes,
    /// Whether the page has ended because it is full, rather than because a search has reached its limit of work.
    /// Matters only if there are more nodes.
    pub is_full: bool,
}

/// A shard that has more nodes, and where to continue in it.
struct Remainder {
    shard: u32,
    after: Bytes,
    may_continue: bool,
}

pub(super) struct Merge {
    order: Order,
    capacity: Capacity,
    nodes: Vec<Node>,
    /// The size of the nodes that were added since the last sort.
    unsorted_bytes: usize,
    remainders: Vec<Remainder>,
}

pub(super) fn bytes_of(node: &Node) -> usize {
    let label = node.owner_label.as_ref().map_or(0, Message::encoded_len);
    NODE_OVERHEAD_BYTES + label + node.key.len() + node.value().len()
}

impl Merge {
    /// Starts the page after the key `after`, which is empty for the first page.
    pub fn new(order: Order, capacity: Capacity, shards: u32, after: &Bytes) -> Merge {
        let remainders =
            (0..shards).map(|shard| Remainder { shard, after: after.clone(), may_continue: true }).collect();
        Merge { order, capacity, nodes: Vec::new(), unsorted_bytes: 0, remainders }
    }

    /// The shards to ask next, after which keys, and for how much. Empty once the page is complete.
    pub fn next_requests(&mut self) -> Vec<(u32, Bytes, Capacity)> {
        let fitting = self.sort();
        let order = self.order;
        let last = self.is_full(fitting).then(|| &self.nodes[fitting - 1].key);
        let stops = self.remainders.iter().filter(|rest| !rest.may_continue).map(|rest| &rest.after);
        let end = stops.chain(last).min_by(|a, b| order(a, b)).cloned();
        if end.is_some() && planted::has(Mistake::PageCutTooLate) {
            return Vec::new();
        }
        let is_short = |rest: &mut Remainder| end.as_ref().is_none_or(|end| order(&rest.after, end).is_lt());
        let short: Vec<Remainder> = self.remainders.extract_if(.., is_short).collect();
        let capacity = self.share(short.len());
        short.into_iter().map(|rest| (rest.shard, rest.after, capacity)).collect()
    }

    /// How much to request from each shard: its share plus a margin, because hashing makes the count vary by about its
    /// square root.
    fn share(&self, shards: usize) -> Capacity {
        let nodes = self.capacity.nodes.div_ceil(shards.max(1) as u32);
        let bytes = self.capacity.bytes / shards.max(1);
        Capacity {
            nodes: nodes.saturating_add(3 * nodes.isqrt()).min(self.capacity.nodes),
            bytes: (bytes + bytes / 5).min(self.capacity.bytes),
        }
    }

    /// Adds the page that a shard has returned.
    pub fn add(&mut self, shard: u32, page: Page) {
        self.unsorted_bytes += page.nodes.iter().map(bytes_of).sum::<usize>();
        self.nodes.extend(page.nodes);
        if !page.next.is_empty() {
            self.remainders.push(Remainder { shard, after: page.next, may_continue: page.is_full });
        }
        if self.unsorted_bytes > 2 * LIST_BYTES_MAX {
            self.sort();
        }
    }

    /// Sorts the nodes, and returns how many fit. One more is kept, to show that the page is not the last.
    fn sort(&mut self) -> usize {
        let order = self.order;
        if std::mem::take(&mut self.unsorted_bytes) > 0 {
            self.nodes.sort_by(|a, b| order(&a.key, &b.key));
            // Several shards have the directories above the partitions.
            self.nodes.dedup_by(|a, b| a.key == b.key);
        }
        let mut bytes = 0;
        let fits = |(at, node): &(u32, &Node)| {
            bytes += bytes_of(node);
            *at == 0 || *at < self.capacity.nodes && bytes <= self.capacity.bytes
        };
        let fitting = (0..).zip(&self.nodes).take_while(fits).count();
        self.nodes.truncate(fitting + 1);
        fitting
    }

    fn is_full(&self, fitting: usize) -> bool {
        fitting < self.nodes.len() || fitting >= self.capacity.nodes.max(1) as usize
    }

    /// Returns the page. Call it once [`Merge::next_requests`] is empty.
    pub fn finish(mut self) -> Page {
        let fitting = self.sort();
        let order = self.order;
        let is_full = self.is_full(fitting);
        let has_more = fitting < self.nodes.len() || !self.remainders.is_empty();
        let mut nodes = self.nodes;
        nodes.truncate(fitting);
        let last = if is_full && has_more { nodes.last().map(|node| node.key.clone()) } else { None };
        let stops = self.remainders.into_iter().filter(|rest| !rest.may_continue).map(|rest| rest.after);
        let next = stops.chain(last.clone()).min_by(|a, b| order(a, b));
        nodes.truncate(
            nodes.partition_point(|node| next.as_ref().is_none_or(|next| order(&node.key, next).is_le())),
        );
        Page { nodes, is_full: last.is_some() && next == last, next: next.unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_checker::planted::assert_found;
    use dtkv_contract::key::by_segment;
    use proptest::collection::btree_map;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// For each key: its shards as bits, and the size of its value if it matches the search. Then the nodes and bytes
    /// of a page, and the keys that a shard examines in one step.
    type Case = (BTreeMap<String, (u8, Option<usize>)>, u32, usize, usize);

    fn cases() -> impl Strategy<Value = Case> {
        let shards = prop_oneof![3 => Just(1), 3 => (0..8).prop_map(|shard| 1_u8 << shard), 1 => 1_u8..];
        let keys = btree_map("[a-][ab-]?(\\.[ab]){0,2}", (shards, proptest::option::of(0..300_usize)), 0..50);
        (keys, 1..30_u32, 0..4_000_usize, 1..30_usize)
    }

    fn pages_have_every_match_once((keys, nodes, bytes, work): Case) -> Result<(), TestCaseError> {
        let mut keys = Vec::from_iter(keys);
        keys.sort_by(|a, b| a.0.split('.').cmp(b.0.split('.')));
        let node = |key: &str, size| Node {
            key: key.to_owned().into(),
            value: Some(vec![0; size].into()),
            ..Node::default()
        };
        let step = |shard: u32, after: Bytes, capacity: Capacity| {
            let mut page = Page::default();
            let mut used = 0;
            let own = keys.iter().filter(|(key, (shards, _))| {
                shards >> shard & 1 == 1 && by_segment(key.as_bytes(), &after).is_gt()
            });
            for (examined, (key, (_, size))) in own.enumerate() {
                let found = size.map(|size| node(key, size));
                used += found.as_ref().map_or(0, bytes_of);
                page.is_full = page.nodes.len() >= capacity.nodes as usize || used > capacity.bytes;
                if examined > 0 && (page.is_full || examined == work) {
                    return page;
                }
                page.nodes.extend(found);
                page.next = key.clone().into();
            }
            Page { nodes: page.nodes, ..Page::default() }
        };
        let mut listed = Vec::new();
        let mut after = Some(Bytes::new());
        while let Some(key) = after {
            let mut merge = Merge::new(by_segment, Capacity { nodes, bytes }, 8, &key);
            while let questions = merge.next_requests()
                && !questions.is_empty()
            {
                questions
                    .into_iter()
                    .for_each(|(shard, after, capacity)| merge.add(shard, step(shard, after, capacity)));
            }
            let page = merge.finish();
            prop_assert!(page.nodes.len() <= nodes as usize);
            prop_assert!(page.nodes.len() == 1 || page.nodes.iter().map(bytes_of).sum::<usize>() <= bytes);
            listed.extend(page.nodes);
            after = Some(page.next).filter(|next| !next.is_empty());
        }
        prop_assert_eq!(
            listed,
            Vec::from_iter(keys.iter().filter_map(|(key, (_, size))| Some(node(key, (*size)?))))
        );
        Ok(())
    }

    proptest! {
        #[test]
        fn merged_pages_list_what_one_tree_would(case in cases()) {
            pages_have_every_match_once(case)?;
        }
    }

    #[test]
    fn a_page_that_is_cut_too_late_is_found() {
        assert_found(|| Mistake::PageCutTooLate.plant(), &cases(), pages_have_every_match_once);
    }
}
