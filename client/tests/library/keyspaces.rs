//! Keyspaces: routing, quotas, and maps that change under the client.

use crate::once::{once, puts};
use dtkv_client::packed::{self, Kind, Op};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, Keyspace};
use dtkv_client::{Change, Client, Compare, ErrorKind, Group, ListOptions, LockToken, TxnOp};
use dtkv_fake_node::{Act, FakeNode, World, failure};
use futures::future::{join_all, try_join_all};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(30);

/// The keyspace `k` of depth 1, on two nodes.
struct Setup {
    world: Arc<World>,
    nodes: Vec<FakeNode>,
    client: Client,
    map: Keyspace,
    store: Group,
}

async fn start(shards: u32) -> Setup {
    start_in(World::simulate(2, 0), shards).await
}

async fn start_in((world, nodes): (Arc<World>, Vec<FakeNode>), shards: u32) -> Setup {
    let map = world.create_keyspace("k", 1, 1, shards);
    let client = Client::builder().request_timeout(LONG).connect([&nodes[0].address]).await.unwrap();
    Setup { store: client.keyspace("k"), world, nodes, client, map }
}

/// Keys of one of two shards.
fn keys_of<const N: usize>(shard: u32) -> [String; N] {
    let map = Keyspace { partition_depth: 1, shards: 2, ..Keyspace::default() };
    let mut keys = (0..).map(|n| format!("p{n}")).filter(|key| map.shard_of(key.as_bytes()) == Some(shard));
    std::array::from_fn(|_| keys.next().unwrap())
}

async fn is_on_its_shard(client: &Client, map: &Keyspace, key: &str) -> bool {
    let group = client.group(map.group_id(map.shard_of(key.as_bytes()).unwrap()));
    group.get(key).await.unwrap().is_some()
}

