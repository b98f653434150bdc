//! Keeps the time in which a dispute has halted the group from counting against TTLs.
//!
//! The group has a leader and a quorum meanwhile, so a replica that is away or damaged sees no outage. Therefore the
//! halt is in the log: a halted leader puts the group clock into its comparisons. The halt lasts until that term ends,
//! because clocks may go back only between terms. Every replica then continues from the clock at which it began.

use super::group_clock::GroupClock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// The last halt that a replica has applied.
#[derive(Debug, Default)]
pub struct Halt {
    /// 0 if there has been none.
    term: AtomicU64,
    clock_ms: AtomicU64,
}

impl Halt {
    /// Records a comparison that a halted leader has proposed.
    pub fn record(&self, term: u64, clock_ms: u64) {
        self.clock_ms.store(clock_ms, Ordering::Release);
        self.term.store(term, Ordering::Release);
    }

    /// The clock at which the group was halted in this term, if it was.
    pub fn clock_ms_in(&self, term: u64) -> Option<u64> {
        let is_halted = term != 0 && self.term.load(Ordering::Acquire) == term;
        is_halted.then(|| self.clock_ms.load(Ordering::Acquire))
    }

    /// Sets the clock back if the group was halted in this term. To be called with the first entry after the term.
    /// `floor_ms` is the clock of the last entry with operations.
    pub fn end_term(&self, term: u64, clock: &GroupClock, floor_ms: u64, now: Instant) {
        if let Some(clock_ms) = self.clock_ms_in(term) {
            clock.set_back(clock.age_of(clock_ms, now), floor_ms, now);
        }
    }
}
