//! Records the effects of the operator's steps over a whole run, to detect violations that span several steps.

use crate::observed::{GroupId, NodeId, Pod};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct History {
    pub violations: Vec<String>,
    ids: BTreeSet<NodeId>,
    disks: BTreeSet<NodeId>,
    incarnations: BTreeMap<NodeId, String>,
    groups: BTreeMap<GroupId, BTreeSet<NodeId>>,
    /// The ids of the clusters whose groups were recorded.
    pub stores: BTreeSet<String>,
    /// Nodes that the operator restarted and that are not back.
    restarting: BTreeSet<NodeId>,
}

impl History {
    pub fn require(&mut self, holds: bool, otherwise: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(otherwise());
        }
    }

    pub fn made_node(&mut self, node: NodeId) {
        let new = self.ids.insert(node);
        self.require(new, || format!("id {node} was used twice"));
    }

    /// Ids without any trace may be used again.
    pub fn forget_ids(&mut self, has_trace: impl Fn(NodeId) -> bool) {
        self.ids.retain(|id| has_trace(*id));
    }

    pub fn made_disk(&mut self, node: NodeId) {
        let new = self.disks.insert(node);
        self.require(new, || format!("node {node} got a second disk"));
    }

    pub fn joined(&mut self, node: NodeId, incarnation: String) {
        let known = self.incarnations.entry(node).or_insert(incarnation.clone()).clone();
        self.require(known == incarnation, || format!("node {node} came back with an empty disk"));
    }

    /// Whether a node has the disk that it joined with, or has never joined.
    pub fn is_first_disk(&self, node: NodeId, incarnation: &str) -> bool {
        self.incarnations.get(&node).is_none_or(|known| known == incarnation)
    }

    pub fn bootstrapped(&mut self, group: GroupId, members: &BTreeSet<NodeId>) {
        let known = self.groups.entry(group).or_insert(members.clone()).clone();
        self.require(known == *members, || format!("group {group} was created twice"));
    }

    pub fn restarted(&mut self, node: NodeId) {
        self.restarting.insert(node);
        let count = self.restarting.len();
        self.require(count <= 1, || format!("{count} nodes are down on purpose"));
    }

    pub fn pods_came_back(&mut self, pods: &BTreeMap<NodeId, Pod>) {
        self.restarting.retain(|node| pods.get(node).is_none_or(|pod| pod.ready_since.is_none()));
        self.restarting.retain(|node| pods.get(node).is_none_or(|pod| !pod.revision.starts_with("bad")));
    }

    /// A removed or lost node does not count as restarted.
    pub fn gone(&mut self, node: NodeId) {
        self.restarting.remove(&node);
    }
}
