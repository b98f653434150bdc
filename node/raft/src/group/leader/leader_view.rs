//! What a replica knows about its leader: whether it follows one, when it last heard it, and up to which time it has
//! applied everything.
//!
//! That time is when the replica asked its leader what is committed (`requests::read_index`), or when a quorum confirmed
//! it as the leader. So neither a late answer nor a replaced leader makes old data look new.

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
    fn reach(&mut self, mark: CommitMark) {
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
            // The message arrived before the node was lost, and the search for another leader has begun.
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
    pub fn last(&self) -> Option<Instant> {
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

    /// Sets the next mark, unless an earlier one has not been reached yet.
    pub fn expect(&self, mark: CommitMark) {
        self.state.lock().next.get_or_insert(mark);
    }

    /// Records that the replica has applied everything up to this mark.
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_mark_counts_once_it_is_applied_and_the_latest_stays() {
        let view = LeaderView::default();
        let first = CommitMark { index: 7, at: clock::now() };
        assert_eq!(view.reached(9), None, "there is no mark yet");
        view.expect(first);
        assert_eq!(view.reached(6), None);
        assert_eq!(view.reached(7), Some(first));
        view.reach(CommitMark { index: 3, at: first.at - Duration::from_secs(1) });
        assert_eq!(view.reached(7), Some(first), "an older one changes nothing");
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
