//! Builds a node from its parts, in the order of their dependencies.

#[cfg(test)]
mod confinement;
mod disk;
mod listeners;
mod memory;
pub(crate) mod open_files;
mod reload;
mod security;
#[cfg(test)]
mod supervision;

use dtkv_contract::v1;
use dtkv_node_api::access::AccessControl;
use dtkv_node_api::metrics::ServiceMetrics;
use dtkv_node_api::monitoring::group_gauges;
use dtkv_node_api::monitoring::port::MonitoringPort;
use dtkv_node_api::watch::packed::WatchLimits;
use dtkv_node_api::{Service, ServiceOptions};
use dtkv_node_base::config::{Config, Durability};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::memory::MemoryMonitor;
use dtkv_node_base::supervisor::{Supervisor, TaskFailure, catch_panic};
use dtkv_node_base::telemetry;
use dtkv_node_engine::{Engine, EngineError, EngineMetrics, EngineOptions};
use dtkv_node_machine::watch::{NodeHistory, WatchMetrics, WatchOptions};
use dtkv_node_net::transport::{
    AddressBook, Identity, NodeAddress, Transport, TransportMetrics, TransportOptions,
};
use dtkv_node_raft::group::GroupOptions;
use dtkv_node_raft::group::log_store::LogBudget;
use dtkv_node_raft::group::metrics::ReplicaMetrics;
use dtkv_node_raft::store::roll_call::RollCallOptions;
use dtkv_node_raft::store::{Store, StoreError, StoreOptions, identity, records};
use futures::future::BoxFuture;
use listeners::{Listeners, Reserved};
use memory::MemoryPlan;
use open_files::OpenFiles;
pub(crate) use reload::Reloads;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How often the store runs the upkeep of its groups.
const TICK_INTERVAL: Duration = Duration::from_millis(50);
/// If a replica stops by itself, the node exits only when the replica has run for at least this long. A
/// replica that fails right after every start must not take the others down with it.
const STEADY_AFTER: Duration = Duration::from_secs(600);
/// How long clients have to read their last responses when the node stops.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// How long a shutdown may take beyond the handover when the node stops by itself. It may be waiting for what has failed.
const FAILED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// Why a node did not start, or stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The process may open too few files to serve clients.
    #[error(
        "this node may open {limit} files, which is too few: raise the limit (ulimit -Hn, or LimitNOFILE= of systemd) \
         to 1024 or more"
    )]
    OpenFiles {
        /// The limit of the process, or this node's share of it.
        limit: u32,
    },
    /// Two metrics have the same name, or a name is invalid.
    #[error("metrics: {0}")]
    Metrics(#[from] prometheus::Error),
    /// The port is in use, or the address does not belong to this machine.
    #[error(
        "cannot listen on {setting} = {address}: {cause}; choose another address, or stop the process that uses it"
    )]
    Bind {
        /// The setting that contains the address.
        setting: &'static str,
        address: SocketAddr,
        /// The error of the operating system.
        cause: std::io::Error,
    },
    /// A replica stopped by itself.
    #[error("{0}; restart the node to load the replica from disk again")]
    Replica(String),
    /// A background task died, and the node has shut down.
    #[error("{0}; this is a bug: restart the node, and report it with the log")]
    Task(TaskFailure),
    /// The node has failed, and could not shut down. Its engine is still open, so the process must abort.
    #[error("the node cannot shut down, and aborts: {0}")]
    Stuck(Box<NodeError>),
    /// A listener failed while the node ran.
    #[error("the {port} port stopped: {cause}")]
    Port {
        /// peer, client, external or http.
        port: &'static str,
        cause: String,
    },
}

type OpenEngine = Box<dyn FnOnce(EngineOptions, EngineMetrics) -> Result<Engine, EngineError> + Send>;

/// A node that is ready to serve.
pub struct Node {
    config: Config,
    engine: Engine,
    transport: Transport,
    store: Store,
    access: Arc<AccessControl>,
    service: Service,
    registry: prometheus::Registry,
    http: MonitoringPort,
    listeners: Listeners,
    /// How many nodes share the memory of the process.
    nodes: usize,
    reloads: Reloads,
}

