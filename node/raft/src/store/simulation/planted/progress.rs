//! Liveness and readiness: a majority that can work serves, whatever else is broken, and a replica that cannot serve
//! reports that.
//!
//! Where a script sleeps, real time is the subject: TTLs, outages, silences and the age of a replica follow the clock,
//! not the ticks.

use super::super::cluster::GROUP;
use super::super::network::{Fate, Flow};
use super::{Cluster, Play, Setup, finds, finds_with};
use crate::group::leader::progress::COOLDOWN_STALLS;
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, failure::Reason};
use dtkv_node_base::clock;
use dtkv_node_base::disk_format::FORMAT_VERSION;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::{self as pb, entry::Payload, message::Body};
use dtkv_node_base::planted::Mistake;
use dtkv_node_machine::watch::Source;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

fn entries(message: &pb::Message) -> &[pb::Entry] {
    if let Some(Body::Append(append)) = &message.body { &append.entries } else { &[] }
}

fn lose_if(cluster: &Cluster, is_lost: impl Fn(u64, u64, &pb::Message) -> bool + Send + Sync + 'static) {
    cluster
        .network
        .catch(move |from, to, message| if is_lost(from, to, message) { Fate::Lose } else { Fate::Pass });
}

fn hold_syncs(cluster: &Cluster, nodes: &[u64], are_held: bool) {
    nodes.iter().for_each(|id| cluster.store(*id).expect("it runs").0.engine.hold_syncs(are_held));
}

async fn expect_writes(play: &Play, nodes: &[u64]) {
    if timeout(play.wait_timeout(), play.cluster.put_among(nodes, "key", b"after")).await.is_err() {
        play.violation(&format!("no write succeeds, although {nodes:?} can work together"));
    }
}

async fn expect_writes_beside_busy_n1(play: &Play) {
    let write = async {
        loop {
            let _ = play.cluster.put(1, "busy", "value").await;
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        () = expect_writes(play, &[2, 3]) => {}
        () = write => {}
    }
}

/// Adds n4. Returns the index of that configuration.
async fn add_learner(cluster: &Cluster) -> u64 {
    let store = cluster.store(1).expect("it runs");
    let node = Some(cluster.address(4));
    let add = v1::AddLearnerRequest { group_id: GROUP.0, node, wait: true, ..Default::default() };
    let added = eventually("n4 is a learner", || store.add_learner(add.clone())).await;
    cluster.wait_equal(&[1, 2, 3, 4]).await;
    added.config_index
}

/// n1 is cut off while n2 takes over. It learns of n2 only from n3, whose log is too short to be elected.
#[test]
fn a_deposed_leader_that_never_searches_is_found() {
    finds(Mistake::VoteTakenForLeader, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        lose_if(cluster, |_, to, message| to == 3 && !entries(message).is_empty());
        cluster.put_somewhere("key", b"before").await;
        cluster.lead(1).await;
        network.set_all(1, &cluster.ids(), Flow::Cut);
        let third = cluster.group(3).expect("it runs");
        eventually("n3 follows n2", || async { third.follows().is_some_and(|(node, _)| node == NodeId(2)) })
            .await;
        cluster.crash(2).await;
        play.plant();
        network.caught();
        network.repair();
        expect_writes(&play, &[1, 3]).await;
    });
}

/// n1 is idle, and only roll calls reach it while the others elect a leader. Afterwards it reaches only their follower.
#[test]
fn an_idle_leader_that_misses_its_successor_is_found() {
    let setup = Setup { reads_wake: false, ..Setup::script() };
    finds_with(&setup, Mistake::ReplacedLeaderSleeps, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.wait_idle(&[1, 2, 3]).await;
        let old = cluster.group(1).expect("it runs");
        lose_if(cluster, |from, to, message| (from == 1 || to == 1) && message.group_id != 0);
        for id in [2, 3] {
            cluster.group(id).expect("it runs").lose_leader(NodeId(1));
        }
        cluster.put_among(&[2, 3], "key", b"new").await;
        let leader = cluster.leader_among(&[2, 3]).await;
        lose_if(cluster, move |from, to, _| [from, to] == [1, leader] || [from, to] == [leader, 1]);
        if timeout(play.wait_timeout(), eventually("n1 steps down", || async { !old.is_leader() }))
            .await
            .is_err()
        {
            play.violation("n1 still takes itself for the leader");
        }
    });
}

