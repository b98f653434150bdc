//! The flow that `rollback`, `cp`, `mv` and `import --atomic` share: show a plan, ask for confirmation, and write it
//! atomically.

use super::admin::confirm::confirm;
use super::history::removal;
use super::import::quota;
use crate::args::StepArgs;
use crate::context::Context;
use crate::output::edits::{EditView, Edits, key_text};
use crate::output::progress::Progress;
use crate::output::{self, JsonBytes, Report};
use dtkv_cli::error::CommandError;
use dtkv_client::Group;
use dtkv_client::plan::Plan;
use serde::Serialize;
use std::io::{IsTerminal, stdin};

pub const UNCHANGED: &str = "Nothing was changed.";
/// The most keys to list when there is no confirmation prompt.
const SHOWN_MAX: usize = 50;

/// A change of many keys.
pub struct Step<'a> {
    pub context: &'a Context,
    pub group: &'a Group,
    pub args: &'a StepArgs,
    /// Names the change, like `copy of a to b`.
    pub title: String,
    pub plan: &'a Plan,
}

/// The result of a step.
#[derive(Serialize)]
pub struct Outcome<'a> {
    dry_run: bool,
    /// The index of the write, if it was a single step.
    pub index: Option<u64>,
    pub in_batches: bool,
    /// A warning that the history is too small to hold the change.
    pub warning: Option<String>,
    #[serde(flatten)]
    edits: Edits<'a>,
    left_alone: Vec<JsonBytes<'a>>,
    /// The keys that differ, but stay because of `--except`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    excepted: Vec<JsonBytes<'a>>,
    #[serde(skip)]
    title: String,
}

