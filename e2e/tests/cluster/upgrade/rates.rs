//! The Rust library, the `dtkv` and a node of an earlier release in a keyspace with rate limits, which they do not know.

use super::{EARLIER, earlier};
use crate::cluster::backups::command::Shell;
use crate::cluster::keyspaces::rates::{limited_keyspace, saturate_with_library};
use crate::cluster::plain_client::with;
use anyhow::{Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::metadata::KEYSPACE;
use dtkv_client::v1::{Code, PutRequest};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, poll_slowly, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

/// The directory with the programs of the earlier release, or `None` if the test is to be skipped.
fn earlier_programs() -> Result<Option<PathBuf>> {
    host::needs("a separate cluster and an earlier release");
    // `e2e/upgrades` builds this program for 0.24.0 and later.
    let directory = earlier("").filter(|directory| directory.join("dtkv-saturate").is_file());
    if directory.is_none() {
        // Unlike `println!`, this is not captured by the test harness.
        writeln!(std::io::stderr(), "skipped: rate limits: {EARLIER} names no directory with dtkv-saturate")?;
    }
    Ok(directory)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_client_keeps_its_lock_at_the_limit_and_can_change_and_destroy_the_keyspace() -> Result<()>
{
    let Some(programs) = earlier_programs()? else { return Ok(()) };
    let options = ClusterOptions::new(3, 1).in_plaintext();
    let cluster = Cluster::start("earlier-rates", "an earlier release changes its catalog", options).await?;
    let (name, _) = limited_keyspace(&cluster).await?;
    saturate_with_library(&cluster, &name, &programs.join("dtkv-saturate")).await?;

    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV", programs.join("dtkv"));
    let admin = cluster.client().admin();
    shell.run(&format!(r#""$DTKV" keyspace set {name} --quota 64MiB"#)).await?;
    let listed = admin.keyspaces(true).await?;
    ensure!(listed.keyspaces.iter().map(|entry| entry.quota_bytes).eq([64_u64 << 20]), "{listed:?}");
    ensure!(listed.rate_limits.len() == 1, "{listed:?}");

    shell.run(&format!(r#""$DTKV" keyspace destroy {name} --yes"#)).await?;
    // The earlier release leaves the limits in the catalog, and a new keyspace must not inherit them.
    admin.keyspace_create(&NewKeyspace::new(&name)).await?;
    let listed = admin.keyspaces(true).await?;
    ensure!(listed.keyspaces.iter().map(|entry| entry.quota_bytes).eq([0_u64]), "{listed:?}");
    ensure!(listed.rate_limits.is_empty(), "{listed:?}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_node_serves_a_limited_keyspace_and_is_reported_for_not_enforcing_it() -> Result<()> {
    let Some(programs) = earlier_programs()? else { return Ok(()) };
    // An earlier release may be unable to open today's data, so all nodes start with it.
    let program = Some(programs.join("dtkv-node"));
    let options = ClusterOptions { program, ..ClusterOptions::new(3, 1).in_plaintext() };
    let mut cluster =
        Cluster::start("mixed-rates", "the test changes the release of its nodes", options).await?;
    if cluster.admin(3).identity().await?.health.is_some_and(|health| health.enforces_rate_limits) {
        writeln!(std::io::stderr(), "skipped: the earlier release enforces rate limits")?;
        return cluster.finish();
    }
    for node in [1, 2] {
        cluster.node_mut(node).terminate(Duration::from_secs(15)).await?;
        cluster.node_mut(node).program = None;
        cluster.restart(node).await?;
        cluster.leader(1).await?;
    }
    let (name, _) = limited_keyspace(&cluster).await?;

    let put = PutRequest { key: "key".into(), value: "v".into(), ..Default::default() };
    wait_until("a put through the earlier node", WAIT_TIMEOUT, async || {
        let answer = cluster.kv(3).await?.put(with(KEYSPACE, &name, put.clone())).await?.into_inner();
        ensure!(answer.code() == Code::Success, "{answer:?}");
        Ok(())
    })
    .await?;
    ensure!(cluster.client().keyspace(&name).with_timeout(WAIT_TIMEOUT).get("key").await?.is_some());

    let shell = Shell::new(&cluster)?;
    let finding = format!("n3 does not enforce the rate limits of keyspace {name}.");
    poll_slowly("the status names the earlier node", WAIT_TIMEOUT, async || {
        // A finding can change the exit code.
        let status = shell.run("dtkv status -o json || true").await?;
        ensure!(status.contains(&finding), "{status}");
        Ok(())
    })
    .await?;
    cluster.finish()
}
