//! The rate limits of a keyspace, as its clients see them.

use crate::harness::{Running, exchange, failure, frame, pack, put};
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_client::admin::{NewKeyspace, RateLimitChange};
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::kv_client::KvClient;
use dtkv_contract::v1::{self, Code, Frame, Keyspace};
use dtkv_credentials::owner;
use dtkv_node_base::clock;
use futures::future::join_all;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

const NAME: &str = "limited";
const HOUR_MS: u64 = 3_600_000;
/// Operations a second, for tests that call [`saturate`].
const LOW_LIMIT: u64 = 5;

/// A node with a keyspace that has these limits; 0 for none.
async fn start(shards: u32, operations: u64, bytes: u64) -> (Running, Keyspace) {
    add_keyspace(Running::start().await, shards, operations, bytes).await
}

async fn add_keyspace(node: Running, shards: u32, operations: u64, bytes: u64) -> (Running, Keyspace) {
    let admin = node.client().await.admin();
    let new = NewKeyspace::new(NAME).partition_depth(1).shards(shards).replicas(1);
    let (keyspace, _) = admin.keyspace_create(&new).await.expect("a keyspace");
    set_limits(&node, &keyspace, operations, bytes).await;
    (node, keyspace)
}

async fn set_limits(node: &Running, keyspace: &Keyspace, operations: u64, bytes: u64) {
    let admin = node.client().await.admin();
    let change = RateLimitChange { operations_per_second: Some(operations), bytes_per_second: Some(bytes) };
    admin.set_rate_limits(NAME, change).await.expect("limits");
    // A fresh listing also updates the node's copy of the catalog.
    let fresh = v1::ListKeyspacesRequest { fresh: true };
    let listed = node.admin().await.list_keyspaces(fresh).await.expect("a list").into_inner();
    let limits = listed.rate_limits_of(keyspace.number);
    assert_eq!((limits.operations_per_second, limits.bytes_per_second), (operations, bytes));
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
    kv.clone().put(request(put, WAIT_TIMEOUT)).await.map(drop)
}

fn assert_limited(status: &tonic::Status, limit: &str) {
    let failure = failure(status);
    assert_eq!((failure.reason(), failure.outcome_unknown), (Reason::Overloaded, false), "{failure:?}");
    assert!((1..1_000).contains(&failure.retry_after_ms), "{failure:?}");
    assert!(failure.message.contains(NAME) && failure.message.contains(limit), "{failure:?}");
    assert!(failure.message.contains("[limit: rate]"), "{failure:?}");
}

/// Runs up the largest debt that [`LOW_LIMIT`] allows, which is more than any call waits for.
async fn saturate(kv: &KvClient<Channel>) {
    let keep_alive = async |_: u64| {
        let keep_alive = v1::KeepAliveRequest { group_id: 0, session: session(9) };
        kv.clone().keep_alive(request(keep_alive, WAIT_TIMEOUT)).await.expect("an answer");
    };
    join_all((0..30 * LOW_LIMIT).map(keep_alive)).await;
}

