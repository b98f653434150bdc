//! Detects jumps of the wall clock by comparing the time of each entry with the group clock, which is monotonic.
//!
//! Their difference is the *skew*. With correct clocks the skew is constant, except that it rises when the group clock
//! loses time in a restart or an outage. Each jump of the skew begins a [`Period`]. Changes keep the times that their
//! leaders gave them, and `timeline` decides from the periods which times can be trusted.
//!
//! Across a change of the term, the skew proves nothing: a clock that is behind hides as much of an outage. So a period
//! also records whether another node has confirmed its clock, and a confirmation counts only within its term.

use dtkv_node_base::peer_v1::period::Kind;
use dtkv_node_base::peer_v1::{JournalHead, Period, Point};

// These numbers decide what the head contains, so a change needs a new data format.
/// The skew may vary by this much within a period.
pub(super) const SKEW_RANGE_MS: i64 = 500;
/// Beyond this many periods, two are merged.
const PERIODS_MAX: usize = 128;

/// What the leader writes into an entry besides its operations.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// The wall clock, in ms since the Unix epoch.
    pub time_ms: u64,
    /// The group clock.
    pub clock_ms: u64,
    /// The data format whose rules apply to the entry.
    pub format: u32,
    /// Whether the wall clock should have been confirmed by other nodes, but was not.
    pub is_unconfirmed: bool,
}

impl Clocks {
    fn skew_ms(self) -> i64 {
        signed(self.time_ms) - signed(self.clock_ms)
    }
}

/// Limits a reading to over a million years, so that no sum of a few readings overflows.
pub(super) fn signed(ms: u64) -> i64 {
    ms.min(1 << 56).cast_signed()
}

pub(super) fn first_of(period: &Period) -> Point {
    period.first.unwrap_or_default()
}

/// The group clock at which a period began.
pub(super) fn clock_of(period: &Period) -> i64 {
    signed(first_of(period).time_ms) - period.skew_max_ms
}

pub(super) fn new_period(kind: Kind, first: Point, skew_ms: i64) -> Period {
    Period {
        kind: kind.into(),
        first: Some(first),
        skew_min_ms: skew_ms,
        skew_max_ms: skew_ms,
        is_unconfirmed: false,
    }
}

fn period_from(kind: Kind, index: u64, now: Clocks) -> Period {
    let period = new_period(kind, Point { index, time_ms: now.time_ms }, now.skew_ms());
    Period { is_unconfirmed: now.is_unconfirmed, ..period }
}

/// Whether no other node has confirmed the clock of the last period.
pub(super) fn is_unconfirmed(head: &JournalHead) -> bool {
    head.periods.last().is_some_and(|period| period.is_unconfirmed)
}

/// The position of the period that has the entry with this index.
fn position_of(periods: &[Period], index: u64) -> usize {
    periods.partition_point(|period| first_of(period).index <= index).saturating_sub(1)
}

/// Begins the first period with the entry at `index`. Changes that were recorded in format 9 get an unmeasured period
/// before it.
pub(super) fn begin(head: &mut JournalHead, index: u64, now: Clocks, previous_clock_ms: u64, term: u64) {
    let horizon = head.horizon.unwrap_or_default();
    let latest = head.latest.unwrap_or_default();
    if horizon.index < index {
        let skew_ms = signed(latest.time_ms) - signed(previous_clock_ms);
        head.periods.push(new_period(Kind::Unmeasured, horizon, skew_ms));
    }
    head.periods.push(period_from(Kind::Resumed, index, now));
    head.term = term;
}

/// Whether an entry with these clocks would begin another period.
pub(super) fn has_jumped(head: &JournalHead, now: Clocks) -> bool {
    head.periods.last().is_some_and(|period| {
        period.skew_max_ms.max(now.skew_ms()) - period.skew_min_ms.min(now.skew_ms()) > SKEW_RANGE_MS
    })
}

