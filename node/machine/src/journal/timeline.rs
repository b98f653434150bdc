//! Decides which recorded wall-clock times can be trusted, and computes error bounds for the others.
//!
//! The true skew never falls (see `periods`). So a fall shows that a wall clock was wrong, but not on which side of it:
//!
//! - If the skew leaves a level and returns to it, the periods in between are an *excursion*, and wrong.
//! - Otherwise the later clock is believed, so that new changes have usable times, and the earlier one was ahead. If the
//!   skew then rises to the earlier level again, either one may have been wrong.
//!
//! A rise alone looks like a restart. Only within a term is it a step of the clock, and the times that it skips are unusable.
//! Soon after a restart or the start of the history, steps may correct a clock that was behind. Their sum counts.
//!
//! The clock of a period that no other node has confirmed may be wrong without any trace in the skew. Its true skew lies
//! between those of the confirmed periods around it.
//!
//! None of this is stored, so each verdict is revised when the clock is corrected.

use super::periods::{SKEW_RANGE_MS, clock_of, first_of, is_unconfirmed, new_period, signed};
use dtkv_contract::history::CLOCK_TOLERANCE_MS;
use dtkv_node_base::peer_v1::period::Kind;
use dtkv_node_base::peer_v1::{JournalHead, Period, Point};
use std::ops::Range;

pub(super) const TOLERANCE_MS: i64 = CLOCK_TOLERANCE_MS.cast_signed();
/// A monotonic clock gains at most this fraction on the true time.
const DRIFT_DIVISOR: i64 = 1_000;
/// A skew that creeps up by less than this fraction of the elapsed time shows a slow monotonic clock, not a correction.
const SLOW_DRIFT_DIVISOR: i64 = 50;
/// The restarts around an excursion may have lost this fraction of the jump that ends it.
const LOSS_DIVISOR: i64 = 4;
/// A clock that is wrong from a restart on is expected to be corrected within this time. A later step forward is more
/// likely a suspended machine, which leaves the earlier times exact.
const CORRECTED_WITHIN_MS: i64 = 3_600_000;
/// Stands for a time or an error without a bound.
const UNBOUNDED_MS: i64 = 1 << 60;

/// The clocks of the node that serves a read.
#[derive(Clone, Copy, Debug)]
pub struct Present {
    /// The wall clock, in ms since the Unix epoch.
    pub time_ms: u64,
    /// The group clock of the node's replica.
    pub clock_ms: u64,
    /// Whether `clock_ms` may be behind the clock that the next entry will carry, as on a follower that has restarted.
    pub may_lag: bool,
    /// Whether another node's wall clock disagrees, and no majority decides between them.
    pub is_disputed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Trusted,
    Wrong,
    /// Either this period was behind, or an earlier one was ahead.
    Doubtful,
}

/// The entries of one period, and how their recorded times relate to the true ones.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub indexes: Range<u64>,
    pub kind: Kind,
    pub is_unconfirmed: bool,
    /// Upper bounds for how far a recorded time is ahead of the true time, and (below) behind it.
    pub ahead_ms: i64,
    pub behind_ms: i64,
    /// The true time of every entry lies between `floor_ms` and `ceiling_ms`.
    pub floor_ms: i64,
    pub ceiling_ms: i64,
    /// The times that the clock jumped over just before the first entry, unless a restart surely explains the jump.
    /// While nodes dispute that jump, the range also includes all later times.
    pub skipped: Range<i64>,
    /// The estimated error, which is subtracted from displayed times. `shown_max_ms` caps the result.
    error_ms: i64,
    shown_max_ms: i64,
}

impl Span {
    fn exact(period: &Period) -> Span {
        Span {
            indexes: first_of(period).index..u64::MAX,
            kind: period.kind(),
            is_unconfirmed: period.is_unconfirmed,
            ahead_ms: 0,
            behind_ms: 0,
            floor_ms: -UNBOUNDED_MS,
            ceiling_ms: UNBOUNDED_MS,
            skipped: 0..0,
            error_ms: 0,
            shown_max_ms: UNBOUNDED_MS,
        }
    }

    /// The earliest true time of an entry with this recorded time.
    pub fn earliest(&self, time_ms: u64) -> i64 {
        if self.kind == Kind::Unmeasured && signed(time_ms) > self.ceiling_ms + TOLERANCE_MS {
            return -UNBOUNDED_MS;
        }
        (signed(time_ms) - self.ahead_ms).max(self.floor_ms).min(self.ceiling_ms)
    }

    /// The latest true time of an entry with this recorded time.
    pub fn latest(&self, time_ms: u64) -> i64 {
        (signed(time_ms) + self.behind_ms).min(self.ceiling_ms)
    }

