//! Builds the planner's input from the facts.

use super::{Facts, GroupFacts, Health, NodeFacts};
use crate::memory::Memory;
use crate::observed::{GroupId, NodeId};
use crate::placement::{GroupInput, NodeInput, PlacementInput};
use crate::policy::RebalanceMode;
use dtkv_client::v1::{Headroom, Keyspace};
use std::collections::BTreeSet;

/// Headroom varies all the time. Plans follow a rise only if it exceeds the headroom divided by this, and
/// `HYSTERESIS_BYTES_MIN`.
const HYSTERESIS_DIVISOR: u64 = 32;
const HYSTERESIS_BYTES_MIN: u64 = 4 << 20;

/// A move in progress: the group, the node that loses its replica, and the node that gets one.
type Moving = (GroupId, Option<NodeId>, NodeId);

impl Facts<'_> {
    /// The planner's input, in which moves in progress count as finished.
    pub fn after_moves(&self, memory: &Memory) -> PlacementInput {
        let mut placement_input = self.placement_input.clone();
        memory.failed_learners.exclude_from(&mut placement_input);
        for (id, from, to) in self.moving(memory) {
            placement_input.apply(id, from, Some(to));
            placement_input.groups.entry(id).and_modify(|group| group.movable = false);
        }
        placement_input
    }

    /// The planner's input for repairs. Repairs may use up a node's headroom, so sizes are exact, and a replica that is
    /// leaving a node frees nothing yet.
    pub fn for_repairs(&self, memory: &Memory) -> PlacementInput {
        let mut placement_input = self.placement_input.clone();
        memory.failed_learners.exclude_from(&mut placement_input);
        placement_input
            .groups
            .values_mut()
            .for_each(|group| (group.bytes, group.movable) = (group.memory, false));
        for (id, from, to) in self.moving(memory) {
            placement_input.apply(id, None, Some(to));
            placement_input
                .groups
                .entry(id)
                .and_modify(|group| group.voters.retain(|node| Some(*node) != from));
        }
        placement_input
    }

    /// The moves in progress. A learner whose purpose is unknown counts as an additional voter.
    fn moving(&self, memory: &Memory) -> Vec<Moving> {
        let known = memory.moves.iter().map(|(id, note)| (*id, note.remove, note.add));
        let others = self.placement_input.groups.iter().filter(|(id, _)| !memory.moves.contains_key(id));
        let unknown = others.flat_map(|(id, group)| group.learners.keys().map(|node| (*id, None, *node)));
        known.chain(unknown).collect()
    }

    pub(super) fn build_placement_input(&self) -> PlacementInput {
        let policy = &self.cluster.policy;
        // A shard that is splitting must not move, because a new leader would begin the copy again.
        let parent = |entry: &Keyspace| Some(entry.group_id(entry.parent_of(entry.split()?.shard)?.number));
        let splitting: BTreeSet<GroupId> = self.cluster.catalog.entries().filter_map(parent).collect();
        let placed = |(&id, group)| (id, self.placed(id, group, splitting.contains(&id)));
        PlacementInput {
            nodes: self.nodes.iter().map(|(&id, facts)| (id, self.node_input(id, facts))).collect(),
            groups: self.groups.iter().map(placed).collect(),
            rule: policy.zones,
            tolerance_percent: policy.rebalance.tolerance_percent,
            by_bytes: policy.rebalance.mode != RebalanceMode::OnScale,
        }
    }

    fn placed(&self, id: GroupId, group: &GroupFacts, is_splitting: bool) -> GroupInput {
        let loaded = |node: &NodeId| group.group?.replicas.get(node).map(|replica| replica.tree_bytes);
        let learners = group.leader.into_iter().flat_map(|leader| &leader.config.learners);
        let members = group.group.into_iter().flat_map(|group| group.members());
        GroupInput {
            voters: group.known_config().map(|config| config.voters.clone()).unwrap_or_default(),
            replicas: self.cluster.policy.replicas as usize,
            learners: learners.map(|node| (*node, loaded(node).unwrap_or(0))).collect(),
            unloaded: members.filter(|(_, replica)| replica.is_unloaded).map(|(node, _)| node).collect(),
            excluded: BTreeSet::new(),
            leader: group.leader.map(|leader| leader.node),
            bytes: group.leader.map_or(0, |leader| rounded(leader.bytes)),
            memory: group.leader.map_or(0, |leader| leader.tree_bytes),
            keyspace: self.cluster.keyspace_number(id),
            movable: group.health == Health::Healthy && group.is_at_rest() && !is_splitting,
        }
    }

    fn node_input(&self, id: NodeId, facts: &NodeFacts) -> NodeInput {
        let node = &self.cluster.nodes[&id];
        let store = node.store.answer();
        let keeps_replicas = !facts.offline && !facts.lost && !facts.claim_deleted;
        let takes = store.is_some_and(|store| !store.draining && !store.disk_low && !store.memory_low);
        let evicting = node.object.as_ref().is_some_and(|object| object.evict_leaders);
        let mut leaders = self.groups.values().filter_map(|group| group.leader);
        let gets_snapshot =
            leaders.any(|leader| leader.peers.get(&id).is_some_and(|peer| peer.gets_snapshot));
        let has_resigned = store.is_some_and(|store| store.resigned);
        let zone = self.zone_of(id).unwrap_or_default();
        NodeInput {
            is_full: store.is_some_and(|store| store.disk_low || store.memory_low),
            priority: self.cluster.policy.priorities.of(id, &zone),
            zone,
            is_zone_unknown: self.is_zone_unknown(id),
            capacity: node.volume.as_ref().map_or(0, |volume| volume.capacity),
            headroom: self.headroom(id),
            keeps_replicas,
            open: keeps_replicas && takes && facts.serving && !facts.cordoned,
            leads: keeps_replicas
                && facts.serving
                && !facts.cordoned
                && !evicting
                && !gets_snapshot
                && !has_resigned,
        }
    }

    /// The headroom of a node, with hysteresis. A silent node keeps its last value, and one that has never answered
    /// counts as unlimited.
    fn headroom(&self, id: NodeId) -> Headroom {
        let before = self.cluster.memory.headroom.get(&id).copied().unwrap_or_default();
        let Some(store) = self.cluster.nodes[&id].store.answer() else { return before };
        let now = store.headroom;
        Headroom {
            memory_bytes: if store.memory_low {
                Some(0)
            } else {
                steady(before.memory_bytes, now.memory_bytes)
            },
            disk_bytes: if store.disk_low { Some(0) } else { steady(before.disk_bytes, now.disk_bytes) },
        }
    }
}

/// Hysteresis, so that plans and the status do not flap. The result is never above the present figure.
fn steady(before: Option<u64>, now: Option<u64>) -> Option<u64> {
    let now = now?;
    let tolerance = (now / HYSTERESIS_DIVISOR).max(HYSTERESIS_BYTES_MIN);
    before.filter(|before| (now.saturating_sub(tolerance)..=now).contains(before)).or(Some(now))
}

/// Rounds down to three significant bits, so that a plan does not change with every write.
fn rounded(bytes: u64) -> u64 {
    let shift = (u64::BITS - bytes.leading_zeros()).saturating_sub(3);
    bytes >> shift << shift
}

#[cfg(test)]
mod tests {
    use super::steady;

    #[test]
    fn headroom_follows_every_fall_but_only_a_clear_rise() {
        let after = |now: u64| steady(Some(320 << 20), Some(now << 20)).map(|bytes| bytes >> 20);
        assert_eq!([319, 325, 340].map(after), [319, 320, 340].map(Some));
        assert_eq!([steady(None, Some(7)), steady(Some(7), None)], [Some(7), None]);
    }
}
