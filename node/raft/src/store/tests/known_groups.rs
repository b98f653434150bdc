//! The records of groups reach nodes that were away.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::eventually;
use dtkv_contract::v1::{self, KnownGroup};
use futures::FutureExt;

async fn record(cluster: &Cluster, node: u64, groups: &[KnownGroup]) {
    let request = v1::RecordGroupsRequest { epoch: 0, groups: groups.to_vec() };
    cluster.store(node).record_groups(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_returns_learns_which_groups_were_created_and_destroyed() {
    let mut cluster = Cluster::start(2, Options::default()).await;
    let created = |group_id| KnownGroup { group_id, ..KnownGroup::default() };
    record(&cluster, 1, &[created(1)]).await;
    record(&cluster, 2, &[created(1), created(3)]).await;
    cluster.kill(2).await;
    let destroy = v1::DestroyGroupRequest { epoch: 0, group_id: 1, cluster_id: "c".into() };
    cluster.store(1).destroy_group(destroy).await.unwrap();
    record(&cluster, 1, &[created(2)]).await;

    cluster.revive(2).await;
    let all = [KnownGroup { revision: 1, destroyed: true, ..created(1) }, created(2), created(3)];
    eventually("both nodes have the newest records", || async {
        [1, 2].iter().all(|node| cluster.store(*node).identity().known_groups == all)
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_recorded_although_their_client_sends_no_record() {
    let cluster = Cluster::start(2, Options::default()).await;
    let created = |group_id| KnownGroup { group_id, ..KnownGroup::default() };
    cluster.bootstrap(1, &[1, 2]).await;
    cluster.bootstrap(2, &[2]).await;
    let destroy = v1::DestroyGroupRequest { epoch: 0, group_id: 2, cluster_id: "c".into() };
    cluster.store(2).destroy_group(destroy).await.unwrap();
    cluster.bootstrap(3, &[2]).await;
    let all = [created(1), KnownGroup { revision: 1, destroyed: true, ..created(2) }, created(3)];
    eventually("the other node has the records", || async {
        cluster.store(1).identity().known_groups == all
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_does_not_look_gone_before_its_tombstone_is_durable() {
    let cluster = Cluster::start(1, Options::default()).await;
    cluster.bootstrap(1, &[1]).await;
    let store = cluster.store(cluster.leader(1).await);
    store.record_destroyed(1).await.unwrap();
    store.0.engine.hold_syncs(true);
    let count = || store.after_pending_deletes(|store| store.groups().len());
    let poll = async {
        eventually("the replica stops", || async { store.groups().is_empty() }).await;
        let reported = count().now_or_never();
        store.0.engine.hold_syncs(false);
        reported
    };
    let destroy = v1::DestroyGroupRequest { epoch: 0, group_id: 1, cluster_id: "c".into() };
    let (answer, reported) = tokio::join!(store.destroy_group(destroy), poll);
    assert!(answer.unwrap().destroyed);
    assert_eq!((reported, count().await), (None, 0));
    cluster.stop().await;
}
