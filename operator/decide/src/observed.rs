//! One cluster as the operator observes it: plain data, read in every reconcile from the API server and from the store
//! itself, never from a cache.

mod addition;
mod empty;
mod loaded;
mod obstacles;
mod origin;

pub use addition::{AddedFor, Addition};
pub use loaded::{Clients, Loaded};
pub use obstacles::{Cause, Obstacles};
pub use origin::{LogEnd, NodesNeeded, Origin, Restore};

use crate::footprint::Footprint;
use crate::keyspace::{Catalog, Rates, Wanted};
use crate::memory::Memory;
use crate::policy::{Policy, ZoneRule};
use crate::rebalance::Rebalance;
use crate::recovery::Recovery;
use dtkv_client::admin::health;
use dtkv_client::v1::Headroom;
use dtkv_planner::growth::{NodeUsage, ShardUsage};
use std::collections::{BTreeMap, BTreeSet};

/// A store node's id; ids begin at 1 and are never reused.
pub type NodeId = u64;
/// A group's id; ids begin at 1.
pub type GroupId = u32;
/// Seconds since the Unix epoch, or a duration. Only compared with times of the same clock.
pub type Seconds = u64;

/// A follower that lacks at most this many entries counts as caught up.
pub const CAUGHT_UP_ENTRIES: u64 = health::LAG_ENTRIES_MAX;
/// A member is unhealthy after this time without contact between its node and the leader's. Nodes ping each other
/// several times a second, which also counts for parked groups.
pub const CONTACT_MS: u64 = health::WAIT_MS_MAX;

/// After this many consecutive nodes that were created and removed without ever having served, no more are created.
pub const FAILED_NODES_MAX: usize = 3;

/// One observation of a cluster: the whole input of a decision.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// Name of the object.
    pub name: String,
    /// The specification.
    pub policy: Policy,
    /// The object's `metadata.generation`, which increases with every edit of the specification.
    pub generation: i64,
    /// Problems outside of the store.
    pub obstacles: Obstacles,
    /// The object is being deleted.
    pub deleting: bool,
    /// The parts of the status that are written once, or only increase.
    pub identity: Identity,
    /// The epoch that this operator's calls carry.
    pub epoch: u64,
    /// All nodes that have an object, a pod or a volume.
    pub nodes: BTreeMap<NodeId, Node>,
    /// All groups that are specified, recorded or reported by a replica.
    pub groups: BTreeMap<GroupId, Group>,
    /// The catalog of keyspaces.
    pub catalog: Catalog,
    /// The keyspaces that have an object, by name.
    pub keyspaces: BTreeMap<String, Wanted>,
    /// The rate limits that keyspaces are to have, by name, with or without an object. Other keyspaces keep theirs.
    pub rate_limits: BTreeMap<String, Rates>,
    /// Zones in which the cluster may have nodes; empty when machines have no zones.
    pub zones: BTreeSet<String>,
    /// Other facts that decide where new nodes can run.
    pub scheduling: Scheduling,
    /// The rebalance objects of this cluster, by name.
    pub rebalances: BTreeMap<String, Rebalance>,
    /// The recovery objects of this cluster, by name.
    pub recoveries: BTreeMap<String, Recovery>,
    /// `None` unless the specification names a backup to begin with.
    pub restore: Option<Restore>,
    /// Soft state from this operator's earlier reconciles. Losing it costs time, never safety.
    pub memory: Memory,
    /// The time of the observation.
    pub now: Seconds,
}

impl Cluster {
    /// Whether `spec.paused` stops the operator. `policy.paused` alone does not show that, because it is also set for a
    /// cluster that never had a valid specification.
    pub fn is_paused_by_user(&self) -> bool {
        self.policy.paused && self.obstacles.hold.is_none()
    }
}

/// Facts about machines and storage, apart from the zones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scheduling {
    /// The operator's role does not permit it to read machines, so zones are not known.
    pub are_machines_forbidden: bool,
    /// New volumes are bound before their pods are scheduled, in a zone that the storage driver chooses.
    pub do_volumes_choose: bool,
    /// Pods are pinned to the zone of their node. A template with its own node affinity replaces that.
    pub are_pods_pinned: bool,
}

