//! Everything that the operator can do. A step carries its guards (preconditions), such as the uid of a pod or the
//! index of a configuration; the executor adds the operator's epoch. Every step is idempotent.

use crate::keyspace::Change;
use crate::observed::{Addition, GroupId, LayoutRecord, NodeId};
use crate::recovery::Source;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{RateLimits, Shard};
use std::collections::BTreeSet;
use std::fmt;

/// One change of the cluster.
///
/// The executor takes the steps of a decision in their order. If one fails, it skips the later ones with the same
/// [`Subject`]; the next reconcile decides again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Writes the cluster id into the status, if it has none. Fails when the object has changed since it was observed.
    RecordClusterId {
        /// An id that was found on volumes or nodes; otherwise a random one is made.
        adopt: Option<String>,
        /// The number of groups in the annotations of those volumes. It is recorded with the id, so they are never
        /// created again.
        groups: u32,
    },
    /// Raises the next node id of the status, which never decreases.
    RecordNextNodeId {
        /// The lowest id that no node has had.
        next: NodeId,
    },
    /// Records the input of the layout of new groups, before any of them is created. Fails if the status has one
    /// already, or if its first group does not follow the recorded ones.
    RecordLayout(LayoutRecord),
    /// Records the number of groups once all of the layout have a leader, removes the layout, and sets
    /// `bootstrappedAt` if it is not set.
    RecordGroups {
        /// Groups `1..=groups` exist.
        groups: u32,
    },

    /// Clears the record of nodes that never served, because a newer one does.
    ForgetFailedNodes,
    /// Creates the pod that restores the backup of a new cluster, and its rights.
    StartRestore,
    /// Deletes that pod and its rights.
    EndRestore,

    /// Raises the next node id from `node` to `node + 1`, if the status has not changed since it was observed, and then
    /// creates the object.
    CreateNode {
        /// The new id.
        node: NodeId,
        /// The zone that the node is pinned to.
        zone: Option<String>,
        /// The node that the new one replaces.
        replaces: Option<NodeId>,
        addition: Addition,
    },
    /// Creates the object of a node whose volume was found, and marks it as adopted.
    AdoptNode {
        /// The id that the volume names.
        node: NodeId,
        /// Zone of the volume.
        zone: Option<String>,
    },
    /// Creates the volume claim of a node that never had one.
    CreateVolume { node: NodeId },
    /// Writes the volume's uid into the node's status, once.
    RecordVolume {
        node: NodeId,
        /// Uid of the claim.
        uid: String,
    },
    /// Records that the node may join, and then writes the disk's incarnation into its status, once.
    RecordIncarnation { node: NodeId, incarnation: String },
    /// Creates the node's pod from the current template.
    CreatePod { node: NodeId },
    /// Deletes the pod, if it still has this uid.
    DeletePod {
        node: NodeId,
        /// Uid of the pod.
        uid: String,
        /// The reason, which decides on the invariants that apply.
        why: PodDeletion,
    },
    /// Requests a larger volume.
    ExpandVolume {
        node: NodeId,
        /// The new size.
        bytes: u64,
    },
    /// Marks the volume of a removed node, so that it is never used again.
    RetireVolume {
        node: NodeId,
        /// Uid of the claim.
        uid: String,
    },
    /// Deletes the volume claim, if it still has this uid.
    DeleteVolume {
        node: NodeId,
        /// Uid of the claim.
        uid: String,
    },
    /// Deletes the object of a node without a pod and without a volume in use. If the node was created for the current
    /// specification and never served, that is recorded first.
    DeleteNode { node: NodeId },
    /// Sets or clears `spec.offline` of a node: it is to have no replicas.
    SetOffline { node: NodeId, offline: bool },
    /// Writes the zone of a node that has none yet, or that cannot run in its current one.
    SetZone {
        node: NodeId,
        /// The zone of its volume or of its machine, or a new one for an empty node.
        zone: String,
    },
    /// Sets or clears `spec.evictLeaders` of a node: it is to lead no group.
    SetEvictLeaders { node: NodeId, evict: bool },

    /// Makes an empty node a part of the cluster (`JoinCluster`).
    Join {
        /// The node that is called.
        node: NodeId,
    },
    /// Gives a node the addresses of others (`AddNodes`).
    AddNodes {
        /// The node that is called.
        node: NodeId,
        /// Nodes that it does not know yet.
        others: BTreeSet<NodeId>,
    },
    /// Creates a node's replica of a new group (`Bootstrap`).
    Bootstrap {
        /// The node that is called; one of the members.
        node: NodeId,
        group: GroupId,
        /// All first voters.
        members: BTreeSet<NodeId>,
        /// The first leader; one of the members.
        preferred_leader: NodeId,
        /// The hash of the group's layout. A node that has a replica refuses any other.
        layout_hash: String,
    },
    /// Adds a learner (`AddLearner`).
    AddLearner {
        group: GroupId,
        /// The group's leader, which is called.
        leader: NodeId,
        /// The new learner.
        node: NodeId,
        /// The configuration that this was decided on.
        config_index: u64,
    },
    /// Changes the members in one joint change (`ChangeMembership`).
    ChangeMembership {
        group: GroupId,
        /// The group's leader, which is called.
        leader: NodeId,
        /// The configuration that this was decided on.
        config_index: u64,
        /// The new voters.
        voters: BTreeSet<NodeId>,
        /// The new learners.
        learners: BTreeSet<NodeId>,
    },
    /// Hands leadership over (`TransferLeader`).
    TransferLeader {
        group: GroupId,
        /// The group's leader, which is called.
        leader: NodeId,
        /// The new leader.
        to: NodeId,
    },
    /// Makes a node hand its leaderships over for a while, or ends that (`SetLeaderEviction`).
    EvictLeaders {
        /// The node that is called.
        node: NodeId,
        /// For how long, in milliseconds; 0 ends it.
        ttl_ms: u64,
    },
    /// Makes a node refuse new replicas, or accept them again (`SetDraining`).
    SetDraining {
        /// The node that is called.
        node: NodeId,
        /// Whether it refuses them.
        draining: bool,
    },
    /// Destroys a replica that is in no configuration any more (`DestroyReplica`).
    DestroyReplica {
        /// The node that is called.
        node: NodeId,
        group: GroupId,
        /// The index of a committed configuration that does not name the node.
        removed_at: u64,
    },
    /// Gives a node a tombstone of a lost one that may still be a member of groups (`TombstoneLost`).
    TombstoneLost {
        /// The node that is called.
        node: NodeId,
        /// The lost node.
        dead: NodeId,
    },
    /// Makes a replica the only voter of a new generation of its group (`ReviveGroup`). It can lose acknowledged writes.
    ReviveGroup {
        /// The replica, whose node is called.
        source: Source,
        /// The node refuses while one of these responds.
        lost: Vec<NodeId>,
        /// The approved hash.
        proposal: String,
    },
    /// Destroys a replica of a generation that a revival has replaced (`DestroyGeneration`).
    DestroyGeneration {
        /// The node that is called.
        node: NodeId,
        group: GroupId,
        /// The node destroys no replica of another generation.
        generation: u64,
    },
    /// Gives a node a tombstone of a removed one, so that it never talks to it again (`Tombstone`).
    Tombstone {
        /// The node that is called.
        node: NodeId,
        /// The removed node.
        dead: NodeId,
    },

    /// Replaces an entry of the catalog. A write of keys carries no epoch, so the old entry is its only guard.
    ChangeCatalog {
        /// The leader of the catalog.
        node: NodeId,
        /// The old entry and the new one.
        change: Box<Change>,
    },
    /// Replaces the rate limits that the catalog keeps beside an entry.
    SetRateLimits {
        /// The leader of the catalog.
        node: NodeId,
        /// The name of the keyspace.
        name: String,
        /// The new limits. They carry the keyspace's number, so they never apply to a later keyspace of that name.
        limits: RateLimits,
    },
    /// Makes a new group a shard (`DefineShard`).
    DefineShard {
        group: GroupId,
        /// The group's leader, which is called.
        leader: NodeId,
        shard: Shard,
    },
    /// Destroys a node's replica of a shard, although it is a member (`DestroyGroup`).
    DestroyShard {
        /// The node that is called.
        node: NodeId,
        /// The shard. Its id is never reused.
        group: GroupId,
    },
}

