//! The state that all parts of the API share. Each part adds its own methods to [`Service`].

use crate::access::{AccessControl, Realm};
use crate::admission::Budget;
use crate::admission::account::Ledger;
use crate::admission::slot::Slot;
use crate::caller::audience::Audience;
use crate::calls::forward::{Directory, PeerClient};
use crate::calls::history::SEARCHES_MAX;
use crate::control::{Control, supervised};
use crate::errors;
use crate::metrics::ServiceMetrics;
use crate::monitoring::processor::CpuMonitor;
use crate::monitoring::{load, overview};
use crate::quota::Quotas;
use crate::rate_limits::Meters;
use crate::watch::budgets::WatchBudgets;
use crate::watch::packed::WatchLimits;
use crate::watch::scheduler::WakeScheduler;
use dtkv_contract::{limits, v1};
use dtkv_node_base::clock;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::telemetry::MemoryShare;
use dtkv_node_engine::Engine;
use dtkv_node_machine::watch::WatchMetrics;
use dtkv_node_net::transport::Transport;
use dtkv_node_raft::store::Store;
use futures::FutureExt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Limits of the service.
#[derive(Clone, Debug)]
pub struct ServiceOptions {
    /// Maximum size of a request.
    pub request_bytes_max: usize,
    /// Sizes three separate pools of the node: arriving requests, admitted requests, and unsent responses.
    pub inflight_bytes_max: usize,
    /// Maximum groups that are streamed to backups at the same time.
    pub backups_max: usize,
    /// Whether clients of other clusters are asked to retry until a backup has been restored.
    pub awaits_restore: bool,
    /// The node's zone, which the service only reports.
    pub zone: String,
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
    /// Whether the node has no TLS and listens only on loopback. Every HTTP caller must then use a known name.
    pub is_plaintext_on_loopback: bool,
    /// Limits for watches.
    pub watch: WatchLimits,
    /// Metrics of watches, for the whole node.
    pub watch_metrics: WatchMetrics,
}

pub(crate) struct Inner {
    pub store: Store,
    pub engine: Engine,
    pub transport: Transport,
    pub access: Arc<AccessControl>,
    pub peers: Arc<PeerClient>,
    pub control: Control,
    pub quotas: Arc<Quotas>,
    pub meters: Arc<Meters>,
    pub history: load::LoadHistory,
    pub processor: CpuMonitor,
    pub overview: overview::Cache,
    pub options: ServiceOptions,
    pub budget: Arc<Budget>,
    pub watch_budgets: WatchBudgets,
    pub watch_scheduler: Arc<WakeScheduler>,
    pub ledger: Arc<Ledger>,
    pub backups: Semaphore,
    /// Limits the concurrent searches of journals.
    pub searches: Arc<Semaphore>,
    /// Lets one import, export, rollback, copy or move over HTTP run at a time.
    pub transfers: Slot,
    pub metrics: ServiceMetrics,
    pub memory: MemoryShare,
    /// Cancelled when the node begins to stop. It still answers requests.
    pub stopping: CancellationToken,
    /// Cancelled when the node stops answering.
    pub stop: CancellationToken,
}

/// The service of one node, as the clients of one port see it. Cheap to clone.
#[derive(Clone)]
pub struct Service(pub(crate) Arc<Inner>, pub(crate) Audience);

