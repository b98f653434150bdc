//! The model of scheduling: the zones of machines, pods and volumes, and the capacity of machines.

use super::world::World;
use crate::observed::{
    AddedFor, Binding, Cluster, FAILED_NODES_MAX, NodeId, NodeObject, Obstacles, Scheduling, Seconds, Volume,
};
use std::collections::{BTreeMap, BTreeSet};

/// How the storage driver places volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Disks {
    /// Volumes can be used in every zone.
    #[default]
    Anywhere,
    /// Volumes are bound to the zone of their first pod.
    WithPods,
    /// Volumes are bound immediately, to a zone that depends on the number in their name.
    ByNumber,
    /// Volumes are bound immediately, and can be used in every zone.
    AtOnce,
    /// Volumes are bound immediately, all to the first zone.
    Together,
    /// Volumes are bound immediately, and can be used in the first two zones.
    InTwoZones,
}

impl Disks {
    pub fn are_bound_at_once(self) -> bool {
        matches!(self, Disks::ByNumber | Disks::AtOnce | Disks::Together | Disks::InTwoZones)
    }
}

/// The placement of volumes, and the obstacles for pods and volumes.
#[derive(Clone, Debug, Default)]
pub struct Places {
    pub disks: Disks,
    /// No machine has capacity for another pod until then.
    pub full: Seconds,
    /// No machine of these zones takes another pod until then.
    pub closed: BTreeMap<String, Seconds>,
    /// The number of machines in each zone, each of which takes one pod. A zone that is not named has enough.
    pub machines: BTreeMap<String, usize>,
    /// A quota for the number of pods.
    pub quota: Option<usize>,
    /// The storage driver has no capacity for another volume until then.
    pub exhausted: Seconds,
    /// The operator may not read machines until then.
    pub unreadable: Seconds,
    /// Volumes of nodes that never served disappear until then.
    pub vanishing: Seconds,
    /// The number of changes of the specification, and the nodes created since the last change or since a new node
    /// served.
    pub generation: u64,
    tried: BTreeSet<NodeId>,
    /// The change that a node was created for, as its object records.
    made_for: BTreeMap<NodeId, u64>,
    /// Nodes that the operator has reported as serving.
    pub reported_serving: BTreeSet<NodeId>,
}

impl Places {
    /// Volumes are bound to the zones of pods in every other world, and at once in every fourth.
    pub fn new(seed: u64) -> Places {
        let disks = match seed % 8 {
            0 | 4 => Disks::Anywhere,
            2 => Disks::ByNumber,
            6 => Disks::AtOnce,
            _ => Disks::WithPods,
        };
        Places { disks, ..Places::default() }
    }
}

impl World {
    /// The storage driver binds volumes that do not wait for a pod.
    pub fn bind_volumes(&mut self) {
        if self.now < self.places.exhausted {
            return;
        }
        let zones: Vec<&String> = self.zones.iter().collect();
        for (node, volume) in self.volumes.iter_mut().filter(|(_, volume)| volume.binding == Binding::Awaited)
        {
            let (first, count) = match self.places.disks {
                Disks::ByNumber => (*node as usize % zones.len().max(1), 1),
                Disks::Together => (0, 1),
                Disks::InTwoZones => (0, 2),
                _ => (0, 0),
            };
            bind(volume, zones.iter().skip(first).take(count).map(|zone| (*zone).clone()).collect());
        }
    }

    /// Schedules every pending pod for which a machine has capacity. The one that has waited longest comes first.
    pub fn place_pods(&mut self) {
        if self.now < self.places.full {
            return;
        }
        let waits =
            |(_, pod): &(&NodeId, &crate::observed::Pod)| pod.unplaced_since.is_some() && !pod.terminating;
        let mut waiting: Vec<NodeId> = self.pods.iter().filter(waits).map(|(node, _)| *node).collect();
        waiting.sort_by_key(|node| self.pods[node].created);
        for node in waiting {
            let Some(zone) = self.zone_for(node) else { continue };
            let Some(pod) = self.pods.get_mut(&node) else { continue };
            pod.zone = zone.clone();
            pod.unplaced_since = None;
            let follows = self.places.disks == Disks::WithPods;
            if follows && let Some(volume) = self.volumes.get_mut(&node) {
                bind(volume, zone.into_iter().collect());
            }
        }
    }

    /// The open zone with the fewest pods among those that the pod and its volume allow. Machines may have no zones.
    fn zone_for(&self, node: NodeId) -> Option<Option<String>> {
        if self.zones.is_empty() {
            return Some(None);
        }
        let pinned = self.pods[&node].pinned_to.as_ref();
        let is_usable = |zone: &String| {
            self.volumes
                .get(&node)
                .is_none_or(|volume| volume.zones.is_empty() || volume.zones.contains(zone))
        };
        let crowd =
            |zone: &&String| self.pods.values().filter(|pod| pod.zone.as_ref() == Some(*zone)).count();
        let is_open = |zone: &&String| {
            self.places.closed.get(*zone).is_none_or(|until| self.now >= *until)
                && self.places.machines.get(*zone).is_none_or(|machines| crowd(zone) < *machines)
        };
        let fits = |zone: &&String| pinned.is_none_or(|pin| pin == *zone) && is_usable(zone);
        self.zones.iter().filter(is_open).filter(fits).min_by_key(crowd).cloned().map(Some)
    }

    pub fn has_machine(&self, node: NodeId) -> bool {
        self.pods.get(&node).is_some_and(|pod| pod.unplaced_since.is_none())
    }

