//! What a replica knows about its leader: whether it follows one, when it last heard it, and how stale its own data
//! may be.
//!
//! The time of the leader's last message does not bound staleness: the message may have been delayed, or its sender
//! replaced. So staleness is measured with a [`CommitMark`], a time and an index that covers everything committed by
//! then. Once the replica has applied that index, it has *reached* the mark, and its data is at most as old as the mark.
//!
//! A follower gets a mark from ReadIndex (`requests::read_index`), and dates it when it asked, not when the answer came.
//! A leader dates its mark when a quorum last confirmed it. In both cases a delay only makes the data look older.

use crate::group::consensus::types::LogId;
use crate::group::leader::peer_liveness::PeerLiveness;
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// After a watch or a read, a replica expects more readers for this long.
const READERS_EXPECTED: Duration = Duration::from_secs(10);

/// Everything that was committed by the time `at` has an index of at most `index`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CommitMark {
    /// The highest index that may have been committed.
    pub index: u64,
    /// The time, on this replica's monotonic clock.
    pub at: Instant,
}

/// Shared by the receiver of the leader's messages and the parts that report how old the data is.
#[derive(Debug, Default)]
pub struct LeaderView {
    peers: Arc<PeerLiveness>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The leader that the replica follows, and its term; None once it has turned out to be gone.
    leader: Option<(NodeId, u64)>,
    /// When a leader was last heard.
    last_heard: Option<Instant>,
    /// When a watch or a read last waited for entries.
    last_reader: Option<Instant>,
    /// The latest mark up to which the replica has applied everything.
    reached: Option<CommitMark>,
    /// The next mark, which the replica may not have reached yet. Later marks are ignored until it has.
    next: Option<CommitMark>,
    /// The end of the replica's log when it last learned that it was removed.
    removed_with: Option<LogId>,
}

impl State {
    fn record_reached(&mut self, mark: CommitMark) {
        if self.reached.is_none_or(|reached| reached.at < mark.at) {
            self.reached = Some(mark);
        }
    }
}

fn is_recent(last_reader: Option<Instant>) -> bool {
    last_reader.is_some_and(|at| at.elapsed() < READERS_EXPECTED)
}

impl LeaderView {
    /// Changes of the leader are recorded in `peers`.
    pub fn new(peers: Arc<PeerLiveness>) -> LeaderView {
        LeaderView { peers, state: Mutex::default() }
    }

    /// Records a message from this leader. The caller has checked that the replica has stored no later term.
    pub fn record_leader(&self, leader: NodeId, term: u64) {
        let mut state = self.state.lock();
        state.last_heard = Some(clock::now());
        if self.peers.is_lost(leader) {
            // A late message: the failure detector has declared its sender lost since it arrived. The search for another
            // leader has begun, so do not follow this one again.
            return;
        }
        if state.leader.is_none_or(|(_, known)| known < term) {
            state.leader = Some((leader, term));
            // A replica that is new or behind may not know the leader as a member.
            self.peers.watch(leader);
            self.peers.record_role_change();
        }
    }

    /// Forgets a leader that no longer leads. Returns whether the replica followed it.
    pub fn forget_leader(&self, leader: NodeId) -> bool {
        let followed = self.state.lock().leader.take_if(|(followed, _)| *followed == leader).is_some();
        if followed {
            self.peers.record_role_change();
        }
        followed
    }

    /// The leader that the replica follows, and its term, which the replica may not have stored yet. None until a
    /// leader is heard, and after it is lost.
    pub fn leader(&self) -> Option<(NodeId, u64)> {
        self.state.lock().leader
    }

    /// Records another replica's report that the group has removed this one, whose log ends at `last_log_id`.
    pub fn record_removal(&self, last_log_id: Option<LogId>) {
        self.state.lock().removed_with = last_log_id;
    }

    /// Whether a reported removal still holds. If the replica had been added again, its log would have changed.
    pub fn is_removed(&self, last_log_id: Option<LogId>) -> bool {
        last_log_id.is_some()
            && self.state.lock().removed_with == last_log_id
            && !planted::has(Mistake::RemovedReplicasAgree)
    }

    /// When a leader was last heard.
    pub fn last_heard(&self) -> Option<Instant> {
        self.state.lock().last_heard
    }

    /// Records that a watch or a read waits for entries. Returns whether readers were already expected.
    pub fn record_reader(&self) -> bool {
        is_recent(self.state.lock().last_reader.replace(clock::now()))
    }

    /// Whether the replica needs to learn of commits at once.
    pub fn expects_readers(&self) -> bool {
        is_recent(self.state.lock().last_reader)
    }

    /// Records a mark that the replica has yet to reach. An earlier pending mark stays, or a replica that always lags
    /// would never reach one.
    pub fn record_pending(&self, mark: CommitMark) {
        self.state.lock().next.get_or_insert(mark);
    }

    /// Records that the replica has applied everything up to this mark.
    pub fn record_reached(&self, mark: CommitMark) {
        self.state.lock().record_reached(mark);
    }

    /// Returns the latest mark that the replica has reached. The pending mark becomes reached here if `applied`, the
    /// replica's applied index, covers it.
    pub fn latest_reached(&self, applied: u64) -> Option<CommitMark> {
        let mut state = self.state.lock();
        if let Some(mark) = state.next.take_if(|next| next.index <= applied) {
            state.record_reached(mark);
        }
        state.reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_mark_counts_once_it_is_applied_and_the_latest_stays() {
        let view = LeaderView::default();
        let first = CommitMark { index: 7, at: clock::now() };
        assert_eq!(view.latest_reached(9), None, "there is no mark yet");
        view.record_pending(first);
        assert_eq!(view.latest_reached(6), None);
        assert_eq!(view.latest_reached(7), Some(first));
        view.record_reached(CommitMark { index: 3, at: first.at - Duration::from_secs(1) });
        assert_eq!(view.latest_reached(7), Some(first), "an older one changes nothing");
    }

    #[test]
    fn a_message_that_is_answered_after_the_loss_of_its_node_brings_no_leader_back() {
        let peers = Arc::new(PeerLiveness::default());
        let view = LeaderView::new(peers.clone());
        let leader = NodeId(1);
        peers.watch(leader);
        view.record_leader(leader, 1);
        assert_eq!(view.leader(), Some((leader, 1)));
        peers.mark_lost(leader);
        assert!(view.forget_leader(leader));
        view.record_leader(leader, 1);
        assert_eq!(view.leader(), None);
        peers.record_call(leader);
        view.record_leader(leader, 1);
        assert_eq!(view.leader(), Some((leader, 1)));
    }

    #[test]
    fn the_leader_with_the_highest_term_is_followed() {
        let view = LeaderView::default();
        for (node, term, followed) in [(1, 1, (1, 1)), (1, 3, (1, 3)), (2, 2, (1, 3)), (2, 4, (2, 4))] {
            view.record_leader(NodeId(node), term);
            assert_eq!(view.leader(), Some((NodeId(followed.0), followed.1)));
        }
    }
}
