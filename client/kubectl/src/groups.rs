//! `groups`: shows leader, members, zones and lag of each group.

use crate::args::{Global, NodeName};
use crate::error::{CommandError, Exit};
use crate::kubernetes::{Kubernetes, cluster_of};
use crate::output::{self, Report};
use crate::status;
use crate::view::{GroupRow, group_rows};
use dtkv_client::text::{nodes, size, table};
use serde::Serialize;

/// Shows the groups of a cluster; if wanted, only unhealthy ones, or those of one node.
pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    name: Option<&str>,
    unhealthy: bool,
    on: Option<NodeName>,
) -> Result<Exit, CommandError> {
    let cluster = cluster_of(name, &on.iter().collect::<Vec<_>>());
    let (objects, answers) = status::read(kubernetes, global, cluster).await?;
    if let Some(silence) = answers.silence {
        let advice = format!("kubectl dtkv status {} shows what the operator last saw.", objects.name());
        return Err(
            CommandError::failed(format!("no node of {} answers: {silence}", objects.name())).then(advice)
        );
    }
    let on = on.map(|node| objects.node_id(&node)).transpose()?;
    let wanted = |group: &GroupRow| {
        (!unhealthy || !group.warnings.is_empty()) && on.is_none_or(|node| group.names(node))
    };
    let rows: Vec<GroupRow> = group_rows(&objects, &answers).into_iter().filter(wanted).collect();
    output::print(&GroupsPage(&rows), global.output)?;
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
                group.group_id.to_string(),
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
