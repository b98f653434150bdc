//! Metrics of the operator and of the clusters that it manages.

pub mod schedules;

use crate::failure::Failure;
use dtkv_operator_decide::invariant;
use parking_lot::Mutex;
use prometheus::{
    Encoder, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry,
    TextEncoder,
};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// All metrics of the process. Cheap to clone.
#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    /// 1 while this process holds the lease.
    pub leading: IntGauge,
    /// Unix time of the last renewal of the lease.
    pub lease_renewed: IntGauge,
    /// 1 while the API server does not serve our kinds.
    pub crd_missing: IntGauge,
    refused_namespaces: IntGaugeVec,
    /// Finished reconciles.
    pub reconciles: IntCounter,
    /// The duration of reconciles.
    pub reconcile_seconds: Histogram,
    /// The metrics of backup schedules.
    pub schedules: schedules::Schedules,
    failures: IntCounterVec,
    last_success: IntGaugeVec,
    renewal_failing: IntGaugeVec,
    api_writes: IntCounterVec,
    dropped_lines: Arc<Mutex<IntCounter>>,
    store_calls: IntCounterVec,
    steps: IntCounterVec,
    refused_steps: IntCounterVec,
    condition: IntGaugeVec,
    groups: IntGaugeVec,
    nodes: IntGaugeVec,
}

/// The labels of a metric about one cluster.
const CLUSTER: [&str; 2] = ["namespace", "cluster"];

impl Default for Metrics {
    fn default() -> Metrics {
        let registry = Registry::new();
        let r = &registry;
        let metrics = Metrics {
            leading: gauge(r, "dtkv_operator_leading", "1 while this process holds the lease."),
            lease_renewed: gauge(
                r,
                "dtkv_operator_lease_renewed_timestamp_seconds",
                "When this process last renewed the lease.",
            ),
            crd_missing: gauge(
                r,
                "dtkv_operator_crd_missing",
                "1 while the API server does not serve the kinds of dtkv.dev.",
            ),
            refused_namespaces: gauges(
                r,
                "dtkv_operator_namespace_refused",
                "1 while the API server refuses to let the operator read the clusters of a namespace.",
                &["namespace"],
            ),
            reconciles: counter(r, "dtkv_operator_reconciles_total", "Finished reconciles."),
            reconcile_seconds: histogram(
                r,
                "dtkv_operator_reconcile_duration_seconds",
                "Duration of a reconcile.",
            ),
            failures: counters(
                r,
                "dtkv_operator_reconcile_failures_total",
                "Reconciles that failed, by reason.",
                &["reason"],
            ),
            last_success: gauges(
                r,
                "dtkv_operator_last_success_timestamp_seconds",
                "When a cluster was last reconciled successfully.",
                &CLUSTER,
            ),
            renewal_failing: gauges(
                r,
                "dtkv_operator_certificate_renewal_failing",
                "1 while a certificate of a node, of a client or of the operator cannot be issued or renewed.",
                &CLUSTER,
            ),
            dropped_lines: Arc::new(Mutex::new(counter(
                r,
                "dtkv_operator_log_lines_dropped_total",
                "Log lines that were lost, because standard error was too slow or failed.",
            ))),
            api_writes: counters(
                r,
                "dtkv_operator_api_writes_total",
                "Writes to the API server, by verb and kind.",
                &["verb", "kind"],
            ),
            store_calls: counters(
                r,
                "dtkv_operator_store_calls_total",
                "Calls to store nodes, by method and outcome (ok, refused, unknown).",
                &["method", "outcome"],
            ),
            steps: counters(
                r,
                "dtkv_operator_steps_total",
                "Steps, by name and outcome (done, failed).",
                &["step", "outcome"],
            ),
            refused_steps: counters(
                r,
                "dtkv_operator_refused_steps_total",
                "Steps that an invariant prevented, by invariant. Each one is a bug in the operator's decisions.",
                &["invariant"],
            ),
            condition: gauges(
                r,
                "dtkv_operator_condition",
                "Condition of a cluster: 1 true, 0 false, -1 unknown.",
                &["namespace", "cluster", "type"],
            ),
            groups: gauges(
                r,
                "dtkv_operator_groups",
                "Groups of a cluster, by state.",
                &["namespace", "cluster", "state"],
            ),
            nodes: gauges(
                r,
                "dtkv_operator_nodes",
                "Nodes of a cluster, by state.",
                &["namespace", "cluster", "state"],
            ),
            schedules: schedules::Schedules::new(r),
            registry,
        };
        metrics.begin();
        metrics
    }
}

