//! `cluster rebalance --follow`: rebalances and splits in rounds, as a service.

use super::display;
use crate::args::RebalanceArgs;
use crate::commands::admin::keyspace::explained;
use crate::commands::admin::report::Confirmation;
use crate::context::Context;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::Admin;
use dtkv_client::admin::rebalance::{Plan, SplitRule, Step};
use dtkv_client::v1::failure::Reason;
use futures::future::join_all;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The service plans again after this many steps, so that a long plan does not delay splits.
const ROUND_STEPS_MAX: usize = 16;

/// Runs until stopped. Prints each step, and each message that the previous round did not have.
pub async fn follow(context: &Context, admin: &Admin, args: &RebalanceArgs) -> Result<Exit, CommandError> {
    let rule = SplitRule {
        bytes: args.split_size,
        memory_percent: args.split_memory_percent,
        busy_seconds: args.split_busy.as_secs(),
    };
    // Each plan passes the failed learners on to the next one.
    let mut last: Option<Plan> = None;
    let mut shown = BTreeSet::new();
    let mut is_first = true;
    loop {
        let planned = match &last {
            Some(last) => admin.plan_again(last).await,
            None => first_plan(admin, args.plan.replicas.map(usize::from)).await,
        };
        let mut done = Vec::new();
        let messages = match planned {
            Err(error) if last.is_none() && error.reason() == Reason::Forbidden => {
                return Err(CommandError::refused(error.message()));
            }
            Err(error) if is_first && error.reason() == Reason::Precondition => return Err(explained(error)),
            Err(error) => failures(&error),
            Ok(plan) => round(admin, last.insert(plan), rule, &mut done).await,
        };
        for step in &done {
            context.print(&Confirmation::new(display::line(step), display::json_of(step)))?;
        }
        for message in messages.iter().filter(|message| !shown.contains(*message)) {
            context.print(&Confirmation::new(message, json!({ "note": message })))?;
        }
        shown = messages.into_iter().collect();
        is_first = false;
        if done.is_empty() {
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }
}

/// Checks the right to operate, and makes the first plan. Without the check, the service would seem to work until it
/// had to move something.
async fn first_plan(admin: &Admin, replicas: Option<usize>) -> Result<Plan, Error> {
    let nodes = admin.nodes().await?;
    let ask = |id: u64| async move { admin.node(id).who_am_i().await };
    let answering = nodes.iter().filter(|node| node.identity.is_ok());
    let callers = join_all(answering.map(|node| ask(node.address.node_id))).await;
    // A local caller may have the right on only one node.
    let best = callers.into_iter().flatten().max_by_key(|caller| caller.may_operate);
    if let Some(caller) = best.filter(|caller| !caller.may_operate) {
        let message = format!(
            "moving replicas and splitting shards needs the right to operate, which {} lacks; use the certificate of \
             the operator, or credentials with a rule for operate",
            caller.identity
        );
        return Err(Error::did_not_happen(Reason::Forbidden, message));
    }
    admin.plan_rebalance(&[], replicas).await
}

/// Executes the first steps of a plan, and starts a split if one is needed. Returns messages for the user.
async fn round(admin: &Admin, plan: &mut Plan, rule: SplitRule, done: &mut Vec<Step>) -> Vec<String> {
    plan.steps.truncate(ROUND_STEPS_MAX);
    let mut messages = display::remarks(plan);
    if let Err(error) = admin.rebalance(plan, |step| done.push(step.clone())).await {
        messages.extend(failures(&error));
    }
    match admin.split_where_needed(rule).await {
        Ok(entries) => {
            for entry in entries {
                messages.extend(entry.growth_note().map(|text| format!("keyspace {}: {text}", entry.name)));
            }
        }
        Err(error) => messages.extend(failures(&error)),
    }
    messages
}

fn failures(error: &Error) -> Vec<String> {
    error.message().lines().map(|line| format!("{line}; trying again")).collect()
}
