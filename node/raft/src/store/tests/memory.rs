//! Nodes with little memory, in which only the data counts. The harness proposes without asking for memory, as leaders of
//! earlier releases do.

use super::harness::{Cluster, Options, run};
use crate::store::inbound::StoreInbound;
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{AddLearnerRequest, Consistency, Integrity};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{CopyRequest, Lane, Message, SnapshotHeader};
use dtkv_node_base::planted::{Mistake, Plot, Spot};
use dtkv_node_engine::DiskSize;
use dtkv_node_net::transport::Inbound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const VALUE_BYTES: usize = 32 << 10;
const LIMIT_BYTES: u64 = 2 << 20;
/// So many values make a node with this limit full, but leave it half of its reserve.
const FULL: usize = 50;
/// So many values exceed the limit.
const TOO_MANY: usize = 70;

async fn restart_small(cluster: &mut Cluster, node: u64) {
    cluster.set_memory_limit(LIMIT_BYTES);
    cluster.restart(node).await;
    cluster.set_memory_limit(0);
}

/// n1 leads group 1, and only n3 has a limit.
async fn with_small_follower(options: Options) -> Cluster {
    let mut cluster = Cluster::start(3, options).await;
    restart_small(&mut cluster, 3).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.disable_balancing().await;
    cluster.lead(1).await;
    cluster
}

async fn fill(cluster: &Cluster, group: u32, values: usize) {
    for number in 0..values {
        let key = format!("data.{number}");
        let value = [b'v'; VALUE_BYTES];
        let put = Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), &value) };
        cluster.write(1, group, put).await.unwrap();
    }
}

async fn empty(cluster: &Cluster, group: u32) {
    cluster.write(1, group, Op { recursive: true, ..Op::new(Kind::Remove, b"data", b"") }).await.unwrap();
}

/// Whether n1 would admit a put to group 1.
fn admit(cluster: &Cluster, key: &str) -> Result<(), Failure> {
    admit_besides(cluster, key, 0)
}

fn admit_besides(cluster: &Cluster, key: &str, in_flight: u64) -> Result<(), Failure> {
    let store = cluster.store(1);
    let mut ops = Vec::new();
    Op::new(Kind::Put, key.as_bytes(), b"v").pack(&mut ops);
    store.check_headroom(&store.group(GroupId(1))?, &ops, in_flight)
}

async fn wait_refused(cluster: &Cluster, cause: &str) {
    let is_refused = || async { admit(cluster, "new").is_err_and(|failure| failure.message.contains(cause)) };
    eventually(cause, is_refused).await;
}

fn is_unloaded(cluster: &Cluster, node: u64, group: u32) -> bool {
    let status = cluster.status(node, group);
    status.unloaded_bytes > 0 && status.failure.contains("does not fit into the memory")
}

async fn wait_applied(cluster: &Cluster, node: u64) {
    let index = cluster.status(1, 1).applied_index;
    eventually("the follower has all entries", || async { cluster.status(node, 1).applied_index >= index })
        .await;
}

#[test]
fn a_leader_refuses_growth_while_a_member_is_full_and_alive() {
    run(async {
        let mut cluster = with_small_follower(Options::default()).await;
        fill(&cluster, 1, FULL).await;
        wait_refused(&cluster, "the memory of n3 is nearly full").await;
        assert_eq!(admit_besides(&cluster, "data.0", 1 << 30), Ok(()));
        let planted = Mistake::FullMemberIgnored.plant();
        assert_eq!(admit(&cluster, "new"), Ok(()));
        drop(planted);

        empty(&cluster, 1).await;
        eventually("growth after a removal", || async { admit(&cluster, "new") }).await;
        fill(&cluster, 1, FULL).await;
        wait_refused(&cluster, "the memory of n3 is nearly full").await;
        cluster.kill(3).await;
        eventually("growth without the dead member", || async { admit(&cluster, "new") }).await;
        cluster.stop().await;
    });
}

