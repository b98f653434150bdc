//! Disks that are rolled back to an older copy.

use super::{Play, finds, play};
use crate::store::records;
use crate::store::simulation::cluster::{Cluster, GROUP, Setup};
use crate::store::simulation::nemesis::set_members;
use crate::store::simulation::network::{Fate, Flow, Weather};
use crate::store::simulation::stream::Stream;
use dtkv_checker::wait::eventually;
use dtkv_contract::v1::{self, Consistency, WatchMode};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{self as pb, FateQuery};
use dtkv_node_base::planted::Mistake;
use dtkv_node_engine::crash::copy_unsynced_lost;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

impl Play {
    /// Copies the disk of a node, and waits until the running nodes have durably recorded a later stamp of it.
    async fn copy_disk(&self, id: u64) -> TempDir {
        let cluster = &self.cluster;
        let copy = tempfile::tempdir().expect("a directory");
        cluster.crash(id).await;
        copy_unsynced_lost(&cluster.directory(id), copy.path());
        self.restart(id).await;
        let history = cluster.store(id).and_then(|store| store.0.transport.disks().history());
        let run = history.and_then(|history| history.runs.last().copied()).expect("it runs").id;
        for other in cluster.running().into_iter().filter(|other| *other != id) {
            let engine = cluster.store(other).expect("it runs").0.engine.clone();
            let known = || records::peer_disks(&engine).expect("a record").stamps.get(&id).map(|at| at.run);
            eventually("the peer remembers", || async { known() == Some(run) }).await;
            engine.write(Vec::new()).await.expect("a sync");
        }
        copy
    }

    async fn restore_disk(&self, id: u64, copy: &TempDir) {
        self.cluster.crash(id).await;
        copy_unsynced_lost(copy.path(), &self.cluster.directory(id));
        self.restart(id).await;
    }

    /// Copies the disk of n2 while it is the only voter. Then the group gets a write and these voters, and n1 leads.
    async fn grow_after_copy(&self, voters: &[u64]) -> TempDir {
        let cluster = &self.cluster;
        cluster.lead(2).await;
        set_members(cluster, &[2]).await;
        let copy = self.copy_disk(2).await;
        cluster.put_somewhere("key", b"kept").await;
        set_members(cluster, voters).await;
        cluster.lead(1).await;
        cluster.wait_equal(voters).await;
        copy
    }

    /// n2 and n3 lack the write, so they must wait for n1.
    async fn expect_to_wait_for_n1(&self) {
        let leads = |id| self.cluster.group(id).is_some_and(|group| group.is_leader());
        self.let_campaign(3, 2, || leads(2) || leads(3)).await;
        if !leads(2) && !leads(3) {
            self.restart(1).await;
            wait_counted(&self.cluster, 2).await;
        }
        self.expect("key", "kept").await;
    }
}

fn is_rolled_back(cluster: &Cluster, id: u64) -> bool {
    cluster.group(id).is_some_and(|group| group.is_rolled_back())
}

async fn wait_counted(cluster: &Cluster, id: u64) {
    eventually("the replica counts again", || async {
        cluster.group(id).is_some_and(|group| !group.is_rolled_back() && group.is_ready())
    })
    .await;
}

fn holds<F: Future<Output = ()>>(script: impl FnOnce(Play) -> F) {
    let mut setup = Setup::script();
    setup.group.park_after = Some(Duration::from_millis(200));
    assert_eq!(play(&setup, None, script), Vec::<String>::new());
}

#[test]
fn only_a_leader_says_that_a_node_is_no_member() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        cluster.lead(1).await;
        let generation = cluster.group(1).expect("it runs").generation();
        let query = FateQuery { generations: [(GROUP.0, generation)].into() };
        let left_out = |at, asker| cluster.store(at).expect("it runs").fates(NodeId(asker), &query).left_out;
        eventually("n1 leaves n4 out", || async { left_out(1, 4) == [GROUP.0] }).await;
        assert!(left_out(1, 2).is_empty() && left_out(2, 4).is_empty());
    });
}

