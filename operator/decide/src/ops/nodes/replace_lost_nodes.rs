//! Gives up lost nodes, one at a time. Their groups then get replicas on other nodes, and `scale_out` creates a
//! successor with a new id.

use crate::decision::OperationKind::Replace;
use crate::decision::ProblemKind;
use crate::draft::{Draft, nodes};
use crate::facts::NodeFacts;
use crate::observed::{NodeId, Process};
use crate::ops::OperationState;
use crate::ops::shared::nodes::is_gone;
use crate::ops::shared::repairs;
use crate::step::Step;

pub fn run(draft: &mut Draft) -> OperationState {
    record_absences(draft);
    let candidates = candidates(draft);
    // A replacement that waits for another node must not prevent that node from being replaced too.
    let free = candidates.iter().find(|id| obstacle(draft, **id).is_none());
    let Some(&next) = free.or(candidates.first()) else { return OperationState::Idle };
    if let Some(why) = obstacle(draft, next) {
        let text = format!("node {next} is lost and is not replaced: {why}");
        return OperationState::NeedsUser(ProblemKind::ReplacementHeld, text);
    }
    draft.warn("NodeLost", format!("node {next} is lost for good; its groups get replicas on other nodes"));
    draft.begin(Replace, format!("give up node {next}"), Step::SetOffline { node: next, offline: true })
}

/// Records when each node went down. A blank node does not count as down, but is recorded if its machine is out of
/// contact, because it would never get a replica there.
fn record_absences(draft: &mut Draft) {
    let now = draft.cluster().now;
    for (&id, node) in &draft.facts.nodes {
        let pod = draft.cluster().nodes[&id].pod.as_ref();
        let is_out_of_contact =
            pod.is_some_and(|pod| pod.process == Process::Unknown && pod.unready_since.is_some());
        // The removal of a new node that was adopted waits for its answer, or for the end of this time.
        let is_awaited = node.new && node.departing && draft.cluster().nodes[&id].store.answer().is_none();
        let is_absent = node.is_down() || node.lost || is_awaited || (node.blank && is_out_of_contact);
        if !is_absent {
            draft.memory.down_since.remove(&id);
            continue;
        }
        // The pod of a new node is not ready from its creation on, also while it waits for a machine or an image.
        let may_be_new = !draft.facts.is_member(id) && !node.offline && !node.lost;
        let unready_since = if may_be_new { None } else { pod.and_then(|pod| pod.unready_since) };
        let reported = unready_since.unwrap_or(now);
        let since = draft.memory.down_since.entry(id).or_insert(reported.min(now));
        *since = (*since).min(reported);
    }
    let facts = draft.facts;
    draft.memory.down_since.retain(|id, _| facts.nodes.contains_key(id));
}

/// Lost nodes that may be given up now: first those without replicas, then those without a disk.
fn candidates(draft: &Draft) -> Vec<NodeId> {
    let facts = draft.facts;
    let replaced = facts.nodes.values().filter(|node| node.offline && node.lost).count();
    let has_capacity =
        replaced < draft.cluster().policy.recovery.replacements.max(1) as usize || lacks_targets(draft);
    // A node without replicas costs nothing, and the removal of its predecessor may wait for a successor.
    let is_free = |id: &NodeId| {
        let object = draft.cluster().nodes[id].object.as_ref();
        let predecessor = object.and_then(|object| object.replaces);
        !facts.is_member(*id) || predecessor.is_some_and(|node| facts.nodes.contains_key(&node))
    };
    let is_candidate =
        |id: &NodeId| is_gone(draft, *id) && !facts.nodes[id].offline && (has_capacity || is_free(id));
    let mut candidates: Vec<NodeId> = facts.nodes.keys().copied().filter(is_candidate).collect();
    candidates.sort_by_key(|id| (facts.is_member(*id), !facts.nodes[id].lost, *id));
    candidates
}

