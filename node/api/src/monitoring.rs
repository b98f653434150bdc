//! What the node reports about itself and its cluster.

pub mod group_gauges;
mod health_gauges;
pub(crate) mod load;
pub(crate) mod overview;
mod own_state;
pub mod page;
pub mod port;
pub(crate) mod processor;
mod readiness;

use dtkv_contract::v1;
use dtkv_node_raft::store::Store;

/// Every group of this node, including those that cannot be opened.
pub(crate) fn statuses(store: &Store) -> Vec<v1::GroupStatus> {
    let node_id = store.identity().node_id;
    let failed = store.failed_groups().into_iter().map(|(id, failure)| v1::GroupStatus {
        group_id: id.0,
        node_id,
        role: v1::Role::Shutdown.into(),
        failure,
        ..store.stored_status(id)
    });
    let mut all: Vec<_> = store.groups().iter().map(|group| group.status_now()).chain(failed).collect();
    all.sort_by_key(|status| status.group_id);
    all
}
