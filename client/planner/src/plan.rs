//! Balances replicas by greedy search. Each step takes the most loaded node that can give a replica and the least
//! loaded node that can take one, and makes the move between them that lowers the cost most.

use crate::input::PlacementInput;
use crate::planner::Planner;
use crate::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A replica moves from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    pub group: GroupId,
    /// The node that loses its replica.
    pub from: NodeId,
    /// The node that gets one.
    pub to: NodeId,
    /// Bytes that are copied.
    pub bytes: u64,
}

/// Moves in the order in which they should be made.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub moves: Vec<Move>,
    /// Cost now.
    pub before: f64,
    /// Cost after the last move.
    pub after: f64,
}

impl Plan {
    /// Bytes that all moves copy.
    pub fn bytes(&self) -> u64 {
        self.moves.iter().map(|one| one.bytes).sum()
    }
}

/// The nodes between which replicas may move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MoveScope {
    /// Nodes that may lose replicas; `None` for all.
    pub from: Option<BTreeSet<NodeId>>,
    /// Nodes that may get replicas; `None` for all.
    pub to: Option<BTreeSet<NodeId>>,
}

/// Balances replicas and bytes with at most `limit` moves. Plans are stable: after the first move, a new plan consists
/// of the remaining moves, so replanning after each move changes nothing.
pub fn plan_replicas(input: &PlacementInput, between: &MoveScope, limit: usize) -> Plan {
    let mut planner = Planner::new(input);
    let before = planner.cost();
    let mut search = Search::new(&planner, between);
    let mut moves = Vec::new();
    let limit = limit.min(2 * planner.groups.len());
    while moves.len() < limit {
        match search.next(&planner) {
            Some(found) => {
                moves.push(found.to_move(&planner));
                planner.shift(found.group_index, Some(found.from), Some(found.to));
                search.moved();
            }
            None if search.again() => {}
            None => break,
        }
    }
    Plan { moves, before, after: planner.cost() }
}

/// Moves replicas out of zones that have too many of a group. At most `limit` moves.
pub fn plan_zones(input: &PlacementInput, limit: usize) -> Plan {
    let mut planner = Planner::new(input);
    let before = planner.cost();
    let mut moves = Vec::new();
    for group_index in 0..planner.groups.len() {
        while moves.len() < limit && planner.groups[group_index].movable {
            let Some((from, to)) = planner.zone_fix(group_index) else { break };
            moves.push(Candidate { group_index, from, to }.to_move(&planner));
            planner.shift(group_index, Some(from), Some(to));
        }
    }
    Plan { moves, before, after: planner.cost() }
}

struct Candidate {
    group_index: usize,
    from: usize,
    to: usize,
}

impl Candidate {
    fn to_move(&self, planner: &Planner) -> Move {
        let group = &planner.groups[self.group_index];
        Move {
            group: group.id,
            from: planner.nodes[self.from].id,
            to: planner.nodes[self.to].id,
            bytes: group.bytes as u64,
        }
    }
}

/// The state of the search. A node that had nothing to give is skipped until all others have been tried.
struct Search {
    sources: Vec<usize>,
    targets: Vec<usize>,
    exhausted: Vec<bool>,
    moved: bool,
    /// The first keyspace that may be uneven.
    keyspace: usize,
}

impl Search {
    fn new(planner: &Planner, between: &MoveScope) -> Search {
        let allowed =
            |set: &Option<BTreeSet<NodeId>>, id: NodeId| set.as_ref().is_none_or(|set| set.contains(&id));
        let all = 0..planner.nodes.len();
        Search {
            sources: all
                .clone()
                .filter(|at| {
                    planner.nodes[*at].keeps_replicas && allowed(&between.from, planner.nodes[*at].id)
                })
                .collect(),
            targets: all
                .filter(|at| planner.nodes[*at].open && allowed(&between.to, planner.nodes[*at].id))
                .collect(),
            exhausted: vec![false; planner.nodes.len()],
            moved: false,
            keyspace: 0,
        }
    }

    fn moved(&mut self) {
        self.moved = true;
    }

    /// Starts another round, with all nodes available again. Returns whether the last round has moved anything.
    fn again(&mut self) -> bool {
        self.exhausted.fill(false);
        self.keyspace = 0;
        std::mem::take(&mut self.moved)
    }

