//! The interface for clients, administrators and people. It is thin: it decodes, checks limits, delegates and
//! converts.
//!
//! `pipe` and `kv` receive requests, and `calls` lists the unary ones. `watch` and `plain_watch` send changes.
//! `forward` takes a call to the node that can answer it. `admission` checks requests against the `rules`, `cost`
//! refuses those that multiply, and `scope` reads which client sent them. `status` converts failures into gRPC statuses. `admin`, `health` and `reflection` are
//! for operators, `http` and `page` for people and metrics collectors. `server` owns the client ports; there, `gate`
//! reads what the `caller` wants and checks its `rights`, `cluster` refuses clients of other clusters, and `audience`
//! chooses the node addresses that the port's clients can reach.
//!
//! `web` is the HTTP API and the console on the client ports. Besides the calls of gRPC it uses `scan`, the `overview` of
//! the cluster and the `history` of its load.

pub mod admin;
pub mod admission;
mod audience;
mod caller;
mod calls;
mod cluster;
mod cost;
mod forward;
mod gate;
pub mod group_gauges;
pub mod health;
mod history;
pub mod http;
pub mod kv;
pub mod metrics;
mod overview;
pub mod page;
pub mod pipe;
mod plain_watch;
mod reflection;
mod request;
mod rights;
pub mod rules;
mod scan;
pub mod scope;
pub mod server;
pub mod status;
mod txn;
mod unary;
pub mod watch;
mod web;

use crate::access::{AccessControl, Pass, Writes};
use admission::{Access, Budget, Checked, Hold, Partly};
use audience::Audience;
use bytes::Bytes;
use dtkv_contract::packed::Kind;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::v1::{self, Code, Consistency};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::telemetry::MemoryShare;
use dtkv_node_engine::Engine;
use dtkv_node_machine::watch::WatchMetrics;
use dtkv_node_net::transport::Transport;
use dtkv_node_raft::group::Group;
use dtkv_node_raft::group::propose::WriteFrame;
use dtkv_node_raft::group::read::ReadFrame;
use dtkv_node_raft::group::reply::{Answer, Reply};
use dtkv_node_raft::store::Store;
use forward::Directory;
use metrics::ServiceMetrics;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;
use watch::WatchLimits;

/// Limits of the service.
#[derive(Clone, Debug)]
pub struct ServiceOptions {
    /// Maximum size of a request.
    pub request_bytes_max: usize,
    /// Maximum bytes of requests and responses in flight on the whole node.
    pub inflight_bytes_max: usize,
    /// Maximum bytes of writes that wait for the disk.
    pub queue_bytes_max: usize,
    /// Maximum frames in flight on one stream.
    pub frames_per_stream_max: u32,
    /// Maximum concurrent calls on one connection.
    pub streams_per_connection_max: u32,
    /// Maximum client connections.
    pub connections_max: u32,
    /// Maximum client connections that are still in their handshake.
    pub handshakes_max: u32,
    /// Timeout for a handshake.
    pub handshake_timeout: Duration,
    /// Deadline for requests that do not set one.
    pub request_timeout: Duration,
    /// The names under which browsers may use this node, besides those that it finds out itself.
    pub browser_hosts: Vec<String>,
    /// Limits for watches.
    pub watch: WatchLimits,
    /// Metrics of watches, for the whole node.
    pub watch_metrics: WatchMetrics,
}

struct Inner {
    store: Store,
    engine: Engine,
    transport: Transport,
    access: Arc<AccessControl>,
    directory: Directory,
    history: history::History,
    overview: overview::Cache,
    options: ServiceOptions,
    budget: Arc<Budget>,
    metrics: ServiceMetrics,
    memory: MemoryShare,
    /// Cancelled when the node begins to stop. It still answers requests.
    stopping: CancellationToken,
    /// Cancelled when the node stops answering.
    stop: CancellationToken,
}

/// The service of one node, as the clients of one port see it. Cheap to clone.
#[derive(Clone)]
pub struct Service(Arc<Inner>, Audience);

/// Packed operations for one group, as received.
struct Submission {
    group: GroupId,
    ops: Bytes,
    count: u32,
    access: Access,
    consistency: Consistency,
    deadline: Instant,
    /// Generation of the group for which the scope's sequence was issued; 0: not known.
    generation: u64,
    /// The only operation names another client than its scope, which frames must not do; see `unary::Once`.
    has_other_owner: bool,
}

