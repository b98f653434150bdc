//! Checks the fault injection that tests of the operator rely on.

use crate::kubernetes::workload::{restarts, web};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::{Component, Kubernetes, Namespace, is_node_ready};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::ListParams;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(120);

async fn wait_node(namespace: &Namespace, number: u32, ready: bool) -> Result<()> {
    let nodes = Api::<Node>::all(namespace.client());
    let name = format!("node-{number}");
    let ask = async || Ok((is_node_ready(&nodes.get(&name).await?) == ready).then_some(()));
    poll_slowly(&format!("{name} is ready: {ready}"), LONG, ask).await
}

#[tokio::test]
async fn a_node_that_is_cut_off_or_without_power_is_seen_as_lost_and_comes_back() -> Result<()> {
    if Kubernetes::skips("it disconnects a node").await? {
        return Ok(());
    }
    let namespace = Namespace::create_alone("node-faults").await?;
    let cluster = namespace.cluster();
    let image = cluster.image(Kind::Busybox).await?;
    namespace.apply(&web("a", &image, 2)).await?;
    namespace.wait_ready("a", LONG).await?;
    cluster.cut_off(2)?;
    wait_node(&namespace, 2, false).await?;
    cluster.reconnect(2)?;
    wait_node(&namespace, 2, true).await?;
    namespace.wait_ready("a", LONG).await?;
    cluster.power_off(2)?;
    wait_node(&namespace, 2, false).await?;
    cluster.power_on(2)?;
    wait_node(&namespace, 2, true).await?;
    let again = |pod: &Pod| restarts(pod) >= 1 && dtkv_e2e::kubernetes::is_pod_ready(pod);
    namespace.wait_for("a", LONG, again).await?;
    namespace.finish().await
}

#[tokio::test]
async fn the_api_server_goes_away_and_comes_back() -> Result<()> {
    if Kubernetes::skips("it stops the API server").await? {
        return Ok(());
    }
    let namespace = Namespace::create_alone("api-server").await?;
    let cluster = namespace.cluster();
    let nodes = Api::<Node>::all(namespace.client());
    cluster.disable(Component::ApiServer)?;
    let away = tokio::time::timeout(Duration::from_secs(5), nodes.list(&ListParams::default())).await;
    ensure!(!matches!(away, Ok(Ok(_))), "the API server answers");
    cluster.enable(Component::ApiServer)?;
    let ask = async || Ok(Some(nodes.list(&ListParams::default()).await?));
    poll_slowly("the API server answers again", LONG, ask).await?;
    namespace.finish().await
}
