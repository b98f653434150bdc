//! Certificates that the access file revokes.

use super::callers::{client, refused, rules};
use crate::cluster::http::curl::Curl;
use crate::cluster::plain_client::{put, with};
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::WatchEventsRequest;
use dtkv_client::v1::failure::Reason::Unauthenticated;
use dtkv_client::v1::kv_client::KvClient;
use dtkv_credentials::connect::Connector;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::names::Role;
use dtkv_credentials::{Credentials, Files, token, twins};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use dtkv_e2e::languages::Process;
use futures::TryStreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tonic::codegen::Service;

/// The preface of HTTP/2, and empty settings.
const OPENING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn certificate(cluster: &Cluster, name: &str) -> Result<Certificate> {
    let pem = Files::read(&cluster.keys().path(name))?.certificate.context("a certificate")?;
    Ok(Certificate::all("", &pem)?.remove(0))
}

/// Waits for a refused put on a new connection. The node closes such connections, and may do so before it has answered.
async fn is_refused(cluster: &Cluster, name: &str, authorization: Option<&str>) -> Result<()> {
    let directory = cluster.keys().path(name);
    wait_until(&format!("a refusal of {name}"), WAIT_TIMEOUT, async || {
        let mut kv = KvClient::new(cluster.channel_with(1, Some(&directory)).await?);
        let answer = match authorization {
            Some(value) => kv.put(with("authorization", value, put("forbidden"))).await,
            None => kv.put(put("forbidden")).await,
        };
        refused(answer, Unauthenticated, "is revoked")
    })
    .await
}

/// Starts `dtkv watch` for the key `k`, and waits for its first line.
async fn start_watch(cluster: &Cluster, name: &str, options: &[&str]) -> Result<Process> {
    let dtkv = host::program("dtkv")?.display().to_string();
    let address = cluster.node(1).client_address();
    let credentials = cluster.keys().path(name).display().to_string();
    let words = [dtkv.as_str(), "-e", &address, "-g", "1", "--credentials", &credentials, "watch", "k"];
    let words: Vec<String> = words.iter().chain(options).map(|word| word.to_string()).collect();
    let mut process = Process::start(&words, &[])?;
    process.wait_for("\n").await?;
    Ok(process)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_certificate_loses_its_connections_and_its_successor_keeps_them() -> Result<()> {
    let cluster =
        Cluster::start("revocation", "it has rules", ClusterOptions::new(1, 1).with_rules()).await?;
    for name in ["old", "new", "twin"] {
        cluster.keys().issue(name, Role::Client("job".to_owned()))?;
    }
    cluster.keys().issue("admin", Role::Operator)?;
    let secret = token::generate("app")?;
    let allowed =
        rules("enforce", &[("anyone", "", "read write")], &[&format!("app = {:?}", token::hash(&secret))]);
    cluster.set_rules(&allowed).await?;

    let old = cluster.keys().path("old");
    let request = WatchEventsRequest { group_id: 1, keys: vec!["k".into()], ..Default::default() };
    let mut watcher = KvClient::new(cluster.channel_with(1, Some(&old)).await?);
    let events = watcher.watch_events(request.clone()).await?.into_inner();
    let mut successor = KvClient::new(cluster.channel_with(1, Some(&cluster.keys().path("new"))).await?);
    let mut kept = successor.watch_events(request).await?.into_inner();
    // The first uses the client's shared stream, and the second a stream of its own.
    let mut commands = [
        start_watch(&cluster, "old", &[]).await?,
        start_watch(&cluster, "old", &["--events", "--with-state", "-o", "json"]).await?,
    ];
    // This connection makes no call that the node could refuse.
    let tls = Credentials::new(Files::read(&old)?)?;
    let address = cluster.node(1).client_address();
    let connected =
        Connector::new("localhost", move || tls.client_config()).call(format!("http://{address}").parse()?);
    let mut idle = connected.await.map_err(anyhow::Error::from_boxed)?.into_inner();
    idle.write_all(OPENING).await?;
    idle.flush().await?;

    let fingerprint = certificate(&cluster, "old")?.fingerprint;
    let mut listed = vec![fingerprint.to_uppercase(), certificate(&cluster, "admin")?.fingerprint];
    let twin = Credentials::new(Files::read(&cluster.keys().path("twin"))?)?;
    listed.extend(twins::fingerprints(&twin.chain()[0]));
    let revoked = format!("[revoked]\ncertificates = {listed:?}\n");
    cluster.set_rules(&format!("{allowed}{revoked}")).await?;
    ensure!(timeout(WAIT_TIMEOUT, events.try_collect::<Vec<_>>()).await?.is_err(), "the watch has no error");
    let _ = timeout(WAIT_TIMEOUT, idle.read_to_end(&mut Vec::new())).await?;
    let is_closed = |line: &str| line.contains(&fingerprint) && line.contains("closed, because");
    wait_until("the audit", WAIT_TIMEOUT, async || Ok(cluster.node(1).log().lines().any(is_closed))).await?;

    for command in &mut commands {
        command.wait("the refusal", |it| Ok(it.errors()?.contains("is revoked"))).await?;
    }
    is_refused(&cluster, "old", None).await?;
    is_refused(&cluster, "old", Some(&format!("Bearer {secret}"))).await?;
    is_refused(&cluster, "twin", None).await?;
    let curl = Curl::with_tls(&cluster, 1).await?;
    let curl = curl.with(&format!("--http1.1 --cert {old:?}/tls.crt --key {old:?}/tls.key"));
    wait_until("a refusal over HTTP", WAIT_TIMEOUT, async || {
        curl.steps(&[("", "keys/k", 401, "is revoked")]).await
    })
    .await?;
    successor.put(put("k")).await?;
    let mut has_event = false;
    while !has_event {
        has_event =
            !timeout(WAIT_TIMEOUT, kept.try_next()).await??.context("an open watch")?.events.is_empty();
    }

    // An administrator's certificate may operate even without rules.
    cluster.set_rules(&format!("mode = 'off'\n{revoked}")).await?;
    is_refused(&cluster, "admin", None).await?;
    cluster.set_rules(&allowed).await?;
    ensure!(client(&cluster, "old").await?.group(1).get("forbidden").await?.is_none());
    for command in &mut commands {
        command.wait("the resumed watch", |it| Ok(it.output()?.lines().count() > 1)).await?;
    }
    cluster.finish()
}
