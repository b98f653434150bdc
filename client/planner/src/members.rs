//! A whole plan for a cluster without an operator. It has what the operator does one reconcile at a time, in the same
//! order: the number of voters and the nodes that leave, then zones, then balance.

use crate::board::{Board, Picture};
use crate::plan::{Between, plan_replicas, plan_zones};
use crate::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// What a plan needs to know about a group besides its voters.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// The number of voters that it should have.
    pub wanted: usize,
    /// They have the data already. An interrupted move leaves one.
    pub learners: BTreeSet<NodeId>,
    /// The voters that do not serve.
    pub unhealthy: BTreeSet<NodeId>,
}

/// Why the voters of a group change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It has too few or too many.
    Replicas,
    /// A node is to have no replicas.
    Drain,
    /// A zone has too many of them.
    Zones,
    /// A node has more than its share.
    Balance,
}

/// A group gets a voter, loses a member, or both at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Change {
    pub group: GroupId,
    pub remove: Option<NodeId>,
    pub add: Option<NodeId>,
    pub cause: Cause,
}

struct Planning {
    picture: Picture,
    board: Board,
    changes: Vec<Change>,
}

/// The changes in their order, and the groups that cannot get their voters. Only groups with `members` change.
pub fn plan_members(picture: &Picture, members: &BTreeMap<GroupId, Members>) -> (Vec<Change>, Vec<GroupId>) {
    let mut planning = Planning { picture: picture.clone(), board: Board::new(picture), changes: Vec::new() };
    // Large replicas fit into the fewest places.
    let mut ids = Vec::from_iter(members.keys().copied());
    ids.sort_by_key(|id| std::cmp::Reverse(picture.groups[id].memory >> 20));
    ids.retain(|id| planning.resize(*id, &members[id]).is_none());
    members.iter().for_each(|(id, members)| planning.use_learners(*id, members));
    for one in plan_zones(&planning.picture, usize::MAX).moves {
        planning.add(one.group, Some(one.from), Some(one.to), Cause::Zones);
    }
    for one in plan_replicas(&planning.picture, &Between::default(), usize::MAX).moves {
        planning.add(one.group, Some(one.from), Some(one.to), Cause::Balance);
    }
    (planning.changes, ids)
}

impl Planning {
    fn add(&mut self, group: GroupId, remove: Option<NodeId>, add: Option<NodeId>, cause: Cause) {
        self.picture.apply(group, remove, add);
        self.board.apply(group, remove, add);
        self.changes.push(Change { group, remove, add, cause });
    }

    fn leaves(&self, node: NodeId) -> bool {
        self.picture.sites.get(&node).is_none_or(|site| !site.keeps)
    }

    /// None if no node can take a replica that is needed, or a voter that has to stay is unhealthy.
    fn resize(&mut self, id: GroupId, members: &Members) -> Option<()> {
        loop {
            let voters = &self.picture.groups[&id].voters;
            let is_unhealthy = |node| members.unhealthy.contains(&node);
            let leaving = voters
                .iter()
                .copied()
                .filter(|node| self.leaves(*node))
                .max_by_key(|node| is_unhealthy(*node));
            let cause = if leaving.is_some() { Cause::Drain } else { Cause::Replicas };
            if voters.len() > members.wanted {
                let remove = leaving
                    .or_else(|| self.board.least_wanted(id, is_unhealthy))
                    .or_else(|| self.board.least_wanted(id, |_| true))?;
                if !is_unhealthy(remove) && voters.iter().any(|node| is_unhealthy(*node)) {
                    return None;
                }
                self.add(id, Some(remove), None, cause);
            } else if voters.len() < members.wanted || leaving.is_some() {
                let learner = self.board.best_target(id, leaving, |node| !members.learners.contains(&node));
                let add = learner.or_else(|| self.board.best_target(id, leaving, |_| false))?;
                self.add(id, leaving, Some(add), cause);
            } else {
                return Some(());
            }
        }
    }

    /// Completes the moves that are still worth it. Any other learner may be there on purpose, and stays unless its node leaves.
    fn use_learners(&mut self, id: GroupId, members: &Members) {
        for &learner in &members.learners {
            if self.leaves(learner) {
                self.changes.push(Change {
                    group: id,
                    remove: Some(learner),
                    add: None,
                    cause: Cause::Drain,
                });
                continue;
            }
            let mut only_this = self.picture.clone();
            only_this.groups.iter_mut().for_each(|(other, group)| group.movable &= *other == id);
            for one in plan_replicas(&only_this, &Between { from: None, to: Some([learner].into()) }, 1).moves
            {
                self.add(id, Some(one.from), Some(learner), Cause::Balance);
            }
        }
    }
}
