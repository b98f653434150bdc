//! Rollback, copy and move. Each reads keys, makes a plan of them, and reports it or writes it in one step.

use super::copy_task::CopyTask;
use super::step;
use super::{SHOWN_MAX, Transfer, check_plan, check_rights, exceptions, shown_values};
use crate::http::exchange::Exchange;
use crate::http::handlers::removal;
use crate::http::key_edit::{self, KeyEdit, Values};
use crate::http::moment::{self, PastRead};
use crate::http::parameters::{DRY_RUN, EXISTING, TO_KEY, TO_MOMENT};
use crate::http::problem::ProblemDetails;
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::KeyName;
use bytes::Bytes;
use dtkv_contract::key::covers;
use dtkv_contract::plan::{CopyOptions, Exceptions, Existing, Plan};
use dtkv_contract::v1;
use dtkv_scan::diff_to;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::HashMap;

/// What a rollback, a copy or a move has changed, or would change.
#[derive(Default, Serialize, JsonSchema)]
pub struct PlanResult {
    /// Of a rollback: its moment, as an index or a time in UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
    created: usize,
    changed: usize,
    removed: usize,
    /// Keys that stay as they are, because of a temporary node or a lock at, above or below them.
    kept: usize,
    /// Of a rollback with `except`: the keys that differ, but stay as they are because of it.
    #[serde(skip_serializing_if = "Option::is_none")]
    excepted: Option<usize>,
    /// All of them in a dry run, and otherwise the first 100 of each action, in the source and in the target. Values are cut to 256 bytes, unless the request has `whole_values`.
    changes: Vec<KeyEdit>,
    /// The first 100 of those that are kept.
    left_alone: Vec<KeyName>,
    /// For people: that the history is too small for these changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// Of a dry run: the write needs the parameter of this name, because the history cannot hold the removed keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    unrecoverable: Option<bool>,
    /// Identifies these changes, for the parameter of this name.
    plan: String,
    /// Of the write. Absent for a dry run, and if there was nothing to change.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    /// An earlier request with this `Idempotency-Key` has made the changes. The counts, the lists and `plan` are then empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    repeated: Option<bool>,
}

#[derive(Clone)]
enum Task {
    Rollback(Option<v1::Moment>, Exceptions),
    Copy(CopyTask),
}

impl Task {
    /// Whether a directory stays because of an exception below it. The plan of a rollback lists those apart.
    fn spares(&self, dir: &[u8]) -> bool {
        matches!(self, Task::Copy(copy) if copy.exceptions.has_below(&copy.in_source(dir)))
    }
}

pub async fn roll_back(exchange: Exchange) -> HttpResult {
    let to = PastRead::of(&exchange)?.moment(TO_MOMENT)?;
    let exceptions = exceptions(&exchange)?;
    let transfer = Transfer::begin(&exchange, step::is_write(&exchange)?).await?;
    let result = run(transfer, &Task::Rollback(to, exceptions), &exchange.key).await?;
    Ok(answer(&PlanResult { to: moment::exact(to), ..result }))
}

pub async fn copy(exchange: Exchange) -> HttpResult {
    copy_or_move(exchange, false).await
}

pub async fn move_keys(exchange: Exchange) -> HttpResult {
    copy_or_move(exchange, true).await
}

async fn copy_or_move(mut exchange: Exchange, is_move: bool) -> HttpResult {
    let existing = match exchange.query.text(EXISTING).as_deref() {
        Some(b"merge") => Existing::Merge,
        Some(b"replace") => Existing::Replace,
        _ => Existing::Refuse,
    };
    let to = exchange.query.text(TO_KEY).unwrap_or_default();
    let is_write = step::is_write(&exchange)?;
    let options = CopyOptions::new(&exchange.key, &to).moving(is_move).if_existing(existing);
    options.check()?;
    if exchange.auth.reason().is_empty() {
        exchange.auth = exchange.auth.clone().with_reason(&options.default_reason());
    }
    let exchange = &exchange;
    check_rights(exchange, &exchange.key, is_write && is_move)?;
    check_rights(exchange, &to, is_write)?;
    let task = Task::Copy(CopyTask { options, exceptions: exceptions(exchange)? });
    let transfer = Transfer::acquire_permit(exchange, is_write).await?;
    Ok(answer(&run(transfer, &task, &to).await?))
}

fn answer(result: &PlanResult) -> axum::response::Response {
    reply::json(result).with_optional("dtkv-index", result.index)
}

async fn run(mut transfer: Transfer<'_>, task: &Task, written: &Bytes) -> Result<PlanResult, ProblemDetails> {
    let exchange = transfer.exchange;
    match prepare(&mut transfer, task, written).await {
        Ok((result, edits)) => Ok(PlanResult { index: step::write(exchange, edits).await?, ..result }),
        Err(refusal) => {
            let index = step::find_earlier(exchange, written, refusal).await?;
            Ok(PlanResult { index: Some(index), repeated: Some(true), ..PlanResult::default() })
        }
    }
}