/// n1 is idle while the others elect a leader, and reaches only n2, which cannot call it.
#[test]
fn an_idle_leader_that_waits_for_roll_calls_that_cannot_come_is_found() {
    let setup = Setup { reads_wake: false, ..Setup::script() };
    finds_with(&setup, Mistake::MissingRollCallsTrusted, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.wait_idle(&[1, 2, 3]).await;
        let old = cluster.group(1).expect("it runs");
        // n2 reaches nobody, so n1 sees no majority to which it could leave the group.
        lose_if(cluster, |from, to, _| from == 2 || [from, to] == [1, 3] || [from, to] == [3, 1]);
        cluster.put_among(&[3], "key", b"new").await;
        if timeout(play.wait_timeout(), eventually("n1 steps down", || async { !old.is_leader() }))
            .await
            .is_err()
        {
            play.violation("n1 still takes itself for the leader");
        }
    });
}

#[test]
fn a_leader_that_cannot_dial_and_stays_is_found() {
    finds(Mistake::CallsTakenForAnswers, async |play: Play| {
        play.plant();
        lose_if(&play.cluster, |from, _, _| from == 1);
        expect_writes(&play, &[2, 3]).await;
        if play.mistake.is_none() {
            let store = play.cluster.store(1).expect("it runs");
            eventually("n1 is not ready", || async { !store.is_ready() }).await;
            play.cluster.network.caught();
            play.cluster.wait_equal(&[1, 2, 3]).await;
        }
    });
}

/// Pings pass, and so do the messages of n1, but nothing else reaches it in time.
#[test]
fn a_leader_that_gets_all_answers_too_late_and_stays_is_found() {
    finds(Mistake::LateAnswersOverlooked, async |play: Play| {
        let cluster = &play.cluster;
        let store = play.cluster.store(1).expect("it runs");
        play.plant();
        [2, 3].into_iter().for_each(|id| cluster.network.set(id, 1, Flow::Held));
        // Cut the followers off from each other, so that no successor ends the term of n1.
        lose_if(cluster, |from, to, _| from != 1 && to != 1);
        let resigned = eventually("n1 resigns", || async { store.0.metrics.resignations.get() > 0 });
        if timeout(play.wait_timeout(), resigned).await.is_err() {
            play.violation("n1 stays, and keeps its followers from voting");
        }
    });
}

/// Small messages arrive, as when a path drops large packets.
#[test]
fn a_leader_whose_entries_are_lost_and_that_stays_is_found() {
    finds(Mistake::StalledLeaderStays, async |play: Play| {
        play.plant();
        lose_if(&play.cluster, |from, _, message| from == 1 && !entries(message).is_empty());
        let written = play.cluster.write(1, Op::new(Kind::Put, b"key", b"lost"), play.wait_timeout()).await;
        if written.expect_err("nobody has it").reason == Reason::Timeout {
            return play.violation("the write waited until its deadline");
        }
        expect_writes(&play, &[2, 3]).await;
    });
}

/// n1 has lost n3, which n2 still reaches.
#[test]
fn a_stalled_leader_that_judges_the_others_by_its_own_links_is_found() {
    finds(Mistake::OwnLossTakenForAll, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.wait_equal(&[1, 2, 3]).await;
        cluster.network.set_both(1, 3, Flow::Cut);
        let store = cluster.store(1).expect("it runs");
        eventually("n1 loses n3", || async { store.0.peers.is_lost(NodeId(3)) }).await;
        lose_if(cluster, |from, _, message| from == 1 && !entries(message).is_empty());
        let _ = cluster.put(1, "key", "lost").await;
        expect_writes(&play, &[2, 3]).await;
    });
}

/// n1 keeps writing, so its followers never vote.
#[test]
fn a_leader_that_cannot_be_dialled_and_stays_is_found() {
    finds(Mistake::UnreachableLeaderStays, async |play: Play| {
        play.plant();
        lose_if(&play.cluster, |_, to, _| to == 1);
        expect_writes_beside_busy_n1(&play).await;
    });
}

