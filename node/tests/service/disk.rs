//! A disk with less free space than its reserve: writes that grow the data are refused, everything else
//! works.

use crate::harness::{GROUP, Running, failure};
use dtkv_checker::wait::eventually;
use dtkv_client::admin::NewKeyspace;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::config::ByteSize;
use dtkv_node_engine::DiskSize;
use std::sync::Arc;
use tonic::Status;

/// More than any disk has.
const TOO_MUCH: ByteSize = ByteSize(1 << 60);

fn put(key: &'static str) -> v1::PutRequest {
    v1::PutRequest { group_id: GROUP, key: key.into(), value: "v".into(), ..Default::default() }
}

fn remove(key: &'static str) -> v1::RemoveRequest {
    v1::RemoveRequest { group_id: GROUP, key: key.into(), ..Default::default() }
}

fn swap(key: &'static str, new: Option<&'static str>) -> v1::CompareAndSetRequest {
    let expect = Some("v".into());
    let new = new.map(Into::into);
    v1::CompareAndSetRequest { group_id: GROUP, key: key.into(), expect, new, ..Default::default() }
}

fn assert_refused(status: Status) {
    let failure = failure(&status);
    assert_eq!((failure.reason(), failure.outcome_unknown), (Reason::Overloaded, false), "{failure:?}");
    assert!(failure.retry_after_ms > 0, "{failure:?}");
    assert!(failure.message.contains("node.disk_reserve_bytes"), "{failure:?}");
    assert!(failure.message.contains("[limit: disk_full]"), "{failure:?}");
}

async fn restart_with_a_full_disk(node: Running) -> Running {
    let directory = node.stop().await;
    let node = Running::start_empty(|config| {
        config.node.data_dir = directory;
        config.node.disk_reserve_bytes = Some(TOO_MUCH);
    })
    .await;
    eventually("a ready node", || async { node.get("/readyz").await.0 == 200 }).await;
    node
}

