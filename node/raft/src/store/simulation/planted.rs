//! Mutation testing, which proves that the simulation finds bugs. Each script provokes a mistake of
//! [`dtkv_node_base::planted`]: with
//! the mistake there must be a violation, and none without it. The run with the mistake needs `DTKV_TEST_PLANTED`, which
//! `e2e/test --long` sets. Other mistakes have property tests, or `e2e/simulate --planted` searches for them.

mod busy_disks;
mod disks;
mod follower_reads;
mod integrity;
mod leases;
mod log_search;
mod progress;
mod promises;
mod snapshots;
mod watches;

use super::cluster::{Cluster, GROUP, Setup, runtime};
use super::nemesis::{change_members, set_members};
use super::network::{Fate, Flow};
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, Consistency};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{Mistake, Pause, Plot, Spot};
use futures::FutureExt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// A slow machine at the wrong moment can hide a mistake, so each script has several tries.
const TRIES: usize = 20;
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A cluster, and the mistake to plant in it, if any.
struct Play {
    cluster: Arc<Cluster>,
    mistake: Option<Mistake>,
}

impl Play {
    fn plant(&self) {
        self.cluster.plot.plant(self.mistake);
    }

    fn violation(&self, what: &str) {
        self.cluster.network.audit.violation(what.to_owned());
    }

    async fn restart(&self, id: u64) {
        if let Err(error) = self.cluster.restart(id).await {
            self.violation(&format!("n{id} cannot start again: {error}"));
        }
    }

    async fn expect(&self, key: &str, value: &str) {
        let found = self.cluster.value(key).await;
        if found.as_deref() != Some(value) {
            self.violation(&format!("{key} was acknowledged as {value} and is {found:?}"));
        }
    }

    /// Waits for the effect of the mistake. A run without the mistake only gives that effect a moment to occur.
    async fn let_happen(&self, what: &str, has_happened: impl Fn() -> bool) {
        match self.mistake {
            Some(_) => eventually(what, || async { has_happened() }).await,
            None => self.cluster.tick_for(Duration::from_millis(500)).await,
        }
    }

    /// Like [`Play::let_happen`] for an election: without the mistake, `candidate` asks `voter` in vain several times.
    async fn let_campaign(&self, candidate: u64, voter: u64, has_happened: impl Fn() -> bool) {
        // The first pre-vote may only look for a leader, and the last one shows that those before it have failed.
        const PRE_VOTES: u64 = 4;
        let asked = || self.cluster.network.pre_votes(candidate, voter);
        let enough = asked() + PRE_VOTES;
        let is_over = || has_happened() || (self.mistake.is_none() && asked() >= enough);
        eventually(&format!("n{candidate} tries to be elected"), || async { is_over() }).await;
    }

    /// The timeout for something that the mistake prevents forever. Only a run without the mistake needs a generous
    /// one.
    fn wait_timeout(&self) -> Duration {
        if self.mistake.is_some() { Duration::from_secs(10) } else { dtkv_checker::wait::WAIT_TIMEOUT }
    }

    /// Lets another node lead and write while n1 is cut off.
    async fn overtake(&self) {
        self.cluster.network.set_all(1, &self.cluster.ids(), Flow::Cut);
        self.cluster.put_among(&[2, 3], "key", b"new").await;
    }

    async fn expect_no_stale_read(&self, consistency: Consistency) {
        if let Ok(found) = self.cluster.get(1, "key", consistency).await
            && found.as_deref() != Some("new")
        {
            self.violation(&format!("{consistency:?} read of what was overwritten: {found:?}"));
        }
    }
}

