//! Maps a point in time to a log index. Each change has an uncertainty interval in which it really happened, which is a
//! single point unless a clock was wrong. A time is answered only if it lies in none of those intervals.

use super::{NOW, Past, Unreadable};
use crate::journal::periods::signed;
use crate::journal::timeline::{Present, Span, TOLERANCE_MS, Timeline};
use dtkv_contract::v1::Moment;
use dtkv_contract::v1::moment::At;
use dtkv_node_base::peer_v1::period::Kind;
use dtkv_node_base::peer_v1::{Lapse, Point};

impl Past {
    /// An index at which the keys were as at this moment. The caller has checked that it is not in the future.
    ///
    /// # Errors
    /// If the journal does not have the moment.
    pub fn index_at(&self, moment: Moment, present: Present) -> Result<u64, Unreadable> {
        let horizon = self.horizon()?;
        match moment.at {
            None => Ok(NOW),
            Some(At::Index(index)) if index < horizon.index => Err(Unreadable::BeforeHorizon(horizon)),
            Some(At::Index(index)) => {
                self.check_lapses(|from| from.index < index, |to| index < to.index)?;
                Ok(self.last_change(|at| at.index <= index).unwrap_or(horizon.index))
            }
            Some(At::TimeMs(time_ms)) => self.index_at_time(signed(time_ms), present),
        }
    }

    /// The index of a time. A lagging group clock looks like a wall clock that was corrected. So if the group clock may
    /// lag, both interpretations must give the same index.
    fn index_at_time(&self, time_ms: i64, present: Present) -> Result<u64, Unreadable> {
        let by_own_clock = self.index_on(&Timeline::seen_at(&self.head, present), time_ms)?;
        if !present.may_lag {
            return Ok(by_own_clock);
        }
        let without_rise = Present { clock_ms: u64::MAX, ..present };
        match self.index_on(&Timeline::seen_at(&self.head, without_rise), time_ms)? {
            other if other == by_own_clock => Ok(other),
            other => Err(Unreadable::Misdated([other.min(by_own_clock), other.max(by_own_clock)])),
        }
    }

    fn index_on(&self, timeline: &Timeline, time_ms: i64) -> Result<u64, Unreadable> {
        let horizon = self.recorded_horizon();
        let earliest = |at: Point| timeline.span_of(at.index).earliest(at.time_ms);
        if time_ms < earliest(horizon) {
            return Err(Unreadable::BeforeHorizon(self.horizon()?));
        }
        // The end of a lapse has the time of the entry after its index.
        let is_before_end = |to: Point| time_ms < timeline.span_of(to.index + 1).latest(to.time_ms);
        self.check_lapses(|from| earliest(from) < time_ms, is_before_end)?;

        let spans = || timeline.spans.iter().rev();
        let surely = spans().find_map(|span| self.last_in(span, |recorded| span.latest(recorded) <= time_ms));
        let possibly = spans().find_map(|span| self.last_possibly_in(span, time_ms));
        let [surely, possibly] = [surely, possibly].map(|index| index.unwrap_or(horizon.index));
        let is_horizon_passed = timeline.span_of(horizon.index).latest(horizon.time_ms) <= time_ms;
        let is_skipped = spans().any(|span| span.skipped.contains(&time_ms));
        if surely == possibly && is_horizon_passed && !is_skipped {
            Ok(surely)
        } else if timeline.span_of(possibly).is_unconfirmed {
            Err(Unreadable::Unconfirmed([surely, possibly]))
        } else {
            Err(Unreadable::Misdated([surely, possibly]))
        }
    }

    /// The last change of a span that may have happened by this time.
    fn last_possibly_in(&self, span: &Span, time_ms: i64) -> Option<u64> {
        if span.kind != Kind::Unmeasured {
            return self.last_in(span, |recorded| span.earliest(recorded) <= time_ms);
        }
        // Changes that format 9 has dated in the future came at any time after the last plausible one.
        let is_plausible = |recorded: u64| signed(recorded) <= span.ceiling_ms + TOLERANCE_MS;
        let dated =
            self.last_in(span, |recorded| is_plausible(recorded) && span.earliest(recorded) <= time_ms);
        if dated == self.last_in(span, is_plausible) { self.last_in(span, |_| true) } else { dated }
    }

    /// The last change of a span whose recorded time is early enough.
    fn last_in(&self, span: &Span, is_early_enough: impl Fn(u64) -> bool) -> Option<u64> {
        let is_passed = |at: Point| {
            at.index < span.indexes.start || at.index < span.indexes.end && is_early_enough(at.time_ms)
        };
        let is_in_span = |index: &u64| span.indexes.contains(index);
        self.last_change(is_passed).filter(is_in_span)
    }

    /// The index of the last change after the horizon for which `is_passed` holds. The predicate must also hold for all
    /// earlier changes.
    fn last_change(&self, is_passed: impl Fn(Point) -> bool) -> Option<u64> {
        let horizon = self.recorded_horizon().index;
        let blocks = self.numbered_after(horizon);
        let begun = blocks.partition_point(|(_, block)| is_passed(block.first()));
        let (_, block) = blocks[..begun].last()?;
        let last = if is_passed(block.last()) {
            block.last()
        } else {
            block.changes().map(|change| change.at).take_while(|at| is_passed(*at)).last()?
        };
        Some(last.index).filter(|index| *index > horizon)
    }

    fn recorded_horizon(&self) -> Point {
        self.head.horizon.unwrap_or_default()
    }

    fn check_lapses(
        &self,
        is_after_start: impl Fn(Point) -> bool,
        is_before_end: impl Fn(Point) -> bool,
    ) -> Result<(), Unreadable> {
        let is_within =
            |lapse: &&Lapse| lapse.from.is_some_and(&is_after_start) && lapse.to.is_none_or(&is_before_end);
        self.head.lapses.iter().find(is_within).map_or(Ok(()), |lapse| Err(Unreadable::Lost(*lapse)))
    }
}