/// n1 keeps writing with the help of n2, which cannot call it. n3 is cut off from n1 altogether.
#[test]
fn a_leader_that_overlooks_the_voters_that_it_has_lost_is_found() {
    finds(Mistake::LostVotersOverlooked, async |play: Play| {
        play.plant();
        lose_if(&play.cluster, |from, to, _| to == 1 || [from, to] == [1, 3]);
        expect_writes_beside_busy_n1(&play).await;
    });
}

/// n2 cannot call n1, and n3 is cut off from it. But the disk of n3 hangs, so only n1 can lead.
#[test]
fn a_leader_that_has_resigned_for_a_lost_voter_in_vain_stays() {
    let violations = super::play(&Setup::script(), None, async |play: Play| {
        let cluster = &play.cluster;
        let stall_max = Setup::script().group.stall_max();
        let store = cluster.store(1).expect("it runs");
        hold_syncs(cluster, &[3], true);
        cluster.put_somewhere("key", b"waits on n3").await;
        lose_if(cluster, |from, to, _| to == 1 || [from, to] == [1, 3]);
        eventually("n1 resigns", || async { store.0.metrics.resignations.get() > 0 }).await;
        expect_writes(&play, &[1]).await;
        cluster.tick_for(2 * stall_max).await;
        let resignations = store.0.metrics.resignations.get();
        hold_syncs(cluster, &[3], false);
        assert_eq!(resignations, 1);
    });
    assert_eq!(violations, Vec::<String>::new());
}

/// Only the calls that the followers forward are lost.
#[test]
fn a_leader_to_which_nobody_can_forward_and_that_stays_is_found() {
    let setup = Setup { silent_pings_max: 8, ..Setup::script() };
    finds_with(&setup, Mistake::JammedLanesIgnored, async |play: Play| {
        play.plant();
        play.cluster.store(1).expect("it runs").0.transport.set_forward_handler(Arc::new(|_, _| {}));
        let forward = async |id| {
            let transport = play.cluster.store(id).expect("it runs").0.transport.clone();
            loop {
                let _ = transport.check_lane(NodeId(1), 1, clock::now() + play.wait_timeout()).await;
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = expect_writes(&play, &[2, 3]) => {}
            _ = async { tokio::join!(forward(2), forward(3)) } => {}
        }
    });
}

/// Long election timeouts, so that a busy machine does not make nodes lose each other on far links.
fn long_timeouts() -> Setup {
    let mut setup = Setup::script();
    setup.group.election_timeout_min_ms = 2_000;
    setup.group.election_timeout_max_ms = 2_500;
    setup
}

#[test]
fn a_leader_with_slow_links_that_stays_is_found() {
    finds_with(&long_timeouts(), Mistake::SlowLeaderStays, async |play: Play| {
        play.plant();
        play.cluster.network.set_all(1, &play.cluster.ids(), Flow::Far);
        expect_writes(&play, &[2, 3]).await;
    });
}

#[test]
fn if_all_links_are_slow_a_leader_stays_and_another_can_be_elected() {
    let violations = super::play(&long_timeouts(), None, async |play: Play| {
        let cluster = &play.cluster;
        let store = play.cluster.store(1).expect("it runs");
        [2, 3, 1].into_iter().for_each(|id| cluster.network.set_all(id, &cluster.ids(), Flow::Far));
        eventually("both find n1 slow", || async { store.0.peers.cut_off_callers().len() == 2 }).await;
        cluster.tick_for(2 * long_timeouts().group.stall_max()).await;
        assert_eq!(store.0.metrics.resignations.get(), 0);
        drop(store);
        cluster.crash(1).await;
        let leads = |id| cluster.group(id).expect("it runs").is_leader();
        eventually("another is elected", || async { leads(2) || leads(3) }).await;
    });
    assert_eq!(violations, Vec::<String>::new());
}

/// n1 resigns because it cannot dial, leads again, and then its links are slow.
#[test]
fn a_resignation_for_another_cause_does_not_keep_a_slow_leader() {
    let violations = super::play(&long_timeouts(), None, async |play: Play| {
        let cluster = &play.cluster;
        lose_if(cluster, |from, _, _| from == 1);
        expect_writes(&play, &[2, 3]).await;
        cluster.network.caught();
        cluster.lead(1).await;
        cluster.network.set_all(1, &cluster.ids(), Flow::Far);
        // Half of the time for which a resignation in vain is remembered.
        let limit = long_timeouts().group.stall_max() * COOLDOWN_STALLS / 2;
        timeout(limit, cluster.leader_among(&[2, 3])).await.expect("n1 has resigned");
    });
    assert_eq!(violations, Vec::<String>::new());
}

#[test]
fn a_learner_that_stays_ready_under_a_leader_without_a_quorum_is_found() {
    finds(Mistake::LearnerTrustsLoneLeader, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        add_learner(cluster).await;
        let learner = cluster.group(4).expect("it runs");
        eventually("n4 is ready", || async { learner.is_ready() }).await;
        // For n1, this is like a partition behind which the voters elect another leader. If it heard their pings, it
        // would resign.
        cluster.crash(2).await;
        cluster.crash(3).await;
        if timeout(play.wait_timeout(), eventually("n4 notices", || async { !learner.is_ready() }))
            .await
            .is_err()
        {
            play.violation("n4 is ready, although its leader may have been replaced");
        }
    });
}

