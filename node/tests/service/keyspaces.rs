//! Calls that name a keyspace, against the same calls for a group.

use crate::harness::{GROUP, Running, failure, frame, put};
use bytes::Bytes;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::*;
use dtkv_contract::keyspace::cursor::Cursor;
use dtkv_contract::packed::scope::Scope;
use futures::TryStreamExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::iter::repeat;
use std::ops::Range;
use tonic::Request;
use tonic::transport::Channel;

const TOPS: [&str; 3] = ["a", "a-", "b"];

/// A keyspace, or the group.
struct Place {
    kv: KvClient<Channel>,
    keyspace: Option<Keyspace>,
}

macro_rules! call {
    ($place:expr, $method:ident, $message:ident { $($fields:tt)* }) => {{
        #[allow(clippy::needless_update)]
        let message = $message { group_id: if $place.keyspace.is_some() { 0 } else { GROUP }, $($fields)*, ..Default::default() };
        $place.kv.clone().$method($place.request(message)).await.map(tonic::Response::into_inner)
    }};
}

/// Describes the parts of a node that do not depend on its shard.
fn shown(node: &Node) -> String {
    format!("{:?}", (&node.key, node.value.as_ref().filter(|_| !node.lock), node.dir, node.temp, node.lock))
}

impl Place {
    async fn new(node: &Running, shards: u32) -> Place {
        let new = NewKeyspace::new(format!("of-{shards}")).partition_depth(2).shards(shards).replicas(1);
        let (keyspace, _) = node.client().await.admin().keyspace_create(&new).await.expect("a keyspace");
        Place { kv: node.kv().await, keyspace: Some(keyspace) }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(keyspace) = &self.keyspace {
            request.metadata_mut().insert("dtkv-keyspace", keyspace.name.parse().expect("a name"));
        }
        request
    }

