//! Memory accounting for each client connection: requests that are still arriving, and responses that are not yet sent.
//!
//! One connection must not take all buffer memory, so each has a dynamic threshold: in each direction, it may hold as
//! much as the node still has free. One alone gets half of the limit, busy ones get equal shares, and some is left for
//! the next. Beyond its share, its calls are refused and its watches get backpressure. A connection is closed only if
//! memory is short and it has stopped reading.

use crate::admission::{Access, RETRY_AFTER_MS};
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::threshold::DynamicThreshold;
use dtkv_node_net::accept::Origin;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Messages below this size get twice the share, so that large ones cannot starve the renewals of an application's
/// locks.
pub(crate) const LARGE_BYTES_MIN: usize = 16 << 10;
/// Every connection may hold this much in each direction, however full the node is.
const SHARE_BYTES_MIN: usize = 64 << 10;
/// An account updates the node's totals only in steps of this size, so that small calls touch no shared counter.
const STEP_BYTES: usize = 16 << 10;
/// The memory overhead of a call while the rest of its message arrives.
const CALL_BYTES: usize = 4 << 10;
/// A refusal would take as much memory as an answer of this size.
const REFUSAL_BYTES: usize = 1 << 10;
/// However little memory there is, the largest answer fits into the share of one connection.
const UNSENT_BYTES_MIN: usize = 32 << 20;
/// Headroom for small requests, on top of the limit for large ones.
const SMALL_ARRIVING_BYTES: usize = 8 << 20;
/// A connection that has sent no byte at this many consecutive checks has stalled. Checks are counted instead of time,
/// so that a pause of the node counts only once.
const STALLED_CHECKS: u32 = 5;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Direction {
    Arriving,
    Unsent,
}

/// The bytes that all connections of this node hold, and their limits.
pub(crate) struct Ledger {
    /// Indexed by direction. Signed, because a release can be counted before the reservation that it undoes.
    totals: [AtomicIsize; 2],
    inflight_bytes_max: usize,
    pub message_bytes_max: usize,
    memory: Arc<MemoryMonitor>,
    /// When a watch last took a large event although nothing was free.
    overdrawn_at: Mutex<Option<Instant>>,
}

impl Ledger {
    pub fn new(
        inflight_bytes_max: usize,
        message_bytes_max: usize,
        memory: Arc<MemoryMonitor>,
    ) -> Arc<Ledger> {
        let (totals, overdrawn_at) = Default::default();
        Arc::new(Ledger { totals, inflight_bytes_max, message_bytes_max, memory, overdrawn_at })
    }

    /// The account of a new connection.
    pub fn open(self: &Arc<Self>, origin: Arc<Origin>) -> Arc<Account> {
        let (held, is_watched, has_called) = Default::default();
        Arc::new(Account {
            ledger: self.clone(),
            origin,
            held,
            is_watched,
            has_called,
            long_lived_streams: Arc::default(),
            runtime: Handle::current(),
        })
    }

    /// The bytes in both directions.
    pub fn held(&self) -> usize {
        self.total(Direction::Arriving) + self.total(Direction::Unsent)
    }

    fn total(&self, direction: Direction) -> usize {
        self.totals[direction as usize].load(Relaxed).try_into().unwrap_or(0)
    }

    /// The limit for large requests that are arriving. One message of the largest size always fits, because it may be a
    /// removal that frees memory.
    fn large_arriving_max(&self) -> usize {
        let headroom = usize::try_from(self.memory.growth_headroom() / 4).unwrap_or(usize::MAX);
        headroom.min(self.inflight_bytes_max).max(self.message_bytes_max)
    }

    fn limit(&self, direction: Direction) -> usize {
        match direction {
            Direction::Arriving => self.large_arriving_max() + SMALL_ARRIVING_BYTES,
            Direction::Unsent => self.inflight_bytes_max.max(UNSENT_BYTES_MIN),
        }
    }

    fn free(&self, direction: Direction) -> usize {
        self.limit(direction).saturating_sub(self.total(direction))
    }

