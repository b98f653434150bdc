//! Locks as guards.

use crate::until;
use dtkv_client::v1::Code;
use dtkv_client::{AcquireOptions, Client, Group};
use dtkv_fake_node::{Act, FakeNode, World};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const TTL: Duration = Duration::from_secs(10);

async fn group(nodes: &[FakeNode]) -> Group {
    Client::connect([nodes[0].address.as_str()]).await.unwrap().group(1)
}

#[tokio::test(start_paused = true)]
async fn many_tasks_of_one_client_hold_a_lock_in_turn() {
    let (world, nodes) = World::simulate(1, 1);
    let group = group(&nodes).await;
    let hold = async || {
        let lock = group.acquire("l", TTL).await.unwrap();
        let began = Instant::now();
        sleep(Duration::from_millis(10)).await;
        assert!(lock.is_held());
        (lock.token().fencing_token(), began, Instant::now())
    };
    let holds = futures::future::join_all((0..200).map(|_| hold())).await;
    for [(token, _, ended), (next_token, next_began, _)] in holds.array_windows() {
        assert!(token < next_token && ended <= next_began);
    }
    until("the last release", || world.owners.lock().queue_len(1, "l") == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_guard_is_renewed_and_a_cancelled_wait_leaves_the_queue() {
    let (world, nodes) = World::simulate(1, 1);
    let first = group(&nodes).await;
    let second = group(&nodes).await;
    let lock = first.acquire("l", TTL).await.unwrap();
    for contender in [&first, &second] {
        assert!(contender.try_acquire("l", TTL).await.unwrap().is_none());
        assert!(timeout(3 * TTL, contender.acquire("l", TTL)).await.is_err());
        until("an empty queue", || world.owners.lock().queue_len(1, "l") == 1).await;
    }
    assert!(lock.is_held());
    lock.release().await.unwrap();
    assert!(first.try_acquire("l", TTL).await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_loss_is_reported_before_the_lock_can_expire() {
    let (_world, nodes) = World::simulate(1, 1);
    let lock = group(&nodes).await.acquire("l", TTL).await.unwrap();
    nodes[0].script(|_| Act::Swallow);
    let cause = lock.lost().await;
    assert!(cause.message().contains("no renewal succeeded"), "{cause}");
    assert!(!lock.is_held() && lock.time_left() > TTL / 20);
    assert_eq!(lock.release().await.unwrap_err().code(), Some(Code::Fenced));
}

#[tokio::test(start_paused = true)]
async fn without_a_margin_a_lock_is_held_until_it_can_expire() {
    let (_world, nodes) = World::simulate(1, 1);
    let options = AcquireOptions { margin: Some(Duration::ZERO), ..AcquireOptions::default() };
    let lock = group(&nodes).await.acquire_with("l", TTL, options).await.unwrap().unwrap();
    nodes[0].script(|_| Act::Swallow);
    lock.lost().await;
    assert_eq!(lock.time_left(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_lost_guard_that_is_kept_blocks_no_other_task() {
    let (world, nodes) = World::simulate(1, 1);
    let group = group(&nodes).await;
    let lost = group.acquire("l", TTL).await.unwrap();
    world.owners.lock().steal(1, "l");
    assert_eq!(lost.lost().await.code(), Some(Code::Fenced));
    until("the end of its object", || group.lock("l").is_ok()).await;
}
