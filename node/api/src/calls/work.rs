//! What calls and frames cost, and in which queue they wait while their keyspace is paced.

use crate::calls::rights::Guarded;
use crate::calls::{self, Call, Needs};
use crate::pacing::work::{Queue, Work};
use dtkv_contract::limits::FRAME_OPS_MAX;
use dtkv_contract::packed::single_ops;
use dtkv_contract::v1::Frame;
use prost::Message;

impl Work {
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
