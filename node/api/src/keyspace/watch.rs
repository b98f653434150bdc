//! Watches in a keyspace. One across partitions is a plain watch on each shard, with one cursor for all of them.

use super::Address;
use super::router::Router;
use super::shard_watch::{Arrival, Opening, ShardWatch, is_tolerated};
use crate::access::{Need, Pass};
use crate::caller::Caller;
use crate::service::Service;
use crate::watch::plain::{Plain, Responses};
use dtkv_contract::keyspace::cursor::{Cursor, Position};
use dtkv_contract::v1::{self, Code, WatchEventsRequest, WatchEventsResponse, WatchKeyspaceResponse};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The name of the call in the contract.
pub(crate) const METHOD: &str = "WatchKeyspace";

/// The stream of one client.
struct Merged {
    service: Service,
    caller: Caller,
    cursor: Cursor,
    /// The missing shards, and whether each has failed or is only late.
    missing: BTreeMap<u32, bool>,
    arrivals: mpsc::Receiver<Arrival>,
    sent: Instant,
    /// A watch that a slow client leaves unpolled could hold a lookup that other calls share, so each has a task.
    tasks: JoinSet<Option<Infallible>>,
}

fn check(address: &Address, pass: &Pass, request: &mut impl Plain) -> Result<(), Failure> {
    request.prepare()?;
    pass.check_keyspace(&address.name, |need| request.keys().iter().for_each(|key| need(Need::Read(key))))
}

impl Service {
    /// Opens a plain watch within one partition of a keyspace or, without one, on the group in its request.
    pub(crate) async fn watch_at<W: Plain>(
        &self,
        address: Option<&Address>,
        caller: Caller,
        pass: Pass,
        mut request: W,
    ) -> Result<Responses<W::Response>, Failure> {
        let Some(address) = address else { return self.plain_watch(caller, pass, request).await };
        check(address, &pass, &mut request)?;
        self.route(address, caller, &pass, |router| router.watch_partition(&request)).await
    }

    /// Opens a watch on the events of any partitions.
    pub(crate) async fn watch_keyspace_events(
        &self,
        address: &Address,
        caller: Caller,
        pass: Pass,
        v1::WatchKeyspaceRequest { keys, cursor, keys_only, kinds }: v1::WatchKeyspaceRequest,
    ) -> Result<Responses<WatchKeyspaceResponse>, Failure> {
        let mut request = WatchEventsRequest { keys, keys_only, kinds, ..Default::default() };
        check(address, &pass, &mut request)?;
        let invalid =
            || Failure::invalid("the cursor is damaged; send that of a listing or watch").in_field("cursor");
        let from = (!cursor.is_empty()).then(|| Cursor::read(&cursor).ok_or_else(invalid)).transpose()?;
        self.route(address, caller, &pass, |router| router.watch_shards(&request, from.clone())).await
    }
}

impl Router<'_> {
    async fn watch<W: Plain>(&self, shard: u32, mut request: W) -> Result<Responses<W::Response>, Failure> {
        request.set_group(self.keyspace.group_id(shard));
        self.service.plain_watch(self.caller_of(shard), self.pass.clone(), request).await
    }

    async fn watch_partition<W: Plain>(self, request: &W) -> Result<Responses<W::Response>, Failure> {
        let shard = self.only_shard("a watch", request.keys().iter().map(|key| &key[..])).map_err(
            |mut failure| {
                if W::METHOD == WatchEventsRequest::METHOD {
                    failure.message += &format!(", or call {METHOD}");
                }
                failure
            },
        )?;
        self.watch(shard, request.clone()).await
    }

    async fn watch_shards(
        self,
        request: &WatchEventsRequest,
        mut from: Option<Cursor>,
    ) -> Result<Responses<WatchKeyspaceResponse>, Failure> {
        let (homes, mut opening) =
            (Vec::from_iter(request.keys.iter().map(|key| self.shard_of(key))), Vec::new());
        for shard in 0..self.keyspace.shards {
            let keys =
                request.keys.iter().zip(&homes).filter(|(_, home)| home.is_none_or(|home| home == shard));
            let keys: Vec<_> = keys.map(|(key, _)| key.clone()).collect();
            let cursor = match from.as_mut().map(|from| from.position(shard)) {
                _ if keys.is_empty() => continue,
                None => None,
                Some(Some(at)) if at.level == self.keyspace.level(shard) => Some(at.in_shard()),
                // The cursor is for other keys, or for an earlier keyspace of this name.
                Some(_) => {
                    return Ok(ended(
                        shard,
                        v1::WatchEnd { code: Code::Compacted.into(), ..Default::default() },
                    ));
                }
            };
            let (group_id, kinds) = (self.keyspace.group_id(shard), request.kinds.clone());
            let request = WatchEventsRequest { group_id, keys, cursor, kinds, ..*request };
            opening.push(ShardWatch::open(&self, shard, request));
        }
        let opened = try_join_all(opening).await?;
        for (watch, opening) in &opened {
            if let Opening::Answered(Some(end)) = opening {
                return Ok(ended(watch.shard, *end));
            }
        }
        Merged::new(&self, opened).map(Merged::into_responses)
    }
}

