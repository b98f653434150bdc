//! What a call costs: its tokens, and an estimate of its CPU time. The estimate is only reported, as `load_millicores`.

use crate::admission::Access;

/// In µs: for a request, for each of its keys, and for each of its bytes.
const WRITE_US: [f64; 3] = [100.0, 3.0, WRITTEN_BYTE_US];
const READ_US: [f64; 3] = [30.0, 1.0, ANSWER_BYTE_US];
const WRITTEN_BYTE_US: f64 = 0.03;
const ANSWER_BYTE_US: f64 = 0.001;
const SCANNED_NODE_US: f64 = 0.1;
const CONNECTION_US: f64 = 500.0;

#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub operations: usize,
    pub bytes: usize,
    pub(super) cpu_us: f64,
    /// Whether to treat the cost as larger than the burst, because it is part of a bulk operation.
    pub(super) is_bulk: bool,
    is_first_call: bool,
    access: Access,
}

impl Cost {
    /// The cost of a request. One without operations counts as one operation.
    pub fn of_request(access: Access, operations: usize, bytes: usize) -> Cost {
        let [request_us, key_us, byte_us] = if access == Access::Write { WRITE_US } else { READ_US };
        let cpu_us = request_us + key_us * operations as f64 + byte_us * bytes as f64;
        Cost { operations: operations.max(1), bytes, cpu_us, is_bulk: false, is_first_call: false, access }
    }

    /// The cost of sending a call to one more shard. It takes no tokens, because the call as a whole has paid.
    pub fn of_part(access: Access) -> Cost {
        Cost { operations: 0, ..Cost::of_request(access, 0, 0) }
    }

    /// The cost of opening a watch on this many shards.
    pub fn of_watch(shards: usize, bytes: usize) -> Cost {
        let one = Cost::of_request(Access::Read, 1, bytes);
        Cost { operations: shards, cpu_us: one.cpu_us * shards as f64, ..one }
    }

    /// The cost of one response of a watch.
    pub fn of_events(bytes: usize) -> Cost {
        Cost { operations: 0, ..Cost::of_request(Access::Read, 0, bytes) }
    }

    pub fn of_scan(nodes: u64) -> Cost {
        Cost { cpu_us: SCANNED_NODE_US * nodes as f64, ..Cost::of_part(Access::Read) }
    }

    /// The cost of the answer to this request.
    pub(super) fn of_answer(self, bytes: usize) -> Cost {
        // Every replica makes the answer to a write, and may store it.
        let byte_us = if self.access == Access::Write { WRITTEN_BYTE_US } else { ANSWER_BYTE_US };
        Cost { operations: usize::from(self.is_first_call), bytes, cpu_us: byte_us * bytes as f64, ..self }
    }

    /// The first call of a connection pays one more operation for accepting it, as debt with its answer.
    pub fn with_connection(self, is_first: bool) -> Cost {
        if is_first {
            Cost { is_first_call: true, cpu_us: self.cpu_us + CONNECTION_US, ..self }
        } else {
            self
        }
    }

    /// Whether the answer is paid for in advance. Otherwise, any number of reads could begin on the tokens of their requests.
    pub(super) fn prepays_answer(self) -> bool {
        self.access == Access::Read && !self.is_bulk
    }

    pub fn bulk(self, is_bulk: bool) -> Cost {
        Cost { is_bulk, ..self }
    }
}
