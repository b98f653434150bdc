use super::*;
use serde_json::{Value, json};
use std::time::Duration;

const ZONE: &str = "topology.kubernetes.io/zone";

fn node(name: &str, labels: Value) -> Node {
    let ready = json!({"type": "Ready", "status": "True"});
    serde_json::from_value(
        json!({"metadata": {"name": name, "labels": labels}, "status": {"conditions": [ready]}}),
    )
    .expect("a node")
}

/// Machines with these names and labels.
type Machines<'a> = &'a [(&'a str, Value)];

fn list(known: &mut MachineCache, machines: Machines<'_>, now: Instant) {
    known.apply_event(Event::Init, now);
    for (name, labels) in machines {
        known.apply_event(Event::InitApply(node(name, labels.clone())), now);
    }
    known.apply_event(Event::InitDone, now);
}

/// The state after a watch has listed these machines.
fn known(machines: Machines<'_>) -> (MachineCache, Instant) {
    let mut known = MachineCache::default();
    let now = Instant::now();
    list(&mut known, machines, now);
    (known, now)
}

/// An affinity with one term that allows these values.
fn bound(key: &str, values: &[&str]) -> NodeSelector {
    let wanted = json!({"key": key, "operator": "In", "values": values});
    serde_json::from_value(json!({"nodeSelectorTerms": [{"matchExpressions": [wanted]}]}))
        .expect("a selector")
}

/// Lets the API server answer for this many seconds that the machines do not exist.
fn nothing_is_found(known: &mut MachineCache, now: &mut Instant, seconds: u64) {
    for _ in 0..seconds {
        for sought in known.due(*now) {
            known.answered(&sought, Some(true), *now);
        }
        *now += Duration::from_secs(1);
    }
}

/// Whether a volume counts as lost after a search for its machines.
fn is_lost_in_the_end(known: &mut MachineCache, now: &mut Instant, volume: &NodeSelector) -> bool {
    assert!(!known.is_lost(volume, ZONE, *now), "at once");
    nothing_is_found(known, now, 39);
    assert!(!known.is_lost(volume, ZONE, *now), "after 39 s");
    nothing_is_found(known, now, 5);
    known.is_lost(volume, ZONE, *now)
}

#[test]
fn a_machine_is_heard_until_kubernetes_does_not_know_whether_it_is_ready() {
    let says = |ready: &str| {
        let ready = json!({"type": "Ready", "status": ready});
        is_reachable(&serde_json::from_value(json!({"status": {"conditions": [ready]}})).expect("a node"))
    };
    assert!(says("True") && says("False") && !says("Unknown"));
}

#[test]
fn a_machine_without_an_object_keeps_its_zone_and_is_gone_after_40_s() {
    let (mut known, mut now) = known(&[("m", json!({ZONE: "a"})), ("n", json!({ZONE: "b"}))]);
    known.apply_event(Event::Delete(node("m", json!({}))), now);
    let missing = Machine::Missing { cordoned: false, zone: Some("a".to_owned()) };
    assert_eq!(known.machine("m", ZONE, now), missing);
    nothing_is_found(&mut known, &mut now, 39);
    assert_eq!(known.machine("m", ZONE, now), missing);
    let zones = |known: &MachineCache, now| {
        known.zones(ZONE, &Needs::default(), 1, now).into_iter().collect::<String>()
    };
    assert_eq!(zones(&known, now), "ab");
    nothing_is_found(&mut known, &mut now, 5);
    assert_eq!(known.machine("m", ZONE, now), Machine::Gone);
    assert_eq!(zones(&known, now), "b");

    known.apply_event(Event::Apply(node("m", json!({ZONE: "a"}))), now);
    assert!(matches!(known.machine("m", ZONE, now), Machine::Present { is_reachable: true, .. }));
    known.apply_event(Event::Delete(node("m", json!({}))), now);
    assert_eq!(known.machine("m", ZONE, now), missing, "its 40 s begin anew");
}

#[test]
fn what_a_broken_watch_does_not_have_is_not_known() {
    let mut none = MachineCache::default();
    let begun = Instant::now();
    assert_eq!(none.machine("m", ZONE, begun), Machine::Unknown, "before the first list");

    let (mut known, mut now) = known(&[("n", json!({}))]);
    known.machine("m", ZONE, now);
    nothing_is_found(&mut known, &mut now, 45);
    assert_eq!(known.machine("m", ZONE, now), Machine::Gone);
    known.watch_interrupted();
    nothing_is_found(&mut known, &mut now, 100);
    assert_eq!(known.machine("m", ZONE, now), Machine::Unknown);
    assert!(matches!(known.machine("n", ZONE, now), Machine::Present { .. }));
    list(&mut known, &[], now);
    assert_eq!(known.machine("m", ZONE, now), Machine::Gone, "nobody has seen it");
    assert!(matches!(known.machine("n", ZONE, now), Machine::Missing { .. }), "right after a list");
    nothing_is_found(&mut known, &mut now, 55);
    assert_eq!(
        [known.machine("m", ZONE, now), known.machine("n", ZONE, now)],
        [Machine::Gone, Machine::Gone]
    );
}

#[test]
fn a_local_volume_belongs_to_the_machine_with_its_label_whatever_that_is_called() {
    let (mut known, mut now) = known(&[("node-1", json!({HOSTNAME: "m-1", ZONE: "a"}))]);
    let volume = bound(HOSTNAME, &["m-1"]);
    assert!(!is_lost_in_the_end(&mut known, &mut now, &volume));
    assert_eq!(known.zones_of(&volume, ZONE, now), [Some("a".to_owned())].into());
    known.apply_event(Event::Delete(node("node-1", json!({}))), now);
    assert!(is_lost_in_the_end(&mut known, &mut now, &volume));
    known.apply_event(Event::Apply(node("node-9", json!({HOSTNAME: "m-1", ZONE: "a"}))), now);
    assert!(!is_lost_in_the_end(&mut known, &mut now, &volume), "it came back under another name");
}

#[test]
fn the_labels_of_any_driver_name_single_machines_when_their_values_do() {
    for (label, one, other) in [
        ("topology.topolvm.io/node", "node-1", "node-2"),
        ("openebs.io/nodename", "host-1", "host-2"),
        ("openebs.io/nodeid", "6a1f", "b07c"),
        ("example.com/disks-of", "node-1", "host-2"),
    ] {
        let (mut known, mut now) = known(&[
            ("node-1", json!({HOSTNAME: "host-1", label: one})),
            ("node-2", json!({HOSTNAME: "host-2", label: other})),
        ]);
        let volume = bound(label, &[one]);
        // The lost machine may be the last one with the label.
        list(&mut known, &[], now);
        assert!(is_lost_in_the_end(&mut known, &mut now, &volume), "{label}");
    }
}

#[test]
fn a_machine_that_registered_anew_has_its_volumes_before_it_has_the_label_of_the_driver() {
    let label = "topology.topolvm.io/node";
    let (mut known, mut now) = known(&[("m", json!({label: "m"}))]);
    list(&mut known, &[("m", json!({}))], now);
    assert!(!is_lost_in_the_end(&mut known, &mut now, &bound(label, &["m"])));
}

#[test]
fn a_volume_of_a_zone_is_not_lost_when_the_zone_has_no_machine() {
    let driver = "topology.example.com/zone";
    let rack = "example.com/rack";
    let labels = |name: &str, zone: &str| json!({ZONE: name, rack: name, driver: zone, "unsure": name});
    let (mut known, mut now) = known(&[("m", labels("m", "a")), ("n", labels("n", "b"))]);
    known.apply_event(Event::Apply(node("o", json!({"unsure": "x"}))), now);
    list(&mut known, &[], now);
    // The values of the first two equal the name of the only machine in each zone.
    assert!(!is_lost_in_the_end(&mut known, &mut now, &bound(ZONE, &["m"])));
    assert!(!known.is_lost(&bound(rack, &["m"]), rack, now), "the cluster's own zones");
    for (label, value) in [(driver, "a"), ("unsure", "m"), ("never-seen", "m")] {
        assert!(!is_lost_in_the_end(&mut known, &mut now, &bound(label, &[value])), "{label}");
    }
}

#[test]
fn a_volume_of_two_machines_is_lost_with_both() {
    let (mut known, mut now) = known(&[("m", json!({})), ("n", json!({}))]);
    let volume = bound(HOSTNAME, &["m", "n"]);
    known.apply_event(Event::Delete(node("m", json!({}))), now);
    assert!(!is_lost_in_the_end(&mut known, &mut now, &volume));
    known.apply_event(Event::Delete(node("n", json!({}))), now);
    assert!(is_lost_in_the_end(&mut known, &mut now, &volume));
}

#[test]
fn the_zones_of_a_volume_are_those_it_names_or_those_of_its_machines() {
    let driver = "topology.example.com/zone";
    let machine = |name, zone: &str| (name, json!({ZONE: zone, driver: zone}));
    let (known, now) = known(&[machine("m", "a"), machine("n", "a"), machine("o", "b"), ("p", json!({}))]);
    for (volume, zones) in [
        (bound(ZONE, &["c"]), vec!["c"]),
        (bound(ZONE, &["a", "c"]), vec!["a", "c"]),
        (bound(driver, &["a"]), vec!["a"]),
        (bound(driver, &["a", "b"]), vec!["a", "b"]),
        (bound(driver, &["none"]), vec![]),
    ] {
        let expected: BTreeSet<_> = zones.into_iter().map(|zone| Some(zone.to_owned())).collect();
        assert_eq!(known.zones_of(&volume, ZONE, now), expected, "{volume:?}");
    }
}

#[test]
fn a_zone_of_small_machines_counts_only_while_others_are_too_few() {
    let (mut known, now) = known(&[]);
    for (name, zone, cpu) in [("m", "a", "16"), ("n", "b", "16"), ("o", "c", "2")] {
        let mut machine = node(name, json!({ZONE: zone}));
        let allocatable = serde_json::from_value(json!({"cpu": cpu})).expect("quantities");
        machine.status.get_or_insert_default().allocatable = Some(allocatable);
        known.apply_event(Event::Apply(machine), now);
    }
    let asking = |cpu: &str| {
        let container = json!({"name": "node", "resources": {"requests": {"cpu": cpu}}});
        Needs::of(&serde_json::from_value(json!({"containers": [container]})).expect("a pod"), None)
    };
    let zones = |cpu, least| known.zones(ZONE, &asking(cpu), least, now).into_iter().collect::<String>();
    assert_eq!([zones("1", 1), zones("8", 1), zones("8", 2)], ["abc", "ab", "ab"]);
    assert_eq!([zones("8", 3), zones("64", 1)], ["abc", "abc"], "larger machines may come");
}

#[test]
fn a_machine_is_reached_from_outside_if_it_can_be() {
    let at = |addresses: &[(&str, &str)]| {
        let all: Vec<Value> =
            addresses.iter().map(|(kind, address)| json!({"type": kind, "address": address})).collect();
        let node = json!({"metadata": {"name": "m1"}, "status": {"addresses": all}});
        MachineInfo::of(serde_json::from_value(node).expect("a node")).address
    };
    let inner = ("InternalIP", "10.0.0.1");
    assert_eq!(
        at(&[inner, ("ExternalIP", "2001:db8::1"), ("ExternalIP", "192.0.2.1")]).as_deref(),
        Some("2001:db8::1")
    );
    assert_eq!(
        at(&[("Hostname", "m1"), inner, ("ExternalDNS", "m1.example")]).as_deref(),
        Some("m1.example")
    );
    assert_eq!(at(&[("Hostname", "m1"), inner]).as_deref(), Some("10.0.0.1"));
    assert_eq!(at(&[]), None);
}
