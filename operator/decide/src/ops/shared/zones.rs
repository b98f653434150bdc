//! The zones of nodes: which are in use, which one a new node gets, and whether there are enough.

use crate::draft::Draft;
use crate::observed::{Cluster, NodeId, Seconds};
use crate::planted::{Mistake, has};
use crate::policy::ZoneRule;
use std::collections::{BTreeMap, BTreeSet};

/// The longest back-off between two tries.
const BACK_OFF_MAX: Seconds = 3_600;

/// Exponential back-off: `first`, multiplied by four for each try.
pub fn back_off(first: Seconds, tries: u32) -> Seconds {
    (first << (2 * tries.min(16))).min(BACK_OFF_MAX)
}

/// Whether nodes run in their recorded zones. If not, zones were renamed or come from another label, and new names do
/// not match the recorded ones.
pub fn are_zones_the_same(cluster: &Cluster) -> bool {
    cluster.nodes.values().all(|node| {
        let given = node.object.as_ref().and_then(|object| object.zone.as_ref());
        let runs_in = node.pod.as_ref().and_then(|pod| pod.zone.as_ref());
        given.is_none() || runs_in.is_none() || given == runs_in
    })
}

/// The reason why the operator cannot place groups in required zones, if it may not read them.
pub fn unreadable(cluster: &Cluster) -> Option<&'static str> {
    let is_so = cluster.policy.zones == ZoneRule::Required && cluster.scheduling.are_machines_forbidden;
    is_so.then_some(
        "spec.placement.enforcement is Required, but the operator is not permitted to read Kubernetes nodes and does \
         not know their zones; set rbac.clusterReader=true in the operator's chart, or enforcement to Preferred",
    )
}

/// The number of nodes and bytes in each usable zone.
pub fn loads(draft: &Draft, staying: &[NodeId]) -> BTreeMap<String, (usize, u64)> {
    let planner = draft.planner();
    let mut zones: BTreeMap<String, (usize, u64)> =
        draft.cluster().zones.iter().map(|zone| (zone.clone(), (0, 0))).collect();
    for &id in staying {
        let zone = draft.facts.zone_of(id);
        if let Some(load) = zone.and_then(|zone| zones.get_mut(&zone)) {
            load.0 += 1;
            load.1 += planner.bytes(id);
        }
    }
    zones
}

/// The zone for another node: the one with the fewest nodes. Among equals, avoids the zone `lost`, which has lost a
/// node, because its machines may be down. But if the zone of some node is unknown (`is_unsure`), prefers `lost`, the
/// only one that is certain to be empty.
pub fn emptiest(
    loads: &BTreeMap<String, (usize, u64)>,
    lost: Option<&String>,
    is_unsure: bool,
) -> Option<String> {
    let rank = |(name, load): &(&String, &(usize, u64))| {
        (load.0, (lost == Some(*name)) != is_unsure, load.1, (*name).clone())
    };
    loads.iter().min_by_key(rank).map(|(name, _)| name.clone())
}

/// The reason why these nodes are, or may be, in too few zones for a group. No node is removed on a guess.
pub fn too_few(draft: &Draft, rest: &BTreeSet<NodeId>) -> Option<String> {
    let (zones, unknown) = count(draft, rest);
    let needed = draft.cluster().policy.replicas as usize;
    if draft.cluster().policy.zones != ZoneRule::Required || zones >= needed {
        return None;
    }
    if let Some(why) = unreadable(draft.cluster()) {
        return Some(why.to_owned());
    }
    if zones + unknown.len() >= needed {
        let unknown = crate::draft::nodes(unknown);
        return Some(format!(
            "{needed} zones are required, and the zone of {unknown} is not known until its pod runs"
        ));
    }
    Some(format!("only {zones} zones would remain, and {needed} are required"))
}

/// Whether these nodes are in too few zones, even if all unknown ones are different.
pub fn are_too_few(draft: &Draft, rest: &BTreeSet<NodeId>) -> bool {
    let (zones, unknown) = count(draft, rest);
    let policy = &draft.cluster().policy;
    policy.zones == ZoneRule::Required && zones + unknown.len() < policy.replicas as usize
}

/// The number of known zones of these nodes, and the nodes whose zone is unknown. Machines without a zone share one.
fn count(draft: &Draft, nodes: &BTreeSet<NodeId>) -> (usize, Vec<NodeId>) {
    let (unknown, known): (Vec<NodeId>, Vec<NodeId>) =
        nodes.iter().copied().partition(|id| draft.facts.is_zone_unknown(*id));
    let zones: BTreeSet<Option<String>> = known.iter().map(|id| draft.facts.zone_of(*id)).collect();
    (zones.len(), unknown)
}

/// Whether the nodes are in fewer zones than a group needs, although there are more zones. A node whose zone is not
/// known may be in the one that seems to be missing.
pub fn lacks_one(draft: &Draft, staying: &[NodeId]) -> bool {
    let cluster = draft.cluster();
    let is_unknown = |id: &NodeId| draft.facts.is_zone_unknown(*id);
    if staying.iter().any(is_unknown) && !has(Mistake::PlacesGuessed) {
        return false;
    }
    let used: BTreeSet<String> = staying.iter().filter_map(|id| draft.facts.zone_of(*id)).collect();
    let needed = cluster.policy.replicas as usize;
    cluster.policy.zones == ZoneRule::Required
        && used.len() < needed
        && cluster.zones.union(&used).count() >= needed
}
