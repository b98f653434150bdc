//! The planner's working copy of a cluster, and the cost function that its greedy search minimizes.
//!
//! A search evaluates many moves, so nodes and groups get dense indexes, and each node keeps running sums of its
//! replicas. The cost is a weighted sum of missing replicas, zone violations, the imbalance of each keyspace, and the
//! squared deviation of each node from the mean, in that order of weight.

use crate::input::{GroupInput, NodeInput, PlacementInput, ZoneRule};
use crate::shards::KeyspaceState;
use crate::zones::zone_limit;
use crate::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// If the average node has less than this, a plan ignores bytes.
const BYTES_MATTER: f64 = (256 << 20) as f64;

/// A node in the working copy. See [`NodeInput`] for the flags.
pub(crate) struct NodeState {
    pub id: NodeId,
    pub zone: usize,
    pub is_zone_unknown: bool,
    pub keeps_replicas: bool,
    pub open: bool,
    pub capacity: f64,
    /// Infinite without a limit.
    pub memory_headroom: f64,
    pub disk_headroom: f64,
    /// The memory of the node's voters. `count` and `bytes` are their number and their size on disk.
    pub memory: f64,
    pub count: f64,
    pub bytes: f64,
    /// Indexes of the groups that have a voter here.
    pub groups: Vec<usize>,
}

/// A group in the working copy. Nodes are given by their indexes.
pub(crate) struct GroupState {
    pub id: GroupId,
    /// Indexes of nodes.
    pub voters: Vec<usize>,
    /// Nodes with a learner, and the bytes that it has loaded.
    pub learners: Vec<(usize, f64)>,
    pub unloaded: Vec<usize>,
    pub excluded: Vec<usize>,
    pub replicas: usize,
    /// The maximum number of its voters in one zone.
    pub zone_cap: usize,
    pub leader: Option<usize>,
    /// Index of the group's keyspace.
    pub keyspace: Option<usize>,
    pub bytes: f64,
    pub memory: f64,
    pub movable: bool,
}

/// The working copy of a cluster, to which the planner applies its moves.
pub struct Planner {
    pub(crate) nodes: Vec<NodeState>,
    pub(crate) groups: Vec<GroupState>,
    pub(crate) keyspaces: Vec<KeyspaceState>,
    pub(crate) zones: usize,
    pub(crate) rule: ZoneRule,
    positions: BTreeMap<NodeId, usize>,
    group_indexes: BTreeMap<GroupId, usize>,
    pub(crate) mean_count: f64,
    mean_use: f64,
    pub(crate) tolerance: f64,
    pub(crate) by_bytes: bool,
}

impl Planner {
    pub fn new(input: &PlacementInput) -> Planner {
        let mut planner = Planner {
            nodes: Vec::new(),
            groups: Vec::with_capacity(input.groups.len()),
            keyspaces: Vec::new(),
            zones: 0,
            rule: input.rule,
            positions: BTreeMap::new(),
            group_indexes: BTreeMap::new(),
            mean_count: 0.0,
            mean_use: 0.0,
            by_bytes: input.by_bytes,
            tolerance: f64::from(input.tolerance_percent) / 100.0,
        };
        planner.add_nodes(input);
        let mut zone_caps: BTreeMap<usize, usize> = BTreeMap::new();
        let mut keyspaces: BTreeMap<u32, usize> = BTreeMap::new();
        for (&id, placed) in &input.groups {
            let new = || {
                planner
                    .keyspaces
                    .push(KeyspaceState { groups: Vec::new(), counts: vec![0; planner.nodes.len()] });
                planner.keyspaces.len() - 1
            };
            let keyspace = placed.keyspace.map(|number| *keyspaces.entry(number).or_insert_with(new));
            let limit = || zone_limit(&input.nodes, input.rule, placed.replicas);
            let zone_cap = *zone_caps.entry(placed.replicas).or_insert_with(limit);
            planner.add_group(id, placed, keyspace, zone_cap);
        }
        planner.sum_up();
        planner
    }

    fn add_nodes(&mut self, input: &PlacementInput) {
        let nowhere = NodeInput::default();
        let named = input.groups.values().flat_map(|group| &group.voters);
        let strangers = named.filter(|id| !input.nodes.contains_key(id)).map(|id| (id, &nowhere));
        let nodes: BTreeMap<_, _> = input.nodes.iter().chain(strangers).collect();
        let names: BTreeSet<&str> = input.nodes.values().map(|node_input| node_input.zone.as_str()).collect();
        let zones: BTreeMap<&str, usize> =
            names.into_iter().enumerate().map(|(at, name)| (name, at)).collect();
        self.zones = zones.len();
        for (&id, node_input) in nodes {
            self.positions.insert(id, self.nodes.len());
            self.nodes.push(NodeState {
                id,
                // A node that does not exist any more counts as in another zone, and takes nothing.
                zone: zones.get(node_input.zone.as_str()).copied().unwrap_or(zones.len()),
                is_zone_unknown: node_input.is_zone_unknown,
                keeps_replicas: node_input.keeps_replicas,
                open: node_input.open && node_input.keeps_replicas,
                capacity: node_input.capacity as f64,
                memory_headroom: node_input.headroom.memory_bytes.map_or(f64::INFINITY, |bytes| bytes as f64),
                disk_headroom: node_input.headroom.disk_bytes.map_or(f64::INFINITY, |bytes| bytes as f64),
                memory: 0.0,
                count: 0.0,
                bytes: 0.0,
                groups: Vec::new(),
            });
        }
    }

