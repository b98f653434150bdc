//! The calls on a whole directory: export, import, rollback, copy and move. Formats, comparison and plans are those of the
//! command line, from `dtkv-transfer` and `dtkv-contract`, and so are the reads, from `dtkv-scan`.
//!
//! They hold the directory in memory, so they are limited in size, and a node runs one at a time.

mod apply;
mod copy_task;
mod dry_run;
pub mod export;
pub mod import;
mod old_values;
pub mod plan;
mod source;
mod step;

use crate::access::Need;
use crate::admission::Access;
use crate::admission::slot::TakenSlot;
use crate::caller::Caller;
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::key_edit::Values;
use crate::http::parameters::{DRY_RUN, EXCEPT, FILE_FORMAT, PLAN, Parameter, WHOLE_VALUES};
use crate::http::problem::{ProblemDetails, accepted};
use crate::rate_limits::cost::Cost;
use crate::rate_limits::wait_max;
use axum::http::StatusCode;
use bytes::Bytes;
use dtkv_contract::Node;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::plan::Exceptions;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_scan::Scan;
use dtkv_text::text::size;
use dtkv_transfer::Format;
use source::{ScanError, Scanned};
use std::sync::Arc;

/// The limit on the keys of a file.
const KEYS_MAX: usize = 50_000;
/// The limit on the nodes that are read, which include the parents that a file does not name.
const NODES_MAX: usize = 2 * KEYS_MAX;
/// The limit on the full keys and values of a file, or of the nodes that are read.
const BYTES_MAX: usize = 8 << 20;
/// The limit on separators and prefixes, which are repeated for every key.
const OPTION_BYTES_MAX: usize = 255;
/// How often each byte that is read is in memory: it is also in the comparison or the file, and in the response.
const COPIES: usize = 4;
const RETRY_AFTER_MS: u32 = 1_000;
/// The response to a write lists this many changes of each action, so that many writes cannot hide the removals.
const SHOWN_MAX: usize = 100;
/// The memory for a change in a response, besides its key and values.
const SHOWN_BYTES: usize = 512;

/// A call that holds the node's only permit for transfers.
struct Transfer<'a> {
    exchange: &'a Exchange,
    permit: Arc<TakenSlot>,
    /// The nodes that have been read, in order.
    nodes: Vec<Node>,
    bytes: usize,
}

