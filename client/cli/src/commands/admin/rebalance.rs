//! `cluster rebalance` and `node remove`: show a plan, ask, and carry it out.

use super::confirm::confirm;
use super::keyspace::explained;
use super::node::tombstone;
use super::patient;
use super::report::Confirmation;
use crate::args::{PlanArgs, RebalanceArgs};
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::rebalance::{Cause, Plan, SplitRule, Step};
use dtkv_client::admin::{Admin, GiveUp};
use dtkv_client::text::size;
use dtkv_client::v1::failure::Reason;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

const FOLLOW_INTERVAL: Duration = Duration::from_secs(2);
/// A service plans again after so many steps, so that a long plan holds up no split.
const FOLLOW_STEPS: usize = 16;
/// A plan fails if that service, or an election, comes between its steps.
const PLANS_MAX: u32 = 5;

pub async fn rebalance(context: &Context, args: &RebalanceArgs) -> Result<Exit, CommandError> {
    let admin = patient(context);
    if args.follow {
        return follow(context, &admin, args).await;
    }
    let plan = admin.plan_rebalance(&[], args.plan.replicas.map(usize::from)).await.map_err(explained)?;
    for id in plan.absent_nodes() {
        eprintln!("n{id} does not answer, or is empty; if it is gone for good, run dtkv node remove {id}");
    }
    if args.plan.dry_run {
        return report(context, &plan, describe(&plan), &[]);
    }
    confirm(args.plan.yes || plan.steps.is_empty(), &describe(&plan))?;
    carry_out(context, &admin, &plan).await?;
    let text = if plan.steps.is_empty() {
        "nothing to move".into()
    } else {
        format!("{} done", count(plan.steps.len(), "step"))
    };
    report(context, &plan, text, &[])
}

pub async fn remove(
    context: &Context,
    mut ids: Vec<u64>,
    given_up: &[GiveUp],
    args: &PlanArgs,
) -> Result<Exit, CommandError> {
    ids.sort_unstable();
    ids.dedup();
    let admin = patient(context);
    let all = admin.nodes().await?;
    if let Some(id) = ids.iter().find(|id| all.iter().all(|node| node.address.node_id != **id)) {
        return Err(CommandError::usage(format!(
            "n{id} is not a node of this cluster; dtkv status lists its nodes"
        )));
    }
    let (leaving, staying): (Vec<_>, Vec<_>) =
        all.iter().filter(|node| !node.tombstone).partition(|node| ids.contains(&node.address.node_id));
    if staying.is_empty() {
        return Err(CommandError::refused("no node would remain; see dtkv cluster add-nodes"));
    }
    let lost =
        Vec::from_iter(leaving.iter().filter(|node| node.identity.is_err()).map(|node| node.address.node_id));
    if !lost.is_empty() {
        admin.endangered_by(&lost).await?.check(&lost, given_up).map_err(CommandError::refused)?;
    }
    let plan = admin.plan_rebalance(&ids, args.replicas.map(usize::from)).await.map_err(explained)?;

    if !plan.obstacles.is_empty() {
        return Err(CommandError::refused(format!(
            "cannot remove {}; nothing was changed\n{}",
            nodes(&ids),
            obstacles(&plan).join("\n")
        )));
    }
    let text = format!("{}\nthen remove {} for good", describe(&plan), nodes(&ids));
    if args.dry_run {
        return report(context, &plan, text, &[]);
    }
    confirm(args.yes, &text)?;
    for node in leaving.iter().filter(|node| node.identity.is_ok()) {
        admin.node(node.address.node_id).set_draining(true).await?;
    }
    carry_out(context, &admin, &plan).await?;
    for id in &ids {
        tombstone(&admin, *id, given_up, &ids).await?;
    }
    report(
        context,
        &plan,
        format!(
            "{} removed for good; stop any that still run, and take them out of the endpoints of clients",
            nodes(&ids)
        ),
        &ids,
    )
}

async fn carry_out(context: &Context, admin: &Admin, plan: &Plan) -> Result<(), CommandError> {
    let mut outcome = take_steps(admin, plan).await;
    for _ in 1..PLANS_MAX {
        let Err(error) = &outcome else { break };
        // These errors end a wait for a node or a leader, which another plan would begin again.
        let has_waited = matches!(error.reason(), Reason::Timeout | Reason::GroupNotReady);
        if has_waited && context.settings.has_timeout {
            break;
        }
        eprintln!("{}; planning again", error.message());
        tokio::time::sleep(FOLLOW_INTERVAL).await;
        if let Some(rest) =
            admin.plan_again(plan).await.ok().filter(|rest| rest.obstacles.len() <= plan.obstacles.len())
        {
            outcome = take_steps(admin, &rest).await;
        }
    }
    admin.share_groups().await;
    outcome
        .map_err(|error| CommandError::unfinished(error.message()).then("It is safe to repeat the command."))
}

