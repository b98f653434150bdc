//! Fair scheduling of wakeups for plain watches, against a thundering herd.
//!
//! Each watch has a task, and one write can wake thousands. The runtime serves tasks in order of arrival, so every step
//! of another keyspace's call would wait behind them all. Instead, wakeups are queued, and each keyspace gets a few in
//! each round of the runtime. The next response of a watch has all events that came while it waited.
//!
//! A wakeup is not a permit that must be returned: a stream whose client does not read is not polled, and would keep
//! it.

use dtkv_node_base::ids::{FlowId, GroupId};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Poll, Wake, Waker};
use tokio::runtime::Handle;

/// Wakeups for each keyspace, round and thread of the runtime. Enough for their responses to share the writes to a
/// socket.
const WAKEUPS_PER_THREAD: usize = 4;

pub(crate) struct WakeScheduler {
    /// For spawning the dispatcher, because events are also delivered on threads outside the runtime.
    runtime: Handle,
    per_round: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The wakeups that were granted without queuing since the queues were last empty.
    taken: usize,
    /// The queue of each flow that has waiters. [`WakeScheduler::dispatch`] runs while there are any.
    waiting: BTreeMap<FlowId, VecDeque<Arc<Waiter>>>,
}

/// The scheduling state of one watch. As a waker, it wakes the watch's task once the scheduler allows it.
pub(crate) struct Waiter {
    /// Weak, because its queue may hold this waiter.
    scheduler: Weak<WakeScheduler>,
    flow: FlowId,
    task: AtomicWaker,
    /// Changes only under the lock of the queue, in which it has at most one entry.
    is_queued: AtomicBool,
}

impl Waiter {
    /// Waits until the scheduler lets this watch run. That depends only on other runnable tasks, never on a timer.
    pub async fn wait_until_scheduled(self: &Arc<Self>) {
        self.take_or_enqueue();
        poll_fn(|context| {
            self.task.register(context.waker());
            if self.is_queued.load(Ordering::Acquire) { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// A waker that wakes `task` through the scheduler.
    pub fn waker(self: &Arc<Self>, task: &Waker) -> Waker {
        self.task.register(task);
        self.clone().into()
    }

    fn take_or_enqueue(self: &Arc<Self>) -> bool {
        self.scheduler.upgrade().is_none_or(|scheduler| scheduler.take_or_enqueue(self))
    }
}

impl Wake for Waiter {
    fn wake(self: Arc<Self>) {
        if self.take_or_enqueue() {
            self.task.wake();
        }
    }
}

impl WakeScheduler {
    pub fn new(runtime: Handle) -> Arc<WakeScheduler> {
        let per_round = WAKEUPS_PER_THREAD * runtime.metrics().num_workers();
        Arc::new(WakeScheduler { runtime, per_round, state: Mutex::default() })
    }

    pub fn waiter(self: &Arc<Self>, group: GroupId) -> Arc<Waiter> {
        let scheduler = Arc::downgrade(self);
        let flow = FlowId::of(group.0);
        Arc::new(Waiter { scheduler, flow, task: AtomicWaker::new(), is_queued: AtomicBool::new(false) })
    }

    /// Returns true if the waiter may run now. Otherwise it is queued, and its task is woken later.
    fn take_or_enqueue(self: &Arc<Self>, waiter: &Arc<Waiter>) -> bool {
        let mut state = self.state.lock();
        if state.taken < self.per_round {
            state.taken += 1;
            return true;
        }
        if waiter.is_queued.swap(true, Ordering::AcqRel) {
            return false;
        }
        let is_first = state.waiting.is_empty();
        state.waiting.entry(waiter.flow).or_default().push_back(waiter.clone());
        drop(state);
        if is_first {
            self.runtime.spawn(self.clone().dispatch());
        }
        false
    }

    async fn dispatch(self: Arc<Self>) {
        loop {
            tokio::task::yield_now().await;
            let (waiters, is_last) = self.next_round();
            waiters.iter().for_each(|waiter| waiter.task.wake());
            if is_last {
                return;
            }
        }
    }

    /// Dequeues the waiters of the next round. Also returns whether the queues are now empty.
    fn next_round(&self) -> (Vec<Arc<Waiter>>, bool) {
        let mut state = self.state.lock();
        let mut chosen = Vec::new();
        for waiters in state.waiting.values_mut() {
            let count = waiters.len().min(self.per_round);
            chosen.extend(waiters.drain(..count));
        }
        chosen.iter().for_each(|waiter| waiter.is_queued.store(false, Ordering::Release));
        state.waiting.retain(|_, waiters| !waiters.is_empty());
        let is_last = state.waiting.is_empty();
        if is_last {
            state.taken = 0;
        }
        (chosen, is_last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    const FLOOD: usize = 100 * WAKEUPS_PER_THREAD;

    /// Records the group of each task that is woken.
    struct Task(u32, Arc<Mutex<Vec<u32>>>);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.1.lock().push(self.0);
        }
    }

    #[tokio::test]
    async fn a_watch_does_not_wait_behind_those_of_another_keyspace() {
        let scheduler = WakeScheduler::new(Handle::current());
        let woken = Arc::new(Mutex::new(Vec::new()));
        for group in std::iter::repeat_n(1, FLOOD).chain([2]) {
            let task = Waker::from(Arc::new(Task(group, woken.clone())));
            let waker = scheduler.waiter(GroupId(group)).waker(&task);
            waker.wake_by_ref();
            waker.wake();
        }
        // Each of these has used two wakeups.
        let at_once = WAKEUPS_PER_THREAD / 2;
        assert_eq!(woken.lock().len(), at_once);
        scheduler.waiter(GroupId(1)).wait_until_scheduled().await;
        let position = woken.lock().iter().position(|group| *group == 2);
        assert_eq!((position, woken.lock().len()), (Some(at_once + WAKEUPS_PER_THREAD), FLOOD + 1));
        assert!(
            scheduler.waiter(GroupId(1)).wait_until_scheduled().now_or_never().is_some(),
            "nobody waits any more"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn watches_that_are_not_polled_delay_no_other() {
        let scheduler = WakeScheduler::new(Handle::current());
        let began = tokio::time::Instant::now();
        for _ in 0..FLOOD {
            scheduler.waiter(GroupId(1)).waker(Waker::noop()).wake();
        }
        scheduler.waiter(GroupId(1)).wait_until_scheduled().await;
        assert_eq!(tokio::time::Instant::now(), began);
    }
}
