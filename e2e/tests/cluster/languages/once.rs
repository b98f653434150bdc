//! In every language, each write happens once and a watch delivers it once, while nodes and connections fail.

use anyhow::{Context, Result, ensure};
use dtkv_client::v1::WatchEventsRequest;
use dtkv_e2e::checker::promise;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, LeaderFault};
use dtkv_e2e::languages::counting::{counted, watched};
use dtkv_e2e::languages::{self, Balancer, Language, Network, PATIENCE, Process};
use rustix::process::Signal;

/// A counter and its watch in each language.
struct Counting {
    counters: Vec<Process>,
    watches: Vec<Process>,
}

impl Counting {
    async fn start(address: &str, group: u32, pause_ms: u32) -> Result<Counting> {
        let mut watches = languages::start("watch LANGUAGE", address, group)?;
        for watch in &mut watches {
            watch.wait_for("LISTING").await?;
        }
        let counters = languages::start(&format!("counter LANGUAGE.count {pause_ms}"), address, group)?;
        let mut counting = Counting { counters, watches };
        counting.progress().await?;
        Ok(counting)
    }

    async fn progress(&mut self) -> Result<()> {
        for (counter, watch) in self.counters.iter_mut().zip(&mut self.watches) {
            let goal = counted(&counter.output()?)? + 5;
            counter.wait("more writes", |it| Ok(counted(&it.output()?)? >= goal)).await?;
            watch.wait("their events", |it| Ok(watched(&it.output()?)? >= goal)).await?;
        }
        Ok(())
    }

    /// Loses so many responses that some belong to writes.
    async fn lose_responses(&mut self, balancer: &Balancer) -> Result<()> {
        balancer.set(Network::LosesResponses);
        for counter in &mut self.counters {
            counter.wait("20 retries", |it| Ok(it.retries()? >= 20)).await?;
        }
        balancer.set(Network::Healthy);
        self.progress().await
    }

    /// Compares what was acknowledged with what the Rust client reads.
    async fn finish(self, cluster: &Cluster) -> Result<()> {
        let group = cluster.client().group(cluster.group()).with_timeout(PATIENCE);
        for (language, mut counter) in Language::ALL.into_iter().zip(self.counters) {
            counter.signal(Signal::KILL)?;
            let retries = counter.retries()?;
            let acknowledged = counted(&counter.exit().await?.stdout)?;
            let value = group.get(format!("{language}.count")).await?.and_then(|node| node.value);
            let stored: u64 = str::from_utf8(&value.context("the counter")?)?.parse()?;
            // The last write may have been under way.
            let agrees = stored == acknowledged || stored == acknowledged + 1;
            promise!(agrees, "{language}: {acknowledged} writes were acknowledged, {stored} happened");
            println!("{language}: {acknowledged} writes, {retries} retries");
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_that_know_only_a_node_without_a_replica_write_once_while_leaders_fail() -> Result<()> {
    let mut cluster =
        Cluster::start("languages-once", "the test kills leaders", ClusterOptions::new(5, 1)).await?;
    let voters = cluster.status(cluster.leader(1).await?, 1).await?.voters;
    let outsider =
        cluster.running().find(|node| !voters.contains(node)).context("a node without a replica")?;
    let balancer = Balancer::start(vec![cluster.node(outsider).client_address()]).await?;
    // With a short pause, faults often hit a write that is under way.
    let mut counting = Counting::start(balancer.address(), 1, 10).await?;
    counting.lose_responses(&balancer).await?;
    for fault in [LeaderFault::Kill, LeaderFault::Pause, LeaderFault::Kill] {
        let leader = fault.begin(&mut cluster, 1).await?;
        counting.progress().await.with_context(|| format!("after {fault:?} of n{leader}"))?;
        fault.end(&mut cluster, leader).await?;
        counting.progress().await?;
    }
    counting.finish(&cluster).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_responses_and_silent_connections_neither_repeat_nor_skip_anything() -> Result<()> {
    let cluster = Cluster::share("languages-connections", 1).await?;
    // Without a watch, a node keeps history for only 30 s, which a busy machine could exceed.
    let mut idle_watches = Vec::new();
    for node in cluster.node_ids() {
        let request =
            WatchEventsRequest { group_id: cluster.group(), keys: vec!["idle".into()], ..Default::default() };
        idle_watches.push(cluster.kv(node).await?.watch_events(request).await?);
    }
    let balancer = Balancer::start(cluster.endpoints()).await?;
    let mut counting = Counting::start(balancer.address(), cluster.group(), 50).await?;

    counting.lose_responses(&balancer).await?;
    balancer.silence_open_connections();
    counting.progress().await?;
    for (language, watch) in Language::ALL.iter().zip(&counting.watches) {
        let listings = watch.output()?.matches("LISTING").count();
        ensure!(listings == 1, "{language}: the watch started over instead of resuming");
    }
    counting.finish(&cluster).await?;
    cluster.finish()
}
