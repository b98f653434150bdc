//! The lane for forwarded calls of clients. Like every lane it has its own connection and queue, so large requests and
//! answers neither delay Raft nor close its streams. It is opened on first use.
//!
//! This one connection can turn into a black hole while the peer is heard on all others, for example if a firewall or a
//! wrong MTU drops only some packets. So an idle lane is probed before a write, because a write that was never sent can
//! safely take another route. Calls also take other routes for a while after a stall.
//!
//! Keyspaces share the lane by fair queueing (`fair_queue`). That does not prevent head-of-line blocking behind uploads
//! that have already left the queue. So renewals and small writes can take a second connection, the *bypass* (see
//! `backlog`). The copy of a split takes a third, *bulk*, so that no client waits behind it.

mod backlog;

pub(super) use backlog::Backlog;
pub use backlog::{ForwardedWrite, WriteKind};

use super::call::{call, expired, unreachable};
use super::metrics::lane_name;
use super::peer_stream::Link;
use super::{Feature, Peer, ReplySender, Shared, Transport};
use backlog::{Bypass, Reservation};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use parking_lot::Mutex;
use prost::Message;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How often a call checks whether a new peer has sent its hello.
const HELLO_INTERVAL: Duration = Duration::from_millis(5);
/// A message of this size may need a larger packet than the network carries (an MTU black hole).
const LARGE_BYTES_MIN: usize = 1_000;
/// The size of the probe before a large message. It fills even a jumbo frame.
const LARGE_PROBE_BYTES: usize = 10_000;

/// The method of a call that only tests the lane. Any answer will do, even the refusal of an earlier release.
pub const PROBE: &str = "Probe";

/// Receives the messages of the lane that have arrived together. It must not block.
pub type ForwardHandler = Arc<dyn Fn(Vec<pb::Message>, ReplySender) + Send + Sync>;

/// The lane to one peer.
#[derive(Debug, Default)]
pub(super) struct ForwardLane {
    link: OnceLock<Arc<Link>>,
    health: Mutex<LaneHealth>,
    /// Locked during a probe, so that the writes that wait share it.
    probing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct LaneHealth {
    /// When the last answered call was sent, and (below) the last answered large call.
    delivered: Option<Instant>,
    large_delivered: Option<Instant>,
    /// When the last large call was sent.
    large_sent: Option<Instant>,
    /// Whether a large call may have caused the last stall, and no large call was answered since.
    suspects_large: bool,
}

/// One of the connections for forwarded calls.
#[derive(Clone, Copy, PartialEq)]
enum Connection {
    Usual,
    Bypass,
    Bulk,
}

impl Peer {
    pub(super) fn forward_lanes(&self) -> [&ForwardLane; 3] {
        [&self.forward, &self.bypass, &self.bulk]
    }

    /// The link of one of this peer's lanes, if it cannot be opened although the peer offers it. An open link gets no
    /// pings while it is idle, so its silence means nothing.
    pub(super) fn failed_link<'a>(&self, lane: &'a ForwardLane) -> Option<&'a Arc<Link>> {
        lane.link.get().filter(|link| self.supports(Feature::Forwarding) && link.failure().is_some())
    }

    fn is_usable(&self, lane: &ForwardLane) -> bool {
        self.failed_link(lane).is_none() && !lane.has_stalled()
    }
}

impl ForwardLane {
    /// Ends the backoff of the link, because the peer was heard.
    pub fn retry(&self) {
        if let Some(link) = self.link.get() {
            link.retry();
        }
    }

    /// Closes the lane because the whole peer is lost. That is no fault of the lane, so its stalls are forgotten.
    pub fn cut(&self) {
        *self.health.lock() = LaneHealth::default();
        if let Some(link) = self.link.get() {
            link.forget_stalls();
            link.cut();
        }
    }

    fn has_stalled(&self) -> bool {
        self.link.get().is_some_and(|link| link.stalls() > 0)
    }

    /// Whether a large call may be in flight, or the lane has made progress within this time.
    fn is_busy(&self, within: Duration) -> bool {
        let moved_at = self.link.get().and_then(|link| link.moved_at());
        let health = self.health.lock();
        health.large_sent > health.large_delivered || moved_at.is_some_and(|at| at.elapsed() < within)
    }

    /// Whether there are signs that the network drops large packets.
    fn may_drop_large(&self) -> bool {
        let is_silent = self.link.get().is_some_and(|link| link.silent_pings() > 0);
        is_silent || self.health.lock().suspects_large
    }

    /// The time up to which nothing is in flight: every message that had left the queue by then has arrived, or was
    /// lost with its connection.
    fn drained_until(&self) -> Option<Instant> {
        let ended = self.link.get().and_then(|link| link.ended_at());
        ended.max(self.delivered(0))
    }

