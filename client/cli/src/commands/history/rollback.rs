//! `dtkv rollback`.

use super::{check_known, exceptions, last_change};
use crate::args::{Change, RollbackArgs, When};
use crate::commands::step::{Outcome, Step};
use crate::context::Context;
use crate::output::edits::key_text;
use crate::output::{self, Report, shell_word};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::keyspace::partition;
use dtkv_client::plan::Plan;
use dtkv_client::{Consistency, Group};
use serde::Serialize;

#[derive(Serialize)]
struct Rollback<'a> {
    key: String,
    to: When,
    /// The command that undoes this rollback.
    undo: Option<String>,
    #[serde(flatten)]
    outcome: Outcome<'a>,
}

pub async fn run(context: &Context, args: RollbackArgs) -> Result<Exit, CommandError> {
    let RollbackArgs { key, to, before, except, step: args } = args;
    let (key, shown) = (key.0.as_str(), key_text(key.0.as_bytes()));
    let mut group = context.guarded(&args.guarded).with_consistency(Consistency::Linearizable);
    let exceptions = exceptions::read(key, &except)?;
    let mut to = match to {
        Some(to) => to,
        None => moment_before(&group, key, before.unwrap_or(Change::Last)).await?,
    };
    super::correct_ages(&group, key, [&mut to]).await?;
    let title = format!("rollback of {shown} to {to}");
    if context.settings.reason.is_empty() {
        group = group.with_reason(&format!("rollback to {to}"));
    }
    let make_plan = async || match group.plan_rollback_except(key, to.into(), &exceptions).await {
        Ok(plan) => Ok(plan),
        Err(error) => {
            Err(exceptions::with_except_advice(error, &group, key, to, &exceptions).await.at(&title))
        }
    };
    let plan = make_plan().await?;
    if plan.is_empty() {
        check_known(&group, key).await?;
    }
    if plan.is_empty() && before.is_none() {
        hint_at_before(&group, key, to).await?;
    }
    // Prepare the undo command first, so that no failed read after the write can hide its success.
    let undo_inputs = Undo::find(&group, key, &plan, args.in_batches).await?;
    let step = Step { context, group: &group, args: &args, title: title.clone(), plan: &plan };
    let outcome = step.run(make_plan()).await?;
    let can_undo = !args.dry_run && outcome.warning.is_none();
    let undo = if can_undo { undo_inputs.command(&outcome) } else { None };
    context.print(&Rollback { key: shown, to, undo, outcome })?;
    Ok(Exit::Done)
}

async fn moment_before(group: &Group, key: &str, change: Change) -> Result<When, CommandError> {
    let index = match change {
        Change::Index(index) => index,
        Change::Last => {
            let shown = key_text(key.as_bytes());
            let none =
                || CommandError::refused(format!("the history has no change of {shown}; check the key"));
            last_change(group, key).await?.ok_or_else(none)?.index
        }
    };
    Ok(When::Index(index.saturating_sub(1)))
}

/// Suggests `--before`. Users tend to copy the index or time of the change that they want to undo, but the state at
/// that moment includes the change.
async fn hint_at_before(group: &Group, key: &str, to: When) -> Result<(), CommandError> {
    let last = last_change(group, key).await?;
    if let Some(last) = last.filter(|last| to == When::Index(last.index) || to == When::Time(last.time_ms)) {
        let index = last.index;
        output::log(&format!(
            "note: {to} is the state after the last change; to take that back, use --before {index}"
        ));
    }
    Ok(())
}

/// The inputs for the command that undoes a rollback.
struct Undo<'a> {
    keyspace: String,
    key: &'a [u8],
    /// The key to use with an index, which is valid only within one partition: `key` itself, or the written partition
    /// if `key` is above the partitions.
    key_in_partition: &'a [u8],
    /// The moment to return to after a rollback in batches, which have no common index. Unlike the current time, it
    /// comes from the store's clock.
    last_change_ms: Option<u64>,
}

impl<'a> Undo<'a> {
    async fn find(
        group: &Group,
        key: &'a str,
        plan: &'a Plan,
        in_batches: bool,
    ) -> Result<Undo<'a>, CommandError> {
        let keyspace = group.keyspace().await?.unwrap_or_default();
        let last = if in_batches { last_change(group, key).await? } else { None };
        let key = key.as_bytes();
        let depth = keyspace.partition_depth;
        let written = plan.changes().next().and_then(|edit| partition::of(&edit.key, depth));
        let spans_partitions = partition::of(key, depth).is_none();
        let key_in_partition = if spans_partitions { written.unwrap_or(key) } else { key };
        let last_change_ms = last.map(|change| change.time_ms);
        Ok(Undo { keyspace: keyspace.name, key, key_in_partition, last_change_ms })
    }

    fn command(&self, outcome: &Outcome<'_>) -> Option<String> {
        let (key, to, flag) = if outcome.in_batches {
            (self.key, When::Time(self.last_change_ms?), " --in-batches")
        } else {
            (self.key_in_partition, When::Index(outcome.index?.checked_sub(1)?), "")
        };
        let key = shell_word(&key_text(key));
        let options = format!("--to {}{flag}", to.word());
        let arguments =
            if key.starts_with('-') { format!("{options} -- {key}") } else { format!("{key} {options}") };
        Some(format!("dtkv -K {} rollback {arguments}", self.keyspace))
    }
}

impl Report for Rollback<'_> {
    fn text(&self) -> String {
        let undo = self.undo.as_ref().map(|command| format!("To undo it: {command}\n"));
        self.outcome.text() + &undo.unwrap_or_default()
    }
}
