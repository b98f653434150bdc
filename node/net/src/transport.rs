//! The transport between nodes. It multiplexes the messages of all groups over one stream to every peer for each
//! *lane*, a class of traffic with its own connection and queue. Snapshots have connections of their own. The transport
//! knows addresses, but nothing of a group besides its id.

mod admission;
pub mod book;
mod call;
mod clock_offset;
mod cluster_time;
mod dial;
mod disks;
mod fair_queue;
mod features;
mod forward;
mod hello;
mod links;
mod liveness;
mod metrics;
mod options;
mod peer_stream;
mod queue;
mod server;
mod snapshot_stream;
#[cfg(test)]
mod tests;
mod tunnel;
mod wire;

pub use admission::early_port::EarlyPort;
pub use book::{AddressBook, NodeAddress};
pub use call::Session;
pub use cluster_time::ClusterTime;
pub use disks::{Disks, begin_run};
pub use dtkv_contract::records::unpack as unpack_records;
pub use features::Feature;
pub use forward::{ForwardHandler, ForwardedWrite, Forwarder, PROBE, WriteKind};
pub use hello::Identity;
pub use metrics::TransportMetrics;
pub use options::TransportOptions;
pub use server::{PeerServer, PeerService, ReplySender};
pub use snapshot_stream::{Chunk, Chunks, Records, StreamSum};

use crate::accept::Port;
use crate::tls::PortKind;
use bytes::Bytes;
use dtkv_host::network::Listener;
use dtkv_node_base::clock;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use forward::{Backlog, ForwardLane};
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use hello::Refusal;
use liveness::Contact;
use parking_lot::{Mutex, RwLock};
use peer_stream::Link;
use rustc_hash::FxHashMap;
use server::Caller;
use snapshot_stream::{OutgoingSnapshot, RateLimit};
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;
use wire::Wire;

/// How long a starting node waits for a peer that is still probing its previous process.
const UNDECIDED_GREETING_MAX: Duration = Duration::from_secs(10);
const GREETING_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Receives all messages and snapshots from peers. No method may block.
pub trait Inbound: Send + Sync + 'static {
    /// A message of a peer. `reply` sends answers back on the stream that it came from.
    fn message(&self, from: NodeId, message: pb::Message, reply: ReplySender);
    /// A peer wants to send a snapshot.
    fn snapshot(
        &self,
        from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>>;
    /// The port of the peer refuses connections, so its process has ended.
    fn peer_lost(&self, peer: NodeId);
    /// A hello contained something new about a node. The receiver must persist it.
    fn address_changed(&self, node: NodeAddress);
}

/// Receives one snapshot. If the sink is dropped before `finish`, it must leave nothing behind.
pub trait SnapshotSink: Send {
    /// The next records; see [`unpack_records`]. The sender waits until they are stored.
    fn records(&mut self, chunk: Bytes) -> BoxFuture<'_, Result<(), Failure>>;
    /// All records have arrived undamaged.
    fn finish(
        self: Box<Self>,
        end: pb::SnapshotEnd,
    ) -> BoxFuture<'static, Result<pb::SnapshotReply, Failure>>;
    /// Completes, with the reply for the sender, once the snapshot is obsolete and would not be installed.
    fn outdated(&self) -> BoxFuture<'static, pb::SnapshotReply> {
        Box::pin(std::future::pending())
    }
}

/// The network of this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Transport(Arc<Shared>);

