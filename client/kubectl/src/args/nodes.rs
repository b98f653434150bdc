//! Arguments of `drain`, `restart` and `move`.

use super::{ClusterArg, ClusterOption, GroupArg, NodeArg, NodeName, parse_duration};
use clap::Args;
use std::time::Duration;

#[derive(Args, Debug)]
pub struct DrainArgs {
    #[command(flatten)]
    pub node: NodeArg,
    /// Return only when the node has no more replicas
    #[arg(short, long)]
    pub wait: bool,
    /// Stop waiting after this time; the operator continues
    #[arg(long, value_parser = parse_duration, default_value = "1h", value_name = "TIME")]
    pub wait_timeout: Duration,
}

#[derive(Args, Debug)]
pub struct RestartArgs {
    #[command(flatten)]
    pub cluster: ClusterArg,
    /// Return only when all nodes have restarted
    #[arg(short, long)]
    pub wait: bool,
    /// Stop waiting after this time; the operator continues
    #[arg(long, value_parser = parse_duration, default_value = "1h", value_name = "TIME")]
    pub wait_timeout: Duration,
}

#[derive(Args, Debug)]
pub struct MoveArgs {
    #[command(flatten)]
    pub group: GroupArg,
    /// Name or id of the node that loses the replica
    #[arg(value_name = "FROM")]
    pub from: NodeName,
    /// Name or id of the node that gets it
    #[arg(value_name = "TO")]
    pub to: NodeName,
    #[command(flatten)]
    pub cluster: ClusterOption,
    /// Pause the cluster during the move
    #[arg(long)]
    pub pause: bool,
    /// Do not wait until the operator has noticed the pause; use this only if no operator is running
    #[arg(long)]
    pub no_operator: bool,
    /// Cancel the move if the new replica has not caught up after this time
    #[arg(long, value_parser = parse_duration, default_value = "10m", value_name = "TIME")]
    pub catch_up: Duration,
}
