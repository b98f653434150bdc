//! Nodes that keep their connections, but answer late or never.

use crate::until;
use dtkv_client::{Client, Consistency};
use dtkv_fake_node::{Act, FakeNode, World};
use std::sync::Arc;
use std::time::Duration;

/// A wait that ends long after another node leads, but long before the deadline of the calls.
const WAIT_MAX: Duration = Duration::from_secs(20);
const DEADLINE: Duration = Duration::from_secs(120);
/// A delay that is long enough for the client to ask other nodes for the leader.
const SLOW: Duration = Duration::from_millis(2_500);

async fn three_nodes() -> (Arc<World>, Vec<FakeNode>, Client) {
    let (world, nodes) = World::simulate(3, 2);
    let client = Client::builder().request_timeout(DEADLINE);
    let client = client.connect([nodes[0].address.as_str()]).await.unwrap();
    (world, nodes, client)
}

async fn in_time<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_MAX, what).await.expect("in time")
}

#[tokio::test(start_paused = true)]
async fn calls_leave_a_hanging_leader_once_another_node_leads() {
    let (world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    group.put("a", "1").await.unwrap();
    group.get("a").await.unwrap();
    nodes[0].hang();
    let calls = tokio::spawn(async move {
        tokio::join!(group.put("b", "1"), group.get("a"), group.list("", Default::default()))
    });
    until("three questions", || nodes[1].questions() >= 3).await;
    assert!(!calls.is_finished(), "nobody else leads");
    world.lead(1, 2);
    let (written, read, page) = in_time(calls).await.unwrap();
    assert!(written.unwrap().created && read.unwrap().is_some() && !page.unwrap().nodes.is_empty());
    assert_eq!(nodes[1].seen().len(), 2);
    assert_eq!(world.puts.lock()[&b"b"[..]], 1);
}

#[tokio::test(start_paused = true)]
async fn other_groups_of_a_hanging_node_leave_with_the_first() {
    let (world, nodes, client) = three_nodes().await;
    client.group(2).put("a", "1").await.unwrap();
    nodes[0].hang();
    world.lead(1, 2);
    world.lead(2, 3);
    in_time(client.group(1).put("b", "1")).await.unwrap();
    in_time(client.group(2).put("b", "1")).await.unwrap();
    assert_eq!(nodes[0].seen().iter().filter(|seen| seen.group == 2).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_slow_leader_gets_nothing_twice_and_others_few_questions() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    group.put("a", "1").await.unwrap();
    let before = nodes[1].questions();
    nodes[0].script(|_| Act::Delay(SLOW));
    let calls = (0..200).map(|i| {
        let group = group.clone();
        async move { group.put(format!("k{i}"), "1").await.unwrap() }
    });
    futures::future::join_all(calls).await;
    let writes = nodes[0].seen();
    assert!(writes.iter().all(|seen| !seen.scope.unwrap().is_retry), "{writes:?}");
    let questions = nodes[1].questions() - before;
    // Two rounds of frames, because few small ones are sent at once.
    assert!((1..=16).contains(&questions), "{questions} questions");
}

#[tokio::test(start_paused = true)]
async fn a_call_with_a_short_timeout_does_not_cost_others_their_slow_answers() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    group.put("a", "1").await.unwrap();
    nodes[0].script(|_| Act::Delay(SLOW));
    let hasty = group.clone().with_timeout(SLOW / 2);
    let (put, get) = tokio::join!(group.put("b", "1"), hasty.get("a"));
    put.unwrap();
    get.unwrap_err();
    let writes = nodes[0].seen().iter().filter(|seen| !seen.read).count();
    assert_eq!(writes, 2, "each put was sent once");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_stays_silent_is_replaced_although_calls_wait_on_it() {
    let (_world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    nodes[0].script(|frame| if frame.id <= 2 { Act::Swallow } else { Act::Serve });
    let hasty = group.clone().with_timeout(SLOW / 2);
    let (put, get) = tokio::join!(in_time(group.put("b", "1")), hasty.get("a"));
    put.unwrap();
    get.unwrap_err();
    let writes = nodes[0].seen().iter().filter(|seen| !seen.read).count();
    assert_eq!(writes, 2, "the put was sent again");
}

#[tokio::test(start_paused = true)]
async fn a_write_that_may_not_be_repeated_waits_for_its_answer() {
    let (world, nodes, _) = three_nodes().await;
    let client = Client::builder().exactly_once(false).request_timeout(DEADLINE);
    let client = client.connect([nodes[0].address.as_str()]).await.unwrap();
    client.group(1).put("a", "1").await.unwrap();
    nodes[0].script(|_| Act::Delay(SLOW));
    // The other nodes already name the next leader.
    world.reported_leaders.lock().insert(1, 2);
    in_time(client.group(1).put("b", "1")).await.unwrap();
    assert_eq!((nodes[0].seen().len(), nodes[1].seen().len()), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_arrives_after_all_is_ignored() {
    let (world, nodes, client) = three_nodes().await;
    let group = client.group(1);
    group.put("a", "1").await.unwrap();
    nodes[0].script(|_| Act::Delay(SLOW));
    world.lead(1, 2);
    let written = in_time(group.put("b", "1")).await.unwrap();
    until("the late answer", || nodes[0].pending() == 0).await;
    assert!(group.put("b", "2").await.unwrap().index > written.index);
    assert_eq!((nodes[0].seen().len(), nodes[1].seen().len()), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn stale_reads_leave_a_hanging_replica_but_not_a_slow_one() {
    let (_world, nodes, client) = three_nodes().await;
    client.group(1).put("a", "1").await.unwrap();
    let group = client.group(1).with_consistency(Consistency::Stale);
    group.get("a").await.unwrap();
    let reads = |node: &FakeNode| node.seen().iter().filter(|seen| seen.read).count();
    let at = nodes.iter().position(|node| reads(node) > 0).unwrap();
    nodes[at].script(|_| Act::Delay(SLOW));
    in_time(group.get("a")).await.unwrap();
    assert_eq!(nodes.iter().map(reads).sum::<usize>(), 2);
    nodes[at].hang();
    in_time(group.get("a")).await.unwrap();
    assert_eq!((reads(&nodes[at]), nodes.iter().map(reads).sum::<usize>()), (3, 4));
}
