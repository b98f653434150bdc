//! Carries out steps as the operator's executor does, and records a violation for each unsafe one.

use super::store::StepResult;
use super::world::World;
use crate::observed::{Binding, NodeId, NodeObject, Pod, Process, Restore, Volume};
use crate::step::{PodDeletion, Step, Subject};
use std::collections::BTreeSet;

impl World {
    /// Carries out at most this many steps, as if the operator died after them. A failure skips the later steps with
    /// the same subject.
    pub fn execute(&mut self, steps: &[Step], epoch: u64, most: usize) {
        let mut failed: BTreeSet<Subject> = BTreeSet::new();
        for step in steps.iter().take(most) {
            if failed.contains(&step.subject()) || failed.contains(&Subject::Cluster) {
                continue;
            }
            if self.check_copies(step, |world| world.carry_out(step, epoch)).is_err() {
                failed.insert(step.subject());
            }
        }
    }

    fn carry_out(&mut self, step: &Step, epoch: u64) -> StepResult {
        match step {
            Step::RecordClusterId { .. }
            | Step::RecordNextNodeId { .. }
            | Step::RecordLayout(_)
            | Step::RecordGroups { .. }
            | Step::ForgetFailedNodes => self.record(step),
            Step::Join { node }
            | Step::AddNodes { node, .. }
            | Step::Bootstrap { node, .. }
            | Step::EvictLeaders { node, .. }
            | Step::SetDraining { node, .. }
            | Step::DestroyReplica { node, .. }
            | Step::DestroyShard { node, .. }
            | Step::DestroyGeneration { node, .. }
            | Step::TombstoneLost { node, .. }
            | Step::Tombstone { node, .. } => self.call(*node, epoch, step),
            Step::ChangeCatalog { node, change } => self.change_catalog(*node, change),
            Step::SetRateLimits { node, name, limits } => self.set_rate_limits(*node, name, *limits),
            Step::AddLearner { leader, .. }
            | Step::DefineShard { leader, .. }
            | Step::ChangeMembership { leader, .. }
            | Step::TransferLeader { leader, .. } => self.call(*leader, epoch, step),
            Step::ReviveGroup { source, .. } => self.call(source.node, epoch, step),
            Step::StartRestore | Step::EndRestore => {
                let pod = if *step == Step::StartRestore { Restore::Running(None) } else { Restore::Idle };
                self.backup.iter_mut().for_each(|backup| backup.pod = pod.clone());
                Ok(())
            }
            Step::CreateNode { node, zone, replaces, addition } => {
                let zone = zone.clone();
                let replaces = *replaces;
                let addition = Some(*addition);
                self.create_node(*node, NodeObject { zone, replaces, addition, ..NodeObject::default() })
            }
            Step::AdoptNode { node, zone } => self.adopt(*node, zone.clone()),
            Step::DeletePod { node, uid, why } => self.delete_pod(*node, uid, *why),
            Step::DeleteVolume { node, uid } | Step::RetireVolume { node, uid } => {
                self.delete_volume(*node, uid, matches!(step, Step::RetireVolume { .. }))
            }
            Step::DeleteNode { node } => self.delete_node(*node),
            Step::CreateVolume { node } => self.create_volume(*node),
            Step::CreatePod { node } => self.create_pod(*node),
            Step::ExpandVolume { node, bytes } => {
                let volume = self.volumes.get_mut(node).ok_or("no volume")?;
                volume.requested = *bytes;
                volume.capacity = *bytes;
                Ok(())
            }
            _ => self.mark(step),
        }
    }

    fn record(&mut self, step: &Step) -> StepResult {
        let identity = &mut self.identity;
        match step {
            Step::RecordClusterId { adopt, groups } if identity.cluster_id.is_none() => {
                let made = format!("cluster-{}", self.serial);
                identity.cluster_id = Some(adopt.clone().unwrap_or(made));
                identity.groups = *groups;
                self.serial += 1;
            }
            Step::RecordNextNodeId { next } if *next > identity.next_node_id => identity.next_node_id = *next,
            Step::RecordLayout(record)
                if identity.layout.is_none() && record.first == identity.groups + 1 =>
            {
                identity.layout = Some(record.clone());
            }
            Step::RecordGroups { groups } if *groups > identity.groups || !identity.bootstrapped => {
                identity.groups = *groups;
                identity.layout = None;
                identity.bootstrapped = true;
            }
            Step::ForgetFailedNodes => identity.failed.clear(),
            _ => return Err("the status is another one".into()),
        }
        Ok(())
    }

    fn object(&mut self, node: NodeId) -> Result<&mut NodeObject, String> {
        self.objects.get_mut(&node).ok_or_else(|| format!("no object of node {node}"))
    }

