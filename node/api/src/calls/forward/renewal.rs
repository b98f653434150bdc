//! Recognizes the forwarded writes that may renew a TTL or a lock. Only the leader knows whether they do.

use crate::calls::{Call, Put, TryLock, Txn, decode, frame};
use dtkv_contract::v1;
use dtkv_contract::v1::txn_op::Op;
use dtkv_node_base::peer_v1::ForwardedCall;

/// Larger requests wait with the uploads anyway, and are not worth decoding.
const BYTES_MAX: usize = 16 << 10;

pub(super) fn may_renew(call: &ForwardedCall) -> bool {
    let request = call.request.clone();
    match call.method.as_str() {
        _ if request.len() > BYTES_MAX => false,
        TryLock::METHOD => true,
        Put::METHOD => decode::<v1::PutRequest>(request).is_ok_and(|put| put.ttl_ms.is_some()),
        Txn::METHOD => decode::<v1::TxnRequest>(request)
            .is_ok_and(|txn| txn.then_ops.iter().chain(&txn.else_ops).any(sets_ttl)),
        frame::METHOD => frame::may_renew(request),
        _ => false,
    }
}

fn sets_ttl(op: &v1::TxnOp) -> bool {
    match &op.op {
        Some(Op::Put(put)) => put.ttl_ms.is_some(),
        Some(Op::UpdateTtl(_)) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    fn renews(method: &str, request: &impl Message) -> bool {
        let request = request.encode_to_vec().into();
        may_renew(&ForwardedCall { method: method.to_owned(), request, ..ForwardedCall::default() })
    }

    #[test]
    fn try_locks_and_writes_with_a_ttl_may_renew() {
        let put = |ttl_ms| v1::PutRequest { ttl_ms, ..Default::default() };
        let txn = |op| v1::TxnRequest { else_ops: vec![v1::TxnOp { op: Some(op) }], ..Default::default() };
        assert!(renews("TryLock", &()) && !renews("Unlock", &()));
        assert!(renews("Put", &put(Some(10_000))) && !renews("Put", &put(None)));
        assert!(renews("Txn", &txn(Op::UpdateTtl(Default::default()))));
        assert!(renews("Txn", &txn(Op::Put(put(Some(10_000))))) && !renews("Txn", &txn(Op::Put(put(None)))));
    }
}
