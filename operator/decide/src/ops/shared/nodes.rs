//! Which nodes are lost, and which removals could be cancelled.

use super::{storage, volumes};
use crate::draft::Draft;
use crate::observed::{NodeId, NodeObject, Seconds};
use crate::policy::ReplaceRule;

pub fn object<'a>(draft: &Draft<'a>, id: NodeId) -> Option<&'a NodeObject> {
    draft.cluster().nodes.get(&id).and_then(|node| node.object.as_ref())
}

/// For how long a node has been down.
pub fn away(draft: &Draft, id: NodeId) -> Seconds {
    draft.memory.down_since.get(&id).map_or(0, |since| draft.cluster().now.saturating_sub(*since))
}

/// Whether a node counts as lost by the user's rule.
pub fn is_gone(draft: &Draft, id: NodeId) -> bool {
    let policy = &draft.cluster().policy.recovery;
    let node = &draft.facts.nodes[&id];
    match policy.replace {
        ReplaceRule::Never => false,
        _ if node.lost => {
            node.blank || away(draft, id) >= draft.cluster().policy.grace(policy.volume_lost_after)
        }
        ReplaceRule::WhenVolumeLost => false,
        ReplaceRule::WhenDown => !node.serving && away(draft, id) >= policy.node_down,
    }
}

/// Whether the removal of a node could be cancelled: it has its disk, no tombstone and no successor. A node that merely
/// does not answer still has its replicas, and so could stay.
pub fn can_stay(draft: &Draft, id: NodeId) -> bool {
    let node = &draft.facts.nodes[&id];
    let mut objects = draft.facts.nodes.keys().filter_map(|id| object(draft, *id));
    let has_successor = objects.any(|object| object.replaces == Some(id));
    // The removal may have deleted its claim already, and an id never gets a second one.
    let has_disk = !node.lost && !node.claim_deleted && draft.cluster().nodes[&id].volume.is_some();
    let is_of_use = has_disk && !volumes::is_stranded(draft, id) && !storage::is_mistaken(draft, id);
    node.departing && is_of_use && !is_gone(draft, id) && !draft.facts.has_tombstone(id) && !has_successor
}
