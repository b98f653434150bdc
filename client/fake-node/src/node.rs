//! One fake node, with the script and settings through which a test injects faults.

use crate::server::Server;
use crate::watch::{WatchScript, Watching};
use crate::{World, failure, status};
use dtkv_contract::cluster_id::{METADATA, RESTORED_FROM, mismatch, to_metadata};
use dtkv_contract::packed::{self, scope::Scope};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::*;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::{Request, Status};

/// The reaction of a node to a frame.
pub enum Act {
    Serve,
    /// Applies the frame, and ends the stream without an answer.
    ServeAndBreak,
    /// Applies the frame, and never answers.
    ServeSilently,
    /// Applies the frame, and returns a failure.
    ServeAndFail(Failure),
    Delay(Duration),
    Fail(Failure),
    /// Returns success without applying the frame.
    Accept,
    /// Never answers.
    Swallow,
    /// Ends the stream without an answer.
    Break,
    /// Applies the frame, and returns malformed results.
    Garble,
}

type Script = Arc<dyn Fn(&Frame) -> Act + Send + Sync>;

/// A frame that a node has received.
#[derive(Clone, Debug)]
pub struct Seen {
    pub group: u32,
    pub stamp: u64,
    pub count: u32,
    pub bytes: usize,
    pub read: bool,
    pub timeout_ms: u32,
    pub scope: Option<Scope>,
}

/// The reports and faults of a node, which a test can change.
#[derive(Default)]
pub struct Settings {
    /// What `Identity` returns, apart from the fields that follow from the cluster.
    pub identity: IdentityResponse,
    /// The integrity of every replica. A repair makes disputed ones sound, and leaves damaged ones as they are.
    pub integrity: Integrity,
    /// Quarantined states, by name.
    pub set_aside: BTreeMap<String, String>,
    /// The next this many digests are for an index that no other replica has.
    pub lone_digests: usize,
    /// Maximum number of nodes in a page of a listing.
    pub page_max: Option<usize>,
    pub external: Vec<ExternalAddress>,
    /// The node forwards frames on request. Releases up to 0.10.0 name the leader instead.
    pub forwards_frames: bool,
    /// Replicas that the node lists although it is not a member of their groups.
    pub leftovers: Vec<GroupStatus>,
    /// The node fails `ListGroups`, and answers all other calls.
    pub fails_list_groups: bool,
    /// The node fails `ListNodes`, and answers all other calls.
    pub fails_list_nodes: bool,
    /// The answer to `ListKeyspaces`. Without one, the node does not know that call.
    pub catalog: Option<Result<ListKeyspacesResponse, Failure>>,
    /// The node that wins an election right after this one has transferred leadership.
    pub next_leader: Option<u64>,
    /// The node answers pings but no new call, so only a caller's own timeout ends the wait.
    pub answers_only_pings: bool,
    /// The disk stalls while the node destroys a replica, so the node lists groups and nodes only for discovery.
    pub stalls_in_destroy: bool,
    /// How long it takes to add a learner or to destroy a group.
    pub change_delay: Duration,
    /// Adding a learner takes effect, but ends with a timeout.
    pub add_learner_times_out: bool,
    /// The node refuses calls on keys, as it would on a connection beyond its limit.
    pub is_at_connection_limit: bool,
    pub refuses_credentials: bool,
}

#[derive(Default)]
pub struct Node {
    pub id: u64,
    pub world: Arc<World>,
    pub settings: Mutex<Settings>,
    pub watching: Mutex<Watching>,
    /// Calls that change the cluster, as text.
    pub calls: Mutex<Vec<String>>,
    pub unary_batches: AtomicUsize,
    /// Number of answers to unary batches that the node will not send.
    pub lost_answers: AtomicUsize,
    /// Number of requests for the list of groups.
    pub questions: AtomicUsize,
    /// Number of frames that the node was asked to forward. They bypass the script.
    relayed: AtomicUsize,
    /// Decides the reaction to each frame. By default, the node serves every frame.
    script: Mutex<Option<Script>>,
    seen: Mutex<Vec<Seen>>,
    /// The longest `grpc-timeout` of any call.
    timeout_max: Mutex<Option<Duration>>,
    /// Number of unanswered operations, and its maximum.
    pending: AtomicUsize,
    pending_max: AtomicUsize,
    /// The node does not answer unary calls.
    is_hung: AtomicBool,
}

/// The gRPC services of a node.
#[derive(Clone)]
pub struct Service(pub Arc<Node>);

/// A running node. It stops when this value is dropped.
pub struct FakeNode {
    pub address: String,
    node: Arc<Node>,
    server: Option<Server>,
}

impl FakeNode {
    /// Starts a node on this port, or on a free one for 0.
    pub fn start(id: u64, world: &Arc<World>, port: u16) -> FakeNode {
        let node = Arc::new(Node { id, world: world.clone(), ..Node::default() });
        let service = Service(node.clone());
        let (address, server) =
            if dtkv_host::is_simulated() { service.serve_in_memory(port) } else { service.serve_tcp(port) };
        world.addresses.lock().insert(id, address);
        FakeNode { address: address.to_string(), node, server: Some(server) }
    }

