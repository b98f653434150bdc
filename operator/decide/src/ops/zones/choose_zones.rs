//! Chooses a zone for new nodes whose volumes were bound immediately and can be used in several zones.

use crate::draft::Draft;
use crate::observed::{Binding, NodeId};
use crate::ops::OperationState;
use crate::ops::shared::{volumes, zones};
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let has_choice = |id: &NodeId| {
        let volume = cluster.nodes[id].volume.as_ref();
        volume.is_some_and(|volume| volume.binding == Binding::Bound && volume.zone.is_none())
            && volumes::is_awaiting_zone(draft, *id)
    };
    let open: Vec<NodeId> = draft.facts.staying().filter(has_choice).collect();
    if open.is_empty() {
        return OperationState::Idle;
    }
    let all: Vec<NodeId> = draft.facts.staying().collect();
    let mut loads = zones::loads(draft, &all);
    for id in open {
        let node = &cluster.nodes[&id];
        let replaced = node.object.as_ref().and_then(|object| object.replaces);
        let lost = replaced.and_then(|node| draft.facts.zone_of(node));
        let mut usable = loads.clone();
        let allowed = node.volume.as_ref().map(|volume| &volume.zones).filter(|zones| !zones.is_empty());
        usable.retain(|zone, _| allowed.is_none_or(|zones| zones.contains(zone)));
        let Some(zone) = zones::emptiest(&usable, lost.as_ref(), false) else { continue };
        loads.entry(zone.clone()).and_modify(|load| load.0 += 1);
        if draft.take(Step::SetZone { node: id, zone }) {
            draft.memory.zones.insert(id, (1, cluster.now));
        }
    }
    OperationState::Idle
}

#[cfg(test)]
mod tests {
    use crate::policy::ZoneRule;
    use crate::simulation::{Disks, assert_wanted, converge, with_zones, zones};

    #[test]
    fn nodes_follow_volumes_that_are_bound_at_once() {
        for disks in [Disks::ByNumber, Disks::AtOnce, Disks::Anywhere, Disks::WithPods] {
            let (mut world, mut operator) = with_zones(3, ZoneRule::Required, disks);
            converge(&mut world, &mut operator);
            assert_wanted(&world, &mut operator);
            assert_eq!((zones(&world).len(), world.identity.next_node_id), (3, 4), "{disks:?}");
        }
    }
}
