//! A mirror continues after an outage of a whole side.

use super::sites::{Mirror, create, shell, wait_equal, with_parents};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::{WAIT_TIMEOUT, wait_until};
use dtkv_e2e::cluster::{Cluster, ClusterOptions};

async fn wait_for_lag(mirror: &Mirror, seconds: f64) -> Result<()> {
    wait_until("a lag", WAIT_TIMEOUT, async || Ok(mirror.metric("lag_seconds").await? > seconds)).await
}

/// The repair and the probe both search for the nodes of the source.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_that_begins_during_an_outage_of_the_source_ends_after_it() -> Result<()> {
    let mut old = Cluster::start("mirror-outage", "it stops its node", ClusterOptions::new(1, 1)).await?;
    let new = Cluster::share("mirror-outage-to", 1).await?;
    let name = format!("{}-to", new.keyspace_name());
    let source = create(&old, "from", 1, 1).await?;
    let target = create(&new, &name, 1, 1).await?;
    let shell = shell(&old, "from", &new, &name)?;
    source.put_with("p.key", "ours", with_parents()).await?;
    let mirror = Mirror::start(&shell, "--timeout 2s")?;
    mirror.wait_for("caught up").await?;
    old.node_mut(1).pause()?;
    mirror.wait_for("still trying").await?;
    target.put("p.key", "theirs").await?;
    wait_for_lag(&mirror, 6.0).await?;
    old.kill_all()?;
    old.restart_all().await?;
    source.put("p.later", "v").await?;
    wait_equal(&source, &target, "").await?;
    mirror.stop().await?;
    new.client().admin().keyspace_destroy(&name).await?;
    old.finish()?;
    new.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_grows_after_an_outage_of_the_target_has_taken_the_lock() -> Result<()> {
    let old = Cluster::share("mirror-lost-from", 1).await?;
    let mut new = Cluster::start("mirror-lost", "it stops its node", ClusterOptions::new(1, 1)).await?;
    let name = format!("{}-from", old.keyspace_name());
    let source = create(&old, &name, 0, 1).await?;
    let target = create(&new, "to", 0, 1).await?;
    let shell = shell(&old, &name, &new, "to")?;
    let mirror = Mirror::start(&shell, "--hold 2s")?;
    mirror.wait_for("caught up").await?;
    new.kill_all()?;
    source.put("key", "v").await?;
    mirror.wait_for("the lock was lost").await?;
    wait_for_lag(&mirror, 7.0).await?;
    ensure!(mirror.metric("active").await? == 0.0);
    new.restart_all().await?;
    wait_equal(&source, &target, "").await?;
    mirror.stop().await?;
    old.client().admin().keyspace_destroy(&name).await?;
    new.finish()?;
    old.finish()
}
