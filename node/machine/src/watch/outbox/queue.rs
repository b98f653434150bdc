//! Events that wait to be sent on a stream.

use crate::watch::history::{EntryEvents, NodeHistory};
use std::collections::VecDeque;
use std::sync::Arc;

/// An event for one watch.
pub(super) struct Queued {
    pub id: u32,
    pub at: u32,
    pub batch: Arc<EntryEvents>,
}

/// Events in order. One event keeps its whole entry in memory, so the size of the entry counts, but only once
/// for adjacent events of the same entry.
#[derive(Default)]
pub(super) struct Queue {
    events: VecDeque<Queued>,
    bytes: u64,
    /// The node-wide accounting of queued entries. Set by the first push.
    node: Option<Arc<NodeHistory>>,
}

const SLOT_BYTES: u64 = size_of::<Queued>() as u64;

impl Queue {
    /// Whether another event may be queued if all together may use `bytes_max` of memory. The events of one
    /// entry stay together, unless so many watches wait for them that the queue itself takes more memory than
    /// the entry.
    pub fn has_capacity(&self, batch: &Arc<EntryEvents>, bytes_max: u64) -> bool {
        let own = if is_of(self.events.back(), batch) { 2 * batch.bytes() } else { 0 };
        self.bytes <= bytes_max + own
    }

    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// The index of the next event for one of these watches.
    pub fn first_index(&self, is_chosen: impl Fn(u32) -> bool) -> Option<u64> {
        self.events.iter().find(|event| is_chosen(event.id)).map(|event| event.batch.index)
    }

    /// Removes the next event if it is the same event for another watch, and returns this watch.
    pub fn pop_same(&mut self, event: &Queued) -> Option<u32> {
        let next = self.events.front()?;
        let is_same = next.at == event.at && Arc::ptr_eq(&next.batch, &event.batch);
        if is_same { self.pop().map(|next| next.id) } else { None }
    }

    /// Keeps the events of the watches with these ids.
    pub fn retain(&mut self, keep: impl Fn(u32) -> bool) {
        let mut before = std::mem::take(self);
        let Some(node) = before.node.clone() else { return };
        std::iter::from_fn(|| before.pop())
            .filter(|event| keep(event.id))
            .for_each(|event| self.push(event, &node));
    }

    pub fn push(&mut self, event: Queued, node: &Arc<NodeHistory>) {
        debug_assert!(
            self.events
                .back()
                .is_none_or(|last| !Arc::ptr_eq(&last.batch, &event.batch) || last.at <= event.at),
            "the events of entry {} must be queued in order, but event {} is late",
            event.batch.index,
            event.at
        );
        self.bytes += SLOT_BYTES;
        if !is_of(self.events.back(), &event.batch) {
            self.bytes += event.batch.bytes();
            self.node.get_or_insert_with(|| node.clone()).record_queued(&event.batch);
        }
        self.events.push_back(event);
    }

    pub fn pop(&mut self) -> Option<Queued> {
        let event = self.events.pop_front()?;
        self.bytes -= SLOT_BYTES;
        if !is_of(self.events.front(), &event.batch) {
            self.bytes -= event.batch.bytes();
            self.node.iter().for_each(|node| node.record_dequeued(&event.batch));
        }
        debug_assert!(
            !self.is_empty() || self.bytes == 0,
            "an empty queue must have no bytes, but has {}",
            self.bytes
        );
        Some(event)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        while self.pop().is_some() {}
    }
}

fn is_of(event: Option<&Queued>, batch: &Arc<EntryEvents>) -> bool {
    event.is_some_and(|event| Arc::ptr_eq(&event.batch, batch))
}
