//! A cluster that an earlier release runs, with its operator and its charts, is upgraded as the page on upgrading says.
//! `e2e/upgrades` builds that release.

use crate::kubernetes::workload::SMALL;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvKeyspace, condition, names};
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::host;
use dtkv_e2e::image::{Kind, Recipe};
use dtkv_e2e::kubernetes::managed::{LONG, Managed, RELEASE, is_converged, workspace};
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

/// Installs or upgrades the cluster. Its version is that of the chart.
async fn helm_cluster(managed: &Managed, verb: &str, charts: &Path) -> Result<()> {
    let chart = charts.join("dtkv-cluster").display().to_string();
    let allowance = format!("spec.keyspaces[0].namespace={}", managed.namespace.name());
    managed
        .namespace
        .helm(&[verb, managed.name(), &chart, "--set", SMALL, "--set", &allowance])
        .await
        .map(drop)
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
    managed.namespace.helm(&["install", RELEASE, &chart, "--wait", "--timeout", "4m"]).await?;
    helm_cluster(&managed, "install", &earlier.join("charts")).await?;
    wait_version(&managed, &earlier_version).await?;
    apply_keyspace(&managed, 2, None).await?;
    let puts: String = (0..KEYS).map(|number| format!("put cart{number} {number}\n")).collect();
    dtkv(&managed, &["batch", "--quiet"], &puts).await?;
    let export = ["export", "--format", "json"];
    let stored = dtkv(&managed, &export, "").await?;
    ensure!(stored.matches("\"cart").count() as u64 == KEYS, "{stored}");
    managed.start_writer().await?;

    let pods = pod_uids(&managed).await?;
    let upgrade_operator = async || {
        managed.helm("upgrade", &[]).await?;
        // Only an operator that has seen the cluster can make it converge again.
        managed.edit(|spec| spec.upgrade.max_nodes = Some(3)).await?;
        wait_version(&managed, &earlier_version).await
    };
    managed.under_writer("the operator upgraded", upgrade_operator).await?;
    promise!(pod_uids(&managed).await? == pods, "the new operator has restarted a node");

    let upgrade_nodes = async || {
        helm_cluster(&managed, "upgrade", &workspace("charts")).await?;
        wait_version(&managed, VERSION).await
    };
    managed.under_writer("the nodes upgraded", upgrade_nodes).await?;
    ensure!(pod_uids(&managed).await?.is_disjoint(&pods), "a node was not restarted");

    let use_new_format = async || apply_keyspace(&managed, 3, Some(json!({"age": "1d"}))).await;
    managed.under_writer("the keyspace split, and given a history", use_new_format).await?;
    promise!(dtkv(&managed, &export, "").await? == stored, "the keyspace has other keys than before");
    dtkv(&managed, &["put", "cart7", "new", "--reason", "after the upgrade"], "").await?;
    let history = dtkv(&managed, &["history", "cart7"], "").await?;
    promise!(history.contains("after the upgrade"), "{history}");
    managed.verify().await?;
    managed.namespace.finish().await
}
