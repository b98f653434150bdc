//! The server side of the transport, which serves the peer port.

use super::admission::{DUPLICATE, UNDECIDED};
use super::clock_offset::CLOCK_NONCE;
use super::features::{Feature, supports};
use super::hello::{self, Refusal, check_and_store};
use super::queue::{BatchStream, Outbound, PushError, Replies};
use super::tunnel::TunnelRequester;
use super::wire::Meter;
use super::{Shared, snapshot_stream};
use crate::accept::Origin;
use crate::tls::PortKind;
use dtkv_node_base::clock;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::peer_v1::peer_server::{Peer, PeerServer as Generated};
use dtkv_node_base::planted;
use futures::StreamExt;
use futures::stream::BoxStream;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// How often an answer retries while the queue is full.
const FULL_QUEUE_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The tonic service of the peer port.
pub type PeerServer = Generated<PeerService>;

/// Implements the peer protocol.
#[derive(Clone, Debug)]
pub struct PeerService(pub(super) Arc<Shared>);

/// The connection on which a request has arrived.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub origin: Arc<Origin>,
    pub meter: Arc<Meter>,
    /// In a tunnel: the node that this one has dialled, and whose certificate it has checked.
    pub dialled: Option<NodeId>,
}

/// Sends answers back on the stream that a message came from. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ReplySender(Arc<Connection>);

#[derive(Clone, Debug)]
struct Connection {
    from: NodeId,
    lane: pb::Lane,
    outbound: Arc<Outbound>,
    /// Cancelled to close the stream.
    cut: CancellationToken,
    tap: Option<Tap>,
}

impl ReplySender {
    /// The peer that sent the request.
    pub fn peer(&self) -> NodeId {
        self.0.from
    }

    /// The lane on which the request arrived.
    pub fn lane(&self) -> pb::Lane {
        self.0.lane
    }

    /// Sends an answer; does nothing if the stream has closed. If a peer does not read its answers, its
    /// stream is closed.
    pub fn send(&self, message: pb::Message) {
        if planted::ENABLED
            && let Some(tap) = &self.0.tap
        {
            return (tap.0)(message);
        }
        if self.0.outbound.push(message).is_err() {
            self.0.cut.cancel();
        }
    }

    /// Like [`ReplySender::send`], but waits while the queue is full: a few large answers can fill it although the
    /// peer reads them.
    pub async fn send_with_backpressure(&self, message: pb::Message) {
        while self.0.outbound.push(message.clone()) == Err(PushError::Full) {
            tokio::time::sleep(FULL_QUEUE_RETRY_INTERVAL).await;
        }
    }
}

/// Intercepts answers before they reach their stream, for a simulated network.
#[derive(Clone)]
struct Tap(Arc<dyn Fn(pb::Message) + Send + Sync>);

impl std::fmt::Debug for Tap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tap")
    }
}

/// Hooks for tests.
impl ReplySender {
    /// A sender for the same stream that passes all answers to `take` instead.
    pub fn tapped(&self, take: impl Fn(pb::Message) + Send + Sync + 'static) -> ReplySender {
        planted::require_hooks();
        ReplySender(Arc::new(Connection { tap: Some(Tap(Arc::new(take))), ..Connection::clone(&self.0) }))
    }

