//! Export and import of a directory. Formats and comparison are those of the command line, from `dtkv-transfer`.
//!
//! Both hold the whole directory in memory, so they are limited in size, and a node runs one at a time.

mod apply;
pub mod export;
pub mod import;
mod old_values;

use crate::access::Need;
use crate::admission::slot::TakenSlot;
use crate::caller::Caller;
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::parameters::{FILE_FORMAT, Parameter};
use crate::http::problem::{ProblemDetails, accepted};
use crate::pacing::latest_turn;
use crate::pacing::work::{Queue, Work};
use axum::http::StatusCode;
use bytes::Bytes;
use dtkv_contract::Node;
use dtkv_contract::limits::check_key_or_root;
use dtkv_contract::v1;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_text::text::size;
use dtkv_transfer::Format;
use std::sync::Arc;

/// For the keys of a file.
const KEYS_MAX: usize = 50_000;
/// For the nodes that are read, which include the parents that a file does not name.
const NODES_MAX: usize = 2 * KEYS_MAX;
/// For the full keys and values of either.
const BYTES_MAX: usize = 8 << 20;
/// Separators and prefixes are repeated for every key.
const OPTION_BYTES_MAX: usize = 255;
/// What is read is also in the comparison or the file, and in the response.
const COPIES: usize = 4;
const RETRY_AFTER_MS: u32 = 1_000;

/// An export or import that has its turn.
struct Transfer<'a> {
    exchange: &'a Exchange,
    turn: Arc<TakenSlot>,
    /// What has been read, in order.
    nodes: Vec<Node>,
    bytes: usize,
}

impl<'a> Transfer<'a> {
    /// Checks the rights first, so that a caller without them costs nothing. Every call checks them again.
    async fn begin(exchange: &'a Exchange, is_write: bool) -> Result<Transfer<'a>, ProblemDetails> {
        let Exchange { service, pass, key, .. } = exchange;
        check_key_or_root(key).or_else(|code| accepted(code, key))?;
        for need in [Need::Read(key)].into_iter().chain(is_write.then_some(Need::Write(key))) {
            match &exchange.keyspace {
                Some(keyspace) => pass.check_keyspace(&keyspace.name, |report| report(need))?,
                None => pass.require(exchange.group_id, need)?,
            }
        }
        let deadline = service.deadline_of(exchange.caller());
        let keyspace = exchange.find_keyspace().await?;
        let pace = async {
            let work = || Work::of_request(if is_write { Queue::Writes } else { Queue::Reads }, 0, 0);
            let turn =
                keyspace.as_ref().and_then(|keyspace| service.turn(GroupId(keyspace.group_id(0)), work));
            if let Some(mut turn) = turn.filter(|turn| !turn.try_begin()) {
                service.queue_turn(&mut turn, latest_turn(deadline), std::future::pending()).await;
            }
        };
        let turn = service.0.transfers.take(keyspace.as_ref().map(|keyspace| keyspace.number), pace);
        let Ok(turn) = tokio::time::timeout_at(deadline.into(), turn).await else {
            let message = "this node is busy with another import or export; try again";
            return Err(Failure::overloaded(message, RETRY_AFTER_MS).into());
        };
        Ok(Transfer { exchange, turn: Arc::new(turn), nodes: Vec::new(), bytes: 0 })
    }

    /// Runs work on another thread. It keeps the turn until it ends, even if the caller goes away.
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ProblemDetails> + Send + 'static,
    ) -> Result<T, ProblemDetails> {
        let turn = self.turn.clone();
        let done = dtkv_host::thread::spawn_blocking(move || (work(), turn)).await;
        done.map_err(|_| Failure::internal("processing the file failed; please report this"))?.0
    }

    fn check_memory(&self, bytes: usize) -> Result<(), Failure> {
        if bytes as u64 <= self.exchange.service.0.store.memory().room() {
            return Ok(());
        }
        let message = format!(
            "this node cannot spare {} of memory; use `dtkv import` or `dtkv export`",
            size(bytes as u64)
        );
        Err(Failure::overloaded(message, RETRY_AFTER_MS))
    }

    async fn get(&self, key: Bytes) -> Result<Option<v1::Node>, Failure> {
        let request = v1::GetRequest { group_id: self.exchange.group_id, key, ..Default::default() };
        Ok(self.exchange.call_as::<calls::Get>(unpaced(self.exchange), &request).await?.node)
    }

    /// Reads a node, if it exists, and everything below it.
    async fn read_tree(&mut self, key: Bytes) -> Result<(), ProblemDetails> {
        let top = self.get(key.clone()).await?;
        let mut has_more = top.as_ref().is_some_and(|node| node.dir);
        self.keep(top)?;
        let mut request =
            v1::ListRequest { group_id: self.exchange.group_id, key, recursive: true, ..Default::default() };
        while has_more {
            let page = self.exchange.call_as::<calls::List>(unpaced(self.exchange), &request).await?;
            accepted(page.code(), &request.key)?;
            self.keep(page.nodes)?;
            has_more = !page.continuation.is_empty();
            request.continuation = page.continuation;
        }
        Ok(())
    }

    fn keep(&mut self, nodes: impl IntoIterator<Item = v1::Node>) -> Result<(), ProblemDetails> {
        for node in nodes {
            self.bytes += node.key.len() + node.value().len();
            self.nodes.push(node.into());
        }
        if self.nodes.len() > NODES_MAX || self.bytes > BYTES_MAX {
            return Err(too_large(&format!(
                "the directory has more than {NODES_MAX} nodes or {}",
                size(BYTES_MAX as u64)
            )));
        }
        Ok(self.check_memory(COPIES * self.bytes + size_of_val(&self.nodes[..]))?)
    }
}

/// A transfer is paced before it begins. Afterwards, its waiting would hold up those of other keyspaces.
fn unpaced(exchange: &Exchange) -> Caller {
    Caller { latest_turn: Some(clock::now()), ..exchange.caller() }
}

fn too_large(what: &str) -> ProblemDetails {
    let detail = format!("{what}; choose a smaller directory, or use `dtkv import` or `dtkv export`");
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
