//! Findings about the environment of a node: disks, DNS, clocks, clones and connections.

use super::*;
use dtkv_contract::v1;

impl Cluster {
    /// Gives each node working links, with the offsets between these wall clocks.
    fn set_clocks(&mut self, clocks_ms: [i64; 3]) {
        for (from, own_ms) in (1..).zip(clocks_ms) {
            let link = |(node_id, ms): (u64, i64)| PeerLink {
                node_id,
                connected: true,
                clock_offset_ms: Some(ms - own_ms),
                ..Default::default()
            };
            self.health(from).links = (1..).zip(clocks_ms).filter(|(to, _)| *to != from).map(link).collect();
        }
    }
}

#[test]
fn slow_syncs_are_named_as_the_cause_of_a_missing_leader() {
    let mut cluster = Cluster::new();
    cluster.health(2).sync_ms = SLOW_SYNC_MS - 1;
    cluster.check(true, &[]);
    cluster.health(2).sync_ms = 1_000;
    cluster.health(3).sync_ms = 1_000;
    let second = (SyncsSlow, "n2 has a slow disk: a sync takes 1 s.");
    let third = (SyncsSlow, "n3");
    cluster.check(true, &[second, third]);

    cluster.kill(1);
    let leaderless = (NoLeader, "100 groups cannot elect a leader, because the syncs of n2 and n3 are slow.");
    let health = cluster.check(false, &[leaderless, (NodeDown, "n1"), second, third]);
    assert_eq!(health.findings[0].advice, health.findings[2].advice);
}

#[test]
fn a_link_that_fails_for_dns_gets_the_advice_for_dns() {
    let mut cluster = Cluster::new();
    let link = cluster.cut(1, 2);
    link.failure = "deadline has elapsed".into();
    link.lookup_problem = "the lookup took 5 s".into();
    let broken = (CannotConnect, "n1 cannot open connections to n2 (the lookup took 5 s).");
    assert!(cluster.check(true, &[broken]).findings[0].advice.contains("name servers"));
}

#[test]
fn a_silent_node_gets_the_advice_for_dns_only_if_its_lookup_has_failed() {
    for (cause, is_dns) in [
        ("kv3:9332 cannot be reached: the DNS lookup of kv3 has failed: Name or service not known", true),
        ("kv3:9332 cannot be reached: DNS has no address for kv3", true),
        ("kv3:9332 cannot be reached: 1024 DNS lookups are running, which is the limit", true),
        ("kv3:9332 did not answer within 2000 ms (the DNS lookup of kv3 has had no answer for 2.0s)", true),
        ("kv3:9332 did not answer within 2000 ms (the DNS lookup of kv3 took 1.2s)", false),
        ("kv3:9332 cannot be reached: Connection refused", false),
        ("", false),
    ] {
        let mut cluster = Cluster::new();
        cluster.lose(3, NodeReport::Silent(cause.into()));
        let health = cluster.check(true, &[(NodeDown, "n3 does not respond, which affects 100 groups")]);
        let Finding { text, advice, .. } = &health.findings[0];
        assert!(text.contains(cause), "{text}");
        assert_eq!(advice.contains("name servers"), is_dns, "{cause}: {advice}");
        assert_eq!(advice.contains("the network"), !is_dns, "{cause}: {advice}");
    }
}

#[test]
fn slow_dns_is_reported_while_links_work_but_not_for_a_node_that_was_just_down() {
    let mut cluster = Cluster::new();
    cluster.set_clocks([0; 3]);
    cluster.health(1).links[1].lookup_problem = "no such name".into();
    cluster.check(true, &[(DnsProblem, "n1 has trouble resolving the names of n3: no such name.")]);
    cluster.node(3).uptime_ms = 10_000;
    cluster.check(true, &[]);
}

#[test]
fn the_clock_that_differs_from_most_is_reported() {
    let mut cluster = Cluster::new();
    cluster.set_clocks([0, 400, -600]);
    cluster.check(true, &[]);
    cluster.set_clocks([0, 10, 3_000]);
    cluster.check(true, &[(ClockOffset, "n3 has a wall clock that is 2 s ahead of that of n2.")]);
    cluster.set_clocks([-5_000, 0, 0]);
    cluster.check(true, &[(ClockOffset, "n1 has a wall clock that is 5 s behind that of n2.")]);
    cluster.set_clocks([-5_000, 0, 5_000]);
    cluster.check(true, &[(ClockOffset, "n1"), (ClockOffset, "n2"), (ClockOffset, "n3")]);
}

#[test]
fn a_clone_is_one_finding_with_both_addresses() {
    let mut cluster = Cluster::new();
    let duplicate =
        v1::DuplicateNode { node_id: 3, accepted_address: "a:1".into(), refused_address: "b:1".into() };
    cluster.health(1).duplicates.push(duplicate.clone());
    cluster.health(2).duplicates.push(duplicate);
    let text = "n3 runs twice: its peers accept the one at a:1 and refuse the one at b:1.";
    assert_eq!(cluster.check(true, &[(DuplicateNode, text)]).node_warnings[&3].len(), 1);
}

#[test]
fn the_refused_process_gets_the_advice_for_a_clone() {
    let mut cluster = Cluster::new();
    cluster.health(3).fenced = true;
    cluster.cut(3, 1);
    let health = cluster.check(true, &[(CannotConnect, "n3 cannot open connections to n1.")]);
    assert!(health.findings[0].advice.contains("A copy of a cluster"));
}

#[test]
fn connections_are_reported_before_their_limit() {
    let mut cluster = Cluster::new();
    cluster.health(1).connections = 79;
    cluster.check(true, &[]);
    cluster.health(1).connections_max = 100;
    cluster.check(true, &[]);
    cluster.health(1).connections = 80;
    cluster.check(true, &[(ConnectionsNearLimit, "n1 has 80 of 100 client connections open.")]);
}

#[test]
fn a_background_error_of_rocksdb_is_an_error() {
    let mut cluster = Cluster::new();
    cluster.health(2).storage_problem = "no space left".into();
    let health =
        cluster.check(true, &[(StorageError, "n2 cannot flush or compact its data: no space left.")]);
    assert_eq!(health.findings[0].severity, Severity::Error);
}
