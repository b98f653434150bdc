//! Checks of steps that change a group.

use super::nodes::may_serve;
use super::{Invariant, Violation, ensure, leaders};
use crate::observed::{CONTACT_MS, Cluster, Group, GroupId, Leader, NodeId, Reach};
use crate::step::{PodDeletion, Step};
use std::collections::BTreeSet;

fn leader(cluster: &Cluster, group: GroupId) -> Option<&Leader> {
    cluster.groups.get(&group)?.leader.as_ref()
}

/// The size of a majority.
fn majority(count: usize) -> usize {
    count / 2 + 1
}

fn follows(leader: &Leader, node: NodeId) -> bool {
    let peer = leader.peers.get(&node);
    peer.is_some_and(|peer| peer.contact_ms <= CONTACT_MS && peer.matched >= leader.index_needed())
}

/// Whether a learner has stored and applied the entry that added it. A small lag is not enough, because a short log can
/// hold much data.
fn is_loaded(cluster: &Cluster, id: GroupId, leader: &Leader, node: NodeId) -> bool {
    let replica = cluster.groups.get(&id).and_then(|group| group.replicas.get(&node));
    leader.peers.get(&node).is_some_and(|peer| peer.matched >= leader.config.index)
        && replica.is_some_and(|replica| replica.failure.is_none() && replica.applied >= leader.config.index)
}

/// Members that are in contact with the leader, have nearly all of its log, and report neither a failure nor a state that
/// may be wrong.
pub(super) fn healthy(cluster: &Cluster, id: GroupId, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let Some(group) = cluster.groups.get(&id) else { return BTreeSet::new() };
    let Some(leader) = &group.leader else { return BTreeSet::new() };
    let denies =
        |node: &NodeId| match (group.replicas.get(node), cluster.nodes.get(node).map(|node| &node.store)) {
            (Some(replica), _) => replica.failure.is_some() || replica.doubt.is_some(),
            (None, Some(Reach::Answered(_))) => true,
            (None, _) => false,
        };
    let is_healthy = |node: &NodeId| (*node == leader.node || follows(leader, *node)) && !denies(node);
    nodes.iter().copied().filter(is_healthy).collect()
}

/// Members that help to commit: they are healthy, or lack only the memory to load their state.
fn counting(cluster: &Cluster, id: GroupId, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let only_votes = |node: &NodeId| {
        cluster.groups.get(&id).is_some_and(|group| group.is_unloaded(*node) && !group.doubts(*node))
            && leader(cluster, id).is_some_and(|leader| follows(leader, *node))
    };
    nodes.iter().copied().filter(only_votes).chain(healthy(cluster, id, nodes)).collect()
}

/// I1: a group has one membership change at a time, and moves are limited.
pub fn one_change_at_a_time(cluster: &Cluster, before: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I1, || format!("{step}: {why}"));
    let (id, index) = match step {
        Step::AddLearner { group, config_index, .. } | Step::ChangeMembership { group, config_index, .. } => {
            (*group, *config_index)
        }
        _ => return Ok(()),
    };
    let Some(leader) = leader(cluster, id) else { return require(false, "no leader") };
    let same = |other: &Step| match other {
        Step::AddLearner { group, .. } | Step::ChangeMembership { group, .. } => *group == id,
        _ => false,
    };
    require(!before.iter().any(same), "a second change of the group")?;
    require(leader.config.committed && leader.config.index == index, "the configuration is another one")?;
    match step {
        Step::AddLearner { node, .. } => {
            let at_rest = leader.config.outgoing.is_empty() && leader.config.learners.is_empty();
            require(at_rest, "the group changes already")?;
            within_bounds(cluster, before, step, *node)
        }
        Step::ChangeMembership { voters, learners, .. } if !leader.config.outgoing.is_empty() => {
            let same = *voters == leader.config.voters && *learners == leader.config.learners;
            require(same, "a joint change is to be finished as it is")
        }
        Step::ChangeMembership { voters, .. } => {
            let comes = voters.difference(&leader.config.voters).count();
            let goes = leader.config.voters.difference(voters).count();
            let learned =
                voters.difference(&leader.config.voters).all(|node| leader.config.learners.contains(node));
            require(comes <= 1 && goes <= 1, "more than one voter comes or goes")?;
            require(learned, "the new voter was not a learner before")?;
            let has_log = voters.difference(&leader.config.voters).all(|node| follows(leader, *node));
            require(has_log, "the new voter has not caught up")?;
            let mut new = voters.difference(&leader.config.voters);
            require(new.all(|node| is_loaded(cluster, id, leader, *node)), "the new voter is not loaded")
        }
        _ => Ok(()),
    }
}

