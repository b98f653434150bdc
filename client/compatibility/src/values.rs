//! The client's structs and enums, as programs build and destructure them in their own tests. Every field and variant
//! is named here, so these types must never gain one.

use bytes::Bytes;
use dtkv_client::admin::{GroupView, GroupsReport, InitReport, NodeInfo, NodeView, ReplicaView};
use dtkv_client::placement::Layout;
use dtkv_client::v1::{Code, IdentityResponse, NodeAddress};
use dtkv_client::{
    BatchRead, BatchWritten, CasOutcome, Change, Consistency, Event, EventKind, Expect, KeepAliveStatus,
    Leadership, LockState, LockToken, Made, New, Node, OpAnswer, OpResult, Owned, Page, Presence, ReadAnswer,
    Relation, Removed, Renewed, Resync, State, TxnDone, Written,
};

fn node() -> Node {
    Node {
        key: Bytes::from_static(b"app.port"),
        value: Some(Bytes::from_static(b"8080")),
        create_index: 1_u64,
        create_time_ms: 2_u64,
        update_index: 3_u64,
        update_time_ms: 4_u64,
        dir: false,
        temp: true,
        lock: false,
        child_count: 0_u32,
        ttl_remaining_ms: Some(5_u64),
        owner: Some([6_u8; 16]),
    }
}

#[test]
fn answers_are_built_as_nodes_give_them() {
    let index = 7_u64;
    let lag_ms = Some(8_u64);
    let written = Written { index, created: true };
    let removed = Removed { index, existed: true };
    let made = Made { index, created: true };
    assert_eq!((written.created, removed.existed, made.created), (true, true, true));
    assert_eq!(Renewed { index }, Renewed { index: 7 });
    assert_eq!(Owned { index, count: 1_u32 }.count, 1);
    let read = ReadAnswer { index, lag_ms, node: Some(node()) };
    assert_eq!(read.node, Some(node()));
    assert!(BatchWritten { index, codes: vec![Code::SuccessOverwrite] }.is_all_done());
    assert_eq!(BatchRead { index, lag_ms, nodes: vec![None] }.nodes, [None]);
    let page = Page { index, lag_ms, nodes: vec![node()], continuation: Some(Bytes::from_static(b"next")) };
    assert_ne!(page, Page::default());
    let done = TxnDone { index, succeeded: true, results: vec![OpAnswer::Node(node())] };
    assert_eq!(done.results[0].code(), Code::Success);
    assert_eq!(OpResult { index, lag_ms, answer: OpAnswer::Code(Code::NotFound) }.code(), Code::NotFound);
    let status = KeepAliveStatus { renewed_at: None, nodes: 1_u32, error: None, is_lost: false };
    assert_eq!(status.is_lost, KeepAliveStatus::default().is_lost);
}

#[test]
fn changes_are_built_as_watches_tell_them() {
    let state = State { index: 7_u64, presence: Presence::Value(Bytes::from_static(b"8080")) };
    assert!(state.exists() && state.value().is_some());
    let event = Event {
        kind: EventKind::Put,
        key: Bytes::from_static(b"app.port"),
        value: None,
        dir: false,
        index: 7_u64,
        time_ms: 8_u64,
        prev_index: 9_u64,
    };
    let index = |change: Change| match change {
        Change::Event(event) => event.index,
        Change::Resynced(resync) => resync.index,
    };
    assert_eq!(index(Change::Event(event)), 7);
    assert_eq!(index(Change::Resynced(Resync { index: 8_u64, nodes: vec![node()] })), 8);
}

