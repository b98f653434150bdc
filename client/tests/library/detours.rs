//! A leader that the client cannot reach, although the other nodes can.

use crate::until;
use dtkv_checker::wait::{WAIT_TIMEOUT, eventually};
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, Group};
use dtkv_fake_node::{Act, FakeNode, World, failure};
use std::sync::Arc;
use std::time::Duration;

async fn three_nodes(forward_frames: bool) -> (Arc<World>, Vec<FakeNode>, Group) {
    let (world, nodes) = World::simulate(3, 1);
    nodes.iter().for_each(|node| node.settings().forwards_frames = forward_frames);
    let client = Client::builder().request_timeout(WAIT_TIMEOUT).connect([nodes[1].address.as_str()]).await;
    let group = client.unwrap().group(1);
    group.put("a", "1").await.unwrap();
    (world, nodes, group)
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_answer_is_cut_off_happens_once_through_a_relay_and_later_ones_return_to_the_leader() {
    let (world, nodes, group) = three_nodes(true).await;
    nodes[0].hang();
    nodes[0].script(|frame| if frame.read { Act::Swallow } else { Act::ServeSilently });
    assert!(group.put("b", "1").await.unwrap().created);
    assert!(group.get("b").await.unwrap().is_some());
    assert_eq!(world.puts.lock()[&b"b"[..]], 1);
    let seen = nodes[0].seen().len();
    nodes[0].resume();
    eventually("a write goes to the leader", || async {
        group.put("c", "1").await.unwrap();
        nodes[0].seen().len() > seen
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn writes_go_around_a_leader_that_refuses_connections_and_around_a_relay_that_hangs() {
    let (_world, mut nodes, group) = three_nodes(true).await;
    nodes[0].kill();
    group.put("b", "1").await.unwrap();
    let relay = nodes.iter().position(|node| node.relayed() > 0).unwrap();
    nodes[relay].hang();
    group.put("c", "1").await.unwrap();
    assert!(nodes[3 - relay].relayed() > 0);
}

#[tokio::test(start_paused = true)]
async fn a_write_stays_with_a_slow_leader_while_other_calls_take_a_detour() {
    let (world, mut nodes, group) = three_nodes(true).await;
    nodes[2].kill();
    nodes[0].script(|frame| {
        if frame.read {
            Act::Fail(failure(Reason::GroupNotReady))
        } else {
            Act::Delay(Duration::from_secs(6))
        }
    });
    // The relay is chosen at random, and can be the leader.
    for round in 1..=6 {
        let before = nodes[0].relayed() + nodes[1].relayed();
        let (put, get) = tokio::join!(group.put("b", "1"), group.get("a"));
        put.unwrap();
        get.unwrap();
        assert_eq!(nodes[0].relayed() + nodes[1].relayed() - before, 1, "only the read was relayed");
        assert_eq!(world.puts.lock()[&b"b"[..]], round);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_its_leader_if_the_other_nodes_run_a_release_that_forwards_no_frames() {
    let (world, nodes, group) = three_nodes(false).await;
    nodes[0].hang();
    let write = tokio::spawn(async move { group.put("b", "1").await });
    until("the write is back at the leader", || nodes[0].seen().len() >= 3).await;
    nodes[0].resume();
    world.lead(1, 2);
    write.await.unwrap().unwrap();
    assert_eq!(world.puts.lock()[&b"b"[..]], 1);
}

#[tokio::test(start_paused = true)]
async fn calls_go_around_nodes_at_their_connection_limit_until_the_leader_accepts_them() {
    let (_world, nodes) = World::simulate(3, 1);
    nodes.iter().for_each(|node| node.settings().forwards_frames = true);
    nodes[..2].iter().for_each(|node| node.settings().is_at_connection_limit = true);
    let builder = Client::builder().request_timeout(Duration::from_millis(500)).exactly_once(false);
    let group = builder.connect([nodes[0].address.as_str()]).await.unwrap().group(1);
    for _ in 0..30 {
        group.put("a", "1").await.unwrap();
        assert!(group.get("a").await.unwrap().is_some());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(nodes[2].relayed(), 60);

    nodes[0].settings().is_at_connection_limit = false;
    eventually("a write goes to the leader", || async {
        group.put("a", "1").await.unwrap();
        !nodes[0].seen().is_empty()
    })
    .await;
}
