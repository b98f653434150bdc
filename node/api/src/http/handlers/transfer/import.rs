//! Compares a file with a directory, and reports the differences.

use super::apply::Steps;
use super::old_values::OldValues;
use super::step;
use super::{BYTES_MAX, KEYS_MAX, Transfer, check_plan, exceptions, file_format, shown_values, text};
use crate::http::exchange::Exchange;
use crate::http::handlers::removal;
use crate::http::key_edit::Values;
use crate::http::parameters::{
    ATOMIC, DOCUMENT, DRY_RUN, ENCODING, FILE_NAME, IF_ABSENT, PLAN, PROFILE, PRUNE, SEPARATOR, STRIP_PREFIX,
};
use crate::http::problem::ProblemDetails;
use crate::http::reply::{self, Headers, HttpResult};
use crate::http::tree_node::Content;
use bytes::Bytes;
use dtkv_contract::Node;
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_text::input::Encoding;
use dtkv_transfer::{
    Action, Change, Counts, Diff, DiffOptions, Error, Format, Lookup, Plan, ReadOptions, Sizes,
    without_own_value,
};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::HashMap;

/// A parser's worst-case memory for each byte of a file, and in total for any file within the limits.
const PARSER_BYTES_PER_BYTE: usize = 512;
const PARSER_BYTES_MAX: usize = 8 * BYTES_MAX;

/// What an import has changed, or would change. Parents that it creates on the way do not count.
#[derive(Default, Serialize, JsonSchema)]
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
    /// About how much the removals and the shorter values free.
    freed_bytes: u64,
    /// All of them in a dry run, and otherwise the first 100 of each action.
    changes: Vec<ImportChange>,
    /// For people: what was left out or interpreted.
    notes: Vec<String>,
    /// Of a dry run: the write needs the parameter of this name, because the history cannot hold the removed keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    unrecoverable: Option<bool>,
    /// Identifies these changes, for the parameter of this name.
    plan: String,
    /// Of an atomic import that has written: the index of that write.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    /// An earlier atomic import with this `Idempotency-Key` has made the changes. The other fields are then empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    repeated: Option<bool>,
}

/// A file, and the nodes that it was compared with.
struct Comparison {
    format: Format,
    plan: Plan,
    nodes: Vec<Node>,
    /// How many changes of each action the response lists.
    shown_max: usize,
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
    fn new(change: &Change, old: Option<&[u8]>, values: Values) -> ImportChange {
        let content =
            |value: Option<&[u8]>| Content::new(&change.key, value.and_then(|value| values.of(value)));
        let old = old.map(|old| content(Some(old)));
        ImportChange { action: change.action, new: content(change.value.as_deref()), old }
    }
}

impl From<Error> for ProblemDetails {
    fn from(error: Error) -> ProblemDetails {
        ProblemDetails::invalid(error.to_string())
    }
}

pub async fn run(exchange: Exchange) -> HttpResult {
    let is_write = !exchange.query.flag(DRY_RUN);
    let expected = exchange.query.text(PLAN);
    if is_write && exchange.query.flag(PRUNE) && expected.is_none() {
        return Err(ProblemDetails::invalid(
            "prune needs ?plan; check the changes with ?dry_run, and send its `plan`",
        ));
    }
    if exchange.query.flag(ATOMIC) {
        let result = run_atomic(&exchange).await?;
        return Ok(reply::json(&result).with_optional("dtkv-index", result.index));
    }
    let mut transfer = Transfer::begin(&exchange, is_write).await?;
    let comparison = compare(&mut transfer).await?;
    let values = shown_values(&exchange);
    let sizes = comparison.plan.sizes();
    let keyspace = exchange.find_keyspace().await?.unwrap_or_default();
    let work = move || {
        let is_too_large = comparison.plan.is_removal_too_large(&keyspace).map_err(Error::from)?;
        Ok((comparison.report(values)?, is_too_large))
    };
    let ((mut result, steps), is_too_large) = transfer.compute(work).await?;
    check_plan(&exchange, &result.plan)?;
    if is_too_large {
        result.unrecoverable = removal::allow_too_large(&exchange, &exchange.key).await?;
    }
    let removes_first =
        needs_headroom(&transfer, sizes, result.created + result.changed + result.moved).await?;
    if removes_first && result.removed > 0 {
        result
            .notes
            .push("to stay within the quota, the import removes keys before it writes new ones".to_owned());
    }
    if is_write {
        steps.apply(&exchange, removes_first).await?;
    }
    Ok(reply::json(&result))
}

