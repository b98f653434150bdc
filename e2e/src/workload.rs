//! Clients that read and write continuously, and record the results.
//!
//! Each group has two records: a history of operations on a few keys for the checker, and the names of keys that are
//! written once and must never disappear after the write was acknowledged.

mod client;
mod throttle;
mod verify;

pub use client::INSERTS;
pub use throttle::Throttle;
pub use verify::Verdict;

use crate::cluster::{Cluster, Target};
use crate::history::{History, Operation};
use anyhow::{Result, bail};
use dtkv_client::ClientBuilder;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Parameters of a workload.
#[derive(Clone, Debug)]
pub struct WorkloadOptions {
    /// Groups to read and write. Clients reach shards through their keyspace.
    pub groups: Vec<u32>,
    /// Number of clients for each group.
    pub clients: u32,
    /// Number of keys in each group for the checker.
    pub keys: u32,
    /// Size of each value.
    pub value_bytes: usize,
    /// Timeout of each operation.
    pub timeout: Duration,
    /// Pause between two operations of a client at full speed, see [`Throttle`].
    pub pause: Duration,
    /// Whether half of the clients use lease reads. The checker applies the same rules to them.
    pub lease_reads: bool,
}

impl WorkloadOptions {
    /// Eight clients, twenty keys, small values, a timeout of two seconds.
    pub fn new(groups: Vec<u32>) -> WorkloadOptions {
        WorkloadOptions {
            groups,
            clients: 8,
            keys: 20,
            value_bytes: 64,
            timeout: Duration::from_secs(2),
            pause: Duration::from_millis(2),
            lease_reads: false,
        }
    }
}

impl WorkloadOptions {
    /// Makes half of the clients use lease reads.
    #[must_use]
    pub fn with_lease_reads(mut self) -> WorkloadOptions {
        self.lease_reads = true;
        self
    }
}

/// The results that the clients of one group recorded.
#[derive(Debug, Default)]
struct Records {
    history: History,
    inserted: Vec<String>,
    insert_unknown: Vec<String>,
}

/// State that all clients share.
struct Shared {
    options: WorkloadOptions,
    targets: Vec<Target>,
    origin: Instant,
    stop: AtomicBool,
    throttle: Throttle,
    /// Running operations hold this lock shared, and [`Workload::pause`] takes it exclusively.
    pause_gate: tokio::sync::RwLock<()>,
    next_value: AtomicU64,
    acknowledged: AtomicU64,
    definite_failures: AtomicU64,
    records: BTreeMap<u32, Mutex<Records>>,
    last_failures: Mutex<BTreeMap<String, u64>>,
}

impl Shared {
    fn now_ns(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

/// A running workload.
pub struct Workload {
    shared: Arc<Shared>,
    tasks: JoinSet<Result<()>>,
}

impl Workload {
    /// Creates the directories that the workload needs, and starts the clients.
    ///
    /// # Errors
    /// When the cluster cannot be reached.
    pub async fn start(cluster: &Cluster, options: WorkloadOptions) -> Result<Workload> {
        let targets = options.groups.iter().map(|group| cluster.target(*group)).collect();
        Workload::launch(|| cluster.builder(), cluster.endpoints(), Shared::new(options, targets)).await
    }

    /// Like [`Workload::start`], with other clients and only for numbered groups.
    ///
    /// # Errors
    /// When the cluster cannot be reached.
    pub async fn start_with(
        builder: impl Fn() -> ClientBuilder,
        endpoints: Vec<String>,
        options: WorkloadOptions,
    ) -> Result<Workload> {
        let targets = options.groups.iter().copied().map(Target::numbered).collect();
        Workload::launch(builder, endpoints, Shared::new(options, targets)).await
    }

    async fn launch(
        builder: impl Fn() -> ClientBuilder,
        endpoints: Vec<String>,
        shared: Shared,
    ) -> Result<Workload> {
        let client = builder().connect(endpoints.clone()).await?;
        for target in &shared.targets {
            let store = target.store(&client).with_timeout(Duration::from_secs(20));
            store.mkdir(target.key(client::REGISTERS)).await?;
            store.mkdir(target.key(client::INSERTS)).await?;
        }
        let shared = Arc::new(shared);
        let mut tasks = JoinSet::new();
        for number in 0..shared.options.clients {
            // Half of the clients share a connection, the others have separate ones.
            let client =
                if number % 2 == 0 { client.clone() } else { builder().connect(endpoints.clone()).await? };
            for target in &shared.targets {
                tasks.spawn(client::run(shared.clone(), client.clone(), target.clone(), number));
            }
        }
        Ok(Workload { shared, tasks })
    }

    /// Number of operations acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` further operations have been acknowledged.
    ///
    /// # Errors
    /// When that takes longer than half a minute.
    pub async fn progress(&self, more: u64) -> Result<()> {
        let start = self.acknowledged();
        let since = Instant::now();
        while self.acknowledged() < start + more {
            self.shared.throttle.hurry();
            if since.elapsed() > Duration::from_secs(30) {
                let failures = self.shared.last_failures.lock().clone();
                bail!(
                    "only {} of {more} operations in 30 s; failures: {failures:#?}",
                    self.acknowledged() - start
                );
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Waits for the running operations. No other begins until the result is dropped.
    pub async fn pause(&self) -> tokio::sync::RwLockWriteGuard<'_, ()> {
        self.shared.pause_gate.write().await
    }

    /// Stops the clients and returns their records.
    ///
    /// # Errors
    /// When a client got a response that a correct store never gives.
    pub async fn stop(mut self) -> Result<Verdict> {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(done) = self.tasks.join_next().await {
            done??;
        }
        Ok(Verdict::new(self.shared))
    }
}

impl Shared {
    fn new(options: WorkloadOptions, targets: Vec<Target>) -> Shared {
        Shared {
            origin: Instant::now(),
            stop: AtomicBool::new(false),
            throttle: Throttle::new(options.pause),
            pause_gate: Default::default(),
            next_value: AtomicU64::new(1),
            acknowledged: AtomicU64::new(0),
            definite_failures: AtomicU64::new(0),
            records: options.groups.iter().map(|&group| (group, Mutex::default())).collect(),
            last_failures: Mutex::default(),
            options,
            targets,
        }
    }

    fn record(&self, group: u32, operation: Operation) {
        self.records[&group].lock().history.operations.push(operation);
    }
}
