//! Metrics of the service. The labels are methods and reasons, which are fixed sets, and keyspaces.

pub(crate) mod latency;
pub(crate) mod splits;
pub(crate) mod traffic;

use crate::admission::Access;
use crate::errors;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::telemetry::register;
use dtkv_node_net::accept::AcceptMetrics;
use latency::LatencyCounts;
use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
};
use splits::SplitMetrics;
use std::sync::Arc;
use std::time::Instant;
use traffic::Traffic;

/// Buckets from 50 us to 10 s.
const SECONDS: [f64; 14] =
    [0.00005, 0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.2, 1.0, 5.0, 10.0];

/// Metrics of the service. Cheap to clone.
#[derive(Clone)]
pub struct ServiceMetrics {
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    frames: [FrameMetrics; 2],
    frames_refused: IntCounterVec,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) splits: SplitMetrics,
    streams: IntGauge,
    forwarded: IntCounterVec,
    /// Time from forwarding a unary call to its answer.
    pub forward_seconds: HistogramVec,
    /// Linearizable reads that this node has answered as a follower.
    pub follower_reads: IntCounter,
    /// How often this node has asked its peers where a group is.
    pub lookups: IntCounter,
    /// Responses of the HTTP API, by status.
    pub http_responses: IntCounterVec,
    /// Requests that were refused for the quota of a keyspace.
    pub quota_refusals: IntCounterVec,
    /// Connections of clients.
    pub accept: AcceptMetrics,
    /// Bytes of requests and responses in flight; set at each scrape.
    pub inflight_bytes: IntGauge,
    /// Bytes that client connections hold; set at each scrape.
    pub connection_bytes: IntGauge,
}

#[derive(Clone)]
struct FrameMetrics {
    frames: IntCounter,
    operations: IntCounter,
    seconds: Histogram,
    latency: Arc<LatencyCounts>,
}

/// Adds one to a gauge until it is dropped.
pub struct GaugeGuard(IntGauge);

impl GaugeGuard {
    pub(crate) fn new(gauge: &IntGauge) -> GaugeGuard {
        gauge.inc();
        GaugeGuard(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Measures a unary call until it ends. A call that the client gives up counts as cancelled.
pub struct CallTimer<'a> {
    metrics: &'a ServiceMetrics,
    method: &'static str,
    started: Instant,
    outcome: &'static str,
    /// Set for a call on keys that the store has answered.
    pub(crate) access: Option<Access>,
}

impl CallTimer<'_> {
    /// Records the outcome.
    pub fn ended<T>(&mut self, result: &Result<T, Failure>) {
        self.outcome = outcome(result);
    }
}

fn outcome<T>(result: &Result<T, Failure>) -> &'static str {
    result.as_ref().map_or_else(|failure| errors::label(failure.reason), |_| "ok")
}

impl Drop for CallTimer<'_> {
    fn drop(&mut self) {
        let seconds = clock::now().duration_since(self.started).as_secs_f64();
        self.metrics.requests.with_label_values(&[self.method, self.outcome]).inc();
        self.metrics.request_seconds.with_label_values(&[self.method]).observe(seconds);
        self.access.into_iter().for_each(|access| self.metrics.latency(access).add(1, seconds));
    }
}

impl ServiceMetrics {
    pub fn register(registry: &Registry) -> ServiceMetrics {
        let frames = counters("dtkv_service_frames_total", "Frames answered, by access.", &["access"]);
        let operations = counters(
            "dtkv_service_operations_total",
            "Operations in frames answered, by access.",
            &["access"],
        );
        let seconds = histograms(
            "dtkv_service_frame_seconds",
            "Time from the arrival of a frame to its answer.",
            "access",
        );
        let of = |access: &str| FrameMetrics {
            frames: frames.with_label_values(&[access]),
            operations: operations.with_label_values(&[access]),
            seconds: seconds.with_label_values(&[access]),
            latency: Arc::default(),
        };
        let metrics = ServiceMetrics {
            requests: counters(
                "dtkv_service_requests_total",
                "Unary calls by method and outcome: ok, or the reason of the failure.",
                &["method", "outcome"],
            ),
            request_seconds: histograms("dtkv_service_request_seconds", "Duration of unary calls.", "method"),
            frames: [of("write"), of("read")],
            frames_refused: counters(
                "dtkv_service_frames_refused_total",
                "Frames that got no answer from the store, by reason.",
                &["reason"],
            ),
            traffic: Arc::default(),
            splits: SplitMetrics::register(registry),
            streams: gauge("dtkv_service_streams", "Open frame streams."),
            forwarded: counters(
                "dtkv_service_forwarded_total",
                "Attempts to forward a call to another node, by method and outcome. A watch counts once for each response.",
                &["method", "outcome"],
            ),
            forward_seconds: histograms(
                "dtkv_service_forward_seconds",
                "Time from forwarding a unary call to its answer.",
                "method",
            ),
            follower_reads: counter(
                "dtkv_service_follower_reads_total",
                "Linearizable reads that this node answered as a follower, instead of forwarding them.",
            ),
            lookups: counter(
                "dtkv_service_group_lookups_total",
                "Times that this node asked the others where a group is.",
            ),
            http_responses: counters(
                "dtkv_service_http_responses_total",
                "Responses of the HTTP API and the console, by status.",
                &["status"],
            ),
            quota_refusals: counters(
                "dtkv_keyspace_quota_refusals_total",
                "Calls and frames that were refused because their keyspace had reached its quota.",
                &["keyspace"],
            ),
            accept: AcceptMetrics {
                open: gauge("dtkv_service_connections", "Open client connections."),
                refused: counter(
                    "dtkv_service_connections_refused_total",
                    "Client connections that were closed because there were too many or their handshake took too long.",
                ),
            },
            connection_bytes: gauge(
                "dtkv_service_connection_bytes",
                "Bytes of requests that are still arriving, and of responses that clients have not read.",
            ),
            inflight_bytes: gauge(
                "dtkv_service_inflight_bytes",
                "Bytes of requests and responses in flight.",
            ),
        };
        register(registry, Box::new(frames));
        register(registry, Box::new(operations));
        register(registry, Box::new(seconds));
        metrics.register_own(registry);
        metrics
    }