/// Runs the script once, and returns the violations.
fn play<F: Future<Output = ()>>(
    setup: &Setup,
    mistake: Option<Mistake>,
    script: impl FnOnce(Play) -> F,
) -> Vec<String> {
    let plot = Plot::default();
    plot.enter();
    let runtime = runtime(&plot);
    let violations = runtime.block_on(async {
        let cluster = Cluster::start(setup.clone(), plot.clone()).await;
        let watch = tokio::spawn(cluster.clone().watch());
        let played =
            AssertUnwindSafe(script(Play { cluster: cluster.clone(), mistake })).catch_unwind().await;
        // A mistake may also break the cluster so that the script cannot go on. Only violations count as finding it.
        assert!(played.is_ok() || mistake.is_some(), "nothing was planted, and the script has failed");
        watch.abort();
        plot.plant(None);
        let violations = cluster.network.audit.violations();
        cluster.stop().await;
        violations
    });
    runtime.shutdown_timeout(Duration::from_secs(10));
    violations
}

/// Checks that the script finds nothing without the mistake and, if planted mistakes are wanted, that it finds the mistake.
fn finds<F: Future<Output = ()>>(mistake: Mistake, script: impl Fn(Play) -> F) {
    finds_with(&Setup::script(), mistake, script);
}

fn finds_with<F: Future<Output = ()>>(setup: &Setup, mistake: Mistake, script: impl Fn(Play) -> F) {
    let right = play(setup, None, &script);
    assert!(right.is_empty(), "nothing was planted, and this was found: {right:#?}");
    if !dtkv_checker::planted::are_wanted() {
        return;
    }
    let mut tries = (1..=TRIES).map(|number| (number, play(setup, Some(mistake), &script)));
    let found = tries.find(|(_, found)| !found.is_empty());
    let (number, found) = found.unwrap_or_else(|| panic!("{mistake:?} was not found"));
    println!("{mistake:?}, in try {number}: {}", found[0]);
}

#[test]
fn a_skipped_sync_is_found() {
    finds(Mistake::SyncSkipped, async |play: Play| {
        play.plant();
        for number in 0..5 {
            play.cluster.put_somewhere(&format!("key{number}"), b"kept").await;
        }
        for id in play.cluster.ids() {
            play.cluster.crash(id).await;
        }
        play.cluster.plot.plant(None);
        for id in play.cluster.ids() {
            play.restart(id).await;
        }
        for number in 0..5 {
            play.expect(&format!("key{number}"), "kept").await;
        }
    });
}

#[test]
fn a_lease_that_is_not_checked_again_is_found() {
    finds(Mistake::LeaseNotCheckedAgain, async |play: Play| {
        play.plant();
        play.cluster.put_somewhere("key", b"old").await;
        play.cluster.lead(1).await;
        let pause = play.cluster.plot.pause_next(Spot::LeaseRead);
        let is_paused = Arc::new(AtomicBool::new(false));
        let cluster = play.cluster.clone();
        let reached = is_paused.clone();
        let runtime = tokio::runtime::Handle::current();
        // On a separate thread, because it will be paused.
        let reader = dtkv_host::thread::spawn_blocking(move || {
            loop {
                let _ = runtime.block_on(cluster.get(1, "key", Consistency::Linearizable));
                let read = runtime.block_on(cluster.get(1, "key", Consistency::Lease));
                if reached.load(Ordering::SeqCst) {
                    return read;
                }
            }
        });
        let pause =
            dtkv_host::thread::spawn_blocking(move || (pause.reached(), pause)).await.expect("a thread");
        is_paused.store(true, Ordering::SeqCst);
        play.overtake().await;
        pause.1.release();
        if let Ok(Ok(found)) = reader.await
            && pause.0
            && found.as_deref() != Some("new")
        {
            play.violation(&format!("a lease read of what was overwritten: {found:?}"));
        }
    });
}

#[test]
fn a_lease_that_is_too_long_is_found() {
    finds(Mistake::LeaseTooLong, async |play: Play| {
        play.plant();
        for id in [1, 2, 3] {
            play.cluster.crash(id).await;
            play.restart(id).await;
        }
        play.cluster.lead(1).await;
        play.cluster.put_somewhere("key", b"old").await;
        let _ = play.cluster.get(1, "key", Consistency::Linearizable).await;
        play.overtake().await;
        play.expect_no_stale_read(Consistency::Lease).await;
    });
}

