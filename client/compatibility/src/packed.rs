//! Packed operations, results and deliveries, as programs that speak gRPC themselves use them.

use dtkv_client::packed::delivery::{
    DELIVERY_BYTES, Deliveries, Delivery, DeliveryKind, WatchIds, deliveries,
};
use dtkv_client::packed::expiry::{Expired, expired};
use dtkv_client::packed::lock::{LockEntry, entry_key};
use dtkv_client::packed::scope::Scope;
use dtkv_client::packed::txn::{Compare, Relation, Target, Txn, TxnResult};
use dtkv_client::packed::{
    HEADER_BYTES, Kind, Malformed, Op, Ops, PackedNode, PackedResult, Results, ops, pack_batch_result,
    pack_count_result, pack_refusal, pack_token_result, results,
};
use dtkv_client::v1::Code;

fn packed(pack: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    pack(&mut bytes);
    bytes
}

#[test]
fn operations_come_back() {
    let op = Op {
        kind: Kind::CompareAndSet,
        key: b"key",
        value: b"new",
        session: Some(([1_u8; 16], 2_u64)),
        ttl_ms: Some(3_u64),
        expect_index: Some(4_u64),
        expect: Some(b"old"),
        has_new_value: true,
        create_parents: true,
        recursive: true,
        guard: Some((5_u64, b"lock")),
    };
    let plain = Op { ttl_ms: Some(1_000), ..Op::new(Kind::Put, b"key", b"value") };
    let bytes = packed(|out| {
        op.pack(out);
        plain.pack(out);
    });
    assert_eq!(bytes.len(), op.packed_len() + plain.packed_len());
    let mut read: Ops<'_> = ops(&bytes);
    assert_eq!((read.next(), read.offset()), (Some(Ok(op)), op.packed_len()));
    assert_eq!(read.collect::<Vec<_>>(), [Ok(plain)]);
    let cut = ops(&bytes[..HEADER_BYTES]).next().unwrap().unwrap_err();
    assert!(cut.to_string().contains(cut.what));
    let Malformed { offset, what: _ } = cut;
    assert_eq!(offset, 0_usize);
}

/// Later versions may have further kinds, see [`crate`].
#[test]
fn kinds_keep_their_numbers() {
    let kinds = [
        (Kind::Put, 1),
        (Kind::Remove, 2),
        (Kind::Mkdir, 3),
        (Kind::CompareAndSet, 4),
        (Kind::Batch, 5),
        (Kind::Get, 6),
        (Kind::UpdateTtl, 7),
        (Kind::TryLock, 8),
        (Kind::Unlock, 9),
        (Kind::UpdateLease, 10),
        (Kind::KeepAlive, 11),
        (Kind::DropOwner, 12),
        (Kind::Txn, 13),
        (Kind::Expire, 14),
        (Kind::Scope, 15),
    ];
    for (kind, number) in kinds {
        assert_eq!(kind as u8, number);
    }
}

#[test]
fn results_are_read_by_kind() {
    let node = PackedNode {
        dir: false,
        temp: true,
        lock: false,
        create_index: 1_u64,
        create_time_ms: 2_u64,
        update_index: 3_u64,
        update_time_ms: 4_u64,
        child_count: 0_u32,
        value: b"value",
        lease: Some((5_u64, [6_u8; 16])),
    };
    let txn = TxnResult { code: Code::DirExists, succeeded: true, failed_op: Some(1_u16), results: b"" };
    let bytes = packed(|out| {
        node.pack(out);
        txn.pack(out);
        pack_batch_result(Code::Success, &[Code::NotFound as u8], out);
        pack_token_result(Code::Success, 7, out);
        pack_count_result(Code::Success, 8, out);
        pack_refusal(Kind::Put, Code::InvalidKey, out);
    });
    let describe = |result: PackedResult<'_>| match result {
        PackedResult::Code(code) => format!("{code:?}"),
        PackedResult::Token(code, token) => format!("{code:?} {token}"),
        PackedResult::Count(code, count) => format!("{code:?} {count}"),
        PackedResult::Txn(txn) => format!("{:?} {:?}", txn.code, txn.failed_op),
        PackedResult::Batch(code, items) => format!("{code:?} {items:?}"),
        PackedResult::Node(node) => format!("{:?}", node == PackedNode::default()),
    };
    let kinds = [Kind::Get, Kind::Txn, Kind::Batch, Kind::TryLock, Kind::KeepAlive, Kind::Put];
    let mut read: Results<'_> = results(&bytes);
    let all = kinds.map(|kind| describe(read.next(kind).unwrap()));
    assert_eq!(all, ["false", "DirExists Some(1)", "Success [1]", "Success 7", "Success 8", "InvalidKey"]);
    assert!(read.offset() == bytes.len() && read.next(Kind::Put).is_err());
}

