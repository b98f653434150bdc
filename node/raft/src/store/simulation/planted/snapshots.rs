//! Mistakes with the epochs of snapshots, and with the order in which the two databases reach the disk.

use super::{Play, WAIT_TIMEOUT, finds, finds_with, reached};
use crate::group::storage::stored_state::Database;
use crate::store::simulation::cluster::{Cluster, GROUP, Setup};
use crate::store::simulation::network::{Fate, Flow};
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_node_base::disk_format::{self, FORMAT_VERSION, Family};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{Mistake, Spot};
use dtkv_node_engine::WriteOp;
use std::time::Duration;
use tokio::time::timeout;

/// Sorts before the ballast, so it is in the first chunk of a snapshot.
const FIRST_KEY: &str = "a";

/// n3 is cut off until it needs a snapshot that has [`FIRST_KEY`].
async fn leave_behind(cluster: &Cluster) {
    cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
    cluster.leader_among(&[1, 2]).await;
    cluster.put_somewhere(FIRST_KEY, b"1").await;
    cluster.outgrow_log(&[1, 2]).await;
}

/// n3 stores the first chunk of a snapshot under epoch 2, and waits for the others.
async fn receive_first_chunk(cluster: &Cluster) {
    cluster.network.stall_snapshots(1);
    cluster.network.set_all(3, &cluster.ids(), Flow::Open);
    eventually("n3 stores a chunk", || async { cluster.epochs(3).contains(&2) }).await;
}

fn first_format() -> Setup {
    Setup { holds_format: true, ..Setup::script() }
}

