//! Compares a file with a directory, and reports the differences.

use super::apply::Steps;
use super::old_values::OldValues;
use super::{BYTES_MAX, KEYS_MAX, Transfer, file_format, text};
use crate::http::exchange::Exchange;
use crate::http::parameters::{
    DOCUMENT, DRY_RUN, FILE_NAME, IF_ABSENT, PLAN, PROFILE, PRUNE, SEPARATOR, STRIP_PREFIX, WHOLE_VALUES,
};
use crate::http::problem::ProblemDetails;
use crate::http::reply::{self, HttpResult};
use crate::http::tree_node::Content;
use dtkv_contract::Node;
use dtkv_contract::v1::Code;
use dtkv_contract::v1::failure::Reason;
use dtkv_transfer::{Action, Change, Counts, Diff, DiffOptions, Error, Format, Lookup, ReadOptions};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::HashMap;

/// For each action, so that many writes cannot hide the removals.
const SHOWN_MAX: usize = 100;
const SHOWN_VALUE_BYTES: usize = 256;
/// Memory of a parser for a byte of the worst file, and for any file within the limits.
const PARSER_BYTES_PER_BYTE: usize = 512;
const PARSER_BYTES_MAX: usize = 8 * BYTES_MAX;

/// What an import has changed, or would change. Parents that it creates on the way do not count.
#[derive(Serialize, JsonSchema)]
pub struct ImportResult {
    /// The format in which the file was read.
    file_format: &'static str,
    created: usize,
    changed: usize,
    same: usize,
    /// Keys that differ, but stay because of `if_absent`.
    kept: usize,
    /// Values that become the child `%value` of a directory, or the reverse.
    moved: usize,
    removed: usize,
    /// About how much the writes add to the usage of a keyspace, before any key is removed.
    growth_bytes: u64,
    /// The first 100 of each action.
    changes: Vec<ImportChange>,
    /// For people: what was left out or interpreted.
    notes: Vec<String>,
    /// Identifies these changes, for the parameter of this name.
    plan: String,
}

/// Values are cut to 256 bytes, unless the request has `whole_values`.
#[derive(Serialize, JsonSchema)]
struct ImportChange {
    #[schemars(with = "String", extend("enum" = ["created", "changed", "moved", "collapsed", "removed"]))]
    action: Action,
    #[serde(flatten)]
    new: Content,
    /// The value that is changed or removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    old: Option<Content>,
}

impl ImportChange {
    fn new(change: &Change, old: Option<&[u8]>, is_whole: bool) -> ImportChange {
        let content = |value: Option<&[u8]>| {
            Content::new(&change.key, if is_whole { value } else { value.map(beginning) })
        };
        let old = old.map(|old| content(Some(old)));
        ImportChange { action: change.action, new: content(change.value.as_deref()), old }
    }
}

fn beginning(value: &[u8]) -> &[u8] {
    let end =
        str::from_utf8(value).map_or(SHOWN_VALUE_BYTES, |text| text.floor_char_boundary(SHOWN_VALUE_BYTES));
    &value[..value.len().min(end)]
}

impl From<Error> for ProblemDetails {
    fn from(error: Error) -> ProblemDetails {
        ProblemDetails::invalid(error.to_string())
    }
}

pub async fn run(exchange: Exchange) -> HttpResult {
    let (is_write, expected) = (!exchange.query.flag(DRY_RUN), exchange.query.text(PLAN));
    if is_write && exchange.query.flag(PRUNE) && expected.is_none() {
        return Err(ProblemDetails::invalid(
            "prune needs ?plan; check the changes with ?dry_run, and send its `plan`",
        ));
    }
    let mut transfer = Transfer::begin(&exchange, is_write).await?;
    let (format, lookups, diff) = parse(&transfer).await?;
    for lookup in lookups {
        look_up(&mut transfer, lookup).await?;
    }
    let nodes = std::mem::take(&mut transfer.nodes);
    let is_whole = exchange.query.flag(WHOLE_VALUES);
    let (result, steps) = transfer.compute(move || Ok(compare(format, diff, &nodes, is_whole)?)).await?;
    if expected.is_some_and(|plan| plan != result.plan) {
        let detail = "the keys or the file have changed since the preview; check the changes again";
        return Err(ProblemDetails::from(Code::CasMismatch).because(detail));
    }
    if is_write {
        steps.apply(&exchange).await?;
    }
    Ok(reply::json(&result))
}

async fn parse(transfer: &Transfer<'_>) -> Result<(Format, Vec<Lookup>, Diff), ProblemDetails> {
    let exchange = transfer.exchange;
    let reading = ReadOptions {
        file_name: text(exchange, FILE_NAME)?.unwrap_or_default(),
        format: file_format(exchange)?,
        under: exchange.key.to_vec(),
        separator: text(exchange, SEPARATOR)?,
        strip_prefix: text(exchange, STRIP_PREFIX)?.unwrap_or_default(),
        document: exchange.query.number(DOCUMENT).map(|number| number as u32),
        bytes_max: BYTES_MAX,
        keys_max: KEYS_MAX,
        ..ReadOptions::default()
    };
    let names = text(exchange, PROFILE)?;
    let profiles: Vec<String> = names.iter().flat_map(|names| names.split(',')).map(str::to_owned).collect();
    let comparing = DiffOptions {
        prune: exchange.query.flag(PRUNE),
        if_absent: exchange.query.flag(IF_ABSENT),
        partition_depth: exchange.find_keyspace().await?.map_or(0, |keyspace| keyspace.partition_depth),
    };
    let file = exchange.body.clone();
    transfer.check_memory((PARSER_BYTES_PER_BYTE * file.len()).min(PARSER_BYTES_MAX))?;
    let work = move || {
        let document = dtkv_transfer::read_with_profiles(&file[..], &reading, &profiles)?;
        let (format, diff) = (document.format(), Diff::new(document, comparing)?);
        Ok((format, diff.lookups(), diff))
    };
    transfer.compute(work).await
}

async fn look_up(transfer: &mut Transfer<'_>, lookup: Lookup) -> Result<(), ProblemDetails> {
    if lookup.is_recursive {
        return transfer.read_tree(lookup.key.into()).await;
    }
    match transfer.get(lookup.key.into()).await {
        // A rule for a directory does not cover its parents.
        Err(failure) if failure.reason == Reason::Forbidden => Ok(()),
        found => transfer.keep(found?),
    }
}

fn compare(
    format: Format,
    mut diff: Diff,
    nodes: &[Node],
    is_whole: bool,
) -> Result<(ImportResult, Steps), Error> {
    nodes.iter().try_for_each(|node| diff.see(node))?;
    let plan = diff.finish();
    let steps = Steps::of(&plan, nodes)?;
    let (mut changes, mut seen) = (Vec::new(), HashMap::<Action, usize>::new());
    let old_values = OldValues::new(nodes);
    for change in plan.changes() {
        let change = change?;
        let count = seen.entry(change.action).or_default();
        *count += 1;
        if *count <= SHOWN_MAX {
            changes.push(ImportChange::new(&change, old_values.of(&change), is_whole));
        }
    }
    let Counts { created, changed, same, kept, moved, removed } = plan.counts();
    let growth_bytes = plan.sizes().added;
    let (file_format, notes, plan) = (format.name(), plan.notes(), steps.digest());
    Ok((
        ImportResult {
            file_format,
            created,
            changed,
            same,
            kept,
            moved,
            removed,
            growth_bytes,
            changes,
            notes,
            plan,
        },
        steps,
    ))
}
