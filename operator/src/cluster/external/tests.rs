use super::services::{Services, first, node};
use super::*;
use crate::cluster::build::Blueprint;
use dtkv_crds::{DtKvClusterSpec, External as Wanted, ExternalType};
use k8s_openapi::api::core::v1::{Pod, Service};
use serde_json::{Value, json};

fn cluster(wanted: &Wanted) -> DtKvCluster {
    let mut cluster = DtKvCluster::new("orders", DtKvClusterSpec::new("0.4.0"));
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster.metadata.uid = Some("c-uid".to_owned());
    cluster.spec.external = Some(wanted.clone());
    cluster
}

fn node_object(id: NodeId) -> DtKvNode {
    let mut object = Blueprint::new(&cluster(&Wanted::new(ExternalType::NodePort)), "x").node(id, None, None);
    object.metadata.uid = Some(format!("n{id}-uid"));
    object
}

fn objects(wanted: &Wanted, machines: &[(NodeId, Option<&str>)]) -> Objects {
    let pod = |machine: &Option<&str>| -> Pod {
        let port = json!({"name": "external", "containerPort": 9334});
        let containers = json!([{"name": "node", "ports": [port]}]);
        serde_json::from_value(json!({"spec": {"containers": containers, "nodeName": machine}}))
            .expect("a pod")
    };
    Objects {
        keyspaces: Default::default(),
        recoveries: Vec::new(),
        restore: None,
        cluster: cluster(wanted),
        nodes: machines.iter().map(|(id, _)| (*id, node_object(*id))).collect(),
        pods: machines.iter().map(|(id, machine)| (*id, pod(machine))).collect(),
        volumes: BTreeMap::new(),
        unmarked_volumes: BTreeMap::new(),
        default_class: None,
        service: None,
        rebalances: BTreeMap::new(),
        external: External::default(),
    }
}

/// A Service as the API server returns it.
fn live(mut service: Service, node_port: u16, ingress: &Value) -> Service {
    if let Some(port) = service.spec.as_mut().and_then(|spec| spec.ports.as_mut()?.first_mut()) {
        port.node_port.get_or_insert(node_port.into());
    }
    service.status = serde_json::from_value(json!({"loadBalancer": {"ingress": ingress}})).expect("a status");
    service
}

fn services(objects: &Objects, ingress: &dyn Fn(NodeId) -> Value) -> Services {
    let wanted = objects.cluster.spec.external.as_ref().expect("external");
    let of = |(id, object): (&NodeId, &DtKvNode)| {
        let port = 31_000 + u16::try_from(*id).expect("small");
        (*id, live(node(&objects.cluster, object, wanted), port, &ingress(*id)))
    };
    Services {
        first: live(first(&objects.cluster, wanted), 31_000, &ingress(0)),
        nodes: objects.nodes.iter().map(of).collect(),
    }
}

fn find(objects: &Objects, ingress: &dyn Fn(NodeId) -> Value) -> External {
    let wanted = objects.cluster.spec.external.as_ref().expect("external");
    let machine = |name: &str| match name {
        "m1" => Some("192.0.2.1".to_owned()),
        "m2" => Some("2001:db8::2".to_owned()),
        _ => None,
    };
    Addresses { wanted, objects, machine: &machine }.find(&services(objects, ingress))
}

fn texts<const N: usize>(texts: [(NodeId, &str); N]) -> BTreeMap<NodeId, String> {
    texts.map(|(id, text)| (id, text.to_owned())).into()
}

#[test]
fn a_load_balancer_without_an_address_is_missing_and_the_others_are_used() {
    let mut wanted = Wanted::new(ExternalType::LoadBalancer);
    let ingress = |id: NodeId| match id {
        0 => json!([{"hostname": "first.lb.example"}]),
        1 => json!([{"ip": "192.0.2.11"}]),
        2 => json!([{"ip": "2001:db8::12"}]),
        _ => json!([]),
    };
    let machines = [(1, Some("m1")), (2, Some("m2")), (3, Some("m3"))];
    let found = find(&objects(&wanted, &machines), &ingress);
    assert_eq!(found.endpoints, ["first.lb.example:9332"]);
    assert_eq!(found.nodes, texts([(1, "192.0.2.11:9332"), (2, "[2001:db8::12]:9332")]));
    assert_eq!(found.missing, ["the load balancer of Service orders-external-3 has no address yet"]);

    wanted.host_template = Some("{node}.kv.example.com".to_owned());
    wanted.port = Some(443);
    let found = find(&objects(&wanted, &machines), &ingress);
    assert_eq!(found.endpoints, ["orders.kv.example.com:443"]);
    assert_eq!(found.nodes[&3], "orders-3.kv.example.com:443");
    assert_eq!(found.missing.len(), 1, "it does not lead anywhere yet");
}

#[test]
fn a_port_of_a_machine_is_used_where_the_node_runs() {
    let wanted = Wanted::new(ExternalType::NodePort);
    let mut objects =
        objects(&wanted, &[(1, Some("m1")), (2, Some("m2")), (3, None), (4, Some("m4")), (5, None)]);
    objects.external.nodes = texts([(5, "192.0.2.5:31005")]);
    let found = find(&objects, &|_| json!([]));
    let expected = texts([(1, "192.0.2.1:31001"), (2, "[2001:db8::2]:31002"), (5, "192.0.2.5:31005")]);
    assert_eq!(found.nodes, expected, "a node without a pod keeps its address");
    assert_eq!(found.endpoints, ["192.0.2.1:31000", "192.0.2.5:31000", "[2001:db8::2]:31000"]);
    assert_eq!(found.missing[0], "node 3 does not run on any machine yet");
    let unknown = &found.missing[1];
    assert!(unknown.contains("machine m4") && unknown.contains("spec.external.hostTemplate"), "{unknown}");
    assert!(found.status().and_then(|status| status.waiting_for).is_some_and(|text| text.contains("m4")));
}

