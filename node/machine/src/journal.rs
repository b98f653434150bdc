//! The journal of a shard: an undo log for point-in-time reads. For every change of a permanent key, it records the
//! author, the time and the previous state of the key. The state at an earlier moment is the present state with all
//! later changes undone; see [`Past`].
//!
//! The journal is replicated state, so it must be deterministic: recording and trimming depend only on recorded sizes
//! and the clocks in log entries. Changes are packed into blocks, and each block is one record. Only the last block
//! grows, so readers and checkpoints share the others without copying them.

mod block;
mod page;
mod past;
mod periods;
mod split;
mod stored;
mod timeline;

pub(crate) use block::{Before, Value};
pub(crate) use page::PageBudget;
pub use page::{Page, Paged, Query};
pub use past::{ChangeFilter, Past, Unreadable};
pub use periods::Clocks;
pub(crate) use stored::{Drained, interrupted};
pub use timeline::Present;

use block::{Block, Change};
use bytes::Bytes;
use dtkv_contract::history::{CALL_PART, CHANGE_BYTES};
use dtkv_contract::key::covers;
use dtkv_contract::v1::{HistoryLimits, HistoryStatus, Shard};
use dtkv_node_base::disk_format::{FORMAT_CLOCK_PERIODS, FORMAT_UNRECOVERABLE_REMOVES};
use dtkv_node_base::peer_v1::{Authorship, Forget, JournalHead, NewLimits, Point};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stored::Stored;
use timeline::Timeline;

// These numbers decide what the records contain, so a change needs a new data format.
/// A block is closed when it reaches this size.
const BLOCK_BYTES: u64 = 32 << 10;
/// A block is also closed at this fraction of the size limit, because the journal is trimmed by whole blocks.
const BLOCK_SIZE_DIVISOR: u64 = 16;
/// A block is also closed when it spans this fraction of the age limit.
const BLOCK_AGE_DIVISOR: u64 = 32;
const BLOCK_AGE_DIVISOR_IN_FORMAT_9: u64 = 16;
/// One entry drops at most this many blocks more than it adds.
const TRIMMED_AT_ONCE: u64 = 512;
/// A lapse is a range of writes that a restore or revival may have lost. With more lapses than this, the horizon (the
/// earliest readable moment) moves past the oldest.
const LAPSES_MAX: usize = 64;

/// A crash loses the group clock's progress since the last entry. So an idle shard gets an entry after this fraction of
/// the age limit.
const TICK_AGE_DIVISOR: u64 = 256;
/// The upper bound for that interval between the entries of an idle shard.
const TICK_MS_MAX: u64 = 300_000;

/// The journal of one machine. It is off, and has no records, until an entry gives it limits.
#[derive(Default)]
pub struct Journal {
    head: JournalHead,
    blocks: BTreeMap<u64, Arc<Block>>,
    /// The total size of the blocks' records.
    bytes: u64,
    /// The bytes appended since the last [`Journal::take_added_bytes`].
    added_bytes: u64,
    /// This shard's share of the size limit, during the current entry.
    share_bytes: u64,
    /// The term and the group clock of the current entry, and whether its time lacks a confirmation.
    term: u64,
    clock_ms: u64,
    is_time_unconfirmed: bool,
    /// The number that the next block had when the current entry began.
    first_new_block: u64,
    /// The bytes of previous values that the current operation may still record.
    op_bytes_left: u64,
    /// The size of the changes that the current operation has recorded, with their keys.
    op_recorded_bytes: u64,
    /// The author of the current operation. `later_authors` has those of the rest of the entry, in reverse order.
    author: Bytes,
    later_authors: Vec<Authorship>,
    /// The changes of a transaction that may still fail.
    held: Option<Block>,
    stored: Stored,
    /// The blocks that a leader has yet to copy to a child.
    outgoing: Option<BTreeSet<u64>>,
}

