//! Faults of a cluster, and changes of its specification.

use super::world::World;
use crate::observed::{GroupId, Identity, NodeId};
use crate::policy::{RebalanceMode, ReplaceRule, ZoneRule};
use crate::rebalance::{Rebalance, Scope};
use proptest::prelude::*;

/// One event. Its numbers choose among the existing nodes, zones and so on, or give a duration.
#[derive(Clone, Debug)]
pub enum Event {
    Wait(u8),
    KillPod(u8),
    Evict(u8),
    /// The node's pod does not get ready.
    Sick(u8, u8),
    /// The other nodes cannot reach the node.
    Cut(u8, u8),
    /// The operator cannot reach the node.
    Unreachable(u8, u8),
    /// Kubernetes loses contact with a machine, whose process continues or not.
    Apart(u8, u8, bool),
    /// A machine is dead forever, and its object remains.
    Dead(u8),
    /// The operator cannot reach any node.
    Blackout(u8),
    ZoneDown(u8, u8),
    /// No machine has capacity for another pod.
    Full(u8),
    /// No machine of a zone takes another pod.
    Closed(u8, u8),
    /// The operator may not read machines.
    Unreadable(u8),
    /// New volumes disappear.
    Vanish(u8),
    LoseVolume(u8),
    WipeDisk(u8),
    DeleteClaim(u8),
    /// The claims of running nodes are deleted, even those of all copies of a group; of all nodes if the number is even.
    DeleteClaims(u8),
    Cordon(u8),
    Uncordon,
    DeleteObject(u8),
    OperatorDies(u8),
    StaleOperator,
    /// The cluster's object is deleted and applied again.
    Recreate,
    /// All objects are deleted, and a tool restores them without their status.
    Reimport,
    /// Some machines disappear for a time with their disks; all of them if the first number is even.
    Away(u8, u8),
    Nodes(u8),
    Replicas(u8),
    MoreGroups(u8),
    Revision(bool),
    Zones(bool),
    ReplaceWhenDown(bool),
    Mode(u8),
    Priority(u8, u8),
    Pause(bool),
    Grow,
    Drain(u8, bool),
    RemoveFirst(u8),
    Rebalance(u8),
    /// The object of a keyspace is written, with a size.
    Keyspace(u8, u8),
    DestroyKeyspace(u8),
    /// The object of a keyspace is deleted, without `spec.destroy`.
    AbandonKeyspace(u8),
    CatalogUnreadable(u8),
    /// Every group gets a long log.
    Age,
}

pub fn event() -> impl Strategy<Value = Event> {
    let byte = any::<u8>;
    prop_oneof![
        12 => (1u8..40).prop_map(Event::Wait),
        6 => (1u8..4).prop_map(Event::Wait),
        6 => (byte(), byte()).prop_map(|(name, size)| Event::Keyspace(name, size)),
        3 => byte().prop_map(Event::DestroyKeyspace),
        1 => byte().prop_map(Event::AbandonKeyspace),
        1 => byte().prop_map(Event::CatalogUnreadable),
        2 => byte().prop_map(Event::KillPod),
        2 => byte().prop_map(Event::Evict),
        2 => (byte(), byte()).prop_map(|(node, time)| Event::Sick(node, time)),
        2 => (byte(), byte()).prop_map(|(node, time)| Event::Cut(node, time)),
        2 => (byte(), byte()).prop_map(|(node, time)| Event::Unreachable(node, time)),
        2 => (byte(), byte(), any::<bool>()).prop_map(|(node, time, serves)| Event::Apart(node, time, serves)),
        1 => byte().prop_map(Event::Dead),
        1 => byte().prop_map(Event::Blackout),
        1 => (byte(), byte()).prop_map(|(zone, time)| Event::ZoneDown(zone, time)),
        1 => byte().prop_map(Event::Full),
        1 => (byte(), byte()).prop_map(|(zone, time)| Event::Closed(zone, time)),
        1 => byte().prop_map(Event::Unreadable),
        1 => byte().prop_map(Event::Vanish),
        2 => byte().prop_map(Event::LoseVolume),
        1 => byte().prop_map(Event::WipeDisk),
        1 => byte().prop_map(Event::DeleteClaim),
        1 => byte().prop_map(Event::Cordon),
        1 => Just(Event::Uncordon),
        1 => byte().prop_map(Event::DeleteObject),
        3 => byte().prop_map(Event::OperatorDies),
        2 => Just(Event::StaleOperator),
        1 => Just(Event::Recreate),
        1 => Just(Event::Reimport),
        1 => (byte(), byte()).prop_map(|(nodes, time)| Event::Away(nodes, time)),
        4 => byte().prop_map(Event::Nodes),
        1 => byte().prop_map(Event::Replicas),
        1 => byte().prop_map(Event::MoreGroups),
        2 => any::<bool>().prop_map(Event::Revision),
        1 => any::<bool>().prop_map(Event::Zones),
        1 => any::<bool>().prop_map(Event::ReplaceWhenDown),
        1 => byte().prop_map(Event::Mode),
        1 => any::<bool>().prop_map(Event::Pause),
        1 => Just(Event::Grow),
        1 => (byte(), any::<bool>()).prop_map(|(node, on)| Event::Drain(node, on)),
        1 => byte().prop_map(Event::RemoveFirst),
        1 => byte().prop_map(Event::Rebalance),
        2 => (byte(), byte()).prop_map(|(node, priority)| Event::Priority(node, priority)),
    ]
}

