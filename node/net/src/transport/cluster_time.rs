//! A fault-tolerant wall clock for the times of entries: the node's own, unless a majority of the measured clocks
//! outvotes it. This is a median, so one wrong clock among three has no effect.
//!
//! The readings of peers are extrapolated with monotonic time. So a jump of this node's clock is outvoted at once, and
//! not only after the next measurement.

use dtkv_contract::history::CLOCK_TOLERANCE_MS;
use dtkv_node_base::clock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Instant;

/// A clock that is this close to the majority is left as it is.
const MARGIN_MS: i64 = 500;
/// Monotonic clocks drift, so a vote counts only for this long, for example after a pause of the process.
const VALID_MS: i64 = 10_000;

/// One measurement: a peer has read its wall clock between these two instants.
#[derive(Clone, Copy, Debug)]
pub struct PeerClock {
    /// In ms since the Unix epoch.
    pub wall_ms: u64,
    /// When the question was sent.
    pub asked_at: Instant,
    /// When the answer arrived.
    pub answered_at: Instant,
}

/// The time that the nodes agree on.
#[derive(Debug)]
pub struct ClusterTime {
    origin: Instant,
    /// The bounds for the wall time at `origin`. A majority says that it was at least `earliest_ms`, and a majority
    /// that it was at most `latest_ms`.
    earliest_ms: AtomicI64,
    latest_ms: AtomicI64,
    /// When the bounds were last updated, in ms since `origin`.
    updated_ms: AtomicI64,
    is_disputed: AtomicBool,
    has_measurements: AtomicBool,
}

impl Default for ClusterTime {
    fn default() -> ClusterTime {
        ClusterTime {
            origin: clock::now(),
            earliest_ms: AtomicI64::new(i64::MIN),
            latest_ms: AtomicI64::new(i64::MAX),
            updated_ms: AtomicI64::new(0),
            is_disputed: AtomicBool::new(false),
            has_measurements: AtomicBool::new(false),
        }
    }
}

