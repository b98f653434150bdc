use crate::decide::decide;
use crate::decision::Truth;
use crate::observed::{
    Cause, Cluster, Config, Group, Identity, Leader, Node, NodeId, NodeObject, Peer, Pod, Process, Reach,
    Recorded, Replica, Store, Volume,
};

const NOW: u64 = 10_000;
const SIZE: u64 = 10 << 30;

fn node(id: NodeId) -> Node {
    let incarnation = format!("disk-{id}");
    let recorded = Recorded { volume: Some("v".to_owned()), incarnation: Some(incarnation.clone()) };
    Node {
        object: Some(NodeObject { recorded, ..NodeObject::default() }),
        pod: Some(Pod {
            revision: "r".to_owned(),
            ready_since: Some(1),
            process: Process::Runs,
            ..Pod::default()
        }),
        volume: Some(Volume {
            uid: "v".to_owned(),
            cluster_id: Some("c".to_owned()),
            capacity: SIZE,
            requested: SIZE,
            ..Volume::default()
        }),
        store: Reach::Answered(Store {
            cluster_id: Some("c".to_owned()),
            node_id: id,
            incarnation,
            replicas: 1,
            knows: (1..=3).filter(|other| *other != id).collect(),
            ..Store::default()
        }),
    }
}

/// Three nodes with one group, and everything as specified.
fn cluster() -> Cluster {
    let config = Config { index: 1, committed: true, voters: [1, 2, 3].into(), ..Config::default() };
    let peer = Peer { matched: 9, contact_ms: 1, ..Peer::default() };
    let leader = Leader {
        node: 1,
        config: config.clone(),
        commit: 9,
        peers: [(2, peer), (3, peer)].into(),
        bytes: 1,
        ..Leader::default()
    };
    let replica = Replica { config, leader: Some(1), ready: true, ..Replica::default() };
    let replicas = (1..=3).map(|id| (id, replica.clone())).collect();
    let mut cluster = Cluster::empty();
    cluster.policy.groups = 1;
    cluster.now = NOW;
    cluster.identity = Identity {
        cluster_id: Some("c".to_owned()),
        bootstrapped: true,
        next_node_id: 4,
        groups: 1,
        ..Identity::default()
    };
    cluster.nodes = (1..=3).map(|id| (id, node(id))).collect();
    cluster.groups = [(1, Group { leader: Some(leader), replicas, ..Group::default() })].into();
    cluster
}

/// Status, reason and message of a condition after a change.
fn after(kind: &str, change: impl FnOnce(&mut Cluster)) -> Option<(Truth, &'static str, String)> {
    let mut cluster = cluster();
    change(&mut cluster);
    let found = decide(&cluster).conditions.into_iter().find(|condition| condition.kind == kind)?;
    Some((found.status, found.reason, found.message))
}

fn ready(change: impl FnOnce(&mut Cluster)) -> (Truth, &'static str, String) {
    after("Ready", change).expect("it is always there")
}

fn is_not_ready(reason: &str, message: &str, change: impl FnOnce(&mut Cluster)) {
    let (status, found, said) = ready(change);
    assert_eq!((status, found), (Truth::False, reason), "{said}");
    assert!(said.contains(message), "{said}");
}

fn pod(cluster: &mut Cluster, id: NodeId) -> &mut Pod {
    cluster.nodes.get_mut(&id).and_then(|node| node.pod.as_mut()).expect("a pod")
}

#[test]
fn a_cluster_that_is_as_specified_is_ready() {
    assert_eq!(ready(|_| ()).0, Truth::True);
}

#[test]
fn every_difference_from_the_specification_is_named() {
    is_not_ready("NotBootstrapped", "", |cluster| cluster.identity.bootstrapped = false);
    is_not_ready("NodesNotReady", "node 2", |cluster| pod(cluster, 2).ready_since = None);
    is_not_ready("Scaling", "has 3 nodes, and 5 are specified", |cluster| cluster.policy.nodes = 5);
    is_not_ready("AddingGroups", "1 of 4 groups", |cluster| cluster.policy.groups = 4);
    is_not_ready("ChangingReplicas", "groups 1 do not have 5", |cluster| cluster.policy.replicas = 5);
    is_not_ready("RollingUpdate", "node 3", |cluster| pod(cluster, 3).revision = "old".to_owned());
    is_not_ready("ResizingVolumes", "20Gi", |cluster| cluster.policy.volume_bytes = 2 * SIZE);
}

#[test]
fn lasting_states_that_harm_no_client_do_not_count() {
    let old = |cluster: &mut Cluster| pod(cluster, 3).revision = "old".to_owned();
    let ready_with = |change: &dyn Fn(&mut Cluster)| assert_eq!(ready(change).0, Truth::True);
    ready_with(&|cluster| {
        old(cluster);
        cluster.policy.upgrade.automatic = false;
    });
    ready_with(&|cluster| {
        old(cluster);
        cluster.policy.upgrade.max_nodes = Some(2);
    });
    ready_with(&|cluster| cluster.policy.paused = true);
    ready_with(&|cluster| cluster.policy.volume_bytes = SIZE / 2);
}

