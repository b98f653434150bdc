//! Gives ready keyspaces the quotas of their objects.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::ops::shared::catalog::{CHANGES_AT_ONCE, change};
use dtkv_client::v1::{Keyspace, keyspace::State};

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let differing = cluster.catalog.in_state(State::Ready).filter_map(|entry| {
        let wanted = cluster.keyspaces.get(&entry.name)?;
        (!wanted.destroy && wanted.quota_bytes != entry.quota_bytes).then_some((entry, wanted.quota_bytes))
    });
    for (entry, quota_bytes) in differing.take(CHANGES_AT_ONCE) {
        change(draft, Some(entry), Some(Keyspace { quota_bytes, ..entry.clone() }));
    }
    OperationState::Idle
}
