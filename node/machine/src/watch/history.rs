//! The event history: a bounded buffer of one group's recent events, shared by all its watches.
//!
//! A group's share of the node's memory can be smaller than one entry, and such an entry must not end the watches of
//! other keys. So entries wait for their dispatch in a separate reserve. Afterwards, an entry that is larger than the
//! share stays in the history without its large values or, if that is not enough, without any values.

use crate::tree::{Event, EventKind};
use bytes::Bytes;
use dtkv_contract::limits::REQUEST_BYTES_MAX;
use dtkv_node_base::clock;
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::threshold::DynamicThreshold;
use prometheus::IntGauge;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Maximum age of events in a group that has had no watch here recently. Some history is still needed for watches that
/// fail over from a lost node.
const UNWATCHED_AGE_MAX: Duration = Duration::from_secs(30);
/// This fraction of the node's memory for history is the reserve for entries that wait for their dispatch.
const RESERVE_DIVISOR: u64 = 16;
/// However little memory there is, the reserve holds the largest request and the overhead of its events.
pub(super) const RESERVE_BYTES_MIN: u64 = REQUEST_BYTES_MAX as u64 + (1 << 20);
/// An entry that is too large for the history loses values above this size first.
const SMALL_VALUE_BYTES: usize = 4 << 10;

/// The events of one log entry.
#[derive(Debug)]
pub struct EntryEvents {
    /// Index of the entry.
    pub index: u64,
    /// When the leader accepted the entry.
    pub time_ms: u64,
    /// The events, in the order in which they were applied.
    pub events: Vec<Event>,
    bytes: u64,
    at: Instant,
    /// The number of references to this entry from the queues of streams.
    queued: AtomicU64,
}

impl EntryEvents {
    pub(super) fn new(index: u64, time_ms: u64, events: Vec<Event>) -> EntryEvents {
        let bytes = events.iter().map(|event| event.bytes() as u64).sum();
        EntryEvents { index, time_ms, events, bytes, at: clock::now(), queued: AtomicU64::new(0) }
    }

    /// Memory that the events take while they are referenced.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the value of this event was too large for the history.
    pub(super) fn lacks_value(&self, at: u32) -> bool {
        let event = &self.events[at as usize];
        event.kind == EventKind::Put && event.value.is_none()
    }

    /// A copy without the values of more than `value_bytes`, if that copy takes at most `bytes_max`.
    fn without_values_above(&self, value_bytes: usize, bytes_max: u64) -> Option<EntryEvents> {
        let is_small = |value: &&Bytes| value.len() <= value_bytes;
        let values = self.events.iter().filter_map(|event| event.value.as_ref());
        let bytes =
            self.bytes - values.filter(|value| !is_small(value)).map(|value| value.len() as u64).sum::<u64>();
        // Small values are copied, because they share the buffer of the whole entry.
        let copy = |event: &Event| Event {
            value: event.value.as_ref().filter(is_small).map(|value| Bytes::copy_from_slice(value)),
            ..event.clone()
        };
        (bytes <= bytes_max).then(|| EntryEvents {
            events: self.events.iter().map(copy).collect(),
            bytes,
            queued: AtomicU64::new(0),
            ..*self
        })
    }
}

/// The memory for the histories of all groups of a node.
#[derive(Debug)]
pub struct NodeHistory {
    /// Bytes in the shares of the groups.
    kept: AtomicU64,
    kept_max: u64,
    /// The part of `kept_max` that is withheld because the node is short of memory.
    withheld: AtomicU64,
    /// Bytes of the entries that wait in the queues of streams, which may keep them longer than the history does.
    queued: AtomicU64,
    /// Bytes in the reserve.
    reserved: AtomicU64,
    reserved_max: u64,
    gauge: IntGauge,
}

impl NodeHistory {
    /// Divides `bytes_max` between the shares and the reserve. The gauge counts the bytes in use in both.
    pub fn new(bytes_max: u64, gauge: IntGauge) -> NodeHistory {
        let reserve = bytes_max / RESERVE_DIVISOR;
        NodeHistory {
            kept: AtomicU64::new(0),
            kept_max: bytes_max - reserve,
            withheld: AtomicU64::new(0),
            queued: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            reserved_max: reserve.max(RESERVE_BYTES_MIN),
            gauge,
        }
    }

    /// Adapts to memory pressure: limits the shares to a quarter of their maximum plus `spare_bytes`.
    pub fn fit(&self, spare_bytes: u64) {
        self.withheld.store((self.kept_max / 4 * 3).saturating_sub(spare_bytes), Ordering::Relaxed);
    }

    /// How much memory [`NodeHistory::fit`] can free.
    pub fn reclaimable_bytes(&self) -> u64 {
        self.kept.load(Ordering::Relaxed).saturating_sub(self.kept_max / 4)
    }

