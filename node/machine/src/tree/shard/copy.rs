//! The live copy of a split: sends the child's partitions out of a tree that keeps changing, and stores them in the
//! child's tree.
//!
//! As in pre-copy migration, a walk sends every node once, and a node that changes is sent again. The child always gets
//! a node's directories before the node. So the child is a valid tree after every piece, and equals its half of the
//! parent once nothing is left to send.

use crate::tree::apply::remove::Below;
use crate::tree::layout::node::{NewNode, Node};
use crate::tree::layout::slab::Slot;
use crate::tree::layout::walk::Walk;
use crate::tree::{ApplyContext, NodeRecord, ROOT, Tree};
use bytes::Bytes;
use dtkv_contract::keyspace::partition;
use dtkv_contract::v1::Shard;
use dtkv_node_base::peer_v1::CopiedRecord;
use dtkv_node_base::planted::{self, Mistake};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Each visited node counts this much against the size of a piece, even if it is not sent. That bounds the time for
/// which the tree is locked.
const VISIT_BYTES: usize = 64;
/// A write changes all directories above its key, and those of a deep key would fill many pieces. The child has their
/// keys already and only looks them up, so such a key counts only this fraction of its length.
const KNOWN_KEY_DIVISOR: usize = 16;

/// The progress of a copy. Only the leader has it, and it affects no result.
pub(in crate::tree) struct Outgoing {
    child: Shard,
    /// The last key of the walk; None after its end.
    walked: Option<Arc<[u8]>>,
    /// The create indexes of that node and of its directories, from the top.
    walked_path: Vec<u64>,
    /// The index of the tree's last change before the copy.
    began_at: u64,
    changed: BTreeSet<Arc<[u8]>>,
}

impl Outgoing {
    fn moves(&self, key: &[u8]) -> bool {
        partition::of(key, self.child.partition_depth).is_some_and(|partition| self.child.has(partition))
    }

    /// Sends a node of the walk, if it belongs to the child.
    fn visit(&mut self, node: &Node, writer: &mut Writer) {
        writer.bytes += VISIT_BYTES;
        if self.moves(&node.key) {
            self.changed.remove(&node.key);
            writer.add_node(node, false);
        }
    }

    #[cold]
    pub(in crate::tree) fn mark_changed(&mut self, key: &Arc<[u8]>) {
        if self.moves(key) {
            self.changed.insert(key.clone());
        }
    }
}

/// The records of one piece.
#[derive(Default)]
struct Writer {
    records: Vec<CopiedRecord>,
    bytes: usize,
    last_key: Arc<[u8]>,
}

impl Writer {
    /// Adds a node. `is_known` says that the child already stores this key.
    fn add_node(&mut self, node: &Node, is_known: bool) {
        let mut record = Vec::new();
        node.record().encode(&mut record);
        self.add(&node.key, record.into(), is_known);
    }

    fn add(&mut self, key: &Arc<[u8]>, record: Bytes, is_known: bool) {
        let shared = key.iter().zip(self.last_key.iter()).take_while(|(own, last)| own == last).count();
        let rest = Bytes::copy_from_slice(&key[shared..]);
        // The child stores each new key whole.
        let key_bytes = if is_known { rest.len().max(key.len() / KNOWN_KEY_DIVISOR) } else { key.len() };
        self.bytes += key_bytes + record.len();
        self.records.push(CopiedRecord { shared: shared as u32, rest, record });
        self.last_key = key.clone();
    }
}

impl Tree {
    /// Begins a copy for this child, or ends it.
    pub(crate) fn copy_to(&mut self, child: Option<Shard>) {
        let began_at = self.slab[ROOT].meta.update_index;
        self.outgoing = child.map(|child| {
            let (walked_path, changed) = Default::default();
            Box::new(Outgoing { child, walked: Some(Arc::default()), walked_path, began_at, changed })
        });
    }

    /// Whether a copy has yet to send some nodes for the first time.
    pub fn is_walking(&self) -> bool {
        self.outgoing.as_ref().is_some_and(|outgoing| outgoing.walked.is_some())
    }

    /// The number of keys that have changed since a copy began, and that it has yet to send.
    pub fn unsent_changes(&self) -> usize {
        self.outgoing.as_ref().map_or(0, |outgoing| outgoing.changed.len())
    }

    /// Takes records until the byte budget `budget` is used up. Returns `None` if no copy is running.
    pub(crate) fn copy_out(&mut self, budget: &mut usize) -> Option<Vec<CopiedRecord>> {
        let mut outgoing = self.outgoing.take()?;
        let mut writer = Writer::default();
        self.continue_walk(&mut outgoing, &mut writer, *budget);
        self.copy_changes(&mut outgoing, &mut writer, *budget);
        self.outgoing = Some(outgoing);
        *budget = budget.saturating_sub(writer.bytes);
        Some(writer.records)
    }