pub(crate) struct Shared {
    identity: RwLock<Identity>,
    /// The data format that this node writes.
    own_format: AtomicU32,
    is_removed: AtomicBool,
    options: TransportOptions,
    book: AddressBook,
    disks: Arc<Disks>,
    cluster_time: Arc<ClusterTime>,
    admissions: Mutex<admission::Admissions>,
    /// The peers that refuse this process as a duplicate, each with its message.
    fenced_by: Mutex<BTreeMap<NodeId, String>>,
    /// Whether `fenced_by` has any entries, so that a write can check without a lock.
    has_refusals: AtomicBool,
    metrics: TransportMetrics,
    inbound: RwLock<Option<Arc<dyn Inbound>>>,
    forward_handler: RwLock<Option<ForwardHandler>>,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    /// Cancelled when the peer port begins to accept more than probes.
    serving: CancellationToken,
    stop: CancellationToken,
    tasks: Mutex<JoinSet<()>>,
    snapshot_rate: RateLimit,
    snapshots_incoming: Semaphore,
    extra_snapshots: Arc<Semaphore>,
    snapshots_outgoing: Mutex<FxHashMap<(NodeId, GroupId), OutgoingSnapshot>>,
    /// Passes the connections in tunnels to the server of the peer port, while that runs.
    tunnel_port: Mutex<Option<mpsc::UnboundedSender<Wire<Caller>>>>,
    log_limit: LogLimit,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport({})", self.identity.read().node)
    }
}

/// A peer that this node communicates with.
#[derive(Debug)]
struct Peer {
    node: NodeId,
    append: Arc<Link>,
    control: Arc<Link>,
    forward: ForwardLane,
    bypass: ForwardLane,
    bulk: ForwardLane,
    backlog: Arc<Backlog>,
    /// A permit for one snapshot that only this peer can use, so that it never waits behind a slow peer.
    first_snapshot: Arc<Semaphore>,
    refused_snapshots: snapshot_stream::Refused,
    tunnels: tunnel::Tunnels,
    contact: Mutex<Contact>,
    /// The last reading of the peer's wall clock.
    clock: Mutex<Option<cluster_time::PeerClock>>,
    /// The peer's last hello, which announces its features.
    last_hello: RwLock<Option<pb::Hello>>,
    /// The data format that the peer wrote at its last hello; 0 if it has not reported one.
    written_format: AtomicU32,
}

impl Transport {
    /// Creates a transport, which connects to a peer when it is first used. Must be called on a tokio
    /// runtime.
    pub fn new(
        identity: Identity,
        options: TransportOptions,
        book: AddressBook,
        metrics: TransportMetrics,
    ) -> Transport {
        options
            .entrance
            .peers
            .remove(book.list().iter().filter(|entry| entry.tombstone).map(|entry| entry.node));
        let shared = Arc::new(Shared {
            identity: RwLock::new(identity),
            own_format: AtomicU32::new(0),
            is_removed: AtomicBool::new(false),
            snapshot_rate: RateLimit::new(options.snapshot_bytes_per_second),
            snapshots_incoming: Semaphore::new(options.snapshots_incoming_max),
            extra_snapshots: Arc::new(Semaphore::new(options.extra_snapshots_max)),
            snapshots_outgoing: Mutex::default(),
            options,
            book,
            disks: Arc::default(),
            cluster_time: Arc::default(),
            admissions: Mutex::default(),
            fenced_by: Mutex::default(),
            has_refusals: AtomicBool::new(false),
            metrics,
            inbound: RwLock::new(None),
            forward_handler: RwLock::new(None),
            peers: RwLock::default(),
            serving: CancellationToken::new(),
            stop: CancellationToken::new(),
            tasks: Mutex::new(JoinSet::new()),
            tunnel_port: Mutex::default(),
            log_limit: LogLimit::default(),
        });
        let owner = shared.clone();
        let liveness = shared.options.supervisor.run("liveness", move |task| liveness::run(owner, task));
        shared.tasks.lock().spawn(liveness);
        Transport(shared)
    }

    /// Whether a peer has refused this node because it has a tombstone.
    pub fn is_removed(&self) -> bool {
        self.0.is_removed.load(Ordering::Relaxed)
    }

    /// Records that a peer refused this node as removed in an earlier run.
    pub fn mark_removed(&self) {
        self.0.is_removed.store(true, Ordering::Relaxed);
    }

    /// Sets the receiver of messages from peers. Until then, peers get the answer that the node is starting.
    pub fn set_inbound(&self, inbound: Arc<dyn Inbound>) {
        *self.0.inbound.write() = Some(inbound);
    }

