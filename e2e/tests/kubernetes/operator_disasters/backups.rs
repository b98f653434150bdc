//! A cluster is backed up through faults, deleted with its volumes, and restored under running clients.

use super::manual::Manual;
use super::{GROUPS, VALUES, create, is};
use crate::kubernetes::operator_life::Process;
use crate::kubernetes::operator_security::{dtkv, plugin, refused, trust};
use crate::kubernetes::workload::restarts;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{
    BackupPhase, DtKvAccess, DtKvBackup, DtKvBackupSchedule, DtKvCluster, RestoreTestResult, names,
};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, WRITER};
use dtkv_e2e::kubernetes::{Bucket, Kubernetes, Namespace};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use serde_json::{Value, json};

const HOLDER: &str = "holder";
const FOR_CLIENTS: &str = "apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: clients}
spec:
  clusterRef: {name: orders}
  who: [{serviceAccount: {name: default}}]
  allow: [{prefix: sample, verbs: [read, write]}]
";

async fn edit_schedule(managed: &Managed, spec: Value) -> Result<String> {
    let change = json!({"spec": spec}).to_string();
    managed.namespace.kubectl(&["patch", "dtkvbs", "nightly", "--type=merge", "-p", &change]).await
}

fn is_in(bucket: &Bucket, backup: &DtKvBackup) -> bool {
    let id = backup.status.as_ref().and_then(|status| status.id.as_ref());
    id.is_some_and(|id| bucket.path(&format!("orders/{id}/complete")).exists())
}

/// Waits until the holder's watch has delivered a fencing token above this one.
async fn token_above(managed: &Managed, least: u64) -> Result<u64> {
    let newest = async || {
        let log = managed.namespace.pod_log(HOLDER, false).await?;
        Ok(log.lines().filter_map(|line| line.parse().ok()).max().filter(|token| *token > least))
    };
    poll_slowly("the holder locks, writes and watches", LONG, newest).await
}

async fn the_first_backup_is_made_once_and_tested(managed: &Managed, bucket: &Bucket) -> Result<DtKvBackup> {
    let namespace = &managed.namespace;
    let is_tested =
        |it: &DtKvBackupSchedule| it.status.as_ref().is_some_and(|it| it.last_restore_test.is_some());
    let status = namespace.wait_for("nightly", LONG, is_tested).await?.status.unwrap_or_default();
    ensure!(status.last_restore_test == Some(RestoreTestResult::Passed), "{status:?}");
    let [first] = &namespace.list::<DtKvBackup>("").await?[..] else {
        anyhow::bail!("not exactly one backup")
    };
    let made = first.status.clone().unwrap_or_default();
    ensure!(
        made.attempts == Some(1) && made.groups == Some(GROUPS) && made.restored_at.is_some(),
        "{made:?}"
    );
    ensure!(is_in(bucket, first));
    let shows = async || Ok(plugin(managed, "status orders").await?.contains(" ago, restored "));
    poll_slowly("the status shows backup and test", LONG, shows).await?;
    refused(
        plugin(managed, "connect orders --secret orders-dtkv-backup -- dtkv -g 1 put k v").await,
        "may not write",
    )?;
    namespace.wait_gone::<PersistentVolumeClaim>("data-nightly-restore-test-1", LONG).await?;
    Ok(first.clone())
}

async fn a_missing_backup_makes_no_group(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    let mut spec = managed.spec(1, 2);
    let source = &mut spec.bootstrap.get_or_insert_default().backup;
    source.from = namespace.get::<DtKvBackupSchedule>("nightly").await?.spec.to;
    source.id = "nobody/latest".into();
    spec.groups.replicas = 1;
    spec.tls = Some(dtkv_crds::Tls::new(dtkv_crds::TlsMode::Disabled));
    namespace.api().create(&Default::default(), &DtKvCluster::new("missing", spec)).await?;
    let status = namespace.wait_for("missing", LONG, is("RestoreFailed")).await?.status.unwrap_or_default();
    ensure!(status.conditions.iter().any(|it| it.message.contains("nobody")), "{status:?}");
    promise!(status.groups_made.is_none() && status.layout.is_none(), "{status:?}");
    promise!(dtkv(managed, "missing-1", "-g 1 put k v --timeout 1s").await.is_err(), "an empty group serves");
    namespace.kubectl(&["delete", "dtkv", "missing"]).await.map(drop)
}