    fn next(&mut self, planner: &Planner) -> Option<Candidate> {
        if let Some((group_index, from, to)) = planner.relief(&self.sources, &self.targets) {
            return Some(Candidate { group_index, from, to });
        }
        while self.keyspace < planner.keyspaces.len() {
            if let Some((group_index, from, to)) = planner.spread(self.keyspace, &self.sources, &self.targets)
            {
                return Some(Candidate { group_index, from, to });
            }
            self.keyspace += 1;
        }
        let by_pressure = |list: &mut Vec<usize>| {
            let mut keyed: Vec<(f64, usize)> = list.iter().map(|at| (planner.pressure(*at), *at)).collect();
            keyed.sort_by(|left, right| left.0.total_cmp(&right.0).then(left.1.cmp(&right.1)));
            *list = keyed.into_iter().map(|(_, at)| at).collect();
        };
        by_pressure(&mut self.sources);
        by_pressure(&mut self.targets);
        let emptiest = self.targets.first().copied()?;
        for at in (0..self.sources.len()).rev() {
            let source = self.sources[at];
            let even = !(planner.is_over(source) || planner.is_under(emptiest));
            if self.exhausted[source] || even {
                continue;
            }
            match self.best_from(planner, source) {
                Some(found) => return Some(found),
                None => self.exhausted[source] = true,
            }
        }
        None
    }

    /// The best move away from one node: to the emptiest node that can take a group, and of these groups the one that
    /// lowers the cost most. Followers come before leaders, and then low ids before high ones.
    fn best_from(&self, planner: &Planner, source: usize) -> Option<Candidate> {
        let mut zones: Option<Vec<bool>> = None;
        for &target in &self.targets {
            if planner.pressure(target) >= planner.pressure(source) {
                return None;
            }
            let even = !(planner.is_over(source) || planner.is_under(target));
            let closed = zones.as_ref().is_some_and(|zones| !zones[planner.nodes[target].zone]);
            if target == source || even || closed || !planner.has_more(source, target) {
                continue;
            }
            if let Some(group_index) = best_group(planner, source, target) {
                return Some(Candidate { group_index, from: source, to: target });
            }
            // Checks each zone once, not for each of its nodes, whether any group of the giver may enter it.
            zones.get_or_insert_with(|| planner.zones_open_from(source));
        }
        None
    }
}

/// The group whose move from `source` to `target` lowers the cost most. `may_move` is expensive, so it runs only for
/// groups that beat the best so far.
fn best_group(planner: &Planner, source: usize, target: usize) -> Option<usize> {
    // While the plan ignores bytes, all groups lower the cost equally.
    let same = planner.ignores_bytes().then(|| planner.cost_reduction(0.0, source, target));
    if same.is_some_and(|gain| !is_worth(gain)) {
        return None;
    }
    let mut best: Option<(f64, bool, Reverse<usize>)> = None;
    for &group_index in &planner.nodes[source].groups {
        let gain =
            same.unwrap_or_else(|| planner.cost_reduction(planner.groups[group_index].bytes, source, target));
        let rank = (gain, planner.groups[group_index].leader != Some(source), Reverse(group_index));
        if is_worth(gain)
            && best.is_none_or(|best| rank > best)
            && planner.may_move(group_index, source, target)
        {
            best = Some(rank);
        }
    }
    best.map(|(_, _, Reverse(group_index))| group_index)
}

/// Whether a move lowers the cost by more than a rounding error.
fn is_worth(gain: f64) -> bool {
    gain > 1e-9
}

impl Planner {
    /// The zones that some group of a node may move to.
    fn zones_open_from(&self, source: usize) -> Vec<bool> {
        let own = self.nodes[source].zone;
        let is_open = |zone: usize| {
            let allows = |group_index: &usize| {
                self.in_zone(*group_index, zone) + 1 - usize::from(zone == own)
                    <= self.groups[*group_index].zone_cap
            };
            self.nodes[source].groups.iter().any(allows)
        };
        (0..=self.zones).map(is_open).collect()
    }

    /// Whether the source, after losing a replica, still has at least as many as the target had before.
    fn has_more(&self, source: usize, target: usize) -> bool {
        self.nodes[source].count - 1.0 >= self.nodes[target].count
    }

    /// Whether a group may move for balance without worse zones, a less even keyspace or a tighter node.
    pub(crate) fn may_move(&self, group_index: usize, from: usize, to: usize) -> bool {
        self.groups[group_index].movable
            && !self.unbalances_keyspace(group_index, from, to)
            && !self.tightens(group_index, from, to)
            && self.is_legal(group_index, Some(from), to)
    }
}
