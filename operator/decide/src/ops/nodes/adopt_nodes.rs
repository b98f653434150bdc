//! Creates the object of a node whose volume was found without one.

use crate::decision::OperationKind::Repair;
use crate::decision::ProblemKind;
use crate::draft::{Draft, nodes};
use crate::ops::OperationState;
use crate::ops::shared::found::{adoptable, is_of_earlier_store};
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let mut adopted = Vec::new();
    let mut foreign = Vec::new();
    for (&node, found) in &cluster.nodes {
        let Some(volume) = adoptable(cluster, found) else { continue };
        if is_of_earlier_store(draft.facts, node) {
            foreign.push(node);
        } else if draft.take(Step::AdoptNode { node, zone: volume.zone.clone() }) {
            adopted.push(node);
        }
    }
    if !foreign.is_empty() {
        let text = format!(
            "the volumes of {} belong to an earlier store with this id, and stay unused; annotate the claims of \
             the store that you give up with dtkv.dev/retired=true; to get the earlier one back, first delete \
             the DtKvCluster with whenDeleted: Retain, and apply it again afterwards",
            nodes(foreign)
        );
        draft.raise(ProblemKind::ForeignVolumes, text);
    }
    if adopted.is_empty() {
        OperationState::Idle
    } else {
        // The other operations count nodes by their objects.
        OperationState::working(Repair, format!("adopt {}", nodes(adopted)))
    }
}