impl Node {
    /// Opens the data directory, starts every replica and binds the ports. Requests are served only after
    /// [`Node::run`].
    ///
    /// # Errors
    /// When the data directory, its identity or a port cannot be used.
    pub fn build(config: Config) -> BoxFuture<'static, Result<Node, NodeError>> {
        // Boxed, like `run`, so that crates that await it do not compile the whole function again.
        Box::pin(Node::open(1, config))
    }

    /// As [`Node::build`], for one of several `nodes` in this process.
    pub(crate) async fn open(nodes: usize, config: Config) -> Result<Node, NodeError> {
        Node::open_with(nodes, config, Box::new(Engine::open)).await
    }

    /// Makes the node read its files again at each of these requests, besides periodically.
    pub(crate) fn reloading_at(self, reloads: Reloads) -> Node {
        Node { reloads, ..self }
    }

    /// For the simulation: as [`Node::build`], with another engine.
    #[doc(hidden)]
    pub fn build_on(config: Config, open_engine: OpenEngine) -> BoxFuture<'static, Result<Node, NodeError>> {
        Box::pin(Node::open_with(1, config, open_engine))
    }

    /// For the simulation: the parts that it checks.
    #[doc(hidden)]
    pub fn parts(&self) -> (Service, Store, Transport, Engine) {
        (self.service.clone(), self.store.clone(), self.transport.clone(), self.engine.clone())
    }

    /// For the simulation: the metrics.
    #[doc(hidden)]
    pub fn registry(&self) -> prometheus::Registry {
        self.registry.clone()
    }

    async fn open_with(nodes: usize, mut config: Config, open_engine: OpenEngine) -> Result<Node, NodeError> {
        let files = OpenFiles::share(&config, nodes)?;
        let mut notices = notices(&config);
        notices.extend(files.notice(&config));
        config.peers.connections_max = files.peers;
        config.limits.connections_max = files.clients;
        notices.iter().for_each(|notice| tracing::warn!("{notice}"));
        let registry = telemetry::registry();
        let supervisor = Supervisor::register(&registry);
        let limits = memory::limits(&config, nodes);
        let plan = MemoryPlan::take(&mut config, limits.soft);
        let memory = Arc::new(MemoryMonitor::new(limits, nodes, &registry)?);

        let options = plan.fit_engine(EngineOptions {
            open_tables_max: files.tables,
            supervisor: supervisor.clone(),
            ..EngineOptions::of(&config)
        });
        let engine_metrics = EngineMetrics::register(&registry);
        // Recovery blocks on file reads.
        let opened = dtkv_host::thread::spawn_blocking(move || open_engine(options, engine_metrics)).await;
        let engine = opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))?;
        let plan = disk::fit(&mut config, plan, engine.disk_space().total_bytes);
        // The identity is durable before a port is bound, so other nodes never see one that is lost in a
        // crash.
        let identity = identity::load(&engine, NodeId(config.node.id.unwrap_or_default()));
        let identity = unless_task_dies(&supervisor, &engine, identity).await??;
        let book = AddressBook::new(records::addresses(&engine).map_err(StoreError::Io)?);
        learn_addresses(&config, &book);
        let access = security::open(&config, &identity, &registry, &supervisor);
        let transport = Transport::new(
            Identity {
                cluster_id: identity.cluster_id.clone(),
                node: identity.node_id,
                incarnation: identity.incarnation.clone(),
                peer_address: config.peer_address(),
                client_address: config.client_address(),
            },
            plan.fit(TransportOptions {
                supervisor: supervisor.clone(),
                ..TransportOptions::of(&config, access.entrance.clone())
            }),
            book,
            TransportMetrics::register(&registry),
        );
        transport.set_own_format(engine.format());
        let listeners =
            Listeners::<Reserved>::bind(&config, &transport, files.http, access.entrance.clone(), &registry)
                .await?;
        let watch_metrics = WatchMetrics::register(&registry);
        let store = Store::open(
            store_options(&config, plan, memory, watch_metrics.clone(), supervisor.clone()),
            identity,
            engine.clone(),
            transport.clone(),
            ReplicaMetrics::register(&registry)?,
        );
        let store = unless_task_dies(&supervisor, &engine, store).await??;

        let metrics = ServiceMetrics::register(&registry);
        let options = service_options(&config, watch_metrics);
        let service =
            Service::new(store.clone(), engine.clone(), transport.clone(), access.clone(), options, metrics);
        let groups = group_gauges::GroupGauges::register(&registry, config.metrics.per_group);
        let http = MonitoringPort::new(service.clone(), registry.clone(), groups, notices);
        let listeners = listeners.listen()?;
        let reloads = Reloads::default();
        Ok(Node {
            config,
            engine,
            transport,
            store,
            access,
            service,
            registry,
            http,
            listeners,
            nodes,
            reloads,
        })
    }

    /// Serves until `shutdown` completes. Then hands over leadership, answers requests in flight and closes
    /// the engine.
    ///
    /// # Errors
    /// When a listener fails, a background task dies or a replica stops by itself. The node has shut down by then,
    /// except after [`NodeError::Stuck`].
    pub fn run(self, shutdown: BoxFuture<'static, ()>) -> BoxFuture<'static, Result<(), NodeError>> {
        Box::pin(self.serve(shutdown))
    }

    async fn serve(self, shutdown: BoxFuture<'static, ()>) -> Result<(), NodeError> {
        let Node {
            config, engine, transport, store, access, service, http, listeners, nodes, reloads, ..
        } = self;
        let supervisor = store.supervisor().clone();
        let mut ports = JoinSet::new();
        ports.spawn(async move { stopped("peer", listeners.peer.serve().await) });
        let inner = service.clone();
        let outer = service.for_clients_outside();
        ports.spawn(async move { stopped("client", inner.serve(listeners.client).await) });
        if let Some(external) = listeners.external {
            ports.spawn(async move { stopped("external", outer.serve(external).await) });
        }
        ports.spawn(async move { stopped("http", http.serve(listeners.http).await) });
        let peer = config.listen.peer;
        let client = config.listen.client;
        let http = config.listen.http;
        let external = config.listen.external.map(tracing::field::display);
        let node = config.node.id;
        tracing::info!(node, %peer, %client, external, %http, "serving; status page at http://{http}/");

        let mut loops = service.spawn_loops();
        security::spawn_loops(&config, &access, &store, &reloads, &mut loops);
        memory::spawn_loop(&config, nodes, &store, &reloads, &mut loops);
        let failure = tokio::select! {
            () = shutdown => None,
            died = supervisor.failure() => Some(NodeError::Task(died)),
            Some(ended) = ports.join_next() => Some(ended.unwrap_or_else(|e| stopped("unknown", Err(e)))),
            broken = catch_panic(store.broken_replica(STEADY_AFTER)) => Some(match broken {
                Ok(broken) => NodeError::Replica(broken),
                Err(panic) => NodeError::Task(TaskFailure { task: "replica-watch", panic: Some(panic) }),
            }),
        };
        drop(loops);
        if let Some(failure) = &failure {
            tracing::error!("{failure}");
        }

        let handover_timeout = Duration::from_millis(config.node.handover_timeout_ms);
        let closing = engine.clone();
        let shut_down = async move {
            tracing::info!("stopping: handing over leadership");
            service.begin_stop();
            store.shutdown(handover_timeout).await;
            service.stop();
            let last_answers = async { while ports.len() > 1 && ports.join_next().await.is_some() {} };
            if tokio::time::timeout(LAST_ANSWERS, last_answers).await.is_err() {
                tracing::warn!("some clients did not close their connections in time; closing them");
            }
            transport.shutdown().await;
            ports.shutdown().await;
            let _ = dtkv_host::thread::spawn_blocking(move || access.entrance.audit.flush()).await;
            // The shutdown waits for the engine's threads and must not block the runtime.
            let _ = dtkv_host::thread::spawn_blocking(move || closing.shutdown()).await;
            tracing::info!("stopped");
        };
        let Some(failure) = failure else {
            shut_down.await;
            return Ok(());
        };
        // Bound the shutdown: nobody kills a node that stops by itself, and the cause may make the shutdown hang or
        // panic.
        match tokio::time::timeout(handover_timeout + FAILED_SHUTDOWN_TIMEOUT, catch_panic(shut_down)).await {
            Ok(Ok(())) => Err(failure),
            _ => Err(stuck(failure, &engine)),
        }
    }
}

