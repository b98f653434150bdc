//! The extent of a group's log, and the part of it that is in memory.

use crate::group::consensus::types::{Entry, LogId};
use openraft::entry::RaftEntry;
use openraft::vote::leader_id_std::CommittedLeaderId;
use std::collections::VecDeque;
use std::ops::Range;

/// An entry and the size of its record.
pub(super) type Sized = (Entry, usize);

/// The log of one group without its purged part. The newest entries are in memory; for older ones, only their
/// terms and sizes are.
#[derive(Default)]
pub(super) struct Window {
    purged: Option<LogId>,
    /// Index of the first entry, if there is one.
    first: u64,
    /// Entries that are only on disk; they come before those in memory.
    evicted: VecDeque<Evicted>,
    /// The entries in memory, without gaps.
    entries: VecDeque<Sized>,
    evicted_bytes: usize,
    entry_bytes: usize,
    truncations: u64,
    /// The wall clock in the last entry with operations; 0 if unknown.
    pub(super) written_at_ms: u64,
}

#[derive(Clone, Copy)]
struct Evicted {
    term: u64,
    bytes: usize,
}

/// How to answer a read: first a range from disk, then these entries.
pub(super) struct Plan {
    pub disk: Range<u64>,
    pub entries: Vec<Entry>,
    /// The plan is valid as long as this number does not change.
    pub truncations: u64,
}

impl Window {
    pub(super) fn new(purged: Option<LogId>) -> Window {
        Window { purged, first: purged.map_or(0, |id| id.index() + 1), ..Window::default() }
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// Index of the first entry, if there is one.
    pub(super) fn first_index(&self) -> u64 {
        self.first
    }

    fn first_in_memory(&self) -> u64 {
        self.first_index() + self.evicted.len() as u64
    }

    /// Index of the next entry.
    pub(super) fn next_index(&self) -> u64 {
        self.first_in_memory() + self.entries.len() as u64
    }

    /// The last entry, or the last purged one when there is none.
    pub(super) fn last(&self) -> Option<LogId> {
        let in_memory = self.entries.back().map(|(entry, _)| entry.log_id());
        let on_disk = || {
            let term = self.evicted.back()?.term;
            Some(LogId::new(CommittedLeaderId { term }, self.first_in_memory() - 1))
        };
        in_memory.or_else(on_disk).or(self.purged)
    }

    /// The id of the entry at this index, if it is in the log or is the last purged one.
    pub(super) fn id_at(&self, index: u64) -> Option<LogId> {
        if let Some(offset) = index.checked_sub(self.first_in_memory()) {
            return self.entries.get(offset as usize).map(|(entry, _)| entry.log_id());
        }
        let Some(offset) = index.checked_sub(self.first) else {
            return self.purged.filter(|id| id.index() == index);
        };
        self.evicted.get(offset as usize).map(|gone| LogId::new(CommittedLeaderId { term: gone.term }, index))
    }

    /// Whether the entry at this index is only on disk.
    pub(super) fn is_evicted(&self, index: u64) -> bool {
        (self.first..self.first_in_memory()).contains(&index)
    }

    /// Bytes of all entries.
    pub(super) fn bytes(&self) -> u64 {
        (self.entry_bytes + self.evicted_bytes) as u64
    }

    /// Bytes of the entries in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// How many times the log was truncated.
    pub(super) fn truncations(&self) -> u64 {
        self.truncations
    }

    /// Whether an entry with this index can be added. It must be the next one; a log that has never held an
    /// entry accepts any index.
    pub(super) fn takes(&self, index: u64) -> bool {
        index == self.next_index() || self.last().is_none()
    }

    /// Adds an entry for which `takes` is true.
    pub(super) fn push(&mut self, entry: Sized) {
        debug_assert!(
            self.takes(entry.0.index()),
            "the log must have no gap: entry {} in place of {}",
            entry.0.index(),
            self.next_index()
        );
        if self.last().is_none() {
            self.first = entry.0.index();
        }
        if let openraft::EntryPayload::Normal(commands) = &entry.0.payload
            && !commands.compares
        {
            self.written_at_ms = commands.time_ms;
        }
        self.entry_bytes += entry.1;
        self.entries.push_back(entry);
    }

    /// Removes the entries from `from` on.
    pub(super) fn truncate(&mut self, from: u64) {
        self.written_at_ms = 0;
        let keep = |first: u64, count: usize| (from.saturating_sub(first) as usize).min(count);
        let in_memory = keep(self.first_in_memory(), self.entries.len());
        let on_disk = keep(self.first_index(), self.evicted.len());
        self.entry_bytes -= self.entries.drain(in_memory..).map(|(_, bytes)| bytes).sum::<usize>();
        self.evicted_bytes -= self.evicted.drain(on_disk..).map(|gone| gone.bytes).sum::<usize>();
        self.truncations += 1;
        self.debug_assert_totals();
    }

    /// The highest index, at most `upto`, up to which the log can be purged if the newest `keep_bytes` stay.
    /// Looks only at purgeable entries and one more.
    pub(super) fn purgeable(&self, upto: u64, keep_bytes: u64) -> u64 {
        let mut left = self.bytes();
        let goes = |bytes: &usize| {
            debug_assert!(
                left >= *bytes as u64,
                "the log must count all entries: {bytes} bytes, {left} left"
            );
            left = left.saturating_sub(*bytes as u64);
            left >= keep_bytes
        };
        let held_to = (upto + 1).saturating_sub(self.first) as usize;
        let count = self.sizes().take(held_to).take_while(goes).count() as u64;
        (self.first + count).saturating_sub(1)
    }

    /// The size of the entries after this index.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        let after = self.next_index().saturating_sub(index + 1) as usize;
        self.sizes().rev().take(after).sum::<usize>() as u64
    }

