//! The node's failure detector: when each peer was last heard, and whether it counts as lost. All groups share it, so
//! the cost of watching a node does not grow with the number of groups.
//!
//! Partitions can be asymmetric. Calls use connections that the caller opens, so a node may keep calling although this
//! one cannot reach it. Such a node is *mute*: it counts as lost until it answers again.

use crate::group::leader::candidacy::Candidacy;
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::RollCall;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A node is mute after this multiple of the silence timeout. It is more than 1, because after a short partition, TCP
/// resumes one connection later than another.
const MUTE_AFTER: f64 = 1.33;
/// A node is slow after this many late answers in a row.
const SLOW_AFTER: u64 = 5;

/// Why a follower gets no entries from its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoEntries {
    /// The follower is a voter, but entries do not reach it.
    Starved,
    /// The follower needs a snapshot, is a learner, or is no longer a member.
    LeftOut,
}

/// The name of [`NoEntries`] up to 0.24.0.
#[doc(hidden)]
pub use NoEntries as Unfed;

/// The last answer of a node to a roll call.
#[derive(Debug, Default)]
pub struct PeerView {
    /// The groups that the peer leads, and in which the replica on this node gets no entries.
    pub no_entries: FxHashMap<GroupId, NoEntries>,
    /// The nodes that the peer reaches.
    pub reached: Vec<NodeId>,
    /// Whether the peer considers this node mute.
    pub finds_us_mute: bool,
    /// Set if the peer's calls do not arrive here in time: the nodes that it reaches better.
    pub reaches_instead: Option<Vec<NodeId>>,
}

/// Another node.
#[derive(Debug)]
pub struct Peer {
    began: Instant,
    /// Milliseconds from `began` to the time when the node was last heard, plus one. 0: never.
    heard_ms: AtomicU64,
    /// The time of its last answer, encoded like `heard_ms`.
    answered_ms: AtomicU64,
    /// The time of its last call, encoded like `heard_ms`.
    called_ms: AtomicU64,
    /// The time of its first call since it last answered, encoded like `heard_ms`.
    unanswered_ms: AtomicU64,
    /// How many of its last answers to roll calls were late.
    late_answers: AtomicU64,
    is_mute: AtomicBool,
    is_lost: AtomicBool,
    disk_hangs: AtomicBool,
    view: Mutex<PeerView>,
    candidacy: Mutex<Option<Candidacy>>,
}

impl Peer {
    fn new() -> Peer {
        Peer {
            began: clock::now(),
            heard_ms: AtomicU64::new(0),
            answered_ms: AtomicU64::new(0),
            called_ms: AtomicU64::new(0),
            unanswered_ms: AtomicU64::new(0),
            late_answers: AtomicU64::new(0),
            is_mute: AtomicBool::new(false),
            is_lost: AtomicBool::new(false),
            disk_hangs: AtomicBool::new(false),
            view: Mutex::default(),
            candidacy: Mutex::new(None),
        }
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64 + 1
    }

    fn since(&self, time_ms: &AtomicU64) -> Option<Duration> {
        let time = Duration::from_millis(time_ms.load(Ordering::Relaxed).checked_sub(1)?);
        Some(self.began.elapsed().saturating_sub(time))
    }

    fn silence(&self) -> Option<Duration> {
        self.since(&self.heard_ms)
    }

    /// Updates and returns whether the peer is mute. A peer that has stopped calling starts afresh when it returns.
    fn update_mute(&self, silence_max: Duration) -> bool {
        if self.since(&self.called_ms).is_none_or(|silence| silence > silence_max) {
            self.unanswered_ms.store(0, Ordering::Relaxed);
            // Only its calls report on its disk.
            self.disk_hangs.store(false, Ordering::Relaxed);
        }
        let is_mute =
            self.since(&self.unanswered_ms).is_some_and(|time| time > silence_max.mul_f64(MUTE_AFTER))
                && !planted::has(Mistake::CallsTakenForAnswers);
        self.is_mute.store(is_mute, Ordering::Relaxed);
        is_mute
    }
}