/// Why a pod is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodDeletion {
    /// To replace the pod with one of the current template.
    Restart,
    /// The pod's node is removed.
    Removal,
    /// The pod has ended, or its machine is gone, so it only prevents the creation of a new one.
    Finished,
    /// The pod waits for a machine in a zone that is no longer its node's.
    Misplaced,
    /// The pod's node has never joined, and is preempted for a voter or has waited too long for a machine.
    Withdrawn,
}

/// The subject of a step. Steps with different subjects do not depend on each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The cluster as a whole. If such a step fails, all later ones are skipped.
    Cluster,
    Node(NodeId),
    Group(GroupId),
}

impl Step {
    pub fn subject(&self) -> Subject {
        match self {
            Step::RecordClusterId { .. }
            | Step::RecordNextNodeId { .. }
            | Step::RecordLayout(_)
            | Step::RecordGroups { .. }
            | Step::ForgetFailedNodes
            | Step::StartRestore
            | Step::EndRestore
            | Step::CreateNode { .. } => Subject::Cluster,
            Step::AdoptNode { node, .. }
            | Step::CreateVolume { node }
            | Step::RecordVolume { node, .. }
            | Step::RecordIncarnation { node, .. }
            | Step::CreatePod { node }
            | Step::DeletePod { node, .. }
            | Step::ExpandVolume { node, .. }
            | Step::RetireVolume { node, .. }
            | Step::DeleteVolume { node, .. }
            | Step::DeleteNode { node }
            | Step::SetOffline { node, .. }
            | Step::SetZone { node, .. }
            | Step::SetEvictLeaders { node, .. }
            | Step::Join { node }
            | Step::AddNodes { node, .. }
            | Step::EvictLeaders { node, .. }
            | Step::SetDraining { node, .. }
            | Step::TombstoneLost { node, .. }
            | Step::Tombstone { node, .. } => Subject::Node(*node),
            Step::ChangeCatalog { .. } | Step::SetRateLimits { .. } => Subject::Group(CATALOG_GROUP),
            Step::Bootstrap { group, .. }
            | Step::DefineShard { group, .. }
            | Step::DestroyShard { group, .. }
            | Step::AddLearner { group, .. }
            | Step::ChangeMembership { group, .. }
            | Step::TransferLeader { group, .. }
            | Step::ReviveGroup { source: Source { group, .. }, .. }
            | Step::DestroyGeneration { group, .. }
            | Step::DestroyReplica { group, .. } => Subject::Group(*group),
        }
    }

