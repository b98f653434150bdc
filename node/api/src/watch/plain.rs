//! `WatchState` and `WatchEvents`: watches in ordinary messages, through any node.
//!
//! The request of a stream advances with every response, so it always says where to continue. A replica on this node
//! serves it through a `feed`. Otherwise the node long-polls a peer for one response at a time: the peer keeps no state
//! in between, and any other replica can take over. The next response is made only when the connection asks for it, so
//! HTTP/2's flow control gives a slow client backpressure.

mod authorization;
mod events;
mod feed;
mod state;

pub(crate) use state::StateWatch;

use crate::access::{AuthContext, Principal};
use crate::admission::BudgetPermit;
use crate::caller::{Caller, Forwarding};
use crate::calls::forward::{Hop, Route, Target, may_retry};
use crate::calls::{self, Needs};
use crate::rate_limits::cost::Cost;
use crate::rate_limits::wait_max;
use crate::service::{REQUEST_OVERHEAD_BYTES, Service};
use authorization::WatchAuth;
use bytes::Bytes;
use dtkv_contract::limits::{WATCH_KEYS_BYTES_MAX, WATCH_KEYS_MAX, check_key_or_root};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use feed::{Changes, Feed};
use futures::{StreamExt, stream};
use prost::Message;
use std::pin::pin;
use std::time::{Duration, Instant};

/// The responses of a watch. The first one is ready at once.
pub(crate) type Responses<R> = stream::BoxStream<'static, Result<R, Failure>>;

/// The request of a plain watch.
pub(crate) trait PlainWatch: Message + Clone + Default + 'static {
    /// The name of its call in the contract.
    const METHOD: &str;
    type Response: Message + Default;

    fn group(&self) -> GroupId;
    fn set_group(&mut self, id: u32);

    fn keys(&self) -> Vec<Bytes>;
    /// Checks the keys, and arranges them as the other methods expect.
    fn prepare(&mut self) -> Result<(), Failure>;
    /// The packed watches that serve this request.
    fn watches(&self) -> Vec<v1::WatchCreate>;
    /// The cursor at which events continue. `None` if the watch needs no earlier ones.
    fn resumes_at(&self) -> Option<v1::WatchCursor>;
    fn response(&self, changes: Changes<'_>) -> Self::Response;
    /// Advances the request past a response, and completes the response for the client.
    fn advance(&mut self, response: &mut Self::Response, progress_interval_ms: u32);
    /// Whether the first response of a feed can be delayed, because the client needs nothing in it at once.
    fn can_wait(&self, response: &Self::Response) -> bool;
    /// Merges a delayed response into the next one.
    fn join(waiting: Self::Response, next: Self::Response) -> Self::Response;
    fn end(response: &Self::Response) -> Option<v1::WatchEnd>;
}

/// The source of a stream's responses: a local replica, or a peer.
enum Source {
    Here(Feed),
    Peer(NodeId),
}

/// The stream of one client.
struct Watcher<W> {
    service: Service,
    caller: Caller,
    principal: Principal,
    request: W,
    /// For a watch on one partition of a keyspace: its shard, which changes with each split.
    shard: Option<Box<v1::Shard>>,
    /// The source of the last response. `None` before the first.
    source: Option<Source>,
    is_over: bool,
    _permit: BudgetPermit,
}

impl Service {
    /// Opens a stream. It ends when the client is gone, when the node stops, and when no replica can serve it.
    pub(crate) async fn plain_watch<W: PlainWatch>(
        &self,
        caller: Caller,
        auth: AuthContext,
        mut request: W,
        shard: Option<v1::Shard>,
    ) -> Result<Responses<W::Response>, Failure> {
        request.prepare()?;
        let mut authorization = WatchAuth::new(auth, &request)?;
        if !caller.is_admitted {
            let cost = Cost::of_watch(1, request.encoded_len());
            let is_resumed = request.resumes_at().is_some();
            self.limit_watch(caller, request.group(), cost, is_resumed).await?;
        }
        let _permit = self.0.watch_budgets.take_stream(request.group(), request.encoded_len())?;
        let service = self.clone();
        let principal = Principal::default();
        let mut watcher = Watcher {
            service,
            caller,
            principal,
            request,
            shard: shard.map(Box::new),
            source: None,
            is_over: false,
            _permit,
        };
        let first = watcher.next(&mut authorization).await?;
        let rest = stream::unfold((watcher, authorization), |(mut watcher, mut authorization)| async move {
            if watcher.is_over {
                None
            } else {
                Some((watcher.next(&mut authorization).await, (watcher, authorization)))
            }
        });
        Ok(stream::iter([Ok(first)]).chain(rest).boxed())
    }

