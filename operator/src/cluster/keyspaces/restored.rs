//! Finds the keyspaces that the restore of a cluster did not bring back. Pure.
//!
//! GitOps tools and Velero restore an object without its status, so it looks like that of a new keyspace. Refusing it
//! would block every first deployment. So the keyspace is created empty, with a warning that stays in its status.

use dtkv_client::v1::keyspace::State;
use dtkv_crds::condition::{self, RESTORED, Status};
use dtkv_crds::{DtKvCluster, DtKvKeyspace, DtKvKeyspaceStatus};
use dtkv_operator_decide::observed::{Cluster, Group, Origin};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

/// The reason of the condition and of the event.
pub const NOT_RESTORED: &str = "KeyspaceNotRestored";
/// An object that is created more than this long after the restore counts as new.
const RECOVERY_PERIOD: SignedDuration = SignedDuration::from_hours(24);

/// The warning for an object whose keyspace is about to begin empty in a restored cluster.
pub fn warning(object: &DtKvKeyspace, cluster: &DtKvCluster, observed: &Cluster) -> Option<String> {
    let keyspace = object.keyspace();
    let is_wanted = observed.keyspaces.get(&keyspace).is_some_and(|wanted| !wanted.destroy);
    let entry = observed.catalog.entry(&keyspace);
    let begins_empty = entry.is_none_or(|entry| entry.state() == State::Creating && entry.backup.is_empty());
    let restored_at = cluster.status.as_ref()?.bootstrapped_at.as_ref()?.0;
    let is_new = object.creation_timestamp()?.0.duration_since(restored_at) > RECOVERY_PERIOD;
    if !is_wanted || !begins_empty || is_new {
        return None;
    }
    // Without spec.bootstrap, a restored shard may come from the restore of a single keyspace.
    let groups = observed
        .groups
        .iter()
        .filter(|(id, _)| cluster.spec.bootstrap.is_some() || observed.is_numbered(**id));
    let backup = groups.filter_map(|(_, group)| backup_of(group)).min()?;
    Some(format!(
        "the cluster was restored from the backup {backup} and lacked the keyspace {keyspace}, which therefore begins \
         empty; if it had keys, write them again, or ask the cluster's owner to restore it from another backup"
    ))
}

/// Sets the condition `Restored` to the warning. It stays until the keyspace is destroyed, or comes from a backup.
pub fn set(
    status: &mut DtKvKeyspaceStatus,
    object: &DtKvKeyspace,
    observed: &Cluster,
    warning: Option<&str>,
) {
    if let Some(warning) = warning {
        let generation = status.observed_generation;
        let now = Timestamp::now();
        condition::set(
            &mut status.conditions,
            RESTORED,
            Status::False,
            NOT_RESTORED,
            warning,
            generation,
            now,
        );
        return;
    }
    let entry = observed.catalog.entry(&object.keyspace());
    let mut shards = entry.into_iter().flat_map(|entry| observed.groups.range(entry.group_ids()));
    if object.asks_to_destroy() || shards.any(|(_, shard)| backup_of(shard).is_some()) {
        status.conditions.retain(|it| it.type_ != RESTORED);
    }
}

fn backup_of(group: &Group) -> Option<&str> {
    group.replicas.values().find_map(|replica| match &replica.origin {
        Origin::Backup(backup) => Some(backup.as_str()),
        Origin::Empty | Origin::Revival(_) => None,
    })
}
