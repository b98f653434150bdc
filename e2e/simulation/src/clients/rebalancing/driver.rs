//! One process of `dtkv cluster rebalance --follow`, with the same calls. During the faults it is cancelled at random.

use crate::clients::{Program, Records};
use crate::plan::{FAULTS_END, FAULTS_FREEZE, log_uniform, pick};
use crate::time::{self, Ms};
use crate::trace::{self, conditions};
use dtkv_client::Error;
use dtkv_client::admin::Admin;
use dtkv_client::admin::rebalance::{Plan, SplitRule, Step};
use std::ops::Range;

const ROUND_STEPS_MAX: usize = 16;
/// Longer than the interval of the real command, because cluster surveys would otherwise be most of the work of a seed.
const ROUND_INTERVAL: Range<Ms> = 2_000..6_000;
/// The default of the command, and a short `--timeout`.
const CHANGE_TIMEOUTS: [Ms; 2] = [60_000, 10_000];
const SPLIT_BYTES: u64 = 192 << 10;
/// A substring of the obstacle that a plan reports if a node lacks memory for a group.
const LACKS_MEMORY: &str = "of memory for it";
/// A substring of the error for a learner that does not fit, and the suffix of that error if the learner has been
/// removed.
const CANNOT_LOAD: (&str, &str) = ("the new replica does not fit on", "add a larger node");

pub(super) struct Driver<'a> {
    records: &'a Records,
    admin: Admin,
    count: Option<usize>,
    /// The previous plan, which carries the failed learners over to the next one.
    last: Option<Plan>,
}

/// Counts a driver as busy until its steps end or are cancelled.
struct Stepping<'a>(&'a Records);

impl<'a> Stepping<'a> {
    async fn begin(records: &'a Records) -> Stepping<'a> {
        while records.rebalancing.borrow().must_wait && time::now() < FAULTS_FREEZE {
            time::sleep(200).await;
        }
        records.admin.borrow_mut().busy += 1;
        let mut state = records.rebalancing.borrow_mut();
        state.stepping += 1;
        if state.stepping > 1 {
            trace::count(conditions::TWO_DRIVERS);
        }
        Stepping(records)
    }
}

impl Drop for Stepping<'_> {
    fn drop(&mut self) {
        self.0.admin.borrow_mut().busy -= 1;
        self.0.rebalancing.borrow_mut().stepping -= 1;
    }
}

impl<'a> Driver<'a> {
    /// A driver that requests `count` replicas for all groups, if that is given.
    pub fn new(program: &'a Program, count: Option<usize>) -> Driver<'a> {
        let change_timeout = time::ms(pick(&mut rand::rng(), &CHANGE_TIMEOUTS));
        let admin = program.client.admin().with_shards().with_change_timeout(change_timeout);
        Driver { records: &program.records, admin, count, last: None }
    }

    /// The previous plan. A cancellation forgets it, as a new process would.
    pub fn last_plan(&self) -> Option<&Plan> {
        self.last.as_ref()
    }

    /// Runs rounds forever.
    pub async fn follow(mut self) {
        loop {
            match self.round().await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => trace::event(&format!("the rebalancer failed: {error}")),
            }
            time::sleep(rand::random_range(ROUND_INTERVAL)).await;
        }
    }

    /// Plans, takes the first steps, and begins a split if one is needed. Returns whether a step is done.
    pub async fn round(&mut self) -> Result<bool, Error> {
        let plan = self.plan().await?;
        let is_cancelled = !plan.steps.is_empty() && time::now() < FAULTS_END && rand::random_bool(0.25);
        let steps = self.take_steps(&plan);
        let outcome = if is_cancelled {
            tokio::time::timeout(time::ms(log_uniform(&mut rand::rng(), 50, 3_000)), steps).await.ok()
        } else {
            Some(steps.await)
        };
        let Some(outcome) = outcome else {
            trace::event("the rebalancer is cancelled");
            trace::count(conditions::DRIVER_CANCELLED);
            self.last = None;
            return Ok(false);
        };
        self.last = Some(plan);
        let rule = SplitRule { bytes: SPLIT_BYTES, ..SplitRule::default() };
        if let Err(error) = Box::pin(self.admin.split_where_needed(rule)).await {
            trace::event(&format!("the automatic split failed: {error}"));
        }
        outcome
    }

    async fn plan(&self) -> Result<Plan, Error> {
        let mut plan = match &self.last {
            Some(last) => Box::pin(self.admin.plan_again(last)).await?,
            None => Box::pin(self.admin.plan_rebalance(&[], self.count)).await?,
        };
        plan.steps.truncate(ROUND_STEPS_MAX);
        for step in &plan.steps {
            trace::event(&format!("the rebalancer plans {:?}", step.change));
        }
        for (group, why) in &plan.obstacles {
            trace::event(&format!("the rebalancer says that {} {why}", group.name()));
        }
        if plan.obstacles.iter().any(|(_, why)| why.contains(LACKS_MEMORY)) {
            trace::count(conditions::MEMORY_SHORTFALL);
        }
        Ok(plan)
    }

    async fn take_steps(&self, plan: &Plan) -> Result<bool, Error> {
        let _stepping = if plan.steps.is_empty() { None } else { Some(Stepping::begin(self.records).await) };
        let mut is_any_done = false;
        let done = |step: &Step| {
            is_any_done = true;
            trace::event(&format!("the rebalancer has done {:?}", step.change));
            if step.change.add.is_some() && step.change.remove.is_some() {
                trace::count(conditions::REPLICA_MOVED);
            }
        };
        let outcome = Box::pin(self.admin.rebalance(plan, done)).await;
        let is_removal = |line: &str| line.contains(CANNOT_LOAD.0) && line.ends_with(CANNOT_LOAD.1);
        if outcome.as_ref().is_err_and(|error| error.message().lines().any(is_removal)) {
            trace::count(conditions::UNLOADED_LEARNER_REMOVED);
        }
        outcome.map(|()| is_any_done)
    }
}
