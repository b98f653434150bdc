//! Plans all membership changes for a cluster without an operator. The plan contains what the operator does one
//! reconcile at a time, in the same order: redundancy, then zones, then balance.

use crate::fit::{Margin, Shortfall};
use crate::input::PlacementInput;
use crate::membership::Goal;
use crate::plan::{MoveScope, Plan, plan_replicas, plan_zones};
use crate::planner::Planner;
use crate::utilization::NOTICEABLE;
use crate::{GroupId, NodeId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A move for balance can free the headroom that a repair needs, so a plan retries the repairs, for at most this many
/// rounds.
const ROUNDS_MAX: usize = 4;

/// What a plan needs to know about a group whose members may change.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// A voter on a draining node is removed even if no replacement fits, as long as this many voters remain.
    pub replicas_min: usize,
    /// The voters that do not serve.
    pub unhealthy: BTreeSet<NodeId>,
    /// The members whose node has no replica. That happens to a learner if one caller destroys the replica while
    /// another adds it.
    pub missing: BTreeSet<NodeId>,
}

/// Why the voters of a group change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The group has too few or too many voters, or one whose replica does not fit into the memory of its node.
    Replicas,
    /// A node is being drained.
    Drain,
    /// A zone has too many of the group's voters.
    Zones,
    /// A node has more than its share.
    Balance,
}

/// A group gets a voter, loses a member, or both at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    pub group: GroupId,
    pub remove: Option<NodeId>,
    pub add: Option<NodeId>,
    pub cause: Cause,
}

/// What a group needs, but cannot get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Another voter.
    MoreVoters,
    /// A voter less.
    FewerVoters,
    /// A replacement for the voter on this node, which is being drained.
    Leave(NodeId),
    /// A replacement for the voter on this node, which cannot load it.
    Reload(NodeId),
    /// A replacement for the voter on this node, whose zone has too many.
    OtherZone(NodeId),
    /// A replacement for the voter on this node, which stays full.
    Headroom(NodeId),
}

/// The result of [`plan_members`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersPlan {
    /// The changes in the order of execution, each with its goal for [`crate::membership::next_step`].
    pub changes: Vec<(Change, Goal)>,
    /// What groups still need after all changes, and why they cannot get it.
    pub unmet: BTreeMap<GroupId, (Need, Shortfall)>,
    /// The cluster after all changes.
    pub after: PlacementInput,
}

/// Plans changes for the groups in `members`, and for no others. If `balances` is set, also spreads the replicas
/// evenly.
pub fn plan_members(
    input: &PlacementInput,
    members: &BTreeMap<GroupId, Members>,
    balances: bool,
) -> MembersPlan {
    let mut input = input.clone();
    for (id, group) in &mut input.groups {
        group.movable &= members.contains_key(id);
    }
    let planner = Planner::new(&input);
    let keeping = input.keeping_nodes();
    let mut planning = Planning { input, planner, keeping, members: members.clone(), changes: Vec::new() };
    planning.remove_useless_learners();
    for _ in 0..ROUNDS_MAX {
        planning.repair_all();
        let repairs = planning.changes.len();
        planning.add_moves(&plan_zones(&planning.input, usize::MAX), Cause::Zones);
        if balances {
            planning.use_learners();
            planning.add_moves(
                &plan_replicas(&planning.input, &MoveScope::default(), usize::MAX),
                Cause::Balance,
            );
        }
        if planning.changes.len() == repairs {
            break;
        }
    }
    planning.repair_all();
    if balances {
        planning.leave_full_nodes();
    }
    let unmet = members.keys().filter_map(|id| Some((*id, planning.unmet(*id)?))).collect();
    MembersPlan { changes: planning.changes, unmet, after: planning.input }
}

/// The condition of a voter, the worst first. An unloaded one still votes and stores the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Down,
    Unloaded,
    Serving,
}

struct Planning {
    input: PlacementInput,
    planner: Planner,
    keeping: usize,
    members: BTreeMap<GroupId, Members>,
    changes: Vec<(Change, Goal)>,
}

impl Planning {
    fn add(&mut self, change: Change) {
        let Change { group: id, remove, add, .. } = change;
        let removes_learner = remove.is_some_and(|node| !self.input.groups[&id].voters.contains(&node));
        if let Some(node) = remove.filter(|node| self.relieves(id, *node)) {
            self.input.nodes.entry(node).and_modify(|node_input| node_input.is_full = false);
        }
        self.input.apply(id, remove, add);
        self.planner.apply(id, remove, add);
        if let (Some(members), Some(node)) = (self.members.get_mut(&id), remove) {
            members.unhealthy.remove(&node);
        }
        let group = &self.input.groups[&id];
        let goal = match remove {
            Some(learner) if removes_learner => Goal::remove_learner(learner),
            Some(_) => Goal { add, remove, voters: group.voters.len() },
            None => Goal { add, remove, voters: group.replicas },
        };
        self.changes.push((change, goal));
    }

