//! `groups`: shows leader, members, zones and lag of each group.

use crate::args::{Global, NodeName};
use crate::error::{CommandError, Exit};
use crate::kubernetes::{Kubernetes, cluster_of};
use crate::output::{self, Report};
use crate::status;
use crate::view::{GroupRow, group_rows, label};
use dtkv_client::text::{count, nodes, size, table};
use serde::Serialize;

/// Shows the groups of a cluster, optionally only the unhealthy ones or those on one node.
pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    name: Option<&str>,
    unhealthy: bool,
    on: Option<NodeName>,
    with_shards: bool,
) -> Result<Exit, CommandError> {
    let cluster = cluster_of(name, &on.iter().collect::<Vec<_>>());
    let (objects, answers) = status::read_store(kubernetes, global, cluster).await?;
    let on = on.map(|node| objects.node_id(&node)).transpose()?;
    let wanted = |group: &GroupRow| {
        (!unhealthy || !group.warnings.is_empty()) && on.is_none_or(|node| group.names(node))
    };
    let (rows, left_out): (Vec<GroupRow>, Vec<GroupRow>) = group_rows(&objects, &answers)
        .into_iter()
        .filter(wanted)
        .partition(|group| with_shards || group.shard.is_none());
    output::print(&GroupsPage(&rows), global.output)?;
    if !left_out.is_empty() {
        eprintln!(
            "kubectl dtkv: note: --shards also shows {} of keyspaces",
            count(left_out.len(), "matching group")
        );
    }
    for node in answers.nodes.values().filter(|node| node.state == "down") {
        let why = node.failure.as_deref().unwrap_or("unknown reason");
        eprintln!("kubectl dtkv: note: n{} does not answer: {why}", node.node_id);
    }
    Ok(Exit::Done)
}

/// The output of `groups`.
#[derive(Serialize)]
#[serde(transparent)]
pub struct GroupsPage<'a>(pub &'a [GroupRow]);

impl Report for GroupsPage<'_> {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "no matching groups\n".to_owned();
        }
        let row = |group: &GroupRow| {
            [
                label(group.group_id, group.shard.as_ref()),
                group.leader.map_or("-".to_owned(), |leader| format!("n{leader}")),
                nodes(&group.voters),
                nodes(&group.learners),
                if group.zones.is_empty() { "-".to_owned() } else { group.zones.join(" ") },
                group.lag_entries.to_string(),
                size(group.bytes),
                group.keys.to_string(),
                if group.warnings.is_empty() { "ok".to_owned() } else { group.warnings.join("; ") },
            ]
        };
        let header = ["GROUP", "LEADER", "VOTERS", "LEARNERS", "ZONES", "LAG", "BYTES", "KEYS", "STATE"];
        table(&header, &[0, 5, 6, 7], self.0.iter().map(row))
    }
}