#[test]
fn a_read_without_a_quorum_is_found() {
    finds(Mistake::ReadWithoutQuorum, async |play: Play| {
        play.cluster.put_somewhere("key", b"old").await;
        play.cluster.lead(1).await;
        play.plant();
        play.overtake().await;
        play.expect_no_stale_read(Consistency::Linearizable).await;
    });
}

/// n1 is paused, in effect, with a write in flight. Afterwards it finds old answers: the one of n2 commits
/// the write, so n1 informs n3, and then the old answer of n3 arrives.
#[test]
fn an_answer_that_counts_for_later_requests_is_found() {
    // A stream without answers ends after two seconds, so another leader must be elected before.
    let mut setup = Setup::script();
    setup.group.election_timeout_min_ms = 300;
    setup.group.election_timeout_max_ms = 500;
    finds_with(&setup, Mistake::LaterRequestsConfirmed, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        cluster.put_somewhere("key", b"old").await;
        cluster.lead(1).await;
        play.plant();
        let _ = cluster.get(1, "key", Consistency::Linearizable).await;
        network.catch(|_, to, _| if to == 1 { Fate::Lose } else { Fate::Pass });
        for other in [2, 3] {
            network.set(other, 1, Flow::Held);
        }
        let last_index = |id| cluster.group(id).expect("it runs").last_index();
        let before = last_index(1);
        let writing = cluster.clone();
        let write = tokio::spawn(async move { writing.put(1, "another key", "1").await });
        let has_arrived = || last_index(2) > before && last_index(3) > before;
        eventually("the followers have the write", || async { has_arrived() || write.is_finished() }).await;
        for other in [2, 3] {
            network.set(1, other, Flow::Held);
        }
        cluster.put_among(&[2, 3], "key", b"new").await;
        let ask = |consistency| {
            let reading = cluster.clone();
            tokio::spawn(async move { reading.read(1, "key", consistency, Duration::from_millis(300)).await })
        };
        let mut reads = vec![ask(Consistency::Linearizable)];
        for other in [2, 3] {
            sleep(Duration::from_millis(20)).await;
            network.set(other, 1, Flow::Open);
        }
        sleep(Duration::from_millis(20)).await;
        reads.push(ask(Consistency::Lease));
        for read in reads {
            if let Ok((_, found)) = read.await.expect("a read") {
                play.violation(&format!("a read of what was overwritten: {found:?}"));
            }
        }
        network.caught();
        network.repair();
        let _ = write.await;
    });
}

/// n1 starts an election, and its request to n3 is held back for a while. In the same term, n3 votes for
/// another node, crashes, and then gets the request.
#[test]
fn a_vote_that_was_not_persisted_is_found() {
    finds(Mistake::VoteNotPersisted, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        cluster.wait_equal(&[1, 2, 3]).await;
        play.plant();
        let apart = || [(1, 2), (1, 3), (2, 3)].map(|(a, b)| network.set_both(a, b, Flow::Cut));
        apart();
        cluster.crash(1).await;
        play.restart(1).await;
        network.catch(|from, to, message| match (from, to, &message.body) {
            (1, 3, Some(Body::Vote(_))) => Fate::Keep,
            (3, _, Some(Body::Vote(_) | Body::PreVote(_))) => Fate::Lose,
            _ => Fate::Pass,
        });
        network.set_both(1, 3, Flow::Open);
        eventually("n1 asks for a vote", || async { network.has_caught() }).await;
        apart();
        let caught = network.caught();
        let term = |message: &dtkv_node_base::peer_v1::Message| match &message.body {
            Some(Body::Vote(request)) => request.vote.map_or(0, |vote| vote.term),
            _ => 0,
        };
        let first = term(&caught[0].message);
        network.catch(|from, _, message| match (from, &message.body) {
            (2, Some(Body::Append(_))) | (3, Some(Body::Vote(_) | Body::PreVote(_))) => Fate::Lose,
            _ => Fate::Pass,
        });
        network.set_both(2, 3, Flow::Open);
        eventually("n3 votes", || async { network.audit.has_voted(3, first) }).await;
        cluster.crash(3).await;
        apart();
        network.caught();
        play.restart(3).await;
        // After this time, n3 no longer relies on the last leader that it heard.
        cluster.tick_for(Duration::from_millis(Setup::script().group.election_timeout_max_ms)).await;
        for late in caught.into_iter().filter(|late| term(&late.message) == first) {
            network.deliver(late).await;
        }
    });
}

