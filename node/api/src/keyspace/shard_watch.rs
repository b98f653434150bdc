//! One shard's part of a watch across partitions.
//!
//! A client takes one response at a time, so those of the other shards wait. A large one is soon dropped, and read
//! again from the history when its turn comes. Otherwise a slow client would hold a whole response for each shard.

use super::router::Router;
use crate::access::Pass;
use crate::caller::Caller;
use crate::service::Service;
use crate::watch::plain::Responses;
use dtkv_contract::keyspace::cursor::Position;
use dtkv_contract::v1::{WatchCursor, WatchEnd, WatchEventsRequest, WatchEventsResponse};
use dtkv_node_base::failure::Failure;
use futures::{StreamExt, stream};
use prost::Message;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Maximum size of the waiting responses of all shards. Each shard has an equal share.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// A larger response waits this long for its turn. The history may lack its values, and the watch then ends.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// A response with the number of its shard.
pub(super) type Arrival = (u32, Result<WatchEventsResponse, Failure>);

/// A watch on one shard that has answered.
pub(super) struct ShardWatch {
    /// Where it begins.
    pub position: Position,
    /// From its first response.
    pub end: Option<WatchEnd>,
    pub progress_interval_ms: u32,
    service: Service,
    caller: Caller,
    pass: Pass,
    /// Its cursor follows the last response that was delivered.
    request: WatchEventsRequest,
    /// None after a response was dropped.
    responses: Option<Responses<WatchEventsResponse>>,
    waiting_bytes_max: usize,
}

impl ShardWatch {
    pub async fn open(router: &Router<'_>, shard: u32, request: WatchEventsRequest) -> Result<Self, Failure> {
        let (service, caller, pass) = (router.service.clone(), router.caller_of(shard), router.pass.clone());
        let mut rest = service.plain_watch(caller, pass.clone(), request.clone()).await?;
        let first = rest.next().await.ok_or_else(|| Failure::stopping("the watch"))??;
        let next = first.cursor.unwrap_or_default();
        let before_events =
            first.events.first().map(|event| WatchCursor { index: event.index, skip: 0, ..next });
        let start = request.cursor.or(before_events).unwrap_or(next);
        let waiting_bytes_max = WAITING_BYTES_MAX / router.keyspace.shards as usize;
        Ok(ShardWatch {
            position: Position::new(shard, router.keyspace.level(shard), start),
            end: first.end,
            progress_interval_ms: first.progress_interval_ms,
            service,
            // The deadline was for the first response.
            caller: Caller { deadline: None, ..caller },
            pass,
            request: WatchEventsRequest { cursor: Some(start), ..request },
            responses: (first.encoded_len() <= waiting_bytes_max)
                .then(|| stream::iter([Ok(first)]).chain(rest).boxed()),
            waiting_bytes_max,
        })
    }

    /// Sends the responses until they end or the client is gone.
    pub async fn deliver(mut self, sender: mpsc::Sender<Arrival>) -> Option<Infallible> {
        loop {
            let mut waiting = match &mut self.responses {
                Some(responses) => Some(responses.next().await?),
                None => None,
            };
            let bytes = waiting.iter().flatten().map(Message::encoded_len).sum::<usize>();
            let mut turn = pin!(sender.reserve());
            let in_time = match bytes > self.waiting_bytes_max {
                true => timeout(SLOW_AFTER, &mut turn).await.ok(),
                false => Some(turn.as_mut().await),
            };
            let turn = match in_time {
                Some(turn) => turn.ok()?,
                None => {
                    (waiting, self.responses) = (None, None);
                    turn.await.ok()?
                }
            };
            let response = match waiting {
                Some(response) => response,
                None => Box::pin(self.read_again()).await,
            };
            let next = response.as_ref().ok().map(|response| response.cursor);
            turn.send((self.position.shard, response));
            self.request.cursor = next?.or(self.request.cursor);
        }
    }

    async fn read_again(&mut self) -> Result<WatchEventsResponse, Failure> {
        let responses =
            self.service.plain_watch(self.caller, self.pass.clone(), self.request.clone()).await?;
        self.responses.insert(responses).next().await.ok_or_else(|| Failure::stopping("the watch"))?
    }
}