    /// For tests: puts another receiver in front of the present one.
    pub fn tap_inbound(&self, tap: impl FnOnce(Arc<dyn Inbound>) -> Arc<dyn Inbound>) {
        let mut inbound = self.0.inbound.write();
        *inbound = inbound.take().map(tap);
    }

    pub fn identity(&self) -> Identity {
        self.0.identity()
    }

    /// Sets the cluster that the node has joined.
    pub fn set_cluster_id(&self, cluster_id: &str) {
        self.0.identity.write().cluster_id = cluster_id.to_owned();
        self.0.book.touch();
    }

    /// This node writes this data format from now on, and refuses peers that could not apply its log.
    pub fn set_own_format(&self, format: u32) {
        self.0.own_format.fetch_max(format, Ordering::Relaxed);
        // Open streams check their peers again.
        self.0.book.touch();
    }

    /// The address book, which contains every known node.
    pub fn book(&self) -> &AddressBook {
        &self.0.book
    }

    /// The write positions of the disks of this node and its peers.
    pub fn disks(&self) -> &Arc<Disks> {
        &self.0.disks
    }

    /// The time on which the wall clocks of most nodes agree.
    pub fn cluster_time(&self) -> &Arc<ClusterTime> {
        &self.0.cluster_time
    }

    pub fn options(&self) -> &TransportOptions {
        &self.0.options
    }

    /// Counts the [`Failure::limit`] of a failure that leaves this node, for a client or a peer. Counting where failures
    /// are built would include those of health checks, and those that become a referral to the leader.
    pub fn count_refusal(&self, limit: Option<Limit>) {
        self.0.metrics.count_refusal(limit);
    }

    /// Queues a message that needs no answer.
    ///
    /// # Errors
    /// When the queue is full or the peer cannot be reached. The message was not sent then.
    pub fn send(&self, to: NodeId, lane: pb::Lane, message: pb::Message) -> Result<(), Failure> {
        self.0.link(to, lane)?.send(message)
    }

    /// Sends a request and waits for the answer. Overwrites `call` of the message.
    ///
    /// # Errors
    /// As [`Transport::call_within`], with `call_timeout` of the options.
    pub fn call(
        &self,
        to: NodeId,
        lane: pb::Lane,
        message: pb::Message,
    ) -> impl Future<Output = Result<pb::Message, Failure>> + Send + use<> {
        self.call_within(self.0.options.call_timeout, to, lane, message)
    }

    /// Sends a request and waits for the answer, for at most `timeout`.
    ///
    /// # Errors
    /// When the peer cannot be reached, refuses, or does not answer in time (outcome unknown).
    pub fn call_within(
        &self,
        timeout: Duration,
        to: NodeId,
        lane: pb::Lane,
        message: pb::Message,
    ) -> impl Future<Output = Result<pb::Message, Failure>> + Send + use<> {
        let link = self.0.link(to, lane);
        async move { call::call(link?, message, timeout).await }
    }

