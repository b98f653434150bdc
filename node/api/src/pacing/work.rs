//! Estimates what a call costs, in µs of one processor. Pacing follows measured latencies, so only rough proportions matter.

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

    pub fn with_ttl(self, ttl_ms: u64) -> Work {
        Work { wait_max: self.wait_max.min(Duration::from_millis(ttl_ms / TTL_PART)), ..self }
    }

    pub fn of_request(queue: Queue, keys: usize, bytes: usize) -> Work {
        let [request_us, key_us, byte_us] = match queue {
            Queue::Writes | Queue::Renewals => WRITE_US,
            Queue::Reads | Queue::Watches => READ_US,
        };
        Work::new(queue, request_us + key_us * keys as f64 + byte_us * bytes as f64)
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
