//! Executes the steps of a plan. A failed step cancels only the later steps of its own group.

use super::{Plan, Step};
use crate::admin::membership::{Driver, Fault, Goal, Outcome};
use crate::admin::{Admin, GroupInfo, planner_input};
use crate::error::Error;
use crate::text;
use crate::v1::failure::Reason;
use dtkv_planner::ReplicaCount;
use futures::future::join_all;
use std::collections::BTreeSet;

/// Steps of different groups run concurrently, up to this number and to `BYTES_AT_ONCE` of copied data.
const STEPS_AT_ONCE: usize = 8;
const BYTES_AT_ONCE: u64 = 16 << 20;
/// The most failed steps that an error names.
const FAILURES_NAMED_MAX: usize = 8;

impl Admin {
    /// Carries out a plan, and calls `done` after each step. It takes as long as the groups are large. A step that
    /// another driver has outdated is skipped, so only [`Admin::plan_again`] shows whether anything is left to do.
    ///
    /// # Errors
    /// A failed step does not stop the other groups. The final error has one line for each failed step, and is definite
    /// if all their outcomes are known. A new replica count that cannot be recorded gets a line too, and then no group
    /// goes below its old count.
    pub async fn rebalance(&self, plan: &Plan, mut done: impl FnMut(&Step) + Send) -> Result<(), Error> {
        let mut rest = plan.steps.clone();
        let mut failures = Vec::new();
        match Box::pin(self.record_count(plan)).await {
            Ok(()) => {}
            Err(error) if error.reason() == Reason::Forbidden => return Err(error),
            // The catalog may need one of the repairs before it accepts writes again.
            Err(error) => {
                rest.retain(|step| !goes_below(step.goal, recorded_voters(plan, step)));
                failures.push(error.context("recording the replica count"));
            }
        }
        while !rest.is_empty() {
            let count = concurrent_steps(&rest);
            let steps: Vec<Step> = rest.drain(..count).collect();
            let running: Vec<_> = steps.iter().map(|step| Box::pin(self.take_step(plan, step))).collect();
            let outcomes = join_all(running).await;
            for (step, outcome) in steps.iter().zip(outcomes) {
                let blocked = blocked_groups(step, &outcome, &rest);
                rest.retain(|later| !blocked.contains(&later.change.group));
                match record_outcome(plan, step, outcome) {
                    Ok(true) => done(step),
                    Ok(false) => {}
                    Err(error) if error.reason() == Reason::Forbidden => return Err(error),
                    Err(error) => failures.push(error.context(&step.name)),
                }
            }
        }
        combined(&failures).map_or(Ok(()), Err)
    }

    /// Records the requested replica count. A service carries out a plan every few seconds, so this writes only if a
    /// group has another count.
    async fn record_count(&self, plan: &Plan) -> Result<(), Error> {
        let (survey, Some(count)) = (&plan.survey, plan.request.count) else { return Ok(()) };
        let groups: Vec<&GroupInfo> = survey.report.groups.iter().collect();
        let is_recorded = groups.iter().all(|group| {
            survey.known.replica_count(group) == ReplicaCount::requested(count)
                || planner_input::is_of_unfinished_keyspace(survey, group)
        });
        if is_recorded { Ok(()) } else { self.record_replica_count(survey, &groups, count).await }
    }

    async fn take_step(&self, plan: &Plan, step: &Step) -> Result<Outcome, Error> {
        let Some(group) = plan.survey.group(step.change.group) else { return Ok(Outcome::Outdated) };
        let answering = |id: Option<u64>| plan.survey.nodes.iter().find(|node| Some(node.node_id) == id);
        let new = answering(step.change.add).and_then(|node| node.address.clone());
        let removed = if step.is_completion() {
            planner_input::leftovers(group)
        } else {
            Vec::from_iter(answering(step.change.remove).map(|node| node.node_id))
        };
        let mut driver = Driver::new(self, group.group_id, planner_input::generation_of(group));
        // A survey can reach a node just before another driver adds it, and the leader just after.
        let is_missing_learner = |node: &u64| group.missing.contains(node) && group.learners.contains(node);
        if let Some(node) = step.change.remove.filter(is_missing_learner)
            && driver.generation_on(node).await?.is_some()
        {
            return Ok(Outcome::Outdated);
        }
        let outcome = driver.reach(step.goal, new.as_ref()).await?;
        if matches!(outcome, Outcome::Reached) {
            for node in removed {
                driver.destroy_removed(node).await?;
            }
        }
        Ok(outcome)
    }
}