#[test]
fn a_paused_cluster_names_the_pause_as_the_cause() {
    is_not_ready("Paused", "5 are specified; spec.paused", |cluster| {
        cluster.policy.nodes = 5;
        cluster.policy.paused = true;
    });
}

#[test]
fn a_node_that_only_the_operator_cannot_reach_is_unknown() {
    let silence = |cluster: &mut Cluster| {
        cluster.nodes.get_mut(&2).expect("a node").store = Reach::Silent;
    };
    let (status, reason, _) = ready(silence);
    assert_eq!((status, reason), (Truth::Unknown, "NodesSilent"));
}

fn silence(cluster: &mut Cluster) {
    cluster.nodes.values_mut().for_each(|node| node.store = Reach::Silent);
    cluster.groups.insert(1, Group::default());
}

#[test]
fn a_node_that_has_just_joined_is_down_only_if_it_does_not_answer() {
    let start = |cluster: &mut Cluster| {
        let node = cluster.nodes.get_mut(&1).unwrap();
        node.object.as_mut().unwrap().never_served = true;
        pod(cluster, 1).ready_since = None;
    };
    assert_eq!(after("Degraded", start).map(|it| it.0), Some(Truth::False));
    assert_eq!(ready(start).1, "NodesNotReady");
    let join = |cluster: &mut Cluster| {
        let mut new = node(4);
        new.object.as_mut().unwrap().never_served = true;
        new.pod.as_mut().unwrap().ready_since = None;
        new.store =
            Reach::Answered(Store { node_id: 4, incarnation: "disk-4".to_owned(), ..Store::default() });
        cluster.nodes.insert(4, new);
        cluster.policy.nodes = 4;
    };
    assert_eq!(after("Degraded", join).map(|it| it.0), Some(Truth::False));
    let crash = |cluster: &mut Cluster| {
        start(cluster);
        cluster.nodes.get_mut(&1).unwrap().store = Reach::Silent;
    };
    assert_eq!(after("Degraded", crash).map(|it| it.0), Some(Truth::True));
}

#[test]
fn a_refusal_degrades_a_cluster_whatever_else_is_known() {
    let changes: [(fn(&mut Cluster), _, _); 3] = [
        (|cluster| pod(cluster, 1).ready_since = None, "NodeDown", "node 1 down; exceeded quota"),
        (|_| (), "Refused", "exceeded quota"),
        (silence, "Refused", "exceeded quota"),
    ];
    for (change, reason, message) in changes {
        let refused = |cluster: &mut Cluster| {
            change(cluster);
            cluster.obstacles.refusals = vec!["exceeded quota".to_owned()];
        };
        assert_eq!(after("Degraded", refused), Some((Truth::True, reason, message.to_owned())));
        assert_ne!(after("Progressing", refused).map(|it| it.1), Some("Stable"));
    }
    assert_eq!(after("Degraded", |_| ()).map(|it| it.0), Some(Truth::False));
    assert_eq!(after("Degraded", silence).map(|it| it.0), Some(Truth::Unknown));
}

#[test]
fn an_invalid_specification_stalls_a_cluster_at_once() {
    let invalid = |cluster: &mut Cluster| cluster.obstacles.spec_error = Some("too much".to_owned());
    is_not_ready("InvalidSpecification", "too much", invalid);
    assert_eq!(after("Stalled", invalid), Some((Truth::True, "InvalidSpecification", "too much".to_owned())));
    assert_eq!(after("Stalled", silence), None);
    let unchecked = |cluster: &mut Cluster| {
        invalid(cluster);
        cluster.obstacles.is_spec_unchecked = true;
    };
    assert_eq!(after("Stalled", unchecked), None);
    let (status, reason, message) = ready(|cluster| {
        invalid(cluster);
        silence(cluster);
    });
    assert_eq!((status, reason), (Truth::Unknown, "StoreUnreachable"));
    assert_eq!(message, "too much; no node answers the operator");
}

#[test]
fn a_cluster_that_refuses_all_writes_is_not_ready() {
    is_not_ready("WritesRefused", "MemoryFull", |cluster| {
        let Some(Node { store: Reach::Answered(store), .. }) = cluster.nodes.get_mut(&2) else { return };
        store.memory_low = true;
        cluster.obstacles.pods = Some("node 2: MemoryFull".to_owned());
        cluster.obstacles.faults = vec![Cause::new("MemoryFull", "node 2: MemoryFull")];
    });
}

#[test]
fn a_zone_with_machines_and_without_a_node_is_reported_if_the_groups_need_it() {
    let in_zones = |of_nodes: [&'static str; 3]| {
        after("PlacementSatisfied", |cluster| {
            cluster.zones = ["a", "b", "c"].map(str::to_owned).into();
            for (id, zone) in (1..).zip(of_nodes) {
                pod(cluster, id).zone = Some(zone.to_owned());
            }
        })
    };
    assert_eq!(in_zones(["a", "b", "c"]).map(|it| it.0), Some(Truth::True));
    let (status, reason, message) = in_zones(["a", "a", "c"]).expect("it is always there");
    assert_eq!((status, reason), (Truth::False, "TooFewZones"));
    assert!(message.contains("no node is in b;"), "{message}");
}