/// Runs a step of the start, which could wait forever for a task that has died.
async fn unless_task_dies<T>(
    supervisor: &Supervisor,
    engine: &Engine,
    step: impl Future<Output = T>,
) -> Result<T, NodeError> {
    tokio::select! {
        biased;
        result = step => Ok(result),
        died = supervisor.failure() => Err(stuck(NodeError::Task(died), engine)),
    }
}

fn stuck(cause: NodeError, engine: &Engine) -> NodeError {
    // Dropping the last handle would wait for the threads of the engine.
    std::mem::forget(engine.clone());
    NodeError::Stuck(Box::new(cause))
}

/// The error for a port that stops before the node does.
fn stopped<E: std::fmt::Display>(port: &'static str, result: Result<(), E>) -> NodeError {
    let cause = result.map_or_else(|cause| cause.to_string(), |()| "it ended unexpectedly".to_owned());
    NodeError::Port { port, cause }
}

/// Warnings for the person who runs the node.
pub(crate) fn notices(config: &Config) -> Vec<String> {
    let mut notices = Vec::new();
    if config.node.durability == Durability::Os {
        notices.push(
            "node.durability = \"os\": writes are acknowledged before they are on disk; a power failure of a \
             majority of the nodes can lose acknowledged writes"
                .to_owned(),
        );
    }
    notices.extend(security::notices(config));
    notices.extend(config.log.level.notice());
    notices
}