    pub fn script(&self, script: impl Fn(&Frame) -> Act + Send + Sync + 'static) {
        *self.node.script.lock() = Some(Arc::new(script));
    }

    pub fn serve(&self) {
        self.script(|_| Act::Serve);
    }

    /// Answers every frame of writes with this failure from now on.
    pub fn fail_writes(&self, failure: Failure) {
        self.script(move |frame| if frame.read { Act::Serve } else { Act::Fail(failure.clone()) });
    }

    pub fn settings(&self) -> MutexGuard<'_, Settings> {
        self.node.settings.lock()
    }

    /// The calls that changed the cluster.
    pub fn calls(&self) -> Vec<String> {
        self.node.calls.lock().clone()
    }

    /// Sets the reaction to streams of watches.
    pub fn script_watches(&self, script: WatchScript) {
        self.node.watching.lock().script = script;
    }

    /// The watches that the node has received.
    pub fn watches_seen(&self) -> Vec<WatchCreate> {
        self.node.watching.lock().seen.clone()
    }

    /// Number of streams of watches that were opened.
    pub fn watch_streams(&self) -> usize {
        self.node.watching.lock().streams
    }

    pub fn seen(&self) -> Vec<Seen> {
        self.node.seen.lock().clone()
    }

    /// Number of frames that the node was asked to forward; [`FakeNode::seen`] has the others.
    pub fn relayed(&self) -> usize {
        self.node.relayed.load(Ordering::SeqCst)
    }

    /// Number of operations that the node has not answered.
    pub fn pending(&self) -> usize {
        self.node.pending.load(Ordering::SeqCst)
    }

    pub fn pending_max(&self) -> usize {
        self.node.pending_max.load(Ordering::SeqCst)
    }

    /// The longest timeout that a call has named.
    pub fn timeout_max(&self) -> Option<Duration> {
        *self.node.timeout_max.lock()
    }

    pub fn unary_batches(&self) -> usize {
        self.node.unary_batches.load(Ordering::SeqCst)
    }

    pub fn lose_answers_to_batches(&self, answers: usize) {
        self.node.lost_answers.store(answers, Ordering::SeqCst);
    }

    /// Stops answering, but keeps all connections, like a paused process.
    pub fn hang(&self) {
        self.script(|_| Act::Swallow);
        self.node.is_hung.store(true, Ordering::SeqCst);
    }

    /// Answers new calls again after [`FakeNode::hang`].
    pub fn resume(&self) {
        self.serve();
        self.node.is_hung.store(false, Ordering::SeqCst);
    }

    /// How often the node was asked for its groups.
    pub fn questions(&self) -> usize {
        self.node.questions.load(Ordering::SeqCst)
    }

    /// Cuts all connections and stops listening.
    pub fn kill(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
        }
    }
}

impl Drop for FakeNode {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Node {
    /// The node's cluster id. If it is empty, the node behaves like the releases that did not check it.
    pub fn cluster_id(&self) -> String {
        self.world.cluster_ids.lock().get(&self.id).cloned().unwrap_or_default()
    }

    pub fn record_timeout(&self, request: &Request<()>) {
        let Some(text) = request.metadata().get("grpc-timeout") else { return };
        let (count, unit) = text.to_str().unwrap().split_at(text.len() - 1);
        let unit = match unit {
            "n" => Duration::from_nanos(1),
            "u" => Duration::from_micros(1),
            "m" => Duration::from_millis(1),
            "S" => Duration::from_secs(1),
            "M" => Duration::from_secs(60),
            _ => Duration::from_secs(3_600),
        };
        let mut longest = self.timeout_max.lock();
        *longest = longest.max(Some(unit * count.parse::<u32>().unwrap()));
    }

    pub fn check_cluster(&self, request: Request<()>) -> Result<Request<()>, Status> {
        if self.settings.lock().refuses_credentials {
            return Err(status(crate::failure(Reason::Unauthenticated)));
        }
        let own = self.cluster_id();
        if own.is_empty() {
            return Ok(request);
        }
        let Some(wanted) = request.metadata().get(METADATA) else {
            return Ok(request);
        };
        let wanted = wanted.to_str().unwrap();
        let is_accepted = own == wanted || self.world.predecessor.lock().as_deref() == Some(wanted);
        if is_accepted { Ok(request) } else { Err(status(mismatch(&own, wanted))) }
    }

    pub fn name_cluster(&self, mut response: http::Response<Body>) -> http::Response<Body> {
        if let Some(id) = to_metadata(&self.cluster_id()) {
            response.headers_mut().insert(METADATA, id);
        }
        if let Some(id) = self.world.predecessor.lock().as_deref().and_then(to_metadata) {
            response.headers_mut().insert(RESTORED_FROM, id);
        }
        response
    }

