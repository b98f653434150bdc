//! Replicas that are parked, or vote, while their disks are busy.

use super::{Play, finds, finds_with};
use crate::store::simulation::cluster::Setup;
use dtkv_checker::wait::eventually;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::{self as pb, message::Body};
use dtkv_node_base::planted::Mistake;
use std::time::Duration;

fn parking_soon() -> Setup {
    let mut setup = Setup::script();
    setup.group.park_after = Some(Duration::from_millis(20));
    setup
}

#[test]
fn a_follower_that_rests_before_its_sync_is_found() {
    finds_with(&parking_soon(), Mistake::RestsBeforeSync, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        play.plant();
        let engines = [2, 3].map(|id| cluster.store(id).expect("it runs").0.engine.clone());
        let before = cluster.group(1).expect("it runs").status_now().last_index;
        engines.iter().for_each(|engine| engine.hold_syncs(true));
        // The leader asks again after two seconds, which wakes the followers.
        let is_committed = || cluster.group(1).is_some_and(|group| group.applied_index() > before);
        for _ in 0..3 {
            let _ = cluster.put(1, "key", "1").await;
        }
        if is_committed() {
            play.violation("an entry was committed that only one disk has");
        }
        engines.iter().for_each(|engine| engine.hold_syncs(false));
    });
}

#[test]
fn a_replica_that_is_parked_in_a_checkpoint_is_found() {
    let mut setup = Setup { reads_wake: false, ..parking_soon() };
    // Only the script begins a checkpoint of its entry.
    setup.group.small_checkpoint_interval = Duration::MAX;
    finds_with(&setup, Mistake::ParkedInCheckpoint, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        play.plant();
        let engine = cluster.store(3).expect("it runs").0.engine.clone();
        let group = cluster.group(3).expect("it runs");
        let before = cluster.group(1).expect("it runs").applied_index();
        cluster.put_somewhere("key", b"1").await;
        eventually("n3 has applied the entry", || async { group.applied_index() > before }).await;
        engine.write(Vec::new()).await.expect("a sync");
        // The entry is durable, but its checkpoint will wait for another sync.
        engine.hold_syncs(true);
        let writing = group.clone();
        let checkpoint = tokio::spawn(async move { writing.digest_of_disk().await.map(drop) });
        // This wait must not panic, because no node can stop while its syncs are held.
        let within = if play.mistake.is_some() { play.wait_timeout() } else { Duration::from_secs(1) };
        let parked = eventually("n3 is parked", || async { group.is_parked() });
        if tokio::time::timeout(within, parked).await.is_ok() && !checkpoint.is_finished() {
            play.violation("n3 is parked in the middle of a checkpoint");
        }
        engine.hold_syncs(false);
        checkpoint.await.expect("a task").expect("a checkpoint");
    });
}

#[test]
fn a_vote_that_is_promised_with_a_hanging_disk_is_found() {
    finds(Mistake::HangingDiskPromisesVote, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_equal(&[1, 2, 3]).await;
        play.plant();
        let engine = cluster.store(3).expect("it runs").0.engine.clone();
        engine.hold_syncs(true);
        cluster.put_among(&[1], "key", b"1").await;
        let group = cluster.group(2).expect("it runs");
        let stall_max = Setup::script().group.stall_max();
        eventually("the disk of n3 hangs", || async { engine.disk_busy_for() > stall_max }).await;
        let term = group.term();
        cluster.crash(1).await;
        eventually("n2 has lost its leader", || async { group.follows().is_none() }).await;
        play.let_campaign(2, 3, || group.term() > term).await;
        if group.term() > term {
            play.violation("n2 campaigns, although it has no other voter that could store a vote");
        }
        // n4 is unknown to n3, but may have become a voter while n3 got no entries.
        let stranger = cluster.store(4).expect("it runs").0.transport.clone();
        let generation = group.generation();
        let request = pb::VoteRequest {
            vote: Some(pb::Vote { term: term + 100, node_id: 4, committed: false }),
            last_log_id: Some(pb::LogId { term: term + 99, index: 1_000 }),
            leader_transfer: false,
        };
        let question =
            pb::Message { group_id: group.id().0, generation, call: 0, body: Some(Body::PreVote(request)) };
        let ask =
            || stranger.call_within(Duration::from_secs(5), NodeId(3), pb::Lane::Control, question.clone());
        if matches!(eventually("n3 answers n4", ask).await.body, Some(Body::VoteReply(reply)) if reply.granted)
        {
            play.violation("n3 promises its vote to a node that it does not know");
        }
        engine.hold_syncs(false);
    });
}

#[test]
fn a_follower_that_cannot_store_the_term_of_its_leader_is_not_ready() {
    hang_during_elections(&[2, 1]);
    hang_during_elections(&[2]);
}

/// The disk of n3 hangs while these nodes lead in turn.
fn hang_during_elections(leaders: &[u64]) {
    let last = leaders[leaders.len() - 1];
    let violations = super::play(&Setup::script(), None, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_equal(&[1, 2, 3]).await;
        let engine = cluster.store(3).expect("it runs").0.engine.clone();
        let [leader, follower] = [last, 3].map(|id| cluster.group(id).expect("it runs"));
        engine.hold_syncs(true);
        for id in leaders {
            cluster.lead(*id).await;
        }
        cluster.put_among(&[last], "key", b"1").await;
        let knows_it =
            || async { follower.follows() == Some((NodeId(last), leader.term())) && !follower.is_ready() };
        // This wait must not panic, because no node can stop while its syncs are held.
        if tokio::time::timeout(play.wait_timeout(), eventually("n3 is not ready", knows_it)).await.is_err() {
            play.violation("n3 does not learn that it gets no entries");
        }
        let stored_term = follower.term();
        engine.hold_syncs(false);
        assert!(stored_term < leader.term());
        eventually("n3 is ready again", || async { follower.is_ready() }).await;
    });
    assert_eq!(violations, Vec::<String>::new());
}

#[test]
fn with_a_busy_disk_a_follower_names_its_leader_and_a_parked_leader_wakes() {
    let setup = Setup { reads_wake: false, ..parking_soon() };
    let violations = super::play(&setup, None, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        let [leader, follower] = [1, 2].map(|id| cluster.group(id).expect("it runs"));
        let busy = Failure::overloaded(Limit::DiskQueue, "the disk is busy", 1);
        assert_eq!(follower.refuse_write(busy.clone()), Failure::not_leader(follower.id(), Some(NodeId(1))));
        eventually("n1 is parked", || async { leader.is_parked() }).await;
        let woken = cluster.woken();
        assert_eq!(leader.refuse_write(busy.clone()), busy);
        assert!(cluster.woken() > woken);
    });
    assert_eq!(violations, Vec::<String>::new());
}
