//! What this node knows about the other nodes of its groups: when each was last heard, and whether it counts as lost.
//! All groups share it, so the cost of watching a node does not grow with the number of groups.

use crate::group::leader::candidacy::Candidacy;
use dtkv_node_base::clock;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::RollCall;
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Another node.
#[derive(Debug)]
pub struct Peer {
    began: Instant,
    /// Milliseconds from `began` to the time when the node was last heard, plus one. 0: never.
    heard_ms: AtomicU64,
    is_lost: AtomicBool,
    /// An earlier release, whose replicas start elections unless they get heartbeats.
    needs_heartbeats: AtomicBool,
    candidacy: Mutex<Option<Candidacy>>,
}

impl Peer {
    fn new() -> Peer {
        Peer {
            began: clock::now(),
            heard_ms: AtomicU64::new(0),
            is_lost: AtomicBool::new(false),
            needs_heartbeats: AtomicBool::new(false),
            candidacy: Mutex::new(None),
        }
    }

    fn silence(&self) -> Option<Duration> {
        let last_heard = Duration::from_millis(self.heard_ms.load(Ordering::Relaxed).checked_sub(1)?);
        Some(self.began.elapsed().saturating_sub(last_heard))
    }
}

/// The other nodes of this node's groups.
#[derive(Debug, Default)]
pub struct PeerLiveness {
    all: RwLock<FxHashMap<NodeId, Arc<Peer>>>,
    /// Number of lost nodes, so that checks need no lookup while there are none.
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

    /// A replica of this node leads now or does not any more, or follows another leader.
    pub fn note_role(&self) {
        self.roles.fetch_add(1, Ordering::AcqRel);
    }

    /// The number of role changes. Roles that were read earlier are current as long as it has not changed.
    pub fn role_changes(&self) -> u64 {
        self.roles.load(Ordering::Acquire)
    }

    /// The nodes that are watched.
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

    /// A message of the node has arrived. Returns whether it was lost until now.
    pub fn note_heard(&self, node: NodeId) -> bool {
        let Some(peer) = self.all.read().get(&node).cloned() else { return false };
        let now_ms = peer.began.elapsed().as_millis() as u64 + 1;
        peer.heard_ms.store(now_ms, Ordering::Relaxed);
        let is_back = peer.is_lost.load(Ordering::Relaxed) && peer.is_lost.swap(false, Ordering::AcqRel);
        if is_back {
            self.lost.fetch_sub(1, Ordering::AcqRel);
        }
        is_back
    }

    /// The node cannot be reached, or has been silent for too long. Returns whether this is new.
    pub fn note_lost(&self, node: NodeId) -> bool {
        let Some(peer) = self.all.read().get(&node).cloned() else { return false };
        let is_new = !peer.is_lost.swap(true, Ordering::AcqRel);
        if is_new {
            self.lost.fetch_add(1, Ordering::AcqRel);
        }
        is_new
    }

    /// The node runs an earlier release.
    pub fn note_needs_heartbeats(&self, node: NodeId, needs: bool) {
        self.watch(node).needs_heartbeats.store(needs, Ordering::Relaxed);
    }

    /// Records what a roll call says about the node's candidacy, which counts for `valid`.
    pub fn note_candidacy(&self, node: NodeId, roll: &RollCall, valid: Duration) {
        let peer = self.watch(node);
        let mut known = peer.candidacy.lock();
        *known = Some(Candidacy::after(known.as_ref(), roll, clock::now(), valid));
    }

    /// The nodes that have been taking leaders for at least `calm`.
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

    /// Restarts the silence timers of all nodes, because this process itself was paused.
    pub fn excuse(&self) {
        for peer in self.all.read().values().filter(|peer| peer.heard_ms.load(Ordering::Relaxed) > 0) {
            peer.heard_ms.store(peer.began.elapsed().as_millis() as u64 + 1, Ordering::Relaxed);
        }
    }

    /// Nodes that have been silent for longer than this and do not count as lost yet.
    pub fn silent_for(&self, silence_max: Duration) -> Vec<NodeId> {
        let is_silent = |peer: &Peer| {
            let silence = peer.silence().unwrap_or_else(|| peer.began.elapsed());
            silence > silence_max && !peer.is_lost.load(Ordering::Relaxed)
        };
        self.all.read().iter().filter(|(_, peer)| is_silent(peer)).map(|(node, _)| *node).collect()
    }

    /// Time since the node was last heard; None if it never was.
    pub fn silence(&self, node: NodeId) -> Option<Duration> {
        self.all.read().get(&node)?.silence()
    }

    /// Whether the node is lost.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.is_any_lost()
            && self.all.read().get(&node).is_some_and(|peer| peer.is_lost.load(Ordering::Relaxed))
    }

    /// Whether any node is lost.
    pub fn is_any_lost(&self) -> bool {
        self.lost.load(Ordering::Relaxed) > 0
    }

    /// Whether the replicas of the node start elections unless they get heartbeats.
    pub fn needs_heartbeats(&self, node: NodeId) -> bool {
        self.all.read().get(&node).is_some_and(|peer| peer.needs_heartbeats.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N2: NodeId = NodeId(2);

    #[test]
    fn a_node_is_lost_once_and_back_once() {
        let peers = PeerLiveness::default();
        assert!(!peers.note_heard(N2) && peers.silence(N2).is_none(), "nobody watches it");
        peers.watch(N2);
        assert_eq!(peers.silence(N2), None, "it was never heard");
        assert!(!peers.note_heard(N2) && peers.silence(N2).is_some());
        assert!(peers.note_lost(N2) && !peers.note_lost(N2));
        assert!(peers.is_lost(N2) && peers.is_any_lost());
        assert!(peers.note_heard(N2) && !peers.note_heard(N2));
        assert!(!peers.is_lost(N2) && !peers.is_any_lost());
    }

    #[test]
    fn a_lost_node_that_leaves_does_not_count_any_more() {
        let peers = PeerLiveness::default();
        peers.watch(N2);
        peers.note_lost(N2);
        peers.retain(|_| false);
        assert!(!peers.is_any_lost() && peers.watched().is_empty());
    }

    #[test]
    fn silence_counts_from_the_first_look_and_from_a_pause_of_this_process() {
        let peers = PeerLiveness::default();
        peers.watch(N2);
        std::thread::sleep(Duration::from_millis(5));
        assert_eq!(peers.silent_for(Duration::from_millis(2)), [N2]);
        peers.note_heard(N2);
        std::thread::sleep(Duration::from_millis(5));
        let before = clock::now();
        peers.excuse();
        let silence = peers.silence(N2).expect("it was heard");
        assert!(silence <= before.elapsed() + Duration::from_millis(1));
        peers.note_lost(N2);
        assert!(peers.silent_for(Duration::ZERO).is_empty(), "it is lost already");
    }
}
