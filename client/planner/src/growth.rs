//! Decides whether a keyspace gets another shard, and on which nodes.
//!
//! Shards split in a fixed order (linear hashing), so one that is too large or too busy may have to wait for the splits
//! of others. Hashing makes them all about equal. The explanations are stored in the catalog, so they contain no figure
//! that changes with every write.

use crate::fit::{Margin, Shortfall};
use crate::halves::{self, HashBuckets};
use crate::input::{GroupInput, PlacementInput};
use crate::utilization::memory_for_data;
use crate::{GroupId, NodeId, shards};
use dtkv_contract::keyspace::{CLUSTER_SHARDS_MAX, SPLIT_DATA_FORMAT};
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{GroupStatus, IdentityResponse, Keyspace, Split};
use dtkv_text::text;
use std::collections::BTreeMap;

/// A node below this CPU utilization can take more load.
const IDLE_PERCENT: u32 = 50;
/// To take load from a busy node, a node must also have at most this percentage of the busy node's operations.
const HELPER_PERCENT: u64 = 66;
/// The back-off after a split that was undone.
const RETRY_AFTER_MS: u64 = 60_000;
/// After a split, the load is evaluated again only after a cooldown of `busy_seconds` divided by this.
const COOLDOWN_DIVISOR: u64 = 4;
/// A shard counts as the cause of its leader's load if it has more than the node's operations divided by this.
const LOAD_SHARE_DIVISOR: u64 = 4;
/// Partition keys are truncated to this length in explanations.
const SHOWN_BYTES_MAX: usize = 100;

/// The thresholds at which a shard splits automatically. Any one of them is enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitRule {
    /// A shard splits above this size.
    pub bytes: u64,
    /// A shard splits above this percentage of the data that its smallest node can hold.
    pub memory_percent: u32,
    /// A shard splits when its leader has been short of CPU time for this long.
    pub busy_seconds: u64,
}

impl Default for SplitRule {
    fn default() -> SplitRule {
        SplitRule { bytes: 1 << 30, memory_percent: 25, busy_seconds: 600 }
    }
}

/// The figures of a node that decisions on splits use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeUsage {
    /// In bytes; 0 if the node has no limit.
    pub memory_limit: u64,
    /// The data format that the node writes.
    pub data_format: u32,
    /// Whether the node's release supports splits. Their data format is enabled a moment after all nodes support them.
    pub knows_splits: bool,
    /// CPU utilization; `None` while unknown.
    pub processor_percent: Option<u32>,
    /// For how long the node has been short of CPU time.
    pub busy_ms: u64,
    /// Operations per second of each group, counting the calls that have entered at this node.
    pub operations: BTreeMap<GroupId, u64>,
}

impl From<&IdentityResponse> for NodeUsage {
    fn from(node: &IdentityResponse) -> NodeUsage {
        let load = node.load.as_ref();
        NodeUsage {
            memory_limit: node.memory_limit_bytes,
            data_format: node.disk_format_version,
            // Releases up to 0.24.0 report none.
            knows_splits: node.next_first_index > 0,
            processor_percent: load.map(|load| load.processor_percent),
            busy_ms: load.map_or(0, |load| load.busy_ms),
            operations: load
                .iter()
                .flat_map(|load| &load.groups)
                .map(|group| (group.group_id, group.operations_per_second))
                .collect(),
        }
    }
}

/// The figures of a shard that decisions on splits use, as its leader reports them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardUsage {
    /// Size of the keys. Excludes the sessions, which a split does not halve.
    pub bytes: u64,
    /// The partition that has most of the bytes, if there is one.
    pub largest: Option<String>,
    /// The partitions that each have a large share of the bytes.
    pub large: Vec<String>,
    /// The partition that gets most of the writes, if there is one.
    pub busiest: Option<String>,
    /// How the next splits would divide the bytes; `None` if the leader has not sampled that.
    pub buckets: Option<HashBuckets>,
}

