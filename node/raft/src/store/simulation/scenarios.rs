//! Fixed scenarios on the simulated cluster, each with the events that must happen and their order.

use super::cluster::{Cluster, GROUP, Setup, runtime};
use super::nemesis::{change_members, set_members};
use super::network::{Fate, Flow};
use super::stream::Stream;
use crate::group::requests::propose::WriteFrame;
use crate::store::records;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code, Consistency, WatchMode};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{Plot, Spot};
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_engine::WriteOp;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Runs a script, in which no violation may occur.
fn play<F: Future<Output = ()>>(script: impl FnOnce(Arc<Cluster>) -> F) {
    play_with(Setup::script(), script);
}

fn play_with<F: Future<Output = ()>>(setup: Setup, script: impl FnOnce(Arc<Cluster>) -> F) {
    let plot = Plot::default();
    plot.enter();
    let runtime = runtime(&plot);
    runtime.block_on(async {
        let cluster = Cluster::start(setup, plot).await;
        let watch = tokio::spawn(cluster.clone().watch());
        timeout(3 * WAIT_TIMEOUT, script(cluster.clone())).await.expect("the script comes to its end");
        watch.abort();
        assert_eq!(cluster.network.audit.violations(), Vec::<String>::new());
        cluster.stop().await;
    });
    runtime.shutdown_timeout(Duration::from_secs(10));
}

/// n2 has heard its leader, but has no entry yet, so it does not know the members.
#[test]
fn a_replica_without_a_configuration_notices_the_loss_of_its_leader() {
    play(async |cluster: Arc<Cluster>| {
        for id in [1, 2, 3] {
            let request =
                v1::DestroyGroupRequest { group_id: GROUP.0, cluster_id: "c".into(), ..Default::default() };
            cluster.store(id).expect("it runs").destroy_group(request).await.expect("it is destroyed");
        }
        // Restart n2, so that its failure detector watches no node.
        cluster.crash(2).await;
        cluster.restart(2).await.expect("it starts");
        cluster.network.catch(|_, to, message| match &message.body {
            Some(Body::Append(append)) if to == 2 && !append.entries.is_empty() => Fate::Lose,
            _ => Fate::Pass,
        });
        cluster.bootstrap("another layout").await;
        cluster.put_somewhere("key", b"kept").await;
        eventually("n2 follows", || async {
            cluster.group(2).is_some_and(|group| group.follows().is_some())
        })
        .await;
        cluster.crash(cluster.leader().await).await;
        cluster.network.caught();
        cluster.put_somewhere("key", b"under the next leader").await;
    });
}

