//! Reconciles a `DtKvBackupSchedule`: creates due backups, advances the restore test, and deletes old backup objects.

mod plan;

use super::controllers::BUSY_INTERVAL;
use super::cron::Cron;
use super::{created, owns, restore_test};
use crate::api::Namespaced;
use crate::cluster::status::write_declared;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{DtKvBackup, DtKvBackupSchedule, DtKvBackupScheduleStatus, RestoreTestResult, shortened};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kube::runtime::controller::Action;
use std::sync::Arc;
use std::time::Duration;

/// The longest time between two reconciles.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

pub async fn reconcile(
    api: Namespaced,
    context: Arc<Context>,
    schedule: DtKvBackupSchedule,
) -> Result<Action, Failure> {
    let spec = &schedule.spec;
    let now = super::now();
    let cron = Cron::parse(&spec.schedule, spec.time_zone.as_deref());
    let mut status = schedule.status.clone().unwrap_or_default();
    // Update the metrics first, so that alerts fire even if every reconcile fails.
    update_metrics(&context, &schedule, &status, cron.as_ref().ok());
    let mut backups = super::of_cluster(&api, &spec.cluster_ref.name).await?;
    backups.retain(|backup| owns(&schedule, backup));
    plan::count(&mut status, &backups);
    // A test that cannot run must not stop the backups.
    let tested = restore_test::advance(&api, &context, &schedule, &mut status, &backups, now).await;
    let next = |status: &_| plan::next(&schedule, status, cron.as_ref().ok()?);
    if let Some(planned) = next(&status).filter(|planned| *planned <= now && status.active.is_none()) {
        let backup = plan::backup(&schedule, &status, planned);
        // If the backup already exists, an earlier operator created it for this very run and then crashed.
        api.create(&backup).await?;
        context.failpoints.reach("after", "ScheduleBackup");
        status.active = backup.metadata.name;
        status.last_scheduled_at = Some(Time(now));
    }
    status.observed_generation = schedule.metadata.generation;
    status.next_at = next(&status).map(Time);
    let untested = tested.err().map(|failure| format!("restore test: {failure}"));
    let is_valid = cron.is_ok();
    status.message = cron.err().or(plan::latest_problem(&backups)).or(untested).map(shortened);
    plan::set_conditions(&schedule, &mut status, is_valid, now);
    if schedule.status.as_ref() != Some(&status) {
        write_declared(&api, &schedule, &status).await?;
    }
    let expired = plan::expired(spec.keep, &backups, now);
    if status.testing.is_none() {
        for old in expired {
            api.delete::<DtKvBackup>(&old.name_any(), old.uid().as_deref()).await?;
        }
    }
    let rest = status
        .next_at
        .map_or(IDLE_INTERVAL, |next| next.0.duration_since(now).unsigned_abs().min(IDLE_INTERVAL));
    Ok(Action::requeue(if status.active.is_some() || status.testing.is_some() {
        BUSY_INTERVAL
    } else {
        rest
    }))
}

fn update_metrics(
    context: &Context,
    schedule: &DtKvBackupSchedule,
    status: &DtKvBackupScheduleStatus,
    cron: Option<&Cron>,
) {
    let seconds = |time: &Option<Time>| time.as_ref().map_or(0, |time| time.0.as_second());
    let values = crate::metrics::schedules::Values {
        created: created(schedule).as_second(),
        last_success: seconds(&status.last_success_at),
        overdue: plan::overdue(schedule, status, cron).map_or(0, Timestamp::as_second),
        restored: seconds(&status.restored_at),
        has_failed_test: schedule.spec.restore_test.is_some()
            && status.last_restore_test == Some(RestoreTestResult::Failed),
    };
    let namespace = schedule.namespace().unwrap_or_default();
    let name = schedule.name_any();
    context.metrics.schedules.set(&namespace, &name, &values);
}
