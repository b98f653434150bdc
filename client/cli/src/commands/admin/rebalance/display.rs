//! Shows plans and their steps, as text and as JSON.

use crate::commands::admin::report::Confirmation;
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::rebalance::{Cause, FewCopies, IdleLearners, Plan, Step};
use dtkv_client::text::size;
use serde_json::{Value, json};

/// The most groups that one line names. The JSON lists all.
const NAMED_MAX: usize = 8;

/// Prints the result of a command: its steps, and the state in which `plan` leaves the groups.
pub fn report(
    context: &Context,
    plan: &Plan,
    steps: &[Step],
    text: String,
    removed: &[u64],
) -> Result<Exit, CommandError> {
    let few = |group: &FewCopies| json!({ "group_id": group.group_id, "voters": group.voters });
    let json = json!({
        "steps": steps.iter().map(json_of).collect::<Value>(),
        "obstacles": obstacles(plan),
        "removed": removed,
        "few_copies": plan.few_copies.iter().map(few).collect::<Value>(),
    });
    context.print(&Confirmation::new(with_remarks(plan, text), json))?;
    Ok(if plan.obstacles.is_empty() { Exit::Done } else { Exit::Refused })
}

/// Appends the [`remarks`] of a plan to a text.
pub fn with_remarks(plan: &Plan, text: String) -> String {
    [vec![text], remarks(plan)].concat().join("\n")
}

pub fn steps(plan: &Plan) -> String {
    let bytes = size(plan.steps.iter().map(|step| step.bytes).sum());
    let head = format!("{}, with {bytes} to copy", count(plan.steps.len(), "step"));
    plan.steps.iter().fold(head, |text, step| text + "\n  " + &line(step))
}

/// The obstacles, and the groups that end with few copies or with learners.
pub fn remarks(plan: &Plan) -> Vec<String> {
    let mut lines = obstacles(plan);
    lines.extend(few_copies(plan, 1, "one copy, so the loss of a node loses keys"));
    lines.extend(few_copies(plan, 2, "two copies, so writes stop while a node is down"));
    lines.extend(plan.idle_learners.iter().map(idle_learners));
    lines
}

fn idle_learners(IdleLearners { group_id, name, learners, voters }: &IdleLearners) -> String {
    let voters = Vec::from_iter(voters.iter().map(u64::to_string)).join(",");
    format!(
        "{name} keeps a learner on {}; if nobody needs it, run dtkv group change {group_id} --voters {voters}",
        nodes(learners)
    )
}

pub fn obstacles(plan: &Plan) -> Vec<String> {
    plan.obstacles.iter().map(|(group, why)| format!("{} {why}", group.name())).collect()
}

fn few_copies(plan: &Plan, voters: usize, risk: &str) -> Option<String> {
    let groups = plan.few_copies.iter().filter(|group| group.voters == voters);
    let names: Vec<&str> = groups.map(|group| group.name.as_str()).collect();
    let (named, others) = names.split_at(names.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!named.is_empty()).then(|| format!("left with only {risk}: {}{more}", named.join(", ")))
}

pub fn line(Step { name, change, bytes, .. }: &Step) -> String {
    let cause = cause(change.cause);
    let bytes = size(*bytes);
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

pub fn json_of(Step { change, bytes, .. }: &Step) -> Value {
    json!({ "group_id": change.group, "remove": change.remove, "add": change.add, "cause": cause(change.cause), "bytes": bytes })
}
