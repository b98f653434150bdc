//! The rate limits of a keyspace, as its clients see them.

use crate::harness::{Running, failure, frame, put};
use dtkv_checker::wait::PATIENCE;
use dtkv_client::admin::{NewKeyspace, RateLimitChange};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::kv_client::KvClient;
use dtkv_contract::v1::{self, Code, Frame, Keyspace};
use dtkv_node_base::clock;
use futures::future::join_all;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Request;
use tonic::transport::Channel;

const NAME: &str = "limited";
const HOUR_MS: u64 = 3_600_000;

/// A node with a keyspace that has these limits; 0 for none.
async fn start(shards: u32, operations: u64, bytes: u64) -> (Running, Keyspace) {
    let node = Running::start().await;
    let admin = node.client().await.admin();
    let new = NewKeyspace::new(NAME).partition_depth(1).shards(shards).replicas(1);
    let (keyspace, _) = admin.keyspace_create(&new).await.expect("a keyspace");
    let change = RateLimitChange { operations_per_second: Some(operations), bytes_per_second: Some(bytes) };
    admin.set_rate_limits(NAME, change).await.expect("limits");
    // A fresh listing also updates the node's copy of the catalog.
    let fresh = v1::ListKeyspacesRequest { fresh: true };
    let listed = node.admin().await.list_keyspaces(fresh).await.expect("a list").into_inner();
    let limits = listed.rate_limits_of(keyspace.number);
    assert_eq!((limits.operations_per_second, limits.bytes_per_second), (operations, bytes));
    (node, keyspace)
}

fn request<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("dtkv-keyspace", NAME.parse().expect("a name"));
    request.set_timeout(timeout);
    request
}

fn session(client: u8) -> Option<v1::Session> {
    Some(v1::Session { client_id: vec![client; 16].into(), ..Default::default() })
}

async fn put_bytes(kv: &KvClient<Channel>, bytes: usize) -> Result<(), tonic::Status> {
    let put = v1::PutRequest { key: "k".into(), value: vec![1; bytes].into(), ..Default::default() };
    kv.clone().put(request(put, PATIENCE)).await.map(drop)
}

fn assert_limited(status: &tonic::Status, limit: &str) {
    let failure = failure(status);
    assert_eq!((failure.reason(), failure.outcome_unknown), (Reason::Overloaded, false), "{failure:?}");
    assert!((1..1_000).contains(&failure.retry_after_ms), "{failure:?}");
    assert!(failure.message.contains(NAME) && failure.message.contains(limit), "{failure:?}");
    assert!(failure.message.contains("[limit: rate]"), "{failure:?}");
}