async fn prepare(
    transfer: &mut Transfer<'_>,
    task: &Task,
    written: &Bytes,
) -> Result<(PlanResult, Vec<v1::Edit>), ProblemDetails> {
    let exchange = transfer.exchange;
    let plan = match task {
        Task::Rollback(to, exceptions) => plan_rollback(transfer, *to, exceptions).await?,
        Task::Copy(copy) => plan_copy(transfer, copy.clone()).await?,
    };
    let shown = Shown {
        task: task.clone(),
        source: exchange.key.clone(),
        values: shown_values(exchange),
        each_max: transfer.shown_max(plan.changes().count())?,
    };
    let keyspace = exchange.find_keyspace().await?;
    let work = move || {
        let edits = step::edits_of(&plan)?;
        let warning = keyspace.as_ref().and_then(|keyspace| plan.history_warning(keyspace));
        let is_too_large = keyspace.is_some_and(|keyspace| plan.is_removal_too_large(&keyspace));
        Ok((PlanResult { warning, ..report(&plan, &shown) }, edits, plan, is_too_large))
    };
    let (mut result, edits, plan, is_too_large) = transfer.compute(work).await?;
    check_plan(exchange, &result.plan)?;
    if is_too_large {
        result.unrecoverable = removal::allow_too_large(exchange, written).await?;
    }
    if let Task::Rollback(_, exceptions) = task {
        transfer.check_known(exceptions.unused(&plan).cloned().collect()).await?;
        result.excepted = exceptions.keys().next().map(|_| plan.excepted().len());
    }
    if exchange.query.flag(DRY_RUN) {
        transfer.check_step(plan).await?;
    }
    Ok((result, edits))
}

async fn plan_rollback(
    transfer: &Transfer<'_>,
    to: Option<v1::Moment>,
    exceptions: &Exceptions,
) -> Result<Plan, ProblemDetails> {
    let exchange = transfer.exchange;
    let source = transfer.source().await?;
    let check_size = |edits: &[v1::Edit], bytes| transfer.check_size("the difference", edits, bytes);
    let edits = diff_to(&source, &exchange.key, to, exceptions, check_size).await?;
    let depth = source.partition_depth;
    let top = exchange.key.clone();
    let exceptions = exceptions.clone();
    let plan = move || {
        let gaps =
            edits.iter().filter(|edit| edit.has_gap() && edit.key != top && !exceptions.covers(&edit.key));
        let missing = gaps.take(SHOWN_MAX).map(|edit| KeyName::new(&edit.key)).collect();
        Plan::except(edits, &exceptions, depth)
            .map_err(|refusal| ProblemDetails::from(refusal).with_missing(missing))
    };
    transfer.compute(plan).await
}

async fn plan_copy(transfer: &mut Transfer<'_>, copy: CopyTask) -> Result<Plan, ProblemDetails> {
    transfer.read_tree(&copy.options.from).await?;
    let source_nodes = transfer.nodes.len();
    // Each copy has a key of its own, which may be far longer than the original.
    transfer.bytes += source_nodes * copy.options.to.len();
    transfer.read_tree(&copy.options.to).await?;
    let mut source = transfer.take_nodes();
    let depth = transfer.partition_depth().await?;
    let plan = move || {
        let mut target = source.split_off(source_nodes);
        copy.leave_out([&mut source, &mut target])?;
        Ok(Plan::copy(&copy.options, &source, &target, depth)?)
    };
    transfer.compute(plan).await
}

/// What a response shows of a plan.
struct Shown {
    task: Task,
    source: Bytes,
    values: Values,
    /// The limit for each action. Changes in the source count separately, so that those of a move cannot hide the removals
    /// from its target.
    each_max: usize,
}

fn report(plan: &Plan, shown: &Shown) -> PlanResult {
    let kept = Vec::from_iter(plan.left_alone().iter().filter(|key| !shown.task.spares(key)));
    let mut result = PlanResult {
        kept: kept.len(),
        left_alone: kept.iter().take(SHOWN_MAX).map(|key| KeyName::new(key)).collect(),
        plan: plan.digest(),
        ..PlanResult::default()
    };
    let mut seen = HashMap::<(&str, bool), usize>::new();
    for edit in plan.changes() {
        let action = key_edit::action(edit);
        match action {
            "created" => result.created += 1,
            "removed" => result.removed += 1,
            _ => result.changed += 1,
        }
        let count = seen.entry((action, covers(&shown.source, &edit.key))).or_default();
        *count += 1;
        if *count <= shown.each_max {
            result.changes.push(KeyEdit::new(edit, shown.values));
        }
    }
    result
}
