//! Randomized fault injection on whole replicas of one group in one process, with real stores, engines and streams. A
//! seed decides what happens to the messages between them, which nodes crash and when, which of them lead, and which
//! are members. A crash loses everything that was not synced.
//!
//! The clock is the real one, with short timeouts. A paused clock would run ahead whenever all tasks wait,
//! and they wait for every sync, which happens on engine threads that the runtime does not know: every
//! election would be over before the first vote is on disk. So a seed causes the same faults in the same
//! order, but not the same interleaving. No assertion depends on time.
//!
//! `DTKV_SIMULATION_SEEDS=100 e2e/test node/raft simulation` runs more seeds,
//! `DTKV_SIMULATION_SEEDS=17..18` runs a certain one. When a seed fails, the message names it and what it
//! did.

mod audit;
mod clients;
mod cluster;
mod nemesis;
mod network;
mod planted;
mod scenarios;
mod stream;

use clients::Clients;
use cluster::{Cluster, Setup, runtime};
use dtkv_checker::wait::eventually;
use dtkv_node_base::planted::Plot;
use nemesis::Nemesis;
use std::collections::BTreeMap;
use std::time::Duration;

const FAULTS: usize = 14;
const SEEDS: u32 = 8;
/// Simulations that run at the same time. They mostly wait.
const AT_ONCE: usize = 4;
const CLIENTS: u32 = 4;

/// The result of one seed.
struct Report {
    violations: Vec<String>,
    done: Vec<String>,
    counts: BTreeMap<&'static str, u64>,
    answered: usize,
}

fn simulate(seed: u64) -> Report {
    let plot = Plot::default();
    plot.enter();
    let runtime = runtime(&plot);
    let report = runtime.block_on(run(seed, plot));
    runtime.shutdown_timeout(Duration::from_secs(10));
    report
}

async fn run(seed: u64, plot: Plot) -> Report {
    let cluster = Cluster::start(Setup::new(seed, 4), plot).await;
    let watch = tokio::spawn(cluster.clone().watch());
    let clients = Clients::new(cluster.clone());
    let mut working = tokio::task::JoinSet::new();
    for number in 0..CLIENTS {
        working.spawn(clients.clone().work(number, seed));
    }
    let mut nemesis = Nemesis::new(cluster.clone(), seed);
    nemesis.work(FAULTS).await;
    clients.stop();
    while let Some(ended) = working.join_next().await {
        if let Err(error) = ended {
            cluster.network.audit.violation(format!("a client got an answer that cannot be: {error}"));
        }
    }
    clients.read_all().await;
    let leader = cluster.leader().await;
    eventually("everybody has everything", || async {
        let Some(group) = cluster.group(leader) else { return false };
        let status = group.status_now();
        let members: Vec<u64> = status.voters.iter().chain(&status.learners).copied().collect();
        let index = |id: &u64| cluster.group(*id).map_or(0, |group| group.status_now().applied_index);
        members.iter().all(|id| index(id) == status.last_index) || !group.is_leader()
    })
    .await;
    watch.abort();
    let (wrong, answered) = clients.verdict();
    let mut violations = cluster.network.audit.violations();
    violations.extend(wrong);
    let is_alarmed = |id: &u64| cluster.store(*id).is_some_and(|store| store.0.transport.disks().era() > 0);
    violations.extend(
        cluster.ids().into_iter().filter(is_alarmed).map(|id| format!("n{id} took a crash for a loss")),
    );
    let mut counts = cluster.network.counts();
    counts.insert("terms", cluster.network.audit.terms() as u64);
    counts.insert("woken", cluster.woken());
    counts.insert("comparisons", cluster.comparisons());
    cluster.stop().await;
    Report { violations, done: nemesis.done, counts, answered }
}

/// The seeds to run.
fn seeds() -> Vec<u64> {
    let Ok(text) = std::env::var("DTKV_SIMULATION_SEEDS") else {
        return (0..dtkv_checker::seeds::at_least(SEEDS).into()).collect();
    };
    let number = |text: &str| text.trim().parse::<u64>().expect("DTKV_SIMULATION_SEEDS is N or FROM..TO");
    match text.split_once("..") {
        Some((from, to)) => (number(from)..number(to)).collect(),
        None => (0..number(&text)).collect(),
    }
}

#[test]
fn nothing_that_a_seed_does_breaks_a_promise() {
    let all = seeds();
    let mut counts: BTreeMap<&'static str, u64> = BTreeMap::new();
    let mut answered = 0;
    for some in all.chunks(AT_ONCE) {
        let running: Vec<_> =
            some.iter().map(|&seed| (seed, std::thread::spawn(move || simulate(seed)))).collect();
        for (seed, thread) in running {
            let Ok(report) = thread.join() else { panic!("seed {seed} did not come to an end") };
            let wrong = report.violations.join("\n  ");
            let done = report.done.join("\n  ");
            assert!(wrong.is_empty(), "seed {seed}:\n  {wrong}\nafter\n  {done}\n{:?}", report.counts);
            report.counts.into_iter().for_each(|(what, count)| *counts.entry(what).or_default() += count);
            answered += report.answered;
        }
    }
    println!("{} seeds: {answered} answers, {counts:?}", all.len());
    for what in ["lost", "doubled", "snapshots begun", "snapshots installed", "terms", "woken", "comparisons"]
    {
        assert!(counts.get(what).is_some_and(|count| *count > 0), "nothing was proved about: {what}");
    }
    assert!(answered > 100 * all.len(), "only {answered} answers");
}
