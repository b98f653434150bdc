//! Brings groups to the specified number of voters, one group and one voter at a time. Restored and revived groups begin
//! with a single copy of their data, so as many of them grow at a time as replicas may move. Groups with keys grow
//! first, and among them those with the fewest voters.

use crate::decision::OperationKind::Resize;
use crate::draft::Draft;
use crate::facts::Health;
use crate::memory::MoveReason;
use crate::observed::{GroupId, Origin};
use crate::ops::OperationState;
use crate::ops::shared::members::replace;
use crate::ops::shared::moves::{self, Budget, must_go};
use dtkv_client::keyspace::CATALOG_GROUP;

/// How many groups are tried in one reconcile, so that one that cannot change does not hold up the others.
const TRIES: usize = 8;

pub fn run(draft: &mut Draft) -> OperationState {
    let wanted = draft.cluster().policy.replicas as usize;
    let facts = draft.facts;
    let differs = |id: &GroupId| {
        let group = &facts.groups[id];
        group.leader.is_some_and(|leader| leader.config.voters.len() != wanted)
            && !draft.memory.moves.contains_key(id)
    };
    let size = |id: &GroupId| facts.groups[id].leader.map_or(0, |leader| leader.config.voters.len());
    let mut due: Vec<GroupId> =
        facts.groups.keys().copied().filter(|id| differs(id) && facts.groups[id].is_at_rest()).collect();
    due.sort_by_key(|id| (size(id) > wanted, facts.groups[id].is_empty(), size(id), *id != CATALOG_GROUP));
    let Some(&first) = due.first() else { return OperationState::Idle };
    let begins = |id: &&GroupId| if size(id) < wanted { grow(draft, **id) } else { shrink(draft, **id) };
    let begun = due.iter().take(TRIES).find(begins);
    let id = begun.unwrap_or(&first);
    let text = format!("change group {id} from {} to {wanted} voters", size(id));
    let waiting_for = "its voters to be healthy, and a node that can take a replica";
    match begun.is_some() {
        true => OperationState::waiting(Resize, text, waiting_for),
        false => OperationState::blocked(Resize, text, waiting_for),
    }
}

fn grow(draft: &mut Draft, id: GroupId) -> bool {
    let mut replicas = draft.facts.groups[&id].group.into_iter().flat_map(|group| group.replicas.values());
    let is_urgent = replicas.any(|replica| replica.origin != Origin::Empty);
    let mut budget = Budget::of(draft, if is_urgent { draft.cluster().policy.rebalance.moves } else { 1 });
    let refused = |to| budget.is_full(to) || draft.memory.back_off.contains_key(&(id, to));
    let target = draft.board().repair_target(id, None, refused);
    target.is_some_and(|add| moves::begin(draft, &mut budget, id, add, None, MoveReason::Resize))
}

/// Removes one voter, if possible an unhealthy one, then one that must leave its node anyway, then one in a crowded
/// zone or on a full node. The leader goes only if its own zone is the crowded one. Returns whether the change has
/// begun.
pub fn shrink(draft: &mut Draft, id: GroupId) -> bool {
    let group = &draft.facts.groups[&id];
    let Some(leader) = group.leader else { return false };
    let board = draft.board();
    let leaves = board
        .least_wanted(id, |node| must_go(draft, node) && !group.healthy.contains(&node))
        .or_else(|| board.least_wanted(id, |node| !group.healthy.contains(&node)))
        .or_else(|| board.least_wanted(id, |node| must_go(draft, node)))
        .or_else(|| board.least_wanted(id, |_| true));
    let Some(leaves) =
        leaves.filter(|leaves| group.health == Health::Healthy || !group.healthy.contains(leaves))
    else {
        return false;
    };
    let mut voters = leader.config.voters.clone();
    voters.remove(&leaves);
    replace(draft, id, group, leader, leaves, voters, leader.config.learners.clone())
}