impl Metrics {
    /// Initializes the counters to 0. Otherwise Prometheus' `increase` would miss the first increment, with which a
    /// counter appears.
    fn begin(&self) {
        for reason in Failure::REASONS {
            self.failures.with_label_values(&[reason]);
        }
        for (invariant, _) in invariant::CHECKS {
            self.refused_steps.with_label_values(&[invariant.to_string()]);
        }
    }

    /// Counts a failed reconcile.
    pub fn failed(&self, reason: &str) {
        self.failures.with_label_values(&[reason]).inc();
    }

    /// Reports whether the clusters of a namespace cannot be read. An empty name means all namespaces.
    pub fn refused_namespace(&self, namespace: &str, is_refused: bool) {
        self.refused_namespaces.with_label_values(&[namespace]).set(is_refused.into());
    }

    /// Initializes the last-success time of a new cluster, so that an alert fires even if no reconcile ever succeeds.
    pub fn tracked(&self, namespace: &str, cluster: &str) {
        self.succeeded(namespace, cluster);
    }

    /// Records a successful reconcile.
    pub fn succeeded(&self, namespace: &str, cluster: &str) {
        self.last_success.with_label_values(&[namespace, cluster]).set(unix_seconds());
    }

    /// Records that this process holds the Lease.
    pub fn renewed(&self) {
        self.leading.set(1);
        self.lease_renewed.set(unix_seconds());
    }

    /// Counts a write to the API server.
    pub fn wrote(&self, verb: &str, kind: &str) {
        self.api_writes.with_label_values(&[verb, kind]).inc();
    }

    /// Counts a call to a store node.
    pub fn called(&self, method: &str, outcome: &str) {
        self.store_calls.with_label_values(&[method, outcome]).inc();
    }

    /// Counts an attempted step.
    pub fn stepped(&self, step: &str, is_done: bool) {
        self.steps.with_label_values(&[step, if is_done { "done" } else { "failed" }]).inc();
    }

    /// Counts a step that an invariant prevented.
    pub fn refused(&self, invariant: &str) {
        self.refused_steps.with_label_values(&[invariant]).inc();
    }

    /// Reports a condition of a cluster: `True`, `False` or `Unknown`.
    pub fn condition(&self, namespace: &str, cluster: &str, condition: &str, status: &str) {
        let value = match status {
            "True" => 1,
            "False" => 0,
            _ => -1,
        };
        self.condition.with_label_values(&[namespace, cluster, condition]).set(value);
    }

    /// Reports whether some certificate of a cluster cannot be issued or renewed.
    pub fn renewal(&self, namespace: &str, cluster: &str, is_failing: bool) {
        self.renewal_failing.with_label_values(&[namespace, cluster]).set(is_failing.into());
    }

    /// Stops reporting a condition that a cluster no longer has.
    pub fn remove_condition(&self, namespace: &str, cluster: &str, condition: &str) {
        let _ = self.condition.remove_label_values(&[namespace, cluster, condition]);
    }

    /// Reports the number of groups in a state.
    pub fn groups(&self, namespace: &str, cluster: &str, state: &str, number: usize) {
        self.groups.with_label_values(&[namespace, cluster, state]).set(saturated(number));
    }

    /// Reports the number of nodes in a state.
    pub fn nodes(&self, namespace: &str, cluster: &str, state: &str, number: usize) {
        self.nodes.with_label_values(&[namespace, cluster, state]).set(saturated(number));
    }

