//! One response for each method, with every field.

#![allow(clippy::needless_update, reason = "later versions may have more fields")]

use super::requests::{address, external_address};
use bytes::Bytes;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::*;

const INDEX: u64 = 7;
const SUCCESS: i32 = Code::Success as i32;

fn node() -> Node {
    Node {
        key: Bytes::from_static(b"app.port"),
        value: Some(Bytes::from_static(b"8080")),
        create_index: 1_u64,
        create_time_ms: 2_u64,
        update_index: 3_u64,
        update_time_ms: 4_u64,
        dir: true,
        temp: true,
        lock: true,
        child_count: 5_u32,
        ttl_remaining_ms: Some(6_u64),
        owner: Some(Bytes::from_static(&[7; 16])),
        ..Default::default()
    }
}

fn failure() -> Option<Failure> {
    Some(Failure {
        reason: Reason::NotLeader.into(),
        message: "n2 leads".to_owned(),
        outcome_unknown: true,
        leader: Some(address()),
        retry_after_ms: 20_u32,
        ..Default::default()
    })
}

pub fn written() -> WriteResponse {
    WriteResponse { code: SUCCESS, index: INDEX, ..Default::default() }
}

pub fn get() -> GetResponse {
    GetResponse { code: SUCCESS, index: INDEX, node: Some(node()), lag_ms: Some(5_u64), ..Default::default() }
}

pub fn list() -> ListResponse {
    ListResponse {
        code: SUCCESS,
        index: INDEX,
        nodes: vec![node()],
        continuation: Bytes::from_static(b"next"),
        lag_ms: Some(5_u64),
        ..Default::default()
    }
}

pub fn batch_written() -> BatchWriteResponse {
    BatchWriteResponse { index: INDEX, codes: vec![SUCCESS], code: SUCCESS, ..Default::default() }
}

pub fn batch_get() -> BatchGetResponse {
    let items = vec![BatchGetItem { code: SUCCESS, node: Some(node()), ..Default::default() }];
    BatchGetResponse { index: INDEX, items, lag_ms: Some(5_u64), ..Default::default() }
}

pub fn owned() -> OwnedResponse {
    OwnedResponse { code: SUCCESS, index: INDEX, count: 2_u32, ..Default::default() }
}

pub fn locked() -> LockResponse {
    LockResponse { code: SUCCESS, index: INDEX, fencing_token: 4_u64, ..Default::default() }
}

pub fn txn() -> TxnResponse {
    TxnResponse {
        code: SUCCESS,
        index: INDEX,
        succeeded: true,
        failed_op: Some(1_u32),
        results: vec![TxnOpResult { code: SUCCESS, node: Some(node()), ..Default::default() }],
        ..Default::default()
    }
}

pub fn watch() -> WatchResponse {
    let opened = WatchOpened {
        progress_interval_ms: 5_000_u32,
        window_bytes: 1_000_u64,
        watches_max: 10_u32,
        ..Default::default()
    };
    let ended = WatchEnded {
        watch_ids: vec![1_u32],
        code: Code::Compacted.into(),
        oldest_index: 2_u64,
        failure: failure(),
        latest_index: 3_u64,
        ..Default::default()
    };
    WatchResponse {
        bytes: 100_u32,
        opened: Some(opened),
        created: vec![WatchCreated {
            watch_id: 1_u32,
            index: INDEX,
            generation: 3_u64,
            ..Default::default()
        }],
        deliveries: Bytes::from_static(b"packed"),
        ended: vec![ended],
        progress: vec![WatchProgress { group_id: 1_u32, index: INDEX, lag_ms: 5_u64, ..Default::default() }],
        ..Default::default()
    }
}

pub fn frame() -> FrameReply {
    FrameReply {
        id: 1_u64,
        index: INDEX,
        results: Bytes::from_static(b"packed"),
        failure: failure(),
        lag_ms: Some(5_u64),
        generation: 3_u64,
        ..Default::default()
    }
}

pub fn identity() -> IdentityResponse {
    IdentityResponse {
        cluster_id: "cluster".to_owned(),
        node_id: 1_u64,
        incarnation: "first".to_owned(),
        version: "0.4.0".to_owned(),
        disk_format_version: 1_u32,
        operator_epoch: 2_u64,
        draining: true,
        evicting_leaders: true,
        durability: "fsync".to_owned(),
        address: Some(address()),
        uptime_ms: 3_u64,
        groups: 4_u32,
        leaders: 5_u32,
        disk_free_bytes: 6_u64,
        disk_reserve_bytes: 7_u64,
        disk_low: true,
        memory_bytes: 8_u64,
        problems: vec!["is stopping".to_owned()],
        ..Default::default()
    }
}

pub fn limits() -> LimitsResponse {
    LimitsResponse {
        key_bytes_max: 1_u32,
        value_bytes_max: 2_u32,
        batch_items_max: 3_u32,
        batch_bytes_max: 4_u32,
        list_bytes_max: 5_u32,
        frame_ops_max: 6_u32,
        frame_bytes_max: 7_u32,
        request_bytes_max: 8_u32,
        inflight_bytes_max: 9_u32,
        streams_per_connection_max: 10_u32,
        request_timeout_ms: 11_u32,
        answer_bytes_max: 12_u32,
        sessions_max: 13_u32,
        session_answers_max: 14_u32,
        session_bytes_max: 15_u32,
        sessions_bytes_max: 16_u32,
        session_idle_ms: 17_u32,
        ttl_ms_max: 18_u64,
        lock_key_bytes_max: 19_u32,
        watches_per_stream_max: 20_u32,
        watches_max: 21_u32,
        watch_window_bytes: 22_u64,
        watch_history_bytes_max: 23_u64,
        ..Default::default()
    }
}