/// How a disk is lost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// Kubernetes reports the volume as lost.
    Reported,
    /// An empty disk replaces it, and Kubernetes does not notice.
    Silent,
    /// A user deletes the claim, which remains as long as its pod.
    Claim,
}

fn keyspace(choice: u8) -> &'static str {
    ["carts", "orders"][usize::from(choice) % 2]
}

fn pick<T: Copy>(from: impl Iterator<Item = T>, choice: u8) -> Option<T> {
    let all: Vec<T> = from.collect();
    all.get(usize::from(choice) % all.len().max(1)).copied()
}

impl World {
    fn some_node(&self, choice: u8) -> Option<NodeId> {
        pick(self.objects.keys().copied(), choice)
    }

    /// Some nodes. An odd `choice` is a bit mask; an even one takes all.
    pub fn some_nodes(&self, choice: u8) -> impl Iterator<Item = NodeId> {
        let is_chosen =
            move |position: usize| choice.is_multiple_of(2) || choice >> (position % 7 + 1) & 1 == 1;
        self.objects.keys().enumerate().filter(move |(position, _)| is_chosen(*position)).map(|(_, id)| *id)
    }

    /// Applies an event, unless only the user could repair its consequences.
    pub fn happen(&mut self, event: &Event) {
        self.budget.is_fresh &= matches!(event, Event::Evict(_));
        let until = |time: u8| self.now + u64::from(time);
        match *event {
            Event::Evict(first) => self.evict(first),
            Event::KillPod(node) => {
                let node = self.some_node(node).filter(|node| !self.needs_its_pod(*node));
                if let Some(pod) = node.and_then(|node| self.pods.get_mut(&node)) {
                    pod.terminating = true;
                    pod.ready_since = None;
                }
            }
            Event::Sick(node, time) => {
                let until = until(time);
                self.some_node(node).and_then(|node| self.sick.insert(node, until));
            }
            Event::Cut(node, time) => {
                let until = until(time);
                self.some_node(node).and_then(|node| self.cut.insert(node, until));
            }
            Event::Unreachable(node, time) => {
                let until = until(time);
                self.some_node(node).and_then(|node| self.unreachable.insert(node, until));
            }
            Event::Apart(node, time, serves) => {
                let until = self.now + 4 * u64::from(time);
                self.some_node(node).into_iter().for_each(|node| self.part(node, until, serves));
            }
            Event::Dead(node) => {
                self.some_node(node).into_iter().for_each(|node| self.part(node, u64::MAX, false));
            }
            Event::Blackout(time) => self.blackout = until(time),
            Event::ZoneDown(zone, time) => self.zone_down(zone, until(time)),
            Event::Full(time) => self.places.full = until(time),
            Event::Closed(zone, time) => {
                let until = self.now + 8 * u64::from(time);
                let zone = pick(self.zones.iter(), zone).cloned();
                self.places.closed.extend(zone.map(|zone| (zone, until)));
            }
            Event::Unreadable(time) => self.places.unreadable = until(time),
            Event::Vanish(time) => self.places.vanishing = until(time),
            Event::LoseVolume(node) => self.lose(node, Loss::Reported),
            Event::WipeDisk(node) => self.lose(node, Loss::Silent),
            Event::DeleteClaim(node) => self.lose(node, Loss::Claim),
            Event::DeleteClaims(nodes) => self.delete_claims(nodes),
            Event::Cordon(node) => {
                let node = self.some_node(node);
                self.cordoned.extend(node);
            }
            Event::Age => self.age(),
            Event::Uncordon => self.cordoned.clear(),
            Event::DeleteObject(node) => self.delete_object(node),
            Event::Recreate => _ = self.recreate(),
            Event::Reimport => self.reimport(),
            Event::Away(nodes, time) => self.take_away(nodes, self.now + 4 * u64::from(time)),
            Event::Keyspace(name, size) => {
                self.want(keyspace(name), 1 << (size % 3), size.into());
                self.want_history(keyspace(name), u64::from(size % 4).checked_sub(1).map(|age| age * 1_000));
                self.want_rates(keyspace(name), u64::from(size % 3), u64::from(size % 2));
            }
            Event::DestroyKeyspace(name) => self.condemn(keyspace(name)),
            Event::AbandonKeyspace(name) => drop(self.keyspaces.wanted.remove(keyspace(name))),
            Event::CatalogUnreadable(time) => self.keyspaces.unreadable = until(time),
            _ => self.edit(event),
        }
    }

