//! The part of a `DtKvCluster`'s specification on which decisions depend, as plain data.

use crate::observed::{NodeId, Seconds};
use dtkv_planner::growth::SplitRule;
use std::collections::{BTreeMap, BTreeSet};

pub use dtkv_planner::ZoneRule;

/// The specified state and the ways to reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Specified nodes.
    pub nodes: u32,
    /// The operator adds nodes up to this number if they are needed, and keeps them.
    pub max_nodes: Option<u32>,
    /// How long the pod of an autoscaled node waits for a machine, and how long it is then withdrawn.
    pub machine_wait: Seconds,
    /// When a shard splits by itself.
    pub splits: SplitRule,
    /// Specified groups; their ids are `1..=groups`.
    pub groups: u32,
    /// Voters of each group.
    pub replicas: u32,
    /// Size of each node's volume, in bytes.
    pub volume_bytes: u64,
    /// The memory limit of a pod with the current revision, in bytes, if one is specified.
    pub memory_limit: Option<u64>,
    /// Whether the volume of a removed node is deleted with it.
    pub delete_scaled_volumes: bool,
    /// The placement rule for zones.
    pub zones: ZoneRule,
    /// The only zones that the placement allows; empty if it names none.
    pub allowed_zones: BTreeSet<String>,
    /// When replicas and leaderships move for balance, and how many at a time.
    pub rebalance: RebalancePolicy,
    /// The priorities that decide which nodes lead.
    pub priorities: Priorities,
    /// How nodes restart with a new revision.
    pub upgrade: UpgradePolicy,
    /// When lost nodes are replaced.
    pub recovery: RecoveryPolicy,
    /// The operator changes nothing but the status.
    pub paused: bool,
    /// Names the specified pod template: a hash over everything that the user specified, which does not depend on the
    /// operator's version.
    pub revision: String,
    /// For tests: the longest grace period, see [`Policy::grace`].
    pub grace_limit: Option<Seconds>,
}

impl Policy {
    /// The largest size that the specification allows.
    pub fn most_nodes(&self) -> u32 {
        self.nodes.max(self.max_nodes.unwrap_or(0))
    }

    /// A grace period: how long the operator waits for a situation to pass by itself before it reacts. No invariant
    /// depends on these periods, so tests may shorten them.
    pub fn grace(&self, usual: Seconds) -> Seconds {
        self.grace_limit.map_or(usual, |limit| limit.min(usual))
    }
}

/// When replicas move without an approved rebalance object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RebalanceMode {
    /// Whenever the imbalance is beyond the tolerance.
    #[default]
    Automatic,
    /// Only for even numbers of replicas, as after a scale-out; bytes do not count.
    OnScale,
    /// Never.
    Manual,
}

/// Balance of replicas and leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalancePolicy {
    /// When replicas move without an approved rebalance object.
    pub mode: RebalanceMode,
    /// Moves at a time in the cluster.
    pub moves: u32,
    /// Moves at a time from one node, and to one node.
    pub moves_per_node: u32,
    /// Whether leaderships move for balance.
    pub leaders: bool,
    /// Tolerated imbalance, in percent of the mean.
    pub tolerance_percent: u32,
    /// How long all nodes and groups must have been healthy before anything moves for balance.
    pub calm: Seconds,
    /// How long a learner may take to catch up, even if it makes progress.
    pub catch_up: Seconds,
    /// How long a group does not try a node again that it failed to move to, unless the node gains headroom.
    pub back_off: Seconds,
}

impl Default for RebalancePolicy {
    fn default() -> RebalancePolicy {
        RebalancePolicy {
            mode: RebalanceMode::Automatic,
            moves: 2,
            moves_per_node: 1,
            leaders: true,
            tolerance_percent: 10,
            calm: 60,
            catch_up: 1_800,
            back_off: 3_600,
        }
    }
}

/// Groups prefer to be led by nodes with a higher priority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Priorities {
    /// By zone, for all its nodes.
    pub zones: BTreeMap<String, u32>,
    /// By node. These override the priority of the zone.
    pub nodes: BTreeMap<NodeId, u32>,
}

impl Priorities {
    /// The priority of a node that is not named.
    const DEFAULT: u32 = 1;

    /// The priority of a node in this zone.
    pub fn of(&self, node: NodeId, zone: &str) -> u32 {
        self.nodes.get(&node).or(self.zones.get(zone)).copied().unwrap_or(Priorities::DEFAULT)
    }
}

/// Restarts for a new revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradePolicy {
    /// The operator restarts nodes; otherwise the user deletes the pods.
    pub automatic: bool,
    /// How long a node must be ready before the next one restarts.
    pub min_ready: Seconds,
    /// How long a node may take to hand its leaderships over.
    pub eviction_timeout: Seconds,
    /// Whether the node restarts after `eviction_timeout` although it still leads groups.
    pub proceed_with_leaders: bool,
    /// The roll-out stops when this many nodes have the new revision.
    pub max_nodes: Option<u32>,
    /// How long a node may take to recover before the roll-out counts as stalled.
    pub progress_deadline: Seconds,
}

impl Default for UpgradePolicy {
    fn default() -> UpgradePolicy {
        UpgradePolicy {
            automatic: true,
            min_ready: 10,
            eviction_timeout: 600,
            proceed_with_leaders: false,
            max_nodes: None,
            progress_deadline: 600,
        }
    }
}

/// Which nodes the operator replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReplaceRule {
    /// No node.
    Never,
    /// Nodes that have lost their volume.
    #[default]
    WhenVolumeLost,
    /// Also nodes that have been down for [`RecoveryPolicy::node_down`].
    WhenDown,
}

/// Replacement of lost nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPolicy {
    /// Which nodes are replaced.
    pub replace: ReplaceRule,
    /// How long the operator waits before it replaces a node with a lost volume.
    pub volume_lost_after: Seconds,
    /// How long a node may be down before it counts as lost.
    pub node_down: Seconds,
    /// Replacements at a time.
    pub replacements: u32,
}

impl Default for RecoveryPolicy {
    fn default() -> RecoveryPolicy {
        RecoveryPolicy {
            replace: ReplaceRule::WhenVolumeLost,
            volume_lost_after: 60,
            node_down: 1_800,
            replacements: 1,
        }
    }
}
