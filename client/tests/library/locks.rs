//! Locks and leader election.

use crate::until;
use dtkv_checker::wait::eventually;
use dtkv_client::packed::Kind;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{Code, Failure, Frame};
use dtkv_client::{AutoRenewalLock, Client, ErrorKind, Leadership, Lock, LockState};
use dtkv_fake_node::{Act, FakeNode, World, failure};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(30);

async fn client(nodes: &[FakeNode]) -> Client {
    Client::connect([nodes[0].address.as_str()]).await.unwrap()
}

async fn lock(nodes: &[FakeNode]) -> Lock {
    client(nodes).await.group(1).lock("l").unwrap()
}

#[tokio::test(start_paused = true)]
async fn one_holder_at_a_time_in_the_order_of_asking() {
    let (world, nodes) = World::simulate(1, 1);
    let first = lock(&nodes).await;
    let second = lock(&nodes).await;
    let third = lock(&nodes).await;
    let token = first.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    assert_eq!((first.state(), first.token().as_ref()), (LockState::Locked, Some(&token)));
    assert!(first.lease_left() > LONG / 2 && first.lease_left() <= LONG);
    assert_eq!(second.try_lock(LONG, Duration::ZERO).await.unwrap(), None);
    let waits = |lock: &Lock| {
        let lock = lock.clone();
        tokio::spawn(async move { lock.try_lock(LONG, LONG).await })
    };
    let second_waits = waits(&second);
    until("a waiter", || world.owners.lock().queue_len(1, "l") == 2).await;
    let third_waits = waits(&third);
    until("a second waiter", || world.owners.lock().queue_len(1, "l") == 3).await;
    assert!(first.unlock().await.unwrap());
    assert_eq!((first.state(), first.lease_left()), (LockState::NotLocked, Duration::ZERO));
    let second_token = second_waits.await.unwrap().unwrap().unwrap();
    assert!(second_token.fencing_token() > token.fencing_token());
    assert!(second.lease_left() > LONG / 2);
    assert!(!third_waits.is_finished());
    second.unlock().await.unwrap();
    assert!(third_waits.await.unwrap().unwrap().unwrap().fencing_token() > second_token.fencing_token());
}

#[tokio::test(start_paused = true)]
async fn client_leaves_the_queue_after_the_wait_when_dropped_and_by_unlock() {
    let (world, nodes) = World::simulate(1, 1);
    let holder = lock(&nodes).await;
    let waiter = lock(&nodes).await;
    holder.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    assert_eq!(waiter.try_lock(LONG, Duration::from_millis(100)).await.unwrap(), None);
    assert_eq!((world.owners.lock().queue_len(1, "l"), waiter.state()), (1, LockState::NotLocked));
    let dropped = tokio::time::timeout(Duration::from_millis(300), waiter.try_lock(LONG, LONG)).await;
    assert!(dropped.is_err());
    until("the waiter to leave", || world.owners.lock().queue_len(1, "l") == 1).await;
    let waits = tokio::spawn({
        let waiter = waiter.clone();
        async move { waiter.try_lock(LONG, LONG).await }
    });
    until("a waiter", || world.owners.lock().queue_len(1, "l") == 2).await;
    assert!(waiter.try_lock(LONG, LONG).await.is_err(), "one operation at a time");
    waiter.unlock().await.unwrap();
    assert_eq!(waits.await.unwrap().unwrap(), None);
    assert_eq!(world.owners.lock().queue_len(1, "l"), 1);
}

#[tokio::test(start_paused = true)]
async fn waiter_that_loses_its_place_to_a_quota_names_the_quota() {
    let (_world, nodes) = World::simulate(1, 1);
    let holder = lock(&nodes).await;
    let waiter = lock(&nodes).await;
    holder.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let has_asked = AtomicBool::new(false);
    nodes[0].script(move |frame| {
        let asks = dtkv_client::packed::ops(&frame.ops).flatten().any(|op| op.kind == Kind::TryLock);
        if asks && has_asked.swap(true, Ordering::SeqCst) {
            Act::Fail(failure(Reason::QuotaExceeded))
        } else {
            Act::Serve
        }
    });
    let error = waiter.try_lock(Duration::from_millis(300), Duration::from_secs(3)).await.unwrap_err();
    assert_eq!((error.kind(), error.reason()), (ErrorKind::DidNotHappen, Reason::QuotaExceeded));
    assert_eq!(waiter.state(), LockState::NotLocked);
}