    /// A short name for metrics and logs.
    pub fn name(&self) -> &'static str {
        match self {
            Step::RecordClusterId { .. } => "RecordClusterId",
            Step::RecordNextNodeId { .. } => "RecordNextNodeId",
            Step::RecordLayout(_) => "RecordLayout",
            Step::RecordGroups { .. } => "RecordGroups",
            Step::ForgetFailedNodes => "ForgetFailedNodes",
            Step::StartRestore => "StartRestore",
            Step::EndRestore => "EndRestore",
            Step::CreateNode { .. } => "CreateNode",
            Step::AdoptNode { .. } => "AdoptNode",
            Step::CreateVolume { .. } => "CreateVolume",
            Step::RecordVolume { .. } => "RecordVolume",
            Step::RecordIncarnation { .. } => "RecordIncarnation",
            Step::CreatePod { .. } => "CreatePod",
            Step::DeletePod { .. } => "DeletePod",
            Step::ExpandVolume { .. } => "ExpandVolume",
            Step::RetireVolume { .. } => "RetireVolume",
            Step::DeleteVolume { .. } => "DeleteVolume",
            Step::DeleteNode { .. } => "DeleteNode",
            Step::SetOffline { .. } => "SetOffline",
            Step::SetZone { .. } => "SetZone",
            Step::SetEvictLeaders { .. } => "SetEvictLeaders",
            Step::Join { .. } => "Join",
            Step::AddNodes { .. } => "AddNodes",
            Step::Bootstrap { .. } => "Bootstrap",
            Step::AddLearner { .. } => "AddLearner",
            Step::ChangeMembership { .. } => "ChangeMembership",
            Step::TransferLeader { .. } => "TransferLeader",
            Step::EvictLeaders { .. } => "EvictLeaders",
            Step::SetDraining { .. } => "SetDraining",
            Step::DestroyReplica { .. } => "DestroyReplica",
            Step::ReviveGroup { .. } => "ReviveGroup",
            Step::DestroyGeneration { .. } => "DestroyGeneration",
            Step::Tombstone { .. } => "Tombstone",
            Step::TombstoneLost { .. } => "TombstoneLost",
            Step::ChangeCatalog { change, .. } => change.verb(),
            Step::SetRateLimits { .. } => "SetRateLimits",
            Step::DefineShard { .. } => "DefineShard",
            Step::DestroyShard { .. } => "DestroyShard",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Step::ChangeCatalog { change, .. } = self {
            return write!(out, "{} {}", self.name(), change.name());
        }
        if let Step::SetRateLimits { name, .. } = self {
            return write!(out, "{} {name}", self.name());
        }
        match self.subject() {
            Subject::Cluster => out.write_str(self.name()),
            Subject::Node(node) => write!(out, "{} node {node}", self.name()),
            Subject::Group(group) => write!(out, "{} group {group}", self.name()),
        }
    }
}
