//! Checks whether the groups fit on fewer nodes, and explains what is missing if a replica fits on none.

use super::zones;
use crate::draft::Draft;
use crate::observed::{GroupId, NodeId};
use crate::placement::{Margin, Planner, Shortfall};
use std::collections::BTreeSet;

/// Nodes that have replicas and keep them.
pub fn remaining<'a>(draft: &Draft<'a>) -> impl Iterator<Item = NodeId> + use<'a> {
    draft.facts.nodes.iter().filter(|(_, node)| !node.offline && !node.lost).map(|(id, _)| *id)
}

/// Why the groups do not fit on these nodes.
pub fn shortage(draft: &Draft, rest: &BTreeSet<NodeId>) -> Option<String> {
    let replicas = draft.cluster().policy.replicas as usize;
    if rest.len() < replicas {
        return Some(format!("only {} nodes would remain, and a group has {replicas} replicas", rest.len()));
    }
    zones::too_few(draft, rest).or_else(|| too_little_headroom(draft, rest))
}

/// Why the data does not fit on these nodes. Simulates the moves in the planner, because comparing sums would miss that
/// replicas cannot be split and must keep to their zones. The text has no figure that changes with every write.
pub fn too_little_headroom(draft: &Draft, rest: &BTreeSet<NodeId>) -> Option<String> {
    let mut placement_input = draft.facts.after_moves(&draft.memory);
    // Ignore cordons, restarts and failed learners, which say nothing about headroom.
    placement_input.nodes.iter_mut().for_each(|(id, node_input)| {
        (node_input.keeps_replicas, node_input.open) = (rest.contains(id), rest.contains(id))
    });
    placement_input.groups.values_mut().for_each(|group| group.excluded.clear());
    let mut planner = Planner::new(&placement_input);
    let misplaced: BTreeSet<GroupId> = planner.misplaced().collect();
    for (&id, group) in &placement_input.groups {
        let surplus = group.voters.len().saturating_sub(group.replicas);
        for &from in group.voters.difference(rest).skip(surplus) {
            if let Some(to) = planner.best_target(id, Some(from), |_| false) {
                planner.apply(id, Some(from), Some(to));
                continue;
            }
            let (what, advice) = match planner.shortfall(id, Some(from), Margin::Keep) {
                Shortfall::Memory { .. } => ("into the memory", "spec.resources.limits.memory"),
                Shortfall::Disk { .. } => ("on the disks", "spec.storage.size"),
                _ => continue,
            };
            return Some(format!(
                "the data would not fit {what} of the remaining nodes; raise {advice}, or remove keys"
            ));
        }
    }
    // A replica that fits nowhere in its zone goes to another one.
    planner.misplaced().any(|group| !misplaced.contains(&group)).then(|| {
        "the data would fit only with too many replicas of a group in one zone; raise spec.resources.limits.memory or \
         spec.storage.size, or remove keys"
            .to_owned()
    })
}

/// The planner's text, with the field that sets the size of the nodes.
pub fn explain(shortfall: Shortfall) -> String {
    match shortfall {
        Shortfall::Memory { .. } => format!("{shortfall}; see spec.resources.limits.memory"),
        Shortfall::Disk { .. } => format!("{shortfall}; see spec.storage.size"),
        _ => shortfall.to_string(),
    }
}
