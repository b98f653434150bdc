//! A second process on a copy of a node's directory.

use super::harness::{Cluster, Options, pack};
use crate::group::GroupOptions;
use crate::group::integrity::Work;
use crate::group::propose::WriteFrame;
use crate::store::test_node::{self, LENIENT_PINGS_MAX, NodeOptions, TestNode};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_contract::packed::{Kind, Op};
use dtkv_node_base::clock;
use dtkv_node_base::ids::GroupId;
use dtkv_node_engine::crash::copy_unsynced_lost;
use std::time::Duration;
use tempfile::TempDir;

/// n1 is the only voter of group 1, which has the key "k". Also returns a fenced clone of n1, and the clone's
/// directory.
async fn with_fenced_clone() -> (Cluster, TestNode, TempDir) {
    let mut cluster = Cluster::start(2, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    cluster.put(cluster.leader(1).await, 1, "k", "v").await.unwrap();
    let directory = cluster.store(1).0.engine.path().to_owned();
    let copy = tempfile::tempdir().unwrap();
    cluster.kill(1).await;
    copy_unsynced_lost(&directory, copy.path());
    cluster.revive(1).await;

    let options = NodeOptions {
        group: GroupOptions::default(),
        silence_max: WAIT_TIMEOUT,
        disk_stall: None,
        disk_probe: None,
        state_flush_interval: WAIT_TIMEOUT,
        leader_priority: 1,
        silent_pings_max: LENIENT_PINGS_MAX,
    };
    let clone = TestNode::start(&test_node::new_address(1), copy.path(), &options, |_| Ok(())).await.unwrap();
    eventually("the fence", || async { clone.store.0.transport.is_fenced() }).await;
    (cluster, clone, copy)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clone_of_an_only_voter_commits_nothing() {
    let (cluster, clone, _copy) = with_fenced_clone().await;
    let (sender, answer) = tokio::sync::oneshot::channel();
    let ops = pack(Op::new(Kind::Put, b"k", b"lost"));
    let deadline = clock::now() + WAIT_TIMEOUT;
    let reply = Box::new(move |result| drop(sender.send(result)));
    clone.store.group(GroupId(1)).unwrap().propose(WriteFrame { ops, count: 1, deadline, reply });
    let failure = answer.await.unwrap().unwrap_err();
    assert!(failure.message.contains("two processes") && !failure.outcome_unknown, "{failure}");

    cluster.put(cluster.leader(1).await, 1, "k", "w").await.unwrap();
    assert_eq!([cluster.transport(1), &clone.store.0.transport].map(|it| it.disks().era()), [0, 0]);
    clone.stop().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clone_of_an_only_voter_proposes_no_comparison() {
    let (cluster, clone, _copy) = with_fenced_clone().await;
    let replica = clone.store.group(GroupId(1)).unwrap();
    // By then a regular comparison is due. The request names the last one that was applied: none.
    let later = clock::now() + Duration::from_secs(3_600);
    let request = Work::Request(0);
    let is_due = || replica.is_leader() && replica.integrity_work(later) == Some(request);
    eventually("the clone leads and wants a comparison", || async { is_due() }).await;

    replica.begin_integrity_work(request);
    eventually("the attempt ends without a comparison", || async { is_due() }).await;
    // A sole voter would apply its entry meanwhile.
    test_node::tick_for(std::slice::from_ref(&clone.store), Duration::from_millis(300)).await;
    assert_eq!(replica.integrity_work(later), Some(request));
    clone.stop().await;
    cluster.stop().await;
}
