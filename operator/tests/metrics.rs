//! Checks that every metric of an earlier release still exists, for users' dashboards and alerts, and that the
//! documentation lists the metrics.

use dtkv_checker::reference;
use dtkv_checker::released::{check, metrics};
use dtkv_operator::metrics::Metrics;

#[test]
fn the_operator_has_the_metrics_that_it_had() {
    let all = Metrics::default();
    // A metric with labels appears only once it has a value.
    all.failed("reason");
    all.refused_namespace("namespace", true);
    all.succeeded("namespace", "cluster");
    all.wrote("verb", "kind");
    all.called("method", "outcome");
    all.stepped("step", true);
    all.refused("invariant");
    all.condition("namespace", "cluster", "type", "True");
    all.renewal("namespace", "cluster", true);
    all.groups("namespace", "cluster", "state", 1);
    all.nodes("namespace", "cluster", "state", 1);
    all.schedules.set("namespace", "schedule", &Default::default());
    let text = String::from_utf8(all.render()).expect("text");
    check("operator-metrics", &metrics(&text), |_| false).expect("the released metrics");
    let clusters = [
        "dtkv_operator_certificate_",
        "dtkv_operator_condition",
        "dtkv_operator_groups",
        "dtkv_operator_nodes",
        "dtkv_operator_last_",
    ];
    let backups = ["dtkv_operator_backup_", "dtkv_operator_restore_"];
    let tables = reference::metrics(
        &text,
        &[("Clusters", &clusters), ("Backups", &backups), ("The operator itself", &[""])],
    );
    reference::check("operator/docs/reference/metrics.md", &tables).expect("the page of metrics");
}
