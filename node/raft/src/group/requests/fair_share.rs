//! Congestion control for writes (AIMD). It limits the bytes that a group has in flight, so that its backlog waits
//! outside the queues that all groups share.
//!
//! The shared queues are that of the disk and the streams between nodes, and they serve large writes in FIFO order. So
//! a group's commit latency shows how full they are, even with the writes of groups that are led elsewhere. Each leader
//! has a congestion window that follows this latency: it halves when a proposal was delayed, and grows otherwise. With
//! idle disks and links, it stays open.

use dtkv_node_base::ids::GroupId;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// How long a group counts as active after its last write.
const ACTIVE_FOR: Duration = Duration::from_secs(10);

/// A group with less in flight is never throttled.
const WINDOW_BYTES_MIN: usize = 16 << 10;
/// A proposal that takes longer counts as delayed. The limit must allow two syncs of a second each. It is the same for
/// all groups, or those with a higher limit would crowd the others out.
const COMMIT_TIME_MAX: Duration = Duration::from_millis(2_500);
/// Replaces `COMMIT_TIME_MAX` if all callers of the proposal have timed out, because the group then gains nothing from
/// its share. It is no lower, so that very short timeouts do not close the window of a link with a long RTT.
const LATE_COMMIT_TIME_MAX: Duration = Duration::from_secs(1);
/// Additive increase: each proposal that was not delayed grows the window by its size divided by this.
const GROWTH_DIVISOR: usize = 8;

/// How much of the shared queues a group may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// No other group of the node is written to.
    Alone,
    /// Other groups of the node are written to as well.
    AmongOthers,
}

impl Share {
    fn bytes_max(self) -> usize {
        // 8 MiB is the most that a session sends to a follower anyway.
        if self == Share::Alone { 8 << 20 } else { 2 << 20 }
    }
}

/// The last two groups of a node that were written to, the latest first.
#[derive(Debug, Default)]
pub struct FairShare(Mutex<[Option<(GroupId, Instant)>; 2]>);

impl FairShare {
    /// Records that a group is written to, and returns its share.
    pub fn record(&self, group: GroupId, now: Instant) -> Share {
        let mut last_two = self.0.lock();
        let [latest, other] = &mut *last_two;
        if let Some(before) = latest.replace((group, now)).filter(|(id, _)| *id != group) {
            *other = Some(before);
        }
        let has_other = other.is_some_and(|(_, at)| now.saturating_duration_since(at) < ACTIVE_FOR);
        if has_other { Share::AmongOthers } else { Share::Alone }
    }
}

/// A proposal that was committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub bytes: usize,
    pub took: Duration,
    /// Whether the deadlines of all its frames had passed.
    pub is_late: bool,
    /// What the group had in flight, including this proposal.
    pub in_flight_bytes: usize,
}

/// The congestion window of one group.
#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    share: Share,
    narrowed_at: Option<Instant>,
    /// The first tick since the last commit at which much was in flight.
    waiting_since: Option<Instant>,
}

impl Default for Window {
    fn default() -> Window {
        Window {
            bytes: Share::Alone.bytes_max(),
            share: Share::Alone,
            narrowed_at: None,
            waiting_since: None,
        }
    }
}

impl Window {
    /// With this many bytes in flight, the group proposes no more.
    pub fn bytes(&self) -> usize {
        debug_assert!(
            (WINDOW_BYTES_MIN..=self.share.bytes_max()).contains(&self.bytes),
            "the window must stay within its limits: {self:?}"
        );
        self.bytes
    }

    pub fn set_share(&mut self, share: Share) {
        self.share = share;
        self.bytes = self.bytes.min(share.bytes_max());
    }

    /// Frames are merged up to this size, or one proposal would delay itself.
    pub fn proposal_bytes(&self) -> usize {
        self.bytes / 2
    }

    /// Shrinks the window to the bytes in flight while nothing is committed. A burst would otherwise fill it before the
    /// first delay is known.
    pub fn tick(&mut self, in_flight_bytes: usize, now: Instant) {
        if in_flight_bytes < WINDOW_BYTES_MIN {
            self.waiting_since = None;
        } else if now > *self.waiting_since.get_or_insert(now) + COMMIT_TIME_MAX {
            self.bytes = self.bytes.min(in_flight_bytes);
        }
    }

