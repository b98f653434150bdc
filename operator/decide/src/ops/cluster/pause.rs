//! Changes nothing while the cluster is paused or lacks what every step needs, or once another operator is in charge.

use crate::decision::OperationKind::Frozen;
use crate::draft::Draft;
use crate::ops::OperationState;
use crate::planted::{Mistake, has};

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let mut epochs = cluster.nodes.values().filter_map(|node| node.store.answer()).map(|store| store.epoch);
    let newer = epochs.find(|epoch| *epoch > cluster.epoch);
    if let Some(epoch) = newer
        && !has(Mistake::EpochIgnored)
    {
        let waiting_for = format!(
            "this process to end: a node has seen epoch {epoch}, and this operator has {}",
            cluster.epoch
        );
        return OperationState::blocked(Frozen, "another operator is in charge", waiting_for);
    }
    if let Some(waiting_for) = &cluster.obstacles.hold {
        return OperationState::blocked(Frozen, "leave everything as it is", waiting_for);
    }
    if cluster.policy.paused {
        return OperationState::blocked(Frozen, "paused", "spec.paused to be false");
    }
    OperationState::Idle
}
