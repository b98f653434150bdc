//! Refuses clients of other clusters. A node may have taken over an address that such clients still use.
//! Clients name their cluster, so the node refuses them before anything happens.

use crate::caller::Caller;
use crate::errors;
use crate::service::Service;
use axum::http::{HeaderMap, HeaderValue, Response};
use dtkv_contract::cluster_id::{METADATA, RESTORED_FROM, mismatch, to_metadata};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_raft::group::Group;
use tonic::Status;
use tonic::body::Body;

/// When a client should ask again whether the cluster has been restored.
const RESTORE_RETRY_AFTER_MS: u32 = 1_000;
const BEING_RESTORED: &str = "this cluster is being restored from a backup";

/// Whether a node of cluster `own` serves a client of cluster `wanted`.
fn is_accepted(own: &str, wanted: &str, is_admin: bool) -> bool {
    // Clients of earlier releases name no cluster.
    let is_unchecked = wanted.is_empty();
    // A node without a cluster has no keys yet, and waits for an administrator to add it to one.
    let is_free = own.is_empty() && is_admin;
    is_unchecked || is_free || own == wanted
}

impl Service {
    /// Refuses the calls of clients that use another cluster.
    pub(crate) fn check_cluster(
        &self,
        headers: &HeaderMap,
        caller: Caller,
        is_admin: bool,
    ) -> Result<(), Status> {
        let Some(wanted) = headers.get(METADATA).and_then(|id| id.to_str().ok()) else { return Ok(()) };
        self.cluster_refusal(wanted, is_admin)
            .map_or(Ok(()), |failure| Err(errors::to_status(failure, caller.details)))
    }

    /// Why a client of the cluster `wanted` is not served. Only this function decides it, and an accepted client does not
    /// compare the ids itself. So a restored cluster can serve the clients of the original one.
    pub(crate) fn cluster_refusal(&self, wanted: &str, is_admin: bool) -> Option<v1::Failure> {
        let own = self.0.store.cluster_id();
        if is_accepted(&own, wanted, is_admin) {
            return None;
        }
        if self.0.store.has_replaced(wanted) {
            return None;
        }
        if self.awaits_restore() || self.0.store.clusters_to_replace().iter().any(|id| id == wanted) {
            // For most other reasons, clients would conclude that their groups do not exist.
            return Some(self.failure(Failure::overloaded(
                Limit::Restore,
                BEING_RESTORED,
                RESTORE_RETRY_AFTER_MS,
            )));
        }
        Some(mismatch(&own, wanted))
    }

    fn awaits_restore(&self) -> bool {
        let store = &self.0.store;
        // The setting stays on a cluster that has found no backup. A restore gives every numbered group an origin.
        let began_empty = |group: &Group| group.id().0 < CATALOG_GROUP && group.status_now().origin.is_none();
        self.0.options.awaits_restore
            && store.backups().restored_at_ms == 0
            && !store.groups().iter().any(began_empty)
    }

    /// The failure that replaces "there is no such group or keyspace" while a restore may still create it.
    pub(crate) fn not_restored_yet(&self) -> Option<Failure> {
        let store = &self.0.store;
        // The setting may stay on a cluster that has begun empty after all.
        let is_due = self.awaits_restore() && store.groups().is_empty() && !store.knows_catalog();
        (is_due || store.restore_state().unfinished.is_some()).then(|| Failure {
            retry_after_ms: Some(RESTORE_RETRY_AFTER_MS),
            ..Failure::new(Reason::GroupNotReady, BEING_RESTORED)
        })
    }

    /// Adds this node's cluster to a response, so that clients stay with it. `wanted` is the one that the request has named.
    pub(crate) fn name_cluster(
        &self,
        mut response: Response<Body>,
        wanted: Option<HeaderValue>,
    ) -> Response<Body> {
        if let Some(id) = to_metadata(&self.0.store.cluster_id()) {
            response.headers_mut().insert(METADATA, id);
        }
        // A client follows a restore only if it finds its own cluster id here, and it may have missed several restores.
        let former = wanted.filter(|id| id.to_str().is_ok_and(|id| self.0.store.has_replaced(id)));
        if let Some(id) = former.or_else(|| to_metadata(&self.0.store.restored_from())) {
            response.headers_mut().insert(RESTORED_FROM, id);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_administrators_of_another_cluster_reach_a_node_and_only_one_without_a_cluster() {
        for (own, wanted, for_keys, for_admin) in [
            ("a", "a", true, true),
            ("a", "b", false, false),
            ("a", "", true, true),
            ("", "b", false, true),
            ("", "", true, true),
        ] {
            assert_eq!(is_accepted(own, wanted, false), for_keys, "{own:?} for {wanted:?}");
            assert_eq!(is_accepted(own, wanted, true), for_admin, "{own:?} for {wanted:?}");
        }
    }
}