#[test]
fn a_follower_that_is_overrun_unloads_its_replica_until_the_group_has_shrunk() {
    run(async {
        let mut cluster = with_small_follower(Options::keeps_a_tail()).await;
        fill(&cluster, 1, TOO_MANY).await;
        wait_applied(&cluster, 3).await;
        assert!(is_unloaded(&cluster, 3, 1) && cluster.store(3).identity().memory_low);
        assert_ne!(cluster.status(3, 1).integrity(), Integrity::Damaged);
        wait_refused(&cluster, "g1 does not fit into the memory of n3").await;
        let refused = cluster.try_get(3, 1, "data.0", Consistency::Stale).await.unwrap_err();
        assert!(refused.message.contains("does not fit into memory"), "{refused}");

        // The unloaded replica still counts for commits.
        cluster.kill(2).await;
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 3]).await;
        assert_eq!(cluster.store(3).list_set_aside().await.unwrap().states, []);
        eventually("growth after a removal", || async { admit(&cluster, "new") }).await;

        let _planted = Mistake::ReplicaNeverUnloaded.plant();
        fill(&cluster, 1, TOO_MANY).await;
        wait_applied(&cluster, 3).await;
        cluster.store(3).memory().refresh();
        assert!(cluster.store(3).memory().state().used_bytes > LIMIT_BYTES);
        cluster.stop().await;
    });
}

fn memory_headroom(cluster: &Cluster, node: u64) -> Option<u64> {
    cluster.store(node).memory().refresh();
    cluster.store(node).identity().headroom.expect("every node reports one").memory_bytes
}

#[test]
fn a_learner_stops_growth_only_while_it_holds_the_data() {
    run(async {
        let mut cluster = Cluster::start(3, Options::keeps_a_tail()).await;
        restart_small(&mut cluster, 3).await;
        cluster.bootstrap(1, &[1, 2]).await;
        cluster.disable_balancing().await;
        cluster.lead(1).await;
        assert_eq!([1, 3].map(|node| memory_headroom(&cluster, node)), [None, Some(LIMIT_BYTES / 64 * 37)]);
        let node = Some(cluster.address(3));
        let add =
            AddLearnerRequest { epoch: 1, group_id: 1, node, wait: true, ..AddLearnerRequest::default() };
        eventually("n3 has caught up", || cluster.store(1).add_learner(add.clone())).await;
        fill(&cluster, 1, FULL).await;
        wait_refused(&cluster, "the memory of n3 is nearly full").await;

        fill(&cluster, 1, TOO_MANY).await;
        let has_report = || async { cluster.store(1).0.member_headroom.is_unloaded(NodeId(3), GroupId(1)) };
        eventually("n1 knows that n3 is unloaded", has_report).await;
        assert_eq!(admit(&cluster, "new"), Ok(()));
        assert_eq!(memory_headroom(&cluster, 3), Some(0));
        cluster.stop().await;
    });
}

/// With this much free, a disk is not low, but has no space for more log than usual.
const TIGHT_BYTES: u64 = 100 << 20;
/// With this much free, a disk stops growth.
const LOW_BYTES: u64 = 40 << 20;

/// More than twice the tail that a small log keeps behind a checkpoint.
const UNSAVED_BYTES: u64 = 320 << 10;

/// n3 is unloaded, and has [`UNSAVED_BYTES`] of log that it cannot purge. Then its disk fills.
async fn with_unloaded_follower(options: Options, free_bytes: u64) -> Cluster {
    let free = Arc::new(AtomicU64::new(1 << 30));
    let seen = free.clone();
    let probe = move |_: &_| Ok(DiskSize { free: seen.load(Ordering::Relaxed), total: 1 << 30 });
    let cluster = with_small_follower(options.with_disk(3, Arc::new(probe))).await;
    fill(&cluster, 1, TOO_MANY).await;
    wait_applied(&cluster, 3).await;
    // If n3 has lagged, a snapshot has emptied its log.
    eventually("n3 has a long log", || async {
        fill(&cluster, 1, 1).await;
        wait_applied(&cluster, 3).await;
        cluster.store(3).group(GroupId(1)).unwrap().unsaved_log_bytes() >= UNSAVED_BYTES
    })
    .await;
    assert!(is_unloaded(&cluster, 3, 1));
    free.store(free_bytes, Ordering::Relaxed);
    cluster.store(3).0.engine.refresh_disk_space();
    cluster
}

/// Writes until n3 has refused committed entries.
async fn fall_behind(cluster: &Cluster) {
    eventually("n3 falls behind", || async {
        cluster.put(1, 1, "small", "v").await.unwrap();
        cluster.status(3, 1).last_index + 2 < cluster.status(1, 1).last_index
    })
    .await;
}

