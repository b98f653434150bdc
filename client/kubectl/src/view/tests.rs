use super::*;
use crate::kubernetes::fake;
use dtkv_client::admin::{GroupInfo, GroupsReport, NodeInfo, NodeView};
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{
    GroupStatus, IdentityResponse, Keyspace, ListKeyspacesResponse, NodeAddress, NodeHealth, PeerLink, Role,
};
use serde_json::{Value, json};

/// 2026-11-24 03:00:00 UTC.
pub fn now() -> Timestamp {
    Timestamp::from_second(1_795_489_200).expect("a time")
}

/// The objects of a cluster with three nodes.
pub fn objects(cluster: &Value, node_3: &Value, pod_3: Option<&Value>) -> Objects {
    let none = json!({});
    let read = |value: Value| serde_json::from_value(value).expect("valid");
    let nodes = [(1, &none), (2, &none), (3, node_3)];
    let pods = [(1, Some(&none)), (2, Some(&none)), (3, pod_3)];
    Objects {
        accesses: Vec::new(),
        cluster: serde_json::from_value(fake::orders(cluster)).expect("valid"),
        nodes: nodes
            .into_iter()
            .map(|(id, changes)| serde_json::from_value(fake::node(id, changes)).expect("valid"))
            .collect(),
        pods: pods.into_iter().filter_map(|(id, changes)| Some(read(fake::pod(id, changes?)))).collect(),
    }
}

/// The answers of a store with two groups on three nodes, of which only `up` answer.
pub fn answers(up: &[u64]) -> Answers {
    Answers::of((1..=3).map(|id| node(id, up.contains(&id))).collect(), groups(up), Ok(Default::default()))
}

pub fn carts() -> Keyspace {
    let name = "team.carts".into();
    let state = dtkv_client::v1::keyspace::State::Ready.into();
    Keyspace {
        name,
        state,
        number: 1,
        partition_depth: 1,
        shards: 2,
        quota_bytes: 2048,
        ..Default::default()
    }
}

/// Also has the catalog, and a keyspace that is nearly full.
pub fn answers_with_carts(up: &[u64]) -> Answers {
    let mut report = groups(up);
    let carts = carts();
    for shard in [None, Some(0), Some(1)] {
        let group_id = shard.map_or(dtkv_client::keyspace::CATALOG_GROUP, |shard| carts.group_id(shard));
        let mut info = GroupInfo { group_id, ..group(1, up) };
        for replica in &mut info.replicas {
            replica.of_keyspaces = true;
            replica.used_bytes = 1000;
            replica.shard = shard.map(|shard| carts.shard(shard));
        }
        report.groups.push(info);
    }
    let listed = ListKeyspacesResponse { keyspaces: vec![carts], last_number: 1, ..Default::default() };
    Answers::of((1..=3).map(|id| node(id, up.contains(&id))).collect(), report, Ok(listed))
}

fn groups(up: &[u64]) -> GroupsReport {
    GroupsReport { groups: (1..=2).map(|id| group(id, up)).collect(), ..GroupsReport::default() }
}

fn node(node_id: u64, answers: bool) -> NodeInfo {
    let address =
        NodeAddress { node_id, client_address: format!("orders-{node_id}:9332"), ..NodeAddress::default() };
    let identity = IdentityResponse {
        cluster_id: "c-1".into(),
        version: "0.4.1".into(),
        disk_free_bytes: 8 << 30,
        operator_epoch: 3,
        uptime_ms: 60_000,
        ..IdentityResponse::default()
    };
    let refused = || dtkv_client::Error::did_not_happen(Reason::Unspecified, "connection refused");
    NodeInfo { address, tombstone: false, identity: answers.then_some(identity).ok_or_else(refused) }
}

fn group(group_id: u32, up: &[u64]) -> GroupInfo {
    let leader = u64::from(group_id);
    let replica = |&node_id: &u64| GroupStatus {
        group_id,
        node_id,
        role: if node_id == leader { Role::Leader } else { Role::Follower }.into(),
        voters: vec![1, 2, 3],
        config_index: 5,
        commit_index: 120,
        applied_index: 120,
        tree_nodes: 11,
        tree_bytes: 1024,
        log_bytes: 1024,
        ready: true,
        ..GroupStatus::default()
    };
    GroupInfo {
        group_id,
        leader: up.contains(&leader).then_some(leader),
        term: 1,
        voters: vec![1, 2, 3],
        learners: vec![],
        replicas: up.iter().map(replica).collect(),
        missing: vec![],
    }
}

fn view(objects: &Objects, answers: &Answers) -> ClusterView {
    ClusterView::of(objects, answers, now())
}

