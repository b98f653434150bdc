//! Where openraft, left to itself, would behave differently from the node.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1::Consistency;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::{self as pb, message::Body};
use std::time::Duration;

/// Three nodes whose group is led by n1, and has a key.
async fn cluster(options: Options) -> Cluster {
    let cluster = Cluster::start(3, options).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    assert_eq!(cluster.leader(1).await, 1);
    cluster.put(1, 1, "a", "1").await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster
}

async fn change_voters(cluster: &Cluster, voters: &[u64], learners: &[u64]) -> u64 {
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    let [voters, learners] = [voters, learners].map(|nodes| nodes.iter().copied().map(NodeId).collect());
    group.change_membership(group.status_now().config_index, voters, learners, WAIT_TIMEOUT).await.unwrap()
}

/// Sends a message to a replica in the name of n1.
async fn ask(cluster: &Cluster, node: u64, body: Body) -> Body {
    let generation = cluster.store(1).group(GroupId(1)).unwrap().generation();
    let message = pb::Message { group_id: 1, generation, call: 0, body: Some(body) };
    let answer =
        cluster.transport(1).call_within(WAIT_TIMEOUT, NodeId(node), pb::Lane::Control, message).await;
    answer.unwrap().body.unwrap()
}

fn vote_of_leader(cluster: &Cluster) -> Option<pb::Vote> {
    Some(pb::Vote { term: cluster.status(1, 1).term, node_id: 1, committed: true })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_leader_continues_in_its_term() {
    let cluster = cluster(Options::no_elections().and_parking()).await;
    let term = cluster.status(1, 1).term;
    cluster.wait_parked(1, &[1, 2, 3]).await;
    // openraft would stop a moment after the group has parked.
    cluster.tick_for(Duration::from_millis(100)).await;
    assert_eq!(cluster.get(1, 1, "a", Consistency::Linearizable).await, Ok(Some("1".into())));
    assert_eq!(cluster.status(1, 1).term, term);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn appends_are_no_changes_of_role() {
    const WRITES: u64 = 50;
    let cluster = cluster(Options::no_elections()).await;
    let changes = || cluster.store(2).0.peers.role_changes();
    let before = changes();
    for _ in 0..WRITES {
        cluster.put(1, 1, "a", "2").await.unwrap();
    }
    cluster.wait_equal(1, &[1, 2, 3]).await;
    assert!(changes() - before < WRITES / 10, "{} changes", changes() - before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_voter_is_changed_by_joint_consensus_too() {
    let cluster = cluster(Options::no_elections()).await;
    let last_index = cluster.status(1, 1).last_index;
    assert!(change_voters(&cluster, &[1, 2], &[3]).await >= last_index + 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_refuses_an_offer_of_leadership() {
    let cluster = cluster(Options::no_elections()).await;
    let index = change_voters(&cluster, &[1, 2], &[3]).await;
    let last_log_id = Some(pb::LogId { term: cluster.status(1, 1).term, index });
    let offer = pb::TransferRequest { from_leader: vote_of_leader(&cluster), to_node_id: 3, last_log_id };
    let answer = ask(&cluster, 3, Body::Transfer(offer)).await;
    assert!(matches!(answer, Body::TransferReply(pb::TransferReply { accepted: false, .. })), "{answer:?}");
    cluster.stop().await;
}

/// The leader treats the reported commit index as stored, but openraft does not wait for the entries after the
/// heartbeat.
#[tokio::test(flavor = "multi_thread")]
async fn the_answer_to_a_heartbeat_reports_no_commit_beyond_it() {
    let cluster = cluster(Options::no_elections()).await;
    let heartbeat = pb::AppendRequest { vote: vote_of_leader(&cluster), ..Default::default() };
    let answer = ask(&cluster, 2, Body::Append(heartbeat)).await;
    assert!(matches!(answer, Body::AppendReply(pb::AppendReply { committed_index: 0, .. })), "{answer:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_machine_that_panics_is_not_taken_for_a_shutdown() {
    let cluster = cluster(Options::no_elections()).await;
    let group = cluster.store(3).group(GroupId(1)).unwrap();
    group.panic_in_state_machine().await;
    let fatal_error = eventually("n3 reports the failure", || async {
        cluster.put(1, 1, "a", "2").await.unwrap();
        group.fatal_error().cloned()
    })
    .await;
    assert_eq!(fatal_error.cause, "its state machine has failed");
    drop(group);
    cluster.stop().await;
}