    /// Breaks the stream, like a network that loses part of it.
    pub fn cut(&self) {
        self.0.cut.cancel();
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    type ExchangeStream = Replies;
    type TunnelStream = BoxStream<'static, Result<pb::TunnelChunk, Status>>;

    async fn exchange(&self, request: Request<Streaming<pb::Batch>>) -> Result<Response<Replies>, Status> {
        let caller = caller(&request)?;
        let mut stream = request.into_inner();
        let theirs = self.first_hello(&mut stream, hello::in_batch).await?;
        if theirs.is_probe {
            return self.answer_probe(&caller, &theirs).map(Response::new);
        }
        let connection = self.admit(&caller, &theirs).await?;
        let replies = Replies(BatchStream(connection.outbound.clone(), self.0.disks.clone()));
        self.0.spawn(read(self.0.clone(), connection, theirs, stream, caller.meter));
        Ok(Response::new(replies))
    }

    async fn tunnel(
        &self,
        request: Request<Streaming<pb::TunnelChunk>>,
    ) -> Result<Response<Self::TunnelStream>, Status> {
        let caller = caller(&request)?;
        let mut stream = request.into_inner();
        let theirs = self.first_hello(&mut stream, |chunk| chunk.hello).await?;
        self.0.admit(&caller, &theirs).await?;
        let leaving = self.0.accept_tunnel(NodeId(theirs.node_id), stream)?;
        Ok(Response::new(leaving.map(Ok).boxed()))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotReply>, Status> {
        let caller = caller(&request)?;
        snapshot_stream::receive(&self.0, &caller, request.into_inner()).await.map(Response::new)
    }
}

fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    request
        .extensions()
        .get()
        .cloned()
        .ok_or_else(|| Status::internal("the request has not come through the peer port"))
}

impl PeerService {
    async fn first_hello<T>(
        &self,
        stream: &mut Streaming<T>,
        hello_of: fn(T) -> Option<pb::Hello>,
    ) -> Result<pb::Hello, Status> {
        const RULE: &str = "a stream must begin with a hello";
        let first = tokio::time::timeout(self.0.options.accept.handshake_timeout, stream.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded(RULE))??;
        first.and_then(hello_of).ok_or_else(|| Status::invalid_argument(RULE))
    }

    /// Answers a probe with this process's hello, even if it is fenced. Stores nothing from the peer's hello.
    fn answer_probe(&self, caller: &Caller, theirs: &pb::Hello) -> Result<Replies, Status> {
        let shared = &self.0;
        let identity = self.0.identity();
        let lane = pb::Lane::Append;
        shared.check_run_known()?;
        let checked = shared.check_certificate(caller, theirs);
        let checked = checked.and_then(|()| hello::check(&identity, &shared.book, theirs));
        checked.map_err(|refusal| shared.refuse(theirs, refusal))?;
        let outbound = Outbound::new(shared.options.queue_limits(lane), shared.metrics.lane(lane).clone());
        outbound.greet(shared.introduction(&identity, NodeId(theirs.node_id), lane));
        Ok(Replies(BatchStream(outbound, shared.disks.clone())))
    }

    /// Checks the hello and introduces this node.
    async fn admit(&self, caller: &Caller, theirs: &pb::Hello) -> Result<Arc<Connection>, Status> {
        let shared = &self.0;
        shared.admit(caller, theirs).await?;
        let from = NodeId(theirs.node_id);
        let lane = pb::Lane::try_from(theirs.lane)
            .map_err(|_| Status::invalid_argument(format!("there is no lane {}", theirs.lane)))?;
        let outbound = Outbound::new(shared.options.queue_limits(lane), shared.metrics.lane(lane).clone());
        outbound.greet(shared.hello(&shared.identity(), from, lane));
        outbound.open();
        // Both ends watch whether the other one is alive.
        let peer = shared.watch(from);
        let cut = shared.stop.child_token();
        if lane == pb::Lane::Control && supports(Some(theirs), Feature::Tunnels) {
            peer.tunnels.set_requester(TunnelRequester { answers: outbound.clone(), closed: cut.clone() });
        }
        Ok(Arc::new(Connection { from, lane, outbound, cut, tap: None }))
    }
}

impl Shared {
    /// Checks the hello of a peer that opens a stream.
    pub(super) async fn admit(self: &Arc<Self>, caller: &Caller, theirs: &pb::Hello) -> Result<(), Status> {
        self.until_serving().await?;
        self.check_certificate(caller, theirs).map_err(|refusal| self.refuse(theirs, refusal))?;
        self.meet(theirs, false).await.map_err(|refusal| self.refuse(theirs, refusal))
    }