pub fn list_groups() -> ListGroupsResponse {
    ListGroupsResponse { groups: vec![group_status()], ..Default::default() }
}

pub fn group_status() -> GroupStatus {
    let peer = PeerProgress {
        node_id: 2_u64,
        match_index: INDEX,
        last_contact_ms: 5_u64,
        snapshot_in_flight: true,
        ..Default::default()
    };
    GroupStatus {
        group_id: 1_u32,
        node_id: 1_u64,
        role: Role::Leader.into(),
        term: 2_u64,
        leader_id: 1_u64,
        voters: vec![1_u64],
        learners: vec![2_u64],
        outgoing_voters: vec![3_u64],
        config_index: 3_u64,
        last_index: 4_u64,
        commit_index: 5_u64,
        applied_index: 6_u64,
        purged_index: 7_u64,
        log_bytes: 8_u64,
        tree_bytes: 9_u64,
        tree_nodes: 10_u64,
        peers: vec![peer],
        confirmed: true,
        parked: true,
        config_committed: true,
        last_contact_ms: 11_u64,
        ready: true,
        failure: "a broken record".to_owned(),
        history_bytes: 12_u64,
        ..Default::default()
    }
}

pub fn list_nodes() -> ListNodesResponse {
    let node = NodeStatus {
        address: Some(address()),
        connected: true,
        tombstone: true,
        last_contact_ms: 5_u64,
        self_: true,
        ..Default::default()
    };
    ListNodesResponse { nodes: vec![node], ..Default::default() }
}

pub fn add_nodes() -> AddNodesResponse {
    AddNodesResponse::default()
}

pub fn list_external_addresses() -> ListExternalAddressesResponse {
    ListExternalAddressesResponse { addresses: vec![external_address()], ..Default::default() }
}

pub fn set_external_addresses() -> SetExternalAddressesResponse {
    SetExternalAddressesResponse { changed: true, ..Default::default() }
}

pub fn join_cluster() -> JoinClusterResponse {
    JoinClusterResponse::default()
}

pub fn bootstrap() -> BootstrapResponse {
    BootstrapResponse { created: true, ..Default::default() }
}

pub fn membership() -> MembershipResponse {
    MembershipResponse { config_index: INDEX, ..Default::default() }
}

pub fn transfer_leader() -> TransferLeaderResponse {
    TransferLeaderResponse { leader_id: 2_u64, term: 3_u64, ..Default::default() }
}

pub fn set_leader_eviction() -> SetLeaderEvictionResponse {
    SetLeaderEvictionResponse { leaders: 1_u32, ..Default::default() }
}

pub fn set_draining() -> SetDrainingResponse {
    SetDrainingResponse { replicas: 1_u32, ..Default::default() }
}

pub fn destroy_replica() -> DestroyReplicaResponse {
    DestroyReplicaResponse { destroyed: true, ..Default::default() }
}

pub fn destroy_group() -> DestroyGroupResponse {
    DestroyGroupResponse { destroyed: true, ..Default::default() }
}

pub fn tombstone() -> TombstoneResponse {
    TombstoneResponse::default()
}

pub fn tree_digest() -> TreeDigestResponse {
    TreeDigestResponse {
        applied_index: INDEX,
        digest: "digest".to_owned(),
        nodes: 3_u64,
        ..Default::default()
    }
}

/// Programs read what an optional field holds, or its default.
#[test]
fn optional_fields_have_getters() {
    let lags = [get().lag_ms(), list().lag_ms(), batch_get().lag_ms(), frame().lag_ms()];
    assert_eq!((lags, txn().failed_op()), ([5; 4], 1));
    let node = node();
    assert_eq!((node.value(), node.ttl_remaining_ms(), node.owner()), (&b"8080"[..], 6, &[7; 16][..]));
    assert_eq!(dtkv_client::Node::from(node).owner, Some([7; 16]));
}

/// Fields that hold an enum have the number of its value, with a getter and a setter.
#[test]
fn enum_fields_have_getters_and_setters() {
    let mut written = written();
    let mut get = get();
    let mut list = list();
    let mut batch = batch_written();
    written.set_code(Code::NotFound);
    get.set_code(Code::NotFound);
    list.set_code(Code::NotFound);
    batch.set_code(Code::NotFound);
    batch.push_codes(Code::Fenced);
    assert_eq!([written.code(), get.code(), list.code(), batch.code()], [Code::NotFound; 4]);
    assert_eq!(batch.codes().collect::<Vec<Code>>(), [Code::Success, Code::Fenced]);

    let mut owned = owned();
    let mut locked = locked();
    let mut txn = txn();
    owned.set_code(Code::NotFound);
    locked.set_code(Code::NotFound);
    txn.set_code(Code::NotFound);
    txn.results[0].set_code(Code::NotFound);
    assert_eq!([owned.code(), locked.code(), txn.code(), txn.results[0].code()], [Code::NotFound; 4]);

    let mut item = batch_get().items.remove(0);
    item.set_code(Code::NotFound);
    let mut ended = watch().ended.remove(0);
    ended.set_code(Code::IndexAhead);
    assert_eq!((item.code(), ended.code()), (Code::NotFound, Code::IndexAhead));
    let mut status = group_status();
    let mut failure = failure().unwrap();
    status.set_role(Role::Learner);
    failure.set_reason(Reason::Timeout);
    assert_eq!((status.role(), failure.reason()), (Role::Learner, Reason::Timeout));
}
