//! Watches in a keyspace. One across partitions is a plain watch on each shard, with one cursor for all of them.

use super::Address;
use super::router::Router;
use super::shard_watch::{Arrival, Opening, ShardWatch, is_tolerated, part_for};
use crate::access::{AuthContext, Need};
use crate::caller::Caller;
use crate::rate_limits::cost::Cost;
use crate::service::Service;
use crate::watch::plain::{PlainWatch, Responses};
use dtkv_contract::keyspace::cursor::{Cursor, Position};
use dtkv_contract::v1::{self, Code, WatchEventsRequest, WatchEventsResponse, WatchKeyspaceResponse};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// The name of the call in the contract.
pub(crate) const METHOD: &str = "WatchKeyspace";

/// The merged stream of all shards, for one client.
struct MergedWatch {
    service: Service,
    caller: Caller,
    cursor: Cursor,
    /// The missing shards, and whether each has failed or is only late.
    missing: BTreeMap<u32, bool>,
    /// The shards whose first response has not been passed on yet. `None` once a progress mark has followed the last
    /// one.
    unheard: Option<BTreeSet<u32>>,
    /// The map when the stream began. A cursor may be from before some of its splits.
    keyspace: v1::Keyspace,
    arrivals: mpsc::Receiver<Arrival>,
    /// Kept for the tasks of new shards after a split.
    sender: mpsc::Sender<Arrival>,
    sent: Instant,
    /// One task for each shard. Otherwise a watch that a slow client leaves unpolled could block a lookup that other
    /// calls share.
    tasks: JoinSet<Option<Infallible>>,
}

fn check(address: &Address, auth: &AuthContext, request: &mut impl PlainWatch) -> Result<(), Failure> {
    request.prepare()?;
    auth.check_keyspace(&address.name, |need| request.keys().iter().for_each(|key| need(Need::Read(key))))
}

impl Service {
    /// Opens a plain watch within one partition of a keyspace or, without one, on the group in its request.
    pub(crate) async fn watch_at<W: PlainWatch>(
        &self,
        address: Option<&Address>,
        caller: Caller,
        auth: AuthContext,
        mut request: W,
    ) -> Result<Responses<W::Response>, Failure> {
        let Some(address) = address else { return self.plain_watch(caller, auth, request, None).await };
        check(address, &auth, &mut request)?;
        self.route(address, caller, &auth, |router| router.watch_partition(&request)).await
    }

    /// Opens a watch on the events of any partitions.
    pub(crate) async fn watch_keyspace_events(
        &self,
        address: &Address,
        caller: Caller,
        auth: AuthContext,
        v1::WatchKeyspaceRequest { keys, cursor, keys_only, kinds }: v1::WatchKeyspaceRequest,
    ) -> Result<Responses<WatchKeyspaceResponse>, Failure> {
        let mut request = WatchEventsRequest { keys, keys_only, kinds, ..Default::default() };
        check(address, &auth, &mut request)?;
        let invalid =
            || Failure::invalid("the cursor is damaged; send that of a listing or watch").in_field("cursor");
        let from = if cursor.is_empty() { None } else { Some(Cursor::read(&cursor).ok_or_else(invalid)?) };
        self.route(address, caller, &auth, |router| router.watch_shards(&request, from.clone())).await
    }
}

impl Router<'_> {
    async fn watch<W: PlainWatch>(
        &self,
        shard: u32,
        mut request: W,
    ) -> Result<Responses<W::Response>, Failure> {
        request.set_group(self.keyspace.group_id(shard));
        let caller = Caller { stamp: self.keyspace.stamp(shard), ..self.caller };
        self.service.plain_watch(caller, self.auth.clone(), request, Some(self.keyspace.shard(shard))).await
    }

    async fn watch_partition<W: PlainWatch>(self, request: &W) -> Result<Responses<W::Response>, Failure> {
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

    /// The shards at the levels that a cursor has for them, which may be older than the map. The inner error is a shard
    /// for which the cursor has no position: the cursor is for other keys, or for an earlier keyspace of this name.
    async fn shards_in(
        &self,
        cursor: &Cursor,
        request: &WatchEventsRequest,
    ) -> Result<Result<Vec<(v1::Shard, Option<v1::WatchCursor>)>, u32>, Failure> {
        let mut map = self.keyspace.clone();
        if cursor.positions.iter().any(|at| at.shard >= map.shards || at.level > map.level(at.shard)) {
            map = self.service.resolve(&map.name, true, self.service.deadline_of(self.caller)).await?;
        }
        let mut open = vec![map.shard(0).ancestor(0)];
        let mut found = Vec::new();
        while let Some(shard) = open.pop() {
            match cursor.positions.iter().find(|at| (at.shard, at.level) == (shard.number, shard.level)) {
                _ if part_for(&shard, request).is_none() => {}
                Some(at) => found.push((shard, Some(at.in_shard()))),
                None if shard.halves()[1].number < map.shards_with_split() => open.extend(shard.halves()),
                None => return Ok(Err(shard.number)),
            }
        }
        found.sort_by_key(|(shard, _)| shard.number);
        Ok(Ok(found))
    }

    async fn watch_shards(
        mut self,
        request: &WatchEventsRequest,
        from: Option<Cursor>,
    ) -> Result<Responses<WatchKeyspaceResponse>, Failure> {
        let shards: Vec<(v1::Shard, Option<v1::WatchCursor>)> = match &from {
            None => (0..self.keyspace.shards).map(|number| (self.keyspace.shard(number), None)).collect(),
            Some(cursor) => match self.shards_in(cursor, request).await? {
                Ok(shards) => shards,
                Err(shard) => {
                    return Ok(ended(
                        shard,
                        v1::WatchEnd { code: Code::Compacted.into(), ..Default::default() },
                    ));
                }
            },
        };
        let watched = shards.iter().filter(|(shard, _)| part_for(shard, request).is_some()).count();
        let group = GroupId(self.keyspace.group_id(0));
        let cost = Cost::of_watch(watched, request.encoded_len());
        self.service.limit_watch(self.caller, group, cost, from.is_some()).await?;
        self.caller.is_admitted = true;
        let mut opening = Vec::new();
        for (shard, cursor) in shards {
            let Some(part) = part_for(&shard, request) else { continue };
            let part = WatchEventsRequest { group_id: self.keyspace.group_id(shard.number), cursor, ..part };
            opening.push(ShardWatch::open(&self, shard, part));
        }
        let opened = try_join_all(opening).await?;
        for (watch, opening) in &opened {
            if let Opening::Answered(Some(end)) = opening {
                return Ok(ended(watch.shard.number, *end));
            }
        }
        MergedWatch::new(&self, opened).map(MergedWatch::into_responses)
    }
}