    /// Checks whether a peer answers now. A peer that has died or is paused may look connected for a while.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub async fn probe(&self, peer: NodeId, timeout: Duration) -> Result<(), Failure> {
        self.call_within(timeout, peer, pb::Lane::Control, peer_stream::ping()).await.map(drop)
    }

    /// Exchanges hellos with a peer, if it answers within `timeout`. Waits longer for a peer that has yet to accept
    /// this process, because its hello may show that this node's disk is stale.
    pub async fn greet(&self, peer: NodeId, timeout: Duration) {
        let began = clock::now();
        while let Err(failure) = self.probe(peer, timeout).await
            && failure.message.contains(admission::UNDECIDED_TEXT)
            && began.elapsed() < UNDECIDED_GREETING_MAX
        {
            tokio::time::sleep(GREETING_RETRY_DELAY).await;
        }
    }

    /// Whether this node is receiving a snapshot.
    pub fn is_receiving_snapshots(&self) -> bool {
        self.0.snapshots_incoming.available_permits() < self.0.options.snapshots_incoming_max
    }

    /// Opens a session of append requests for this generation of a group.
    ///
    /// # Errors
    /// When the peer cannot be reached.
    pub fn session(&self, to: NodeId, group: GroupId, generation: u64) -> Result<Session, Failure> {
        Session::open(&self.0.link(to, pb::Lane::Append)?, group, generation)
    }

    /// Sends a snapshot and waits until the peer has installed it. Overwrites `hello` of the header. Dropping
    /// the future cancels the transfer.
    ///
    /// # Errors
    /// When the peer cannot be reached or refuses, when too many snapshots are on their way, when reading fails, and
    /// when the transfer makes no progress.
    pub fn send_snapshot(
        &self,
        to: NodeId,
        header: pb::SnapshotHeader,
        records: Records,
    ) -> impl Future<Output = Result<pb::SnapshotReply, Failure>> + Send + use<> {
        snapshot_stream::send(self.0.clone(), to, header, records)
    }

    /// Backs off after a snapshot was refused as overloaded, until it should be sent again.
    pub async fn snapshot_backoff(&self, to: NodeId) {
        self.0.watch(to).refused_snapshots.wait_for_retry().await;
    }

    /// The tonic service of the peer port.
    pub fn server(&self) -> PeerServer {
        PeerServer::new(PeerService(self.0.clone()))
            .max_decoding_message_size(self.0.options.message_bytes_max)
            .max_encoding_message_size(self.0.options.message_bytes_max)
    }

    /// Serves the peer port until the transport is shut down.
    ///
    /// # Errors
    /// When the listener fails.
    pub async fn serve(&self, listener: impl Into<Listener>) -> Result<(), tonic::transport::Error> {
        self.0.serving.cancel();
        self.run_server(listener.into()).await
    }

    async fn run_server(&self, listener: Listener) -> Result<(), tonic::transport::Error> {
        let options = &self.0.options;
        let entrance = options.entrance.clone();
        let metrics = self.0.metrics.accept.clone();
        let incoming = Port::new(listener, PortKind::Peer, entrance, options.accept, metrics).incoming();
        let incoming = incoming.map_ok(|connection| {
            let caller = Caller { origin: connection.connect_info(), meter: Arc::default(), dialled: None };
            Wire::new(Box::new(connection), caller.meter.clone(), options.keep_alive_interval, caller)
        });
        let (tunnel_port, tunnels) = mpsc::unbounded();
        *self.0.tunnel_port.lock() = Some(tunnel_port);
        let incoming = futures::stream::select(incoming, tunnels.map(Ok));
        // The server sends no HTTP/2 pings. A peer that is writing a large frame would read nothing more until it has
        // answered one.
        tonic::transport::Server::builder()
            .initial_connection_window_size(options.connection_window_bytes)
            .initial_stream_window_size(options.stream_window_bytes)
            .max_frame_size(options.frame_bytes_max)
            .add_service(self.server())
            .serve_with_incoming_shutdown(incoming, self.0.stop.clone().cancelled_owned())
            .await
    }

    /// Whether a snapshot of this group is being sent to this peer.
    pub fn is_sending_snapshot(&self, to: NodeId, group: GroupId) -> bool {
        self.0.snapshots_outgoing.lock().contains_key(&(to, group))
    }

    /// The bytes sent of this group's snapshot to this peer, if one is being sent. Each attempt begins at 0.
    pub fn snapshot_sent_bytes(&self, to: NodeId, group: GroupId) -> Option<u64> {
        self.0.snapshots_outgoing.lock().get(&(to, group)).map(|snapshot| snapshot.sent_bytes)
    }

    /// Whether the control stream to this peer is open.
    pub fn is_connected(&self, peer: NodeId) -> bool {
        self.0.peer(peer).is_some_and(|peer| peer.control.is_connected())
    }

    /// The newest data format that this peer knows, as it last reported; 0 if it has not. The first call opens a stream
    /// to the peer.
    pub fn data_format(&self, peer: NodeId) -> u32 {
        self.0.watch(peer).last_hello.read().as_ref().map_or(0, |hello| hello.data_format)
    }

    /// The data format that this peer is known to write; 0 if it has not said.
    pub fn written_format(&self, peer: NodeId) -> u32 {
        self.0.peer(peer).map_or(0, |peer| peer.written_format.load(Ordering::Relaxed))
    }

    /// Time since this peer was last heard.
    pub fn last_contact(&self, peer: NodeId) -> Option<Duration> {
        self.0.peer(peer)?.last_contact()
    }

    /// Whether the append lane is, or just was, stalled: the peer has neither answered nor accepted bytes for `limit`.
    pub fn is_append_stalled(&self, peer: NodeId, limit: Duration) -> bool {
        self.0.peer(peer).is_some_and(|peer| peer.append.is_stuck(limit))
    }

    /// Time since any snapshot that is being sent to this peer last made progress.
    pub fn snapshot_idle(&self, to: NodeId) -> Duration {
        let outgoing = self.0.snapshots_outgoing.lock();
        let moved_at = outgoing.iter().filter(|((peer, _), _)| *peer == to).map(|(_, it)| it.moved_at).max();
        moved_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Closes every stream. Requests without an answer fail.
    pub async fn shutdown(&self) {
        self.0.stop.cancel();
        let mut tasks = std::mem::take(&mut *self.0.tasks.lock());
        while tasks.join_next().await.is_some() {}
        *self.0.inbound.write() = None;
        *self.0.forward_handler.write() = None;
        self.0.peers.write().clear();
    }
}

