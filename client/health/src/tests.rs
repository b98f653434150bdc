use super::FindingKind::*;
use super::*;
use dtkv_contract::v1::{Integrity, Keyspace, PeerProgress, Role, TlsState};
use std::time::{Duration, UNIX_EPOCH};

mod generations;
mod host;
mod placement;
mod rate_limits;
mod splits;

/// Three nodes with 100 groups, all led by n1.
struct Cluster {
    nodes: BTreeMap<u64, NodeReport>,
    replicas: Vec<GroupStatus>,
}

impl Cluster {
    fn new() -> Cluster {
        let identity = IdentityResponse {
            cluster_id: "c".into(),
            uptime_ms: 60_000,
            health: Some(NodeHealth::default()),
            ..Default::default()
        };
        let replica = |group_id, node_id| GroupStatus {
            group_id,
            node_id,
            role: if node_id == 1 { Role::Leader } else { Role::Follower }.into(),
            voters: vec![1, 2, 3],
            leader_id: 1,
            ready: true,
            ..Default::default()
        };
        Cluster {
            nodes: (1..=3).map(|id| (id, NodeReport::Answered(Box::new(identity.clone())))).collect(),
            replicas: (1..=100).flat_map(|group| (1..=3).map(move |node| replica(group, node))).collect(),
        }
    }

    fn node(&mut self, id: u64) -> &mut IdentityResponse {
        let Some(NodeReport::Answered(identity)) = self.nodes.get_mut(&id) else { panic!("n{id} is silent") };
        identity
    }

    fn health(&mut self, id: u64) -> &mut NodeHealth {
        self.node(id).health.as_mut().unwrap()
    }

    fn replica(&mut self, group: u32, node: u64) -> &mut GroupStatus {
        self.replicas.iter_mut().find(|status| (status.group_id, status.node_id) == (group, node)).unwrap()
    }

    fn lose(&mut self, node: u64, report: NodeReport) {
        self.nodes.insert(node, report);
        self.replicas.retain(|status| status.node_id != node);
    }

    fn kill(&mut self, node: u64) {
        self.lose(node, NodeReport::Silent(String::new()));
    }

    fn cut(&mut self, from: u64, node_id: u64) -> &mut PeerLink {
        let links = &mut self.health(from).links;
        links.push(PeerLink { node_id, unanswered_ms: WAIT_MS_MAX + 1, ..Default::default() });
        links.last_mut().unwrap()
    }

    fn reports(&self) -> Reports {
        Reports::from_replicas(self.nodes.clone(), self.replicas.clone())
    }

    /// Checks whether g1 can commit, and the kind and the beginning of every finding.
    #[track_caller]
    fn check(&self, can_commit: bool, expected: &[(FindingKind, &str)]) -> Health {
        let health = assess(&self.reports());
        let found: Vec<_> = health.findings.iter().map(|finding| (finding.kind, &finding.text)).collect();
        assert_eq!((health.groups[&1].can_commit, found.len()), (can_commit, expected.len()), "{found:?}");
        let fits = found
            .iter()
            .zip(expected)
            .all(|(found, wanted)| found.0 == wanted.0 && found.1.starts_with(wanted.1));
        assert!(fits, "{found:?}");
        health
    }
}

#[test]
fn a_lost_node_is_one_finding_and_groups_that_cannot_serve_come_first() {
    let mut cluster = Cluster::new();
    cluster.check(true, &[]);
    cluster.lose(3, NodeReport::Silent("refused".into()));
    let down = (NodeDown, "n3 does not respond, which affects 100 groups: refused.");
    let health = cluster.check(true, &[down]);
    assert_eq!((&health.findings[0].nodes, health.findings[0].groups.len()), (&vec![3], 100));
    assert_eq!(health.node_warnings[&3], ["does not answer: refused"]);
    assert_eq!(health.groups[&7].warnings, ["n3 does not answer"]);
    cluster.kill(2);
    cluster.check(false, &[(NoQuorum, "100 groups cannot serve, because too few"), (NodeDown, "n2"), down]);
}

