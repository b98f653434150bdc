//! One request for each method, with every field.

#![allow(clippy::needless_update, reason = "later versions may have more fields")]

use bytes::Bytes;
use dtkv_client::v1::compare::{Relation, Target};
use dtkv_client::v1::txn_op::Op;
use dtkv_client::v1::*;

const GROUP: u32 = 1;
const KEY: Bytes = Bytes::from_static(b"app.port");
const VALUE: Bytes = Bytes::from_static(b"8080");

fn session() -> Option<Session> {
    let client_id = Bytes::from_static(&[7; 16]);
    let sequence = 9_u64;
    let acknowledged_below = 8_u64;
    let generation = 3_u64;
    Some(Session { client_id, sequence, acknowledged_below, retry: true, generation, ..Default::default() })
}

fn guard() -> Option<Guard> {
    Some(Guard { lock: Bytes::from_static(b"lock"), fencing_token: 4_u64 })
}

pub fn address() -> NodeAddress {
    let [client_address, peer_address] = ["a:9332", "a:9331"].map(str::to_owned);
    NodeAddress { node_id: 1_u64, client_address, peer_address }
}

pub fn external_address() -> ExternalAddress {
    ExternalAddress { node_id: 1_u64, address: "node.example:30001".to_owned() }
}

pub fn put() -> PutRequest {
    PutRequest {
        group_id: GROUP,
        key: KEY,
        value: VALUE,
        create_parents: true,
        session: session(),
        guard: guard(),
        ttl_ms: Some(1_000_u64),
        expect_index: Some(7_u64),
        ..Default::default()
    }
}

pub fn get() -> GetRequest {
    GetRequest { group_id: GROUP, key: KEY, consistency: Consistency::Lease.into() }
}

pub fn list() -> ListRequest {
    ListRequest {
        group_id: GROUP,
        key: KEY,
        consistency: Consistency::Stale.into(),
        limit: 10_u32,
        continuation: KEY,
        keys_only: true,
        recursive: true,
        ..Default::default()
    }
}

pub fn remove() -> RemoveRequest {
    RemoveRequest {
        group_id: GROUP,
        key: KEY,
        recursive: true,
        session: session(),
        guard: guard(),
        expect_index: Some(7_u64),
        ..Default::default()
    }
}

pub fn mkdir() -> MkdirRequest {
    MkdirRequest {
        group_id: GROUP,
        key: KEY,
        create_parents: true,
        session: session(),
        guard: guard(),
        ttl_ms: Some(1_000_u64),
        ..Default::default()
    }
}

pub fn batch_put() -> BatchPutRequest {
    BatchPutRequest {
        group_id: GROUP,
        items: vec![KeyValue { key: KEY, value: VALUE }],
        create_parents: true,
        session: session(),
        guard: guard(),
        ..Default::default()
    }
}

pub fn batch_get() -> BatchGetRequest {
    BatchGetRequest { group_id: GROUP, keys: vec![KEY], consistency: Consistency::Linearizable.into() }
}

pub fn batch_remove() -> BatchRemoveRequest {
    BatchRemoveRequest {
        group_id: GROUP,
        keys: vec![KEY],
        session: session(),
        guard: guard(),
        ..Default::default()
    }
}

pub fn compare_and_set() -> CompareAndSetRequest {
    CompareAndSetRequest {
        group_id: GROUP,
        key: KEY,
        expect: Some(VALUE),
        new: Some(VALUE),
        expect_index: Some(7_u64),
        session: session(),
        guard: guard(),
        ..Default::default()
    }
}

pub fn update_ttl() -> UpdateTtlRequest {
    UpdateTtlRequest {
        group_id: GROUP,
        key: KEY,
        ttl_ms: 1_000_u64,
        session: session(),
        guard: guard(),
        ..Default::default()
    }
}

pub fn keep_alive() -> KeepAliveRequest {
    KeepAliveRequest { group_id: GROUP, session: session() }
}

pub fn drop_owner() -> DropOwnerRequest {
    DropOwnerRequest { group_id: GROUP, session: session() }
}

pub fn list_owned() -> ListOwnedRequest {
    ListOwnedRequest {
        group_id: GROUP,
        client_id: Bytes::from_static(&[7; 16]),
        consistency: Consistency::Stale.into(),
        limit: 10_u32,
        continuation: KEY,
        keys_only: true,
        ..Default::default()
    }
}

pub fn try_lock() -> TryLockRequest {
    TryLockRequest {
        group_id: GROUP,
        key: KEY,
        hold_ms: 2_000_u64,
        wait_ms: 1_000_u64,
        session: session(),
        ..Default::default()
    }
}

pub fn unlock() -> UnlockRequest {
    UnlockRequest { group_id: GROUP, key: KEY, session: session(), guard: guard(), ..Default::default() }
}

pub fn update_lease() -> UpdateLeaseRequest {
    UpdateLeaseRequest {
        group_id: GROUP,
        key: KEY,
        hold_ms: 2_000_u64,
        session: session(),
        guard: guard(),
        ..Default::default()
    }
}

pub fn txn() -> TxnRequest {
    let target = Some(Target::UpdateIndex(7_u64));
    let then_ops = [
        Op::Put(put()),
        Op::Remove(remove()),
        Op::Mkdir(mkdir()),
        Op::CompareAndSet(compare_and_set()),
        Op::UpdateTtl(update_ttl()),
        Op::Get(get()),
    ];
    TxnRequest {
        group_id: GROUP,
        compares: vec![Compare { key: KEY, relation: Relation::Less.into(), target }],
        then_ops: then_ops.map(|op| TxnOp { op: Some(op) }).to_vec(),
        else_ops: vec![TxnOp { op: None }],
        session: session(),
        guard: guard(),
        ..Default::default()
    }
}