/// The other nodes of this node's groups.
#[derive(Debug, Default)]
pub struct PeerLiveness {
    all: RwLock<FxHashMap<NodeId, Arc<Peer>>>,
    /// Number of lost nodes, so that checks need no lookup while there are none.
    /// The count follows the flags of the peers, so it can wrap around for a moment when two threads change one flag.
    lost: AtomicUsize,
    /// Counts the changes of roles: which groups this node leads, and whom its other replicas follow.
    roles: AtomicU64,
}

impl PeerLiveness {
    /// Starts watching the node, and returns it.
    pub fn watch(&self, node: NodeId) -> Arc<Peer> {
        if let Some(known) = self.all.read().get(&node) {
            return known.clone();
        }
        self.all.write().entry(node).or_insert_with(|| Arc::new(Peer::new())).clone()
    }

    /// Records that a replica of this node has gained or lost leadership, or follows another leader.
    pub fn record_role_change(&self) {
        self.roles.fetch_add(1, Ordering::AcqRel);
    }

    /// The number of role changes. Roles that were read earlier are current as long as it has not changed.
    pub fn role_changes(&self) -> u64 {
        self.roles.load(Ordering::Acquire)
    }

    pub fn watched(&self) -> Vec<NodeId> {
        self.all.read().keys().copied().collect()
    }

    /// Forgets the nodes that are no longer members of any group here.
    pub fn retain(&self, is_member: impl Fn(NodeId) -> bool) {
        self.all.write().retain(|node, peer| {
            let stays = is_member(*node);
            if !stays && peer.is_lost.swap(false, Ordering::AcqRel) {
                self.lost.fetch_sub(1, Ordering::AcqRel);
            }
            stays
        });
    }

    /// Records a call from the node. Returns whether the node was lost and is now back.
    pub fn record_call(&self, node: NodeId) -> bool {
        let Some(peer) = self.all.read().get(&node).cloned() else { return false };
        let now_ms = peer.now_ms();
        peer.called_ms.store(now_ms, Ordering::Relaxed);
        let _ = peer.unanswered_ms.compare_exchange(0, now_ms, Ordering::Relaxed, Ordering::Relaxed);
        !peer.is_mute.load(Ordering::Relaxed) && self.hear(&peer, now_ms)
    }

    /// Records that the node has answered a call. Returns whether it was lost until now.
    pub fn record_answer(&self, node: NodeId) -> bool {
        let Some(peer) = self.all.read().get(&node).cloned() else { return false };
        peer.unanswered_ms.store(0, Ordering::Relaxed);
        peer.is_mute.store(false, Ordering::Relaxed);
        peer.answered_ms.store(peer.now_ms(), Ordering::Relaxed);
        self.hear(&peer, peer.now_ms())
    }

    /// Records whether an answer to a roll call was late.
    pub fn record_lateness(&self, node: NodeId, is_late: bool) {
        let late_answers = &self.watch(node).late_answers;
        late_answers
            .store(if is_late { late_answers.load(Ordering::Relaxed) + 1 } else { 0 }, Ordering::Relaxed);
    }

    /// Whether the answers of the node keep coming late.
    pub fn is_slow(&self, node: NodeId) -> bool {
        self.all.read().get(&node).is_some_and(|peer| peer.late_answers.load(Ordering::Relaxed) >= SLOW_AFTER)
            && !planted::has(Mistake::SlowLeaderStays)
    }

    fn hear(&self, peer: &Peer, now_ms: u64) -> bool {
        peer.heard_ms.store(now_ms, Ordering::Relaxed);
        let is_back = peer.is_lost.load(Ordering::Relaxed) && peer.is_lost.swap(false, Ordering::AcqRel);
        if is_back {
            self.lost.fetch_sub(1, Ordering::AcqRel);
        }
        is_back
    }

    /// Marks a node that is unreachable or has been silent for too long as lost. Returns whether this is new.
    pub fn mark_lost(&self, node: NodeId) -> bool {
        let Some(peer) = self.all.read().get(&node).cloned() else { return false };
        let is_new = !peer.is_lost.swap(true, Ordering::AcqRel);
        if is_new {
            self.lost.fetch_add(1, Ordering::AcqRel);
        }
        is_new
    }

