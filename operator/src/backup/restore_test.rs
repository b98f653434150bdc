//! Restore tests: restores the newest backup of a schedule into a temporary `DtKvCluster`, as a user would.

mod plan;

use super::owns;
use crate::api::Namespaced;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_client::admin::NodeAdmin;
use dtkv_crds::{
    DtKvBackup, DtKvBackupSchedule, DtKvBackupScheduleStatus, DtKvCluster, RestoreTestResult, names,
    shortened,
};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource, ResourceExt};
use serde_json::json;

/// Advances the schedule's restore test by one step. The temporary cluster is deleted only in a later reconcile, once
/// the result is stored.
pub async fn advance(
    api: &Namespaced,
    context: &Context,
    schedule: &DtKvBackupSchedule,
    status: &mut DtKvBackupScheduleStatus,
    backups: &[DtKvBackup],
    now: Timestamp,
) -> Result<(), Failure> {
    let name = names::restore_test(&schedule.name_any());
    let test = api.get::<DtKvCluster>(&name).await?.filter(|test| owns(schedule, test));
    let original = api.get::<DtKvCluster>(&schedule.spec.cluster_ref.name).await?;
    if status.testing.is_some() {
        let Some(verdict) = plan::verdict(test.as_ref(), now) else { return Ok(()) };
        let tested = backups.iter().find(|backup| backup.metadata.name == status.testing);
        if verdict.is_ok()
            && let Some(backup) = tested
        {
            let restored = json!({"restoredAt": Time(now)});
            api.apply_status::<DtKvBackup>(&backup.name_any(), names::MANAGER_IDENTITY, None, &restored)
                .await?;
        }
        conclude(context, schedule, status, verdict, now).await;
    } else if let Some(test) = test {
        api.delete::<DtKvCluster>(&name, test.uid().as_deref()).await?;
    } else if let Some((backup, original)) = plan::due(schedule, status, backups, now).zip(original.as_ref())
    {
        match begin(api, &plan::cluster(schedule, original, backup)).await {
            Ok(()) => status.testing = Some(backup.name_any()),
            Err(failure) if failure.is_denial() => {
                conclude(context, schedule, status, Err(failure.to_string()), now).await
            }
            Err(failure) => return Err(failure),
        }
    }
    if let Some(original) = &original {
        record(context, original, backups).await;
    }
    Ok(())
}

async fn begin(api: &Namespaced, test: &DtKvCluster) -> Result<(), Failure> {
    let name = test.name_any();
    // Long schedule names are truncated, so two schedules may have to share the name of the test cluster.
    if api.get::<DtKvCluster>(&name).await?.is_some_and(|other| other.is_restore_test()) {
        return Err(Failure::Waiting(format!("another schedule tests its backup in the cluster {name}")));
    }
    // Check for leftover volumes. The test would adopt the retained volumes of a user's cluster, pass with their data,
    // and then delete them.
    let volumes = api.list::<PersistentVolumeClaim>(&format!("{}={name}", names::LABEL_CLUSTER)).await?;
    if volumes.iter().any(|volume| volume.metadata.deletion_timestamp.is_some()) {
        return Err(Failure::Waiting("the volume of an earlier test is being deleted".to_owned()));
    }
    if volumes.is_empty() && api.create(test).await?.is_some() {
        return Ok(());
    }
    Err(Failure::Foreign(format!(
        "a cluster {name} or its volumes exist; delete them, or rename the schedule"
    )))
}

async fn conclude(
    context: &Context,
    schedule: &DtKvBackupSchedule,
    status: &mut DtKvBackupScheduleStatus,
    verdict: Result<(), String>,
    now: Timestamp,
) {
    let backup = status.testing.take().unwrap_or("the newest backup".to_owned());
    let (result, note) = match &verdict {
        Ok(()) => (RestoreTestResult::Passed, format!("{backup} was restored")),
        Err(why) => (RestoreTestResult::Failed, format!("{backup} was not restored: {why}")),
    };
    context
        .events
        .publish(&schedule.object_ref(&()), verdict.is_err(), &format!("RestoreTest{result:?}"), &note)
        .await;
    status.last_restore_test = Some(result);
    status.last_restore_test_at = Some(Time(now));
    status.last_restore_test_error = verdict.is_err().then(|| shortened(note));
    if verdict.is_ok() {
        status.restored_at = Some(Time(now));
    }
}

/// Records the latest passed test on the nodes that lack it, for `dtkv status` and the console.
async fn record(context: &Context, cluster: &DtKvCluster, backups: &[DtKvBackup]) {
    let Some(at_ms) = plan::restored_at_ms(cluster, backups) else { return };
    let on = |node: NodeAdmin| async move {
        let known = node.identity().await.ok().and_then(|identity| identity.backups);
        if known.is_some_and(|known| known.restored_at_ms < at_ms) {
            // The next reconcile tries again.
            let _ = context.stores.count("RecordRestore", node.record_restore(at_ms, None)).await;
        }
    };
    let nodes = context.stores.connected(&cluster.uid().unwrap_or_default());
    futures::future::join_all(nodes.into_iter().map(on)).await;
}
