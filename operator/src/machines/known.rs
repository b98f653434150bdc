//! The cache of machines that the watch fills, like the store of an informer. Pure: the time is a parameter.

use super::Machine;
use super::absence::{Absence, GONE_AFTER, HOSTNAME, MachineRef};
use super::affinity;
use super::needs::{Amounts, Needs, amounts};
use k8s_openapi::api::core::v1::{Node, NodeSelector, Taint};
use kube::runtime::watcher::Event;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Kubernetes' labels for zones and regions. They never identify a single machine, not even if each zone has only one.
const AREAS: [&str; 2] = ["topology.kubernetes.io/zone", "topology.kubernetes.io/region"];
/// Labels that always identify single machines. Those of other storage drivers are recognized by their values.
const SINGLE: [&str; 4] = [HOSTNAME, "openebs.io/nodeid", "openebs.io/nodename", "topology.topolvm.io/node"];

/// How long a machine stays cached after it has disappeared from the watch. Longer than it takes to declare it gone.
const CACHE_TTL: Duration = Duration::from_secs(80);

/// The fields of a machine's object that the operator uses.
#[derive(Clone, Debug, Default)]
pub struct MachineInfo {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
    pub cordoned: bool,
    pub is_reachable: bool,
    /// Resources for pods; empty until the machine has reported them.
    pub allocatable: Amounts,
    pub address: Option<String>,
}

impl MachineInfo {
    pub fn of(node: Node) -> MachineInfo {
        let is_reachable = is_reachable(&node);
        let address = address(&node);
        let allocatable = amounts(node.status.as_ref().and_then(|status| status.allocatable.as_ref()));
        let spec = node.spec.unwrap_or_default();
        MachineInfo {
            name: node.metadata.name.unwrap_or_default(),
            labels: node.metadata.labels.unwrap_or_default(),
            taints: spec.taints.unwrap_or_default(),
            cordoned: spec.unschedulable.unwrap_or(false),
            is_reachable,
            allocatable,
            address,
        }
    }

    /// Whether `name` is the machine's name or hostname.
    pub fn is_called(&self, name: &String) -> bool {
        self.name == *name || self.labels.get(HOSTNAME) == Some(name)
    }
}

/// The address of a machine: an external one if it has any, in the first IP family if it has two.
fn address(node: &Node) -> Option<String> {
    let all = node.status.as_ref()?.addresses.as_deref()?;
    let of = |kind: &str| all.iter().find(|address| address.type_ == kind && !address.address.is_empty());
    let found = ["ExternalIP", "ExternalDNS", "InternalIP"].into_iter().find_map(of)?;
    Some(found.address.clone())
}

/// Whether Kubernetes receives the machine's heartbeats. Otherwise it sets the condition `Ready` to `Unknown`.
fn is_reachable(node: &Node) -> bool {
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status != "Unknown")
}

/// All existing machines, and those that disappeared recently.
#[derive(Default)]
pub struct MachineCache {
    /// Machines in the watch, by name.
    there: BTreeMap<String, MachineInfo>,
    /// Machines that disappeared recently. Their zones stay valid until they count as gone.
    left: BTreeMap<String, (Instant, MachineInfo)>,
    /// Machines of a list that is still being received.
    listed: BTreeMap<String, MachineInfo>,
    /// For every label seen so far, whether its value has always been the name or hostname of the machine.
    names_one: BTreeMap<String, bool>,
    /// Whether the list is complete and the watch has not failed since.
    is_current: bool,
    /// Whether the operator lacked the permission for the last list.
    pub are_forbidden: bool,
    absence: Absence,
}

impl MachineCache {
    /// Applies an event of the watch.
    pub fn apply_event(&mut self, event: Event<Node>, now: Instant) {
        match event {
            Event::Init => self.watch_interrupted(),
            Event::InitApply(node) => {
                let machine = MachineInfo::of(node);
                self.listed.insert(machine.name.clone(), machine);
            }
            Event::InitDone => {
                let before = std::mem::take(&mut self.there);
                for machine in std::mem::take(&mut self.listed).into_values() {
                    self.found(machine);
                }
                for (name, machine) in before {
                    self.leaves(name, machine, now);
                }
                self.is_current = true;
                self.are_forbidden = false;
            }
            Event::Apply(node) => self.found(MachineInfo::of(node)),
            Event::Delete(node) => {
                let name = node.metadata.name.unwrap_or_default();
                if let Some(machine) = self.there.remove(&name) {
                    self.leaves(name, machine, now);
                }
            }
        }
    }

    fn found(&mut self, machine: MachineInfo) {
        for (label, value) in &machine.labels {
            let fits = machine.is_called(value);
            match self.names_one.get_mut(label) {
                Some(always) => *always &= fits,
                None => drop(self.names_one.insert(label.clone(), fits)),
            }
        }
        self.absence.found(&machine);
        self.left.remove(&machine.name);
        self.there.insert(machine.name.clone(), machine);
    }

    fn leaves(&mut self, name: String, machine: MachineInfo, now: Instant) {
        if !self.there.contains_key(&name) {
            self.left.insert(name, (now, machine));
        }
        self.left.retain(|_, (since, _)| now.duration_since(*since) < CACHE_TTL);
    }

