//! A fault-injecting network between the replicas. The streams are real; this code sits at their ends and decides what
//! happens to every message and every answer.
//!
//! It keeps the guarantee of a stream, as TCP does: on the append lane, messages arrive in order, and if one
//! is lost, the stream breaks. Messages of broken streams may still arrive late or twice; their answers are
//! ignored.

use super::audit::{Audit, Question};
use crate::store::inbound::StoreInbound;
use bytes::Bytes;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_net::transport::{Inbound, NodeAddress, ReplySender, SnapshotSink};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

const POLL: Duration = Duration::from_millis(2);
const SLOW_DELAY: Duration = Duration::from_millis(150);

/// What happens to everything that one node sends to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flow {
    /// Messages arrive.
    #[default]
    Open,
    /// Messages are lost.
    Cut,
    /// Messages wait until the flow changes.
    Held,
    /// Messages arrive late, and append requests one by one.
    Slow,
    /// Like `Slow`, but so late that a round trip is too long for a new connection.
    Far,
}

/// The rates of random faults.
#[derive(Clone, Copy, Debug, Default)]
pub struct Weather {
    /// Share of the messages that are lost.
    pub lost: f64,
    /// Share of the messages that arrive again later.
    pub doubled: f64,
    /// Maximum delay.
    pub delay_max: Duration,
    /// Share of the chunks after which a snapshot is interrupted.
    pub snapshots_broken: f64,
}

/// What a script decides for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The message is treated like any other.
    Pass,
    /// The message is dropped.
    Lose,
    /// The message is caught, to be delivered later.
    Keep,
}

type Filter = Box<dyn Fn(u64, u64, &pb::Message) -> Fate + Send + Sync>;

/// A caught message.
#[derive(Clone)]
pub struct Caught {
    from: u64,
    to: u64,
    pub message: pb::Message,
    reply: ReplySender,
}

/// Shared by all nodes of a simulation.
pub struct Network {
    pub audit: Audit,
    runtime: Handle,
    rng: Mutex<SmallRng>,
    weather: Mutex<Weather>,
    flows: Mutex<BTreeMap<(u64, u64), Flow>>,
    dead: Mutex<BTreeSet<u64>>,
    /// The next snapshot is interrupted after this many chunks.
    break_snapshot_after: Mutex<Option<u64>>,
    /// Whether new snapshots wait before they begin. Set once a script has interrupted one.
    holds_snapshots: AtomicBool,
    /// Snapshots wait after this many chunks.
    stall_snapshots_after: Mutex<Option<u64>>,
    /// Fails the calls of snapshots that are being installed.
    given_up: Notify,
    /// The filter for messages to catch, and the messages that it has caught.
    catch: Mutex<Option<Filter>>,
    caught: Mutex<Vec<Caught>>,
    endpoints: Mutex<BTreeMap<u64, Weak<Endpoint>>>,
    trace: Mutex<Vec<String>>,
    counts: Mutex<BTreeMap<&'static str, u64>>,
    /// Number of pre-votes by sender and receiver.
    pre_votes: Mutex<BTreeMap<(u64, u64), u64>>,
}

impl Network {
    pub fn new(seed: u64, runtime: Handle) -> Arc<Network> {
        Arc::new(Network {
            audit: Audit::default(),
            runtime,
            rng: Mutex::new(SmallRng::seed_from_u64(seed)),
            weather: Mutex::default(),
            flows: Mutex::default(),
            dead: Mutex::default(),
            break_snapshot_after: Mutex::default(),
            holds_snapshots: AtomicBool::new(false),
            stall_snapshots_after: Mutex::default(),
            given_up: Notify::new(),
            catch: Mutex::default(),
            caught: Mutex::default(),
            endpoints: Mutex::default(),
            trace: Mutex::default(),
            counts: Mutex::default(),
            pre_votes: Mutex::default(),
        })
    }

    pub fn set_weather(&self, weather: Weather) {
        *self.weather.lock() = weather;
    }

    /// Sets what happens to everything from one node to another.
    pub fn set(&self, from: u64, to: u64, flow: Flow) {
        self.flows.lock().insert((from, to), flow);
    }

    /// Like [`Network::set`], in both directions.
    pub fn set_both(&self, a: u64, b: u64, flow: Flow) {
        self.set(a, b, flow);
        self.set(b, a, flow);
    }

    /// Like [`Network::set`], for everything that a node sends and receives.
    pub fn set_all(&self, node: u64, others: &[u64], flow: Flow) {
        for &other in others.iter().filter(|other| **other != node) {
            self.set_both(node, other, flow);
        }
    }