impl<'a> Transfer<'a> {
    /// Waits for the permit. Checks the rights first, so that a caller without them costs nothing; each later step
    /// checks them again.
    async fn begin(exchange: &'a Exchange, is_write: bool) -> Result<Transfer<'a>, ProblemDetails> {
        check_rights(exchange, &exchange.key, is_write)?;
        Transfer::acquire_permit(exchange, is_write).await
    }

    async fn acquire_permit(exchange: &'a Exchange, is_write: bool) -> Result<Transfer<'a>, ProblemDetails> {
        let service = &exchange.service;
        let deadline = service.deadline_of(exchange.caller());
        let keyspace = exchange.find_keyspace().await?;
        let group = keyspace.as_ref().map_or(exchange.group_id, |keyspace| keyspace.group_id(0));
        let admission = async {
            let cost = Cost::of_request(Access::of(!is_write), 1, 0).bulk(true);
            match service.ticket(GroupId(group), || Some(cost)) {
                Some(ticket) => service.await_tokens(&ticket, wait_max(deadline)).await,
                None => Ok(()),
            }
        };
        let permit = service.0.transfers.take(numbers_of(group).map(|(keyspace, _)| keyspace), admission);
        let Ok(permit) = tokio::time::timeout_at(deadline.into(), permit).await else {
            let message = "this node is busy with another import, export, rollback, copy or move; try again";
            return Err(Failure::overloaded(Limit::Transfers, message, RETRY_AFTER_MS).into());
        };
        Ok(Transfer { exchange, permit: Arc::new(permit?), nodes: Vec::new(), bytes: 0 })
    }

    /// Runs work on a blocking thread, which keeps the permit until it ends, even if the caller disconnects.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ProblemDetails> + Send + 'static,
    ) -> Result<T, ProblemDetails> {
        let permit = self.permit.clone();
        let done = dtkv_host::thread::spawn_blocking(move || (work(), permit)).await;
        done.map_err(|_| Failure::internal("processing the keys failed; please report this"))?.0
    }

    fn check_memory(&self, bytes: usize) -> Result<(), Failure> {
        if bytes as u64 <= self.exchange.service.0.store.memory().growth_headroom() {
            return Ok(());
        }
        let message =
            format!("this node cannot spare {} of memory; use the command line", size(bytes as u64));
        Err(Failure::overloaded(Limit::RequestMemory, message, RETRY_AFTER_MS))
    }

    async fn partition_depth(&self) -> Result<u32, Failure> {
        Ok(self.exchange.find_keyspace().await?.map_or(0, |keyspace| keyspace.partition_depth))
    }

    /// Reads a node at a moment of the history or, with `None`, in the present.
    async fn get(&self, key: Bytes, moment: Option<v1::Moment>) -> Result<Option<v1::Node>, Failure> {
        let exchange = self.exchange;
        let group_id = self.exchange.group_id;
        let found = if moment.is_some() {
            let request = v1::GetAtRequest { group_id, key, moment, ..Default::default() };
            exchange.call_as::<calls::GetAt>(admitted(exchange), &request).await?
        } else {
            let request = v1::GetRequest { group_id, key, ..Default::default() };
            exchange.call_as::<calls::Get>(admitted(exchange), &request).await?
        };
        Ok(found.node)
    }

    async fn list(
        &self,
        key: Bytes,
        moment: Option<v1::Moment>,
        continuation: Bytes,
    ) -> Result<v1::ListResponse, Failure> {
        let exchange = self.exchange;
        let group_id = self.exchange.group_id;
        let recursive = true;
        if moment.is_some() {
            let request =
                v1::ListAtRequest { group_id, key, recursive, continuation, moment, ..Default::default() };
            return exchange.call_as::<calls::ListAt>(admitted(exchange), &request).await;
        }
        let request = v1::ListRequest { group_id, key, recursive, continuation, ..Default::default() };
        exchange.call_as::<calls::List>(admitted(exchange), &request).await
    }

    async fn source(&self) -> Result<Scanned<'a>, ProblemDetails> {
        Ok(Scanned { exchange: self.exchange, partition_depth: self.partition_depth().await? })
    }

    /// Reads a node, if it exists, and everything below it, with each partition as it was at one moment.
    async fn read_tree(&mut self, key: &[u8]) -> Result<(), ScanError> {
        let source = self.source().await.map_err(ScanError::Source)?;
        let mut scan = Scan::new(&source, key);
        let mut listed = Vec::new();
        let mut bytes = self.bytes;
        while let Some(page) = scan.next_page().await? {
            bytes += page.iter().map(bytes_of).sum::<usize>();
            listed.extend(page);
            self.check_size("the directory", &listed, bytes).map_err(ScanError::Source)?;
        }
        let nodes = scan.finish().await?.apply(listed);
        self.collect_nodes(nodes).map_err(ScanError::Source)
    }

    /// Like [`Transfer::read_tree`], at a moment of the history. With `None`, each page is of another moment.
    async fn read_pages(&mut self, key: Bytes, moment: Option<v1::Moment>) -> Result<(), ProblemDetails> {
        let top = self.get(key.clone(), moment).await?;
        let mut next = top.as_ref().is_some_and(|node| node.dir).then(Bytes::new);
        self.collect_nodes(top)?;
        while let Some(continuation) = next {
            let page = self.list(key.clone(), moment, continuation).await?;
            accepted(page.code(), &key)?;
            self.collect_nodes(page.nodes)?;
            next = Some(page.continuation).filter(|continuation| !continuation.is_empty());
        }
        Ok(())
    }

    fn collect_nodes(&mut self, nodes: impl IntoIterator<Item: Into<Node>>) -> Result<(), ProblemDetails> {
        for node in nodes.into_iter().map(Into::into) {
            self.bytes += bytes_of(&node);
            self.nodes.push(node);
        }
        self.check_size("the directory", &self.nodes, self.bytes)
    }