    /// Whether a node may accept writes again without its replica of a group.
    fn relieves(&self, id: GroupId, node: NodeId) -> bool {
        let group = &self.input.groups[&id];
        group.unloaded.contains(&node) || group.bytes as f64 >= NOTICEABLE * self.planner.bytes(node) as f64
    }

    fn add_moves(&mut self, plan: &Plan, cause: Cause) {
        for one in &plan.moves {
            self.add(Change { group: one.group, remove: Some(one.from), add: Some(one.to), cause });
        }
    }

    fn leaves(&self, node: NodeId) -> bool {
        self.input.nodes.get(&node).is_none_or(|node_input| !node_input.keeps_replicas)
    }

    fn ids(&self) -> Vec<GroupId> {
        self.members.keys().copied().collect()
    }

    /// Removes learners that are on a draining node, have no replica, or are unloaded. Any other learner may be there
    /// on purpose.
    fn remove_useless_learners(&mut self) {
        for id in self.ids() {
            let group = self.input.groups[&id].clone();
            for &learner in group.learners.keys() {
                let cause = if self.leaves(learner) { Cause::Drain } else { Cause::Replicas };
                let is_missing = self.members[&id].missing.contains(&learner);
                let is_unloaded = group.unloaded.contains(&learner);
                if self.leaves(learner) || is_missing || is_unloaded {
                    self.add(Change { group: id, remove: Some(learner), add: None, cause });
                }
                if is_unloaded {
                    self.exclude(id, learner);
                }
            }
        }
    }

    /// A node that could not load a replica does not get it again in the same plan.
    fn exclude(&mut self, id: GroupId, node: NodeId) {
        if let Some(group) = self.input.groups.get_mut(&id) {
            group.excluded.insert(node);
        }
        if let (Some(group_index), Some(node_index)) =
            (self.planner.group_index(id), self.planner.position(node))
        {
            self.planner.groups[group_index].excluded.push(node_index);
        }
    }

    /// Makes one change at a time, for the group with the fewest copies. So every group gets its second copy before
    /// any takes the headroom for a third.
    fn repair_all(&mut self) {
        loop {
            let before = self.changes.len();
            let mut queue = BTreeSet::from_iter(self.ids().into_iter().map(|id| (self.urgency(id), id)));
            while let Some((_, id)) = queue.pop_first() {
                let Some(Ok(change)) = self.repair(id) else { continue };
                let unloaded = change.remove.filter(|node| self.input.groups[&id].unloaded.contains(node));
                self.add(change);
                if let Some(node) = unloaded {
                    self.exclude(id, node);
                }
                queue.insert((self.urgency(id), id));
            }
            // A removal may have freed headroom for a group that found none.
            if self.changes.len() == before {
                return;
            }
        }
    }

    /// The sort key of repairs, lowest first: the fewest serving copies, and then the largest replica, which fits on
    /// the fewest nodes.
    fn urgency(&self, id: GroupId) -> (usize, Reverse<u64>) {
        let group = &self.input.groups[&id];
        let copies =
            group.voters.iter().filter(|node| self.condition(id, **node) == Condition::Serving).count();
        (copies, Reverse(group.memory >> 20))
    }

    fn condition(&self, id: GroupId, node: NodeId) -> Condition {
        if self.input.groups[&id].unloaded.contains(&node) {
            Condition::Unloaded
        } else if self.members[&id].unhealthy.contains(&node) {
            Condition::Down
        } else {
            Condition::Serving
        }
    }

    /// What a group needs for its redundancy, the most urgent first.
    fn needs(&self, id: GroupId) -> Vec<Need> {
        let group = &self.input.groups[&id];
        if group.voters.len() > group.replicas {
            return vec![Need::FewerVoters];
        }
        let (mut leaving, staying): (Vec<NodeId>, Vec<NodeId>) =
            group.voters.iter().partition(|node| self.leaves(**node));
        leaving.sort_by_key(|node| self.condition(id, *node));
        let unloaded = staying.iter().copied().filter(|node| group.unloaded.contains(node));
        let mut needs =
            Vec::from_iter(leaving.into_iter().map(Need::Leave).chain(unloaded.map(Need::Reload)));
        if group.voters.len() < group.replicas.min(self.keeping) {
            needs.push(Need::MoreVoters);
        }
        needs
    }

    /// The next change for the redundancy of a group, or why there is none. `None` if it needs none.
    fn repair(&self, id: GroupId) -> Option<Result<Change, (Need, Shortfall)>> {
        let attempt = |need: Need| self.change_for(id, need).map_err(|shortfall| (need, shortfall));
        self.needs(id).into_iter().map(attempt).min_by_key(Result::is_err)
    }

