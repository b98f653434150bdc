//! Runs the consistent scans of `dtkv-scan` on behalf of a request.

use super::{BYTES_MAX, admitted};
use crate::calls;
use crate::http::exchange::Exchange;
use crate::http::problem::{ProblemDetails, accepted};
use crate::keyspace::WATCH_METHOD;
use crate::watch::plain::Responses;
use bytes::Bytes;
use dtkv_contract::Node;
use dtkv_contract::keyspace::cursor::{Cursor, Position};
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;
use dtkv_scan::{Source, Torn, Writes};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use prost::Message;
use std::collections::BTreeSet;

pub type ScanError = dtkv_scan::Error<ProblemDetails>;

/// The keyspace or group of a request.
pub struct Scanned<'a> {
    pub exchange: &'a Exchange,
    pub partition_depth: u32,
}

/// A response of either kind of watch.
struct Response {
    shard: u32,
    events: Vec<v1::WatchedEvent>,
    /// `None` if the watch has ended.
    cursor: Option<Cursor>,
}

impl From<ScanError> for ProblemDetails {
    fn from(error: ScanError) -> ProblemDetails {
        match error {
            ScanError::Source(problem) => problem,
            ScanError::Torn(torn @ Torn::Contended(_)) => {
                torn_problem(torn, "stop their writers, or leave them out with ?except")
            }
            ScanError::Torn(torn) => torn_problem(torn, "stop their writers, or choose fewer keys"),
        }
    }
}

pub fn torn_problem(torn: Torn, remedy: &str) -> ProblemDetails {
    ProblemDetails::from(Code::CasMismatch).because(format!("{torn}; {remedy}"))
}

impl Source for Scanned<'_> {
    type Error = ProblemDetails;
    const OVERLAY_BYTES_MAX: usize = BYTES_MAX;

    fn partition_depth(&self) -> u32 {
        self.partition_depth
    }

    async fn get(&self, key: &Bytes) -> Result<(u64, Option<Node>), ProblemDetails> {
        let request =
            v1::GetRequest { group_id: self.exchange.group_id, key: key.clone(), ..Default::default() };
        let found = self.exchange.call_as::<calls::Get>(admitted(self.exchange), &request).await?;
        Ok((found.index, found.node.map(Node::from)))
    }

    async fn list(&self, request: v1::ListRequest) -> Result<Option<v1::ListResponse>, ProblemDetails> {
        let request = v1::ListRequest { group_id: self.exchange.group_id, ..request };
        let page = self.exchange.call_as::<calls::List>(admitted(self.exchange), &request).await?;
        match page.code() {
            Code::NotFound | Code::ParentNotDir => Ok(None),
            code => accepted(code, &request.key).map(|()| Some(page)),
        }
    }

    async fn diff(&self, request: v1::DiffRequest) -> Result<v1::DiffResponse, ProblemDetails> {
        let request = v1::DiffRequest { group_id: self.exchange.group_id, ..request };
        Ok(self.exchange.call_as::<calls::Diff>(admitted(self.exchange), &request).await?)
    }

    fn watch(&self, key: Bytes, from: Cursor) -> BoxStream<'_, Result<Writes, ScanError>> {
        let responses = stream::once(self.open(key, from)).try_flatten().boxed();
        let batches = stream::unfold(responses, |mut responses| async move {
            Some((next_writes(&mut responses).await, responses))
        });
        batches.boxed()
    }
}

impl Scanned<'_> {
    async fn open(&self, key: Bytes, from: Cursor) -> Result<Responses<Response>, Failure> {
        let Exchange { service, auth, keyspace, group_id, .. } = self.exchange;
        let Some(address) = keyspace.as_ref().filter(|_| self.spans_partitions(&key)) else {
            let cursor = from.positions.first().map(Position::in_shard);
            let request =
                v1::WatchEventsRequest { group_id: *group_id, keys: vec![key], cursor, ..Default::default() };
            return Ok(self.exchange.watch_in_debt(request).await?.map_ok(Response::of_partition).boxed());
        };
        let request =
            v1::WatchKeyspaceRequest { keys: vec![key], cursor: from.to_bytes(), ..Default::default() };
        let auth = auth.for_call(WATCH_METHOD);
        let responses =
            service.watch_keyspace_events(address, admitted(self.exchange), auth, request).await?;
        Ok(responses.map_ok(Response::of_keyspace).boxed())
    }
}

impl Response {
    fn of_partition(response: v1::WatchEventsResponse) -> Response {
        let cursor = response.cursor.filter(|_| response.end.is_none());
        let cursor = cursor.map(|cursor| Cursor { positions: vec![Position::new(0, 0, cursor)] });
        Response { shard: 0, events: response.events, cursor }
    }

    fn of_keyspace(response: v1::WatchKeyspaceResponse) -> Response {
        let cursor = Cursor::read(&response.cursor).filter(|_| response.end.is_none());
        Response { shard: response.shard, events: response.events, cursor }
    }
}

/// Reads responses until no shard is in the middle of a write.
async fn next_writes(responses: &mut BoxStream<'_, Result<Response, Failure>>) -> Result<Writes, ScanError> {
    let mut events = Vec::new();
    let mut bytes = 0;
    let mut incomplete = BTreeSet::new();
    while bytes <= Scanned::OVERLAY_BYTES_MAX {
        let response = responses.next().await.ok_or(Torn::Gap)?;
        let response = response.map_err(|failure| ScanError::Source(failure.into()))?;
        let cursor = response.cursor.ok_or(Torn::Gap)?;
        match response.events.last() {
            Some(last) if last.more => _ = incomplete.insert(response.shard),
            Some(_) => _ = incomplete.remove(&response.shard),
            None => {}
        }
        bytes += response.events.iter().map(|event| size_of_val(event) + event.encoded_len()).sum::<usize>();
        events.extend(response.events);
        if incomplete.is_empty() {
            return Ok(Writes { events, cursor });
        }
    }
    Err(Torn::TooManyChanges(Scanned::OVERLAY_BYTES_MAX).into())
}