    fn register_own(&self, registry: &Registry) {
        let all: [Box<dyn Collector>; 14] = [
            Box::new(self.follower_reads.clone()),
            Box::new(self.quota_refusals.clone()),
            Box::new(self.http_responses.clone()),
            Box::new(self.requests.clone()),
            Box::new(self.request_seconds.clone()),
            Box::new(self.frames_refused.clone()),
            Box::new(self.streams.clone()),
            Box::new(self.forwarded.clone()),
            Box::new(self.forward_seconds.clone()),
            Box::new(self.lookups.clone()),
            Box::new(self.accept.open.clone()),
            Box::new(self.accept.refused.clone()),
            Box::new(self.inflight_bytes.clone()),
            Box::new(self.connection_bytes.clone()),
        ];
        for collector in all {
            register(registry, collector);
        }
    }

    pub fn call(&self, method: &'static str) -> CallTimer<'_> {
        CallTimer { metrics: self, method, started: clock::now(), outcome: "cancelled", access: None }
    }

    /// Counts an attempt to forward a call.
    pub fn forwarded<T>(&self, method: &'static str, result: &Result<T, Failure>) {
        self.forwarded.with_label_values(&[method, outcome(result)]).inc();
    }

    /// Counts an answered frame.
    pub fn frame(&self, group: u32, access: Access, count: u32, started: Instant, failure: Option<&Failure>) {
        self.traffic.add(group, count, failure);
        if let Some(failure) = failure {
            self.frames_refused.with_label_values(&[errors::label(failure.reason)]).inc();
            return;
        }
        let metrics = &self.frames[usize::from(access == Access::Read)];
        metrics.frames.inc();
        metrics.operations.inc_by(count.into());
        let seconds = clock::now().duration_since(started).as_secs_f64();
        metrics.seconds.observe(seconds);
        metrics.latency.add(count, seconds);
    }

    /// The operations in frames and unary calls since the last sample of the history.
    pub(crate) fn latency(&self, access: Access) -> &LatencyCounts {
        &self.frames[usize::from(access == Access::Read)].latency
    }

    /// Counts an open stream until the result is dropped.
    pub fn stream(&self) -> GaugeGuard {
        GaugeGuard::new(&self.streams)
    }
}

fn counters(name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    IntCounterVec::new(Opts::new(name, help), labels).expect("a metric's name and labels are constants")
}

fn counter(name: &str, help: &str) -> IntCounter {
    IntCounter::new(name, help).expect("a metric's name is a constant")
}

fn gauge(name: &str, help: &str) -> IntGauge {
    IntGauge::new(name, help).expect("a metric's name is a constant")
}

fn histograms(name: &str, help: &str, label: &str) -> HistogramVec {
    let options = HistogramOpts::new(name, help).buckets(SECONDS.to_vec());
    HistogramVec::new(options, &[label]).expect("a metric's name and labels are constants")
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::failure::Limit;
    use dtkv_node_base::telemetry::render;

    #[test]
    fn calls_and_frames_are_counted_by_outcome() {
        let registry = Registry::new();
        let metrics = ServiceMetrics::register(&registry);
        let mut call = metrics.call("Put");
        call.ended(&Ok::<(), Failure>(()));
        drop(call);
        drop(metrics.call("Put"));
        metrics.frame(1, Access::Read, 64, clock::now(), None);
        metrics.frame(
            1,
            Access::Write,
            64,
            clock::now(),
            Some(&Failure::overloaded(Limit::DiskQueue, "full", 1)),
        );
        let _stream = metrics.stream();
        let text = String::from_utf8(render(&registry)).expect("text");
        for line in [
            "dtkv_service_requests_total{method=\"Put\",outcome=\"ok\"} 1",
            "dtkv_service_requests_total{method=\"Put\",outcome=\"cancelled\"} 1",
            "dtkv_service_operations_total{access=\"read\"} 64",
            "dtkv_service_operations_total{access=\"write\"} 0",
            "dtkv_service_frames_refused_total{reason=\"overloaded\"} 1",
            "dtkv_service_streams 1",
            "dtkv_keyspace_split_attempts_total{outcome=\"aborted\"} 0",
        ] {
            assert!(text.contains(line), "no {line:?} in\n{text}");
        }
    }
}
