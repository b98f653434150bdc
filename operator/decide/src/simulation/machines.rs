//! Machines that have lost contact with Kubernetes. Their pods count as not ready even if their processes run, and
//! deleted pods remain until the contact is back.

use super::world::World;
use crate::observed::{NodeId, Process, Seconds};

/// A machine without contact to the API server and the operator.
#[derive(Clone, Debug)]
pub struct Apart {
    pub until: Seconds,
    /// The process runs, and the other nodes can reach it.
    serves: bool,
}

impl World {
    /// Cuts off the machine of a node, or turns it off.
    pub fn part(&mut self, node: NodeId, until: Seconds, serves: bool) {
        let serves = serves && self.runs(node);
        self.apart.insert(node, Apart { until, serves });
    }

    /// Whether a node's process runs with its disk.
    pub fn runs(&self, node: NodeId) -> bool {
        let pod = self.pods.get(&node);
        let runs = match self.apart.get(&node) {
            Some(machine) => machine.serves && pod.is_some(),
            None => pod.is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating),
        };
        runs && self.disk(node).is_some()
    }

    /// Deletes a pod, which remains until its machine confirms that.
    pub fn end_pod(&mut self, node: NodeId) {
        match self.pods.get_mut(&node) {
            Some(pod) if self.apart.contains_key(&node) => (pod.terminating, pod.ready_since) = (true, None),
            _ => drop(self.pods.remove(&node)),
        }
    }

    /// Removes deleted pods, and the deleted volumes that they used.
    pub fn clean_up(&mut self) {
        let now = self.now;
        self.apart.retain(|_, machine| machine.until > now);
        self.pods.retain(|node, pod| !pod.terminating || self.apart.contains_key(node));
        let unused: Vec<NodeId> = self
            .volumes
            .iter()
            .filter(|(node, volume)| volume.terminating && !self.pods.contains_key(node))
            .map(|(node, _)| *node)
            .collect();
        for node in unused {
            let volume = self.volumes.remove(&node);
            volume.and_then(|volume| self.disks.remove(&volume.uid));
            self.history.gone(node);
        }
    }

    /// If a node's machine is out of contact, marks its pod as not ready and returns true.
    pub fn is_unheard(&mut self, node: NodeId) -> bool {
        let now = self.now;
        if !self.apart.contains_key(&node) {
            return false;
        }
        let Some(pod) = self.pods.get_mut(&node) else { return false };
        pod.process = Process::Unknown;
        if pod.ready_since.take().is_some() {
            pod.unready_since = Some(now);
        }
        true
    }

    /// Restores the contact, except with one dead machine that the cluster can replace.
    pub fn reunite(&mut self) {
        let replaces = self.policy.recovery.replace == crate::policy::ReplaceRule::WhenDown;
        // Without a record, the operator waits for a node that may be the only voter of a group.
        let replaces = replaces
            && (self.identity.bootstrapped || self.in_use().all(|(_, truth)| truth.config.voters.len() > 1));
        let spare = self.apart.iter().filter(|(_, machine)| machine.until == Seconds::MAX);
        let spare = spare.map(|(node, _)| *node).find(|node| replaces && self.can_lose(*node));
        self.apart.retain(|node, _| Some(*node) == spare);
    }
}
