//! Estimates what a call costs, in µs of one processor. Pacing follows measured latencies, so only rough proportions matter.

use crate::calls::rights::Guarded;
use crate::calls::{self, Call, Needs};
use dtkv_contract::limits::FRAME_OPS_MAX;
use dtkv_contract::packed::single_ops;
use dtkv_contract::v1::Frame;
use prost::Message;
use std::time::Duration;

/// For a request, for each of its keys, and for each of its bytes.
const WRITE_US: [f64; 3] = [100.0, 3.0, WRITTEN_BYTE_US];
const READ_US: [f64; 3] = [30.0, 1.0, ANSWER_BYTE_US];
const WRITTEN_BYTE_US: f64 = 0.03;
const ANSWER_BYTE_US: f64 = 0.001;
const SCANNED_NODE_US: f64 = 0.1;
const CONNECTION_US: f64 = 500.0;
const SMALL_US_MAX: f64 = 1_000.0;
/// A call waits for at most this part of its TTL, because it may renew a key, and a hold counts from its request.
const TTL_PART: u64 = 8;
/// A heartbeat does not name the TTLs that it renews.
const RENEWAL_WAIT_MAX: Duration = Duration::from_millis(100);

/// Where a call waits. Each queue has the whole pace, so an import holds up neither the reads nor the renewals of its keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Queue {
    Reads,
    Writes,
    Renewals,
    Watches,
}

pub(super) const QUEUES: usize = 4;

#[derive(Clone, Copy)]
pub(crate) struct Work {
    pub queue: Queue,
    pub us: f64,
    pub wait_max: Duration,
}

impl Work {
    pub(super) fn new(queue: Queue, us: f64) -> Work {
        let wait_max = if queue == Queue::Renewals { RENEWAL_WAIT_MAX } else { Duration::MAX };
        Work { queue, us, wait_max }
    }

    fn with_ttl(self, ttl_ms: u64) -> Work {
        Work { wait_max: self.wait_max.min(Duration::from_millis(ttl_ms / TTL_PART)), ..self }
    }

    fn of_request(queue: Queue, keys: usize, bytes: usize) -> Work {
        let [request_us, key_us, byte_us] = match queue {
            Queue::Writes | Queue::Renewals => WRITE_US,
            Queue::Reads | Queue::Watches => READ_US,
        };
        Work::new(queue, request_us + key_us * keys as f64 + byte_us * bytes as f64)
    }

    pub fn of_call<C: Call>(request: &C::Request) -> Work {
        let queue = match C::destination(request).1 {
            Needs::Write if calls::renews(C::METHOD) => Queue::Renewals,
            Needs::Write => Queue::Writes,
            Needs::FreshRead | Needs::AnyReplica => Queue::Reads,
        };
        let mut keys = 0;
        request.needs(&mut |_| keys += 1);
        Work::of_request(queue, keys, request.encoded_len()).with_ttl(C::ttl_ms(request).unwrap_or(u64::MAX))
    }

    pub fn of_frame(frame: &Frame) -> Work {
        if frame.read {
            return Work::of_request(Queue::Reads, FRAME_OPS_MAX.min(frame.count as usize), frame.ops.len());
        }
        let (mut keys, mut has_renewal, mut ttl_ms) = (0, false, u64::MAX);
        for op in single_ops(&frame.ops) {
            keys += 1;
            ttl_ms = ttl_ms.min(op.ttl_ms.unwrap_or(u64::MAX));
            has_renewal |= calls::frame::is_renewal(op.kind);
        }
        let queue = if has_renewal { Queue::Renewals } else { Queue::Writes };
        Work::of_request(queue, keys, frame.ops.len()).with_ttl(ttl_ms)
    }

    /// For the opening of a watch on one shard, or for one of its responses.
    pub fn of_watch(bytes: usize) -> Work {
        Work::of_request(Queue::Watches, 0, bytes)
    }

    pub fn of_scan(nodes: u64) -> Work {
        Work::new(Queue::Reads, SCANNED_NODE_US * nodes as f64)
    }

    pub(super) fn of_answer(queue: Queue, bytes: usize) -> Work {
        // Every replica makes the answer to a write, and may store it.
        let byte_us = if queue == Queue::Reads { ANSWER_BYTE_US } else { WRITTEN_BYTE_US };
        Work::new(queue, byte_us * bytes as f64)
    }

    /// The first call of a connection also pays for that.
    pub fn with_connection(self, is_first: bool) -> Work {
        if is_first { Work { us: self.us + CONNECTION_US, ..self } } else { self }
    }

    pub(super) fn is_small(self) -> bool {
        self.us <= SMALL_US_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::packed::{Kind, Op};
    use dtkv_contract::v1::{PutRequest, TryLockRequest};

    #[test]
    fn a_write_waits_only_for_a_part_of_its_ttl_or_hold() {
        let mut ops = Vec::new();
        Op { ttl_ms: Some(2_000), ..Op::new(Kind::Put, b"a", b"v") }.pack(&mut ops);
        Op::new(Kind::Put, b"b", b"v").pack(&mut ops);
        let all = [
            Work::of_frame(&Frame { ops: ops.into(), ..Default::default() }),
            Work::of_call::<calls::Put>(&PutRequest { ttl_ms: Some(2_000), ..Default::default() }),
            Work::of_call::<calls::TryLock>(&TryLockRequest { hold_ms: 2_000, ..Default::default() }),
            Work::of_call::<calls::KeepAlive>(&Default::default()),
        ];
        assert_eq!(all.map(|work| work.wait_max.as_millis()), [250, 250, 250, 100]);
    }
}
