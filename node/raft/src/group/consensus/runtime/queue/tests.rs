use super::*;
use futures::FutureExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::unconstrained;

const SENDERS: usize = 8;
const MESSAGES: usize = 5_000;
/// Without a timeout, a lost wake-up would hang the test.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Receives in all ways in turn, also by futures that are dropped before they are ready.
async fn next(receiver: &mut Receiver<(usize, usize)>, round: usize) -> Option<(usize, usize)> {
    if round.is_multiple_of(3)
        && let Ok(message) = receiver.try_recv()
    {
        return Some(message);
    }
    if round.is_multiple_of(5)
        && let Some(message) = receiver.recv().now_or_never()
    {
        return message;
    }
    receiver.recv().await
}

async fn stress(capacity: usize) {
    let (sender, mut receiver) = Queues::channel(capacity);
    for id in 0..SENDERS {
        let sender = sender.clone();
        tokio::spawn(async move {
            for number in 0..MESSAGES {
                // A cancelled attempt must neither send nor keep a permit.
                drop(unconstrained(sender.0.0.free_slots.acquire()).now_or_never());
                assert!(sender.send((id, number)).await.is_ok());
                if number % 1000 == id {
                    tokio::task::yield_now().await;
                }
            }
        });
    }
    drop(sender);
    let mut expected = [0; SENDERS];
    let mut round = 0;
    while let Some((id, number)) = next(&mut receiver, round).await {
        assert_eq!(number, expected[id], "lost, repeated or reordered message of sender {id}");
        expected[id] += 1;
        round += 1;
        assert!(receiver.0.state.lock().messages.len() <= capacity);
    }
    assert_eq!(expected, [MESSAGES; SENDERS]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_message_arrives_once_and_in_order() {
    for capacity in [1, 7, 65_536] {
        tokio::time::timeout(TIMEOUT, stress(capacity)).await.expect("a wake-up was lost");
    }
}

#[tokio::test]
async fn a_full_queue_lets_senders_wait_in_their_order() {
    let (sender, mut receiver) = Queues::channel(2);
    assert!(sender.send(1).now_or_never().is_some());
    assert!(sender.send(2).now_or_never().is_some());
    let mut third = Box::pin(sender.send(3));
    let mut gives_up = Box::pin(sender.send(0));
    let mut fourth = Box::pin(sender.send(4));
    assert!((&mut third).now_or_never().is_none());
    assert!((&mut gives_up).now_or_never().is_none());
    assert!((&mut fourth).now_or_never().is_none());
    drop(gives_up);
    assert_eq!(receiver.recv().await, Some(1));
    assert!(sender.send(5).now_or_never().is_none(), "it overtook those that wait");
    assert!((&mut fourth).now_or_never().is_none(), "it overtook the third");
    assert!((&mut third).now_or_never().is_some());
    assert_eq!(receiver.recv().await, Some(2));
    assert!(fourth.now_or_never().is_some());
    assert_eq!((receiver.try_recv(), receiver.try_recv()), (Ok(3), Ok(4)));
}

#[tokio::test]
async fn an_idle_queue_holds_no_memory() {
    let (sender, mut receiver) = Queues::channel(100);
    for number in 0..100 {
        assert!(unconstrained(sender.send([number; 32])).now_or_never().is_some());
    }
    for number in 0..100 {
        assert_eq!(receiver.try_recv(), Ok([number; 32]));
    }
    assert!(receiver.recv().now_or_never().is_none());
    assert_eq!(receiver.0.state.lock().messages.capacity(), 0);
    assert!(sender.send([7; 32]).now_or_never().is_some());
    assert_eq!(receiver.recv().await, Some([7; 32]));
}

/// Sends a message when it is dropped, as an unanswered proposal does.
struct WithSender(Sender<WithSender>, Arc<AtomicUsize>);

impl Drop for WithSender {
    fn drop(&mut self) {
        self.1.fetch_add(1, Ordering::SeqCst);
        if self.1.load(Ordering::SeqCst) < 10 {
            let again = WithSender(self.0.clone(), self.1.clone());
            assert!(matches!(unconstrained(self.0.send(again)).now_or_never(), Some(Err(_))));
        }
    }
}

#[test]
fn messages_that_nobody_takes_are_dropped_without_the_lock() {
    let (done, wait) = std::sync::mpsc::channel();
    // In a thread of its own, because a lock that is taken twice would never return.
    std::thread::spawn(move || {
        let (sender, receiver) = Queues::channel(4);
        let dropped = Arc::new(AtomicUsize::new(0));
        for _ in 0..2 {
            let sent = sender.send(WithSender(sender.clone(), dropped.clone())).now_or_never();
            assert!(matches!(sent, Some(Ok(()))));
        }
        drop(receiver);
        done.send(dropped.load(Ordering::SeqCst))
    });
    assert_eq!(wait.recv_timeout(TIMEOUT), Ok(11));
}

#[tokio::test]
async fn a_sender_that_waits_gets_its_message_back_when_the_receiver_goes() {
    let (sender, receiver) = Queues::channel(1);
    assert!(sender.send(1).now_or_never().is_some());
    let mut waiting = Box::pin(sender.send(2));
    assert!((&mut waiting).now_or_never().is_none());
    drop(receiver);
    assert_eq!(waiting.await, Err(SendError(2)));
}

#[tokio::test]
async fn a_receiver_that_waits_learns_that_the_last_sender_is_gone() {
    let (sender, mut receiver) = Queues::channel::<u8>(1);
    let weak = sender.downgrade();
    let waiting = tokio::spawn(async move { receiver.recv().await });
    tokio::task::yield_now().await;
    drop(sender);
    let ended = tokio::time::timeout(TIMEOUT, waiting).await.expect("nobody woke it");
    assert_eq!(ended.expect("no panic"), None);
    assert!(weak.upgrade().is_none());
}
