//! Facts that follow directly from an observed cluster: which nodes serve, which are lost, how healthy each group is,
//! and where its replicas are.

mod group;
mod placement;
mod size;
mod storage;

pub use group::{GroupFacts, Health, majority};

use crate::keyspace::Catalog;
use crate::observed::{Cluster, Config, GroupId, Node, NodeId, Pod, Process};
use crate::placement::PlacementInput;
use crate::planted::{Mistake, has};
use dtkv_client::keyspace::CATALOG_GROUP;
use std::collections::{BTreeMap, BTreeSet};

/// An observed cluster and its facts.
pub struct Facts<'a> {
    pub cluster: &'a Cluster,
    /// Nodes that have an object and were not removed.
    pub nodes: BTreeMap<NodeId, NodeFacts>,
    /// Groups that exist.
    pub groups: BTreeMap<GroupId, GroupFacts<'a>>,
    /// Group members that are no longer nodes of the cluster.
    pub former_members: BTreeSet<NodeId>,
    /// Input of the planner, with the current voters.
    pub placement_input: PlacementInput,
    /// The groups of which each node is a member.
    pub hosted: BTreeMap<NodeId, BTreeSet<GroupId>>,
}

/// Facts about one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeFacts {
    /// The node has answered, belongs to this cluster, and has the recorded disk.
    pub joined: bool,
    /// The node has joined, and its pod is ready.
    pub serving: bool,
    /// The node's disk is lost, or is not the recorded one.
    pub lost: bool,
    /// The node's volume claim was deleted. The node is not lost, because it has its disk for as long as its pod stays.
    pub claim_deleted: bool,
    /// The node was never a member of a group, and its disk is not recorded.
    pub blank: bool,
    /// The node has never joined, so no group waits for it. Unlike `blank`, this trusts a record that may be out of
    /// date, so it never justifies deleting a volume.
    pub new: bool,
    /// The node is being drained of its replicas, or has been.
    pub offline: bool,
    /// The node is to be removed, not only drained.
    pub departing: bool,
    /// The machine of the node's pod is cordoned.
    pub cordoned: bool,
}

impl NodeFacts {
    /// Whether the node serves from a disk that will last. Otherwise its departure calls for a repair, not a drain.
    pub fn is_sound(&self) -> bool {
        self.serving && !self.claim_deleted
    }

    /// Whether the node should serve and does not. A node that has never joined does not count.
    pub fn is_down(&self) -> bool {
        !self.serving && !self.new
    }
}