/// The next planned backup loses its pod, completes, and prunes the first.
async fn a_killed_pod_is_made_again(managed: &Managed, bucket: &Bucket, first: &DtKvBackup) -> Result<()> {
    let namespace = &managed.namespace;
    bucket.set_frozen(true)?;
    edit_schedule(managed, json!({"schedule": "* * * * *", "keep": {"last": 1, "days": null}})).await?;
    let pods = async || {
        Ok(namespace.list::<Pod>("app.kubernetes.io/component=backup,dtkv.dev/cluster=orders").await?.pop())
    };
    let pod = poll_slowly("the next planned backup has a pod", LONG, pods).await?;
    edit_schedule(managed, json!({"suspended": true})).await?;
    let kill = async || namespace.signal_container(&pod.name_any(), "backup", "KILL").await.map(Some);
    poll_slowly("its process is killed", LONG, kill).await?;
    bucket.set_frozen(false)?;
    let second = namespace.wait_for(&pod.owner_references()[0].name, LONG, DtKvBackup::has_ended).await?;
    ensure!(second.status.as_ref().is_some_and(|status| status.attempts == Some(2)), "{second:?}");
    ensure!(is_in(bucket, &second) && !is_in(bucket, first), "{second:?}");
    namespace.wait_gone::<DtKvBackup>(&first.name_any(), LONG).await
}

async fn a_bucket_that_is_gone_fails_the_backup(managed: &Managed) -> Result<()> {
    let mut spec = dtkv_crds::DtKvBackupSpec::default();
    let schedule = managed.namespace.get::<DtKvBackupSchedule>("nightly").await?.spec;
    spec.cluster_ref = schedule.cluster_ref;
    spec.to = schedule.to;
    spec.to.url = "s3://gone/orders".to_owned();
    managed.namespace.api().create(&Default::default(), &DtKvBackup::new("nowhere", spec)).await?;
    let backup = managed.namespace.wait_for("nowhere", LONG, DtKvBackup::has_ended).await?;
    let message = backup.status.as_ref().and_then(|status| status.message.as_ref()).context("a message")?;
    ensure!(backup.phase() == BackupPhase::Failed && message.contains("gone"), "{backup:?}");
    Ok(())
}

async fn everything_is_lost_and_restored(managed: &Managed, manual: &Manual<'_>) -> Result<()> {
    let namespace = &managed.namespace;
    token_above(managed, 0).await?;
    let acknowledged = namespace.pod_log(WRITER, false).await?;
    manual.run("kubectl dtkv backup create last --wait; kubectl dtkv backup ls").await?;
    manual.run("kubectl delete dtkvbs,dtkvb,dtkv,pvc --all --wait=false; kubectl delete secret bucket backup-key").await?;
    // Otherwise the last node keeps trying to hand its leaderships over.
    manual.run("kubectl delete pods -l dtkv.dev/cluster=orders --grace-period=1 --ignore-not-found").await?;
    let [look, secrets, create, wait] = manual.steps("Recover after losing everything")?;
    poll_slowly("nothing is left", LONG, async || Ok(manual.run(&look).await?.is_empty())).await?;
    let token = token_above(managed, 0).await?;
    manual.run(&[secrets, create, wait].concat()).await?;
    // An annotation makes the kubelet give the pods the new CA now, not within a minute.
    namespace.kubectl(&["annotate", "pods", WRITER, HOLDER, "refresh=1"]).await?;
    token_above(managed, token).await?;
    managed.more_writes(5).await?;
    managed.verify_log(WRITER, &acknowledged).await?;
    for client in [WRITER, HOLDER] {
        ensure!(restarts(&namespace.get(client).await?) == 0, "{}", namespace.pod_log(client, true).await?);
    }
    namespace.wait_gone::<DtKvAccess>("orders-dtkv-restore", LONG).await?;
    let revision = managed.object().await?.status.and_then(|status| status.update_revision);
    managed.edit(|spec| spec.bootstrap = None).await?;
    ensure!(managed.wait_converged().await?.status.and_then(|status| status.update_revision) == revision);
    Ok(())
}

