//! Replicas whose records were changed in a way that RocksDB's checksums cannot see.

use super::{Play, WAIT_TIMEOUT, finds, play};
use crate::group::Group;
use crate::group::storage::stored_state::Database;
use crate::store::simulation::cluster::{Cluster, GROUP, Setup};
use crate::store::simulation::nemesis::set_members;
use crate::store::simulation::network::{Fate, Flow};
use dtkv_checker::wait::eventually;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Consistency, Integrity};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::{self, FORMAT_VERSION, Family, GroupKind, MetaKey};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::Mistake;
use dtkv_node_base::storage_v1::Applied;
use dtkv_node_engine::WriteOp;
use std::time::Duration;

const ALL: [u64; 3] = [1, 2, 3];

fn holds<F: Future<Output = ()>>(setup: &Setup, script: impl FnOnce(Play) -> F) {
    assert_eq!(play(setup, None, script), Vec::<String>::new());
}

fn group(cluster: &Cluster, id: u64) -> Group {
    cluster.group(id).expect("it runs")
}

fn integrity(cluster: &Cluster, id: u64) -> Integrity {
    group(cluster, id).status_now().integrity()
}

fn repairs(cluster: &Cluster, id: u64) -> u64 {
    cluster.store(id).expect("it runs").0.metrics.repairs.get()
}

/// Puts the keys `a` and `b` into the stored states of all replicas, in the newest format.
async fn prepare(cluster: &Cluster) {
    let is_newest =
        |id: &u64| cluster.store(*id).is_some_and(|store| store.0.engine.format() == FORMAT_VERSION);
    eventually("the newest format", || async { ALL.iter().all(is_newest) }).await;
    for key in ["a", "b"] {
        cluster.put_somewhere(key, key.as_bytes()).await;
    }
    cluster.wait_checkpointed(&ALL).await;
}

async fn delete_record(cluster: &Cluster, id: u64, key: &str) {
    let key = disk_format::state_key(GROUP, cluster.epochs(id)[0], key.as_bytes());
    cluster.damage(id, vec![WriteOp::delete(Family::State, key)]).await;
}

/// A node starts on a stored state that lacks a key, as an earlier release could have left it: without a tally or a
/// verdict.
async fn upgrade_without(play: &Play, id: u64, key: &str) {
    let cluster = &play.cluster;
    cluster.network.audit.excuse(id);
    let engine = cluster.store(id).expect("it runs").0.engine.clone();
    group(cluster, id).shutdown().await;
    delete_record(cluster, id, key).await;
    let progress = Database::State.progress(&engine, GROUP).expect("a read").expect("a stored state");
    cluster.damage(id, vec![Database::State.progress_op(GROUP, &Applied { tally: None, ..progress })]).await;
    let verdict = MetaKey::Group(GROUP, GroupKind::Verdict).encode();
    engine.write(vec![WriteOp::delete(Family::Meta, verdict)]).await.expect("a write");
    drop(engine);
    cluster.crash(id).await;
    play.restart(id).await;
}

/// Waits until these replicas are sound and have the same state, in memory and on disk.
async fn wait_sound(cluster: &Cluster, nodes: &[u64]) {
    eventually("all replicas are sound and equal", || async {
        let mut digests = Vec::new();
        for id in nodes.iter().copied().filter(|id| integrity(cluster, *id) == Integrity::Sound) {
            let on_disk = group(cluster, id).digest_of_disk().await;
            digests.extend(on_disk.map(|(index, walked)| (index, walked.digest, walked.nodes)));
            digests.extend(group(cluster, id).digest());
        }
        digests.len() == 2 * nodes.len() && digests.iter().all(|digest| *digest == digests[0])
    })
    .await;
}