/// Checks the limits for concurrent moves, in the whole cluster and to one node.
fn within_bounds(cluster: &Cluster, before: &[Step], step: &Step, node: NodeId) -> Result<(), Violation> {
    let asked = cluster.rebalances.values().filter_map(|rebalance| rebalance.moves).max();
    let most = cluster.policy.rebalance.moves.max(asked.unwrap_or_default()).max(1) as usize;
    let per_node = cluster.policy.rebalance.moves_per_node.max(1) as usize;
    let learners = leaders(cluster).flat_map(|leader| leader.config.learners.iter().copied());
    let begun = before.iter().filter_map(|step| match step {
        Step::AddLearner { node, .. } => Some(*node),
        _ => None,
    });
    let all: Vec<NodeId> = learners.chain(begun).collect();
    let here = all.iter().filter(|other| **other == node).count();
    ensure(all.len() < most, Invariant::I1, || format!("{step}: {} moves are in progress", all.len()))?;
    ensure(here < per_node, Invariant::I1, || format!("{step}: node {node} takes {here} replicas already"))
}

/// I2: every group keeps a majority of healthy voters.
pub fn majority_stays(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: String| ensure(holds, Invariant::I2, || format!("{step}: {why}"));
    match step {
        Step::AddLearner { group, .. } => {
            let voters =
                leader(cluster, *group).map(|leader| leader.config.voters.clone()).unwrap_or_default();
            let fine = counting(cluster, *group, &voters).len() >= majority(voters.len());
            require(fine, "no majority is healthy".into())
        }
        Step::ChangeMembership { group, voters, .. } => {
            let Some(leader) = leader(cluster, *group) else { return Ok(()) };
            let old = if leader.config.outgoing.is_empty() {
                &leader.config.voters
            } else {
                &leader.config.outgoing
            };
            let sets = [old, voters];
            let fine = sets.iter().all(|set| counting(cluster, *group, set).len() >= majority(set.len()));
            require(
                fine && !voters.is_empty(),
                "no majority of the old or of the new voters is healthy".into(),
            )?;
            require(voters.contains(&leader.node), "the leader would vote itself out".into())
        }
        Step::TransferLeader { group, to, .. } => {
            let one = BTreeSet::from([*to]);
            let votes = leader(cluster, *group).is_some_and(|leader| leader.config.voters.contains(to));
            require(votes && healthy(cluster, *group, &one).contains(to), format!("node {to} cannot lead"))
        }
        Step::DeletePod { node, why: PodDeletion::Restart, .. } => {
            cluster.maintained().into_iter().try_for_each(|group| without(cluster, group, *node, step))
        }
        _ => Ok(()),
    }
}

/// Checks that a group can serve while a node restarts, or already serves without it. A group with a single voter
/// cannot, which the user has accepted.
fn without(cluster: &Cluster, group: GroupId, node: NodeId, step: &Step) -> Result<(), Violation> {
    if cluster.groups.get(&group).is_some_and(Group::fits_nowhere) {
        return Ok(());
    }
    let Some(leader) = leader(cluster, group) else {
        let serves = cluster.nodes.get(&node).is_some_and(may_serve);
        return ensure(!serves, Invariant::I2, || format!("{step}: group {group} has no leader"));
    };
    let voters = &leader.config.voters;
    let healthy = healthy(cluster, group, voters);
    let counting = counting(cluster, group, voters);
    if voters.len() == 1 || !counting.contains(&node) {
        return Ok(());
    }
    ensure(
        counting.len() == voters.len() && healthy.iter().any(|other| *other != node),
        Invariant::I2,
        || format!("{step}: group {group} has another replica that is not healthy"),
    )?;
    ensure(counting.len() > majority(voters.len()), Invariant::I2, || {
        format!("{step}: group {group} would have no majority")
    })
}

/// I8: only a group's confirmed leader changes it.
pub fn only_by_the_leader(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let (group, asked) = match step {
        Step::AddLearner { group, leader, .. }
        | Step::ChangeMembership { group, leader, .. }
        | Step::DefineShard { group, leader, .. }
        | Step::TransferLeader { group, leader, .. } => (*group, *leader),
        _ => return Ok(()),
    };
    let leads = leader(cluster, group).is_some_and(|leader| leader.node == asked);
    ensure(leads, Invariant::I8, || format!("{step}: node {asked} is not its confirmed leader"))
}