    /// Returns the nodes that have been read, and resets the size for the next read.
    fn take_nodes(&mut self) -> Vec<Node> {
        self.bytes = 0;
        std::mem::take(&mut self.nodes)
    }

    fn check_size<T>(&self, what: &str, items: &[T], bytes: usize) -> Result<(), ProblemDetails> {
        if items.len() > NODES_MAX || bytes > BYTES_MAX {
            return Err(too_large(&format!(
                "{what} has more than {NODES_MAX} nodes or {}",
                size(BYTES_MAX as u64)
            )));
        }
        Ok(self.check_memory(COPIES * bytes + size_of_val(items))?)
    }

    /// How many changes of each action the response lists. A dry run lists all, which are at most `changes`.
    fn shown_max(&self, changes: usize) -> Result<usize, Failure> {
        if !self.exchange.query.flag(DRY_RUN) {
            return Ok(SHOWN_MAX);
        }
        self.check_memory(changes * SHOWN_BYTES).map(|()| usize::MAX)
    }

    /// Fails unless these exceptions exist. One that names nothing is probably a typo.
    async fn check_known(&self, unused_exceptions: Vec<Bytes>) -> Result<(), ProblemDetails> {
        for key in unused_exceptions {
            self.get(key.clone(), None).await?.ok_or_else(|| Exceptions::unknown(&key))?;
        }
        Ok(())
    }
}

fn bytes_of(node: &Node) -> usize {
    node.key.len() + node.value.as_ref().map_or(0, Bytes::len)
}

fn check_rights(exchange: &Exchange, key: &[u8], is_write: bool) -> Result<(), ProblemDetails> {
    check_key_or_root(key).or_else(|code| accepted(code, key))?;
    for need in [Need::Read(key)].into_iter().chain(is_write.then_some(Need::Write(key))) {
        match &exchange.keyspace {
            Some(keyspace) => exchange.auth.check_keyspace(&keyspace.name, |report| report(need))?,
            None => exchange.auth.require(exchange.group_id, need)?,
        }
    }
    Ok(())
}

/// Checks that the changes are those of the dry run, if the request names one.
fn check_plan(exchange: &Exchange, digest: &str) -> Result<(), ProblemDetails> {
    if exchange.query.text(PLAN).is_none_or(|plan| plan == digest) {
        return Ok(());
    }
    let detail = "the keys or the request have changed since the preview; check the changes again";
    Err(ProblemDetails::from(Code::CasMismatch).because(detail))
}

fn exceptions(exchange: &Exchange) -> Result<Exceptions, ProblemDetails> {
    Ok(Exceptions::new(&exchange.key, exchange.query.texts(EXCEPT))?)
}

fn shown_values(exchange: &Exchange) -> Values {
    if exchange.query.flag(WHOLE_VALUES) { Values::Whole } else { Values::Beginnings }
}

/// The caller for one step of a transfer, which the rate limits do not delay. A transfer passes them once, as a large
/// request; waiting later would block the transfers of other keyspaces.
fn admitted(exchange: &Exchange) -> Caller {
    Caller { is_admitted: true, ..exchange.caller() }
}

fn too_large(what: &str) -> ProblemDetails {
    let detail = format!("{what}; choose a smaller directory, or use the command line");
    ProblemDetails::new(StatusCode::PAYLOAD_TOO_LARGE, "INVALID_ARGUMENT", detail)
}

fn text(exchange: &Exchange, parameter: Parameter) -> Result<Option<String>, ProblemDetails> {
    let Some(bytes) = exchange.query.text(parameter) else { return Ok(None) };
    match str::from_utf8(&bytes) {
        Ok(text) if text.len() <= OPTION_BYTES_MAX => Ok(Some(text.to_owned())),
        _ => Err(ProblemDetails::invalid(format!("use at most {OPTION_BYTES_MAX} bytes of UTF-8"))
            .at(parameter.name)),
    }
}

fn file_format(exchange: &Exchange) -> Result<Option<Format>, ProblemDetails> {
    let format = text(exchange, FILE_FORMAT)?.map(|name| name.parse::<Format>()).transpose();
    format.map_err(|advice| ProblemDetails::invalid(advice).at(FILE_FORMAT.name))
}