impl<'a> Step<'a> {
    /// Shows, confirms and writes the plan. `again` computes the plan anew, and is awaited only after the user has
    /// confirmed.
    pub async fn run(
        self,
        again: impl Future<Output = Result<Plan, CommandError>>,
    ) -> Result<Outcome<'a>, CommandError> {
        let Step { args, plan, .. } = self;
        let in_batches = self.needs_batches()?;
        let keyspace = self.group.keyspace().await?.unwrap_or_default();
        let warning = plan.history_warning(&keyspace);
        self.show()?;
        if !args.unrecoverable
            && plan.is_removal_too_large(&keyspace)
            && let Some(edit) = plan.changes().next()
        {
            removal::allow_too_large(self.group, &edit.key).await.map_err(|error| error.at(&self.title))?;
        }
        // The store checks a single step by itself.
        let ordered = if args.dry_run || in_batches { Some(self.check(in_batches).await?) } else { None };
        if let Some(warning) = &warning {
            output::log(&format!("warning: {warning}"));
        }
        let mut index = None;
        if !args.dry_run && !plan.is_empty() {
            self.approve(in_batches, again).await?;
            index = self.write(ordered.as_ref().unwrap_or(plan), in_batches).await?;
        }
        let edits = Edits::new(plan.changes(), args.dry_run);
        let left_alone = plan.left_alone().iter().map(|key| JsonBytes(key)).collect();
        Ok(Outcome {
            dry_run: args.dry_run,
            index,
            in_batches,
            warning,
            edits,
            left_alone,
            excepted: plan.excepted().iter().map(|key| JsonBytes(key)).collect(),
            title: self.title,
        })
    }

    fn needs_batches(&self) -> Result<bool, CommandError> {
        let obstacle = if self.plan.is_empty() { None } else { self.plan.step().err() };
        match obstacle {
            Some(why) if !self.args.in_batches => {
                Err(CommandError::refused(format!("{}: {why}", self.title)).with_advice(format!(
                    "{UNCHANGED} Add --in-batches if readers may see a part of the change."
                )))
            }
            why => Ok(why.is_some()),
        }
    }

    /// Fails if the store would refuse the plan. Returns the plan in an order that fits the quota.
    async fn check(&self, in_batches: bool) -> Result<Plan, CommandError> {
        let refused = |error: CommandError| error.at(&self.title).with_advice(UNCHANGED);
        let plan = self.group.check_plan(self.plan.clone()).await.map_err(|error| refused(error.into()))?;
        let keyspace = self.group.keyspace().await?.unwrap_or_default();
        if keyspace.quota_bytes == 0 || !in_batches && plan.growth_bytes() <= 0 {
            return Ok(plan);
        }
        let view = quota::view(self.context, &keyspace).await;
        if view.as_ref().is_none_or(|view| view.is_partial) {
            output::log("note: not all shards have reported their size, so the change may exceed the quota");
        }
        let used_bytes = view.map_or(0, |view| view.used_bytes);
        let plan = plan.within_quota(&keyspace, used_bytes, in_batches);
        let plan = plan.map_err(|why| refused(CommandError::refused(why)))?;
        if plan.removes_first() {
            output::log("note: to stay within the quota, the change removes keys before it writes new ones");
        }
        Ok(plan)
    }

    /// Prints the changes. Values appear only in a dry run or before a prompt, so that no secrets end up in deployment
    /// logs.
    fn show(&self) -> Result<(), CommandError> {
        let is_asking = !self.args.dry_run && !self.args.yes && stdin().is_terminal();
        if !is_asking && !self.context.is_for_people() {
            return Ok(());
        }
        let is_full = is_asking || self.args.dry_run;
        let changes = self.plan.changes().map(|edit| EditView::of(edit, is_full).text());
        let left_alone = self.plan.left_alone().iter();
        let stays = |key: &[u8]| {
            format!("= {} is left alone, because of a temporary node or a lock\n", key_text(key))
        };
        let excepted = self.plan.excepted().iter();
        let excepted =
            excepted.map(|key| format!("= {} is left alone, because of --except\n", key_text(key)));
        let mut lines = left_alone.map(|key| stays(key)).chain(changes).chain(excepted);
        let mut text = String::from_iter(lines.by_ref().take(if is_full { usize::MAX } else { SHOWN_MAX }));
        if let hidden @ 1.. = lines.count() {
            text += &format!("and {hidden} more; --dry-run shows all\n");
        }
        // The user must see the changes before the prompt, even if standard output is redirected.
        if is_asking {
            eprint!("{text}");
            return Ok(());
        }
        Ok(output::write(text)?)
    }

    async fn approve(
        &self,
        in_batches: bool,
        again: impl Future<Output = Result<Plan, CommandError>>,
    ) -> Result<(), CommandError> {
        if self.args.yes {
            return Ok(());
        }
        let Step { title, group, plan, .. } = self;
        let totals = Edits::new(plan.changes(), false).totals();
        let how = if in_batches { "in several steps" } else { "in one step" };
        confirm(false, &format!("The {title} in {group}, {how}: {totals}."))?;
        // Plan again: the write checks the keys of the plan, but would not notice new ones.
        if again.await.map_err(|error| error.with_advice(UNCHANGED))?.digest() != plan.digest() {
            let advice = format!("{UNCHANGED} Run the command again to see the new changes.");
            return Err(CommandError::refused("keys have changed since they were shown").with_advice(advice));
        }
        Ok(())
    }

    async fn write(&self, plan: &Plan, in_batches: bool) -> Result<Option<u64>, CommandError> {
        let written = if in_batches {
            let mut progress = Progress::new("changed", Some(plan.changes().count()));
            self.group.apply_in_batches(plan, |done| progress.set(done)).await.map(|()| None)
        } else {
            self.group.apply(plan).await.map(Some)
        };
        written.map_err(|error| {
            let state = match (error.is_definite(), in_batches) {
                (true, _) => UNCHANGED,
                (false, false) => "All of it was written, or nothing; --dry-run shows which.",
                (false, true) => {
                    "Run the command again for the rest; a copy or a move then needs --merge or --replace."
                }
            };
            CommandError::from(error).with_advice(state)
        })
    }
}

impl Report for Outcome<'_> {
    fn text(&self) -> String {
        let Outcome { title, edits, .. } = self;
        if edits.changes.is_empty() {
            return format!("{title}: nothing to change\n");
        }
        let remark = match (self.dry_run, self.index) {
            (true, _) => "dry run: nothing was changed".to_owned(),
            (false, Some(index)) => format!("index {index}"),
            (false, None) => "in batches".to_owned(),
        };
        format!("{title}: {} ({remark})\n", edits.totals())
    }
}