    fn add_group(&mut self, id: GroupId, placed: &GroupInput, keyspace: Option<usize>, zone_cap: usize) {
        let at = self.groups.len();
        let voters: Vec<usize> = placed.voters.iter().map(|id| self.positions[id]).collect();
        for &voter in &voters {
            self.nodes[voter].count += 1.0;
            self.nodes[voter].bytes += placed.bytes as f64;
            self.nodes[voter].memory += placed.usage_on(self.nodes[voter].id).0 as f64;
            self.nodes[voter].groups.push(at);
        }
        if let Some(keyspace) = keyspace.map(|keyspace| &mut self.keyspaces[keyspace]) {
            keyspace.groups.push(at);
            voters.iter().for_each(|voter| keyspace.counts[*voter] += 1);
        }
        self.group_indexes.insert(id, at);
        let positions = |nodes: &BTreeSet<NodeId>| nodes.iter().filter_map(|id| self.position(*id)).collect();
        let learner = |(id, loaded): (&NodeId, &u64)| Some((self.position(*id)?, *loaded as f64));
        self.groups.push(GroupState {
            id,
            voters,
            learners: placed.learners.iter().filter_map(learner).collect(),
            unloaded: positions(&placed.unloaded),
            excluded: positions(&placed.excluded),
            replicas: placed.replicas,
            zone_cap,
            keyspace,
            leader: placed.leader.and_then(|id| self.positions.get(&id).copied()),
            bytes: placed.bytes as f64,
            memory: placed.memory as f64,
            movable: placed.movable,
        });
    }

    fn sum_up(&mut self) {
        let keeping = self.nodes.iter().filter(|node| node.keeps_replicas).count().max(1) as f64;
        self.mean_count = self.nodes.iter().map(|node| node.count).sum::<f64>() / keeping;
        let bytes = self.nodes.iter().map(|node| node.bytes).sum::<f64>();
        let uses: f64 = self.nodes.iter().map(|node| node.share(node.bytes)).sum();
        self.mean_use = if self.by_bytes && bytes / keeping >= BYTES_MATTER { uses / keeping } else { 0.0 };
    }

    /// Voters of a group in a zone.
    pub(crate) fn in_zone(&self, group_index: usize, zone: usize) -> usize {
        self.groups[group_index].voters.iter().filter(|voter| self.nodes[**voter].zone == zone).count()
    }

    /// The number of voters that exceed the limit of their zone.
    pub(crate) fn violations(&self, group_index: usize) -> usize {
        let voters = &self.groups[group_index].voters;
        let over = |voter: &&usize| {
            let zone = self.nodes[**voter].zone;
            let before = voters.iter().take_while(|other| other != voter);
            !self.nodes[**voter].is_zone_unknown
                && before.filter(|other| self.nodes[**other].zone == zone).count()
                    >= self.groups[group_index].zone_cap
        };
        voters.iter().filter(over).count()
    }

    /// Whether the zones of a group follow the placement rule.
    pub fn well_placed(&self, group: GroupId) -> bool {
        self.group_indexes.get(&group).is_none_or(|group_index| self.violations(*group_index) == 0)
    }

    /// Groups whose zones break the placement rule.
    pub fn misplaced(&self) -> impl Iterator<Item = GroupId> {
        (0..self.groups.len())
            .filter(|group_index| self.violations(*group_index) > 0)
            .map(|group_index| self.groups[group_index].id)
    }

    /// How far a node's load is above the average. Above 0 the node should give replicas away, below 0 it should take
    /// some.
    pub(crate) fn pressure(&self, node_index: usize) -> f64 {
        let node = &self.nodes[node_index];
        let count = if self.mean_count > 0.0 { 4.0 * (node.count / self.mean_count - 1.0) } else { 0.0 };
        let bytes =
            if self.mean_use > 0.0 { 2.0 * (node.share(node.bytes) / self.mean_use - 1.0) } else { 0.0 };
        count + bytes
    }

    /// The term of the cost function for a node with this many replicas and bytes.
    fn term(&self, node_index: usize, count: f64, bytes: f64) -> f64 {
        let square = |value: f64, mean: f64| if mean > 0.0 { ((value - mean) / mean).powi(2) } else { 0.0 };
        4.0 * square(count, self.mean_count)
            + 2.0 * square(self.nodes[node_index].share(bytes), self.mean_use)
    }

    /// The decrease of the cost when a replica of this size moves.
    pub(crate) fn cost_reduction(&self, bytes: f64, from: usize, to: usize) -> f64 {
        let source = &self.nodes[from];
        let target = &self.nodes[to];
        self.term(from, source.count, source.bytes)
            - self.term(from, source.count - 1.0, source.bytes - bytes)
            + self.term(to, target.count, target.bytes)
            - self.term(to, target.count + 1.0, target.bytes + bytes)
    }

