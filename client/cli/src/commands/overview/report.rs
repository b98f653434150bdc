//! The output of `groups`, `nodes` and `status`.

use super::Overview;
use super::node::NodeDetails;
use crate::output::{Report, age, count, nodes, size, table};
use dtkv_client::admin::health::Finding;
use dtkv_client::admin::{GroupView, KeyspaceView};
use serde::Serialize;
use std::cmp::Reverse;

/// `status` shows this number of groups with the same state, and sums up the others.
const SAME_STATE_MAX: usize = 20;
/// A finding that affects more groups than this names only the first ones.
const NAMED_GROUPS_MAX: usize = 8;

/// The output of `groups`.
#[derive(Serialize)]
#[serde(transparent)]
pub struct GroupsTable<'a>(pub &'a [GroupView]);

impl Report for GroupsTable<'_> {
    fn text(&self) -> String {
        groups_table(self.0)
    }
}

fn groups_table<'a>(groups: impl IntoIterator<Item = &'a GroupView>) -> String {
    let row = |group: &GroupView| {
        [
            group.group_id.to_string(),
            group.leader.map_or("-".into(), |leader| format!("n{leader}")),
            group.term.to_string(),
            nodes(&group.voters),
            nodes(&group.learners),
            group.commit_index.to_string(),
            group.lag_entries.to_string(),
            group.keys.to_string(),
            size(group.tree_bytes),
            size(group.log_bytes),
            state(group),
        ]
    };
    let header =
        ["GROUP", "LEADER", "TERM", "VOTERS", "LEARNERS", "COMMIT", "LAG", "KEYS", "TREE", "LOG", "STATE"];
    table(&header, &[0, 2, 5, 6, 7, 8, 9], groups.into_iter().map(row))
}

fn state(group: &GroupView) -> String {
    if group.warnings.is_empty() { "ok".into() } else { group.warnings.join("; ") }
}

/// The first groups of each state, and the number of the others.
fn short_groups_table(groups: &[GroupView]) -> String {
    let mut by_state: Vec<(String, usize)> = Vec::new();
    let mut is_shown = |group: &&GroupView| {
        let state = state(group);
        let at = by_state.iter().position(|(known, _)| *known == state).unwrap_or_else(|| {
            by_state.push((state, 0));
            by_state.len() - 1
        });
        by_state[at].1 += 1;
        by_state[at].1 <= SAME_STATE_MAX
    };
    let shown: Vec<&GroupView> = groups.iter().filter(&mut is_shown).collect();
    let mut text = groups_table(shown);
    for (state, total) in by_state.into_iter().filter(|(_, total)| *total > SAME_STATE_MAX) {
        let more = count(total - SAME_STATE_MAX, "more group");
        text += &format!("{more}: {state} (--all-groups lists them)\n");
    }
    text
}

/// Up to `shown_max` keyspaces; first those with warnings, then the busiest.
fn keyspaces_table(keyspaces: &[KeyspaceView], shown_max: usize) -> String {
    let mut sorted = Vec::from_iter(keyspaces);
    sorted.sort_by_key(|keyspace| (keyspace.warnings.is_empty(), Reverse(keyspace.load_millicores)));
    let text = KeyspaceView::table(sorted.into_iter().take(shown_max));
    match keyspaces.len().saturating_sub(shown_max) {
        0 => text,
        more => format!("{text}{} (dtkv keyspace ls lists them)\n", count(more, "more keyspace")),
    }
}

/// The output of `nodes`.
#[derive(Serialize)]
#[serde(transparent)]
pub struct NodesPage<'a>(pub &'a [NodeDetails]);

impl Report for NodesPage<'_> {
    fn text(&self) -> String {
        let of_node = |node: &NodeDetails| {
            let id = node.node_id;
            node.warnings.iter().map(move |warning| format!("n{id} {warning}")).collect::<Vec<_>>()
        };
        nodes_table(self.0) + &warning_lines(&self.0.iter().flat_map(of_node).collect::<Vec<_>>())
    }
}