impl Shared {
    fn identity(&self) -> Identity {
        self.identity.read().clone()
    }

    fn inbound(&self) -> Option<Arc<dyn Inbound>> {
        self.inbound.read().clone()
    }

    fn peers(&self) -> Vec<Arc<Peer>> {
        self.peers.read().values().cloned().collect()
    }

    fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    /// Runs a task that ends by itself when the transport stops. If it panics, the node stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(self.options.supervisor.guard("transport", task));
    }

    fn link(self: &Arc<Self>, to: NodeId, lane: pb::Lane) -> Result<Arc<Link>, Failure> {
        if self.stop.is_cancelled() {
            return Err(Failure::stopping("this node"));
        }
        if to == self.identity.read().node {
            return Err(Failure::internal(format!("{to} cannot connect to itself")));
        }
        let peer = self.watch(to);
        Ok(match lane {
            pb::Lane::Append => peer.append.clone(),
            pb::Lane::Control => peer.control.clone(),
            pb::Lane::Forward => self.forward_link(&peer)?,
        })
    }

    /// Returns a peer. If it is new, its streams are opened in the background.
    fn watch(self: &Arc<Self>, node: NodeId) -> Arc<Peer> {
        if let Some(peer) = self.peer(node) {
            return peer;
        }
        let mut peers = self.peers.write();
        if let Some(peer) = peers.get(&node) {
            return peer.clone();
        }
        let peer = Arc::new(Peer {
            node,
            append: Link::new(node, pb::Lane::Append, self),
            control: Link::new(node, pb::Lane::Control, self),
            forward: ForwardLane::default(),
            bypass: ForwardLane::default(),
            bulk: ForwardLane::default(),
            backlog: Arc::default(),
            first_snapshot: Arc::new(Semaphore::new(1)),
            refused_snapshots: snapshot_stream::Refused::default(),
            tunnels: tunnel::Tunnels::default(),
            contact: Mutex::default(),
            clock: Mutex::default(),
            last_hello: RwLock::default(),
            written_format: AtomicU32::new(0),
        });
        if !self.stop.is_cancelled() {
            self.spawn(peer.append.clone().run(self.clone()));
            self.spawn(peer.control.clone().run(self.clone()));
        }
        peers.insert(node, peer.clone());
        peer
    }

    /// Records a contact with a peer.
    fn heard(&self, node: NodeId) {
        if let Some(peer) = self.peer(node) {
            peer.hear();
        }
    }

    /// Marks a peer as lost, because its port refuses connections.
    fn record_refused_connection(&self, node: NodeId) {
        if let Some(peer) = self.peer(node) {
            peer.lose();
        }
        if let Some(inbound) = self.inbound() {
            inbound.peer_lost(node);
        }
    }

    fn knows_format(&self, theirs: &pb::Hello) -> Result<(), Refusal> {
        hello::knows_format(self.own_format.load(Ordering::Relaxed), theirs)
    }

    /// The hello with which a snapshot, a tunnel or a probe begins.
    fn introduction(&self, identity: &Identity, to: NodeId, lane: pb::Lane) -> pb::Hello {
        let run = self.disks.stamp().map_or(0, |stamp| stamp.run);
        pb::Hello { run, is_fenced: self.check_fence().is_err(), ..hello::hello(identity, to, lane) }
    }

    /// The hello with which a stream of batches begins.
    fn hello(&self, identity: &Identity, to: NodeId, lane: pb::Lane) -> pb::Hello {
        let access = Some(self.options.entrance.peers.report());
        let your_disk = self.disks.remembered(to);
        let written_format = self.own_format.load(Ordering::Relaxed);
        pb::Hello { your_disk, access, written_format, ..self.introduction(identity, to, lane) }
    }

    /// Checks whether a stream that began with this hello may stay open.
    fn check_stream(&self, theirs: &pb::Hello) -> Result<(), Refusal> {
        self.knows_format(theirs)?;
        self.check_fence()?;
        self.check_accepted(theirs)
    }

    /// Checks a peer's hello and stores its new information. `is_dialled` says that it answers a hello of this node.
    async fn meet(self: &Arc<Self>, theirs: &pb::Hello, is_dialled: bool) -> Result<(), Refusal> {
        self.knows_format(theirs)?;
        let node = NodeId(theirs.node_id);
        let identity = self.identity();
        // The book has no tombstones from before this node joined, so use those that peers report. For a node in the
        // book, only the book's tombstone counts.
        if theirs.cluster_id == identity.cluster_id
            && self.book.get(node).is_none()
            && self.options.entrance.peers.is_removed(node)
        {
            return Err(Refusal { reason: "tombstone", message: hello::removal_message(node) });
        }
        hello::check(&identity, &self.book, theirs)?;
        self.check_fence()?;
        self.accept_process(theirs, is_dialled).await?;
        let learned = hello::check_and_store(&identity, &self.book, theirs)?;
        if let Some(remembered) = &theirs.your_disk {
            self.disks.check(node, remembered);
        }
        // The hello of a snapshot has no report, whatever the release.
        if theirs.access.is_some() || !features::supports(Some(theirs), Feature::AccessReports) {
            self.options.entrance.peers.hear(node, theirs.access.as_ref());
        }
        self.heard(node);
        if let Some(peer) = self.peer(node) {
            *peer.last_hello.write() = Some(theirs.clone());
            peer.written_format.fetch_max(theirs.written_format, Ordering::Relaxed);
            peer.append.retry();
            peer.control.retry();
            peer.forward_lanes().iter().for_each(|lane| lane.retry());
        }
        if let (Some(node), Some(inbound)) = (learned, self.inbound()) {
            inbound.address_changed(node);
        }
        Ok(())
    }
}

/// Limits log lines to one per minute for each peer.
#[derive(Debug, Default)]
struct LogLimit(Mutex<FxHashMap<NodeId, Instant>>);

impl LogLimit {
    const EVERY: Duration = Duration::from_secs(60);
    /// Node ids come from the network, so their number is bounded: beyond it, all of them are forgotten.
    const PEERS_MAX: usize = 1024;

    fn allows(&self, node: NodeId) -> bool {
        let mut seen = self.0.lock();
        let now = clock::now();
        if seen.len() >= Self::PEERS_MAX {
            seen.clear();
        }
        match seen.get(&node) {
            Some(last) if now - *last < Self::EVERY => false,
            _ => {
                seen.insert(node, now);
                true
            }
        }
    }
}