/// Whether the replicas of the nodes that are being replaced have nowhere to go, so that another node is needed.
fn lacks_targets(draft: &Draft) -> bool {
    let planner = repairs::planner(draft);
    let nowhere = |(id, _): (&NodeId, &NodeFacts)| {
        let mut hosted = draft.facts.hosted.get(id).into_iter().flatten();
        hosted.all(|group| planner.repair_target(*group, Some(*id), |_| false).is_none())
    };
    let mut replaced = draft.facts.nodes.iter().filter(|(_, node)| node.offline && node.lost);
    draft.memory.moves.is_empty() && replaced.all(nowhere)
}

/// Why a lost node is not given up now. When other nodes are away too, the operator itself may be cut off; and a group
/// without a majority needs every node that it has.
fn obstacle(draft: &Draft, next: NodeId) -> Option<String> {
    let facts = draft.facts;
    let away: Vec<NodeId> = facts.down().filter(|id| *id != next && !facts.nodes[id].lost).collect();
    if !away.is_empty() {
        return Some(format!("also down: {}", nodes(away)));
    }
    if !facts.most_answer(next) {
        return Some("most of the other nodes do not answer".into());
    }
    let rest = facts.nodes.values().filter(|node| node.serving && !node.offline).count();
    if rest == 0 && !facts.groups.is_empty() {
        return Some("no other node serves".into());
    }
    None
}

#[cfg(test)]
mod tests {
    use crate::decide::decide;
    use crate::memory::Memory;
    use crate::observed::{Process, Reach};
    use crate::policy::{ReplaceRule, ZoneRule};
    use crate::simulation::{
        Disks, Event, assert_wanted, converge, converged, events, live_through, policy, with_zones,
    };
    use crate::step::Step;

    #[test]
    fn the_time_that_a_new_node_has_waited_for_a_machine_is_no_down_time() {
        let mut policy = policy(3, 4, 3);
        policy.recovery.replace = ReplaceRule::WhenDown;
        let (mut world, mut operator) = converged(policy);
        world.policy.nodes = 4;
        while world.objects.get(&4).is_none_or(|object| object.recorded.incarnation.is_none()) {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(1);
        }
        let give_up = Step::SetOffline { node: 4, offline: true };
        // It is about to join, or its machine has not reported the pod yet.
        for process in [Process::Runs, Process::Unknown] {
            let mut cluster = world.observe(operator.epoch, &Memory::default());
            let node = cluster.nodes.get_mut(&4).unwrap();
            let pod = node.pod.as_mut().unwrap();
            (pod.ready_since, pod.unready_since, pod.process) = (None, Some(pod.created), process);
            if process == Process::Unknown {
                node.object.as_mut().unwrap().recorded.incarnation = None;
                node.store = Reach::Silent;
            }
            cluster.now += cluster.policy.recovery.node_down;
            let decision = decide(&cluster);
            assert!(!decision.steps.contains(&give_up), "{process:?}");

            cluster.nodes.get_mut(&4).unwrap().store = Reach::Silent;
            cluster.memory = decision.memory;
            cluster.now += cluster.policy.recovery.node_down;
            assert!(decide(&cluster).steps.contains(&give_up), "{process:?}");
        }
    }

    #[test]
    fn an_adopted_node_that_never_ran_is_removed() {
        let (mut world, mut operator) = with_zones(3, ZoneRule::Preferred, Disks::WithPods);
        converge(&mut world, &mut operator);
        world.places.full = u64::MAX;
        world.policy.nodes = 4;
        events(&mut world, &mut operator, 5);
        assert!(world.observe_volume(&world.volumes[&4]).is_unused);
        world.policy.nodes = 3;
        live_through(&mut world, &mut operator, &[Event::Recreate]);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert!(!world.objects.contains_key(&4));
    }

    #[test]
    fn a_new_node_on_a_dead_machine_is_replaced() {
        let mut policy = policy(3, 4, 3);
        policy.recovery.replace = ReplaceRule::WhenDown;
        let (mut world, mut operator) = converged(policy);
        world.policy.nodes = 4;
        while !world.pods.contains_key(&4) {
            operator.reconcile(&mut world, usize::MAX);
            world.tick(1);
        }
        world.part(4, u64::MAX, false);
        converge(&mut world, &mut operator);
        assert_wanted(&world, &mut operator);
        assert!(!world.objects.contains_key(&4));
    }
}