    fn sizes(&self) -> impl DoubleEndedIterator<Item = usize> {
        self.evicted.iter().map(|gone| gone.bytes).chain(self.entries.iter().map(|(_, bytes)| *bytes))
    }

    /// Removes all entries up to this one.
    pub(super) fn purge(&mut self, upto: LogId) {
        debug_assert!(
            self.purged.is_none_or(|purged| purged.index() <= upto.index()),
            "the purged index must not go back: {upto} after {:?}",
            self.purged
        );
        let count = (upto.index() + 1).saturating_sub(self.first_index()) as usize;
        let on_disk = count.min(self.evicted.len());
        let in_memory = (count - on_disk).min(self.entries.len());
        self.evicted_bytes -= self.evicted.drain(..on_disk).map(|gone| gone.bytes).sum::<usize>();
        self.entry_bytes -= self.entries.drain(..in_memory).map(|(_, bytes)| bytes).sum::<usize>();
        self.purged = Some(upto);
        self.first = upto.index() + 1;
        self.debug_assert_totals();
    }

    /// Removes the oldest entries from memory until at most `bytes_max` are left, but none after
    /// `on_disk_to`. Returns them, so that the caller can drop them outside of the lock.
    pub(super) fn evict(&mut self, bytes_max: usize, on_disk_to: u64) -> Vec<Sized> {
        let mut out = Vec::new();
        while self.entry_bytes > bytes_max && self.first_in_memory() <= on_disk_to {
            let Some((entry, bytes)) = self.entries.pop_front() else { break };
            self.entry_bytes -= bytes;
            self.evicted_bytes += bytes;
            self.evicted.push_back(Evicted { term: entry.log_id().committed_leader_id().term, bytes });
            out.push((entry, bytes));
        }
        out
    }

    /// Recomputes the sizes of a short log. A long one would make its purges quadratic.
    fn debug_assert_totals(&self) {
        const ENTRIES_MAX: usize = 1_024;
        if cfg!(debug_assertions) && self.entries.len() + self.evicted.len() <= ENTRIES_MAX {
            let in_memory: usize = self.entries.iter().map(|(_, bytes)| bytes).sum();
            let on_disk: usize = self.evicted.iter().map(|gone| gone.bytes).sum();
            debug_assert_eq!(
                (self.entry_bytes, self.evicted_bytes),
                (in_memory, on_disk),
                "the sizes of the log must be those of its entries"
            );
        }
    }

    /// Plans how to read `from..to`: as many entries as fit into `bytes_max`, but at least one.
    pub(super) fn plan(&self, from: u64, to: u64, bytes_max: usize) -> Plan {
        let first = self.first_index();
        let in_memory = self.first_in_memory();
        let to = to.min(self.next_index());
        let from = from.max(first);
        let mut budget = Budget { left: bytes_max, spent: false };
        let mut disk = from..from;
        let mut entries = Vec::new();
        if from < to.min(in_memory) {
            let wanted = self.evicted.range((from - first) as usize..(to.min(in_memory) - first) as usize);
            disk.end += wanted.take_while(|gone| budget.take(gone.bytes)).count() as u64;
        }
        if disk.end >= in_memory && disk.end < to {
            let wanted = self.entries.range((disk.end - in_memory) as usize..(to - in_memory) as usize);
            let fit = wanted.take_while(|(_, bytes)| budget.take(*bytes));
            entries.extend(fit.map(|(entry, _)| entry.clone()));
        }
        Plan { disk, entries, truncations: self.truncations }
    }
}

/// Bytes that a read may still use. The first entry always fits.
struct Budget {
    left: usize,
    spent: bool,
}

impl Budget {
    fn take(&mut self, bytes: usize) -> bool {
        let fits = !self.spent || bytes <= self.left;
        self.spent = true;
        self.left = self.left.saturating_sub(bytes);
        fits
    }
}
