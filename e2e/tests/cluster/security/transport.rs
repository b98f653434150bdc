//! Which clients may connect, and the migration from plaintext to TLS and back.

use super::callers::{client, refused, stranger};
use crate::cluster::plain_client::{origin, put};
use anyhow::{Context, Result, ensure};
use dtkv_client::Client;
use dtkv_client::v1::failure::Reason::{Precondition, Unauthenticated};
use dtkv_client::v1::kv_client::KvClient;
use dtkv_credentials::Files;
use dtkv_credentials::names::Role;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, Keys, http_get, run_program};
use dtkv_e2e::workload::{Workload, WorkloadOptions};
use std::time::SystemTime;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_connection_is_a_definite_failure_that_says_why() -> Result<()> {
    let options = ClusterOptions { tls: "required", ..ClusterOptions::new(1, 0) };
    let cluster = Cluster::start("tls-refusals", "its node requires TLS", options).await?;
    let keys = cluster.keys();
    let address = cluster.node(1).client_address();
    let foreign = Keys::create(keys.path("foreign"))?;
    let ca = Some(format!("{}{}", foreign.trusted, keys.trusted));
    keys.store("unknown", &Files { ca, ..foreign.files(Role::Operator, SystemTime::now())? })?;
    let tunnel = cluster.builder().address_map([("other.example:1", address.as_str())]);
    for (builder, endpoint, words) in [
        (cluster.builder_as("unknown"), address.as_str(), "tls.crt: it is not signed by a CA that the node"),
        (cluster.builder_as("foreign/anyone"), &address, "not signed by a CA in ca.crt"),
        (tunnel, "other.example:1", "other.example"),
        (Client::builder().without_credentials(), &address, "this port wants TLS"),
        (cluster.builder(), &cluster.node(1).peer_address(), "wants a certificate"),
    ] {
        let change =
            builder.clone().connect_lazily([endpoint])?.admin().node(endpoint).set_draining(true).await;
        refused(change, Unauthenticated, words)?;
        refused(builder.connect([endpoint]).await, Unauthenticated, words)?;
    }
    refused(cluster.admin(1).join_cluster("another", Vec::new()).await, Precondition, &keys.cluster_id)?;
    ensure!(!client(&cluster, "operator").await?.admin().node(address).identity().await?.draining);

    let http = cluster.node(1).http_address();
    let ca = keys.path("anyone/ca.crt").display().to_string();
    let arguments = ["-sS", "--noproxy", "*", "--cacert", &ca, &format!("https://{http}/metrics")];
    let metrics = run_program("curl".as_ref(), &arguments, "").await?.success()?;
    ensure!(
        metrics.contains("dtkv_handshakes_refused_total{port=\"client\",reason=\"certificate\"}"),
        "{metrics}"
    );
    ensure!(http_get(&http, "/healthz").await?.0 == 200);
    cluster.finish()
}

async fn roll(cluster: &mut Cluster, mode: &str, workload: &Workload) -> Result<()> {
    for id in cluster.node_ids() {
        cluster.node(id).set("tls.dir", cluster.keys().issue(&format!("n{id}"), Role::Node(id))?)?;
        cluster.node(id).set("tls.mode", mode)?;
        cluster.node_mut(id).terminate(WAIT_TIMEOUT).await?;
        cluster.restart(id).await?;
        let http = cluster.node(id).http_address();
        wait_until("the node to be ready", WAIT_TIMEOUT, async || {
            Ok(http_get(&http, "/readyz").await?.0 == 200)
        })
        .await?;
        workload.progress(100).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_moves_from_plaintext_to_tls_and_back_without_losing_a_write() -> Result<()> {
    let options = ClusterOptions::new(3, 3).in_plaintext();
    let mut cluster = Cluster::start("tls-migration", "the test restarts nodes", options).await?;
    cluster.keys_mut().cluster_id = cluster.cluster_id().to_owned();
    let load = |group| WorkloadOptions { clients: 2, ..WorkloadOptions::new(vec![group]) };
    let before = Workload::start(&cluster, load(1)).await?;
    roll(&mut cluster, "optional", &before).await?;
    ensure!(cluster.metric(1, "dtkv_connections{port=\"peer\",tls=\"true\"}").await? > 0.0);

    let mut old_client = KvClient::with_origin(stranger(), origin(&cluster, 1));
    old_client.put(put("plain")).await?;
    let seen = cluster.admin(1).identity().await?.tls.and_then(|tls| tls.plaintext).context("no state")?;
    ensure!(seen.open == 1 && seen.addresses == ["127.0.0.6"], "{seen:?}");

    let encrypted =
        Workload::start_with(|| cluster.builder_as("anyone"), cluster.endpoints(), load(2)).await?;
    let before = before.stop().await?;
    roll(&mut cluster, "required", &encrypted).await?;
    ensure!(old_client.put(put("plain")).await.is_err());
    roll(&mut cluster, "optional", &encrypted).await?;
    let after = Workload::start(&cluster, load(3)).await?;
    let encrypted = encrypted.stop().await?;
    roll(&mut cluster, "off", &after).await?;
    for verdict in [before, encrypted, after.stop().await?] {
        verdict.verify(cluster.client()).await?;
    }
    cluster.finish()
}
