//! Limits against greedy callers.

use super::callers::{kv, refused, rules};
use crate::cluster::plain_client::put;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::failure::Reason::{Forbidden, Overloaded};
use dtkv_credentials::connect::Connector;
use dtkv_credentials::names::Role;
use dtkv_credentials::{Credentials, Files};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};
use futures::stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codegen::Service;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identity_cannot_take_the_connections_of_others() -> Result<()> {
    let options = ClusterOptions::new(1, 1).with_rules().with("limits.connections_per_identity_max", 2);
    let cluster = Cluster::start("connections", "it has low limits", options).await?;
    let keys = cluster.keys();
    cluster
        .set_rules(&rules("enforce", &[("anyone", "", "write")], &[&keys.token("a")?, &keys.token("b")?]))
        .await?;
    let mut held = Vec::new();
    for name in ["a", "a", "b"] {
        held.push(kv(&cluster, 1, name).await?);
        held.last_mut().context("a connection")?.put(put("k")).await?;
    }
    refused(kv(&cluster, 1, "a").await?.put(put("k")).await, Overloaded, "token:a has 2 connections")?;
    held.remove(0);
    wait_until("a free connection", WAIT_TIMEOUT, async || {
        Ok(kv(&cluster, 1, "a").await?.put(put("k")).await)
    })
    .await?;

    // A connection with a certificate counts against its identity even before its first call.
    let certified = keys.issue("c", Role::Client("c".to_owned()))?;
    let connect = async || cluster.channel_with(1, Some(&certified)).await;
    let _idle = [connect().await?, connect().await?, cluster.channel(1).await?, cluster.channel(1).await?];
    ensure!(connect().await.is_err());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_gets_little_time_and_few_bytes_before_it_is_known() -> Result<()> {
    let options = ClusterOptions::new(1, 1)
        .with_rules()
        .with("limits.handshakes_max", 2)
        .with("limits.handshake_timeout_ms", 2_000);
    let cluster = Cluster::start("handshakes", "it has low limits", options).await?;
    cluster.set_rules(&rules("enforce", &[], &[])).await?;
    let address = cluster.node(1).client_address();
    let anyone = cluster.keys().path("anyone");

    let mut grpc = Grpc::new(cluster.channel_with(1, Some(&anyone)).await?);
    let codec = ProstCodec::<Vec<u8>, ()>::default;
    grpc.ready().await?;
    let endless = grpc.client_streaming(Request::new(stream::pending()), "/dtkv.v1.Kv/Put".parse()?, codec());
    refused(timeout(WAIT_TIMEOUT, endless).await?, Forbidden, "without credentials")?;
    grpc.ready().await?;
    let large =
        grpc.unary(Request::new(vec![b'a'; 2_000]), "/grpc.health.v1.Health/Check".parse()?, codec()).await;
    ensure!(large.is_err_and(|status| status.code() == Code::OutOfRange));

    let tls = Credentials::new(Files::read(&anyone)?)?;
    let connected =
        Connector::new("localhost", move || tls.client_config()).call(format!("http://{address}").parse()?);
    let mut silent = connected.await.map_err(anyhow::Error::from_boxed)?.into_inner();
    let mut unfinished = Vec::new();
    for _ in 0..3 {
        let mut socket = TcpStream::connect(&address).await?;
        socket.write_all(&[0x16]).await?;
        unfinished.push(socket);
    }
    // Each connection is closed or reset.
    let _ = timeout(WAIT_TIMEOUT, silent.read_to_end(&mut Vec::new())).await?;
    wait_until("refused handshakes", WAIT_TIMEOUT, async || {
        let count = async |why| {
            cluster
                .metric(1, &format!("dtkv_handshakes_refused_total{{port=\"client\",reason={why:?}}}"))
                .await
        };
        ensure!((count("limit").await?, count("timeout").await?) == (1.0, 2.0));
        Ok(())
    })
    .await?;
    cluster.new_client().await?;
    cluster.finish()
}
