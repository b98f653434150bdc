//! Shares the time of processors and disks among keyspaces.
//!
//! A node estimates the `work` of each call that enters it, and compares its `latency` with the usual one. When the calls of a
//! keyspace become slow, `keyspace::relief` compares the `loads` and lowers the `pace` of the busiest one. Its calls then
//! wait for their turn, in the order of their arrival. The pace rises again by itself.

mod latency;
pub(crate) mod loads;
mod pace;
pub(crate) mod work;

use crate::admission::Hold;
use crate::caller::Caller;
use crate::service::Service;
use dtkv_contract::keyspace::numbers_of;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use latency::Latency;
use pace::Pace;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedMutexGuard};
use work::{QUEUES, Queue, Work};

const WAIT_MAX: Duration = Duration::from_secs(10);
/// The pace may rise while a call waits.
const SLEEP_MAX: Duration = Duration::from_millis(100);
/// However low the pace, a queue moves by its length in this part of the time that its calls may wait. Otherwise calls that
/// came together would run out of time together, and begin in a burst.
const DRAIN_PART: f64 = 0.7;
/// What a waiting call holds besides its request.
const WAITING_BYTES: usize = 2 << 10;

/// The keyspaces that clients have used through this node, by number.
#[derive(Default)]
pub(crate) struct Meters {
    all: RwLock<BTreeMap<u32, Arc<Meter>>>,
    slow_call: Arc<Notify>,
}

/// The calls of one keyspace that enter this node.
struct Meter {
    pace: Mutex<Pace>,
    latency: Mutex<Latency>,
    /// Each is held by the call at its head. These locks are fair. Every waiting call has a reference.
    queues: [Arc<tokio::sync::Mutex<()>>; QUEUES],
    slow_call: Arc<Notify>,
}

/// One call, frame or response of a watch.
pub(crate) struct Turn {
    meter: Arc<Meter>,
    group: GroupId,
    work: Work,
    began: Instant,
}

/// When a call that arrives now begins at the latest. Half of its time is left for its work.
pub(crate) fn latest_turn(deadline: Instant) -> Instant {
    let now = clock::now();
    now + WAIT_MAX.min(deadline.saturating_duration_since(now) / 2)
}

impl Service {
    pub(crate) fn latest_turn_of(&self, caller: Caller) -> Instant {
        caller.latest_turn.unwrap_or_else(|| latest_turn(self.deadline_of(caller)))
    }

    /// None for a numbered group. The caller must have rights in the keyspace, or it could have another team paced.
    pub(crate) fn turn(&self, group: GroupId, work: impl FnOnce() -> Work) -> Option<Turn> {
        let (number, _) = numbers_of(group.0)?;
        let known = self.0.meters.all.read().get(&number).cloned();
        let meter = known.or_else(|| self.add_meter(group))?;
        Some(Turn { meter, group, work: work(), began: clock::now() })
    }

    /// Also forgets the keyspaces that are gone.
    fn add_meter(&self, group: GroupId) -> Option<Arc<Meter>> {
        let catalog = self.0.store.catalog();
        let number = catalog.of_group(group.0)?.number;
        let new = Meter::new(self.0.meters.slow_call.clone());
        let mut all = self.0.meters.all.write();
        *all = catalog.all().filter_map(|keyspace| all.remove_entry(&keyspace.number)).collect();
        Some(all.entry(number).or_insert(Arc::new(new)).clone())
    }

    /// Counts work that is done already. Later calls wait for it.
    pub(crate) fn add_work(&self, group: GroupId, work: Work) {
        if let Some(turn) = self.turn(group, || work) {
            turn.meter.pace.lock().add(work, turn.began);
        }
    }

    /// Returns when a request of this size may begin, at the latest at `until`.
    ///
    /// # Errors
    /// `OVERLOADED`, if it would have to wait and the keyspace has its share of the memory for calls.
    pub(crate) async fn await_turn(
        &self,
        turn: &mut Turn,
        bytes: usize,
        until: Instant,
    ) -> Result<(), Failure> {
        if turn.try_begin() {
            return Ok(());
        }
        let _hold = self.hold_waiting(turn.group, bytes)?;
        // Boxed, so that other calls do not carry its state.
        Box::pin(self.queue_turn(turn, until, pending())).await;
        Ok(())
    }