    /// Whether the quota refuses another pod. One that is being deleted still counts.
    pub fn is_quota_used_up(&self) -> bool {
        self.places.quota.is_some_and(|quota| self.pods.len() >= quota)
    }

    /// The refusals that the operator gets from the API server.
    pub fn obstacles(&self) -> Obstacles {
        let lacks_pod = self.objects.keys().any(|node| !self.pods.contains_key(node));
        let refusals = (lacks_pod && self.is_quota_used_up()).then(|| "exceeded quota".to_owned());
        Obstacles { refusals: refusals.into_iter().collect(), ..Obstacles::default() }
    }

    /// The facts about scheduling that the operator observes, apart from zones.
    pub fn scheduling(&self) -> Scheduling {
        let is_free = |volume: &Volume| volume.binding == Binding::Bound && volume.zones.is_empty();
        Scheduling {
            are_machines_forbidden: false,
            do_volumes_choose: self.places.disks.are_bound_at_once() && !self.volumes.values().any(is_free),
            are_pods_pinned: true,
        }
    }

    /// The observation of an operator that may not read machines and volumes.
    pub fn hide_machines(&self, mut seen: Cluster) -> Cluster {
        if self.now >= self.places.unreadable {
            return seen;
        }
        seen.zones.clear();
        seen.scheduling =
            Scheduling { are_machines_forbidden: true, are_pods_pinned: true, do_volumes_choose: false };
        for node in seen.nodes.values_mut() {
            node.pod.iter_mut().for_each(|pod| (pod.zone, pod.cordoned) = (None, false));
            if let Some(volume) = &mut node.volume {
                volume.zone = None;
                volume.binding = Binding::Open;
                volume.zones.clear();
            }
        }
        seen
    }

    /// Volumes of nodes that never served disappear.
    pub fn take_new_volumes(&mut self) {
        if self.now >= self.places.vanishing {
            return;
        }
        let is_new = |node: &NodeId| self.disk(*node).is_none_or(|disk| disk.cluster_id.is_none());
        let new: Vec<NodeId> = self.volumes.keys().copied().filter(is_new).collect();
        for node in new {
            self.volumes.entry(node).and_modify(|volume| volume.lost = true);
        }
    }

    /// The API server counts changes of the specification.
    pub fn count_changes(&mut self) {
        if self.last_policy != self.policy {
            self.change_specification();
        }
    }

    /// The specification changes, perhaps only to make the operator try again.
    pub fn change_specification(&mut self) {
        self.last_policy = self.policy.clone();
        self.places.generation += 1;
        self.places.tried.clear();
        self.identity.failed.clear();
    }

    /// Checks that the operator creates nodes only if they are needed, and stops if none of them serves.
    pub fn check_new_node(&mut self, node: NodeId, reason: AddedFor) {
        let is_gone = |node: &&NodeId| !self.objects.contains_key(*node);
        let failed = self.places.tried.iter().filter(is_gone).count();
        self.history
            .require(failed < FAILED_NODES_MAX, || format!("node {node} is made after {failed} that failed"));
        let staying: Vec<NodeId> =
            self.objects.iter().filter(|(_, object)| !object.offline).map(|(id, _)| *id).collect();
        let is_placed = |node: &NodeId| {
            let pinned = self.objects[node].zone.is_some();
            let bound = self.volumes.get(node).is_some_and(|volume| volume.zone.is_some());
            pinned || bound || self.pods.contains_key(node) && self.has_machine(*node)
        };
        let is_guess = staying.len() >= self.policy.nodes as usize && !staying.iter().all(is_placed);
        let is_guess = is_guess && !matches!(reason, AddedFor::Headroom | AddedFor::Restore);
        self.history.require(!is_guess, || format!("node {node} is made in vain: {staying:?} are enough"));
    }

    pub fn record_new_node(&mut self, node: NodeId) {
        self.places.tried.insert(node);
        self.places.made_for.insert(node, self.places.generation);
    }

    /// A user deletes a node's object, and its record with it.
    pub fn lose_object(&mut self, node: NodeId) {
        self.places.tried.remove(&node);
        self.places.made_for.remove(&node);
    }

    /// A node's object, which records whether the node has ever served.
    pub fn describe(&self, node: NodeId, object: &NodeObject) -> NodeObject {
        NodeObject { never_served: self.never_served(node), ..object.clone() }
    }

    fn never_served(&self, node: NodeId) -> bool {
        let is_for_now = self.places.made_for.get(&node) == Some(&self.places.generation);
        is_for_now && !self.places.reported_serving.contains(&node)
    }

    /// The operator deletes a node's object, and records a node that never served.
    pub fn end_object(&mut self, node: NodeId) {
        if self.never_served(node) {
            self.identity.failed.insert(node);
        }
        self.places.made_for.remove(&node);
        self.places.reported_serving.remove(&node);
    }

    /// Once a new node serves, earlier failures do not count.
    pub fn record_success(&mut self) {
        let serves = |node: &NodeId| self.pods.get(node).is_some_and(|pod| pod.ready_since.is_some());
        if self.places.tried.iter().any(serves) {
            self.places.tried.clear();
        }
    }
}

fn bind(volume: &mut Volume, zones: BTreeSet<String>) {
    volume.binding = Binding::Bound;
    volume.zone = if zones.len() == 1 { zones.first().cloned() } else { None };
    volume.zones = zones;
}