/// The leader's call fails while n3 installs a snapshot, and it sends a newer one.
#[test]
fn an_installation_that_deletes_the_next_snapshot_is_found() {
    finds(Mistake::SecondSnapshotDeleted, async |play: Play| {
        let cluster = &play.cluster;
        leave_behind(cluster).await;
        play.plant();
        let pause = cluster.plot.pause_next(Spot::Installation);
        cluster.network.repair();
        let pause = reached(pause).await;
        cluster.put_somewhere("key", b"in the second snapshot").await;
        cluster.wait_checkpointed(&[1, 2]).await;
        cluster.network.give_up_installations();
        play.let_happen("the second snapshot arrives", || cluster.epochs(3).contains(&3)).await;
        pause.release();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// n3 receives a snapshot in the log's database, and meanwhile moves its stored state to the other database.
#[test]
fn a_move_of_the_stored_state_that_deletes_a_snapshot_is_found() {
    let mut setup = first_format();
    // Only many bytes cause a checkpoint.
    setup.group.small_checkpoint_interval = Duration::MAX;
    finds_with(&setup, Mistake::MoveDeletesSnapshot, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        cluster.put_somewhere("key", b"in no checkpoint of n3").await;
        cluster.wait_equal(&[1, 2, 3]).await;
        leave_behind(cluster).await;
        play.plant();
        receive_first_chunk(cluster).await;
        cluster.switch_format(3).await;
        let group = cluster.group(3).expect("it runs");
        group.digest_of_disk().await.expect("it begins with a checkpoint");
        eventually("the stored state has moved", || async { group.is_checkpointed() }).await;
        cluster.network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// n3 has its stored state in the log's database, and crashes with half a snapshot in the other database.
#[test]
fn an_epoch_that_is_used_twice_is_found() {
    finds_with(&first_format(), Mistake::EpochUsedTwice, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        cluster.switch_format(3).await;
        leave_behind(cluster).await;
        play.plant();
        receive_first_chunk(cluster).await;
        cluster.flush_state(3).await;
        cluster.crash(3).await;
        cluster.network.repair();
        let remove = Op::new(Kind::Remove, FIRST_KEY.as_bytes(), b"");
        cluster.write_entry(&[remove]).await;
        cluster.wait_checkpointed(&[1, 2]).await;
        play.restart(3).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_chunk_that_is_stored_after_its_snapshot_was_given_up_is_found() {
    finds(Mistake::LastChunkKept, async |play: Play| {
        let cluster = &play.cluster;
        let engine = cluster.store(3).expect("it runs").0.engine.clone();
        let group = cluster.group(3).expect("it runs");
        eventually("the newest format", || async { engine.format() == FORMAT_VERSION }).await;
        play.plant();
        let mut sink = group.receive_snapshot(engine, Default::default()).await.expect("it is the only one");
        // One record, with a key and a value of one byte each.
        let chunk = &b"\x01\0\0\0\x01\0\0\0kv"[..];
        let pause = cluster.plot.pause_next(Spot::StateWrite);
        let pause = tokio::select! {
            _ = sink.records(chunk.into()) => unreachable!("the write is paused"),
            pause = reached(pause) => pause,
        };
        drop(sink);
        cluster.tick_for(Duration::from_millis(200)).await;
        pause.release();
        cluster.tick_for(Duration::from_millis(200)).await;
        let is_deleted = eventually("the chunk is deleted", || async { !cluster.epochs(3).contains(&2) });
        if timeout(play.wait_timeout() / 10, is_deleted).await.is_err() {
            play.violation("n3 keeps a chunk");
        }
    });
}

/// n1 applies an entry that only its followers have on disk.
#[test]
fn a_stored_state_that_reaches_the_disk_before_the_log_is_found() {
    finds(Mistake::StateAheadOfLog, async |play: Play| {
        let cluster = &play.cluster;
        cluster.lead(1).await;
        let engine = cluster.store(1).expect("it runs").0.engine.clone();
        let group = cluster.group(1).expect("it runs");
        eventually("the newest format", || async { engine.format() == FORMAT_VERSION }).await;
        // Moves the stored state to its own database.
        cluster.put_somewhere("key", b"0").await;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        play.plant();
        engine.hold_syncs(true);
        let written = cluster.write(1, Op::new(Kind::Put, b"key", b"1"), WAIT_TIMEOUT).await;
        // This wait must not panic, because no node can stop while its syncs are held.
        cluster.tick_for(Duration::from_millis(700)).await;
        if written.is_ok() && group.is_checkpointed() {
            play.violation("the stored state has an entry that the log on disk lacks");
        }
        engine.hold_syncs(false);
        cluster.wait_checkpointed(&[1, 2, 3]).await;
    });
}

/// A record disappears after n3 has stored it.
#[test]
fn a_snapshot_that_is_not_read_back_is_found() {
    finds(Mistake::RecordsTrusted, async |play: Play| {
        let cluster = &play.cluster;
        leave_behind(cluster).await;
        play.plant();
        receive_first_chunk(cluster).await;
        let key = disk_format::state_key(GROUP, 2, FIRST_KEY.as_bytes());
        cluster.damage(3, vec![WriteOp::delete(Family::State, key)]).await;
        cluster.network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// A record disappears from the stored state of n3.
#[test]
fn a_stored_state_that_is_not_checked_at_the_start_is_found() {
    finds(Mistake::RecordsTrusted, async |play: Play| {
        let cluster = &play.cluster;
        let engine = cluster.store(3).expect("it runs").0.engine.clone();
        eventually("the newest format", || async { Database::of_new(&engine) == Database::State }).await;
        drop(engine);
        cluster.put_somewhere("key", b"1").await;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        play.plant();
        cluster
            .damage(3, vec![WriteOp::delete(Family::State, disk_format::state_key(GROUP, 1, b"key"))])
            .await;
        cluster.crash(3).await;
        play.restart(3).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// n3 is asked to lead while it receives a snapshot.
#[test]
fn an_offer_to_a_replica_that_receives_a_snapshot_is_found() {
    finds(Mistake::LaggardOffered, async |play: Play| {
        let cluster = &play.cluster;
        leave_behind(cluster).await;
        receive_first_chunk(cluster).await;
        let group = cluster.group(cluster.leader().await).expect("it runs");
        let receiver = cluster.store(3).expect("it runs");
        eventually("n3 takes no leaders", || async { !receiver.takes_leaders() }).await;
        play.plant();
        let offered = group.transfer_leader(Some(NodeId(3)), Duration::from_millis(400)).await;
        if offered.is_err_and(|failure| failure.outcome_unknown) {
            play.violation("the leader has ended its term for a replica that cannot lead");
        }
        cluster.network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
        eventually("n3 takes leaders", || async { receiver.takes_leaders() }).await;
        cluster.lead(3).await;
    });
}

/// n1 has lost n2, so it needs n3, which needs a snapshot. n2 could send one as well.
#[test]
fn a_leader_that_stays_for_a_snapshot_that_breaks_off_is_found() {
    let setup = Setup::script();
    let stall_max = setup.group.stall_max();
    finds_with(&setup, Mistake::FailingSnapshotAwaited, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        cluster.lead(2).await;
        leave_behind(cluster).await;
        // n1 must have no failed attempts behind it, or it would pause for long before the next.
        network.break_next_snapshot(1);
        network.stall_snapshots(1);
        network.set_both(1, 3, Flow::Open);
        cluster.lead(1).await;
        receive_first_chunk(cluster).await;
        network.set_both(1, 2, Flow::Cut);
        let store = cluster.store(1).expect("it runs");
        let leader = cluster.group(1).expect("it runs");
        eventually("n1 loses n2", || async { store.0.peers.is_lost(NodeId(2)) }).await;
        let _ = cluster.put(1, "key", "waits").await;
        let is_stalled = || u128::from(leader.status_now().commit_wait_ms) > stall_max.as_millis();
        eventually("n1 commits nothing", || async { is_stalled() || leader.leads().is_none() }).await;
        // The snapshot breaks off, and the next one is held.
        network.stall_snapshots(u64::MAX);
        let resigned = eventually("n1 resigns", || async { leader.leads().is_none() });
        if timeout(play.wait_timeout(), resigned).await.is_err() {
            play.violation("n1 stays, although its snapshots do not arrive");
        }
        network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// The sender is replaced while its snapshot stands still.
#[test]
fn a_snapshot_of_a_replaced_leader_that_holds_up_the_next_is_found() {
    finds(Mistake::OutdatedSnapshotReceived, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        leave_behind(cluster).await;
        receive_first_chunk(cluster).await;
        // Isolate the sender, which would abort the snapshot itself if it learned of its successor.
        let old = cluster.leader().await;
        cluster
            .network
            .catch(move |from, to, _| if from == old || to == old { Fate::Lose } else { Fate::Pass });
        let is_received =
            eventually("the next one arrives", || async { cluster.epochs(3).last() > Some(&2) });
        if timeout(play.wait_timeout(), is_received).await.is_err() {
            play.violation("n3 still waits for the snapshot of the previous leader");
        }
        cluster.network.caught();
        cluster.network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}