#[test]
fn a_leader_without_a_report_leads_and_a_lost_one_does_not() {
    let mut cluster = Cluster::new();
    cluster.lose(1, NodeReport::Outdated);
    cluster.check(true, &[(OutdatedRelease, "n1 runs a release before")]);
    cluster.kill(1);
    cluster.check(false, &[(NoLeader, "100 groups cannot serve until"), (NodeDown, "n1 does not respond")]);
}

#[test]
fn broken_links_are_named_and_stop_the_groups_that_need_them() {
    let mut cluster = Cluster::new();
    cluster.cut(1, 2);
    cluster.check(true, &[(CannotConnect, "n1 cannot open connections to n2.")]);
    cluster.cut(1, 3);
    let links = (CannotConnect, "n1 cannot open connections to n2 and n3.");
    let stuck = (NoProgress, "100 groups cannot commit, because n1 cannot open connections to n2 and n3.");
    assert_eq!(cluster.check(false, &[stuck, links]).findings[1].nodes, [1, 2, 3]);

    cluster.replica(1, 1).ready = false;
    let leaderless = (NoLeader, "g1 cannot elect a leader, because n1 cannot open connections to n2 and n3.");
    cluster.check(false, &[leaderless, (NoProgress, "99 groups"), links]);
}

#[test]
fn a_leader_behind_a_link_that_is_cut_both_ways_leads_while_another_node_hears_it() {
    let mut cluster = Cluster::new();
    cluster.kill(1);
    cluster.cut(3, 1).last_contact_ms = u64::MAX;
    *cluster.cut(2, 1) = PeerLink { node_id: 1, connected: true, unanswered_ms: 1_100, ..Default::default() };
    cluster.check(true, &[(NodeDown, "n1"), (CannotConnect, "n3 cannot open connections to n1.")]);
}

#[test]
fn unloaded_replicas_vote() {
    let mut cluster = Cluster::new();
    let unload = |cluster: &mut Cluster, node| {
        let replica = cluster.replica(1, node);
        replica.failure = "no room".into();
        replica.unloaded_bytes = 5 << 20;
        replica.ready = false;
    };
    unload(&mut cluster, 2);
    unload(&mut cluster, 3);
    let second = (ReplicaUnloaded, "n2 has no memory to load g1");
    let third = (ReplicaUnloaded, "n3");
    assert!(cluster.check(true, &[second, third]).groups[&1].warnings[0].ends_with("MiB"));
    unload(&mut cluster, 1);
    let stuck = (NoLeader, "g1 cannot elect a leader, because no sound replica fits");
    cluster.check(false, &[stuck, (ReplicaUnloaded, "n1"), second, third]);
}

#[test]
fn links_of_followers_stop_no_group() {
    let mut cluster = Cluster::new();
    cluster.cut(2, 1).connected = true;
    cluster.cut(3, 1).failure = "no such name".into();
    let expected = [
        (CannotConnect, "n3 cannot open connections to n1 (no such name)."),
        (CallsUnanswered, "n2 gets no answers from n1."),
    ];
    cluster.check(true, &expected);
}

#[test]
fn a_link_is_no_finding_while_it_may_recover_or_its_node_is_down() {
    let mut cluster = Cluster::new();
    cluster.cut(1, 2).unanswered_ms = WAIT_MS_MAX;
    cluster.cut(1, 3).last_contact_ms = WAIT_MS_MAX;
    cluster.node(3).uptime_ms = 100;
    cluster.check(true, &[]);
    cluster.kill(3);
    cluster.check(true, &[(NodeDown, "n3")]);
}

