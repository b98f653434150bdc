//! Backups, their schedules, and restores. Pods that run `dtkv backup` do the work, so neither the operator nor a node
//! ever has the credentials of a bucket.

pub mod controllers;
pub mod restore;
pub(crate) mod run;
pub(crate) mod schedule;
pub(crate) mod unscheduled;

mod access;
mod cron;
mod outcome;
mod pod;
mod restore_test;

use crate::api::Namespaced;
use crate::failure::Failure;
use dtkv_crds::DtKvBackup;
use jiff::Timestamp;
use kube::{Resource, ResourceExt};

/// The first node version that supports backups.
pub const SINCE: (u64, u64) = (0, 20);

/// Warnings in the message of a completed backup, which its schedule then shows too.
const NOT_PRUNED: &str = "older backups could not be removed";
const NOT_WHOLE: &str = "the backup is not whole";

/// Whether a backup has completed with this warning.
fn warns(backup: &DtKvBackup, warning: &str) -> bool {
    backup.status.as_ref().and_then(|status| status.message.as_ref()).is_some_and(|it| it.contains(warning))
}

fn has_warning(backup: &DtKvBackup) -> bool {
    warns(backup, NOT_PRUNED) || warns(backup, NOT_WHOLE)
}

/// The backups of a cluster, the oldest first.
async fn of_cluster(api: &Namespaced, cluster: &str) -> Result<Vec<DtKvBackup>, Failure> {
    let mut ours = api.list_lean(|backup: &DtKvBackup| backup.spec.cluster_ref.name == cluster).await?;
    ours.sort_by_key(|backup| (created(backup), backup.name_any()));
    Ok(ours)
}

fn created(object: &impl Resource) -> Timestamp {
    object.meta().creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0)
}

fn owns(owner: &impl Resource, object: &impl Resource) -> bool {
    crate::cluster::apply::controller(object).is_some_and(|uid| owner.meta().uid.as_deref() == Some(uid))
}

/// The current time in whole seconds, as the API server stores times.
fn now() -> Timestamp {
    Timestamp::from_second(Timestamp::now().as_second()).unwrap_or_default()
}
