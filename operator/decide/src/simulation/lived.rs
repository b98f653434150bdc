//! Aged clusters, with long logs, keyspaces, and data that takes memory.

mod tests;

use super::operator::{Operator, converge, converged};
use super::world::World;
use crate::footprint::Footprint;
use crate::observed::{CAUGHT_UP_ENTRIES, GroupId, NodeId};
use crate::policy::Policy;
use dtkv_client::v1::Headroom;
use dtkv_contract::capacity;

/// The memory that a process uses besides its data.
const PROCESS_BYTES: u64 = 88 << 20;

impl World {
    /// Lengthens the log of every group that has begun, so that a replica without entries is far behind.
    pub fn age(&mut self) {
        let entries = 2 * CAUGHT_UP_ENTRIES;
        for (id, truth) in self.groups.iter_mut().filter(|(_, truth)| truth.commit > 0) {
            truth.commit += entries;
            let replicas = self.disks.values_mut().filter_map(|disk| disk.replicas.get_mut(id));
            let begun = replicas.filter(|replica| replica.matched > 0 && replica.revivals == truth.revivals);
            begun.for_each(|replica| replica.matched += entries);
        }
    }

    fn limit_of(&self, node: NodeId) -> Option<u64> {
        self.pods.get(&node).and_then(|pod| self.pod_limits.get(&pod.uid)).copied().or(self.memory_limit)
    }

    /// The bytes that a replica has in memory.
    pub fn loaded_bytes(&self, node: NodeId, id: GroupId) -> u64 {
        let replica = self.disk(node).and_then(|disk| disk.replicas.get(&id));
        let is_loaded = replica.is_some_and(|replica| replica.matched > 0) && !self.is_unloaded(node, id);
        if is_loaded { self.groups[&id].bytes } else { 0 }
    }

    /// The bytes that all replicas of a node have in memory.
    pub fn data_bytes(&self, node: NodeId) -> u64 {
        let ids = self.disk(node).into_iter().flat_map(|disk| disk.replicas.keys());
        ids.map(|id| self.loaded_bytes(node, *id)).sum()
    }

    pub fn footprint(&self, node: NodeId) -> Footprint {
        let (Some(disk), Some(limit)) = (self.disk(node), self.limit_of(node)) else {
            return Footprint::default();
        };
        let begun = disk.replicas.iter().filter(|(_, replica)| replica.matched > 0);
        let data: u64 = begun.map(|(id, _)| self.groups[id].bytes).sum();
        Footprint { used: PROCESS_BYTES + data, data, limit: Some(limit) }
    }

    pub fn headroom(&self, node: NodeId) -> Headroom {
        let Some(disk) = self.disk(node) else { return Headroom::default() };
        let data = self.data_bytes(node);
        let total = self.volumes[&node].capacity;
        let free = total.saturating_sub(self.used(disk));
        Headroom {
            memory_bytes: self
                .limit_of(node)
                .map(|it| capacity::estimate_memory(it, PROCESS_BYTES + data, data)),
            disk_bytes: (total > 0).then(|| capacity::estimate_disk(total, free, data)),
        }
    }

    /// Whether a node has used some of its memory reserve, and so refuses writes.
    pub fn lacks_memory(&self, node: NodeId) -> bool {
        let is_low = |limit| PROCESS_BYTES + self.data_bytes(node) + capacity::memory_reserve(limit) > limit;
        self.limit_of(node).is_some_and(is_low)
    }
}

/// A stable cluster with long logs, a catalog and two keyspaces.
pub fn lived(policy: Policy) -> (World, Operator) {
    let (mut world, mut operator) = converged(policy);
    world.want("carts", 2, 1 << 30);
    world.want("orders", 1, 1 << 30);
    converge(&mut world, &mut operator);
    world.age();
    (world, operator)
}