    pub(crate) fn ignores_bytes(&self) -> bool {
        self.mean_use == 0.0
    }

    /// The cost function: 0 for a cluster that is fully replicated, follows the zone rule and is perfectly balanced.
    pub fn cost(&self) -> f64 {
        let spread: f64 = (0..self.nodes.len())
            .filter(|node_index| self.nodes[*node_index].keeps_replicas)
            .map(|node_index| {
                self.term(node_index, self.nodes[node_index].count, self.nodes[node_index].bytes)
            })
            .sum();
        let zones: usize = (0..self.groups.len()).map(|group_index| self.violations(group_index)).sum();
        let missing = |group: &GroupState| {
            let kept = group.voters.iter().filter(|voter| self.nodes[**voter].keeps_replicas).count();
            group.replicas.saturating_sub(kept)
        };
        let missing: usize = self.groups.iter().map(missing).sum();
        spread + 10.0 * self.keyspace_imbalance() + 100.0 * zones as f64 + 1_000.0 * missing as f64
    }

    /// Whether a node has too many replicas or bytes, beyond the tolerance.
    pub(crate) fn is_over(&self, node_index: usize) -> bool {
        let node = &self.nodes[node_index];
        let slack = (self.tolerance * self.mean_count).max(0.999);
        node.count > self.mean_count + slack
            || (self.mean_use > 0.0
                && node.share(node.bytes) > self.mean_use * (1.0 + self.tolerance.max(0.01)))
    }

    /// Whether a node has too few replicas or bytes, beyond the tolerance.
    pub(crate) fn is_under(&self, node_index: usize) -> bool {
        let node = &self.nodes[node_index];
        let slack = (self.tolerance * self.mean_count).max(0.999);
        node.count < self.mean_count - slack
            || (self.mean_use > 0.0
                && node.share(node.bytes) < self.mean_use * (1.0 - self.tolerance.max(0.01)))
    }

    /// Removes a member, adds a voter, or both.
    pub(crate) fn shift(&mut self, group_index: usize, from: Option<usize>, to: Option<usize>) {
        for node_index in from.into_iter().chain(to) {
            self.remove_member(group_index, node_index);
        }
        if let Some(to) = to {
            self.add_voter(group_index, to);
        }
    }

    fn remove_member(&mut self, at: usize, from: usize) {
        let group = &mut self.groups[at];
        let node = &mut self.nodes[from];
        let (memory, disk) = group.usage_on(from);
        node.memory_headroom += memory;
        node.disk_headroom += disk;
        group.learners.retain(|(learner, _)| *learner != from);
        group.unloaded.retain(|member| *member != from);
        if !group.voters.contains(&from) {
            return;
        }
        group.voters.retain(|voter| *voter != from);
        if group.leader == Some(from) {
            group.leader = None;
        }
        node.groups.retain(|other| *other != at);
        node.count -= 1.0;
        node.bytes -= disk;
        node.memory -= memory;
        if let Some(keyspace) = group.keyspace {
            self.keyspaces[keyspace].counts[from] -= 1;
        }
    }

    fn add_voter(&mut self, at: usize, to: usize) {
        let group = &mut self.groups[at];
        let node = &mut self.nodes[to];
        group.voters.push(to);
        group.voters.sort_unstable();
        node.groups.push(at);
        node.count += 1.0;
        node.bytes += group.bytes;
        node.memory += group.memory;
        node.disk_headroom = (node.disk_headroom - group.bytes).max(0.0);
        node.memory_headroom = (node.memory_headroom - group.memory).max(0.0);
        if let Some(keyspace) = group.keyspace {
            self.keyspaces[keyspace].counts[to] += 1;
        }
    }

    pub(crate) fn position(&self, node: NodeId) -> Option<usize> {
        self.positions.get(&node).copied()
    }

    pub(crate) fn group_index(&self, group: GroupId) -> Option<usize> {
        self.group_indexes.get(&group).copied()
    }
}

impl GroupState {
    /// As [`GroupInput::usage_on`].
    pub fn usage_on(&self, node_index: usize) -> (f64, f64) {
        let (memory, disk) = match self.learners.iter().find(|(learner, _)| *learner == node_index) {
            _ if self.voters.contains(&node_index) => (self.memory, self.bytes),
            Some((_, loaded)) => (self.memory.min(*loaded), self.bytes.min(*loaded)),
            None => (0.0, 0.0),
        };
        if self.unloaded.contains(&node_index) { (0.0, disk) } else { (memory, disk) }
    }

    pub fn has_learner(&self, node_index: usize) -> bool {
        self.learners.iter().any(|(learner, _)| *learner == node_index)
    }
}

impl NodeState {
    /// Bytes relative to the capacity, or absolute while that is unknown.
    fn share(&self, bytes: f64) -> f64 {
        if self.capacity > 0.0 { bytes / self.capacity } else { bytes }
    }
}
