//! Decides which backup objects a schedule creates and deletes. Pure. Every list of backups holds the schedule's own,
//! the oldest first.

use crate::backup::cron::Cron;
use crate::backup::run::copies::PLANNED;
use crate::backup::{NOT_WHOLE, created, has_warning, warns};
use dtkv_crds::condition::{self, DEGRADED, Outlook};
use dtkv_crds::{
    BackupPhase, DtKvBackup, DtKvBackupSchedule, DtKvBackupScheduleStatus as Status, Keep, names,
};
use jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt};

/// How many objects of completed backups are kept. The bucket may hold more backups.
const COMPLETED_MAX: usize = 50;
/// How many objects of failed backups are kept.
const FAILED_MAX: usize = 3;

/// Records the result of the active backup once it has ended. An incomplete backup counts as a failure, so that the
/// alert fires if that persists.
pub fn count(status: &mut Status, backups: &[DtKvBackup]) {
    match backups.iter().find(|backup| backup.metadata.name == status.active) {
        Some(active) if !active.has_ended() => return,
        Some(active) if active.phase() == BackupPhase::Completed && !warns(active, NOT_WHOLE) => {
            status.last_success_at = active.status.as_ref().and_then(|it| it.ended_at.clone());
            status.failures_in_row = Some(0);
        }
        Some(_) => *status.failures_in_row.get_or_insert(0) += 1,
        None => {}
    }
    status.active = None;
}

/// The first scheduled time that has no backup yet; `None` while suspended. The very first backup is due at once, so
/// that wrong credentials show while the user is still watching. After a failure, a change of the spec also makes a
/// backup due at once, because it may have fixed the cause.
pub fn next(schedule: &DtKvBackupSchedule, status: &Status, cron: &Cron) -> Option<Timestamp> {
    let has_failed = status.failures_in_row.is_some_and(|failures| failures > 0);
    let has_changed = status.observed_generation != schedule.metadata.generation;
    let next = match &status.last_scheduled_at {
        None => Some(created(schedule)),
        Some(last) if has_failed && has_changed => Some(last.0 + SignedDuration::from_secs(1)),
        Some(last) => cron.after(last.0),
    };
    if schedule.spec.suspended { None } else { next }
}

/// When the schedule becomes overdue: at the second scheduled time after the last success, or at once if it is invalid.
pub fn overdue(schedule: &DtKvBackupSchedule, status: &Status, cron: Option<&Cron>) -> Option<Timestamp> {
    let last = status.last_success_at.as_ref().map_or(created(schedule), |last| last.0);
    if schedule.spec.suspended {
        return None;
    }
    let second_time = cron.and_then(|cron| cron.after(cron.after(last)?));
    Some(second_time.unwrap_or(last))
}

/// The backup for a planned time.
pub fn backup(schedule: &DtKvBackupSchedule, status: &Status, planned: Timestamp) -> DtKvBackup {
    let name = format!("{}-{}", schedule.name_any(), planned.strftime(PLANNED));
    let mut backup = DtKvBackup::new(&name, Default::default());
    let from = schedule.spec.clone();
    backup.metadata.labels = Some(names::cluster_labels(&from.cluster_ref.name));
    backup.owner_references_mut().extend(schedule.controller_owner_ref(&()));
    backup.spec.cluster_ref = from.cluster_ref;
    backup.spec.to = from.to;
    backup.spec.rate = from.rate;
    // Do not prune during a restore test: that could remove the backup under test.
    backup.spec.keep = if status.testing.is_none() { from.keep } else { None };
    backup
}

/// Sets the conditions. Helm and Flux wait for `Ready`, so it stays true after the first backup.
pub fn set_conditions(schedule: &DtKvBackupSchedule, status: &mut Status, is_valid: bool, now: Timestamp) {
    let has_failed = status.failures_in_row.is_some_and(|failures| failures > 0);
    let (outlook, reason) = if !is_valid {
        (Outlook::Stalled, "InvalidSchedule")
    } else if schedule.spec.suspended {
        (Outlook::Ready, "Suspended")
    } else if status.last_success_at.is_some() {
        (Outlook::Ready, "BackedUp")
    } else if has_failed && status.active.is_none() {
        (Outlook::Stalled, "BackupFailed")
    } else {
        (Outlook::Waiting, "NoBackupYet")
    };
    let generation = schedule.metadata.generation;
    let message = status.message.as_deref().unwrap_or_default();
    condition::set_outlook(&mut status.conditions, outlook, reason, message, generation, now);
    let has_tests = schedule.spec.restore_test.is_some();
    let failed_test = if has_tests { status.last_restore_test_error.as_deref() } else { None };
    let (is_degraded, reason, message) = match failed_test {
        _ if has_failed => (true, "BackupFailed", message),
        Some(why) => (true, "RestoreTestFailed", why),
        None => (false, "AsExpected", ""),
    };
    condition::set(&mut status.conditions, DEGRADED, is_degraded.into(), reason, message, generation, now);
}

/// The message of the latest backup, if that backup failed, is pending, or completed with a warning.
pub fn latest_problem(backups: &[DtKvBackup]) -> Option<String> {
    let latest = backups.last()?;
    let message = latest.status.as_ref()?.message.as_ref()?;
    let is_trouble =
        matches!(latest.phase(), BackupPhase::Failed | BackupPhase::Pending) || has_warning(latest);
    is_trouble.then(|| format!("{}: {message}", latest.name_any()))
}

