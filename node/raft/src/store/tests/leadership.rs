//! Which replica takes over leadership, and which replicas may report ready.

mod late_answers;
mod slow_disks;

use super::harness::{Cluster, Options};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Consistency};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::{Lane, Message, Vote, VoteRequest};
use std::time::Duration;

/// The other nodes.
fn followers(leader: u64) -> [u64; 2] {
    let mut all = (1..=3).filter(|node| *node != leader);
    std::array::from_fn(|_| all.next().unwrap())
}

/// The other nodes, in the order in which a leader that stops asks them.
async fn successors(cluster: &Cluster, leader: u64) -> [u64; 2] {
    let group = cluster.store(leader).group(GroupId(1)).unwrap();
    eventually("both are connected", || async { group.successors().len() == 2 }).await;
    let order = group.successors();
    [order[0].0, order[1].0]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_hands_its_leaderships_to_all_others() {
    let cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.disable_balancing().await;
    let groups = 1..=40;
    // All groups first, so that their elections overlap.
    for group in groups.clone() {
        cluster.bootstrap(group, &[1, 2, 3]).await;
    }
    for group in groups.clone() {
        assert_eq!(cluster.leader(group).await, 1);
        cluster.put(1, group, "a", "1").await.unwrap();
    }
    cluster.store(1).shutdown(WAIT_TIMEOUT).await;
    let mut leads = [0_u32; 4];
    for group in groups {
        leads[cluster.leader(group).await as usize] += 1;
    }
    assert_eq!(leads[1], 0, "it stopped");
    assert!(leads[2].abs_diff(leads[3]) <= 10, "{leads:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_hands_over_groups_that_sleep() {
    let cluster = Cluster::start(3, Options::parking()).await;
    cluster.disable_balancing().await;
    let groups = 1..=6;
    for group in groups.clone() {
        cluster.bootstrap(group, &[1, 2, 3]).await;
        let leader = cluster.leader(group).await;
        cluster.put(leader, group, "a", "1").await.unwrap();
    }
    for group in groups.clone() {
        cluster.wait_parked(group, &[1, 2, 3]).await;
    }
    let before: Vec<u64> = groups.clone().map(|group| cluster.status(2, group).leader_id).collect();
    let stops = before[0];
    cluster.store(stops).shutdown(WAIT_TIMEOUT).await;
    for (group, before) in groups.zip(before) {
        let leader = cluster.leader(group).await;
        assert_ne!(leader, stops, "g{group}");
        assert_eq!(cluster.get(leader, group, "a", Consistency::Linearizable).await, Ok(Some("1".into())));
        assert!(before == stops || leader == before, "g{group} was led by n{before} and is by n{leader}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_campaigns_above_the_term_of_a_candidate_that_it_has_refused() {
    const TERM: u64 = 1_000;
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.lead(1).await;
    cluster.put(1, 1, "a", "1").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let generation = cluster.store(1).group(GroupId(1)).unwrap().generation();
    for voter in [2, 3] {
        let vote = Some(Vote { term: TERM, node_id: 1, committed: false });
        let body = Some(Body::Vote(VoteRequest { vote, last_log_id: None, leader_transfer: false }));
        let request = Message { group_id: 1, generation, call: 0, body };
        let answer =
            cluster.transport(1).call_within(WAIT_TIMEOUT, NodeId(voter), Lane::Control, request).await;
        assert!(matches!(answer.unwrap().body, Some(Body::VoteReply(reply)) if !reply.granted));
    }
    cluster.kill(1).await;
    let leader = cluster.leader(1).await;
    assert!(cluster.status(leader, 1).term > TERM);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_to_a_voter_that_is_connected() {
    let mut cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "a", "1").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let [first, stays] = successors(&cluster, leader).await;
    cluster.kill(first).await;
    eventually("the loss is noticed", || async { !cluster.transport(leader).is_connected(NodeId(first)) })
        .await;
    cluster.store(leader).group(GroupId(1)).unwrap().hand_over(WAIT_TIMEOUT).await;
    assert_eq!(cluster.leader(1).await, stays);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_does_not_take_leadership_is_followed_by_the_next() {
    let mut cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "a", "1").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let order = successors(&cluster, leader).await;
    let [first, stays] = order;
    cluster.kill(first).await;
    cluster.revive_deaf(first).await;
    assert_eq!(successors(&cluster, leader).await, order);
    let group = cluster.store(leader).group(GroupId(1)).unwrap();
    group.hand_over(Duration::from_secs(8)).await;
    assert_eq!(cluster.leader(1).await, stays);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_change_without_the_leader_does_not_move_it() {
    let cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    successors(&cluster, leader).await;
    let before = cluster.status(leader, 1);
    let rest = v1::ChangeMembershipRequest {
        group_id: 1,
        voters: followers(leader).to_vec(),
        expected_config_index: before.config_index,
        ..Default::default()
    };
    for refused in [
        v1::ChangeMembershipRequest { expected_config_index: before.config_index + 1, ..rest.clone() },
        v1::ChangeMembershipRequest { voters: vec![], ..rest.clone() },
        v1::ChangeMembershipRequest { learners: rest.voters[1..].to_vec(), ..rest.clone() },
    ] {
        let failure = cluster.store(leader).change_membership(refused).await.unwrap_err();
        assert_ne!(failure.reason, Reason::NotLeader, "{failure}");
        assert_eq!(cluster.leader(1).await, leader, "{failure}");
    }
    let moved = cluster.store(leader).change_membership(rest).await.unwrap_err();
    assert_eq!(moved.reason, Reason::NotLeader, "{moved}");
    assert_ne!(cluster.leader(1).await, leader);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_time_nothing_is_handed_over() {
    let cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    successors(&cluster, leader).await;
    let term = cluster.status(leader, 1).term;
    cluster.store(leader).group(GroupId(1)).unwrap().hand_over(Duration::ZERO).await;
    // A leader that has offered its leadership takes no writes.
    assert!(cluster.put(leader, 1, "a", "1").await.is_ok(), "it works as before");
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.tick_for(Duration::from_millis(100)).await;
    assert_eq!(cluster.leader(1).await, leader);
    assert_eq!(cluster.status(leader, 1).term, term);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_not_ready_before_it_has_heard_the_leader_that_its_vote_names() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "a", "1").await.unwrap();
    eventually("all are ready", || async { (1..=3).all(|node| cluster.status(node, 1).ready) }).await;
    let [other, alone] = followers(leader);
    cluster.kill(alone).await;
    cluster.kill(leader).await;
    cluster.kill(other).await;
    cluster.revive(alone).await;
    for _ in 0..40 {
        assert!(!cluster.status(alone, 1).ready, "{:?}", cluster.status(alone, 1));
        assert!(!cluster.store(alone).is_ready());
        cluster.tick_for(Duration::from_millis(50)).await;
    }
    assert_eq!(cluster.status(alone, 1).last_contact_ms, u64::MAX, "it heard no leader");
    cluster.revive(other).await;
    eventually("both are ready", || async {
        [alone, other].iter().all(|node| cluster.status(*node, 1).ready)
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_quorum_and_a_follower_without_a_leader_are_not_ready() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    let [gone, follower] = followers(leader);
    cluster.kill(gone).await;
    cluster.kill(follower).await;
    eventually("the leader notices", || async { !cluster.status(leader, 1).ready }).await;
    cluster.revive(follower).await;
    let led = cluster.leader(1).await;
    eventually("they are ready again", || async {
        [leader, follower].iter().all(|node| cluster.status(*node, 1).ready)
    })
    .await;
    cluster.kill(led).await;
    let left = if led == leader { follower } else { leader };
    eventually("the follower notices", || async { !cluster.status(left, 1).ready }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_group_is_ready_and_its_contact_is_that_of_the_nodes() {
    let mut cluster = Cluster::start(3, Options::parking()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "a", "1").await.unwrap();
    cluster.wait_parked(1, &[1, 2, 3]).await;
    // Five election timeouts, longer than any rule waits for a silent leader.
    cluster.tick_for(Duration::from_secs(4)).await;
    for node in 1..=3 {
        eventually("the contact is recent although the group is silent", || async {
            let status = cluster.status(node, 1);
            status.parked && status.ready && status.last_contact_ms < 2_000
        })
        .await;
    }
    let [follower, other] = followers(leader);
    let group = cluster.store(follower).group(GroupId(1)).unwrap();
    let lag_ms = async || {
        let stale = v1::ListRequest { consistency: Consistency::Stale.into(), ..Default::default() };
        group.list(&stale, dtkv_node_base::clock::now()).await.unwrap().lag_ms
    };
    eventually("its data is fresh", || async { lag_ms().await.is_some_and(|ms| ms < 1_000) }).await;
    cluster.kill(other).await;
    eventually("a quorum is enough for that", || async { lag_ms().await.is_some_and(|ms| ms < 1_000) }).await;
    cluster.kill(leader).await;
    eventually("its data gets older", || async { lag_ms().await.is_some_and(|ms| ms > 1_000) }).await;
    assert!(cluster.get(follower, 1, "a", Consistency::Stale).await.is_ok());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_returns_is_ready_although_its_group_is_parked() {
    let mut cluster = Cluster::start(3, Options::parking()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    let [_, returns] = followers(leader);
    cluster.put(leader, 1, "a", "1").await.unwrap();
    cluster.wait_parked(1, &[1, 2, 3]).await;
    cluster.restart(returns).await;
    eventually("it is ready", || async { cluster.status(returns, 1).ready }).await;
    cluster.wait_parked(1, &[1, 2, 3]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_parks_again_without_an_answer_still_knows_what_its_follower_has() {
    let mut cluster = Cluster::start(3, Options::no_elections().and_parking()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "a", "1").await.unwrap();
    cluster.wait_parked(1, &[1, 2, 3]).await;
    cluster.kill(followers(leader)[0]).await;
    let confirm = || async { cluster.store(leader).group(GroupId(1)).unwrap().status(true).await.is_ok() };
    eventually("it is confirmed", confirm).await;
    eventually("no follower lags", || async {
        let status = cluster.status(leader, 1);
        status.parked && status.peers.iter().map(|peer| peer.match_index).eq([status.commit_index; 2])
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_is_always_in_contact() {
    let cluster = Cluster::start(1, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    cluster.leader(1).await;
    eventually("it is ready", || async { cluster.status(1, 1).ready }).await;
    assert_eq!(cluster.status(1, 1).last_contact_ms, 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_serves_a_member_that_lagged_from_its_log() {
    let mut cluster = Cluster::start(3, Options::keeps_a_tail()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "early", "v").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let [stays, behind] = followers(leader);
    cluster.kill(behind).await;
    cluster.write_much(leader).await;
    cluster.wait_equal(1, &[leader, stays]).await;
    let successor = cluster.store(stays).group(GroupId(1)).unwrap();
    eventually("a checkpoint covers the log", || async { successor.is_checkpointed() }).await;
    drop(successor);
    // Several rounds of the upkeep, which would purge that log.
    cluster.tick_for(Duration::from_millis(200)).await;
    cluster.kill(leader).await;
    cluster.revive(behind).await;
    assert_eq!(cluster.leader(1).await, stays);
    cluster.wait_equal(1, &[stays, behind]).await;
    assert_eq!(cluster.snapshots_installed(behind), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tail_behind_a_checkpoint_is_bounded_however_large_its_entries_are() {
    for (options, entries, entry_bytes, tail_bytes_max) in
        [(Options::small_log(), 300, 4 << 10, 128 << 10), (Options::keeps_a_tail(), 12, 1 << 20, 4 << 20)]
    {
        let cluster = Cluster::start(1, options).await;
        cluster.bootstrap(1, &[1]).await;
        let leader = cluster.leader(1).await;
        let value = "x".repeat(entry_bytes);
        for i in 0..entries {
            cluster.put(leader, 1, &format!("k{i}"), &value).await.unwrap();
        }
        let one_more = entry_bytes as u64 + 1_000;
        eventually("the log is short", || async {
            cluster.status(leader, 1).log_bytes < tail_bytes_max + one_more
        })
        .await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_was_never_completed_does_not_keep_a_node_from_being_ready() {
    let cluster = Cluster::start(3, Options::parking()).await;
    // The preferred leader, which would write the first configuration, never gets the request.
    let request =
        v1::BootstrapRequest { preferred_leader: 1, ..cluster.bootstrap_request(1, &[1, 2, 3], "layout") };
    cluster.store(2).bootstrap(request).await.unwrap();
    eventually("n2 is ready", || async { cluster.store(2).is_ready() }).await;
    assert!(!cluster.status(2, 1).ready);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_stays_while_all_voters_evict_their_leaders() {
    let cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    assert_eq!(cluster.leader(1).await, 1);
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let evict = async |node: u64, ttl_ms: u64| {
        let request = v1::SetLeaderEvictionRequest { epoch: 1, ttl_ms };
        cluster.store(node).set_leader_eviction(request).await.unwrap();
    };
    for node in [2, 3] {
        evict(node, 3_600_000).await;
        eventually("n1 knows", || async { !cluster.store(1).0.peers.takes_leaders(NodeId(node)) }).await;
    }
    let term = cluster.status(1, 1).term;
    evict(1, 3_600_000).await;
    // Several rounds of the eviction.
    cluster.tick_for(Duration::from_secs(1)).await;
    assert_eq!(cluster.status(1, 1).term, term);
    evict(3, 0).await;
    eventually("n3 leads", || async { cluster.leader(1).await == 3 }).await;
    cluster.stop().await;
}