impl ClusterTime {
    /// The agreed time, in ms since the Unix epoch. Like any wall clock, it may jump.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.correct(clock::wall_ms(), clock::now())
    }

    /// Whether at least half of the measured clocks differ from the agreed time, so that it may be wrong.
    pub fn is_disputed(&self) -> bool {
        self.is_disputed.load(Relaxed)
    }

    /// Whether the clock of a peer was measured recently. If not, the agreed time is this node's own, unchecked.
    pub fn has_measurements(&self) -> bool {
        self.has_measurements.load(Acquire)
    }

    /// Recomputes the bounds from the recent measurements, one for each peer.
    pub(super) fn update(&self, peers: &[PeerClock]) {
        self.update_at(peers, clock::wall_ms(), clock::now());
    }

    fn update_at(&self, peers: &[PeerClock], own_ms: u64, now: Instant) {
        let range_of = |peer: &PeerClock| {
            (self.at_origin(peer.wall_ms, peer.answered_at), self.at_origin(peer.wall_ms, peer.asked_at))
        };
        let (mut earliest, mut latest): (Vec<i64>, Vec<i64>) = peers.iter().map(range_of).unzip();
        earliest.sort_unstable_by(|a, b| b.cmp(a));
        latest.sort_unstable();
        // A majority of all clocks, including this node's.
        let majority = peers.len().div_ceil(2) + 1;
        self.earliest_ms.store(earliest.get(majority - 1).copied().unwrap_or(i64::MIN), Relaxed);
        self.latest_ms.store(latest.get(majority - 1).copied().unwrap_or(i64::MAX), Relaxed);
        self.updated_ms.store(self.elapsed_ms(now), Relaxed);

        let agreed_ms = self.at_origin(self.correct(own_ms, now), now);
        let own_ms = self.at_origin(own_ms, now);
        let agrees = |(earliest_ms, latest_ms): &(i64, i64)| {
            agreed_ms.abs_diff(agreed_ms.clamp(*earliest_ms, *latest_ms.max(earliest_ms)))
                <= CLOCK_TOLERANCE_MS
        };
        let agreeing = peers.iter().map(range_of).chain([(own_ms, own_ms)]).filter(agrees).count();
        self.is_disputed.store(agreeing < majority, Relaxed);
        // Stored last, so that a reader of the first measurement also sees its verdict.
        self.has_measurements.store(!peers.is_empty(), Release);
    }

    #[inline]
    fn correct(&self, own_ms: u64, now: Instant) -> u64 {
        let at_origin_ms = self.at_origin(own_ms, now);
        let agreed_ms = at_origin_ms.max(self.earliest_ms.load(Relaxed)).min(self.latest_ms.load(Relaxed));
        let error_ms = at_origin_ms.saturating_sub(agreed_ms);
        let is_outvoted = !(-MARGIN_MS..=MARGIN_MS).contains(&error_ms)
            && self.elapsed_ms(now) - self.updated_ms.load(Relaxed) <= VALID_MS;
        if is_outvoted { own_ms.saturating_sub_signed(error_ms) } else { own_ms }
    }

    /// Extrapolates a clock back to `origin`, from its reading `wall_ms` at the instant `at`.
    #[inline]
    fn at_origin(&self, wall_ms: u64, at: Instant) -> i64 {
        i64::try_from(wall_ms).unwrap_or(i64::MAX) - self.elapsed_ms(at)
    }

    #[inline]
    fn elapsed_ms(&self, at: Instant) -> i64 {
        at.saturating_duration_since(self.origin).as_millis() as i64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const TRUE_MS: u64 = 1_000_000_000;
    const HOUR: i64 = 3_600_000;

    /// The error of the agreed time five seconds after a measurement, and whether it is disputed.
    fn outcome(own_error_ms: i64, peer_errors_ms: &[i64]) -> (i64, bool) {
        let time = ClusterTime::default();
        let [asked_at, answered_at, later] =
            [0, 100, 5_100].map(|ms| time.origin + Duration::from_millis(ms));
        let reading = |ms: u64, error_ms: i64| (TRUE_MS + ms).saturating_add_signed(error_ms);
        let peer = |error_ms: &i64| PeerClock { wall_ms: reading(50, *error_ms), asked_at, answered_at };
        time.update_at(
            &Vec::from_iter(peer_errors_ms.iter().map(peer)),
            reading(100, own_error_ms),
            answered_at,
        );
        let agreed_ms = time.correct(reading(5_100, own_error_ms), later);
        (agreed_ms.cast_signed() - reading(5_100, 0).cast_signed(), time.is_disputed())
    }

    #[test]
    fn only_a_majority_outvotes_the_own_clock() {
        assert_eq!([outcome(HOUR, &[0, 0]), outcome(-HOUR, &[0, 0])], [(50, false), (-50, false)]);
        assert_eq!([outcome(0, &[HOUR, 0]), outcome(0, &[0, -HOUR, -HOUR, 0])], [(0, false); 2]);
        assert_eq!([outcome(HOUR, &[]), outcome(HOUR, &[0])], [(HOUR, false), (HOUR, true)]);
        assert_eq!([outcome(0, &[HOUR, HOUR, 0]), outcome(0, &[HOUR, -HOUR])], [(0, true); 2]);
        assert_eq!(outcome(200, &[0, 0]), (200, false));
    }

    #[test]
    fn a_clock_is_unchecked_while_no_peer_is_measured() {
        let time = ClusterTime::default();
        let peer = PeerClock { wall_ms: TRUE_MS, asked_at: time.origin, answered_at: time.origin };
        assert!(!time.has_measurements());
        for peers in [&[peer][..], &[]] {
            time.update_at(peers, TRUE_MS, time.origin);
            assert_eq!(time.has_measurements(), !peers.is_empty());
        }
    }
}
