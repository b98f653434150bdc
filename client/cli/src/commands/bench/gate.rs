//! A counting semaphore that limits the operations in flight of one producer thread. It costs a few nanoseconds per
//! operation, because the producer takes permits, and is woken, in batches.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Permits for operations in flight. One producer thread takes them, and the answers return them.
pub struct Gate {
    capacity: usize,
    /// Number of free permits at which a sleeping producer is woken. Waking it for every answer would cost
    /// more than the operations.
    wake_at: usize,
    free: AtomicUsize,
    is_waiting: AtomicBool,
    is_closed: AtomicBool,
    producer: OnceLock<Thread>,
}

impl Gate {
    pub fn new(capacity: usize) -> Gate {
        Gate {
            capacity,
            wake_at: (capacity / 16).clamp(1, 64),
            free: AtomicUsize::new(capacity),
            is_waiting: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            producer: OnceLock::new(),
        }
    }

    /// Maximum number of permits in use.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Takes all free permits, and waits while there are none. Returns 0 if the gate is closed. Only one
    /// thread may call this.
    pub fn take(&self) -> usize {
        let _ = self.producer.set(thread::current());
        loop {
            if self.is_closed.load(SeqCst) {
                return 0;
            }
            let free = self.free.swap(0, SeqCst);
            if free > 0 {
                return free;
            }
            self.is_waiting.store(true, SeqCst);
            // Check again after setting the flag: an answer in between did not wake this thread.
            if self.free.load(SeqCst) < self.wake_at && !self.is_closed.load(SeqCst) {
                thread::park();
            }
            self.is_waiting.store(false, SeqCst);
        }
    }

    /// Returns permits.
    pub fn release(&self, permits: usize) {
        let free = self.free.fetch_add(permits, SeqCst) + permits;
        if free >= self.wake_at && self.is_waiting.load(SeqCst) && self.is_waiting.swap(false, SeqCst) {
            self.wake();
        }
    }

    /// Ends all current and future waits; [`Gate::take`] returns 0 from now on.
    pub fn close(&self) {
        self.is_closed.store(true, SeqCst);
        self.wake();
    }

    fn wake(&self) {
        if let Some(producer) = self.producer.get() {
            producer.unpark();
        }
    }

    /// Waits until all permits have been returned. Returns false on timeout.
    pub async fn drained(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while self.free.load(SeqCst) < self.capacity {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_checker::wait::eventually_blocking;
    use std::sync::Arc;

    #[test]
    fn capacity_is_never_exceeded_and_the_producer_always_wakes() {
        for capacity in [1, 3, 1000] {
            let gate = Arc::new(Gate::new(capacity));
            let (send, receive) = std::sync::mpsc::channel::<usize>();
            let answers = {
                let gate = gate.clone();
                thread::spawn(move || receive.into_iter().for_each(|permits| gate.release(permits)))
            };
            let mut taken = 0;
            while taken < 100_000 {
                let permits = gate.take();
                assert!((1..=capacity).contains(&permits));
                taken += permits;
                (0..permits).for_each(|_| send.send(1).unwrap());
            }
            drop(send);
            answers.join().unwrap();
            assert_eq!(gate.free.load(SeqCst), capacity);
        }
    }

    #[test]
    fn closing_wakes_the_producer() {
        let gate = Arc::new(Gate::new(1));
        assert_eq!(gate.take(), 1);
        let closer = {
            let gate = gate.clone();
            thread::spawn(move || {
                eventually_blocking("the producer waits", || gate.is_waiting.load(SeqCst));
                gate.close();
            })
        };
        // Only the first thread that called `take` is woken, which is this one.
        assert_eq!(gate.take(), 0);
        closer.join().unwrap();
    }

    #[tokio::test]
    async fn gate_is_drained_when_all_permits_are_returned() {
        let gate = Gate::new(2);
        assert_eq!(gate.take(), 2);
        gate.release(1);
        assert!(!gate.drained(Duration::from_millis(5)).await);
        gate.release(1);
        assert!(gate.drained(Duration::from_millis(5)).await);
    }
}
