//! The replicas that groups need for their redundancy.

use super::moves::{self, must_go, reason_to_leave};
use super::pods::awaiting_restart;
use crate::decide::progress::STALLED_AFTER;
use crate::draft::Draft;
use crate::facts::GroupFacts;
use crate::memory::MoveReason;
use crate::observed::{GroupId, NodeId};
use crate::placement::Planner;
use dtkv_client::keyspace::CATALOG_GROUP;
use std::cmp::Reverse;

/// A replica that a group lacks.
#[derive(Clone, Copy, Debug)]
pub struct Repair {
    pub group: GroupId,
    /// The voter to replace; none if the group has too few.
    pub from: Option<NodeId>,
    /// `Repair`, `Unloaded` or `Resize`.
    pub reason: MoveReason,
}

impl Repair {
    /// Why the repair cannot begin now on any node.
    pub fn obstacle(self, draft: &Draft) -> Option<&'static str> {
        moves::obstacle(draft, self.group, &draft.facts.groups[&self.group], self.from, self.reason)
    }
}

/// The repairs of groups whose members are not changing. Groups with keys come first, and among them those with the
/// fewest lasting copies; then the catalog, and then the largest, which fit on the fewest nodes. Within a group, a voter
/// that still serves from a deleted claim is replaced last.
pub fn due(draft: &Draft) -> Vec<Repair> {
    let groups = &draft.facts.groups;
    let at_rest =
        groups.iter().filter(|(id, group)| group.is_at_rest() && !draft.memory.moves.contains_key(id));
    let mut due = Vec::from_iter(at_rest.flat_map(|(id, group)| repairs_of(draft, *id, group)));
    let is_claim_deleted = |id: &NodeId| draft.facts.nodes.get(id).is_some_and(|node| node.claim_deleted);
    due.sort_by_key(|repair| {
        let group = &groups[&repair.group];
        let mebibytes = group.leader.map_or(0, |leader| leader.tree_bytes >> 20);
        let copies = group.healthy.iter().filter(|id| !is_claim_deleted(id)).count();
        let still_serves = repair.from.is_some_and(|id| is_claim_deleted(&id) && group.healthy.contains(&id));
        (group.is_empty(), copies, repair.group != CATALOG_GROUP, Reverse(mebibytes), still_serves)
    });
    due
}

/// A planner for repairs, with all moves that are decided so far.
pub fn planner(draft: &Draft) -> Planner {
    Planner::new(&draft.facts.for_repairs(&draft.memory))
}

/// The repairs that a group needs. A group with a surplus voter needs none, because it removes the one that does not
/// work.
fn repairs_of(draft: &Draft, id: GroupId, group: &GroupFacts) -> Vec<Repair> {
    let replicas = draft.cluster().policy.replicas;
    let voters = group.leader.map(|leader| &leader.config.voters);
    let Some(voters) = voters.filter(|voters| voters.len() <= replicas as usize) else { return Vec::new() };
    let is_lost =
        |node: &&NodeId| must_go(draft, **node) && reason_to_leave(draft, **node) == MoveReason::Repair;
    let is_unloaded =
        |node: &&NodeId| group.is_unloaded(**node) && !is_lost(node) && !is_about_to_load(draft, **node);
    let lost = voters.iter().filter(is_lost).map(|node| (Some(*node), MoveReason::Repair));
    let unloaded = voters.iter().filter(is_unloaded).map(|node| (Some(*node), MoveReason::Unloaded));
    let missing = group.has_fewer_voters(replicas).then_some((None, MoveReason::Resize));
    lost.chain(unloaded).chain(missing).map(|(from, reason)| Repair { group: id, from, reason }).collect()
}

/// Whether a roll-out that is making progress will restart a node with enough memory for all its replicas.
fn is_about_to_load(draft: &Draft, node: NodeId) -> bool {
    let cluster = draft.cluster();
    let Some(store) = cluster.nodes.get(&node).and_then(|node| node.store.answer()) else { return false };
    let is_enough = |limit| store.footprint.limit < Some(limit) && store.footprint.fits_into(limit);
    let has_stalled =
        draft.memory.progress.as_ref().is_some_and(|it| cluster.now >= it.since + STALLED_AFTER);
    cluster.policy.memory_limit.is_none_or(is_enough)
        && !has_stalled
        && !must_go(draft, node)
        && awaiting_restart(draft).contains(&node)
}
