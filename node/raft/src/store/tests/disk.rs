//! Nodes whose disks fill. The harness proposes without checking headroom, as leaders of earlier releases do.

use super::harness::{Cluster, Options};
use crate::group::integrity::Work;
use crate::store::inbound::StoreInbound;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::txn::Txn;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{Family, state_key};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::{self as pb, message::Body};
use dtkv_node_engine::{DiskSize, WriteOp};
use dtkv_node_net::transport::{Inbound, NodeAddress, ReplySender, SnapshotSink};
use futures::future::BoxFuture;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const TOTAL_BYTES: u64 = 1 << 30;
/// With this much free, the disk stops growth.
const LOW_BYTES: u64 = 40 << 20;
/// With this much free, the disk takes a small snapshot, but no entries that grow the data.
const EXHAUSTED_BYTES: u64 = 15 << 20;
/// The owner of temporary values.
const SESSION: Option<([u8; 16], u64)> = Some(([1; 16], 0));

/// n1 leads group 1, which has the key "old". Returns the free bytes of this node's disk.
async fn with_small_disk(node: u64) -> (Cluster, Arc<AtomicU64>) {
    with_options_and_small_disk(Options::keeps_a_tail(), node).await
}

async fn with_options_and_small_disk(options: Options, node: u64) -> (Cluster, Arc<AtomicU64>) {
    let free = Arc::new(AtomicU64::new(TOTAL_BYTES));
    let seen = free.clone();
    let probe = move |_: &_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: TOTAL_BYTES });
    let cluster = Cluster::start(3, options.with_disk(node, Arc::new(probe))).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    cluster.put(1, 1, "old", "v").await.unwrap();
    (cluster, free)
}

/// Whether n1 would admit an operation.
fn admit(cluster: &Cluster, kind: Kind, key: &str) -> Result<(), Failure> {
    let store = cluster.store(1);
    let mut ops = Vec::new();
    Op::new(kind, key.as_bytes(), if kind == Kind::Put { b"v" } else { b"" }).pack(&mut ops);
    store.check_headroom(&store.group(GroupId(1))?, &ops, 0)
}

async fn wait_refused(cluster: &Cluster, key: &str) {
    let names_n3 = |failure: Failure| failure.message.contains("the disk of n3 is nearly full");
    eventually("a refusal", || async { admit(cluster, Kind::Put, key).is_err_and(names_n3) }).await;
}

/// The first write of a client: a transaction that reads a key.
fn remembered_read(client: u8, key: &[u8]) -> Vec<u8> {
    let mut get = Vec::new();
    let mut txn = Vec::new();
    let mut ops = Vec::new();
    Op::new(Kind::Get, key, b"").pack(&mut get);
    Txn { compares: Vec::new(), then_ops: &get, else_ops: b"" }.pack(&mut txn);
    Scope { client_id: [client; 16], sequence: 1, acknowledged_below: 0, operations: 1, is_retry: false }
        .pack(&mut ops);
    Op::new(Kind::Txn, b"", &txn).pack(&mut ops);
    ops
}

