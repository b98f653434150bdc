//! Reconciles a `DtKvBackup`. The pod is created before the status records it, under a name derived from the status. So
//! if the operator crashes between the two, the next one finds that pod and creates no second one.

pub mod copies;
mod progress;

use super::access::{self, Purpose};
use super::controllers::BUSY_INTERVAL;
use super::outcome::Outcome;
use super::pod::{self, Pods};
use crate::api::Namespaced;
use crate::cluster::status::write_declared;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{BackupPhase, DtKvBackup, DtKvCluster};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::Resource;
use kube::runtime::controller::Action;
use std::sync::Arc;
use std::time::Duration;

pub async fn reconcile(
    api: Namespaced,
    context: Arc<Context>,
    backup: DtKvBackup,
) -> Result<Action, Failure> {
    if copies::mark(&api, &backup).await? {
        return Ok(Action::requeue(Duration::ZERO));
    }
    if backup.has_ended() {
        return Ok(Action::await_change());
    }
    let now = super::now();
    let mut status = backup.status.clone().unwrap_or_default();
    let mut pod_to_delete = None;
    if status.phase.is_none() && copies::is_copy(&backup) {
        progress::end(&mut status, BackupPhase::Failed, copies::NOT_RUN, now);
    } else if backup.phase() == BackupPhase::Running
        && let Some(name) = status.pod.clone()
    {
        let outcome = Outcome::of(api.get::<Pod>(&name).await?.as_ref(), now);
        // Keep a failed pod for its log.
        if !matches!(outcome, Outcome::Failed { .. }) {
            pod_to_delete = Some(name);
        }
        progress::follow(&mut status, outcome, now);
    } else if progress::is_retry_due(&status, context.grace_limit, now) {
        let name = pod::name(&backup, &format!("try{}", status.attempts.unwrap_or_default() + 1));
        match begin(&api, &context, &backup, &name, now).await {
            Ok(created) => progress::record_started(&mut status, name, created),
            Err(failure) => {
                progress::record_blocked(&mut status, super::created(&backup), &failure.to_string(), now)
            }
        }
    }
    progress::set_conditions(&mut status, backup.metadata.generation, now);
    if backup.status.as_ref() == Some(&status) {
        return Ok(Action::requeue(BUSY_INTERVAL));
    }
    let written = write_declared(&api, &backup, &status).await?;
    if written.has_ended() {
        let reason = format!("Backup{:?}", written.phase());
        let note = status.message.unwrap_or_default();
        let is_warning = written.phase() == BackupPhase::Failed || super::has_warning(&written);
        context.events.publish(&backup.object_ref(&()), is_warning, &reason, &note).await;
    }
    if written.phase() != BackupPhase::Running
        && let Some(name) = pod_to_delete
    {
        api.delete::<Pod>(&name, None).await?;
    }
    Ok(Action::requeue(BUSY_INTERVAL))
}

/// Creates the pod unless it exists, and returns when it was created.
async fn begin(
    api: &Namespaced,
    context: &Context,
    backup: &DtKvBackup,
    name: &str,
    now: Timestamp,
) -> Result<Timestamp, Failure> {
    if let Some(pod) = api.get::<Pod>(name).await? {
        return Ok(super::created(&pod));
    }
    let of = &backup.spec.cluster_ref.name;
    let missing = || Failure::Waiting(format!("there is no DtKvCluster {of}"));
    let cluster = &api.get::<DtKvCluster>(of).await?.ok_or_else(missing)?;
    if let Some(why) = progress::blocking_reason(backup, cluster, &super::of_cluster(api, of).await?, now) {
        return Err(Failure::Waiting(why));
    }
    access::grant(api, cluster, Purpose::Backup).await?;
    let are_users_assigned = context.pod_users.lock().are_assigned(false);
    let pods = Pods { cluster, node_image: &context.node_image, are_users_assigned };
    api.create_from::<Pod>(&pods.backup(name, backup)).await?;
    context.failpoints.reach("after", "StartBackup");
    Ok(now)
}