/// The number of voters that the group of a step should have without the request of the plan.
fn recorded_voters(plan: &Plan, step: &Step) -> usize {
    let group = plan.survey.group(step.change.group);
    group.map_or(0, |group| plan.survey.known.replica_count(group).target(group.voters.len()))
}

/// Whether a goal removes a voter without a replacement, and leaves fewer than these.
fn goes_below(goal: Goal, voters: usize) -> bool {
    goal.add.is_none() && goal.remove.is_some() && goal.voters < voters
}

/// The groups whose later steps must wait for the next plan.
fn blocked_groups(step: &Step, outcome: &Result<Outcome, Error>, rest: &[Step]) -> BTreeSet<u32> {
    let mut blocked = BTreeSet::from([step.change.group]);
    match outcome {
        Ok(Outcome::Reached) => blocked.clear(),
        // A leftover replica that stays must not hold up a repair.
        Err(_) if step.is_completion() => blocked.clear(),
        // Each of these steps would wait for the node again.
        Ok(Outcome::LearnerFailed(failure)) if failure.fault == Fault::NodeStalled => {
            let to_node = rest.iter().filter(|later| later.change.add == Some(failure.node));
            blocked.extend(to_node.map(|later| later.change.group));
        }
        _ => {}
    }
    blocked
}

/// Records a failure in the backoff state for the next plans. Returns whether the step is done.
fn record_outcome(plan: &Plan, step: &Step, outcome: Result<Outcome, Error>) -> Result<bool, Error> {
    let mut backoff = plan.backoff.lock();
    let id = step.change.group;
    backoff.failed_groups.remove(&id);
    match outcome {
        Ok(Outcome::Reached) => Ok(true),
        Ok(Outcome::Outdated) => Ok(false),
        Ok(Outcome::LearnerFailed(failure)) => {
            backoff.record(id, &failure, &plan.placement_input);
            Err(failure.into_error())
        }
        Err(error) => {
            backoff.failed_groups.insert(id);
            Err(error)
        }
    }
}

fn combined(failures: &[Error]) -> Option<Error> {
    let worst = failures.iter().min_by_key(|error| error.is_definite())?;
    let named = failures.iter().take(FAILURES_NAMED_MAX);
    let mut lines: Vec<String> = named.map(|error| error.message().to_owned()).collect();
    if failures.len() > lines.len() {
        lines.push(format!("{} failed too", text::count(failures.len() - lines.len(), "more step")));
    }
    Some(if worst.is_definite() {
        Error::did_not_happen(worst.reason(), lines.join("\n"))
    } else {
        Error::outcome_unknown(worst.reason(), lines.join("\n"))
    })
}

/// How many of the first steps can run at once. A large one may need the headroom that the one before it frees.
fn concurrent_steps(steps: &[Step]) -> usize {
    let joins = |at: &usize| {
        steps[..=*at].iter().map(|step| step.bytes).sum::<u64>() <= BYTES_AT_ONCE
            && steps[..*at].iter().all(|earlier| earlier.change.group != steps[*at].change.group)
    };
    1 + (1..steps.len().min(STEPS_AT_ONCE)).take_while(joins).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_removal_below_the_old_count_needs_the_new_one() {
        let goal = |add, remove, voters| Goal { add, remove, voters };
        assert!(goes_below(goal(None, Some(3), 2), 3));
        for other in [
            goal(None, Some(4), 3),
            goal(Some(4), None, 2),
            goal(Some(4), Some(3), 2),
            Goal::remove_learner(4),
            Goal::default(),
        ] {
            assert!(!goes_below(other, 3), "{other:?}");
        }
    }
}
