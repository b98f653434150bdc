//! Watches in a keyspace. One across partitions is a plain watch on each shard, with one cursor for all of them.

use super::Address;
use super::router::Router;
use super::shard_watch::{Arrival, ShardWatch};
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
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The name of the call in the contract.
pub(crate) const METHOD: &str = "WatchKeyspace";

/// The stream of one client.
struct Merged {
    cursor: Cursor,
    arrivals: mpsc::Receiver<Arrival>,
    sent: Instant,
    /// A watch that a slow client leaves unpolled could hold a lookup that other calls share, so each has a task.
    _tasks: JoinSet<Option<Infallible>>,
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
        let end = opened.iter().find_map(|one| Some(ended(one.position.shard, one.end?)));
        Ok(end.unwrap_or_else(|| merge(opened)))
    }
}

fn ended(shard: u32, end: v1::WatchEnd) -> Responses<WatchKeyspaceResponse> {
    stream::iter([Ok(WatchKeyspaceResponse { shard, end: Some(end), ..Default::default() })]).boxed()
}

/// The first response has no events, so that the client has a position in every shard before it gets any.
fn merge(opened: Vec<ShardWatch>) -> Responses<WatchKeyspaceResponse> {
    let cursor = Cursor { positions: opened.iter().map(|one| one.position).collect() };
    let progress_interval_ms = opened.first().map_or(0, |one| one.progress_interval_ms);
    let start =
        WatchKeyspaceResponse { cursor: cursor.to_bytes(), progress_interval_ms, ..Default::default() };
    let ((sender, arrivals), mut tasks) = (mpsc::channel(1), JoinSet::new());
    for watch in opened {
        tasks.spawn(watch.deliver(sender.clone()));
    }
    let rest = stream::unfold(
        Some(Merged { cursor, arrivals, sent: clock::now(), _tasks: tasks }),
        |merged| async {
            let mut merged = merged?;
            let next = merged.next().await;
            let continues = next.as_ref().is_ok_and(|response| response.end.is_none());
            Some((next, continues.then_some(merged)))
        },
    );
    stream::iter([Ok(start)]).chain(rest).boxed()
}

impl Merged {
    async fn next(&mut self) -> Result<WatchKeyspaceResponse, Failure> {
        loop {
            let (shard, response) =
                self.arrivals.recv().await.ok_or_else(|| Failure::stopping("the watch"))?;
            let WatchEventsResponse { events, cursor, progress_interval_ms, end } = response?;
            if let (Some(at), Some(cursor)) = (self.cursor.position(shard), cursor) {
                *at = Position::new(shard, at.level, cursor);
            }
            // Every shard sends progress marks, and the client needs few of them.
            let is_due = self.sent.elapsed() >= Duration::from_millis(progress_interval_ms.into()) / 4;
            if is_due || !events.is_empty() || end.is_some() {
                self.sent = clock::now();
                let cursor = self.cursor.to_bytes();
                return Ok(WatchKeyspaceResponse { events, cursor, progress_interval_ms, end, shard });
            }
        }
    }
}