    /// Lets everything arrive again.
    pub fn repair(&self) {
        self.flows.lock().clear();
        *self.weather.lock() = Weather::default();
        *self.break_snapshot_after.lock() = None;
        *self.stall_snapshots_after.lock() = None;
        self.holds_snapshots.store(false, Ordering::SeqCst);
    }

    /// Disconnects a crashed node from all others, or connects it again.
    pub fn set_dead(&self, node: u64, is_dead: bool) {
        let mut dead = self.dead.lock();
        if is_dead {
            dead.insert(node)
        } else {
            dead.remove(&node)
        };
    }

    pub fn break_next_snapshot(&self, after_chunks: u64) {
        *self.break_snapshot_after.lock() = Some(after_chunks);
    }

    /// Makes snapshots wait in the middle, until the network is repaired.
    pub fn stall_snapshots(&self, after_chunks: u64) {
        *self.stall_snapshots_after.lock() = Some(after_chunks);
    }

    /// The senders of the snapshots that are being installed get an error. The installations continue.
    pub fn give_up_installations(&self) {
        self.given_up.notify_waiters();
    }

    /// Installs a filter that decides the fate of every message before any other fault, by sender, receiver and
    /// content.
    pub fn catch(&self, filter: impl Fn(u64, u64, &pb::Message) -> Fate + Send + Sync + 'static) {
        *self.catch.lock() = Some(Box::new(filter));
    }

    /// Stops catching and returns the caught messages.
    pub fn caught(&self) -> Vec<Caught> {
        *self.catch.lock() = None;
        std::mem::take(&mut self.caught.lock())
    }

    /// Whether a message was caught.
    pub fn has_caught(&self) -> bool {
        !self.caught.lock().is_empty()
    }

    /// Delivers a caught message now and waits for the answer.
    pub async fn deliver(&self, caught: Caught) {
        let Some(endpoint) = self.endpoints.lock().get(&caught.to).and_then(Weak::upgrade) else { return };
        let network = endpoint.network.clone();
        let question = Question::of(&caught.message);
        let me = caught.to;
        let from = caught.from;
        let (done, mut finished) = mpsc::unbounded_channel();
        let reply = caught.reply.tapped(move |answer| {
            network.audit.answer(me, from, &question, &answer);
            let _ = done.send(());
        });
        endpoint.store.message(NodeId(from), caught.message, reply);
        let _ = tokio::time::timeout(Duration::from_secs(5), finished.recv()).await;
    }

    pub fn add_to_trace(&self, event: String) {
        self.trace.lock().push(event);
    }

    pub fn trace(&self) -> Vec<String> {
        self.trace.lock().clone()
    }

    fn count(&self, what: &'static str) {
        *self.counts.lock().entry(what).or_default() += 1;
    }

    /// How often each kind of fault happened.
    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.counts.lock().clone()
    }

    /// How often one node has asked another whether it would vote.
    pub fn pre_votes(&self, from: u64, to: u64) -> u64 {
        self.pre_votes.lock().get(&(from, to)).copied().unwrap_or(0)
    }

    pub fn flow(&self, from: u64, to: u64) -> Flow {
        let dead = self.dead.lock();
        if dead.contains(&from) || dead.contains(&to) {
            return Flow::Cut;
        }
        self.flows.lock().get(&(from, to)).copied().unwrap_or_default()
    }

    fn chance(&self, part: f64) -> bool {
        part > 0.0 && self.rng.lock().random_bool(part)
    }

    fn delay(&self) -> Duration {
        let max = self.weather.lock().delay_max;
        if max.is_zero() { max } else { max.mul_f64(self.rng.lock().random_range(0.0..1.0)) }
    }

    /// Waits while the connection is held; false if the message is lost.
    async fn passes(&self, from: u64, to: u64) -> bool {
        loop {
            match self.flow(from, to) {
                Flow::Open => return true,
                Flow::Cut => return false,
                Flow::Held => sleep(POLL).await,
                flow @ (Flow::Slow | Flow::Far) => {
                    sleep(if flow == Flow::Far { 2 * SLOW_DELAY } else { SLOW_DELAY }).await;
                    return true;
                }
            }
        }
    }

    fn catches(&self, from: u64, to: u64, message: &pb::Message, reply: &ReplySender) -> bool {
        let fate = self.catch.lock().as_ref().map_or(Fate::Pass, |filter| filter(from, to, message));
        if fate == Fate::Keep {
            self.caught.lock().push(Caught { from, to, message: message.clone(), reply: reply.clone() });
        }
        fate != Fate::Pass
    }
}

