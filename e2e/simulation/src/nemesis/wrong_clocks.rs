//! Tracks when a wall clock was wrong, and derives which guarantees about timestamps a history still gives.
//!
//! In a calm cluster the other nodes outvote a wrong clock. Otherwise it may *misdate* entries, until it is corrected.

use crate::plan::WORK_END;
use crate::time::Ms;
use dtkv_client::history::CLOCK_TOLERANCE_MS;

/// A correction has reached all measurements and journals after this time.
const MARGIN: Ms = 5_000;
/// Peers may still have a measurement of a wrong clock for this long.
const REMEMBERED_FOR: Ms = 15_000;
/// A journal cannot distinguish a smaller error from the time that its group clock has lost in restarts.
const EVIDENT_FROM: Ms = 4 * WORK_END;

/// The periods of clock skew. Only seeds with additions keep this up to date.
#[derive(Clone, Copy, Default)]
pub(crate) struct WrongClocks {
    last_wrong: Option<Ms>,
    /// The first and the last time at which a clock may have misdated entries.
    misdating: Option<(Ms, Ms)>,
    /// The largest error of a misdating clock that was too small for a journal to detect.
    hidden_error: Ms,
}

impl WrongClocks {
    /// Records the error that a clock has now.
    pub(super) fn record(&mut self, now: Ms, error: Ms, is_calm: bool) {
        if error == 0 {
            return;
        }
        self.last_wrong = Some(now);
        if is_calm {
            return;
        }
        self.misdating = Some((self.misdating.map_or(now, |(from, _)| from), now));
        if error < EVIDENT_FROM {
            self.hidden_error = self.hidden_error.max(error);
        }
    }

    /// Whether all clocks have always shown the true time.
    pub fn were_exact(self) -> bool {
        self.last_wrong.is_none()
    }

    /// Whether all nodes have forgotten the last wrong clock, so that a new one would be the only one.
    pub(super) fn are_forgotten(self, now: Ms) -> bool {
        self.last_wrong.is_none_or(|at| at + REMEMBERED_FOR < now)
    }

    /// When a clock may first have misdated an entry.
    pub fn misdating_from(self) -> Option<Ms> {
        self.misdating.map(|(from, _)| from)
    }

    /// Whether no clock can have misdated anything since this time.
    pub fn are_corrected_at(self, at: Ms) -> bool {
        self.misdating.is_none_or(|(_, until)| until + MARGIN < at)
    }

    /// Whether the timestamps of changes between `from` and `to` may be uncertain.
    pub fn may_affect(self, from: Ms, to: Ms) -> bool {
        let is_before = self.misdating_from().is_some_and(|first| to.saturating_add(MARGIN) < first);
        self.hidden_error > 0 || !(is_before || self.are_corrected_at(from))
    }

    /// How far a time that the history accepts may be off.
    pub fn tolerance(self) -> Ms {
        CLOCK_TOLERANCE_MS + self.hidden_error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_excuses_only_the_times_at_which_it_was_not_outvoted() {
        let mut clocks = WrongClocks::default();
        clocks.record(50_000, EVIDENT_FROM, true);
        assert!(!clocks.were_exact() && !clocks.may_affect(0, Ms::MAX));
        clocks.record(100_000, EVIDENT_FROM, false);
        let affected = [50_000, 100_000, 150_000].map(|at| clocks.may_affect(at, at));
        assert_eq!((affected, clocks.tolerance()), ([false, true, false], CLOCK_TOLERANCE_MS));
    }
}
