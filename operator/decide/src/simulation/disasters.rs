//! Restores and revivals.

mod restores;
mod revivals;

use super::store::StepResult;
use super::world::{DiskReplica, Truth, World};
use crate::observed::{Config, GroupId, LogEnd, NodeId, NodesNeeded, Origin, Restore};
use crate::recovery::{Proposal, Recovery, Source};
use dtkv_client::v1::{GroupOrigin, GroupStatus};
use std::collections::BTreeMap;

/// The backup that a cluster is to begin with. One without groups and shards is optional, and does not exist.
#[derive(Clone, Debug)]
pub struct Backup {
    pub groups: u32,
    /// Number of shards of the backup's keyspace; 0 without one.
    pub shards: u32,
    /// The restore fails at this group.
    pub damaged: Option<GroupId>,
    /// The nodes that the restore needs; `None` if it fits on any number.
    pub needs: Option<NodesNeeded>,
    pub pod: Restore,
}

impl DiskReplica {
    pub fn end(&self) -> LogEnd {
        LogEnd { generation: self.revivals + 1, term: 1, index: self.matched }
    }
}

impl World {
    /// The pod restores one group in each tick, and finally marks the nodes.
    pub fn run_restore(&mut self) {
        let Some(mut backup) = self
            .backup
            .clone()
            .filter(|it| !matches!(it.pod, Restore::Idle | Restore::NoBackup | Restore::NeedsNodes(_)))
        else {
            return;
        };
        let nodes: Vec<NodeId> = self.objects.keys().copied().collect();
        let next = self.groups.len() as u32 + 1;
        let most = self.policy.most_nodes();
        let lacks_nodes = |it: &NodesNeeded| it.within(most).is_none_or(|size| nodes.len() < size as usize);
        let needs = backup.needs.filter(|it| self.groups.is_empty() && lacks_nodes(it));
        backup.pod = if nodes.is_empty() || !nodes.iter().all(|node| self.lives(*node)) {
            Restore::Failing("a node does not answer".into())
        } else if backup.groups == 0 && backup.shards == 0 && backup.damaged.is_none() {
            Restore::NoBackup
        } else if let Some(needed) = needs {
            Restore::NeedsNodes(needed)
        } else if backup.damaged == Some(next) {
            Restore::Failing("the backup is damaged".into())
        } else if next <= backup.groups {
            self.seed(next, nodes[next as usize % nodes.len()], 0, Origin::Backup("c/b".into()));
            Restore::Running(None)
        } else if backup.shards > 0 && self.restore_keyspace(backup.shards, &nodes) {
            Restore::Running(None)
        } else {
            self.disks.values_mut().for_each(|disk| disk.is_restored = true);
            Restore::Idle
        };
        self.backup = Some(backup);
    }

    /// Begins a generation with one voter.
    pub fn seed(&mut self, group: GroupId, node: NodeId, revivals: u64, origin: Origin) {
        let commit = self.groups.get(&group).map_or(0, |truth| truth.commit) + 1_000;
        let config = Config { index: commit, committed: true, voters: [node].into(), ..Config::default() };
        let replica = DiskReplica { config: config.clone(), matched: commit, doubt: None, revivals, origin };
        self.disk_mut(node).unwrap().replicas.insert(group, replica);
        let keyspace = self.groups.remove(&group).and_then(|truth| truth.keyspace);
        self.groups.insert(group, Truth { config, keyspace, commit, revivals, ..Truth::default() });
    }

    pub fn tombstone_lost(&mut self, node: NodeId, dead: NodeId) -> StepResult {
        let is_lost = self.disk(dead).is_none();
        self.history.require(is_lost, || format!("node {dead} has a tombstone and its disk"));
        let disk = self.disk_mut(node).ok_or("no disk")?;
        disk.tombstones.insert(dead);
        disk.knows.remove(&dead);
        Ok(())
    }

    pub fn revive(&mut self, Source { group, node, end }: Source) -> StepResult {
        let end_on = |node: &NodeId| Some(self.disk(*node)?.replicas.get(&group)?.end());
        if end_on(&node) != Some(end) {
            return Err("the replica has changed".into());
        }
        let is_best = self.volumes.keys().filter_map(end_on).all(|other| other.index <= end.index);
        let is_needed = !self.has_quorum(group);
        self.history.require(is_best && is_needed, || format!("group {group} has lost data without need"));
        self.seed(group, node, end.generation, Origin::Revival(end.generation));
        Ok(())
    }

    pub fn destroy_generation(&mut self, node: NodeId, group: GroupId, generation: u64) -> StepResult {
        let is_over = generation <= self.groups[&group].revivals;
        self.history.require(is_over, || format!("group {group} lost its replica on node {node}"));
        let disk = self.disk_mut(node).ok_or("no disk")?;
        disk.replicas.retain(|id, replica| (*id, replica.end().generation) != (group, generation));
        Ok(())
    }

    pub fn observe_recoveries(&self) -> BTreeMap<String, Recovery> {
        let mut all = self.recoveries.clone();
        for recovery in all.values_mut() {
            let replicas = self
                .answering()
                .flat_map(|(node, disk)| disk.replicas.iter().map(move |it| status(node, it)));
            recovery.current =
                Proposal::new("c", &recovery.lost, &replicas.collect::<Vec<_>>(), |ms| ms.to_string());
        }
        all
    }
}

fn status(node_id: NodeId, (&group_id, replica): (&GroupId, &DiskReplica)) -> GroupStatus {
    let LogEnd { generation, term: last_term, index: last_index } = replica.end();
    GroupStatus {
        group_id,
        node_id,
        generation,
        last_term,
        last_index,
        voters: replica.config.voters.iter().copied().collect(),
        outgoing_voters: replica.config.outgoing.iter().copied().collect(),
        origin: Some(GroupOrigin { replaced_generation: replica.revivals, ..GroupOrigin::default() }),
        ..GroupStatus::default()
    }
}

/// A random history with transient faults, and with operators that die between any two steps.
pub fn turmoil(world: &mut World) -> Vec<super::Event> {
    use super::Event::{KillPod, OperatorDies, StaleOperator, Unreachable, Wait};
    let event = |_| match (world.random_below(10), world.random_below(256) as u8) {
        (0, choice) => KillPod(choice),
        (1, choice) => Unreachable(choice, 8),
        (2..=3, choice) => OperatorDies(choice),
        (4, _) => StaleOperator,
        _ => Wait(1),
    };
    (0..60).map(event).collect()
}