    fn shown(&self, time_ms: u64) -> i64 {
        (signed(time_ms) - self.error_ms).min(self.shown_max_ms)
    }
}

/// A span for each period, the oldest first. There is at least one, and together they cover all indexes.
pub(super) struct Timeline {
    pub spans: Vec<Span>,
}

impl Timeline {
    pub fn of(head: &JournalHead) -> Timeline {
        Timeline::new(&periods_of(head), false)
    }

    /// The timeline as a reader sees it now. It includes a jump of the clock since the last entry, which the log may
    /// record only later.
    pub fn seen_at(head: &JournalHead, present: Present) -> Timeline {
        let mut periods = periods_of(head);
        let latest = head.latest.unwrap_or_default();
        if let Some(skew_ms) = periods.last().and_then(|last| skew_after_jump(last, latest, present)) {
            let first = Point { index: latest.index + 1, time_ms: present.time_ms };
            // Only the log confirms a clock.
            periods.push(Period {
                is_unconfirmed: is_unconfirmed(head),
                ..new_period(Kind::Resumed, first, skew_ms)
            });
        }
        Timeline::new(&periods, present.is_disputed)
    }

    fn new(periods: &[Period], is_disputed: bool) -> Timeline {
        let measured = &measured_of(periods);
        let verdicts = verdicts(measured);
        let mut spans = Vec::from_iter((0..measured.len()).map(|at| measured_span(measured, &verdicts, at)));
        // The last jump may be the error that the nodes dispute, and nothing has corrected it.
        let last_jump = (1..measured.len()).rfind(|at| jump_at(measured, *at).abs() > TOLERANCE_MS);
        if is_disputed && let Some(at) = last_jump {
            let before_ms = signed(first_of(&measured[at]).time_ms) - jump_at(measured, at).max(0);
            spans[at].skipped = before_ms..UNBOUNDED_MS;
        }
        for (position, period) in periods.iter().enumerate().filter(|(_, period)| !is_measured(period)) {
            let earlier = measured.partition_point(|other| first_of(other).index < first_of(period).index);
            spans.insert(position, unmeasured_span(period, reference_before(measured, &verdicts, earlier)));
        }
        bound_by_later(periods, &mut spans);
        Timeline { spans }
    }

    pub fn span_of(&self, index: u64) -> &Span {
        &self.spans[self.spans.partition_point(|span| span.indexes.start <= index).saturating_sub(1)]
    }

    /// An entry with the best estimate of its time. These times are sorted like the indexes.
    pub fn shown(&self, at: Point) -> Point {
        Point { time_ms: self.span_of(at.index).shown(at.time_ms).max(0).cast_unsigned(), ..at }
    }
}

/// The periods of a journal. One of format 9 counts as a single unmeasured period.
fn periods_of(head: &JournalHead) -> Vec<Period> {
    if head.periods.is_empty() {
        vec![new_period(Kind::Unmeasured, head.horizon.unwrap_or_default(), 0)]
    } else {
        head.periods.clone()
    }
}

/// The present skew, if it is outside the range of the last period.
fn skew_after_jump(last: &Period, latest: Point, present: Present) -> Option<i64> {
    let fall_ms = signed(latest.time_ms) - signed(present.time_ms);
    if fall_ms > TOLERANCE_MS {
        return Some(last.skew_min_ms - fall_ms);
    }
    // A rise may correct the last period. In a dispute it proves nothing, and must not hide the recorded jump.
    let skew_ms = signed(present.time_ms) - signed(present.clock_ms);
    let has_risen = is_measured(last) && skew_ms - last.skew_max_ms > TOLERANCE_MS;
    (has_risen && !present.is_disputed).then_some(skew_ms)
}

fn is_measured(period: &Period) -> bool {
    matches!(period.kind(), Kind::Resumed | Kind::Stepped)
}

/// The periods that have usable skews.
fn measured_of(periods: &[Period]) -> Vec<Period> {
    let mut marked = periods.to_vec();
    // Merged periods may have hidden a restart.
    for later in (1..periods.len()).filter(|at| is_measured(&periods[*at]) && !is_measured(&periods[at - 1]))
    {
        marked[later].set_kind(Kind::Resumed);
    }
    marked.retain(is_measured);
    marked
}

/// By how much the skew has risen at the start of a period; negative for a fall.
fn jump_at(periods: &[Period], at: usize) -> i64 {
    periods[at].skew_min_ms - periods[at - 1].skew_max_ms
}

/// Whether the skew has fallen from one period to a later one by more than correct clocks explain.
fn contradict(periods: &[Period], earlier: usize, later: usize) -> bool {
    let excess_ms = periods[earlier].skew_max_ms - periods[later].skew_min_ms - TOLERANCE_MS;
    let apart_ms = || clock_of(&periods[later]) - clock_of(&periods[earlier + 1]);
    excess_ms > 0 && excess_ms > apart_ms() / DRIFT_DIVISOR
}

