//! The assertions that release builds have too. Each test makes a call that openraft must never make.

use super::*;
use crate::group::metrics::ReplicaMetrics;
use crate::group::storage::replica::Replica;
use dtkv_node_machine::watch::WatchOptions;

async fn save_votes(votes: &[Vote]) {
    let dir = tempfile::tempdir().unwrap();
    let mut store = LogStore::open(engine(dir.path()), GROUP, budget(1 << 20)).unwrap();
    for vote in votes {
        store.save_vote(vote).await.unwrap();
    }
}

fn apply(indexes: &[u64]) {
    let dir = tempfile::tempdir().unwrap();
    let metrics = ReplicaMetrics::register(&prometheus::Registry::new()).unwrap();
    let watch = WatchOptions::default();
    let replica =
        Replica::open(engine(dir.path()), GROUP, 0, &watch, Arc::default(), Arc::default(), metrics);
    let replica = Arc::new(replica.unwrap());
    for index in indexes {
        replica.apply(&entry(1, *index, 0));
    }
}

#[tokio::test]
async fn a_replica_may_follow_another_node_than_the_one_it_voted_for() {
    save_votes(&[Vote::new(2, NodeId(1)), Vote::new_committed(2, NodeId(3))]).await;
}

#[tokio::test]
#[should_panic(expected = "a vote must not be taken back")]
async fn a_second_candidate_in_a_term_panics() {
    save_votes(&[Vote::new(2, NodeId(1)), Vote::new(2, NodeId(3))]).await;
}

#[tokio::test]
#[should_panic(expected = "a vote must not be taken back")]
async fn a_lower_term_panics() {
    save_votes(&[Vote::new(2, NodeId(1)), Vote::new_committed(1, NodeId(1))]).await;
}

#[tokio::test]
#[should_panic(expected = "committed entries must stay: truncation from 2")]
async fn truncating_a_committed_entry_panics() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = LogStore::open(engine(dir.path()), GROUP, budget(1 << 20)).unwrap();
    append(&mut store, (0..4).map(|index| entry(1, index, 10))).await;
    store.save_committed(Some(log_id(1, 2))).await.unwrap();
    store.truncate_after(Some(log_id(1, 2))).await.unwrap();
    store.truncate_after(Some(log_id(1, 1))).await.unwrap();
}

#[tokio::test]
#[should_panic(expected = "in order and once: 2 after 2")]
async fn applying_an_entry_twice_panics() {
    apply(&[1, 2, 2]);
}

#[tokio::test]
#[should_panic(expected = "in order and once: 4 after 2")]
async fn skipping_an_entry_panics() {
    apply(&[1, 2, 4]);
}
