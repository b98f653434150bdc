//! Runs the rebalancer while nodes are drained and replica counts are requested. After the faults it must converge
//! twice: first on the small nodes, where a reported obstacle excuses a misplaced group, and then with enough memory,
//! where nothing does.

mod cargo;
mod driver;

use super::{Program, retry_until_ok};
use crate::plan::{FAULTS_BEGIN, FAULTS_END, FAULTS_FREEZE, Setup, pick};
use crate::time::{self, Ms};
use crate::trace::{ProcessId, require};
use anyhow::{Result, bail, ensure};
use driver::Driver;
use dtkv_client::Error;
use dtkv_client::admin::GroupInfo;
use dtkv_client::keyspace::CATALOG_GROUP;
use futures::future::join_all;
use rand::rngs::SmallRng;
use std::collections::BTreeSet;
use tokio::time::timeout;

const REPLICAS_DEFAULT: usize = 3;
/// A request ends before the faults do.
const REQUEST_TIMEOUT: Ms = 25_000;
/// Without faults, the rebalancer converges within this time. That includes a minute for the timeout of a stalled
/// learner.
const ENDED_WITHIN: Ms = 240_000;
/// The rebalancer has converged after this many consecutive rounds without work.
const IDLE_ROUNDS: u32 = 3;
const RETRY_AFTER: Ms = 500;

pub(crate) struct State {
    /// The replica counts that a group may have. There can be several: a failed request may still be recorded, and a
    /// request that only a minority knows may outrank a later one.
    pub counts: BTreeSet<usize>,
    /// Whether drivers must wait before they begin their steps, because the fault that rolls back a disk needs a quiet
    /// cluster.
    pub must_wait: bool,
    /// All nodes are to restart with more memory.
    pub needs_memory: bool,
    /// When the rebalancer has finished, or its deadline.
    pub end: Ms,
    pub(super) is_running: bool,
    /// The number of drivers that are taking steps.
    stepping: usize,
}

