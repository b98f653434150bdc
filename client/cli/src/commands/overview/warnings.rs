//! The warnings of `status`: each one for programs, and summed up for people.

use super::node::NodeReport;
use crate::output::count_of;
use dtkv_client::admin::{GroupView, GroupsReport};
use std::collections::BTreeSet;

/// A warning that affects more groups than this names only the first ones.
const NAMED_GROUPS_MAX: usize = 8;

/// A problem of a node, or of the cluster as a whole.
pub struct Warning {
    text: String,
    /// The node, if it does not answer. The state of its replicas is then unknown.
    lost: Option<u64>,
}

/// The problems of all nodes and of the cluster.
pub fn of_cluster(nodes: &[NodeReport], report: &GroupsReport) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for node in nodes.iter().filter(|node| node.state != "tombstone") {
        let name = format!("n{} at {}", node.node_id, node.client_address);
        let is_down = node.state == "down";
        warnings.extend(node.warnings.iter().map(|warning| Warning {
            text: format!("{name} {warning}"),
            lost: is_down.then_some(node.node_id),
        }));
        let silence = report.unreachable.iter().find(|(address, _)| *address == node.client_address);
        if let (Some((_, error)), false) = (silence, is_down) {
            let text = format!("{name} did not answer every request: {}", error.message());
            warnings.push(Warning { text, lost: Some(node.node_id) });
        }
    }
    warnings.extend(of_all_nodes(nodes, report).map(|text| Warning { text, lost: None }));
    warnings
}

fn of_all_nodes(nodes: &[NodeReport], report: &GroupsReport) -> Option<String> {
    let clusters: BTreeSet<&str> =
        nodes.iter().map(|node| node.cluster_id.as_str()).filter(|id| !id.is_empty()).collect();
    if clusters.len() > 1 {
        let ids: Vec<&str> = clusters.into_iter().collect();
        Some(format!("the nodes belong to different clusters: {}", ids.join(", ")))
    } else if clusters.is_empty() {
        Some("no node belongs to a cluster yet; see dtkv cluster init --help".into())
    } else if report.is_partial {
        Some("groups may be missing, because some nodes did not answer".into())
    } else if report.groups.is_empty() {
        Some("there are no groups yet; see dtkv group create --help".into())
    } else {
        None
    }
}

/// Every warning, also those of each group.
pub fn all(warnings: &[Warning], groups: &[GroupView]) -> Vec<String> {
    let of_group = |group: &GroupView| {
        let id = group.group_id;
        group.warnings.iter().map(move |warning| format!("g{id}: {warning}")).collect::<Vec<_>>()
    };
    warnings.iter().map(|warning| warning.text.clone()).chain(groups.iter().flat_map(of_group)).collect()
}

/// One warning for each lost node, with the number of its groups, and one for each problem that groups share.
pub fn summed_up(warnings: &[Warning], groups: &[GroupView]) -> Vec<String> {
    let mut shared: Vec<(&str, Vec<u32>)> = Vec::new();
    for group in groups {
        for text in &group.warnings {
            match shared.iter_mut().find(|(known, _)| known == text) {
                Some((_, ids)) => ids.push(group.group_id),
                None => shared.push((text, vec![group.group_id])),
            }
        }
    }
    let mut lines = Vec::new();
    for Warning { text, lost } in warnings {
        let silence = lost.map(|node| format!("n{node} does not answer"));
        let of_node = shared.iter().position(|(text, _)| Some(*text) == silence.as_deref());
        lines.push(match of_node.map(|at| shared.remove(at).1.len()) {
            Some(missing) => {
                let groups = count_of(missing as u64, "group misses", "groups miss");
                format!("{text}; {groups} a replica there")
            }
            None => text.clone(),
        });
    }
    lines.extend(shared.into_iter().map(|(text, ids)| of_groups(&ids, text)));
    lines
}

fn of_groups(ids: &[u32], text: &str) -> String {
    if let [id] = ids {
        return format!("g{id}: {text}");
    }
    let named: Vec<String> = ids.iter().take(NAMED_GROUPS_MAX).map(|id| format!("g{id}")).collect();
    let more = if ids.len() > named.len() { " ..." } else { "" };
    format!("{} groups: {text} ({}{more})", ids.len(), named.join(" "))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{group_of, healthy, node_of};
    use super::*;

    fn groups(count: u32, change: impl Fn(u32, &mut GroupView)) -> Vec<GroupView> {
        let group = |group_id| {
            let mut group = GroupView { group_id, ..group_of(healthy()) };
            change(group_id, &mut group);
            group
        };
        (1..=count).map(group).collect()
    }

    #[test]
    fn a_lost_node_is_one_warning_with_the_number_of_its_groups() {
        let nodes = [node_of(1, true).into(), node_of(2, false).into()];
        let report = GroupsReport { groups: Vec::new(), is_partial: true, ..GroupsReport::default() };
        let groups = groups(300, |_, group| group.warnings = vec!["n2 does not answer".into()]);
        let warnings = of_cluster(&nodes, &report);
        let wanted = [
            "n2 at 10.0.0.2:9332 does not answer: connection refused; 300 groups miss a replica there",
            "groups may be missing, because some nodes did not answer",
        ];
        assert_eq!(summed_up(&warnings, &groups), wanted);
        let all = all(&warnings, &groups);
        assert_eq!((all.len(), &*all[301]), (302, "g300: n2 does not answer"));
    }

    #[test]
    fn equal_warnings_of_groups_are_summed_up() {
        let groups = groups(12, |id, group| {
            let own = (id == 7).then(|| "n3 stopped: bad record".to_string());
            group.warnings = own.into_iter().chain((id > 2).then(|| "no leader".into())).collect();
        });
        let wanted = ["10 groups: no leader (g3 g4 g5 g6 g7 g8 g9 g10 ...)", "g7: n3 stopped: bad record"];
        assert_eq!(summed_up(&[], &groups), wanted);
    }
}
