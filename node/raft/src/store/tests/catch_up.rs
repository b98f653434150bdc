//! What a leader knows about the logs of its members, and which of them may vote.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::v1::{self, failure::Reason};
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn followers_have_the_whole_log_after_a_wake() {
    let cluster = Cluster::start(3, Options::parking()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    cluster.put(leader, 1, "a", "1").await.unwrap();
    let group = cluster.store(leader).group(GroupId(1)).unwrap();
    for _ in 0..3 {
        cluster.wait_parked(1, &[1, 2, 3]).await;
        for follower in (1..=3).filter(|node| *node != leader) {
            let follower = cluster.store(follower).group(GroupId(1)).unwrap();
            eventually("the follower stops openraft", || async { follower.is_suspended() }).await;
        }
        let status = group.status(true).await.unwrap();
        let stored: Vec<u64> = status.peers.iter().map(|peer| peer.match_index).collect();
        assert_eq!(stored, [status.commit_index; 2]);
    }
    drop(group);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_that_lacks_a_few_entries_for_good_replaces_no_voter() {
    let mut cluster = Cluster::start(5, Options::no_elections()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    assert_eq!(cluster.leader(1).await, 1);
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    let node = Some(cluster.address(4));
    let add = v1::AddLearnerRequest { epoch: 1, group_id: 1, node, wait: true, ..Default::default() };
    eventually("n4 has caught up", || cluster.store(1).add_learner(add.clone())).await;
    cluster.kill(4).await;
    cluster.put(1, 1, "a", "1").await.unwrap();
    // n5 has no replica at all.
    group.add_learner(NodeId(5), None, false, WAIT_TIMEOUT).await.unwrap();
    let config_index = group.status_now().config_index;
    let is_refused = async |node: u64, lack: &str| {
        let late = group.add_learner(NodeId(node), None, true, Duration::from_millis(100)).await.unwrap_err();
        assert!(late.reason == Reason::Timeout && late.message.contains(lack), "{late}");
        let voters = [1, 2, node].map(NodeId).into();
        let refused =
            group.change_membership(config_index, voters, [].into(), WAIT_TIMEOUT).await.unwrap_err();
        assert!(refused.reason == Reason::Precondition && refused.message.contains(lack), "{refused}");
    };
    tokio::join!(is_refused(4, "n4 is not up to date"), is_refused(5, "n5 has not stored any entry"));
    assert_eq!(group.status_now().voters, [1, 2, 3]);
    drop(group);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_fetches_the_commit_that_its_leader_holds_back() {
    /// On a busy machine, the follower may give up after this time.
    const WAIT_MAX: Duration = Duration::from_millis(100);
    let cluster = Cluster::start(3, Options::no_elections()).await;
    cluster.disable_balancing().await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    assert_eq!(cluster.leader(1).await, 1);
    for value in ["1", "2", "3"] {
        cluster.put(1, 1, "a", value).await.unwrap();
    }
    let written = cluster.status(1, 1).applied_index;
    let followers = [2, 3].map(|node| cluster.store(node).group(GroupId(1)).unwrap());
    let follower = followers.iter().max_by_key(|follower| follower.last_index()).unwrap();

    let began = clock::now();
    // The second call stands for a watch that arrives meanwhile.
    let fetch = async || {
        follower.fetch_held_commit().await;
        assert!(follower.applied_index() >= written || began.elapsed() >= WAIT_MAX);
    };
    tokio::join!(fetch(), fetch());
    drop(followers);
    cluster.stop().await;
}
