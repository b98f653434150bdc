//! `nodes`: shows the Kubernetes object, pod and process of each node.

use crate::args::{Global, Scope};
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Report};
use crate::status;
use crate::status::everywhere;
use crate::view::{NodeRow, node_rows};
use dtkv_client::text::{age, size, table};
use jiff::Timestamp;
use serde::Serialize;

pub async fn run(kubernetes: &Kubernetes, global: &Global, scope: &Scope) -> Result<Exit, CommandError> {
    if scope.all_namespaces {
        return everywhere::nodes(kubernetes, global).await;
    }
    let (objects, answers) = status::read(kubernetes, global, scope.cluster.name.as_deref()).await?;
    let rows = node_rows(&objects, &answers, Timestamp::now());
    output::print(&NodesPage(&rows), global.output)?;
    if let Some(silence) = answers.silence {
        eprintln!("kubectl dtkv: note: the store does not answer: {silence}");
    }
    Ok(Exit::Done)
}

/// The output of `nodes`.
#[derive(Serialize)]
#[serde(transparent)]
struct NodesPage<'a>(&'a [NodeRow]);

impl Report for NodesPage<'_> {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "there are no nodes yet\n".to_owned();
        }
        let mut text = nodes_table(self.0);
        let warnings = self
            .0
            .iter()
            .flat_map(|node| node.warnings.iter().map(|warning| format!("  {}: {warning}\n", node.name)));
        let warnings: String = warnings.collect();
        if !warnings.is_empty() {
            text += &format!("\nwarnings:\n{warnings}");
        }
        text
    }
}

/// The columns of a table of nodes.
pub const HEADER: [&str; 13] = [
    "NODE",
    "STATE",
    "ZONE",
    "MACHINE",
    "POD",
    "READY",
    "STORE",
    "VOTERS",
    "LEARNERS",
    "LEADERS",
    "VERSION",
    "DISK FREE",
    "AGE",
];
/// Positions of the columns that are aligned to the right.
pub const NUMBERS: [usize; 5] = [7, 8, 9, 11, 12];

pub fn nodes_table(nodes: &[NodeRow]) -> String {
    table(&HEADER, &NUMBERS, nodes.iter().map(columns))
}

/// The row of a node in a table.
pub fn columns(node: &NodeRow) -> [String; 13] {
    let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let pod = match (node.restarts, &node.restart_reason) {
        (0, _) => or_dash(&node.pod),
        (restarts, None) => format!("{} ({restarts} restarts)", or_dash(&node.pod)),
        (restarts, Some(reason)) => format!("{} ({restarts} restarts, last: {reason})", or_dash(&node.pod)),
    };
    [
        node.name.clone(),
        if node.draining && node.state == "Serving" {
            "Serving, to drain".to_owned()
        } else {
            node.state.clone()
        },
        or_dash(&node.zone),
        or_dash(&node.machine),
        pod,
        if node.ready { "yes" } else { "no" }.to_owned(),
        or_dash(&node.store),
        node.voters.to_string(),
        node.learners.to_string(),
        node.leaders.to_string(),
        if node.version.is_empty() { "-".to_owned() } else { node.version.clone() },
        if node.disk_free_bytes == 0 { "-".to_owned() } else { size(node.disk_free_bytes) },
        node.age_ms.map_or("-".to_owned(), age),
    ]
}
