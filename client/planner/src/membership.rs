//! Computes the next step of a Raft membership change: add a learner, wait until it has caught up, transfer the
//! leadership, and change the voters through joint consensus.
//!
//! A *driver* is the program that carries out a change: the operator or a command line. The step depends only on the
//! goal and on what the nodes report now, so any driver can continue an interrupted change. A driver sends each step
//! with the `config_index` of the status that it came from. That makes it a compare-and-set, and two drivers together
//! never take a group past the number of voters in their goals.

mod progress;
#[cfg(test)]
mod tests;

pub use progress::Progress;

use crate::NodeId;
use dtkv_contract::v1::{GroupStatus, Integrity, PeerProgress};

/// A learner that lacks at most this many entries has caught up.
pub const LAG_ENTRIES_MAX: u64 = 1_000;
/// A member that the leader has not heard for longer is silent.
pub const CONTACT_MS_MAX: u64 = 5_000;

/// One change of a group. With neither node, it only completes a joint configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Goal {
    /// The node that becomes a voter.
    pub add: Option<NodeId>,
    /// The member that leaves.
    pub remove: Option<NodeId>,
    /// The change never takes the number of voters above this by adding one, nor below it by removing one.
    pub voters: usize,
}

impl Goal {
    /// Removes a node if it is a learner, but not if another driver has made it a voter.
    pub fn remove_learner(node: NodeId) -> Goal {
        Goal { add: None, remove: Some(node), voters: usize::MAX }
    }
}

/// The state of the replica on the node that a goal adds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Learner {
    /// The replica has not applied the entry that added it, or has not answered.
    #[default]
    Loading,
    /// The node has no replica. A destroy that an earlier driver had sent may have arrived after the learner was added.
    Missing,
    /// The replica has the data in memory.
    Loaded,
    /// The replica does not fit into the memory of its node, or has filled that node.
    CannotLoad,
    /// The replica has stopped making progress.
    Stalled,
}

impl Learner {
    /// Derives the state from the learner's own status. The leader's view is not enough, because a few entries can hold
    /// all the data, and an unloaded replica still stores the log. [`Progress`] decides when a learner has failed.
    pub fn of(leader: &GroupStatus, learner: Option<&GroupStatus>) -> Learner {
        let is_loaded = |it: &GroupStatus| {
            it.failure.is_empty()
                && it.integrity() != Integrity::Damaged
                && it.applied_index >= leader.config_index
                && is_same_generation(it.generation, leader.generation)
        };
        if learner.is_some_and(is_loaded) { Learner::Loaded } else { Learner::Loading }
    }
}

/// Whether two replicas with the same group id can be of the same generation. Nodes before 0.20.0 report 0, which
/// matches any.
pub fn is_same_generation(one: u64, other: u64) -> bool {
    one == other || one == 0 || other == 0
}

/// What a driver does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Ask again in a moment.
    Wait(Wait),
    AddLearner {
        node: NodeId,
    },
    TransferLeader {
        to: NodeId,
    },
    ChangeMembership {
        voters: Vec<NodeId>,
        learners: Vec<NodeId>,
    },
    /// The configuration is committed. The removed replica can be destroyed.
    Done,
    /// The goal is given up. A driver that has added a learner goes on with [`Goal::remove_learner`].
    Abort(Abort),
}

/// What a change waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The commit of the present configuration.
    Commit,
    /// The learner, which lacks `behind` entries.
    CatchUp { behind: u64 },
    /// A voter that can take over from the leader.
    Successor,
    /// This voter, which the group needs, but which is not in contact with the leader.
    Voter { node: NodeId },
}

/// Why a goal is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abort {
    /// The replicas differ, and a change could destroy the right one.
    Disputed,
    /// The voters have changed since the goal was planned.
    Outdated,
    /// The learner does not fit on its node.
    CannotLoad,
    /// The learner has stopped making progress.
    Stalled,
}

/// The next step toward a goal. `successor` should lead if the present leader has to leave; see [`successor`].
pub fn next_step(goal: Goal, leader: &GroupStatus, learner: Learner, successor: Option<NodeId>) -> Next {
    if leader.integrity() == Integrity::Disputed {
        return Next::Abort(Abort::Disputed);
    }
    if !leader.config_committed {
        return Next::Wait(Wait::Commit);
    }
    let add = goal.add.filter(|node| !leader.voters.contains(node));
    if !leader.outgoing_voters.is_empty() {
        // Only a caller ends a joint configuration, and the one that began it may be gone.
        let returning = add.filter(|node| leader.outgoing_voters.contains(node));
        return Next::ChangeMembership {
            voters: leader.voters.clone(),
            learners: with(&leader.learners, returning, None),
        };
    }
    match (add, goal.remove) {
        (Some(node), _) => add_voter(node, goal, leader, learner, successor),
        (None, Some(node)) if leader.voters.contains(&node) => remove_voter(node, goal, leader, successor),
        (None, Some(node)) if leader.learners.contains(&node) => Next::ChangeMembership {
            voters: leader.voters.clone(),
            learners: with(&leader.learners, None, Some(node)),
        },
        (None, _) => Next::Done,
    }
}

