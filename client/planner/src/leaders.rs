//! Leader balancing. Spreads leaders evenly over the nodes that can lead and have the same priority.
//!
//! A leadership can only move to another voter of its group, so there may be no direct transfer from a busy node to an
//! idle one. A breadth-first search then finds a chain of transfers (an augmenting path).

use crate::input::PlacementInput;
use crate::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The leadership of a group moves to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transfer {
    pub group: GroupId,
    pub from: NodeId,
    pub to: NodeId,
}

/// Plans transfers after which no node is further from the mean than the tolerance (at least one group), as far as the
/// voters allow: first within each keyspace, and then over all groups. The last chain may exceed `limit`.
pub fn plan_leaders(input: &PlacementInput, limit: usize) -> Vec<Transfer> {
    let priorities: BTreeSet<u32> = input.nodes.values().map(|node_input| node_input.priority).collect();
    let all: Vec<GroupId> = input.groups.keys().copied().collect();
    let keyspace = |id: &GroupId| input.groups[id].keyspace;
    // The shards of a keyspace have consecutive ids.
    let keyspaces = all
        .chunk_by(|a, b| keyspace(a).is_some() && keyspace(a) == keyspace(b))
        .filter(|shards| shards.len() > 1);
    let mut transfers: Vec<Transfer> = Vec::new();
    for priority in priorities.into_iter().rev() {
        let mut whole = LeaderCounts::new(input, priority, &all);
        whole.leaders_by_keyspace = Some(shards_led(input));
        for shards in keyspaces.clone() {
            let mut leads = LeaderCounts::new(input, priority, shards);
            while transfers.len() < limit
                && let Some(chain) = leads.improve()
            {
                whole.apply(&chain);
                transfers.extend(chain);
            }
        }
        while transfers.len() < limit
            && let Some(chain) = whole.improve()
        {
            transfers.extend(chain);
        }
    }
    transfers
}

/// How many shards of each keyspace a node leads.
fn shards_led(input: &PlacementInput) -> BTreeMap<(u32, NodeId), usize> {
    let mut counts = BTreeMap::new();
    for key in input.groups.values().filter_map(|group| group.keyspace.zip(group.leader)) {
        *counts.entry(key).or_default() += 1;
    }
    counts
}

/// The leader counts of the nodes with one priority, for a set of groups.
struct LeaderCounts<'a> {
    input: &'a PlacementInput,
    /// Groups that each node leads and may hand over.
    led: BTreeMap<NodeId, BTreeSet<GroupId>>,
    /// The number of groups that each node leads, movable or not.
    counts: BTreeMap<NodeId, usize>,
    mean: f64,
    /// See [`shards_led`]. If given, no transfer makes a keyspace less even.
    leaders_by_keyspace: Option<BTreeMap<(u32, NodeId), usize>>,
}

impl<'a> LeaderCounts<'a> {
    fn new(input: &'a PlacementInput, priority: u32, groups: &[GroupId]) -> LeaderCounts<'a> {
        let can_lead = input
            .nodes
            .iter()
            .filter(|(_, node_input)| node_input.leads && node_input.priority == priority)
            .map(|(id, _)| *id);
        let mut counts: BTreeMap<NodeId, usize> = can_lead.map(|id| (id, 0)).collect();
        let mut led: BTreeMap<NodeId, BTreeSet<GroupId>> = BTreeMap::new();
        for &id in groups {
            let group = &input.groups[&id];
            let Some(leader) = group.leader.filter(|leader| counts.contains_key(leader)) else { continue };
            *counts.entry(leader).or_default() += 1;
            if group.movable {
                led.entry(leader).or_default().insert(id);
            }
        }
        let mean = counts.values().sum::<usize>() as f64 / counts.len().max(1) as f64;
        LeaderCounts { input, led, counts, mean, leaders_by_keyspace: None }
    }

    /// Finds and applies one chain of transfers that improves the balance.
    fn improve(&mut self) -> Option<Vec<Transfer>> {
        let slack = (f64::from(self.input.tolerance_percent) / 100.0 * self.mean).max(0.999);
        let mut busiest: Vec<(usize, NodeId)> = self.counts.iter().map(|(id, count)| (*count, *id)).collect();
        busiest.sort_by_key(|(count, id)| (std::cmp::Reverse(*count), *id));
        let least = busiest.last()?.0;
        for (count, from) in busiest {
            let over = count as f64 > self.mean + slack;
            let wanted = |other: usize| other + 2 <= count && (over || (other as f64) < self.mean - slack);
            if !wanted(least) {
                break;
            }
            // Prefer targets below the mean: a node at the mean would have to pass the leadership on later.
            let missed = |other: usize| wanted(other) && (other as f64) < self.mean.floor();
            if let Some(chain) = self.chain(from, missed).or_else(|| self.chain(from, wanted)) {
                self.apply(&chain);
                return Some(chain);
            }
        }
        None
    }

    /// The shortest chain of transfers that moves one leadership from `from` to a node whose leader count is `wanted`.
    fn chain(&self, from: NodeId, wanted: impl Fn(usize) -> bool) -> Option<Vec<Transfer>> {
        let mut predecessors: BTreeMap<NodeId, Transfer> = BTreeMap::new();
        let mut queue = VecDeque::from([from]);
        while let Some(node) = queue.pop_front() {
            for &group in self.led.get(&node).into_iter().flatten() {
                for &to in &self.input.groups[&group].voters {
                    if to == from
                        || predecessors.contains_key(&to)
                        || !self.counts.contains_key(&to)
                        || self.unbalances_keyspace(group, node, to)
                    {
                        continue;
                    }
                    predecessors.insert(to, Transfer { group, from: node, to });
                    if wanted(self.counts[&to]) {
                        return Some(walk_back(from, to, &predecessors));
                    }
                    queue.push_back(to);
                }
            }
        }
        None
    }

    /// Whether a transfer would make the leaders of the group's keyspace less even.
    fn unbalances_keyspace(&self, group: GroupId, from: NodeId, to: NodeId) -> bool {
        let (Some(leaders_by_keyspace), Some(keyspace)) =
            (&self.leaders_by_keyspace, self.input.groups[&group].keyspace)
        else {
            return false;
        };
        leaders_by_keyspace.get(&(keyspace, to)) >= leaders_by_keyspace.get(&(keyspace, from))
    }

    fn apply(&mut self, chain: &[Transfer]) {
        for one in chain {
            // A group is handed over once in a plan.
            self.led.entry(one.from).or_default().remove(&one.group);
            *self.counts.entry(one.from).or_default() -= 1;
            *self.counts.entry(one.to).or_default() += 1;
            if let (Some(leaders_by_keyspace), Some(keyspace)) =
                (&mut self.leaders_by_keyspace, self.input.groups[&one.group].keyspace)
            {
                *leaders_by_keyspace.entry((keyspace, one.from)).or_default() -= 1;
                *leaders_by_keyspace.entry((keyspace, one.to)).or_default() += 1;
            }
        }
    }
}

/// Reconstructs the chain that the search has found. The last transfer comes first, so that each node gives up a
/// leadership before it takes one.
fn walk_back(from: NodeId, to: NodeId, predecessors: &BTreeMap<NodeId, Transfer>) -> Vec<Transfer> {
    let mut chain = Vec::new();
    let mut node = to;
    while node != from {
        chain.push(predecessors[&node]);
        node = predecessors[&node].from;
    }
    chain
}
