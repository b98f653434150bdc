//! Arguments that name clusters, nodes and groups.

use super::NodeName;
use clap::Args;
use std::fmt;

/// A cluster, as the main argument of a command.
#[derive(Args, Clone, Debug, Default)]
pub struct ClusterArg {
    /// Name of the DtKvCluster; optional if the namespace has only one
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
}

/// One cluster, or all clusters of all namespaces.
#[derive(Args, Clone, Debug, Default)]
pub struct Scope {
    #[command(flatten)]
    pub cluster: ClusterArg,
    /// Show the clusters of all namespaces
    #[arg(short = 'A', long, conflicts_with = "name")]
    pub all_namespaces: bool,
}

/// A cluster, as an option of commands whose arguments are nodes or groups.
#[derive(Args, Clone, Debug, Default)]
pub struct ClusterOption {
    /// Name of the DtKvCluster; optional if the namespace has only one
    #[arg(id = "cluster", short = 'c', long = "cluster", value_name = "CLUSTER")]
    pub name: Option<String>,
}

#[derive(Args, Clone, Debug)]
pub struct NodeArg {
    /// Name of the DtKvNode, or its id
    #[arg(value_name = "NODE")]
    pub name: NodeName,
    #[command(flatten)]
    pub cluster: ClusterOption,
}

/// A group by its id, or a shard by its number in a keyspace.
#[derive(Args, Clone, Debug)]
pub struct GroupArg {
    /// Id of the group; with --keyspace, the number of the shard
    #[arg(value_name = "GROUP")]
    pub group: u32,
    /// The keyspace of the shard
    #[arg(short = 'K', long, value_name = "NAME")]
    pub keyspace: Option<String>,
}

impl fmt::Display for GroupArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.keyspace {
            Some(keyspace) => write!(f, "shard {} of {keyspace}", self.group),
            None => write!(f, "group {}", self.group),
        }
    }
}
