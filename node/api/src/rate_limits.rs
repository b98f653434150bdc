//! Measures the rates of each keyspace, and enforces its rate limits with token buckets.
//!
//! A call reserves the tokens for its `cost` when it arrives, so the `bucket` knows at once when it may begin. The call then
//! sleeps until that time, or is refused. No queue is needed for calls to begin in order. Each node counts only the calls
//! that enter at it, and keeps their `usage` for each keyspace.

mod bucket;
pub(crate) mod cost;
mod usage;

use crate::admission::{Budget, BudgetPermit};
use crate::service::Service;
use cost::Cost;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::KeyspaceActivity;
use dtkv_node_base::clock;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_raft::store::Store;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use usage::{Delay, Usage};

const WAIT_MAX: Duration = Duration::from_secs(10);
/// A call keeps its timeout divided by this for its work, so that waiting does not lead to an unknown outcome.
const WORK_TIME_DIVISOR: u32 = 4;
const WORK_TIME_MIN: Duration = Duration::from_millis(100);
/// Bounds of the retry delay. The Rust library pauses all writes to a shard for that time, renewals too, so it stays
/// well below a second.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(10);
const RETRY_AFTER_MAX: Duration = Duration::from_millis(500);
/// Waiting calls leave one in this many of a connection's streams, and of a pipe's frames, to renewals and other
/// keyspaces. The streams of watches count as taken.
pub(crate) const HEADROOM_DIVISOR: usize = 4;
/// Waiting calls take at most the memory for calls divided by this, to leave the rest to renewals and other keyspaces.
const WAITING_MEMORY_DIVISOR: usize = 4;
/// The memory overhead of a waiting call.
const WAITING_BYTES: usize = 2 << 10;

/// The rates and token buckets of the keyspaces that clients have used through this node.
pub(crate) struct Meters {
    by_number: RwLock<BTreeMap<u32, Arc<Mutex<Usage>>>>,
    waiting: Arc<Budget>,
}

/// The cost of one call or frame, and the buckets that it is charged to.
pub(crate) struct Ticket {
    usage: Arc<Mutex<Usage>>,
    group: GroupId,
    cost: Cost,
    /// The tokens that were taken in advance for the bytes of the answer.
    prepaid: AtomicUsize,
}

/// The tokens of a call that has to wait, and its memory until then.
pub(crate) struct Reservation {
    begins: Instant,
    _permits: [BudgetPermit; 2],
}

/// Refunds the tokens of a call that is dropped while it waits. Otherwise, callers that give up could take all of them.
struct Waiting<'a> {
    ticket: &'a Ticket,
    since: Instant,
    has_ended: bool,
}

impl Waiting<'_> {
    fn end(&mut self) {
        self.has_ended = true;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.ticket.usage.lock().cancel(self.ticket.cost, self.since, clock::now());
        }
    }
}

impl Meters {
    pub fn new(inflight_bytes_max: usize) -> Meters {
        let unit = "bytes of requests that wait for a rate limit";
        let waiting = Budget::new(Limit::RateQueue, inflight_bytes_max / WAITING_MEMORY_DIVISOR, unit);
        Meters { by_number: RwLock::default(), waiting }
    }

    /// Applies a new copy of the catalog, and forgets the keyspaces that are gone.
    pub fn update_limits(&self, store: &Store) {
        let mut all = self.by_number.write();
        let catalog = store.catalog();
        let kept = catalog.all().filter_map(|keyspace| all.remove_entry(&keyspace.number)).collect();
        *all = kept;
        for (number, usage) in all.iter() {
            usage.lock().set_limits(catalog.rate_limits(*number));
        }
    }
}

/// How long a call with this deadline may wait for tokens.
pub(crate) fn wait_max(deadline: Instant) -> Duration {
    let left = deadline.saturating_duration_since(clock::now());
    let for_work = WORK_TIME_MIN.max(left / WORK_TIME_DIVISOR);
    left.saturating_sub(for_work).min(WAIT_MAX)
}

/// Caps the retry delay of a refusal.
pub(crate) fn retry_within(failure: Failure, time: Duration) -> Failure {
    let ms_max = time.clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX).as_millis() as u32;
    Failure { retry_after_ms: failure.retry_after_ms.map(|ms| ms.min(ms_max)), ..failure }
}

/// The refusal for a caller of HTTP/1 that closes its side of the connection while it waits.
pub(crate) fn hung_up() -> Failure {
    let message =
        "the call was waiting for a rate limit when you closed your side of the connection; keep it open";
    Failure::overloaded(Limit::Rate, message, RETRY_AFTER_MAX.as_millis() as u32)
}

impl Service {
    /// A ticket for a call to a shard; `None` for a numbered group. The caller must have rights in the keyspace, or it
    /// could use up another team's tokens.
    pub(crate) fn ticket(&self, group: GroupId, cost: impl FnOnce() -> Option<Cost>) -> Option<Ticket> {
        let (number, _) = numbers_of(group.0)?;
        let cost = cost()?;
        let known = self.0.meters.by_number.read().get(&number).cloned();
        let usage = known.or_else(|| self.add_meter(group))?;
        Some(Ticket { usage, group, cost, prepaid: AtomicUsize::new(0) })
    }

