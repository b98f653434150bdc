//! Backups and their schedules: objects that were restored without a status, and the conditions that tools wait for.

use super::*;
use crate::backup::{run, schedule};
use dtkv_crds::{BackupPhase, DtKvAccess, DtKvBackup, DtKvBackupSchedule, TlsStage, names};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;

fn with_groups() -> (Server, Arc<Context>, Namespaced) {
    let server = Server::default();
    let mut cluster = cluster();
    cluster.spec.version = "0.24.0".to_owned();
    cluster.status.get_or_insert_default().bootstrapped_at = Some(Time(Timestamp::now()));
    server.put(&cluster);
    let context = context(server.client());
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    (server, context, api)
}

fn backup(name: &str) -> DtKvBackup {
    let mut backup = DtKvBackup::new(name, Default::default());
    backup.spec.cluster_ref.name = "orders".to_owned();
    backup.metadata.creation_timestamp = Some(Time(Timestamp::now()));
    backup.metadata.generation = Some(1);
    backup
}

/// Stores the object, and returns it after some reconciles.
async fn reconciled(server: &Server, context: &Arc<Context>, backup: &DtKvBackup) -> DtKvBackup {
    let api = Namespaced::new(server.client(), "shop", Metrics::default());
    let live = || server.get::<DtKvBackup>(&backup.name_any()).expect("the backup");
    server.put(backup);
    for _ in 0..2 {
        run::reconcile(api.clone(), context.clone(), live()).await.expect("a reconcile");
    }
    live()
}

/// As Velero restores an object.
fn restore<K: Resource>(object: &mut K) {
    object.meta_mut().uid = None;
    object.meta_mut().owner_references = None;
}

#[tokio::test]
async fn a_restored_backup_does_not_run_again() {
    let (server, context, _) = with_groups();
    let mut finished = backup("by-hand");
    finished.status.get_or_insert_default().phase = Some(BackupPhase::Completed);
    let mut copy = reconciled(&server, &context, &finished).await;
    restore(&mut copy);
    copy.status = None;
    let mut of_earlier_operator = backup("nightly-20270101-030000");
    of_earlier_operator.metadata.labels = Some(names::cluster_labels("orders"));
    for object in [copy, of_earlier_operator] {
        let status = reconciled(&server, &context, &object).await.status.expect("a status");
        assert_eq!(status.phase, Some(BackupPhase::Failed), "{status:?}");
        assert!(condition::is_true(&status.conditions, condition::STALLED));
        assert_eq!(status.observed_generation, Some(1));
    }
    assert!(server.names::<Pod>().is_empty());
    let new = reconciled(&server, &context, &backup("mine-20270101-030000")).await;
    assert_eq!(new.phase(), BackupPhase::Running);
}

#[tokio::test]
async fn an_older_role_and_definition_stop_no_backup() {
    let (server, context, _) = with_groups();
    server.refuse(Method::PATCH, "dtkvbackups/one?");
    server.lack("conditions");
    server.lack("observedGeneration");
    assert_eq!(reconciled(&server, &context, &backup("one")).await.phase(), BackupPhase::Running);
}

#[tokio::test]
async fn the_restored_rights_of_backup_pods_are_adopted() {
    let (server, context, _) = with_groups();
    let mut cluster: DtKvCluster = server.get("orders").expect("the cluster");
    cluster.status.get_or_insert_default().tls_stage = Some(TlsStage::Required);
    server.put(&cluster);
    let pending = reconciled(&server, &context, &backup("one")).await;
    let mut access: DtKvAccess = server.get("orders-dtkv-backup").expect("the rights");
    restore(&mut access);
    server.put(&access);
    let message = reconciled(&server, &context, &pending).await.status.and_then(|status| status.message);
    assert!(message.as_ref().is_none_or(|message| !message.contains("delete it")), "{message:?}");
    let access: DtKvAccess = server.get("orders-dtkv-backup").expect("the rights");
    assert_eq!(apply::controller(&access), Some("c-uid"));
}

#[tokio::test]
async fn a_schedule_that_can_never_run_is_not_ready() {
    for (times, is_valid) in [("0 3 * * 7", true), ("0 0 30 2 *", false)] {
        let (server, context, api) = with_groups();
        let mut object = DtKvBackupSchedule::new("nightly", Default::default());
        object.spec.cluster_ref.name = "orders".to_owned();
        object.spec.schedule = times.to_owned();
        object.spec.suspended = true;
        server.put(&object);
        let live = || server.get::<DtKvBackupSchedule>("nightly").expect("the schedule");
        schedule::reconcile(api, context, live()).await.expect("a reconcile");
        let conditions = live().status.expect("a status").conditions;
        assert_eq!(condition::is_true(&conditions, condition::READY), is_valid, "{conditions:?}");
        assert_eq!(condition::is_true(&conditions, condition::STALLED), !is_valid);
    }
}

#[tokio::test]
async fn large_objects_are_listed_in_small_pages() {
    let (server, _, api) = with_groups();
    for number in 0..9 {
        let mut object = backup(&format!("b{number}"));
        object.labels_mut().insert("large".to_owned(), "x".repeat(500_000));
        server.put(&object);
    }
    let all = api.list_lean(|_: &DtKvBackup| true).await.expect("listed");
    assert_eq!(all.len(), 9);
    assert!(all.iter().all(|object| object.labels().is_empty()));
    assert!(server.asked().iter().filter(|call| call.ends_with("/dtkvbackups")).count() > 9);
}