/// The keys among `a` and `b` in each state that a node has quarantined.
async fn set_aside(cluster: &Cluster, id: u64) -> Vec<Vec<&'static str>> {
    let store = cluster.store(id).expect("it runs");
    let mut states = Vec::new();
    for state in store.list_set_aside().await.expect("a list").states {
        let read = store.read_set_aside(v1::ReadSetAsideRequest { name: state.name, offset: 0 }).await;
        let text = String::from_utf8_lossy(&read.expect("a file").data).into_owned();
        states
            .push(["a", "b"].into_iter().filter(|key| text.contains(&format!(r#""key":"{key}""#))).collect());
    }
    states
}

async fn keep_state_of(cluster: &Cluster, source: u64, nodes: &[u64]) {
    for id in nodes {
        let request = v1::RepairReplicaRequest { group_id: GROUP.0, source_node_id: source };
        cluster.store(*id).expect("it runs").repair_replica(request).await.expect("it is accepted");
    }
}

/// n3 lacks a key after an upgrade. Its repair is held up while the group goes on.
async fn outvoted(play: Play) {
    let cluster = &play.cluster;
    prepare(cluster).await;
    cluster.lead(1).await;
    play.plant();
    cluster.network.stall_snapshots(0);
    upgrade_without(&play, 3, "a").await;
    let has_verdict = || matches!(integrity(cluster, 3), Integrity::Damaged | Integrity::Sound);
    eventually("n3 has a verdict", || async { has_verdict() }).await;
    if let Ok(found) = cluster.get(3, "a", Consistency::Stale).await {
        return play.violation(&format!("n3 answers a read with {found:?}"));
    }
    eventually("n3 is not offered the leadership", || async {
        let offered =
            group(cluster, cluster.leader().await).transfer_leader(Some(NodeId(3)), WAIT_TIMEOUT).await;
        offered.is_err_and(|failure| failure.reason == Reason::Precondition)
    })
    .await;
    eventually("a copy is on its way", || async { cluster.network.counts().contains_key("snapshots begun") })
        .await;
    for number in 0..20 {
        cluster.put_somewhere(&format!("later{number}"), b"after the copy").await;
    }
    let applied = group(cluster, cluster.leader().await).applied_index();
    eventually("n3 has passed them", || async { group(cluster, 3).applied_index() >= applied }).await;
    cluster.network.repair();
    wait_sound(cluster, &ALL).await;
    let found = (repairs(cluster, 3), set_aside(cluster, 3).await);
    if found != (1, vec![vec!["b"]]) {
        play.violation(&format!("the repairs of n3, and what it has set aside: {found:?}"));
    }
    cluster.crash(3).await;
    play.restart(3).await;
    wait_sound(cluster, &ALL).await;
    assert_eq!((repairs(cluster, 3), set_aside(cluster, 3).await), (0, found.1));
}

#[test]
fn a_difference_that_is_ignored_is_found() {
    finds(Mistake::DifferenceIgnored, outvoted);
}

#[test]
fn a_damaged_replica_that_serves_is_found() {
    finds(Mistake::DamagedReplicaServes, outvoted);
}

#[test]
fn a_repair_that_skips_the_log_is_found() {
    finds(Mistake::RepairSkipsLog, outvoted);
}

#[test]
fn a_state_that_is_not_set_aside_is_found() {
    finds(Mistake::NothingSetAside, outvoted);
}

#[test]
fn a_verdict_outlasts_a_restart() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        cluster.network.stall_snapshots(0);
        upgrade_without(&play, 3, "a").await;
        eventually("a copy is on its way", || async {
            cluster.network.counts().contains_key("snapshots begun")
        })
        .await;
        cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
        cluster.crash(3).await;
        play.restart(3).await;
        let refused = cluster.get(3, "a", Consistency::Stale).await.expect_err("it is still damaged");
        assert_eq!((refused.reason, integrity(cluster, 3)), (Reason::GroupNotReady, Integrity::Damaged));
        cluster.network.repair();
        wait_sound(cluster, &ALL).await;
    });
}

#[test]
fn a_damaged_replica_passes_on_the_entries_that_it_alone_has() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        cluster.lead(1).await;
        cluster.network.set_all(2, &cluster.ids(), Flow::Cut);
        cluster.put_somewhere("key", b"only on n1 and n3").await;
        cluster.wait_checkpointed(&[1, 3]).await;
        cluster.crash(1).await;
        delete_record(cluster, 3, "a").await;
        cluster.crash(3).await;
        play.restart(3).await;
        assert_eq!(integrity(cluster, 3), Integrity::Damaged);
        cluster.network.repair();
        wait_sound(cluster, &[2, 3]).await;
        play.expect("key", "only on n1 and n3").await;
        play.expect("a", "a").await;
    });
}

#[test]
fn a_damaged_leader_hands_over() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        cluster.lead(1).await;
        cluster.network.stall_snapshots(0);
        keep_state_of(cluster, 2, &[2]).await;
        cluster.damage(1, Vec::new()).await;
        keep_state_of(cluster, 2, &[1]).await;
        assert!(cluster.put(1, "key", "1").await.is_err_and(|failure| !failure.outcome_unknown));
        cluster.leader_among(&[2, 3]).await;
        cluster.network.repair();
        wait_sound(cluster, &ALL).await;
    });
}