    /// Whether one connection may hold this many bytes, if its share is `factor` times the free bytes.
    fn allows(&self, direction: Direction, factor: u64, bytes: usize) -> bool {
        let threshold =
            DynamicThreshold::new(factor, self.limit(direction) as u64, self.total(direction) as u64);
        threshold.allows(bytes as u64)
    }

    /// Whether a watch may take events although nothing is free. Slow readers can hold the whole limit for long, and
    /// small events must still flow, but the size of an event is known only once it is taken. So one large event a
    /// second may exceed the limit, by up to half.
    fn may_overdraw(&self) -> bool {
        self.total(Direction::Unsent) < self.limit(Direction::Unsent) / 2 * 3
            && self.overdrawn_at.lock().is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
    }
}

/// The bytes that one connection holds.
pub(crate) struct Account {
    pub ledger: Arc<Ledger>,
    pub origin: Arc<Origin>,
    /// Indexed by direction.
    held: [AtomicUsize; 2],
    /// Whether a task is running [`Account::close_if_stalled`].
    is_watched: AtomicBool,
    has_called: AtomicBool,
    /// Its reference count is the number of long-lived streams: open watches, and calls that wait for a rate limit.
    pub long_lived_streams: Arc<()>,
    /// For spawning the stall check, because groups also answer on threads outside the runtime.
    runtime: Handle,
}

impl Account {
    /// Reserves memory for a request of this size while the rest of it arrives.
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Result<BufferReservation, Failure> {
        let has_share = bytes >= LARGE_BYTES_MIN || self.has_share(Direction::Arriving, bytes);
        let charge = self.charge(Direction::Arriving, bytes + CALL_BYTES);
        // Measured after our own reservation, so that two large requests cannot both take the last free bytes.
        let others = || self.ledger.total(Direction::Arriving).saturating_sub(charge.bytes);
        let fits = || bytes < LARGE_BYTES_MIN || others() + bytes <= self.ledger.large_arriving_max();
        if (has_share && fits()) || planted::has(Mistake::ArrivalsNotCounted) {
            return Ok(charge);
        }
        let message = format!(
            "{} bytes of requests are still arriving on this node and this one has {bytes}; the limit is {} now, and \
             each connection gets a share. Send less at a time",
            others(),
            self.ledger.large_arriving_max()
        );
        Err(Failure::overloaded(Limit::ArrivingBytes, message, RETRY_AFTER_MS))
    }

    /// Counts the bytes of a response until they are sent. They exist already, so this never fails.
    pub fn count_unsent(self: &Arc<Self>, bytes: usize) -> BufferReservation {
        let bytes = if planted::has(Mistake::UnsentNotCounted) { 0 } else { bytes };
        let charge = self.charge(Direction::Unsent, bytes);
        if self.is_behind() && !self.is_watched.load(SeqCst) && !self.is_watched.swap(true, SeqCst) {
            self.runtime.spawn(self.clone().close_if_stalled());
        }
        charge
    }

    /// Returns true only for the connection's first call, whose keyspace is charged for the cost of accepting the
    /// connection.
    pub fn take_first_call(&self) -> bool {
        !self.has_called.load(Relaxed) && !self.has_called.swap(true, Relaxed)
    }

    /// Checks that the connection may begin another call.
    pub fn check_call(&self) -> Result<(), Failure> {
        if self.has_share(Direction::Unsent, 0) { Ok(()) } else { Err(self.unread_bytes_failure()) }
    }

    /// Checks that the connection may keep an answer, whose size was not known when its call began.
    ///
    /// # Errors
    /// For a read: `OVERLOADED`, beyond the share. A write has happened, so it loses its answer only if that is large and
    /// the node is beyond its limit.
    pub fn check_answer(&self, bytes: usize, access: Access) -> Result<(), Failure> {
        if bytes <= REFUSAL_BYTES || self.has_share(Direction::Unsent, bytes) {
            return Ok(());
        }
        match access {
            Access::Read => Err(self.unread_bytes_failure()),
            Access::Write if bytes < LARGE_BYTES_MIN || self.ledger.free(Direction::Unsent) > 0 => Ok(()),
            Access::Write => {
                let state = self.state();
                let message =
                    format!("{state}, so it dropped an answer of {bytes} bytes; a read shows the result");
                Err(Failure::internal(message).unknown())
            }
        }
    }

