//! Fair queueing for forwarded calls and their answers, by deficit round robin.
//!
//! In FIFO order, a small call would wait behind all uploads of other keyspaces. So each *flow* has a queue of its own,
//! and the flows share the link equally by bytes. The messages of one flow keep their order.

use dtkv_node_base::ids::FlowId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::time::Instant;

/// The bytes that a flow may send in each round.
const QUANTUM_BYTES: usize = 16 << 10;

/// Identifies a message while it waits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket {
    flow: FlowId,
    number: u64,
}

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    /// Only flows that have messages.
    flows: FxHashMap<FlowId, Flow>,
    /// The flows that have messages, in round-robin order.
    round: VecDeque<FlowId>,
    last_number: u64,
}

#[derive(Debug, Default)]
struct Flow {
    entries: VecDeque<Entry>,
    bytes: usize,
    deficit: usize,
}

#[derive(Debug)]
struct Entry {
    message: pb::Message,
    bytes: usize,
    number: u64,
    queued_at: Instant,
}

impl FairQueue {
    pub fn is_empty(&self) -> bool {
        self.round.is_empty()
    }

    /// The bytes queued in the flow of this group.
    pub fn bytes_of(&self, group_id: u32) -> usize {
        self.flows.get(&FlowId::of(group_id)).map_or(0, |flow| flow.bytes)
    }

    pub fn push(&mut self, message: pb::Message, bytes: usize, now: Instant) -> Ticket {
        self.last_number += 1;
        let ticket = Ticket { flow: FlowId::of(message.group_id), number: self.last_number };
        let flow = self.flows.entry(ticket.flow).or_default();
        if flow.entries.is_empty() {
            self.round.push_back(ticket.flow);
        }
        flow.bytes += bytes;
        flow.entries.push_back(Entry { message, bytes, number: ticket.number, queued_at: now });
        ticket
    }

    /// Takes the next message and its size, unless it is larger than `bytes_max`. The time that a call has waited is
    /// deducted from its timeout.
    pub fn pop(&mut self, bytes_max: usize, now: Instant) -> Option<(pb::Message, usize)> {
        let id = self.next_flow()?;
        let flow = self.flows.get_mut(&id)?;
        let first_bytes = flow.entries.front()?.bytes;
        if first_bytes > bytes_max {
            return None;
        }
        flow.deficit -= first_bytes;
        let Entry { mut message, bytes, queued_at, .. } = self.take(id, 0)?;
        if let Some(Body::Forwarded(call)) = &mut message.body {
            let waited = now.saturating_duration_since(queued_at);
            call.timeout_us = call.timeout_us.saturating_sub(waited.as_micros() as u64);
        }
        Some((message, bytes))
    }

    /// Drops a message if it still waits, and returns its size.
    pub fn remove(&mut self, ticket: Ticket) -> Option<usize> {
        let entries = &self.flows.get(&ticket.flow)?.entries;
        let position = entries.binary_search_by_key(&ticket.number, |entry| entry.number).ok()?;
        self.take(ticket.flow, position).map(|entry| entry.bytes)
    }

    /// Goes round until the deficit of a flow covers its first message.
    fn next_flow(&mut self) -> Option<FlowId> {
        loop {
            let id = *self.round.front()?;
            let flow = self.flows.get_mut(&id)?;
            if flow.entries.front()?.bytes <= flow.deficit {
                return Some(id);
            }
            flow.deficit += QUANTUM_BYTES;
            self.round.rotate_left(1);
        }
    }

    fn take(&mut self, id: FlowId, position: usize) -> Option<Entry> {
        let flow = self.flows.get_mut(&id)?;
        let entry = flow.entries.remove(position)?;
        flow.bytes -= entry.bytes;
        if flow.entries.is_empty() {
            self.flows.remove(&id);
            let round_index = self.round.iter().position(|other| *other == id)?;
            self.round.remove(round_index);
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::keyspace::CATALOG_GROUP;
    use dtkv_node_base::clock;
    use std::time::Duration;

    const APP: u32 = CATALOG_GROUP + 1_000;
    const OTHER: u32 = CATALOG_GROUP + 2_000;

    fn push(queue: &mut FairQueue, group_id: u32, call: u64, bytes: usize) -> Ticket {
        queue.push(pb::Message { group_id, call, ..pb::Message::default() }, bytes, clock::now())
    }

    fn drain(queue: &mut FairQueue) -> Vec<u64> {
        std::iter::from_fn(|| queue.pop(usize::MAX, clock::now())).map(|(message, _)| message.call).collect()
    }

    #[test]
    fn small_calls_overtake_only_the_large_ones_of_other_keyspaces() {
        let mut queue = FairQueue::default();
        push(&mut queue, OTHER, 1, 500_000);
        push(&mut queue, OTHER + 1, 2, 100);
        push(&mut queue, APP, 3, 100);
        push(&mut queue, CATALOG_GROUP, 4, 100);
        push(&mut queue, 7, 5, 100);
        assert_eq!(queue.bytes_of(OTHER + 2), 500_100);
        assert_eq!(drain(&mut queue), [3, 4, 5, 1, 2]);
        assert!(queue.is_empty() && queue.flows.is_empty());
    }

    #[test]
    fn busy_keyspaces_send_equal_bytes() {
        let mut queue = FairQueue::default();
        (0..2).for_each(|_| _ = push(&mut queue, OTHER, 1, 2 * QUANTUM_BYTES));
        (0..4).for_each(|_| _ = push(&mut queue, APP, 2, QUANTUM_BYTES));
        assert_eq!(drain(&mut queue), [2, 1, 2, 2, 1, 2]);
    }

    #[test]
    fn only_a_message_that_still_waits_is_removed() {
        let mut queue = FairQueue::default();
        let [first, second, _] = [1, 2, 3].map(|call| push(&mut queue, APP, call, 100));
        let alone = push(&mut queue, OTHER, 4, 50);
        assert!(queue.pop(99, clock::now()).is_none());
        assert!(queue.pop(100, clock::now()).is_some());
        assert_eq!([first, second, alone].map(|ticket| queue.remove(ticket)), [None, Some(100), Some(50)]);
        assert_eq!(drain(&mut queue), [3]);
    }

    #[test]
    fn the_peer_gets_only_the_time_that_is_left() {
        let call = |timeout_us| pb::Message {
            body: Some(Body::Forwarded(pb::ForwardedCall { timeout_us, ..pb::ForwardedCall::default() })),
            ..pb::Message::default()
        };
        let mut queue = FairQueue::default();
        let now = clock::now();
        queue.push(call(5_000), 10, now);
        assert_eq!(queue.pop(10, now + Duration::from_millis(2)), Some((call(3_000), 10)));
    }
}
