//! The last state of each key that has changed during a scan, and its merge with the pages. It does no I/O.

use crate::Torn;
use bytes::Bytes;
use dtkv_contract::Node;
use dtkv_contract::key::{ancestors, by_segment, covers, is_below, parent};
use dtkv_contract::keyspace::partition;
use dtkv_contract::v1::{EventKind, WatchedEvent};
use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::iter;

/// The memory of a change besides its key and value, with the unused space in the map.
const CHANGE_BYTES: usize = 2 * size_of::<(Sorted, Change)>();

/// The changes during a scan. A changed node has only its key, value and kind, and the index of its last change.
pub struct Overlay {
    top: Bytes,
    partition_depth: u32,
    changes: BTreeMap<Sorted, Change>,
    bytes: usize,
}

/// A key in the order of a recursive listing.
#[derive(PartialEq, Eq)]
struct Sorted(Bytes);

impl Ord for Sorted {
    fn cmp(&self, other: &Sorted) -> Ordering {
        by_segment(&self.0, &other.0)
    }
}

impl PartialOrd for Sorted {
    fn partial_cmp(&self, other: &Sorted) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Default)]
struct Change {
    state: State,
    index: u64,
    is_temporary: bool,
    /// Whether any event of the key was of a permanent node.
    was_permanent: bool,
}

#[derive(Default)]
enum State {
    #[default]
    Removed,
    Directory,
    Value(Bytes),
}

impl Change {
    fn value_bytes(&self) -> usize {
        if let State::Value(value) = &self.state { value.len() } else { 0 }
    }

    fn into_node(self, key: Bytes) -> Option<Node> {
        let node = Node { key, update_index: self.index, temp: self.is_temporary, ..Node::default() };
        match self.state {
            State::Removed => None,
            State::Directory => Some(Node { dir: true, create_index: self.index, ..node }),
            State::Value(value) => Some(Node { value: Some(value), ..node }),
        }
    }
}

impl Overlay {
    pub(crate) fn new(top: Bytes, partition_depth: u32) -> Overlay {
        Overlay { top, partition_depth, changes: BTreeMap::new(), bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Copies key and value, because slices would keep whole responses in memory.
    pub(crate) fn record(&mut self, event: &WatchedEvent) -> Result<(), Torn> {
        let is_temporary = event.temp.ok_or(Torn::Gap)?;
        let state = match event.kind() {
            EventKind::EventPut => State::Value(Bytes::copy_from_slice(&event.value)),
            EventKind::EventMkdir => State::Directory,
            EventKind::EventRemove | EventKind::EventExpire => State::Removed,
            EventKind::EventUnspecified => return Err(Torn::Gap),
        };
        let change = self.changes.entry(Sorted(Bytes::copy_from_slice(&event.key))).or_insert_with(|| {
            self.bytes += CHANGE_BYTES + event.key.len();
            Change::default()
        });
        self.bytes -= change.value_bytes();
        let was_permanent = change.was_permanent || !is_temporary;
        *change = Change { state, index: event.index, is_temporary, was_permanent };
        self.bytes += change.value_bytes();
        Ok(())
    }

    /// The changed keys that are or were permanent.
    pub(crate) fn permanent_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.changes.iter().filter(|(_, change)| change.was_permanent).map(|(key, _)| &key.0)
    }

    /// Merges the changes into the nodes of all pages, which need not fit into memory. A directory keeps the child count of
    /// its page.
    pub fn merge<E>(
        self,
        listed: impl Iterator<Item = Result<Node, E>>,
    ) -> impl Iterator<Item = Result<Node, E>> {
        let mut listed = listed.peekable();
        let mut changes = self.changes.into_iter().peekable();
        let next = move || {
            loop {
                let order = match (listed.peek(), changes.peek()) {
                    (Some(Ok(node)), Some((Sorted(key), _))) => by_segment(&node.key, key),
                    (None, Some(_)) => Ordering::Greater,
                    _ => Ordering::Less,
                };
                match order {
                    Ordering::Less => return listed.next(),
                    Ordering::Equal => drop(listed.next()),
                    Ordering::Greater => {}
                }
                let (Sorted(key), change) = changes.next()?;
                if let Some(node) = change.into_node(key) {
                    return Some(Ok(node));
                }
            }
        };
        with_implicit_directories(iter::from_fn(next), self.top, self.partition_depth)
    }

    /// Like [`Overlay::merge`], in memory and with exact child counts.
    pub fn apply(self, listed: Vec<Node>) -> Vec<Node> {
        let Ok(mut nodes) = self.merge(listed.into_iter().map(Ok)).collect::<Result<Vec<Node>, Infallible>>();
        let mut counts = HashMap::<Bytes, u32>::new();
        for node in nodes.iter_mut().rev() {
            node.child_count = counts.remove(&node.key).unwrap_or(0);
            *counts.entry(node.key.slice_ref(parent(&node.key))).or_default() += 1;
        }
        nodes
    }
}

/// A directory above the partitions exists while something is below it, and has no events. So this drops the listed
/// ones below `top`, and derives them from the other keys.
fn with_implicit_directories<E>(
    nodes: impl Iterator<Item = Result<Node, E>>,
    top: Bytes,
    partition_depth: u32,
) -> impl Iterator<Item = Result<Node, E>> {
    let mut last = Bytes::new();
    nodes.flat_map(move |next| {
        let is_implicit = |key: &[u8]| is_below(key, &top) && partition::of(key, partition_depth).is_none();
        let mut new_parents = Vec::new();
        let mut is_kept = true;
        match &next {
            Ok(node) if is_implicit(&node.key) => is_kept = false,
            Ok(node) => {
                let dirs = ancestors(&node.key).filter(|dir| is_implicit(dir) && !covers(dir, &last));
                new_parents.extend(dirs.map(|dir| Node {
                    key: node.key.slice_ref(dir),
                    dir: true,
                    ..Node::default()
                }));
                last = node.key.clone();
            }
            Err(_) => {}
        }
        new_parents.into_iter().rev().map(Ok).chain(is_kept.then_some(next))
    })
}
