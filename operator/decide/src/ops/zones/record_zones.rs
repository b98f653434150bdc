//! Records the zone of nodes that were adopted, or created while the operator could not read machines: it is known
//! once their pod runs. A volume that is bound to a zone always decides.
//!
//! Where zones are only preferred, a node that was created without one stays free to change, if its volume allows it.

use crate::draft::Draft;
use crate::observed::{Cluster, Node, NodeId, Process, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::zones::{are_zones_the_same, back_off};
use crate::planted::{Mistake, has};
use crate::policy::ZoneRule;
use crate::step::Step;

/// The first back-off between tries to record a zone. Tries fail as long as the CRDs are older than the operator,
/// because those do not allow a zone to be set later.
const RETRY_BACK_OFF: Seconds = 60;

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    let missing = |id: NodeId| {
        let node = cluster.nodes.get(&id)?;
        let object = node.object.as_ref().filter(|object| !object.deleting)?;
        let zone = match &object.zone {
            Some(given) => bound_to(node).filter(|zone| *zone != given && !has(Mistake::VolumesIgnored)),
            None if are_zones_the_same(cluster) => found(cluster, node),
            None => None,
        };
        zone.filter(|zone| cluster.zones.contains(*zone))
    };
    draft.memory.zones.retain(|id, _| {
        let object = cluster.nodes.get(id).and_then(|node| node.object.as_ref());
        object.is_some_and(|object| object.zone.is_none()) || missing(*id).is_some()
    });
    for (&id, facts) in &draft.facts.nodes {
        let Some(zone) = missing(id) else { continue };
        if facts.lost || facts.departing {
            continue;
        }
        let (tries, last) = draft.memory.zones.get(&id).copied().unwrap_or_default();
        let is_due = tries == 0 || cluster.now >= last + back_off(RETRY_BACK_OFF, tries - 1);
        if is_due && draft.take(Step::SetZone { node: id, zone: zone.clone() }) {
            draft.memory.zones.insert(id, (tries + 1, cluster.now));
        }
    }
    OperationState::Idle
}

fn bound_to(node: &Node) -> Option<&String> {
    node.volume.as_ref().and_then(|volume| volume.zone.as_ref())
}

/// The zone to record for a node: that of its volume, or else that of its running pod. `None` if the two differ.
fn found<'a>(cluster: &Cluster, node: &'a Node) -> Option<&'a String> {
    let is_adopted = node.object.as_ref().is_some_and(|object| object.adopted);
    let stays = is_adopted || cluster.policy.zones == ZoneRule::Required;
    let pod = node.pod.as_ref().filter(|pod| !pod.terminating && pod.process == Process::Runs);
    let runs_in = pod.and_then(|pod| pod.zone.as_ref());
    match (bound_to(node), runs_in) {
        (Some(bound_to), Some(runs_in)) if bound_to != runs_in => None,
        (Some(bound_to), _) => Some(bound_to),
        (None, runs_in) if stays => runs_in,
        (None, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::decision::Truth;
    use crate::policy::ZoneRule;
    use crate::simulation::{
        Disks, Event, World, assert_wanted, converge, found_again, live_through, with_zones,
    };
    use crate::step::Step;

    #[test]
    fn adopted_nodes_get_the_zone_that_they_run_in_once() {
        let (mut world, mut operator) = found_again(8);
        converge(&mut world, &mut operator);
        let zones =
            |world: &World| -> Vec<_> { world.objects.values().map(|object| object.zone.clone()).collect() };
        let first = zones(&world);
        assert!(first.iter().all(Option::is_some), "{first:?}");
        live_through(&mut world, &mut operator, &[Event::KillPod(0), Event::Full(100), Event::Wait(39)]);
        converge(&mut world, &mut operator);
        assert_eq!(zones(&world), first);
        assert_wanted(&world, &mut operator);
    }

    #[test]
    fn a_refused_zone_is_written_again_after_longer_pauses() {
        let (mut world, mut operator) = found_again(8);
        let mut tries = 0;
        for _ in 0..1_000 {
            let decision = operator.reconcile(&mut world, usize::MAX);
            tries +=
                decision.steps.iter().filter(|step| matches!(step, Step::SetZone { node: 1, .. })).count();
            // CRDs that are older than the operator.
            world.objects.values_mut().for_each(|object| object.zone = None);
            world.tick(6);
        }
        assert!((3..=5).contains(&tries), "{tries} tries in 100 minutes");
        let decision = operator.decide(&mut world);
        assert_eq!((decision.steps, decision.operation), (vec![], None));
        let degraded = decision.conditions.iter().find(|condition| condition.kind == "Degraded").unwrap();
        assert_eq!(degraded.status, Truth::False, "{degraded:?}");
    }

    #[test]
    fn no_zone_is_recorded_after_the_zones_were_renamed() {
        let (mut world, mut operator) = found_again(8);
        converge(&mut world, &mut operator);
        world.objects.get_mut(&1).unwrap().zone = None;
        // Another label: machines are in other zones than nodes were given.
        world.zones = ["rack-0", "rack-1", "rack-2"].map(String::from).into();
        world.pods.values_mut().for_each(|pod| pod.zone = Some("rack-0".into()));
        for _ in 0..20 {
            let steps = operator.reconcile(&mut world, usize::MAX).steps;
            assert!(!steps.iter().any(|step| matches!(step, Step::SetZone { .. })), "{steps:?}");
            world.tick(3);
        }
    }

    #[test]
    fn a_zone_that_contradicts_the_volume_is_corrected_without_a_restart() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::WithPods);
        converge(&mut world, &mut operator);
        let right = world.objects[&2].zone.clone();
        let pod = world.pods[&2].uid.clone();
        let wrong = world.zones.iter().find(|zone| Some(*zone) != right.as_ref()).cloned();
        world.objects.get_mut(&2).unwrap().zone = wrong.clone();
        converge(&mut world, &mut operator);
        assert_eq!((&world.objects[&2].zone, &world.pods[&2].uid), (&right, &pod));
        // Again, but with a pod that was made for the wrong zone before the operator noticed.
        world.objects.get_mut(&2).unwrap().zone = wrong.clone();
        world.end_pod(2);
        live_through(&mut world, &mut operator, &[Event::Wait(1)]);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert_eq!((&world.objects[&2].zone, &world.pods[&2].pinned_to), (&right, &right));
    }
}