#[test]
fn an_older_copy_is_not_ready_while_its_voter_awaits_a_snapshot() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let copy = play.copy_disk(2).await;
        cluster.lead(1).await;
        cluster.crash(2).await;
        cluster.outgrow_log(&[1, 3]).await;
        cluster.network.set_weather(Weather { snapshots_broken: 1.0, ..Weather::default() });
        play.restore_disk(2, &copy).await;
        let is_left_out =
            || cluster.group(2).is_some_and(|group| group.leader().is_some() && group.is_orphaned());
        eventually("n1 leaves n2 out", || async { is_left_out() }).await;
        assert!(!cluster.store(2).expect("it runs").is_ready());
        cluster.network.set_weather(Weather::default());
        wait_counted(cluster, 2).await;
    });
}

#[test]
fn an_older_copy_that_votes_is_found() {
    finds(Mistake::GoneBackCounts, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        let copy = play.copy_disk(2).await;
        cluster.crash(3).await;
        cluster.put_somewhere("key", b"kept").await;
        for id in [1, 4] {
            cluster.crash(id).await;
        }
        // n2 starts alone, and learns of its rollback from the node that asks for its vote.
        play.restore_disk(2, &copy).await;
        play.restart(3).await;
        play.expect_to_wait_for_n1().await;
    });
}

#[test]
fn an_idle_disk_that_its_peers_cannot_tell_from_an_older_copy_is_found() {
    finds(Mistake::IdleDiskStandsStill, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.wait_idle(&[1, 2, 3]).await;
        let [peer, engine] = [2, 3].map(|id| cluster.store(id).expect("it runs").0.engine.clone());
        let known = || records::peer_disks(&peer).expect("a record").stamps.get(&3).map(|at| at.sequence);
        // A node that has just become idle still has a late write, so the first new stamp proves nothing.
        for _ in 0..2 {
            let copied = engine.acknowledged().load(Ordering::Acquire);
            let moves = eventually("n2 has saved a later stamp", || async { known() > Some(copied) });
            if timeout(play.wait_timeout(), moves).await.is_err() {
                return play.violation("the stamp of n3 stands still");
            }
        }
    });
}

/// Only n1 knows of the rollback of n2, and is down when n2 starts for the second time.
#[test]
fn a_loss_that_is_forgotten_in_a_restart_is_found() {
    finds(Mistake::GoingBackForgotten, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        for id in [3, 4] {
            cluster.crash(id).await;
        }
        let copy = play.copy_disk(2).await;
        cluster.put_somewhere("key", b"kept").await;
        play.restore_disk(2, &copy).await;
        assert!(is_rolled_back(cluster, 2), "it knows before it answers anybody");
        let engine = cluster.store(2).expect("it runs").0.engine.clone();
        let is_saved = || records::disk_history(&engine).expect("a record").era > 0;
        match play.mistake {
            None => eventually("n2 saves what it knows", || async { is_saved() }).await,
            // With the mistake, n2 never saves it. Give it the time that a save would take.
            Some(_) => cluster.tick_for(Duration::from_millis(500)).await,
        }
        engine.write(Vec::new()).await.expect("a sync");
        drop(engine);
        for id in [1, 2] {
            cluster.crash(id).await;
        }
        for id in [2, 3] {
            play.restart(id).await;
        }
        play.expect_to_wait_for_n1().await;
    });
}

