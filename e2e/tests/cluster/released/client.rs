//! Rust clients before 0.8.0 read the details of an error as a bare `Failure`, and follow leaders by it.

use crate::cluster::plain_client::put;
use crate::cluster::upgrade::earlier;
use anyhow::{Context, Result, ensure};
use dtkv_client::v1::kv_client::KvClient;
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault};
use prost::Message;
use std::process::Stdio;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// The messages as release 0.7.0 decodes them. They must not change.
#[derive(Message)]
struct Failure {
    #[prost(int32, tag = "1")]
    reason: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(bool, tag = "3")]
    outcome_unknown: bool,
    #[prost(message, optional, tag = "4")]
    leader: Option<NodeAddress>,
    #[prost(uint32, tag = "5")]
    retry_after_ms: u32,
}

#[derive(Message)]
struct NodeAddress {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(string, tag = "2")]
    client_address: String,
    #[prost(string, tag = "3")]
    peer_address: String,
}

const NOT_LEADER: i32 = 1;

/// Writes at the leader that a follower names. Like the released client, it sends tonic's user agent and no mark.
async fn follow_hint(cluster: &Cluster) -> Result<()> {
    let refused = cluster.kv(cluster.follower(1).await?).await?.put(put("k")).await;
    let status = refused.err().context("a follower has answered")?;
    let failure = Failure::decode(status.details())?;
    ensure!(failure.reason == NOT_LEADER && !failure.outcome_unknown, "{failure:?}");
    let leader = failure.leader.context("no leader")?.client_address;
    KvClient::connect(format!("http://{leader}")).await?.put(put("k")).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_released_client_follows_leaders_after_an_upgrade_of_the_nodes() -> Result<()> {
    let mut cluster =
        Cluster::start("released-client", "the test stops nodes", ClusterOptions::new(3, 1).in_plaintext())
            .await?;
    // One process for the whole test, so that it has to leave the leader that it knows.
    let start = |dtkv| {
        let mut command = Command::new(dtkv);
        command.args(["-e", &cluster.endpoints().join(","), "--timeout", "30s", "-g", "1", "shell"]);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn()
    };
    let mut shell = earlier("dtkv").map(start).transpose()?;
    for (round, fault) in [None, Some(LeaderFault::Transfer), Some(LeaderFault::Kill)].into_iter().enumerate()
    {
        if let Some(fault) = fault {
            fault.begin(&mut cluster, 1).await?;
        }
        wait_until("a hint that leads to the leader", WAIT_TIMEOUT, async || Ok(follow_hint(&cluster).await))
            .await?;
        let Some(input) = shell.as_mut().and_then(|shell| shell.stdin.as_mut()) else { continue };
        // A list is a unary call, whose errors have details.
        input.write_all(format!("ls\nput round{round} v\n").as_bytes()).await?;
        let group = cluster.client().group(1);
        wait_until("its write", WAIT_TIMEOUT, async || {
            Ok(group.get(format!("round{round}")).await?.ok_or(round))
        })
        .await?;
    }
    if let Some(mut shell) = shell {
        drop(shell.stdin.take());
        let output = shell.wait_with_output().await?;
        let only_greets =
            String::from_utf8_lossy(&output.stderr).lines().all(|line| line.starts_with("Connected"));
        promise!(output.status.success() && only_greets, "{output:?}");
    }
    cluster.finish()
}
