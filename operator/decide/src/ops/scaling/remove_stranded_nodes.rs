//! Removes an empty node whose volume was created in a zone where its pod cannot run.

use crate::draft::Draft;
use crate::observed::{NodeId, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::volumes;

/// The grace period, because the machines of a zone may appear a little later than a volume.
const GRACE: Seconds = 30;

pub fn run(draft: &mut Draft) -> OperationState {
    let now = draft.cluster().now;
    let stranded: Vec<NodeId> = draft.facts.staying().filter(|id| volumes::is_stranded(draft, *id)).collect();
    draft.memory.stranded.retain(|id, _| stranded.contains(id));
    let is_over = |id: &NodeId| now >= *draft.memory.stranded.entry(*id).or_insert(now) + GRACE;
    let Some(node) = stranded.into_iter().find(is_over) else { return OperationState::Idle };
    let volume = draft.cluster().nodes[&node].volume.as_ref();
    let zones: Vec<&str> = volume.iter().flat_map(|volume| &volume.zones).map(String::as_str).collect();
    let why = format!("its volume was created in zone {}, where its pod cannot run", zones.join(", "));
    volumes::give_up(draft, node, &why)
}

#[cfg(test)]
mod tests {
    use crate::policy::ZoneRule;
    use crate::simulation::{Disks, assert_wanted, converge, with_zones, zones};

    #[test]
    fn an_empty_node_with_a_volume_in_an_excluded_zone_is_removed() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::ByNumber);
        while world.volumes.get(&1).is_none_or(|volume| volume.zone.is_none()) {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(1);
        }
        let first = world.volumes[&1].zone.clone().unwrap();
        // The specification excludes that zone from now on.
        world.zones.remove(&first);
        world.pods.clear();
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert!(!zones(&world).contains(&first) && !world.objects.contains_key(&1));
    }
}