#[test]
fn an_unloaded_replica_with_a_full_log_gets_a_snapshot_of_a_quiet_group() {
    run(async {
        let cluster = with_unloaded_follower(Options::small_log(), TIGHT_BYTES).await;
        let before = cluster.snapshots_installed(3);
        eventually("n3 falls behind", || async {
            cluster.put(1, 1, "small", "v").await.unwrap();
            cluster.status(3, 1).last_index + 2 < cluster.status(1, 1).last_index
                || cluster.snapshots_installed(3) > before
        })
        .await;
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 2, 3]).await;
        eventually("a snapshot", || async { cluster.snapshots_installed(3) > before }).await;
        eventually("growth after a removal", || async { admit(&cluster, "new") }).await;
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_replica_with_a_full_log_gets_a_snapshot_from_a_leader_that_does_not_know_its_log() {
    run(async {
        let cluster = with_unloaded_follower(Options::small_log(), TIGHT_BYTES).await;
        fall_behind(&cluster).await;
        for node in [2, 1] {
            cluster.lead(node).await;
        }
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 2, 3]).await;
        cluster.stop().await;
    });
}

#[test]
fn only_a_leader_whose_state_would_fit_gives_up_its_log() {
    run(async {
        let cluster = Cluster::start(2, Options::keeps_a_tail()).await;
        cluster.disable_balancing().await;
        let mut asked = Vec::new();
        for (group_id, asks_leader, bytes_max) in
            [(1, true, 1), (2, false, LIMIT_BYTES), (3, true, LIMIT_BYTES)]
        {
            cluster.bootstrap(group_id, &[1, 2]).await;
            let leader = cluster.leader(group_id).await;
            cluster.put(leader, group_id, "key", "value").await.unwrap();
            cluster.wait_equal(group_id, &[1, 2]).await;
            let node = if asks_leader { leader } else { 3 - leader };
            let group = cluster.store(node).group(GroupId(group_id)).unwrap();
            let request = CopyRequest { bytes_max: Some(bytes_max), refused_index: 2, ..Default::default() };
            let body = Some(Body::CopyRequest(request));
            let message = Message { group_id, generation: group.generation(), call: 0, body };
            let timeout = Duration::from_secs(10);
            cluster
                .transport(3 - node)
                .call_within(timeout, NodeId(node), Lane::Control, message)
                .await
                .unwrap_err();
            group.store_applied().await.unwrap();
            asked.push(group);
        }
        let purged = || Vec::from_iter(asked.iter().map(|group| group.status_now().purged_index));
        eventually("the last one purges", || async { purged()[2] > 0 }).await;
        assert_eq!(purged(), [0, 0, 2]);
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_replica_with_a_full_log_takes_what_cannot_be_committed_without_it() {
    run(async {
        let mut cluster = with_unloaded_follower(Options::small_log(), TIGHT_BYTES).await;
        cluster.kill(2).await;
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 3]).await;
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_replica_that_the_quorum_needs_purges_its_log_behind_a_copy_that_it_cannot_load() {
    run(async {
        let mut cluster = with_unloaded_follower(Options::small_log(), TIGHT_BYTES).await;
        cluster.kill(2).await;
        eventually("n3 purges", || async { cluster.status(3, 1).log_bytes < UNSAVED_BYTES }).await;
        assert!(is_unloaded(&cluster, 3, 1));
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 3]).await;
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_replica_keeps_the_last_bytes_of_its_disk_although_the_quorum_needs_it() {
    run(async {
        let mut cluster = with_unloaded_follower(Options::small_log(), 1 << 20).await;
        cluster.kill(2).await;
        let stored = cluster.status(3, 1).last_index;
        let removal = cluster.write(1, 1, Op::new(Kind::Remove, b"data.0", b""));
        let answer = tokio::time::timeout(Duration::from_secs(3), removal).await;
        assert!(!matches!(answer, Ok(Ok(_))), "nothing can be committed");
        assert_eq!(cluster.status(3, 1).last_index, stored);
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_replica_that_has_refused_committed_entries_gets_a_snapshot_when_the_quorum_needs_it() {
    run(async {
        let mut cluster = with_unloaded_follower(Options::small_log(), TIGHT_BYTES).await;
        fall_behind(&cluster).await;
        cluster.kill(2).await;
        eventually("a commit", || async { cluster.try_put(1, "small", "w").await.is_ok() }).await;
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_replica_on_a_low_disk_takes_the_copy_that_frees_it() {
    run(async {
        let cluster = with_unloaded_follower(Options::keeps_a_tail(), LOW_BYTES).await;
        assert!(cluster.store(3).0.engine.is_disk_low());
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 2, 3]).await;
        assert!(!is_unloaded(&cluster, 3, 1));
        cluster.stop().await;
    });
}

/// n3 gets a small copy, while this many values are written.
async fn repair_during(cluster: &Cluster, values: usize) {
    empty(cluster, 1).await;
    cluster.wait_equal(1, &[1, 3]).await;
    let pause = Plot::here().pause_next(Spot::Installation);
    cluster.store(3).group(GroupId(1)).unwrap().keep_state_of(NodeId(1)).await.unwrap();
    assert!(pause.reached());
    fill(cluster, 1, values).await;
    wait_applied(cluster, 3).await;
    pause.release();
}

#[test]
fn a_repair_stays_within_memory_while_it_applies_the_log_after_its_copy() {
    run(async {
        let cluster = with_small_follower(Options::keeps_a_tail()).await;
        let memory = cluster.store(3).memory().clone();
        // These values fit into memory, but not into one checkpoint.
        repair_during(&cluster, FULL / 2).await;
        cluster.wait_equal(1, &[1, 3]).await;
        assert!(memory.has_ever_unloaded());

        repair_during(&cluster, TOO_MANY).await;
        eventually("n3 is unloaded", || async { is_unloaded(&cluster, 3, 1) }).await;

        let _planted = Mistake::RepairIgnoresMemory.plant();
        repair_during(&cluster, TOO_MANY).await;
        let is_overrun = || async {
            memory.refresh();
            memory.state().used_bytes > LIMIT_BYTES
        };
        eventually("n3 exceeds its limit", is_overrun).await;
        cluster.stop().await;
    });
}

#[test]
fn a_node_starts_with_what_fits_and_loads_the_rest_when_there_is_room() {
    run(async {
        let mut cluster = Cluster::start(1, Options::keeps_a_tail()).await;
        for group in [1, 2] {
            cluster.bootstrap(group, &[1]).await;
            cluster.leader(group).await;
            fill(&cluster, group, FULL).await;
            cluster.wait_equal(group, &[1]).await;
        }
        restart_small(&mut cluster, 1).await;
        let loaded = eventually("exactly one replica is loaded", || async {
            let loaded: Vec<u32> =
                [1, 2].into_iter().filter(|group| cluster.status(1, *group).ready).collect();
            <[u32; 1]>::try_from(loaded)
        });
        let [loaded] = loaded.await;
        let other = 3 - loaded;
        assert!(is_unloaded(&cluster, 1, other));
        assert!(cluster.store(1).memory().state().used_bytes < LIMIT_BYTES);

        empty(&cluster, loaded).await;
        eventually("the other replica serves", || async {
            let last =
                cluster.try_get(1, other, &format!("data.{}", FULL - 1), Consistency::Linearizable).await;
            last.is_ok_and(|answer| answer.results.len() > VALUE_BYTES)
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn a_full_node_takes_any_snapshot_and_loads_the_one_that_fits() {
    run(async {
        let mut cluster = with_small_follower(Options::small_log()).await;
        fill(&cluster, 1, FULL).await;
        cluster.wait_equal(1, &[1, 3]).await;
        wait_refused(&cluster, "the memory of n3 is nearly full").await;
        let generation = cluster.store(3).group(GroupId(1)).unwrap().generation();
        let header = SnapshotHeader { group_id: 1, generation, ..SnapshotHeader::default() };
        let planted = Mistake::FullNodeRefusesSnapshot.plant();
        let refused = StoreInbound::new(cluster.store(3)).snapshot(NodeId(1), header).await.err();
        assert!(refused.is_some_and(|failure| failure.message.contains("nearly full")));
        drop(planted);

        for has_grown in [false, true] {
            let missed = cluster.status(1, 1).last_index + 1;
            cluster.kill(3).await;
            fill(&cluster, 1, TOO_MANY).await;
            if !has_grown {
                empty(&cluster, 1).await;
            }
            cluster.wait_equal(1, &[1, 2]).await;
            let is_purged =
                || async { [1, 2].iter().all(|node| cluster.status(*node, 1).purged_index > missed) };
            eventually("the log is purged", is_purged).await;
            cluster.set_memory_limit(LIMIT_BYTES);
            cluster.revive(3).await;
            wait_applied(&cluster, 3).await;
            eventually("a snapshot is installed", || async { cluster.snapshots_installed(3) > 0 }).await;
            assert_eq!(is_unloaded(&cluster, 3, 1), has_grown);
        }
        empty(&cluster, 1).await;
        cluster.wait_equal(1, &[1, 2, 3]).await;
        cluster.stop().await;
    });
}

#[test]
fn the_checkpoints_of_an_unloaded_replica_are_durable_before_it_starts_again() {
    run(async {
        let cluster = with_small_follower(Options::no_state_flushes()).await;
        fill(&cluster, 1, TOO_MANY).await;
        wait_applied(&cluster, 3).await;
        let engine = cluster.store(3).0.engine.clone();
        let written = engine.write_state(Vec::new()).await.unwrap();
        assert!(engine.durable_mark() < written);
        assert!(cluster.store(3).group(GroupId(1)).unwrap().stop_if_unloaded().await.unwrap());
        assert!(engine.durable_mark() >= written);
        cluster.stop().await;
    });
}

#[test]
fn an_unloaded_leader_sends_its_stored_state_to_a_node_with_room() {
    run(async {
        let mut cluster = with_small_follower(Options::small_log()).await;
        let missed = cluster.status(1, 1).last_index + 1;
        cluster.kill(3).await;
        fill(&cluster, 1, 2 * TOO_MANY).await;
        let is_purged = || async {
            [1, 2].iter().all(|node| cluster.status(*node, 1).purged_index > missed + TOO_MANY as u64)
        };
        eventually("the log is purged", is_purged).await;
        for node in [1, 2] {
            restart_small(&mut cluster, node).await;
            assert!(is_unloaded(&cluster, node, 1));
        }
        let pause = Plot::here().pause_next(Spot::Installation);
        cluster.revive(3).await;
        assert!(pause.reached());
        let find_leader = || async {
            let mut replicas = [1, 2].into_iter().map(|node| cluster.store(node).group(GroupId(1)).unwrap());
            replicas.find(|replica| replica.is_leader())
        };
        let leader = eventually("one of them leads", find_leader).await;
        leader.resign_if_log_is_too_short();
        assert!(leader.is_leader(), "a resignation would break the snapshot off");
        pause.release();
        eventually("n3 serves", || async {
            let key = format!("data.{}", 2 * TOO_MANY - 1);
            let last = cluster.try_get(3, 1, &key, Consistency::Linearizable).await;
            last.is_ok_and(|answer| answer.results.len() > VALUE_BYTES)
        })
        .await;
        cluster.stop().await;
    });
}

#[test]
fn a_node_with_an_unloaded_replica_still_gets_other_groups() {
    run(async {
        let mut cluster = Cluster::start(3, Options::keeps_a_tail().with_priorities(&[2, 1, 3])).await;
        for group in [1, 2] {
            cluster.bootstrap(group, &[1, 2, 3]).await;
            cluster.wait_equal(group, &[1, 2, 3]).await;
        }
        cluster.kill(3).await;
        for group in [1, 2] {
            eventually("n1 leads", || async { cluster.leader(group).await == 1 }).await;
        }
        fill(&cluster, 1, TOO_MANY).await;
        cluster.set_memory_limit(LIMIT_BYTES);
        cluster.revive(3).await;
        eventually("g1 is unloaded", || async { is_unloaded(&cluster, 3, 1) }).await;
        eventually("n3 leads g2", || async { cluster.leader(2).await == 3 }).await;
        assert!(!cluster.store(3).candidacy().0, "earlier releases would offer g1 as well");
        cluster.stop().await;
    });
}

#[test]
fn entries_wait_for_a_checkpoint_when_their_changes_would_not_fit_into_one() {
    run(async {
        let mut cluster = Cluster::start(1, Options::no_checkpoints()).await;
        restart_small(&mut cluster, 1).await;
        cluster.bootstrap(1, &[1]).await;
        cluster.leader(1).await;
        let checkpoints = || cluster.store(1).0.metrics.checkpoints.get();
        let planted = Mistake::CatchUpNotPaced.plant();
        fill(&cluster, 1, 20).await;
        assert_eq!(checkpoints(), 0);
        drop(planted);
        fill(&cluster, 1, 20).await;
        assert!(checkpoints() >= 2, "{}", checkpoints());
        cluster.stop().await;
    });
}