/// Memory that a request takes besides its operations, for its places in queues.
const REQUEST_OVERHEAD_BYTES: usize = 256;

impl Service {
    /// A service on this store, which also answers the calls that peers forward.
    pub fn new(
        store: Store,
        engine: Engine,
        transport: Transport,
        access: Arc<AccessControl>,
        options: ServiceOptions,
        metrics: ServiceMetrics,
    ) -> Service {
        let budget = Budget::new(options.inflight_bytes_max);
        let (stopping, stop) = (CancellationToken::new(), CancellationToken::new());
        let memory = MemoryShare::take();
        let directory = Directory::default();
        let inner = Inner {
            store,
            engine,
            transport,
            access,
            directory,
            history: history::History::default(),
            overview: overview::Cache::default(),
            options,
            budget,
            metrics,
            memory,
            stopping,
            stop,
        };
        let service = Service(Arc::new(inner), Audience::Inner);
        service.answer_peers();
        service
    }

    /// Makes the node report not ready, and sends watches to other nodes. Requests are still answered.
    pub fn begin_stop(&self) {
        self.0.stopping.cancel();
    }

    /// Closes every stream and the listeners.
    pub fn stop(&self) {
        self.begin_stop();
        self.0.stop.cancel();
    }

    /// Whether every group of this node serves, it has its certificate and rules, and it is not stopping.
    pub fn is_ready(&self) -> bool {
        !self.0.stopping.is_cancelled() && self.0.store.is_ready() && self.awaited_file().is_none()
    }

    /// The certificate or rules that the node lacks, and why.
    fn awaited_file(&self) -> Option<String> {
        let (access, tls) = (&self.0.access, &self.0.access.entrance.tls);
        if !tls.is_ready() {
            return Some(format!(
                "a certificate: {}",
                tls.problem().unwrap_or_else(|| "its own has expired".to_owned())
            ));
        }
        (!access.is_ready()).then(|| format!("rules: {}", access.problem().unwrap_or_default()))
    }

    /// Files that the node cannot use.
    fn file_problems(&self) -> impl Iterator<Item = String> {
        self.0.access.entrance.tls.problem().into_iter().chain(self.0.access.problem())
    }

    /// Passes operations to their group. `reply` is called exactly once, with the memory reserved for the
    /// answer. Without a pass, the caller's rights have already been checked.
    fn submit<F>(&self, submission: Submission, pass: Option<&Pass>, reply: F)
    where
        F: FnOnce(Result<Answer, Failure>, Option<Hold>) + Send + 'static,
    {
        match self.admit(&submission, pass) {
            Ok((_, group, _, writes)) if is_of_another_group(&submission, &group) => {
                writes.discard();
                let results = admission::refuse_all(&submission.ops, Code::SessionExpired);
                reply(Ok(Answer { results, ..Answer::default() }), None);
            }
            Ok((checked, group, hold, writes)) => {
                let ops = if writes.needs_codes() { submission.ops.clone() } else { Bytes::new() };
                pass_to_group(submission, checked, &group, hold, move |answer, hold| {
                    let codes =
                        || answer.iter().flat_map(|answer| admission::codes(&ops, &answer.results)).collect();
                    writes.record(answer.as_ref().map(|answer| answer.index), codes);
                    reply(answer, hold);
                });
            }
            Err(failure) => reply(Err(failure), None),
        }
    }

    fn admit(
        &self,
        submission: &Submission,
        pass: Option<&Pass>,
    ) -> Result<(Checked, Group, Hold, Writes), Failure> {
        let Submission { ref ops, count, access, .. } = *submission;
        let group = self.0.store.group(submission.group)?;
        let from = if submission.has_other_owner { Scope::PACKED_BYTES } else { 0 };
        let (mut checked, mut writes) = (admission::check(&ops[from..], count, access)?, Writes::default());
        // Rights come first, because a refusal for its cost shows the caller something of the values that it names.
        if let Some(pass) = pass {
            let (scope, covered) = scope::take(ops, count)?;
            let forbidden;
            (writes, forbidden) =
                pass.check_frame(submission.group.0, scope, covered, count, access == Access::Read)?;
            if !forbidden.is_empty() {
                checked = Checked::Partly(admission::split(covered, scope, access, &forbidden));
            }
        }
        match self.reserve(submission, &checked, &group) {
            Ok(hold) => Ok((checked, group, hold, writes)),
            Err(failure) => {
                writes.discard();
                Err(failure)
            }
        }
    }

