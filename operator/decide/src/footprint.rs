//! Whether the data of the nodes fits into a memory limit. Under too low a limit, a node cannot load all its replicas.

use crate::observed::{Cluster, NodeId};
use crate::quantity;
use dtkv_contract::capacity;
use dtkv_planner::utilization::memory_for_data;
use std::collections::BTreeMap;

/// A recommended limit is a multiple of this, so that it does not change with every write.
const ADVICE_STEP: u64 = 64 << 20;

/// The memory of a node, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The memory that the process uses, or would use with all replicas loaded.
    pub used: u64,
    /// The part of `used` that holds keys and values.
    pub data: u64,
    /// `None` if the node has no limit.
    pub limit: Option<u64>,
}

impl Footprint {
    /// The free memory; `None` without a limit.
    pub fn free(&self) -> Option<u64> {
        self.limit.map(|limit| limit.saturating_sub(self.used))
    }

    /// Whether the node would still accept writes under this limit. Buffers and caches shrink with the limit, so it is
    /// enough that the planner would put as much data on an empty node.
    pub fn fits_into(&self, limit: u64) -> bool {
        let fits_as_it_is = self.used.saturating_add(capacity::memory_reserve(limit)) <= limit;
        fits_as_it_is || self.data < memory_for_data(limit)
    }

    /// The lowest limit that is enough.
    fn needed(&self) -> u64 {
        let mut limits =
            (self.data / ADVICE_STEP + 1..u64::MAX / ADVICE_STEP).map(|steps| steps * ADVICE_STEP);
        limits.find(|limit| self.fits_into(*limit)).unwrap_or(u64::MAX)
    }
}

/// The footprints of a cluster's nodes. A node that does not answer keeps the one from `before`.
pub fn footprints(cluster: &Cluster, before: &BTreeMap<NodeId, Footprint>) -> BTreeMap<NodeId, Footprint> {
    let nodes = cluster.nodes.iter().filter(|(_, node)| node.object.is_some());
    let known = nodes.filter_map(|(id, node)| {
        Some((*id, node.store.answer().map(|store| store.footprint).or(before.get(id).copied())?))
    });
    known.collect()
}

/// If nodes must not be restarted with this memory limit, explains why and what to do. Only nodes whose limit would be
/// lowered count.
pub fn too_low(limit: u64, footprints: &BTreeMap<NodeId, Footprint>) -> Option<String> {
    let lowered = footprints.values().filter(|footprint| footprint.limit.is_none_or(|now| limit < now));
    let needed = lowered.filter(|footprint| !footprint.fits_into(limit)).map(Footprint::needed).max()?;
    let limit = quantity::of_bytes(limit);
    let needed = quantity::of_bytes(needed);
    Some(format!(
        "the memory limit of {limit} is too low for the data of the nodes: set resources.limits.memory to at least \
         {needed}, and node.memory_bytes too if it is among the settings; or first remove keys or add nodes under the old limit"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observed::{Node, NodeObject};

    const MIB: u64 = 1 << 20;

    fn node(used: u64, data: u64, limit: u64) -> BTreeMap<NodeId, Footprint> {
        [(1, Footprint { used: used * MIB, data: data * MIB, limit: Some(limit * MIB) })].into()
    }

    #[test]
    fn a_limit_below_the_data_is_too_low_and_the_advice_is_enough() {
        let nodes = node(715, 600, 1_024);
        let why = too_low(512 * MIB, &nodes).expect("it is too low");
        assert!(why.contains("of 512Mi") && why.contains("at least 832Mi"), "{why}");
        assert_eq!(too_low(832 * MIB, &nodes), None);
    }

    #[test]
    fn a_small_node_needs_a_larger_reserve() {
        assert!(too_low(256 * MIB, &node(215, 150, 512)).is_some_and(|why| why.contains("at least 320Mi")));
    }

    #[test]
    fn buffers_do_not_count_and_a_full_node_may_keep_or_raise_its_limit() {
        assert_eq!(too_low(512 * MIB, &node(900, 100, 8_192)), None);
        assert_eq!(too_low(512 * MIB, &node(500, 450, 512)), None);
        assert_eq!(too_low(520 * MIB, &node(500, 450, 512)), None);
    }

    #[test]
    fn a_silent_node_keeps_its_footprint_until_it_is_removed() {
        let mut cluster = Cluster::empty();
        let before = node(715, 600, 1_024);
        assert!(footprints(&cluster, &before).is_empty());
        cluster.nodes.insert(1, Node { object: Some(NodeObject::default()), ..Node::default() });
        assert_eq!(footprints(&cluster, &before), before);
    }
}
