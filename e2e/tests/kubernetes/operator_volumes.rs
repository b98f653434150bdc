//! The volumes of a cluster that Helm installed: they outlive the release, a removed node and a restart of all nodes.

use super::workload::SMALL;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvCluster, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::cluster::host;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use dtkv_e2e::released::check_output;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tokio::process::Command;

/// With the operator's default timeout, the last node of an uninstalled cluster can take a minute to stop.
const VALUES: &[&str] = &[
    "--set",
    SMALL,
    "--set",
    "spec.nodes=4",
    "--set-string",
    r"spec.settings.node\.handover_timeout_ms=3000",
];

/// Runs `kubectl dtkv` and returns its JSON output.
async fn dtkv(managed: &Managed, arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new(host::program("kubectl-dtkv")?);
    command.args(["-o", "json", "--namespace", managed.namespace.name()]).args(arguments).kill_on_drop(true);
    command.env("KUBECONFIG", managed.namespace.cluster().kubeconfig());
    let output =
        tokio::time::timeout(LONG, command.output()).await.context("kubectl dtkv did not exit in time")??;
    ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    let value = serde_json::from_slice(&output.stdout)?;
    let name = &arguments[..if arguments.starts_with(&["volumes", "delete"]) { 2 } else { 1 }];
    check_output("kubectl-dtkv-json", &format!("kubectl dtkv {}", name.join(" ")), &value)?;
    Ok(value)
}

async fn claims(managed: &Managed) -> Result<BTreeSet<String>> {
    let claims: Vec<PersistentVolumeClaim> =
        managed.namespace.list(&names::node_selector_text(managed.name())).await?;
    let is_kept = |claim: &PersistentVolumeClaim| claim.metadata.deletion_timestamp.is_none();
    Ok(claims.into_iter().filter(is_kept).filter_map(|claim| claim.metadata.name).collect())
}

/// Names of the volume claims that `kubectl dtkv volumes` lists with this state.
async fn listed(managed: &Managed, state: &str) -> Result<BTreeSet<String>> {
    let rows = dtkv(managed, &["volumes"]).await?;
    let of_state = rows.as_array().into_iter().flatten().filter(|row| row["state"] == state);
    Ok(of_state.filter_map(|row| row["name"].as_str().map(str::to_owned)).collect())
}

/// The volume of a removed node is kept until a user deletes it.
async fn a_retired_volume_is_deleted(managed: &Managed) -> Result<()> {
    managed.namespace.kubectl(&["scale", "dtkv", managed.name(), "--replicas=3"]).await?;
    managed.wait_converged().await?;
    let ask = async || Ok(Some(listed(managed, "Retired").await?).filter(|retired| !retired.is_empty()));
    let retired = poll_slowly("a retired volume", LONG, ask).await?;
    let names: Vec<&str> = retired.iter().map(String::as_str).collect();
    ensure!(names.len() == 1, "{names:?}");
    let deleted = dtkv(managed, &["volumes", "delete", names[0], "--yes"]).await?;
    ensure!(deleted == json!({ "deleted": names }), "{deleted}");
    let ask = async || Ok((!claims(managed).await?.contains(names[0])).then_some(()));
    poll_slowly("the volume claim is gone", LONG, ask).await
}

/// All pods are recreated with the same volumes.
async fn all_nodes_restart(managed: &Managed) -> Result<()> {
    let uids = async || -> Result<BTreeSet<Option<String>>> {
        Ok(managed.pods().await?.into_iter().map(|pod| pod.metadata.uid).collect())
    };
    let before = uids().await?;
    let answer = dtkv(managed, &["restart", "--wait"]).await?;
    ensure!(answer["restarted"] == true, "{answer}");
    let after = uids().await?;
    ensure!(after.len() == 3 && after.is_disjoint(&before), "{before:?} became {after:?}");
    Ok(())
}

#[tokio::test]
async fn volumes_outlive_the_release_and_kubectl_dtkv_manages_them() -> Result<()> {
    let managed = Managed::install(Namespace::create("volumes").await?, "store", &[]).await?;
    managed.helm_cluster("install", VALUES).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;

    let volumes = claims(&managed).await?;
    ensure!(volumes.len() == 4, "{volumes:?}");
    let uninstall = ["uninstall", managed.name(), "--wait", "--timeout", "4m"];
    managed.namespace.helm(&uninstall).await?;
    managed.namespace.wait_gone::<DtKvCluster>(managed.name(), LONG).await?;
    let ask = async || Ok(managed.pods().await?.is_empty().then_some(()));
    poll_slowly("the pods of the uninstalled cluster are gone", LONG, ask).await?;
    ensure!(claims(&managed).await? == volumes, "{volumes:?} became {:?}", claims(&managed).await?);
    let left = listed(&managed, "ClusterDeleted").await?;
    ensure!(left == volumes, "{volumes:?} are left of the cluster, {left:?} are listed");

    // As the chart's notes say, a new release with the same name uses the old volumes.
    managed.helm_cluster("install", VALUES).await?;
    managed.wait_converged().await?;
    managed.verify().await?;
    a_retired_volume_is_deleted(&managed).await?;
    all_nodes_restart(&managed).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}