/// The backup objects to delete: those whose data the retention rules no longer keep, and those beyond the limits.
pub fn expired(keep: Option<Keep>, backups: &[DtKvBackup], now: Timestamp) -> Vec<&DtKvBackup> {
    let newest_first = |phase| backups.iter().rev().filter(move |backup| backup.phase() == phase);
    let is_kept = |rank: usize, backup: &DtKvBackup| {
        let is_young = |days: u32| now.duration_since(created(backup)).as_hours() < 24 * i64::from(days);
        rank < COMPLETED_MAX
            && keep.is_none_or(|it| rank < it.last.unwrap_or(1) as usize || it.days.is_some_and(is_young))
    };
    let completed = newest_first(BackupPhase::Completed).enumerate().filter(|(rank, it)| !is_kept(*rank, it));
    completed.map(|(_, backup)| backup).chain(newest_first(BackupPhase::Failed).skip(FAILED_MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::at;
    use BackupPhase::{Completed, Failed, Running};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::json;

    const DAY: i64 = 86_400;

    /// One backup a day, named by that day.
    fn daily(phases: &[BackupPhase]) -> Vec<DtKvBackup> {
        let one = |(day, phase): (i64, &BackupPhase)| {
            let mut backup = DtKvBackup::new(&day.to_string(), Default::default());
            backup.metadata.creation_timestamp = Some(Time(at(day * DAY)));
            let status = backup.status.get_or_insert_default();
            status.phase = Some(*phase);
            status.ended_at = Some(Time(at(day * DAY + 9)));
            backup
        };
        (0..).zip(phases).map(one).collect()
    }

    #[test]
    fn one_backup_makes_up_for_all_missed_times() {
        let cron = Cron::parse("@daily", None).expect("valid");
        let mut schedule = DtKvBackupSchedule::new("nightly", Default::default());
        let mut status = Status::default();
        for (planned, now) in [(0, 5), (DAY, 380 * DAY + 5), (381 * DAY, 381 * DAY), (382 * DAY, 0)] {
            assert_eq!(next(&schedule, &status, &cron), Some(at(planned)));
            status.last_scheduled_at = Some(Time(at(now)));
        }
        assert_eq!(backup(&schedule, &status, at(DAY)).name_any(), "nightly-19700102-000000");
        assert_eq!(
            [Some(&cron), None].map(|it| overdue(&schedule, &status, it)),
            [Some(at(2 * DAY)), Some(at(0))]
        );
        schedule.spec.suspended = true;
        assert_eq!((next(&schedule, &status, &cron), overdue(&schedule, &status, None)), (None, None));
    }

    #[test]
    fn each_backup_is_counted_once() {
        let backups = daily(&[Failed, Failed, Completed, Running]);
        let mut status = Status::default();
        for (name, failures) in [("0", 1), ("1", 2), ("deleted", 2), ("2", 0), ("3", 0)] {
            status.active = Some(name.to_owned());
            count(&mut status, &backups);
            count(&mut status, &backups);
            assert_eq!((status.failures_in_row, status.active.is_some()), (Some(failures), name == "3"));
        }
        assert_eq!(status.last_success_at, Some(Time(at(2 * DAY + 9))));
    }

    #[test]
    fn a_schedule_is_ready_from_its_first_backup_on() {
        let mut schedule = DtKvBackupSchedule::new("nightly", Default::default());
        schedule.spec.restore_test = Some(Default::default());
        let holding = |status: &mut Status| {
            set_conditions(&schedule, status, true, at(0));
            let all = status.conditions.iter().filter(|it| it.status == "True");
            all.map(|it| it.type_.clone()).collect::<Vec<_>>().join(" ")
        };
        let mut status = Status::default();
        assert_eq!(holding(&mut status), "");
        status.failures_in_row = Some(1);
        assert_eq!(holding(&mut status), "Degraded Stalled");
        status.last_success_at = Some(Time(at(1)));
        assert_eq!(holding(&mut status), "Degraded Ready");
        status.failures_in_row = Some(0);
        assert_eq!(holding(&mut status), "Ready");
        status.last_restore_test_error = Some("damaged".to_owned());
        assert_eq!(holding(&mut status), "Degraded Ready");
    }

    #[test]
    fn a_change_after_a_failure_is_tried_at_once() {
        let cron = Cron::parse("@daily", None).expect("valid");
        let mut schedule = DtKvBackupSchedule::new("nightly", Default::default());
        schedule.metadata.generation = Some(2);
        let mut status = Status::default();
        status.last_scheduled_at = Some(Time(at(5)));
        for (failures, seen, expected) in [(0, 1, DAY), (1, 2, DAY), (1, 1, 6)] {
            status.failures_in_row = Some(failures);
            status.observed_generation = Some(seen);
            assert_eq!(next(&schedule, &status, &cron), Some(at(expected)));
        }
    }

    #[test]
    fn failures_displace_no_completed_backup() {
        let backups = daily(&[Completed, Completed, Completed, Failed, Failed, Failed, Failed, Running]);
        let gone = |keep| {
            let keep = serde_json::from_value(keep).expect("rules");
            expired(keep, &backups, at(7 * DAY)).into_iter().map(ResourceExt::name_any).collect::<String>()
        };
        let rules = [json!(null), json!({"last": 2}), json!({"days": 1}), json!({"last": 1, "days": 7})];
        assert_eq!(rules.map(gone), ["3", "03", "103", "03"]);
    }

    #[test]
    fn nothing_is_pruned_during_a_restore_test() {
        let mut schedule = DtKvBackupSchedule::new("nightly", Default::default());
        let mut status = Status::default();
        schedule.spec.keep.get_or_insert_default().last = Some(1);
        assert_eq!(backup(&schedule, &status, at(0)).spec.keep, schedule.spec.keep);
        status.testing = Some("earlier".to_owned());
        assert_eq!(backup(&schedule, &status, at(0)).spec.keep, None);
    }
}