#[test]
fn without_a_majority_nothing_is_replaced_until_a_person_chooses() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        // Nobody can compare before both have started.
        [2, 3].iter().for_each(|id| cluster.network.set_all(*id, &cluster.ids(), Flow::Cut));
        upgrade_without(&play, 2, "a").await;
        upgrade_without(&play, 3, "b").await;
        cluster.network.repair();
        let has_all =
            |id: &u64| ALL.iter().all(|n| group(cluster, *id).integrity().1.contains(&format!("n{n} has")));
        eventually("all know of the dispute", || async { ALL.iter().all(has_all) }).await;
        for id in ALL {
            assert_eq!(
                (integrity(cluster, id), set_aside(cluster, id).await.len()),
                (Integrity::Disputed, 0)
            );
        }
        wait_halted(cluster, &ALL).await;
        assert_eq!(cluster.get(2, "b", Consistency::Stale).await, Ok(Some("b".to_owned())));
        keep_state_of(cluster, 1, &ALL).await;
        wait_sound(cluster, &ALL).await;
        assert_eq!([set_aside(cluster, 2).await, set_aside(cluster, 3).await], [[["b"]], [["a"]]]);
        play.expect("a", "a").await;
        play.expect("b", "b").await;
    });
}

/// Waits until the leader among these nodes refuses everything but stale reads because of a dispute.
async fn wait_halted(cluster: &Cluster, nodes: &[u64]) {
    let is_halt = |failure: Failure| !failure.outcome_unknown && failure.message.contains("only stale reads");
    eventually("the group is halted", || async {
        let leader = cluster.leader_among(nodes).await;
        cluster.get(leader, "a", Consistency::Linearizable).await.is_err_and(is_halt)
            && cluster.get(leader, "a", Consistency::Lease).await.is_err_and(is_halt)
            && cluster.put(leader, "key", "refused").await.is_err_and(is_halt)
    })
    .await;
}

async fn clock_ms(cluster: &Cluster, id: u64) -> u64 {
    let group = group(cluster, id);
    let read = group.read_tree(Consistency::Stale, clock::now(), |_, clock_ms| clock_ms).await;
    read.expect("it is sound").0
}

/// n3 runs all the time, but is cut off, so it sees nothing of the halt.
#[test]
fn a_halt_ends_when_a_voter_completes_a_majority_and_counts_against_no_ttl() {
    const HALT: Duration = Duration::from_secs(6);
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        cluster.lead(1).await;
        cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
        upgrade_without(&play, 2, "a").await;
        wait_halted(cluster, &[1, 2]).await;
        let halted_at_ms = clock_ms(cluster, 1).await;
        // The group clock follows real time.
        tokio::time::sleep(HALT).await;
        let ended_at = clock::now();
        cluster.network.repair();
        play.expect("a", "a").await;
        wait_sound(cluster, &ALL).await;
        // Before any write, which would set the clocks of the followers.
        for id in ALL {
            let passed = Duration::from_millis(clock_ms(cluster, id).await.saturating_sub(halted_at_ms));
            assert!(passed < ended_at.elapsed() + HALT / 2, "{passed:?} have passed on n{id}");
        }
        play.expect("b", "b").await;
        assert_eq!(cluster.value("key").await, None);
        cluster.put_somewhere("key", b"accepted").await;
    });
}

#[test]
fn a_voter_whose_tally_is_late_halts_nothing() {
    let mut setup = Setup::script();
    // The wait for a late voter grows with this, and must outlast a slow machine.
    setup.group.election_timeout_max_ms = 6_000;
    holds(&setup, async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        cluster.lead(1).await;
        let term = group(cluster, 1).term();
        cluster.network.catch(|_, to, message| match message.body {
            Some(Body::TallyQuery(_)) if to == 3 => Fate::Lose,
            _ => Fate::Pass,
        });
        upgrade_without(&play, 2, "a").await;
        eventually("a dispute", || async { integrity(cluster, 1) == Integrity::Disputed }).await;
        cluster.put(1, "key", "accepted").await.expect("the group serves");
        cluster.network.caught();
        wait_sound(cluster, &ALL).await;
        assert_eq!(group(cluster, 1).term(), term);
    });
}

#[test]
fn a_disputed_replica_that_is_removed_leaves_its_state() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        set_members(cluster, &[1, 2]).await;
        cluster.wait_checkpointed(&[1, 2]).await;
        upgrade_without(&play, 2, "a").await;
        eventually("a dispute", || async { integrity(cluster, 2) == Integrity::Disputed }).await;
        let removed_at_config_index = eventually("n2 is removed", || async {
            cluster.lead(1).await;
            let leader = group(cluster, 1);
            let config = leader.status_now().config_index;
            let voters = [NodeId(1)].into();
            leader.change_membership(config, voters, [].into(), WAIT_TIMEOUT).await
        })
        .await;
        let request = v1::DestroyReplicaRequest { epoch: 0, group_id: GROUP.0, removed_at_config_index };
        cluster.store(2).expect("it runs").destroy_replica(request).await.expect("it is destroyed");
        assert_eq!(set_aside(cluster, 2).await, [["b"]]);
    });
}

