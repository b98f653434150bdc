//! Backups, their schedules, and restores. Pods that run `dtkv backup` do the work, so neither the operator nor a node
//! ever has the credentials of a bucket.

pub mod controllers;
pub mod restore;

mod access;
mod cron;
mod outcome;
mod pod;
mod restore_test;
mod run;
mod schedule;

use crate::api::Namespaced;
use crate::failure::Failure;
use dtkv_crds::DtKvBackup;
use jiff::Timestamp;
use kube::core::DeserializeGuard;
use kube::{Resource, ResourceExt};

/// The first version of the nodes with backups.
pub const SINCE: (u64, u64) = (0, 20);

/// In the message of a completed backup, which its schedule then shows too.
const NOT_PRUNED: &str = "older backups could not be removed";

/// The backups of a cluster, the oldest first.
async fn of_cluster(api: &Namespaced, cluster: &str) -> Result<Vec<DtKvBackup>, Failure> {
    let all =
        api.list::<DeserializeGuard<DtKvBackup>>("").await?.into_iter().filter_map(|guard| guard.0.ok());
    let mut ours: Vec<DtKvBackup> = all.filter(|backup| backup.spec.cluster_ref.name == cluster).collect();
    ours.sort_by_key(|backup| (created(backup), backup.name_any()));
    Ok(ours)
}

fn created(object: &impl Resource) -> Timestamp {
    object.meta().creation_timestamp.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0)
}

fn owns(owner: &impl Resource, object: &impl Resource) -> bool {
    crate::cluster::apply::controller(object).is_some_and(|uid| owner.meta().uid.as_deref() == Some(uid))
}

/// In whole seconds, as the API server stores times.
fn now() -> Timestamp {
    Timestamp::from_second(Timestamp::now().as_second()).unwrap_or_default()
}