#[test]
fn a_node_that_cannot_call_the_others_does_not_take_them_for_lost() {
    let mut cluster = Cluster::new();
    for node in [1, 2] {
        cluster.cut(3, node);
        cluster.lose(node, NodeReport::OutOfReach);
    }
    let health = cluster.check(true, &[(CannotConnect, "n3 cannot open connections to n1 and n2.")]);
    assert_eq!(health.groups[&1].leader, Some(1));
}

#[test]
fn stalled_disks_are_the_cause_once_they_are_needed() {
    let mut cluster = Cluster::new();
    cluster.health(2).disk_wait_ms = WAIT_MS_MAX;
    cluster.check(true, &[]);
    cluster.health(2).disk_wait_ms = 6_000;
    let stalled = (DiskStalled, "n2 has a stalled disk: one write or sync has taken 6 s so far.");
    cluster.check(true, &[stalled]);
    cluster.health(3).disk_stalled = true;
    let stuck = (NoProgress, "100 groups cannot commit, because n2 and n3 have stalled disks.");
    cluster.check(false, &[stuck, stalled, (DiskStalled, "n3")]);
}

#[test]
fn writes_that_make_no_progress_are_a_finding_without_a_known_cause() {
    let mut cluster = Cluster::new();
    cluster.replica(1, 1).commit_wait_ms = WAIT_MS_MAX + 1;
    cluster.replica(2, 1).commit_wait_ms = WAIT_MS_MAX;
    (cluster.replica(3, 1).commit_wait_ms, cluster.replica(3, 1).ready) = (WAIT_MS_MAX, false);
    cluster.check(
        false,
        &[(NoProgress, "2 groups cannot commit, because the writes that n1 has proposed make no")],
    );
}

#[test]
fn a_full_member_stops_the_growth_of_its_groups() {
    let mut cluster = Cluster::new();
    (cluster.node(3).memory_low, cluster.node(3).memory_limit_bytes) = (true, 1 << 30);
    let full =
        (MemoryFull, "100 groups cannot grow, because n3 has nearly full memory: the limit is 1.0 GiB.");
    assert_eq!(cluster.check(true, &[full]).groups[&1].warnings, ["cannot grow: n3 has nearly full memory"]);
    (cluster.node(1).disk_low, cluster.node(2).disk_low) = (true, true);
    let leader = (DiskFull, "100 groups cannot grow, because n1 has a nearly full disk");
    cluster.check(
        true,
        &[leader, (DiskFull, "100 groups cannot grow, because n2 has a nearly full disk"), full],
    );
}

#[test]
fn replicas_that_lag_are_cut_off_or_have_failed_are_named() {
    let mut cluster = Cluster::new();
    for (group, lag) in [(1, LAG_ENTRIES_MAX + 1), (2, LAG_ENTRIES_MAX)] {
        let leader = cluster.replica(group, 1);
        leader.commit_index = 5_000;
        leader.applied_index = 5_000;
        leader.peers.push(PeerProgress { node_id: 2, match_index: 5_000 - lag, ..Default::default() });
    }
    cluster.replica(3, 2).commit_index = LAG_ENTRIES_MAX + 1;
    cluster.replica(4, 1).peers.push(PeerProgress {
        node_id: 2,
        snapshot_in_flight: true,
        ..Default::default()
    });
    let cut_off = cluster.replica(5, 2);
    cut_off.term = 9;
    cut_off.leader_id = 0;
    cut_off.ready = false;
    cluster.replica(7, 3).failure = "bad record".into();
    let expected = [
        (ReplicaStopped, "n3 has no running replica of g7: bad record."),
        (ReplicaNotReady, "n2 is not ready in g5."),
        (ReplicaBehind, "n2 is behind in 3 groups."),
    ];
    assert_eq!(cluster.check(true, &expected).findings[2].groups, [1, 3, 4]);
}

#[test]
fn a_starved_follower_is_a_finding_although_it_lacks_nothing_yet() {
    let mut cluster = Cluster::new();
    (cluster.replica(1, 3).starved, cluster.replica(1, 3).ready) = (true, false);
    let health = cluster.check(true, &[(ReplicaStarved, "n3 gets no entries of g1 from n1.")]);
    assert!(health.findings[0].advice.contains("the connections that the leader opens"));
}