#[test]
fn a_healthy_cluster_has_no_warning() {
    let view = view(&objects(&json!({}), &json!({}), Some(&json!({}))), &answers(&[1, 2, 3]));
    assert_eq!(view.warnings, Vec::<String>::new());
    assert_eq!((view.nodes_ready, view.groups.healthy, view.groups.keys), (3, 2, 20));
    assert_eq!((view.nodes[1].voters, view.nodes[1].leaders), (2, 1));
    assert_eq!(view.nodes[1].zone.as_deref(), Some("b"));
}

#[test]
fn without_the_store_the_status_of_the_operator_is_shown() {
    let status =
        json!({ "status": { "groups": { "total": 2, "healthy": 1, "withoutQuorum": 1, "summary": "1/2" } } });
    let silent = Answers { silence: Some("no node answers".into()), ..Answers::default() };
    let view = view(&objects(&status, &json!({}), Some(&json!({}))), &silent);
    assert_eq!((view.groups.total, view.groups.healthy, view.groups.asked), (2, 1, false));
    assert_eq!(view.nodes[0].voters, 2);
    assert!(view.warnings[0].contains("the operator's last status: no node answers"), "{:?}", view.warnings);
    assert!(view.warnings[1].contains("1 group cannot serve"), "{:?}", view.warnings);
}

#[test]
fn nodes_that_refuse_writes_and_missing_groups_are_warnings() {
    let mut answers = answers(&[1, 2, 3]);
    let mut full = node(2, true);
    let identity = full.identity.as_mut().expect("it answers");
    identity.disk_low = true;
    identity.problems = vec!["is stopping: wait".into()];
    answers.nodes.insert(2, NodeView::from(full));
    answers.groups.pop();
    let warnings = view(&objects(&json!({}), &json!({}), Some(&json!({}))), &answers).warnings;
    assert_eq!(warnings[0], "the nodes that answer have only 1 of 2 groups");
    assert!(warnings[1].starts_with("orders-2: has a nearly full disk and refuses writes"), "{warnings:?}");
    assert_eq!(warnings[2], "orders-2: is stopping: wait");
}

#[test]
fn a_group_that_cannot_commit_comes_first_with_its_cause() {
    let mut nodes: Vec<NodeInfo> = (1..=3).map(|id| node(id, true)).collect();
    let links =
        [2, 3].map(|node_id| PeerLink { node_id, unanswered_ms: 9_000, ..PeerLink::default() }).into();
    nodes[0].identity.as_mut().expect("it answers").health =
        Some(NodeHealth { links, ..NodeHealth::default() });
    let view = view(
        &objects(&json!({}), &json!({}), Some(&json!({}))),
        &Answers::of(nodes, groups(&[1, 2, 3]), Ok(Default::default())),
    );
    assert_eq!(view.warnings[0], "g1 cannot commit, because n1 cannot open connections to n2 and n3");
    assert_eq!(json!(view)["findings"][1]["kind"], "cannot_connect");
}

#[test]
fn an_operator_that_does_not_follow_is_a_warning() {
    let behind = json!({ "metadata": { "generation": 4 } });
    let warnings = view(&objects(&behind, &json!({}), Some(&json!({}))), &answers(&[1, 2, 3])).warnings;
    assert!(warnings[0].contains("generation 4, it has seen 2"), "{warnings:?}");
    let never = json!({ "status": null });
    let warnings = view(&objects(&never, &json!({}), Some(&json!({}))), &answers(&[1, 2, 3])).warnings;
    assert!(warnings[0].contains("check that dtkv-operator is running"), "{warnings:?}");
}

#[test]
fn nodes_without_a_pod_or_an_object_are_warnings() {
    let mut answers = answers(&[1, 2]);
    answers.nodes.insert(8, NodeView::from(node(8, true)));
    let warnings = view(&objects(&json!({}), &json!({}), None), &answers).warnings;
    assert_eq!(
        warnings[..2],
        ["orders-3: has no pod", "orders-8: the store knows this node, but it has no DtKvNode"]
    );
}

#[test]
fn only_bad_conditions_are_warnings() {
    let condition = |kind: &str, status: &str, reason: &str| json!({ "type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": "2026-11-24T02:59:00Z" });
    let status = json!({ "status": { "conditions": [
        condition("Available", "True", "AllGroupsHaveQuorum"),
        condition("Balanced", "Unknown", "NotLookedAt"),
        condition("Degraded", "True", "NodeDown"),
        condition("Progressing", "False", "RolloutStalled"),
        condition("TrustPublished", "False", "NewCaWaits"),
        condition("TrustPublished", "False", "NotPublished"),
        condition("Valid", "Unknown", "NotLookedAt"),
    ] } });
    let warnings = view(&objects(&status, &json!({}), Some(&json!({}))), &answers(&[1, 2, 3])).warnings;
    let wanted = [
        "Degraded is True for 1 m 00 s (NodeDown): NodeDown",
        "Progressing is False for 1 m 00 s (RolloutStalled): RolloutStalled",
        "TrustPublished is False for 1 m 00 s (NewCaWaits): NewCaWaits",
        "Valid is Unknown for 1 m 00 s (NotLookedAt): NotLookedAt",
    ];
    assert_eq!(warnings, wanted);
}