/// n4 has no replica. The state of one that it destroyed has reappeared, as after a crash.
#[test]
fn state_that_comes_back_after_its_replica_was_destroyed_is_deleted() {
    play(async |cluster: Arc<Cluster>| {
        eventually("a first checkpoint", || async { cluster.epochs(1) == [1] }).await;
        for id in [1, 4] {
            let engine = cluster.store(id).expect("it runs").0.engine.clone();
            let tombstone = pb::ReplicaTombstone { group_id: GROUP.0, ..Default::default() };
            engine.write(vec![records::replica_tombstone_op(&tombstone)]).await.expect("a write");
            let leftover = WriteOp::put(Family::State, disk_format::state_key(GROUP, 7, b"key"), "old");
            let ops = if id == 4 { vec![leftover] } else { Vec::new() };
            // Flush on n1 too, because its checkpoint can be read before it is durable.
            engine.flush_state(engine.write_state(ops).await.expect("a write")).await.expect("it is durable");
            drop(engine);
            cluster.crash(id).await;
            assert_eq!(cluster.restart(id).await, Ok(()));
        }
        eventually("n4 has nothing of it", || async { cluster.epochs(4).is_empty() }).await;
        assert_eq!(cluster.epochs(1), [1], "n1 has a replica again");
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_snapshot_that_was_interrupted_leaves_nothing_and_the_next_one_has_its_own_epoch() {
    play(async |cluster: Arc<Cluster>| {
        let network = &cluster.network;
        cluster.lead(1).await;
        cluster.put_somewhere("key", b"old").await;
        cluster.wait_equal(&[1, 2, 3]).await;
        eventually("a first checkpoint", || async { cluster.epochs(3) == [1] }).await;
        network.set_all(3, &cluster.ids(), Flow::Cut);
        network.add_to_trace("n3 is cut off".into());
        cluster.put_somewhere("key", b"new").await;
        cluster.outgrow_log(&[cluster.leader_among(&[1, 2]).await]).await;
        cluster.lead(1).await;
        let before = cluster.group(3).expect("it runs").digest();
        network.break_next_snapshot(1);
        network.set_all(3, &cluster.ids(), Flow::Open);
        eventually("it breaks off", || async { network.counts().contains_key("snapshots broken") }).await;
        eventually("nothing is left of it", || async { cluster.epochs(3) == [1] }).await;
        assert_eq!(cluster.group(3).expect("it runs").digest(), before, "the old state stays valid");
        let stale = cluster.get(3, "key", Consistency::Stale).await;
        assert_eq!(stale, Ok(Some("old".into())));
        network.add_to_trace("n3 has its old state".into());
        network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
        eventually("one epoch is left", || async { cluster.epochs(3).len() == 1 }).await;
        assert!(cluster.epochs(3)[0] > 2, "the interrupted snapshot had epoch 2: {:?}", cluster.epochs(3));
        let is_answered = || async { network.trace().iter().any(|line| line == "installed at n3") };
        eventually("the sender has the answer", is_answered).await;
        network.add_to_trace("n3 has the new state".into());
        cluster.crash(3).await;
        cluster.restart(3).await.expect("it starts again");
        cluster.wait_equal(&[1, 2, 3]).await;
        assert_eq!(cluster.get(3, "key", Consistency::Stale).await, Ok(Some("new".into())));
        assert_eq!(
            network.trace(),
            [
                "n3 is cut off",
                "snapshot from n1 to n3",
                "broken off after 1 chunks",
                "n3 has its old state",
                "snapshot from n1 to n3",
                "installed at n3",
                "n3 has the new state",
            ]
        );
    });
}

#[test]
fn a_replica_has_no_tree_while_it_installs_a_snapshot_and_never_shows_an_empty_one() {
    play(async |cluster: Arc<Cluster>| {
        cluster.put_somewhere("key", b"old").await;
        cluster.wait_equal(&[1, 2, 3]).await;
        cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
        cluster.outgrow_log(&[cluster.leader_among(&[1, 2]).await]).await;
        let pause = cluster.plot.pause_next(Spot::Installation);
        let group = cluster.group(3).expect("it runs");
        cluster.network.repair();
        eventually("n3 drops its tree", || async { group.status_now().tree_bytes == 0 }).await;
        let stale = cluster.get(3, "key", Consistency::Stale).await;
        assert_eq!(stale.map_err(|failure| failure.reason), Err(Reason::GroupNotReady));
        let mut stream = Stream::new();
        stream.watch(&cluster, 1, WatchMode::WatchState, None);
        stream.take();
        assert_eq!(stream.delivered, []);
        let store = cluster.store(3).expect("it runs");
        let mut digest = Box::pin(store.tree_digest(v1::TreeDigestRequest { group_id: GROUP.0 }));
        assert!(timeout(Duration::from_millis(50), &mut digest).await.is_err(), "a digest waits");
        pause.release();
        assert!(digest.await.expect("a digest").nodes > 1);
        eventually("the watch gets the state", || {
            stream.take();
            ready(!stream.delivered.is_empty())
        })
        .await;
        cluster.wait_equal(&[1, 2, 3]).await;
        assert_eq!(cluster.get(3, "key", Consistency::Stale).await, Ok(Some("old".into())));
    });
}

#[test]
fn a_directory_that_exceeds_the_history_is_freed_after_its_removal_and_stays_removed() {
    let mut setup = Setup::script();
    setup.group.watch.history_bytes_max = 20_000;
    play_with(setup, async |cluster: Arc<Cluster>| {
        let write = async |op: Op<'_>| loop {
            if let Ok(answer) = cluster.write(cluster.leader().await, op, WAIT_TIMEOUT).await {
                break answer.index;
            }
        };
        let mut ops = Vec::new();
        for number in 0..1_000 {
            let key = format!("key.{number}.a.b.c.d");
            Op { create_parents: true, ..Op::new(Kind::Put, key.as_bytes(), b"v") }.pack(&mut ops);
        }
        let filled = write(Op::new(Kind::Batch, b"", &ops)).await;
        cluster.outgrow_log(&[1, 2, 3]).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        let status = || cluster.group(3).expect("it runs").status_now();
        assert!(status().tree_nodes > 5_000);
        let mut stream = Stream::new();
        stream.watch(&cluster, 1, WatchMode::WatchState, filled);
        stream.watch(&cluster, 2, WatchMode::WatchEvents, status().applied_index + 1);
        write(Op { recursive: true, ..Op::new(Kind::Remove, b"key", b"") }).await;
        eventually("both watches learn of it", || {
            stream.take();
            ready(!stream.delivered.is_empty() && !stream.ended.is_empty())
        })
        .await;
        assert!(stream.delivered.iter().all(|(id, _)| *id == 1), "{:?}", stream.delivered);
        assert_eq!((stream.ended[0].code(), &stream.ended[0].watch_ids[..]), (Code::Compacted, &[2][..]));
        eventually("its nodes are freed", || async { status().tree_nodes < 100 }).await;
        cluster.outgrow_log(&[1, 2, 3]).await;
        cluster.crash(3).await;
        cluster.restart(3).await.expect("it starts again");
        cluster.wait_equal(&[1, 2, 3]).await;
        assert!(status().tree_nodes < 100);
    });
}

#[test]
fn the_backlog_of_an_import_waits_outside_the_queue_of_the_disk_if_other_groups_write() {
    const VALUE_BYTES: usize = 1 << 20;
    let setup = Setup::script();
    let fair_share = setup.group.fair_share.clone();
    play_with(setup, async |cluster: Arc<Cluster>| {
        set_members(&cluster, &[1]).await;
        let group = cluster.group(1).expect("it runs");
        let engine = cluster.store(1).expect("it runs").0.engine.clone();
        let mut ops = Vec::new();
        Op::new(Kind::Put, b"key", &vec![1; VALUE_BYTES]).pack(&mut ops);
        fair_share.record(GroupId(2), clock::now() + WAIT_TIMEOUT);
        // The upkeep that purges the log has seen the other group.
        cluster.outgrow_log(&[1]).await;
        let before = group.status_now().last_index;
        engine.hold_syncs(true);
        let (send, mut answers) = tokio::sync::mpsc::unbounded_channel();
        for send in vec![send; 6] {
            let reply = Box::new(move |answer| drop(send.send(answer)));
            group.propose(WriteFrame {
                ops: ops.clone().into(),
                count: 1,
                deadline: clock::now() + WAIT_TIMEOUT,
                reply,
            });
        }
        eventually("it has begun", || async { engine.queue_bytes() >= 2 * VALUE_BYTES }).await;
        cluster.tick_for(Duration::from_millis(100)).await;
        let queued = engine.queue_bytes();
        engine.hold_syncs(false);
        assert!(queued < 3 * VALUE_BYTES, "{queued} bytes wait for the disk");
        for _ in 0..6 {
            assert!(answers.recv().await.expect("an answer").expect("it is written").index > before);
        }
    });
}

/// The configuration according to the leader: voters, learners.
async fn config(cluster: &Cluster) -> (Vec<u64>, Vec<u64>) {
    let leader = cluster.leader().await;
    let status = cluster.group(leader).expect("it leads").status_now();
    (status.voters, status.learners)
}

async fn change(cluster: &Cluster, voters: &[u64], learners: &[u64]) -> u64 {
    let leader = cluster.leader().await;
    let expected = cluster.group(leader).expect("it leads").status_now().config_index;
    let request = v1::ChangeMembershipRequest {
        group_id: GROUP.0,
        expected_config_index: expected,
        voters: voters.to_vec(),
        learners: learners.to_vec(),
        ..Default::default()
    };
    let store = cluster.store(leader).expect("it leads");
    let changed = store.change_membership(request.clone()).await.expect("a right change").config_index;
    assert!(changed > expected);
    // The repeated request is refused now, unless it asks for the current configuration.
    let stale = v1::ChangeMembershipRequest { voters: vec![1, 2, 3, 4], learners: Vec::new(), ..request };
    assert!(store.change_membership(stale).await.is_err(), "a change of an older configuration");
    changed
}

#[test]
fn members_come_and_go_one_by_one_and_the_leader_too() {
    play(async |cluster: Arc<Cluster>| {
        let mut trace = Vec::new();
        cluster.lead(1).await;
        let leader = cluster.store(1).expect("it leads");
        let learner = v1::AddLearnerRequest {
            group_id: GROUP.0,
            node: Some(cluster.address(4)),
            wait: true,
            ..Default::default()
        };
        leader.add_learner(learner).await.expect("a learner");
        trace.push(("n4 learns", config(&cluster).await));
        cluster.wait_equal(&[1, 2, 3, 4]).await;
        change(&cluster, &[1, 3, 4], &[2]).await;
        trace.push(("n4 votes instead of n2", config(&cluster).await));
        cluster.put_somewhere("key", b"1").await;
        cluster.wait_equal(&[1, 2, 3, 4]).await;
        change(&cluster, &[1, 3, 4], &[]).await;
        trace.push(("n2 is removed", config(&cluster).await));
        cluster.lead(1).await;
        let refused = change_members(&cluster, &[2, 3, 4]).await;
        assert!(refused.is_err(), "a leader that is voted out hands over first: {refused:?}");
        assert_ne!(cluster.leader().await, 1);
        trace.push(("n2 comes back, and the leader hands over", config(&cluster).await));
        set_members(&cluster, &[2, 3, 4]).await;
        trace.push(("the leader is voted out", config(&cluster).await));
        assert!(cluster.group(1).is_none(), "n1 was destroyed");
        assert_ne!(cluster.leader().await, 1);
        cluster.put_somewhere("key", b"2").await;
        cluster.wait_equal(&[2, 3, 4]).await;
        let of = |voters: [u64; 3], learners: &[u64]| (voters.to_vec(), learners.to_vec());
        assert_eq!(
            trace,
            [
                ("n4 learns", of([1, 2, 3], &[4])),
                ("n4 votes instead of n2", of([1, 3, 4], &[2])),
                ("n2 is removed", of([1, 3, 4], &[])),
                ("n2 comes back, and the leader hands over", of([1, 3, 4], &[2])),
                ("the leader is voted out", of([2, 3, 4], &[])),
            ]
        );
    });
}

#[test]
fn a_leader_that_is_cut_off_stops_its_lease_reads_before_another_one_commits() {
    play(async |cluster: Arc<Cluster>| {
        let network = &cluster.network;
        cluster.put_somewhere("key", b"old").await;
        let served = eventually("n1 serves", || async {
            cluster.lead(1).await;
            cluster.get(1, "key", Consistency::Lease).await
        });
        assert_eq!(served.await.as_deref(), Some("old"));
        network.add_to_trace("n1 serves".into());
        network.set_all(1, &cluster.ids(), Flow::Cut);
        network.add_to_trace("n1 is cut off".into());
        let reading = cluster.clone();
        // When the last successful lease read began. The lease was valid then or later.
        let reader = tokio::spawn(async move {
            let mut last = None;
            let mut refused = 0;
            while refused < 5 {
                let asked = Instant::now();
                let short = Duration::from_millis(50);
                match reading.read(1, "key", Consistency::Lease, short).await {
                    Ok((_, value)) => {
                        assert_eq!(value.as_deref(), Some(&b"old"[..]));
                        last = Some(asked);
                        refused = 0;
                    }
                    Err(_) => refused += 1,
                }
                sleep(Duration::from_millis(1)).await;
            }
            reading.network.add_to_trace("n1 refuses".into());
            last
        });
        cluster.put_among(&[2, 3], "key", b"new").await;
        let committed = Instant::now();
        let last = reader.await.expect("no stale read");
        assert!(last.is_none_or(|last| last < committed), "a lease read after another leader had committed");
        network.add_to_trace("another leader has committed".into());
        network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
        assert_eq!(cluster.get(1, "key", Consistency::Stale).await, Ok(Some("new".into())));
        assert!(cluster.group(1).is_some_and(|group| !group.is_leader()), "it follows");
        network.add_to_trace("n1 follows".into());
        let expected =
            ["n1 serves", "n1 is cut off", "n1 refuses", "another leader has committed", "n1 follows"];
        assert_eq!(network.trace(), expected);
    });
}

#[test]
fn leadership_goes_where_it_is_sent_and_nothing_is_lost_on_the_way() {
    play(async |cluster: Arc<Cluster>| {
        for (round, to) in [2, 3, 1].into_iter().enumerate() {
            cluster.lead(to).await;
            let value = round.to_string();
            cluster.put_among(&[to], "key", value.as_bytes()).await;
            assert_eq!(cluster.value("key").await, Some(value));
        }
        // A node that cannot be reached does not become leader, and the old leader continues.
        cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
        let leader = cluster.group(1).expect("it runs");
        let moved =
            leader.transfer_leader(Some(dtkv_node_base::ids::NodeId(3)), Duration::from_millis(500)).await;
        assert!(moved.is_err(), "{moved:?}");
        cluster.put_somewhere("key", b"after").await;
        assert_eq!(cluster.value("key").await.as_deref(), Some("after"));
        cluster.network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_replica_that_breaks_down_is_reported_and_comes_back_when_its_node_restarts() {
    play(async |cluster: Arc<Cluster>| {
        cluster.lead(1).await;
        cluster.put_somewhere("key", b"before").await;
        let store = cluster.store(3).expect("it runs");
        let group = cluster.group(3).expect("it runs");
        eventually("n3 is ready", || async { store.is_ready() }).await;
        group.panic_in_raft().await;
        let why = store.broken_replica(Duration::ZERO).await;
        assert_eq!(why, "the replica of g1 stopped by itself: its Raft core panicked");
        // Its leader keeps sending messages to it, and survives the answers.
        cluster.put_somewhere("key", b"after").await;
        assert!(cluster.group(1).expect("it runs").fatal_error().is_none());
        cluster.lead(1).await;
        let status = group.status_now();
        assert!(!store.is_ready() && !status.ready && !status.failure.is_empty(), "{status:?}");
        assert_eq!(status.role(), v1::Role::Shutdown);
        drop((store, group));
        cluster.crash(3).await;
        cluster.restart(3).await.expect("it starts again");
        cluster.wait_equal(&[1, 2, 3]).await;
        eventually("n3 is ready again", || async { cluster.store(3).is_some_and(|store| store.is_ready()) })
            .await;
    });
}
