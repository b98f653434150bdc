//! Machines that disappear with their disks, objects that lose their status, and the invariant that holds through both:
//! no step removes or hides the last copy of a group.

mod tests;

use super::store::StepResult;
use super::world::World;
use crate::observed::{GroupId, NodeId, NodeObject, Recorded, Seconds};
use crate::step::Step;
use std::collections::BTreeSet;

/// After this time without its machine, a volume counts as lost.
const NOTICED: Seconds = 40;

/// The absence of a machine.
#[derive(Clone, Copy, Debug)]
pub struct Away {
    since: Seconds,
    until: Seconds,
}

impl World {
    /// Takes the machines of [some nodes](World::some_nodes) away until `until`.
    pub fn take_away(&mut self, choice: u8, until: Seconds) {
        if !self.identity.bootstrapped || self.identity.layout.is_some() {
            return;
        }
        let nodes: Vec<NodeId> = self.some_nodes(choice).filter(|id| self.has_first_disk(*id)).collect();
        for node in nodes {
            self.away.insert(node, Away { since: self.now, until });
            self.sick.insert(node, until);
            self.apart.remove(&node);
            self.pods.remove(&node);
            self.history.gone(node);
        }
    }

    /// Volumes count as lost after a while, and are back with their machines.
    pub fn miss_machines(&mut self) {
        let now = self.now;
        for (node, away) in &self.away {
            let is_lost = (away.since + NOTICED..away.until).contains(&now);
            self.volumes.entry(*node).and_modify(|volume| volume.lost = is_lost);
        }
        self.away.retain(|_, away| now < away.until);
    }

    pub fn bring_back(&mut self) {
        for (node, away) in &mut self.away {
            away.until = self.now;
            self.sick.remove(node);
        }
        self.miss_machines();
    }

    /// Restores the node objects without their status. They then have no owner, so the operator marks them as adopted,
    /// outside of its decisions.
    pub fn reimport(&mut self) {
        let objects = self.objects.clone();
        if !self.recreate() {
            return;
        }
        let restored = |object| NodeObject { adopted: true, recorded: Recorded::default(), ..object };
        self.objects = objects.into_iter().map(|(id, object)| (id, restored(object))).collect();
    }

    /// Carries out a step, and records a violation if it has cost the last copy of a group, or gives empty groups a
    /// used cluster id.
    pub fn check_copies(
        &mut self,
        step: &Step,
        carry_out: impl FnOnce(&mut World) -> StepResult,
    ) -> StepResult {
        let removes = matches!(
            step,
            Step::DestroyReplica { .. }
                | Step::DestroyGeneration { .. }
                | Step::DestroyShard { .. }
                | Step::DeletePod { .. }
                | Step::DeleteVolume { .. }
                | Step::RetireVolume { .. }
        );
        let before = if removes { self.groups_with_a_copy() } else { BTreeSet::new() };
        carry_out(self)?;
        let cluster_id = self.identity.cluster_id.clone().unwrap_or_default();
        match step {
            // A backup may have only keyspaces; the numbered groups then follow.
            Step::RecordGroups { groups: 1.. } => _ = self.history.stores.insert(cluster_id),
            Step::RecordLayout(layout) if layout.first == 1 => {
                let is_new = !self.history.stores.contains(&cluster_id);
                self.history
                    .require(is_new, || format!("empty groups get the id {cluster_id}, which had data"));
            }
            _ if removes => {
                let after = self.groups_with_a_copy();
                self.history
                    .require(before.is_subset(&after), || format!("{step} took the last copy of a group"));
            }
            _ => {}
        }
        Ok(())
    }

    /// The groups in use whose every write is on a volume that the operator would use, even if its machine is away.
    fn groups_with_a_copy(&self) -> BTreeSet<GroupId> {
        let lasts = |node: NodeId| !self.volumes[&node].terminating || self.is_on_deleted_claim(node);
        let kept = self.volumes.iter().filter(|(node, volume)| !volume.retired && lasts(**node));
        let replicas =
            kept.filter_map(|(_, volume)| self.disks.get(&volume.uid)).flat_map(|disk| &disk.replicas);
        let complete = replicas.filter(|(id, replica)| {
            let truth = &self.groups[*id];
            !truth.is_spare && replica.revivals == truth.revivals && replica.matched >= truth.commit
        });
        complete.map(|(id, _)| *id).collect()
    }
}
