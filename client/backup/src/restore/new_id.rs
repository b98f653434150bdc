//! Prevents a restored cluster from reusing the id of another cluster. Two clusters with one id would share a backup
//! folder, prune each other's backups, and accept each other's nodes and clients. This can happen with TLS, where empty
//! nodes take the cluster id from their certificates.

use super::Options;
use super::record::cluster_chain;
use crate::manifest::Manifest;
use crate::{Backup, Error, Result};
use dtkv_client::admin::{Admin, GroupInfo, backup_history};
use dtkv_client::v1::IdentityResponse;
use std::collections::BTreeSet;

pub(super) async fn check(
    admin: &Admin,
    backup: &Backup,
    options: &Options,
    nodes: &[IdentityResponse],
    existing: &[GroupInfo],
) -> Result<()> {
    let joined = nodes.iter().map(|node| &node.cluster_id).find(|id| !id.is_empty());
    let certified = nodes.iter().filter_map(|node| node.tls.as_ref()).map(|tls| &tls.cluster);
    let Some(id) = joined.or(certified.into_iter().find(|id| !id.is_empty())) else { return Ok(()) };
    let is_former = cluster_chain(&backup.manifest).contains(id);
    let is_taken = if nodes.iter().any(|node| node.cluster_id.is_empty()) {
        is_former || joined.is_none() && has_backups(backup, id).await
    } else {
        // The original would remember that a whole backup was taken, even if all its groups are destroyed.
        let has_forgotten = backup.manifest.whole && backup_history(nodes).newest_at_ms == 0;
        let is_suspect = is_former && existing.is_empty() && (options.is_copy || has_forgotten);
        is_suspect && !are_survivors(&backup.manifest, options, nodes, &removed(admin, options).await?)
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

/// The lost nodes that have a tombstone already.
async fn removed(admin: &Admin, options: &Options) -> Result<BTreeSet<u64>> {
    if options.lost.is_empty() {
        return Ok(BTreeSet::new());
    }
    let removed = admin.nodes().await?.into_iter().filter(|node| node.tombstone);
    Ok(removed.map(|node| node.address.node_id).filter(|id| options.lost.contains(id)).collect())
}

/// Whether these nodes are survivors of the original cluster, although none of them remembers the backup. They are if
/// the lost nodes were already removed, and a remaining node was silent during the backup or still has the same disk.
/// Records of groups prove nothing, because a new cluster has them too once its first groups are destroyed.
fn are_survivors(
    manifest: &Manifest,
    options: &Options,
    nodes: &[IdentityResponse],
    removed: &BTreeSet<u64>,
) -> bool {
    let was_there = |node: &IdentityResponse| {
        let has_same_disk = manifest.nodes.get(&node.node_id) == Some(&node.incarnation);
        node.cluster_id == manifest.cluster_id
            && (has_same_disk || manifest.silent_nodes.contains(&node.node_id))
    };
    !options.is_copy && !removed.is_empty() && *removed == options.lost && nodes.iter().any(was_there)
}

/// Whether a cluster with this id already has backups under the same root. A failed listing counts as no, because the
/// caller may lack the right to list.
async fn has_backups(backup: &Backup, cluster_id: &str) -> bool {
    let folder = backup.location.parent().parent().join(cluster_id);
    folder.folders().await.is_ok_and(|backups| !backups.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_missed_the_backup_is_the_original_once_the_lost_nodes_are_removed() {
        let away = Manifest { cluster_id: "c".into(), silent_nodes: vec![3], ..Manifest::default() };
        let with_disk = |disk: &str| Manifest {
            nodes: [(3, disk.to_owned())].into(),
            silent_nodes: vec![],
            ..away.clone()
        };
        let nodes = [IdentityResponse {
            node_id: 3,
            cluster_id: "c".into(),
            incarnation: "own".into(),
            ..IdentityResponse::default()
        }];
        let options = Options { lost: [1, 2].into(), ..Options::default() };
        let removed = &options.lost;
        assert!(are_survivors(&away, &options, &nodes, removed));
        assert!(are_survivors(&with_disk("own"), &options, &nodes, removed));
        assert!(!are_survivors(&with_disk("other"), &options, &nodes, removed));
        assert!(!are_survivors(&away, &options, &nodes, &[1].into()));
        assert!(!are_survivors(&away, &Options::default(), &nodes, &BTreeSet::new()));
        assert!(!are_survivors(&away, &Options { is_copy: true, ..options.clone() }, &nodes, removed));
    }
}
