//! Decides when a restore test is due, builds its cluster, and evaluates the result. Pure.

use crate::backup::created;
use dtkv_crds::{
    Access, AccessMode, BackupPhase, DtKvBackup, DtKvBackupSchedule, DtKvBackupScheduleStatus, DtKvCluster,
    DtKvClusterSpec, Groups, RestoreTestResult, Retention, Tls, TlsMode, TlsStage, condition, names,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Affinity;
use kube::{Resource, ResourceExt};

/// A test that takes longer has failed.
const DURATION_MAX: SignedDuration = SignedDuration::from_hours(6);

/// The backup to test now, if a test is due. After a failed test, the next backup is tested early, but at most one an
/// hour.
pub fn due<'a>(
    schedule: &DtKvBackupSchedule,
    status: &DtKvBackupScheduleStatus,
    backups: &'a [DtKvBackup],
    now: Timestamp,
) -> Option<&'a DtKvBackup> {
    let every = &schedule.spec.restore_test.as_ref()?.every;
    let hours =
        every.trim_end_matches(['d', 'h']).parse::<i64>().ok()? * if every.ends_with('d') { 24 } else { 1 };
    let is_retry = status.last_restore_test == Some(RestoreTestResult::Failed)
        && status.last_success_at > status.last_restore_test_at;
    let pause = SignedDuration::from_hours(if is_retry { 1 } else { hours });
    let is_time = status.last_restore_test_at.as_ref().is_none_or(|last| now >= last.0 + pause);
    // An active backup may prune the newest one.
    let is_free = status.active.is_none() && !schedule.spec.suspended;
    if !is_time || !is_free {
        return None;
    }
    backups.iter().rfind(|backup| backup.phase() == BackupPhase::Completed)
}

/// Builds the test cluster: one node, with the original's placement. If the original has TLS, the copy refuses all
/// clients.
pub fn cluster(schedule: &DtKvBackupSchedule, original: &DtKvCluster, backup: &DtKvBackup) -> DtKvCluster {
    let from = original.spec.clone();
    let test = schedule.spec.restore_test.clone().unwrap_or_default();
    let made = backup.status.clone().unwrap_or_default();
    let has_tls = original.tls_stage() != TlsStage::Plaintext;
    let mut spec = DtKvClusterSpec {
        image: from.image,
        image_pull_policy: from.image_pull_policy,
        image_pull_secrets: from.image_pull_secrets,
        nodes: 1,
        groups: Groups { count: made.groups.unwrap_or(from.groups.count).max(1), replicas: 1 },
        resources: test.resources.unwrap_or(from.resources),
        settings: from.settings,
        tls: Some(Tls::new(if has_tls { TlsMode::Required } else { TlsMode::Disabled })),
        access: has_tls.then(|| Access::new(AccessMode::Enforce)),
        pod_template: from.pod_template,
        ..DtKvClusterSpec::new(from.version)
    };
    // With the labels of the original's pods, a user's Service could send clients to the copy.
    spec.pod_template.metadata.labels = backup.spec.to.pod_metadata.clone().unwrap_or_default().labels;
    spec.storage.size = test.storage_size.unwrap_or(from.storage.size);
    spec.storage.storage_class_name = test.storage_class_name.or(from.storage.storage_class_name);
    spec.storage.when_deleted = Retention::Delete;
    spec.storage.when_scaled = Retention::Delete;
    spec.placement.node_selector = from.placement.node_selector;
    spec.placement.tolerations = from.placement.tolerations;
    spec.placement.affinity =
        from.placement.affinity.map(|it| Affinity { node_affinity: it.node_affinity, ..Affinity::default() });
    let source = &mut spec.bootstrap.get_or_insert_default().backup;
    source.from = backup.spec.to.clone();
    source.id = made.id.unwrap_or_default();
    source.copy = true;
    let mut cluster = DtKvCluster::new(&names::restore_test(&schedule.name_any()), spec);
    cluster.owner_references_mut().extend(schedule.controller_owner_ref(&()));
    cluster
}

/// The result of the test in this cluster; `None` while it runs.
pub fn verdict(test: Option<&DtKvCluster>, now: Timestamp) -> Option<Result<(), String>> {
    let Some(test) = test else { return Some(Err("the cluster of the test was deleted".to_owned())) };
    let status = test.status.clone().unwrap_or_default();
    let ready = condition::get(&status.conditions, condition::READY);
    let (reason, message) = ready.map_or(("", ""), |ready| (&ready.reason, &ready.message));
    match reason {
        // An outdated CRD made the API server drop the field, so the cluster starts empty.
        _ if test.spec.bootstrap.is_none() => {
            Some(Err("the definition of DtKvCluster is too old; apply that of this release".to_owned()))
        }
        _ if status.bootstrapped_at.is_some() => Some(Ok(())),
        "RestoreFailed" | "InvalidSpecification" => Some(Err(message.to_owned())),
        _ => (now >= created(test) + DURATION_MAX)
            .then(|| Err(format!("no result after {DURATION_MAX:#}: {message}"))),
    }
}