async fn is_at_limit(node: &Running) -> bool {
    node.metric("dtkv_keyspace_is_paced{keyspace=\"limited\"}").await > 0.0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_limit_a_flood_is_only_measured() {
    let (node, _) = start(1, 0, 0).await;
    let kv = node.kv().await;
    for result in join_all((0..500).map(|_| put_bytes(&kv, 1_000))).await {
        result.expect("a put");
    }
    assert!(node.metric("dtkv_keyspace_bytes_per_second{keyspace=\"limited\"}").await > 0.0);
    assert!(!is_at_limit(&node).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_that_fits_the_timeout_runs_at_the_limit_without_errors() {
    let (node, _) = start(1, 50, 0).await;
    let (kv, began) = (node.kv().await, clock::now());
    for result in join_all((0..150).map(|_| put_bytes(&kv, 1))).await {
        result.expect("a put");
    }
    // The burst covers 50 of them.
    assert!(began.elapsed() >= Duration::from_secs(2), "{:?}", began.elapsed());
    assert_eq!(node.metric("dtkv_keyspace_limit_operations_per_second{keyspace=\"limited\"}").await, 50.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_that_wait_keep_their_order() {
    let (node, keyspace) = start(1, 100, 0).await;
    let (group_id, shard_stamp) = (keyspace.group_id(0), keyspace.stamp(0));
    // The tenth one is above the burst.
    let of_id = |id| {
        let puts = vec![put(b"k", b"v"); if id == 10 { 150 } else { 10 }];
        Frame { group_id, shard_stamp, ..frame(id, &puts) }
    };
    let frames = futures::stream::iter(Vec::from_iter((1..=30).map(of_id)));
    let began = clock::now();
    let mut replies = node.kv().await.pipe(frames).await.expect("a pipe").into_inner();
    let mut indexes = BTreeMap::new();
    while let Some(reply) = replies.message().await.expect("no error") {
        assert_eq!(reply.failure, None);
        indexes.insert(reply.id, reply.index);
    }
    assert!(indexes.len() == 30 && indexes.values().is_sorted(), "{indexes:?}");
    assert!(began.elapsed() >= Duration::from_millis(1_900), "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_above_the_burst_gets_through_and_fails_no_small_call() {
    let (node, _) = start(1, 0, 1_000).await;
    let kv = node.kv().await;
    put_bytes(&kv, 100_000).await.expect("the first large put");
    let refusal = put_bytes(&kv, 100_000).await.expect_err("the second one");
    assert_limited(&refusal, "1000 bytes a second");
    assert_eq!(node.refusals("rate").await, 1.0);
    put_bytes(&kv, 10).await.expect("a small put");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_debt_renewals_pass_and_everything_new_is_refused_as_a_whole() {
    const TTL_MS: u64 = 8_000;
    let (node, _) = start(4, 1, 0).await;
    let mut kv = node.kv().await;
    let lock = |client| {
        let (key, session) = ("lock".into(), session(client));
        request(v1::TryLockRequest { key, hold_ms: HOUR_MS, session, ..Default::default() }, PATIENCE)
    };
    let register = |key: &'static str| {
        let (key, value, session) = (key.into(), "up".into(), session(1));
        request(v1::PutRequest { key, value, ttl_ms: Some(TTL_MS), session, ..Default::default() }, PATIENCE)
    };
    assert_eq!(kv.try_lock(lock(1)).await.expect("a lock").into_inner().code(), Code::Success);
    kv.put(register("mine")).await.expect("a registration");
    for _ in 0..50 {
        let keep_alive = v1::KeepAliveRequest { group_id: 0, session: session(1) };
        assert_eq!(
            kv.keep_alive(request(keep_alive, PATIENCE)).await.expect("a renewal").into_inner().count,
            2
        );
    }

    let item = |key: u32| v1::KeyValue { key: key.to_string().into(), value: "v".into() };
    let batch = v1::BatchPutRequest { items: (0..20).map(item).collect(), ..Default::default() };
    let watch = v1::WatchKeyspaceRequest { keys: vec!["mine".into()], ..Default::default() };
    let refusals = [
        kv.try_lock(lock(2)).await.expect_err("a new place in the queue"),
        kv.put(register("new")).await.expect_err("a new registration"),
        kv.batch_put(request(batch, PATIENCE)).await.expect_err("a batch for all shards"),
        kv.watch_keyspace(request(watch, PATIENCE)).await.map(drop).expect_err("a new watch"),
    ];
    refusals.iter().for_each(|refusal| assert_limited(refusal, "1 operations a second"));
    assert_eq!(kv.try_lock(lock(1)).await.expect("a renewal").into_inner().code(), Code::LockBySelf);
    // An early put is refused, until half of the TTL has passed.
    let began = clock::now();
    while let Err(refusal) = kv.put(register("mine")).await {
        assert_limited(&refusal, "1 operations a second");
        assert!(began.elapsed() < Duration::from_millis(TTL_MS), "the registration has expired");
        tokio::time::sleep(Duration::from_millis(failure(&refusal).retry_after_ms.into())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_saturates_its_limit_keeps_its_lock_and_gets_no_more() {
    const LIMIT: u64 = 200;
    const HOLD: Duration = Duration::from_secs(6);
    const TIMEOUT: Duration = Duration::from_secs(2);
    let (node, _) = start(1, LIMIT, 0).await;
    let store = node.client().await.keyspace(NAME).with_timeout(TIMEOUT);
    let lock = store.lock("lock").expect("a valid key");
    let (began, written) = (clock::now(), Cell::new(0_u64));
    lock.try_lock(HOLD, Duration::ZERO).await.expect("an answer").expect("the lock");
    let write = async |caller: u32| {
        while began.elapsed() < HOLD + TIMEOUT {
            let result = store.put(format!("k{caller}"), "v").await;
            written.set(written.get() + u64::from(result.is_ok()));
        }
    };
    let renew = async {
        let mut renewals = tokio::time::interval(HOLD / 6);
        while began.elapsed() < HOLD + TIMEOUT {
            renewals.tick().await;
            // The library pauses after a refusal of other writes, so a single renewal may run out of time.
            let _ = lock.update_lease(HOLD).await;
            assert!(lock.token().is_some(), "lost after {:?}", began.elapsed());
        }
    };
    tokio::join!(join_all((0..1_000).map(write)), renew);
    // The burst, the writes that a renewal has taken along, and a frame that it has shared.
    let allowed = LIMIT as f64 * (began.elapsed() + TIMEOUT + Duration::from_secs(2)).as_secs_f64();
    assert!(written.get() > LIMIT && written.get() as f64 <= allowed, "{} of {allowed}", written.get());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keep_alive_that_renews_nothing_writes_no_entry() {
    let (node, keyspace) = start(1, 0, 0).await;
    let mut kv = node.kv().await;
    put_bytes(&kv, 1).await.expect("a put");
    let last_index = format!("dtkv_group_last_index{{group=\"{}\"}}", keyspace.group_id(0));
    let before = node.metric(&last_index).await;
    for client in 0..20 {
        let keep_alive = v1::KeepAliveRequest { group_id: 0, session: session(client) };
        assert_eq!(
            kv.keep_alive(request(keep_alive, PATIENCE)).await.expect("an answer").into_inner().count,
            0
        );
    }
    // The group may write an entry of its own meanwhile.
    assert!(node.metric(&last_index).await < before + 10.0);
}