    fn has_moved_since(&self, since: Instant) -> bool {
        self.link.get().and_then(|link| link.moved_at()).is_some_and(|at| at >= since)
    }

    /// Whether the lane has stalled, and a new connection has not helped.
    pub fn is_jammed(&self, pings_max: u32) -> bool {
        let Some(link) = self.link.get().filter(|link| link.stalls() > 0) else { return false };
        link.silent_pings() > pings_max || (link.stalls() > 1 && self.health.lock().suspects_large)
    }

    fn record_delivered(&self, bytes: usize, sent: Instant) {
        let mut health = self.health.lock();
        health.delivered = health.delivered.max(Some(sent));
        if bytes >= LARGE_BYTES_MIN {
            health.large_delivered = health.large_delivered.max(Some(sent));
            health.suspects_large = false;
        }
    }

    /// When the last message of this size class (large, or any) that is known to have arrived was sent.
    fn delivered(&self, bytes: usize) -> Option<Instant> {
        let health = self.health.lock();
        if bytes >= LARGE_BYTES_MIN { health.large_delivered } else { health.delivered }
    }
}

impl Transport {
    /// Sets the receiver of forwarded calls. Until then, peers get the answer that the node is starting.
    pub fn set_forward_handler(&self, handler: ForwardHandler) {
        *self.0.forward_handler.write() = Some(handler);
    }

    /// Whether calls can go directly to this peer. They should take another route if it is lost, cannot be dialled, or
    /// its lane has stalled. The bulk connection counts too, because its faults would also hit large calls.
    pub fn can_forward(&self, peer: NodeId) -> bool {
        self.0
            .peer(peer)
            .is_none_or(|peer| !peer.is_lost() && peer.is_usable(&peer.forward) && peer.is_usable(&peer.bulk))
    }

    /// Whether only a stall keeps calls from this peer, and its cause seems to have passed: the new connection has
    /// answered a call, and a large request if one may have caused the stall.
    pub fn has_recovered(&self, to: NodeId) -> bool {
        let Some(peer) = self.0.peer(to) else { return false };
        let lane = &peer.forward;
        let has_answered = lane.delivered(0).is_some() && !lane.health.lock().suspects_large;
        let has_other_fault = peer.is_lost() || !peer.is_usable(&peer.bulk) || self.is_forwarding_jammed(to);
        lane.has_stalled() && has_answered && !has_other_fault && !self.has_relapsed(to)
    }

    /// Stops avoiding the lane to this peer if it [has recovered](Transport::has_recovered).
    pub fn forgive_stall(&self, to: NodeId) {
        if self.has_recovered(to)
            && let Some(link) = self.opened_forward_link(to)
        {
            link.forgive_stalls();
        }
    }

    /// Whether the lane to this peer has stalled again soon after a forgiven stall. Its fault probably persists, so
    /// the new stall is not forgiven meanwhile.
    pub fn has_relapsed(&self, to: NodeId) -> bool {
        self.opened_forward_link(to).is_some_and(|link| link.has_relapsed())
    }

    fn opened_forward_link(&self, to: NodeId) -> Option<Arc<Link>> {
        self.0.peer(to)?.forward.link.get().cloned()
    }

    /// Whether the lane to this peer cannot be opened, or has stalled and a new connection has not helped.
    pub fn is_forwarding_jammed(&self, peer: NodeId) -> bool {
        let Some(peer) = self.0.peer(peer) else { return false };
        (peer.forward.is_jammed(self.options().silent_pings_max) || peer.failed_link(&peer.forward).is_some())
            && !planted::has(Mistake::JammedLanesIgnored)
    }

