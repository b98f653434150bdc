//! Log output and the metrics registry.

use crate::clock;
use crate::counter::Subtract;
use dtkv_host::stderr;
use parking_lot::Mutex;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Encoder, IntCounter, IntGauge, Registry, TextEncoder};
use std::io::IsTerminal;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::util::SubscriberInitExt;

const OPENRAFT_LEVELS: &str =
    "openraft=error,openraft::raft::raft_inner=off,openraft::core::heartbeat::worker=off";

/// Starts the log output of the process; later calls have no effect.
///
/// openraft has a level of its own, because it logs every step of every group at `info`, and every message to a lost
/// peer at `warn`; `openraft=info` in `filter` raises it. Two of its modules are off: they log nothing but an error for
/// each message that arrives while a replica stops.
///
/// # Errors
/// When `filter` is not a log filter.
pub fn init_log(filter: &str, json: bool) -> Result<(), tracing_subscriber::filter::ParseError> {
    let filter: EnvFilter = format!("{OPENRAFT_LEVELS},{filter}").parse()?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| stderr::Writer);
    let builder = builder.with_ansi(std::io::stderr().is_terminal());
    stderr::report_gaps_with(|lines| {
        tracing::error!(lines, "dropped log lines that standard error did not accept")
    });
    // Keeps the subscriber of a test or of an embedding program.
    let _ = if json { builder.json().finish().try_init() } else { builder.finish().try_init() };
    Ok(())
}

/// A registry with the metrics of the process: memory, open files, threads, uptime, panics and lost log lines.
pub fn registry() -> Registry {
    let registry = Registry::new();
    register(&registry, Box::new(ProcessCollector::new()));
    let dropped = "Log lines that were lost, because standard error was too slow or failed.";
    register(
        &registry,
        Box::new(PulledCounter::new("dtkv_log_lines_dropped_total", dropped, stderr::dropped_lines)),
    );
    let panics = "Panics in the process, whatever they stopped. Each one is a bug.";
    register(&registry, Box::new(PulledCounter::new("dtkv_process_panics_total", panics, stderr::panics)));
    registry
}

/// Registers a collector with a fixed name. A duplicate name is a bug that costs the metric, not the node.
pub fn register(registry: &Registry, collector: Box<dyn Collector>) {
    if let Err(error) = registry.register(collector) {
        tracing::error!(%error, "cannot register a metric");
    }
}

/// Registers a metric with a fixed name, and returns it.
pub fn registered<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    let metric = metric.expect("a valid name");
    register(registry, Box::new(metric.clone()));
    metric
}

/// Renders all metrics in Prometheus' text format.
pub fn render(registry: &Registry) -> Vec<u8> {
    let mut text = Vec::new();
    if let Err(error) = TextEncoder::new().encode(&registry.gather(), &mut text) {
        tracing::error!(%error, "cannot encode the metrics");
    }
    text
}

/// A counter whose value is kept elsewhere.
struct PulledCounter {
    counter: IntCounter,
    scraping: Mutex<()>,
    read: fn() -> u64,
}

impl PulledCounter {
    fn new(name: &str, help: &str, read: fn() -> u64) -> PulledCounter {
        let counter = IntCounter::new(name, help).expect("a metric's name and help are constants");
        PulledCounter { counter, scraping: Mutex::default(), read }
    }
}

impl Collector for PulledCounter {
    fn desc(&self) -> Vec<&Desc> {
        self.counter.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // Two scrapes at once must not both add the increase.
        let _scraping = self.scraping.lock();
        self.counter.inc_by((self.read)() - self.counter.get());
        self.counter.collect()
    }
}

/// Metrics of this process, as the operating system reports them.
struct ProcessCollector {
    started: Instant,
    resident_bytes: IntGauge,
    open_files: IntGauge,
    threads: IntGauge,
    uptime_seconds: IntGauge,
}

impl ProcessCollector {
    fn new() -> ProcessCollector {
        ProcessCollector {
            started: clock::now(),
            resident_bytes: gauge(
                "dtkv_process_resident_bytes",
                "Resident memory of the process, without pages of files.",
            ),
            open_files: gauge("dtkv_process_open_files", "Open file descriptors."),
            threads: gauge("dtkv_process_threads", "Threads of the process."),
            uptime_seconds: gauge("dtkv_process_uptime_seconds", "Time since the process started."),
        }
    }

    fn gauges(&self) -> [&IntGauge; 4] {
        [&self.resident_bytes, &self.open_files, &self.threads, &self.uptime_seconds]
    }
}

/// Creates a gauge; the name is a constant.
fn gauge(name: &str, help: &str) -> IntGauge {
    IntGauge::new(name, help).expect("a metric's name and help are constants")
}

impl Collector for ProcessCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let status = process_status();
        self.resident_bytes.set(resident_bytes(&status));
        self.threads.set(status_number(&status, "Threads:"));
        let files = std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
        self.open_files.set(files as i64);
        self.uptime_seconds.set(clock::now().duration_since(self.started).as_secs() as i64);
        self.gauges().into_iter().flat_map(Collector::collect).collect()
    }
}

fn process_status() -> String {
    if dtkv_host::is_simulated() {
        return String::new();
    }
    std::fs::read_to_string("/proc/self/status").unwrap_or_default()
}

/// Anonymous resident memory. Pages of files are left out: a small node maps its tables, and the system can drop those
/// pages.
fn resident_bytes(status: &str) -> i64 {
    status_number(status, "RssAnon:") * 1024
}

/// Nodes in this process; `dtkv-node dev` runs several.
static NODES: AtomicU64 = AtomicU64::new(0);

/// A node's equal share of the memory of its process.
pub struct MemoryShare(());

impl MemoryShare {
    /// Counts one more node until the share is dropped.
    pub fn take() -> MemoryShare {
        NODES.fetch_add(1, Ordering::Relaxed);
        MemoryShare(())
    }

    /// Resident bytes; 0 if the system does not report them.
    pub fn bytes(&self) -> u64 {
        let all = u64::try_from(resident_bytes(&process_status())).unwrap_or(0);
        all / NODES.load(Ordering::Relaxed).max(1)
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        NODES.subtract(1, Ordering::Relaxed);
    }
}

/// The number after a name in `/proc/self/status`; 0 if the name is missing.
fn status_number(status: &str, name: &str) -> i64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_shows_the_process() {
        let text = String::from_utf8(render(&registry())).expect("text");
        let line =
            text.lines().find(|line| line.starts_with("dtkv_process_resident_bytes ")).expect("a line");
        let bytes: i64 = line.split(' ').nth(1).expect("a number").parse().expect("a number");
        assert!(bytes > 64 << 10, "{line}");
    }

    #[test]
    fn a_bad_filter_is_refused() {
        assert!(init_log("dtkv=loud", false).is_err());
    }
}