    /// Handles a failure of the watch. Known machines stay, but whether others exist is unknown until the next complete
    /// list.
    pub fn watch_interrupted(&mut self) {
        self.is_current = false;
        self.listed.clear();
        self.absence.restart_timers();
    }

    /// Existing machines, and those that disappeared within `lately`.
    fn all(&self, now: Instant, lately: Duration) -> impl Iterator<Item = &MachineInfo> {
        let left = self.left.values().filter(move |(since, _)| now.duration_since(*since) < lately);
        self.there.values().chain(left.map(|(_, machine)| machine))
    }

    pub fn machine(&mut self, name: &str, topology_key: &str, now: Instant) -> Machine {
        let zone = |machine: &MachineInfo| machine.labels.get(topology_key).cloned();
        if let Some(machine) = self.there.get(name) {
            let cordoned = machine.cordoned;
            let is_reachable = machine.is_reachable;
            return Machine::Present { cordoned, is_reachable, zone: zone(machine) };
        }
        if !self.is_current {
            return Machine::Unknown;
        }
        if self.is_gone(&MachineRef::Named(name.to_owned()), now) {
            return Machine::Gone;
        }
        let last = self.left.get(name).map(|(_, machine)| machine);
        Machine::Missing { cordoned: last.is_some_and(|machine| machine.cordoned), zone: last.and_then(zone) }
    }

    pub fn address(&self, name: &str) -> Option<String> {
        self.there.get(name)?.address.clone()
    }

    /// Whether the machine has been missing for long enough to count as gone.
    pub fn is_gone(&mut self, sought: &MachineRef, now: Instant) -> bool {
        let is_there = self.there.values().any(|machine| sought.is(machine));
        !is_there && self.absence.is_gone(sought, now)
    }

    /// The zones where pods with these needs can run. Zones whose machines are all too small count only if there are
    /// fewer than `zones_min` others, because an autoscaler may add larger machines.
    pub fn zones(
        &self,
        topology_key: &str,
        needs: &Needs,
        zones_min: usize,
        now: Instant,
    ) -> BTreeSet<String> {
        // A machine that counts as gone must not attract its successor to its zone.
        let allowed: Vec<&MachineInfo> =
            self.all(now, GONE_AFTER).filter(|machine| needs.allow(machine)).collect();
        let zone = |machine: &&MachineInfo| machine.labels.get(topology_key).cloned();
        let large: BTreeSet<String> =
            allowed.iter().filter(|machine| needs.fit(machine)).filter_map(zone).collect();
        if large.len() >= zones_min { large } else { allowed.iter().filter_map(zone).collect() }
    }

    /// Whether a volume with this affinity is bound to single machines, and all of them are gone.
    pub fn is_lost(&mut self, required: &NodeSelector, topology_key: &str, now: Instant) -> bool {
        let names_one = |label: &str| {
            let is_area = label == topology_key || AREAS.contains(&label);
            SINGLE.contains(&label) || (!is_area && self.names_one.get(label) == Some(&true))
        };
        let machines = affinity::single_machines(required, names_one);
        // Checks all of them, so that their 40 s run in parallel.
        let gone = machines.iter().filter(|machine| self.is_gone(machine, now)).count();
        gone > 0 && gone == machines.len()
    }

    /// Whether a volume with this affinity survives the loss of any single machine: it can be used in a whole zone or
    /// region, or on several existing machines.
    pub fn is_shared(&self, required: &NodeSelector) -> bool {
        let is_area = |key: &str| key.ends_with("/zone") || key.ends_with("/region");
        let is_match = |machine: &&MachineInfo| affinity::matches(required, &machine.name, &machine.labels);
        affinity::asks_only_for(required, is_area) || self.there.values().filter(is_match).count() > 1
    }

    /// The zones in which a volume with this affinity can be used. `None` means machines without a zone.
    pub fn zones_of(
        &self,
        required: &NodeSelector,
        topology_key: &str,
        now: Instant,
    ) -> BTreeSet<Option<String>> {
        let named = affinity::allowed(required, topology_key);
        if !named.is_empty() {
            return named.into_iter().map(Some).collect();
        }
        let is_match = |machine: &&MachineInfo| affinity::matches(required, &machine.name, &machine.labels);
        let matching = self.all(now, CACHE_TTL).filter(is_match);
        matching.map(|machine| machine.labels.get(topology_key).cloned()).collect()
    }

    /// The machines to ask the API server for now.
    pub fn due(&mut self, now: Instant) -> Vec<MachineRef> {
        self.absence.due(now)
    }

    /// Records an answer of the API server; see [`Absence::answered`].
    pub fn answered(&mut self, sought: &MachineRef, is_missing: Option<bool>, now: Instant) -> bool {
        // Without a working watch, a machine may appear unnoticed between two answers.
        let is_missing = is_missing.filter(|is_missing| self.is_current || !is_missing);
        self.absence.answered(sought, is_missing, now)
    }
}

#[cfg(test)]
mod tests;