impl Default for State {
    fn default() -> State {
        State {
            counts: BTreeSet::from([REPLICAS_DEFAULT]),
            must_wait: false,
            needs_memory: false,
            end: 0,
            is_running: false,
            stepping: 0,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacles {
    Excuse,
    DoNotExcuse,
}

pub(super) async fn run(program: Program) {
    let state = &program.records.rebalancing;
    state.borrow_mut().is_running = true;
    // Loading the payload may need the additional memory to finish its keyspace.
    let (written, ()) = tokio::join!(Box::pin(cargo::load(&program)), async {
        follow_under_faults(&program).await;
        converge(&program, Obstacles::Excuse).await;
        state.borrow_mut().needs_memory = true;
        time::sleep(RETRY_AFTER).await;
    });
    undrain_all(&program).await;
    request_last_count(&program).await;
    converge(&program, Obstacles::DoNotExcuse).await;
    cargo::check(&written).await;
    let mut state = state.borrow_mut();
    state.is_running = false;
    state.end = time::now();
}

/// Drains a node for some time. If that ends after the faults have frozen, the node stays drained.
pub(super) async fn drain(program: &Program, node: ProcessId, lasts: Ms) -> Result<(), Error> {
    let node = program.client.admin().node(node as u64);
    let drained = node.set_draining(true).await;
    time::sleep(lasts.min(FAULTS_FREEZE.saturating_sub(time::now()))).await;
    while time::now() < FAULTS_FREEZE && node.set_draining(false).await.is_err() {
        time::sleep(RETRY_AFTER).await;
    }
    drained.map(drop)
}

/// Requests a replica count, and drives the groups toward it beside the other drivers.
pub(super) async fn request(program: &Program, rng: &mut SmallRng) -> Result<(), Error> {
    let count = pick(rng, counts_of(program.setup()));
    program.records.rebalancing.borrow_mut().counts.insert(count);
    let mut driver = Driver::new(program, Some(count));
    let rounds = async {
        while driver.round().await? {}
        Ok::<(), Error>(())
    };
    timeout(time::ms(REQUEST_TIMEOUT), rounds).await.unwrap_or(Ok(()))
}

fn counts_of(setup: &Setup) -> &'static [usize] {
    if setup.has_few_voters { &[1, 1, 2, 3] } else { &[3, 3, 4, 5] }
}

async fn follow_under_faults(program: &Program) {
    time::sleep(FAULTS_BEGIN.saturating_sub(time::now())).await;
    let drivers: usize = pick(&mut rand::rng(), &[1, 1, 2]);
    let following = join_all((0..drivers).map(|_| Driver::new(program, None).follow()));
    let _ = timeout(time::ms(FAULTS_END.saturating_sub(time::now())), following).await;
}

async fn undrain_all(program: &Program) {
    for node in program.setup().nodes() {
        let node = program.client.admin().node(node as u64);
        retry_until_ok("the end of a drain", async || Ok(node.set_draining(false).await?)).await;
    }
}

/// Records a last request without taking its steps, so a driver without a request must find it. All nodes answer, so
/// the request outranks all earlier ones.
async fn request_last_count(program: &Program) {
    let admin = program.client.admin();
    let count = pick(&mut rand::rng(), counts_of(program.setup()));
    let record = async || -> Result<()> {
        let mut plan = Box::pin(admin.plan_rebalance(&[], Some(count))).await?;
        ensure!(plan.absent_nodes().next().is_none(), "a node does not answer");
        plan.steps.clear();
        Ok(Box::pin(admin.rebalance(&plan, |_| ())).await?)
    };
    retry_until_ok("the last request for a count", record).await;
    program.records.rebalancing.borrow_mut().counts = BTreeSet::from([count]);
}

async fn converge(program: &Program, obstacles: Obstacles) {
    program.records.rebalancing.borrow_mut().end = time::now() + ENDED_WITHIN;
    let mut driver = Driver::new(program, None);
    let mut why = "its first round has not ended".to_owned();
    let rounds = async {
        let mut idle_rounds = 0;
        while idle_rounds < IDLE_ROUNDS {
            match idle_round(program, &mut driver, obstacles).await {
                Ok(()) => idle_rounds += 1,
                Err(error) => (idle_rounds, why) = (0, error.to_string()),
            }
            time::sleep(RETRY_AFTER).await;
        }
    };
    let has_ended = timeout(time::ms(ENDED_WITHIN), rounds).await.is_ok();
    require!(has_ended, "the rebalancer ends with every group at its count", "{why}");
}

/// Fails if the round had work to do, or if a group is not as it should be.
async fn idle_round(program: &Program, driver: &mut Driver<'_>, obstacles: Obstacles) -> Result<()> {
    driver.round().await?;
    let Some(plan) = driver.last_plan() else { bail!("it has no plan") };
    ensure!(plan.steps.is_empty(), "it still plans {:?}", plan.steps);
    let admin = program.client.admin().with_shards();
    let mut keeping = Vec::new();
    for node in admin.nodes().await? {
        if !node.identity?.draining {
            keeping.push(node.address.node_id);
        }
    }
    let groups = admin.groups().await?.groups;
    let counts = program.records.rebalancing.borrow().counts.clone();
    for group in groups.iter().filter(|group| is_defined(group)) {
        let named = plan.obstacles.iter().find(|(named, _)| named.group_id == group.group_id);
        ensure!(
            is_placed(group, &counts, &keeping) || (named.is_some() && obstacles == Obstacles::Excuse),
            "{} has the voters {:?}; its count is one of {counts:?}, {keeping:?} keep replicas, and its obstacle is {:?}",
            group.name(),
            group.voters,
            named.map(|(_, why)| why)
        );
    }
    Ok(())
}

/// Whether a group is in service. The child of a split is not until the cutover.
fn is_defined(group: &GroupInfo) -> bool {
    group.is_numbered() || group.group_id == CATALOG_GROUP || group.shard().is_some()
}

/// Whether a group has its count of voters, all loaded and on nodes that are not draining.
fn is_placed(group: &GroupInfo, counts: &BTreeSet<usize>, keeping: &[u64]) -> bool {
    let is_loaded =
        |node: &u64| group.replicas.iter().any(|it| it.node_id == *node && it.unloaded_bytes == 0);
    counts.iter().any(|count| group.voters.len() == keeping.len().min(*count))
        && group.voters.iter().all(|node| keeping.contains(node) && is_loaded(node))
}