/// A message in flight.
struct Envelope {
    due: Instant,
    message: pb::Message,
    reply: ReplySender,
}

/// Keeps the order of the messages on one stream.
type Lane = mpsc::UnboundedSender<Envelope>;

/// The receiving end of all streams to one node, from one start of it until its crash.
pub struct Endpoint {
    me: u64,
    store: Arc<StoreInbound>,
    network: Arc<Network>,
    /// False once the node has crashed. Its remaining tasks are no longer heard.
    alive: Arc<AtomicBool>,
    questions: Mutex<HashMap<u64, Lane>>,
    answers: Arc<Mutex<HashMap<u64, Lane>>>,
}

impl Endpoint {
    pub fn new(me: u64, store: StoreInbound, network: Arc<Network>, alive: Arc<AtomicBool>) -> Arc<Endpoint> {
        let questions = Mutex::default();
        let answers = Arc::default();
        let endpoint = Arc::new(Endpoint { me, store: Arc::new(store), network, alive, questions, answers });
        endpoint.network.endpoints.lock().insert(me, Arc::downgrade(&endpoint));
        endpoint
    }

    /// Sends the answer back over the simulated network, too.
    fn tap(&self, from: u64, message: &pb::Message, reply: &ReplySender) -> ReplySender {
        let network = self.network.clone();
        let me = self.me;
        let question = Question::of(message);
        let answers = self.answers.clone();
        let stream = reply.clone();
        let alive = self.alive.clone();
        reply.tapped(move |answer| {
            if !alive.load(Ordering::SeqCst) {
                return;
            }
            network.audit.answer(me, from, &question, &answer);
            let lane = stream.lane();
            let envelope =
                Envelope { due: Instant::now() + network.delay(), message: answer, reply: stream.clone() };
            if lane == pb::Lane::Append {
                let mut answers = answers.lock();
                let queue = answers.entry(from).or_insert_with(|| {
                    network.lane(me, from, |envelope| envelope.reply.send(envelope.message))
                });
                let _ = queue.send(envelope);
            } else {
                network.send_alone(me, from, envelope, |envelope| envelope.reply.send(envelope.message));
            }
        })
    }

    fn deliver(&self, from: u64) -> impl Fn(Envelope) + Send + Sync + 'static {
        let store = self.store.clone();
        let alive = self.alive.clone();
        move |envelope| {
            if alive.load(Ordering::SeqCst) {
                store.message(NodeId(from), envelope.message, envelope.reply);
            }
        }
    }

    /// Delivers the message once more and ignores the answer.
    fn double(&self, from: u64, message: &pb::Message, reply: &ReplySender) {
        self.network.count("doubled");
        let network = self.network.clone();
        let me = self.me;
        let question = Question::of(message);
        let alive = self.alive.clone();
        let nowhere = reply.tapped(move |answer| {
            if alive.load(Ordering::SeqCst) {
                network.audit.answer(me, from, &question, &answer);
            }
        });
        let late = Duration::from_millis(self.network.rng.lock().random_range(0..400));
        let envelope = Envelope { due: Instant::now() + late, message: message.clone(), reply: nowhere };
        self.network.send_alone(from, self.me, envelope, self.deliver(from));
    }
}

impl Network {
    /// A lane on which messages keep their order.
    fn lane(
        self: &Arc<Self>,
        from: u64,
        to: u64,
        deliver: impl Fn(Envelope) + Send + Sync + 'static,
    ) -> Lane {
        let (sender, mut envelopes) = mpsc::unbounded_channel::<Envelope>();
        let network = self.clone();
        self.runtime.spawn(async move {
            while let Some(envelope) = envelopes.recv().await {
                sleep_until(envelope.due).await;
                if network.passes(from, to).await {
                    deliver(envelope);
                } else {
                    envelope.reply.cut();
                }
            }
        });
        sender
    }

    fn send_alone(
        self: &Arc<Self>,
        from: u64,
        to: u64,
        envelope: Envelope,
        deliver: impl Fn(Envelope) + Send + Sync + 'static,
    ) {
        let network = self.clone();
        self.runtime.spawn(async move {
            sleep_until(envelope.due).await;
            if network.passes(from, to).await {
                deliver(envelope);
            }
        });
    }
}

