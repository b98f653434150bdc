//! A frame with a scope is applied once, whatever happens to leaders, nodes and logs between its copies.

use super::harness::{Cluster, Options};
use crate::group::reply::FrameResult;
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, Code};

const FIRST: Scope =
    Scope { client_id: [7; 16], sequence: 1, acknowledged_below: 0, operations: 3, is_retry: false };

/// Three operations that would be answered differently the second time.
fn frame(scope: Scope) -> Vec<u8> {
    let mut ops = Vec::new();
    scope.pack(&mut ops);
    Op::new(Kind::Mkdir, b"d", b"").pack(&mut ops);
    Op::new(Kind::Put, b"d.k", b"first").pack(&mut ops);
    Op { has_new_value: true, ..Op::new(Kind::CompareAndSet, b"once", b"1") }.pack(&mut ops);
    ops
}

/// Sends a frame to the current leader until it is answered.
async fn insist(cluster: &Cluster, scope: Scope) -> FrameResult {
    eventually("the frame is answered", || async {
        cluster.frame(cluster.leader(1).await, 1, frame(scope), 3).await
    })
    .await
}

async fn again(cluster: &Cluster) -> FrameResult {
    insist(cluster, Scope { is_retry: true, ..FIRST }).await
}

fn assert_same(first: &FrameResult, again: &FrameResult) {
    assert_eq!((again.index, &again.results), (first.index, &first.results));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_is_answered_as_at_first_after_a_change_of_leader_and_restarts() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let old = cluster.leader(1).await;
    let first = cluster.frame(old, 1, frame(FIRST), 3).await.unwrap();
    assert_eq!(first.results.as_ref(), [Code::Success as u8; 3]);
    cluster.put(old, 1, "d.k", "second").await.unwrap();
    assert_same(&first, &again(&cluster).await);

    cluster.kill(old).await;
    assert_same(&first, &again(&cluster).await);
    cluster.revive(old).await;
    for node in 1..=3 {
        cluster.restart(node).await;
    }
    let leader = cluster.leader(1).await;
    assert_same(&first, &again(&cluster).await);
    let value = cluster.get(leader, 1, "d.k", v1::Consistency::Linearizable).await;
    assert_eq!(value, Ok(Some("second".into())), "it was applied once");
    cluster.wait_equal(1, &[1, 2, 3]).await;

    let next = Scope { sequence: 2, acknowledged_below: 2, ..FIRST };
    let next = insist(&cluster, next).await;
    let codes = [Code::DirExists as u8, Code::SuccessOverwrite as u8, Code::CasMismatch as u8];
    assert_eq!(next.results.as_ref(), codes);
    let expired = insist(&cluster, FIRST).await;
    assert_eq!(expired.results.as_ref(), [Code::SessionExpired as u8; 3]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_is_answered_as_at_first_by_a_node_that_got_it_in_a_snapshot() {
    let mut cluster = Cluster::start(3, Options::small_log()).await;
    cluster.bootstrap(1, &[1, 2, 3]).await;
    let leader = cluster.leader(1).await;
    let behind = (1..=3).find(|node| *node != leader).unwrap();
    cluster.kill(behind).await;
    let first = cluster.frame(leader, 1, frame(FIRST), 3).await.unwrap();
    cluster.write_much(leader).await;
    cluster.wait_purged(leader).await;
    cluster.revive(behind).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    assert!(cluster.snapshots_installed(behind) > 0);
    cluster.lead(behind).await;
    let scope = Scope { is_retry: true, ..FIRST };
    let answer =
        eventually("the node that got the snapshot answers", || cluster.frame(behind, 1, frame(scope), 3))
            .await;
    assert_same(&first, &answer);
    cluster.restart(behind).await;
    cluster.wait_equal(1, &[1, 2, 3]).await;
    cluster.stop().await;
}
