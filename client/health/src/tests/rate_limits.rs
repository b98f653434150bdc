//! Rates and rate limits of keyspaces.

use super::Cluster;
use crate::FindingKind::RateLimitsNotEnforced;
use crate::{KeyspaceView, Reports, assess};
use dtkv_contract::v1::{Keyspace, KeyspaceActivity, ListKeyspacesResponse, RateLimits};

const LIMITS: RateLimits = RateLimits { number: 1, operations_per_second: 1_000, bytes_per_second: 10 << 20 };

fn reports(cluster: &Cluster, rate_limits: &[RateLimits]) -> Reports {
    let carts = Keyspace { name: "carts".into(), number: 1, shards: 1, ..Default::default() };
    cluster.reports().with_keyspaces(ListKeyspacesResponse {
        keyspaces: vec![carts],
        rate_limits: rate_limits.to_vec(),
        ..Default::default()
    })
}

#[test]
fn an_older_node_is_a_finding_only_while_a_keyspace_has_limits() {
    let mut cluster = Cluster::new();
    cluster.health(1).enforces_rate_limits = true;
    cluster.kill(3);
    let texts = |limits: &[RateLimits]| {
        let findings = assess(&reports(&cluster, limits)).findings.into_iter();
        Vec::from_iter(findings.filter(|it| it.kind == RateLimitsNotEnforced).map(|it| it.text))
    };
    assert_eq!(texts(&[LIMITS]), ["n2 does not enforce the rate limits of keyspace carts."]);
    assert!(texts(&[]).is_empty());
    assert!(texts(&[RateLimits { number: 2, ..LIMITS }]).is_empty());
}

#[test]
fn views_add_up_the_rates_of_the_nodes_and_show_the_limits() {
    let mut cluster = Cluster::new();
    for (node, operations_per_second, paced) in [(1, 1_000, true), (2, 200, false)] {
        let busy = KeyspaceActivity { number: 1, bytes_per_second: 1 << 20, ..Default::default() };
        cluster.health(node).keyspaces = vec![KeyspaceActivity { operations_per_second, paced, ..busy }];
    }
    let views = |limits: &[RateLimits]| {
        let reports = reports(&cluster, limits);
        KeyspaceView::all(&reports, &assess(&reports))
    };
    let limited = views(&[LIMITS]);
    for text in [KeyspaceView::table(&limited), limited[0].describe()] {
        for part in ["1200", "2.0 MiB", "1000 ops/s and 10.0 MiB/s", "(throttled)"] {
            assert!(text.contains(part), "{part} is missing: {text}");
        }
    }
    assert!(!KeyspaceView::table(&views(&[])).contains("LIMIT"));
}