/// n2 forgets that it has helped to replace n1, and n1 does not know that it was replaced.
#[test]
fn an_older_copy_gives_a_replaced_leader_no_quorum() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        cluster.put_somewhere("key", b"old").await;
        let copy = play.copy_disk(2).await;
        cluster.lead(1).await;
        play.overtake().await;
        cluster.crash(2).await;
        network.set_both(2, 3, Flow::Cut);
        network.set_both(1, 2, Flow::Open);
        play.restore_disk(2, &copy).await;
        // Long enough for its first attempts to catch up.
        cluster.tick_for(Duration::from_secs(3)).await;
        assert!(cluster.put(1, "key", "lost").await.is_err());
        play.expect_no_stale_read(Consistency::Linearizable).await;
        play.expect_no_stale_read(Consistency::Lease).await;
        network.repair();
        wait_counted(cluster, 2).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_follower_catches_up_under_the_leader_that_it_had_acknowledged_more_to() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        let copy = play.copy_disk(2).await;
        cluster.lead(1).await;
        cluster.put_somewhere("key", b"kept").await;
        cluster.wait_equal(&[1, 2, 3]).await;
        network.catch(|_, to, message| match &message.body {
            Some(Body::Append(append)) if to == 2 && !append.entries.is_empty() => Fate::Lose,
            _ => Fate::Pass,
        });
        play.restore_disk(2, &copy).await;
        eventually("n2 follows", || async { cluster.group(2).is_some_and(|g| g.follows().is_some()) }).await;
        // n2 answers heartbeats by now, but lacks entries.
        network.set_both(1, 3, Flow::Cut);
        assert!(cluster.get(1, "key", Consistency::Linearizable).await.is_err());
        assert!(is_rolled_back(cluster, 2));
        assert!(!cluster.store(2).expect("it runs").takes_leaders());
        network.caught();
        network.repair();
        wait_counted(cluster, 2).await;
        // Roll back to the same copy again, which needs a snapshot this time.
        cluster.outgrow_log(&[1, 3]).await;
        play.restore_disk(2, &copy).await;
        assert!(is_rolled_back(cluster, 2));
        wait_counted(cluster, 2).await;
        cluster.crash(1).await;
        cluster.crash(2).await;
        play.restart(2).await;
        play.expect("key", "kept").await;
    });
}

/// n3 votes and answers heartbeats, but takes no entries, as if its disk were full.
#[test]
fn an_older_copy_catches_up_with_a_new_leader_that_cannot_commit_without_it() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let copy = play.copy_disk(2).await;
        cluster.lead(1).await;
        cluster.network.catch(|_, to, message| match &message.body {
            Some(Body::Append(append)) if to == 3 && !append.entries.is_empty() => Fate::Lose,
            _ => Fate::Pass,
        });
        cluster.put_among(&[1, 2], "key", b"kept").await;
        cluster.crash(1).await;
        play.restore_disk(2, &copy).await;
        eventually("n2 knows of its loss", || async { is_rolled_back(cluster, 2) }).await;
        play.restart(1).await;
        wait_counted(cluster, 2).await;
        play.expect("key", "kept").await;
        cluster.network.caught();
    });
}

#[test]
fn a_replica_that_was_removed_before_the_copy_and_added_after_it_is_created_again() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        set_members(cluster, &[1, 2, 4]).await;
        eventually("n3 has no replica", || async { cluster.group(3).is_none() }).await;
        let copy = play.copy_disk(3).await;
        set_members(cluster, &[1, 2, 3]).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        play.restore_disk(3, &copy).await;
        wait_counted(cluster, 3).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_replica_from_after_the_copy_is_created_again_and_new_groups_need_not_wait() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let copy = play.copy_disk(4).await;
        set_members(cluster, &[1, 2, 4]).await;
        cluster.put_somewhere("key", b"kept").await;
        // Nothing is written from now on.
        cluster.wait_equal(&[1, 2, 4]).await;
        play.restore_disk(4, &copy).await;
        eventually("n4 has a replica", || async { cluster.group(4).is_some() }).await;
        assert!(is_rolled_back(cluster, 4));
        wait_counted(cluster, 4).await;
        cluster.wait_equal(&[1, 2, 4]).await;

        let request = v1::BootstrapRequest {
            cluster_id: "c".into(),
            group_id: 2,
            members: vec![1, 4],
            preferred_leader: 4,
            ..Default::default()
        };
        let bootstrap = async |id| {
            let store = cluster.store(id).expect("it runs");
            eventually("the bootstrap", || async { store.bootstrap(request.clone()).await.is_ok() }).await;
            store.group(2.into()).expect("it was created")
        };
        let first = bootstrap(1).await;
        let second = bootstrap(4).await;
        eventually("the new group serves", || async { first.is_ready() && second.is_ready() }).await;
        // Until then, n4 has nothing to lose.
        eventually("n1 has an entry", || async { first.status_now().last_term > 0 }).await;
        play.restore_disk(4, &copy).await;
        let store = cluster.store(4).expect("it runs");
        eventually("n4 knows of its loss", || async { store.may_have_lost_replicas() }).await;
        let again = bootstrap(4).await;
        // On a busy machine the replica may have caught up by now.
        let has_log = || again.status_now().last_index > 0;
        assert!(again.is_rolled_back() || has_log(), "a repeated bootstrap makes no empty voter");
    });
}