    /// Whether a watch may take its next events, however large they are.
    pub fn has_headroom_for_events(&self) -> bool {
        let held = self.held(Direction::Unsent);
        self.ledger.allows(Direction::Unsent, 1, held + 1)
            || (held < SHARE_BYTES_MIN && self.ledger.may_overdraw())
    }

    /// Records an overdraft, if large events have used up the limit. Call it after their bytes are counted.
    pub fn record_events(&self, bytes: usize) {
        if bytes >= LARGE_BYTES_MIN && self.ledger.free(Direction::Unsent) == 0 {
            *self.ledger.overdrawn_at.lock() = Some(Instant::now());
        }
    }

    fn held(&self, direction: Direction) -> usize {
        self.held[direction as usize].load(SeqCst)
    }

    fn has_share(&self, direction: Direction, bytes: usize) -> bool {
        let wanted = self.held(direction) + bytes;
        let factor = if bytes < LARGE_BYTES_MIN { 2 } else { 1 };
        wanted <= SHARE_BYTES_MIN || self.ledger.allows(direction, factor, wanted)
    }

    fn charge(self: &Arc<Self>, direction: Direction, bytes: usize) -> BufferReservation {
        let before = self.held[direction as usize].fetch_add(bytes, SeqCst);
        self.report(direction, before, before + bytes);
        BufferReservation { account: self.clone(), direction, bytes }
    }

    fn report(&self, direction: Direction, before: usize, after: usize) {
        let [before, after] = [before, after].map(|bytes| (bytes - bytes % STEP_BYTES).cast_signed());
        if before != after {
            self.ledger.totals[direction as usize].fetch_add(after - before, Relaxed);
        }
    }

    fn state(&self) -> String {
        format!(
            "{} bytes of responses wait for this connection and {} for all of this node, whose limit is {} \
             (limits.inflight_bytes_max)",
            self.held(Direction::Unsent),
            self.ledger.total(Direction::Unsent),
            self.ledger.limit(Direction::Unsent)
        )
    }

    fn unread_bytes_failure(&self) -> Failure {
        let message = format!("{}; read them, or ask for less at a time", self.state());
        Failure::overloaded(Limit::UnreadBytes, message, RETRY_AFTER_MS)
    }

    /// Whether more than a few small responses wait for the connection.
    pub fn is_behind(&self) -> bool {
        self.held(Direction::Unsent) >= STEP_BYTES
    }

    /// Closes the connection if it stops reading while memory is short. Runs as long as the connection is behind.
    async fn close_if_stalled(self: Arc<Self>) {
        let mut stalled_checks = 0;
        loop {
            let sent = self.origin.sent_bytes();
            tokio::time::sleep(CHECK_INTERVAL).await;
            if !self.is_behind() {
                self.is_watched.store(false, SeqCst);
                // A response may have been queued just before the flag was cleared.
                if !self.is_behind() || self.is_watched.swap(true, SeqCst) {
                    return;
                }
            }
            let is_stalled = self.origin.sent_bytes() == sent || planted::has(Mistake::SlowReaderClosed);
            stalled_checks = if is_stalled { stalled_checks + 1 } else { 0 };
            let is_short = self.ledger.total(Direction::Unsent) > self.ledger.limit(Direction::Unsent) / 3;
            if stalled_checks >= STALLED_CHECKS && is_short {
                tracing::debug!(address = %self.origin.address, "closing a connection that does not read its responses");
                return self.origin.close_now();
            }
        }
    }
}

/// A reservation of bytes in an account, released on drop.
pub(crate) struct BufferReservation {
    account: Arc<Account>,
    direction: Direction,
    bytes: usize,
}