/// Whether the import fits into the quota only if it removes first. It fails if the quota could stop it halfway.
async fn needs_headroom(transfer: &Transfer<'_>, sizes: Sizes, writes: usize) -> Result<bool, Failure> {
    let Sizes { added, freed, .. } = sizes;
    if added == 0 {
        return Ok(false);
    }
    let Some((keyspace, used_bytes)) = transfer.usage().await? else { return Ok(false) };
    let v1::Keyspace { name, quota_bytes, .. } = &*keyspace;
    if used_bytes.saturating_sub(freed) + added <= *quota_bytes {
        return Ok(used_bytes + added > *quota_bytes);
    }
    let need = if used_bytes < *quota_bytes {
        if writes <= 1 {
            // A keyspace below its quota takes any single write.
            return Ok(false);
        } else {
            format!("This import adds about {} bytes", added.saturating_sub(freed))
        }
    } else {
        "Until then, it accepts only an atomic import that does not grow the data".to_owned()
    };
    let message = format!(
        "keyspace {name} uses {used_bytes} bytes, and its quota is {quota_bytes}; remove keys or raise the quota. {need}"
    );
    Err(Failure::new(Reason::QuotaExceeded, message))
}

async fn run_atomic(exchange: &Exchange) -> Result<ImportResult, ProblemDetails> {
    let mut transfer = Transfer::begin(exchange, step::is_write(exchange)?).await?;
    match prepare_step(&mut transfer).await {
        Ok((result, edits)) => Ok(ImportResult { index: step::write(exchange, edits).await?, ..result }),
        Err(refusal) => {
            let index = step::find_earlier(exchange, &exchange.key, refusal).await?;
            Ok(ImportResult { index: Some(index), repeated: Some(true), ..ImportResult::default() })
        }
    }
}

async fn prepare_step(transfer: &mut Transfer<'_>) -> Result<(ImportResult, Vec<v1::Edit>), ProblemDetails> {
    let depth = transfer.partition_depth().await?;
    let values = shown_values(transfer.exchange);
    let comparison = compare(transfer).await?;
    let keyspace = transfer.exchange.find_keyspace().await?;
    let work = move || {
        let refused = |error| {
            ProblemDetails::from(error).with_hint(Some("An import that is not atomic writes key by key"))
        };
        let plan = comparison.plan.atomic(&comparison.nodes, depth).map_err(refused)?;
        let (mut result, _) = comparison.report(values)?;
        result.notes.extend(keyspace.as_ref().and_then(|keyspace| plan.history_warning(keyspace)));
        let is_too_large = keyspace.is_some_and(|keyspace| plan.is_removal_too_large(&keyspace));
        Ok((result, step::edits_of(&plan)?, plan, is_too_large))
    };
    let (mut result, edits, plan, is_too_large) = transfer.compute(work).await?;
    check_plan(transfer.exchange, &result.plan)?;
    if is_too_large {
        result.unrecoverable = removal::allow_too_large(transfer.exchange, &transfer.exchange.key).await?;
    }
    if transfer.exchange.query.flag(DRY_RUN) {
        transfer.check_step(plan).await?;
    }
    Ok((result, edits))
}