    fn add_meter(&self, group: GroupId) -> Option<Arc<Mutex<Usage>>> {
        // Locked first, so that `update_limits` cannot miss a meter that has the limits of an older catalog.
        let mut all = self.0.meters.by_number.write();
        let catalog = self.0.store.catalog();
        let number = catalog.of_group(group.0)?.number;
        let new = || Arc::new(Mutex::new(Usage::new(catalog.rate_limits(number), clock::now())));
        Some(all.entry(number).or_insert_with(new).clone())
    }

    /// The rates of a keyspace. The other fields are left empty.
    pub(crate) fn rates_of(&self, number: u32) -> KeyspaceActivity {
        let usage = self.0.meters.by_number.read().get(&number).cloned();
        usage.map(|usage| usage.lock().activity(clock::now())).unwrap_or_default()
    }

    /// Charges the buckets for work that cannot wait. Later calls wait instead.
    pub(crate) fn add_debt(&self, group: GroupId, cost: Cost) {
        if let Some(ticket) = self.ticket(group, || Some(cost)) {
            ticket.begin_in_debt();
        }
    }

    /// Returns when the call may begin. If the future is dropped before that, the tokens are refunded.
    ///
    /// # Errors
    /// See [`Service::reserve_tokens`].
    pub(crate) async fn await_tokens(&self, ticket: &Ticket, wait_max: Duration) -> Result<(), Failure> {
        if !ticket.try_begin() {
            let reservation = self.reserve_tokens(ticket, wait_max)?;
            let mut waiting = Waiting { ticket, since: clock::now(), has_ended: false };
            self.await_reservation(&reservation, pending()).await;
            waiting.end();
        }
        Ok(())
    }

    /// Takes the tokens for a call that could not begin at once.
    ///
    /// # Errors
    /// `OVERLOADED`, if the call would wait for longer than `wait_max`, or too many bytes are waiting. No tokens are
    /// taken then.
    pub(crate) fn reserve_tokens(&self, ticket: &Ticket, wait_max: Duration) -> Result<Reservation, Failure> {
        let group = ticket.group;
        let bytes = ticket.cost.bytes;
        let _permits = [
            self.0.meters.waiting.take(group, bytes + WAITING_BYTES)?,
            self.reserve_while_waiting(group, bytes)?,
        ];
        let now = clock::now();
        match ticket.reserve(wait_max, now) {
            Ok(delay) => Ok(Reservation { begins: now + delay, _permits }),
            Err(delay) => Err(self.over_limit(group, delay, wait_max)),
        }
    }

    /// Waits for reserved tokens, or until `hurry` completes.
    pub(crate) async fn await_reservation(&self, reservation: &Reservation, hurry: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(reservation.begins.into()) => {}
            () = self.0.stopping.cancelled() => {}
            () = hurry => {}
        }
    }

    /// Reserves memory for a request of this size while it waits.
    pub(crate) fn reserve_while_waiting(
        &self,
        group: GroupId,
        bytes: usize,
    ) -> Result<BudgetPermit, Failure> {
        self.0.budget.take(group, bytes + WAITING_BYTES)
    }

    fn over_limit(&self, group: GroupId, delay: Delay, wait_max: Duration) -> Failure {
        let catalog = self.0.store.catalog();
        let name = catalog.of_group(group.0).map_or("", |keyspace| keyspace.name.as_str());
        let message = format!(
            "keyspace {name} is at its rate limit of {} {} a second on this node; try again, call less often, or raise \
             the limit with dtkv keyspace set",
            delay.limit, delay.unit
        );
        let retry_after = delay.time.saturating_sub(wait_max).clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX);
        Failure::overloaded(Limit::Rate, message, retry_after.as_millis() as u32)
    }
}

impl Ticket {
    /// Takes the call's tokens, unless it would have to wait for them.
    pub fn try_begin(&self) -> bool {
        self.reserve(Duration::ZERO, clock::now()).is_ok()
    }

    fn reserve(&self, wait_max: Duration, now: Instant) -> Result<Duration, Delay> {
        let mut usage = self.usage.lock();
        let delay = usage.reserve(self.cost, wait_max, now)?;
        self.prepaid.store(usage.prepayment(self.cost), Ordering::Relaxed);
        Ok(delay)
    }

    /// Takes the call's tokens without waiting, as debt if necessary.
    pub fn begin_in_debt(&self) {
        self.usage.lock().add_debt(self.cost, clock::now());
    }

    /// Charges for the answer of a call that has succeeded.
    pub fn end(self, answer_bytes: usize) {
        let prepaid = self.prepaid.swap(0, Ordering::Relaxed);
        self.usage.lock().charge_answer(self.cost, prepaid, answer_bytes, clock::now());
    }
}

impl Drop for Ticket {
    /// Refunds the prepayment of a call that has failed, and so has no answer.
    fn drop(&mut self) {
        let prepaid = *self.prepaid.get_mut();
        if prepaid > 0 {
            self.usage.lock().refund(prepaid);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_keeps_a_part_of_its_timeout_for_its_work() {
        let of_timeout = |ms| wait_max(clock::now() + Duration::from_millis(ms));
        assert_eq!(
            [of_timeout(0), of_timeout(100), of_timeout(3_600_000)],
            [Duration::ZERO, Duration::ZERO, WAIT_MAX]
        );
        assert!(of_timeout(4_000) <= Duration::from_secs(3));
    }
}