/// The table of nodes. It has columns for headroom and zones only if some node reports them.
fn nodes_table(nodes: &[NodeDetails]) -> String {
    let has_headroom = nodes.iter().any(|node| node.headroom().is_some());
    let has_zones = nodes.iter().any(|node| !node.zone.is_empty());
    let known = |node: &NodeDetails, text: String| match node.state {
        "down" | "tombstone" => "-".to_string(),
        _ => text,
    };
    let row = |node: &NodeDetails| {
        let headroom = node.headroom().unwrap_or_else(|| "-".to_owned());
        let zone = if node.zone.is_empty() { "-".to_owned() } else { node.zone.clone() };
        let cells = [
            format!("n{}", node.node_id),
            node.state.to_string(),
            node.client_address.clone(),
            node.peer_address.clone(),
            known(node, node.groups.to_string()),
            known(node, node.leaders.to_string()),
            known(node, node.durability.clone()),
            known(node, age(node.uptime_ms)),
            known(node, node.version.clone()),
        ];
        cells.into_iter().chain(has_headroom.then_some(headroom)).chain(has_zones.then_some(zone))
    };
    let mut header =
        vec!["NODE", "STATE", "CLIENTS", "PEERS", "REPLICAS", "LEADERS", "DURABILITY", "UPTIME", "VERSION"];
    header.extend(has_headroom.then_some("HEADROOM"));
    header.extend(has_zones.then_some("ZONE"));
    table(&header, &[4, 5], nodes.iter().map(row))
}

/// The output of `status`.
#[derive(Serialize)]
#[serde(transparent)]
pub struct StatusPage<'a> {
    pub overview: &'a Overview,
    #[serde(skip)]
    pub all_groups: bool,
}

impl Report for StatusPage<'_> {
    fn text(&self) -> String {
        let overview = self.overview;
        let id = if overview.cluster_id.is_empty() { "none yet" } else { &overview.cluster_id };
        let up = overview.nodes.iter().filter(|node| !matches!(node.state, "down" | "tombstone")).count();
        let total = overview.nodes.iter().filter(|node| node.state != "tombstone").count();
        let (leaders, groups) = leaders_and_groups(overview);
        let keys: u64 = overview
            .groups
            .iter()
            .map(|group| group.keys)
            .chain(overview.keyspaces.iter().map(|it| it.keys))
            .sum();
        let mut text = format!("cluster {id}: {up} of {} up, ", count(total, "node"));
        if !overview.keyspaces.is_empty() {
            text += &format!("{}, ", count(overview.keyspaces.len(), "keyspace"));
        }
        text += &format!("{leaders} of {} with a leader, {keys} keys\n", count(groups, "group"));
        text += &format!("{}\n\n", overview.backups.text);
        text += &nodes_table(&overview.nodes);
        if !overview.keyspaces.is_empty() {
            text += "\n";
            text += &keyspaces_table(
                &overview.keyspaces,
                if self.all_groups { usize::MAX } else { SAME_STATE_MAX },
            );
        }
        if !overview.groups.is_empty() {
            text += "\n";
            let table = if self.all_groups {
                groups_table(&overview.groups)
            } else {
                short_groups_table(&overview.groups)
            };
            text += &table;
        }
        text + &warning_lines(&overview.findings.iter().map(finding_lines).collect::<Vec<_>>())
    }
}

/// How many groups have a leader, and how many there are. Shards and the catalog count, even if no node reports them.
fn leaders_and_groups(overview: &Overview) -> (usize, usize) {
    let shards = overview.keyspaces.iter().flat_map(|keyspace| &keyspace.groups).map(|shard| &shard.group);
    let reported = overview.groups.iter().chain(shards).chain(&overview.catalog);
    let leaders = reported.filter(|group| group.leader.is_some()).count();
    let shards: usize = overview.keyspaces.iter().map(|keyspace| keyspace.shards as usize).sum();
    let has_catalog = overview.catalog.is_some() || !overview.keyspaces.is_empty();
    (leaders, overview.groups.len() + shards + usize::from(has_catalog))
}