    /// Makes one random write and some random reads, and describes their results.
    async fn step(&self, random: &mut StdRng) -> Result<Vec<String>, tonic::Status> {
        let mut key = || {
            let top = TOPS[random.random_range(0..3)];
            let below = ["", ".x", ".x.y", "-.x"][random.random_range(0..4)];
            Bytes::from(format!("{top}.p{}{below}", random.random_range(0..6)))
        };
        let keys = Vec::from_iter((0..8).map(|_| key()));
        let key = key();
        let client_id = Bytes::from(vec![random.random_range(1..3); 16]);
        let value = Bytes::from(vec![random.random()]);
        let session = Some(Session { client_id: client_id.clone(), ..Session::default() });
        let items = keys.iter().map(|key| KeyValue { key: key.clone(), value: value.clone() }).collect();
        let flag = random.random();
        let hour = 3_600_000;
        let limit = random.random_range(1..20);
        // The group imitates the implicit directories.
        let tops = TOPS.map(Bytes::from).into_iter().filter(|_| self.keyspace.is_none());
        for key in tops.clone() {
            call!(self, mkdir, MkdirRequest { key })?;
        }
        let codes = match random.random_range(0..11) {
            0 | 1 => call!(self, batch_put, BatchPutRequest { items, create_parents: flag })?.codes,
            2 | 3 => call!(self, batch_remove, BatchRemoveRequest { keys: keys.clone(), session })?.codes,
            4 | 5 => vec![
                call!(
                    self,
                    put,
                    PutRequest { key, value, session, create_parents: true, ttl_ms: Some(hour) }
                )?
                .code,
            ],
            6 => vec![call!(self, remove, RemoveRequest { key, session, recursive: true })?.code],
            7 => vec![call!(self, compare_and_set, CompareAndSetRequest { key, new: Some(value) })?.code],
            8 | 9 => vec![call!(self, try_lock, TryLockRequest { key, session, hold_ms: hour })?.code],
            _ if flag => vec![call!(self, keep_alive, KeepAliveRequest { session })?.count.cast_signed()],
            _ => vec![call!(self, drop_owner, DropOwnerRequest { session })?.count.cast_signed()],
        };
        for key in tops {
            call!(self, remove, RemoveRequest { key })?;
        }
        let mut seen = vec![format!("{codes:?}")];
        let dir = Bytes::from(["", "a", "a-", "a.p1"][random.random_range(0..4)]);
        seen.extend(call!(self, get, GetRequest { key: dir.clone() })?.node.as_ref().map(shown));
        let found = call!(
            self,
            batch_get,
            BatchGetRequest { keys: [keys, vec![dir.clone(), "a b".into()]].concat() }
        )?;
        seen.extend(
            found.items.iter().map(|item| format!("{} {:?}", item.code, item.node.as_ref().map(shown))),
        );
        for is_owned in [false, true] {
            let mut next = Some(Bytes::new());
            while let Some(continuation) = next {
                let page = if is_owned {
                    call!(
                        self,
                        list_owned,
                        ListOwnedRequest { client_id: client_id.clone(), limit: 2, continuation }
                    )?
                } else {
                    call!(self, list, ListRequest { key: dir.clone(), recursive: flag, limit, continuation })?
                };
                let is_empty_top =
                    self.keyspace.is_none() && !dir.contains(&b'.') && page.code() == Code::NotFound;
                let code = if is_empty_top { Code::Success } else { page.code() };
                seen.extend(
                    page.nodes.iter().map(shown).chain([format!("{code:?} {:?}", page.continuation)]),
                );
                next = Some(page.continuation).filter(|next| !next.is_empty());
            }
        }
        Ok(seen)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_calls_give_the_same_results_on_1_2_and_8_shards_as_in_a_group() {
    let node = Running::start().await;
    let group = Place { kv: node.kv().await, keyspace: None };
    let keyspaces = [Place::new(&node, 1).await, Place::new(&node, 2).await, Place::new(&node, 8).await];
    for seed in 0..u64::from(dtkv_checker::seeds::at_least(120)) {
        let expected = group.step(&mut StdRng::seed_from_u64(seed)).await.expect("answers");
        for place in &keyspaces {
            let found = place.step(&mut StdRng::seed_from_u64(seed)).await.expect("answers");
            assert_eq!(found, expected, "step {seed} in {:?}", place.keyspace);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_answers_of_many_shards_stay_within_the_limits() {
    let node = Running::start().await;
    let place = Place::new(&node, 8).await;
    let keys = Vec::from_iter((0..20).map(|n| Bytes::from(format!("a.{n}"))));
    for key in keys.clone() {
        call!(place, put, PutRequest { key, value: vec![1; 1_000_000].into() }).expect("a put");
    }
    let all = call!(place, batch_get, BatchGetRequest { keys: keys.clone() });
    assert_eq!(failure(&all.expect_err("too much")).reason(), Reason::InvalidArgument);
    let page = call!(place, batch_get_page, BatchGetRequest { keys }).expect("a page");
    assert_eq!((page.items.len(), page.remaining), (3, 17));
    assert_eq!(call!(place, list, ListRequest { key: "a".into() }).expect("a page").nodes.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_watch_keeps_no_large_response_for_each_shard_and_misses_nothing() {
    let node = Running::start().await;
    let place = Place::new(&node, 8).await;
    let keys = Vec::from_iter((10..50).map(|n| Bytes::from(format!("a.{n}"))));
    let cursor = call!(place, list, ListRequest { key: "a".into() }).expect("a page").watch_cursor;
    for key in keys.clone() {
        call!(place, put, PutRequest { key, value: vec![1; 600_000].into() }).expect("a put");
    }
    let request = WatchKeyspaceRequest { keys: vec!["a".into()], cursor, ..Default::default() };
    let mut watch =
        place.kv.clone().watch_keyspace(place.request(request)).await.expect("a watch").into_inner();
    // A shard whose response was dropped has no watch until the client reads again.
    assert!(node.metric("dtkv_watch_watches").await < 8.0);
    let mut seen = Vec::new();
    while seen.len() < keys.len() {
        let response = watch.message().await.expect("no error").expect("a response");
        assert_eq!(response.end, None);
        seen.extend(response.events.into_iter().map(|event| event.key));
    }
    seen.sort();
    assert_eq!(seen, keys);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_reports_the_progress_of_all_shards_right_after_their_first_events() {
    let node = Running::start_with(|config| config.watch.progress_interval_ms = 60_000).await;
    let place = Place::new(&node, 4).await;
    let present = async || call!(place, list, ListRequest { key: "a".into() }).expect("a page").watch_cursor;
    let cursor = present().await;
    // All shards move on, but only one has an event.
    let keys = (0..50).map(|n| format!("b.{n}")).chain(["a.1".to_owned()]);
    let items = Vec::from_iter(keys.map(|key| KeyValue { key: key.into(), value: "v".into() }));
    call!(place, batch_put, BatchPutRequest { items }).expect("a batch");
    let goal = Cursor::read(&present().await).expect("a cursor");

    let request = WatchKeyspaceRequest { keys: vec!["a".into()], cursor, ..Default::default() };
    let mut watch =
        place.kv.clone().watch_keyspace(place.request(request)).await.expect("a watch").into_inner();
    let mut responses = Vec::new();
    for _ in 0..3 {
        let response = tokio::time::timeout(WAIT_TIMEOUT, watch.message()).await.expect("in time");
        responses.push(response.expect("no error").expect("a response"));
    }
    assert_eq!(Vec::from_iter(responses.iter().map(|response| response.events.len())), [0, 1, 0]);
    let reached = Cursor::read(&responses[2].cursor).expect("a cursor");
    assert_eq!(reached.positions.len(), 4);
    for (at, wanted) in reached.positions.iter().zip(&goal.positions) {
        assert!(at.index >= wanted.index, "{at:?} is before {wanted:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_refuses_what_an_outdated_map_sends_to_it() {
    let node = Running::start().await;
    let map = Place::new(&node, 2).await.keyspace.expect("a keyspace");
    let send = async |assumed: Keyspace, key: &str| {
        let frame = Frame {
            group_id: map.group_id(0),
            shard_stamp: assumed.stamp(0),
            ..frame(1, &[put(key.as_bytes(), b"v")])
        };
        let mut replies =
            node.kv().await.pipe(futures::stream::iter([frame])).await.expect("a pipe").into_inner();
        let reply = replies.message().await.expect("no error").expect("a reply");
        reply.failure.map_or_else(|| Ok(reply.results[0]), |failure| Err(failure.reason()))
    };
    assert_eq!(
        send(Keyspace { name: "other".to_owned(), ..map.clone() }, "cart.bob").await,
        Err(Reason::WrongShard)
    );
    assert_eq!(send(Keyspace { shards: 4, ..map.clone() }, "cart.bob").await, Err(Reason::GroupNotReady));
    assert_eq!(send(Keyspace { shards: 1, ..map.clone() }, "cart.bob").await, Ok(Code::WrongShard as u8));
    assert_eq!(send(map.clone(), "cart.alice").await, Ok(Code::WrongShard as u8));
    assert_eq!(send(map.clone(), "cart.bob").await, Ok(Code::Success as u8));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_disk_does_not_say_that_a_keyspace_is_missing() {
    let node = Running::start_empty(|_| {}).await;
    let request = GetKeyspaceRequest { name: "carts".into(), fresh: false };
    let status = node.admin().await.get_keyspace(request).await.expect_err("it cannot know");
    assert_eq!(failure(&status).reason(), Reason::GroupNotReady);
}

fn numbered(client: u8, sequence: u64, acknowledged_below: u64) -> Option<Session> {
    Some(Session { client_id: vec![client; 16].into(), sequence, acknowledged_below, ..Session::default() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_item_of_a_numbered_batch_across_partitions_happens_once() -> Result<(), tonic::Status> {
    let node = Running::start().await;
    let place = Place::new(&node, 4).await;
    let items = Vec::from_iter((0..50).map(|n| KeyValue { key: format!("a.{n}").into(), value: "v".into() }));
    let batch = async |session| call!(place, batch_put, BatchPutRequest { items: items.clone(), session });
    let first = batch(numbered(1, 1, 0)).await?;
    assert_eq!(first.codes, [Code::Success as i32; 50]);
    assert_eq!(batch(numbered(1, 1, 0)).await?, first);
    let stored = call!(place, get, GetRequest { key: "a.7".into() })?.node.expect("a node");
    assert_eq!(stored.update_index, first.indexes[7]);

    // Only one shard refuses the sequence, so the client must not resend the batch under another one.
    call!(place, remove, RemoveRequest { key: "a.7".into(), session: numbered(1, 9, 9) })?;
    assert!(failure(&batch(numbered(1, 2, 0)).await.expect_err("a part")).outcome_unknown);
    batch(numbered(1, 10, 10)).await?;
    let refused = batch(numbered(1, 3, 0)).await?;
    assert_eq!((refused.code(), refused.lowest_sequence), (Code::SessionExpired, Some(10)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keep_alive_that_is_repeated_after_splits_counts_each_node_once() -> Result<(), tonic::Status> {
    let node = Running::start().await;
    let place = Place::new(&node, 1).await;
    for partition in 0..20 {
        let key = format!("a.{partition}").into();
        let session = numbered(1, 0, 0);
        call!(place, put, PutRequest { key, value: "v".into(), session, ttl_ms: Some(3_600_000) })?;
    }
    let renew =
        async |sequence| call!(place, keep_alive, KeepAliveRequest { session: numbered(1, sequence, 0) });
    assert_eq!(renew(1).await?.count, 20);
    node.client().await.admin().keyspace_set_shards("of-1", 4, |_| ()).await.expect("splits");
    assert_eq!([renew(1).await?.count, renew(2).await?.count], [20, 20]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_the_limit_of_a_keyspace_answers_are_evicted_and_no_client_is_refused() -> Result<(), tonic::Status>
{
    let node = Running::start().await;
    let place = Place::new(&node, 2).await;
    let admin = node.client().await.admin().with_shards();
    let key = Bytes::from("a.large");
    let value = Bytes::from(vec![1; 200_000]);
    call!(place, put, PutRequest { key: key.clone(), value })?;
    let get = TxnOp { op: Some(txn_op::Op::Get(GetRequest { key, ..Default::default() })) };
    let read = async |client| {
        call!(place, txn, TxnRequest { then_ops: vec![get.clone()], session: numbered(client, 1, 0) })
    };
    for client in 0..150 {
        read(client).await?;
    }
    admin.keyspace_set_quota("of-2", 1 << 20).await.expect("a quota");
    eventually("the oldest answers are evicted", || async {
        let session = numbered(200, 1, 0);
        call!(place, put, PutRequest { key: "a.b".into(), value: "v".into(), session })
            .expect("a new client");
        let groups = admin.groups().await.expect("the groups").groups;
        groups.iter().all(|group| group.replicas[0].answers_bytes <= 16 << 20)
    })
    .await;
    let codes = [read(0).await?.code(), read(149).await?.code(), read(201).await?.code()];
    assert_eq!(codes, [Code::SessionExpired, Code::Success, Code::Success]);
    Ok(())
}

/// Makes one write for each of these clients. Returns the first refusal.
async fn fill_with_clients(node: &Running, keyspace: &Keyspace, clients: Range<u128>) -> Option<Failure> {
    let (group_id, shard_stamp) = (keyspace.group_id(0), keyspace.stamp(0));
    let frames = clients.map(move |client| {
        let client_id = client.to_be_bytes();
        let scope = Scope { client_id, sequence: 1, acknowledged_below: 0, operations: 1, is_retry: false };
        let key = format!("a.{}", client % 1_000);
        let write = frame(client as u64, &[put(key.as_bytes(), b"v")]);
        Frame { group_id, shard_stamp, ops: [&scope.to_bytes()[..], &write.ops].concat().into(), ..write }
    });
    let replies = node.kv().await.pipe(futures::stream::iter(frames)).await.expect("a stream").into_inner();
    let replies: Vec<FrameReply> = replies.try_collect().await.expect("the replies");
    replies.into_iter().find_map(|reply| reply.failure)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_clients_are_refused_only_when_markers_fill_the_limit() -> Result<(), tonic::Status> {
    let node = Running::start().await;
    let place = Place::new(&node, 1).await;
    let admin = node.client().await.admin();
    admin.keyspace_set_quota("of-1", 16 << 20).await.expect("a quota");
    let write = async |key: &'static str, ttl_ms, session| {
        call!(
            place,
            put,
            PutRequest { key: key.into(), value: "v".into(), create_parents: true, ttl_ms, session }
        )
    };
    write("a.first", None, numbered(1, 1, 0)).await?;

    let mut clients = 0;
    let refusal = loop {
        let keyspace = place.keyspace.as_ref().expect("a keyspace");
        if let Some(refusal) = fill_with_clients(&node, keyspace, clients..clients + 2_000).await {
            break refusal;
        }
        clients += 2_000;
        assert!(clients < 400_000, "the markers must have a limit");
    };
    assert!(clients >= 298_000 && refusal.message.contains("deduplication cache"), "{clients}: {refusal:?}");
    let (_, status) = node.get_as_client("/v1/status").await;
    assert!(status.contains("deduplication_full"), "{status}");

    let is_refused = |status: tonic::Status| failure(&status).reason() == Reason::Overloaded;
    assert!(write("a.new", None, numbered(2, 1, 0)).await.is_err_and(is_refused));
    assert_eq!(write("a.new", None, None).await?.code(), Code::Success);
    assert_eq!(write("a.first", None, numbered(1, 1, 0)).await?.code(), Code::SessionExpired);
    assert_eq!(write("a.first", None, numbered(1, 2, 2)).await?.code(), Code::SuccessOverwrite);
    assert_eq!(write("a.temporary", Some(3_600_000), numbered(3, 1, 0)).await?.code(), Code::Success);
    call!(place, remove, RemoveRequest { key: "a.new".into(), session: numbered(4, 1, 0) })?;
    let overwrite = async |client, bytes| {
        let put = PutRequest { key: "a.large".into(), value: vec![1; bytes].into(), ..Default::default() };
        let then_ops = vec![TxnOp { op: Some(txn_op::Op::Put(put)) }];
        call!(place, txn, TxnRequest { then_ops, session: numbered(client, 1, 0) })
    };
    call!(place, put, PutRequest { key: "a.large".into(), value: vec![1; 1_000].into() })?;
    assert!(overwrite(5, 1_000).await.is_err_and(is_refused));
    assert_eq!(overwrite(6, 1).await?.code(), Code::Success);

    // A renewal passes, but does not let its client in.
    call!(
        place,
        update_ttl,
        UpdateTtlRequest { key: "a.temporary".into(), ttl_ms: 1_000, session: numbered(7, 1, 0) }
    )?;
    assert!(write("a.new", None, numbered(7, 2, 2)).await.is_err_and(is_refused));

    admin.keyspace_set_quota("of-1", 32 << 20).await.expect("a quota");
    eventually("the higher limit", || async { write("a.new", None, numbered(2, 1, 0)).await.is_ok() }).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watches_of_one_keyspace_leave_room_for_another_and_give_theirs_back() {
    let node = Running::start_with(|config| config.watch.watches_max = 40).await;
    let greedy = Place::new(&node, 2).await;
    let neighbour = Place::new(&node, 4).await;
    let watch = async |place: &Place| {
        let request = WatchKeyspaceRequest { keys: vec!["a".into()], ..Default::default() };
        place.kv.clone().watch_keyspace(place.request(request)).await
    };
    let mut open = Vec::new();
    for _ in 0..20 {
        open.extend(watch(&greedy).await);
    }
    assert_eq!(open.len(), 15);
    watch(&neighbour).await.expect("room");
    drop(open);
    eventually("room again", || async { watch(&greedy).await.is_ok() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_is_found_behind_a_name_that_first_leads_to_an_empty_node() {
    let empty = Running::start_empty(|_| {}).await;
    let member = Running::start().await;
    Place::new(&member, 1).await;
    let balancer = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let name = format!("localhost:{}", balancer.local_addr().expect("an address").port());
    let targets = [empty.config.client_address()].into_iter().chain(repeat(member.config.client_address()));
    tokio::spawn(async move {
        for target in targets {
            let (mut caller, _) = balancer.accept().await.expect("a caller");
            let mut node = tokio::net::TcpStream::connect(target).await.expect("a connection");
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut node).await });
        }
    });
    let builder = dtkv_client::Client::builder().without_credentials().request_timeout(WAIT_TIMEOUT);
    let client = builder.connect([name]).await.expect("a client");
    assert_eq!(client.keyspace("of-1").get("a.b").await.expect("an answer"), None);
}