/// The permanent record in the cluster's status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// Set once.
    pub cluster_id: Option<String>,
    /// Whether every group of the first layout has had a leader.
    pub bootstrapped: bool,
    /// The lowest id that no node has had.
    pub next_node_id: NodeId,
    /// Groups `1..=groups` exist and are never bootstrapped again. Before `bootstrapped`, the number comes from the
    /// annotations of volume claims.
    pub groups: u32,
    /// The layout whose groups are being created now.
    pub layout: Option<LayoutRecord>,
    /// Nodes that were created for the current specification and removed without ever having served. Empty once a
    /// newer node serves.
    pub failed: BTreeSet<NodeId>,
}

/// The input of a layout of new groups, recorded before the first of them is created, so that another operator computes
/// the same layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayoutRecord {
    /// The id of the layout's first group.
    pub first: GroupId,
    /// The id of its last group.
    pub last: GroupId,
    /// Voters of each group.
    pub replicas: u32,
    /// The zone rule at that time.
    pub rule: ZoneRule,
    /// The nodes that take the groups, with their zones and loads at that time.
    pub nodes: Vec<LayoutNode>,
    /// Hash of the resulting layout. If a later result differs, nothing is created.
    pub hash: String,
}

/// A node of a layout.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LayoutNode {
    pub node: NodeId,
    pub zone: Option<String>,
    /// Number of replicas that the node had before the layout.
    pub replicas: u32,
    /// Number of groups that the node led before the layout.
    pub leaders: u32,
}

/// One store node, as far as it exists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    /// The `DtKvNode` object, whose spec holds the desired state of the node.
    pub object: Option<NodeObject>,
    pub pod: Option<Pod>,
    /// The PersistentVolumeClaim.
    pub volume: Option<Volume>,
    /// The answer of the node's process.
    pub store: Reach<Store>,
}

impl Node {
    /// Whether the node's pod is ready although the operator gets no answer, so that only the operator may be cut off.
    pub fn is_ready_but_silent(&self) -> bool {
        let is_ready = self.pod.as_ref().is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating);
        is_ready && self.store.answer().is_none()
    }

    /// Whether the node's volume claim is being deleted, so that deleting its pod destroys its disk.
    pub fn is_claim_terminating(&self) -> bool {
        self.volume.as_ref().is_some_and(|volume| volume.terminating)
    }
}

/// The `DtKvNode` object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeObject {
    /// Zone that the node is pinned to.
    pub zone: Option<String>,
    /// The node is to have no replicas.
    pub offline: bool,
    /// The node is to lead no group.
    pub evict_leaders: bool,
    /// The node that this one replaces, because it is lost or has an earlier storage class.
    pub replaces: Option<NodeId>,
    /// Why the operator has created the node. `None` if the node was adopted, or an operator up to 0.25.0 has created
    /// it.
    pub addition: Option<Addition>,
    /// Whether the object was found, or made for a volume that was found. The node may then have replicas that no
    /// status records.
    pub adopted: bool,
    /// An annotation asks to drain the node and to keep it in the cluster.
    pub drain_requested: bool,
    /// An annotation asks to remove this node first when the cluster shrinks.
    pub remove_first: bool,
    /// Whether the node was created for the current specification, and has never had a serving replica.
    pub never_served: bool,
    /// The object is being deleted.
    pub deleting: bool,
    /// The identity of the node's disk, which is written once.
    pub recorded: Recorded,
}

