//! Two open clusters that an earlier release runs, with its operator and its charts, are upgraded side by side as the
//! page on upgrading says: one stays open, and the other migrates to enforced rules.
//! `e2e/upgrades` builds that release.

use crate::kubernetes::operator_security::{SECURE, dtkv as dtkv_in, own_account, refused};
use crate::kubernetes::workload::SMALL;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvCluster, DtKvKeyspace, condition, names};
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::host;
use dtkv_e2e::image::{Kind, Recipe};
use dtkv_e2e::kubernetes::managed::{
    LONG, Managed, OPEN, RELEASE, WRITER, has_condition, is_converged, workspace,
};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Name of the keyspace's object.
const KEYSPACE: &str = "carts";
const KEYS: u64 = 200;
const FOR_WRITERS: &str = "apiVersion: dtkv.dev/v1alpha1
kind: DtKvAccess
metadata: {name: writers}
spec:
  clusterRef: {name: store}
  who: [{serviceAccount: {name: '*'}}]
  allow: [{prefix: sample, verbs: [read, write]}]
";

/// Loads the images of the programs in a directory, under the names that their charts expect. Returns their version.
async fn load_images(cluster: &Kubernetes, programs: &Path) -> Result<String> {
    let said = String::from_utf8(Command::new(programs.join("dtkv-node")).arg("--version").output()?.stdout)?;
    let version = said.split_whitespace().nth(1).context("dtkv-node names no version")?.to_owned();
    ensure!(version != VERSION, "the earlier release has the version of this one");
    let recipe = Recipe {
        bin_dir: programs.to_owned(),
        out: host::scratch_directory()?.join("images"),
        repository: "localhost/dtkv".to_owned(),
        tag: version.clone(),
        revision: None,
        pause: PathBuf::new(),
    };
    for kind in [Kind::Node, Kind::Operator] {
        let recipe = recipe.clone();
        let written = tokio::task::spawn_blocking(move || recipe.write(kind)).await??;
        cluster.load_images(&[written.path]).await?;
    }
    Ok(version)
}

/// Installs or upgrades the cluster, with these further values. Its version is that of the chart.
async fn helm_cluster(managed: &Managed, verb: &str, charts: &Path, values: &[&str]) -> Result<()> {
    let chart = charts.join("dtkv-cluster").display().to_string();
    let allowance = format!("spec.keyspaces[0].namespace={}", managed.namespace.name());
    let values = [&[SMALL, allowance.as_str()][..], values].concat().join(",");
    managed.namespace.helm(&[verb, managed.name(), &chart, "--set", &values]).await.map(drop)
}

async fn wait_version(managed: &Managed, version: &str) -> Result<()> {
    let wait = managed.wait(LONG, |cluster| {
        is_converged(cluster) && cluster.status.as_ref().and_then(|it| it.version.as_deref()) == Some(version)
    });
    wait.await.map(drop)
}

async fn apply_keyspace(managed: &Managed, shards: u32, history: Option<Value>) -> Result<()> {
    let mut spec = json!({"clusterRef": {"name": managed.name()}, "partitionDepth": 1, "shards": shards});
    history.into_iter().for_each(|history| spec["history"] = history);
    let metadata = json!({"name": KEYSPACE});
    let object = json!({"apiVersion": "dtkv.dev/v1alpha1", "kind": "DtKvKeyspace", "metadata": metadata, "spec": spec});
    managed.namespace.apply(&object.to_string()).await?;
    let is_ready = |object: &DtKvKeyspace| {
        object.status.as_ref().is_some_and(|status| {
            status.observed_generation == object.metadata.generation
                && status.shards == Some(shards)
                && condition::is_true(&status.conditions, condition::READY)
        })
    };
    managed.namespace.wait_for(KEYSPACE, LONG, is_ready).await.map(drop)
}

/// Runs the `dtkv` of a node's pod in the keyspace.
async fn dtkv(managed: &Managed, command: &[&str], input: &str) -> Result<String> {
    let pod = managed.pod(1);
    let keyspace = names::keyspace(managed.namespace.name(), KEYSPACE);
    let exec = [&["exec", "-i", &pod, "--", "dtkv", "-K", &keyspace], command].concat();
    managed.namespace.run("kubectl", &exec, input).await?.success()
}

async fn pod_uids(managed: &Managed) -> Result<BTreeSet<Option<String>>> {
    Ok(managed.pods().await?.into_iter().map(|pod| pod.metadata.uid).collect())
}

async fn no_write_has_failed(managed: &Managed) -> Result<()> {
    let failures = managed.record().await?.failures;
    ensure!(failures == 0, "{failures} writes of {} have failed", managed.writer);
    Ok(())
}

async fn an_upgrade_without_modes_restarts_nothing(managed: &Managed) -> Result<()> {
    let pods = pod_uids(managed).await?;
    let revision = managed.object().await?.status.and_then(|status| status.update_revision);
    helm_cluster(managed, "upgrade", &workspace("charts"), &[]).await?;
    let status = managed
        .wait(LONG, |it| has_condition(it, condition::VALID, "False"))
        .await?
        .status
        .unwrap_or_default();
    let valid = condition::get(&status.conditions, condition::VALID).context("the condition")?;
    ensure!(valid.message.contains("to stay as open") && valid.message.contains("mode: Log"), "{valid:?}");
    managed.more_writes(5).await?;
    promise!(status.update_revision == revision && pod_uids(managed).await? == pods, "a node is restarted");
    Ok(())
}