#[tokio::test(start_paused = true)]
async fn client_that_waits_longer_than_its_hold_keeps_its_place() {
    let (world, nodes) = World::simulate(1, 1);
    let holder = lock(&nodes).await;
    let early = lock(&nodes).await;
    let late = lock(&nodes).await;
    holder.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let short = Duration::from_secs(1);
    let early_waits = tokio::spawn(async move { early.try_lock(short, LONG).await.map(|_| early) });
    until("a waiter", || world.owners.lock().queue_len(1, "l") == 2).await;
    let late_waits = tokio::spawn(async move { late.try_lock(LONG, LONG).await.map(|_| late) });
    until("a second waiter", || world.owners.lock().queue_len(1, "l") == 3).await;
    tokio::time::sleep(2 * short).await;
    assert_eq!(world.owners.lock().queue_len(1, "l"), 3, "both still wait");
    holder.unlock().await.unwrap();
    let early = early_waits.await.unwrap().unwrap();
    assert!(!late_waits.is_finished());
    early.unlock().await.unwrap();
    assert_eq!(late_waits.await.unwrap().unwrap().state(), LockState::Locked);
}

/// A holder and a waiter, which are different clients.
async fn queue(
    world: &World,
    nodes: &[FakeNode],
) -> (Lock, tokio::task::JoinHandle<Option<dtkv_client::LockToken>>) {
    let holder = lock(nodes).await;
    let waiter = lock(nodes).await;
    holder.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let waits = tokio::spawn(async move { waiter.try_lock(LONG, LONG).await.unwrap() });
    until("a waiter", || world.owners.lock().queue_len(1, "l") == 2).await;
    (holder, waits)
}

#[tokio::test(start_paused = true)]
async fn grant_arrives_without_polling() {
    let (world, nodes) = World::simulate(1, 1);
    let (holder, waits) = queue(&world, &nodes).await;
    until("a watch", || !nodes[0].watches_seen().is_empty()).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let reads = || nodes[0].seen().iter().filter(|frame| frame.read).count();
    assert_eq!(reads(), 0);
    holder.unlock().await.unwrap();
    assert!(waits.await.unwrap().is_some());
    assert_eq!(reads(), 1);
}