    fn shares_max(&self) -> u64 {
        self.kept_max - self.withheld.load(Ordering::Relaxed)
    }

    /// Whether a stream may queue this entry. Each entry counts once, however many streams wait for it.
    pub(super) fn may_queue(&self, entry: &EntryEvents) -> bool {
        entry.queued.load(Ordering::Relaxed) > 0
            || self.queued.load(Ordering::Relaxed) <= (self.shares_max() / 2).max(RESERVE_BYTES_MIN)
            || planted::has(Mistake::QueuedEventsNotCounted)
    }

    pub(super) fn record_queued(&self, entry: &EntryEvents) {
        if entry.queued.fetch_add(1, Ordering::Relaxed) == 0 {
            self.queued.fetch_add(entry.bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn record_dequeued(&self, entry: &EntryEvents) {
        if entry.queued.subtract(1, Ordering::Relaxed) == 1 {
            self.queued.subtract(entry.bytes, Ordering::Relaxed);
        }
    }

    /// The dynamic threshold for shares: no group keeps more than is still free, so a new group can get as much as each
    /// existing one.
    fn threshold(&self) -> DynamicThreshold {
        DynamicThreshold::new(1, self.shares_max(), self.kept.load(Ordering::Relaxed))
    }

    fn add_kept(&self, bytes: u64) {
        self.kept.fetch_add(bytes, Ordering::Relaxed);
        self.gauge.add(bytes as i64);
    }

    fn forget(&self, bytes: u64) {
        self.kept.subtract(bytes, Ordering::Relaxed);
        self.gauge.sub(bytes as i64);
    }

    /// Takes bytes from the reserve. False if it has too few.
    fn reserve(&self, bytes: u64) -> bool {
        let add = |reserved| Some(reserved + bytes).filter(|sum| *sum <= self.reserved_max);
        let fits = self.reserved.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok();
        if fits {
            self.gauge.add(bytes as i64);
        }
        fits
    }

    fn release(&self, bytes: u64) {
        self.reserved.subtract(bytes, Ordering::Relaxed);
        self.gauge.sub(bytes as i64);
    }
}

/// The requested part of the history is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Compacted {
    /// The first index that the history covers.
    pub oldest: u64,
}

/// All events above `floor`, without gaps.
pub(super) struct History {
    batches: VecDeque<Arc<EntryEvents>>,
    bytes: u64,
    /// The entries after `batches`, which wait for their dispatch in the node's reserve.
    waiting: VecDeque<Arc<EntryEvents>>,
    floor: u64,
    applied: u64,
    bytes_max: u64,
    age_max: Duration,
    watched_at: Option<Instant>,
    /// In the child of a split: the parent's index up to which it has the events.
    inherited_through: Option<u64>,
    node: Arc<NodeHistory>,
}

impl History {
    /// The history of a tree at index `applied`.
    pub(super) fn new(applied: u64, bytes_max: u64, age_max: Duration, node: Arc<NodeHistory>) -> History {
        History {
            batches: VecDeque::new(),
            bytes: 0,
            waiting: VecDeque::new(),
            floor: applied,
            applied,
            bytes_max,
            age_max,
            watched_at: None,
            inherited_through: None,
            node,
        }
    }

    /// Adds an entry. If it awaits a dispatch, call [`History::move_to_share`] afterwards.
    pub(super) fn push(&mut self, batch: EntryEvents, awaits_dispatch: bool) {
        self.record_applied(batch.index);
        let may_wait = awaits_dispatch && !planted::has(Mistake::DroppedBeforeDispatch);
        if may_wait && self.node.reserve(batch.bytes) {
            self.waiting.push_back(Arc::new(batch));
        } else {
            self.move_to_share(u64::MAX);
            self.append(Arc::new(batch));
        }
    }

    /// Moves the entries up to this index from the reserve to the group's share.
    pub(super) fn move_to_share(&mut self, through: u64) {
        while let Some(batch) = self.waiting.pop_front_if(|batch| batch.index <= through) {
            self.node.release(batch.bytes);
            self.append(batch);
        }
    }

    fn append(&mut self, mut batch: Arc<EntryEvents>) {
        debug_assert!(
            self.batches.back().is_none_or(|last| last.index < batch.index),
            "the history must be in log order: entry {} follows {:?}",
            batch.index,
            self.batches.back().map(|last| last.index)
        );
        // The most that the group could keep if it dropped all its other entries.
        let share = self.bytes_max.min(self.node.threshold().share_after_release(self.bytes));
        if batch.bytes > share
            && !planted::has(Mistake::LargeEntryDropped)
            && let Some(smaller) =
                [SMALL_VALUE_BYTES, 0].into_iter().find_map(|bytes| batch.without_values_above(bytes, share))
        {
            batch = Arc::new(smaller);
        }
        self.bytes += batch.bytes;
        self.node.add_kept(batch.bytes);
        let now = batch.at;
        self.batches.push_back(batch);
        self.trim(now);
    }

    /// Records that an entry was applied. [`History::push`] adds its events.
    pub(super) fn record_applied(&mut self, index: u64) {
        debug_assert!(
            index >= self.applied,
            "the applied index must not go back: {index} after {}",
            self.applied
        );
        self.applied = index;
    }

    pub(super) fn applied(&self) -> u64 {
        self.applied
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The first index that the history covers.
    pub(super) fn oldest(&self) -> u64 {
        self.floor + 1
    }

    /// Records that the group has a watch.
    pub(super) fn record_watched(&mut self, now: Instant) {
        self.watched_at = Some(now);
    }

    /// Whether a recent watch may still resume, so that events are kept for their full age.
    pub(super) fn is_watched(&self, now: Instant) -> bool {
        self.watched_at.is_some_and(|at| now.saturating_duration_since(at) <= self.age_max)
    }

    /// Drops events beyond the limits.
    pub(super) fn trim(&mut self, now: Instant) {
        let age_max = if self.is_watched(now) { self.age_max } else { self.age_max.min(UNWATCHED_AGE_MAX) };
        while let Some(first) = self.batches.front() {
            let is_old = now.saturating_duration_since(first.at) > age_max;
            if !is_old && self.bytes <= self.bytes_max && self.node.threshold().allows(self.bytes) {
                return;
            }
            self.drop_first();
        }
    }

    fn drop_first(&mut self) {
        if let Some(first) = self.batches.pop_front() {
            self.floor = first.index;
            self.bytes -= first.bytes;
            debug_assert!(
                !self.batches.is_empty() || self.bytes == 0,
                "an empty history must have no bytes, but has {}",
                self.bytes
            );
            self.node.forget(first.bytes);
        }
    }

    /// Clears the history after the tree was replaced by one at index `applied`.
    pub(super) fn reset(&mut self, applied: u64) {
        self.move_to_share(u64::MAX);
        while !self.batches.is_empty() {
            self.drop_first();
        }
        self.record_applied(applied);
        self.floor = applied;
        self.inherited_through = None;
    }

    /// Adds all events between two indexes of the parent, which are lower than those of this group.
    pub(super) fn inherit(&mut self, after: u64, through: u64, batches: impl Iterator<Item = EntryEvents>) {
        if self.inherited_through != Some(after) {
            self.reset(self.applied);
            self.floor = after;
        }
        // A watch of any replica of the parent may resume here, also one that the parent's leader has not heard of.
        self.record_watched(clock::now());
        batches.for_each(|batch| self.append(Arc::new(batch)));
        self.inherited_through = Some(through);
    }

    /// The latest entries, newest first.
    pub(super) fn latest(&self, limit: usize) -> Vec<Arc<EntryEvents>> {
        self.batches.iter().rev().take(limit).cloned().collect()
    }

    /// Up to `limit` entries from index `from` on.
    pub(super) fn read(&self, from: u64, limit: usize) -> Result<Vec<Arc<EntryEvents>>, Compacted> {
        if from <= self.floor {
            return Err(Compacted { oldest: self.oldest() });
        }
        let parts = [&self.batches, &self.waiting].into_iter();
        let later = parts.flat_map(|part| part.range(part.partition_point(|batch| batch.index < from)..));
        Ok(later.take(limit).cloned().collect())
    }

    /// Index up to which a reader that has seen all events up to `seen` knows everything.
    pub(super) fn known_through(&self, seen: u64) -> u64 {
        let last = self.waiting.back().or(self.batches.back());
        let is_all = last.is_none_or(|last| last.index <= seen) && seen >= self.floor;
        if is_all { seen.max(self.applied) } else { seen }
    }
}

impl Drop for History {
    fn drop(&mut self) {
        self.node.forget(self.bytes);
        self.node.release(self.waiting.iter().map(|batch| batch.bytes).sum());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::WatchOptions;

    #[test]
    fn unwatched_history_lasts_long_enough_for_the_watches_of_a_lost_node() {
        let options = WatchOptions::default();
        for (is_watched, seconds, is_kept) in
            [(false, 29, true), (false, 31, false), (true, 299, true), (true, 301, false)]
        {
            let mut history = History::new(0, 1 << 20, options.history_age_max, options.node.clone());
            let batch = EntryEvents::new(1, 0, Vec::new());
            let at = batch.at;
            history.push(batch, false);
            if is_watched {
                history.record_watched(at);
            }
            history.trim(at + Duration::from_secs(seconds));
            assert_eq!(history.read(1, 1).is_ok(), is_kept, "watched: {is_watched}, after {seconds} s");
        }
    }
}