/// n2 and n3 cannot dial at all, so only n1 can lead.
#[test]
fn the_only_node_that_can_dial_keeps_leading() {
    let mut setup = Setup::script();
    // Long timeouts, so that a busy machine does not make n1 lose its followers.
    setup.group.election_timeout_min_ms = 3_000;
    setup.group.election_timeout_max_ms = 3_500;
    let violations = super::play(&setup, None, async |play: Play| {
        let store = play.cluster.store(1).expect("it runs");
        lose_if(&play.cluster, |from, _, _| from != 1);
        eventually("both find n1 mute", || async { store.0.peers.cut_off_callers().len() == 2 }).await;
        store.review_leaders(clock::now());
        assert_eq!(store.0.metrics.resignations.get(), 0);
        expect_writes(&play, &[1]).await;
    });
    assert_eq!(violations, Vec::<String>::new());
}

/// The limit for stalled disks is off.
#[test]
fn a_leader_whose_disk_hangs_and_that_stays_is_found() {
    finds(Mistake::HangingDiskIgnored, async |play: Play| {
        play.plant();
        hold_syncs(&play.cluster, &[1], true);
        let _ = play.cluster.put(1, "key", "meanwhile").await;
        expect_writes(&play, &[2, 3]).await;
        hold_syncs(&play.cluster, &[1], false);
        play.cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// n1 has nothing to commit, and n2 could not lead without it.
#[test]
fn an_idle_leader_whose_disk_hangs_is_not_ready() {
    let violations = super::play(&Setup::script(), None, async |play: Play| {
        let cluster = &play.cluster;
        cluster.wait_checkpointed(&[1, 2, 3]).await;
        cluster.crash(3).await;
        let group = cluster.group(1).expect("it runs");
        eventually("n1 is ready", || async { group.is_ready() }).await;
        hold_syncs(cluster, &[1], true);
        eventually("n1 is not ready", || async {
            let status = group.status_now();
            !status.ready && status.role() == v1::Role::Leader && status.commit_wait_ms == 0
        })
        .await;
        hold_syncs(cluster, &[1], false);
        eventually("n1 is ready again", || async { group.is_ready() }).await;
    });
    assert_eq!(violations, Vec::<String>::new());
}

/// The disks of both followers hang, so they could not elect anybody.
#[test]
fn a_resignation_that_helps_nobody_is_found() {
    let mut setup = Setup::script();
    setup.group.election_timeout_max_ms = 3_000;
    let stall_max = setup.group.stall_max();
    finds_with(&setup, Mistake::ResignsInVain, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.wait_equal(&[1, 2, 3]).await;
        hold_syncs(cluster, &[2, 3], true);
        let _ = cluster.write(1, Op::new(Kind::Put, b"key", b"waits"), stall_max.mul_f64(1.3)).await;
        if cluster.store(1).expect("it runs").0.metrics.resignations.get() > 0 {
            play.violation("n1 has resigned");
        }
        hold_syncs(cluster, &[2, 3], false);
        expect_writes(&play, &[1, 2, 3]).await;
    });
}

/// Writes a temporary node that would expire during an outage of this length, and waits until all members have it.
async fn register(cluster: &Cluster, outage: Duration) {
    let ttl_ms = Some(outage.as_millis() as u64 - 1_000);
    cluster
        .write_entry(&[Op { session: Some(([1; 16], 0)), ttl_ms, ..Op::new(Kind::Put, b"service", b"up") }])
        .await;
    cluster.wait_equal(&[1, 2, 3]).await;
}

/// n2 was down during the outage, so it does not know of it. In this format, entries carry no delay.
#[test]
fn an_outage_that_the_next_leader_counts_against_ttls_is_found() {
    const OUTAGE: Duration = Duration::from_secs(8);
    let setup = Setup { holds_format: true, ..Setup::script() };
    finds_with(&setup, Mistake::TermOutlastsOutage, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        register(cluster, OUTAGE).await;
        tokio::join!(cluster.crash(2), cluster.crash(3));
        sleep(OUTAGE).await;
        tokio::join!(play.restart(2), play.restart(3));
        cluster.put_somewhere("key", b"after").await;
        cluster.lead(2).await;
        cluster.tick_for(Duration::from_millis(300)).await;
        play.expect("service", "up").await;
    });
}

/// The leader stays while the disks hang, and n2 is down meanwhile.
#[test]
fn a_delay_of_expiries_that_the_next_leader_does_not_know_is_found() {
    const OUTAGE: Duration = Duration::from_secs(8);
    finds(Mistake::DelayNotPassedOn, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        let engine = cluster.store(1).expect("it runs").0.engine.clone();
        eventually("the newest format", || async { engine.format() == FORMAT_VERSION }).await;
        register(cluster, OUTAGE).await;
        cluster.crash(2).await;
        hold_syncs(cluster, &[1, 3], true);
        let write = cluster.write(1, Op::new(Kind::Put, b"key", b"waits"), OUTAGE);
        let _ = tokio::join!(timeout(OUTAGE, write), sleep(OUTAGE));
        play.restart(2).await;
        hold_syncs(cluster, &[1, 3], false);
        cluster.put_somewhere("key", b"after").await;
        cluster.lead(2).await;
        cluster.tick_for(Duration::from_millis(300)).await;
        play.expect("service", "up").await;
    });
}