    fn change_for(&self, id: GroupId, need: Need) -> Result<Change, Shortfall> {
        let from = match need {
            Need::FewerVoters => return self.surplus_voter(id).and_then(|node| self.plan_removal(id, node)),
            Need::MoreVoters => None,
            Need::Leave(node) | Need::Reload(node) | Need::OtherZone(node) | Need::Headroom(node) => {
                Some(node)
            }
        };
        let cause = if matches!(need, Need::Leave(_)) { Cause::Drain } else { Cause::Replicas };
        let can_shrink = self.input.groups[&id].voters.len() > self.members[&id].replicas_min.max(1);
        match (self.planner.repair_target(id, from, |_| false), need) {
            (Some(to), _) => Ok(Change { group: id, remove: from, add: Some(to), cause }),
            (None, Need::Leave(node)) if can_shrink => self.plan_removal(id, node),
            (None, _) => Err(self.planner.shortfall(id, from, Margin::Use)),
        }
    }

    /// Chooses the voter to remove from a group that has too many. Prefers voters on draining nodes, which have to go
    /// anyway, and then the worst condition.
    fn surplus_voter(&self, id: GroupId) -> Result<NodeId, Shortfall> {
        let rank = |node: NodeId| (!self.leaves(node), self.condition(id, node));
        let first = self.input.groups[&id].voters.iter().map(|node| rank(*node)).min();
        self.planner.least_wanted(id, |node| Some(rank(node)) == first).ok_or(Shortfall::Nodes)
    }

    /// Plans the removal of a voter, unless the group would keep one in a worse condition.
    fn plan_removal(&self, id: GroupId, node: NodeId) -> Result<Change, Shortfall> {
        let is_worse = |voter: &&NodeId| self.condition(id, **voter) < self.condition(id, node);
        if let Some(&worse) = self.input.groups[&id].voters.iter().find(is_worse) {
            return Err(Shortfall::Unhealthy { node: worse });
        }
        let cause = if self.leaves(node) { Cause::Drain } else { Cause::Replicas };
        Ok(Change { group: id, remove: Some(node), add: None, cause })
    }

    /// Completes the interrupted moves that are still worth it.
    fn use_learners(&mut self) {
        for id in self.ids() {
            for learner in Vec::from_iter(self.input.groups[&id].learners.keys().copied()) {
                let mut only_this = self.input.clone();
                only_this.groups.iter_mut().for_each(|(other, group)| group.movable &= *other == id);
                let between = MoveScope { from: None, to: Some([learner].into()) };
                self.add_moves(&plan_replicas(&only_this, &between, 1), Cause::Balance);
            }
        }
    }

    /// Where no move relieves a full node, its other groups leave it, so that at least they accept writes.
    fn leave_full_nodes(&mut self) {
        for id in self.ids() {
            while let Some((from, to)) =
                self.full_voters(id).into_iter().find_map(|from| self.move_off_full_node(id, from))
            {
                self.add(Change { group: id, remove: Some(from), add: Some(to), cause: Cause::Balance });
            }
        }
    }

    fn full_voters(&self, id: GroupId) -> Vec<NodeId> {
        let is_full = |node: &NodeId| self.input.nodes.get(node).is_some_and(|node_input| node_input.is_full);
        self.input.groups[&id].voters.iter().copied().filter(is_full).collect()
    }

    /// The move of a group's voter off the full node `from`, as (from, to), if there is a legal one.
    fn move_off_full_node(&self, id: GroupId, from: NodeId) -> Option<(NodeId, NodeId)> {
        let to = self.planner.best_target(id, Some(from), |_| false)?;
        let is_legal = self.input.groups[&id].movable && self.planner.may_replace(id, Some(from), to);
        is_legal.then_some((from, to))
    }

    fn unmet(&self, id: GroupId) -> Option<(Need, Shortfall)> {
        match self.repair(id) {
            Some(repair) => repair.err(),
            None => self.unmet_zones(id).or_else(|| self.unmet_headroom(id)),
        }
    }

    fn unmet_zones(&self, id: GroupId) -> Option<(Need, Shortfall)> {
        let group_index = self.planner.group_index(id)?;
        let from = self.planner.crowding_voter(group_index)?;
        let need = Need::OtherZone(self.planner.nodes[from].id);
        if let Some(&node) = self.members[&id].unhealthy.first() {
            return Some((need, Shortfall::Unhealthy { node }));
        }
        // If a move is possible and only has to wait for a change in this plan, the next plan makes it.
        let is_stuck = self.planner.zone_fix(group_index).is_none();
        is_stuck.then(|| (need, self.planner.shortfall_of(group_index, Some(from), Margin::Keep, true)))
    }

    fn unmet_headroom(&self, id: GroupId) -> Option<(Need, Shortfall)> {
        let node = *self.full_voters(id).first()?;
        if let Some(&unhealthy) = self.members[&id].unhealthy.first() {
            return Some((Need::Headroom(node), Shortfall::Unhealthy { node: unhealthy }));
        }
        let group_index = self.planner.group_index(id)?;
        let from = self.planner.position(node);
        let is_stuck = self.input.groups[&id].movable && self.move_off_full_node(id, node).is_none();
        is_stuck
            .then(|| (Need::Headroom(node), self.planner.shortfall_of(group_index, from, Margin::Keep, true)))
    }
}