    /// Reserves memory for a request, and for what its writes will probably create and read.
    fn reserve(&self, submission: &Submission, checked: &Checked, group: &Group) -> Result<Hold, Failure> {
        let bytes = submission.ops.len() + REQUEST_OVERHEAD_BYTES;
        if submission.access == Access::Read {
            return self.0.budget.take(bytes);
        }
        let proceeding = match checked {
            Checked::All => &submission.ops,
            Checked::Partly(partly) => &partly.ops,
        };
        let expected = cost::check(proceeding, group, self.0.engine.format())?;
        let hold = self.0.budget.take_expecting(bytes, expected.created_bytes + expected.read_bytes)?;
        cost::check_memory(expected.created_bytes, &hold, self.0.store.memory())?;
        self.check_disk(&submission.ops)?;
        Ok(hold)
    }

    /// Refuses writes while too much data waits for the disk, and writes that grow the data while the disk or
    /// the memory is nearly full.
    fn check_disk(&self, ops: &[u8]) -> Result<(), Failure> {
        if self.0.store.is_full() && admission::grows(ops) {
            self.0.store.check_space()?;
        }
        let (waiting, limit) = (self.0.engine.queue_bytes(), self.0.options.queue_bytes_max);
        if waiting <= limit {
            return Ok(());
        }
        let message = format!("{waiting} bytes wait for the disk of this node, the limit is {limit}");
        Err(Failure::overloaded(message, admission::RETRY_AFTER_MS))
    }

    /// Like `submit`, for callers that wait.
    async fn ask(&self, submission: Submission) -> Result<(Answer, Option<Hold>), Failure> {
        let (send, receive) = tokio::sync::oneshot::channel();
        self.submit(submission, None, move |answer, hold| {
            // The caller may be gone.
            let _ = send.send(answer.map(|answer| (answer, hold)));
        });
        let dropped = || Failure::internal("the request was dropped without an answer").unknown();
        receive.await.unwrap_or_else(|_| Err(dropped()))
    }

    fn failure(&self, failure: Failure) -> v1::Failure {
        status::to_v1(failure, |node| self.0.store.address(node).map(|address| self.as_reached(address)))
    }

    fn deadline(&self, timeout: Option<Duration>) -> Instant {
        clock::now() + timeout.unwrap_or(self.0.options.request_timeout).min(TIMEOUT_MAX)
    }
}

/// Whether the sequence in the scope belongs to a destroyed group. It is then no longer known what became of
/// the write.
fn is_of_another_group(submission: &Submission, group: &Group) -> bool {
    let is_other = submission.generation != 0 && submission.generation != group.generation();
    is_other && submission.ops.first() == Some(&(Kind::Scope as u8))
}

/// Longest timeout of a request.
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);

fn pass_to_group<F>(submission: Submission, checked: Checked, group: &Group, hold: Hold, reply: F)
where
    F: FnOnce(Result<Answer, Failure>, Option<Hold>) + Send + 'static,
{
    let Submission { ops, count, access, consistency, deadline, .. } = submission;
    let give = move |answer: Result<Answer, Failure>| {
        let mut hold = hold;
        let answer = answer.and_then(|answer| {
            hold.check_room(answer.results.len(), access)?;
            hold.grow(answer.results.len());
            Ok(answer)
        });
        reply(answer, Some(hold));
    };
    let (ops, count, reply): (Bytes, u32, Reply) = match checked {
        Checked::All => (ops, count, Box::new(give)),
        Checked::Partly(partly) if partly.count == 0 => return give(spliced(&partly, Answer::default())),
        Checked::Partly(partly) => {
            let (ops, count) = (partly.ops.clone(), partly.count);
            (ops, count, Box::new(move |answer| give(answer.and_then(|answer| spliced(&partly, answer)))))
        }
    };
    match access {
        Access::Write => group.propose(WriteFrame { ops, count, deadline, reply }),
        Access::Read => group.read(ReadFrame { ops, count, consistency, deadline, reply }),
    }
}

fn spliced(partly: &Partly, answer: Answer) -> Result<Answer, Failure> {
    match partly.splice(&answer.results) {
        Ok(results) => Ok(Answer { results, ..answer }),
        Err(malformed) => Err(Failure::internal(malformed.to_string()).unknown()),
    }
}