    /// The connection for a forwarded call to this peer.
    pub fn forwarder(&self, to: NodeId) -> Forwarder<'_> {
        // Nodes that share no group may never have connected.
        Forwarder {
            shared: &self.0,
            peer: self.0.watch(to),
            connection: Connection::Usual,
            reservation: None,
        }
    }

    /// Like [`Transport::forwarder`], for a renewal, or a lookup that renewals may wait for.
    pub fn urgent_forwarder(&self, to: NodeId) -> Forwarder<'_> {
        let usual = self.forwarder(to);
        if usual.is_busy() && usual.peer.failed_link(&usual.peer.bypass).is_none() {
            Forwarder { connection: Connection::Bypass, ..usual }
        } else {
            usual
        }
    }

    /// Like [`Transport::forwarder`], for a write. It counts as unanswered until the forwarder is dropped.
    pub fn write_forwarder(&self, to: NodeId, write: ForwardedWrite) -> Forwarder<'_> {
        let usual = self.forwarder(to);
        let Peer { forward: lane, bypass, backlog, .. } = &*usual.peer;
        backlog.forget_abandoned(lane.drained_until(), bypass.drained_until());
        let is_usable = if write.may_renew {
            usual.peer.failed_link(bypass).is_none()
        } else {
            usual.peer.is_usable(bypass)
        };
        // A large write needs a large probe, which could get stuck and block the renewals on the bypass.
        let may_block = write.bytes >= LARGE_BYTES_MIN && lane.may_drop_large();
        let bypass = if !is_usable || may_block {
            Bypass::Unusable
        } else if write.is_small_renewal() && usual.is_busy() {
            // Large answers, and uploads whose callers have given up, fill the lane as well.
            Bypass::Preferred
        } else {
            Bypass::Usable
        };
        let reservation = backlog.reserve(write, bypass);
        let connection = if reservation.takes_bypass() { Connection::Bypass } else { Connection::Usual };
        Forwarder { connection, reservation: Some(reservation), ..usual }
    }

    /// Like [`Transport::forwarder`], for bulk data that no client waits for.
    pub fn bulk_forwarder(&self, to: NodeId) -> Forwarder<'_> {
        Forwarder { connection: Connection::Bulk, ..self.forwarder(to) }
    }

    /// Checks the usual connection.
    ///
    /// # Errors
    /// As [`Forwarder::check`].
    pub async fn check_lane(&self, to: NodeId, bytes: usize, deadline: Instant) -> Result<(), Failure> {
        self.forwarder(to).check(bytes, deadline).await
    }

    /// Sends a request on the usual connection.
    ///
    /// # Errors
    /// As [`Forwarder::send`].
    pub async fn forward(
        &self,
        to: NodeId,
        message: pb::Message,
        deadline: Instant,
    ) -> Result<pb::Message, Failure> {
        self.forwarder(to).send(message, deadline).await
    }
}

/// Sends a forwarded call to one peer, on the connection that was chosen for it.
pub struct Forwarder<'a> {
    shared: &'a Arc<Shared>,
    peer: Arc<Peer>,
    connection: Connection,
    reservation: Option<Reservation>,
}

impl Forwarder<'_> {
    pub fn peer(&self) -> NodeId {
        self.peer.node
    }

    fn lane(&self) -> &ForwardLane {
        match self.connection {
            Connection::Usual => &self.peer.forward,
            Connection::Bypass => &self.peer.bypass,
            Connection::Bulk => &self.peer.bulk,
        }
    }

    fn is_busy(&self) -> bool {
        let options = &self.shared.options;
        self.lane().is_busy(options.ping_interval * options.silent_pings_max)
    }

    /// Checks that the lane carries a message of this size. Costs an RTT unless the lane has just carried one.
    ///
    /// # Errors
    /// When it does not. The failure is definite.
    pub async fn check(&self, bytes: usize, deadline: Instant) -> Result<(), Failure> {
        let to = self.peer();
        let lane = self.lane();
        let options = &self.shared.options;
        let began = clock::now();
        let works = || lane.delivered(bytes).is_some_and(|sent| sent + options.ping_interval >= began);
        if works() || planted::has(Mistake::LaneNotProbed) {
            return Ok(());
        }
        let time_limit = options.connect_timeout + options.ping_interval * (options.silent_pings_max + 2);
        let deadline = deadline.min(began + time_limit);
        let had_stalled = lane.has_stalled();
        let check = async {
            let _probe_guard = lane.probing.lock().await;
            if !works() && lane.has_stalled() == had_stalled {
                let padding = if bytes >= LARGE_BYTES_MIN { LARGE_PROBE_BYTES } else { 0 };
                return self.exchange(probe(padding), deadline).await.map(drop);
            }
            if works() { Ok(()) } else { Err(unreachable(to, "its lane for forwarded calls has stalled")) }
        };
        // Boxed, so that the futures of calls do not grow by the size of this one.
        match Box::pin(tokio::time::timeout_at(deadline.into(), check)).await {
            Ok(Err(failure)) if !failure.outcome_unknown && failure.reason != Reason::Timeout => Err(failure),
            Ok(Ok(())) => Ok(()),
            _ if lane.has_moved_since(began) && !lane.has_stalled() => Err(congested(to)),
            _ => Err(unreachable(to, "it did not answer a probe")),
        }
    }

    /// Sends a request, and waits for the answer.
    ///
    /// # Errors
    /// As [`Transport::call_within`]. The failure is definite only if the peer has not acted on the request.
    pub async fn send(&self, message: pb::Message, deadline: Instant) -> Result<pb::Message, Failure> {
        let set_in_flight = |is_in_flight: bool| {
            if let Some(reservation) = &self.reservation {
                reservation.set_in_flight(is_in_flight);
            }
        };
        // Set before the await, because the caller may drop this future.
        set_in_flight(true);
        let answer = self.exchange(message, deadline).await;
        let is_late = |failure: &Failure| failure.outcome_unknown && failure.reason == Reason::Timeout;
        set_in_flight(answer.as_ref().is_err_and(is_late));
        answer
    }

    async fn exchange(&self, message: pb::Message, deadline: Instant) -> Result<pb::Message, Failure> {
        let lane = self.lane();
        while !self.peer.has_sent_hello() && !self.peer.is_lost() && clock::now() < deadline {
            tokio::time::sleep(HELLO_INTERVAL).await;
        }
        let bytes = message.encoded_len();
        let sent = clock::now();
        let usual = self.shared.link(self.peer(), pb::Lane::Forward)?;
        if sent >= deadline {
            return Err(expired(self.peer(), GroupId(message.group_id)));
        }
        if bytes >= LARGE_BYTES_MIN {
            lane.health.lock().large_sent = Some(sent);
        }
        if self.connection == Connection::Bulk {
            lane.link.get_or_init(|| self.shared.open_forward_link("bulk", self.peer()));
        }
        let link = lane.link.get().cloned().unwrap_or(usual);
        let answer = call(link, message, deadline.saturating_duration_since(sent)).await;
        answer.inspect(|_| lane.record_delivered(bytes, sent))
    }
}