impl From<&GroupStatus> for ShardUsage {
    fn from(status: &GroupStatus) -> ShardUsage {
        let shown = |key: &[u8]| {
            (!key.is_empty())
                .then(|| String::from_utf8_lossy(&key[..key.len().min(SHOWN_BYTES_MAX)]).into_owned())
        };
        ShardUsage {
            bytes: status.used_bytes,
            largest: shown(&status.largest_partition),
            large: status.large_partitions.iter().filter_map(|key| shown(key)).collect(),
            busiest: shown(&status.busiest_partition),
            buckets: HashBuckets::of(&status.bytes_by_hash),
        }
    }
}

impl ShardUsage {
    /// The bytes that stay in the shard at its next split. Without a sample, one large partition may go either way.
    fn kept_bytes(&self) -> u64 {
        match (self.buckets, &self.largest) {
            (Some(buckets), _) => self.bytes.saturating_sub(buckets.moving_bytes()),
            (None, Some(_)) => 0,
            (None, None) => self.bytes / 2,
        }
    }
}

/// Whether a keyspace splits. Each text gives the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No split is needed, or one is in progress.
    Stay,
    /// A split is needed, but cannot begin yet.
    Wait(String),
    /// A split is needed, but the new shard fits nowhere.
    NoHeadroom(String),
    /// A split is needed, but not allowed.
    Refuse(String),
    /// No split would help, because of the partitions in the second text, one on each line.
    Useless(String, String),
    /// The next shard is created on these nodes.
    Split(Vec<NodeId>, String),
}

impl Verdict {
    /// The updated catalog entry, which begins the split or says why there is none. `None` if the entry does not
    /// change.
    pub fn applied_to(&self, entry: &Keyspace) -> Option<Keyspace> {
        let mut growth = entry.growth.clone().unwrap_or_default();
        growth.partition = if let Verdict::Useless(_, key) = self { key.clone() } else { String::new() };
        match self {
            Verdict::Stay if !growth.note.starts_with(NOT_SPLIT) => return None,
            Verdict::Stay => growth.note.clear(),
            Verdict::Wait(why)
            | Verdict::NoHeadroom(why)
            | Verdict::Refuse(why)
            | Verdict::Useless(why, _) => growth.note = format!("{NOT_SPLIT}{why}"),
            Verdict::Split(nodes, why) => {
                growth.split = Some(Split { shard: entry.shards, nodes: nodes.clone(), attempt: 0 });
                growth.note = format!("split to {} shards: {why}", entry.shards + 1);
                growth.failure.clear();
            }
        }
        Some(Keyspace { growth: Some(growth), ..entry.clone() }).filter(|changed| changed != entry)
    }
}

const NOT_SPLIT: &str = "no split: ";

/// The snapshot of a cluster on which splits are decided.
#[derive(Clone, Debug, Default)]
pub struct GrowthInput {
    pub placement_input: PlacementInput,
    /// The nodes that answer.
    pub nodes: BTreeMap<NodeId, NodeUsage>,
    /// The shards that have a leader.
    pub shards: BTreeMap<GroupId, ShardUsage>,
    /// All entries of the catalog.
    pub entries: Vec<Keyspace>,
    pub rule: SplitRule,
    /// In ms since the Unix epoch.
    pub now_ms: u64,
}

/// Why a shard should split.
struct Need {
    why: String,
    /// The partitions that make a split useless, as far as they are known; `None` if it helps.
    indivisible: Option<Vec<String>>,
}

impl GrowthInput {
    /// Decides whether a keyspace splits. It should have `at_least` shards, and more up to its `max_shards` if their
    /// size or load demands it.
    pub fn evaluate(&self, entry: &Keyspace, at_least: u32) -> Verdict {
        if entry.state() != State::Ready || entry.partition_depth == 0 || entry.split().is_some() {
            return Verdict::Stay;
        }
        let why = if entry.shards < at_least {
            format!("{at_least} shards were asked for")
        } else {
            let checked_shards = if entry.max_shards > 0 { entry.shards } else { 0 };
            let shards = 0..checked_shards;
            let needs = shards
                .flat_map(|shard| [self.size_need(entry, shard), self.load_need(entry, shard)])
                .flatten();
            match needs.min_by_key(|need| need.indivisible.is_some()) {
                None => return Verdict::Stay,
                Some(Need { why, indivisible: Some(keys) }) => {
                    let cause = match keys.len() {
                        1 => "one partition is the cause, and cannot be divided",
                        _ => "its partitions cannot be divided by the next few splits",
                    };
                    return Verdict::Useless(format!("{why}, but {cause}"), keys.join("\n"));
                }
                Some(Need { why, .. }) if entry.shards >= entry.max_shards => {
                    return Verdict::Refuse(format!(
                        "{why}, but the keyspace has reached its maximum number of shards, {}",
                        entry.max_shards
                    ));
                }
                Some(Need { why, .. }) => why,
            }
        };
        match &entry.growth {
            Some(last)
                if !last.failure.is_empty() && last.ended_at_ms.abs_diff(self.now_ms) < RETRY_AFTER_MS =>
            {
                Verdict::Wait(format!(
                    "{why}, but the last attempt has failed; the next one follows within a minute"
                ))
            }
            _ => self.plan_split(entry, why),
        }
    }

