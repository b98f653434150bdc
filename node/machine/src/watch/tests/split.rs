//! Tests that a watch can resume from a cursor for as long after a split as without one.

use super::*;
use dtkv_node_base::clock;

fn keeps_events_from(hub: &Hub, index: u64, seconds: u64) -> bool {
    let mut history = hub.history.lock();
    history.trim(clock::now() + Duration::from_secs(seconds));
    history.read(index, 1).is_ok()
}

#[test]
fn a_child_keeps_events_for_the_watches_of_any_replica_of_its_parent() {
    let mut leader = Fixture::new();
    leader.apply(&[put("a.before")]);
    let half = v1::Shard { keyspace: "carts".to_owned(), partition_depth: 1, number: 1, level: 1 };
    let mut child = Fixture { index: 100, ..Fixture::new() };
    child.hub.copy_in(leader.hub.copy_out(&half, 0, usize::MAX));
    child.apply(&[put("a.after")]);
    assert!(keeps_events_from(&child.hub, 1, 200));
    assert!(!keeps_events_from(&child.hub, 101, 301));
}

#[test]
fn a_leader_keeps_the_events_that_a_watched_follower_keeps() {
    for is_watched in [false, true] {
        let mut leader = Fixture::new();
        let follower = Fixture::new();
        let stream = Stream::new();
        if is_watched {
            follower.watch_events(&stream, 1, "a", None);
            stream.outbox.cancel(1);
        }
        follower.hub.trim();
        leader.apply(&[put("a.key")]);
        if follower.hub.is_watched() {
            leader.hub.record_watch_on_follower();
        }
        leader.hub.trim();
        assert_eq!(keeps_events_from(&leader.hub, 1, 200), is_watched);
    }
}