    /// Removes the metrics of a deleted cluster.
    pub fn forget(&self, namespace: &str, cluster: &str) {
        let _ = self.last_success.remove_label_values(&[namespace, cluster]);
        let _ = self.renewal_failing.remove_label_values(&[namespace, cluster]);
        for family in [&self.condition, &self.groups, &self.nodes] {
            for value in values_of(family, namespace, cluster) {
                let _ = family.remove_label_values(&[namespace, cluster, &value]);
            }
        }
    }

    /// All metrics in Prometheus' text format.
    pub fn render(&self) -> Vec<u8> {
        // Locked, so that two scrapes at once do not both add the increase.
        let dropped_lines = self.dropped_lines.lock();
        dropped_lines.inc_by(dtkv_host::stderr::dropped_lines() - dropped_lines.get());
        drop(dropped_lines);
        let mut text = Vec::new();
        if let Err(error) = TextEncoder::new().encode(&self.registry.gather(), &mut text) {
            tracing::error!(%error, "cannot encode metrics");
        }
        text
    }
}

/// The values of the third label, next to namespace and cluster.
fn values_of(family: &IntGaugeVec, namespace: &str, cluster: &str) -> Vec<String> {
    use prometheus::core::Collector;
    let families = family.collect();
    let metrics = families.iter().flat_map(|family| family.get_metric());
    let labels = metrics.map(|metric| metric.get_label());
    let of_cluster = labels.filter(|labels| {
        let has = |name: &str, value: &str| labels.iter().any(|l| l.name() == name && l.value() == value);
        has("namespace", namespace) && has("cluster", cluster)
    });
    let others = of_cluster.flat_map(|labels| labels.iter().filter(|l| !CLUSTER.contains(&l.name())));
    others.map(|label| label.value().to_owned()).collect()
}

fn saturated(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn unix_seconds() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

fn register<C: prometheus::core::Collector + Clone + 'static>(registry: &Registry, collector: C) -> C {
    if let Err(error) = registry.register(Box::new(collector.clone())) {
        tracing::error!(%error, "cannot register a metric");
    }
    collector
}

const CONSTANT: &str = "a metric's name, help and labels are constants";

fn gauge(registry: &Registry, name: &str, help: &str) -> IntGauge {
    register(registry, IntGauge::new(name, help).expect(CONSTANT))
}

fn gauges(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    register(registry, IntGaugeVec::new(Opts::new(name, help), labels).expect(CONSTANT))
}

fn counter(registry: &Registry, name: &str, help: &str) -> IntCounter {
    register(registry, IntCounter::new(name, help).expect(CONSTANT))
}

fn counters(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
    register(registry, IntCounterVec::new(Opts::new(name, help), labels).expect(CONSTANT))
}

fn histogram(registry: &Registry, name: &str, help: &str) -> Histogram {
    let buckets = vec![0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0];
    register(registry, Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets)).expect(CONSTANT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_counted_is_there_before_it_happens() {
        let text = String::from_utf8(Metrics::default().render()).expect("text");
        for line in [
            "dtkv_operator_refused_steps_total{invariant=\"I1\"} 0",
            "dtkv_operator_refused_steps_total{invariant=\"I15\"} 0",
            "dtkv_operator_reconcile_failures_total{reason=\"api_refused\"} 0",
        ] {
            assert!(text.contains(line), "{line} is not in {text}");
        }
    }

    #[test]
    fn a_cluster_that_is_gone_leaves_no_metric_behind() {
        let metrics = Metrics::default();
        for cluster in ["a", "b"] {
            metrics.succeeded("ns", cluster);
            metrics.condition("ns", cluster, "Available", "True");
            metrics.groups("ns", cluster, "healthy", 3);
        }
        metrics.forget("ns", "a");
        let text = String::from_utf8(metrics.render()).expect("text");
        assert!(!text.contains("cluster=\"a\""), "{text}");
        assert!(
            text.contains("dtkv_operator_condition{cluster=\"b\",namespace=\"ns\",type=\"Available\"} 1"),
            "{text}"
        );
    }
}