/// The best next leader: the most up to date of the other voters that are in contact with the leader.
pub fn successor(leader: &GroupStatus) -> Option<NodeId> {
    let is_candidate =
        |peer: &&PeerProgress| leader.voters.contains(&peer.node_id) && is_heard(leader, peer.node_id);
    leader.peers.iter().filter(is_candidate).max_by_key(|peer| peer.match_index).map(|peer| peer.node_id)
}

/// Whether a member is the leader, or in contact with it.
pub fn is_heard(leader: &GroupStatus, node: NodeId) -> bool {
    node == leader.node_id || peer(leader, node).is_some_and(|peer| peer.last_contact_ms <= CONTACT_MS_MAX)
}

fn add_voter(
    node: NodeId,
    goal: Goal,
    leader: &GroupStatus,
    learner: Learner,
    successor: Option<NodeId>,
) -> Next {
    let voters = with(&leader.voters, Some(node), goal.remove);
    let is_replaced_already = goal.remove.is_some_and(|old| !leader.voters.contains(&old));
    if is_replaced_already || voters.len() > goal.voters {
        return Next::Abort(Abort::Outdated);
    }
    if !leader.learners.contains(&node) {
        return Next::AddLearner { node };
    }
    let behind = leader.commit_index.saturating_sub(matched(leader, node));
    match learner {
        // Adding a learner again creates its replica.
        Learner::Missing => return Next::AddLearner { node },
        Learner::CannotLoad => return Next::Abort(Abort::CannotLoad),
        Learner::Loaded if has_log(leader, node) => {}
        Learner::Stalled => return Next::Abort(Abort::Stalled),
        Learner::Loaded | Learner::Loading => return Next::Wait(Wait::CatchUp { behind }),
    }
    let learners = with(&leader.learners, None, Some(node));
    match successor {
        _ if goal.remove != Some(leader.node_id) => change(leader, voters, learners),
        Some(to) => Next::TransferLeader { to },
        // Only the new replica can take over the leadership, so promote it first. The group has one extra voter for a
        // moment.
        None => change(leader, with(&leader.voters, Some(node), None), learners),
    }
}

fn remove_voter(node: NodeId, goal: Goal, leader: &GroupStatus, successor: Option<NodeId>) -> Next {
    if leader.voters.len() <= goal.voters.max(1) {
        return Next::Abort(Abort::Outdated);
    }
    // Without a replacement, a group does not give up a voter that answers while it has one that does not.
    let silent = leader.voters.iter().find(|voter| !is_heard(leader, **voter));
    if let Some(&silent) = silent
        && goal.add.is_none()
        && is_heard(leader, node)
    {
        return Next::Wait(Wait::Voter { node: silent });
    }
    match successor {
        _ if node != leader.node_id => {
            change(leader, with(&leader.voters, None, Some(node)), leader.learners.clone())
        }
        Some(to) => Next::TransferLeader { to },
        None => Next::Wait(Wait::Successor),
    }
}

/// Changes the membership, or waits if no majority of the new voters is in contact. A joint configuration that the new
/// voters cannot commit could not be undone either.
fn change(leader: &GroupStatus, voters: Vec<NodeId>, learners: Vec<NodeId>) -> Next {
    let silent = Vec::from_iter(voters.iter().copied().filter(|node| !is_heard(leader, *node)));
    match silent.first() {
        Some(&node) if 2 * silent.len() >= voters.len() => Next::Wait(Wait::Voter { node }),
        _ => Next::ChangeMembership { voters, learners },
    }
}

/// Whether a learner is in contact and has caught up. A small lag is not enough, because a short log can hold much
/// data, so the learner must also have the entry that added it.
fn has_log(leader: &GroupStatus, node: NodeId) -> bool {
    let needed = leader.config_index.max(leader.commit_index.saturating_sub(LAG_ENTRIES_MAX));
    matched(leader, node) >= needed && is_heard(leader, node)
}

fn matched(leader: &GroupStatus, node: NodeId) -> u64 {
    peer(leader, node).map_or(0, |peer| peer.match_index)
}

fn peer(leader: &GroupStatus, node: NodeId) -> Option<&PeerProgress> {
    leader.peers.iter().find(|peer| peer.node_id == node)
}

fn with(nodes: &[NodeId], added: Option<NodeId>, removed: Option<NodeId>) -> Vec<NodeId> {
    let mut nodes = Vec::from_iter(nodes.iter().copied().filter(|node| Some(*node) != removed).chain(added));
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}