#[test]
fn without_a_majority_the_group_waits_until_the_loss_is_accepted() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let copies = [play.copy_disk(2).await, play.copy_disk(3).await];
        cluster.lead(1).await;
        cluster.put_somewhere("key", b"kept").await;
        cluster.crash(3).await;
        for (id, copy) in [2, 3].into_iter().zip(&copies) {
            play.restore_disk(id, copy).await;
        }
        cluster.tick_for(Duration::from_secs(3)).await;
        assert!(is_rolled_back(cluster, 2) && is_rolled_back(cluster, 3));
        let old = cluster.group(1).expect("it runs").status_now();
        let request = v1::ReviveGroupRequest {
            group_id: GROUP.0,
            cluster_id: "c".into(),
            generation: old.generation,
            last_term: old.last_term,
            last_index: old.last_index,
            proposal: "ab".into(),
            ..Default::default()
        };
        let store = cluster.store(1).expect("it runs");
        assert!(eventually("n1 revives the group", || store.revive_group(request.clone(), 0)).await.revived);
        assert!(cluster.group(1).expect("it runs").last_index() > old.last_index + 1_000_000);
        play.expect("key", "kept").await;
    });
}

/// No peer that knows of the rollback is running when n2 is elected.
#[test]
fn a_leader_that_hears_of_its_loss_steps_down() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        for id in [1, 3] {
            cluster.crash(id).await;
        }
        let copy = play.copy_disk(2).await;
        cluster.crash(4).await;
        play.restore_disk(2, &copy).await;
        for id in [1, 3] {
            play.restart(id).await;
        }
        cluster.lead(2).await;
        play.restart(4).await;
        cluster.leader_among(&[1, 3]).await;
        wait_counted(cluster, 2).await;
    });
}

#[test]
fn a_copy_that_has_committed_entries_of_its_own_never_counts_again() {
    let mut setup = Setup::script();
    // Disable checkpoints, so that the new members get the entry in question in their logs, and not in a snapshot. The
    // keys that the cluster begins with would otherwise cause a checkpoint at any time after the restart.
    setup.group.small_checkpoint_interval = Duration::MAX;
    setup.group.checkpoint_interval = Duration::MAX;
    setup.group.checkpoint_log_bytes = u64::MAX;
    // The audit rightly objects to what n2 does before it can learn of its loss.
    play(&setup, None, async |play: Play| {
        let cluster = &play.cluster;
        let copy = play.grow_after_copy(&[1, 2, 3]).await;
        for id in [1, 3, 4] {
            cluster.crash(id).await;
        }
        play.restore_disk(2, &copy).await;
        cluster.put_somewhere("key", b"other").await;
        for id in [1, 3] {
            play.restart(id).await;
        }
        let group = cluster.group(2).expect("it runs");
        eventually("n2 gives up", || async { group.is_contradicted() && group.is_damaged() }).await;
        assert!(group.is_rolled_back() && group.status_now().failure.contains("must be replaced"));
        assert!(cluster.get(2, "key", Consistency::Stale).await.is_err());
        drop(group);
        cluster.lead(1).await;
        for voters in [&[1, 3][..], &[1, 2, 3]] {
            set_members(cluster, voters).await;
        }
        wait_counted(cluster, 2).await;
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

#[test]
fn a_replica_whose_leader_contradicts_it_answers_no_read_until_another_leader_agrees() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        cluster.put_somewhere("key", b"kept").await;
        cluster.lead(1).await;
        cluster.wait_equal(&[1, 2, 3]).await;
        let [leader, follower] = [1, 3].map(|id| cluster.group(id).expect("it runs"));
        let vote = pb::Vote { term: leader.term(), node_id: 1, committed: true };
        let other_entry = pb::LogId { term: vote.term + 1, index: follower.applied_index() };
        let append =
            pb::AppendRequest { vote: Some(vote), prev_log_id: Some(other_entry), ..Default::default() };
        let group_id = leader.id().0;
        let generation = leader.generation();
        let message = pb::Message { group_id, generation, call: 0, body: Some(Body::Append(append)) };
        let transport = cluster.store(1).expect("it runs").0.transport.clone();
        let mut stream = Stream::new();
        stream.watch(cluster, 1, WatchMode::WatchEvents, None);
        eventually("n3 is contradicted", || async {
            let _ = transport
                .call_within(Duration::from_secs(5), NodeId(3), pb::Lane::Control, message.clone())
                .await;
            follower.is_contradicted()
        })
        .await;
        assert!(!follower.is_ready() && follower.status_now().failure.contains("must be replaced"));
        let read = async || cluster.get(3, "key", Consistency::Stale).await;
        assert!(read().await.unwrap_err().message.contains("must be replaced"));
        eventually("the watch ends", || {
            stream.take();
            std::future::ready(!stream.ended.is_empty())
        })
        .await;

        drop(follower);
        cluster.store(3).expect("it runs").0.engine.write(Vec::new()).await.expect("a sync");
        cluster.crash(3).await;
        play.restart(3).await;
        assert!(read().await.unwrap_err().message.contains("must be replaced"), "a restart changes nothing");

        cluster.lead(2).await;
        eventually("n3 is ready again", || async { cluster.group(3).is_some_and(|it| it.is_ready()) }).await;
        assert_eq!(read().await, Ok(Some("kept".to_owned())));
    });
}