/// Records the clocks of an entry, and returns the time of its changes.
pub(super) fn observe(head: &mut JournalHead, index: u64, now: Clocks, term: u64) -> u64 {
    let is_same_term = std::mem::replace(&mut head.term, term) == term;
    if has_jumped(head, now) || !is_same_term && (now.is_unconfirmed || is_unconfirmed(head)) {
        let kind = if is_same_term { Kind::Stepped } else { Kind::Resumed };
        head.periods.push(period_from(kind, index, now));
        limit_count(&mut head.periods, head.horizon.unwrap_or_default());
    }
    let Some(period) = head.periods.last_mut().filter(|period| first_of(period).index < index) else {
        return now.time_ms;
    };
    period.is_unconfirmed &= now.is_unconfirmed;
    period.skew_min_ms = period.skew_min_ms.min(now.skew_ms());
    period.skew_max_ms = period.skew_max_ms.max(now.skew_ms());
    now.time_ms.max(head.latest.unwrap_or_default().time_ms)
}

/// Keeps the number of periods within [`PERIODS_MAX`], without losing a change. In order of preference, it:
///
/// 1. drops a period before the horizon, which was only kept as evidence about later ones;
/// 2. merges the periods around the shortest restart, whose times stay exact;
/// 3. merges the shortest two neighbours, whose times become unusable.
fn limit_count(periods: &mut Vec<Period>, horizon: Point) {
    if periods.len() <= PERIODS_MAX {
        return;
    }
    if position_of(periods, horizon.index) > 0 {
        periods.remove(0);
    } else if let Some(later) = shortest_restart(periods) {
        let removed = periods.remove(later);
        periods[later - 1].skew_max_ms = removed.skew_max_ms;
    } else if let Some(later) = shortest_pair(periods) {
        let removed = periods.remove(later);
        let merged = &mut periods[later - 1];
        merged.skew_min_ms = merged.skew_min_ms.min(removed.skew_min_ms);
        merged.set_kind(Kind::Unsorted);
    }
}

/// The position of the period after the restart that has lost the least time. It is not the last one.
fn shortest_restart(periods: &[Period]) -> Option<usize> {
    let is_restart = |later: &usize| {
        let [before, after] = [&periods[later - 1], &periods[*later]];
        matches!(before.kind(), Kind::Resumed | Kind::Stepped)
            && after.kind() == Kind::Resumed
            && !(before.is_unconfirmed || after.is_unconfirmed)
            && before.skew_max_ms <= after.skew_min_ms
    };
    let merged_range = |later: &usize| periods[*later].skew_max_ms - periods[later - 1].skew_min_ms;
    (1..periods.len() - 1).filter(is_restart).min_by_key(merged_range)
}

/// Finds the two adjacent periods with the least usable time, and returns the position of the later one. The last
/// period is excluded.
fn shortest_pair(periods: &[Period]) -> Option<usize> {
    let usable_ms = |at: usize| match periods[at].kind() {
        Kind::Unsorted => 0,
        _ => clock_of(&periods[at + 1]) - clock_of(&periods[at]),
    };
    (1..periods.len() - 1).min_by_key(|later| usable_ms(later - 1) + usable_ms(*later))
}

/// Whether both the wall clock and the group clock say that a change is older than the age of the journal.
pub(super) fn is_past_age(head: &JournalHead, change: Point, time_ms: u64, clock_ms: u64) -> bool {
    let is_old = |then_ms: i64, now_ms: u64| then_ms + signed(head.age_ms) < signed(now_ms);
    let Some((own, later)) = head.periods[position_of(&head.periods, change.index)..].split_first() else {
        // Format 9 goes by the wall clock alone.
        return change.time_ms.saturating_add(head.age_ms) < time_ms;
    };
    // A change that is dated in the future is at least as old as the correction of the clock.
    let mut times = later.iter().map(first_of).chain([change]).map(|point| signed(point.time_ms));
    is_old(signed(change.time_ms) - own.skew_min_ms, clock_ms)
        && times.any(|then_ms| is_old(then_ms, time_ms))
}