#[tokio::test(start_paused = true)]
async fn calls_go_to_the_leader_of_their_shard_after_one_lookup() {
    let Setup { world, nodes, client, map, store } = start(2).await;
    world.lead(map.group_id(1), 2);
    let [a] = keys_of(0);
    let [b] = keys_of(1);
    tokio::try_join!(store.put(&a, "1"), store.put(&b, "2")).unwrap();
    assert_eq!(client.keyspace("k").get(&b).await.unwrap().unwrap().value.unwrap(), "2");
    let seen: Vec<_> = nodes[1].seen().iter().map(|seen| (seen.group, seen.stamp)).collect();
    assert_eq!(seen, [(map.group_id(1), map.stamp(1)); 2]);
    assert_eq!(world.lookups.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_missing_keyspace_fails_at_once_until_it_is_created() {
    let Setup { world, nodes: _nodes, client, .. } = start(1).await;
    assert_eq!(client.keyspace("No").get("a").await.unwrap_err().kind(), ErrorKind::InvalidRequest);
    let later = client.keyspace("later");
    assert_eq!(later.put("a", "1").await.unwrap_err().reason(), Reason::KeyspaceNotFound);
    assert_eq!(later.watch("a").next().await.unwrap_err().reason(), Reason::KeyspaceNotFound);
    assert_eq!(world.lookups.load(Ordering::SeqCst), 2);
    world.create_keyspace("later", 2, 0, 1);
    later.put("a", "1").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lookup_keeps_the_deadline_and_leaves_a_hanging_node() {
    let Setup { world, nodes, map, store, .. } = start(1).await;
    nodes[0].hang();
    world.lead(map.group_id(0), 2);
    let error = store.clone().with_timeout(Duration::from_millis(50)).put("a", "1").await.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::DidNotHappen, Reason::Timeout));
    assert!(store.put("a", "2").await.unwrap().created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn submitted_writes_keep_their_order_during_the_lookup_and_across_shards() {
    let Setup { nodes: _nodes, store, .. } = start_in(World::start(2, 0), 2).await;
    let [a] = keys_of(0);
    let [b] = keys_of(1);
    let (results, mut arrived) = tokio::sync::mpsc::unbounded_channel();
    for round in 0..300 {
        let value = round.to_string().into_bytes();
        let mut items = Vec::new();
        [&a, &b].iter().for_each(|key| Op::new(Kind::Put, key.as_bytes(), &value).pack(&mut items));
        let swap = Op {
            expect: Some(&value),
            has_new_value: true,
            ..Op::new(Kind::CompareAndSet, b.as_bytes(), b"x")
        };
        for op in [Op::new(Kind::Batch, b"", &items), swap] {
            let results = results.clone();
            store.submit(&op, move |result| results.send(result).unwrap());
        }
        if round % 20 == 19 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    for _ in 0..600 {
        assert_eq!(arrived.recv().await.unwrap().unwrap().code(), Code::Success);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_over_many_shards_take_and_return_the_room_of_one() {
    let Setup { world, nodes, map, .. } = start(4).await;
    let client = Client::builder().in_flight_ops_max(1).connect([&nodes[0].address]).await.unwrap();
    let store = client.keyspace("k");
    try_join_all((0..5).map(|_| store.keep_alive())).await.unwrap();
    world.create_keyspace("k", map.number + 1, 1, 1);
    store.put("a", "1").await.unwrap();
    let (results, arrived) = std::sync::mpsc::channel();
    for results in [results.clone(), results] {
        store.submit(&Op::new(Kind::Get, b"a", b""), move |result| drop(results.send(result)));
    }
    let refused: Vec<_> = arrived.try_iter().map(|result| result.unwrap_err().reason()).collect();
    assert_eq!(refused, [Reason::Overloaded]);
}

#[tokio::test(start_paused = true)]
async fn batches_keep_their_order_and_admit_a_partial_outcome() {
    let Setup { nodes, map, store, .. } = start(2).await;
    let [a, c] = keys_of(0);
    let [b, d] = keys_of(1);
    let written = store.batch_put([(&b, "1"), (&a, "2"), (&b, "3"), (&c, "4")]).await.unwrap();
    assert_eq!(written.codes, [Code::Success, Code::Success, Code::SuccessOverwrite, Code::Success]);
    let read = store.batch_get([&d, &c, &b, &a]).await.unwrap();
    let values: Vec<_> = read.nodes.into_iter().map(|node| node?.value).collect();
    assert_eq!(values, [None, Some("4".into()), Some("3".into()), Some("2".into())]);
    assert_eq!((written.index, read.index), (0, 0));

    let full = || failure(Reason::QuotaExceeded);
    nodes[0]
        .script(move |frame| if frame.group_id == map.group_id(1) { Act::Fail(full()) } else { Act::Serve });
    let error = store.batch_put([(&a, "5"), (&b, "5")]).await.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::OutcomeUnknown, Reason::QuotaExceeded));
    assert!(error.message().starts_with("1 of the 2 items"), "{error}");
    assert!(matches!(error.item_results(), [Ok(Code::SuccessOverwrite), Err(shard)] if shard.is_definite()));
    assert!(dtkv_client::BatchWritten::from_error(error).is_err());
    nodes[0].fail_writes(full());
    assert!(store.batch_put([(&a, "6"), (&b, "6")]).await.unwrap_err().is_definite());
}

#[tokio::test(start_paused = true)]
async fn the_rules_of_partitions_hold_with_one_shard_and_follow_a_new_depth() {
    let Setup { world, nodes, store, .. } = start(1).await;
    world.create_keyspace("k", 1, 2, 1);
    let guarded = store.guarded(&LockToken::new("a.x.lock", 1));
    let txn = store.txn().when(Compare::absent("a.x")).or_else(TxnOp::put("a.y", "1"));
    for (error, code) in [
        (txn.commit().await.err(), Code::CrossPartition),
        (guarded.put("a.y", "1").await.err(), Code::CrossPartition),
        (guarded.batch_remove(["a.x.k", "a.y"]).await.err(), Code::CrossPartition),
        (guarded.batch_put([("a.y", vec![1; 1 << 20])]).await.err(), Code::CrossPartition),
        (store.put("a", "1").await.err(), Code::AbovePartition),
        (store.make_temp_dir("a", LONG).await.err(), Code::AbovePartition),
        (store.lock("a").unwrap().try_lock(LONG, LONG).await.err(), Code::AbovePartition),
        (store.in_partition("a").drop_owner().await.err(), Code::AbovePartition),
        (store.watch("a").next().await.err(), Code::AbovePartition),
    ] {
        let error = error.unwrap();
        assert!(
            error.code() == Some(code) && error.message().contains("keyspace k, the first 2 segments"),
            "{error}"
        );
    }
    assert!(nodes[0].seen().is_empty());
    world.create_keyspace("k", 2, 0, 1);
    store.put("a", "1").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn after_a_split_the_writes_of_a_frame_reach_their_shards_once() {
    let Setup { world, nodes: _nodes, client, map, store } = start(1).await;
    // The new shard remembers the answer to number 1.
    store.put("first", "1").await.unwrap();
    let map = world.split(&map);
    let [a, c] = keys_of(0);
    let [b, d] = keys_of(1);
    tokio::try_join!(store.put(&b, "1"), store.batch_put([(&c, "1"), (&d, "1")]), store.put(&a, "1"))
        .unwrap();
    for key in [a, b, c, d] {
        assert!(puts(&world, &key) == 1 && is_on_its_shard(&client, &map, &key).await, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_frame_is_sent_unchanged_to_the_shard_that_has_split() {
    for was_applied in [true, false] {
        let Setup { world, nodes, client, map, store } = start(1).await;
        let [key] = keys_of(1);
        let splitting = world.clone();
        let old = map.clone();
        let calls = parking_lot::Mutex::new(0..);
        nodes[0].script(move |_| match calls.lock().next().unwrap() {
            0 if was_applied => Act::ServeAndBreak,
            0 => Act::Break,
            // The client learns of the split while the frame waits.
            call @ 1..=3 => {
                if call == 1 {
                    splitting.split(&old);
                }
                Act::Fail(failure(Reason::GroupNotReady))
            }
            _ => Act::Serve,
        });
        assert!(store.put(&key, "1").await.unwrap().created);
        let sent: Vec<_> =
            nodes[0].seen().iter().map(|it| (it.group, it.stamp, it.scope.unwrap().sequence)).collect();
        assert_eq!(sent[..5], [(map.group_id(0), map.stamp(0), 1); 5]);
        assert_eq!((sent.len(), puts(&world, &key)), (if was_applied { 5 } else { 6 }, 1));
        assert!(is_on_its_shard(&client, &Keyspace { shards: 2, ..map }, &key).await);
    }
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_call_follows_a_split() {
    let Setup { world, nodes, client, mut map, store } = start(1).await;
    let [a] = keys_of(0);
    let [b, dir] = keys_of(1);
    store.mkdir(&dir).await.unwrap();
    let unaware = async || {
        let store = Client::connect([&nodes[0].address]).await.unwrap().keyspace("k");
        store.keyspace().await.map(|_| store).unwrap()
    };
    let others = join_all((0..5).map(|_| unaware())).await;
    let mut events = others[0].watch_events(&b).start();
    events.begun().await.unwrap();
    store.put(&b, "before").await.unwrap();
    events.next().await.unwrap();
    map = world.split(&map);

    let large = vec![1; 1 << 20];
    let written = others[1].batch_put([(&b, &large), (&a, &large), (&format!("{dir}.k"), &large)]).await;
    assert_eq!(written.unwrap().codes, [Code::SuccessOverwrite, Code::Success, Code::Success]);
    assert!(others[2].get(&b).await.unwrap().unwrap().value.unwrap() == large);
    assert!(
        others[3]
            .batch_get([&a, &b])
            .await
            .unwrap()
            .nodes
            .into_iter()
            .all(|it| it.unwrap().value.unwrap() == large)
    );
    assert_eq!(others[4].list(&dir, ListOptions::default()).await.unwrap().nodes.len(), 1);
    assert!(
        matches!(events.next().await.unwrap(), Change::Event(event) if event.value == Some(large.into()))
    );

    for (id, key) in map.group_ids().zip(["t0", "t1"]) {
        client.group(id).put_temp(key, "1", LONG).await.unwrap();
    }
    assert_eq!(store.keep_alive().await.unwrap().count, 2);
}

#[tokio::test(start_paused = true)]
async fn calls_follow_a_name_to_other_groups_even_while_a_node_is_down() {
    let Setup { world, mut nodes, client, store, .. } = start(2).await;
    store.put("a", "1").await.unwrap();
    let follows = async |map: Keyspace, key: &str| {
        store.put(key, "1").await.unwrap();
        assert!(puts(&world, key) == 1 && is_on_its_shard(&client, &map, key).await, "{key}");
    };
    follows(world.create_keyspace("k", 2, 1, 2), "created-again").await;
    world.create_keyspace("other", 2, 1, 2);
    follows(world.create_keyspace("k", 3, 1, 2), "restored-under-another-number").await;
    follows(world.create_keyspace("k", 3, 1, 1), &keys_of::<1>(0)[0]).await;
    nodes[1].kill();
    follows(world.create_keyspace("k", 4, 1, 1), "while-a-node-is-down").await;
    client.group(world.create_keyspace("k", 5, 1, 1).group_id(0)).mkdir("dir").await.unwrap();
    store.list("dir", ListOptions::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_generation_causes_a_lookup() {
    let Setup { world, nodes: _nodes, store, .. } = start(1).await;
    for _ in 0..2 {
        world.sessions.lock().recreate_groups();
        store.put("a", "1").await.unwrap();
    }
    crate::until("a second lookup", || world.lookups.load(Ordering::SeqCst) == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_whole_frame_leaves_an_earlier_attempt_unknown() {
    for reason in [Reason::WrongShard, Reason::GroupDestroyed, Reason::QuotaExceeded] {
        let Setup { nodes, store, .. } = start(1).await;
        let is_first = AtomicBool::new(true);
        nodes[0].script(move |_| {
            if is_first.swap(false, Ordering::SeqCst) {
                Act::ServeAndBreak
            } else {
                Act::Fail(failure(reason))
            }
        });
        let (put, removed) = tokio::join!(store.put("a", "1"), store.remove("b"));
        assert!(!put.unwrap_err().is_definite() && !removed.unwrap_err().is_definite());
        assert_eq!(nodes[0].seen().len(), 2, "{reason:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_disagrees_with_the_catalog_is_asked_again_until_the_deadline() {
    let Setup { nodes, store, .. } = start(1).await;
    once(&nodes[0], || Act::Fail(failure(Reason::WrongShard)));
    store.put("a", "1").await.unwrap();
    nodes[0].fail_writes(failure(Reason::WrongShard));
    assert!(store.with_timeout(Duration::from_millis(300)).put("a", "2").await.is_err());
    assert!(nodes[0].seen().len() < 15, "with pauses");
}

#[tokio::test(start_paused = true)]
async fn over_the_quota_growth_fails_at_once_and_the_rest_of_its_frame_continues() {
    let Setup { world, nodes, store, .. } = start(1).await;
    tokio::try_join!(store.put("old", "1"), store.put_temp("temp", "1", LONG)).unwrap();
    nodes[0].script(|frame| {
        if packed::ops(&frame.ops).flatten().any(|op| op.kind == Kind::Put) {
            Act::Fail(failure(Reason::QuotaExceeded))
        } else {
            Act::Serve
        }
    });
    let (removed, put, renewed) =
        tokio::join!(store.remove("old"), store.put("new", "1"), store.update_ttl("temp", LONG));
    let error = put.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::DidNotHappen, Reason::QuotaExceeded));
    assert!(removed.unwrap().existed && renewed.is_ok());
    assert_eq!(nodes[0].seen().iter().map(|seen| seen.count).collect::<Vec<_>>(), [2, 3, 2]);
    store.remove("old").await.unwrap();
    assert_eq!(world.sessions.lock().answers(), 1, "the refused number is released");
}