#[test]
fn transactions_come_back() {
    let number = 7_u64.to_le_bytes();
    let compares = [
        (Target::Value, Relation::Equal),
        (Target::UpdateIndex, Relation::NotEqual),
        (Target::CreateIndex, Relation::Less),
        (Target::LockToken, Relation::Greater),
    ];
    let compare = |(target, relation)| Compare { target, relation, key: b"key", operand: &number };
    let then_ops = packed(|out| Op::new(Kind::Get, b"key", b"").pack(out));
    let txn = Txn { compares: compares.map(compare).to_vec(), then_ops: &then_ops, else_ops: b"" };
    let bytes = packed(|out| txn.pack(out));
    let read = Txn::read(&bytes).unwrap();
    assert_eq!((&read, read.branch(true).count(), read.branch(false).count()), (&txn, 1, 0));
    let operand = |compare: &Compare<'_>| match compare.target {
        Target::Value => None,
        Target::UpdateIndex | Target::CreateIndex | Target::LockToken => compare.number(),
    };
    assert_eq!(read.compares.iter().map(operand).collect::<Vec<_>>(), [None, Some(7), Some(7), Some(7)]);
    let condition = packed(|out| read.compares[0].pack(out));
    assert_eq!(condition[..2], [Target::Value as u8, Relation::Equal as u8]);
}

#[test]
fn deliveries_come_back() {
    let kinds = [
        (DeliveryKind::Put, 1, false),
        (DeliveryKind::Remove, 2, false),
        (DeliveryKind::Expire, 3, false),
        (DeliveryKind::Mkdir, 4, false),
        (DeliveryKind::StateNotExists, 16, true),
        (DeliveryKind::StateValue, 17, true),
        (DeliveryKind::StateDirectory, 18, true),
    ];
    for (kind, number, is_state) in kinds {
        assert_eq!((kind as u8, kind.is_state()), (number, is_state));
        let index = 1_u64;
        let time_ms = 2_u64;
        let prev_index = 3_u64;
        let delivery =
            Delivery { kind, dir: false, index, time_ms, prev_index, key: b"key", value: b"value" };
        let bytes = packed(|out| delivery.pack(&[4, 5], out));
        assert_eq!(bytes.len(), DELIVERY_BYTES + 4 + 8);
        let mut read: Deliveries<'_> = deliveries(&bytes);
        let (watches, same): (WatchIds<'_>, Delivery<'_>) = read.next().unwrap().unwrap();
        assert_eq!((watches.iter().collect::<Vec<u32>>(), same), (vec![4, 5], delivery));
        let event = match kind {
            DeliveryKind::Put | DeliveryKind::Remove | DeliveryKind::Expire | DeliveryKind::Mkdir => true,
            DeliveryKind::StateNotExists | DeliveryKind::StateValue | DeliveryKind::StateDirectory => false,
        };
        assert_ne!(event, is_state);
    }
}

#[test]
fn scopes_expired_nodes_and_locks_come_back() {
    let scope = Scope {
        client_id: [1_u8; 16],
        sequence: 3_u64,
        acknowledged_below: 2_u64,
        operations: 1_u16,
        is_retry: true,
    };
    let bytes = packed(|out| scope.pack(out));
    assert_eq!((bytes.len(), bytes.as_slice()), (Scope::PACKED_BYTES, &scope.to_bytes()[..]));
    assert_eq!(Scope::read(&ops(&bytes).next().unwrap().unwrap()), Some(scope));

    let node = Expired { ttl_index: 4_u64, key: b"key" };
    assert_eq!(expired(&packed(|out| node.pack(out))), Ok(vec![node]));

    let entry = LockEntry { hold_ms: 5_u64, ticket: 6_u64, token: 7_u64 };
    let bytes: [u8; LockEntry::PACKED_BYTES] = entry.pack();
    assert_eq!(LockEntry::read(&bytes), Some(entry));
    assert_eq!(entry_key(b"lock", &[0xAB; 16]), [&b"lock."[..], &b"ab".repeat(16)].concat());
}