/// The disk of a node, as its status records it. Any other disk under the same id has lost the node's data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recorded {
    /// Uid of the volume claim.
    pub volume: Option<String>,
    /// Incarnation of the disk.
    pub incarnation: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    /// The precondition of every deletion.
    pub uid: String,
    /// Identifies the template that the pod was created from.
    pub revision: String,
    pub created: Seconds,
    /// Since when the pod is ready; `None` while it is not.
    pub ready_since: Option<Seconds>,
    /// When the pod became unready; `None` while it is ready.
    pub unready_since: Option<Seconds>,
    pub process: Process,
    /// The pod is being deleted.
    pub terminating: bool,
    /// The pod has ended, and Kubernetes will not restart it.
    pub finished: bool,
    /// The pod's machine is cordoned.
    pub cordoned: bool,
    /// The pod's machine no longer exists.
    pub machine_gone: bool,
    /// The zone of the pod's machine.
    pub zone: Option<String>,
    /// The only zone that the pod may run in.
    pub pinned_to: Option<String>,
    /// When the pod began to wait for a machine. `None` for a pod that has one.
    pub unplaced_since: Option<Seconds>,
    /// When the process last ended, if it was OOM-killed.
    pub oom_killed_at: Option<Seconds>,
    /// Why the API server would refuse the pod that replaces this one. The operator asks that only when a restart is
    /// due.
    pub successor_refusal: Option<String>,
}

impl Pod {
    /// Whether the pod stays on a machine, where a process that crashes starts again with the same volume.
    pub fn keeps_its_volume(&self) -> bool {
        !self.terminating && !self.finished && !self.machine_gone && self.unplaced_since.is_none()
    }
}

/// The state of a pod's process, as its machine reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Process {
    /// The process runs, ready or not.
    Runs,
    /// No process runs: the pod waits for a machine, an image or a volume, or crashes repeatedly.
    Absent,
    /// Kubernetes has no contact with the machine. It reports the pod as not ready, but the process may serve.
    #[default]
    Unknown,
}

/// A volume claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// The precondition of every deletion.
    pub uid: String,
    /// The cluster that the claim was created for.
    pub cluster_id: Option<String>,
    /// The namespace and name of that cluster, if they are not those of this one.
    pub copied_from: Option<String>,
    /// The number of groups that this cluster is known to have, from an annotation; 0 without one.
    pub groups: u32,
    /// The claim lacks that annotation, because a person or an earlier operator has made it.
    pub lacks_group_annotation: bool,
    /// The claim's node was removed. The claim is kept for the user and never used again.
    pub retired: bool,
    /// The claim is lost, or its disk belongs to a machine that no longer exists.
    pub lost: bool,
    /// The claim is being deleted. Kubernetes keeps it as long as its pod, and starts no other pod with it.
    pub terminating: bool,
    /// The size in bytes; 0 while unknown.
    pub capacity: u64,
    /// Requested bytes.
    pub requested: u64,
    /// The storage class lets the volume grow.
    pub expandable: bool,
    /// The one zone that the volume is bound to.
    pub zone: Option<String>,
    /// Zones in which the volume can be used; empty if all, or if they are unknown.
    pub zones: BTreeSet<String>,
    pub binding: Binding,
    /// The user has edited `spec.storage` in a way that this claim cannot follow.
    pub is_outdated: bool,
    /// The operator has made the claim, and it never had a volume.
    pub is_unused: bool,
    /// A copy of [`NodeObject::replaces`] that outlives the object.
    pub replaces: Option<NodeId>,
}

impl Volume {
    /// Whether the claim asks for storage that the user has corrected since, and has no data.
    pub fn is_mistaken(&self) -> bool {
        self.is_outdated && self.is_unused
    }
}

/// Whether a volume claim has a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Binding {
    /// The claim waits for a pod, or its state is unknown.
    #[default]
    Open,
    /// The claim will be bound without a pod.
    Awaited,
    /// The claim is bound, and its zones are known.
    Bound,
}

/// The result of a request to a node. `Silent` is distinct from an empty answer: unknown is not absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Reach<T> {
    Answered(T),
    /// No answer, or no address to ask.
    #[default]
    Silent,
}

impl<T> Reach<T> {
    /// The answer, if there was one.
    pub fn answer(&self) -> Option<&T> {
        match self {
            Reach::Answered(answer) => Some(answer),
            Reach::Silent => None,
        }
    }
}