    /// Reserves memory for a request of this size while it waits.
    pub(crate) fn hold_waiting(&self, group: GroupId, bytes: usize) -> Result<Hold, Failure> {
        self.0.budget.take(group, bytes + WAITING_BYTES)
    }

    /// Waits with a turn that could not begin at once. It also begins when `hurry` completes.
    pub(crate) async fn queue_turn(&self, turn: &mut Turn, until: Instant, hurry: impl Future<Output = ()>) {
        let patience = until.saturating_duration_since(turn.began).min(turn.work.wait_max);
        turn.meter.pace.lock().note_delay(turn.began);
        let _head = tokio::select! {
            biased;
            head = turn.meter.reach_head(turn.work.queue, patience) => Some(head),
            () = tokio::time::sleep(patience) => None,
            () = self.0.stopping.cancelled() => None,
            () = hurry => None,
        };
        turn.began = clock::now();
        turn.meter.pace.lock().add(turn.work, turn.began);
    }

    /// Delays the next step of a watch by at most `wait_max`. A watch that cannot wait goes on rather than ends.
    pub(crate) async fn pace_watch(&self, group: GroupId, work: Work, wait_max: Duration) {
        if wait_max.is_zero() {
            self.add_work(group, work);
        } else if let Some(mut turn) = self.turn(group, || work) {
            let until = turn.began + wait_max;
            let _ = self.await_turn(&mut turn, 0, until).await;
        }
    }
}

impl Meter {
    fn new(slow_call: Arc<Notify>) -> Meter {
        let now = clock::now();
        Meter {
            pace: Mutex::new(Pace::new(now)),
            latency: Mutex::new(Latency::new(now)),
            queues: Default::default(),
            slow_call,
        }
    }

    /// Returns when the work of all earlier calls in the queue is paid for, or when the queue has to move.
    async fn reach_head(&self, queue: Queue, patience: Duration) -> OwnedMutexGuard<()> {
        let lock = &self.queues[queue as usize];
        let length = || Arc::strong_count(lock) - 1;
        let place = length() + 1;
        let head = lock.clone().lock_owned().await;
        let reached = clock::now();
        loop {
            let now = clock::now();
            let due = reached + patience.mul_f64(DRAIN_PART / length().max(place) as f64);
            let Some(delay) = self.pace.lock().delay(queue, now).filter(|_| now < due) else { return head };
            tokio::time::sleep(delay.min(due - now).min(SLEEP_MAX)).await;
        }
    }
}

impl Turn {
    /// Begins it, unless it has to wait.
    pub fn try_begin(&self) -> bool {
        let (queue, mut pace) = (self.work.queue, self.meter.pace.lock());
        let is_first = || self.meter.queues[queue as usize].try_lock().is_ok();
        let may_begin = !pace.is_limited() || pace.delay(queue, self.began).is_none() && is_first();
        if may_begin {
            pace.add(self.work, self.began);
        }
        may_begin
    }

    /// To be called after a success.
    pub fn end(self, answer_bytes: usize) {
        let (now, queue) = (clock::now(), self.work.queue);
        let answer = Work::of_answer(queue, answer_bytes);
        self.meter.pace.lock().add(answer, now);
        // A large call is slow by itself.
        if self.work.is_small()
            && answer.is_small()
            && self.meter.latency.lock().note((self.group, queue), now - self.began, now)
        {
            self.meter.slow_call.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_that_came_together_begin_one_by_one_at_any_pace() {
        const PATIENCE: Duration = Duration::from_millis(200);
        let (meter, began) = (Meter::new(Arc::default()), clock::now());
        let call = async |_| {
            let _head = meter.reach_head(Queue::Writes, PATIENCE).await;
            let (mut pace, now) = (meter.pace.lock(), clock::now());
            pace.cut(0.0, 1.0, now);
            pace.add(Work::new(Queue::Writes, 1e6), now);
            now - began
        };
        let waits = futures::future::join_all((0..20).map(call)).await;
        assert!(waits.is_sorted_by(|one, next| *one + PATIENCE / 40 <= *next), "{waits:?}");
        // At its pace, each call would have waited this long.
        assert!(waits[19] < WAIT_MAX, "{waits:?}");
    }
}
