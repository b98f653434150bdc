//! A panic in one replica stops only that replica.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::eventually;
use dtkv_node_base::ids::{GroupId, NodeId};
use futures::FutureExt;
use std::time::Duration;

const STEADY_AFTER: Duration = Duration::from_secs(600);

/// Whether the node would exit now, for a replica or for a task.
fn would_exit(cluster: &Cluster, node: u64) -> bool {
    let store = cluster.store(node);
    store.broken_replica(STEADY_AFTER).now_or_never().is_some()
        || store.supervisor().failure().now_or_never().is_some()
}

async fn node_with_two_groups() -> Cluster {
    let cluster = Cluster::start(1, Options::default()).await;
    for group in [1, 2] {
        cluster.bootstrap(group, &[1]).await;
        cluster.leader(group).await;
    }
    cluster
}

async fn assert_second_group_serves(cluster: &Cluster) {
    eventually("g2 takes a write", || async { cluster.put(1, 2, "a", "1").await.ok() }).await;
    assert!(!would_exit(cluster, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_panics_at_every_start_leaves_the_others_serving() {
    let mut cluster = node_with_two_groups().await;
    cluster.store(1).0.options.group.panics_at_start.set((NodeId(1), GroupId(1))).unwrap();
    for _ in 0..2 {
        cluster.restart(1).await;
        let failed = cluster.store(1).failed_groups();
        assert!(matches!(&failed[..], [(GroupId(1), why)] if why.contains("panicked")), "{failed:?}");
        assert_second_group_serves(&cluster).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_panics_soon_after_every_start_leaves_the_others_serving() {
    let mut cluster = node_with_two_groups().await;
    for place in ["core", "task", "upkeep"] {
        let group = cluster.store(1).group(GroupId(1)).unwrap();
        match place {
            "core" => group.panic_in_raft().await,
            "task" => group.panic_in_task().await,
            _ => group.contain("upkeep", || panic!("a test wants it")),
        }
        eventually("g1 stops", || async { group.fatal_error().map(drop) }).await;
        drop(group);
        assert_second_group_serves(&cluster).await;
        let broken = cluster.store(1).broken_replica(Duration::ZERO).await;
        assert!(
            broken.contains("g1") && broken.contains("panicked"),
            "after a steady run the node exits: {broken}"
        );
        cluster.restart(1).await;
    }
    eventually("g1 is back", || async { cluster.put(1, 1, "a", "1").await.ok() }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_of_a_task_during_the_start_stops_the_replica() {
    let mut cluster = node_with_two_groups().await;
    cluster.store(1).0.options.group.task_panics_at_start.set(GroupId(1)).unwrap();
    cluster.restart(1).await;
    let fatal_error = cluster.store(1).group(GroupId(1)).unwrap().fatal_error().cloned();
    assert!(fatal_error.is_some_and(|it| it.cause.contains("its task test panicked")));
    assert_second_group_serves(&cluster).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_the_read_back_stops_the_replica() {
    let cluster = node_with_two_groups().await;
    let group = cluster.store(1).group(GroupId(1)).unwrap();
    group.panic_in_blocking("read-back");
    group.read_back().await;
    assert!(group.fatal_error().is_some_and(|it| it.cause.contains("its task read-back panicked")));
    drop(group);
    assert_second_group_serves(&cluster).await;
    cluster.stop().await;
}