fn ended(shard: u32, end: v1::WatchEnd) -> Responses<WatchKeyspaceResponse> {
    stream::iter([Ok(WatchKeyspaceResponse { shard, end: Some(end), ..Default::default() })]).boxed()
}

impl MergedWatch {
    fn new(router: &Router<'_>, opened: Vec<(ShardWatch, Opening)>) -> Result<MergedWatch, Failure> {
        let (watches, openings): (Vec<_>, Vec<_>) = opened.into_iter().unzip();
        let shards = Vec::from_iter(watches.iter().map(|watch| watch.shard.number));
        let cursor = Cursor { positions: watches.iter().map(ShardWatch::position).collect() };
        let (sender, arrivals) = mpsc::channel(1);
        let tasks = watches.into_iter().map(|watch| watch.deliver(sender.clone())).collect();
        let service = router.service.clone();
        let caller = router.caller;
        let missing = BTreeMap::new();
        let unheard = Some(BTreeSet::new());
        let sent = clock::now();
        let keyspace = v1::Keyspace::clone(&router.keyspace);
        let mut merged = MergedWatch {
            service,
            caller,
            cursor,
            missing,
            unheard,
            keyspace,
            arrivals,
            sender,
            sent,
            tasks,
        };
        for (shard, opening) in shards.into_iter().zip(openings) {
            match opening {
                Opening::Answered(_) => merged.unheard.get_or_insert_default().extend([shard]),
                Opening::Failed(failure) => merged.record_failure(shard, failure)?,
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
            // A client's cache waits for this mark before it counts as loaded or current.
            if self.unheard.take_if(|shards| shards.is_empty()).is_some() {
                return Ok(self.progress_mark());
            }
            let (shard, response) =
                match self.arrivals.recv().await.ok_or_else(|| Failure::stopping("the watch"))? {
                    Arrival::Response(shard, response) => (shard, response),
                    Arrival::Split(shard, halves) => {
                        self.replace(shard, halves);
                        // The client needs a position in each half before it gets their events.
                        return Ok(self.progress_mark());
                    }
                };
            let missing_before = self.missing.len();
            let WatchEventsResponse { events, cursor, end, .. } = match response {
                Ok(response) => {
                    self.missing.remove(&shard);
                    response
                }
                Err(failure) => {
                    self.record_failure(shard, failure).map(|()| WatchEventsResponse::default())?
                }
            };
            if let (Some(at), Some(cursor)) = (self.cursor.position(shard), cursor) {
                *at = Position::new(shard, at.level, cursor);
            }
            // Every shard sends progress marks, and the client needs few of them. Those of the first responses are
            // coalesced into one.
            let is_first = self.record_heard(shard);
            let is_due = !is_first && self.sent.elapsed() >= self.progress_interval() / 4;
            if is_due || !events.is_empty() || end.is_some() || self.missing.len() != missing_before {
                return Ok(WatchKeyspaceResponse { events, end, shard, ..self.progress_mark() });
            }
        }
    }

    /// Records a response of a shard, and returns whether the stream was still waiting for its first. A shard that has
    /// split since counts only through its halves.
    fn record_heard(&mut self, shard: u32) -> bool {
        let Some(unheard) = &mut self.unheard else { return false };
        let level = self.cursor.position(shard).map(|at| at.level);
        let has_split = shard < self.keyspace.shards && level < Some(self.keyspace.level(shard));
        if has_split { unheard.contains(&shard) } else { unheard.remove(&shard) }
    }

    fn replace(&mut self, shard: u32, halves: Vec<ShardWatch>) {
        self.missing.remove(&shard);
        self.cursor.positions.retain(|at| at.shard != shard);
        let unheard = self.unheard.get_or_insert_default();
        unheard.remove(&shard);
        for half in halves {
            unheard.insert(half.shard.number);
            self.cursor.positions.push(half.position());
            self.tasks.spawn(half.deliver(self.sender.clone()));
        }
        self.cursor.positions.sort_by_key(|at| at.shard);
    }

    /// Marks a shard as failed. Returns the failure if no shard is left, or if the client should try another node.
    fn record_failure(&mut self, shard: u32, failure: Failure) -> Result<(), Failure> {
        self.missing.insert(shard, true);
        let failed = self.missing.values().filter(|has_failed| **has_failed).count();
        let goes_on = is_tolerated(self.caller, &failure)
            && failed < self.cursor.positions.len()
            && self.service.is_serving();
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