#[tokio::test(start_paused = true)]
async fn grant_is_found_without_a_working_watch() {
    let (world, nodes) = World::simulate(1, 1);
    nodes[0].script_watches(dtkv_fake_node::WatchScript::Mute);
    let (holder, waits) = queue(&world, &nodes).await;
    holder.unlock().await.unwrap();
    assert!(waits.await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn waiter_asks_again_for_a_grant_from_before_its_request() {
    let (world, nodes) = World::simulate(1, 1);
    nodes[0].script_watches(dtkv_fake_node::WatchScript::Mute);
    // The waiter must outlive the count, or its unlock may be counted too.
    let holder = lock(&nodes).await;
    let waiter = lock(&nodes).await;
    holder.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let grant = async {
        until("a waiter", || world.owners.lock().queue_len(1, "l") == 2).await;
        world.owners.lock().bring_back_grant(1, "l");
    };
    assert!(tokio::join!(waiter.try_lock(LONG, LONG), grant).0.unwrap().is_some());
    assert_eq!(nodes[0].seen().iter().filter(|frame| !frame.read).count(), 3, "the waiter has asked twice");
}

#[tokio::test(start_paused = true)]
async fn hold_ends_by_the_local_clock_and_is_reported_once() {
    let (_world, nodes) = World::simulate(1, 1);
    let lock = lock(&nodes).await;
    let lost = Arc::new(AtomicUsize::new(0));
    lock.on_lost({
        let lost = lost.clone();
        move |_| {
            lost.fetch_add(1, Ordering::SeqCst);
        }
    });
    lock.try_lock(Duration::from_millis(1500), Duration::ZERO).await.unwrap().unwrap();
    lock.update_lease(Duration::from_secs(3)).await.unwrap();
    assert!(lock.lease_left() > Duration::from_millis(1500));
    nodes[0].script(|_| Act::Swallow);
    lock.released().await;
    assert_eq!((lock.state(), lock.token()), (LockState::NotLocked, None));
    until("the loss", || lost.load(Ordering::SeqCst) == 1).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(lost.load(Ordering::SeqCst), 1);
    assert_eq!(lock.update_lease(LONG).await.unwrap_err().kind(), ErrorKind::InvalidRequest);
}

#[tokio::test(start_paused = true)]
async fn renewal_detects_a_lost_lock() {
    let (world, nodes) = World::simulate(1, 1);
    let lock = lock(&nodes).await;
    let is_lost = Arc::new(AtomicBool::new(false));
    lock.on_lost({
        let is_lost = is_lost.clone();
        move |_| is_lost.store(true, Ordering::SeqCst)
    });
    lock.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    world.owners.lock().steal(1, "l");
    assert!(matches!(lock.update_lease(LONG).await.unwrap_err().kind(), ErrorKind::Refused(_)));
    assert!(is_lost.load(Ordering::SeqCst));
    assert_eq!(lock.state(), LockState::NotLocked);
}

#[tokio::test(start_paused = true)]
async fn lock_with_an_unknown_outcome_is_found_again() {
    let (_world, nodes) = World::simulate(1, 1);
    let client = Client::builder().exactly_once(false).connect([nodes[0].address.as_str()]).await.unwrap();
    let lock = client.group(1).lock("l").unwrap();
    let unknown = Failure { outcome_unknown: true, ..failure(Reason::Timeout) };
    nodes[0].script(move |_| Act::ServeAndFail(unknown.clone()));
    let error = lock.try_lock(LONG, Duration::ZERO).await.unwrap_err();
    assert_eq!((error.kind(), lock.state()), (ErrorKind::OutcomeUnknown, LockState::Unknown));
    assert_eq!(lock.lease_left(), Duration::ZERO);
    nodes[0].serve();
    assert!(lock.try_lock(LONG, Duration::ZERO).await.unwrap().is_some(), "it holds the lock already");
}

#[tokio::test(start_paused = true)]
async fn keep_alive_does_not_renew_a_lock_whose_hold_has_ended() {
    let (_world, nodes) = World::simulate(1, 1);
    let client = client(&nodes).await;
    let first = client.group(1).lock("l").unwrap();
    let hold = Duration::from_secs(1);
    first.try_lock(hold, Duration::ZERO).await.unwrap().unwrap();
    let _alive = client.group(1).keep_alive_every(hold / 10, hold).unwrap();
    let second = lock(&nodes).await;
    assert!(second.try_lock(LONG, LONG).await.unwrap().is_some());
    assert_eq!(first.state(), LockState::NotLocked);
}

#[tokio::test(start_paused = true)]
async fn call_without_a_wait_removes_the_entry_of_a_failed_call() {
    let (world, nodes) = World::simulate(1, 1);
    let holder = lock(&nodes).await;
    holder.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let client = Client::builder().exactly_once(false).connect([nodes[0].address.as_str()]).await.unwrap();
    let waiter = client.group(1).lock("l").unwrap();
    let unknown = Failure { outcome_unknown: true, ..failure(Reason::Timeout) };
    nodes[0].script(move |_| Act::ServeAndFail(unknown.clone()));
    assert!(waiter.try_lock(LONG, LONG).await.is_err());
    nodes[0].serve();
    assert_eq!((world.owners.lock().queue_len(1, "l"), waiter.state()), (2, LockState::Unknown));
    assert_eq!(waiter.try_lock(LONG, Duration::ZERO).await.unwrap(), None);
    assert_eq!((world.owners.lock().queue_len(1, "l"), waiter.state()), (1, LockState::NotLocked));
}

#[tokio::test(start_paused = true)]
async fn shorter_hold_takes_effect_with_the_call() {
    let (_world, nodes) = World::simulate(1, 1);
    let lock = lock(&nodes).await;
    lock.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    nodes[0].script(|_| Act::Swallow);
    let short = Duration::from_secs(5);
    assert!(tokio::time::timeout(Duration::from_millis(50), lock.update_lease(short)).await.is_err());
    assert!(lock.lease_left() <= short);
}

fn gives_up(frame: &Frame) -> bool {
    dtkv_client::packed::ops(&frame.ops).flatten().any(|op| op.kind == Kind::Unlock)
}

#[tokio::test(start_paused = true)]
async fn late_unlock_does_not_release_the_next_grant() {
    let (world, nodes) = World::simulate(1, 1);
    let client = client(&nodes).await;
    let first = client.group(1).lock("l").unwrap();
    let token = first.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let unlocks = Arc::new(AtomicUsize::new(0));
    nodes[0].script({
        let unlocks = unlocks.clone();
        let unknown = Failure { outcome_unknown: true, ..failure(Reason::Timeout) };
        move |frame| {
            if gives_up(frame) && unlocks.fetch_add(1, Ordering::SeqCst) < 3 {
                Act::Fail(unknown.clone())
            } else {
                Act::Serve
            }
        }
    });
    drop(first);
    let second = client.group(1).lock("l").unwrap();
    let next = second.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    until("four unlocks", || unlocks.load(Ordering::SeqCst) == 4).await;
    client.group(1).put("a", "1").await.unwrap();
    assert_eq!(world.owners.lock().token(1, b"l"), next.fencing_token());
    assert!(next.fencing_token() > token.fencing_token());
}

#[tokio::test(start_paused = true)]
async fn lock_is_released_after_its_client_is_dropped() {
    let (world, nodes) = World::simulate(1, 1);
    for _ in 0..20 {
        let lock = lock(&nodes).await;
        lock.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
        drop(lock);
        until("the release", || world.owners.lock().queue_len(1, "l") == 0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn lock_is_found_again_by_a_new_client_of_the_same_id() {
    let (_world, nodes) = World::simulate(1, 1);
    let connect = || Client::builder().client_id([5; 16]).connect([nodes[0].address.clone()]);
    let first = connect().await.unwrap().group(1).lock("l").unwrap();
    let token = first.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    let second = connect().await.unwrap().group(1).lock("l").unwrap();
    assert_eq!(second.try_lock(LONG, Duration::ZERO).await.unwrap(), Some(token));
}

#[tokio::test(start_paused = true)]
async fn each_lock_has_one_object_until_it_is_closed_or_dropped() {
    let (world, nodes) = World::simulate(1, 1);
    let client = client(&nodes).await;
    let lock = client.group(1).lock("l").unwrap();
    assert_eq!(client.group(1).lock("l").unwrap_err().kind(), ErrorKind::InvalidRequest);
    lock.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    drop(lock);
    until("the release", || world.owners.lock().queue_len(1, "l") == 0).await;
    let lock = client.group(1).lock("l").unwrap();
    let clone = lock.clone();
    lock.try_lock(LONG, Duration::ZERO).await.unwrap().unwrap();
    lock.close().await.unwrap();
    assert_eq!((clone.state(), world.owners.lock().queue_len(1, "l")), (LockState::Closed, 0));
    assert!(clone.try_lock(LONG, Duration::ZERO).await.is_err());
    assert!(client.group(1).lock("l").is_ok());
}

/// An election that records its events.
fn elect(lock: Lock, hold: Duration) -> (AutoRenewalLock, Arc<Mutex<Vec<Leadership>>>) {
    let reported = Arc::new(Mutex::new(Vec::new()));
    let election = AutoRenewalLock::start(lock, hold, {
        let reported = reported.clone();
        move |event| reported.lock().push(event)
    });
    (election.unwrap(), reported)
}

fn alternate(reported: &[Leadership]) -> bool {
    reported.iter().enumerate().all(|(at, event)| matches!(event, Leadership::Acquired(_)) == (at % 2 == 0))
}

#[tokio::test(start_paused = true)]
async fn leadership_is_kept_by_renewals_and_handed_over_by_stopping() {
    let (_world, nodes) = World::simulate(1, 1);
    let hold = Duration::from_secs(2);
    let (first, first_events) = elect(lock(&nodes).await, hold);
    until("leadership", || first_events.lock().len() == 1).await;
    let (second, second_events) = elect(lock(&nodes).await, hold);
    tokio::time::sleep(hold * 3 / 2).await;
    assert_eq!((first_events.lock().len(), second_events.lock().len()), (1, 0));
    first.stop().await.unwrap();
    assert_eq!(first_events.lock().len(), 2);
    until("leadership", || second_events.lock().len() == 1).await;
    second.stop().await.unwrap();
    assert!(alternate(&first_events.lock()) && alternate(&second_events.lock()));
}

#[tokio::test(start_paused = true)]
async fn lost_leadership_is_reported_and_acquired_again() {
    let (world, nodes) = World::simulate(1, 1);
    let (election, reported) = elect(lock(&nodes).await, Duration::from_secs(1));
    until("the next change of leadership", || reported.lock().len() == 1).await;
    nodes[0].script(|_| Act::Fail(failure(Reason::GroupNotReady)));
    until("the next change of leadership", || reported.lock().len() == 2).await;
    assert_eq!(election.lock().state(), LockState::NotLocked);
    nodes[0].serve();
    until("the next change of leadership", || reported.lock().len() == 3).await;
    world.owners.lock().steal(1, "l");
    until("the next change of leadership", || reported.lock().len() >= 5).await;
    election.stop().await.unwrap();
    let reported = reported.lock();
    assert!(alternate(&reported) && reported.len() % 2 == 0, "{reported:?}");
    assert_eq!(world.owners.lock().queue_len(1, "l"), 0);
}

#[tokio::test(start_paused = true)]
async fn next_grant_is_requested_after_the_callback_for_the_loss() {
    let (world, nodes) = World::simulate(1, 1);
    let lock = lock(&nodes).await;
    let reported = Arc::new(Mutex::new(Vec::new()));
    let (resume, resumed) = std::sync::mpsc::channel();
    let (block, mut blocked) = tokio::sync::mpsc::unbounded_channel();
    let election = AutoRenewalLock::start(lock.clone(), Duration::from_millis(1500), {
        let reported = reported.clone();
        move |event: Leadership| {
            reported.lock().push((event.clone(), lock.token()));
            if reported.lock().len() <= 2 {
                block.send(()).unwrap();
                resumed.recv().unwrap();
            }
        }
    });
    for count in 1..=2 {
        blocked.recv().await.unwrap();
        if count == 1 {
            world.owners.lock().steal(1, "l");
        }
        // The paused clock does not advance by itself while a callback blocks.
        for _ in 0..2_000 {
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert_eq!((reported.lock().len(), world.owners.lock().queue_len(1, "l")), (count, 0));
        resume.send(()).unwrap();
    }
    until("the next change of leadership", || reported.lock().len() == 3).await;
    election.unwrap().stop().await.unwrap();
    let reported = reported.lock();
    for (event, held) in reported.iter() {
        assert!(
            matches!(event, Leadership::Lost(_))
                || matches!(event, Leadership::Acquired(token) if Some(token) == held.as_ref())
        );
    }
    let events: Vec<Leadership> = reported.iter().map(|(event, _)| event.clone()).collect();
    assert!(alternate(&events) && events.len() == 4, "{events:?}");
}

#[tokio::test(start_paused = true)]
async fn panicking_callback_ends_the_election() {
    let (world, nodes) = World::simulate(1, 1);
    let election = AutoRenewalLock::start(lock(&nodes).await, LONG, |_| panic!("on purpose")).unwrap();
    let error = tokio::time::timeout(LONG, election.failed()).await.unwrap();
    assert!(error.message().contains("panicked"), "{error}");
    until("the release", || world.owners.lock().queue_len(1, "l") == 0).await;
}

#[tokio::test(start_paused = true)]
async fn election_reports_why_it_cannot_acquire_its_lock() {
    let (_world, nodes) = World::simulate(1, 1);
    let lock = client(&nodes).await.group(1).lock("absent.l").unwrap();
    let (election, reported) = elect(lock.clone(), LONG);
    let refused = tokio::time::timeout(LONG, election.failed()).await.unwrap();
    assert_eq!(refused.code(), Some(Code::ParentDirNotExists));
    lock.close().await.unwrap();
    let is_closed = || async { election.failed().await.kind() == ErrorKind::InvalidRequest };
    tokio::time::timeout(LONG, eventually("the election to report the closed lock", is_closed))
        .await
        .unwrap();
    assert!(reported.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn election_renews_a_late_grant_in_time_and_reports_its_loss_when_the_hold_ends() {
    let (_world, nodes) = World::simulate(1, 1);
    let hold = Duration::from_secs(4);
    let is_first = AtomicBool::new(true);
    nodes[0].script(move |_| {
        if is_first.swap(false, Ordering::SeqCst) { Act::Delay(hold * 7 / 10) } else { Act::Serve }
    });
    let (sender, mut events) = tokio::sync::mpsc::unbounded_channel();
    let election =
        AutoRenewalLock::start(lock(&nodes).await, hold, move |event| drop(sender.send(event))).unwrap();
    let Some(Leadership::Acquired(token)) = events.recv().await else { panic!("it is acquired first") };
    until("a renewal", || election.lock().lease_left() > hold / 2).await;
    assert_eq!(election.lock().token().as_ref(), Some(&token), "the first grant was renewed");
    nodes[0].script(|_| Act::Swallow);
    let lost = tokio::time::timeout(election.lock().lease_left() + hold / 4, events.recv()).await;
    assert_eq!(lost.unwrap(), Some(Leadership::Lost(token)));
}