    /// Allows one decrease for each round trip, because proposals that were in flight together have seen the same
    /// delay.
    fn may_narrow(&self, took: Duration, now: Instant) -> bool {
        self.narrowed_at.is_none_or(|at| now >= at + took)
    }

    /// Records a proposal that was committed now.
    pub fn record(&mut self, commit: Commit, now: Instant) {
        let Commit { bytes, took, is_late, in_flight_bytes } = commit;
        let time_max = if is_late { LATE_COMMIT_TIME_MAX } else { COMMIT_TIME_MAX };
        self.waiting_since = None;
        // With so little in flight, the group has not caused a long delay, and its next burst must not pay for it.
        let is_bystander = took > time_max && in_flight_bytes < WINDOW_BYTES_MIN;
        if took <= time_max {
            let is_held_back = in_flight_bytes >= self.bytes;
            self.bytes += if is_held_back { fast_growth(bytes, took) } else { bytes / GROWTH_DIVISOR };
        } else if !is_bystander && self.may_narrow(took, now) {
            // Only the used part of the window has caused the delay.
            let part = time_max.div_duration_f64(took).min(0.5);
            self.bytes = (self.bytes / 2).min((in_flight_bytes as f64 * part) as usize);
            self.bytes = self.bytes.max(bytes / 4);
            self.narrowed_at = Some(now);
        }
        self.bytes = self.bytes.clamp(WINDOW_BYTES_MIN, self.share.bytes_max());
    }
}

