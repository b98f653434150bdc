//! The queue of a group's unproposed frames: forms batches, and sheds load that cannot meet its deadline.

use super::waiting::{DIRECT_OPS_MIN, Waiting};
use crate::group::requests::fair_share::Window;
use crate::group::requests::pipelining::Pipelining;
use dtkv_node_base::planted::{self, Mistake};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Limits of a merged proposal.
const MERGED_OPS_MAX: u32 = 1024;
const MERGED_BYTES_MAX: usize = 256 << 10;
/// Limits the frames that wait after their deadline, which admission no longer counts.
const LATE_BYTES_MAX: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Queue {
    pub waiting: VecDeque<Waiting>,
    /// Frames that will not be proposed. They fail only at their deadlines, or their callers would send them again.
    pub shed: Vec<Waiting>,
    /// How long the last proposal took.
    pub commit_time: Duration,
    /// The frames of proposals that count as in flight, but have not been passed to Raft yet.
    pub ready: VecDeque<Vec<Waiting>>,
    /// Whether a thread is passing `ready` to Raft. Only one does, so that the frames keep their order.
    pub is_submitting: bool,
    pub in_flight: u32,
    pub in_flight_bytes: usize,
    pub window: Window,
    pub pipelining: Pipelining,
    /// The number of pauses in effect while openraft is being suspended or woken. Frames wait until all have ended.
    pub paused: u32,
    pub closed: bool,
    pub dropped_renewal_at: Option<Instant>,
}

impl Queue {
    /// Queues a frame, and starts a proposal at once if it is large. Frames of one caller must keep their order, so a
    /// large frame takes a few waiting small ones along, or waits behind more.
    pub fn push(&mut self, frame: Waiting) {
        let starts = frame.is_large()
            && !self.is_held()
            && self.waiting.len() < DIRECT_OPS_MIN as usize
            && !self.waiting.iter().any(Waiting::is_large);
        self.waiting.push_back(frame);
        if starts {
            let frames = self.waiting.drain(..).collect();
            self.start(frames);
        }
    }

    pub fn start(&mut self, frames: Vec<Waiting>) {
        self.in_flight += 1;
        self.in_flight_bytes += frames.iter().map(Waiting::bytes).sum::<usize>();
        self.ready.push_back(frames);
    }

    pub fn is_held(&self) -> bool {
        self.paused > 0 || self.in_flight_bytes >= self.window.bytes()
    }

    /// Sheds the frames that cannot be committed before their deadline. Under overload, the oldest frame is always
    /// close to its deadline. If such frames were proposed, the link would be full and every caller would fail. Returns
    /// the shed frames whose deadline has passed.
    pub fn shed(&mut self, now: Instant, decides_ttl: impl Fn(&Waiting) -> bool) -> Vec<Waiting> {
        let is_hopeless = |frame: &Waiting| now < frame.deadline && frame.is_hopeless(self.commit_time, now);
        if self.waiting.iter().any(is_hopeless) {
            let is_shed = |frame: &Waiting| is_hopeless(frame) && !decides_ttl(frame);
            let (shed, kept): (VecDeque<_>, _) = self.waiting.drain(..).partition(is_shed);
            self.waiting = kept;
            self.shed.extend(shed);
        }
        self.shed.extract_if(.., |frame| frame.deadline <= now).collect()
    }

    pub fn take_unproposed(&mut self) -> Vec<Waiting> {
        self.shed.drain(..).chain(self.waiting.drain(..)).collect()
    }