impl Journal {
    /// Whether the journal records changes.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.head.age_ms > 0
    }

    /// Whether the journal has ever had limits, and so has a head record.
    #[inline]
    pub fn exists(&self) -> bool {
        self.head.limits_index > 0
    }

    /// The total size of the blocks.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes recorded since the last call, which the next checkpoint has to write.
    #[inline]
    pub fn take_added_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.added_bytes)
    }

    /// The limits, and the index of the entry that set them.
    pub fn limits(&self) -> (HistoryLimits, u64) {
        let JournalHead { age_ms, size_bytes, limits_index, .. } = self.head;
        (HistoryLimits { age_ms, size_bytes }, limits_index)
    }

    /// Whether a recursive remove that the journal cannot hold is refused, unless it allows that.
    #[inline]
    pub fn refuses_unrecoverable(&self) -> bool {
        self.head.refuses_unrecoverable
    }

    /// The limits, size and horizon of the journal, if it is on.
    pub fn status(&self, now_ms: u64) -> Option<HistoryStatus> {
        let horizon = Timeline::of(&self.head).shown(self.horizon());
        let kept_ms = now_ms.saturating_sub(horizon.time_ms);
        self.is_on().then(|| HistoryStatus {
            limits: Some(self.limits().0),
            used_bytes: self.bytes,
            horizon_index: horizon.index,
            horizon_ms: horizon.time_ms,
            is_cut_short: self.head.is_cut_by_size && kept_ms < self.head.age_ms / 2,
            refuses_unrecoverable: self.refuses_unrecoverable(),
        })
    }

    /// An immutable view for readers. It shares the blocks, and later changes of the journal do not affect it.
    pub(crate) fn past(&self, shard: Option<&Shard>) -> Past {
        let blocks = self.blocks.iter().map(|(number, block)| (*number, Arc::clone(block)));
        Past::new(self.head.clone(), blocks.collect(), shard.cloned())
    }

    fn horizon(&self) -> Point {
        self.head.horizon.unwrap_or_default()
    }

    /// The last entry that the journal has seen. No later change has an earlier time, unless a wall clock goes back.
    pub fn latest(&self) -> Point {
        self.head.latest.unwrap_or_default()
    }

    /// The share of the size limit for a shard at this level. Each split halves it.
    pub(crate) fn share_at(&self, level: u32) -> u64 {
        self.head.size_bytes >> level
    }

    /// The most bytes of previous values that one call may record in a shard at this level.
    pub(crate) fn call_bytes_max(&self, level: u32) -> u64 {
        self.share_at(level) / CALL_PART
    }

    /// The bytes of further changes that the current operation can record whole.
    pub(crate) fn op_headroom_bytes(&self) -> u64 {
        (self.share_bytes / CALL_PART).saturating_sub(self.op_recorded_bytes)
    }

    /// Sets the limits, unless they have changed since the index `replaces`. Turning the journal on starts a new
    /// history, even if blocks of an earlier one are left.
    pub(crate) fn set_limits(&mut self, at: Point, format: u32, limits: NewLimits) {
        let NewLimits { age_ms, size_bytes, replaces, refuses_unrecoverable } = limits;
        if replaces != self.head.limits_index {
            return;
        }
        if format >= FORMAT_UNRECOVERABLE_REMOVES {
            let is_new = !self.is_on();
            self.head.refuses_unrecoverable =
                refuses_unrecoverable.unwrap_or(is_new || self.refuses_unrecoverable());
        }
        self.head.refuses_unrecoverable &= age_ms > 0;
        if !self.is_on() || age_ms == 0 {
            self.head.horizon = Some(at);
            self.head.latest = Some(at);
            self.head.lapses.clear();
            self.head.periods.clear();
        }
        self.head.age_ms = age_ms;
        self.head.size_bytes = size_bytes;
        self.head.limits_index = at.index;
        self.head.is_cut_by_size = false;
    }

    /// Sets the authors of the next entry.
    #[inline]
    pub(crate) fn set_authors(&mut self, authors: &[Authorship]) {
        if self.is_on() {
            self.author.clear();
            self.later_authors.clear();
            self.later_authors.extend(authors.iter().rev().cloned());
        }
    }

    /// Moves on to the operation at this offset of the entry.
    #[inline]
    pub(crate) fn reach_offset(&mut self, offset: usize) {
        while let Some(next) = self.later_authors.pop_if(|next| next.offset as usize <= offset) {
            self.author = next.author;
        }
    }

    /// Sets the term of the next entry.
    #[inline]
    pub(crate) fn set_term(&mut self, term: u64) {
        self.term = term;
    }

    /// Sets whether no other node has confirmed the time of the next entry.
    #[inline]
    pub(crate) fn set_time_unconfirmed(&mut self, is_unconfirmed: bool) {
        self.is_time_unconfirmed = is_unconfirmed;
    }

    pub(crate) fn is_time_unconfirmed(&self) -> bool {
        self.is_time_unconfirmed
    }

    /// Whether the rules of format 10 apply. They stay in force if a later leader still writes format 9.
    fn has_periods(&self) -> bool {
        !self.head.periods.is_empty()
    }

    fn needs_first_period(&self, format: u32) -> bool {
        format >= FORMAT_CLOCK_PERIODS && self.is_on() && !self.has_periods()
    }

    /// Begins an entry of a shard with this level. `previous_clock_ms` is the group clock of the entry before it.
    pub(crate) fn begin_entry(&mut self, index: u64, now: Clocks, previous_clock_ms: u64, level: u32) {
        if self.needs_first_period(now.format) {
            periods::begin(&mut self.head, index, now, previous_clock_ms, self.term);
        }
        let time_ms = if self.has_periods() {
            periods::observe(&mut self.head, index, now, self.term)
        } else {
            now.time_ms.max(self.latest().time_ms)
        };
        let latest = Point { index, time_ms };
        self.head.latest = Some(latest);
        self.clock_ms = now.clock_ms;
        self.share_bytes = self.share_at(level);
        self.first_new_block = self.head.next_block;
        self.begin_op();
        if let Some(lapse) = self.head.lapses.last_mut() {
            lapse.to.get_or_insert(Point { index: index.saturating_sub(1), ..latest });
        }
    }

    /// Begins an operation of the entry. A batch or a transaction counts as one operation.
    #[inline]
    pub(crate) fn begin_op(&mut self) {
        self.op_bytes_left = self.share_bytes / CALL_PART;
        self.op_recorded_bytes = 0;
    }

    /// Ends the entry, and drops the blocks that are past a limit.
    pub(crate) fn end_entry(&mut self) {
        // Drop the authors, which may keep the buffer of a whole message alive.
        self.author = Bytes::new();
        self.later_authors.clear();
        let now_ms = self.latest().time_ms;
        debug_assert!(self.held.is_none(), "a transaction must release its changes within its entry");
        debug_assert!(
            self.head.next_block >= self.first_new_block,
            "block numbers must not go back: {} after {}",
            self.head.next_block,
            self.first_new_block
        );
        let added = self.head.next_block.saturating_sub(self.first_new_block);
        for _ in 0..TRIMMED_AT_ONCE + added {
            let Some((&number, oldest)) = self.blocks.first_key_value() else { break };
            let last = oldest.last();
            let is_outdated = self.is_outdated(oldest, now_ms, self.clock_ms);
            if !is_outdated && self.bytes <= self.share_bytes {
                break;
            }
            self.replace(number, None);
            if last.index > self.horizon().index {
                self.head.horizon = Some(last);
                self.head.is_cut_by_size = !is_outdated;
            }
        }
        self.trim_lapses();
    }

    fn is_outdated(&self, block: &Block, time_ms: u64, clock_ms: u64) -> bool {
        let last = block.last();
        last.index <= self.horizon().index || periods::is_past_age(&self.head, last, time_ms, clock_ms)
    }

    fn trim_lapses(&mut self) {
        if self.head.lapses.len() > LAPSES_MAX
            && let Some(end) = self.head.lapses[0].to.filter(|end| end.index > self.horizon().index)
        {
            self.head.horizon = Some(end);
        }
        let horizon = self.horizon();
        self.head.lapses.retain(|lapse| lapse.to.is_none_or(|end| end.index > horizon.index));
    }

    /// Whether an entry now would drop a block, end a lapse, or record or confirm a clock. If so, the leader
    /// of an idle shard must propose one. `previous_clock_ms` is the group clock of the last entry.
    pub(crate) fn needs_entry(&self, now: Clocks, previous_clock_ms: u64, level: u32) -> bool {
        let is_lapse_open = self.head.lapses.last().is_some_and(|lapse| lapse.to.is_none());
        let is_outdated = |oldest: &Arc<Block>| self.is_outdated(oldest, now.time_ms, now.clock_ms);
        let tick_ms = (self.head.age_ms / TICK_AGE_DIVISOR).min(TICK_MS_MAX);
        let is_tick_due = now.clock_ms.saturating_sub(previous_clock_ms) > tick_ms;
        is_lapse_open
            || self.needs_first_period(now.format)
            || periods::has_jumped(&self.head, now)
            || periods::is_unconfirmed(&self.head) && !now.is_unconfirmed
            || is_tick_due && self.has_periods() && !self.blocks.is_empty()
            || self.bytes > self.share_at(level)
            || self.blocks.values().next().is_some_and(is_outdated)
    }

    /// Records that the current operation changes a key.
    #[inline]
    pub(crate) fn record(&mut self, key: &[u8], before: Before<'_>, is_removal: bool) {
        let before = match before {
            Before::Value(value) if value.len() as u64 > self.op_bytes_left => Before::OversizedValue,
            Before::Value(value) => {
                self.op_bytes_left -= value.len() as u64;
                self.op_recorded_bytes += value.len() as u64;
                before
            }
            _ => before,
        };
        self.op_recorded_bytes += (CHANGE_BYTES + key.len()) as u64;
        let at = self.latest();
        let author = std::mem::take(&mut self.author);
        let change = Change { at, author: &author, key, before, is_removal };
        match &mut self.held {
            Some(held) => held.push(&change),
            None => self.append(&change),
        }
        self.author = author;
    }

    /// Buffers the changes of a transaction until [`Journal::release`].
    #[inline]
    pub(crate) fn hold(&mut self) {
        self.held = self.is_on().then(Block::default);
    }

    /// Records the buffered changes if the transaction succeeded, and drops them otherwise.
    #[inline]
    pub(crate) fn release(&mut self, are_kept: bool) {
        if let Some(held) = self.held.take()
            && are_kept
        {
            held.changes().for_each(|change| self.append(&change));
        }
    }

    fn append(&mut self, change: &Change<'_>) {
        let last = self.blocks.last_key_value().map(|(_, last)| last);
        debug_assert!(
            last.is_none_or(|last| last.last().index <= change.at.index),
            "the journal must be in log order: {:?} follows {:?}",
            change.at,
            last.map(|last| last.last())
        );
        if last.is_none_or(|last| self.is_closed(last, change.at)) {
            let next = Block::with_capacity_of(last.map(Arc::as_ref));
            self.bytes += next.bytes();
            self.blocks.insert(self.head.next_block, Arc::new(next));
            self.head.next_block += 1;
        }
        let Some(mut open) = self.blocks.last_entry() else { return };
        let number = *open.key();
        let block = Arc::make_mut(open.get_mut());
        let before = block.bytes();
        block.push(change);
        self.bytes += block.bytes() - before;
        self.added_bytes += block.bytes() - before;
        self.mark_changed(number);
    }

    fn is_closed(&self, block: &Block, now: Point) -> bool {
        let first = block.first();
        let age_divisor = if self.has_periods() { BLOCK_AGE_DIVISOR } else { BLOCK_AGE_DIVISOR_IN_FORMAT_9 };
        block.bytes() >= BLOCK_BYTES.min(self.share_bytes / BLOCK_SIZE_DIVISOR)
            || now.time_ms.saturating_sub(first.time_ms) > self.head.age_ms / age_divisor
            || self.head.periods.last().is_some_and(|period| first.index < periods::first_of(period).index)
            || first.index <= self.horizon().index
    }

    /// Erases the values of a key in some blocks.
    pub(crate) fn forget(&mut self, Forget { key, recursive, blocks }: &Forget) {
        for number in blocks {
            self.rewrite(*number, |change| {
                if change.has_value_of(key, *recursive) {
                    Some(Change { before: Before::Forgotten, ..change })
                } else {
                    Some(change)
                }
            });
        }
    }

    fn rewrite(&mut self, number: u64, edit: impl FnMut(Change<'_>) -> Option<Change<'_>>) {
        let Some(block) = self.blocks.get(&number) else { return };
        let rewritten = Block::with_capacity_of(Some(block)).filled(block.changes().filter_map(edit));
        if rewritten.as_ref().is_none_or(|rewritten| rewritten.bytes() != block.bytes()) {
            self.replace(number, rewritten);
        }
    }

    /// Every change to a block but an append goes through here.
    fn replace(&mut self, number: u64, block: Option<Block>) {
        self.bytes += block.as_ref().map_or(0, Block::bytes);
        let old = match block {
            Some(block) => self.blocks.insert(number, Arc::new(block)),
            None => self.blocks.remove(&number),
        };
        self.bytes -= old.map_or(0, |old| old.bytes());
        self.mark_changed(number);
    }

    #[inline]
    fn mark_changed(&mut self, number: u64) {
        self.stored.mark_changed(number);
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.insert(number);
        }
    }
}

impl Change<'_> {
    fn has_value_of(&self, key: &[u8], is_recursive: bool) -> bool {
        let is_meant = if is_recursive { covers(key, self.key) } else { key == self.key };
        is_meant && matches!(self.before, Before::Value(_))
    }
}
