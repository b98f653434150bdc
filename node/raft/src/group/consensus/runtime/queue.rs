//! A bounded queue with many senders and one receiver. It allocates with the first message, and releases the
//! memory when the receiver has taken the last one and waits for more.

use openraft::rt::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender, OptionalSend, SendError, TryRecvError};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::mem;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};
use tokio::sync::Semaphore;
use tokio::task::coop;

pub struct Queues;

pub struct Sender<T>(Arc<Senders<T>>);

/// Sends messages as long as there is a [`Sender`].
pub struct WeakSender<T>(Weak<Senders<T>>);

pub struct Receiver<T>(Arc<Queue<T>>);

/// All senders of a queue. Closes it when the last one is gone.
struct Senders<T>(Arc<Queue<T>>);

struct Queue<T> {
    /// One permit for each free slot. Senders get them in FIFO order.
    free_slots: Semaphore,
    state: Mutex<State<T>>,
}

/// Messages and wakers must not be dropped under the lock, because that may run code which sends a message.
struct State<T> {
    messages: VecDeque<T>,
    /// The task that waits for a message.
    waiting: Option<Waker>,
    /// Whether the receiver or all senders are gone.
    is_closed: bool,
}

impl<T> Queue<T> {
    fn push(&self, message: T) -> Result<(), SendError<T>> {
        let mut state = self.state.lock();
        if state.is_closed {
            drop(state);
            return Err(SendError(message));
        }
        state.messages.push_back(message);
        let waiting = state.waiting.take();
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
        Ok(())
    }

    /// Takes the next message. If there is none yet, the next one will wake `waker`.
    fn pop(&self, waker: Option<&Waker>) -> Result<T, TryRecvError> {
        let mut state = self.state.lock();
        if let Some(message) = state.messages.pop_front() {
            drop(state);
            self.free_slots.add_permits(1);
            return Ok(message);
        }
        if state.is_closed {
            return Err(TryRecvError::Disconnected);
        }
        if let Some(waker) = waker {
            let memory = mem::take(&mut state.messages);
            let before = state.waiting.replace(waker.clone());
            drop(state);
            drop((memory, before));
        }
        Err(TryRecvError::Empty)
    }
}

impl Mpsc for Queues {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn channel<T: OptionalSend>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let state = State { messages: VecDeque::new(), waiting: None, is_closed: false };
        let queue = Arc::new(Queue { free_slots: Semaphore::new(capacity), state: Mutex::new(state) });
        (Sender(Arc::new(Senders(queue.clone()))), Receiver(queue))
    }

    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=Semaphore::MAX_PERMITS
    }
}

impl<T: OptionalSend> MpscSender<Queues, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), SendError<T>> {
        let Senders(queue) = &*self.0;
        match queue.free_slots.acquire().await {
            // The receiver returns the permit when it takes the message.
            Ok(permit) => permit.forget(),
            Err(_) => return Err(SendError(message)),
        }
        queue.push(message)
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Arc::downgrade(&self.0))
    }
}

impl<T: OptionalSend> MpscWeakSender<Queues, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Sender)
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + OptionalSend {
        // Like a receiver of tokio, it lets other tasks run now and then even if there always is a message.
        coop::cooperative(poll_fn(|context| match self.0.pop(Some(context.waker())) {
            Ok(message) => Poll::Ready(Some(message)),
            Err(TryRecvError::Disconnected) => Poll::Ready(None),
            Err(TryRecvError::Empty) => Poll::Pending,
        }))
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.pop(None)
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender(self.0.clone())
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> WeakSender<T> {
        WeakSender(self.0.clone())
    }
}

impl<T> Drop for Senders<T> {
    /// Closes the queue. The receiver still gets the messages that are in it.
    fn drop(&mut self) {
        let waiting = {
            let mut state = self.0.state.lock();
            state.is_closed = true;
            state.waiting.take()
        };
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.free_slots.close();
        let left = {
            let mut state = self.0.state.lock();
            state.is_closed = true;
            (mem::take(&mut state.messages), state.waiting.take())
        };
        drop(left);
    }
}

#[cfg(test)]
mod tests;
