//! Checks whether a replica fits into the headroom that a node reports, and explains why if it fits on no node.

use crate::planner::Planner;
use crate::{GroupId, NodeId, ZoneRule};
use dtkv_text::text;
use std::fmt;

/// A replica may take this fraction of a node's headroom. The rest is the margin for errors and for writes during the copy.
pub(crate) const USABLE: f64 = 0.8;

/// Whether a placement may use a node's safety margin, the headroom beyond `USABLE`. No placement uses the node's own
/// reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Margin {
    /// Leave the margin free, as when balancing and for new groups.
    Keep,
    /// Use the margin, as for a group that lacks a replica: a full node does less harm than a missing copy.
    Use,
}

/// Why a group cannot get the voters that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// Every node that is to have replicas is a voter already.
    Nodes,
    /// The only nodes left are in zones that already have their limit of the group's voters.
    Zones,
    /// The node that comes closest lacks this much memory.
    Memory { node: NodeId, bytes: u64 },
    /// The node that comes closest lacks this much disk space.
    Disk { node: NodeId, bytes: u64 },
    /// This node would do, but does not take replicas now.
    Unavailable { node: NodeId },
    /// This node would do, but a learner has failed on it.
    Failed { node: NodeId },
    /// A healthy voter would have to leave while this one does not serve.
    Unhealthy { node: NodeId },
}

impl fmt::Display for Shortfall {
    /// The cause, and what to do.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Shortfall::Nodes => write!(f, "no other node is left for it; add a node"),
            Shortfall::Zones => {
                write!(
                    f,
                    "all other nodes are in zones that have enough of its voters; add a node in another zone"
                )
            }
            Shortfall::Memory { node, bytes } => write!(
                f,
                "n{node} lacks {} of memory for it, and no other node comes closer; raise the memory limit, or add a node with more headroom",
                about(bytes)
            ),
            Shortfall::Disk { node, bytes } => write!(
                f,
                "n{node} lacks {} of disk space for it, and no other node comes closer; enlarge the disk, or add a node with more headroom",
                about(bytes)
            ),
            Shortfall::Unavailable { node } => {
                write!(f, "n{node} does not take replicas now; bring it back, or add a node")
            }
            Shortfall::Failed { node } => write!(
                f,
                "its new replica on n{node} did not load or catch up, and was removed; see that node's log, or add a node"
            ),
            Shortfall::Unhealthy { node } => {
                write!(f, "its voter on n{node} does not serve; bring that node back, or remove it first")
            }
        }
    }
}

/// Rounds up to about two digits, so that a text does not change with every write.
fn about(bytes: u64) -> String {
    let step = (bytes.next_power_of_two() / 8).max(1 << 20);
    text::size(bytes.next_multiple_of(step))
}

impl Planner {
    /// The headroom in memory and on disk that a node lacks for a voter of a group.
    fn missing(&self, group_index: usize, node_index: usize, margin: Margin) -> (f64, f64) {
        let (memory, disk) = self.groups[group_index].usage_on(node_index);
        let usable = if margin == Margin::Keep { USABLE } else { 1.0 };
        let group = &self.groups[group_index];
        let node = &self.nodes[node_index];
        let lack = |needed: f64, headroom: f64| (needed / usable - headroom).max(0.0);
        (lack(group.memory - memory, node.memory_headroom), lack(group.bytes - disk, node.disk_headroom))
    }

    /// Whether a node can load and store a replica, and still accept writes.
    pub(crate) fn fits(&self, group_index: usize, node_index: usize, margin: Margin) -> bool {
        self.missing(group_index, node_index, margin) == (0.0, 0.0)
    }

    /// Why no node can become another voter of a group, or replace the voter `from` if that is given.
    pub fn shortfall(&self, group: GroupId, from: Option<NodeId>, margin: Margin) -> Shortfall {
        let Some(group_index) = self.group_index(group) else { return Shortfall::Nodes };
        let from = from.and_then(|node| self.position(node));
        self.shortfall_of(group_index, from, margin, self.rule == ZoneRule::Required)
    }

    pub(crate) fn shortfall_of(
        &self,
        group_index: usize,
        from: Option<usize>,
        margin: Margin,
        keeps_zones: bool,
    ) -> Shortfall {
        let is_other = |node_index: &usize| {
            self.nodes[*node_index].keeps_replicas && !self.groups[group_index].voters.contains(node_index)
        };
        let others = Vec::from_iter((0..self.nodes.len()).filter(is_other));
        if others.is_empty() {
            return Shortfall::Nodes;
        }
        let is_allowed = |node_index: &usize| {
            !keeps_zones
                || self.nodes[*node_index].is_zone_unknown
                || self.zone_after(group_index, from, *node_index) <= self.groups[group_index].zone_cap
        };
        let total = |node_index: &usize| {
            let (memory, disk) = self.missing(group_index, *node_index, margin);
            memory + disk
        };
        let allowed = others.into_iter().filter(is_allowed);
        let Some(node_index) = allowed.min_by(|left, right| total(left).total_cmp(&total(right))) else {
            return Shortfall::Zones;
        };
        let node = self.nodes[node_index].id;
        let (memory, disk) = self.missing(group_index, node_index, margin);
        if memory > 0.0 {
            Shortfall::Memory { node, bytes: memory.ceil() as u64 }
        } else if disk > 0.0 {
            Shortfall::Disk { node, bytes: disk.ceil() as u64 }
        } else if self.groups[group_index].excluded.contains(&node_index) {
            Shortfall::Failed { node }
        } else {
            Shortfall::Unavailable { node }
        }
    }
}
