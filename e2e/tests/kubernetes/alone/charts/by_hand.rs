//! `kubectl dtkv` on a cluster that Helm installed: its volumes, and a restart of all nodes.

use super::{LONG, Managed, Result, claims, ensure};
use anyhow::Context;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::host;
use dtkv_e2e::released::check_output;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tokio::process::Command;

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

/// Names of the volume claims that `kubectl dtkv volumes` lists with this state.
pub async fn volumes(managed: &Managed, state: &str) -> Result<BTreeSet<String>> {
    let rows = dtkv(managed, &["volumes"]).await?;
    let of_state = rows.as_array().into_iter().flatten().filter(|row| row["state"] == state);
    Ok(of_state.filter_map(|row| row["name"].as_str().map(str::to_owned)).collect())
}

/// The volume of a removed node is kept until a user deletes it.
pub async fn a_retired_volume_is_deleted(managed: &Managed) -> Result<()> {
    managed.namespace.kubectl(&["scale", "dtkv", managed.name(), "--replicas=3"]).await?;
    managed.wait_settled().await?;
    let ask = async || Ok(Some(volumes(managed, "Retired").await?).filter(|retired| !retired.is_empty()));
    let retired = wait_until("a retired volume", LONG, ask).await?;
    let names: Vec<&str> = retired.iter().map(String::as_str).collect();
    ensure!(names.len() == 1, "{names:?}");
    let deleted = dtkv(managed, &["volumes", "delete", names[0], "--yes"]).await?;
    ensure!(deleted == json!({ "deleted": names }), "{deleted}");
    let ask = async || Ok((!claims(managed).await?.contains(names[0])).then_some(()));
    wait_until("the volume claim is gone", LONG, ask).await
}

/// All pods are recreated with the same volumes.
pub async fn all_nodes_restart(managed: &Managed) -> Result<()> {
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
