//! One shard's part of a watch across partitions.
//!
//! A client takes one response at a time, so those of the other shards wait. A large one is dropped after a timeout,
//! and read again from the event history once the channel has capacity. Otherwise a slow client would hold a whole
//! response for each shard.
//!
//! If the client allows it, a shard that fails is reported as *missing*, and retried from its cursor until it answers.

use super::router::{Router, has_split};
use crate::access::AuthContext;
use crate::caller::Caller;
use crate::calls::Needs;
use crate::calls::forward::may_retry;
use crate::service::Service;
use crate::watch::plain::Responses;
use dtkv_contract::keyspace::cursor::Position;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{Shard, WatchCursor, WatchEnd, WatchEventsRequest, WatchEventsResponse};
use dtkv_node_base::failure::Failure;
use futures::{StreamExt, stream};
use prost::Message;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// Maximum size of the waiting responses of all shards. Each shard has an equal share.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// A response beyond its shard's share is dropped after waiting this long. If the event history lacks its values later,
/// the watch ends.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// A shard that may be missing delays the first response by at most this. Enough for a fail-over.
const OPENING_TIME_MAX: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A message from the task of one shard to the merged stream.
pub(super) enum Arrival {
    /// The number of the shard, and its response.
    Response(u32, Result<WatchEventsResponse, Failure>),
    /// The shard has split, and all its events up to then have been sent. These halves have keys of the watch.
    Split(u32, Vec<ShardWatch>),
}

/// Whether the watch continues on the other shards after this failure of one.
pub(super) fn is_tolerated(caller: Caller, failure: &Failure) -> bool {
    caller.allows_missing && (failure.reason == Reason::Timeout || may_retry(Needs::AnyReplica, failure))
}

/// The request with only the keys that a shard can have; None if there are none.
pub(super) fn part_for(shard: &Shard, request: &WatchEventsRequest) -> Option<WatchEventsRequest> {
    let keys = Vec::from_iter(request.keys.iter().filter(|key| !shard.excludes(key)).cloned());
    (!keys.is_empty()).then(|| WatchEventsRequest { keys, kinds: request.kinds.clone(), ..*request })
}

/// How a watch on one shard has begun.
pub(super) enum Opening {
    Answered(Option<WatchEnd>),
    Failed(Failure),
    Late,
}

/// A watch on one shard.
pub(super) struct ShardWatch {
    pub shard: Shard,
    service: Service,
    caller: Caller,
    auth: AuthContext,
    /// The request, whose cursor follows the last response that was delivered.
    request: WatchEventsRequest,
    /// The open stream. `None` after a failure, or after a response was dropped.
    responses: Option<Responses<WatchEventsResponse>>,
    is_missing: bool,
    waiting_bytes_max: usize,
}

impl ShardWatch {
    pub async fn open(
        router: &Router<'_>,
        shard: Shard,
        request: WatchEventsRequest,
    ) -> Result<(Self, Opening), Failure> {
        let mut watch = ShardWatch {
            caller: Caller { stamp: shard.stamp(), ..router.caller },
            shard,
            service: router.service.clone(),
            auth: router.auth.clone(),
            request,
            responses: None,
            is_missing: true,
            waiting_bytes_max: WAITING_BYTES_MAX / router.keyspace.shards as usize,
        };
        // A shard without a cursor must not be missing, because it could not catch up later.
        let may_be_missing = watch.caller.allows_missing && watch.request.cursor.is_some();
        let first = if may_be_missing {
            timeout(OPENING_TIME_MAX, watch.connect()).await.ok()
        } else {
            Some(watch.connect().await)
        };
        // The deadline was for the first response.
        watch.caller.deadline = None;
        let opening = match first {
            Some(Ok(first)) => Opening::Answered(watch.begin_with(first)),
            Some(Err(failure)) if may_be_missing && is_tolerated(watch.caller, &failure) => {
                Opening::Failed(failure)
            }
            // `deliver` meets the split again, and handles it.
            Some(Err(failure)) if watch.request.cursor.is_some() && has_split(&watch.shard, &failure) => {
                Opening::Answered(None)
            }
            Some(Err(failure)) => return Err(failure),
            None => Opening::Late,
        };
        Ok((watch, opening))
    }

    fn begin_with(&mut self, first: WatchEventsResponse) -> Option<WatchEnd> {
        let next = first.cursor.unwrap_or_default();
        let end = first.end;
        let before_events =
            first.events.first().map(|event| WatchCursor { index: event.index, skip: 0, ..next });
        self.request.cursor.get_or_insert(before_events.unwrap_or(next));
        let rest = self.responses.take();
        self.responses = match rest {
            Some(rest) if first.encoded_len() <= self.waiting_bytes_max => {
                Some(stream::iter([Ok(first)]).chain(rest).boxed())
            }
            _ => None,
        };
        self.is_missing = false;
        end
    }

    pub fn position(&self) -> Position {
        Position::new(self.shard.number, self.shard.level, self.request.cursor.unwrap_or_default())
    }

    /// Continues this watch on one half of a split shard. Returns `None` if that half has none of its keys.
    fn on_half(&self, shard: Shard) -> Option<ShardWatch> {
        let group_id = self.request.group_id - self.shard.number + shard.number;
        Some(ShardWatch {
            request: WatchEventsRequest { group_id, ..part_for(&shard, &self.request)? },
            caller: Caller { stamp: shard.stamp(), ..self.caller },
            shard,
            service: self.service.clone(),
            auth: self.auth.clone(),
            responses: None,
            is_missing: true,
            waiting_bytes_max: self.waiting_bytes_max / 2,
        })
    }

    /// Sends the responses until they end or the client is gone.
    pub async fn deliver(mut self, sender: mpsc::Sender<Arrival>) -> Option<Infallible> {
        loop {
            let mut waiting = match &mut self.responses {
                Some(responses) => Some(responses.next().await?),
                // Reconnect before reserving capacity in the channel, so that the other shards do not wait for this
                // one.
                None if self.is_missing => Some(Box::pin(self.connect()).await),
                None => None,
            };
            let bytes = waiting.iter().flatten().map(Message::encoded_len).sum::<usize>();
            let mut permit = pin!(sender.reserve());
            let in_time = if bytes > self.waiting_bytes_max {
                timeout(SLOW_AFTER, &mut permit).await.ok()
            } else {
                Some(permit.as_mut().await)
            };
            let permit = match in_time {
                Some(permit) => permit.ok()?,
                None => {
                    waiting = None;
                    self.responses = None;
                    permit.await.ok()?
                }
            };
            let response = match waiting {
                Some(response) => response,
                None => Box::pin(self.connect()).await,
            };
            if response.as_ref().is_err_and(|failure| has_split(&self.shard, failure)) {
                let halves = self.shard.halves().into_iter().filter_map(|half| self.on_half(half));
                permit.send(Arrival::Split(self.shard.number, halves.collect()));
                return None;
            }
            let next = response.as_ref().ok().map(|response| response.cursor);
            self.is_missing = response.as_ref().is_err_and(|failure| is_tolerated(self.caller, failure));
            permit.send(Arrival::Response(self.shard.number, response));
            if self.is_missing {
                self.responses = None;
                sleep(RETRY_INTERVAL).await;
            } else {
                self.request.cursor = next?.or(self.request.cursor);
            }
        }
    }

    async fn connect(&mut self) -> Result<WatchEventsResponse, Failure> {
        let responses =
            self.service.plain_watch(self.caller, self.auth.clone(), self.request.clone(), None).await?;
        self.responses.insert(responses).next().await.ok_or_else(|| Failure::stopping("the watch"))?
    }
}
