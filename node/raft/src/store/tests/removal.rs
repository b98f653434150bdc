//! What can go wrong when voters are removed and added.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::{self as pb, message::Body};
use dtkv_node_base::planted::Mistake;
use futures::FutureExt;

/// Whether n2 grants this request of n3.
async fn helps(cluster: &Cluster, generation: u64, body: Body) -> bool {
    let message = pb::Message { group_id: 1, generation, call: 0, body: Some(body) };
    let ask = || async {
        match cluster
            .transport(3)
            .call_within(WAIT_TIMEOUT, NodeId(2), pb::Lane::Control, message.clone())
            .await
        {
            Err(failure) if failure.message.contains("the sender lacks entry") => Ok(None),
            answer => answer.map(|answer| answer.body),
        }
    };
    match eventually("n2 answers", ask).await {
        Some(Body::VoteReply(reply)) => reply.granted,
        Some(Body::AppendReply(reply)) => reply.kind() == pb::append_reply::Kind::Accepted,
        _ => false,
    }
}

#[tokio::test]
async fn a_replica_that_is_created_again_helps_no_member_of_an_earlier_configuration() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    cluster.lead(1).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    let old = cluster.status(3, 1);
    cluster.kill(3).await;
    cluster.lead(2).await;
    let removed_at_config_index = eventually("n1 is the only member", || async {
        cluster.lead(1).await;
        let group = cluster.store(1).group(GroupId(1))?;
        group
            .change_membership(group.status_now().config_index, [NodeId(1)].into(), [].into(), WAIT_TIMEOUT)
            .await
    })
    .await;
    let request = v1::DestroyReplicaRequest { epoch: 0, group_id: 1, removed_at_config_index };
    assert!(cluster.store(2).destroy_replica(request).await.unwrap().destroyed);
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    eventually("n2 has an empty replica", || cluster.store(1).ask_for_replica(&group, NodeId(2))).await;
    let generation = group.generation();
    let new = cluster.status(1, 1);
    drop(group);
    cluster.kill(1).await;
    cluster.restart(2).await;

    // With n2, n3 would have a majority of the voters that it knows.
    cluster.revive(3).await;
    let vote = |term, committed| Some(pb::Vote { term, node_id: 3, committed });
    let request = |status: &v1::GroupStatus| pb::VoteRequest {
        vote: vote(status.term + 100, false),
        last_log_id: Some(pb::LogId { term: status.last_term, index: status.last_index }),
        leader_transfer: false,
    };
    let heartbeat = pb::AppendRequest { vote: vote(old.term, true), ..Default::default() };
    for body in [Body::PreVote(request(&old)), Body::Vote(request(&old)), Body::Append(heartbeat)] {
        assert!(!helps(&cluster, generation, body.clone()).await, "{body:?}");
    }
    assert!(helps(&cluster, generation, Body::PreVote(request(&new))).await);

    let _planted = Mistake::RemovalForgotten.plant();
    eventually("the group has a second leader", || cluster.try_put(3, "key", "lost")).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_leads_again_after_an_offer_to_one_that_has_just_been_demoted() {
    let cluster = Cluster::start(2, Options::default()).await;
    cluster.bootstrap(1, &[1, 2]).await;
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    eventually("n2 is a learner", || async {
        cluster.lead(1).await;
        let voters = [NodeId(1)].into();
        let learners = [NodeId(2)].into();
        group.change_membership(group.status_now().config_index, voters, learners, WAIT_TIMEOUT).await
    })
    .await;
    let term = group.term();
    assert!(group.offer_leadership(NodeId(2), dtkv_node_base::clock::now()).await.is_err());
    eventually("n1 takes writes in a new term", || async {
        cluster.try_put(1, "key", "v").await.is_ok() && group.term() > term
    })
    .await;
    drop(group);
    cluster.stop().await;
}

/// Changes the members of the group on its leader.
async fn change(cluster: &Cluster, voters: &[u64], learners: &[u64]) -> Result<u64, Failure> {
    let group = cluster.store(cluster.leader(1).await).group(GroupId(1))?;
    let [voters, learners] = [voters, learners].map(|nodes| nodes.iter().copied().map(NodeId).collect());
    group.change_membership(group.status_now().config_index, voters, learners, WAIT_TIMEOUT).await
}