/// A transaction that reads a key, and whose answer enters the deduplication cache.
fn read(key: &'static str) -> v1::TxnRequest {
    let get = v1::GetRequest { key: key.into(), ..Default::default() };
    let then_ops = vec![v1::TxnOp { op: Some(v1::txn_op::Op::Get(get)) }];
    let session = Some(v1::Session { client_id: vec![1; 16].into(), sequence: 1, ..Default::default() });
    v1::TxnRequest { group_id: GROUP, then_ops, session, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reserve_of_a_nearly_full_disk_takes_remembered_answers() {
    let node = Running::start().await;
    let mut kv = node.kv().await;
    kv.put(v1::PutRequest { value: vec![1; 200_000].into(), ..put("large") }).await.expect("there is space");
    let node = restart_with_a_full_disk(node).await;
    let answer = node.kv().await.txn(read("large")).await.expect("reads go on").into_inner();
    assert_eq!(answer.results.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exhausted_disk_refuses_a_transaction_that_only_reads_but_takes_removes_and_renewals() {
    let node = Running::start().await;
    let session =
        |sequence| Some(v1::Session { client_id: vec![1; 16].into(), sequence, ..Default::default() });
    let mut kv = node.kv().await;
    kv.put(put("a")).await.expect("there is space");
    let temporary = v1::PutRequest { ttl_ms: Some(600_000), session: session(1), ..put("temporary") };
    kv.put(temporary).await.expect("there is space");
    let config = node.config.clone();
    let exhausted = Arc::new(|_: &_| Ok(DiskSize { free: 1 << 20, total: 1 << 30 }));
    let node = Running::again_on_disk(node.stop().await, config, exhausted).await;
    eventually("a ready node", || async { node.get("/readyz").await.0 == 200 }).await;
    let mut kv = node.kv().await;

    let status = kv.txn(v1::TxnRequest { session: session(2), ..read("a") }).await.expect_err("it is stored");
    let refusal = failure(&status);
    assert_eq!((refusal.reason(), refusal.outcome_unknown), (Reason::Overloaded, false), "{refusal:?}");
    assert!(refusal.message.contains("what this transaction reads"), "{refusal:?}");
    kv.txn(v1::TxnRequest { session: None, ..read("a") }).await.expect("no answer is stored");

    let mut take = v1::TxnRequest { session: session(3), ..read("a") };
    let removal = v1::RemoveRequest { key: "a".into(), ..Default::default() };
    take.then_ops.push(v1::TxnOp { op: Some(v1::txn_op::Op::Remove(removal)) });
    kv.txn(take).await.expect("it frees space");
    let get = v1::GetRequest { group_id: GROUP, key: "a".into(), consistency: 0 };
    assert!(kv.get(get).await.expect("reads work").into_inner().node.is_none());
    let renewal = v1::KeepAliveRequest { group_id: GROUP, session: session(4) };
    assert_eq!(kv.keep_alive(renewal).await.expect("renewals work").into_inner().count, 1);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nearly_full_disk_takes_removes_and_reads_and_heals() {
    let node = Running::start().await;
    let mut kv = node.kv().await;
    for key in ["a", "b", "c", "d"] {
        kv.put(put(key)).await.expect("there is space");
    }
    assert_eq!(node.metric("dtkv_engine_disk_low").await, 0.0);
    let node = restart_with_a_full_disk(node).await;
    let mut kv = node.kv().await;
    assert_refused(kv.put(put("e")).await.expect_err("it grows"));
    assert_refused(kv.compare_and_set(swap("a", Some("longer"))).await.expect_err("it grows"));
    let mkdir = v1::MkdirRequest { group_id: GROUP, key: "dir".into(), ..Default::default() };
    assert_refused(kv.mkdir(mkdir).await.expect_err("it grows"));
    let items = vec![v1::KeyValue { key: "e".into(), value: "v".into() }];
    let batch = v1::BatchPutRequest { group_id: GROUP, items, ..Default::default() };
    assert_refused(kv.batch_put(batch).await.expect_err("it grows"));
    let group = v1::BootstrapRequest {
        group_id: GROUP + 1,
        cluster_id: node
            .admin()
            .await
            .identity(v1::IdentityRequest {})
            .await
            .expect("it answers")
            .into_inner()
            .cluster_id,
        members: vec![1],
        ..Default::default()
    };
    assert_refused(node.admin().await.bootstrap(group).await.expect_err("it grows"));
    // The probes of readiness have met the same limit, but are no refusals.
    assert_eq!(node.refusals("disk_full").await, 5.0);

    let get = v1::GetRequest { group_id: GROUP, key: "a".into(), consistency: 0 };
    assert!(kv.get(get).await.expect("reads work").into_inner().node.is_some());
    kv.remove(remove("a")).await.expect("removes work");
    kv.compare_and_set(swap("b", None)).await.expect("so do those by value");
    let keys = vec!["c".into()];
    let batch = v1::BatchRemoveRequest { group_id: GROUP, keys, ..Default::default() };
    kv.batch_remove(batch).await.expect("and batches of them");

    let (status, text) = node.get("/readyz").await;
    assert!(status == 200 && text.contains("warning: the disk of this node is nearly full"), "{text}");
    assert!(node.get("/").await.1.contains("nearly full"));
    assert_eq!(node.metric("dtkv_engine_disk_low").await, 1.0);
    let identity =
        node.admin().await.identity(v1::IdentityRequest {}).await.expect("it answers").into_inner();
    assert!(identity.disk_low && identity.disk_free_bytes > 0, "{identity:?}");
    assert_eq!(identity.disk_reserve_bytes, 1 << 60);
    assert_eq!(identity.headroom.and_then(|headroom| headroom.disk_bytes), Some(0));
    assert_eq!(node.metric("dtkv_node_disk_headroom_bytes").await, 0.0);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_can_be_destroyed_to_make_room() {
    let node = Running::start().await;
    let new = dtkv_client::admin::NewKeyspace::new("large").replicas(1);
    node.client().await.admin().keyspace_create(&new).await.expect("there is space");
    let mut config = node.config.clone();
    config.node.disk_reserve_bytes = Some(TOO_MUCH);
    let node = Running::again(node.stop().await, config).await;
    eventually("a ready node", || async { node.get("/readyz").await.0 == 200 }).await;
    assert_refused(node.kv().await.put(put("a")).await.expect_err("it grows"));
    assert!(node.client().await.admin().keyspace_destroy("large").await.expect("it needs no space"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_node_destroys_a_keyspace_but_takes_no_data_into_the_catalog() {
    let node = Running::start().await;
    let new = NewKeyspace::new("large");
    node.client().await.admin().keyspace_create(&new).await.expect("a keyspace");
    let directory = node.stop().await;
    let node = Running::start_empty(|config| {
        config.node.data_dir = directory;
        config.node.disk_reserve_bytes = Some(TOO_MUCH);
    })
    .await;
    eventually("a ready node", || async { node.get("/readyz").await.0 == 200 }).await;
    let data = v1::PutRequest { group_id: CATALOG_GROUP, value: vec![1; 100_000].into(), ..put("a") };
    assert_refused(node.kv().await.put(data).await.expect_err("it grows"));
    assert!(node.client().await.admin().keyspace_destroy("large").await.expect("it makes room"));
}