async fn destroy_group(cluster: &Cluster, nodes: &[u64]) {
    let request = v1::DestroyGroupRequest { group_id: GROUP.0, cluster_id: "c".into(), epoch: 0 };
    for id in nodes {
        let store = cluster.store(*id).expect("it runs");
        let generation = cluster.group(*id).expect("it runs").generation();
        cluster.network.audit.destroyed(generation, *id, true);
        assert!(store.destroy_group(request.clone()).await.expect("an answer").destroyed);
    }
}

#[test]
fn an_older_copy_does_not_bring_back_a_destroyed_group() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        cluster.lead(2).await;
        // With n2 as the only member, only nodes without a replica can remember the destruction.
        set_members(cluster, &[2]).await;
        let copy = play.copy_disk(2).await;
        cluster.put_somewhere("key", b"destroyed").await;
        let generation = cluster.group(2).expect("it runs").generation();
        destroy_group(cluster, &[2]).await;
        let query = FateQuery { generations: [(GROUP.0, generation)].into() };
        let peer = cluster.store(1).expect("it runs");
        eventually("n1 has heard of it", || async { !peer.fates(NodeId(2), &query).ended.is_empty() }).await;
        play.restore_disk(2, &copy).await;
        eventually("n2 drops its replica", || async { cluster.group(2).is_none() }).await;
    });
}

#[test]
fn an_older_copy_keeps_a_replica_that_was_only_moved_or_that_others_still_hold() {
    holds(async |play: Play| {
        let cluster = &play.cluster;
        let copy = play.copy_disk(3).await;
        cluster.lead(2).await;
        set_members(cluster, &[2, 4]).await;
        for id in [2, 4] {
            cluster.crash(id).await;
        }
        play.restore_disk(3, &copy).await;
        eventually("n3 has gone back", || async { is_rolled_back(cluster, 3) }).await;
        let store = cluster.store(3).expect("it runs");
        store.drop_destroyed().await;
        assert!(cluster.group(3).is_some(), "the tombstone of a move has counted as a destroy");

        for id in [2, 4] {
            play.restart(id).await;
        }
        let is_connected = |id: u64| store.0.transport.is_connected(NodeId(id));
        eventually("n3 reaches both", || async { is_connected(2) && is_connected(4) }).await;
        destroy_group(cluster, &[4]).await;
        store.drop_destroyed().await;
        assert!(cluster.group(3).is_some(), "n2 still has the group");
        destroy_group(cluster, &[2]).await;
        eventually("n3 drops its replica", || async { cluster.group(3).is_none() }).await;
    });
}
