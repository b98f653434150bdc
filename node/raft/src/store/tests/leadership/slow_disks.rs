//! Elections while syncs take longer than every pause and timeout of an election.

use super::super::harness::{Cluster, Options};
use super::followers;
use crate::group::Group;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::{self as pb, message::Body};
use dtkv_node_engine::Engine;
use std::time::Duration;

/// Holds the syncs of a node until it is dropped, also in a failed test: no node can stop before that.
pub(super) struct HeldSyncs(Engine);

impl HeldSyncs {
    pub(super) fn of(cluster: &Cluster, node: u64) -> HeldSyncs {
        let engine = cluster.store(node).0.engine.clone();
        engine.hold_syncs(true);
        HeldSyncs(engine)
    }
}

impl Drop for HeldSyncs {
    fn drop(&mut self) {
        self.0.hold_syncs(false);
    }
}

/// Whether the replica would vote for a node with a longer log, in a later term.
async fn grants_pre_vote(cluster: &Cluster, replica: &Group, to: u64) -> bool {
    let term = replica.term() + 1;
    let request = pb::VoteRequest {
        vote: Some(pb::Vote { term, node_id: to, committed: false }),
        last_log_id: Some(pb::LogId { term, index: 1_000 }),
        leader_transfer: false,
    };
    let body = Some(Body::PreVote(request));
    let question = pb::Message { group_id: 1, generation: replica.generation(), call: 0, body };
    let asked =
        cluster.transport(to).call_within(WAIT_TIMEOUT, replica.node_id(), pb::Lane::Control, question);
    let Some(Body::VoteReply(reply)) = asked.await.unwrap().body else { panic!("a pre-vote gets a reply") };
    reply.granted
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_leader_is_not_balanced_and_leaves_its_successor_time_for_its_vote() {
    const SYNC: Duration = Duration::from_millis(500);
    let cluster = Cluster::start(3, Options::no_stalls()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let old = cluster.leader(1).await;
    cluster.put(old, 1, "key", "before").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let [successor, other] = followers(old);
    let leader = cluster.store(old).group(GroupId(1)).unwrap();
    let engine = &cluster.store(old).0.engine;
    let mut leader_syncs = HeldSyncs::of(&cluster, old);
    while engine.recent_sync_time() < SYNC {
        let release = async {
            tokio::time::sleep(SYNC + SYNC / 10).await;
            drop(leader_syncs);
        };
        tokio::join!(engine.write(Vec::new()), release).0.unwrap();
        leader_syncs = HeldSyncs::of(&cluster, old);
    }
    let refusal = leader.transfer_unless_pinned(NodeId(successor), Duration::from_secs(2)).await.unwrap_err();
    assert!(refusal.message.contains("syncs are slow"), "{refusal}");

    let successor_syncs = HeldSyncs::of(&cluster, successor);
    leader.offer_leadership(NodeId(successor), dtkv_node_base::clock::now()).await.unwrap_err();
    assert!(!grants_pre_vote(&cluster, &leader, other).await);
    drop((leader_syncs, successor_syncs));
    cluster.leader(1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_election_is_enough_however_long_its_two_votes_take() {
    let mut cluster = Cluster::start(3, Options::no_stalls()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let old = cluster.leader(1).await;
    cluster.put(old, 1, "key", "before").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let mut survivors = followers(old).map(|node| {
        let group = cluster.store(node).group(GroupId(1)).unwrap();
        (group, HeldSyncs::of(&cluster, node))
    });
    let term = survivors[0].0.term();
    cluster.kill(old).await;

    let is_any_storing = || async { survivors.iter().any(|(group, _)| group.is_storing_vote()) };
    eventually("a replica campaigns", is_any_storing).await;
    // The election slot of the other replica passes.
    cluster.tick_for(Duration::from_millis(600)).await;
    survivors.sort_by_key(|(group, _): &(Group, _)| !group.is_storing_vote());
    let [(candidate, candidate_syncs), (voter, voter_syncs)] = survivors;
    assert!(!voter.is_storing_vote(), "both replicas campaign");

    drop(candidate_syncs);
    eventually("the voter has the request", || async { voter.is_storing_vote() }).await;
    assert!(!grants_pre_vote(&cluster, &candidate, voter.node_id().0).await, "it is waiting for a vote");
    let candidate_syncs = HeldSyncs::of(&cluster, candidate.node_id().0);
    // The timeout of the request passes, and the first pauses of the candidate.
    cluster.tick_for(Duration::from_secs(2)).await;
    drop(voter_syncs);
    eventually("the candidate leads without another sync", || async { candidate.is_leader() }).await;

    drop(candidate_syncs);
    cluster.put(candidate.node_id().0, 1, "key", "after").await.unwrap();
    assert_eq!(candidate.term(), term + 1);
    cluster.stop().await;
}
