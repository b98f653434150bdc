//! Groups that begin above the indexes of earlier ones.

use super::harness::{Cluster, Options};
use dtkv_contract::first_index::{INDEX_MAX, beginning_at};
use dtkv_contract::v1::{self, Consistency};

/// As if the clock had been decades ahead.
const AHEAD: u64 = 1 << 52;

fn request(cluster: &Cluster, first_index: u64) -> v1::BootstrapRequest {
    let layout = beginning_at("layout".into(), first_index);
    v1::BootstrapRequest { preferred_leader: 1, ..cluster.bootstrap_request(1, &[1, 2], &layout) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_begins_at_its_first_index_and_the_next_one_above_it_whatever_the_clock_shows() {
    let mut cluster = Cluster::start(3, Options::no_checkpoints()).await;
    assert!(cluster.store(1).bootstrap(request(&cluster, INDEX_MAX)).await.is_err());
    for node in [2, 1] {
        cluster.store(node).bootstrap(request(&cluster, AHEAD)).await.unwrap();
    }
    cluster.put(cluster.leader(1).await, 1, "key", "value").await.unwrap();
    cluster.restart(2).await;
    let leader = cluster.leader(1).await;
    assert_eq!(cluster.get(leader, 1, "key", Consistency::Linearizable).await, Ok(Some("value".into())));
    // A learner needs the empty seed as a snapshot.
    let learner = v1::AddLearnerRequest {
        group_id: 1,
        node: Some(cluster.address(3)),
        wait: true,
        ..Default::default()
    };
    cluster.store(leader).add_learner(learner).await.unwrap();
    cluster.wait_equal(1, &[1, 2, 3]).await;

    let last_index = cluster.status(3, 1).applied_index;
    assert!(last_index > AHEAD && cluster.store(3).identity().next_first_index > last_index);
    let destroy = v1::DestroyGroupRequest { group_id: 1, cluster_id: "c".into(), epoch: 0 };
    cluster.store(3).destroy_group(destroy).await.unwrap();
    cluster.restart(3).await;
    assert!(cluster.store(3).identity().next_first_index > last_index);
    cluster.stop().await;
}
