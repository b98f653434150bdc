//! Classifies forwarded writes, so that the transport can choose their lane: whether they may renew a TTL or a lock
//! (only the leader knows for sure), and whether they read.

use crate::calls::{Call, DropOwner, DropPartition, Put, TryLock, Txn, Unlock, decode, frame};
use dtkv_contract::packed::{self, Kind};
use dtkv_contract::v1;
use dtkv_contract::v1::txn_op::Op;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::ForwardedCall;
use dtkv_node_net::transport::{ForwardedWrite, WriteKind};
use prost::Message;

/// Larger requests queue with other large ones anyway, and are not worth decoding.
const BYTES_MAX: usize = 16 << 10;

pub(super) fn describe(group: GroupId, call: &ForwardedCall) -> ForwardedWrite {
    let kind = match call.method.as_str() {
        frame::METHOD => WriteKind::Frame,
        TryLock::METHOD => WriteKind::TryLock,
        Unlock::METHOD | DropOwner::METHOD | DropPartition::METHOD => WriteKind::Release,
        _ => WriteKind::Other,
    };
    let mut write =
        ForwardedWrite { group, bytes: call.encoded_len(), may_renew: false, may_read: false, kind };
    let request = call.request.clone();
    match call.method.as_str() {
        _ if request.len() > BYTES_MAX => {}
        TryLock::METHOD => write.may_renew = true,
        Put::METHOD => {
            write.may_renew = decode::<v1::PutRequest>(request).is_ok_and(|put| put.ttl_ms.is_some());
        }
        Txn::METHOD => {
            let txn = decode::<v1::TxnRequest>(request).unwrap_or_default();
            for op in txn.then_ops.iter().chain(&txn.else_ops) {
                write.may_renew |= sets_ttl(op);
                write.may_read |= matches!(op.op, Some(Op::Get(_)));
            }
        }
        frame::METHOD => describe_frame(&mut write, &frame::write_ops(request).unwrap_or_default()),
        _ => {}
    }
    write
}

fn describe_frame(write: &mut ForwardedWrite, ops: &[u8]) {
    for op in packed::single_ops(ops) {
        write.may_renew |= op.ttl_ms.is_some() || op.kind == Kind::TryLock || frame::is_renewal(op.kind);
        write.may_read |= op.kind == Kind::Get;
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

    fn described(method: &str, request: &impl Message) -> ForwardedWrite {
        let request = request.encode_to_vec().into();
        describe(
            GroupId(1),
            &ForwardedCall { method: method.to_owned(), request, ..ForwardedCall::default() },
        )
    }

    fn renews(method: &str, request: &impl Message) -> bool {
        described(method, request).may_renew
    }

    #[test]
    fn frames_try_locks_and_releases_have_kinds_of_their_own() {
        let kind = |method| described(method, &()).kind;
        assert_eq!([frame::METHOD, "TryLock"].map(kind), [WriteKind::Frame, WriteKind::TryLock]);
        assert_eq!(["Unlock", "DropOwner", "DropPartition"].map(kind), [WriteKind::Release; 3]);
        assert_eq!(kind("Put"), WriteKind::Other);
    }

    #[test]
    fn a_transaction_with_a_get_reads() {
        let get = v1::TxnOp { op: Some(Op::Get(Default::default())) };
        assert!(described("Txn", &v1::TxnRequest { else_ops: vec![get], ..Default::default() }).may_read);
        assert!(!described("Txn", &v1::TxnRequest::default()).may_read);
    }

    #[test]
    fn a_transaction_in_a_frame_is_judged_by_its_operations() {
        let judge = |op: packed::Op<'_>| {
            let mut inner = Vec::new();
            let mut txn = Vec::new();
            let mut ops = Vec::new();
            op.pack(&mut inner);
            packed::txn::Txn { compares: Vec::new(), then_ops: &[], else_ops: &inner }.pack(&mut txn);
            packed::Op::new(Kind::Txn, b"", &txn).pack(&mut ops);
            let mut write = described("Frame", &());
            describe_frame(&mut write, &ops);
            (write.may_renew, write.may_read)
        };
        let put = || packed::Op::new(Kind::Put, b"k", b"v");
        assert_eq!(judge(put()), (false, false));
        assert_eq!(judge(packed::Op { ttl_ms: Some(10_000), ..put() }), (true, false));
        assert_eq!(judge(packed::Op::new(Kind::Get, b"k", b"")), (false, true));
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