#[test]
fn replicas_that_went_back_make_no_quorum() {
    let mut cluster = Cluster::new();
    (cluster.replica(1, 2).gone_back, cluster.replica(1, 2).last_term) = (true, 1);
    cluster.health(2).replicas_gone_back = 1;
    let gone_back = (ReplicaWentBack, "n2 has a disk that went back in time, and does not vote in g1.");
    cluster.check(true, &[gone_back]);
    cluster.kill(3);
    cluster.check(
        false,
        &[(QuorumWentBack, "g1 cannot serve, because disks went back"), (NodeDown, "n3"), gone_back],
    );
}

#[test]
fn a_group_that_has_lost_all_data_is_to_be_replaced() {
    // A replica with a seed still knows the first voters.
    for voters in [vec![], vec![1]] {
        let mut cluster = Cluster::new();
        cluster.replicas.retain(|status| status.group_id != 1 || status.node_id == 1);
        *cluster.replica(1, 1) =
            GroupStatus { group_id: 1, node_id: 1, gone_back: true, voters, ..Default::default() };
        let health = assess(&cluster.reports());
        let stopping: Vec<_> = health.findings.iter().filter(|it| it.kind.stops_groups()).collect();
        assert_eq!((stopping.len(), stopping[0].kind, &stopping[0].groups), (1, DataLost, &vec![1]));
        assert!(stopping[0].advice.contains("`dtkv group destroy`") && !health.groups[&1].can_commit);
        cluster.kill(3);
        assert!(assess(&cluster.reports()).findings.iter().all(|it| it.kind != DataLost));
    }
}

#[test]
fn a_damaged_replica_is_one_finding_and_still_counts_for_the_quorum() {
    let mut cluster = Cluster::new();
    let damage = |replica: &mut GroupStatus| {
        replica.set_integrity(Integrity::Damaged);
        replica.ready = false;
        replica.integrity_detail = "it lacks keys".into();
    };
    damage(cluster.replica(1, 2));
    let damaged = (ReplicaDamaged, "n2 is damaged in g1: it lacks keys.");
    cluster.check(true, &[damaged]);
    cluster.kill(3);
    cluster.check(true, &[damaged, (NodeDown, "n3")]);
    damage(cluster.replica(1, 1));
    let only_damage = (NoSoundReplica, "g1 cannot serve, because every running");
    cluster.check(false, &[only_damage, (ReplicaDamaged, "n1"), damaged, (NodeDown, "n3")]);
}

#[test]
fn disputes_and_states_set_aside_are_findings() {
    let mut cluster = Cluster::new();
    cluster.replicas.iter_mut().for_each(|status| status.set_integrity(Integrity::Disputed));
    cluster.node(3).states_set_aside = 2;
    let expected =
        [(Disputed, "The replicas of 100 groups differ"), (StatesSetAside, "n3 keeps 2 states set aside")];
    cluster.check(false, &expected);
}

#[test]
fn sentences_count_only_from_nodes_that_report_nothing_else() {
    let mut cluster = Cluster::new();
    cluster.health(1).stopping = true;
    let sentences = problems(cluster.health(1));
    assert_eq!(sentences, ["is stopping; other nodes take over its groups until it is started again"]);
    cluster.node(1).problems = sentences;
    cluster.check(true, &[(Stopping, "n1 is stopping.")]);
    cluster.node(1).health = None;
    cluster.check(true, &[(Other, "n1 is stopping; other nodes")]);
}

