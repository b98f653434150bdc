//! Memory and disk utilization of nodes. Finds the moves that relieve a *tight* node, one above the utilization
//! threshold, and decides whether only another node would help.

use crate::NodeId;
use crate::input::{NodeInput, PlacementInput};
use crate::plan::{MoveScope, plan_replicas};
use crate::planner::Planner;
use dtkv_contract::capacity;

/// A node is tight above this utilization of its memory or its disk. The rest absorbs writes until a move or a new node
/// relieves it.
const TIGHT: f64 = 0.7;
/// Above this utilization, balancing gives a node not even an empty group, which would have to leave again when the
/// node is full.
const NEARLY_FULL: f64 = 0.9;
/// A replica that takes less than this fraction of a node is negligible.
pub(crate) const NOTICEABLE: f64 = 0.01;
/// The limit for the moves that `balanced` simulates. Enough to fill a new node.
const MOVES_AHEAD: usize = 256;
/// Shards are sized for this fraction of an empty node's headroom. The rest is for their growth until they have split.
const FOR_DATA: f64 = 0.6;

/// How much data a node with this memory limit holds without being tight; 0 without a limit.
pub fn memory_for_data(limit: u64) -> u64 {
    let headroom = capacity::of_empty_node(limit, 0).memory_bytes.unwrap_or(0);
    (headroom as f64 * FOR_DATA) as u64
}

/// A node that stays tight after all moves, if another node would relieve it.
pub fn needs_relief(input: &PlacementInput) -> Option<NodeId> {
    tightest(input)?;
    let best = balanced(input.clone());
    let (node, _) = tightest(&best)?;
    let before = excess(&best);
    let after = excess(&balanced(with_another(best, node)));
    // Moving a few tiny groups is not worth a node.
    (after == 0.0 || after <= before - NOTICEABLE).then_some(node)
}

/// The same cluster with one more node: an empty copy of the node `like`.
pub fn with_another(mut input: PlacementInput, like: NodeId) -> PlacementInput {
    let mut node_input = NodeInput {
        keeps_replicas: true,
        open: true,
        is_full: false,
        leads: true,
        ..input.nodes.get(&like).cloned().unwrap_or_default()
    };
    for (memory, disk) in input.groups.values().map(|group| group.usage_on(like)) {
        node_input.add_headroom(memory as i64, disk as i64);
    }
    input.nodes.insert(input.nodes.keys().max().map_or(1, |last| last + 1), node_input);
    input
}

/// The cluster after the moves for balance.
pub fn balanced(mut input: PlacementInput) -> PlacementInput {
    for one in plan_replicas(&input, &MoveScope::default(), MOVES_AHEAD).moves {
        input.apply(one.group, Some(one.from), Some(one.to));
    }
    input
}

fn tight_nodes(input: &PlacementInput) -> Vec<(NodeId, f64)> {
    let planner = Planner::new(input);
    let keeping = (0..planner.nodes.len()).filter(|node_index| planner.nodes[*node_index].keeps_replicas);
    keeping
        .map(|node_index| (planner.nodes[node_index].id, planner.utilization(node_index, 0.0, 0.0)))
        .filter(|(_, utilization)| *utilization > TIGHT)
        .collect()
}

fn tightest(input: &PlacementInput) -> Option<(NodeId, f64)> {
    tight_nodes(input).into_iter().max_by(|a, b| a.1.total_cmp(&b.1))
}

fn excess(input: &PlacementInput) -> f64 {
    tight_nodes(input).iter().map(|(_, utilization)| utilization - TIGHT).sum()
}

impl Planner {
    /// The utilization of a node with this many more bytes in memory and on disk: the higher of the two, where 1 is
    /// full.
    fn utilization(&self, node_index: usize, memory: f64, bytes: f64) -> f64 {
        let node = &self.nodes[node_index];
        let of_disk = (node.bytes + bytes) / (node.bytes + node.disk_headroom).max(1.0);
        let of_memory = (node.memory + memory) / (node.memory + node.memory_headroom).max(1.0);
        of_disk.max(of_memory)
    }

    fn utilization_with(&self, group_index: usize, node_index: usize) -> f64 {
        self.utilization(node_index, self.groups[group_index].memory, self.groups[group_index].bytes)
    }

    fn utilization_without(&self, group_index: usize, node_index: usize) -> f64 {
        self.utilization(node_index, -self.groups[group_index].memory, -self.groups[group_index].bytes)
    }

    /// Whether a node would be tight with this replica, and the replica makes a difference.
    pub(crate) fn is_tight_with(&self, group_index: usize, node_index: usize) -> bool {
        self.utilization_with(group_index, node_index)
            > TIGHT.max(self.utilization(node_index, 0.0, 0.0) + NOTICEABLE / 2.0)
    }

    /// Whether a move would leave its target tight, without relieving a source that is even fuller. The next move that
    /// relieves the target would undo such a move.
    pub(crate) fn tightens(&self, group_index: usize, from: usize, to: usize) -> bool {
        if self.by_bytes && self.utilization(to, 0.0, 0.0) > NEARLY_FULL {
            return true;
        }
        if !self.by_bytes || !self.is_tight_with(group_index, to) {
            return false;
        }
        let source = self.utilization_without(group_index, from);
        let relieves_source = source <= self.utilization(from, 0.0, 0.0) - NOTICEABLE;
        !relieves_source || self.utilization_with(group_index, to) > source
    }

    /// The move that best relieves the fullest tight node, as indexes of (group, source, target).
    pub(crate) fn relief(&self, sources: &[usize], targets: &[usize]) -> Option<(usize, usize, usize)> {
        let utilization = |node_index: usize| self.utilization(node_index, 0.0, 0.0);
        let mut tight = Vec::from_iter(
            sources.iter().copied().filter(|from| self.by_bytes && utilization(*from) > TIGHT),
        );
        tight.sort_by(|a, b| utilization(*b).total_cmp(&utilization(*a)).then(a.cmp(b)));
        tight.into_iter().find_map(|from| {
            let helps = |group_index: &usize| {
                self.groups[*group_index].movable
                    && self.utilization_without(*group_index, from) <= utilization(from) - NOTICEABLE
            };
            let groups = self.nodes[from].groups.iter().copied().filter(helps);
            let moves = groups.flat_map(|group_index| targets.iter().map(move |to| (group_index, *to)));
            let allowed = moves.filter(|(group_index, to)| {
                !self.tightens(*group_index, from, *to) && self.is_legal(*group_index, Some(from), *to)
            });
            let fuller = |(group_index, to): (usize, usize)| {
                self.utilization_with(group_index, to).max(self.utilization_without(group_index, from))
            };
            let (group_index, to) =
                allowed.min_by(|a, b| fuller(*a).total_cmp(&fuller(*b)).then(a.cmp(b)))?;
            Some((group_index, from, to))
        })
    }
}