/// Upgrades with the mode `Log`, replaces the writer by one with credentials, and then refuses all others.
async fn migrate(managed: &mut Managed) -> Result<()> {
    let charts = workspace("charts");
    let has_rules = |it: &DtKvCluster| is_converged(it) && has_condition(it, condition::ACCESS_READY, "True");
    managed.namespace.apply(FOR_WRITERS).await?;
    helm_cluster(managed, "upgrade", &charts, &["spec.tls.mode=Optional,spec.access.mode=Log"]).await?;
    wait_version(managed, VERSION).await?;
    managed.wait(LONG, has_rules).await?;
    managed.more_writes(5).await?;
    no_write_has_failed(managed).await?;
    let of_first = managed.namespace.pod_log(WRITER, false).await?;
    managed.namespace.kubectl(&["delete", "pod", WRITER, "--wait=false"]).await?;

    managed.writer = SECURE;
    managed.start_writer_with(&own_account(managed)).await?;
    helm_cluster(managed, "upgrade", &charts, &["spec.tls.mode=Required,spec.access.mode=Enforce"]).await?;
    managed.wait(LONG, |it| has_rules(it) && has_condition(it, condition::READY, "True")).await?;
    managed.more_writes(5).await?;
    refused(dtkv_in(managed, SECURE, "-g 1 put order x").await, "may not write")?;
    no_write_has_failed(managed).await?;
    managed.verify_log(WRITER, &of_first).await?;
    managed.verify().await
}

#[tokio::test]
async fn operator_charts_and_nodes_are_upgraded_while_the_store_is_written_to() -> Result<()> {
    let Some(earlier) = std::env::var_os("DTKV_EARLIER_RELEASE").map(PathBuf::from) else {
        // Unlike `println!`, this is not captured by the test harness.
        return Ok(writeln!(std::io::stderr(), "skipped: upgrade: DTKV_EARLIER_RELEASE is not set")?);
    };
    if Kubernetes::skips("it deletes the custom resource definitions").await? {
        return Ok(());
    }
    let managed = Managed::without_definitions(Namespace::create_alone("upgrade").await?, "store").await?;
    let earlier_version = load_images(managed.namespace.cluster(), &earlier).await?;
    let chart = earlier.join("charts/dtkv-operator").display().to_string();
    let mut migrating = managed.beside(managed.namespace.neighbour("migrating").await?);
    let watched = format!("watchNamespaces={{{},{}}}", managed.namespace.name(), migrating.namespace.name());
    managed
        .namespace
        .helm(&["install", RELEASE, &chart, "--wait", "--timeout", "4m", "--set", &watched])
        .await?;
    for cluster in [&managed, &migrating] {
        helm_cluster(cluster, "install", &earlier.join("charts"), &[]).await?;
    }
    wait_version(&managed, &earlier_version).await?;
    apply_keyspace(&managed, 2, None).await?;
    let puts: String = (0..KEYS).map(|number| format!("put cart{number} {number}\n")).collect();
    dtkv(&managed, &["batch", "--quiet"], &puts).await?;
    let export = ["export", "--format", "json"];
    let stored = dtkv(&managed, &export, "").await?;
    ensure!(stored.matches("\"cart").count() as u64 == KEYS, "{stored}");
    wait_version(&migrating, &earlier_version).await?;
    tokio::try_join!(managed.start_writer(), migrating.start_writer())?;

    let pods = pod_uids(&managed).await?;
    let upgrade_operator = async || {
        managed.helm("upgrade", &["--set", &watched]).await?;
        // Only an operator that has seen the cluster can make it converge again.
        managed.edit(|spec| spec.upgrade.max_nodes = Some(3)).await?;
        wait_version(&managed, &earlier_version).await
    };
    managed.under_writer("the operator upgraded", upgrade_operator).await?;
    promise!(pod_uids(&managed).await? == pods, "the new operator has restarted a node");

    an_upgrade_without_modes_restarts_nothing(&managed).await?;

    let upgrade_nodes = async || {
        helm_cluster(&managed, "upgrade", &workspace("charts"), &[OPEN]).await?;
        wait_version(&managed, VERSION).await
    };
    let stay_open = managed.under_writer("the nodes upgraded", upgrade_nodes);
    tokio::try_join!(Box::pin(stay_open), Box::pin(migrate(&mut migrating)))?;
    no_write_has_failed(&managed).await?;
    ensure!(pod_uids(&managed).await?.is_disjoint(&pods), "a node was not restarted");

    let use_new_format = async || apply_keyspace(&managed, 3, Some(json!({"age": "1d"}))).await;
    managed.under_writer("the keyspace split, and given a history", use_new_format).await?;
    promise!(dtkv(&managed, &export, "").await? == stored, "the keyspace has other keys than before");
    dtkv(&managed, &["put", "cart7", "new", "--reason", "after the upgrade"], "").await?;
    let history = dtkv(&managed, &["history", "cart7"], "").await?;
    promise!(history.contains("after the upgrade"), "{history}");
    managed.verify().await?;
    migrating.namespace.finish().await?;
    managed.namespace.finish().await
}
