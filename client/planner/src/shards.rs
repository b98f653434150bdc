//! Spreads the shards of each keyspace, because a keyspace gains nothing from shards that share their nodes.

use crate::GroupId;
use crate::fit::{Margin, Shortfall};
use crate::input::{GroupInput, PlacementInput};
use crate::leaders::plan_leaders;
use crate::planner::Planner;
use dtkv_contract::v1::{FirstMembers, Keyspace};
use std::cmp::Reverse;

/// The shards of one keyspace.
pub(crate) struct KeyspaceState {
    /// Indexes of the shards.
    pub groups: Vec<usize>,
    /// The number of the shards' voters on each node.
    pub counts: Vec<u32>,
}

impl PlacementInput {
    /// Adds the shards of a new keyspace, on their first members if it has any.
    pub fn expect(&mut self, entry: &Keyspace, replicas: usize) {
        for (shard, id) in entry.group_ids().enumerate() {
            let nodes =
                entry.first_members.get(shard).into_iter().flat_map(|first| first.nodes.iter().copied());
            let leader = nodes.clone().next();
            let keyspace = Some(entry.number);
            self.groups.entry(id).or_insert(GroupInput {
                voters: nodes.collect(),
                replicas,
                leader,
                keyspace,
                ..GroupInput::default()
            });
        }
    }
}

/// The first members of each shard of a new keyspace, the leader first.
///
/// # Errors
/// If too few nodes can take replicas.
pub fn place_shards(
    input: &PlacementInput,
    entry: &Keyspace,
    replicas: usize,
) -> Result<Vec<FirstMembers>, Shortfall> {
    let mut input = input.clone();
    input.expect(&Keyspace { first_members: Vec::new(), ..entry.clone() }, replicas);
    let mut placed = place(&input, &Vec::from_iter(entry.group_ids()), Margin::Keep)?;
    // Leaders that are chosen one after the other can leave a node with two more than another.
    let mut shards = PlacementInput { nodes: input.nodes, ..PlacementInput::default() };
    shards.expect(&Keyspace { first_members: placed.clone(), ..entry.clone() }, replicas);
    shards.groups.values_mut().for_each(|shard| shard.movable = true);
    for transfer in plan_leaders(&shards, usize::MAX) {
        let shard = (transfer.group - entry.group_id(0)) as usize;
        placed[shard].nodes.sort_by_key(|node| *node != transfer.to);
    }
    Ok(placed)
}

/// Gives each group in `ids` its desired number of voters; a new group has none yet. The first node of each result
/// should lead.
///
/// # Errors
/// If too few nodes can take replicas.
pub fn place(
    input: &PlacementInput,
    ids: &[GroupId],
    margin: Margin,
) -> Result<Vec<FirstMembers>, Shortfall> {
    let mut planner = Planner::new(input);
    let mut leaders = Vec::from_iter(input.groups.values().filter_map(|it| Some((it.leader?, it.keyspace))));
    let mut placed = Vec::new();
    for (&id, group) in ids.iter().map(|id| (id, &input.groups[id])) {
        let mut nodes = Vec::from_iter(group.voters.iter().copied());
        while nodes.len() < group.replicas {
            let target = match margin {
                Margin::Keep => planner.best_target(id, None, |_| false),
                Margin::Use => planner.repair_target(id, None, |_| false),
            };
            let target = target.ok_or_else(|| planner.shortfall(id, None, margin))?;
            planner.apply(id, None, Some(target));
            nodes.push(target);
        }
        nodes.sort_by_cached_key(|node| {
            let preference = input.nodes.get(node).map(|node_input| (node_input.leads, node_input.priority));
            let led = || leaders.iter().filter(|(leader, _)| leader == node);
            let led_in_keyspace = led().filter(|(_, keyspace)| *keyspace == group.keyspace).count();
            (Reverse(preference), led_in_keyspace, led().count())
        });
        leaders.extend(nodes.first().map(|leader| (*leader, group.keyspace)));
        placed.push(FirstMembers { nodes });
    }
    Ok(placed)
}

impl Planner {
    /// The number of voters that a group's keyspace has on a node.
    pub(crate) fn keyspace_voters(&self, group_index: usize, node_index: usize) -> u32 {
        self.groups[group_index].keyspace.map_or(0, |keyspace| self.keyspaces[keyspace].counts[node_index])
    }

    /// Whether a move would make the keyspace of a group less even.
    pub(crate) fn unbalances_keyspace(&self, group_index: usize, from: usize, to: usize) -> bool {
        self.groups[group_index].keyspace.is_some()
            && self.keyspace_voters(group_index, to) >= self.keyspace_voters(group_index, from)
    }

    fn fair_share(&self, keyspace: &KeyspaceState) -> f64 {
        f64::from(keyspace.counts.iter().sum::<u32>())
            / self.nodes.iter().filter(|node| node.keeps_replicas).count().max(1) as f64
    }

    /// The imbalance of all keyspaces: the sum of the voters by which nodes are above or below their fair share of
    /// each.
    pub(crate) fn keyspace_imbalance(&self) -> f64 {
        let distance = |keyspace: &KeyspaceState| {
            let share = self.fair_share(keyspace);
            let counts = keyspace
                .counts
                .iter()
                .zip(&self.nodes)
                .filter(|(_, node)| node.keeps_replicas)
                .map(|(count, _)| f64::from(*count));
            counts.map(|count| (count - count.clamp(share.floor(), share.ceil())).abs()).sum::<f64>()
        };
        self.keyspaces.iter().map(distance).sum()
    }

    /// A move that spreads a keyspace which is uneven beyond the tolerance, as indexes of (group, source, target).
    pub(crate) fn spread(
        &self,
        keyspace: usize,
        sources: &[usize],
        targets: &[usize],
    ) -> Option<(usize, usize, usize)> {
        let keyspace = &self.keyspaces[keyspace];
        let share = self.fair_share(keyspace);
        let count = |node_index: usize| f64::from(keyspace.counts[node_index]);
        let slack = (self.tolerance * share).max(0.999);
        let helps = |from, to| {
            count(from) >= count(to) + 2.0 && (count(from) > share + slack || count(to) < share - slack)
        };
        let sorted = |nodes: &[usize]| {
            let mut nodes = nodes.to_vec();
            nodes.sort_by(|a, b| {
                count(*a).total_cmp(&count(*b)).then_with(|| self.pressure(*a).total_cmp(&self.pressure(*b)))
            });
            nodes
        };
        let emptiest = targets.iter().copied().min_by_key(|to| keyspace.counts[*to])?;
        sources.iter().find(|from| helps(**from, emptiest))?;
        let targets = sorted(targets);
        sorted(sources).into_iter().rev().find_map(|from| {
            targets.iter().copied().take_while(|to| helps(from, *to)).find_map(|to| {
                let may_move = |group_index: &usize| {
                    self.groups[*group_index].voters.contains(&from) && self.may_move(*group_index, from, to)
                };
                let group_index = keyspace
                    .groups
                    .iter()
                    .copied()
                    .filter(may_move)
                    .min_by_key(|group_index| self.groups[*group_index].leader == Some(from))?;
                Some((group_index, from, to))
            })
        })
    }
}