/// The increase of a full window. As in slow start, it up to doubles in a round trip, but only as far as commits would
/// stay within `LATE_COMMIT_TIME_MAX`.
fn fast_growth(bytes: usize, took: Duration) -> usize {
    let slack_fraction = LATE_COMMIT_TIME_MAX.div_duration_f64(took) - 1.0;
    ((bytes as f64 * slack_fraction) as usize).clamp(bytes / GROWTH_DIVISOR, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::clock;
    use std::collections::VecDeque;

    const FRAME: usize = 256 << 10;
    const MS: Duration = Duration::from_millis(1);

    fn window(share: Share) -> Window {
        let mut window = Window::default();
        window.set_share(share);
        window
    }

    fn commit(bytes: usize, took: Duration) -> Commit {
        Commit { bytes, took, is_late: false, in_flight_bytes: 8 * FRAME }
    }

    #[test]
    fn a_group_is_among_others_until_they_have_been_quiet_for_a_while() {
        let fair_share = FairShare::default();
        let start = clock::now();
        let steps = [(1, 0, false), (1, 1, false), (2, 2, true), (1, 3, true), (1, 11, true), (1, 12, false)];
        for (group, second, expected) in steps {
            let share = fair_share.record(GroupId(group), start + Duration::from_secs(second));
            assert_eq!(share == Share::AmongOthers, expected, "at {second} s");
        }
    }

    #[test]
    fn jitter_does_not_narrow_the_window_of_a_group_among_others() {
        let mut window = window(Share::AmongOthers);
        let now = clock::now();
        for (second, ms) in (0..).zip([1, 10, 1, 500, 2_000]) {
            window.record(commit(FRAME, ms * MS), now + Duration::from_secs(second));
            assert_eq!(window.bytes(), 8 * FRAME, "after {ms} ms");
        }
    }

    #[test]
    fn proposals_that_were_delayed_together_narrow_the_window_once() {
        let mut window = window(Share::AmongOthers);
        let now = clock::now();
        (0..5).for_each(|_| window.record(commit(FRAME, COMMIT_TIME_MAX + MS), now));
        assert_eq!(window.bytes(), 4 * FRAME);
    }

    #[test]
    fn a_burst_closes_the_window_before_its_commit_and_then_narrows_it_by_its_delay() {
        let mut window = Window::default();
        let now = clock::now();
        window.tick(8 * FRAME, now);
        window.tick(8 * FRAME, now + COMMIT_TIME_MAX);
        assert_eq!(window.bytes(), 32 * FRAME);
        window.tick(8 * FRAME, now + 2 * COMMIT_TIME_MAX);
        assert_eq!(window.bytes(), 8 * FRAME);
        window.record(commit(FRAME, 8 * COMMIT_TIME_MAX), now + 8 * COMMIT_TIME_MAX);
        window.tick(FRAME / 2, now + 9 * COMMIT_TIME_MAX);
        assert_eq!(window.bytes(), FRAME);
    }

    #[test]
    fn a_shorter_delay_counts_if_all_callers_have_given_up() {
        for (ms, is_late, frames) in [(1_500, false, 32), (1_500, true, 4), (900, true, 32)] {
            let mut window = Window::default();
            window.record(Commit { is_late, ..commit(FRAME, ms * MS) }, clock::now());
            assert_eq!(window.bytes(), frames * FRAME, "{ms} ms, late: {is_late}");
        }
    }

    #[test]
    fn a_stall_during_a_small_write_leaves_the_window_open() {
        let mut window = Window::default();
        let commit = Commit { bytes: 100, took: 2 * COMMIT_TIME_MAX, is_late: true, in_flight_bytes: 100 };
        window.record(commit, clock::now());
        assert_eq!(window.bytes(), 32 * FRAME);
    }

    #[test]
    fn a_full_window_doubles_only_while_commits_are_fast() {
        for (took, is_full, eighths) in [(400, true, 16), (800, true, 10), (2_000, true, 9), (400, false, 9)]
        {
            let mut window = Window { bytes: FRAME, ..Window::default() };
            let in_flight_bytes = if is_full { FRAME } else { FRAME - 1 };
            window.record(Commit { in_flight_bytes, ..commit(FRAME, took * MS) }, clock::now());
            assert_eq!(window.bytes(), FRAME / 8 * eighths, "{took} ms");
        }
    }

    /// Groups with endless backlogs share a link for ten minutes. Returns the fraction of the
    /// second half that each has used, and the longest commit time in it, which a quiet group would see too.
    fn share_link(groups: usize, mbit: f64, round_trip: Duration) -> (Vec<f64>, Duration) {
        const BYTES: usize = 16 << 10;
        let start = clock::now();
        let half = Duration::from_secs(300);
        let on_wire = Duration::from_secs_f64(BYTES as f64 * 8.0 / (mbit * 1e6));
        let share = if groups == 1 { Share::Alone } else { Share::AmongOthers };
        let mut windows: Vec<_> = (0..groups).map(|_| (window(share), 0)).collect();
        let mut now = start;
        let mut free_at = start;
        let mut flights = VecDeque::new();
        let mut used = vec![0.0; groups];
        let mut longest = Duration::ZERO;
        while now < start + 2 * half {
            for (group, (window, in_flight)) in windows.iter_mut().enumerate() {
                while *in_flight < window.bytes() {
                    *in_flight += BYTES;
                    free_at = free_at.max(now) + on_wire;
                    flights.push_back((group, now, free_at + round_trip));
                }
            }
            let (group, proposed, committed) = flights.pop_front().expect("no window is closed");
            now = committed;
            let (window, in_flight) = &mut windows[group];
            let commit = Commit { in_flight_bytes: *in_flight, ..commit(BYTES, now - proposed) };
            window.record(commit, now);
            *in_flight -= BYTES;
            if now > start + half {
                used[group] += on_wire.div_duration_f64(half);
                longest = longest.max(now - proposed);
            }
        }
        (used, longest)
    }

    #[test]
    fn busy_groups_fill_a_narrow_link_in_turn_and_keep_its_queue_short() {
        for (groups, mbit, round_trip_ms) in [(1, 1.0, 400), (1, 10.0, 1), (4, 2.0, 400), (16, 25.0, 50)] {
            let (used, longest) = share_link(groups, mbit, round_trip_ms * MS);
            let case = format!("{mbit} Mbit/s: {used:.2?}, {longest:?}");
            assert!(used.iter().sum::<f64>() > 0.9, "{case}");
            assert!(used.iter().all(|part| *part > 0.1 / groups as f64), "{case}");
            assert!(longest < Duration::from_secs(4), "{case}");
        }
    }
}