    fn zone_down(&mut self, zone: u8, until: u64) {
        let Some(zone) = pick(self.zones.iter(), zone).cloned() else { return };
        let there = self.pods.iter().filter(|(_, pod)| pod.zone.as_ref() == Some(&zone));
        let there: Vec<NodeId> = there.map(|(id, _)| *id).collect();
        self.sick.extend(there.into_iter().map(|node| (node, until)));
    }

    /// Whether every group keeps a majority of complete disks without this one.
    pub fn can_lose(&self, node: NodeId) -> bool {
        let whole = |voter: &NodeId, id: &GroupId| {
            let replica = self.disk(*voter).and_then(|disk| disk.replicas.get(id));
            let stays = *voter != node && self.volumes.get(voter).is_some_and(|volume| !volume.terminating);
            stays && replica.is_some_and(|replica| replica.matched >= self.groups[id].commit)
        };
        self.groups.iter().filter(|(id, _)| self.is_needed(**id)).all(|(id, truth)| {
            let sets = [&truth.config.voters, &truth.config.outgoing];
            sets.iter().all(|set| {
                let left = set.iter().filter(|voter| whole(voter, id)).count();
                !set.contains(&node) || left > set.len() / 2
            })
        })
    }

    fn lose(&mut self, node: u8, loss: Loss) {
        let node = pick(
            self.volumes.iter().filter(|(_, volume)| !volume.retired && !volume.lost).map(|(id, _)| *id),
            node,
        );
        // Before all groups exist, a lost one could not be detected.
        let Some(node) = node.filter(|node| self.can_lose(*node) && self.identity.bootstrapped) else {
            return;
        };
        if self.identity.layout.is_some() || self.away.contains_key(&node) {
            return;
        }
        let is_recorded = self.objects.get(&node).is_some_and(|object| object.recorded.volume.is_some());
        let Some(volume) = self.volumes.get_mut(&node) else { return };
        if loss == Loss::Claim {
            // A node that never used its volume gets another one.
            volume.terminating |= is_recorded;
            return;
        }
        self.disks.remove(&volume.uid);
        volume.lost = loss == Loss::Reported;
        self.history.gone(node);
        if let Some(pod) = self.pods.get_mut(&node) {
            pod.ready_since = None;
            pod.unready_since = Some(self.now);
        }
    }

    /// Whether the node still has its first disk. The record of the disk is lost with the object, and then only the
    /// store would detect another one.
    pub fn has_first_disk(&self, node: NodeId) -> bool {
        let stays = self.volumes.get(&node).is_some_and(|volume| !volume.terminating);
        stays && self.disk(node).is_some_and(|disk| self.history.is_first_disk(node, &disk.incarnation))
    }

    /// A user deletes the object of a node. Its pod is deleted with it, its volume is not.
    fn delete_object(&mut self, node: u8) {
        let Some(node) = self.some_node(node).filter(|node| self.volumes.get(node).is_some_and(|v| !v.lost))
        else {
            return;
        };
        if !self.identity.bootstrapped || !self.has_first_disk(node) {
            return;
        }
        self.objects.remove(&node);
        self.lose_object(node);
        self.end_pod(node);
    }

