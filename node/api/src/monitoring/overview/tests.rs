use super::*;
use serde_json::json;

/// The state of a group that n1 leads, followed by that of each replica. Only `up` nodes answer.
fn states(up: &[u64], change: impl Fn(&mut v1::GroupStatus)) -> String {
    let report = |node| {
        if up.contains(&node) {
            NodeReport::Answered(Box::default())
        } else {
            NodeReport::Silent(String::new())
        }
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
    let group = json!(groups::all(&reports, &dtkv_health::assess(&reports), &Temporary::new()).0[0]);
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
    assert_eq!(states(&all, |own| own.set_integrity(v1::Integrity::Disputed)), "unavailable ok ok ok");
    let fail =
        |own: &mut v1::GroupStatus| own.failure = if own.node_id == 3 { "bad record" } else { "" }.into();
    assert_eq!(states(&all, fail), "degraded ok ok stopped");
}

#[test]
fn shards_are_listed_only_with_their_keyspace_even_if_no_node_has_them() {
    let carts =
        v1::Keyspace { name: "carts".into(), number: 1, partition_depth: 1, shards: 2, ..Default::default() };
    let replica = |(group_id, of_keyspaces)| {
        let role = v1::Role::Leader.into();
        let voters = vec![1];
        v1::GroupStatus {
            group_id,
            of_keyspaces,
            node_id: 1,
            role,
            voters,
            ready: true,
            used_bytes: 70,
            ..Default::default()
        }
    };
    let replicas = [(CATALOG_GROUP, true), (carts.group_id(1), true), (u32::MAX, false)].map(replica);
    let rate_limits =
        vec![v1::RateLimits { number: carts.number, operations_per_second: 5, bytes_per_second: 0 }];
    let reports = Reports::from_replicas([(1, NodeReport::Answered(Box::default()))].into(), replicas.into())
        .with_keyspaces(v1::ListKeyspacesResponse {
            keyspaces: vec![carts],
            rate_limits,
            ..Default::default()
        });
    let health = dtkv_health::assess(&reports);
    let (numbered, shards) = groups::all(&reports, &health, &Temporary::new());
    assert_eq!((numbered.len(), &json!(numbered)[0]["id"]), (1, &json!(u32::MAX)));
    let carts = json!(keyspaces::all(&reports, &health, shards)[0]);
    let facts = json!([
        carts["health"],
        carts["used_bytes"],
        carts["shards"][0]["replicas"],
        carts["shards"][1]["leader"]
    ]);
    assert_eq!(facts, json!(["unavailable", 70, [], 1]));
    assert_eq!(carts["rate_limits"], json!({ "operations_per_second": 5 }));
}