/// Memory that a request takes besides its operations, for its entries in queues.
pub(crate) const REQUEST_OVERHEAD_BYTES: usize = 256;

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
        let budget =
            Budget::new(Limit::InflightBytes, options.inflight_bytes_max, "bytes of requests in flight");
        let watch_budgets = WatchBudgets::new(options.watch.watches_max, store.memory().state().limit_bytes);
        let ledger =
            Ledger::new(options.inflight_bytes_max, options.request_bytes_max, store.memory().clone());
        let stopping = CancellationToken::new();
        let stop = CancellationToken::new();
        let memory = MemoryShare::take();
        let peers = Arc::new(PeerClient {
            store: store.clone(),
            transport: transport.clone(),
            directory: Directory::default(),
            budget: budget.clone(),
            metrics: metrics.clone(),
            request_timeout: options.request_timeout,
            stopping: stopping.clone(),
            stop: stop.clone(),
        });
        let quotas = Arc::new(Quotas::new(store.clone(), metrics.quota_refusals.clone()));
        let meters = Arc::new(Meters::new(options.inflight_bytes_max));
        let control = Control::new(&peers, &engine, &quotas, &meters, options.queue_bytes_max);
        let inner = Inner {
            store,
            engine,
            transport,
            access,
            peers,
            control,
            quotas,
            meters,
            history: load::LoadHistory::default(),
            processor: CpuMonitor::default(),
            overview: overview::Cache::default(),
            backups: Semaphore::new(options.backups_max),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
            transfers: Slot::default(),
            options,
            budget,
            watch_budgets,
            watch_scheduler: WakeScheduler::new(tokio::runtime::Handle::current()),
            ledger,
            metrics,
            memory,
            stopping,
            stop,
        };
        let service = Service(Arc::new(inner), Audience::Inner);
        let inner = Arc::downgrade(&service.0);
        service.0.access.find_realms_with(move |id| Some(Realm::find(&inner.upgrade()?.store, id)));
        service.answer_peers();
        service
    }

    /// Starts the loops of the service, which run until the result is dropped. They keep the copy of the catalog and the
    /// usage of keyspaces up to date, trim deduplication caches and journals, carry out splits, and sample the load.
    pub fn spawn_loops(&self) -> JoinSet<()> {
        let store = &self.0.store;
        let mut loops = self.0.control.spawn_loops(store);
        loops.spawn(supervised(store, "load-history", self, |service, task| {
            service.keep_history(task).boxed()
        }));
        loops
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

    /// Converts a failure that leaves for a client, and counts it if a limit of this node has caused it.
    pub(crate) fn failure(&self, failure: Failure) -> v1::Failure {
        self.0.transport.count_refusal(failure.limit);
        errors::to_v1(failure, |node| self.0.store.address(node).map(|address| self.as_reached(address)))
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        clock::now() + timeout.unwrap_or(self.0.options.request_timeout).min(TIMEOUT_MAX)
    }

    pub(crate) fn limits_response(&self) -> v1::LimitsResponse {
        let options = &self.0.options;
        v1::LimitsResponse {
            key_bytes_max: limits::KEY_BYTES_MAX as u32,
            value_bytes_max: limits::VALUE_BYTES_MAX as u32,
            batch_items_max: limits::BATCH_ITEMS_MAX as u32,
            batch_bytes_max: limits::BATCH_BYTES_MAX as u32,
            list_bytes_max: limits::LIST_BYTES_MAX as u32,
            frame_ops_max: limits::FRAME_OPS_MAX as u32,
            frame_bytes_max: saturated(options.request_bytes_max),
            request_bytes_max: saturated(options.request_bytes_max),
            inflight_bytes_max: saturated(options.inflight_bytes_max),
            streams_per_connection_max: options.streams_per_connection_max,
            request_timeout_ms: saturated(options.request_timeout.as_millis() as usize),
            answer_bytes_max: saturated(limits::ANSWER_BYTES_MAX),
            sessions_max: limits::SESSIONS_MAX as u32,
            session_answers_max: limits::SESSION_ANSWERS_MAX as u32,
            session_bytes_max: limits::SESSION_BYTES_MAX as u32,
            sessions_bytes_max: limits::SESSIONS_BYTES_MAX as u32,
            session_idle_ms: limits::SESSION_IDLE_MS as u32,
            ttl_ms_max: limits::TTL_MS_MAX,
            lock_key_bytes_max: limits::LOCK_KEY_BYTES_MAX as u32,
            watches_per_stream_max: saturated(options.watch.watches_per_stream_max),
            watches_max: saturated(options.watch.watches_max),
            watch_window_bytes: options.watch.window_bytes,
            watch_history_bytes_max: options.watch.history_group_bytes_max,
        }
    }
}

/// Longest timeout of a request.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);

fn saturated(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