    fn mark(&mut self, step: &Step) -> StepResult {
        match step {
            Step::RecordVolume { node, uid } => {
                self.object(*node)?.recorded.volume.get_or_insert(uid.clone());
            }
            Step::RecordIncarnation { node, incarnation } => {
                let object = self.object(*node)?;
                object.addition.iter_mut().for_each(|addition| addition.has_joined = true);
                object.recorded.incarnation.get_or_insert(incarnation.clone());
            }
            Step::SetZone { node, zone } => self.object(*node)?.zone = Some(zone.clone()),
            Step::SetOffline { node, offline } => self.object(*node)?.offline = *offline,
            Step::SetEvictLeaders { node, evict } => self.object(*node)?.evict_leaders = *evict,
            _ => return Err("not carried out".into()),
        }
        Ok(())
    }

    fn create_node(&mut self, node: NodeId, object: NodeObject) -> StepResult {
        if self.identity.next_node_id != node {
            return Err("the next id is another one".into());
        }
        self.identity.next_node_id = node + 1;
        self.history.made_node(node);
        self.record_new_node(node);
        self.objects.insert(node, object);
        Ok(())
    }

    fn adopt(&mut self, node: NodeId, zone: Option<String>) -> StepResult {
        self.objects.entry(node).or_insert(NodeObject { zone, adopted: true, ..NodeObject::default() });
        Ok(())
    }

    fn create_volume(&mut self, node: NodeId) -> StepResult {
        if self.volumes.contains_key(&node) {
            return Ok(());
        }
        let replaces = self.object(node)?.replaces;
        self.history.made_disk(node);
        let bytes = self.policy.volume_bytes;
        let binding = if self.places.disks.are_bound_at_once() { Binding::Awaited } else { Binding::Open };
        let volume = Volume {
            uid: self.fresh("volume"),
            cluster_id: self.identity.cluster_id.clone(),
            capacity: bytes,
            requested: bytes,
            expandable: true,
            binding,
            replaces,
            ..Volume::default()
        };
        self.storage.record(&volume);
        self.volumes.insert(node, volume);
        Ok(())
    }

    fn create_pod(&mut self, node: NodeId) -> StepResult {
        if self.pods.contains_key(&node) || !self.objects.contains_key(&node) {
            return Ok(());
        }
        if self.is_quota_used_up() {
            return Err("exceeded quota".into());
        }
        let pod = Pod {
            uid: self.fresh("pod"),
            revision: self.policy.revision.clone(),
            created: self.now,
            unready_since: Some(self.now),
            process: Process::Absent,
            pinned_to: self.objects[&node].zone.clone(),
            unplaced_since: Some(self.now),
            ..Pod::default()
        };
        self.pods.insert(node, pod);
        self.place_pods();
        Ok(())
    }

    fn delete_pod(&mut self, node: NodeId, uid: &str, why: PodDeletion) -> StepResult {
        if self.pods.get(&node).is_none_or(|pod| pod.uid != uid) {
            return Err("another pod".into());
        }
        if why == PodDeletion::Restart && self.volumes.get(&node).is_some_and(|volume| volume.terminating) {
            return Err("the claim was deleted since the decision".into());
        }
        if why == PodDeletion::Restart && self.runs(node) {
            self.history.restarted(node);
            self.check_restart(node);
        }
        if why == PodDeletion::Withdrawn {
            let has_joined = self.disk(node).is_some_and(|disk| disk.cluster_id.is_some());
            self.history.require(!has_joined, || format!("node {node} is withdrawn after it has joined"));
        }
        if why == PodDeletion::Removal {
            self.check_removal(node, "its pod was deleted");
        }
        if let Some(pod) = self.pods.get_mut(&node) {
            pod.terminating = true;
            pod.ready_since = None;
        }
        Ok(())
    }

    /// Checks that no group loses its majority by a restart, unless it has only one voter.
    fn check_restart(&mut self, node: NodeId) {
        for id in self.in_use().map(|(id, _)| *id).collect::<Vec<_>>() {
            let voters = self.groups[&id].config.voters.clone();
            let live = self.live_voters(id);
            // A deleted pod keeps running only while its machine is out of contact.
            let stays = |voter: &&NodeId| **voter != node && !self.pods[*voter].terminating;
            let rest = live.iter().filter(stays).count();
            let fine = voters.len() == 1 || !live.contains(&node) || rest > voters.len() / 2;
            self.history
                .require(fine, || format!("the restart of node {node} took the majority of group {id}"));
        }
    }

    fn check_removal(&mut self, node: NodeId, what: &str) {
        let named = self.in_use().find(|(_, truth)| truth.config.names(node)).map(|(id, _)| *id);
        self.history
            .require(named.is_none(), || format!("node {node}: {what}, and it is in group {named:?}"));
        self.history.gone(node);
    }

    fn delete_volume(&mut self, node: NodeId, uid: &str, keep: bool) -> StepResult {
        if self.volumes.get(&node).is_none_or(|volume| volume.uid != uid) {
            return Err("another volume".into());
        }
        self.check_removal(node, "its volume was given up");
        match self.volumes.get_mut(&node) {
            Some(volume) if keep => volume.retired = true,
            Some(volume) => volume.terminating = true,
            None => {}
        }
        Ok(())
    }

    fn delete_node(&mut self, node: NodeId) -> StepResult {
        self.check_removal(node, "its object was deleted");
        self.objects.remove(&node);
        self.end_object(node);
        self.end_pod(node);
        Ok(())
    }
}