async fn compare(transfer: &mut Transfer<'_>) -> Result<Comparison, ProblemDetails> {
    let (format, lookups, mut diff) = parse(transfer).await?;
    for lookup in lookups {
        look_up(transfer, lookup).await?;
    }
    let nodes = transfer.take_nodes();
    let work = move || {
        nodes.iter().try_for_each(|node| diff.see(node))?;
        Ok((diff.finish(), nodes))
    };
    let (plan, nodes) = transfer.compute(work).await?;
    let Counts { created, changed, moved, removed, .. } = plan.counts();
    let shown_max = transfer.shown_max(created + changed + moved + removed)?;
    Ok(Comparison { format, plan, nodes, shown_max })
}

async fn parse(transfer: &Transfer<'_>) -> Result<(Format, Vec<Lookup>, Diff), ProblemDetails> {
    let exchange = transfer.exchange;
    let reading = ReadOptions {
        file_name: text(exchange, FILE_NAME)?.unwrap_or_default(),
        format: file_format(exchange)?,
        encoding: encoding(exchange)?,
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
        partition_depth: transfer.partition_depth().await?,
    };
    let exceptions = exceptions(exchange)?;
    let file = exchange.body.clone();
    transfer.check_memory((PARSER_BYTES_PER_BYTE * file.len()).min(PARSER_BYTES_MAX))?;
    let work = move || {
        let document = dtkv_transfer::read_with_profiles(&file[..], &reading, &profiles)?;
        let format = document.format();
        let mut diff = Diff::new(document, comparing)?;
        let unused = diff.leave_out(exceptions);
        Ok((format, diff.lookups(), diff, unused))
    };
    let (format, lookups, diff, unused) = transfer.compute(work).await?;
    transfer
        .check_known(unused.iter().map(|key| Bytes::copy_from_slice(without_own_value(key))).collect())
        .await?;
    Ok((format, lookups, diff))
}

fn encoding(exchange: &Exchange) -> Result<Encoding, ProblemDetails> {
    let Some(label) = text(exchange, ENCODING)? else { return Ok(Encoding::default()) };
    label.parse::<Encoding>().map_err(|advice| ProblemDetails::invalid(advice).at(ENCODING.name))
}

async fn look_up(transfer: &mut Transfer<'_>, lookup: Lookup) -> Result<(), ProblemDetails> {
    // A key that moves between two pages could look unchanged under one name, and be pruned under the other.
    if lookup.is_recursive && transfer.exchange.query.flag(PRUNE) {
        return Ok(transfer.read_tree(&lookup.key).await?);
    }
    if lookup.is_recursive {
        return transfer.read_pages(lookup.key.into(), None).await;
    }
    match transfer.get(lookup.key.into(), None).await {
        // A rule for a directory does not cover its parents.
        Err(failure) if failure.reason == Reason::Forbidden => Ok(()),
        found => transfer.collect_nodes(found?),
    }
}

impl Comparison {
    fn report(&self, values: Values) -> Result<(ImportResult, Steps), Error> {
        let Comparison { format, plan, nodes, shown_max } = self;
        let steps = Steps::of(plan, nodes)?;
        let mut changes = Vec::new();
        let mut seen = HashMap::<Action, usize>::new();
        let old_values = OldValues::new(nodes);
        for change in plan.changes() {
            let change = change?;
            let count = seen.entry(change.action).or_default();
            *count += 1;
            if *count <= *shown_max {
                changes.push(ImportChange::new(&change, old_values.of(&change), values));
            }
        }
        let Counts { created, changed, same, kept, moved, removed } = plan.counts();
        let result = ImportResult {
            file_format: format.name(),
            created,
            changed,
            same,
            kept,
            moved,
            removed,
            growth_bytes: plan.sizes().added,
            freed_bytes: plan.sizes().freed,
            changes,
            notes: plan.notes(),
            unrecoverable: None,
            plan: steps.digest(),
            index: None,
            repeated: None,
        };
        Ok((result, steps))
    }
}
