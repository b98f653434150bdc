//! `dtkv import`: reads a file, compares it with the store, and applies the difference.

mod apply;
mod atomic;
pub mod batching;
pub mod quota;
pub mod report;

use super::admin::confirm::confirm;
use super::export::print_notes;
use super::history::removal;
use super::step::Step;
use super::tree;
use crate::args::{ImportArgs, StepArgs};
use crate::context::Context;
use crate::input::source;
use crate::output::progress::Progress;
use crate::output::{count, show};
use apply::Order;
use batching::Batching;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::scan;
use dtkv_client::v1::{Code, failure::Reason};
use dtkv_client::{Consistency, Error, Group, Node};
use dtkv_transfer::{Diff, DiffOptions, Document, Lookup, Plan, ReadOptions};
use futures::TryStreamExt;
use report::Report;
use std::io::BufRead;

struct Comparison {
    plan: Plan,
    /// The nodes that `--atomic` needs.
    seen: Vec<Node>,
}

pub async fn run(context: &Context, args: ImportArgs) -> Result<Exit, CommandError> {
    // Prune with a random client id. The store lets an owner remove its own temporary nodes, and a key can become
    // temporary after the comparison.
    let group = if args.prune && context.settings.owner.is_some() {
        context.with_new_client_id().await?.group()
    } else {
        context.group()
    };
    let group = group.with_consistency(Consistency::Linearizable).with_empty_values();
    let file = args.atomic.then(|| atomic::read_file(&args)).transpose()?;
    let document = match &file {
        Some(file) => read(&args, &file[..])?,
        None => read(&args, source::open(&args.file)?)?,
    };
    let format = document.format().name();
    let keyspace = group.keyspace().await?.unwrap_or_default();
    let batching = Batching::for_keyspace(context).await;
    let group = group.with_timeout(batching.timeout);
    let depth = keyspace.partition_depth;
    let comparison = compare(&group, document, depth, &args).await?;
    let one_step = args.atomic.then(|| atomic::plan(&comparison, depth)).transpose()?;
    let plan = &comparison.plan;
    let mut report = Report::new(plan, format, args.dry_run);
    report.quota = quota::compare(context, &keyspace, plan, batching, &args, &mut report.notes).await;
    // Even a keyspace at its quota accepts one atomic step that does not grow it.
    let shrinks = one_step.as_ref().is_some_and(|step| atomic::shrinks(plan, step));
    let order = match &report.quota {
        Some(quota) if !shrinks => quota.order(),
        _ => Ok(Order::Usual),
    };
    if context.is_for_people() && (args.dry_run || order.is_ok() && !args.atomic) {
        report.print_changes()?;
    }
    print_notes(&report.notes);
    if !args.unrecoverable && plan.is_removal_too_large(&keyspace)? {
        removal::allow_too_large(&group, args.under.0.as_bytes()).await?;
    }
    if args.dry_run {
        if let Some(step) = one_step {
            group.check_plan(step).await?;
        }
        report.print(context.settings.layout)?;
        return order.map(|_| Exit::Done);
    }
    let order = order?;
    if let Some((plan, file)) = one_step.as_ref().zip(file.as_ref()) {
        let title = format!("import of {}", show(args.file.as_bytes()));
        let flags = StepArgs { yes: args.yes, unrecoverable: args.unrecoverable, ..StepArgs::default() };
        let step = Step { context, group: &group, args: &flags, title, plan };
        report.index = step.run(atomic::plan_again(&group, file, depth, &args)).await?.index;
    } else {
        confirm_removals(&group, report.counts.removed, &args)?;
        report.counts = apply::run(&group, plan, batching, args.if_absent, order).await?;
    }
    report.print(context.settings.layout)?;
    Ok(Exit::Done)
}

fn confirm_removals(group: &Group, removed: usize, args: &ImportArgs) -> Result<(), CommandError> {
    let under = if args.under.0.is_empty() { "the root" } else { &args.under.0 };
    let keys = count(removed, "key");
    confirm(args.yes || removed == 0, &format!("--prune will remove {keys} below {under} in {group}."))
}

fn read(args: &ImportArgs, from: impl BufRead) -> Result<Document, CommandError> {
    let options = ReadOptions {
        file_name: args.file.clone(),
        format: args.format,
        encoding: args.encoding,
        under: args.under.0.clone().into_bytes(),
        separator: args.separator.clone(),
        strip_prefix: args.strip_prefix.clone().unwrap_or_default(),
        keep_leased: args.keep_leased,
        keep_folders: args.keep_folders,
        document: args.document,
        ..ReadOptions::default()
    };
    let bytes = std::fs::metadata(&args.file).map_or(0, |file| file.len());
    options
        .check_size(bytes)
        .and_then(|()| dtkv_transfer::read_with_profiles(from, &options, &args.profile))
        .map_err(|error| invalid(args, &error))
}

fn invalid(args: &ImportArgs, error: &dtkv_transfer::Error) -> CommandError {
    source::invalid(&args.file, error).with_advice("Nothing was changed.")
}

async fn compare(
    group: &Group,
    document: Document,
    partition_depth: u32,
    args: &ImportArgs,
) -> Result<Comparison, CommandError> {
    let options = DiffOptions { prune: args.prune, if_absent: args.if_absent, partition_depth };
    let mut diff = Diff::new(document, options).map_err(|error| invalid(args, &error))?;
    if args.dry_run {
        diff = diff.with_differences();
    }
    let conflict = |error| CommandError { exit: Exit::Refused, ..invalid(args, &error) };
    let mut progress = Progress::new("compared", None);
    let lookups = diff.lookups();
    let mut seen = Vec::new();
    let mut see = |node: &Node| {
        if args.atomic && diff.needs(node) {
            atomic::keep(&mut seen, node)?;
        }
        diff.see(node).map_err(conflict)
    };
    for Lookup { key, is_recursive } in lookups {
        match group.get(&key).await {
            Ok(None) => {}
            Ok(Some(node)) if !is_recursive => see(&node)?,
            // A key that moves between two pages could look unchanged under one name, and be pruned under the other.
            Ok(Some(_)) if args.prune => {
                for node in tree::at_one_moment(group, &key, |error| scan::to_error(error).into()).await? {
                    see(&node?)?;
                    progress.add(1);
                }
            }
            Ok(Some(top)) => {
                let mut nodes = tree::page_by_page(group, top, None);
                while let Some(node) = nodes.try_next().await? {
                    see(&node)?;
                    progress.add(1);
                }
            }
            // Access rules may allow a directory, but not its ancestors.
            Err(error) if !is_recursive && is_forbidden(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Comparison { plan: diff.finish(), seen })
}

fn is_forbidden(error: &Error) -> bool {
    error.code() == Some(Code::Forbidden) || error.reason() == Reason::Forbidden
}