/// When a backup with this cluster's id last passed a restore test. Backups of an earlier cluster of the same name do
/// not count: on the new cluster's nodes, such a record would mean that their own restore has finished.
pub fn restored_at_ms(cluster: &DtKvCluster, backups: &[DtKvBackup]) -> Option<u64> {
    let folder = format!("{}/", cluster.status.as_ref()?.cluster_id.as_ref()?);
    let all = backups.iter().filter_map(|backup| backup.status.as_ref());
    let own = all.filter(|status| status.id.as_ref().is_some_and(|id| id.starts_with(&folder)));
    own.filter_map(|status| status.restored_at.as_ref()?.0.as_millisecond().try_into().ok()).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::at;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    fn objects() -> (DtKvBackupSchedule, DtKvCluster, [DtKvBackup; 1]) {
        let mut schedule = DtKvBackupSchedule::new(&"n".repeat(63), Default::default());
        schedule.metadata.uid = Some("uid".to_owned());
        schedule.spec.restore_test.get_or_insert_default().every = "2d".to_owned();
        let mut backup = DtKvBackup::new("b", Default::default());
        let status = backup.status.get_or_insert_default();
        status.phase = Some(BackupPhase::Completed);
        status.id = Some("old/b".to_owned());
        status.restored_at = Some(Time(at(7)));
        (schedule, DtKvCluster::new("orders", DtKvClusterSpec::new("0.20.0")), [backup])
    }

    #[test]
    fn a_failed_test_is_repeated_with_the_next_backup() {
        let (schedule, _, backups) = objects();
        let mut status = DtKvBackupScheduleStatus::default();
        let hour =
            |status: &_| (0..99).find(|hour| due(&schedule, status, &backups, at(hour * 3_600)).is_some());
        assert_eq!(hour(&status), Some(0));
        status.last_restore_test = Some(RestoreTestResult::Failed);
        status.last_restore_test_at = Some(Time(at(0)));
        assert_eq!(hour(&status), Some(48));
        status.last_success_at = Some(Time(at(1)));
        assert_eq!(hour(&status), Some(1));
        status.active = Some("next".to_owned());
        assert_eq!(hour(&status), None);
    }

    #[test]
    fn the_copy_is_closed_to_clients_and_passes_only_with_its_groups() {
        let (schedule, mut original, [backup]) = objects();
        original.status.get_or_insert_default().tls_stage = Some(TlsStage::Peers);
        original.spec.pod_template.metadata.labels.insert("app".to_owned(), "orders".to_owned());
        let mut test = cluster(&schedule, &original, &backup);
        assert!(test.is_restore_test() && test.name_any().len() == 40);
        assert!(test.spec.bootstrap.as_ref().is_some_and(|it| it.backup.copy && it.backup.id == "old/b"));
        assert!(
            test.access_mode() == AccessMode::Enforce && test.spec.pod_template.metadata.labels.is_empty()
        );
        assert_eq!(verdict(Some(&test), at(1)), None);
        assert!(matches!(
            (verdict(Some(&test), at(6 * 3_600)), verdict(None, at(1))),
            (Some(Err(_)), Some(Err(_)))
        ));
        let conditions = &mut test.status.get_or_insert_default().conditions;
        condition::set(conditions, condition::READY, false.into(), "RestoreFailed", "damaged", None, at(0));
        assert_eq!(verdict(Some(&test), at(1)), Some(Err("damaged".to_owned())));
        test.status.get_or_insert_default().bootstrapped_at = Some(Time(at(1)));
        assert_eq!(verdict(Some(&test), at(1)), Some(Ok(())));
        test.spec.bootstrap = None;
        assert!(matches!(verdict(Some(&test), at(1)), Some(Err(_))));
    }

    #[test]
    fn a_test_is_not_recorded_on_a_successor() {
        let (_, mut cluster, backups) = objects();
        for (id, expected) in [("old", Some(7_000)), ("new", None)] {
            cluster.status.get_or_insert_default().cluster_id = Some(id.to_owned());
            assert_eq!(restored_at_ms(&cluster, &backups), expected);
        }
    }
}
