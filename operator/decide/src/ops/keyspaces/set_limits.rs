//! Gives ready keyspaces the quotas and the histories of their objects. The leaders of the shards apply them.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::ops::shared::catalog::{CHANGES_AT_ONCE, change, with_limits};
use dtkv_client::v1::keyspace::State;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let mut changes = 0;
    for entry in cluster.catalog.in_state(State::Ready) {
        let Some(wanted) = cluster.keyspaces.get(&entry.name).filter(|wanted| !wanted.destroy) else {
            continue;
        };
        let after = with_limits(draft.facts, entry, wanted);
        if wanted.lacks_history(&after) {
            let nodes = "all nodes to confirm that they can keep a history; that needs spec.version 0.25.0 or later, and \
                         0.27.0 for refuseUnrecoverableRemoves";
            draft.keyspace_waits(&entry.name, nodes);
        }
        if after != *entry && changes < CHANGES_AT_ONCE {
            change(draft, Some(entry), Some(after));
            changes += 1;
        }
    }
    OperationState::Idle
}