/// All disks hang, and those of the followers return first. They elect a leader too quickly to take that for an outage.
#[test]
fn hanging_disks_that_followers_count_against_ttls_are_found() {
    const OUTAGE: Duration = Duration::from_secs(8);
    finds(Mistake::HangingDisksCounted, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        register(cluster, OUTAGE).await;
        hold_syncs(cluster, &[1, 2, 3], true);
        let write = cluster.write(1, Op::new(Kind::Put, b"key", b"waits"), OUTAGE);
        let _ = tokio::join!(timeout(OUTAGE, write), sleep(OUTAGE));
        hold_syncs(cluster, &[2, 3], false);
        cluster.put_among(&[2, 3], "key", b"after").await;
        hold_syncs(cluster, &[1], false);
        cluster.tick_for(Duration::from_millis(300)).await;
        play.expect("service", "up").await;
    });
}

#[test]
fn a_follower_that_gets_no_entries_and_looks_healthy_is_found() {
    finds(Mistake::StarvationIgnored, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        let store = cluster.store(3).expect("it runs");
        let group = cluster.group(3).expect("it runs");
        lose_if(cluster, |_, to, message| to == 3 && !entries(message).is_empty());
        cluster.put_somewhere("key", b"unseen").await;
        let written = clock::now();
        let says_so = eventually("n3 says that it is starved", || async {
            let age = written.elapsed();
            group.status_now().starved && !store.is_ready() && group.lag() >= age
        });
        if timeout(play.wait_timeout(), says_so).await.is_err() {
            play.violation("n3 gets no entries, and is ready or reports no lag");
        }
        cluster.network.caught();
        eventually("n3 is ready again", || async { store.is_ready() }).await;
    });
}