    /// Waits until the rate limit lets a watch open. One that resumes from a cursor opens at once, because its events
    /// must not wait.
    pub(crate) async fn limit_watch(
        &self,
        caller: Caller,
        group: GroupId,
        cost: Cost,
        is_resumed: bool,
    ) -> Result<(), Failure> {
        let Some(ticket) = self.ticket(group, || Some(cost)) else { return Ok(()) };
        if is_resumed {
            ticket.begin_in_debt();
            return Ok(());
        }
        // Boxed, so that an open watch does not carry its state.
        Box::pin(self.await_tokens(&ticket, wait_max(self.deadline_of(caller)))).await
    }

    /// The next response to a request that a peer has forwarded.
    pub(crate) async fn watch_once<W: PlainWatch>(
        &self,
        principal: &Principal,
        stamp: u64,
        request: Bytes,
        wait: Duration,
    ) -> Result<Vec<u8>, Failure> {
        let mut request: W = calls::decode(request)?;
        let _permit = self.0.watch_budgets.take_stream(request.group(), request.encoded_len())?;
        let _in_flight =
            self.0.budget.take(request.group(), request.encoded_len() + REQUEST_OVERHEAD_BYTES)?;
        request.prepare()?;
        let mut authorization =
            WatchAuth::new(self.0.access.trust_principal(W::METHOD, principal), &request)?;
        let mut feed = Feed::open(self, &request, stamp).await?;
        let mut response = self.unless_stopping(feed.next(&request, Duration::ZERO)).await?;
        if !wait.is_zero() && W::end(&response).is_none() && request.can_wait(&response) {
            response = W::join(
                response,
                self.unless_stopping(authorization.during(feed.next(&request, wait))).await?,
            );
        }
        Ok(response.encode_to_vec())
    }

    async fn unless_stopping<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.0.stopping.run_until_cancelled(work).await.unwrap_or_else(|| Err(Failure::stopping("this node")))
    }
}

impl<W: PlainWatch> Watcher<W> {
    async fn next(&mut self, authorization: &mut WatchAuth) -> Result<W::Response, Failure> {
        let service = self.service.clone();
        self.principal = authorization.principal();
        let result = {
            // Pin each future here: wrapping one in another by value would store it twice.
            let next = pin!(self.find_next());
            let permitted = pin!(authorization.during(next));
            service.unless_stopping(permitted).await
        };
        self.is_over = !result.as_ref().is_ok_and(|response| W::end(response).is_none());
        result.map_err(|failure| Failure { outcome_unknown: false, ..failure })
    }

    /// Reads the next response, and fails over to another source if necessary. Rare steps are boxed, or every idle
    /// watch would carry their state.
    async fn find_next(&mut self) -> Result<W::Response, Failure> {
        let interval = self.service.0.options.watch.progress_interval;
        let forwards = self.caller.forwarding == Forwarding::On;
        let mut response = match self.source.take() {
            Some(source) => match self.read(source, interval, self.deadline() + interval).await {
                // After a split, the events before it are still to be read.
                Err(failure)
                    if failure.reason == Reason::WrongShard
                        || forwards && may_retry(Needs::AnyReplica, &failure) =>
                {
                    Box::pin(self.connect(self.deadline())).await?
                }
                result => self.keep_source(result?),
            },
            None => {
                Box::pin(self.connect(self.deadline().min(self.service.deadline_of(self.caller)))).await?
            }
        };
        if forwards && W::end(&response).is_some_and(|end| end.code() == Code::Compacted) {
            response = Box::pin(self.find_history()).await.unwrap_or(response);
        }
        self.request.advance(&mut response, u32::try_from(interval.as_millis()).unwrap_or(u32::MAX));
        self.service.add_debt(self.request.group(), Cost::of_events(response.encoded_len()));
        Ok(response)
    }

