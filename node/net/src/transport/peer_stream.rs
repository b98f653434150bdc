//! A link: one lane to one peer. It keeps a stream open, reconnects with backoff, sends queued messages, and passes
//! answers to their callers.

pub(super) mod renewal;

use super::call::{Pending, SessionLimits, push_failure, unreachable};
use super::dial::{DialError, Dialled, describe, dial, resolve};
use super::hello::{Identity, Refusal, in_batch, other_release};
use super::metrics::{LaneMetrics, lane_name};
use super::queue::{AppendBudget, BatchStream, Outbound, QueueLimits};
use super::tunnel::TunnelRequester;
use super::wire::Meter;
use super::{Feature, Shared, clock_offset};
use crate::tls::Loaded;
use dtkv_host::backoff::Backoff;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use parking_lot::Mutex;
use prost::Message;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

/// A stream that was open for this long is considered stable. The link reconnects immediately when it closes.
const STABLE_STREAM_AGE: Duration = Duration::from_secs(1);
/// How long a link remembers that it has stalled.
const STALL_REMEMBERED: Duration = Duration::from_secs(30);
const RECONNECT_DELAY_MIN: Duration = Duration::from_millis(50);

/// One lane to one peer.
#[derive(Debug)]
pub(super) struct Link {
    pub peer: NodeId,
    pub lane: pb::Lane,
    /// The label in the metrics of connections.
    name: &'static str,
    pub budget: AppendBudget,
    pub session_limits: SessionLimits,
    queue_limits: QueueLimits,
    metrics: LaneMetrics,
    state: Mutex<LinkState>,
    /// Ends the wait before the next attempt.
    retry: Notify,
}

#[derive(Debug)]
struct LinkState {
    phase: Phase,
    /// The send queue. It belongs to one connection, like the messages in it.
    outbound: Arc<Outbound>,
    pending: FxHashMap<u64, Pending>,
    next_call: u64,
    /// Measures the progress of the present connection.
    meter: Arc<Meter>,
    /// When the last answer arrived, or the connection last made progress; at first, when the link was created.
    answered: Instant,
    /// When the connection last made progress, in either direction.
    moved: Option<Instant>,
    /// Whether there was an answer or progress since the last [`Link::check_for_stall`].
    is_answered: bool,
    /// The checks in a row that have found no answer. They are counted rather than timed, so that a pause of this
    /// process does not count as silence.
    silent_pings: u32,
    /// When the lane last stalled, and how often in a row.
    stalled: Option<(Instant, u32)>,
    /// When the stall happened that was forgiven last.
    forgiven: Option<Instant>,
    /// Set while the lane needs a tunnel: the time of the last answer on a direct connection, and why there is none.
    undialled: Option<(Instant, String)>,
    /// When the last connection ended, and with it all its messages.
    ended: Option<Instant>,
    /// Cancelled to close the stream.
    cut: CancellationToken,
}

#[derive(Debug)]
enum Phase {
    /// Messages wait in the queue.
    Connecting,
    Connected,
    /// The last attempt failed; messages are refused until one succeeds.
    Down(Failure),
}

/// The identity and address with which a stream was opened. The stream is closed when they change.
#[derive(Debug, PartialEq)]
struct Basis {
    identity: Identity,
    address: Option<String>,
}

/// A stream on which the peer has answered the hello.
struct Opened {
    answers: Streaming<pb::Batch>,
    theirs: pb::Hello,
    outbound: Arc<Outbound>,
    is_tls: bool,
    is_tunnel: bool,
    meter: Arc<Meter>,
    /// Reports a certificate that is newer than the connection.
    certificates: watch::Receiver<Option<Arc<Loaded>>>,
}

impl Link {
    pub fn new(peer: NodeId, lane: pb::Lane, shared: &Shared) -> Arc<Link> {
        Link::named(lane_name(lane), peer, lane, shared)
    }