impl<'a> Facts<'a> {
    pub fn of(cluster: &'a Cluster) -> Facts<'a> {
        let groups: BTreeMap<GroupId, GroupFacts<'a>> =
            cluster.maintained().into_iter().map(|id| (id, GroupFacts::of(cluster, id))).collect();
        let mut hosted: BTreeMap<NodeId, BTreeSet<GroupId>> = BTreeMap::new();
        for (&id, group) in &groups {
            for node in group.known_config().map(named).unwrap_or_default() {
                hosted.entry(node).or_default().insert(id);
            }
        }
        let nodes: BTreeMap<NodeId, NodeFacts> = cluster
            .nodes
            .iter()
            .filter(|(_, node)| node.object.is_some() && !is_retired(node))
            .map(|(&id, node)| (id, node_facts(cluster, id, node, hosted.contains_key(&id))))
            .collect();
        let former_members = hosted.keys().copied().filter(|id| !nodes.contains_key(id)).collect();
        let mut facts = Facts {
            cluster,
            nodes,
            groups,
            former_members,
            placement_input: PlacementInput::default(),
            hosted,
        };
        facts.placement_input = facts.build_placement_input();
        facts
    }

    /// The zone of a node: that of its volume, or else that of its object or pod.
    pub fn zone_of(&self, id: NodeId) -> Option<String> {
        let node = self.cluster.nodes.get(&id)?;
        let bound = node.volume.as_ref().and_then(|volume| volume.zone.clone());
        let given = node.object.as_ref().and_then(|object| object.zone.clone());
        bound.or(given).or_else(|| node.pod.as_ref().and_then(|pod| pod.zone.clone()))
    }

    /// Whether the zone of a node is unknown, because none is recorded and its pod has no machine yet. A node that
    /// runs without a zone is on a machine without one.
    pub fn is_zone_unknown(&self, id: NodeId) -> bool {
        let pod = self.cluster.nodes.get(&id).and_then(|node| node.pod.as_ref());
        let runs = pod.is_some_and(|pod| !pod.terminating && pod.process == Process::Runs);
        !self.cluster.zones.is_empty() && self.zone_of(id).is_none() && !runs
    }

    /// Nodes that are not to be removed.
    pub fn staying(&self) -> impl Iterator<Item = NodeId> + use<'_, 'a> {
        self.nodes.iter().filter(|(_, node)| !node.departing).map(|(id, _)| *id)
    }

    /// Nodes that should serve and do not, except lost ones that are already being removed.
    pub fn down(&self) -> impl Iterator<Item = NodeId> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.is_down() && !(node.offline && node.lost))
            .map(|(id, _)| *id)
    }

    /// Whether a group is not healthy or a node is down.
    pub fn is_faulty(&self) -> bool {
        self.groups.values().any(|group| group.health != Health::Healthy) || self.down().next().is_some()
    }

    /// Whether a fault may be in progress. An unloaded voter does not count: that state can last, and other groups must
    /// still be able to move.
    pub fn is_unstable(&self) -> bool {
        let is_stable = |group: &GroupFacts| {
            group.leader.is_some_and(|leader| leader.config.voters.iter().all(|node| group.counts(*node)))
        };
        !self.groups.values().all(is_stable) || self.down().next().is_some()
    }

    /// Whether a majority of the nodes other than `but` answer. Otherwise the operator itself may be partitioned.
    pub fn most_answer(&self, but: NodeId) -> bool {
        let counts = |id: &NodeId| {
            let object = self.cluster.nodes[id].object.as_ref();
            let recorded = object.is_some_and(|object| object.recorded.incarnation.is_some());
            *id != but && recorded && !self.nodes[id].lost && !self.has_tombstone(*id)
        };
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(counts).collect();
        let answers = |id: &&NodeId| self.cluster.nodes[*id].store.answer().is_some();
        let answered = others.iter().filter(answers).count();
        2 * answered > others.len() || answered == others.len()
    }

    /// Groups without a confirmed leader, by id.
    pub fn without_leader(&self) -> impl Iterator<Item = (GroupId, Health)> {
        self.groups.iter().filter(|(_, group)| group.leader.is_none()).map(|(id, group)| (*id, group.health))
    }

    /// Whether a group without a confirmed leader may well be serving, on nodes that only the operator cannot reach.
    pub fn may_serve_unheard(&self, id: GroupId) -> bool {
        let group = &self.groups[&id];
        let nodes = &self.cluster.nodes;
        let replicas = group.group.iter().flat_map(|group| group.replicas.values());
        let mut followed = replicas.filter_map(|replica| nodes.get(&replica.leader?));
        match group.health {
            Health::Unknown => nodes.values().any(|node| node.is_ready_but_silent()),
            Health::NoQuorum => followed.any(|node| node.is_ready_but_silent()),
            _ => false,
        }
    }

    /// Whether there may be shards that no node reports.
    pub fn is_catalog_unknown(&self) -> bool {
        self.cluster.catalog == Catalog::Unreadable && !has(Mistake::UnreadableCatalogIsEmpty)
    }

    /// Whether every group has a confirmed leader, so that its members are known for certain.
    pub fn all_confirmed(&self) -> bool {
        !self.is_catalog_unknown() && self.groups.values().all(|group| group.leader.is_some())
    }

    /// Whether a group has no leader for a reason other than memory. It may then need every node as it is.
    pub fn is_frozen(&self) -> bool {
        let unread = self.is_catalog_unknown().then_some(CATALOG_GROUP);
        let mut ids = self.without_leader().map(|(id, _)| id).chain(unread);
        ids.any(|id| !self.groups.get(&id).is_some_and(GroupFacts::fits_nowhere))
    }

    /// Whether a node is a member of any group, as far as is known.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.hosted.get(&node).is_some_and(|groups| !groups.is_empty())
    }

    /// Whether any node has a tombstone of this one. Then it was proven empty or approved as lost, and it never returns.
    pub fn has_tombstone(&self, node: NodeId) -> bool {
        self.cluster
            .nodes
            .values()
            .filter_map(|other| other.store.answer())
            .any(|store| store.tombstones.contains(&node))
    }
}

