//! What a replica knows about its leader: whether it follows one, when it last heard it, and up to which time it has
//! applied everything.
//!
//! With its heartbeats, a leader sends the index that it had applied when a quorum last confirmed it, and the
//! time of that confirmation on the follower's own clock, which it knows from the follower's answers. So
//! neither a delayed heartbeat nor one of a replaced leader makes old data look new. Between heartbeats, a replica
//! that serves stale reads asks its leader.

use crate::group::consensus::types::LogId;
use crate::group::leader::peer_liveness::PeerLiveness;
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Everything that was committed by the time `at` has an index of at most `index`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CommitMark {
    /// The highest index that may have been committed.
    pub index: u64,
    /// The time, on this replica's monotonic clock.
    pub at: Instant,
}

/// Shared by the receiver of the leader's messages and the parts that report how old the data is.
#[derive(Debug)]
pub struct LeaderView {
    began: Instant,
    /// The clock's reading at `began`. It is random, so that times from an earlier run do not count in this
    /// one.
    base_ms: u64,
    peers: Arc<PeerLiveness>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The leader that the replica follows; None once it has turned out to be gone.
    leader: Option<NodeId>,
    /// When a leader was last heard.
    last_heard: Option<Instant>,
    /// The latest mark up to which the replica has applied everything.
    reached: Option<CommitMark>,
    /// The next mark, which the replica may not have reached yet. Later marks are ignored until it has.
    next: Option<CommitMark>,
    /// The end of its log when it last heard that it was removed.
    removed_with: Option<LogId>,
}

impl State {
    fn reach(&mut self, mark: CommitMark) {
        if self.reached.is_none_or(|reached| reached.at < mark.at) {
            self.reached = Some(mark);
        }
    }
}

impl Default for LeaderView {
    fn default() -> LeaderView {
        LeaderView::new(Arc::default())
    }
}

impl LeaderView {
    /// Nothing was heard yet. Changes of the leader are noted in `peers`.
    pub fn new(peers: Arc<PeerLiveness>) -> LeaderView {
        LeaderView { began: clock::now(), base_ms: rand::random(), peers, state: Mutex::default() }
    }

    /// The replica accepted a message of this leader.
    pub fn note_leader(&self, leader: NodeId) {
        let mut state = self.state.lock();
        state.last_heard = Some(clock::now());
        if self.peers.is_lost(leader) {
            // The message arrived before the node was lost, and the search for another leader has begun.
            return;
        }
        if state.leader.replace(leader) != Some(leader) {
            // A replica that is new or behind may not know it as a member.
            self.peers.watch(leader);
            self.peers.note_role();
        }
    }

    /// The leader no longer leads. Returns whether the replica followed it.
    pub fn forget_leader(&self, leader: NodeId) -> bool {
        let followed = self.state.lock().leader.take_if(|followed| *followed == leader).is_some();
        if followed {
            self.peers.note_role();
        }
        followed
    }

    /// The leader that the replica follows. None since its start, or since the leader has turned out to be gone.
    pub fn leader(&self) -> Option<NodeId> {
        self.state.lock().leader
    }

    /// Another replica says that the group has removed this one, whose log ends here.
    pub fn note_removal(&self, last_log_id: Option<LogId>) {
        self.state.lock().removed_with = last_log_id;
    }

    /// Whether that still holds. Any later leader would have changed the log.
    pub fn is_removed(&self, last_log_id: Option<LogId>) -> bool {
        last_log_id.is_some()
            && self.state.lock().removed_with == last_log_id
            && !planted::has(Mistake::RemovedReplicasAgree)
    }

    /// When a leader was last heard.
    pub fn last(&self) -> Option<Instant> {
        self.state.lock().last_heard
    }

    /// The reading of this replica's clock, which has a meaning for this replica only.
    pub fn clock_ms(&self) -> u64 {
        self.base_ms.wrapping_add(self.began.elapsed().as_millis() as u64)
    }

