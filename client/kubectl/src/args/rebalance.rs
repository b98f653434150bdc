//! Arguments of `rebalance`.

use super::{ClusterOption, NodeName};
use clap::{Subcommand, ValueEnum};
use dtkv_crds::RebalanceKind;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Balance replicas and leaders over all nodes
    #[default]
    Full,
    /// Move replicas to the nodes in --nodes
    AddNodes,
    /// Move all replicas away from the nodes in --nodes
    RemoveNodes,
    /// Balance only leaders, without moving data
    LeadersOnly,
    /// Only spread replicas over zones as required
    ZoneRepair,
}

impl From<Mode> for RebalanceKind {
    fn from(mode: Mode) -> RebalanceKind {
        match mode {
            Mode::Full => RebalanceKind::Full,
            Mode::AddNodes => RebalanceKind::AddNodes,
            Mode::RemoveNodes => RebalanceKind::RemoveNodes,
            Mode::LeadersOnly => RebalanceKind::LeadersOnly,
            Mode::ZoneRepair => RebalanceKind::ZoneRepair,
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum RebalanceCommand {
    /// Ask the operator for a plan
    #[command(after_help = "\
Creates a DtKvRebalance, for which the operator proposes a plan. Nothing moves until you approve
the proposal, unless --yes approves it in advance.

Examples:
  kubectl dtkv rebalance create
  kubectl dtkv rebalance create spread --cluster orders --mode leaders-only --wait
  kubectl dtkv rebalance create --mode remove-nodes --nodes 4,5")]
    Create {
        /// Name of the new DtKvRebalance; generated if omitted
        #[arg(value_name = "NAME")]
        name: Option<String>,
        #[command(flatten)]
        cluster: ClusterOption,
        /// Purpose of the plan
        #[arg(long, value_enum, default_value_t)]
        mode: Mode,
        /// Names or ids of the nodes for add-nodes and remove-nodes
        #[arg(long, value_delimiter = ',', value_name = "NODE,...")]
        nodes: Vec<NodeName>,
        /// Maximum number of replicas that move at the same time; default: the setting of the cluster
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..=32), value_name = "N")]
        max_moves: Option<u32>,
        /// Approve the proposal in advance
        #[arg(long)]
        yes: bool,
        /// Wait for the proposal and show it
        #[arg(short, long)]
        wait: bool,
    },
    /// Show one plan, or list all
    #[command(after_help = "Examples:\n  kubectl dtkv rebalance show\n  kubectl dtkv rebalance show spread")]
    Show {
        /// Name of the DtKvRebalance; default: list all in the namespace
        #[arg(value_name = "NAME")]
        name: Option<String>,
    },
    /// Approve the proposal that you have reviewed
    #[command(after_help = "\
HASH is the hash that `rebalance show` prints, or at least its first 6 characters. It covers how
many replicas each node loses and gets; the operator may still choose other groups than those shown.
If these numbers have changed since then, the hash is different and nothing is approved.

Examples:
  kubectl dtkv rebalance approve spread 4f1c2a9be07d3355
  kubectl dtkv rebalance approve spread 4f1c2a")]
    Approve {
        /// Name of the DtKvRebalance
        #[arg(value_name = "NAME")]
        name: String,
        /// Hash of the proposal
        #[arg(value_name = "HASH")]
        hash: String,
    },
    /// Stop a plan after the moves that are already running
    #[command(after_help = "\
This cannot be undone. To continue, create another plan.

Examples:
  kubectl dtkv rebalance stop spread")]
    Stop {
        /// Name of the DtKvRebalance
        #[arg(value_name = "NAME")]
        name: String,
    },
}