fn is_retired(node: &Node) -> bool {
    node.volume.as_ref().is_some_and(|volume| volume.retired)
}

fn node_facts(cluster: &Cluster, id: NodeId, node: &Node, is_member: bool) -> NodeFacts {
    let Some(object) = &node.object else { return NodeFacts::default() };
    let recorded = &object.recorded;
    let store = node.store.answer();
    let other_disk = match (&recorded.incarnation, store) {
        (Some(recorded), Some(store)) => *recorded != store.incarnation,
        _ => false,
    };
    // Other nodes know a node only after it has joined. If such a node has no cluster id, it has lost its data.
    let has_lost_data = store.is_some_and(|store| store.cluster_id.is_none())
        && (is_known_to_others(cluster, id) || is_expected_to_have_data(node));
    let is_terminating = node.is_claim_terminating();
    let is_released = is_terminating && !keeps_deleted_claim(node);
    let lost = other_disk || has_lost_data || is_released || is_volume_lost(node);
    let joined = !lost
        && cluster.identity.cluster_id.is_some()
        && recorded.incarnation.is_some()
        && store.is_some_and(|store| store.cluster_id == cluster.identity.cluster_id && store.node_id == id);
    let pod = node.pod.as_ref().filter(|pod| !pod.terminating);
    let ready = pod.is_some_and(|pod| pod.ready_since.is_some());
    let seems_empty =
        !is_member && recorded.incarnation.is_none() && store.is_none_or(|store| store.replicas == 0);
    let blank = seems_empty && !object.adopted;
    let never_had_volume = node.volume.as_ref().is_some_and(|volume| volume.is_unused);
    let has_joined = object.addition.map_or(!never_had_volume, |addition| addition.has_joined)
        || store.is_some_and(|store| store.cluster_id.is_some());
    NodeFacts {
        joined,
        serving: joined && ready,
        lost,
        claim_deleted: is_terminating && !lost,
        blank,
        new: blank || seems_empty && !has_joined && !is_terminating,
        offline: object.offline,
        departing: object.offline && (lost || is_terminating || !object.drain_requested),
        cordoned: node.pod.as_ref().is_some_and(|pod| pod.cordoned),
    }
}

fn is_known_to_others(cluster: &Cluster, id: NodeId) -> bool {
    cluster.nodes.values().filter_map(|node| node.store.answer()).any(|store| store.knows.contains(&id))
}

/// Whether an adopted node may have had replicas: its disk is not recorded, and its claim does not rule out groups.
fn is_expected_to_have_data(node: &Node) -> bool {
    node.object.as_ref().is_some_and(|object| object.adopted && object.recorded.incarnation.is_none())
        && node.volume.as_ref().is_some_and(|volume| volume.groups > 0 || volume.lacks_group_annotation)
}

fn is_volume_lost(node: &Node) -> bool {
    let recorded = node.object.as_ref().and_then(|object| object.recorded.volume.as_ref());
    match (&node.volume, recorded) {
        (None, recorded) => recorded.is_some() || node.object.as_ref().is_some_and(|object| object.adopted),
        (Some(volume), recorded) => volume.lost || recorded.is_some_and(|recorded| *recorded != volume.uid),
    }
}

/// Whether a node whose claim is being deleted may have data on it, and a pod that keeps the claim.
fn keeps_deleted_claim(node: &Node) -> bool {
    let was_used = node.object.as_ref().is_some_and(|it| it.adopted || it.recorded.incarnation.is_some());
    was_used && node.pod.as_ref().is_some_and(Pod::keeps_its_volume) && !has(Mistake::DeletedClaimIsLost)
}

/// All members of a configuration.
pub fn named(config: &Config) -> BTreeSet<NodeId> {
    config.voters.iter().chain(&config.learners).chain(&config.outgoing).copied().collect()
}