/// n1 and n2 differ, while n3 is away for so long that it needs a snapshot.
#[test]
fn a_disputed_state_that_spreads_is_found() {
    finds(Mistake::DisputedStateSent, async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        play.plant();
        cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
        cluster.outgrow_log(&[1, 2]).await;
        cluster.wait_checkpointed(&[1, 2]).await;
        upgrade_without(&play, 2, "a").await;
        eventually("a dispute", || async {
            [1, 2].iter().all(|id| integrity(cluster, *id) == Integrity::Disputed)
        })
        .await;
        cluster.network.repair();
        let has_spread = || cluster.network.counts().contains_key("snapshots begun");
        play.let_happen("n3 gets a snapshot", has_spread).await;
        if has_spread() {
            return play.violation("a disputed state is sent to n3");
        }
        keep_state_of(cluster, 1, &[1, 2]).await;
        wait_sound(cluster, &ALL).await;
        play.expect("a", "a").await;
    });
}

#[test]
fn a_repaired_replica_has_the_clock_of_its_group() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        // Longer than the repair takes.
        eventually("the group has aged", || async { clock_ms(cluster, 1).await > 4_000 }).await;
        cluster.put_somewhere("key", b"records the clock").await;
        cluster.wait_checkpointed(&ALL).await;
        delete_record(cluster, 3, "a").await;
        cluster.crash(3).await;
        play.restart(3).await;
        wait_sound(cluster, &ALL).await;
        assert!(clock_ms(cluster, 3).await > 4_000);
    });
}

/// The same fault in every replica leaves no sound stored state, but their memory is right.
#[test]
fn records_that_disappear_under_running_replicas_are_written_again() {
    let mut setup = Setup::script();
    setup.group.compare_interval = Some(Duration::from_millis(100));
    holds(&setup, async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        for id in ALL {
            delete_record(cluster, id, "a").await;
        }
        cluster.put_somewhere("key", b"causes a comparison").await;
        eventually("all have repaired themselves", || async {
            ALL.iter().all(|id| repairs(cluster, *id) == 1)
        })
        .await;
        wait_sound(cluster, &ALL).await;
        play.expect("a", "a").await;
    });
}

#[test]
fn the_only_replica_serves_again_when_a_person_accepts_its_records() {
    holds(&Setup::script(), async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        set_members(cluster, &[1]).await;
        cluster.wait_checkpointed(&[1]).await;
        cluster.network.audit.excuse(1);
        delete_record(cluster, 1, "a").await;
        cluster.crash(1).await;
        play.restart(1).await;
        let says_why = || group(cluster, 1).integrity().1.contains("the group has no other one");
        eventually("it says why it is not repaired", || async { says_why() }).await;
        keep_state_of(cluster, 1, &[1]).await;
        wait_sound(cluster, &[1]).await;
        play.expect("b", "b").await;
    });
}

#[test]
fn replicas_compare_after_a_snapshot_and_after_writes_but_not_while_idle() {
    let mut setup = Setup::script();
    holds(&setup, async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        cluster.network.set_all(3, &cluster.ids(), Flow::Cut);
        cluster.outgrow_log(&[cluster.leader_among(&[1, 2]).await]).await;
        assert_eq!(cluster.comparisons(), 0);
        cluster.network.repair();
        eventually("n3 has compared", || async { group(cluster, 3).status_now().compared_index > 0 }).await;
    });
    setup.reads_wake = false;
    setup.group.compare_interval = Some(Duration::from_millis(50));
    setup.group.park_after = Some(Duration::from_millis(20));
    holds(&setup, async |play: Play| {
        let cluster = &play.cluster;
        prepare(cluster).await;
        let written = group(cluster, 1).status_now().applied_index;
        cluster.put_somewhere("key", b"1").await;
        let is_done =
            |id: &u64| group(cluster, *id).is_parked() && group(cluster, *id).integrity().2 > written + 1;
        eventually("all have compared, and rest", || async {
            let statuses = || ALL.map(|id| group(cluster, id).status_now());
            if ALL.iter().all(is_done) { Ok(()) } else { Err((written, statuses())) }
        })
        .await;
        let term = group(cluster, 1).term();
        let last = group(cluster, 1).status_now().last_index;
        // Forty intervals. One request may have been on its way.
        cluster.tick_for(Duration::from_secs(2)).await;
        let status = group(cluster, 1).status_now();
        assert!(status.last_index <= last + 1 + status.term - term, "{status:?}");
    });
}
