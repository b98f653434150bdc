//! Events for watches.
//!
//! Every change of a visible node becomes one [`Event`], in the order in which the changes were applied. The functions
//! that change nodes emit the events ([`Tree::insert`], [`Tree::overwrite`], [`Tree::empty_slot`]), so no operation can
//! omit one. Two kinds of update emit no event: a directory's new index after a change below it, and the renewal of a
//! TTL. A removal with more events than the event history could keep leaves a gap instead; see [`Tree::limit_events`].

use crate::tree::Tree;
use crate::tree::layout::node::Node;
use bytes::Bytes;
use dtkv_contract::keyspace::partition;
use std::sync::Arc;

/// Memory of an event besides its key and value.
const EVENT_BYTES: usize = 96;

/// The kind of change to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EventKind {
    /// A value was created or overwritten.
    Put = 1,
    /// A node was removed for any reason other than expiry.
    Remove = 2,
    /// A node was removed because its TTL, or that of a directory above it, expired. Also a lock that is
    /// removed together with its expired holder.
    Expire = 3,
    /// A directory or a lock was created.
    Mkdir = 4,
}

/// One change of one node. Its index and time are those of the log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// Whether the node is, or was, a directory.
    pub dir: bool,
    /// Whether the node is, or was, a lock or an entry in one.
    pub lock: bool,
    /// Whether the node is, or was, temporary or a lock, or is below one. Unknown in events that the child of a split
    /// received from a node of release 0.25.0.
    pub temp: Option<bool>,
    /// The full key.
    pub key: Arc<[u8]>,
    /// The new value; only for `Put`. Usually shares the buffer of the entry's operations.
    pub value: Option<Bytes>,
    /// Update index of the node before this change; 0 if the node did not exist.
    pub prev_index: u64,
}

impl Event {
    /// Size of key and value.
    pub fn content_bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }

    /// Memory that the event uses while it is kept.
    #[inline]
    pub fn bytes(&self) -> usize {
        EVENT_BYTES + self.content_bytes()
    }
}

/// Events that have not been taken yet.
#[derive(Default)]
pub(in crate::tree) struct Events {
    pending: Vec<Event>,
    taken_before: usize,
    /// The operations of the current log entry. Events share values with this buffer, not with the
    /// nodes, so that nodes can still be overwritten in place.
    ops: Bytes,
    bytes_max: Option<u64>,
    /// Whether nodes were removed without events.
    pub(in crate::tree) has_gap: bool,
    /// The number of events in the current entry for the contents of removed directories.
    pub(in crate::tree) removed_below: usize,
    /// Directories with fewer segments are implicit.
    pub(in crate::tree) partition_depth: u32,
}

impl Events {
    /// Whether this many events, with keys of this length or longer, may be within the limit.
    pub(in crate::tree) fn can_keep(&self, count: usize, key_bytes: usize) -> bool {
        self.bytes_max.is_none_or(|max| count as u64 * (EVENT_BYTES + key_bytes) as u64 <= max)
    }

    /// Sets the operations that are about to be applied.
    #[inline]
    pub(in crate::tree) fn begin_entry(&mut self, ops: &Bytes) {
        self.ops.clone_from(ops);
        self.removed_below = 0;
    }

    /// Adds the event for a written value or, without a value, for a new directory or lock.
    #[inline]
    pub(in crate::tree) fn written(
        &mut self,
        node: &Node,
        is_temp: bool,
        value: Option<&[u8]>,
        prev_index: u64,
    ) {
        let (kind, dir) = if value.is_some() { (EventKind::Put, false) } else { (EventKind::Mkdir, true) };
        let value = value.map(|value| self.share(value));
        let key = Arc::clone(&node.key);
        self.push(Event { kind, dir, lock: node.lock, temp: Some(is_temp), key, value, prev_index });
    }

    #[inline]
    fn share(&self, value: &[u8]) -> Bytes {
        let ops = self.ops.as_ptr_range();
        let part = value.as_ptr_range();
        if ops.start <= part.start && part.end <= ops.end {
            self.ops.slice_ref(value)
        } else {
            Bytes::copy_from_slice(value)
        }
    }

    /// Adds the event for a removal. `node` must still have its state from before the removal.
    pub(in crate::tree) fn removed(&mut self, kind: EventKind, node: &Node, is_temp: bool) {
        let prev_index = node.meta.update_index;
        self.push(Event {
            kind,
            dir: node.is_dir(),
            lock: node.lock,
            temp: Some(is_temp),
            key: Arc::clone(&node.key),
            value: None,
            prev_index,
        });
    }

    #[inline]
    fn push(&mut self, event: Event) {
        if event.dir && partition::of(&event.key, self.partition_depth).is_none() {
            return;
        }
        if self.pending.capacity() == 0 {
            // Consecutive entries usually cause similar numbers of events.
            self.pending.reserve(self.taken_before.max(1));
        }
        self.pending.push(event);
    }
}

impl Tree {
    /// Sets how many bytes of events the caller can keep. If the removal of a directory would exceed that, together
    /// with earlier removals in the entry, the directory is detached without events. This affects neither results nor
    /// state, so replicas may have different limits.
    #[inline]
    pub fn limit_events(&mut self, bytes_max: u64) {
        self.events.bytes_max = Some(bytes_max);
    }

    /// Whether events were left out since the last call.
    #[inline]
    pub fn take_event_gap(&mut self) -> bool {
        std::mem::take(&mut self.events.has_gap)
    }

    /// Takes the events of all changes since the last call.
    pub fn take_events(&mut self) -> Vec<Event> {
        self.events.taken_before = self.events.pending.len();
        let mut events = std::mem::take(&mut self.events.pending);
        // Foreign nodes still expire, but their new shard reports that.
        if self.has_foreign
            && let Some(shard) = self.shard()
        {
            events.retain(|event| !shard.excludes(&event.key));
        }
        let ops = std::mem::take(&mut self.events.ops);
        // One shared value keeps the whole buffer alive. Copy the values if the events need less than half
        // of its size.
        if events.iter().map(Event::bytes).sum::<usize>() < ops.len() / 2 {
            for value in events.iter_mut().filter_map(|event| event.value.as_mut()) {
                *value = Bytes::copy_from_slice(value);
            }
        }
        events
    }

    /// Number of events that have not been taken yet.
    pub fn event_count(&self) -> usize {
        self.events.pending.len()
    }

    /// Keeps the first `count` events and drops the rest, whose changes were rolled back.
    pub fn truncate_events(&mut self, count: usize) {
        self.events.pending.truncate(count);
    }
}