#[test]
fn views_are_built_as_clusters_look() {
    let replica = ReplicaView {
        node_id: 1_u64,
        member: "voter",
        role: "leader",
        applied_index: 2_u64,
        lag_entries: 3_u64,
        last_contact_ms: Some(4_u64),
        log_bytes: 5_u64,
        history_bytes: 6_u64,
        ready: true,
        parked: false,
        failure: String::new(),
    };
    let group = GroupView {
        group_id: 1_u32,
        leader: Some(1_u64),
        term: 2_u64,
        voters: vec![1_u64],
        learners: vec![2_u64],
        outgoing_voters: vec![3_u64],
        config_index: 3_u64,
        commit_index: 4_u64,
        keys: 5_u64,
        tree_bytes: 6_u64,
        log_bytes: 7_u64,
        lag_entries: 8_u64,
        has_quorum: true,
        replicas: vec![replica],
        warnings: vec![String::new()],
    };
    let node = NodeView {
        node_id: 1_u64,
        state: "up",
        client_address: "a:1".to_owned(),
        peer_address: "a:2".to_owned(),
        cluster_id: "c".to_owned(),
        version: "0.4.0".to_owned(),
        durability: "fsync".to_owned(),
        uptime_ms: 2_u64,
        groups: 3_u32,
        leaders: 4_u32,
        disk_free_bytes: 5_u64,
        disk_low: false,
        memory_bytes: 6_u64,
        operator_epoch: 7_u64,
        failure: Some("no answer".to_owned()),
        warnings: vec![String::new()],
    };
    assert_eq!((group.replicas[0].node_id, node.node_id), (1, 1));
    let identity = Ok(IdentityResponse::default());
    let info = NodeInfo { address: NodeAddress::default(), tombstone: true, identity };
    assert_eq!(NodeView::from(info).state, "tombstone");
    let report = GroupsReport { groups: vec![], unreachable: vec![], is_partial: true };
    assert_ne!(report.is_partial, GroupsReport::default().is_partial);
    let report = InitReport { cluster_id: "c".to_owned(), layout: Layout { groups: vec![] }, created: true };
    assert!(report.created);
}

/// Programs match these enums exhaustively, without a wildcard arm.
#[test]
fn every_variant_is_known() {
    let answer = |answer: OpAnswer| match answer {
        OpAnswer::Code(code) | OpAnswer::Batch(code, _) | OpAnswer::Txn(code, _) => (code, 0_u64),
        OpAnswer::Token(code, token) => (code, token),
        OpAnswer::Count(code, count) => (code, u64::from(count)),
        OpAnswer::Node(node) => (Code::Success, node.update_index),
    };
    let bytes = Bytes::from_static(b"");
    assert_eq!(answer(OpAnswer::Batch(Code::Success, bytes.clone())), (Code::Success, 0));
    assert_eq!(answer(OpAnswer::Txn(Code::Success, bytes)), (Code::Success, 0));
    assert_eq!(answer(OpAnswer::Token(Code::LockBySelf, 3)), (Code::LockBySelf, 3));
    assert_eq!(answer(OpAnswer::Count(Code::Success, 2)), (Code::Success, 2));

    let expect = |expect| match expect {
        Expect::Absent => 0,
        Expect::Value(value) => value.len(),
        Expect::Index(index) => index as usize,
    };
    assert_eq!([Expect::Absent, Expect::Value(b"a"), Expect::Index(2)].map(expect), [0, 1, 2]);
    let new = |new| match new {
        New::Value(value) => Some(value),
        New::Delete => None,
    };
    assert_eq!([New::Value(b"a"), New::Delete].map(new), [Some(&b"a"[..]), None]);
    let outcome = |outcome| match outcome {
        CasOutcome::Swapped { index } => Ok::<u64, u64>(index),
        CasOutcome::Mismatch { index } => Err(index),
    };
    assert_eq!(
        [CasOutcome::Swapped { index: 1 }, CasOutcome::Mismatch { index: 2 }].map(outcome),
        [Ok(1), Err(2)]
    );

    let is_held = |state| match state {
        LockState::Locked => Some(true),
        LockState::NotLocked | LockState::Closed => Some(false),
        LockState::Unknown => None,
    };
    assert_eq!([LockState::Locked, LockState::Unknown].map(is_held), [Some(true), None]);
    let leads = |leadership| match leadership {
        Leadership::Acquired(_) => true,
        Leadership::Lost(_) => false,
    };
    let token = LockToken::new(b"lock", 7);
    assert_eq!([Leadership::Acquired(token.clone()), Leadership::Lost(token)].map(leads), [true, false]);

    let kind = |kind| match kind {
        EventKind::Put => "put",
        EventKind::Remove => "remove",
        EventKind::Expire => "expire",
        EventKind::Mkdir => "mkdir",
    };
    assert_eq!([EventKind::Expire, EventKind::Mkdir].map(kind), ["expire", "mkdir"]);
    let relation = |relation| match relation {
        Relation::Equal => "==",
        Relation::NotEqual => "!=",
        Relation::Less => "<",
        Relation::Greater => ">",
    };
    assert_eq!([Relation::Equal, Relation::Greater].map(relation), ["==", ">"]);
    let is_fresh = |consistency| match consistency {
        Consistency::Linearizable | Consistency::Lease => true,
        Consistency::Stale => false,
    };
    assert!(is_fresh(Consistency::default()));
}
