use super::*;
use crate::cluster::tests::at;
use dtkv_crds::{DtKvClusterSpec, DtKvNodeSpec, GROUPS_LISTED_MAX, MESSAGE_MAX};
use dtkv_operator_decide::decision::{
    Condition as Decided, Event, MovePhase, MoveStatus, NodeStatus, Operation, OperationKind,
};
use dtkv_operator_decide::memory::MoveReason;
use dtkv_operator_decide::observed::Cause;
use dtkv_operator_decide::observed::{Node, NodeObject, Pod, Reach, Store};
use std::collections::BTreeMap;

fn object() -> DtKvCluster {
    let mut object = DtKvCluster::new("orders", DtKvClusterSpec::new("0.1.0"));
    object.metadata.generation = Some(4);
    object
}

fn decided(status: Truth) -> Decided {
    Decided { kind: "Available", status, reason: "R", message: "m".repeat(2 * MESSAGE_MAX) }
}

fn node(version: &str) -> Node {
    let store = Store { version: version.to_owned(), ..Store::default() };
    Node {
        object: Some(NodeObject::default()),
        pod: Some(Pod { ready_since: Some(1), revision: "r".to_owned(), ..Pod::default() }),
        store: Reach::Answered(store),
        volume: None,
    }
}

#[test]
fn status_does_not_differ_when_nothing_changed() {
    let decision = Decision { conditions: vec![decided(Truth::True)], ..Decision::default() };
    let mut object = object();
    let observed = Cluster::empty();
    let first = cluster_status(&object, &observed, &decision, None, at(100));
    object.status = Some(DtKvClusterStatus { cluster_id: Some("id".to_owned()), ..first.clone() });
    let second = cluster_status(&object, &observed, &decision, None, at(200));
    assert_eq!(first, second);
    let live = without(object.status.as_ref().expect("set"), &PERMANENT_CLUSTER_FIELDS);
    assert_eq!(live, without(&second, &[]));
    let flipped = Decision { conditions: vec![decided(Truth::Unknown)], ..Decision::default() };
    let third = cluster_status(&object, &observed, &flipped, None, at(300));
    let available = condition::get(&third.conditions, "Available").expect("set");
    assert_eq!((available.status.as_str(), available.last_transition_time.0), ("Unknown", at(300)));
}

#[test]
fn version_is_reported_once_all_nodes_run_it() {
    let mut observed = Cluster::empty();
    observed.nodes = BTreeMap::from([(1, node("1")), (2, node("2"))]);
    let mut object = object();
    object.status = Some(DtKvClusterStatus { version: Some("1".to_owned()), ..DtKvClusterStatus::default() });
    let version =
        |observed: &Cluster| cluster_status(&object, observed, &Decision::default(), None, at(1)).version;
    assert_eq!(version(&observed).as_deref(), Some("1"));
    observed.nodes.insert(1, node("2"));
    assert_eq!(version(&observed).as_deref(), Some("2"));
}

#[test]
fn mistakes_in_a_specification_are_reported() {
    let status =
        cluster_status(&object(), &Cluster::empty(), &Decision::default(), Some("a is wrong"), at(1));
    let valid = condition::get(&status.conditions, condition::VALID).expect("set");
    assert_eq!((valid.status.as_str(), valid.message.as_str()), ("False", "a is wrong"));
}

#[test]
fn a_cluster_that_cannot_be_looked_at_is_unknown_and_the_rest_stays() {
    let mut object = object();
    let kept = DtKvClusterStatus {
        cluster_id: Some("id".to_owned()),
        nodes: Some(3),
        ..DtKvClusterStatus::default()
    };
    object.status = Some(kept);
    let status = unobserved_status(&object, "pods cannot be listed", at(1));
    let available = condition::get(&status.conditions, condition::AVAILABLE).expect("set");
    assert_eq!((available.status.as_str(), available.message.as_str()), ("Unknown", "pods cannot be listed"));
    assert_eq!((status.cluster_id, status.nodes), (None, Some(3)));
}

#[test]
fn fields_that_the_definitions_lack_are_read_off_the_refusal() {
    let start = "failed to create typed patch object (shop/orders; dtkv.dev/v1alpha1, Kind=DtKvCluster): ";
    let one = format!("{start}.status.volumeSize: field not declared in schema");
    assert_eq!(undeclared(&one), ["volumeSize"]);
    let lines = [".status.volumeSize", ".status.external.port"]
        .map(|it| format!("\n  {it}: field not declared in schema"));
    assert_eq!(undeclared(&format!("{start}errors:{}", lines.concat())), ["volumeSize", "external"]);
    assert!(undeclared("the object has been modified").is_empty());
}

#[test]
fn a_specification_below_what_exists_says_so() {
    let mut observed = Cluster::empty();
    observed.identity.groups = 64;
    let status = cluster_status(&object(), &observed, &Decision::default(), None, at(1));
    let valid = condition::get(&status.conditions, condition::VALID).expect("set");
    assert_eq!((valid.status.as_str(), valid.reason.as_str()), ("True", "MoreGroupsExist"));
    assert!(valid.message.contains("set it to 64"), "{}", valid.message);
}

#[test]
fn a_size_can_be_taken_back_to_that_of_the_smallest_volume_in_use() {
    let mut observed = Cluster::empty();
    let with = |capacity: u64, retired: bool| {
        let volume = dtkv_operator_decide::observed::Volume {
            capacity: capacity << 30,
            retired,
            ..Default::default()
        };
        Node { volume: Some(volume), ..node("1") }
    };
    let nodes = [with(20, false), with(10, false), with(5, true), with(0, false)];
    observed.nodes = (1..).zip(nodes).collect();
    let status = cluster_status(&object(), &observed, &Decision::default(), None, at(1));
    assert_eq!(status.volume_size.as_deref(), Some("10Gi"));
}

