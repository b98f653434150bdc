//! Exports a directory as a file.

use super::source::{ScanError, torn_problem};
use super::{BYTES_MAX, Transfer, admitted, exceptions, file_format, text, too_large};
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::moment::{self, PastRead};
use crate::http::parameters::{AT, LISTS, LIVE, PREFIX, SEPARATOR};
use crate::http::problem::{ProblemDetails, accepted};
use crate::http::reply::{self, Headers, HttpResult};
use bytes::{BufMut, Bytes};
use dtkv_contract::Node;
use dtkv_contract::plan::Exceptions;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::moment::At;
use dtkv_contract::v1::{self, Code};
use dtkv_text::text::size;
use dtkv_transfer::{ExportOptions, Exported, Exporter};
use schemars::JsonSchema;
use serde::Serialize;
use std::io;

/// Larger than the limit on the data, to allow for quoting and base64.
const FILE_BYTES_MAX: usize = 2 * BYTES_MAX;
/// Memory for each node in the tree that the exporter builds to recognize lists.
const LISTED_NODE_BYTES: usize = 256;

#[derive(Serialize, JsonSchema)]
pub struct ExportResult {
    /// The file.
    content: String,
    /// Number of values and empty directories in it.
    keys: u64,
    /// Number of permanent keys that its format cannot hold.
    omitted: u64,
    /// For people: what was left out, and why.
    notes: Vec<String>,
}

pub async fn run(exchange: Exchange) -> HttpResult {
    let options = ExportOptions {
        format: file_format(&exchange)?.unwrap_or_default(),
        under: exchange.key.to_vec(),
        separator: text(&exchange, SEPARATOR)?,
        prefix: text(&exchange, PREFIX)?.unwrap_or_default(),
    };
    let at = PastRead::of(&exchange)?.moment(AT)?;
    let exceptions = exceptions(&exchange)?;
    let mut transfer = Transfer::begin(&exchange, false).await?;
    check_known(&transfer, &exceptions, at).await?;
    if exchange.query.flag(LIVE) || is_past(&transfer, at).await? {
        read_except(&mut transfer, &exceptions, at).await?;
    } else {
        transfer.read_tree(&exchange.key).await.map_err(with_other_ways)?;
    }
    let mut nodes = transfer.take_nodes();
    nodes.retain(|node| !exceptions.covers(&node.key));
    if nodes.is_empty() {
        return Err(ProblemDetails::from(Code::NotFound).at(&exchange.key));
    }
    let has_lists = exchange.query.flag(LISTS);
    if has_lists {
        transfer.check_memory(LISTED_NODE_BYTES * nodes.len() + FILE_BYTES_MAX)?;
    }
    let answer = move || Ok(reply::json(&write(&nodes, options, has_lists).map_err(to_problem)?));
    Ok(transfer.compute(answer).await?.with_optional("dtkv-at", moment::exact(at)))
}

/// Whether all pages show the same state at this moment. A time slightly ahead counts as the present, which goes on
/// changing.
async fn is_past(transfer: &Transfer<'_>, moment: Option<v1::Moment>) -> Result<bool, ProblemDetails> {
    match moment.and_then(|moment| moment.at) {
        Some(At::TimeMs(time_ms)) if time_ms >= transfer.exchange.service.now_ms() => {
            // This read refuses a time that is too far ahead, and a keyspace without a history.
            transfer.get(transfer.exchange.key.clone(), moment).await?;
            Ok(false)
        }
        at => Ok(at.is_some()),
    }
}

fn with_other_ways(error: ScanError) -> ProblemDetails {
    match error {
        ScanError::Source(problem) => problem,
        ScanError::Torn(torn) => {
            torn_problem(torn, "try again, take a backup, or add ?live if the keys need not be of one moment")
        }
    }
}

async fn check_known(
    transfer: &Transfer<'_>,
    exceptions: &Exceptions,
    at: Option<v1::Moment>,
) -> Result<(), ProblemDetails> {
    for key in exceptions.keys() {
        if transfer.get(key.clone(), None).await?.is_some() {
            continue;
        }
        match transfer.get(key.clone(), at).await {
            Err(failure) if failure.reason == Reason::NoHistory => {}
            found => drop(found?.ok_or_else(|| Exceptions::unknown(key))?),
        }
    }
    Ok(())
}

/// Reads the directory without the excepted keys. A listing of the past fails at a value that the history lacks, so the
/// directories above an exception are read key by key.
async fn read_except(
    transfer: &mut Transfer<'_>,
    exceptions: &Exceptions,
    at: Option<v1::Moment>,
) -> Result<(), ProblemDetails> {
    let mut open = vec![transfer.exchange.key.clone()];
    while let Some(key) = open.pop() {
        if at.is_none() || !exceptions.has_below(&key) {
            transfer.read_pages(key, at).await?;
            continue;
        }
        let node = transfer.get(key.clone(), at).await?;
        if node.as_ref().is_some_and(|node| node.dir) {
            let children = children_at(transfer, &key, at).await?;
            open.extend(children.into_iter().rev().filter(|child| !exceptions.covers(child)));
        }
        transfer.collect_nodes(node)?;
    }
    Ok(())
}

async fn children_at(
    transfer: &Transfer<'_>,
    dir: &Bytes,
    moment: Option<v1::Moment>,
) -> Result<Vec<Bytes>, ProblemDetails> {
    let exchange = transfer.exchange;
    let mut children = Vec::new();
    let mut bytes = 0;
    let mut request = v1::ListAtRequest {
        group_id: exchange.group_id,
        key: dir.clone(),
        keys_only: true,
        moment,
        ..Default::default()
    };
    loop {
        let page = exchange.call_as::<calls::ListAt>(admitted(exchange), &request).await?;
        accepted(page.code(), dir)?;
        bytes += page.nodes.iter().map(|node| node.key.len()).sum::<usize>();
        children.extend(page.nodes.into_iter().map(|node| node.key));
        transfer.check_size("the directory", &children, bytes)?;
        if page.continuation.is_empty() {
            return Ok(children);
        }
        request.continuation = page.continuation;
    }
}

fn write(nodes: &[Node], options: ExportOptions, has_lists: bool) -> io::Result<ExportResult> {
    let mut file = Vec::new();
    let to = (&mut file).limit(FILE_BYTES_MAX).writer();
    let mut exporter =
        if has_lists { Exporter::with_lists(to, options)? } else { Exporter::new(to, options)? };
    nodes.iter().try_for_each(|node| exporter.add(node))?;
    let Exported { keys, omitted, notes } = exporter.finish()?;
    Ok(ExportResult { content: String::from_utf8(file).map_err(io::Error::other)?, keys, omitted, notes })
}

fn to_problem(error: io::Error) -> ProblemDetails {
    match error.kind() {
        io::ErrorKind::WriteZero => {
            too_large(&format!("the file has more than {}", size(FILE_BYTES_MAX as u64)))
        }
        _ => ProblemDetails::invalid(error.to_string()),
    }
}