/// Only one message of n1 arrives now and then, as on an old connection whose round trips take seconds.
#[test]
fn a_follower_that_is_ready_without_answers_of_its_leader_is_found() {
    finds(Mistake::UnansweredFollowerReady, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        let group = cluster.group(3).expect("it runs");
        eventually("n3 is ready", || async { group.is_ready() }).await;
        network.catch(|from, to, message| match (from, to, &message.body) {
            (1, 3, Some(Body::Append(_))) => Fate::Keep,
            (1, 3, _) | (3, 1, _) => Fate::Lose,
            _ => Fate::Pass,
        });
        cluster.put_among(&[1, 2], "key", b"new").await;
        eventually("n1 sends it to n3", || async { network.has_caught() }).await;
        let message = network.caught().remove(0);
        lose_if(cluster, |from, to, _| [from, to] == [1, 3] || [from, to] == [3, 1]);
        cluster.put_among(&[1, 2], "key", b"unseen").await;
        let says_so = eventually("n3 says that it is not ready", || async {
            // Long enough for n3 to forget that n1 calls without answering.
            sleep(Duration::from_millis(1_500)).await;
            network.deliver(message.clone()).await;
            sleep(Duration::from_millis(200)).await;
            !group.is_ready()
        });
        if timeout(play.wait_timeout(), says_so).await.is_err() {
            play.violation("n3 misses entries, and is ready");
        }
        network.caught();
        eventually("n3 is ready again", || async { group.is_ready() }).await;
    });
}

#[test]
fn a_node_that_is_ready_although_its_group_has_no_leader_is_found() {
    let orphan_timeout = 5 * Duration::from_millis(Setup::script().group.election_timeout_max_ms);
    finds(Mistake::LeaderlessTakenForRemoved, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        lose_if(cluster, |_, _, message| matches!(message.body, Some(Body::Vote(_))));
        cluster.crash(1).await;
        cluster.tick_for(orphan_timeout + Duration::from_secs(1)).await;
        let store = cluster.store(2).expect("it runs");
        if timeout(play.wait_timeout() / 4, eventually("n2 is not ready", || async { !store.is_ready() }))
            .await
            .is_err()
        {
            play.violation("n2 is ready");
        }
    });
}

/// n3 misses its demotion, and both n2 and n3 miss their removal. Then n3 reaches only n2, which still counts it.
#[test]
fn removed_replicas_that_keep_a_node_not_ready_are_found() {
    let orphan_timeout = 5 * Duration::from_millis(Setup::script().group.election_timeout_max_ms);
    finds(Mistake::RemovedReplicasAgree, async |play: Play| {
        let cluster = &play.cluster;
        let network = &play.cluster.network;
        play.plant();
        let store = cluster.store(1).expect("it runs");
        let leader = cluster.group(1).expect("it runs");
        add_learner(cluster).await;
        for (left, voters, learners) in [(3, vec![1, 2, 4], vec![3]), (2, vec![1, 4], Vec::new())] {
            network.set_all(left, &[1, 4], Flow::Cut);
            let change =
                v1::ChangeMembershipRequest { group_id: GROUP.0, voters, learners, ..Default::default() };
            eventually("the members change", || {
                let expected_config_index = leader.status_now().config_index;
                store.change_membership(v1::ChangeMembershipRequest {
                    expected_config_index,
                    ..change.clone()
                })
            })
            .await;
            cluster.wait_equal(&change.voters).await;
        }
        let second = cluster.store(2).expect("it runs");
        eventually("n2 loses n1", || async { second.0.peers.is_lost(NodeId(1)) }).await;
        network.set_all(2, &[1, 4], Flow::Open);
        let third = cluster.store(3).expect("it runs");
        let ready = eventually("n3 is ready", || async { third.is_ready() });
        if timeout(2 * orphan_timeout + play.wait_timeout(), ready).await.is_err() {
            play.violation("n3 is not ready, although the group works without it");
        }
    });
}

