//! The input of a plan: the nodes and groups of a cluster at one time.

use crate::{GroupId, NodeId};
use dtkv_contract::v1::Headroom;
use std::collections::{BTreeMap, BTreeSet};

/// How voters of a group are spread over zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ZoneRule {
    /// No zone has a majority of a group, where that is possible.
    #[default]
    Preferred,
    /// Every voter of a group is in a zone of its own.
    Required,
}

/// A node, as the planner sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeInput {
    /// Nodes without a zone share the empty one.
    pub zone: String,
    /// Whether the zone is unknown. Groups on such a node do not count as misplaced.
    pub is_zone_unknown: bool,
    /// Size of the disk in bytes, which sets the node's share of the data; 0 while unknown.
    pub capacity: u64,
    /// Free memory and disk space for replicas, from [`dtkv_contract::capacity`].
    pub headroom: Headroom,
    /// Whether the node should hold replicas in the long run. Also true while it is down.
    pub keeps_replicas: bool,
    /// Whether the node can take new replicas now.
    pub open: bool,
    /// Whether the node refuses writes for lack of memory or disk space. All its groups then refuse them too.
    pub is_full: bool,
    /// Whether the node can lead groups now.
    pub leads: bool,
    /// Leadership goes to the voters with the highest priority.
    pub priority: u32,
}

/// A group, as the planner sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupInput {
    /// The voters, after the current membership change if there is one.
    pub voters: BTreeSet<NodeId>,
    /// The desired number of voters, even if there are fewer nodes.
    pub replicas: usize,
    /// The learners, with the bytes that each has loaded. Loaded bytes need no further headroom.
    pub learners: BTreeMap<NodeId, u64>,
    /// The members whose replica does not fit into the memory of their node.
    pub unloaded: BTreeSet<NodeId>,
    /// The nodes on which a learner of this group has failed recently; see [`crate::FailedLearners`].
    pub excluded: BTreeSet<NodeId>,
    pub leader: Option<NodeId>,
    /// Size of one replica on disk.
    pub bytes: u64,
    /// The part of `bytes` that is in memory.
    pub memory: u64,
    /// The number of the keyspace, if the group is a shard.
    pub keyspace: Option<u32>,
    /// Whether replicas may move for balance now.
    pub movable: bool,
}

/// The input of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementInput {
    pub nodes: BTreeMap<NodeId, NodeInput>,
    pub groups: BTreeMap<GroupId, GroupInput>,
    pub rule: ZoneRule,
    /// Tolerated imbalance, in percent of the mean.
    pub tolerance_percent: u32,
    /// Whether bytes are balanced, or only numbers of replicas.
    pub by_bytes: bool,
}

impl NodeInput {
    /// Adds to the node's headroom. Negative numbers subtract.
    pub(crate) fn add_headroom(&mut self, memory: i64, disk: i64) {
        let Headroom { memory_bytes, disk_bytes } = &mut self.headroom;
        *memory_bytes = memory_bytes.map(|bytes| bytes.saturating_add_signed(memory));
        *disk_bytes = disk_bytes.map(|bytes| bytes.saturating_add_signed(disk));
    }
}

impl GroupInput {
    /// The bytes that the group's replica on `node` uses, as (memory, disk).
    pub(crate) fn usage_on(&self, node: NodeId) -> (u64, u64) {
        let (memory, disk) = match self.learners.get(&node) {
            _ if self.voters.contains(&node) => (self.memory, self.bytes),
            Some(loaded) => (self.memory.min(*loaded), self.bytes.min(*loaded)),
            None => (0, 0),
        };
        if self.unloaded.contains(&node) { (0, disk) } else { (memory, disk) }
    }
}

impl PlacementInput {
    /// Removes the member `from`, adds the voter `to`, or both, and updates the headroom of their nodes.
    pub fn apply(&mut self, group: GroupId, from: Option<NodeId>, to: Option<NodeId>) {
        let Some(placed) = self.groups.get_mut(&group) else { return };
        for node in from.into_iter().chain(to) {
            let (memory, disk) = placed.usage_on(node);
            if let Some(node_input) = self.nodes.get_mut(&node) {
                node_input.add_headroom(memory as i64, disk as i64);
            }
            placed.voters.remove(&node);
            placed.learners.remove(&node);
            placed.unloaded.remove(&node);
        }
        placed.voters.extend(to);
        if let Some(node_input) = to.and_then(|node| self.nodes.get_mut(&node)) {
            node_input.add_headroom(-(placed.memory as i64), -(placed.bytes as i64));
        }
    }

    /// The number of nodes that should hold replicas. No group can have more voters.
    pub fn keeping_nodes(&self) -> usize {
        self.nodes.values().filter(|node_input| node_input.keeps_replicas).count()
    }
}