impl Inbound for Endpoint {
    fn message(&self, from: NodeId, message: pb::Message, reply: ReplySender) {
        let from = from.0;
        let network = &self.network;
        if network.dead.lock().contains(&from) {
            return;
        }
        if network.audit.question(from, &message) {
            network.count("leaders");
        }
        if matches!(message.body, Some(Body::PreVote(_))) {
            *network.pre_votes.lock().entry((from, self.me)).or_default() += 1;
        }
        if network.catches(from, self.me, &message, &reply) {
            return;
        }
        let weather = *network.weather.lock();
        let lane = reply.lane();
        if network.flow(from, self.me) == Flow::Cut || network.chance(weather.lost) {
            network.count("lost");
            if lane == pb::Lane::Append {
                reply.cut();
            }
            return;
        }
        // Only Raft's own messages can arrive twice. Others are calls of the store, which have an answer.
        let is_raft = matches!(message.body, Some(Body::Append(_) | Body::Vote(_) | Body::PreVote(_)));
        if is_raft && network.chance(weather.doubled) {
            self.double(from, &message, &reply);
        }
        let tapped = self.tap(from, &message, &reply);
        let envelope = Envelope { due: Instant::now() + network.delay(), message, reply: tapped };
        if lane == pb::Lane::Append {
            let mut questions = self.questions.lock();
            let queue =
                questions.entry(from).or_insert_with(|| network.lane(from, self.me, self.deliver(from)));
            let _ = queue.send(envelope);
        } else {
            network.send_alone(from, self.me, envelope, self.deliver(from));
        }
    }

    fn snapshot(
        &self,
        from: NodeId,
        header: pb::SnapshotHeader,
    ) -> BoxFuture<'static, Result<Box<dyn SnapshotSink>, Failure>> {
        let network = self.network.clone();
        let me = self.me;
        let from = from.0;
        let inner = self.store.snapshot(NodeId(from), header);
        async move {
            if !network.passes(from, me).await {
                return Err(Failure::stopping("the way of the snapshot"));
            }
            while network.holds_snapshots.load(Ordering::SeqCst) {
                sleep(POLL).await;
            }
            let inner = inner.await?;
            network.count("snapshots begun");
            network.add_to_trace(format!("snapshot from n{from} to n{me}"));
            let break_after = network.break_snapshot_after.lock().take();
            Ok(Box::new(Sink { inner: Some(inner), network, from, me, chunks: 0, break_after }) as Box<_>)
        }
        .boxed()
    }

    fn peer_lost(&self, peer: NodeId) {
        self.store.peer_lost(peer);
    }

    fn address_changed(&self, node: NodeAddress) {
        self.store.address_changed(node);
    }
}

/// A snapshot in flight.
struct Sink {
    inner: Option<Box<dyn SnapshotSink>>,
    network: Arc<Network>,
    from: u64,
    me: u64,
    chunks: u64,
    break_after: Option<u64>,
}

impl Sink {
    async fn go_on(&mut self) -> Result<(), Failure> {
        while self.network.stall_snapshots_after.lock().is_some_and(|after| self.chunks >= after) {
            sleep(POLL).await;
        }
        let broken = self.network.weather.lock().snapshots_broken;
        let breaks = self.break_after.is_some_and(|after| self.chunks >= after);
        let passes = self.network.passes(self.from, self.me).await;
        if passes && !breaks && !self.network.chance(broken) {
            return Ok(());
        }
        if breaks {
            self.network.holds_snapshots.store(true, Ordering::SeqCst);
        }
        self.network.count("snapshots broken");
        self.network.add_to_trace(format!("broken off after {} chunks", self.chunks));
        Err(Failure::stopping("the way of the snapshot"))
    }
}

impl SnapshotSink for Sink {
    fn records(&mut self, chunk: Bytes) -> BoxFuture<'_, Result<(), Failure>> {
        async move {
            self.go_on().await?;
            self.chunks += 1;
            match &mut self.inner {
                Some(inner) => inner.records(chunk).await,
                None => Err(Failure::internal("the snapshot is finished")),
            }
        }
        .boxed()
    }

    fn finish(
        mut self: Box<Self>,
        end: pb::SnapshotEnd,
    ) -> BoxFuture<'static, Result<pb::SnapshotReply, Failure>> {
        async move {
            self.go_on().await?;
            let inner = self.inner.take().ok_or_else(|| Failure::internal("the snapshot is finished"))?;
            let reply = tokio::select! {
                () = self.network.given_up.notified() => return Err(Failure::stopping("the way of the snapshot")),
                reply = inner.finish(end) => reply?,
            };
            self.network.count("snapshots installed");
            self.network.add_to_trace(format!("installed at n{}", self.me));
            Ok(reply)
        }
        .boxed()
    }

    fn outdated(&self) -> BoxFuture<'static, pb::SnapshotReply> {
        self.inner.as_ref().expect("the snapshot is not finished").outdated()
    }
}