impl Drop for BufferReservation {
    fn drop(&mut self) {
        let before = self.account.held[self.direction as usize].subtract(self.bytes, SeqCst);
        self.account.report(self.direction, before, before - self.bytes);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use dtkv_contract::v1::failure::Reason;
    use dtkv_node_net::tls::PortKind;

    const MIB: usize = 1 << 20;

    /// A node without free memory, on which just one request of this size fits.
    pub(crate) fn full_node(message_bytes_max: usize) -> Arc<Ledger> {
        Ledger::new(8 * MIB, message_bytes_max, Arc::new(MemoryMonitor::of_data_alone(1)))
    }

    pub(crate) fn connect(ledger: &Arc<Ledger>) -> Arc<Account> {
        ledger.open(Arc::new(Origin::new(PortKind::Client, [127, 0, 0, 1].into(), false, None)))
    }

    fn read(account: &Arc<Account>, bytes: usize) -> Result<BufferReservation, Failure> {
        account.check_call()?;
        account.check_answer(bytes, Access::Read)?;
        Ok(account.count_unsent(bytes))
    }

    /// Returns the reservations for those answers of 3,000 reads that the connection may keep.
    fn burst(account: &Arc<Account>, bytes: usize) -> Vec<BufferReservation> {
        (0..3_000).map_while(|_| read(account, bytes).ok()).collect()
    }

    #[tokio::test]
    async fn a_burst_gets_its_share_and_leaves_room_for_small_calls_and_for_others() {
        let ledger = full_node(MIB);
        let first = connect(&ledger);
        let second = connect(&ledger);
        let answers = burst(&first, MIB);
        assert_eq!(answers.len(), 16);
        let refusal = first.check_answer(MIB, Access::Read).unwrap_err();
        assert!(refusal.reason == Reason::Overloaded && !refusal.outcome_unknown);
        assert!(read(&first, 15_000).is_ok() && first.check_answer(MIB, Access::Write).is_ok());
        assert_eq!(burst(&second, MIB).len(), 8);
        drop(answers);
        assert_eq!(ledger.held(), 0);
        let _planted = Mistake::UnsentNotCounted.plant();
        assert_eq!(burst(&first, MIB).len(), 3_000);
    }

    #[tokio::test]
    async fn small_messages_of_many_connections_stay_within_the_limits() {
        let ledger = full_node(MIB);
        let freeze = |_| {
            let account = connect(&ledger);
            let requests: Vec<_> = (0..1_000).map_while(|_| account.reserve(15_000).ok()).collect();
            (requests, burst(&account, 15_000))
        };
        let frozen: Vec<_> = (0..30).map(freeze).collect();
        let bytes: usize =
            frozen.iter().map(|(requests, answers)| 15_000 * (requests.len() + answers.len())).sum();
        assert!(bytes <= 41 * MIB + 30 * 2 * SHARE_BYTES_MIN, "{bytes}");
        let other = connect(&ledger);
        assert!(other.reserve(15_000).is_ok() && read(&other, 15_000).is_ok());
        assert!(other.reserve(MIB).is_err() && read(&other, MIB).is_err());
        assert!(other.check_answer(MIB, Access::Write).is_err_and(|failure| failure.outcome_unknown));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_that_takes_nothing_is_closed_and_only_if_memory_is_short() {
        let ledger = full_node(MIB);
        let frozen = connect(&ledger);
        let slow = connect(&ledger);
        let idle = connect(&ledger);
        let _unread = frozen.count_unsent(MIB);
        tokio::time::sleep(60 * CHECK_INTERVAL).await;
        assert!(!frozen.origin.is_closing());
        let _answers = (slow.count_unsent(100 * MIB), idle.count_unsent(100));
        for _ in 0..20 {
            tokio::time::sleep((STALLED_CHECKS - 1) * CHECK_INTERVAL).await;
            slow.origin.record_sent(1);
        }
        assert_eq!([&frozen, &slow, &idle].map(|it| it.origin.is_closing()), [true, false, false]);
        tokio::time::sleep((STALLED_CHECKS + 2) * CHECK_INTERVAL).await;
        assert!(slow.origin.is_closing());
    }
}
