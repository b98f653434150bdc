//! Whether the groups fit on fewer nodes.

use super::zones;
use crate::draft::Draft;
use crate::observed::NodeId;
use crate::placement::Board;
use std::collections::BTreeSet;

/// The disks must hold 1.2 times the stored data.
const SPARE_DISK: f64 = 1.2;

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
    zones::too_few(draft, rest).or_else(|| too_full(draft, rest)).or_else(|| too_little_memory(draft, rest))
}

/// The text has no figure that changes with every write.
fn too_full(draft: &Draft, rest: &BTreeSet<NodeId>) -> Option<String> {
    let sites = &draft.facts.picture.sites;
    let used: u64 = sites.values().map(|site| site.used).sum();
    let room: u64 = rest.iter().filter_map(|id| sites.get(id)).map(|site| site.capacity).sum();
    let known = rest.iter().filter_map(|id| sites.get(id)).all(|site| site.capacity > 0 && site.used > 0);
    (known && used as f64 * SPARE_DISK > room as f64).then(|| {
        let room = room as f64 / f64::from(1 << 30);
        format!("the data would not fit on {room:.1} GiB of disk with a reserve of 20 %; enlarge the volumes")
    })
}

/// Tries the moves in the planner, because a sum would miss that replicas cannot be split and must keep to their zones.
pub fn too_little_memory(draft: &Draft, rest: &BTreeSet<NodeId>) -> Option<String> {
    let mut picture = draft.facts.settled(&draft.memory);
    for (id, site) in &mut picture.sites {
        // Disks, cordons and restarts are no matter of memory.
        (site.keeps, site.open, site.capacity) = (rest.contains(id), rest.contains(id), 0);
    }
    let mut board = Board::new(&picture);
    for (&id, group) in &picture.groups {
        let surplus = group.voters.len().saturating_sub(picture.replicas);
        for &from in group.voters.difference(rest).skip(surplus) {
            match board.best_target(id, Some(from), |_| false) {
                Some(to) => board.apply(id, Some(from), Some(to)),
                None if board.repair_target(id, Some(from), |_| false).is_some() => {
                    let text = "the data would not fit into the memory of the remaining nodes; raise \
                                spec.resources.limits.memory, or remove keys";
                    return Some(text.to_owned());
                }
                None => {}
            }
        }
    }
    None
}