pub fn watch() -> WatchRequest {
    let create = WatchCreate {
        watch_id: 1_u32,
        group_id: GROUP,
        key: KEY,
        mode: WatchMode::WatchEvents.into(),
        index: Some(7_u64),
        keys_only: true,
        kinds: vec![EventKind::EventPut.into()],
        generation: 3_u64,
        ..Default::default()
    };
    let create = vec![create];
    let cancel = vec![2_u32];
    WatchRequest { create, cancel, acknowledged_bytes: 100_u64, ..Default::default() }
}

pub fn frame() -> Frame {
    Frame {
        id: 1_u64,
        group_id: GROUP,
        count: 1_u32,
        ops: VALUE,
        consistency: Consistency::Stale.into(),
        read: true,
        timeout_ms: 1_000_u32,
        generation: 3_u64,
        ..Default::default()
    }
}

pub fn identity() -> IdentityRequest {
    IdentityRequest {}
}

pub fn limits() -> LimitsRequest {
    LimitsRequest {}
}

pub fn list_groups() -> ListGroupsRequest {
    ListGroupsRequest {}
}

pub fn group_status() -> GroupStatusRequest {
    GroupStatusRequest { group_id: GROUP, confirm: true }
}

pub fn list_nodes() -> ListNodesRequest {
    ListNodesRequest {}
}

pub fn add_nodes() -> AddNodesRequest {
    AddNodesRequest { epoch: 5_u64, nodes: vec![address()] }
}

pub fn list_external_addresses() -> ListExternalAddressesRequest {
    ListExternalAddressesRequest {}
}

pub fn set_external_addresses() -> SetExternalAddressesRequest {
    SetExternalAddressesRequest { epoch: 5_u64, addresses: vec![external_address()] }
}

pub fn join_cluster() -> JoinClusterRequest {
    JoinClusterRequest { epoch: 5_u64, cluster_id: "cluster".to_owned(), nodes: vec![address()] }
}

pub fn bootstrap() -> BootstrapRequest {
    BootstrapRequest {
        epoch: 5_u64,
        cluster_id: "cluster".to_owned(),
        group_id: GROUP,
        members: vec![1_u64],
        layout_hash: "hash".to_owned(),
        preferred_leader: 1_u64,
        ..Default::default()
    }
}

pub fn add_learner() -> AddLearnerRequest {
    AddLearnerRequest {
        epoch: 5_u64,
        group_id: GROUP,
        node: Some(address()),
        expected_config_index: Some(7_u64),
        wait: true,
        ..Default::default()
    }
}

pub fn change_membership() -> ChangeMembershipRequest {
    ChangeMembershipRequest {
        epoch: 5_u64,
        group_id: GROUP,
        expected_config_index: 7_u64,
        voters: vec![1_u64],
        learners: vec![2_u64],
    }
}

pub fn transfer_leader() -> TransferLeaderRequest {
    TransferLeaderRequest { epoch: 5_u64, group_id: GROUP, to: 2_u64, timeout_ms: 1_000_u32 }
}

pub fn set_leader_eviction() -> SetLeaderEvictionRequest {
    SetLeaderEvictionRequest { epoch: 5_u64, ttl_ms: 1_000_u64 }
}

pub fn set_draining() -> SetDrainingRequest {
    SetDrainingRequest { epoch: 5_u64, draining: true }
}

pub fn destroy_replica() -> DestroyReplicaRequest {
    DestroyReplicaRequest { epoch: 5_u64, group_id: GROUP, removed_at_config_index: 7_u64 }
}

pub fn destroy_group() -> DestroyGroupRequest {
    DestroyGroupRequest { epoch: 5_u64, group_id: GROUP, cluster_id: "cluster".to_owned() }
}

pub fn tombstone() -> TombstoneRequest {
    TombstoneRequest { epoch: 5_u64, node_id: 2_u64 }
}

pub fn tree_digest() -> TreeDigestRequest {
    TreeDigestRequest { group_id: GROUP }
}

/// Programs read what an optional field holds, or its default.
#[test]
fn optional_fields_have_getters() {
    let cas = compare_and_set();
    assert_eq!((cas.expect(), cas.new(), cas.expect_index()), (&VALUE[..], &VALUE[..], 7));
    assert_eq!((put().ttl_ms(), put().expect_index()), (1_000, 7));
    assert_eq!((mkdir().ttl_ms(), remove().expect_index()), (1_000, 7));
    assert_eq!((add_learner().expected_config_index(), PutRequest::default().ttl_ms()), (7, 0));
}

/// Fields that hold an enum have the number of its value, with a getter and a setter.
#[test]
fn enum_fields_have_getters_and_setters() {
    let mut get = get();
    let mut list = list();
    let mut batch = batch_get();
    let mut owned = list_owned();
    get.set_consistency(Consistency::Stale);
    list.set_consistency(Consistency::Stale);
    batch.set_consistency(Consistency::Stale);
    owned.set_consistency(Consistency::Stale);
    let mut frame = frame();
    frame.set_consistency(Consistency::Stale);
    let all = [
        get.consistency(),
        list.consistency(),
        batch.consistency(),
        owned.consistency(),
        frame.consistency(),
    ];
    assert_eq!(all, [Consistency::Stale; 5]);

    let mut compare = txn().compares.remove(0);
    compare.set_relation(Relation::Greater);
    assert_eq!(compare.relation(), Relation::Greater);
    let mut create = watch().create.remove(0);
    create.set_mode(WatchMode::WatchState);
    create.push_kinds(EventKind::EventMkdir);
    assert_eq!((create.mode(), create.kinds().count(), create.index()), (WatchMode::WatchState, 2, 7));
}
