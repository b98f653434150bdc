//! One seed, from the start of its nodes to the last check.

use crate::checks::{self, Checks};
use crate::clients::{self, Records};
use crate::cluster::Cluster;
use crate::larger_disk;
use crate::machine::{self, network};
use crate::nemesis::Nemesis;
use crate::plan::{FAULTS_BEGIN, FAULTS_END, Plan, WORK_END};
use crate::time::{self, Ms};
use crate::trace::{self, Detail, Violation, require};
use dtkv_node_base::planted::{Mistake, Plot};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

/// The last reads begin when the last calls of the clients are over.
const READS_BEGIN: Ms = WORK_END + 2_000;
/// The cluster must have recovered from everything this long after the work, the last split or the rebalancer. Splits
/// that faults have held up run one after the other, and each takes dozens of round trips.
const CONVERGED_WITHIN: Ms = 180_000;

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The simulated time.
    pub simulated: Ms,
    /// Calls that were answered and checked.
    pub operations: u64,
    /// The faults that began, in words.
    pub faults: Vec<String>,
    /// How often each rare path was taken.
    pub reached: BTreeMap<String, u64>,
    /// The mistakes whose code the nodes have reached, by their positions in [`Mistake::ALL`].
    pub asked: Vec<usize>,
    /// The longest time for which a write waited although a majority could work.
    pub longest_wait: Ms,
    /// The first rule that was broken.
    pub violation: Option<Violation>,
    /// The hash of the timeline, and of the time and size of every packet.
    pub hash: u64,
}

/// Runs a plan on this thread, which cannot be used for anything else afterwards. Nodes may write to the directory.
pub fn run(plan: Plan, detail: Detail, directory: &Path) -> Report {
    machine::install();
    trace::set_detail(detail);
    trace::capture_log();
    time::begin_tick(0);
    time::set_drifts(&plan.setup.drifts);
    trace::event(&plan.setup.to_string());
    Plot::here().limit_sessions(plan.setup.sessions_max);
    let tick = plan.setup.tick;
    let records = Records::new(plan.setup);
    let mut cluster = Cluster::new(records.clone(), directory.to_owned(), checks::tap);
    let mut nemesis = Nemesis::new(plan.faults);
    let mut checks = Checks::default();
    let has_read = Rc::new(Cell::new(false));
    let mut enlargement = None;
    while trace::with(|trace| trace.violation.is_none()) {
        let now = time::tick();
        if now.is_multiple_of(checks::INTERVAL) && records.is_set_up.get() {
            checks.observe(&cluster);
            enlargement = enlargement.or_else(|| larger_disk::enlarge_if_needed(&cluster, &checks.replicas));
            let why_not_converged = if has_read.get() {
                checks.why_not_converged(&cluster)
            } else {
                Some("the last reads, watches or expiries have not ended".to_owned())
            };
            let Some(why) = why_not_converged else { break };
            let last_change = records.last_split_at.get().max(records.rebalancing.borrow().end);
            let deadline = WORK_END.max(last_change) + CONVERGED_WITHIN;
            require!(
                now < deadline + checks.allowance(WORK_END),
                "a cluster without faults settles",
                "{why}"
            );
        }
        match now {
            FAULTS_BEGIN => {
                require!(records.is_set_up.get(), "a cluster can be set up", "it takes too long");
                network::with(|network| network.links = records.setup.links);
            }
            FAULTS_END => cluster.administer(clients::Program::clean_up),
            READS_BEGIN => cluster.administer(|admin| {
                let has_read = has_read.clone();
                // If the creation of the spare group has failed, no leader can repair a rolled-back replica of it, and
                // a person has to decide.
                let is_spare_stuck =
                    checks.replicas.of(records.setup.spare_group()).any(|(_, status)| status.gone_back);
                async move {
                    if is_spare_stuck {
                        admin.destroy_spare_group().await;
                    }
                    admin.clone().clean_up().await;
                    clients::read_all(admin).await;
                    has_read.set(true);
                }
            }),
            _ => {}
        }
        checks.check_members(&cluster);
        cluster.raise_memory_if_asked();
        nemesis.act(&mut cluster, &checks.replicas);
        checks::check_waste(&cluster);
        cluster.run_until(now + tick);
        time::begin_tick(now + tick);
    }
    records.verify();
    // The process ends now, and nothing that its tasks would do when they are dropped is of interest.
    std::mem::forget(cluster);
    let trace = trace::with(std::mem::take);
    Report {
        simulated: time::tick(),
        operations: records.operations.get(),
        faults: nemesis.done.into_iter().chain(enlargement).collect(),
        reached: trace.counts.into_iter().map(|(path, count)| (path.to_owned(), count)).collect(),
        asked: (0..Mistake::ALL.len()).filter(|at| Plot::here().was_asked(Mistake::ALL[*at])).collect(),
        longest_wait: checks.progress.longest_wait,
        violation: trace.violation,
        hash: trace.hash,
    }
}
