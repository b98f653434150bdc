//! Keeps a restored cluster from getting the id of another one. With TLS, empty nodes take their id from their certificates.
//! Two clusters with one id would share a folder, prune each other's backups, and accept each other's nodes and clients.

use super::Options;
use super::record::line_of;
use crate::{Backup, Error, Result};
use dtkv_client::admin::{GroupInfo, backup_history};
use dtkv_client::v1::IdentityResponse;

pub(super) async fn check(
    backup: &Backup,
    options: &Options,
    nodes: &[IdentityResponse],
    existing: &[GroupInfo],
) -> Result<()> {
    let joined = nodes.iter().map(|node| &node.cluster_id).find(|id| !id.is_empty());
    let certified = nodes.iter().filter_map(|node| node.tls.as_ref()).map(|tls| &tls.cluster);
    let Some(id) = joined.or(certified.into_iter().find(|id| !id.is_empty())) else { return Ok(()) };
    let is_former = line_of(&backup.manifest).contains(id);
    let is_taken = if nodes.iter().any(|node| node.cluster_id.is_empty()) {
        is_former || joined.is_none() && has_backups(backup, id).await
    } else {
        // The original would remember that a whole backup was taken, even if all its groups are destroyed.
        let has_forgotten = backup.manifest.whole && backup_history(nodes).newest_at_ms == 0;
        is_former && existing.is_empty() && (options.is_copy || has_forgotten)
    };
    if !is_taken {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "these nodes would form a second cluster with the id {id}, and prune the backups of the first. Start them with \
         empty directories, and do not run dtkv cluster init. With TLS, first make their certificates and the \
         administrator's in new directories, by dtkv cert node and dtkv cert operator with --cluster-id {:032x} or \
         another new id",
        rand::random::<u128>()
    )))
}

/// Whether a cluster keeps its backups beside those of the one that is restored. The caller may lack the right to list them.
async fn has_backups(backup: &Backup, cluster_id: &str) -> bool {
    let folder = backup.location.parent().parent().join(cluster_id);
    folder.folders().await.is_ok_and(|backups| !backups.is_empty())
}
