//! Threads and blocking primitives that also work in a simulation, where any other way to block would stop all
//! simulated processes.

use crate::{is_simulated, simulation};
use parking_lot::MutexGuard;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinHandle, unconstrained};

/// Like tokio's function of this name.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let Some(simulation) = simulation() else { return tokio::task::spawn_blocking(work) };
    let (send, result) = oneshot::channel();
    let thread = simulation.thread(Box::new(move || drop(send.send(work()))));
    tokio::spawn(async move {
        thread.await;
        result.await.expect("the work has panicked")
    })
}

/// A long-running thread.
pub struct Thread(Running);

enum Running {
    Real(std::thread::JoinHandle<()>),
    Simulated(JoinHandle<()>),
}

impl Thread {
    /// Starts a thread.
    ///
    /// # Panics
    /// When the operating system refuses.
    pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Thread {
        if is_simulated() {
            return Thread(Running::Simulated(spawn_blocking(work)));
        }
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(work);
        Thread(Running::Real(thread.expect("the operating system starts a thread at the start of the node")))
    }

    /// Waits for the thread to end, unless the thread itself calls this. Returns false if it has panicked.
    pub fn join(self) -> bool {
        match self.0 {
            Running::Real(thread) => {
                thread.thread().id() == std::thread::current().id() || thread.join().is_ok()
            }
            // Nothing waits while a simulated process is being killed.
            Running::Simulated(task) => {
                !simulation().is_some_and(|simulation| simulation.may_block()) || block_on(task).is_ok()
            }
        }
    }
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks this thread until a future is ready.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(unconstrained(future));
    if let Some(simulation) = simulation() {
        let mut result = None;
        simulation.block_on(pin!(async { result = Some(future.await) }));
        return result.expect("the future was ready");
    }
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => std::thread::park(),
        }
    }
}

/// Blocks this thread for some time.
pub fn sleep(time: Duration) {
    if is_simulated() { block_on(tokio::time::sleep(time)) } else { std::thread::sleep(time) }
}

/// A preemption point: lets a simulation run other threads here. Call it where the thread holds no lock, and
/// interleavings matter.
#[inline]
pub fn preemption_point() {
    if let Some(simulation) = simulation().filter(|simulation| simulation.may_block()) {
        simulation.preempt();
    }
}

/// Like `parking_lot::Condvar`, but with spurious wakeups.
#[derive(Debug, Default)]
pub struct Condvar {
    real: parking_lot::Condvar,
    simulated: Notify,
}

impl Condvar {
    /// Wakes one thread that waits.
    #[inline]
    pub fn notify_one(&self) {
        if is_simulated() { self.simulated.notify_one() } else { _ = self.real.notify_one() }
    }

    /// Wakes all threads that wait.
    pub fn notify_all(&self) {
        if is_simulated() { self.simulated.notify_waiters() } else { _ = self.real.notify_all() }
    }

    /// Releases the lock until the next notification.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        if is_simulated() {
            MutexGuard::unlocked(guard, || block_on(self.simulated.notified()))
        } else {
            self.real.wait(guard)
        }
    }

    /// Like [`Condvar::wait`], for at most this long.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, time: Duration) {
        if is_simulated() {
            _ = MutexGuard::unlocked(guard, || {
                block_on(tokio::time::timeout(time, self.simulated.notified()))
            })
        } else {
            _ = self.real.wait_for(guard, time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_can_block_more_often_than_its_budget_allows() {
        for number in 0..1_000 {
            let (send, receive) = oneshot::channel();
            let thread = Thread::spawn("sender", move || send.send(number).unwrap());
            assert_eq!(block_on(receive), Ok(number));
            assert!(thread.join());
        }
    }

    #[test]
    fn a_join_reports_a_panic() {
        assert!(!Thread::spawn("failing", || panic!("a test wants it")).join());
    }
}