#[test]
fn a_cluster_shows_what_its_fullest_nodes_have_left() {
    let with = |disk_free: u64, memory_free: Option<u64>| {
        let footprint =
            dtkv_operator_decide::footprint::Footprint { limit: memory_free, ..Default::default() };
        let store = Store { disk_free: disk_free << 30, footprint, ..Store::default() };
        Node { store: Reach::Answered(store), ..node("1") }
    };
    let mut observed = Cluster::empty();
    observed.nodes = (1..).zip([with(9, None), with(3, Some(5 << 20)), with(0, Some(4 << 20))]).collect();
    let status = cluster_status(&object(), &observed, &Decision::default(), None, at(1));
    assert_eq!((status.disk_free.as_deref(), status.memory_free.as_deref()), (Some("3Gi"), Some("4Mi")));
}

#[test]
fn a_node_says_why_its_pod_does_not_run() {
    let object = DtKvNode::new("orders-1", DtKvNodeSpec::new("orders", 1, None));
    let problem = Cause { reason: "Unschedulable", message: "too little memory".to_owned() };
    let status = node_status(&object, 1, &Cluster::empty(), &Decision::default(), Some(&problem), at(1));
    let ready = condition::get(&status.conditions, condition::READY).expect("set");
    assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "Unschedulable"));
    assert_eq!(ready.message, "too little memory");
}

/// etcd accepts at most 1.5 MiB per request, and a status is written often.
#[test]
fn the_largest_status_is_small() {
    let long = "x".repeat(10_000);
    let operation =
        Operation { kind: OperationKind::Frozen, step: long.clone(), waiting_for: long.clone(), since: 1 };
    let one_move = MoveStatus {
        group: u32::MAX,
        add: Some(u64::MAX),
        remove: Some(u64::MAX),
        phase: MovePhase::AddLearner,
        reason: MoveReason::Balance,
        since: 1,
    };
    let decision = Decision {
        operation: Some(operation),
        conditions: vec![decided(Truth::True); 8],
        events: vec![Event { reason: "R", note: long, warning: true }],
        moves: vec![one_move; 1_000],
        groups: dtkv_operator_decide::decision::GroupCounts {
            unhealthy: (0..10_000).collect(),
            ..Default::default()
        },
        ..Decision::default()
    };
    let status = cluster_status(&object(), &Cluster::empty(), &decision, None, at(1));
    let bytes = serde_json::to_vec(&status).expect("JSON").len();
    assert!(bytes < 64 << 10, "{bytes}");
    assert_eq!(status.moves.len(), dtkv_crds::ITEMS_MAX);
}

#[test]
fn a_node_lists_its_groups_and_keeps_them_while_no_node_answers() {
    let mut observed = Cluster::empty();
    observed.nodes = BTreeMap::from([(1, node("1"))]);
    let config = dtkv_operator_decide::observed::Config { voters: [1].into(), ..Default::default() };
    for group in 1..=1_000 {
        let leader =
            dtkv_operator_decide::observed::Leader { node: 1, config: config.clone(), ..Default::default() };
        let view = dtkv_operator_decide::observed::Group { leader: Some(leader), ..Default::default() };
        observed.groups.insert(group, view);
    }
    let mut object = DtKvNode::new("orders-1", DtKvNodeSpec::new("orders", 1, None));
    let status = NodeStatus { state: NodeState::Serving, voters: 1_000, learners: 0, leaders: 1 };
    let decision = Decision { nodes: BTreeMap::from([(1, status)]), ..Decision::default() };
    let status = node_status(&object, 1, &observed, &decision, None, at(1));
    assert_eq!((status.hosted_voters, status.groups.len()), (Some(1_000), GROUPS_LISTED_MAX));
    assert!(condition::is_true(&status.conditions, condition::READY));
    object.status = Some(status.clone());
    for view in observed.groups.values_mut() {
        *view = dtkv_operator_decide::observed::Group::default();
    }
    assert_eq!(node_status(&object, 1, &observed, &decision, None, at(9)), status);
    assert!(serde_json::to_vec(&status).expect("JSON").len() < 64 << 10);
}

#[test]
fn that_a_node_once_served_stays_known() {
    let mut object = DtKvNode::new("orders-1", DtKvNodeSpec::new("orders", 1, None));
    for (state, voters, has_served) in [
        (NodeState::Joining, 0, false),
        (NodeState::Serving, 0, false),
        (NodeState::Drained, 0, false),
        (NodeState::Serving, 1, true),
        (NodeState::Down, 0, true),
    ] {
        let status = NodeStatus { state, voters, learners: 0, leaders: 0 };
        let decision = Decision { nodes: BTreeMap::from([(1, status)]), ..Decision::default() };
        let status = node_status(&object, 1, &Cluster::empty(), &decision, None, at(1));
        assert_eq!(condition::is_true(&status.conditions, condition::SERVED), has_served, "{state:?}");
        object.status = Some(status);
    }
}

#[test]
fn the_progress_of_work_outlives_the_operator_in_the_status() {
    let mut decision = Decision::default();
    let progress =
        dtkv_operator_decide::memory::Progress { reached: vec![u64::MAX], since: 1_000, grace_until: 2_120 };
    decision.memory.progress = Some(progress);
    let mut object = object();
    object.status = Some(cluster_status(&object, &Cluster::empty(), &decision, None, Timestamp::UNIX_EPOCH));
    assert_eq!(convert::progress(&object, 2_000), decision.memory.progress);
}