#[test]
fn a_slow_follower_that_stops_all_purges_is_found() {
    finds(Mistake::SlowFollowerPinsLog, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        cluster.wait_equal(&[1, 2, 3]).await;
        cluster.network.set(1, 3, Flow::Slow);
        let leader = cluster.group(1).expect("it runs");
        let before = leader.status_now().last_index;
        let write_until_purged = async {
            while leader.status_now().purged_index < before + 20 {
                cluster.put_somewhere("key", &[b'v'; 8 << 10]).await;
            }
        };
        if timeout(play.wait_timeout(), write_until_purged).await.is_err() {
            play.violation(&format!("n1 keeps {} bytes of log", leader.status_now().log_bytes));
        }
        cluster.network.repair();
        cluster.wait_equal(&[1, 2, 3]).await;
    });
}

/// n3 becomes a learner and n4 a voter. Only n3 gets the final configuration, and then n1 is lost. The others are still
/// in the joint one, so they need the vote of n3, whose log is longer than theirs.
#[test]
fn a_demoted_voter_that_never_campaigns_is_found() {
    finds(Mistake::DemotedVoterRests, async |play: Play| {
        let cluster = &play.cluster;
        play.plant();
        let store = cluster.store(1).expect("it runs");
        let expected_config_index = add_learner(cluster).await;
        let is_final = |entry: &pb::Entry| matches!(&entry.payload, Some(Payload::Membership(members)) if members.configs.len() == 1);
        lose_if(cluster, move |from, to, message| {
            from == 1 && to != 3 && entries(message).iter().any(is_final)
        });
        let voters = vec![1, 2, 4];
        let learners = vec![3];
        let change = v1::ChangeMembershipRequest {
            group_id: GROUP.0,
            expected_config_index,
            voters,
            learners,
            ..Default::default()
        };
        tokio::spawn(async move { store.change_membership(change).await });
        let third = cluster.group(3).expect("it runs");
        eventually("n3 is a learner", || async { third.status_now().learners == [3] }).await;
        cluster.crash(1).await;
        expect_writes(&play, &[2, 3, 4]).await;
    });
}

/// A replica that stops soon after its start does not end its node, because it would do so after every start.
#[test]
fn a_breakdown_after_a_wake_that_is_taken_for_one_at_the_start_is_found() {
    let mut setup = Setup { reads_wake: false, ..Setup::script() };
    setup.group.park_after = Some(Duration::from_millis(20));
    finds_with(&setup, Mistake::RunCountedFromWake, async |play: Play| {
        let cluster = &play.cluster;
        let began = clock::now();
        play.plant();
        let group = cluster.group(3).expect("it runs");
        eventually("n3 is parked", || async { group.is_parked() }).await;
        let ran = began.elapsed() + Duration::from_millis(500);
        sleep(Duration::from_millis(500)).await;
        let fatal_error = eventually("n3 breaks down", || async {
            group.touch();
            group.panic_in_raft().await;
            group.fatal_error().cloned()
        })
        .await;
        if fatal_error.ran < ran {
            play.violation(&format!("it has run for {ran:?}, and not for {:?}", fatal_error.ran));
        }
    });
}

/// The creation of a second group reaches n4, but not the node that was to lead it.
#[test]
fn a_replica_without_members_that_keeps_its_node_from_being_ready_is_found() {
    finds(Mistake::EmptyReplicaAwaited, async |play: Play| {
        play.plant();
        let store = play.cluster.store(4).expect("it runs");
        let request = v1::BootstrapRequest {
            epoch: 0,
            cluster_id: "c".into(),
            group_id: GROUP.0 + 1,
            members: vec![3, 4],
            layout_hash: "layout".into(),
            preferred_leader: 3,
        };
        store.bootstrap(request).await.expect("a new replica");
        let ready = async {
            while !store.is_ready() {
                sleep(Duration::from_millis(100)).await;
            }
        };
        if timeout(play.wait_timeout(), ready).await.is_err() {
            play.violation("n4 is not ready, although no group needs it");
        }
    });
}
