//! Calls that meet in frames and entries: each has its own index for a key, and none costs more than a node can bear.

use crate::harness::{GROUP, Running, failure, frame, put};
use crate::pipe::exchange;
use dtkv_client::{Client, TxnOp};
use dtkv_contract::limits::VALUE_BYTES_MAX;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{BatchPutRequest, KeyValue};
use futures::future::try_join_all;

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_of_one_key_keep_their_order_and_have_different_indexes() {
    let node = Running::start().await;
    let replies = exchange(&node, (0..300).map(|id| frame(id, &[put(b"hot", b"v")])).collect()).await;
    assert!(replies.values().map(|reply| reply.index).is_sorted_by(|a, b| 0 < *a && a < b), "{replies:?}");

    let group = Client::connect([node.config.client_address()]).await.expect("a client").group(GROUP);
    let written = try_join_all((0..300).map(|_| group.put("hot", "v"))).await.expect("puts");
    let indexes: std::collections::BTreeSet<u64> = written.iter().map(|written| written.index).collect();
    assert_eq!(indexes.len(), 300);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_transactions_may_read_more_than_one_frame_can_return() {
    let node = Running::start().await;
    let group = Client::connect([node.config.client_address()]).await.expect("a client").group(GROUP);
    group.put("large", vec![1; VALUE_BYTES_MAX]).await.expect("a put");
    let reads = (0..40).map(|_| group.txn().then(TxnOp::get("large")).commit());
    assert!(try_join_all(reads).await.expect("transactions").iter().all(|outcome| outcome.succeeded));
    node.metric_becomes("dtkv_service_inflight_bytes", 0.0).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_too_many_parents_is_refused_before_the_log() {
    let node = Running::start().await;
    let before = node.metric("dtkv_group_last_index{group=\"1\"}").await;
    let item = |top: &str| KeyValue { key: (top.to_owned() + &".k".repeat(4000)).into(), value: "v".into() };
    let items = vec![item("a"), item("b")];
    let request = BatchPutRequest { group_id: GROUP, items, create_parents: true, ..Default::default() };
    let refused = failure(&node.kv().await.batch_put(request).await.expect_err("too costly"));
    assert_eq!((refused.reason(), refused.outcome_unknown), (Reason::InvalidArgument, false));
    assert!(refused.message.contains("the limit is 20971520"), "{refused:?}");
    assert_eq!(node.metric("dtkv_group_last_index{group=\"1\"}").await, before);
    node.stop().await;
}