/// Probes a stalled lane with a large message. Calls avoid such a lane, so only a probe can show whether its new
/// connection carries large messages.
async fn try_large(transport: Transport, peer: Arc<Peer>, link: Arc<Link>) {
    // The probe may block the connection. So it waits for earlier calls, and later writes check the lane first.
    if link.is_connected() && !link.has_calls() {
        peer.forward.health.lock().delivered = None;
        let deadline = clock::now() + transport.options().call_timeout;
        drop(transport.forward(peer.node, probe(LARGE_PROBE_BYTES), deadline).await);
    }
}

/// The failure for a probe that timed out on a lane that is congested, but makes progress.
fn congested(peer: NodeId) -> Failure {
    let text = format!(
        "the link to {peer} is busy with other forwarded calls, and this one was not sent; try again, or send less at a \
         time"
    );
    Failure { retry_after_ms: Some(100), ..Failure::new(Reason::GroupNotReady, text) }
}

fn probe(padding: usize) -> pb::Message {
    let request = vec![0; padding].into();
    let call = pb::ForwardedCall { method: PROBE.to_owned(), request, ..pb::ForwardedCall::default() };
    pb::Message { body: Some(Body::Forwarded(call)), ..pb::Message::default() }
}

impl Shared {
    /// Checks the forwarding connections to a peer for stalls. To be called at every ping interval.
    pub(super) fn check_forwarding(self: &Arc<Self>, peer: &Arc<Peer>, pings_max: u32) {
        for link in [&peer.bypass, &peer.bulk].into_iter().filter_map(|lane| lane.link.get()) {
            // Allow twice as long, because their packets wait in the same network buffers as those of the busy lane.
            link.check_for_stall(2 * pings_max);
        }
        let Some(link) = peer.forward.link.get() else { return };
        let mut health = peer.forward.health.lock();
        let is_on_trial = link.stalls() == 1 && health.suspects_large;
        // A lane that is still used after a stall is the only route, so it stays open. The exception is a stall during
        // the large probe of the new connection: small calls must not wait behind that.
        let may_close = link.stalls() == 0 || (is_on_trial && health.large_sent.is_some());
        let closes = may_close && !planted::has(Mistake::StalledLaneKept);
        if link.check_for_stall(if closes { pings_max } else { u32::MAX }) {
            tracing::warn!(peer = %peer.node, "the lane for forwarded calls has stalled; calls take other ways");
            let suspects_large =
                health.large_sent > health.large_delivered && !planted::has(Mistake::StalledLaneNotTried);
            *health = LaneHealth { suspects_large, ..LaneHealth::default() };
        } else if is_on_trial {
            self.spawn(try_large(Transport(self.clone()), peer.clone(), link.clone()));
        }
    }

    pub(super) fn forward_link(self: &Arc<Self>, peer: &Peer) -> Result<Arc<Link>, Failure> {
        if !peer.supports(Feature::Forwarding) {
            return Err(unreachable(peer.node, "its release answers no forwarded calls"));
        }
        // Fail early: a write that was not sent can go to the next leader.
        if !peer.has_sent_hello() || peer.is_lost() {
            return Err(unreachable(peer.node, "it does not respond"));
        }
        let open = |name| self.open_forward_link(name, peer.node);
        let link = peer.forward.link.get_or_init(|| open(lane_name(pb::Lane::Forward)));
        // Open the bypass now: when it is needed, the network may be too busy to open it in time.
        peer.bypass.link.get_or_init(|| open("bypass"));
        Ok(link.clone())
    }

    fn open_forward_link(self: &Arc<Self>, name: &'static str, to: NodeId) -> Arc<Link> {
        let link = Link::named(name, to, pb::Lane::Forward, self);
        self.spawn(link.clone().run(self.clone()));
        link
    }
}