fn learn_addresses(config: &Config, book: &AddressBook) {
    for (id, peer_address, client_address) in config.known_nodes() {
        let entry = NodeAddress {
            node: NodeId(id),
            peer_address: peer_address.to_owned(),
            client_address: client_address.to_owned(),
            ..NodeAddress::default()
        };
        if let Err(failure) = book.put(entry) {
            tracing::warn!(node = id, %failure, "ignoring an entry of cluster.nodes");
        }
    }
}

fn watch_options(config: &Config, metrics: WatchMetrics) -> WatchOptions {
    let watch = &config.watch;
    let node = NodeHistory::new(watch.history_bytes_max.0 as u64, metrics.history_bytes.clone());
    WatchOptions {
        history_bytes_max: watch.history_group_bytes_max.0 as u64,
        history_age_max: Duration::from_millis(watch.history_age_ms),
        node: Arc::new(node),
        metrics,
    }
}

fn store_options(
    config: &Config,
    plan: MemoryPlan,
    memory: Arc<MemoryMonitor>,
    watch_metrics: WatchMetrics,
    supervisor: Supervisor,
) -> StoreOptions {
    let raft = &config.raft;
    let park_after = Duration::from_millis(raft.park_after_ms);
    StoreOptions {
        group: GroupOptions {
            memory: memory.clone(),
            supervisor,
            election_timeout_min_ms: raft.election_timeout_min_ms,
            election_timeout_max_ms: raft.election_timeout_max_ms,
            heartbeat_interval_ms: raft.heartbeat_interval_ms,
            checkpoint_log_bytes: plan.checkpoint,
            log_bytes_max: raft.log_bytes_max.0 as u64,
            log_budget: Arc::new(LogBudget::new(plan.log, raft.log_total_bytes_max.0 as u64)),
            log_tail_bytes: raft.log_tail_bytes.0 as u64,
            park_after: (!park_after.is_zero()).then_some(park_after),
            compare_interval: Some(Duration::from_millis(raft.compare_interval_ms))
                .filter(|time| !time.is_zero()),
            watch: watch_options(config, watch_metrics),
            ..GroupOptions::default()
        },
        tick_interval: TICK_INTERVAL,
        leader_priority: config.node.leader_priority,
        roll_call: RollCallOptions {
            interval: Duration::from_millis(config.peers.ping_interval_ms),
            silence_max: (Duration::from_millis(config.peers.ping_interval_ms)
                * config.peers.silent_pings_max)
                .max(Duration::from_millis(raft.election_timeout_min_ms)),
        },
        memory,
        durability: config.node.durability.name(),
        address: v1::NodeAddress {
            node_id: config.node.id.unwrap_or_default(),
            client_address: config.client_address(),
            peer_address: config.peer_address(),
        },
    }
}

fn service_options(config: &Config, watch_metrics: WatchMetrics) -> ServiceOptions {
    let limits = &config.limits;
    let watch = &config.watch;
    ServiceOptions {
        request_bytes_max: limits.request_bytes_max.0,
        backups_max: limits.backups_max as usize,
        awaits_restore: config.node.awaits_restore,
        zone: config.node.zone.clone().unwrap_or_default(),
        inflight_bytes_max: limits.inflight_bytes_max.0,
        queue_bytes_max: config.engine.queue_bytes_max.0,
        frames_per_stream_max: limits.frames_per_stream_max,
        streams_per_connection_max: limits.streams_per_connection_max,
        connections_max: limits.connections_max,
        handshakes_max: limits.handshakes_max,
        handshake_timeout: Duration::from_millis(limits.handshake_timeout_ms),
        request_timeout: Duration::from_millis(limits.request_timeout_ms),
        browser_hosts: [&config.access.browser_hosts[..], &[config.client_address()]].concat(),
        is_plaintext_on_loopback: config.is_plaintext_on_loopback(),
        watch: WatchLimits {
            window_bytes: watch.window_bytes.0 as u64,
            watches_per_stream_max: watch.watches_per_stream_max as usize,
            watches_max: watch.watches_max as usize,
            progress_interval: Duration::from_millis(watch.progress_interval_ms),
            history_group_bytes_max: watch.history_group_bytes_max.0 as u64,
        },
        watch_metrics,
    }
}