#[test]
fn a_certificate_is_a_warning_from_three_days_before_its_end() {
    let warnings = |not_after| {
        let mut cluster = Cluster::new();
        cluster.node(1).tls = Some(TlsState { not_after, ..Default::default() });
        let health = assess(&cluster.reports().at(UNIX_EPOCH + Duration::from_secs(100)));
        health.findings.into_iter().map(|finding| finding.text).collect::<String>()
    };
    assert_eq!([warnings(0), warnings(259_300)], ["", ""]);
    assert_eq!(warnings(259_299), "n1 has a certificate that expires in 2 d 23 h.");
    assert_eq!(warnings(99), "n1 has a certificate that has expired.");
}

#[test]
fn keyspaces_are_judged_by_their_shards_and_quota() {
    use dtkv_contract::keyspace::CATALOG_GROUP;
    use dtkv_contract::v1::keyspace::State;
    let carts = Keyspace {
        name: "carts".into(),
        number: 1,
        partition_depth: 1,
        shards: 2,
        state: State::Ready.into(),
        ..Default::default()
    };
    let all = [CATALOG_GROUP, carts.group_id(0), carts.group_id(1)];
    let kinds = |ids: &[u32], entry: Option<Keyspace>, hidden| {
        let mut cluster = Cluster::new();
        for (replica, id) in cluster.replicas.iter_mut().zip(ids.iter().flat_map(|id| [*id; 3])) {
            replica.group_id = id;
            replica.of_keyspaces = true;
            replica.used_bytes = 400;
        }
        let listed = ListKeyspacesResponse {
            keyspaces: Vec::from_iter(entry),
            hidden,
            last_number: 1,
            ..Default::default()
        };
        Vec::from_iter(assess(&cluster.reports().with_keyspaces(listed)).findings.iter().map(|it| it.kind))
    };
    let with_quota = |quota_bytes| Some(Keyspace { quota_bytes, ..carts.clone() });
    assert_eq!(kinds(&all, with_quota(0), 0), []);
    assert_eq!(kinds(&all, with_quota(1001), 0), []);
    assert_eq!(kinds(&all, with_quota(1000), 0), [QuotaNearlyFull]);
    assert_eq!(kinds(&all, with_quota(800), 0), [QuotaFull]);
    assert_eq!(kinds(&all[..2], with_quota(0), 0), [ShardMissing]);
    assert_eq!(kinds(&all[1..], with_quota(0), 0), [CatalogLost]);
    assert_eq!(kinds(&all, None, 0), [ShardsUnlisted]);
    assert_eq!(kinds(&all, None, 1), [], "the caller has no right in it");
    let mut old_disk = Cluster::new();
    old_disk.replicas.truncate(4);
    for (replica, id) in old_disk.replicas.iter_mut().zip([all[0], all[0], all[0], all[1]]) {
        replica.group_id = id;
        replica.of_keyspaces = true;
        replica.gone_back = id != CATALOG_GROUP;
    }
    let listed = ListKeyspacesResponse { last_number: 1, ..Default::default() };
    let findings = assess(&old_disk.reports().with_keyspaces(listed)).findings;
    assert_eq!(Vec::from_iter(findings.iter().map(|it| it.kind)), [ShardsOutdated]);
    assert_eq!(
        kinds(&all[..1], Some(Keyspace { state: State::Creating.into(), ..carts }), 0),
        [KeyspaceUnfinished]
    );
}

#[test]
fn an_unfinished_restore_is_a_finding_until_any_node_knows_its_end() {
    use dtkv_contract::v1::{RestoreState, UnfinishedRestore};
    let mut cluster = Cluster::new();
    let unfinished =
        UnfinishedRestore { backup: "a/1".into(), replaces: vec!["a".into()], ..Default::default() };
    cluster.node(2).restore =
        Some(RestoreState { revision: 1, unfinished: Some(unfinished), ..Default::default() });
    let text = "The restore from a/1 is not finished, so the clients of the old cluster wait";
    cluster.check(true, &[(RestoreUnfinished, text)]);
    cluster.node(1).restore = Some(RestoreState { revision: 2, ..Default::default() });
    cluster.check(true, &[]);
}