#[tokio::test(flavor = "multi_thread")]
async fn remembered_answers_count_for_the_disk_of_a_member_before_their_checkpoint() {
    let (cluster, free) = with_options_and_small_disk(Options::no_checkpoints(), 3).await;
    cluster.put(1, 1, "stored", &"v".repeat(250_000)).await.unwrap();
    cluster.put(1, 1, "too-large", &"v".repeat(500_000)).await.unwrap();
    // The margin takes 32 MiB, and the two copies of 60 answers take 29. After 100, half of the margin is used.
    free.store(61 << 20, Ordering::Relaxed);
    let disk = || cluster.store(3).identity();
    let admit_answer = || cluster.store(1).check_disks_for_answer(&cluster.store(1).group(GroupId(1))?);
    let read = async |clients: Range<u8>, key: &[u8]| {
        for client in clients {
            cluster.frame(1, 1, remembered_read(client, key), 1).await.unwrap();
        }
    };
    read(0..40, b"too-large").await;
    let applied = |node| cluster.store(node).group(GroupId(1)).unwrap().status_now().applied_index;
    eventually("n3 has applied them", || async { applied(3) >= applied(1) }).await;
    free.store(60 << 20, Ordering::Relaxed);
    eventually("a measurement", || async { disk().disk_free_bytes == 60 << 20 }).await;
    assert!(!disk().disk_low, "answers that are not stored take no room");

    read(40..100, b"stored").await;
    wait_refused(&cluster, "new").await;
    assert_eq!(admit_answer(), Ok(()));
    read(100..140, b"stored").await;
    let names_n3 = |failure: Failure| failure.message.contains("the disk of n3");
    eventually("a refusal of answers", || async { admit_answer().is_err_and(names_n3) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_of_remembered_answers_waits_until_it_fits() {
    let (cluster, free) = with_options_and_small_disk(Options::no_checkpoints(), 3).await;
    cluster.put(1, 1, "stored", &"v".repeat(250_000)).await.unwrap();
    for client in 0..10 {
        cluster.frame(1, 1, remembered_read(client, b"stored"), 1).await.unwrap();
    }
    let replica = |node| cluster.store(node).group(GroupId(1)).unwrap();
    eventually("n3 has applied them", || async { replica(3).applied_index() >= replica(1).applied_index() })
        .await;
    let set_free = |bytes| {
        free.store(bytes, Ordering::Relaxed);
        cluster.store(3).0.engine.refresh_disk_space();
    };

    set_free(1_500_000);
    let refusal = replica(3).digest_of_disk().await.map(drop).unwrap_err().message;
    assert!(refusal.contains("no room yet for a checkpoint"), "{refusal}");
    set_free(TOTAL_BYTES);
    replica(3).digest_of_disk().await.unwrap();
    cluster.stop().await;
}

/// n3 has a checkpoint with two large temporary values of [`SESSION`]. Returns the free bytes of its disk.
async fn with_temporary_values() -> (Cluster, Arc<AtomicU64>) {
    let (cluster, free) = with_options_and_small_disk(Options::no_checkpoints(), 3).await;
    let value = vec![1; 500_000];
    for key in [b"a", b"b"] {
        let put = Op { ttl_ms: Some(3_600_000), session: SESSION, ..Op::new(Kind::Put, key, &value) };
        cluster.write(1, 1, put).await.unwrap();
    }
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.store(3).group(GroupId(1)).unwrap().digest_of_disk().await.unwrap();
    (cluster, free)
}

/// Writes an operation on [`SESSION`], and waits until n3 has applied it.
async fn apply_to_session(cluster: &Cluster, kind: Kind) {
    let index = cluster.write(1, 1, Op { session: SESSION, ..Op::new(kind, b"", b"") }).await.unwrap().index;
    let replica = cluster.store(3).group(GroupId(1)).unwrap();
    eventually("n3 has applied it", || async { replica.applied_index() >= index }).await;
}

/// Renews the temporary values while n3 lacks the space to write them again.
async fn renew_without_space(cluster: &Cluster, free: &AtomicU64) {
    free.store(1_500_000, Ordering::Relaxed);
    cluster.store(3).0.engine.refresh_disk_space();
    apply_to_session(cluster, Kind::KeepAlive).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renewed_values_count_for_the_reserve_and_their_checkpoint_waits_for_room() {
    let (cluster, free) = with_temporary_values().await;
    let replica = cluster.store(3).group(GroupId(1)).unwrap();
    assert_eq!(cluster.store(3).logs().rewritable_bytes / 500_000, 2);

    renew_without_space(&cluster, &free).await;
    let refusal = replica.digest_of_disk().await.map(drop).unwrap_err().message;
    assert!(refusal.contains("no room yet for a checkpoint"), "{refusal}");
    let problem = cluster.store(3).checkpoint_problem().unwrap();
    assert!(problem.contains(&format!("checkpoints of {} wait", GroupId(1))), "{problem}");
    apply_to_session(&cluster, Kind::DropOwner).await;
    replica.digest_of_disk().await.unwrap();
    assert_eq!(cluster.store(3).checkpoint_problem(), None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_asks_for_no_comparison_while_its_checkpoint_has_no_room() {
    let (cluster, free) = with_temporary_values().await;
    let replica = cluster.store(3).group(GroupId(1)).unwrap();
    renew_without_space(&cluster, &free).await;
    replica.digest_of_disk().await.map(drop).unwrap_err();
    assert!(replica.is_checkpoint_waiting());
    // By then a regular comparison is due.
    let later = clock::now() + Duration::from_secs(3_600);
    assert_eq!(replica.integrity_work(later), None);

    free.store(TOTAL_BYTES, Ordering::Relaxed);
    cluster.store(3).0.engine.refresh_disk_space();
    replica.digest_of_disk().await.unwrap();
    eventually("a request", || async { matches!(replica.integrity_work(later), Some(Work::Request(_))) })
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_refused_as_not_ready_while_its_checkpoint_has_no_room() {
    let (cluster, free) = with_temporary_values().await;
    renew_without_space(&cluster, &free).await;
    let min_index = cluster.store(3).group(GroupId(1)).unwrap().applied_index();
    let request = || v1::BackupGroupRequest { group_id: 1, min_index, ..Default::default() };
    let refusal = cluster.store(3).backup_group(request()).await.map(drop).unwrap_err();
    assert_eq!(refusal.reason, v1::failure::Reason::GroupNotReady, "{refusal}");
    assert!(refusal.message.contains("on n3 has no room for a checkpoint"), "{refusal}");

    free.store(TOTAL_BYTES, Ordering::Relaxed);
    cluster.store(3).0.engine.refresh_disk_space();
    let (header, _) = cluster.store(3).backup_group(request()).await.unwrap();
    assert!(header.index >= min_index);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_refuses_growth_while_the_disk_of_a_member_is_low() {
    let (cluster, free) = with_small_disk(3).await;
    free.store(LOW_BYTES, Ordering::Relaxed);
    wait_refused(&cluster, "new").await;
    assert_eq!(admit(&cluster, Kind::Put, "old"), Ok(()));
    free.store(EXHAUSTED_BYTES, Ordering::Relaxed);
    wait_refused(&cluster, "old").await;
    assert_eq!(admit(&cluster, Kind::Remove, "old"), Ok(()));
    free.store(TOTAL_BYTES, Ordering::Relaxed);
    eventually("growth", || async { admit(&cluster, Kind::Put, "new") }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exhausted_follower_takes_removes_and_gets_a_snapshot_instead_of_entries_that_grow() {
    let (cluster, free) = with_small_disk(3).await;
    let has_checkpoint = || cluster.store(3).group(GroupId(1)).unwrap().has_checkpoint();
    eventually("n3 has a stored state", || async { has_checkpoint() }).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    free.store(EXHAUSTED_BYTES, Ordering::Relaxed);
    wait_refused(&cluster, "old").await;
    cluster.write(1, 1, Op::new(Kind::Remove, b"old", b"")).await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    // Without any free space, the node refuses the entries even before they are committed.
    free.store(0, Ordering::Relaxed);
    cluster.store(3).0.engine.refresh_disk_space();
    for key in ["new", "newer", "newest"] {
        cluster.put(1, 1, key, "v").await.unwrap();
    }
    free.store(EXHAUSTED_BYTES, Ordering::Relaxed);
    cluster.wait_equal(1, &[1, 2, 3]).await;
    eventually("a snapshot", || async { cluster.snapshots_installed(3) > 0 }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exhausted_follower_takes_an_entry_that_cannot_be_committed_without_it() {
    let (mut cluster, free) = with_small_disk(3).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    free.store(EXHAUSTED_BYTES, Ordering::Relaxed);
    wait_refused(&cluster, "old").await;
    cluster.kill(2).await;
    cluster.put(1, 1, "new", "v").await.unwrap();
    cluster.write(1, 1, Op::new(Kind::Remove, b"old", b"")).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_an_exhausted_disk_hands_over() {
    let (cluster, free) = with_small_disk(1).await;
    free.store(EXHAUSTED_BYTES, Ordering::Relaxed);
    eventually("another leader", || async { cluster.leader(1).await != 1 }).await;
    cluster.stop().await;
}

/// Counts the entries and offers that a store gets.
struct Counter {
    store: StoreInbound,
    entries: AtomicU64,
    offers: AtomicU64,
}

impl Inbound for Counter {
    fn message(&self, from: NodeId, message: pb::Message, reply: ReplySender) {
        if let Some(Body::Append(append)) = &message.body {
            self.entries.fetch_add(append.entries.len() as u64, Ordering::Relaxed);
            self.offers.fetch_add(append.offer.is_some().into(), Ordering::Relaxed);
        }
        self.store.message(from, message, reply);
    }

    fn snapshot(
        &self,
        from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        self.store.snapshot(from, header)
    }

    fn peer_lost(&self, _: NodeId) {}
    fn address_changed(&self, _: NodeAddress) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_entry_is_sent_again_only_when_there_is_room() {
    let (cluster, free) = with_options_and_small_disk(Options::no_checkpoints(), 3).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let store = StoreInbound::new(cluster.store(3));
    let counter = Arc::new(Counter { store, entries: 0.into(), offers: 0.into() });
    cluster.transport(3).set_inbound(counter.clone());
    free.store(0, Ordering::Relaxed);
    cluster.store(3).0.engine.refresh_disk_space();
    cluster.put(1, 1, "new", "v").await.unwrap();
    eventually("several offers", || async { counter.offers.load(Ordering::Relaxed) >= 4 }).await;
    assert_eq!(counter.entries.load(Ordering::Relaxed), 1);
    free.store(TOTAL_BYTES, Ordering::Relaxed);
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_learner_that_lacks_the_data_stops_no_write() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2]).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    cluster.put(1, 1, "old", "v").await.unwrap();
    let store = cluster.store(1);
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    // n3 has no replica, so it never gets the data.
    group.add_learner(NodeId(3), None, false, WAIT_TIMEOUT).await.unwrap();
    eventually("n3 is a learner", || async { group.member_nodes().contains(&NodeId(3)) }).await;
    let admits_when_full = |node| {
        let disk = Some(pb::DiskReport { is_low: true, is_exhausted: true, ..Default::default() });
        store.0.member_headroom.update(Some((NodeId(node), pb::MemoryReport { disk, ..Default::default() })));
        [admit(&cluster, Kind::Put, "new").is_ok(), store.check_disks_for_answer(&group).is_ok()]
    };
    assert_eq!(admits_when_full(3), [true, true]);
    eventually("a full voter stops both", || async { admits_when_full(2) == [false, false] }).await;
    drop(group);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_does_not_grow_while_its_snapshot_does_not_fit_on_a_member() {
    let (cluster, free) = with_small_disk(3).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let replica = cluster.store(3).group(GroupId(1)).unwrap();
    let engine = cluster.store(3).0.engine.clone();
    let last_log_id = Some(pb::LogId { term: replica.term(), index: replica.applied_index() + 3 });
    let header = pb::SnapshotHeader { last_log_id, ..pb::SnapshotHeader::default() };
    let mut snapshot = replica.receive_snapshot(engine.clone(), header).await.unwrap();
    free.store(0, Ordering::Relaxed);
    engine.refresh_disk_space();
    snapshot.records(Default::default()).await.unwrap_err();
    // The disk is not low once the received part is deleted.
    drop(snapshot);
    free.store(TOTAL_BYTES, Ordering::Relaxed);

    eventually("only growth is refused", || async {
        let names_n3 = |failure: Failure| failure.message.contains("n3 was too full for a snapshot");
        admit(&cluster, Kind::Put, "new").is_err_and(names_n3) && admit(&cluster, Kind::Put, "old").is_ok()
    })
    .await;
    let identity = cluster.store(3).identity();
    assert!(identity.disk_low && identity.headroom.is_some_and(|headroom| headroom.disk_bytes == Some(0)));
    for _ in 0..3 {
        cluster.put(1, 1, "old", "v").await.unwrap();
    }
    eventually("growth", || async { admit(&cluster, Kind::Put, "new") }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_snapshot_is_accepted_although_the_next_compaction_has_no_space() {
    let (cluster, free) = with_small_disk(3).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let replica = cluster.store(3).group(GroupId(1)).unwrap();
    let engine = cluster.store(3).0.engine.clone();
    // The state of another group, which a compaction would copy.
    let record = WriteOp::put(Family::State, state_key(GroupId(9), 1, b"key"), vec![1; 12 << 20]);
    engine.flush_state(engine.write_state(vec![record]).await.unwrap()).await.unwrap();
    free.store(EXHAUSTED_BYTES, Ordering::Relaxed);
    let last_log_id = Some(pb::LogId { term: replica.term(), index: replica.applied_index() + 3 });
    for (state_bytes, is_accepted) in [(1 << 20, true), (100 << 20, false)] {
        (0..2).for_each(|_| engine.refresh_disk_space());
        let header = pb::SnapshotHeader { last_log_id, state_bytes, ..pb::SnapshotHeader::default() };
        let mut snapshot = replica.receive_snapshot(engine.clone(), header).await.unwrap();
        assert_eq!(snapshot.records(Default::default()).await.is_ok(), is_accepted);
    }
    cluster.stop().await;
}