async fn next_event(watch: &mut Streaming<v1::WatchKeyspaceResponse>) {
    let receive = async {
        while watch.message().await.expect("no failure").expect("the watch continues").events.is_empty() {}
    };
    tokio::time::timeout(WAIT_TIMEOUT, receive).await.expect("an event");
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
    let kv = node.kv().await;
    let began = clock::now();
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
    let group_id = keyspace.group_id(0);
    let shard_stamp = keyspace.stamp(0);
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
        let key = "lock".into();
        let session = session(client);
        request(v1::TryLockRequest { key, hold_ms: HOUR_MS, session, ..Default::default() }, WAIT_TIMEOUT)
    };
    let register = |key: &'static str| {
        let key = key.into();
        let value = "up".into();
        let session = session(1);
        request(
            v1::PutRequest { key, value, ttl_ms: Some(TTL_MS), session, ..Default::default() },
            WAIT_TIMEOUT,
        )
    };
    assert_eq!(kv.try_lock(lock(1)).await.expect("a lock").into_inner().code(), Code::Success);
    kv.put(register("mine")).await.expect("a registration");
    for _ in 0..50 {
        let keep_alive = v1::KeepAliveRequest { group_id: 0, session: session(1) };
        assert_eq!(
            kv.keep_alive(request(keep_alive, WAIT_TIMEOUT)).await.expect("a renewal").into_inner().count,
            2
        );
    }

    let item = |key: u32| v1::KeyValue { key: key.to_string().into(), value: "v".into() };
    let batch = v1::BatchPutRequest { items: (0..20).map(item).collect(), ..Default::default() };
    let watch = v1::WatchKeyspaceRequest { keys: vec!["mine".into()], ..Default::default() };
    let refusals = [
        kv.try_lock(lock(2)).await.expect_err("a new place in the queue"),
        kv.put(register("new")).await.expect_err("a new registration"),
        kv.batch_put(request(batch, WAIT_TIMEOUT)).await.expect_err("a batch for all shards"),
        kv.watch_keyspace(request(watch, WAIT_TIMEOUT)).await.map(drop).expect_err("a new watch"),
    ];
    refusals.iter().for_each(|refusal| assert_limited(refusal, "1 operations a second"));
    assert_eq!(kv.try_lock(lock(1)).await.expect("a renewal").into_inner().code(), Code::LockBySelf);
    // An early put is refused, until a third of the TTL has passed.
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
    let began = clock::now();
    let written = Cell::new(0_u64);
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
            kv.keep_alive(request(keep_alive, WAIT_TIMEOUT)).await.expect("an answer").into_inner().count,
            0
        );
    }
    // The group may write an entry of its own meanwhile.
    assert!(node.metric(&last_index).await < before + 10.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_without_rights_use_no_tokens_and_do_not_wait() {
    let (node, keyspace) = start(1, LOW_LIMIT, 0).await;
    let mut config = node.config.clone();
    let directory = node.stop().await;
    let rules = tempfile::NamedTempFile::new().expect("a file");
    let rule = "who = ['anyone']\nkeyspaces = ['limited']\nprefix = 'k'\nverbs = ['read', 'write']";
    std::fs::write(rules.path(), format!("mode = 'enforce'\n[[allow]]\n{rule}\n")).expect("rules");
    config.access.file = Some(rules.path().to_owned());
    config.access.loopback_operates = false;
    let node = Running::again(directory, config).await;
    let list = || async { node.admin().await.list_keyspaces(v1::ListKeyspacesRequest { fresh: true }).await };
    eventually("the catalog", list).await;

    let kv = node.kv().await;
    let group_id = keyspace.group_id(0);
    let shard_stamp = keyspace.stamp(0);
    let puts = |id: u64, key: &[u8]| Frame {
        group_id,
        shard_stamp,
        ..frame(id, &[put(key, b"v"); LOW_LIMIT as usize])
    };
    let client_id = owner::bind("token:other", [1; 16]);
    let operations = LOW_LIMIT as u16;
    let mut as_other = Vec::new();
    Scope { client_id, sequence: 1, acknowledged_below: 0, operations, is_retry: false }.pack(&mut as_other);
    as_other.extend(pack(&[put(b"k", b"v"); LOW_LIMIT as usize]));
    let forbidden = [puts(100, b"secret"), Frame { ops: as_other.into(), ..puts(101, b"k") }];
    // The last of the allowed frames has to wait for seconds, so it is answered after the forbidden ones.
    let assert_forbidden = async |allowed: u64| {
        let frames = Vec::from_iter((1..=allowed).map(|id| puts(id, b"k")).chain(forbidden.clone()));
        let mut replies = kv.clone().pipe(futures::stream::iter(frames)).await.expect("a pipe").into_inner();
        let mut refused = 0;
        while refused < forbidden.len() {
            let reply = replies.message().await.expect("no error").expect("a reply");
            assert_ne!(reply.id, allowed, "a forbidden frame has waited");
            let reason = reply.failure.as_ref().map(v1::Failure::reason);
            assert_eq!(reason, (reply.id > allowed).then_some(Reason::Forbidden), "{reply:?}");
            refused += usize::from(reason.is_some());
        }
        let secret = v1::PutRequest { key: "secret".into(), value: "v".into(), ..Default::default() };
        let watch = v1::WatchKeyspaceRequest { keys: vec!["secret".into()], ..Default::default() };
        let refusals = [
            kv.clone().put(request(secret, WAIT_TIMEOUT)).await.expect_err("a put"),
            kv.clone().watch_keyspace(request(watch, WAIT_TIMEOUT)).await.map(drop).expect_err("a watch"),
        ];
        assert_eq!(refusals.map(|refusal| failure(&refusal).reason()), [Reason::Forbidden; 2]);
    };

    assert_forbidden(0).await;
    assert_eq!(node.metric("dtkv_keyspace_operations_per_second{keyspace=\"limited\"}").await, 0.0);
    put_bytes(&kv, 1).await.expect("a put");
    assert_forbidden(8).await;
    saturate(&kv).await;
    assert_limited(&put_bytes(&kv, 1).await.expect_err("a put"), "operations a second");
    assert_forbidden(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_charged_but_arrive_in_debt() {
    let (node, _) = start(1, 0, 10_000).await;
    let mut kv = node.kv().await;
    let mut watches = Vec::new();
    for _ in 0..50 {
        let watch = v1::WatchKeyspaceRequest { keys: vec!["k".into()], ..Default::default() };
        watches.push(kv.watch_keyspace(request(watch, WAIT_TIMEOUT)).await.expect("a watch").into_inner());
    }
    // The put fits the burst. Its events are worth 25 s of the limit.
    let key = "k".into();
    let value = vec![1; 5_000].into();
    let ttl_ms = Some(HOUR_MS);
    let register = v1::PutRequest { key, value, ttl_ms, session: session(1), ..Default::default() };
    kv.put(request(register, WAIT_TIMEOUT)).await.expect("a registration");
    join_all(watches.iter_mut().map(next_event)).await;
    assert_limited(&put_bytes(&kv, 1).await.expect_err("a put"), "10000 bytes a second");

    let release = v1::DropOwnerRequest { group_id: 0, session: session(1) };
    kv.drop_owner(request(release, WAIT_TIMEOUT)).await.expect("a release");
    join_all(watches.iter_mut().map(next_event)).await;
    // The events have not waited until the debt was paid.
    assert_limited(&put_bytes(&kv, 1).await.expect_err("a put"), "10000 bytes a second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_debt_a_transaction_and_a_waiter_renew() {
    let (node, _) = start(1, LOW_LIMIT, 0).await;
    let mut kv = node.kv().await;
    let lock = |client| {
        let key = "lock".into();
        let session = session(client);
        let lock = v1::TryLockRequest { group_id: 0, key, hold_ms: HOUR_MS, wait_ms: HOUR_MS, session };
        request(lock, WAIT_TIMEOUT)
    };
    assert_eq!(kv.try_lock(lock(1)).await.expect("a lock").into_inner().code(), Code::Success);
    assert_eq!(kv.try_lock(lock(2)).await.expect("a waiter").into_inner().code(), Code::LockByOther);
    let key = "mine".into();
    let value = "up".into();
    let ttl_ms = Some(HOUR_MS);
    let register = v1::PutRequest { key, value, ttl_ms, session: session(1), ..Default::default() };
    kv.put(request(register, WAIT_TIMEOUT)).await.expect("a registration");
    saturate(&kv).await;

    assert_eq!(kv.try_lock(lock(2)).await.expect("a renewal").into_inner().code(), Code::LockByOther);
    let renewal = v1::UpdateTtlRequest { key: "mine".into(), ttl_ms: HOUR_MS, ..Default::default() };
    let then_ops = vec![v1::TxnOp { op: Some(v1::txn_op::Op::UpdateTtl(renewal)) }];
    let txn = v1::TxnRequest { then_ops, session: session(1), ..Default::default() };
    assert_eq!(
        kv.txn(request(txn, WAIT_TIMEOUT)).await.expect("a renewal").into_inner().code(),
        Code::Success
    );
    assert_limited(&kv.try_lock(lock(3)).await.expect_err("a new waiter"), "operations a second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_over_http_has_a_time_to_retry() {
    let (node, _) = start(1, LOW_LIMIT, 0).await;
    saturate(&node.kv().await).await;
    let answer = exchange(node.config.listen.client, "GET", "/v1/keyspaces/limited/keys/k", "").await;
    assert!(answer.starts_with("HTTP/1.1 429 "), "{answer}");
    assert!(answer.to_lowercase().contains("\r\nretry-after: 1\r\n"), "{answer}");
    assert!(answer.contains("OVERLOADED") && answer.contains("operations a second"), "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_debt_only_a_holder_makes_the_parents_of_a_lock() {
    let (node, keyspace) = start(1, LOW_LIMIT, 0).await;
    let assert_status = async |method: &str, path: &str, status: u16| {
        let path = format!("/v1/keyspaces/limited/{path}");
        let answer = exchange(node.config.listen.client, method, &path, "").await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {answer}");
    };
    assert_status("POST", "locks/a.b?parents&owner=me&hold=1h", 200).await;
    saturate(&node.kv().await).await;
    assert_status("POST", "locks/a.b?parents&owner=me&hold=1h", 200).await;
    assert_status("POST", "locks/c.d?parents&owner=me&hold=1h", 429).await;
    set_limits(&node, &keyspace, 0, 0).await;
    assert_status("GET", "keys/c", 404).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_that_hang_up_leave_no_backlog() {
    let (node, _) = start(1, LOW_LIMIT, 0).await;
    let address = node.config.listen.client;
    let hang_up = async |_: u64| {
        let mut stream = TcpStream::connect(address).await.expect("a connection");
        let get = format!("GET /v1/keyspaces/limited/keys/k HTTP/1.1\r\nHost: {address}\r\n\r\n");
        stream.write_all(get.as_bytes()).await.expect("sent");
        stream.shutdown().await.expect("closed");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("an answer");
        answer
    };
    let answers = join_all((0..10 * LOW_LIMIT).map(hang_up)).await;
    assert!(answers.iter().any(|answer| answer.contains("waiting for a rate limit")), "{answers:?}");
    // Their backlog would be 9 s.
    let put = v1::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    node.kv().await.put(request(put, Duration::from_secs(8))).await.expect("a put");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_waits_in_the_streams_that_watches_leave_for_renewals() {
    let node = Running::start_with(|config| config.limits.streams_per_connection_max = 8).await;
    let (node, _) = add_keyspace(node, 1, 0, 1_000).await;
    let mut kv = node.kv().await;
    let mut watches = Vec::new();
    for _ in 0..6 {
        let watch = v1::WatchKeyspaceRequest { keys: vec!["other".into()], ..Default::default() };
        watches.push(kv.watch_keyspace(request(watch, WAIT_TIMEOUT)).await.expect("a watch"));
    }
    put_bytes(&kv, 9_000).await.expect("the first large put");
    // A wait of 9 s would fit its timeout.
    assert_limited(&put_bytes(&kv, 9_000).await.expect_err("the second one"), "1000 bytes a second");
    drop(watches);
}
