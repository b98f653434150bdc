//! Nodes that change to a new data format at different times.

use super::harness::{Cluster, Options};
use dtkv_checker::wait::eventually;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1;
use dtkv_node_base::disk_format::{FORMAT_SEPARATE_OWNER, FORMAT_VERSION};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_follows_the_format_of_an_entry_before_it_stores_it() {
    // Nodes compare their formats at the interval of roll calls, so only an entry can move n2 on.
    let mut cluster = Cluster::start(2, Options::no_elections().and_no_roll_calls()).await;
    let format = |cluster: &Cluster, id| cluster.store(id).identity().disk_format_version;
    cluster.bootstrap(1, &[1, 2]).await;
    assert_eq!((cluster.leader(1).await, format(&cluster, 1)), (1, FORMAT_VERSION));
    cluster.kill(2).await;
    cluster.set_format(2, FORMAT_SEPARATE_OWNER);
    cluster.revive(2).await;
    assert_eq!((cluster.leader(1).await, format(&cluster, 2)), (1, FORMAT_SEPARATE_OWNER));
    let mut empty = Vec::new();
    Op::new(Kind::Put, b"k", b"").allow_empty(true).pack(&mut empty);
    let refusal = cluster.store(2).check_format(&empty).unwrap_err();
    assert!(!refusal.outcome_unknown && refusal.message.contains("data format 8"), "{refusal}");
    cluster.put(1, 1, "k", "v").await.unwrap();
    assert_eq!(format(&cluster, 2), FORMAT_VERSION);
    cluster.store(2).check_format(&empty).unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_value_is_refused_for_good_while_a_node_of_unknown_release_is_lost() {
    let mut cluster = Cluster::start(2, Options::default()).await;
    cluster.bootstrap(1, &[1, 2]).await;
    cluster.leader(1).await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    cluster.set_format(2, FORMAT_SEPARATE_OWNER);
    cluster.revive(2).await;
    let mut empty = Vec::new();
    Op::new(Kind::Put, b"k", b"").allow_empty(true).pack(&mut empty);
    let reason = || cluster.store(2).check_format(&empty).unwrap_err().reason;
    eventually("clients stop retrying", || async { reason() == v1::failure::Reason::Precondition }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_group_of_a_new_cluster_begins_in_the_newest_format() {
    let cluster = Cluster::start(2, Options::no_roll_calls()).await;
    cluster.bootstrap(1, &[1, 2]).await;
    assert_eq!([1, 2].map(|id| cluster.store(id).identity().disk_format_version), [FORMAT_VERSION; 2]);
    cluster.stop().await;
}