#[test]
fn a_disk_that_forgot_and_votes_is_found() {
    finds(Mistake::LossIgnored, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        // So that no peer remembers what n2 loses.
        cluster.crash(4).await;
        cluster.crash(3).await;
        cluster.crash(2).await;
        let older = tempfile::tempdir().expect("a directory");
        replace_databases(older.path(), &cluster.directory(2));
        play.restart(2).await;
        let watermark = || std::fs::read(cluster.directory(2).join("WATERMARK")).expect("a watermark");
        let before = watermark();
        cluster.put_somewhere("key", b"kept").await;
        eventually("the watermark is ahead of the copy", || async { watermark() != before }).await;
        cluster.crash(2).await;
        replace_databases(&cluster.directory(2), older.path());
        cluster.crash(1).await;
        play.restart(3).await;
        match cluster.restart(2).await {
            Ok(()) => drop(cluster.leader_among(&[2, 3]).await),
            Err(refused) => {
                assert!(refused.contains("durable") || refused.contains("lost"), "{refused}");
                play.restart(1).await;
            }
        }
        play.expect("key", "kept").await;
    });
}

/// Replaces the log and the state together, so that only the watermark can reveal the rollback.
fn replace_databases(of: &std::path::Path, with: &std::path::Path) {
    for name in ["db", "state"] {
        let _ = std::fs::remove_dir_all(of.join(name));
        std::fs::create_dir(of.join(name)).expect("it is gone");
        for entry in std::fs::read_dir(with.join(name)).expect("a directory") {
            let entry = entry.expect("an entry");
            std::fs::copy(entry.path(), of.join(name).join(entry.file_name())).expect("a copy");
        }
    }
}

#[test]
fn a_log_purged_beyond_the_checkpoint_is_found() {
    finds(Mistake::CheckpointSkipped, async |play: Play| {
        play.plant();
        play.cluster.outgrow_log(&[1, 2, 3]).await;
        play.cluster.crash(3).await;
        let Err(error) = play.cluster.restart(3).await else {
            return play.cluster.wait_equal(&[1, 2, 3]).await;
        };
        play.violation(&format!("n3 cannot start again: {error}"));
    });
}