    /// The shards whose confirmed status can change the verdict on a keyspace. Asking for one wakes an idle shard.
    pub fn shards_to_confirm(&self, entry: &Keyspace, at_least: u32) -> Vec<GroupId> {
        if self.evaluate(entry, at_least) == Verdict::Stay {
            return Vec::new();
        }
        let sampled = halves::sampled_shards(entry);
        let has_need =
            |shard| self.size_need(entry, shard).or_else(|| self.load_need(entry, shard)).is_some();
        let shards = (0..entry.shards).filter(|shard| sampled.contains(shard) || has_need(*shard));
        shards.map(|shard| entry.group_id(shard)).collect()
    }

    /// Plans the next split of a keyspace that is ready, and has none in progress.
    pub fn plan_split(&self, entry: &Keyspace, why: String) -> Verdict {
        if let Some(obstacle) = self.outdated_node() {
            let why = format!("{why}, but {obstacle}");
            let will_pass = self.nodes.values().all(|node| node.knows_splits);
            return if will_pass { Verdict::Wait(why) } else { Verdict::Refuse(why) };
        }
        if self.entries.iter().map(Keyspace::shards_with_split).sum::<u32>() >= CLUSTER_SHARDS_MAX {
            return Verdict::Refuse(format!(
                "{why}, but a cluster has at most {CLUSTER_SHARDS_MAX} shards; destroy a keyspace"
            ));
        }
        // Split one keyspace at a time: the headroom of the nodes does not reflect the data that a running copy has yet
        // to bring.
        let is_copying = |other: &Keyspace| {
            other.shards_with_split() > other.shards
                && other.state() == State::Ready
                && self.next_parent(other).is_some_and(|(_, it)| it.leader.is_some())
        };
        if self.entries.iter().any(is_copying) {
            return Verdict::Wait(format!("{why}, but another keyspace is splitting"));
        }
        let Some((id, parent)) = self.next_parent(entry).filter(|(_, parent)| parent.movable) else {
            return Verdict::Wait(format!("{why}, but the shard that splits next is unhealthy or moving"));
        };
        // The child also gets a copy of all sessions, which are part of the parent's memory.
        let memory = parent.memory.saturating_sub(self.shards.get(&id).map_or(0, ShardUsage::kept_bytes));
        let desired = parent.replicas.min(self.placement_input.keeping_nodes());
        // A parent that lacks replicas because it fits on no other node must still be able to split.
        let fewest = desired.min(parent.voters.len()).max(1);
        match self
            .place_child(entry, memory, desired.max(1))
            .or_else(|_| self.place_child(entry, memory, fewest))
        {
            Ok(nodes) => Verdict::Split(nodes, why),
            Err(shortfall) => {
                Verdict::NoHeadroom(format!("{why}, but the new shard fits nowhere: {shortfall}"))
            }
        }
    }

    fn place_child(&self, entry: &Keyspace, memory: u64, replicas: usize) -> Result<Vec<NodeId>, Shortfall> {
        let id = entry.group_id(entry.shards);
        let child = GroupInput {
            replicas,
            bytes: memory,
            memory,
            keyspace: Some(entry.number),
            ..GroupInput::default()
        };
        let mut placement_input = self.placement_input.clone();
        placement_input.groups.insert(id, child);
        let placed = shards::place(&placement_input, &[id], Margin::Keep)?;
        Ok(placed.into_iter().flat_map(|members| members.nodes).collect())
    }

