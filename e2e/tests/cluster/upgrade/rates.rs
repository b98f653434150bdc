//! The `dtkv` of an earlier release in a keyspace with rate limits, which it does not know.

use super::{EARLIER, earlier};
use crate::cluster::backups::command::{Shell, finish};
use crate::cluster::keyspaces::rates::{HOLD, limited_keyspace, saturate};
use anyhow::{Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_e2e::checker::wait::{PATIENCE, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use std::io::Write;

/// Holds the lock until there is a file `stop`, or the test has removed its directory.
const HOLDER: &str = "sh -c 'touch locked; while [ -e locked ] && [ ! -e stop ]; do sleep 0.1; done'";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_dtkv_keeps_its_lock_in_a_limited_keyspace_and_can_change_and_destroy_it() -> Result<()> {
    host::needs("a separate cluster and an earlier release");
    let Some(earlier) = earlier("dtkv") else {
        // Unlike `println!`, this is not captured by the test harness.
        writeln!(std::io::stderr(), "skipped: rate limits with an earlier dtkv: {EARLIER} is not set")?;
        return Ok(());
    };
    // Releases before 0.22.0 have no keyspaces.
    let help = tokio::process::Command::new(&earlier).args(["keyspace", "--help"]).output().await?;
    if !help.status.success() {
        return Ok(());
    }
    let options = ClusterOptions::new(3, 1).in_plaintext();
    let cluster = Cluster::start("earlier-rates", "an earlier release changes its catalog", options).await?;
    let (name, shard) = limited_keyspace(&cluster).await?;
    let mut shell = Shell::new(&cluster)?;
    shell.set("DTKV", earlier);

    let hold = HOLD.as_secs();
    let holder = shell.start(&format!(r#"exec "$DTKV" -K {name} lock held --hold {hold}s -- {HOLDER}"#))?;
    wait_until("the lock", PATIENCE, async || Ok(shell.path("locked").exists())).await?;
    // The Rust library calls the leader.
    saturate(&cluster, &name, cluster.leader(shard).await?).await?;
    shell.run("touch stop").await?;
    finish(holder).await?.success()?;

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
