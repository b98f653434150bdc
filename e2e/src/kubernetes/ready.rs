//! Waits until a started cluster can run pods, and completes its setup.

use super::layout::{CONTROL_PLANE, Settings, State};
use crate::checker::wait::wait_until;
use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Node, ServiceAccount};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{ListParams, Patch, PatchParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use std::path::Path;
use std::time::Duration;

/// Longer than the guard's time limit for the whole start, which therefore applies first.
const LONG: Duration = Duration::from_secs(600);

/// Reads the configuration of a Kubernetes client.
///
/// # Errors
/// When the file is missing or invalid.
pub async fn client_config(kubeconfig: &Path) -> Result<Config> {
    let read = Kubeconfig::read_from(kubeconfig).with_context(|| format!("read {}", kubeconfig.display()))?;
    Config::from_custom_kubeconfig(read, &KubeConfigOptions::default())
        .await
        .context("configuration of the client")
}

/// Creates the default storage class, and waits until nodes, service accounts and DNS are ready.
///
/// # Errors
/// When that takes too long.
pub async fn wait(state: &State, settings: &Settings) -> Result<()> {
    let client = Client::try_from(client_config(&state.kubeconfig()).await?).context("client")?;
    let nodes: Api<Node> = Api::all(client.clone());
    wait_until("the API server answers", LONG, async || Ok(Some(nodes.list(&ListParams::default()).await?)))
        .await?;
    set_up(&client).await?;
    wait_until("all nodes are ready", LONG, async || {
        let list = nodes.list(&ListParams::default()).await?;
        let ready = list.items.iter().filter(|node| is_ready(node)).count();
        Ok((ready == settings.nodes as usize).then_some(()))
    })
    .await?;
    let accounts: Api<ServiceAccount> = Api::default_namespaced(client);
    wait_until("the default service account exists", LONG, async || {
        Ok(accounts.get_opt("default").await?.map(drop))
    })
    .await?;
    wait_until("DNS is ready", LONG, async || Ok(dns_is_ready(state)?.then_some(()))).await
}

/// Whether the node has the condition `Ready`.
pub fn is_ready(node: &Node) -> bool {
    let conditions = node.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.into_iter().flatten().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

async fn set_up(client: &Client) -> Result<()> {
    let class: StorageClass = serde_json::from_value(serde_json::json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {
            "name": "standard",
            "annotations": { "storageclass.kubernetes.io/is-default-class": "true" },
        },
        "provisioner": "kubernetes.io/host-path",
        "reclaimPolicy": "Delete",
        "allowVolumeExpansion": true,
    }))?;
    let classes: Api<StorageClass> = Api::all(client.clone());
    let parameters = PatchParams::apply("dtkv-kubernetes").force();
    // The API server may reject the request until it has started completely.
    wait_until("the storage class is created", LONG, async || {
        Ok(Some(classes.patch("standard", &parameters, &Patch::Apply(&class)).await?))
    })
    .await?;
    Ok(())
}

/// Runs the query inside the cluster's network, because DNS is not reachable from outside.
fn dns_is_ready(state: &State) -> Result<bool> {
    let init = state.running()?.init_pid.to_string();
    let url = format!("http://{CONTROL_PLANE}:8181/ready");
    let mut wget = std::process::Command::new("nsenter");
    wget.args(["-t", &init, "-n", "timeout", "5", "busybox", "wget", "-q", "-O", "/dev/null", &url]);
    // Errors are expected until DNS is ready.
    wget.stderr(std::process::Stdio::null());
    Ok(wget.status().context("enter the network of the cluster")?.success())
}
