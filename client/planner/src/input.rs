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
pub struct Site {
    /// Its zone; nodes without one share the empty zone.
    pub zone: String,
    /// Its zone is unknown, so the groups on it do not count as misplaced.
    pub is_place_unknown: bool,
    /// Bytes of its disk, which set its share of the data; 0 while unknown.
    pub capacity: u64,
    /// What still fits on it, from [`dtkv_contract::capacity`].
    pub headroom: Headroom,
    /// It is to have replicas, even if it is down.
    pub keeps: bool,
    /// It can take replicas now.
    pub open: bool,
    /// It refuses writes for lack of memory or disk space, and so do all its groups.
    pub is_full: bool,
    /// It can lead groups now.
    pub leads: bool,
    /// Groups prefer to be led by nodes with a higher one.
    pub priority: u32,
}

/// A group to be placed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placed {
    /// Its voters, after the current change if there is one.
    pub voters: BTreeSet<NodeId>,
    /// The number of voters that it should have, even if there are fewer nodes.
    pub replicas: usize,
    /// Its learners, with the bytes that each has loaded. These need no headroom again.
    pub learners: BTreeMap<NodeId, u64>,
    /// The members whose replica does not fit into the memory of their node.
    pub unloaded: BTreeSet<NodeId>,
    /// The nodes on which a learner of it has failed lately; see [`crate::FailedLearners`].
    pub excluded: BTreeSet<NodeId>,
    /// Its leader.
    pub leader: Option<NodeId>,
    /// Bytes of a replica.
    pub bytes: u64,
    /// The part of that which is in memory.
    pub memory: u64,
    /// The number of its keyspace, if it is a shard.
    pub keyspace: Option<u32>,
    /// Its replicas may move for balance now.
    pub movable: bool,
}

/// The input of a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Picture {
    /// All nodes.
    pub sites: BTreeMap<NodeId, Site>,
    /// All groups.
    pub groups: BTreeMap<GroupId, Placed>,
    /// The placement rule for zones.
    pub rule: ZoneRule,
    /// Tolerated imbalance, in percent of the mean.
    pub tolerance_percent: u32,
    /// Whether bytes are balanced, or only numbers of replicas.
    pub by_bytes: bool,
}

impl Site {
    /// Adds to its headroom, or with negative numbers takes from it.
    pub(crate) fn add_headroom(&mut self, memory: i64, disk: i64) {
        let Headroom { memory_bytes, disk_bytes } = &mut self.headroom;
        *memory_bytes = memory_bytes.map(|bytes| bytes.saturating_add_signed(memory));
        *disk_bytes = disk_bytes.map(|bytes| bytes.saturating_add_signed(disk));
    }
}

impl Placed {
    /// The bytes that its replica on this node has in memory and on disk.
    pub(crate) fn usage_on(&self, node: NodeId) -> (u64, u64) {
        let (memory, disk) = match self.learners.get(&node) {
            _ if self.voters.contains(&node) => (self.memory, self.bytes),
            Some(loaded) => (self.memory.min(*loaded), self.bytes.min(*loaded)),
            None => (0, 0),
        };
        if self.unloaded.contains(&node) { (0, disk) } else { (memory, disk) }
    }
}

impl Picture {
    /// Removes a member of a group, adds a voter, or both, with their bytes.
    pub fn apply(&mut self, group: GroupId, from: Option<NodeId>, to: Option<NodeId>) {
        let Some(placed) = self.groups.get_mut(&group) else { return };
        for node in from.into_iter().chain(to) {
            let (memory, disk) = placed.usage_on(node);
            if let Some(site) = self.sites.get_mut(&node) {
                site.add_headroom(memory as i64, disk as i64);
            }
            placed.voters.remove(&node);
            placed.learners.remove(&node);
            placed.unloaded.remove(&node);
        }
        placed.voters.extend(to);
        if let Some(site) = to.and_then(|node| self.sites.get_mut(&node)) {
            site.add_headroom(-(placed.memory as i64), -(placed.bytes as i64));
        }
    }

    /// The number of nodes that are to have replicas. No group can have more voters.
    pub fn keeping_nodes(&self) -> usize {
        self.sites.values().filter(|site| site.keeps).count()
    }
}
