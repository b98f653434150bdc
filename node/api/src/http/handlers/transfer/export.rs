//! A directory as a file.

use super::{BYTES_MAX, Transfer, file_format, text, too_large};
use crate::http::exchange::Exchange;
use crate::http::moment::{self, PastRead};
use crate::http::parameters::{AT, LISTS, PREFIX, SEPARATOR};
use crate::http::problem::ProblemDetails;
use crate::http::reply::{self, Headers, HttpResult};
use bytes::BufMut;
use dtkv_contract::Node;
use dtkv_contract::v1::Code;
use dtkv_text::text::size;
use dtkv_transfer::{ExportOptions, Exported, Exporter};
use schemars::JsonSchema;
use serde::Serialize;
use std::io;

/// Leaves room for quoting and base64.
const FILE_BYTES_MAX: usize = 2 * BYTES_MAX;
/// To find lists, the exporter keeps a tree of its own.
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
    let mut transfer = Transfer::begin(&exchange, false).await?;
    transfer.read_tree(exchange.key.clone(), at).await?;
    let nodes = transfer.take_nodes();
    if nodes.is_empty() {
        return Err(ProblemDetails::from(Code::NotFound).at(&exchange.key));
    }
    let has_lists = exchange.query.flag(LISTS);
    if has_lists {
        transfer.check_memory(LISTED_NODE_BYTES * nodes.len() + FILE_BYTES_MAX)?;
    }
    let answer = move || Ok(reply::json(&write(&nodes, options, has_lists).map_err(refusal)?));
    Ok(transfer.compute(answer).await?.with_any("dtkv-at", moment::exact(at)))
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

fn refusal(error: io::Error) -> ProblemDetails {
    match error.kind() {
        io::ErrorKind::WriteZero => {
            too_large(&format!("the file has more than {}", size(FILE_BYTES_MAX as u64)))
        }
        _ => ProblemDetails::invalid(error.to_string()),
    }
}