#[test]
fn a_group_needs_the_voters_that_were_asked_for_or_else_the_default() {
    let mut cluster = Cluster::new();
    cluster.replicas.retain(|status| status.group_id != 1 || status.node_id == 1);
    cluster.replica(1, 1).voters = vec![1];
    let few = (TooFewVoters, "There are too few copies of g1: 1 of 3 voters.");
    cluster.check(true, &[few]);
    cluster.node(2).operator_epoch = 1;
    cluster.check(true, &[]);
    cluster.node(2).operator_epoch = 0;

    (cluster.node(2).draining, cluster.node(3).draining) = (true, true);
    cluster.check(true, &[]);
    (cluster.node(2).draining, cluster.node(3).draining) = (false, false);
    let spare = cluster.nodes[&1].clone();
    cluster.nodes.extend([(4, spare.clone()), (5, spare)]);
    cluster.check(true, &[few]);
    cluster.replica(1, 1).origin = Some(dtkv_contract::v1::GroupOrigin { voters: 4, ..Default::default() });
    cluster.check(true, &[(TooFewVoters, "There are too few copies of g1: 1 of 4 voters.")]);

    let record = |voters, revision| {
        vec![dtkv_contract::v1::KnownGroup { group_id: 1, voters, revision, destroyed: false }]
    };
    cluster.node(3).known_groups = record(5, 1);
    cluster.check(true, &[(TooFewVoters, "There are too few copies of g1: 1 of 5 voters.")]);
    cluster.node(2).known_groups = record(1, 2);
    cluster.check(true, &[]);
}

#[test]
fn a_recorded_group_without_a_replica_is_missing() {
    let mut cluster = Cluster::new();
    let record = |group_id| dtkv_contract::v1::KnownGroup { group_id, ..Default::default() };
    cluster.node(2).known_groups = vec![record(100), record(101)];
    cluster.check(true, &[(GroupMissing, "No node reports a replica of g101.")]);
    cluster.node(3).known_groups =
        vec![dtkv_contract::v1::KnownGroup { revision: 1, destroyed: true, ..record(101) }];
    cluster.check(true, &[]);
}

#[test]
fn a_full_node_names_the_keyspace_that_takes_the_most_of_it() {
    let mut cluster = Cluster::new();
    let keyspace =
        |(number, name): (u32, &str)| Keyspace { number, name: name.into(), shards: 1, ..Default::default() };
    let keyspaces = [(1, "keys"), (2, "watches")].map(keyspace).to_vec();
    for (keyspace, used_bytes) in keyspaces.iter().zip([3 << 20, 1 << 20]) {
        let like = cluster.replica(1, 1).clone();
        cluster.replicas.push(GroupStatus { group_id: keyspace.group_id(0), used_bytes, ..like });
    }
    cluster.node(1).memory_low = true;
    for (watch_bytes, largest) in [(0, "keys with 3.0 MiB"), (4 << 20, "watches with 5.0 MiB")] {
        cluster.health(1).keyspaces = vec![KeyspaceActivity { number: 2, watch_bytes, ..Default::default() }];
        let listed = ListKeyspacesResponse { keyspaces: keyspaces.clone(), ..Default::default() };
        let findings = assess(&Reports { keyspaces: Some(listed), ..cluster.reports() }).findings;
        assert!(findings.iter().any(|it| it.kind == MemoryFull && it.text.contains(largest)), "{findings:?}");
    }
}

#[test]
fn the_half_made_shard_of_a_new_keyspace_gets_only_the_advice_to_finish_it() {
    use dtkv_contract::v1::keyspace::State;
    let state = State::Creating.into();
    let carts = Keyspace { name: "carts".into(), number: 1, shards: 1, state, ..Default::default() };
    let mut cluster = Cluster::new();
    let like = cluster.replica(1, 2).clone();
    cluster.replicas.push(GroupStatus { group_id: carts.group_id(0), of_keyspaces: true, ..like });
    let listed = ListKeyspacesResponse { keyspaces: vec![carts], ..Default::default() };
    let findings = assess(&cluster.reports().with_keyspaces(listed)).findings;
    let is_found = |kind| findings.iter().any(|finding| finding.kind == kind);
    assert_eq!(
        [KeyspaceUnfinished, NoQuorum, ReplicaMissing].map(is_found),
        [true, false, false],
        "{findings:?}"
    );
}