#[test]
fn a_checkpoint_without_its_index_is_found() {
    finds(Mistake::ProgressSkipped, async |play: Play| {
        let cluster = &play.cluster;
        cluster.put_somewhere("key", b"1").await;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        play.plant();
        // If both are applied twice, the first one succeeds.
        for (expect, new) in [("2", "3"), ("1", "2")] {
            let mut op = Op::new(Kind::CompareAndSet, b"key", new.as_bytes());
            op.expect = Some(expect.as_bytes());
            op.has_new_value = true;
            let _ = cluster.write(cluster.leader().await, op, WAIT_TIMEOUT).await;
        }
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        cluster.crash(3).await;
        play.restart(3).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// Writes one entry, and pauses a checkpoint between two of its pieces. Whichever keys are in the first piece, they
/// get a wrong value if the entry is applied to them again.
async fn pause_between_pieces(play: &Play, members: &[u64]) -> Pause {
    let cluster = &play.cluster;
    let keys: Vec<String> = (0..100).map(|number| format!("many{number}")).collect();
    let puts: Vec<Op<'_>> = keys.iter().map(|key| Op::new(Kind::Put, key.as_bytes(), b"1")).collect();
    cluster.write_entry(&puts).await;
    cluster.wait_checkpointed(members).await;
    play.plant();
    let pause = cluster.plot.pause_next(Spot::Checkpoint);
    let changes = keys.iter().flat_map(|key| {
        [(b"2", b"3"), (b"1", b"2")].map(|(old, new)| Op {
            expect: Some(old),
            has_new_value: true,
            ..Op::new(Kind::CompareAndSet, key.as_bytes(), new)
        })
    });
    cluster.write_entry(&changes.collect::<Vec<_>>()).await;
    cluster.wait_equal(members).await;
    reached(pause).await
}

async fn reached(pause: Pause) -> Pause {
    let waiting = dtkv_host::thread::spawn_blocking(move || pause.reached().then_some(pause));
    waiting.await.expect("a thread").expect("a thread pauses")
}

#[test]
fn a_checkpoint_that_reaches_the_disk_in_pieces_is_found() {
    finds(Mistake::CheckpointInPieces, async |play: Play| {
        let cluster = &play.cluster;
        let pause = pause_between_pieces(&play, &[1, 2, 3]).await;
        for id in [1, 2, 3] {
            cluster.flush_state(id).await;
            cluster.crash(id).await;
        }
        pause.release();
        for id in [1, 2, 3] {
            play.restart(id).await;
        }
        cluster.put_somewhere("key", b"applied after the entry").await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_snapshot_of_half_a_checkpoint_is_found() {
    finds(Mistake::SnapshotBetweenPieces, async |play: Play| {
        let cluster = &play.cluster;
        // Only n1 writes checkpoints, and n3 needs a snapshot.
        set_members(cluster, &[1]).await;
        cluster.outgrow_log(&[1]).await;
        let pause = pause_between_pieces(&play, &[1]).await;
        let adding = cluster.clone();
        let added = tokio::spawn(async move { change_members(&adding, &[1, 3]).await });
        let is_found = || added.is_finished() || !cluster.network.audit.violations().is_empty();
        play.let_happen("n3 gets a snapshot", is_found).await;
        pause.release();
        added.await.expect("a task").expect("n3 is a member");
        cluster.wait_equal(&[1, 3]).await;
    });
}

#[test]
fn a_log_purged_before_the_checkpoint_is_durable_is_found() {
    let mut setup = Setup::script();
    setup.state_flush_interval = Duration::from_secs(2);
    finds_with(&setup, Mistake::LogPurgedEarly, async |play: Play| {
        play.plant();
        play.cluster.outgrow_log(&[1, 2, 3]).await;
        play.cluster.crash(3).await;
        play.restart(3).await;
    });
}

#[test]
fn a_snapshot_that_becomes_valid_too_early_is_found() {
    finds(Mistake::SnapshotSwitchedEarly, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        network.set_all(3, &cluster.ids(), Flow::Cut);
        cluster.outgrow_log(&[cluster.leader_among(&[1, 2]).await]).await;
        cluster.wait_checkpointed(&[1, 2]).await;
        network.repair();
        network.break_next_snapshot(1);
        eventually("the snapshot breaks off", || async { network.counts().contains_key("snapshots broken") })
            .await;
        // The receiver cleans up, while the network holds the next snapshot back.
        cluster.tick_for(Duration::from_millis(200)).await;
        network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// n3 is stopped while it installs a snapshot.
#[test]
fn a_snapshot_that_is_deleted_during_its_installation_is_found() {
    finds(Mistake::OfferedSnapshotDeleted, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        network.set_all(3, &cluster.ids(), Flow::Cut);
        cluster.outgrow_log(&[cluster.leader_among(&[1, 2]).await]).await;
        // A later checkpoint would be sent as another snapshot, which repairs n3.
        cluster.wait_checkpointed(&[1, 2]).await;
        play.plant();
        let pause = cluster.plot.pause_next(Spot::Installation);
        network.repair();
        let pause = reached(pause).await;
        let received = cluster.epochs(3).into_iter().max().expect("the records of the snapshot");
        let stopping = cluster.group(3).expect("it runs");
        let stopped = tokio::spawn(async move { stopping.shutdown().await });
        play.let_happen("the records are deleted", || !cluster.epochs(3).contains(&received)).await;
        pause.release();
        stopped.await.expect("a task");
        cluster.crash(3).await;
        play.restart(3).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// The followers are suspended while they still apply a write, and the next write wakes them.
#[test]
fn a_replica_that_starts_again_too_early_is_found() {
    let mut setup = Setup::script();
    setup.group.park_after = Some(Duration::from_millis(20));
    finds_with(&setup, Mistake::StartedTooEarly, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_equal(&[1, 2, 3]).await;
        play.plant();
        cluster.plot.slow_applies(3, Duration::from_secs(1));
        let writing = cluster.clone();
        let first = tokio::spawn(async move { writing.put(1, "key", "1").await });
        // The next write must arrive during the slow apply, which takes real time. Ticks could take longer.
        sleep(Duration::from_millis(500)).await;
        let _ = cluster.write(1, Op::new(Kind::Remove, b"key", b""), WAIT_TIMEOUT).await;
        let _ = first.await;
        cluster.tick_for(Duration::from_secs(1)).await;
        let goes_on = async {
            cluster.put_somewhere("another key", b"1").await;
            cluster.wait_equal(&[1, 2, 3]).await;
        };
        if tokio::time::timeout(play.wait_timeout(), goes_on).await.is_err() {
            play.violation("a replica has stopped applying entries");
        }
    });
}

#[test]
fn a_change_on_another_configuration_is_found() {
    finds(Mistake::ConfigIndexIgnored, async |play: Play| {
        play.plant();
        let leader = play.cluster.leader().await;
        let store = play.cluster.store(leader).expect("it runs");
        let before = play.cluster.group(leader).expect("it runs").status_now().config_index;
        let learner = v1::AddLearnerRequest {
            group_id: GROUP.0,
            node: Some(play.cluster.address(4)),
            expected_config_index: Some(before),
            ..Default::default()
        };
        let after = store.add_learner(learner).await.expect("a learner").config_index;
        let change = v1::ChangeMembershipRequest {
            group_id: GROUP.0,
            expected_config_index: before,
            voters: vec![1, 2, 3, 4],
            ..Default::default()
        };
        if let Ok(changed) = store.change_membership(change).await {
            let at = changed.config_index;
            play.violation(&format!(
                "a change of the configuration at {before} was done on that at {after}: {at}"
            ));
        }
    });
}

#[test]
fn a_message_of_a_destroyed_group_that_is_taken_is_found() {
    finds(Mistake::GenerationIgnored, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        cluster.lead(1).await;
        network.catch(|from, to, message| match (from, to, &message.body) {
            (1, 2, Some(Body::Append(_))) => Fate::Keep,
            _ => Fate::Pass,
        });
        eventually("n1 speaks to n2", || async { network.has_caught() }).await;
        let caught = network.caught();
        for id in [1, 2, 3] {
            let request =
                v1::DestroyGroupRequest { group_id: GROUP.0, cluster_id: "c".into(), ..Default::default() };
            let store = cluster.store(id).expect("it runs");
            assert!(store.destroy_group(request).await.expect("it is destroyed").destroyed);
        }
        // Messages of the destroyed group that are still on their way arrive first.
        cluster.bootstrap("another layout").await;
        cluster.leader().await;
        for late in caught {
            network.deliver(late).await;
        }
    });
}