    /// Records the candidacy in the node's roll call. It expires after `valid`.
    pub fn record_candidacy(&self, node: NodeId, roll: &RollCall, valid: Duration) {
        let peer = self.watch(node);
        let mut known = peer.candidacy.lock();
        *known = Some(Candidacy::after(known.as_ref(), roll, clock::now(), valid));
    }

    /// Records whether the disk of the node hangs.
    pub fn record_disk_state(&self, node: NodeId, hangs: bool) {
        self.watch(node).disk_hangs.store(hangs, Ordering::Relaxed);
    }

    /// Whether the node can store entries, and is reachable from this node or from one of its reachable peers.
    pub fn can_work(&self, node: NodeId) -> bool {
        let all = self.all.read();
        let Some(peer) = all.get(&node) else { return true };
        if !peer.is_lost.load(Ordering::Relaxed) {
            return !peer.disk_hangs.load(Ordering::Relaxed);
        }
        let reaches = |other: &Arc<Peer>| {
            !other.is_lost.load(Ordering::Relaxed) && other.view.lock().reached.contains(&node)
        };
        all.values().any(reaches) && !planted::has(Mistake::OwnLossTakenForAll)
    }

    /// Records the answer of a node to a roll call.
    pub fn record_view(&self, node: NodeId, view: PeerView) {
        *self.watch(node).view.lock() = view;
    }

    /// Why the replica on this node gets no entries from that leader; None if it does.
    pub fn no_entries(&self, leader: NodeId, group: GroupId) -> Option<NoEntries> {
        self.all.read().get(&leader)?.view.lock().no_entries.get(&group).copied()
    }

    /// The nodes that this node reaches but whose calls do not reach it, each with the nodes that it reaches better.
    pub fn cut_off_callers(&self) -> FxHashMap<NodeId, Vec<NodeId>> {
        let all = self.all.read();
        let present = all.iter().filter(|(_, peer)| !peer.is_lost.load(Ordering::Relaxed));
        present.filter_map(|(node, peer)| Some((*node, peer.view.lock().reaches_instead.clone()?))).collect()
    }

    /// Whether `node` considers this node mute.
    pub fn finds_us_mute(&self, node: NodeId) -> bool {
        self.all.read().get(&node).is_some_and(|peer| peer.view.lock().finds_us_mute)
    }

    /// The nodes that have been heard and are not lost.
    pub fn reached(&self) -> Vec<NodeId> {
        let all = self.all.read();
        let is_reached = |peer: &Peer| peer.silence().is_some() && !peer.is_lost.load(Ordering::Relaxed);
        all.iter().filter(|(_, peer)| is_reached(peer)).map(|(node, _)| *node).collect()
    }

    /// The nodes that have been accepting leaders for at least `calm`.
    pub fn takers(&self, calm: Duration) -> Vec<(NodeId, Candidacy)> {
        let all = self.all.read();
        let present = all.iter().filter(|(_, peer)| !peer.is_lost.load(Ordering::Relaxed));
        let known = present.filter_map(|(node, peer)| Some((*node, peer.candidacy.lock().clone()?)));
        known.filter(|(_, candidacy)| candidacy.is_steady(clock::now(), calm)).collect()
    }

    /// See [`Candidacy::rank`].
    pub fn rank(&self, node: NodeId) -> (bool, u32) {
        Candidacy::rank(self.watch(node).candidacy.lock().as_ref())
    }

    /// Whether the node accepts leaders, or has not reported on that yet.
    pub fn takes_leaders(&self, node: NodeId) -> bool {
        self.rank(node).0
    }

    /// Restarts the silence timers of all nodes, because this process itself was paused.
    pub fn reset_silence_timers(&self) {
        let is_there = |peer: &&Arc<Peer>| peer.silence().is_some() && !peer.is_mute.load(Ordering::Relaxed);
        for peer in self.all.read().values().filter(is_there) {
            peer.heard_ms.store(peer.now_ms(), Ordering::Relaxed);
            peer.unanswered_ms.store(0, Ordering::Relaxed);
        }
    }