/// The text of a finding, and its advice on a second line.
fn finding_lines(finding: &Finding) -> String {
    let named: Vec<String> =
        finding.groups.iter().take(NAMED_GROUPS_MAX).map(|id| format!("g{id}")).collect();
    let groups = match finding.groups.len() {
        // The text names a single group.
        0 | 1 => String::new(),
        2..=NAMED_GROUPS_MAX => format!(" ({})", named.join(" ")),
        _ => format!(" ({} ...)", named.join(" ")),
    };
    format!("{}{groups}\n    {}", finding.text, finding.advice)
}

pub fn warning_lines(warnings: &[String]) -> String {
    if warnings.is_empty() {
        return String::new();
    }
    let lines: String = warnings.iter().map(|warning| format!("  {warning}\n")).collect();
    format!("\n{}:\n{lines}", count(warnings.len(), "warning"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{group_of, healthy, info_of, node_of};
    use super::*;
    use crate::args::Layout;
    use crate::output::render;
    use dtkv_client::admin::{GroupInfo, GroupsReport};
    use dtkv_client::keyspace::CATALOG_GROUP;
    use dtkv_client::v1::{Headroom, Keyspace, ListKeyspacesResponse};

    #[test]
    fn groups_are_one_line_each() {
        let wanted = "\
GROUP  LEADER  TERM  VOTERS    LEARNERS  COMMIT  LAG  KEYS     TREE      LOG  STATE
    1  n1         3  n1 n2 n3  -            120    0     9  2.0 KiB  4.0 KiB  ok
";
        assert_eq!(GroupsTable(&[group_of(healthy())]).text(), wanted);
    }

    #[test]
    fn status_has_nodes_groups_and_warnings() {
        let report = GroupsReport { groups: vec![info_of(healthy())], ..GroupsReport::default() };
        let overview = Overview::of(vec![node_of(1, true), node_of(2, false)], report);
        let page = StatusPage { overview: &overview, all_groups: false };
        let wanted = "\
cluster c-1: 1 of 2 nodes up, 1 of 1 group with a leader, 9 keys
no backup

NODE  STATE  CLIENTS        PEERS          REPLICAS  LEADERS  DURABILITY  UPTIME    VERSION
n1    up     10.0.0.1:9332  10.0.0.1:9331         8        3  fsync       2 h 01 m  0.1.0
n2    down   10.0.0.2:9332  10.0.0.2:9331         -        -  -           -         -

GROUP  LEADER  TERM  VOTERS    LEARNERS  COMMIT  LAG  KEYS     TREE      LOG  STATE
    1  n1         3  n1 n2 n3  -            120    0     9  2.0 KiB  4.0 KiB  ok

1 warning:
  n2 does not respond: connection refused.
    Check its process or pod, and the network. If its disk is lost, add a new node with `dtkv cluster add-nodes` and run `dtkv node remove ID`; an operator does that itself.
";
        assert_eq!(page.text(), wanted);
        let json: serde_json::Value = serde_json::from_str(&render(&page, Layout::Json)).unwrap();
        assert_eq!(json["nodes"][1]["failure"], "connection refused");
        assert_eq!(json["groups"][0]["replicas"][0]["role"], "leader");
        assert_eq!(json["warnings"][0], "n2 at 10.0.0.2:9332 does not answer: connection refused");
        assert_eq!(json["findings"][0]["kind"], "node_down");
    }

    #[test]
    fn zones_and_headroom_are_shown_once_a_node_reports_them() {
        let mut first = node_of(1, true);
        let identity = first.identity.as_mut().unwrap();
        identity.zone = "east".into();
        identity.headroom = Some(Headroom { memory_bytes: Some(1 << 20), disk_bytes: Some(1 << 30) });
        let overview = Overview::of(vec![first, node_of(2, true)], GroupsReport::default());
        let text = NodesPage(&overview.nodes).text();
        let ends = ["HEADROOM        ZONE", "1.0 MiB memory  east", "-               -"];
        assert!(text.lines().zip(ends).all(|(line, end)| line.ends_with(end)), "{text}");
        let json = serde_json::to_value(&overview.nodes[0]).unwrap();
        assert_eq!((&json["zone"], &json["disk_headroom_bytes"]), (&"east".into(), &(1 << 30).into()));
    }

    #[test]
    fn the_first_line_counts_shards_and_the_catalog() {
        let carts = Keyspace {
            name: "carts".into(),
            number: 1,
            partition_depth: 1,
            shards: 2,
            ..Keyspace::default()
        };
        let group = |group_id| {
            let mut replicas = healthy();
            replicas[0].of_keyspaces = true;
            GroupInfo { group_id, ..info_of(replicas) }
        };
        let groups = [CATALOG_GROUP, carts.group_id(0)].map(group).to_vec();
        let report = GroupsReport { groups, ..GroupsReport::default() };
        let listed = ListKeyspacesResponse { keyspaces: vec![carts], ..ListKeyspacesResponse::default() };
        let overview = Overview::with_keyspaces(vec![node_of(1, true)], report, listed);
        let text = StatusPage { overview: &overview, all_groups: false }.text();
        assert!(
            text.contains("1 keyspace, 2 of 3 groups with a leader") && overview.groups.is_empty(),
            "{text}"
        );
    }

    /// The status of groups whose replicas are these of n1, n2 and n3.
    fn overview_of(groups: u32, up: std::ops::Range<usize>) -> Overview {
        let group = |group_id| GroupInfo { group_id, ..info_of(healthy()[up.clone()].to_vec()) };
        let report = GroupsReport { groups: (1..=groups).map(group).collect(), ..GroupsReport::default() };
        Overview::of((0..3).map(|at| node_of(at as u64 + 1, up.contains(&at))).collect(), report)
    }

    #[test]
    fn a_lost_node_is_one_warning_with_the_number_of_its_groups() {
        let overview = overview_of(300, 0..2);
        let text = StatusPage { overview: &overview, all_groups: false }.text();
        let wanted = "1 warning:\n  n3 does not respond, which affects 300 groups: connection refused.";
        assert!(text.contains(wanted), "{text}");
        assert_eq!((overview.warnings.len(), &*overview.warnings[300]), (301, "g300: n3 does not answer"));
    }

    #[test]
    fn equal_warnings_of_groups_are_summed_up() {
        for (groups, wanted) in [
            (1, "g1 cannot serve until a leader is elected.\n"),
            (2, "2 groups cannot serve until a leader is elected. (g1 g2)\n"),
            (10, "10 groups cannot serve until a leader is elected. (g1 g2 g3 g4 g5 g6 g7 g8 ...)\n"),
        ] {
            let lines = finding_lines(&overview_of(groups, 1..3).findings[0]);
            assert!(lines.starts_with(wanted), "{lines}");
        }
    }

    #[test]
    fn many_groups_with_the_same_state_are_summed_up() {
        let of = |id: u32| GroupView {
            group_id: id,
            warnings: if id % 100 == 7 { vec!["no leader".into()] } else { Vec::new() },
            ..group_of(healthy())
        };
        let overview = Overview {
            backups: Default::default(),
            cluster_id: "c-1".into(),
            nodes: Vec::new(),
            groups: (1..=300).map(of).collect(),
            warnings: Vec::new(),
            findings: Vec::new(),
            keyspaces: Vec::new(),
            catalog: None,
        };
        let lines = |all_groups| {
            let text = StatusPage { overview: &overview, all_groups }.text();
            text.lines().skip_while(|line| !line.starts_with("GROUP")).map(str::to_owned).collect::<Vec<_>>()
        };
        let short = lines(false);
        assert_eq!(short.len(), 1 + 20 + 3 + 1, "{short:#?}");
        assert_eq!(short[24], "277 more groups: ok (--all-groups lists them)");
        assert!(short[22].starts_with("  107") && short[23].ends_with("no leader"), "{short:#?}");
        assert_eq!(lines(true).len(), 301);
        let json = render(&StatusPage { overview: &overview, all_groups: false }, Layout::Json);
        let json: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert_eq!(json["groups"].as_array().unwrap().len(), 300);
    }
}