    /// Explains which node blocks splits. Every node must be able to take part in a split, and to keep the split
    /// settings in its copy of the catalog.
    pub fn outdated_node(&self) -> Option<String> {
        if self.nodes.values().all(|node| node.data_format >= SPLIT_DATA_FORMAT) {
            return None;
        }
        Some(match self.nodes.iter().find(|(_, node)| !node.knows_splits) {
            Some((id, _)) => {
                format!("the release of n{id} cannot split; upgrade all nodes to 0.25.0 or later")
            }
            None => format!(
                "not every node has confirmed data format {SPLIT_DATA_FORMAT} yet; start and upgrade all nodes"
            ),
        })
    }

    fn next_parent(&self, entry: &Keyspace) -> Option<(GroupId, &GroupInput)> {
        let id = entry.group_id(entry.parent_of(entry.shards)?.number);
        Some((id, self.placement_input.groups.get(&id)?))
    }

    fn size_need(&self, entry: &Keyspace, shard: u32) -> Option<Need> {
        let id = entry.group_id(shard);
        let usage = self.shards.get(&id)?;
        let voters = &self.placement_input.groups.get(&id)?.voters;
        let limits =
            voters.iter().filter_map(|node| Some(memory_for_data(self.nodes.get(node)?.memory_limit)));
        let parts =
            limits.filter(|bytes| *bytes > 0).map(|bytes| bytes / 100 * u64::from(self.rule.memory_percent));
        let most = parts.fold(self.rule.bytes, u64::min);
        (usage.bytes > most).then(|| Need {
            why: format!("shard {shard} has passed {}", text::size(most)),
            indivisible: self.indivisible(entry, usage),
        })
    }

    /// The large partitions of a shard, if more shards would only stay empty.
    fn indivisible(&self, entry: &Keyspace, usage: &ShardUsage) -> Option<Vec<String>> {
        if let Some(largest) = &usage.largest {
            return Some(vec![largest.clone()]);
        }
        let buckets = |shard: u32| self.shards.get(&entry.group_id(shard))?.buckets;
        let helps =
            usage.buckets.is_none_or(HashBuckets::is_divisible) && halves::divides_soon(entry, buckets);
        (!helps).then(|| usage.large.clone())
    }

    fn load_need(&self, entry: &Keyspace, shard: u32) -> Option<Need> {
        let id = entry.group_id(shard);
        let busy_ms = self.rule.busy_seconds * 1_000;
        let group = self.placement_input.groups.get(&id)?;
        let leader = group
            .leader
            .filter(|node| self.nodes.get(node).is_some_and(|it| it.busy_ms >= busy_ms && !is_idle(it)))?;
        let operations =
            |id: &GroupId| self.nodes.values().filter_map(|node| node.operations.get(id)).sum::<u64>();
        let operations_on = |node: &NodeId| {
            let hosted = self.placement_input.groups.iter().filter(|(_, group)| group.voters.contains(node));
            hosted.map(|(id, _)| operations(id)).sum::<u64>()
        };
        let on_leader = operations_on(&leader);
        // A node that is idle with as many operations is merely faster, and would get no more shards than the others.
        let can_help = |node: &NodeId| {
            !group.voters.contains(node)
                && self.placement_input.nodes.get(node).is_some_and(|node_input| node_input.open)
                && 100 * operations_on(node) <= HELPER_PERCENT * on_leader
        };
        self.nodes.iter().find(|(node, usage)| is_idle(usage) && can_help(node))?;

        let is_cause = LOAD_SHARE_DIVISOR * operations(&id) > on_leader;
        let has_cooled_down = entry
            .growth
            .as_ref()
            .is_none_or(|last| last.ended_at_ms.abs_diff(self.now_ms) >= busy_ms / COOLDOWN_DIVISOR);
        (is_cause && has_cooled_down).then(|| Need {
            why: format!("shard {shard} keeps the processors of n{leader} busy while another node is idle"),
            indivisible: self.shards.get(&id).and_then(|usage| usage.busiest.clone()).map(|key| vec![key]),
        })
    }
}

fn is_idle(node: &NodeUsage) -> bool {
    node.processor_percent.is_some_and(|percent| percent < IDLE_PERCENT)
}