    /// Converts a refusal to a status, counts it, and logs it at a limited rate. An undecided refusal is part of an
    /// ordinary restart, and is neither counted nor logged.
    fn refuse(&self, theirs: &pb::Hello, Refusal { reason, message }: Refusal) -> Status {
        if reason == UNDECIDED {
            return Status::unavailable(message);
        }
        self.metrics.refused_hello(reason);
        if self.log_limit.allows(NodeId(theirs.node_id)) {
            tracing::warn!(peer = theirs.node_id, reason, "refused a peer: {message}");
        }
        if reason == DUPLICATE {
            Status::already_exists(message)
        } else {
            Status::failed_precondition(message)
        }
    }

    /// A node may use only the id in its certificate. The port has already decided whether a certificate is required.
    fn check_certificate(&self, caller: &Caller, theirs: &pb::Hello) -> Result<(), Refusal> {
        let origin = &caller.origin;
        if let Some(dialled) = caller.dialled.filter(|dialled| dialled.0 != theirs.node_id) {
            let message =
                format!("n{} uses the tunnel of {dialled}; give each node its own id", theirs.node_id);
            return Err(Refusal { reason: "certificate", message });
        }
        let Some(shown) = origin.certificate.as_ref().filter(|shown| !shown.nodes.contains(&theirs.node_id))
        else {
            return Ok(());
        };
        let message =
            format!("n{} has the certificate of another node; give each node its own", theirs.node_id);
        self.options.entrance.failed_login(Some(shown), PortKind::Peer, origin.address, &message);
        Err(Refusal { reason: "certificate", message })
    }
}

/// Receives messages until the stream ends, and sends receipts while bytes arrive.
async fn read(
    shared: Arc<Shared>,
    connection: Arc<Connection>,
    theirs: pb::Hello,
    mut stream: Streaming<pb::Batch>,
    meter: Arc<Meter>,
) {
    let mut ticks = tokio::time::interval(shared.options.ping_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut changes = shared.book.changes();
    // Something may have changed since the hello.
    changes.mark_changed();
    loop {
        tokio::select! {
            batch = stream.message() => match batch {
                Ok(Some(batch)) => deliver(&shared, &connection, batch),
                Ok(None) | Err(_) => break,
            },
            _ = ticks.tick() => if meter.has_moved() {
                connection.outbound.send_receipt();
            },
            () = connection.cut.cancelled() => break,
            _ = changes.changed() => {
                // Check the stream first, so that a replaced process does not put its address back into the book.
                if shared.check_stream(&theirs).is_err() || check_and_store(&shared.identity(), &shared.book, &theirs).is_err() {
                    break;
                }
            }
        }
    }
    connection.cut.cancel();
    connection.outbound.close();
}

fn deliver(shared: &Shared, connection: &Arc<Connection>, batch: pb::Batch) {
    let messages = batch.messages;
    shared.disks.remember(connection.from, batch.disk);
    let bytes = messages.iter().map(Message::encoded_len).sum();
    shared.metrics.lane(connection.lane).received.batch(messages.len(), bytes);
    shared.heard(connection.from);
    let reply = ReplySender(connection.clone());
    if connection.lane == pb::Lane::Forward
        && let Some(handle) = shared.forward_handler.read().clone()
    {
        return handle(messages, reply);
    }
    let inbound = if connection.lane == pb::Lane::Forward { None } else { shared.inbound() };
    for message in messages {
        match (&message.body, &inbound) {
            (Some(Body::Ping(CLOCK_NONCE)), _) => {
                reply.send(with_body(&message, Body::ClockPong(clock::wall_ms())))
            }
            (Some(Body::Ping(nonce)), _) => reply.send(with_body(&message, Body::Pong(*nonce))),
            (Some(Body::AccessReport(report)), _) => {
                shared.options.entrance.peers.hear(connection.from, Some(report))
            }
            (Some(Body::SnapshotReceipt(_)), _) => {
                shared.record_snapshot_receipt(connection.from, GroupId(message.group_id))
            }
            (_, Some(inbound)) => inbound.message(connection.from, message, reply.clone()),
            (_, None) => reply.send(with_body(&message, Body::Refused("the node is starting".into()))),
        }
    }
}

fn with_body(question: &pb::Message, body: Body) -> pb::Message {
    let pb::Message { group_id, call, generation, .. } = *question;
    pb::Message { group_id, call, generation, body: Some(body) }
}
