//! Refuses clients of other clusters. A node may have taken over an address that such clients still use.
//! Clients name their cluster, so the node refuses them before anything happens.

use crate::caller::Caller;
use crate::errors;
use crate::service::Service;
use axum::http::{HeaderMap, Response};
use dtkv_contract::cluster_id::{METADATA, RESTORED_FROM, mismatch, to_metadata};
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use tonic::Status;
use tonic::body::Body;

/// When a client should ask again whether the cluster has been restored.
const RESTORE_RETRY_AFTER_MS: u32 = 1_000;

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
        let backups = self.0.store.backups();
        if self.0.options.awaits_restore && backups.restored_from.is_empty() && backups.restored_at_ms == 0 {
            // For most other reasons, clients would conclude that their groups do not exist.
            let waiting =
                Failure::overloaded("this cluster is being restored from a backup", RESTORE_RETRY_AFTER_MS);
            return Some(self.failure(waiting));
        }
        (backups.restored_from != wanted).then(|| mismatch(&own, wanted))
    }

    /// Adds this node's cluster to a response, so that clients stay with it.
    pub(crate) fn name_cluster(&self, mut response: Response<Body>) -> Response<Body> {
        if let Some(id) = to_metadata(&self.0.store.cluster_id()) {
            response.headers_mut().insert(METADATA, id);
        }
        if let Some(id) = to_metadata(&self.0.store.restored_from()) {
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