/// Whether the jump at `end` returns to the level that the jump at `start` has left.
fn is_excursion(periods: &[Period], start: usize, end: usize) -> bool {
    let lost_ms = lost_in(periods, start, end);
    let jump_ms = jump_at(periods, end);
    let is_return = if jump_ms > 0 {
        contradict(periods, start - 1, end - 1)
    } else {
        // Many restarts add up to a rise too, but none of them is as large as the fall.
        !(0..-jump_ms - TOLERANCE_MS).contains(&jump_at(periods, start))
    };
    is_return && (-TOLERANCE_MS..=TOLERANCE_MS.max(jump_ms.abs() / LOSS_DIVISOR)).contains(&lost_ms)
}

/// The time that restarts must have lost if these two jumps are an excursion.
fn lost_in(periods: &[Period], start: usize, end: usize) -> i64 {
    periods[end].skew_min_ms - periods[start - 1].skew_max_ms
}

/// Classifies each period. The last one is always trusted.
fn verdicts(periods: &[Period]) -> Vec<Verdict> {
    let mut verdicts = vec![Verdict::Trusted; periods.len()];
    find_excursions(periods, &mut verdicts);
    find_other_falls(periods, &mut verdicts);
    verdicts
}

/// Marks excursions as wrong, by matching jumps like parentheses.
fn find_excursions(periods: &[Period], verdicts: &mut [Verdict]) {
    let mut open = Vec::new();
    let mut excursions = Vec::new();
    for end in (1..periods.len()).filter(|at| jump_at(periods, *at).abs() > TOLERANCE_MS) {
        match open.iter().rposition(|start| is_excursion(periods, *start, end)) {
            Some(matched) => {
                excursions.push(open[matched]..end);
                open.truncate(matched);
            }
            None => open.push(end),
        }
    }
    // A restart may lose as much time as a later clock is behind. That looks like the start of an excursion, but the
    // fall then pairs at least as well with the rise that corrects the later clock.
    for Range { start, end: fall } in excursions.iter().filter(|it| jump_at(periods, it.end) < 0) {
        let fits = |rise: &&usize| {
            *rise > fall
                && is_excursion(periods, *fall, **rise)
                && lost_in(periods, *fall, **rise) <= lost_in(periods, *start, *fall) + TOLERANCE_MS
        };
        if let Some(rise) = open.iter().find(fits) {
            verdicts[*fall..*rise].fill(Verdict::Doubtful);
        }
    }
    for excursion in excursions {
        verdicts[excursion].fill(Verdict::Wrong);
    }
}

fn find_other_falls(periods: &[Period], verdicts: &mut [Verdict]) {
    let others = Vec::from_iter((0..periods.len()).filter(|at| verdicts[*at] == Verdict::Trusted));
    let mut highest_later_ms = -UNBOUNDED_MS;
    for (position, &later) in others.iter().enumerate().rev() {
        for &earlier in others[..position].iter().filter(|earlier| contradict(periods, **earlier, later)) {
            verdicts[earlier] = Verdict::Wrong;
            let has_risen_again = highest_later_ms >= periods[earlier].skew_max_ms - TOLERANCE_MS;
            if has_risen_again && verdicts[later] == Verdict::Trusted {
                verdicts[later] = Verdict::Doubtful;
            }
        }
        if verdicts[later] == Verdict::Trusted {
            highest_later_ms = highest_later_ms.max(periods[later].skew_max_ms);
        }
    }
}

fn unmeasured_span(period: &Period, trusted_before: Option<&Period>) -> Span {
    let span = Span::exact(period);
    match period.kind() {
        // All changes of the period are shown at the start of the next one.
        Kind::Unsorted => Span {
            ahead_ms: UNBOUNDED_MS,
            behind_ms: UNBOUNDED_MS,
            floor_ms: trusted_before.map_or(-UNBOUNDED_MS, |before| clock_of(period) + before.skew_min_ms),
            error_ms: -UNBOUNDED_MS,
            ..span
        },
        _ => span,
    }
}

