//! Gauges of the node's health report, so that alerts see the same measurements as findings do.

use dtkv_contract::v1::NodeHealth;
use dtkv_node_base::telemetry::register;
use prometheus::{GaugeVec, IntGauge, Opts, Registry};

pub(super) struct HealthGauges {
    unanswered: GaugeVec,
    clock_offset: GaugeVec,
    duplicates: IntGauge,
    connections_max: IntGauge,
    storage_error: IntGauge,
}

impl HealthGauges {
    pub fn register(registry: &Registry) -> HealthGauges {
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(name, help).expect("a metric's name is a constant");
            register(registry, Box::new(gauge.clone()));
            gauge
        };
        let per_peer = |name: &str, help: &str| {
            let vector =
                GaugeVec::new(Opts::new(name, help), &["peer"]).expect("a metric's name is a constant");
            register(registry, Box::new(vector.clone()));
            vector
        };
        HealthGauges {
            unanswered: per_peer(
                "dtkv_transport_unanswered_seconds",
                "How long an answer of a peer has been overdue. Removed nodes are left out.",
            ),
            clock_offset: per_peer(
                "dtkv_transport_clock_offset_seconds",
                "How far the wall clock of a peer is ahead of this node's at least; negative if it is behind.",
            ),
            duplicates: gauge(
                "dtkv_transport_duplicate_nodes",
                "Processes that this node refuses, because another one has the same identity.",
            ),
            connections_max: gauge(
                "dtkv_service_connections_max",
                "Client connections that this node accepts.",
            ),
            storage_error: gauge(
                "dtkv_engine_background_error",
                "1 while an error stops RocksDB's flushes or compactions.",
            ),
        }
    }

    /// Sets the gauges during a scrape.
    pub fn set(&self, health: &NodeHealth) {
        self.unanswered.reset();
        self.clock_offset.reset();
        for link in &health.links {
            let peer = [link.node_id.to_string()];
            self.unanswered.with_label_values(&peer).set(link.unanswered_ms as f64 / 1_000.0);
            if let Some(offset_ms) = link.clock_offset_ms {
                self.clock_offset.with_label_values(&peer).set(offset_ms as f64 / 1_000.0);
            }
        }
        self.duplicates.set(health.duplicates.len() as i64);
        self.connections_max.set(health.connections_max as i64);
        self.storage_error.set((!health.storage_problem.is_empty()).into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::v1::PeerLink;
    use dtkv_node_base::telemetry::render;

    #[test]
    fn a_removed_peer_leaves_no_series_that_could_keep_an_alert_firing() {
        let registry = Registry::new();
        let gauges = HealthGauges::register(&registry);
        let scrape = || String::from_utf8(render(&registry)).unwrap();
        let link = PeerLink {
            node_id: 3,
            unanswered_ms: 1_500,
            clock_offset_ms: Some(-2_000),
            ..Default::default()
        };
        gauges.set(&NodeHealth { links: vec![link], ..Default::default() });
        let text = scrape();
        assert!(text.contains("dtkv_transport_unanswered_seconds{peer=\"3\"} 1.5\n"), "{text}");
        assert!(text.contains("dtkv_transport_clock_offset_seconds{peer=\"3\"} -2\n"), "{text}");

        gauges.set(&NodeHealth::default());
        assert!(!scrape().contains("peer=\"3\""));
    }
}