/// The state that a store process reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    /// `None` before the node has joined a cluster.
    pub cluster_id: Option<String>,
    pub node_id: NodeId,
    /// Random id of the node's disk, new with every empty one.
    pub incarnation: String,
    /// Version of the binary.
    pub version: String,
    /// The data format that the node writes.
    pub data_format: u32,
    /// The log index at which a new shard may begin; 0 for an earlier release.
    pub next_first_index: u64,
    /// False for releases up to 0.25.0.
    pub enforces_rate_limits: bool,
    /// The highest operator epoch that the node has seen.
    pub epoch: u64,
    /// The node takes no new replicas.
    pub draining: bool,
    /// The node hands its leaderships over and takes none.
    pub evicting: bool,
    /// A leader on this node has recently resigned because it could not commit. The cause may show only while the node
    /// leads.
    pub resigned: bool,
    /// Number of replicas, running or not.
    pub replicas: u32,
    /// Number of groups that the node leads.
    pub leaders: u32,
    /// Free bytes of the disk; 0 while unknown.
    pub disk_free: u64,
    /// The disk is nearly full, so the node refuses writes that need more space.
    pub disk_low: bool,
    /// How many more bytes of replicas the node can take.
    pub headroom: Headroom,
    /// The node's memory use and limit.
    pub footprint: Footprint,
    /// The figures that decisions on splits use.
    pub usage: NodeUsage,
    /// The memory is nearly full, so the node refuses writes that need more.
    pub memory_low: bool,
    /// Number of quarantined replica states, which the node has replaced and keeps until the user removes them.
    pub states_set_aside: u32,
    /// A restore has recorded on this node that all groups of the backup are in the cluster.
    pub is_restored: bool,
    /// Other nodes whose addresses this node knows.
    pub knows: BTreeSet<NodeId>,
    /// The nodes in `knows` that this node is connected to.
    pub reaches: BTreeSet<NodeId>,
    /// Removed nodes that this node never talks to again.
    pub tombstones: BTreeSet<NodeId>,
    /// The node's records of the numbered groups that were created or destroyed by hand, on any node.
    pub records: BTreeMap<GroupId, GroupRecord>,
    /// The certificates and access rules that the node has loaded.
    pub loaded: Box<Loaded>,
}

/// A node's record of a group. Of two records, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupRecord {
    /// Increases with every change.
    pub revision: u32,
    /// The group was not destroyed.
    pub exists: bool,
}

/// One group, as the nodes report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The answer of the leader, which a quorum has confirmed during this observation. `None` without such a leader.
    pub leader: Option<Leader>,
    /// The replica of each node that reports one. A node that answered and is not in here has none.
    pub replicas: BTreeMap<NodeId, Replica>,
    /// Nodes that still have a replica of a generation that a revival has replaced, with that generation.
    pub replaced: BTreeMap<NodeId, u64>,
}

impl Group {
    /// The configuration of the leader, or else the newest that a replica reports. A replica that was just created
    /// reports none, with index 0 like the first real one.
    pub fn config(&self) -> Option<&Config> {
        let reported = self.replicas.values().map(|replica| &replica.config);
        let newest = || reported.max_by_key(|config| (!config.voters.is_empty(), config.index));
        self.leader.as_ref().map(|leader| &leader.config).or_else(newest)
    }

    /// The replicas of its members.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Replica)> {
        let config = self.config();
        let all = self.replicas.iter().map(|(node, replica)| (*node, replica));
        all.filter(move |(node, _)| config.is_some_and(|config| config.names(*node)))
    }

    /// Whether its members differ without a majority that agrees, or it has replicas of several generations.
    pub fn is_disputed(&self) -> bool {
        self.has_rivals() || self.members().any(|(_, replica)| replica.doubt == Some(Doubt::Disputed))
    }

    /// Whether the replica on a node does not fit into memory.
    pub fn is_unloaded(&self, node: NodeId) -> bool {
        self.replicas.get(&node).is_some_and(|replica| replica.is_unloaded)
    }

    /// Whether the group fits into the memory of none of its voters. Only a restart with a higher limit can help then.
    pub fn fits_nowhere(&self) -> bool {
        let voters = self.config().map(|config| &config.voters).filter(|voters| !voters.is_empty());
        voters.is_some_and(|voters| voters.iter().all(|node| self.is_unloaded(*node)))
    }

    /// Whether the state on a node may be wrong. In a disputed group that is true of every node: a move would copy one
    /// of the states and give it a majority, or destroy the right one.
    pub fn doubts(&self, node: NodeId) -> bool {
        self.is_disputed() || self.replicas.get(&node).is_some_and(|replica| replica.doubt.is_some())
    }
}