    fn continue_walk(&self, outgoing: &mut Outgoing, writer: &mut Writer, bytes_max: usize) {
        let Some(after) = outgoing.walked.take() else { return };
        let mut walk = Walk::after(self, ROOT, &after, true).peekable();
        let Some(first) = walk.peek() else { return };
        for dir in self.replaced_dirs(first, &outgoing.walked_path) {
            outgoing.visit(dir, writer);
        }
        for node in walk {
            outgoing.visit(node, writer);
            if writer.bytes >= bytes_max {
                outgoing.walked = Some(node.key.clone());
                outgoing.walked_path = self.path_to(node).iter().map(|it| it.meta.create_index).collect();
                return;
            }
        }
    }

    /// The directories above the walk's next node that were created again since the walk passed them. The child empties
    /// such a directory when it gets the new one, so the directory must be sent before anything below it.
    fn replaced_dirs(&self, next: &Node, walked_path: &[u64]) -> Vec<&Node> {
        let mut dirs = self.path_to(&self.slab[next.parent]);
        let same = dirs.iter().zip(walked_path).take_while(|(dir, index)| dir.meta.create_index == **index);
        let same_count = same.count();
        dirs.split_off(same_count)
    }

    /// A node and its directories from the top, without the root.
    fn path_to<'a>(&'a self, node: &'a Node) -> Vec<&'a Node> {
        let upwards = std::iter::successors(Some(node), |node| Some(&self.slab[node.parent]));
        let mut path = Vec::from_iter(upwards.take_while(|node| !node.key.is_empty()));
        path.reverse();
        path
    }

    /// Sends the keys that have changed, once the walk has ended. A directory sorts before the keys below it, so the
    /// child has the current directories of the first changed key.
    fn copy_changes(&self, outgoing: &mut Outgoing, writer: &mut Writer, bytes_max: usize) {
        while writer.bytes < bytes_max
            && let Some(key) = outgoing.changed.pop_first()
        {
            debug_assert!(outgoing.walked.is_none(), "changes must follow the whole walk");
            writer.bytes += VISIT_BYTES;
            match self.find(&key).map(|slot| &self.slab[slot]) {
                Some(node) => {
                    let is_known = node.is_dir() && node.meta.create_index <= outgoing.began_at;
                    writer.add_node(node, is_known);
                }
                None if planted::has(Mistake::RemovalsNotCopied) => {}
                None => writer.add(&key, Bytes::new(), false),
            }
        }
    }

    /// Stores the records of a piece, without events. None if one is malformed.
    pub(crate) fn copy_in(&mut self, at: ApplyContext, records: &[CopiedRecord]) -> Option<()> {
        // A missing key reports the index of its nearest directory. Raise it, so that every watch from the parent sees
        // a change.
        self.touch(at, ROOT);
        let mut key = Vec::new();
        for CopiedRecord { shared, rest, record } in records {
            key.truncate(*shared as usize);
            key.extend_from_slice(rest);
            if !record.is_empty() {
                self.store_copy(at, &key, NodeRecord::decode(record).ok()?)?;
            } else if let Some(slot) = self.find(&key) {
                let parent = self.remove_copy(slot);
                self.prune(at, parent);
            }
        }
        Some(())
    }

    fn store_copy(&mut self, at: ApplyContext, key: &[u8], record: NodeRecord) -> Option<()> {
        // A directory that was removed and created again has lost its old contents.
        let is_same_dir = |node: &Node| {
            node.is_dir() && record.value.is_none() && node.meta.create_index == record.meta.create_index
        };
        let parent = match self.find(key) {
            Some(slot) if is_same_dir(&self.slab[slot]) => {
                self.update_dir(slot, record);
                return Some(());
            }
            Some(slot) => self.remove_copy(slot),
            None => self.parent_for_copy(at, key)?,
        };
        self.place(
            parent,
            key,
            record.meta,
            NewNode { value: record.value.as_deref(), lock: record.lock, ttl: record.ttl },
        );
        Some(())
    }

    /// Finds the directory for a copied node, and creates the implicit directories above the partitions.
    fn parent_for_copy(&mut self, at: ApplyContext, key: &[u8]) -> Option<Slot> {
        let Some(dir) = memchr::memrchr(b'.', key).map(|dot| &key[..dot]) else { return Some(ROOT) };
        match self.find(dir) {
            None if self.is_above_partitions(dir) => {
                let parent = self.parent_for_copy(at, dir)?;
                Some(self.insert(at, parent, dir, NewNode::permanent(None)))
            }
            found => found.filter(|slot| self.slab[*slot].is_dir()),
        }
    }

    fn update_dir(&mut self, slot: Slot, record: NodeRecord) {
        self.unindex_ttl(slot);
        self.bytes -= self.slab[slot].heap_bytes();
        let node = self.change(slot);
        node.meta = record.meta;
        node.ttl = record.ttl;
        self.bytes += self.slab[slot].heap_bytes();
        self.index_ttl(slot);
    }

    /// Removes a node with everything below it, and returns its directory, which keeps its index.
    fn remove_copy(&mut self, slot: Slot) -> Slot {
        let parent = self.disown(slot);
        match self.below(slot) {
            Below::Few(all) => all.into_iter().chain([slot]).for_each(|slot| drop(self.take_body(slot))),
            Below::Many(with_ttl) => with_ttl.into_iter().chain([slot]).for_each(|slot| self.free(slot)),
        }
        parent
    }
}