    /// Takes the waiting frames whose deadline has passed. Renewals and expiries stay queued. Otherwise a long backlog
    /// would expire the TTLs of live owners, or none at all.
    pub fn take_expired(
        &mut self,
        now: Instant,
        decides_ttl: impl Fn(&Waiting) -> bool,
    ) -> VecDeque<Waiting> {
        let is_late = |frame: &Waiting| frame.deadline <= now;
        if !self.waiting.iter().any(is_late) || planted::has(Mistake::ExpiredWriteKept) {
            return VecDeque::new();
        }
        let mut kept_bytes = 0;
        let mut is_dropped = |frame: &Waiting| {
            if !is_late(frame) {
                // Once renewals have been dropped, an expiry must not overtake them.
                return kept_bytes > LATE_BYTES_MAX && frame.is_expiry();
            }
            if !decides_ttl(frame) {
                return true;
            }
            kept_bytes += frame.ops.len() + size_of::<Waiting>();
            kept_bytes > LATE_BYTES_MAX
        };
        let dropped;
        (dropped, self.waiting) = self.waiting.drain(..).partition(|frame| is_dropped(frame));
        if kept_bytes > LATE_BYTES_MAX {
            self.dropped_renewal_at = Some(now);
        }
        dropped
    }

    /// Takes the frames of the next proposal, if one may start.
    pub fn take_batch(&mut self) -> Option<Vec<Waiting>> {
        let is_large_next = || self.waiting.iter().take(DIRECT_OPS_MIN as usize).any(Waiting::is_large);
        if self.waiting.is_empty()
            || self.is_held()
            || self.in_flight >= self.pipelining.depth() && !is_large_next()
        {
            return None;
        }
        let bytes_max = MERGED_BYTES_MAX.min(self.window.proposal_bytes());
        let mut count = 0;
        let mut bytes = 0;
        let mut frames = 0;
        for frame in &self.waiting {
            let fits = count + frame.count <= MERGED_OPS_MAX && bytes + frame.bytes() <= bytes_max;
            if frames > 0 && !fits {
                break;
            }
            count += frame.count;
            bytes += frame.bytes();
            frames += 1;
        }
        self.in_flight += 1;
        self.in_flight_bytes += bytes;
        Some(self.waiting.drain(..frames).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::requests::fair_share::Commit;
    use crate::group::requests::propose::waiting::waiting;
    use dtkv_contract::packed::{Kind, Op};
    use dtkv_node_base::clock;
    use dtkv_node_machine::tree::Tree;

    #[test]
    fn small_frames_wait_while_two_proposals_are_on_their_way() {
        let mut queue = Queue { in_flight: 2, ..Queue::default() };
        queue.waiting.push_back(waiting(1, 10));
        assert!(queue.take_batch().is_none());
        queue.in_flight = 1;
        assert_eq!(queue.take_batch().map(|batch| batch.len()), Some(1));
        assert_eq!(queue.in_flight, 2);
    }

    #[test]
    fn a_large_frame_starts_at_once_and_takes_small_ones_along() {
        let mut queue = Queue { in_flight: 2, ..Queue::default() };
        queue.push(waiting(1, 10));
        assert!(queue.ready.is_empty());
        queue.push(waiting(DIRECT_OPS_MIN, 500));
        assert_eq!((queue.ready[0].len(), queue.in_flight, queue.in_flight_bytes), (2, 3, 510));
    }

    #[test]
    fn large_frames_that_were_held_back_fill_the_window_again() {
        let mut queue = Queue { paused: 1, ..Queue::default() };
        (0..6).for_each(|_| queue.push(waiting(1, Window::default().bytes() / 4)));
        queue.paused = 0;
        assert_eq!(std::iter::from_fn(|| queue.take_batch()).count(), 4);
    }

    #[test]
    fn a_group_that_commits_nothing_proposes_little_and_drops_what_has_timed_out() {
        let kept = || {
            let mut queue = Queue::default();
            (0..3).for_each(|_| queue.push(waiting(1, Window::default().bytes())));
            let now = clock::now();
            queue.push(Waiting { deadline: now + Duration::from_secs(1), ..waiting(7, 10) });
            queue.take_expired(now, |_| false);
            assert_eq!(queue.ready.len(), 1);
            queue.waiting.iter().map(|frame| frame.count).collect::<Vec<_>>()
        };
        assert_eq!(kept(), [7]);
        let _planted = Mistake::ExpiredWriteKept.plant();
        assert_eq!(kept(), [1, 1, 7]);
    }

    #[test]
    fn a_frame_that_would_be_committed_too_late_gives_way_and_fails_at_its_deadline() {
        let start = clock::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut queue = Queue { paused: 1, commit_time: Duration::from_secs(2), ..Queue::default() };
        // Hopeless, a renewal, one with time left, and a new one.
        for (number, (bytes, arrives, ends)) in (0..).zip([(9, 0, 10), (0, 0, 10), (9, 0, 12), (9, 7, 9)]) {
            queue.push(Waiting { arrived_at: at(arrives), deadline: at(ends), ..waiting(number, bytes) });
        }
        assert!(queue.shed(at(7), |frame| frame.ops.is_empty()).is_empty());
        assert_eq!(Vec::from_iter(queue.waiting.drain(..).map(|frame| frame.count)), [1, 2, 3]);
        assert_eq!(Vec::from_iter(queue.shed(at(10), |_| false).iter().map(|frame| frame.count)), [0]);
    }

    #[test]
    fn one_delay_limits_merged_proposals_to_a_part_of_what_was_in_flight() {
        let mut queue = Queue::default();
        let took = Duration::from_secs(3);
        let now = clock::now();
        let commit = Commit { bytes: 50_000, took, is_late: false, in_flight_bytes: 400_000 };
        queue.window.record(commit, now);
        queue.waiting.extend((0..8).map(|_| waiting(1, 50_000)));
        let batches = std::iter::from_fn(|| queue.take_batch());
        assert_eq!(Vec::from_iter(batches.map(|batch| batch.len())), [2, 2]);
    }

    #[test]
    fn renewals_and_expiries_keep_their_order_behind_a_backlog_that_outlasts_their_deadlines() {
        let kept = |frames: &[(Kind, usize)]| {
            let mut queue = Queue { paused: 1, ..Queue::default() };
            for (number, (kind, bytes)) in (0..).zip(frames) {
                let mut ops = Vec::new();
                Op::new(*kind, b"key", &vec![0; *bytes]).pack(&mut ops);
                queue.push(Waiting { ops: ops.into(), ..waiting(number, 0) });
            }
            queue.take_expired(clock::now(), |frame| Tree::new().decides_ttl(&frame.ops, 0));
            Vec::from_iter(queue.waiting.iter().map(|frame| frame.count))
        };
        let kinds = [Kind::Put, Kind::UpdateLease, Kind::KeepAlive, Kind::UpdateTtl, Kind::Expire];
        assert_eq!(kept(&kinds.map(|kind| (kind, 0))), [1, 2, 3, 4]);
        assert_eq!(kept(&[(Kind::KeepAlive, 0), (Kind::KeepAlive, LATE_BYTES_MAX), (Kind::Expire, 0)]), [0]);
    }

    #[test]
    fn a_renewal_that_finds_no_room_is_noted_and_takes_later_expiries_along() {
        let mut queue = Queue { paused: 1, ..Queue::default() };
        let now = clock::now();
        let frames = [(Kind::KeepAlive, LATE_BYTES_MAX, 0), (Kind::Expire, 0, 5), (Kind::Put, 0, 5)];
        for (number, (kind, bytes, seconds)) in (0..).zip(frames) {
            let mut ops = Vec::new();
            Op::new(kind, b"key", &vec![0; bytes]).pack(&mut ops);
            let deadline = now + Duration::from_secs(seconds);
            queue.push(Waiting { ops: ops.into(), deadline, ..waiting(number, 0) });
        }
        let dropped = queue.take_expired(now, |_| true);
        assert_eq!(Vec::from_iter(dropped.iter().map(|frame| frame.count)), [0, 1]);
        assert_eq!(queue.dropped_renewal_at, Some(now));
    }

    #[test]
    fn a_merged_proposal_is_bounded_in_operations_and_bytes() {
        let mut queue = Queue::default();
        queue.waiting.extend([waiting(1000, 10), waiting(30, 10), waiting(1, 10)]);
        assert_eq!(queue.take_batch().map(|batch| batch.len()), Some(1));
        let mut queue = Queue::default();
        queue.waiting.extend([waiting(1, MERGED_BYTES_MAX + 1), waiting(1, 10)]);
        assert_eq!(queue.take_batch().map(|batch| batch.len()), Some(1), "a frame over the bound goes alone");
    }
}