async fn take_steps(admin: &Admin, plan: &Plan) -> Result<(), Error> {
    let (mut done, all) = (0, plan.steps.len());
    let progress = |step: &Step| {
        done += 1;
        eprintln!("{done} of {all}: {}", line(step));
    };
    let outcome = admin.rebalance(plan, progress).await;
    outcome.map_err(|error| error.context(format!("stopped after {done} of {}", count(all, "step"))))
}

/// Prints each step, and each note or failure when it is new.
async fn follow(context: &Context, admin: &Admin, args: &RebalanceArgs) -> Result<Exit, CommandError> {
    let rule = SplitRule {
        bytes: args.split_size,
        memory_percent: args.split_memory_percent,
        busy_seconds: args.split_busy.as_secs(),
    };
    let (mut shown, mut is_first) = (BTreeSet::new(), true);
    loop {
        let failure = |error: Error| vec![format!("{}; trying again", error.message())];
        let (mut notes, mut done) = (Vec::new(), Vec::new());
        match admin.plan_rebalance(&[], args.plan.replicas.map(usize::from)).await {
            Err(error) if is_first && matches!(error.reason(), Reason::Precondition | Reason::Forbidden) => {
                return Err(explained(error));
            }
            Err(error) => notes.extend(failure(error)),
            Ok(mut plan) => {
                plan.steps.truncate(FOLLOW_STEPS);
                notes.extend(obstacles(&plan));
                notes.extend(
                    admin
                        .rebalance(&plan, |step| done.push(step.clone()))
                        .await
                        .err()
                        .into_iter()
                        .flat_map(failure),
                );
                notes.extend(split(admin, rule).await.unwrap_or_else(failure));
            }
        }
        for step in &done {
            context.print(&Confirmation::new(line(step), json_of(step)))?;
        }
        for note in notes.iter().filter(|note| !shown.contains(*note)) {
            context.print(&Confirmation::new(note, json!({ "note": note })))?;
        }
        (shown, is_first) = (notes.into_iter().collect(), false);
        if done.is_empty() {
            tokio::time::sleep(FOLLOW_INTERVAL).await;
        }
    }
}

async fn split(admin: &Admin, rule: SplitRule) -> Result<Vec<String>, Error> {
    let entries = admin.split_where_needed(rule).await?;
    Ok(entries
        .iter()
        .filter_map(|entry| Some(format!("keyspace {}: {}", entry.name, entry.growth_note()?)))
        .collect())
}

fn report(context: &Context, plan: &Plan, text: String, removed: &[u64]) -> Result<Exit, CommandError> {
    let obstacles = obstacles(plan);
    let json = json!({ "steps": plan.steps.iter().map(json_of).collect::<Value>(), "obstacles": obstacles, "removed": removed });
    context.print(&Confirmation::new([vec![text], obstacles].concat().join("\n"), json))?;
    Ok(if plan.obstacles.is_empty() { Exit::Done } else { Exit::Refused })
}

fn describe(plan: &Plan) -> String {
    let bytes = size(plan.steps.iter().map(|step| step.bytes).sum());
    let head = format!("{}, with {bytes} to copy", count(plan.steps.len(), "step"));
    plan.steps.iter().fold(head, |text, step| text + "\n  " + &line(step))
}

fn obstacles(plan: &Plan) -> Vec<String> {
    plan.obstacles.iter().map(|(group, why)| format!("{} {why}", group.name())).collect()
}

fn line(Step { name, change, bytes, .. }: &Step) -> String {
    let (cause, bytes) = (cause(change.cause), size(*bytes));
    match (change.remove, change.add) {
        (Some(from), Some(to)) => format!("{name}: move from n{from} to n{to} ({cause}, {bytes})"),
        (None, Some(to)) => format!("{name}: add n{to} ({cause}, {bytes})"),
        (Some(from), None) => format!("{name}: remove n{from} ({cause})"),
        (None, None) => format!("{name}: complete an earlier change"),
    }
}

fn cause(cause: Cause) -> &'static str {
    match cause {
        Cause::Replicas => "replicas",
        Cause::Drain => "drain",
        Cause::Zones => "zones",
        Cause::Balance => "balance",
    }
}

fn json_of(Step { change, bytes, .. }: &Step) -> Value {
    json!({ "group_id": change.group, "remove": change.remove, "add": change.add, "cause": cause(change.cause), "bytes": bytes })
}
