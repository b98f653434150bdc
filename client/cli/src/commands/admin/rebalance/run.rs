//! Executes a rebalance plan, and plans again until nothing is left to do.

use super::display;
use crate::commands::admin::keyspace::explained;
use crate::context::Context;
use crate::output::count;
use dtkv_cli::error::CommandError;
use dtkv_client::Error;
use dtkv_client::admin::Admin;
use dtkv_client::admin::rebalance::{Plan, Step};
use dtkv_client::v1::failure::Reason;
use std::time::Duration;

/// The most plans per command. A failed learner, an election or a concurrent rebalance makes another plan necessary.
const PLANS_MAX: u32 = 8;
/// Time for an election after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const REPEAT: &str = "It is safe to repeat the command.";

/// The result of all plans of one command.
pub struct Run {
    pub done: Vec<Step>,
    /// The plan for the cluster as it is now.
    pub rest: Plan,
    /// The error of the last executed plan, which has already been printed to standard error.
    pub failure: Option<Error>,
}

impl Run {
    /// Fails if steps that the command needs are left, or a step with an unknown outcome has left an obstacle.
    pub fn check_finished(&self, has_steps_left: bool) -> Result<(), CommandError> {
        let is_unknown = self.failure.as_ref().is_some_and(|error| !error.is_definite());
        let is_unfinished = has_steps_left || is_unknown && !self.rest.obstacles.is_empty();
        if !is_unfinished {
            return Ok(());
        }
        let done = count(self.done.len(), "step");
        let left = self.rest.steps.len();
        let lines = [vec![format!("stopped after {done}, with {left} left")], display::obstacles(&self.rest)];
        Err(CommandError::unfinished(lines.concat().join("\n")).with_advice(REPEAT))
    }
}

pub async fn execute(context: &Context, admin: &Admin, plan: Plan) -> Result<Run, CommandError> {
    let mut run = Run { done: Vec::new(), rest: plan, failure: None };
    let outcome = take_plans(context, admin, &mut run).await;
    admin.share_groups().await;
    outcome.map(|()| run)
}

async fn take_plans(context: &Context, admin: &Admin, run: &mut Run) -> Result<(), CommandError> {
    if run.rest.steps.is_empty() {
        // Even a plan without steps may have a replica count to record.
        return admin.rebalance(&run.rest, |_| ()).await.map_err(explained);
    }
    for number in 1..=PLANS_MAX {
        if number > 1 {
            eprintln!("planning again: {}", count(run.rest.steps.len(), "step"));
        }
        run.failure = take_steps(admin, &run.rest, &mut run.done).await.err();
        match &run.failure {
            Some(error) if error.reason() == Reason::Forbidden && run.done.is_empty() => {
                return Err(explained(error.clone()));
            }
            Some(error) => {
                eprintln!("{}", error.message());
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            None => {}
        }
        let next = admin.plan_again(&run.rest).await;
        let stopped = format!("stopped after {}", count(run.done.len(), "step"));
        let next = next.map_err(|error| CommandError::after(&error, stopped).with_advice(REPEAT))?;
        let is_final = next.steps.is_empty() || context.settings.has_timeout && repeats_wait(run, &next);
        run.rest = next;
        if is_final {
            break;
        }
    }
    if run.failure.is_some() { record_count(admin, run).await } else { Ok(()) }
}

/// Records the new replica count, without taking any step. A plan's steps run even if recording the count failed, but
/// the command is not done without it.
async fn record_count(admin: &Admin, run: &mut Run) -> Result<(), CommandError> {
    let steps = std::mem::take(&mut run.rest.steps);
    let recorded = admin.rebalance(&run.rest, |_| ()).await;
    run.rest.steps = steps;
    let stopped = format!("stopped after {}", count(run.done.len(), "step"));
    recorded.map_err(|error| CommandError::after(&error, stopped).with_advice(REPEAT))
}

/// Whether the next plan would only repeat the waits for nodes or leaders that have just timed out.
fn repeats_wait(run: &Run, next: &Plan) -> bool {
    let has_waited = |error: &Error| matches!(error.reason(), Reason::Timeout | Reason::GroupNotReady);
    let was_planned = |step: &Step| run.rest.steps.iter().any(|earlier| earlier.change == step.change);
    run.failure.as_ref().is_some_and(has_waited) && next.steps.iter().all(was_planned)
}

async fn take_steps(admin: &Admin, plan: &Plan, done: &mut Vec<Step>) -> Result<(), Error> {
    let all = done.len() + plan.steps.len();
    let progress = |step: &Step| {
        done.push(step.clone());
        eprintln!("{} of {all}: {}", done.len(), display::line(step));
    };
    admin.rebalance(plan, progress).await
}
