//! The streams of watches: one to each node with watches, and more if a node limits the watches on a stream.

use super::relayed;
use crate::channel::{Address, call_error};
use crate::dispatch::Shared;
use crate::error::Error;
use crate::route::Hop;
use crate::v1::failure::Reason;
use crate::v1::{WatchCreate, WatchRequest, WatchResponse};
use futures::stream::{AbortHandle, BoxStream, SelectAll, abortable, unfold};
use futures::{StreamExt, TryFutureExt};
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Maximum number of watches in one request.
const CREATES_AT_ONCE: usize = 512;
/// Timeout for a silent node until it has sent its progress interval.
const SILENCE_FIRST: Duration = Duration::from_secs(10);
/// Timeout for the answer to a new watch. A node that takes longer is considered stalled.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Watches avoid a node for this time after a failure.
pub(super) const FAILURE_AGE_MAX: Duration = Duration::from_secs(45);
/// Maximum number of watches on a stream until its node has sent its limit.
const WATCHES_FIRST: usize = 10_000;
/// Maximum number of watches through relays. Each takes one of the 1,000 streams that a connection has by default.
const RELAYED_MAX: usize = 500;
/// The client acknowledges the received bytes once they fill this fraction of the flow control window.
const ACKNOWLEDGE_DIVISOR: u64 = 4;

/// A response from a node, or the error that ended the stream.
pub(super) struct Incoming {
    pub address: Address,
    pub stream: u64,
    pub response: Result<WatchResponse, Error>,
}

/// The result of opening a stream.
pub(super) struct Accepted {
    pub address: Address,
    pub stream: u64,
    pub responses: Result<Responses, Error>,
}

