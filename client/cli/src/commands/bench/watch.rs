//! `dtkv bench watch`: measures deliveries per second, and their delay after the acknowledgement of the
//! write.
//!
//! Independent clients watch a few keys with many watches. One more client writes these keys on a schedule.
//! Each value contains the number of its write, so that the watching clients can look up when it was
//! acknowledged.

use super::record::{cpu_time, histogram};
use super::report::Latency;
use super::work::key;
use crate::args::BenchArgs;
use crate::context::{self, Context};
use crate::output::{Report, pairs, size};
use bytes::Bytes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::packed::{Kind, Op};
use dtkv_client::{Change, Client, Error, EventWatch, Group, StateWatch};
use futures::future::try_join_all;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{StreamExt, TryStreamExt};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::sync::watch::Receiver;
use tokio::task::JoinSet;

/// Default number of writes per second.
const RATE: u64 = 10_000;
/// Directory of the keys.
const DIRECTORY: &str = "bench-watch";
/// Number of watches that are registered at once.
const BEGUN_AT_ONCE: usize = 1000;
/// How often the writer checks its schedule.
const WRITE_TICK: Duration = Duration::from_millis(1);
/// The table of acknowledgement times covers this much more time than warm-up and measurement take.
const SLACK_SECONDS: u64 = 5;

/// State that the writer and the watching clients share.
struct Shared {
    begin: Instant,
    /// When each write was acknowledged, in ns since `begin`; 0 = not yet.
    acknowledged: Vec<AtomicU64>,
    is_measuring: AtomicBool,
    writes: AtomicU64,
    failed: AtomicU64,
}