/// Computes the error bounds of a measured period. If it is not trusted or not confirmed, its true skew lies between those
/// of the periods around it that are. The bounds also include the recorded times, in case the verdict is wrong.
fn measured_span(periods: &[Period], verdicts: &[Verdict], at: usize) -> Span {
    let own = &periods[at];
    let mut span = Span::exact(own);
    let before = reference_before(periods, verdicts, at);
    // Only the fall to a later period makes a confirmed one suspect, so that one bounds it even if it is unconfirmed.
    let after = (at..periods.len()).find(|other| {
        verdicts[*other] == Verdict::Trusted && !(own.is_unconfirmed && periods[*other].is_unconfirmed)
    });
    if after == Some(at) {
        if let Some(step_ms) = lasting_step_at(periods, verdicts, at) {
            let first_ms = signed(first_of(own).time_ms);
            span.skipped = first_ms - step_ms..first_ms;
        }
        span.behind_ms = corrected_after_restart(periods, verdicts, at);
        return span;
    }
    let later_skew_ms = periods[after.unwrap_or(at)].skew_min_ms;
    let lowest_skew_ms = match before {
        _ if after.is_some_and(|after| has_lost_no_time(periods, at, after)) => later_skew_ms,
        Some(before) => before.skew_min_ms.min(later_skew_ms),
        None => -UNBOUNDED_MS,
    };
    let highest_skew_ms = after.map_or(UNBOUNDED_MS, |after| {
        periods[after].skew_max_ms + corrected_after_restart(periods, verdicts, after)
    });
    span.floor_ms = clock_of(own) + lowest_skew_ms;
    span.ahead_ms = (own.skew_max_ms - lowest_skew_ms).max(0);
    span.behind_ms = (highest_skew_ms - own.skew_min_ms).max(0);
    if verdicts[at] == Verdict::Wrong {
        span.error_ms = own.skew_min_ms - later_skew_ms;
    }
    span
}

/// The last period before this position that is trusted and confirmed. No later true skew is below its own.
fn reference_before<'a>(periods: &'a [Period], verdicts: &[Verdict], at: usize) -> Option<&'a Period> {
    let earlier = periods[..at].iter().zip(verdicts).rev();
    let mut trusted = earlier.filter(|(_, verdict)| **verdict == Verdict::Trusted).map(|(period, _)| period);
    trusted.find(|period| !period.is_unconfirmed)
}

/// The step forward with which a period begins, unless it starts or ends a wrong period.
fn lasting_step_at(periods: &[Period], verdicts: &[Verdict], at: usize) -> Option<i64> {
    let is_trusted = verdicts[at.checked_sub(1)?..=at] == [Verdict::Trusted; 2];
    let step_ms = jump_at(periods, at);
    (is_trusted && periods[at].kind() == Kind::Stepped && step_ms > TOLERANCE_MS).then_some(step_ms)
}

/// By how much later steps may have corrected the clock that a period has had since its restart, or since the history began.
fn corrected_after_restart(periods: &[Period], verdicts: &[Verdict], at: usize) -> i64 {
    let Some(restart) = (0..=at).rfind(|other| periods[*other].kind() == Kind::Resumed) else {
        return 0;
    };
    let is_soon =
        |later: &usize| clock_of(&periods[*later]) - clock_of(&periods[restart]) <= CORRECTED_WITHIN_MS;
    let soon = (at..periods.len()).take_while(is_soon);
    let trusted = Vec::from_iter(soon.filter(|other| verdicts[*other] == Verdict::Trusted));
    let mut stepped_ms = 0_i64;
    let mut drifted_ms = 0_i64;
    for pair in trusted.windows(2).filter(|pair| has_lost_no_time(periods, pair[0], pair[1])) {
        let earlier = &periods[pair[0]];
        let later = &periods[pair[1]];
        // A range beyond that of one period comes from merged restarts.
        let rise_ms = later.skew_min_ms - earlier.skew_min_ms.max(earlier.skew_max_ms - SKEW_RANGE_MS);
        let drift_max_ms =
            ((clock_of(later) - clock_of(earlier)) / SLOW_DRIFT_DIVISOR).min(2 * SKEW_RANGE_MS);
        if (0..=drift_max_ms).contains(&rise_ms) {
            drifted_ms += rise_ms;
        } else {
            stepped_ms = stepped_ms.saturating_add(rise_ms);
        }
    }
    if stepped_ms > TOLERANCE_MS { stepped_ms.min(UNBOUNDED_MS) + drifted_ms } else { 0 }
}

/// Whether no restart lies between two periods.
fn has_lost_no_time(periods: &[Period], earlier: usize, later: usize) -> bool {
    periods[earlier + 1..=later].iter().all(|period| period.kind() == Kind::Stepped)
}

/// Bounds each span from above by the next one: no entry happened after an entry with a higher index.
fn bound_by_later(periods: &[Period], spans: &mut [Span]) {
    for later in (1..spans.len()).rev() {
        let first = first_of(&periods[later]);
        let next = spans[later].clone();
        let span = &mut spans[later - 1];
        span.indexes.end = first.index;
        span.ceiling_ms = next.latest(first.time_ms);
        span.shown_max_ms = next.shown(first.time_ms);
    }
}
