//! Leader balancing. Spreads leaders evenly over the nodes that can lead and have the same priority.
//!
//! A leadership can only move to another voter of its group, so there may be no direct transfer from a busy node to an
//! idle one. A breadth-first search then finds a chain of transfers (an augmenting path).

use crate::input::Picture;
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
pub fn plan_leaders(picture: &Picture, limit: usize) -> Vec<Transfer> {
    let priorities: BTreeSet<u32> = picture.sites.values().map(|site| site.priority).collect();
    let all: Vec<GroupId> = picture.groups.keys().copied().collect();
    let keyspace = |id: &GroupId| picture.groups[id].keyspace;
    // The shards of a keyspace have consecutive ids.
    let keyspaces = all
        .chunk_by(|a, b| keyspace(a).is_some() && keyspace(a) == keyspace(b))
        .filter(|shards| shards.len() > 1);
    let mut transfers: Vec<Transfer> = Vec::new();
    for priority in priorities.into_iter().rev() {
        let mut whole = Leads::new(picture, priority, &all);
        whole.kin = Some(shards_led(picture));
        for shards in keyspaces.clone() {
            let mut leads = Leads::new(picture, priority, shards);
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
fn shards_led(picture: &Picture) -> BTreeMap<(u32, NodeId), usize> {
    let mut counts = BTreeMap::new();
    for key in picture.groups.values().filter_map(|group| group.keyspace.zip(group.leader)) {
        *counts.entry(key).or_default() += 1;
    }
    counts
}

/// The leader counts of the nodes with one priority, for a set of groups.
struct Leads<'a> {
    picture: &'a Picture,
    /// Groups that each node leads and may hand over.
    led: BTreeMap<NodeId, BTreeSet<GroupId>>,
    /// The number of groups that each node leads, movable or not.
    counts: BTreeMap<NodeId, usize>,
    mean: f64,
    /// See [`shards_led`]. If given, no transfer makes a keyspace less even.
    kin: Option<BTreeMap<(u32, NodeId), usize>>,
}

impl<'a> Leads<'a> {
    fn new(picture: &'a Picture, priority: u32, groups: &[GroupId]) -> Leads<'a> {
        let can_lead = picture
            .sites
            .iter()
            .filter(|(_, site)| site.leads && site.priority == priority)
            .map(|(id, _)| *id);
        let mut counts: BTreeMap<NodeId, usize> = can_lead.map(|id| (id, 0)).collect();
        let mut led: BTreeMap<NodeId, BTreeSet<GroupId>> = BTreeMap::new();
        for &id in groups {
            let group = &picture.groups[&id];
            let Some(leader) = group.leader.filter(|leader| counts.contains_key(leader)) else { continue };
            *counts.entry(leader).or_default() += 1;
            if group.movable {
                led.entry(leader).or_default().insert(id);
            }
        }
        let mean = counts.values().sum::<usize>() as f64 / counts.len().max(1) as f64;
        Leads { picture, led, counts, mean, kin: None }
    }

    /// Finds and applies one chain of transfers that improves the balance.
    fn improve(&mut self) -> Option<Vec<Transfer>> {
        let spare = (f64::from(self.picture.tolerance_percent) / 100.0 * self.mean).max(0.999);
        let mut busiest: Vec<(usize, NodeId)> = self.counts.iter().map(|(id, count)| (*count, *id)).collect();
        busiest.sort_by_key(|(count, id)| (std::cmp::Reverse(*count), *id));
        let least = busiest.last()?.0;
        for (count, from) in busiest {
            let over = count as f64 > self.mean + spare;
            let wanted = |other: usize| other + 2 <= count && (over || (other as f64) < self.mean - spare);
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
        let mut came: BTreeMap<NodeId, Transfer> = BTreeMap::new();
        let mut queue = VecDeque::from([from]);
        while let Some(node) = queue.pop_front() {
            for &group in self.led.get(&node).into_iter().flatten() {
                for &to in &self.picture.groups[&group].voters {
                    if to == from
                        || came.contains_key(&to)
                        || !self.counts.contains_key(&to)
                        || self.crowds(group, node, to)
                    {
                        continue;
                    }
                    came.insert(to, Transfer { group, from: node, to });
                    if wanted(self.counts[&to]) {
                        return Some(walk_back(from, to, &came));
                    }
                    queue.push_back(to);
                }
            }
        }
        None
    }

    /// Whether a transfer would make the leaders of the group's keyspace less even.
    fn crowds(&self, group: GroupId, from: NodeId, to: NodeId) -> bool {
        let (Some(kin), Some(keyspace)) = (&self.kin, self.picture.groups[&group].keyspace) else {
            return false;
        };
        kin.get(&(keyspace, to)) >= kin.get(&(keyspace, from))
    }

    fn apply(&mut self, chain: &[Transfer]) {
        for one in chain {
            // A group is handed over once in a plan.
            self.led.entry(one.from).or_default().remove(&one.group);
            *self.counts.entry(one.from).or_default() -= 1;
            *self.counts.entry(one.to).or_default() += 1;
            if let (Some(kin), Some(keyspace)) = (&mut self.kin, self.picture.groups[&one.group].keyspace) {
                *kin.entry((keyspace, one.from)).or_default() -= 1;
                *kin.entry((keyspace, one.to)).or_default() += 1;
            }
        }
    }
}

/// Reconstructs the chain that the search has found. The last transfer comes first, so that each node gives up a
/// leadership before it takes one.
fn walk_back(from: NodeId, to: NodeId, came: &BTreeMap<NodeId, Transfer>) -> Vec<Transfer> {
    let mut chain = Vec::new();
    let mut node = to;
    while node != from {
        chain.push(came[&node]);
        node = came[&node].from;
    }
    chain
}
