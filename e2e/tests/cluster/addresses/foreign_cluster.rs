//! A node of another cluster takes over an address that clients know, as can happen with the addresses of pods.

use anyhow::{Context, Result, ensure};
use dtkv_checker::ports::free_ports;
use dtkv_client::v1::TreeDigestResponse;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Change, Client, Consistency, Error};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host, run_program};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

const HOLD: Duration = Duration::from_secs(300);

/// Starts another cluster with one node and one group, in which `key` is "theirs".
async fn start_other(name: &str) -> Result<Cluster> {
    let other =
        Cluster::start(name, "it takes over an address", ClusterOptions::new(1, 1).in_plaintext()).await?;
    other.client().group(1).put("key", "theirs").await?;
    Ok(other)
}

/// Kills a node, and moves the node of the other cluster to its client address.
async fn take_over(cluster: &mut Cluster, node: u64, other: &mut Cluster) -> Result<TreeDigestResponse> {
    let port = cluster.node(node).ports.client;
    cluster.node_mut(node).kill()?;
    other.node_mut(1).kill()?;
    other.node_mut(1).serve_clients_at(port)?;
    other.restart(1).await?;
    wait_until("the other cluster to serve", WAIT_TIMEOUT, async || {
        let status = other.admin(1).group_status(1, true).await?;
        let is_quiet = status.confirmed && status.applied_index == status.last_index;
        Ok(if is_quiet { Ok(()) } else { Err(status) })
    })
    .await?;
    other.same_digest(1, &[1]).await
}

async fn unchanged(other: &Cluster, before: &TreeDigestResponse) -> Result<()> {
    let now = other.same_digest(1, &[1]).await?;
    promise!(now == *before, "the other cluster has changed: {before:?}, then {now:?}");
    Ok(())
}

fn refused<T>(what: &str, answer: Result<T, Error>) -> Result<()> {
    promise!(answer.is_err(), "{what} succeeded on another cluster");
    if let Err(error) = answer {
        let is_told =
            error.reason() == Reason::ClusterMismatch && error.message().contains("belongs to cluster");
        ensure!(is_told, "{what}: {error:?}");
    }
    Ok(())
}

async fn connect(cluster: &Cluster) -> Result<Client> {
    Ok(Client::builder().request_timeout(WAIT_TIMEOUT).connect(cluster.endpoints()).await?)
}

/// Starts a shell, waits until it has printed the value of `key`, and returns it with the rest of its output.
async fn start_shell(cluster: &Cluster) -> Result<(Child, Lines<BufReader<ChildStdout>>)> {
    let mut shell = Command::new(host::program("dtkv")?);
    shell.args(["-e", &cluster.endpoints().join(","), "-g", "1", "shell"]).kill_on_drop(true);
    // The shell writes its history to the home directory.
    shell.env("HOME", cluster.node(1).directory());
    shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut shell = shell.spawn()?;
    shell.stdin.as_mut().context("its input")?.write_all(b"get key\n").await?;
    let mut lines = BufReader::new(shell.stdout.take().context("its output")?).lines();
    while !lines.next_line().await?.context("the shell ended")?.contains("ours") {}
    Ok((shell, lines))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_never_works_on_the_cluster_that_took_over_its_only_address() -> Result<()> {
    let why = "another cluster takes over its address";
    let mut cluster = Cluster::start("foreign-only", why, ClusterOptions::new(1, 1).in_plaintext()).await?;
    let mut other = start_other("foreign-only-other").await?;
    let client = connect(&cluster).await?;
    let group = client.group(1);
    group.put("key", "ours").await?;
    let mut states = group.watch("key");
    let mut events = group.watch_events("key").start();
    states.next().await?;
    events.begun().await?;
    let lock = group.lock("lock")?;
    ensure!(lock.try_lock(HOLD, Duration::ZERO).await?.is_some(), "the lock is free");
    let (mut shell, _output) = start_shell(&cluster).await?;

    let before = take_over(&mut cluster, 1, &mut other).await?;
    refused("a put", group.put("key", "wandered").await)?;
    refused("a get", group.get("key").await)?;
    refused("a list", group.list("", Default::default()).await)?;
    refused("a batch", group.batch_put([("a", vec![b'x'; 60_000]), ("b", vec![b'x'; 60_000])]).await)?;
    refused("a watch of states", states.next().await)?;
    refused("a watch of events", events.next().await)?;
    refused("a lock", lock.unlock().await)?;
    refused("a keep-alive", group.keep_alive().await)?;
    let admin = client.admin().node(other.node(1).client_address());
    refused("the destruction of a group", admin.destroy_group(1, other.cluster_id()).await)?;
    shell.stdin.take().context("its input")?.write_all(b"put key wandered\nget key\n").await?;
    let left = shell.wait_with_output().await?;
    let said = String::from_utf8_lossy(&left.stderr);
    ensure!(left.status.code() == Some(3) && said.matches("belongs to cluster").count() == 2, "{said}");
    unchanged(&other, &before).await?;

    // Both clusters run again, on different addresses.
    let port = free_ports(1)?[0];
    cluster.node_mut(1).serve_clients_at(port)?;
    cluster.restart(1).await?;
    let endpoints = [cluster.endpoints(), other.endpoints()].concat().join(",");
    wait_until("the endpoints to be refused", WAIT_TIMEOUT, async || {
        let output =
            run_program(&host::program("dtkv")?, &["-e", &endpoints, "-g", "1", "get", "key"], "").await?;
        let is_told = output.code == Some(2) && output.stderr.contains("belong to different clusters");
        Ok(if is_told { Ok(()) } else { Err(output) })
    })
    .await?;
    let kept = connect(&cluster).await?.group(1).get("key").await?.and_then(|node| node.value);
    promise!(kept.as_deref() == Some(b"ours"), "{kept:?}");
    other.finish()?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_continue_with_the_nodes_whose_addresses_are_not_taken_over() -> Result<()> {
    let why = "another cluster takes over an address";
    let mut cluster = Cluster::start("foreign-one", why, ClusterOptions::new(3, 1).in_plaintext()).await?;
    let mut other = start_other("foreign-one-other").await?;
    let client = connect(&cluster).await?;
    let group = client.group(1);
    group.put("key", "ours").await?;
    // Let the replicas converge, because the watch may begin on a follower and report older writes as it applies them.
    cluster.same_digest(1, &cluster.node_ids()).await?;
    let mut events = group.watch_events("key").start();
    events.begun().await?;
    let lock = group.lock("lock")?;
    let token = lock.try_lock(HOLD, Duration::ZERO).await?.context("the lock is free")?;

    let leader = cluster.leader(1).await?;
    let before = take_over(&mut cluster, leader, &mut other).await?;
    let stale = group.clone().with_consistency(Consistency::Stale);
    for number in 0..20 {
        let value = format!("ours {number}");
        group.guarded(&token).put("key", &value).await?;
        let read = group.get("key").await?.and_then(|node| node.value);
        promise!(read.as_deref() == Some(value.as_bytes()), "{value}: {read:?}");
        let read = stale.get("key").await?.and_then(|node| node.value);
        promise!(read.is_some_and(|read| read.starts_with(b"ours")), "another cluster was read");
        let Change::Event(event) = events.next().await? else { anyhow::bail!("events are missing") };
        promise!(event.value.as_deref() == Some(value.as_bytes()), "{value}: {event:?}");
    }
    ensure!(lock.unlock().await?, "the lock was lost");
    unchanged(&other, &before).await?;
    other.finish()?;
    cluster.finish()
}