#[test]
fn the_reason_of_a_waiting_pod_is_quoted_from_kubernetes() {
    let crash = json!({ "status": { "conditions": [{ "type": "Ready", "status": "False" }], "containerStatuses": [{
        "name": "node", "restartCount": 4, "ready": false, "image": "", "imageID": "",
        "state": { "waiting": { "reason": "CrashLoopBackOff", "message": "back-off 40s" } },
        "lastState": { "terminated": { "exitCode": 3 } },
    }] } });
    let view = view(&objects(&json!({}), &json!({}), Some(&crash)), &answers(&[1, 2]));
    assert_eq!((view.nodes[2].pod.as_deref(), view.nodes[2].restarts), (Some("CrashLoopBackOff"), 4));
    let wanted = "orders-3: its pod is not ready (CrashLoopBackOff): back-off 40s; ended with exit code 3";
    assert_eq!(view.warnings[0], wanted);
}

#[test]
fn a_kill_for_memory_is_shown_while_the_pod_waits_and_when_it_runs_again() {
    let after_kill = |state: Value| {
        let pod = json!({ "status": { "conditions": [{ "type": "Ready", "status": "False" }], "containerStatuses": [{
            "name": "node", "restartCount": 2, "ready": false, "image": "", "imageID": "", "state": state,
            "lastState": { "terminated": { "exitCode": 137, "reason": "OOMKilled" } },
        }] } });
        view(&objects(&json!({}), &json!({}), Some(&pod)), &answers(&[1, 2]))
    };
    let waits = after_kill(json!({ "waiting": { "reason": "CrashLoopBackOff" } }));
    assert!(
        waits.warnings.iter().any(|warning| warning.contains("killed for memory")),
        "{:?}",
        waits.warnings
    );
    let row = crate::nodes::columns(&after_kill(json!({ "running": {} })).nodes[2]);
    assert!(row.iter().any(|column| column.ends_with("(2 restarts, last: OOMKilled)")), "{row:?}");
}

#[test]
fn other_containers_are_not_mistaken_for_the_node() {
    let container = |name: &str, restarts: u32, state: Value| json!({ "name": name, "restartCount": restarts, "ready": false, "image": "", "imageID": "", "state": state });
    let pulling = json!({ "waiting": { "reason": "ImagePullBackOff", "message": "no such image" } });
    let pod = json!({ "status": { "conditions": [{ "type": "Ready", "status": "False" }], "containerStatuses": [
        container("agent", 7, pulling),
        container("node", 1, json!({ "running": {} })),
    ] } });
    let view = view(&objects(&json!({}), &json!({}), Some(&pod)), &answers(&[1, 2, 3]));
    assert_eq!((view.nodes[2].pod.as_deref(), view.nodes[2].restarts), (Some("Running"), 1));
    let wanted = "orders-3: its pod is not ready (Running): its container agent is waiting (ImagePullBackOff): no such image";
    assert_eq!(view.warnings[0], wanted);
}

#[test]
fn rules_that_the_operator_has_not_seen_are_a_warning() {
    let none = json!({});
    let mut objects = objects(&none, &none, Some(&none));
    for (name, generation) in [("seen", 1), ("changed", 2)] {
        let mut access = dtkv_crds::DtKvAccess::new(name, Default::default());
        access.metadata.generation = Some(generation);
        access.status.get_or_insert_default().observed_generation = Some(1);
        objects.accesses.push(access);
    }
    let warnings = ClusterView::of(&objects, &answers(&[1, 2, 3]), now()).warnings;
    assert!(
        matches!(&warnings[..], [one] if one.contains("DtKvAccess changed is not in force")),
        "{warnings:?}"
    );
}

#[test]
fn an_unfinished_restore_and_outdated_shards_are_warnings() {
    use dtkv_client::admin::health::FindingKind::{RestoreUnfinished, ShardsOutdated};
    for kind in [RestoreUnfinished, ShardsOutdated] {
        let mut answers = answers_with_carts(&[1, 2, 3]);
        answers.findings[0].kind = kind;
        answers.findings[0].text = "It needs care.".into();
        let warnings = view(&objects(&json!({}), &json!({}), Some(&json!({}))), &answers).warnings;
        assert!(warnings.iter().any(|warning| warning == "It needs care"), "{kind:?}: {warnings:?}");
    }
}