#[tokio::test]
async fn a_cluster_that_is_deleted_with_its_volumes_comes_back_from_its_backups() -> Result<()> {
    if Kubernetes::skips("it runs an S3 server and kills processes").await? {
        return Ok(());
    }
    let managed = Managed::without_operator(Namespace::create("backups").await?, "orders").await?;
    let bucket = Bucket::start(managed.namespace.cluster())?;
    let manual = Manual::open(&managed.namespace, Some(&bucket))?;
    managed.namespace.apply(FOR_CLIENTS).await?;
    create(&managed).await?;
    manual.run(&manual.steps::<1>("Back up every night")?[0]).await?;
    for boundary in ["after-ScheduleBackup", "after-StartBackup", "after-EndRestore"] {
        Process::start(&managed, &boundary.to_lowercase(), boundary, boundary)?.crash().await?;
    }
    managed.helm("install", &["--set", VALUES]).await?;
    let audience = names::audience("orders", managed.namespace.name());
    let credentials =
        [trust(&managed), json!({"serviceAccountToken": {"audience": audience, "path": "token"}})];
    managed.start_sample(HOLDER, &["hold"], &credentials).await?;
    managed.start_writer_with(&credentials).await?;
    let backups = async {
        let first = the_first_backup_is_made_once_and_tested(&managed, &bucket).await?;
        a_killed_pod_is_made_again(&managed, &bucket, &first).await?;
        a_bucket_that_is_gone_fails_the_backup(&managed).await
    };
    tokio::try_join!(Box::pin(backups), Box::pin(a_missing_backup_makes_no_group(&managed)))?;
    Box::pin(everything_is_lost_and_restored(&managed, &manual)).await?;
    managed.namespace.finish().await
}

mod long {
    use super::*;
    use dtkv_crds::Retention;

    #[tokio::test]
    async fn one_manifest_starts_empty_and_later_restores() -> Result<()> {
        if Kubernetes::skips("it runs an S3 server").await? {
            return Ok(());
        }
        let managed =
            Managed::install(Namespace::create("optional").await?, "orders", &["--set", VALUES]).await?;
        let namespace = &managed.namespace;
        let bucket = Bucket::start(managed.namespace.cluster())?;
        let manual = Manual::open(namespace, Some(&bucket))?;
        manual.run(&manual.steps::<1>("Back up every night")?[0]).await?;
        let mut spec = managed.spec(1, 2);
        // These nodes have TLS and ignore all rules, so no rule can allow the restore.
        spec.groups.replicas = 1;
        spec.storage.when_deleted = Retention::Delete;
        let source = &mut spec.bootstrap.get_or_insert_default().backup;
        source.from = namespace.get::<DtKvBackupSchedule>("nightly").await?.spec.to;
        source.id = "latest".into();
        source.optional = true;

        managed.create(spec.clone()).await?;
        let first = managed.wait_converged().await?.status.and_then(|status| status.cluster_id);
        dtkv(&managed, "orders-1", "-g 1 put k precious").await?;
        manual.run("kubectl dtkv backup create last --wait").await?;
        managed.delete().await?;
        namespace.wait_gone::<PersistentVolumeClaim>("data-orders-1", LONG).await?;

        managed.create(spec).await?;
        let second = managed.wait_converged().await?.status.and_then(|status| status.cluster_id);
        promise!(first != second, "the restored cluster has the id {first:?}");
        promise!(dtkv(&managed, "orders-1", "-g 1 get k").await?.contains("precious"), "the key is lost");
        managed.namespace.finish().await
    }
}