    /// Nodes that are mute, or have been silent for longer than this, and do not count as lost yet. To be called
    /// regularly.
    pub fn find_lost(&self, silence_max: Duration) -> Vec<NodeId> {
        let is_new = |peer: &Peer| {
            let silence = peer.silence().unwrap_or_else(|| peer.began.elapsed());
            (peer.update_mute(silence_max) || silence > silence_max) && !peer.is_lost.load(Ordering::Relaxed)
        };
        self.all.read().iter().filter(|(_, peer)| is_new(peer)).map(|(node, _)| *node).collect()
    }

    /// Whether the node keeps calling, but answers no calls of this node.
    pub fn is_mute(&self, node: NodeId) -> bool {
        self.all.read().get(&node).is_some_and(|peer| peer.is_mute.load(Ordering::Relaxed))
    }

    /// Time since the node was last heard; None if it never was.
    pub fn silence(&self, node: NodeId) -> Option<Duration> {
        self.all.read().get(&node)?.silence()
    }

    /// Whether the node has answered no roll call within `limit`. If it never has, the time counts from when it was
    /// first watched.
    pub fn is_answer_overdue(&self, node: NodeId, limit: Duration) -> bool {
        let waited = |peer: &Arc<Peer>| peer.since(&peer.answered_ms).unwrap_or_else(|| peer.began.elapsed());
        self.all.read().get(&node).is_some_and(|peer| waited(peer) > limit)
            && !planted::has(Mistake::UnansweredFollowerReady)
    }

    pub fn is_lost(&self, node: NodeId) -> bool {
        self.is_any_lost()
            && self.all.read().get(&node).is_some_and(|peer| peer.is_lost.load(Ordering::Relaxed))
    }

    pub fn is_any_lost(&self) -> bool {
        self.lost.load(Ordering::Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N2: NodeId = NodeId(2);

    #[test]
    fn a_node_is_lost_once_and_back_once() {
        let peers = PeerLiveness::default();
        assert!(!peers.record_call(N2) && peers.silence(N2).is_none(), "nobody watches it");
        peers.watch(N2);
        assert_eq!(peers.silence(N2), None, "it was never heard");
        assert!(!peers.record_call(N2) && peers.silence(N2).is_some());
        assert!(peers.mark_lost(N2) && !peers.mark_lost(N2));
        assert!(peers.is_lost(N2) && peers.is_any_lost());
        assert!(peers.record_call(N2) && !peers.record_call(N2));
        assert!(!peers.is_lost(N2) && !peers.is_any_lost());
    }

    #[test]
    fn a_node_that_calls_and_never_answers_is_lost_until_it_answers() {
        let peers = PeerLiveness::default();
        let silence_max = Duration::from_secs(60);
        let long_ago = clock::now() - Duration::from_secs(100);
        let peer = Peer { began: long_ago, unanswered_ms: AtomicU64::new(1), ..Peer::new() };
        peers.all.write().insert(N2, Arc::new(peer));
        peers.record_call(N2);
        assert_eq!(peers.find_lost(silence_max), [N2]);
        assert!(peers.mark_lost(N2) && peers.is_mute(N2));
        assert!(!peers.record_call(N2) && peers.is_lost(N2), "calls do not bring it back");
        assert!(peers.record_answer(N2) && !peers.is_mute(N2));
        assert_eq!(peers.find_lost(silence_max), []);
    }

    #[test]
    fn a_lost_node_that_leaves_does_not_count_any_more() {
        let peers = PeerLiveness::default();
        peers.watch(N2);
        peers.mark_lost(N2);
        peers.retain(|_| false);
        assert!(!peers.is_any_lost() && peers.watched().is_empty());
    }

    #[test]
    fn silence_counts_from_the_first_look_and_from_a_pause_of_this_process() {
        let peers = PeerLiveness::default();
        peers.watch(N2);
        dtkv_host::thread::sleep(Duration::from_millis(5));
        assert_eq!(peers.find_lost(Duration::from_millis(2)), [N2]);
        peers.record_call(N2);
        dtkv_host::thread::sleep(Duration::from_millis(5));
        let before = clock::now();
        peers.reset_silence_timers();
        let silence = peers.silence(N2).expect("it was heard");
        assert!(silence <= before.elapsed() + Duration::from_millis(1));
        peers.mark_lost(N2);
        assert!(peers.find_lost(Duration::ZERO).is_empty(), "it is lost already");
    }
}
