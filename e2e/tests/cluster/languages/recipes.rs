//! The recipes in `client/examples/rust` keep what `client/docs/recipes.md` promises, while nodes and contenders are killed.

use anyhow::{Context, Result, ensure};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Group, ListOptions, Node, PutOptions};
use dtkv_e2e::checker::promise;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::cluster::{Cluster, ClusterOptions, host};
use dtkv_e2e::languages::{Language, Process, WAIT_TIMEOUT};
use futures::TryStreamExt;
use rustix::process::Signal;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

const KEYSPACE: &str = "recipes";
const CONTENDERS: usize = 16;
/// Each round kills one node and this many contenders, which are replaced.
const KILLED_IN_A_ROUND: usize = 3;
const PERMITS: usize = 4;
const JOB_INTERVAL: Duration = Duration::from_millis(50);

/// The processes that run one recipe.
struct Contenders {
    command: String,
    endpoints: String,
    running: Vec<Process>,
    /// The output of the killed contenders.
    earlier_lines: Vec<String>,
    killed: usize,
}

impl Contenders {
    fn start(cluster: &Cluster, command: &str) -> Result<Contenders> {
        let mut all = Contenders {
            command: command.to_owned(),
            endpoints: cluster.endpoints().join(","),
            running: Vec::new(),
            earlier_lines: Vec::new(),
            killed: 0,
        };
        all.fill()?;
        Ok(all)
    }

    fn fill(&mut self) -> Result<()> {
        let environment = [("DTKV_ENDPOINTS", self.endpoints.as_str()), ("DTKV_KEYSPACE", KEYSPACE)];
        while self.running.len() < CONTENDERS {
            self.running.push(Language::Rust.start(
                &host::program_directory()?,
                &self.command,
                &environment,
            )?);
        }
        Ok(())
    }

    async fn kill(&mut self, count: usize) -> Result<()> {
        for mut process in self.running.drain(..count) {
            process.signal(Signal::KILL)?;
            let output = process.exit().await?;
            ensure!(output.code.is_none(), "a contender has ended by itself: {output:?}");
            self.earlier_lines.extend(output.stdout.lines().map(String::from));
            self.killed += 1;
        }
        Ok(())
    }

    fn line_count(&self) -> Result<usize> {
        let counts = self.running.iter().map(|process| Ok(process.output()?.lines().count()));
        Ok(self.earlier_lines.len() + counts.sum::<Result<usize>>()?)
    }

    async fn progress(&self) -> Result<()> {
        let goal = self.line_count()? + CONTENDERS;
        let what = format!("progress of {}", self.command);
        wait_until(&what, WAIT_TIMEOUT, async || Ok(self.line_count()? >= goal)).await
    }

    /// Kills and restarts every node, so also the leader.
    async fn endure(&mut self, cluster: &mut Cluster) -> Result<()> {
        for node in cluster.node_ids() {
            self.progress().await?;
            cluster.node_mut(node).kill()?;
            self.kill(KILLED_IN_A_ROUND).await?;
            self.fill()?;
            self.progress().await?;
            cluster.restart(node).await?;
        }
        Ok(())
    }
}

async fn counter(cluster: &mut Cluster, store: &Group) -> Result<()> {
    let mut all = Contenders::start(cluster, "counter count 20")?;
    all.endure(cluster).await?;
    all.kill(CONTENDERS).await?;
    let numbers =
        all.earlier_lines.iter().map(|line| line.parse()).collect::<Result<BTreeSet<usize>, _>>()?;
    promise!(numbers.len() == all.earlier_lines.len(), "a number was given out twice");
    let stored: usize = store.get_text("count").await?.context("no counter")?.parse()?;
    promise!(numbers.last() <= Some(&stored), "an increment was lost");
    // Only a contender that is killed can leave a number unreported.
    promise!(stored <= numbers.len() + all.killed, "{} increments have counted to {stored}", numbers.len());
    Ok(())
}

async fn semaphore(cluster: &mut Cluster) -> Result<()> {
    let mut all = Contenders::start(cluster, &format!("semaphore pool {PERMITS} 200"))?;
    all.endure(cluster).await?;
    all.kill(CONTENDERS).await?;
    let mut changes: Vec<(u64, isize)> = Vec::new();
    for line in &all.earlier_lines {
        let (began, ended) =
            line.strip_prefix("worked ").and_then(|it| it.split_once(' ')).context("no times")?;
        changes.extend([(began.parse()?, 1), (ended.parse()?, -1)]);
    }
    changes.sort_unstable();
    let mut holders = 0_usize;
    let mut most = 0;
    for (_, change) in changes {
        holders = holders.strict_add_signed(change);
        most = most.max(holders);
    }
    promise!(most <= PERMITS, "{most} contenders held {PERMITS} permits");
    ensure!(most > 1, "only one contender worked at a time");
    Ok(())
}

async fn queue(cluster: &mut Cluster, store: &Group) -> Result<()> {
    let list =
        async |directory| store.list_all(directory, ListOptions::default()).try_collect::<Vec<Node>>().await;
    let mut all = Contenders::start(cluster, "queue mail 50")?;
    let mut jobs = 0;
    let is_done = Cell::new(false);
    let produce = async {
        while !is_done.get() {
            let options = PutOptions { create_parents: true, expect_index: None };
            store.put_with(format!("mail.jobs.{jobs:06}"), "text", options).await?;
            jobs += 1;
            tokio::time::sleep(JOB_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let faults = async { all.endure(cluster).await.map(|()| is_done.set(true)) };
    tokio::try_join!(produce, faults)?;
    wait_until("an empty queue", WAIT_TIMEOUT, async || Ok(list("mail.jobs").await?.is_empty())).await?;
    all.kill(CONTENDERS).await?;
    let results = list("mail.results").await?;
    promise!(results.len() == jobs, "{jobs} jobs have {} results", results.len());
    for result in results {
        promise!(result.create_index == result.update_index, "{result:?} was written twice");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_counter_a_semaphore_and_a_queue_survive_the_death_of_nodes_and_contenders() -> Result<()> {
    let options = ClusterOptions::new(3, 1).in_plaintext();
    let mut cluster = Cluster::start("languages-recipes", "the test kills nodes", options).await?;
    cluster.client().admin().keyspace_create(&NewKeyspace::new(KEYSPACE)).await?;
    let store = cluster.client().keyspace(KEYSPACE).with_timeout(WAIT_TIMEOUT);
    counter(&mut cluster, &store).await?;
    semaphore(&mut cluster).await?;
    queue(&mut cluster, &store).await?;
    cluster.finish()
}