    pub fn named(name: &'static str, peer: NodeId, lane: pb::Lane, shared: &Shared) -> Arc<Link> {
        let options = &shared.options;
        let metrics = shared.metrics.lane(lane).clone();
        let queue_limits = options.queue_limits(lane);
        let state = LinkState {
            phase: Phase::Connecting,
            outbound: Outbound::new(queue_limits, metrics.clone()),
            pending: FxHashMap::default(),
            next_call: 1,
            meter: Arc::default(),
            answered: clock::now(),
            moved: None,
            silent_pings: 0,
            stalled: None,
            forgiven: None,
            undialled: None,
            ended: None,
            is_answered: false,
            cut: CancellationToken::new(),
        };
        Arc::new(Link {
            peer,
            lane,
            name,
            budget: AppendBudget::new(options.append_bytes_max),
            session_limits: SessionLimits {
                requests_max: options.session_requests_max,
                bytes_max: options.session_bytes_max,
            },
            queue_limits,
            metrics,
            state: Mutex::new(state),
            retry: Notify::new(),
        })
    }

    pub fn is_connected(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Connected)
    }

    /// Time since the peer last answered or accepted bytes on this lane, over all connections.
    pub fn silence(&self) -> Duration {
        clock::now().saturating_duration_since(self.state.lock().answered)
    }

    /// While the lane is in a tunnel, or between two: how long it has had no direct connection, and why.
    pub fn undialled(&self) -> Option<(Duration, String)> {
        self.state.lock().undialled.clone().map(|(since, why)| (since.elapsed(), why))
    }

    /// Whether the lane is open, in a tunnel.
    pub fn is_tunnelled(&self) -> bool {
        let state = self.state.lock();
        matches!(state.phase, Phase::Connected) && state.undialled.is_some()
    }

    /// When the lane last carried more than small messages.
    pub fn moved_at(&self) -> Option<Instant> {
        self.state.lock().moved
    }

    /// When the last connection ended.
    pub fn ended_at(&self) -> Option<Instant> {
        self.state.lock().ended
    }

    /// Detects a stall. To be called at every ping interval. If the peer has neither answered nor accepted bytes, the
    /// lane gets a ping. After `pings_max` unanswered pings it has *stalled*: this closes it and returns true.
    pub fn check_for_stall(&self, pings_max: u32) -> bool {
        let stalls = self.stalls();
        let mut state = self.state.lock();
        if state.meter.has_moved() {
            let now = clock::now();
            state.answered = now;
            state.moved = Some(now);
            state.is_answered = true;
            state.outbound.send_receipt();
        }
        let is_open = matches!(state.phase, Phase::Connected) && !state.cut.is_cancelled();
        // An idle lane for forwarded calls needs no pings, because a write probes it first.
        let is_idle = self.lane == pb::Lane::Forward && state.silent_pings == 0 && state.pending.is_empty();
        if std::mem::take(&mut state.is_answered) || !is_open || is_idle {
            state.silent_pings = 0;
            return false;
        }
        if state.silent_pings < pings_max {
            state.silent_pings += 1;
            // Ping, because the pending calls may just be waiting for a disk or an event. A full queue does not matter
            // here.
            let _ = state.outbound.push(ping());
            return false;
        }
        state.stalled = Some((clock::now(), stalls + 1));
        state.silent_pings = 0;
        state.cut.cancel();
        true
    }

    /// The pings in a row that have got no answer.
    pub fn silent_pings(&self) -> u32 {
        self.state.lock().silent_pings
    }

    /// How often in a row the lane has stalled; 0 if the last time is long ago.
    pub fn stalls(&self) -> u32 {
        let stalled = self.state.lock().stalled;
        stalled.filter(|(at, _)| at.elapsed() < STALL_REMEMBERED).map_or(0, |(_, stalls)| stalls)
    }

    /// Forgets the stalls when the whole peer is lost, which is no fault of this lane.
    pub fn forget_stalls(&self) {
        self.state.lock().stalled = None;
    }

    /// Forgets the stalls early, except to detect a relapse.
    pub fn forgive_stalls(&self) {
        let mut state = self.state.lock();
        if let Some((at, _)) = state.stalled.take() {
            state.forgiven = Some(at);
        }
    }

    /// Whether the lane has stalled again while a forgiven stall would still be remembered. A relapse ends with that
    /// time, so forgiving never keeps calls away for longer than the first stall would have.
    pub fn has_relapsed(&self) -> bool {
        let state = self.state.lock();
        state.stalled.is_some() && state.forgiven.is_some_and(|at| at.elapsed() < STALL_REMEMBERED)
    }

    /// Whether the lane has been stuck for this long, now or just before.
    pub fn is_stuck(&self, limit: Duration) -> bool {
        self.silence() > limit || self.state.lock().stalled.is_some_and(|(at, _)| at.elapsed() < 2 * limit)
    }

    /// Why the last attempt to connect has failed.
    pub fn failure(&self) -> Option<String> {
        if let Phase::Down(failure) = &self.state.lock().phase { Some(failure.message.clone()) } else { None }
    }

    /// Whether a call waits for its answer.
    pub fn has_calls(&self) -> bool {
        !self.state.lock().pending.is_empty()
    }

    /// Reserves a call id. Answers with this id go to `pending`.
    pub fn attach(&self, pending: Pending) -> Result<(u64, Arc<Outbound>), Failure> {
        let mut state = self.state.lock();
        if let Phase::Down(failure) = &state.phase {
            return Err(failure.clone());
        }
        let id = state.next_call;
        state.next_call += 1;
        state.pending.insert(id, pending);
        Ok((id, state.outbound.clone()))
    }

    pub fn detach(&self, id: u64) {
        let pending = self.state.lock().pending.remove(&id);
        drop(pending);
    }

    /// Queues a message that needs no answer.
    pub fn send(&self, message: pb::Message) -> Result<(), Failure> {
        let outbound = {
            let state = self.state.lock();
            if let Phase::Down(failure) = &state.phase {
                return Err(failure.clone());
            }
            state.outbound.clone()
        };
        outbound.push(message).map_err(|e| push_failure(self.peer, e))
    }

    /// Closes the stream, if there is one.
    pub fn cut(&self) {
        self.state.lock().cut.cancel();
    }

    /// Ends the backoff of a link that is down, because the peer was heard. A link whose streams close right after they
    /// open keeps backing off.
    pub fn retry(&self) {
        if matches!(self.state.lock().phase, Phase::Down(_)) {
            self.retry.notify_waiters();
        }
    }

    /// Keeps the stream open until the transport stops.
    pub async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        let mut backoff = Backoff::new(RECONNECT_DELAY_MIN, shared.options.reconnect_delay_max);
        let mut changes = shared.book.changes();
        while !shared.stop.is_cancelled() {
            changes.mark_unchanged();
            let wait = self.round(&shared, &mut backoff).await;
            tokio::select! {
                () = shared.stop.cancelled() => {}
                () = tokio::time::sleep(wait) => {}
                () = self.retry.notified() => {}
                _ = changes.changed() => {}
            }
        }
        self.fail(|failure| Phase::Down(failure.clone()), Failure::stopping("this node"));
    }

    /// Connects once and serves until the stream ends. Returns how long to wait before the next attempt.
    async fn round(self: &Arc<Self>, shared: &Arc<Shared>, backoff: &mut Backoff) -> Duration {
        let basis = self.basis(shared);
        let mut stream = match shared.stop.run_until_cancelled(self.dial_or_tunnel(shared, &basis)).await {
            Some(Some(stream)) => stream,
            Some(None) => return reconnect_delay(backoff),
            None => return Duration::ZERO,
        };
        let cut = self.connected(shared, &stream);
        if self.lane == pb::Lane::Control
            && let Some(peer) = shared.peer(self.peer)
        {
            clock_offset::measure(shared, peer);
        }
        let since = clock::now();
        let why = loop {
            tokio::select! {
                why = self.serve(&mut stream.answers, &stream.theirs, shared, &basis, &cut) => break why,
                next = self.successor(shared, &basis, stream.is_tls, stream.is_tunnel, &mut stream.certificates) => {
                    self.switch(shared, std::mem::replace(&mut stream, next), &stream);
                }
            }
        };
        drop(stream);
        shared.metrics.link_down(self.peer, self.name);
        tracing::info!(peer = %self.peer, lane = ?self.lane, "stream ended: {why}");
        self.fail(|_| Phase::Connecting, unreachable(self.peer, why).unknown());
        if since.elapsed() < STABLE_STREAM_AGE {
            return reconnect_delay(backoff);
        }
        backoff.reset();
        Duration::ZERO
    }

    fn basis(&self, shared: &Shared) -> Basis {
        Basis { identity: shared.identity(), address: shared.book.peer_address(self.peer) }
    }

    /// Dials the peer, or else asks it for a tunnel. Each failure takes the link down.
    async fn dial_or_tunnel(&self, shared: &Arc<Shared>, basis: &Basis) -> Option<Opened> {
        // Get the doorbell before dialling. A peer that has only just come back needs no tunnel: the next attempt can
        // dial it.
        let tunnel_requester = shared.tunnel_requester(self.peer);
        let outbound = || self.state.lock().outbound.clone();
        let go_down = |obstacle: &DialError| {
            self.fail(|failure| Phase::Down(failure.clone()), unreachable(self.peer, &obstacle.text))
        };
        let obstacle = match self.connect(shared, basis, outbound(), None).await {
            Ok(stream) => return Some(stream),
            Err(obstacle) => obstacle,
        };
        let failure = unreachable(self.peer, &obstacle.text);
        if shared.log_limit.allows(self.peer) {
            tracing::warn!(peer = %self.peer, lane = ?self.lane, "{failure}");
        }
        go_down(&obstacle);
        if !obstacle.is_network_error {
            return None;
        }
        let tunnel_requester = tunnel_requester?;
        let tunnelled = self.connect(shared, basis, outbound(), Some(&tunnel_requester)).await;
        let stream = tunnelled.inspect_err(|_| go_down(&obstacle)).ok()?;
        let mut state = self.state.lock();
        let since = state.undialled.as_ref().map_or(state.answered, |(since, _)| *since);
        state.undialled = Some((since, failure.message));
        Some(stream)
    }

    /// Makes one attempt to open a stream. With a doorbell, it asks for a tunnel instead of dialling.
    async fn connect(
        &self,
        shared: &Arc<Shared>,
        basis: &Basis,
        outbound: Arc<Outbound>,
        tunnel_requester: Option<&TunnelRequester>,
    ) -> Result<Opened, DialError> {
        let Some(address) = &basis.address else {
            let why = if shared.book.is_tombstone(self.peer) {
                "it was removed from the cluster"
            } else {
                "its peer address is not known; add the node to the address book"
            };
            return Err(why.to_owned().into());
        };
        if basis.identity.cluster_id.is_empty() {
            return Err("this node has not joined a cluster yet".to_owned().into());
        }
        if self.lane == pb::Lane::Forward
            && shared.peer(self.peer).is_some_and(|peer| !peer.supports(Feature::Forwarding))
        {
            return Err("it was downgraded to a release without forwarding".to_owned().into());
        }
        shared.check_may_dial(self.peer).map_err(|Refusal { message, .. }| message)?;
        let era = shared.disks.era();
        if tunnel_requester.is_none() {
            resolve(address).await?;
        }
        // A tunnel takes two connections, one after the other.
        let time_limit = self.connect_timeout(shared) * if tunnel_requester.is_some() { 2 } else { 1 };
        let opening = self.open(shared, &basis.identity, address, outbound, tunnel_requester);
        let obstacle = match tokio::time::timeout(time_limit, opening).await {
            // The queue may have entries of a leader that did not know of the rollback yet.
            Ok(Ok(_)) if self.lane == pb::Lane::Append && shared.disks.era() != era => {
                "the disk of this node went back in time, so it drops its queued entries".to_owned().into()
            }
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(obstacle)) => obstacle,
            Err(_) => {
                DialError { is_network_error: true, ..format!("no answer within {time_limit:?}").into() }
            }
        };
        shared
            .is_removed
            .fetch_or(obstacle.text == super::hello::removal_message(basis.identity.node), Ordering::Relaxed);
        // If a tunnel is open, the peer's process is alive, and the refusal came from a firewall.
        let has_tunnel =
            || self.is_tunnelled() || shared.peer(self.peer).is_some_and(|peer| peer.control.is_tunnelled());
        if obstacle.is_refused && !has_tunnel() {
            shared.record_refused_connection(self.peer);
        }
        Err(DialError { text: format!("{address}: {}", obstacle.text), ..obstacle })
    }

    /// The timeout for an attempt to connect. The lane for forwarded calls gets longer after a failure: it is opened on
    /// demand, so the network may have become slow while the other lanes stay open. No call waits for that attempt.
    fn connect_timeout(&self, shared: &Shared) -> Duration {
        let is_there = || shared.peer(self.peer).is_some_and(|peer| !peer.is_lost());
        let may_be_slow = self.lane == pb::Lane::Forward && self.failure().is_some() && is_there();
        shared.options.effective_connect_timeout() * if may_be_slow { 4 } else { 1 }
    }

    async fn open(
        &self,
        shared: &Arc<Shared>,
        identity: &Identity,
        address: &str,
        outbound: Arc<Outbound>,
        tunnel_requester: Option<&TunnelRequester>,
    ) -> Result<Opened, DialError> {
        let certificates = shared.options.entrance.tls.changes();
        let Dialled { mut client, is_tls, meter } = match tunnel_requester.zip(shared.peer(self.peer)) {
            Some((tunnel_requester, peer)) => shared.dial_through(&peer, tunnel_requester).await?,
            None => dial(&shared.options, self.peer, address, self.connect_timeout(shared)).await?,
        };
        outbound.greet(shared.hello(identity, self.peer, self.lane));
        let batches = BatchStream(outbound.clone(), shared.disks.clone());
        let answer = client.exchange(batches).await;
        shared.update_fence(self.peer, answer.as_ref().err());
        let mut stream = answer.map_err(|s| describe(&s))?.into_inner();
        let first = stream.message().await.map_err(|s| describe(&s))?;
        let Some(theirs) = first.and_then(in_batch) else {
            return Err("it did not send a hello".to_owned().into());
        };
        if theirs.node_id != self.peer.0 {
            let text =
                format!("n{} answers at this address; correct the address of {}", theirs.node_id, self.peer);
            return Err(text.into());
        }
        shared.meet(&theirs, true).await.map_err(|Refusal { message, .. }| message)?;
        if let Some(release) = other_release(&theirs) {
            tracing::info!(peer = %self.peer, release, "the peer runs another release");
        }
        Ok(Opened {
            answers: stream,
            theirs,
            outbound,
            is_tls,
            is_tunnel: tunnel_requester.is_some(),
            meter,
            certificates,
        })
    }

    fn connected(&self, shared: &Shared, stream: &Opened) -> CancellationToken {
        shared.metrics.link_up(self.peer, self.name);
        tracing::info!(peer = %self.peer, lane = ?self.lane, tunnel = stream.is_tunnel, "connected");
        let mut state = self.state.lock();
        state.phase = Phase::Connected;
        state.meter = stream.meter.clone();
        if !stream.is_tunnel {
            state.undialled = None;
        }
        state.answered = clock::now();
        state.cut = CancellationToken::new();
        state.outbound.open();
        state.cut.clone()
    }

    /// Receives answers. Returns why the stream ended.
    async fn serve(
        &self,
        stream: &mut Streaming<pb::Batch>,
        theirs: &pb::Hello,
        shared: &Arc<Shared>,
        basis: &Basis,
        cut: &CancellationToken,
    ) -> String {
        let mut changes = shared.book.changes();
        // Something may have changed since the hello.
        if shared.check_stream(theirs).is_err() {
            changes.mark_changed();
        }
        loop {
            tokio::select! {
                batch = stream.message() => match batch {
                    Ok(Some(batch)) => {
                        shared.heard(self.peer);
                        shared.disks.remember(self.peer, batch.disk);
                        if self.lane == pb::Lane::Control {
                            self.handle_tunnel_requests(shared, &batch.messages);
                        }
                        self.dispatch(batch.messages);
                    }
                    Ok(None) => return "the peer closed the stream".into(),
                    Err(status) => return describe(&status),
                },
                () = cut.cancelled() => return "the peer is silent".into(),
                () = shared.stop.cancelled() => return "this node is stopping".into(),
                _ = changes.changed() => if self.basis(shared) != *basis {
                    return "its address or this node's identity changed".into();
                } else if let Err(refusal) = shared.check_stream(theirs) {
                    return refusal.message;
                },
            }
        }
    }

    fn handle_tunnel_requests(&self, shared: &Arc<Shared>, messages: &[pb::Message]) {
        for _ in messages.iter().filter(|message| matches!(message.body, Some(Body::TunnelRequest(_)))) {
            let peer = self.peer;
            let stop = shared.stop.clone();
            let opening = shared.clone().open_tunnel(self.peer);
            shared.spawn(async move {
                if let Some(Err(obstacle)) = stop.run_until_cancelled(opening).await {
                    tracing::debug!(%peer, "cannot open a tunnel: {}", obstacle.text);
                }
            });
        }
    }

    fn dispatch(&self, messages: Vec<pb::Message>) {
        let bytes = messages.iter().map(Message::encoded_len).sum();
        self.metrics.received.batch(messages.len(), bytes);
        let mut state = self.state.lock();
        state.answered = clock::now();
        state.is_answered = true;
        if messages.is_empty() {
            state.moved = Some(state.answered);
        }
        for message in messages {
            match state.pending.get(&message.call) {
                Some(Pending::Session(inbox)) => inbox.push(message.body),
                Some(Pending::Call(_)) => {
                    if let Some(Pending::Call(asker)) = state.pending.remove(&message.call) {
                        // The caller may have given up.
                        drop(asker.send(Ok(message)));
                    }
                }
                // A pong, or an answer that no caller waits for any more.
                None => {}
            }
        }
    }

    /// Fails all calls that wait on this connection, and prepares an empty queue for the next one.
    fn fail(&self, phase: impl FnOnce(&Failure) -> Phase, failure: Failure) {
        let (outbound, pending) = {
            let mut state = self.state.lock();
            state.phase = phase(&failure);
            state.ended = Some(clock::now());
            state.meter = Arc::default();
            let fresh = Outbound::new(self.queue_limits, self.metrics.clone());
            (std::mem::replace(&mut state.outbound, fresh), std::mem::take(&mut state.pending))
        };
        outbound.close();
        pending.into_values().for_each(|waiting| waiting.fail(failure.clone()));
    }
}

/// A ping. Every release answers it, on the lane for forwarded calls with a refusal.
pub(super) fn ping() -> pb::Message {
    pb::Message { body: Some(Body::Ping(0)), ..pb::Message::default() }
}

/// The delay before the next attempt to connect, with jitter.
fn reconnect_delay(backoff: &mut Backoff) -> Duration {
    backoff.next_delay().mul_f64(rand::random_range(0.5..1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_shortens_a_reconnect_delay_by_at_most_half() {
        let mut backoff = Backoff::new(RECONNECT_DELAY_MIN, Duration::from_millis(200));
        for bound in [50, 100, 200, 200] {
            let delay = reconnect_delay(&mut backoff).as_millis();
            assert!((bound / 2..=bound).contains(&delay), "{delay} for {bound}");
        }
    }
}