impl Shared {
    fn new(writes_max: u64) -> Shared {
        Shared {
            begin: Instant::now(),
            acknowledged: (0..writes_max).map(|_| AtomicU64::new(0)).collect(),
            is_measuring: AtomicBool::new(false),
            writes: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

pub async fn run(context: &Context, args: &BenchArgs) -> Result<Exit, CommandError> {
    let group = context.group();
    let depth = group.keyspace().await?.map_or(0, |keyspace| keyspace.partition_depth);
    if depth == 0 {
        group.mkdir(DIRECTORY).await?;
    }
    let keys: Vec<String> = (0..args.watched_keys).map(|number| key(DIRECTORY, depth, number)).collect();
    let rate = args.rate.unwrap_or(RATE);
    let seconds = (args.warm_up + args.duration).as_secs() + SLACK_SECONDS;
    let shared = Arc::new(Shared::new(rate * seconds));
    let (over, is_over) = tokio::sync::watch::channel(false);
    let mut listeners = JoinSet::new();
    for number in 0..args.connections {
        let client = context::connect(Client::builder(), &context.settings).await?;
        let watches = begin(&context.group_of(&client), &keys, args, number).await?;
        listeners.spawn(listen(watches, shared.clone(), is_over.clone()));
    }
    if !args.quiet {
        eprintln!("{} watches on {} connections are registered; writing", args.watchers, args.connections);
    }
    let writer = tokio::spawn(write(group, keys, shared.clone(), args.clone(), rate, is_over));
    tokio::time::sleep(args.warm_up).await;
    let measured = measure(context, &shared, args.duration).await;
    let _ = over.send(true);
    let _ = writer.await;
    let mut received = Received::new();
    while let Some(one) = listeners.join_next().await {
        received.add(&one.map_err(|_| CommandError::failed("the task of a connection panicked"))?);
    }
    context.print(&report(args, &shared, &received, &measured))?;
    Ok(if received.deliveries > 0 { Exit::Done } else { Exit::Failed })
}

/// Figures of the measurement that do not come from the watches.
struct Measured {
    elapsed: Duration,
    writes: u64,
    cpu: Option<Duration>,
    memory: Option<u64>,
    memory_of_nodes: Option<u64>,
}

async fn measure(context: &Context, shared: &Shared, time: Duration) -> Measured {
    let cpu_before = cpu_time();
    let started = Instant::now();
    let writes_before = shared.writes.load(Relaxed);
    shared.is_measuring.store(true, Relaxed);
    tokio::time::sleep(time).await;
    shared.is_measuring.store(false, Relaxed);
    Measured {
        elapsed: started.elapsed(),
        writes: shared.writes.load(Relaxed) - writes_before,
        cpu: cpu_time().zip(cpu_before).map(|(after, before)| after.saturating_sub(before)),
        memory: memory_bytes(),
        memory_of_nodes: memory_of_nodes(context).await,
    }
}

/// The values that a watch of either kind delivers.
type Values = BoxStream<'static, Result<Option<Bytes>, Error>>;

fn values_of_states(watch: StateWatch) -> Values {
    watch.map_ok(|state| state.value().cloned()).boxed()
}

fn values_of_events(watch: EventWatch) -> Values {
    let value = |change| match change {
        Change::Event(event) => event.value,
        Change::Resynced(_) => None,
    };
    watch.map_ok(value).boxed()
}

/// The watches of one connection, once all of them are registered.
async fn begin(
    group: &Group,
    keys: &[String],
    args: &BenchArgs,
    connection: u32,
) -> Result<Vec<Values>, CommandError> {
    let mine = |at: &u32| u64::from(*at) * u64::from(args.connections) / u64::from(args.watchers);
    let numbers: Vec<u32> = (0..args.watchers).filter(|at| mine(at) == u64::from(connection)).collect();
    let mut all = Vec::new();
    for part in numbers.chunks(BEGUN_AT_ONCE) {
        let keys = part.iter().map(|at| &keys[*at as usize % keys.len()]);
        if args.states {
            keys.for_each(|key| all.push(values_of_states(group.watch(key))));
            continue;
        }
        let mut watches: Vec<EventWatch> = keys.map(|key| group.watch_events(key).start()).collect();
        try_join_all(watches.iter_mut().map(EventWatch::begun)).await?;
        watches.into_iter().for_each(|watch| all.push(values_of_events(watch)));
    }
    Ok(all)
}

/// The deliveries that one connection received during the measurement.
struct Received {
    latencies: Histogram<u64>,
    deliveries: u64,
    early: u64,
    missing: u64,
}

impl Received {
    fn new() -> Received {
        Received { latencies: histogram(), deliveries: 0, early: 0, missing: 0 }
    }

    fn add(&mut self, other: &Received) {
        // Both have the same bounds.
        let _ = self.latencies.add(&other.latencies);
        self.deliveries += other.deliveries;
        self.early += other.early;
        self.missing += other.missing;
    }

    fn record(&mut self, shared: &Shared, value: Option<&Bytes>) {
        if !shared.is_measuring.load(Relaxed) {
            return;
        }
        let number =
            value.and_then(|value| value.first_chunk::<8>()).map(|number| u64::from_le_bytes(*number));
        let Some(write) = number.and_then(|number| shared.acknowledged.get(number as usize)) else {
            self.missing += 1;
            return;
        };
        self.deliveries += 1;
        match write.load(Relaxed) {
            0 => {
                self.early += 1;
                self.latencies.saturating_record(0);
            }
            acknowledged => self.latencies.saturating_record(shared.now_ns().saturating_sub(acknowledged)),
        }
    }
}

async fn listen(watches: Vec<Values>, shared: Arc<Shared>, mut is_over: Receiver<bool>) -> Received {
    // There is no contention for this lock, because one task reads all watches of a connection.
    let received = Mutex::new(Received::new());
    let read = async |mut values: Values| {
        while let Some(value) = values.next().await {
            match value {
                Ok(value) => received.lock().record(&shared, value.as_ref()),
                Err(_) => received.lock().missing += 1,
            }
        }
    };
    let all: FuturesUnordered<_> = watches.into_iter().map(read).collect();
    tokio::select! {
        () = all.collect() => {}
        _ = is_over.changed() => {}
    }
    received.into_inner()
}

/// Writes the keys round-robin, at a fixed rate.
async fn write(
    group: Group,
    keys: Vec<String>,
    shared: Arc<Shared>,
    args: BenchArgs,
    rate: u64,
    is_over: Receiver<bool>,
) {
    let mut value = vec![0; (args.value_bytes as usize).max(8)];
    let mut tick = tokio::time::interval(WRITE_TICK);
    let begin = Instant::now();
    for number in 0..shared.acknowledged.len() as u64 {
        while number >= (begin.elapsed().as_secs_f64() * rate as f64) as u64 {
            tick.tick().await;
        }
        if *is_over.borrow() {
            return;
        }
        group.ready().await;
        value[..8].copy_from_slice(&number.to_le_bytes());
        let shared = shared.clone();
        let key = &keys[number as usize % keys.len()];
        group.submit(&Op::new(Kind::Put, key.as_bytes(), &value), move |outcome| match outcome {
            Ok(_) => {
                shared.acknowledged[number as usize].store(shared.now_ns(), Relaxed);
                shared.writes.fetch_add(1, Relaxed);
            }
            Err(_) => drop(shared.failed.fetch_add(1, Relaxed)),
        });
    }
}

/// Memory of all nodes together, while they still serve the watches; None if it is unknown for one of them.
async fn memory_of_nodes(context: &Context) -> Option<u64> {
    let nodes = context.admin().nodes().await.ok()?;
    let present = nodes.into_iter().filter(|node| !node.tombstone);
    present.map(|node| Some(node.identity.ok()?.memory_bytes).filter(|bytes| *bytes > 0)).sum()
}

/// Memory of this process, if the system reports it.
fn memory_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib << 10)
}

/// The output of `bench watch`.
#[derive(Serialize)]
struct WatchReport {
    watchers: u32,
    connections: u32,
    watched_keys: u32,
    mode: &'static str,
    value_bytes: u32,
    seconds: f64,
    writes_per_second: f64,
    failed_writes: u64,
    deliveries_per_second: f64,
    /// Deliveries that arrived before the acknowledgement of the write. They count with a latency of 0.
    early_percent: f64,
    /// Deliveries without a value: resyncs and errors.
    missing: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    latency: Option<Latency>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_cpu_cores: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_memory_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node_memory_bytes: Option<u64>,
}

fn report(args: &BenchArgs, shared: &Shared, received: &Received, measured: &Measured) -> WatchReport {
    let seconds = measured.elapsed.as_secs_f64();
    let hundredths = |figure: f64| (figure * 100.0).round() / 100.0;
    WatchReport {
        watchers: args.watchers,
        connections: args.connections,
        watched_keys: args.watched_keys,
        mode: if args.states { "states" } else { "events" },
        value_bytes: args.value_bytes.max(8),
        seconds: hundredths(seconds),
        writes_per_second: (measured.writes as f64 / seconds).round(),
        failed_writes: shared.failed.load(Relaxed),
        deliveries_per_second: (received.deliveries as f64 / seconds).round(),
        early_percent: hundredths(100.0 * received.early as f64 / received.deliveries.max(1) as f64),
        missing: received.missing,
        latency: Latency::of(&received.latencies),
        client_cpu_cores: measured.cpu.map(|cpu| hundredths(cpu.as_secs_f64() / seconds)),
        client_memory_bytes: measured.memory,
        node_memory_bytes: measured.memory_of_nodes,
    }
}

impl Report for WatchReport {
    fn text(&self) -> String {
        let mut rows = vec![
            ("watches", format!("{} ({}) over {} connections", self.watchers, self.mode, self.connections)),
            ("keys", self.watched_keys.to_string()),
            ("writes/s", format!("{} ({} failed)", self.writes_per_second, self.failed_writes)),
            ("deliveries/s", self.deliveries_per_second.to_string()),
            ("before the acknowledgement", format!("{} %", self.early_percent)),
        ];
        if let Some(latency) = &self.latency {
            rows.push(("after the acknowledgement", latency.text()));
        }
        if let Some(cores) = self.client_cpu_cores {
            rows.push(("CPU of the clients", format!("{cores} cores")));
        }
        if let Some(bytes) = self.client_memory_bytes {
            rows.push(("memory of the clients", size(bytes)));
        }
        if let Some(bytes) = self.node_memory_bytes {
            rows.push(("memory of the nodes", size(bytes)));
        }
        pairs(&rows)
    }
}