#[test]
fn a_history_that_its_size_ends_early_is_a_finding_and_counts_for_a_full_node() {
    use dtkv_contract::v1::{HistoryLimits, HistoryStatus, keyspace::State};
    let config = Keyspace {
        name: "config".into(),
        number: 1,
        shards: 1,
        quota_bytes: 8 << 20,
        state: State::Ready.into(),
        history: Some(HistoryLimits { age_ms: 7_200_000, size_bytes: 0 }),
        ..Default::default()
    };
    let texts = |is_cut_short| {
        let mut cluster = Cluster::new();
        let history = Some(HistoryStatus { used_bytes: 2 << 20, is_cut_short, ..Default::default() });
        for replica in cluster.replicas.iter_mut().filter(|replica| replica.group_id == 1) {
            replica.group_id = config.group_id(0);
            replica.of_keyspaces = true;
            replica.history = history;
        }
        cluster.node(1).memory_low = true;
        let listed = ListKeyspacesResponse { keyspaces: vec![config.clone()], ..Default::default() };
        let findings = assess(&cluster.reports().with_keyspaces(listed)).findings;
        Vec::from_iter(findings.into_iter().map(|finding| finding.text)).join(" ")
    };
    let warning =
        "config reaches back less than half of 2h, because it has filled 2.0 MiB (a quarter of the quota).";
    assert!(texts(true).contains(warning), "{}", texts(true));
    assert!(!texts(false).contains("history") && texts(false).contains("config with 2.0 MiB"));
}

#[test]
fn markers_count_for_a_whole_keyspace_with_a_quota_and_otherwise_for_each_group() {
    use dtkv_contract::keyspace::CATALOG_GROUP;
    use dtkv_contract::v1::keyspace::State;
    let findings = |quota_mib: u64, marker_mib: u64, is_numbered: bool| {
        let carts = Keyspace {
            name: "carts".into(),
            number: 1,
            partition_depth: 1,
            shards: 2,
            quota_bytes: quota_mib << 20,
            state: State::Ready.into(),
            ..Default::default()
        };
        let ids = [CATALOG_GROUP, carts.group_id(0), carts.group_id(1)];
        let mut cluster = Cluster::new();
        for (replica, id) in cluster.replicas.iter_mut().zip(ids.iter().flat_map(|id| [*id; 3])) {
            replica.marker_bytes = if id == CATALOG_GROUP { 0 } else { marker_mib << 20 };
            if !is_numbered {
                replica.group_id = id;
                replica.of_keyspaces = true;
            }
        }
        let listed = ListKeyspacesResponse { keyspaces: vec![carts], last_number: 1, ..Default::default() };
        let reports = cluster.reports();
        assess(&if is_numbered { reports } else { reports.with_keyspaces(listed) }).findings
    };
    let kinds = |quota, markers| Vec::from_iter(findings(quota, markers, false).iter().map(|it| it.kind));
    assert_eq!(kinds(1, 6), []);
    assert_eq!(kinds(1, 7), [DeduplicationNearlyFull]);
    assert_eq!(kinds(1, 8), [DeduplicationFull]);
    assert_eq!(kinds(1024, 256), []);
    assert_eq!(kinds(0, 200), []);
    assert_eq!(kinds(0, 210), [DeduplicationNearlyFull]);
    assert_eq!(kinds(0, 256), [DeduplicationFull]);
    let text = &findings(0, 256, true)[0].text;
    assert!(text.starts_with("The deduplication cache of 2 groups refuses"), "{text}");
}
