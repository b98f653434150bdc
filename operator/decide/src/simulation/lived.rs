//! Clusters that have lived: they have long logs, keyspaces, and data that takes memory.

mod tests;

use super::operator::{Operator, settle, settled};
use super::world::World;
use crate::footprint::Footprint;
use crate::observed::{CAUGHT_UP_ENTRIES, NodeId};
use crate::policy::Policy;

/// What a process takes besides its data.
const PROCESS_BYTES: u64 = 88 << 20;
/// A node with less free memory refuses writes.
const RESERVE_BYTES: u64 = 64 << 20;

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

    pub fn footprint(&self, node: NodeId) -> Footprint {
        let Some(disk) = self.disk(node).filter(|_| self.memory_limit.is_some()) else {
            return Footprint::default();
        };
        let loaded = disk.replicas.iter().filter(|(_, replica)| replica.matched > 0);
        let data: u64 = loaded.map(|(id, _)| self.groups[id].bytes).sum();
        Footprint { used: PROCESS_BYTES + data, data, limit: self.memory_limit }
    }

    pub fn lacks_memory(&self, node: NodeId) -> bool {
        self.footprint(node).free().is_some_and(|free| free < RESERVE_BYTES)
    }
}

/// A stable cluster with long logs, a catalog and two keyspaces.
pub fn lived(policy: Policy) -> (World, Operator) {
    let (mut world, mut operator) = settled(policy);
    world.want("carts", 2, 1 << 30);
    world.want("orders", 1, 1 << 30);
    settle(&mut world, &mut operator);
    world.age();
    (world, operator)
}
