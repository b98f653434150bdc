use super::*;
use crate::view::tests::{answers, answers_with_carts, now, objects};
use serde_json::json;

#[test]
fn status_of_a_cluster_shows_everything_of_interest() {
    let status = json!({ "spec": { "paused": true, "version": "0.4.2" }, "status": {
        "operation": { "kind": "Drain", "step": "group 1 from n3 to n1", "waitingFor": "n3 to answer", "since": "2026-11-24T02:57:50Z" },
        "moves": [{ "group": 1, "add": 1, "remove": 3, "phase": "CatchUp", "reason": "Drain", "since": "2026-11-24T02:59:55Z" }],
        "conditions": [
            { "type": "Available", "status": "True", "reason": "AllGroupsHaveQuorum", "message": "2 of 2", "lastTransitionTime": "2026-11-24T01:00:00Z" },
            { "type": "Degraded", "status": "True", "reason": "NodeDown", "message": "n3 does not answer", "lastTransitionTime": "2026-11-24T02:59:00Z" },
        ],
    } });
    let node_3 = json!({ "spec": { "offline": true } });
    let pod_3 = json!({ "status": { "conditions": [] } });
    let view = ClusterView::of(&objects(&status, &node_3, Some(&pod_3)), &answers(&[1, 2]), now());
    let wanted = "\
orders in shop: 2 of 3 nodes ready, 0 of 2 groups healthy, 4.0 KiB in 20 keys, version 0.4.1, updating to 0.4.2, PAUSED
operation: Drain, for 2 m 10 s: group 1 from n3 to n1
waiting for: n3 to answer
backups: no backup

CONDITION  STATUS       FOR  REASON               MESSAGE
Available  True    2 h 00 m  AllGroupsHaveQuorum  2 of 2
Degraded   True    1 m 00 s  NodeDown             n3 does not answer

NODE      STATE              ZONE  MACHINE    POD      READY  STORE  VOTERS  LEARNERS  LEADERS  VERSION  DISK FREE  AGE
orders-1  Serving            a     machine-1  Running  yes    up          2         0        1  0.4.1      8.0 GiB    -
orders-2  Serving            b     machine-2  Running  yes    up          2         0        1  0.4.1      8.0 GiB    -
orders-3  Serving, to drain  c     machine-3  Running  no     down        2         0        0  0.4.1            -    -

MOVING GROUP  FROM  TO  PHASE    REASON  FOR
           1  n3    n1  CatchUp  Drain   5 s

UNHEALTHY GROUP  LEADER  VOTERS    LEARNERS  LAG  WHY
              1  n1      n1 n2 n3  -           0  n3 does not answer
              2  n2      n1 n2 n3  -           0  n3 does not answer

5 warnings:
  the cluster is paused; to continue: kubectl dtkv resume orders
  Degraded is True for 1 m 00 s (NodeDown): n3 does not answer
  orders-3: its pod is not ready (Running)
  orders-3: does not answer: connection refused
  2 groups are not healthy: g1, g2
";
    assert_eq!(StatusPage(&view).text(), wanted);
    let json: serde_json::Value =
        serde_json::from_str(&render(&StatusPage(&view), Layout::Json)).expect("JSON");
    assert_eq!(json["operation"]["waiting_for"], "n3 to answer");
    assert_eq!(json["nodes"][2]["store"], "down");
    assert_eq!(json["conditions"][0]["type"], "Available");
    assert_eq!(json["unhealthy"][0]["group_id"], 1);
}

#[test]
fn messages_stay_on_one_line_and_long_lists_are_cut() {
    assert_eq!(shortened("a\nb"), "a b");
    assert_eq!(shortened(&"x".repeat(200)).chars().count(), MESSAGE_CHARS_MAX);
    let many: Vec<String> = (0..25).map(|at| format!("w{at}")).collect();
    let text = warnings(&many);
    assert!(text.contains("25 warnings:") && text.contains("and 5 more"), "{text}");
}

#[test]
fn shards_count_for_nodes_and_warnings_but_not_as_numbered_groups() {
    let moves =
        json!({ "status": { "moves": [{ "group": 1_000_001_001, "phase": "CatchUp", "reason": "Drain" }] } });
    let view = ClusterView::of(&objects(&moves, &json!({}), None), &answers_with_carts(&[1, 2]), now());
    assert_eq!((view.groups.total, view.groups.keys, view.unhealthy.len()), (2, 20, 2));
    assert_eq!((view.nodes[0].voters, view.nodes[0].leaders), (5, 4));
    assert!(view.warnings.iter().any(|it| it.contains("team.carts is nearly full")), "{view:?}");
    let text = StatusPage(&view).text();
    for part in [
        "0 of 1 keyspace healthy",
        "of 2.0 KiB (97 %)",
        "team.carts/1 (1000001001)  -",
        "not healthy: catalog, team.carts/0",
    ] {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
}

#[test]
fn a_cut_table_of_unhealthy_groups_says_so() {
    let view = || ClusterView::of(&objects(&json!({}), &json!({}), None), &answers(&[1, 2]), now());
    let unhealthy =
        std::iter::repeat_with(view).flat_map(|view| view.unhealthy).take(LINES_MAX + 3).collect();
    let text = StatusPage(&ClusterView { unhealthy, ..view() }).text();
    assert!(text.contains("and 3 more"), "{text}");
}
