//! `--all-namespaces`: shows the clusters of all namespaces.

use crate::args::Global;
use crate::error::{CommandError, Exit};
use crate::kubernetes::{Kubernetes, Objects};
use crate::nodes::{HEADER, NUMBERS, columns};
use crate::output::{self, Report};
use crate::status::{self, warnings};
use crate::store::Answers;
use crate::view::{ClusterView, NodeRow, node_rows};
use dtkv_client::text::table;
use futures::stream::{self, StreamExt};
use jiff::Timestamp;
use serde::Serialize;

/// Maximum number of clusters that are queried at the same time.
const CONCURRENCY_MAX: usize = 8;

/// A cluster, or why it could not be read.
struct Found {
    namespace: String,
    name: String,
    read: Result<(Objects, Answers), CommandError>,
}

async fn read(kubernetes: &Kubernetes, global: &Global) -> Result<Vec<Found>, CommandError> {
    let read = |cluster: dtkv_crds::DtKvCluster| async move {
        let metadata = cluster.metadata;
        let namespace = metadata.namespace.unwrap_or_default();
        let name = metadata.name.unwrap_or_default();
        let there = Kubernetes { client: kubernetes.client.clone(), namespace: namespace.clone() };
        let read = status::read(&there, global, Some(&name)).await;
        Found { namespace, name, read }
    };
    let clusters = kubernetes.clusters(true).await?;
    Ok(stream::iter(clusters).map(read).buffered(CONCURRENCY_MAX).collect().await)
}

/// The output of `status` for all clusters.
pub struct Overview {
    clusters: Vec<ClusterView>,
    is_complete: bool,
}

pub async fn overview(kubernetes: &Kubernetes, global: &Global) -> Result<Overview, CommandError> {
    let now = Timestamp::now();
    let mut overview = Overview { clusters: Vec::new(), is_complete: true };
    for Found { namespace, name, read } in read(kubernetes, global).await? {
        match read {
            Ok((objects, answers)) => overview.clusters.push(ClusterView::of(&objects, &answers, now)),
            Err(error) => {
                eprintln!("kubectl dtkv: {namespace}/{name}: {error}");
                overview.is_complete = false;
            }
        }
    }
    Ok(overview)
}

impl Overview {
    /// Whether there are no warnings.
    pub fn is_healthy(&self) -> bool {
        self.is_complete && self.clusters.iter().all(|cluster| cluster.warnings.is_empty())
    }
}

impl Serialize for Overview {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.clusters.serialize(to)
    }
}

impl Report for Overview {
    fn text(&self) -> String {
        if self.clusters.is_empty() && self.is_complete {
            return "there is no DtKvCluster in any namespace\n".to_owned();
        }
        let row = |cluster: &ClusterView| {
            let groups = &cluster.groups;
            [
                cluster.namespace.clone(),
                cluster.name.clone(),
                format!("{}/{}", cluster.nodes_ready, cluster.nodes_wanted),
                format!("{}/{}", groups.healthy, groups.wanted.max(groups.total)),
                cluster.version.clone().unwrap_or_else(|| "-".to_owned()),
                match &cluster.operation {
                    _ if cluster.paused => "PAUSED".to_owned(),
                    Some(operation) => operation.kind.clone(),
                    None => "-".to_owned(),
                },
                cluster.warnings.len().to_string(),
                if groups.asked {
                    format!("{}/{}", status::healthy_keyspaces(cluster), cluster.keyspaces.len())
                } else {
                    "-".to_owned()
                },
            ]
        };
        let header = ["NAMESPACE", "CLUSTER", "NODES", "GROUPS", "VERSION", "DOING", "WARNINGS", "KEYSPACES"];
        let named = |cluster: &ClusterView| {
            let place = format!("{}/{}", cluster.namespace, cluster.name);
            cluster.warnings.iter().map(move |warning| format!("{place}: {warning}")).collect::<Vec<_>>()
        };
        let all: Vec<String> = self.clusters.iter().flat_map(named).collect();
        table(&header, &[6], self.clusters.iter().map(row)) + &warnings(&all)
    }
}

/// A node with its namespace.
#[derive(Serialize)]
struct NamespacedNode {
    namespace: String,
    #[serde(flatten)]
    node: NodeRow,
}

/// The output of `nodes` for all clusters.
#[derive(Serialize)]
#[serde(transparent)]
struct NodesPage(Vec<NamespacedNode>);

impl Report for NodesPage {
    fn text(&self) -> String {
        if self.0.is_empty() {
            return "there are no nodes in any namespace\n".to_owned();
        }
        let header: Vec<&str> = std::iter::once("NAMESPACE").chain(HEADER).collect();
        let row =
            |placed: &NamespacedNode| std::iter::once(placed.namespace.clone()).chain(columns(&placed.node));
        let named = |placed: &NamespacedNode| {
            let place = format!("{}/{}", placed.namespace, placed.node.name);
            placed.node.warnings.iter().map(move |warning| format!("{place}: {warning}")).collect::<Vec<_>>()
        };
        let all: Vec<String> = self.0.iter().flat_map(named).collect();
        table(&header, &NUMBERS.map(|at| at + 1), self.0.iter().map(row)) + &warnings(&all)
    }
}

pub async fn nodes(kubernetes: &Kubernetes, global: &Global) -> Result<Exit, CommandError> {
    let now = Timestamp::now();
    let mut rows = Vec::new();
    let mut exit = Exit::Done;
    for Found { namespace, name, read } in read(kubernetes, global).await? {
        match read {
            Ok((objects, answers)) => {
                let placed = |node| NamespacedNode { namespace: namespace.clone(), node };
                rows.extend(node_rows(&objects, &answers, now).into_iter().map(placed));
                if let Some(silence) = answers.silence {
                    eprintln!(
                        "kubectl dtkv: note: the store of {namespace}/{name} does not answer: {silence}"
                    );
                }
            }
            Err(error) => {
                eprintln!("kubectl dtkv: {namespace}/{name}: {error}");
                exit = error.exit;
            }
        }
    }
    output::print(&NodesPage(rows), global.output)?;
    Ok(exit)
}

#[cfg(test)]
mod tests;