    /// Takes in a mark that came with a heartbeat.
    pub fn note_progress(&self, progress: pb::Progress) {
        let after_ms = progress.clock_ms.wrapping_sub(self.base_ms);
        if u128::from(after_ms) <= self.began.elapsed().as_millis() {
            let at = self.began + Duration::from_millis(after_ms);
            self.expect(CommitMark { index: progress.index, at });
        }
    }

    /// The next mark, unless there is one that the replica has not reached yet.
    pub fn expect(&self, mark: CommitMark) {
        self.state.lock().next.get_or_insert(mark);
    }

    /// The replica has applied everything up to this mark.
    pub fn reach(&self, mark: CommitMark) {
        self.state.lock().reach(mark);
    }

    /// The latest mark that a replica has reached when it has applied everything up to `applied`.
    pub fn reached(&self, applied: u64) -> Option<CommitMark> {
        let mut state = self.state.lock();
        if let Some(mark) = state.next.take_if(|next| next.index <= applied) {
            state.reach(mark);
        }
        state.reached
    }

    /// The latest mark, converted for a follower whose answer arrived at `received` and showed `clock_ms`.
    pub fn progress_for(&self, clock_ms: u64, received: Instant) -> Option<pb::Progress> {
        let mark = self.state.lock().reached?;
        let since_ms = received.saturating_duration_since(mark.at).as_nanos().div_ceil(1_000_000) as u64;
        Some(pb::Progress { index: mark.index, clock_ms: clock_ms.wrapping_sub(since_ms) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_counts_once_it_is_applied_and_the_latest_stays() {
        let view = LeaderView::default();
        let clock_ms = view.clock_ms();
        assert_eq!(view.reached(9), None, "there is no mark yet");
        view.note_progress(pb::Progress { index: 7, clock_ms });
        assert_eq!(view.reached(6), None);
        let first = view.reached(7).expect("it is applied");
        assert_eq!(
            first,
            CommitMark {
                index: 7,
                at: view.began + Duration::from_millis(clock_ms.wrapping_sub(view.base_ms))
            }
        );
        view.reach(CommitMark { index: 3, at: view.began - Duration::from_secs(1) });
        assert_eq!(view.reached(7), Some(first), "an older one changes nothing");
    }

    #[test]
    fn times_of_an_earlier_run_and_of_the_future_are_ignored() {
        let view = LeaderView::default();
        for clock_ms in [LeaderView::default().clock_ms(), view.clock_ms().wrapping_add(60_000)] {
            view.note_progress(pb::Progress { index: 1, clock_ms });
            assert_eq!(view.reached(1), None);
        }
    }

    /// However long the answer of the follower and the heartbeat of the leader take, the follower's time is
    /// never later than the leader's.
    #[test]
    fn a_follower_never_takes_a_mark_for_later_than_it_is() {
        let (leader, follower) = (LeaderView::default(), LeaderView::default());
        let clock_ms = follower.clock_ms();
        let shown = clock::now();
        for (confirmed_ms, answered_ms) in [(0, 0), (0, 30), (30, 0), (10, 70)] {
            let at = shown + Duration::from_millis(confirmed_ms);
            *leader.state.lock() = State::default();
            leader.reach(CommitMark { index: 1, at });
            let received = shown + Duration::from_millis(answered_ms);
            let progress = leader.progress_for(clock_ms, received).expect("a mark");
            let after_ms = progress.clock_ms.wrapping_sub(follower.base_ms) as i64;
            let there = (shown - follower.began).as_millis() as i64 + confirmed_ms as i64;
            assert!(after_ms <= there, "{after_ms} ms and not {there} ms after the start");
        }
    }

    #[test]
    fn a_message_that_is_answered_after_the_loss_of_its_node_brings_no_leader_back() {
        let peers = Arc::new(PeerLiveness::default());
        let (view, leader) = (LeaderView::new(peers.clone()), NodeId(1));
        peers.watch(leader);
        view.note_leader(leader);
        assert_eq!(view.leader(), Some(leader));
        peers.note_lost(leader);
        assert!(view.forget_leader(leader));
        view.note_leader(leader);
        assert_eq!(view.leader(), None);
        peers.note_call(leader);
        view.note_leader(leader);
        assert_eq!(view.leader(), Some(leader));
    }
}
