//! Cooperative scheduling for plain watches.
//!
//! Each has a task, and one write can wake thousands. The runtime serves tasks in order of arrival, so every step of another
//! keyspace's call would wait behind them all. Instead, a watch takes a *turn* before it looks for its next response, and
//! each keyspace gets a few turns in each pass of the runtime. A watch that waits is woken by no event, and its next
//! response has all of them.
//!
//! A turn is no permit, and is not given back: a stream whose client does not read is not polled, and would keep it.

use dtkv_node_base::ids::{FlowId, GroupId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Enough for their responses to share the writes to a socket.
const TURNS_PER_PASS: usize = 32;

#[derive(Default)]
pub(crate) struct Turns(Mutex<State>);

#[derive(Default)]
struct State {
    /// The turns that were taken without waiting since the last pass.
    taken: usize,
    /// Only flows with waiters. [`Turns::hand_out`] runs while there are any.
    waiting: BTreeMap<FlowId, VecDeque<oneshot::Sender<()>>>,
}

impl Turns {
    /// Waits only for tasks that are ready to run, never for time.
    pub async fn take(self: &Arc<Self>, group: GroupId) {
        if let Some(turn) = self.enqueue(FlowId::of(group.0)) {
            // It fails only when the runtime stops.
            let _ = turn.await;
        }
    }

    /// None if the caller need not wait.
    fn enqueue(self: &Arc<Self>, flow: FlowId) -> Option<oneshot::Receiver<()>> {
        let mut state = self.0.lock();
        if state.taken < TURNS_PER_PASS {
            state.taken += 1;
            return None;
        }
        let is_first = state.waiting.is_empty();
        let (sender, turn) = oneshot::channel();
        state.waiting.entry(flow).or_default().push_back(sender);
        drop(state);
        if is_first {
            tokio::spawn(self.clone().hand_out());
        }
        Some(turn)
    }

    async fn hand_out(self: Arc<Self>) {
        loop {
            tokio::task::yield_now().await;
            let mut state = self.0.lock();
            for waiters in state.waiting.values_mut() {
                let count = waiters.len().min(TURNS_PER_PASS);
                for waiter in waiters.drain(..count) {
                    // The watch may have ended.
                    let _ = waiter.send(());
                }
            }
            state.waiting.retain(|_, waiters| !waiters.is_empty());
            if state.waiting.is_empty() {
                state.taken = 0;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::task::JoinSet;

    const FLOOD: usize = 100 * TURNS_PER_PASS;

    #[tokio::test]
    async fn a_watch_does_not_wait_behind_those_of_another_keyspace() {
        let (turns, order) = (Arc::new(Turns::default()), Arc::new(Mutex::new(Vec::new())));
        let mut watches = JoinSet::new();
        for group in std::iter::repeat_n(GroupId(1), FLOOD).chain([GroupId(2)]) {
            let turn = turns.enqueue(FlowId::of(group.0));
            let order = order.clone();
            watches.spawn(async move {
                if let Some(turn) = turn {
                    turn.await.unwrap();
                }
                order.lock().push(group);
            });
        }
        watches.join_all().await;
        let position = order.lock().iter().position(|group| *group == GroupId(2)).unwrap();
        assert!(position < FLOOD / 2, "{position} came first");
        assert!(turns.take(GroupId(1)).now_or_never().is_some(), "nobody waits any more");
    }

    #[tokio::test(start_paused = true)]
    async fn watches_that_are_not_polled_delay_no_other() {
        let (turns, began) = (Arc::new(Turns::default()), tokio::time::Instant::now());
        let _unpolled = Vec::from_iter((0..FLOOD).map(|_| turns.enqueue(FlowId::of(1))));
        turns.take(GroupId(1)).await;
        assert_eq!(tokio::time::Instant::now(), began);
    }
}
