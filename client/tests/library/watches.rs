//! Watches when nodes stall, lag, stop or lose streams.

use crate::until;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, Consistency};
use dtkv_client::{Change, Client, Error, EventWatch, StateWatch, StateWatchOptions};
use dtkv_fake_node::{Act, FakeNode, WatchScript, World, failure};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const WAIT_MAX: Duration = Duration::from_secs(20);

async fn three_nodes() -> (Arc<World>, Vec<FakeNode>, Client) {
    let (world, nodes) = World::simulate(3, 1);
    let client = Client::connect(nodes.iter().map(|node| node.address.as_str())).await.unwrap();
    (world, nodes, client)
}

async fn in_time<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_MAX, what).await.expect("in time")
}

/// The values of the next `count` events.
async fn values(watch: &mut EventWatch, count: usize) -> Vec<String> {
    let mut taken = Vec::new();
    while taken.len() < count {
        match in_time(watch.next()).await.unwrap() {
            Change::Event(event) => taken.push(String::from_utf8(event.value.unwrap().to_vec()).unwrap()),
            Change::Resynced(resync) => panic!("nothing was lost: {resync:?}"),
        }
    }
    taken
}

async fn value(watch: &mut StateWatch) -> Result<String, Error> {
    let state = in_time(watch.next()).await?;
    Ok(String::from_utf8(state.value().unwrap().to_vec()).unwrap())
}

/// The node with the watches: the only one that has received any.
fn home(nodes: &[FakeNode]) -> usize {
    let asked: Vec<usize> = (0..nodes.len()).filter(|at| !nodes[*at].watches_seen().is_empty()).collect();
    assert_eq!(asked.len(), 1, "all watches go to one replica");
    asked[0]
}

#[tokio::test(start_paused = true)]
async fn identical_watches_share_a_registration_at_a_follower() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut watches: Vec<StateWatch> = (0..50).map(|_| group.watch("k")).collect();
    let mut events: Vec<EventWatch> = Vec::new();
    for _ in 0..5 {
        let mut watch = group.watch_events("k").start();
        in_time(watch.begun()).await.unwrap();
        events.push(watch);
    }
    group.put("k", "v").await.unwrap();
    for watch in &mut watches {
        assert_eq!(value(watch).await.unwrap(), "v");
    }
    for watch in &mut events {
        assert_eq!(values(watch, 1).await, ["v"]);
    }
    let home = home(&nodes);
    assert_ne!(home, 0, "a follower is preferred");
    assert_eq!(nodes[home].watches_seen().len(), 2);
    let mut late = group.watch("k");
    assert_eq!(value(&mut late).await.unwrap(), "v", "a known state is returned at once");
    assert_eq!(nodes[home].watches_seen().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn broken_streams_lose_and_repeat_no_event() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut watch = group.watch_events("").start();
    in_time(watch.begun()).await.unwrap();
    nodes.iter().for_each(|node| node.script_watches(WatchScript::BreakAfter(7)));
    let mut expected = Vec::new();
    for batch in 0..20 {
        // Several events of one index, so that streams end between them.
        let items: Vec<(String, String)> =
            (0..5).map(|n| (format!("k{n}"), format!("{batch}.{n}"))).collect();
        expected.extend(items.iter().map(|(_, value)| value.clone()));
        group.batch_put(items).await.unwrap();
    }
    assert_eq!(values(&mut watch, expected.len()).await, expected);
}