    /// The deadline for one step. The caller's deadline applies to the whole stream.
    fn deadline(&self) -> Instant {
        self.service.deadline(None)
    }

    /// Finds a replica, and returns its first response.
    async fn connect(&mut self, deadline: Instant) -> Result<W::Response, Failure> {
        loop {
            match self.connect_to_group(deadline).await {
                Err(failure) if failure.reason == Reason::WrongShard => self.follow_split().ok_or(failure)?,
                result => return result,
            }
        }
    }

    /// Moves the watch to the half that has its partition. Its position is valid in both.
    fn follow_split(&mut self) -> Option<()> {
        let shard = self.shard.as_deref_mut()?;
        let key = self.request.keys().pop()?;
        let half = shard.halves().into_iter().find(|half| half.is_valid() && !half.excludes(&key))?;
        self.request.set_group(self.request.group().0 - shard.number + half.number);
        self.caller.stamp = half.stamp();
        *shard = half;
        Some(())
    }

    async fn connect_to_group(&mut self, deadline: Instant) -> Result<W::Response, Failure> {
        let service = self.service.clone();
        let group = self.request.group();
        let bytes = self.request.encoded_len();
        let mut route = Route::new(&service.0.peers, self.caller, group, Needs::AnyReplica, deadline, bytes);
        let opened = route.run(|target| self.open(target, deadline)).await?;
        Ok(self.keep_source(opened))
    }

    /// Looks for a replica whose history reaches further back. After a restart, a node has almost none.
    async fn find_history(&mut self) -> Option<W::Response> {
        let service = self.service.clone();
        let deadline = self.deadline();
        let mut nodes = service.0.peers.survey(self.request.group());
        while let Some((node, replica)) = nodes.next().await {
            if replica.is_ok()
                && let Ok(opened) = self.open(service.0.peers.target(node), deadline).await
            {
                let response = self.keep_source(opened);
                if W::end(&response).is_none() {
                    return Some(response);
                }
            }
        }
        None
    }

    async fn open(&self, target: Target, deadline: Instant) -> Result<(Source, W::Response), Failure> {
        let source = match target {
            Target::Here => Source::Here(Feed::open(&self.service, &self.request, self.caller.stamp).await?),
            Target::Peer(peer) => Source::Peer(peer),
        };
        self.read(source, Duration::ZERO, deadline).await
    }

    /// Reads a response, which is a progress mark if nothing changes within `wait`.
    async fn read(
        &self,
        mut source: Source,
        wait: Duration,
        deadline: Instant,
    ) -> Result<(Source, W::Response), Failure> {
        let response = match &mut source {
            Source::Here(feed) => feed.next(&self.request, wait).await?,
            Source::Peer(peer) => {
                let hop = Hop {
                    to: *peer,
                    method: W::METHOD,
                    principal: self.principal.clone(),
                    label: Bytes::new(),
                    reason: "",
                    group: self.request.group(),
                    is_http: false,
                    once: None,
                    stamp: self.caller.stamp,
                    is_write: false,
                    timeout: wait,
                    deadline,
                };
                Box::pin(self.service.0.peers.forward(hop, &self.request)).await?
            }
        };
        Ok((source, response))
    }

    /// Keeps a source that has answered for the next read, and returns its response.
    fn keep_source(&mut self, (source, response): (Source, W::Response)) -> W::Response {
        self.source = Some(source);
        response
    }
}

fn check_keys<'a>(keys: impl ExactSizeIterator<Item = &'a Bytes> + Clone) -> Result<(), Failure> {
    let count = keys.len();
    let bytes = keys.clone().map(Bytes::len).sum::<usize>();
    if !(1..=WATCH_KEYS_MAX).contains(&count) || bytes > WATCH_KEYS_BYTES_MAX {
        let message = format!(
            "a watch takes 1 to {WATCH_KEYS_MAX} keys of {WATCH_KEYS_BYTES_MAX} bytes together, this one has {count} of \
             {bytes} bytes; to watch many keys, name their directory"
        );
        return Err(Failure::invalid(message).in_field("keys"));
    }
    keys.enumerate().try_for_each(|(at, key)| {
        check_key_or_root(key).map_err(|code| {
            Failure::invalid(format!("keys[{at}] of the watch: {}", code.as_str_name()))
                .in_field(format!("keys[{at}]"))
        })
    })
}