fn ended(shard: u32, end: v1::WatchEnd) -> Responses<WatchKeyspaceResponse> {
    stream::iter([Ok(WatchKeyspaceResponse { shard, end: Some(end), ..Default::default() })]).boxed()
}

impl Merged {
    fn new(router: &Router<'_>, opened: Vec<(ShardWatch, Opening)>) -> Result<Merged, Failure> {
        let (watches, openings): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        let shards = Vec::from_iter(watches.iter().map(|watch| watch.shard));
        let cursor = Cursor { positions: watches.iter().map(ShardWatch::position).collect() };
        let (sender, arrivals) = mpsc::channel(1);
        let tasks = watches.into_iter().map(|watch| watch.deliver(sender.clone())).collect();
        let (service, caller, missing) = (router.service.clone(), router.caller, BTreeMap::new());
        let mut merged = Merged { service, caller, cursor, missing, arrivals, sent: clock::now(), tasks };
        for (shard, opening) in shards.into_iter().zip(openings) {
            match opening {
                Opening::Answered(_) => {}
                Opening::Failed(failure) => merged.note_failure(shard, failure)?,
                Opening::Late => merged.missing.extend([(shard, false)]),
            }
        }
        Ok(merged)
    }

    /// The first response has no events, so that the client has a position in every shard before it gets any.
    fn into_responses(mut self) -> Responses<WatchKeyspaceResponse> {
        let start = self.progress_mark();
        let rest = stream::unfold(Some(self), |merged| async {
            let mut merged = merged?;
            let next = merged.next().await;
            let continues = next.as_ref().is_ok_and(|response| response.end.is_none());
            Some((next, continues.then_some(merged)))
        });
        stream::iter([Ok(start)]).chain(rest).boxed()
    }

    async fn next(&mut self) -> Result<WatchKeyspaceResponse, Failure> {
        loop {
            let (shard, response) =
                self.arrivals.recv().await.ok_or_else(|| Failure::stopping("the watch"))?;
            let missing_before = self.missing.len();
            let WatchEventsResponse { events, cursor, end, .. } = match response {
                Ok(response) => {
                    self.missing.remove(&shard);
                    response
                }
                Err(failure) => self.note_failure(shard, failure).map(|()| WatchEventsResponse::default())?,
            };
            if let (Some(at), Some(cursor)) = (self.cursor.position(shard), cursor) {
                *at = Position::new(shard, at.level, cursor);
            }
            // Every shard sends progress marks, and the client needs few of them.
            let is_due = self.sent.elapsed() >= self.progress_interval() / 4;
            if is_due || !events.is_empty() || end.is_some() || self.missing.len() != missing_before {
                return Ok(WatchKeyspaceResponse { events, end, shard, ..self.progress_mark() });
            }
        }
    }

    /// Returns the failure if no shard is left, or if the client should try another node.
    fn note_failure(&mut self, shard: u32, failure: Failure) -> Result<(), Failure> {
        self.missing.insert(shard, true);
        let failed = self.missing.values().filter(|has_failed| **has_failed).count();
        let goes_on =
            is_tolerated(self.caller, &failure) && failed < self.tasks.len() && self.service.is_serving();
        if goes_on { Ok(()) } else { Err(failure) }
    }

    fn progress_interval(&self) -> Duration {
        self.service.0.options.watch.progress_interval
    }

    fn progress_mark(&mut self) -> WatchKeyspaceResponse {
        self.sent = clock::now();
        WatchKeyspaceResponse {
            cursor: self.cursor.to_bytes(),
            progress_interval_ms: u32::try_from(self.progress_interval().as_millis()).unwrap_or(u32::MAX),
            missing_shards: self.missing.keys().copied().collect(),
            ..Default::default()
        }
    }
}