/// The members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The log index of this configuration; the precondition of the next change.
    pub index: u64,
    pub committed: bool,
    /// Voters; in a joint configuration the new ones.
    pub voters: BTreeSet<NodeId>,
    /// Learners, which do not vote.
    pub learners: BTreeSet<NodeId>,
    /// The old voters of a joint configuration; empty otherwise.
    pub outgoing: BTreeSet<NodeId>,
}

impl Config {
    /// Whether a node is a member of any kind.
    pub fn names(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node) || self.outgoing.contains(&node)
    }
}

/// The state of a group, as its confirmed leader reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leader {
    /// The node that leads.
    pub node: NodeId,
    pub term: u64,
    pub config: Config,
    /// The last committed index.
    pub commit: u64,
    /// Progress of every other member.
    pub peers: BTreeMap<NodeId, Peer>,
    /// A person has pinned the leader, so it does not move for balance or priorities.
    pub is_pinned: bool,
    /// Bytes of the tree and of the log.
    pub bytes: u64,
    /// Bytes of the tree, which every replica keeps in memory.
    pub tree_bytes: u64,
    /// The figures that decisions on splits use, if the group is a shard.
    pub usage: ShardUsage,
    /// Number of keys and directories.
    pub keys: u64,
}

impl Leader {
    /// The lowest match index of a healthy voter. It is at least 1 once anything is committed, because a few entries
    /// can hold all the data.
    pub fn index_needed(&self) -> u64 {
        self.commit.min(1).max(self.commit.saturating_sub(CAUGHT_UP_ENTRIES))
    }
}

/// Another member, as the leader sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// Raft's match index: the last entry that the member has.
    pub matched: u64,
    /// Milliseconds since the last contact with its node; `u64::MAX` if there was none.
    pub contact_ms: u64,
    /// The leader is sending the member a snapshot.
    pub gets_snapshot: bool,
    /// The bytes of that snapshot that have been sent; nodes up to 0.25.0 report none.
    pub snapshot_sent: Option<u64>,
}

/// A node's replica of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replica {
    /// The configuration that the replica knows.
    pub config: Config,
    /// The node that the replica follows.
    pub leader: Option<NodeId>,
    /// The replica can serve requests.
    pub ready: bool,
    /// Why the replica is not healthy: it has stopped, its disk was rolled back, or it is unloaded.
    pub failure: Option<String>,
    /// The replica does not fit into the memory of its node, but votes and stores the log.
    pub is_unloaded: bool,
    /// Why the replica's state may be wrong, if a check has found anything.
    pub doubt: Option<Doubt>,
    /// The end of the log.
    pub end: LogEnd,
    /// The last applied index.
    pub applied: u64,
    /// The keyspace of a shard, once this replica has its definition.
    pub keyspace: Option<String>,
    /// How the replica's generation began.
    pub origin: Origin,
    /// Bytes of the tree and of the log.
    pub bytes: u64,
    /// Bytes of the tree, as far as it is loaded.
    pub tree_bytes: u64,
}

impl Replica {
    /// Whether the replica has neither members nor an entry, as after a failed attempt to add it to its group.
    pub fn is_blank(&self) -> bool {
        self.config.voters.is_empty() && self.end.index == 0
    }
}

/// The result of a check of a replica's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The state is wrong, for this reason. The replica votes, and copies the state of another by itself.
    Damaged(String),
    /// The replicas differ, and only the user can decide which one is right.
    Disputed,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_without_a_configuration_hides_none() {
        let replica = |voters: &[u64]| {
            let config = Config { voters: voters.iter().copied().collect(), ..Config::default() };
            Replica { config, ..Replica::default() }
        };
        let replicas = [(1, replica(&[1, 2])), (2, replica(&[]))].into();
        let group = Group { replicas, ..Group::default() };
        assert_eq!(group.config().map(|config| config.voters.len()), Some(2));
    }
}