#[test]
fn a_node_whose_pod_has_no_port_for_it_yet_is_named() {
    let wanted = Wanted::new(ExternalType::NodePort);
    let mut objects = objects(&wanted, &[(1, Some("m1")), (2, Some("m2"))]);
    let pod = objects.pods.get_mut(&2).and_then(|pod| pod.spec.as_mut()).expect("a pod");
    pod.containers[0].ports = None;
    let found = find(&objects, &|_| json!([]));
    assert_eq!(found.missing, ["node 2 has no port for external clients until its pod restarts"]);
}

#[test]
fn an_address_that_leads_nowhere_any_more_is_not_kept() {
    let wanted = Wanted::new(ExternalType::NodePort);
    let mut objects = objects(&wanted, &[(4, Some("m4"))]);
    objects.external.nodes = texts([(4, "old.lb.example:9332")]);
    let found = find(&objects, &|_| json!([]));
    assert!(found.nodes.is_empty() && found.missing[0].contains("hostTemplate"), "{found:?}");
}

#[test]
fn host_names_need_no_machine_to_be_known() {
    let mut wanted = Wanted::new(ExternalType::NodePort);
    wanted.host_template = Some("{node}.kv.example.com".to_owned());
    wanted.port = Some(30_932);
    let found = find(&objects(&wanted, &[(1, Some("m9"))]), &|_| json!([]));
    assert_eq!(found.nodes, texts([(1, "orders-1.kv.example.com:31001")]));
    assert_eq!(found.endpoints, ["orders.kv.example.com:30932"]);
    assert_eq!(found.missing, Vec::<String>::new());
}

#[test]
fn the_service_of_a_node_leads_to_it_alone_and_goes_with_it() {
    let mut wanted = Wanted::new(ExternalType::LoadBalancer);
    wanted.annotations = BTreeMap::from([("dns/hostname".to_owned(), "{node}.example.com".to_owned())]);
    let service = node(&cluster(&wanted), &node_object(2), &wanted);
    let value = serde_json::to_value(&service).expect("JSON");
    assert_eq!(value["metadata"]["ownerReferences"][0]["uid"], "n2-uid");
    assert_eq!(value["metadata"]["annotations"]["dns/hostname"], "orders-2.example.com");
    assert_eq!(value["spec"]["selector"]["dtkv.dev/node-id"], "2");
    assert_eq!(value["spec"]["publishNotReadyAddresses"], true, "a node that is not ready leads groups too");
    assert_eq!(value["spec"]["ports"][0]["targetPort"], "external");
    let mark = |wanted: &Wanted| {
        let service = node(&cluster(wanted), &node_object(2), wanted);
        service.metadata.annotations.expect("annotations")[dtkv_crds::names::ANNOTATION_REVISION].clone()
    };
    let before = mark(&wanted);
    wanted.annotations.clear();
    assert_ne!(mark(&wanted), before, "what is not wanted any more is a difference");
}

#[test]
fn pods_get_a_port_only_when_it_is_wanted_and_details_restart_none() {
    let mut wanted = Wanted::new(ExternalType::NodePort);
    let with = cluster(&wanted);
    wanted.type_ = ExternalType::LoadBalancer;
    wanted.host_template = Some("{node}.x".to_owned());
    let other = cluster(&wanted);
    let mut without = with.clone();
    without.spec.external = None;
    let [with, other, without] = [&with, &other, &without].map(|cluster| Blueprint::new(cluster, "x"));
    assert_eq!(with.revision(), other.revision());
    assert_ne!(with.revision(), without.revision());
    let ports = |blueprint: &Blueprint<'_>| {
        let pod = blueprint.pod(&node_object(1));
        pod["spec"]["containers"][0]["ports"].as_array().map_or(0, Vec::len)
    };
    assert_eq!((ports(&with), ports(&without)), (4, 3));
    let has_setting = |blueprint: &Blueprint<'_>| {
        let data = blueprint.config_map(BTreeMap::new()).data.unwrap_or_default();
        data[&blueprint.config_key()].contains("external = \"0.0.0.0:9334\"")
    };
    assert!(has_setting(&with) && !has_setting(&without));
}

#[test]
fn nodes_that_do_not_know_the_port_are_not_given_it() {
    let mut cluster = cluster(&Wanted::new(ExternalType::NodePort));
    let mut check = |version: &str, repository: &str| {
        cluster.spec.version = version.to_owned();
        spec_errors(&cluster, repository)
    };
    assert_eq!(check("0.3.9", "dtkv/node").len(), 1);
    assert!(
        check("0.3.9", "dtkv/node")[0]
            .contains("external requires version 0.4.0 or later, but the version is 0.3.9")
    );
    for version in ["0.4.0", "0.4.0-rc.1", "0.10.0", "1.0.0"] {
        assert_eq!(check(version, "dtkv/node"), Vec::<String>::new(), "{version}");
    }
    assert_eq!(check("0.3.9", "dtkv/node:mine"), Vec::<String>::new(), "the tag says what runs");
    cluster.spec.external = None;
    cluster.spec.version = "0.1.0".to_owned();
    assert_eq!(spec_errors(&cluster, "dtkv/node"), Vec::<String>::new());
}
