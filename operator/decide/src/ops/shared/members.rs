//! Changes of the voters of one group.

use crate::draft::Draft;
use crate::facts::{GroupFacts, keeps_up, majority};
use crate::observed::{GroupId, Leader, NodeId};
use crate::planted::{Mistake, has};
use crate::step::Step;
use std::collections::BTreeSet;

/// Changes the voters so that one leaves. If that one leads, another one has to take over first.
pub fn replace(
    draft: &mut Draft,
    id: GroupId,
    group: &GroupFacts,
    leader: &Leader,
    remove: NodeId,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
) -> bool {
    if leader.node != remove {
        return change(draft, id, group, voters, learners);
    }
    let Some(to) = successor(draft, group, leader, remove) else { return false };
    draft.take(Step::TransferLeader { group: id, leader: remove, to })
}

/// The healthy voter that should lead next: if possible one that may lead groups, then by priority, and then the one
/// with most of the log. Never one whose node evicts its leaders, because it would hand the group back.
pub fn successor(draft: &Draft, group: &GroupFacts, leader: &Leader, not: NodeId) -> Option<NodeId> {
    let rank = |node: &NodeId| draft.facts.picture.sites.get(node).map(|site| (site.leads, site.priority));
    let serves = |node: &NodeId| draft.facts.nodes.get(node).is_some_and(|facts| facts.serving);
    let keeps_it =
        |node: &NodeId| draft.cluster().nodes[node].store.answer().is_some_and(|store| !store.evicting);
    let matched = |node: &NodeId| leader.peers.get(node).map_or(0, |peer| peer.matched);
    let healthy =
        leader.config.voters.iter().copied().filter(|node| *node != not && group.healthy.contains(node));
    healthy
        .filter(serves)
        .filter(keeps_it)
        .max_by_key(|node| (rank(node), matched(node), std::cmp::Reverse(*node)))
}

/// Begins a joint change, if majorities of the old and the new voters are healthy.
pub fn change(
    draft: &mut Draft,
    id: GroupId,
    group: &GroupFacts,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
) -> bool {
    let Some(leader) = group.leader else { return false };
    let comes =
        |node: &&NodeId| group.healthy.contains(node) || keeps_up(leader, **node) && !group.doubts(**node);
    let new = voters.iter().filter(comes).count();
    let old = if leader.config.outgoing.is_empty() { &leader.config.voters } else { &leader.config.outgoing };
    if new < majority(voters.len())
        || old.iter().filter(|node| group.counts(**node)).count() < majority(old.len())
    {
        return false;
    }
    draft.take(Step::ChangeMembership {
        group: id,
        leader: leader.node,
        config_index: leader.config.index + u64::from(has(Mistake::GuardMissing)),
        voters,
        learners,
    })
}