async fn create_replica(cluster: &Cluster, leader: u64, node: u64) {
    let group = cluster.store(leader).group(GroupId(1)).unwrap();
    eventually("an empty replica", || cluster.store(leader).ask_for_replica(&group, NodeId(node))).await;
}

#[tokio::test]
async fn a_late_bootstrap_makes_no_second_group_of_a_replica_that_was_created_again() {
    let cluster = Cluster::start(2, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    create_replica(&cluster, 1, 2).await;
    eventually("n2 is a learner", || change(&cluster, &[1], &[2])).await;
    eventually("n2 is a voter", || change(&cluster, &[1, 2], &[])).await;
    let removed_at_config_index = eventually("n2 is the only member", || async {
        cluster.lead(2).await;
        change(&cluster, &[2], &[]).await
    })
    .await;
    let request = v1::DestroyReplicaRequest { epoch: 0, group_id: 1, removed_at_config_index };
    assert!(cluster.store(1).destroy_replica(request).await.unwrap().destroyed);
    create_replica(&cluster, 2, 1).await;
    cluster.bootstrap(1, &[1]).await;
    assert!(cluster.try_put(1, "key", "lost").await.is_err());
    assert!(cluster.status(1, 1).voters.is_empty());
    cluster.stop().await;
}

#[tokio::test]
async fn a_learner_without_a_replica_becomes_no_voter_that_the_quorum_needs() {
    let cluster = Cluster::start(2, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    eventually("n2 is a learner", || change(&cluster, &[1], &[2])).await;
    let refused = change(&cluster, &[1, 2], &[]).await.unwrap_err();
    assert!(refused.message.contains("n2 has not stored any entry") && !refused.outcome_unknown, "{refused}");
    cluster.try_put(1, "key", "v").await.unwrap();
    create_replica(&cluster, 1, 2).await;
    eventually("n2 is a voter", || change(&cluster, &[1, 2], &[])).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_leader_without_a_quorum_has_replicas_created_only_for_members() {
    let mut cluster = Cluster::start(4, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    create_replica(&cluster, 1, 2).await;
    eventually("n2 is a learner", || change(&cluster, &[1], &[2])).await;
    eventually("n2 is a voter", || change(&cluster, &[1, 2], &[3])).await;
    cluster.kill(2).await;
    create_replica(&cluster, 1, 3).await;
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    assert!(cluster.store(1).ask_for_replica(&group, NodeId(4)).await.is_err());
    assert!(cluster.store(4).group(GroupId(1)).is_err());
    drop(group);
    cluster.stop().await;
}

#[tokio::test]
async fn a_replica_that_never_became_a_learner_is_destroyed_under_the_first_configuration() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2]).await;
    cluster.lead(1).await;
    cluster.wait_equal(1, &[1, 2]).await;
    create_replica(&cluster, 1, 3).await;
    let request = v1::DestroyReplicaRequest { epoch: 0, group_id: 1, removed_at_config_index: 0 };
    assert!(cluster.store(2).destroy_replica(request).await.is_err(), "n2 is a voter");
    assert!(cluster.store(3).destroy_replica(request).await.unwrap().destroyed);
    create_replica(&cluster, 1, 3).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tombstone_is_not_listed_before_it_is_durable() {
    let cluster = Cluster::start(2, Options::default()).await;
    let store = cluster.store(1);
    store.0.engine.hold_syncs(true);
    let poll = async {
        eventually("it is in force", || async { store.list_nodes().nodes[1].tombstone }).await;
        let listed = store.list_nodes_after_pending_removals().now_or_never();
        store.0.engine.hold_syncs(false);
        listed
    };
    let (answer, listed) = tokio::join!(store.tombstone(v1::TombstoneRequest { epoch: 0, node_id: 2 }), poll);
    assert!(answer.is_ok() && listed.is_none(), "{answer:?} {listed:?}");
    assert!(store.list_nodes_after_pending_removals().await.nodes[1].tombstone);
    cluster.stop().await;
}
