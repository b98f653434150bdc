//! Creates the groups of the recorded layout, and records that they exist once all have a leader.

use crate::decision::ProblemKind;
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::ops::OperationState;
use crate::ops::shared::groups;
use crate::placement::initial_layout;
use crate::step::Step;
use dtkv_client::placement::{GroupPlacement, layout_hash};
use std::collections::BTreeSet;

/// Maximum number of groups that are created in one reconcile.
const AT_ONCE: usize = 64;

pub fn run(draft: &mut Draft) -> OperationState {
    let Some(record) = &draft.cluster().identity.layout else { return OperationState::Idle };
    let kind = groups::kind(draft.cluster());
    let layout = match initial_layout(record) {
        Ok(layout) => layout,
        Err(error) => {
            draft.raise(ProblemKind::CannotPlaceGroups, error.to_string());
            return OperationState::waiting(kind, "place the groups", error.to_string());
        }
    };
    let missing: Vec<&GroupPlacement> = layout.iter().filter(|group| !is_created(draft, group)).collect();
    if missing.is_empty() {
        // Clean up the restore pod that has found no backup, and its access rights.
        if draft.cluster().restore.is_some() {
            draft.take(Step::EndRestore);
        }
        return draft.begin(kind, "record that the groups exist", Step::RecordGroups { groups: record.last });
    }
    for group in missing.iter().take(AT_ONCE) {
        create(draft, group);
    }
    let waiting_for = format!("a leader and all replicas of {} of {} groups", missing.len(), layout.len());
    OperationState::waiting(kind, "create groups", waiting_for)
}

/// Whether a group has a leader and every member has its replica, except members that are lost or being drained.
fn is_created(draft: &Draft, placement: &GroupPlacement) -> bool {
    let Some(group) = draft.cluster().groups.get(&placement.group_id) else { return false };
    let lacks = |node: &u64| {
        let stays = draft.facts.nodes.get(node).is_some_and(|facts| !facts.lost && !facts.offline);
        stays && !group.replicas.contains_key(node)
    };
    group.leader.is_some() && !placement.members.iter().any(lacks)
}

/// Bootstraps the replicas of a group. The first leader creates its replica last, when the others are ready to vote.
fn create(draft: &mut Draft, placement: &GroupPlacement) {
    let Some(cluster_id) = &draft.cluster().identity.cluster_id else { return };
    let joined = |node: &NodeId| draft.facts.nodes.get(node).is_some_and(|facts| facts.joined);
    let there: Vec<NodeId> = placement.members.iter().copied().filter(joined).collect();
    let preferred = Some(placement.preferred_leader).filter(|node| there.contains(node));
    let Some(leader) = preferred.or(there.first().copied()) else { return };
    let members: BTreeSet<NodeId> = placement.members.iter().copied().collect();
    let hash = layout_hash(cluster_id, placement, 0);
    let others = there.iter().copied().filter(|node| *node != leader);
    for node in others.chain([leader]) {
        draft.take(Step::Bootstrap {
            node,
            group: placement.group_id,
            members: members.clone(),
            preferred_leader: leader,
            layout_hash: hash.clone(),
        });
    }
}