/// The responses on a stream, and the signal that its connection has been replaced.
type Responses = (BoxStream<'static, Result<WatchResponse, Status>>, CancellationToken);

pub(super) struct Link {
    address: Address,
    /// The stream serves one watch; see [`relayed`].
    is_relayed: bool,
    /// Number of watches on the stream, and their limit.
    watches: usize,
    watches_max: usize,
    requests: UnboundedSender<WatchRequest>,
    next: WatchRequest,
    last_response: Instant,
    silence_max: Duration,
    /// When the oldest unanswered request was made.
    asked: Option<Instant>,
    window: u64,
    processed: u64,
    acknowledged: u64,
    reader: Option<AbortHandle>,
    replaced: CancellationToken,
}

#[derive(Default)]
pub(super) struct Links {
    /// By number of the stream.
    open: FxHashMap<u64, Link>,
    incoming: SelectAll<BoxStream<'static, Incoming>>,
    /// When nodes last failed.
    failures: FxHashMap<Address, Instant>,
    last_stream: u64,
}

impl Links {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The next response of any node. Never resolves without streams.
    pub async fn next(&mut self) -> Incoming {
        match self.incoming.next().await {
            Some(incoming) => incoming,
            None => std::future::pending().await,
        }
    }

    /// Whether a node has failed recently, so that a stalled node does not get the next watches.
    pub fn failed_recently(&self, address: &Address, now: Instant) -> bool {
        self.failures.get(address).is_some_and(|at| *at + FAILURE_AGE_MAX > now)
    }

    pub fn record_failure(&mut self, address: &Address) {
        self.failures.insert(address.clone(), Instant::now());
    }

    /// The link with this stream number; `None` if it was closed.
    pub fn get(&mut self, stream: u64) -> Option<&mut Link> {
        self.open.get_mut(&stream)
    }

    /// Finds a stream to a node with capacity for another watch. If there is none, adds one, and returns an [`Opening`]
    /// that the caller must run.
    pub fn stream_for(&mut self, hop: &Hop) -> (u64, Option<Opening>) {
        let there = || self.open.iter().filter(|(_, link)| link.address == hop.address && !link.is_relayed);
        if let Some((stream, _)) =
            there().find(|(_, link)| !hop.is_relayed && link.watches < link.watches_max)
        {
            return (*stream, None);
        }
        let watches_max = there().map(|(_, link)| link.watches_max).min().unwrap_or(WATCHES_FIRST);
        self.last_stream += 1;
        let (requests, outgoing) = unbounded_channel();
        self.open.insert(self.last_stream, Link::new(hop.clone(), watches_max, requests));
        (self.last_stream, Some(Opening { hop: hop.clone(), stream: self.last_stream, outgoing }))
    }

    /// How many more watches can go through relays.
    pub fn relay_capacity(&self) -> usize {
        RELAYED_MAX.saturating_sub(self.open.values().filter(|link| link.is_relayed).count())
    }

    /// Starts to read a stream, unless it was closed meanwhile.
    pub fn opened(&mut self, stream: u64, (responses, replaced): Responses) {
        let Some(link) = self.open.get_mut(&stream) else { return };
        link.last_response = Instant::now();
        let (incoming, reader) = abortable(read(link.address.clone(), stream, responses));
        link.reader = Some(reader);
        link.replaced = replaced;
        self.incoming.push(incoming.boxed());
    }

    pub fn clear(&mut self) {
        self.open.clear();
    }

    /// Closes all streams to a failed node.
    pub fn remove(&mut self, address: &Address) {
        self.record_failure(address);
        self.open.retain(|_, link| link.address != *address);
    }

    /// Closes the streams whose connection has been replaced, and returns them.
    pub fn take_replaced(&mut self) -> Vec<u64> {
        self.open.extract_if(|_, link| link.replaced.is_cancelled()).map(|(stream, _)| stream).collect()
    }

    /// Nodes that did not respond in time.
    pub fn silent(&self, now: Instant) -> FxHashSet<Address> {
        let is_silent = |link: &&Link| {
            let since = |then: Instant| now.saturating_duration_since(then);
            since(link.last_response) > link.silence_max
                || link.asked.is_some_and(|asked| since(asked) > ANSWER_MAX)
        };
        self.open.values().filter(is_silent).map(|link| link.address.clone()).collect()
    }

    /// Sends the collected requests.
    pub fn flush(&mut self) {
        self.open.retain(|_, link| !link.is_relayed || link.watches > 0);
        self.open.values_mut().for_each(Link::flush);
    }
}

impl Link {
    fn new(hop: Hop, watches_max: usize, requests: UnboundedSender<WatchRequest>) -> Link {
        let now = Instant::now();
        Link {
            address: hop.address,
            is_relayed: hop.is_relayed,
            watches: 0,
            watches_max,
            requests,
            next: WatchRequest::default(),
            last_response: now,
            silence_max: SILENCE_FIRST,
            asked: None,
            window: u64::MAX,
            processed: 0,
            acknowledged: 0,
            reader: None,
            replaced: CancellationToken::new(),
        }
    }

    pub fn create(&mut self, create: WatchCreate) {
        self.watches += 1;
        self.asked.get_or_insert_with(Instant::now);
        self.next.create.push(create);
    }

    pub fn cancel(&mut self, watch_id: u32) {
        self.ended();
        self.next.cancel.push(watch_id);
    }

    /// Records that a watch has ended, which frees capacity for another.
    pub fn ended(&mut self) {
        self.watches = self.watches.saturating_sub(1);
    }

    pub fn responded(&mut self, response: &WatchResponse) {
        self.last_response = Instant::now();
        // `opened` does not answer a request.
        if response.opened.is_none() || !response.created.is_empty() {
            self.asked = None;
        }
        if let Some(opened) = &response.opened {
            self.silence_max = Duration::from_millis(opened.progress_interval_ms.into()) * 2;
            self.window = opened.window_bytes;
            self.watches_max = (opened.watches_max as usize).max(1);
        }
    }

    /// Counts a processed response, and acknowledges it when enough of the window is used.
    pub fn process(&mut self, bytes: u32) {
        self.processed += u64::from(bytes);
        if (self.processed - self.acknowledged) >= self.window / ACKNOWLEDGE_DIVISOR {
            self.acknowledged = self.processed;
            self.next.acknowledged_bytes = self.processed;
        }
    }

    fn flush(&mut self) {
        if self.next == WatchRequest::default() {
            return;
        }
        let mut request = std::mem::take(&mut self.next);
        let mut creates = std::mem::take(&mut request.create).into_iter();
        loop {
            request.create = creates.by_ref().take(CREATES_AT_ONCE).collect();
            // If the stream has ended, its reader reports that.
            let _ = self.requests.send(std::mem::take(&mut request));
            if creates.as_slice().is_empty() {
                return;
            }
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(reader) = &self.reader {
            reader.abort();
        }
    }
}

fn read(
    address: Address,
    stream: u64,
    responses: BoxStream<'static, Result<WatchResponse, Status>>,
) -> impl futures::Stream<Item = Incoming> {
    unfold(Some(responses), move |responses| {
        let address = address.clone();
        async move {
            let mut responses = responses?;
            let (response, rest) = match responses.next().await.transpose() {
                Ok(Some(response)) => (Ok(response), Some(responses)),
                Ok(None) => (Err(lost(&address, "the node closed it")), None),
                Err(status) => (Err(lost(&address, status.message())), None),
            };
            Some((Incoming { address, stream, response }, rest))
        }
    })
}

fn lost(address: &Address, why: &str) -> Error {
    Error::did_not_happen(Reason::Unspecified, format!("the stream of watches to {address} failed: {why}"))
}

/// A stream that has to be opened.
pub(super) struct Opening {
    hop: Hop,
    stream: u64,
    outgoing: UnboundedReceiver<WatchRequest>,
}

impl Opening {
    pub async fn run(self, shared: Arc<Shared>) -> Accepted {
        let Opening { hop, stream, mut outgoing } = self;
        let address = hop.address.clone();
        let timeout = shared.options.connect_timeout;
        let opened = async {
            let replaced = shared.channels.get(&address)?.replaced;
            let mut kv = shared.channels.kv(&address)?;
            if hop.is_relayed {
                let create = outgoing.recv().await.and_then(|mut request| request.create.pop());
                let create = create.ok_or_else(|| lost(&address, "its watch has ended"))?;
                return Ok((relayed::open(kv, hop, create), replaced));
            }
            let call = kv.watch(UnboundedReceiverStream::new(outgoing));
            Ok((call.map_err(|status| call_error(&address, &status)).await?.into_inner().boxed(), replaced))
        };
        let responses = match tokio::time::timeout(timeout, opened).await {
            Ok(opened) => opened,
            Err(_) => {
                Err(lost(&address, &format!("the node did not accept it within {} ms", timeout.as_millis())))
            }
        };
        Accepted { address, stream, responses }
    }
}