    /// The cluster's object is deleted and created again. The volumes remain. Returns whether it happened.
    pub fn recreate(&mut self) -> bool {
        let any_lost =
            self.volumes.keys().any(|node| !self.has_first_disk(*node) && !self.away.contains_key(node));
        // An interrupted layout is computed again as before only if nothing else has changed.
        let comes_again = self.identity.layout.as_ref().is_none_or(|layout| {
            layout.first == 1
                && layout.replicas == self.policy.replicas
                && layout.rule == self.policy.zones
                && layout.nodes.iter().map(|node| &node.node).eq(self.volumes.keys())
                && self.disks.values().all(|disk| disk.tombstones.is_empty())
        });
        if self.groups.is_empty() || !comes_again || any_lost {
            return false;
        }
        // The operator writes this annotation outside of its decisions.
        self.volumes.values_mut().for_each(|volume| volume.groups = volume.groups.max(self.identity.groups));
        self.identity = Identity::default();
        self.objects.keys().copied().collect::<Vec<_>>().into_iter().for_each(|node| self.lose_object(node));
        self.objects.clear();
        self.change_specification();
        self.pods.keys().copied().collect::<Vec<_>>().into_iter().for_each(|node| self.end_pod(node));
        let volumes = self.volumes.clone();
        let disks: Vec<_> = self.disks.values().cloned().collect();
        self.history.forget_ids(|id| {
            volumes.contains_key(&id)
                || disks.iter().any(|disk| disk.knows.contains(&id) || disk.tombstones.contains(&id))
        });
        true
    }

    fn edit(&mut self, event: &Event) {
        match *event {
            Event::Nodes(nodes) => self.policy.nodes = (u32::from(nodes) % 6 + 1).max(self.policy.replicas),
            Event::Replicas(_) | Event::Zones(_)
                if !self.identity.bootstrapped && !self.groups.is_empty() => {}
            Event::Replicas(replicas) => {
                self.policy.replicas = [1, 3, 3, 5][usize::from(replicas) % 4];
                self.policy.nodes = self.policy.nodes.max(self.policy.replicas);
            }
            Event::MoreGroups(more) => {
                self.policy.groups = (self.policy.groups + u32::from(more) % 4).min(24)
            }
            Event::Revision(good) => {
                let revision = self.fresh(if good { "r" } else { "bad" });
                self.policy.revision = revision;
            }
            Event::Zones(required) => {
                self.policy.zones = if required { ZoneRule::Required } else { ZoneRule::Preferred };
            }
            Event::ReplaceWhenDown(on) => {
                let rules = [ReplaceRule::WhenVolumeLost, ReplaceRule::WhenDown];
                self.policy.recovery.replace = rules[usize::from(on)];
            }
            Event::Mode(mode) => {
                let modes = [RebalanceMode::Automatic, RebalanceMode::OnScale, RebalanceMode::Manual];
                self.policy.rebalance.mode = modes[usize::from(mode) % 3];
            }
            Event::Priority(node, priority) => {
                let node = self.some_node(node);
                self.policy.priorities.nodes.extend(node.map(|node| (node, u32::from(priority) % 3)));
            }
            Event::Pause(paused) => self.policy.paused = paused,
            Event::Grow => self.policy.volume_bytes += 1 << 30,
            _ => self.annotate(event),
        }
    }

    fn annotate(&mut self, event: &Event) {
        match *event {
            Event::Drain(node, on) => {
                let node = self.some_node(node);
                if let Some(object) = node.and_then(|node| self.objects.get_mut(&node)) {
                    object.drain_requested = on;
                }
            }
            Event::RemoveFirst(node) => {
                let node = self.some_node(node);
                if let Some(object) = node.and_then(|node| self.objects.get_mut(&node)) {
                    object.remove_first = true;
                }
            }
            Event::Rebalance(mode) => {
                let modes = [Scope::Full, Scope::LeadersOnly, Scope::ZoneRepair, Scope::Full];
                let rebalance = Rebalance {
                    created: self.now,
                    mode: modes[usize::from(mode) % 4],
                    automatic: mode % 2 == 0,
                    ..Rebalance::default()
                };
                let name = self.fresh("rebalance");
                self.rebalances.insert(name, rebalance);
            }
            _ => {}
        }
    }

    /// Ends all faults, and makes the specification feasible.
    pub fn end_faults(&mut self) {
        for map in [&mut self.sick, &mut self.cut, &mut self.unreachable] {
            map.clear();
        }
        self.bring_back();
        self.reunite();
        self.cordoned.clear();
        self.blackout = 0;
        self.keyspaces.unreadable = 0;
        self.places.full = 0;
        self.places.unreadable = 0;
        self.places.vanishing = 0;
        self.places.closed.clear();
        self.change_specification();
        self.policy.paused = false;
        if self.policy.revision.starts_with("bad") {
            self.policy.revision = "good".into();
        }
        let staying = self.objects.values().filter(|object| !object.offline);
        let zones: std::collections::BTreeSet<_> = staying.map(|object| &object.zone).collect();
        if self.zones.len() < self.policy.replicas as usize || zones.len() < self.policy.replicas as usize {
            self.policy.zones = ZoneRule::Preferred;
        }
        for object in self.objects.values_mut() {
            object.drain_requested = false;
        }
    }
}
