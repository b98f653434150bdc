use super::*;
use serde_json::json;

/// The state of a group that n1 leads, followed by that of each replica. Only `up` nodes answer.
fn states(up: &[u64], change: impl Fn(&mut v1::GroupStatus)) -> String {
    let report = |node| match up.contains(&node) {
        true => NodeReport::Answered(Box::default()),
        false => NodeReport::Silent(String::new()),
    };
    let replica = |&node_id: &u64| {
        let role = if node_id == 1 { v1::Role::Leader } else { v1::Role::Follower }.into();
        let mut status =
            v1::GroupStatus { node_id, role, voters: vec![1, 2, 3], ready: true, ..Default::default() };
        change(&mut status);
        status
    };
    let nodes = (1..=3).map(|node| (node, report(node))).collect();
    let reports = Reports::from_replicas(nodes, up.iter().map(replica).collect());
    let group = json!(groups::all(&reports, &health::assess(&reports), &Temporary::new())[0]);
    let parts = std::iter::once(&group).chain(group["replicas"].as_array().expect("a list"));
    parts.filter_map(|part| part["state"].as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_states_of_groups_and_replicas_follow_from_the_findings() {
    let all = [1, 2, 3];
    assert_eq!(states(&all, |_| {}), "ok ok ok ok");
    assert_eq!(states(&[1, 2], |_| {}), "degraded ok ok away");
    assert_eq!(states(&[1], |_| {}), "unavailable ok away away");
    assert_eq!(states(&all, |own| own.commit_wait_ms = 9_000), "unavailable ok ok ok");
    assert_eq!(states(&all, |own| own.gone_back = own.node_id == 2), "degraded ok lagging ok");
    assert_eq!(states(&all, |own| own.set_integrity(v1::Integrity::Disputed)), "degraded ok ok ok");
    let fail =
        |own: &mut v1::GroupStatus| own.failure = if own.node_id == 3 { "bad record" } else { "" }.into();
    assert_eq!(states(&all, fail), "degraded ok ok stopped");
}