#[tokio::test(start_paused = true)]
async fn watches_leave_a_mute_node() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut state = group.watch("k");
    let mut events = group.watch_events("k").start();
    in_time(events.begun()).await.unwrap();
    group.put("k", "1").await.unwrap();
    assert_eq!(value(&mut state).await.unwrap(), "1");
    assert_eq!(values(&mut events, 1).await, ["1"]);
    nodes[home(&nodes)].script_watches(WatchScript::Mute);
    group.put("k", "2").await.unwrap();
    assert_eq!(value(&mut state).await.unwrap(), "2");
    assert_eq!(values(&mut events, 1).await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn watches_avoid_a_stalled_node() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    group.put("k", "1").await.unwrap();
    nodes[1].script_watches(WatchScript::Stalled);
    let begun = Instant::now();
    // There is one watch at a time. The client chooses a random follower for the first.
    while nodes[1].watches_seen().is_empty() {
        assert_eq!(value(&mut group.watch("k")).await.unwrap(), "1");
    }
    assert!(begun.elapsed() < WAIT_MAX / 2, "it was detected by a missing answer");
    for _ in 0..20 {
        assert_eq!(value(&mut group.watch("k")).await.unwrap(), "1");
    }
    let seen = nodes.iter().map(FakeNode::watches_seen).collect::<Vec<_>>();
    assert_eq!(seen[1].len(), 1, "after {:?}: {seen:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn watches_leave_a_replica_without_its_leader() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut events = group.watch_events("k").start();
    in_time(events.begun()).await.unwrap();
    let first = home(&nodes);
    nodes[first].script_watches(WatchScript::Lagging);
    let asked = || nodes.iter().filter(|node| !node.watches_seen().is_empty()).count();
    in_time(until("watches at a second node", || asked() >= 2)).await;
    group.put("k", "1").await.unwrap();
    assert_eq!(values(&mut events, 1).await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn watches_move_when_their_node_stops_or_fails() {
    let (_world, mut nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut state = group.watch("k");
    let mut events = group.watch_events("k").start();
    in_time(events.begun()).await.unwrap();
    let first = home(&nodes);
    nodes[first].script_watches(WatchScript::Stop);
    group.put("k", "1").await.unwrap();
    assert_eq!(value(&mut state).await.unwrap(), "1");
    assert_eq!(values(&mut events, 1).await, ["1"]);
    nodes[first].script_watches(WatchScript::Serve);
    // The other follower has them now.
    let second = 3 - first;
    nodes[second].kill();
    group.put("k", "2").await.unwrap();
    assert_eq!(value(&mut state).await.unwrap(), "2");
    assert_eq!(values(&mut events, 1).await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn an_unread_watch_delays_no_other_and_catches_up() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut slow = group.watch_events("k").start();
    let mut quick = group.watch_events("").start();
    in_time(slow.begun()).await.unwrap();
    in_time(quick.begun()).await.unwrap();
    let total = 10_000;
    let expected: Vec<String> = (0..total).map(|n| n.to_string()).collect();
    for items in expected.chunks(500) {
        group.batch_put(items.iter().map(|value| ("k", value))).await.unwrap();
        assert_eq!(values(&mut quick, items.len()).await, items);
    }
    assert_eq!(values(&mut slow, total).await, expected);
    // On a busy machine, watches can also have moved to another node.
    let asked: usize = nodes.iter().map(|node| node.watches_seen().len()).sum();
    assert!(asked > 2, "it was paused and resumed");
}

#[tokio::test(start_paused = true)]
async fn only_states_after_the_known_one_are_returned() {
    let (_world, _nodes, client) = three_nodes().await;
    let group = client.group(1);
    let first = group.put("k", "1").await.unwrap().index;
    let options = StateWatchOptions { known_index: Some(first), ..StateWatchOptions::default() };
    let mut watch = group.watch_with("k", options);
    let early = tokio::time::timeout(Duration::from_millis(200), watch.next()).await;
    assert!(early.is_err(), "{early:?}");
    group.put("k", "2").await.unwrap();
    assert_eq!(value(&mut watch).await.unwrap(), "2");
}

#[tokio::test(start_paused = true)]
async fn a_key_can_be_watched_again_after_its_watch_was_dropped() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut watch = group.watch("k");
    group.put("k", "1").await.unwrap();
    assert_eq!(value(&mut watch).await.unwrap(), "1");
    let home = home(&nodes);
    drop(watch);
    let mut again = group.watch("k");
    assert_eq!(value(&mut again).await.unwrap(), "1");
    assert!(nodes[home].watches_seen().len() <= 2 && nodes.iter().all(|node| node.watches_seen().len() <= 2));
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_enough_history_is_preferred_to_a_resync() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    let first = group.put("k", "1").await.unwrap().index;
    let last = group.put("k", "2").await.unwrap().index;
    nodes[1].script_watches(WatchScript::HistoryFrom(last));
    nodes[2].script_watches(WatchScript::HistoryFrom(last));
    let mut watch = group.watch_events("k").from(first).start();
    assert_eq!(values(&mut watch, 2).await, ["1", "2"], "the leader has them");
    nodes[0].script_watches(WatchScript::HistoryFrom(last));
    let mut watch = group.watch_events("k").from(first).start();
    let Change::Resynced(resync) = in_time(watch.next()).await.unwrap() else {
        panic!("no replica has them")
    };
    assert_eq!(resync.nodes.len(), 1);
    let last = group.put("k", "3").await.unwrap().index;
    let Change::Event(event) = in_time(watch.next()).await.unwrap() else { panic!("one event") };
    assert_eq!(event.index, last);
}

#[tokio::test(start_paused = true)]
async fn a_lost_replica_does_not_prevent_a_resync() {
    let (_world, mut nodes, client) = three_nodes().await;
    let group = client.group(1);
    let first = group.put("k", "1").await.unwrap().index;
    let last = group.put("k", "2").await.unwrap().index;
    nodes[0].script_watches(WatchScript::HistoryFrom(last));
    nodes[1].script_watches(WatchScript::HistoryFrom(last));
    nodes[2].kill();
    let mut watch = group.watch_events("k").from(first).start();
    let Change::Resynced(resync) = in_time(watch.next()).await.unwrap() else {
        panic!("no replica has them")
    };
    assert_eq!(resync.nodes.len(), 1);
    group.put("k", "3").await.unwrap();
    assert_eq!(values(&mut watch, 1).await, ["3"]);
}

#[tokio::test(start_paused = true)]
async fn watches_use_more_streams_if_one_is_full() {
    let (_world, nodes) = World::simulate(1, 1);
    nodes[0].script_watches(WatchScript::AtMost(4));
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let group = client.group(1);
    let mut watches: Vec<StateWatch> = (0..30).map(|n| group.watch(format!("k{n}"))).collect();
    for n in 0..30 {
        group.put(format!("k{n}"), "v").await.unwrap();
    }
    for watch in &mut watches {
        assert_eq!(value(watch).await.unwrap(), "v");
    }
    assert_eq!(nodes[0].watch_streams(), 8);
    watches.truncate(20);
    watches.extend((30..40).map(|n| group.watch(format!("k{}", n - 10))));
    for watch in &mut watches[20..] {
        assert_eq!(value(watch).await.unwrap(), "v");
    }
    assert_eq!(nodes[0].watch_streams(), 8, "there was room");
}

#[tokio::test(start_paused = true)]
async fn progress_of_one_stream_skips_no_events_of_another() {
    let (_world, nodes) = World::simulate(1, 1);
    nodes[0].script_watches(WatchScript::Backlog("slow"));
    let client = Client::connect([nodes[0].address.as_str()]).await.unwrap();
    let group = client.group(1);
    let mut slow = group.watch_events("slow").start();
    in_time(slow.begun()).await.unwrap();
    let mut quick = group.watch_events("quick").start();
    in_time(quick.begun()).await.unwrap();
    group.put("slow", "1").await.unwrap();
    group.put("quick", "1").await.unwrap();
    assert_eq!(values(&mut quick, 1).await, ["1"], "its response reports progress beyond both writes");
    nodes[0].script_watches(WatchScript::AtMost(1));
    group.put("slow", "2").await.unwrap();
    assert_eq!(values(&mut slow, 1).await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_resync_never_uses_stale_reads() {
    let (_world, nodes) = World::simulate(1, 1);
    let builder = Client::builder().consistency(Consistency::Stale);
    let group = builder.connect([nodes[0].address.as_str()]).await.unwrap().group(1);
    let first = group.put("k", "1").await.unwrap().index;
    nodes[0].script_watches(WatchScript::HistoryFrom(first + 1));
    nodes[0].script(|frame| match frame.consistency() {
        Consistency::Stale => Act::Fail(failure(Reason::Forbidden)),
        _ => Act::Serve,
    });
    let mut watch = group.watch_events("k").from(first).start();
    assert!(matches!(in_time(watch.next()).await.unwrap(), Change::Resynced(_)));
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_joins_another_receives_all_events_after_its_index() {
    let (_world, _nodes, client) = three_nodes().await;
    let group = client.group(1);
    let mut first = group.watch_events("k").start();
    in_time(first.begun()).await.unwrap();
    let known = group.put("k", "1").await.unwrap().index;
    assert_eq!(values(&mut first, 1).await, ["1"]);
    let mut second = group.watch_events("k").start();
    assert_eq!(in_time(second.begun()).await.unwrap(), known);
    group.put("k", "2").await.unwrap();
    assert_eq!(values(&mut second, 1).await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn watches_restart_after_their_group_was_created_again() {
    let (world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    world.sessions.lock().recreate_groups();
    group.put("k", "1").await.unwrap();
    let mut states = group.watch("k");
    let mut events = group.watch_events("k").start();
    assert_eq!(value(&mut states).await.unwrap(), "1");
    in_time(events.begun()).await.unwrap();
    world.sessions.lock().recreate_groups();
    world.clear();
    group.put("k", "2").await.unwrap();
    nodes.iter().for_each(|node| node.script_watches(WatchScript::Stop));
    tokio::time::sleep(Duration::from_millis(100)).await;
    nodes.iter().for_each(|node| node.script_watches(WatchScript::Serve));
    assert_eq!(value(&mut states).await.unwrap(), "2", "its index is lower than the known one");
    let Change::Resynced(resync) = in_time(events.next()).await.unwrap() else {
        panic!("events are missing")
    };
    assert_eq!(resync.nodes.len(), 1);
    group.put("k", "3").await.unwrap();
    assert_eq!(values(&mut events, 1).await, ["3"]);
}

#[tokio::test(start_paused = true)]
async fn watches_ahead_of_their_group_end_with_its_index() {
    let (_world, _nodes, client) = three_nodes().await;
    let group = client.group(1);
    let last = group.put("k", "1").await.unwrap().index;
    let mut events = group.watch_events("k").from(last + 2).start();
    let options = StateWatchOptions { known_index: Some(last + 1), ..StateWatchOptions::default() };
    let mut states = group.watch_with("k", options);
    let errors = [in_time(events.next()).await.unwrap_err(), in_time(states.next()).await.unwrap_err()];
    for error in errors {
        assert_eq!(error.code(), Some(Code::IndexAhead));
        assert_eq!(error.to_string(), format!("INDEX_AHEAD: only at {last}"));
    }
    let mut next = group.watch_events("k").from(last + 1).start();
    group.put("k", "2").await.unwrap();
    assert_eq!(values(&mut next, 1).await, ["2"]);
}