    /// Blocks the call forever if the node is hung.
    pub async fn block_if_hung(&self) {
        if self.is_hung.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
    }

    /// The voters of a group.
    pub fn members(&self, group: u32) -> Result<Vec<u64>, Failure> {
        self.world.members.lock().get(&group).cloned().ok_or_else(|| failure(Reason::GroupNotFound))
    }

    pub fn leads(&self, group: u32) -> Result<(), Failure> {
        self.members(group)?;
        match self.world.leaders.lock().get(&group) {
            Some(&leader) if leader == self.id => Ok(()),
            Some(&leader) => {
                Err(Failure { leader: self.world.address(leader), ..failure(Reason::NotLeader) })
            }
            None => Err(failure(Reason::GroupNotReady)),
        }
    }

    /// Answers a frame that the client wants to have forwarded.
    pub async fn relay(&self, frame: &Frame) -> FrameReply {
        self.relayed.fetch_add(1, Ordering::SeqCst);
        self.block_if_hung().await;
        let forwards =
            self.settings.lock().forwards_frames && self.world.leaders.lock().contains_key(&frame.group_id);
        if forwards { self.apply(frame) } else { self.serve(frame) }
    }

    fn serve(&self, frame: &Frame) -> FrameReply {
        match self.leads(frame.group_id) {
            Err(failure) if !is_stale(frame) => {
                FrameReply { id: frame.id, failure: Some(failure), ..Default::default() }
            }
            _ => self.apply(frame),
        }
    }

    fn apply(&self, frame: &Frame) -> FrameReply {
        let mut reply = FrameReply { id: frame.id, ..FrameReply::default() };
        let mut results = Vec::new();
        reply.generation = self.world.sessions.lock().generation;
        if self.world.sessions.lock().is_other_generation(frame.generation) {
            results = vec![Code::SessionExpired as u8; frame.count as usize];
        } else {
            match self.world.apply(frame.group_id, frame.shard_stamp, frame.read, &frame.ops, &mut results) {
                Ok(index) => reply.index = index,
                Err(failure) => reply.failure = Some(failure),
            }
        }
        if results.first() == Some(&(Code::SessionExpired as u8)) {
            reply.lowest_sequence = self.world.sessions.lock().lowest_sequence(frame.group_id, &frame.ops);
        }
        reply.results = results.into();
        reply.lag_ms = is_stale(frame).then_some(self.id);
        reply
    }

    fn arrived(&self, frame: &Frame) {
        let group = frame.group_id;
        let count = frame.count;
        let read = frame.read;
        let bytes = frame.ops.len();
        let timeout_ms = frame.timeout_ms;
        let scope = packed::ops(&frame.ops).next().and_then(|op| Scope::read(&op.unwrap()));
        self.seen.lock().push(Seen {
            group,
            stamp: frame.shard_stamp,
            count,
            bytes,
            read,
            timeout_ms,
            scope,
        });
        let pending = self.pending.fetch_add(count as usize, Ordering::SeqCst) + count as usize;
        self.pending_max.fetch_max(pending, Ordering::SeqCst);
    }

    /// Reacts to a frame as the script says. Returns false to end the stream.
    pub async fn answer(
        self: &Arc<Self>,
        frame: Frame,
        out: &mpsc::Sender<Result<FrameReply, Status>>,
    ) -> bool {
        self.arrived(&frame);
        let act = { self.script.lock().clone() }.map_or(Act::Serve, |script| script(&frame));
        let mut reply = match act {
            Act::Break => return false,
            Act::Swallow => return true,
            Act::Fail(failure) => FrameReply { id: frame.id, failure: Some(failure), ..Default::default() },
            Act::Serve => self.serve(&frame),
            Act::ServeAndBreak => {
                self.serve(&frame);
                return false;
            }
            Act::ServeSilently => {
                self.serve(&frame);
                return true;
            }
            Act::ServeAndFail(failure) => {
                self.serve(&frame);
                FrameReply { id: frame.id, failure: Some(failure), ..Default::default() }
            }
            Act::Accept => FrameReply { results: vec![0; frame.count as usize].into(), ..Default::default() },
            Act::Garble => FrameReply { results: vec![99].into(), ..self.serve(&frame) },
            Act::Delay(delay) => {
                let node = self.clone();
                let out = out.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(delay).await;
                    let reply = node.serve(&frame);
                    node.pending.fetch_sub(frame.count as usize, Ordering::SeqCst);
                    let _ = out.send(Ok(reply)).await;
                });
                return true;
            }
        };
        reply.id = frame.id;
        self.pending.fetch_sub(frame.count as usize, Ordering::SeqCst);
        out.send(Ok(reply)).await.is_ok()
    }
}

fn is_stale(frame: &Frame) -> bool {
    frame.read && frame.consistency() == Consistency::Stale
}
