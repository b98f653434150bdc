//! The access state that nodes exchange in their hellos: their rules, and the nodes that were removed. Each node reads
//! its own access file and may miss a removal. These reports let it detect that it would allow more than its peers.

use dtkv_credentials::access_file::Mode;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::storage_v1::KnownAccess;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::watch;

/// Bounds the number of removed nodes that peers can make this node store.
const REMOVED_MAX: usize = 100_000;

/// What this node knows about access in its cluster.
#[derive(Debug, Default)]
pub struct PeerAccess(watch::Sender<Known>);

/// See [`PeerAccess::changes`].
#[derive(Debug, Default)]
pub struct Known {
    /// The rules of this node, if it has an access file.
    own: Option<Rules>,
    /// The last report of each peer that has an access file.
    peers: BTreeMap<u64, Rules>,
    removed: BTreeSet<u64>,
    /// The peers that have reported since the start.
    heard: BTreeSet<u64>,
}

/// The mode and the hash of an access file. Both are empty until it has been read.
type Rules = pb::AccessRules;

impl Known {
    fn enforcing(&self) -> impl Iterator<Item = u64> {
        self.peers.iter().filter(|(_, rules)| rules.mode == Mode::Enforce.name()).map(|(node, _)| *node)
    }

    fn remove(&mut self, nodes: impl IntoIterator<Item = u64>) -> bool {
        let before = self.removed.len();
        for node in nodes {
            if self.removed.len() < REMOVED_MAX && self.removed.insert(node) {
                self.peers.remove(&node);
                self.heard.remove(&node);
            }
        }
        self.removed.len() > before
    }
}

impl PeerAccess {
    /// Restores the state that an earlier run has stored, so that it applies before any peer has reported.
    pub fn recall(&self, stored: &KnownAccess) {
        let enforced = Rules { mode: Mode::Enforce.name().to_owned(), ..Rules::default() };
        self.0.send_modify(|known| {
            known.peers.extend(stored.enforcing_nodes.iter().map(|node| (*node, enforced.clone())));
            known.remove(stored.removed_nodes.iter().copied());
        });
    }

    /// The state to persist for the next run.
    pub fn to_store(&self) -> KnownAccess {
        let known = self.0.borrow();
        KnownAccess {
            enforcing_nodes: known.enforcing().collect(),
            removed_nodes: known.removed.iter().copied().collect(),
        }
    }

    /// Signals every change.
    pub fn changes(&self) -> watch::Receiver<Known> {
        self.0.subscribe()
    }

    /// Sets the rules from this node's access file.
    pub fn set_own(&self, rules: Rules) {
        self.0.send_modify(|known| known.own = Some(rules));
    }

    /// Records that nodes were permanently removed.
    pub fn remove(&self, nodes: impl IntoIterator<Item = NodeId>) {
        self.0.send_if_modified(|known| known.remove(nodes.into_iter().map(|node| node.0)));
    }

    /// Whether this node or any peer has a tombstone for `node`.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.0.borrow().removed.contains(&node.0)
    }

    /// A peer that enforces an access file, if this node has none.
    pub fn stricter_peer(&self) -> Option<NodeId> {
        let known = self.0.borrow();
        if known.own.is_some() {
            return None;
        }
        known.enforcing().next().map(NodeId)
    }

    /// Whether this peer has last reported an access file.
    pub fn has_rules(&self, node: NodeId) -> bool {
        self.0.borrow().peers.contains_key(&node.0)
    }

    /// The number of peers that have last reported other rules than this node has.
    pub fn differing(&self) -> usize {
        let known = self.0.borrow();
        let matter = |rules: &&Rules| rules.mode != Mode::Off.name();
        let own = known.own.as_ref().filter(matter);
        known.heard.iter().filter(|node| known.peers.get(node).filter(matter) != own).count()
    }

    pub(crate) fn report(&self) -> pb::AccessReport {
        let known = self.0.borrow();
        pb::AccessReport { rules: known.own.clone(), removed_nodes: known.removed.iter().copied().collect() }
    }

    /// Records the report in a peer's hello. A peer of an earlier release sends none.
    pub(crate) fn hear(&self, NodeId(from): NodeId, report: Option<&pb::AccessReport>) {
        self.0.send_if_modified(|known| {
            if known.removed.contains(&from) {
                return false;
            }
            let is_new = if report.is_some() { known.heard.insert(from) } else { known.heard.remove(&from) };
            let has_changed = match report.and_then(|report| report.rules.as_ref()) {
                None => known.peers.remove(&from).is_some(),
                // The peer could not read its file, so keep its earlier report.
                Some(rules) if rules.mode.is_empty() => false,
                Some(rules) => known.peers.insert(from, rules.clone()).as_ref() != Some(rules),
            };
            known.remove(report.iter().flat_map(|report| &report.removed_nodes).copied())
                || has_changed
                || is_new
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(mode: &str, hash: &str) -> PeerAccess {
        let access = PeerAccess::default();
        access.set_own(Rules { mode: mode.into(), file_hash: hash.into() });
        access
    }

    #[test]
    fn a_peer_counts_as_enforcing_until_it_reports_otherwise_or_is_removed() {
        let first = PeerAccess::default();
        let next = PeerAccess::default();
        (1..=2).for_each(|id| first.hear(NodeId(id), Some(&node("enforce", "a").report())));
        next.recall(&first.to_store());
        next.hear(NodeId(1), Some(&node("", "").report()));
        assert_eq!(next.stricter_peer(), Some(NodeId(1)));
        next.hear(NodeId(1), Some(&node("log", "b").report()));
        assert_eq!(next.stricter_peer(), Some(NodeId(2)));
        first.remove([NodeId(2)]);
        next.hear(NodeId(3), Some(&first.report()));
        next.hear(NodeId(2), Some(&node("enforce", "a").report()));
        assert!(next.stricter_peer().is_none() && next.is_removed(NodeId(2)));
    }

    #[test]
    fn files_differ_unless_they_are_the_same_or_both_off() {
        for (own, other, expected) in [
            (node("enforce", "a"), node("enforce", "a"), 0),
            (node("enforce", "a"), node("enforce", "b"), 1),
            (node("log", "a"), PeerAccess::default(), 1),
            (node("off", "a"), PeerAccess::default(), 0),
        ] {
            own.hear(NodeId(1), Some(&other.report()));
            own.hear(NodeId(2), None);
            assert_eq!((own.differing(), own.stricter_peer()), (expected, None));
        }
    }
}
