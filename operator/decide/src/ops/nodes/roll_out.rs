//! Rolling update. Brings a new revision to the nodes, one by one: a node hands its leaderships over, its pod is
//! replaced, and all of its replicas have to catch up before the next node restarts.

use crate::decision::OperationKind::RollOut;
use crate::decision::ProblemKind;
use crate::draft::{Draft, list};
use crate::facts::majority;
use crate::observed::{GroupId, NodeId, Pod, Process, Seconds};
use crate::ops::OperationState;
use crate::ops::shared::members::successor;
use crate::ops::shared::new_nodes::preempt_new_nodes_for;
use crate::ops::shared::pods::{awaiting_restart, is_outdated, outdated, pod, restart};
use crate::planted::{Mistake, has};
use crate::step::Step;

/// After an OOM kill, a node may be killed again while it catches up. No other node restarts for this long.
const AFTER_OOM_KILL: Seconds = 60;

pub fn run(draft: &mut Draft) -> OperationState {
    if draft.facts.is_frozen() {
        return OperationState::Idle;
    }
    if let Some(node) = current(draft) {
        return resume(draft, node);
    }
    let outdated = awaiting_restart(draft);
    let Some(node) = next(draft, &outdated) else { return OperationState::Idle };
    if let Some(why) = restart_blocker(draft, node) {
        report_deadlock(draft, &outdated);
        return OperationState::waiting(RollOut, format!("prepare node {node} for its restart"), why);
    }
    if let Some(why) = successor_refusal(draft, node) {
        draft.postpone(format!("restart node {node}"), "the API server to admit its new pod");
        let text = format!(
            "node {node} is not restarted, because its new pod would be refused; correct the specification, or the \
             quota or policy: {why}"
        );
        return OperationState::NeedsUser(ProblemKind::RolloutStalled, text);
    }
    let text = format!("move the leaderships off node {node}");
    draft.begin(RollOut, text, Step::SetEvictLeaders { node, evict: true })
}

/// Why the API server would refuse the successor of a working pod. A broken pod is replaced regardless: deleting it
/// costs no replica, and it may hold the quota that its successor needs.
fn successor_refusal<'a>(draft: &Draft<'a>, node: NodeId) -> Option<&'a str> {
    let answers = draft.cluster().nodes[&node].store.answer().is_some();
    let pod = pod(draft, node).filter(|pod| answers || pod.ready_since.is_some())?;
    pod.successor_refusal.as_deref()
}

/// The node whose restart has begun.
fn current(draft: &Draft) -> Option<NodeId> {
    let begun =
        |id: &NodeId| draft.cluster().nodes[id].object.as_ref().is_some_and(|object| object.evict_leaders);
    draft.facts.nodes.keys().copied().find(begun)
}

/// The node to restart next. First come the nodes that do not serve, and then those that are short of memory: no other
/// node may restart while they are unhealthy, and the new revision may cure them. The rest go zone by zone, and in a
/// zone the one that leads the fewest groups goes first.
fn next(draft: &Draft, outdated: &[NodeId]) -> Option<NodeId> {
    let rank = |&id: &NodeId| {
        let is_well = (
            draft.facts.nodes[&id].serving,
            shares_group_with_lost_node(draft, id),
            !is_starved(draft, id),
            !was_killed(draft, id),
            !is_full(draft, id),
        );
        // A starved node may have to wait for another one.
        let waits = is_starved(draft, id) && restart_blocker(draft, id).is_some();
        (is_well, waits, draft.facts.zone_of(id), led(draft, id).len(), id)
    };
    outdated.iter().copied().min_by_key(rank)
}

/// Whether a node shares a group with a lost node. It cannot restart before that group's repair, which may need more
/// memory on another node, so the other nodes go first.
fn shares_group_with_lost_node(draft: &Draft, node: NodeId) -> bool {
    let facts = draft.facts;
    let Some(own) = facts.hosted.get(&node) else { return false };
    let mut lost = facts.hosted.iter().filter(|(id, _)| facts.nodes.get(id).is_none_or(|node| node.lost));
    lost.any(|(_, groups)| !groups.is_disjoint(own))
}

fn is_full(draft: &Draft, node: NodeId) -> bool {
    draft.cluster().nodes[&node].store.answer().is_some_and(|store| store.memory_low)
}

/// Whether a node is full and behind, so that it may never catch up with the memory that it has.
fn is_starved(draft: &Draft, node: NodeId) -> bool {
    is_full(draft, node) && !(draft.facts.nodes[&node].serving && behind(draft, node).is_empty())
}

fn was_killed(draft: &Draft, node: NodeId) -> bool {
    let killed_at = pod(draft, node).and_then(|pod| pod.oom_killed_at);
    killed_at.is_some_and(|at| draft.cluster().now < at + draft.cluster().policy.grace(AFTER_OOM_KILL))
}

/// The groups in which a node may be an unhealthy voter.
fn behind(draft: &Draft, node: NodeId) -> Vec<GroupId> {
    let is_behind = |id: &GroupId| {
        let group = &draft.facts.groups[id];
        group
            .known_config()
            .is_none_or(|config| config.voters.contains(&node) && !group.healthy.contains(&node))
    };
    draft.facts.groups.keys().copied().filter(is_behind).collect()
}

/// Reports a deadlock of starved nodes, which can wait for each other forever. Only the user may decide to interrupt
/// groups.
fn report_deadlock(draft: &mut Draft, outdated: &[NodeId]) {
    let starved: Vec<NodeId> = outdated.iter().copied().filter(|id| is_starved(draft, *id)).collect();
    if starved.len() > 1 {
        let text = format!(
            "nodes {} are full and behind, so restarting one would cost groups their quorum: remove keys until they \
             catch up, or accept the interruption and delete the pod of one",
            list(starved)
        );
        draft.raise(ProblemKind::RolloutStalled, text);
    }
}

fn led(draft: &Draft, node: NodeId) -> Vec<GroupId> {
    let leads = |id: &GroupId| draft.facts.groups[id].leader.is_some_and(|leader| leader.node == node);
    draft.facts.groups.keys().copied().filter(leads).collect()
}

/// The reason why a node may not restart now, if there is one: something else is unhealthy, or its own state is unknown.
fn restart_blocker(draft: &Draft, node: NodeId) -> Option<String> {
    let facts = draft.facts;
    if has(Mistake::RestartedRegardless) {
        return None;
    }
    let is_cut_off =
        pod(draft, node).is_some_and(|pod| pod.ready_since.is_none() && pod.process == Process::Unknown);
    let is_away = |id: &NodeId| *id != node || is_cut_off || facts.nodes[id].lost;
    let away: Vec<NodeId> = facts.down().filter(is_away).collect();
    if !away.is_empty() {
        return Some(format!("nodes to be back: {}", list(away)));
    }
    let mut groups = facts.groups.iter().filter(|(_, group)| !group.fits_nowhere());
    if groups.any(|(id, group)| draft.memory.moves.contains_key(id) || !group.is_at_rest()) {
        return Some("moves to finish".into());
    }
    let min_ready = draft.cluster().policy.upgrade.min_ready;
    let fresh = |id: &NodeId| {
        let since = pod(draft, *id).and_then(|pod| pod.ready_since);
        since.is_some_and(|since| draft.cluster().now < since + min_ready)
    };
    if let Some(fresh) = facts.nodes.keys().copied().filter(|id| *id != node).find(fresh) {
        return Some(format!("node {fresh} to be ready for {min_ready} s"));
    }
    // Nodes that are killed again and again must not wait for each other.
    if !was_killed(draft, node)
        && !is_starved(draft, node)
        && facts.nodes[&node].serving
        && let Some(killed) = facts.nodes.keys().find(|id| was_killed(draft, **id))
    {
        return Some(format!("node {killed} to run steadily after it was killed for memory"));
    }
    let hurt = |id: &GroupId| {
        let group = &facts.groups[id];
        if group.fits_nowhere() {
            return false;
        }
        let Some(leader) = group.leader else { return true };
        let voters = &leader.config.voters;
        let others = voters.iter().filter(|voter| **voter != node);
        // Unloaded replicas vote, but one of the others must serve.
        let serves = voters.len() == 1 || others.clone().any(|voter| group.healthy.contains(voter));
        let sick = !serves || others.clone().any(|voter| !group.counts(*voter));
        // A group that grows from two voters to three needs both of them.
        let few = voters.len() > 1 && others.count() < majority(voters.len());
        voters.contains(&node) && (sick || few)
    };
    let hurt: Vec<GroupId> = facts.groups.keys().copied().filter(hurt).collect();
    (!hurt.is_empty()).then(|| format!("enough healthy replicas of groups {} on other nodes", list(hurt)))
}

fn resume(draft: &mut Draft, node: NodeId) -> OperationState {
    match pod(draft, node) {
        // Operators up to 0.25.0 began the restart of nodes that had never joined.
        _ if draft.facts.nodes[&node].new => cancel(draft, node),
        Some(pod) if !pod.terminating && is_outdated(draft, pod) => take_down(draft, node),
        Some(pod) => bring_back(draft, node, pod),
        None => OperationState::waiting(RollOut, format!("restart node {node}"), "its pod"),
    }
}

/// Moves the leaderships away, and then deletes the pod.
fn take_down(draft: &mut Draft, node: NodeId) -> OperationState {
    let is_short = |id: NodeId| {
        let may_repair = shares_group_with_lost_node(draft, node) && !shares_group_with_lost_node(draft, id);
        is_starved(draft, id) || was_killed(draft, id) || may_repair
    };
    // Let another node go first if it needs the new revision to recover. Waiting for it would never end.
    let yields_to_other = restart_blocker(draft, node).is_some()
        && next(draft, &outdated(draft)).is_some_and(|first| first != node && is_short(first));
    let is_due = draft.cluster().policy.upgrade.automatic && outdated(draft).contains(&node);
    if !is_due || yields_to_other || successor_refusal(draft, node).is_some() {
        return cancel(draft, node);
    }
    if let Some(why) = restart_blocker(draft, node) {
        report_deadlock(draft, &outdated(draft));
        return OperationState::waiting(RollOut, format!("restart node {node}"), why);
    }
    let alone =
        |id: &GroupId| draft.facts.groups[id].leader.is_some_and(|leader| leader.config.voters.len() == 1);
    let (single, led): (Vec<GroupId>, Vec<GroupId>) = led(draft, node).into_iter().partition(alone);
    let is_over_time = is_over_time(draft, node);
    let may_proceed = is_over_time && draft.cluster().policy.upgrade.proceed_with_leaders;
    if !led.is_empty() && !may_proceed {
        let mut waiting_for = format!("other nodes to lead groups {}", list(&led));
        if is_over_time {
            waiting_for = format!("node {node} still leads groups {}", list(&led));
            draft.raise(ProblemKind::RolloutStalled, waiting_for.clone());
        }
        hand_over(draft, node, &led);
        return OperationState::waiting(
            RollOut,
            format!("move the leaderships off node {node}"),
            waiting_for,
        );
    }
    if !preempt_new_nodes_for(draft, node) {
        return OperationState::waiting(
            RollOut,
            format!("restart node {node}"),
            "the pods of new nodes to be gone",
        );
    }
    if !single.is_empty() {
        let groups = list(single);
        draft.warn(
            "GroupUnavailable",
            format!("groups {groups} have only one replica and do not serve until node {node} is back"),
        );
    }
    restart(draft, node, format!("restart node {node}"))
}

fn cancel(draft: &mut Draft, node: NodeId) -> OperationState {
    let step = Step::SetEvictLeaders { node, evict: false };
    draft.begin(RollOut, format!("cancel the restart of node {node}"), step)
}

fn is_over_time(draft: &Draft, node: NodeId) -> bool {
    let since = draft.memory.evicting_since.get(&node).copied().unwrap_or(draft.cluster().now);
    draft.cluster().now >= since + draft.cluster().policy.upgrade.eviction_timeout
}

/// Hands leaderships over by priority, and then to nodes that have restarted already, so that each moves only once. The
/// store would choose any node.
fn hand_over(draft: &mut Draft, node: NodeId, led: &[GroupId]) {
    for &id in led.iter().take(crate::ops::balance::balance_leaders::AT_ONCE) {
        let group = &draft.facts.groups[&id];
        let Some(leader) = group.leader else { continue };
        let Some(best) = successor(draft, group, leader, node) else { continue };
        let rank = |id: &NodeId| {
            draft
                .facts
                .placement_input
                .nodes
                .get(id)
                .map(|node_input| (node_input.leads, node_input.priority))
        };
        let is_updated_equal = |to: &NodeId| {
            rank(to).is_some_and(|own| own.0 && Some(own) == rank(&best))
                && group.healthy.contains(to)
                && pod(draft, *to).is_some_and(|pod| !is_outdated(draft, pod))
        };
        let to = leader.config.voters.iter().copied().find(is_updated_equal).unwrap_or(best);
        draft.take(Step::TransferLeader { group: id, leader: node, to });
    }
}

/// Waits until the node is ready and all of its replicas have caught up, and then lets it lead again.
fn bring_back(draft: &mut Draft, node: NodeId, pod: &Pod) -> OperationState {
    let now = draft.cluster().now;
    let upgrade = &draft.cluster().policy.upgrade;
    let behind = behind(draft, node);
    let ready = pod.ready_since.is_some_and(|since| now >= since + upgrade.min_ready);
    if ready && draft.facts.nodes[&node].serving && behind.is_empty() && !has(Mistake::EvictionNeverEnds) {
        let step = Step::SetEvictLeaders { node, evict: false };
        return draft.begin(RollOut, format!("let node {node} lead again"), step);
    }
    let what = if behind.is_empty() {
        format!("node {node} to be ready for {} s", upgrade.min_ready)
    } else {
        format!("node {node} to catch up with groups {}", list(behind))
    };
    if now >= pod.created + upgrade.progress_deadline {
        draft.raise(ProblemKind::RolloutStalled, format!("waiting since the restart for {what}"));
    }
    OperationState::waiting(RollOut, format!("bring node {node} back"), what)
}

#[cfg(test)]
mod tests {
    use crate::simulation::{Operator, World, converge, converged, events, policy};

    /// Three full nodes, whose memory limit has just been raised.
    fn full() -> (World, Operator) {
        let (mut world, operator) = converged(policy(3, 6, 3));
        world.full = world.pods.values().map(|pod| pod.uid.clone()).collect();
        world.policy.revision = "more memory".into();
        (world, operator)
    }

    fn updated(world: &World) -> Vec<u64> {
        world
            .pods
            .iter()
            .filter(|(_, pod)| pod.revision == world.policy.revision)
            .map(|(id, _)| *id)
            .collect()
    }

    #[test]
    fn a_full_node_that_cannot_catch_up_restarts_first_even_if_another_has_begun() {
        for rounds in [0, 1] {
            let (mut world, mut operator) = full();
            events(&mut world, &mut operator, rounds);
            world.fall_behind(3, 1);
            converge(&mut world, &mut operator);
            assert_eq!(updated(&world), [1, 2, 3]);
        }
    }

    #[test]
    fn full_nodes_that_need_each_other_are_reported_and_not_restarted() {
        let (mut world, mut operator) = full();
        world.fall_behind(2, 1);
        world.fall_behind(3, 2);
        assert!(events(&mut world, &mut operator, 30).contains(&"RolloutStalled"));
        assert!(updated(&world).is_empty());
    }

    #[test]
    fn nodes_with_unloaded_replicas_get_more_memory_one_by_one() {
        let cases: [&[(u64, u32)]; 3] = [&[(2, 1), (3, 2)], &[(2, 1), (3, 1)], &[(1, 1), (2, 1), (3, 1)]];
        for unloaded in cases {
            let (mut world, mut operator) = full();
            unloaded.iter().for_each(|(node, group)| world.unload(*node, *group));
            converge(&mut world, &mut operator);
            assert_eq!(updated(&world), [1, 2, 3], "{unloaded:?}");
        }
    }

    #[test]
    fn a_node_that_was_just_killed_restarts_first_or_is_waited_for() {
        for is_updated in [false, true] {
            let (mut world, mut operator) = full();
            let pod = world.pods.get_mut(&3).unwrap();
            pod.oom_killed_at = Some(world.now);
            if is_updated {
                pod.revision.clone_from(&world.policy.revision);
            }
            events(&mut world, &mut operator, if is_updated { 15 } else { 7 });
            assert_eq!(updated(&world), [3]);
            converge(&mut world, &mut operator);
            assert_eq!(updated(&world), [1, 2, 3]);
        }
    }

    /// A fourth node is behind as a learner of the returned group.
    fn moving() -> (World, Operator, u32) {
        let (mut world, mut operator) = converged(policy(3, 6, 3));
        world.policy.nodes = 4;
        world.policy.rebalance.catch_up = 100_000;
        let learning = |world: &World| {
            world.groups.iter().find(|(_, group)| group.config.learners.contains(&4)).map(|(id, _)| *id)
        };
        while learning(&world).is_none() {
            world.tick(3);
            operator.reconcile(&mut world, usize::MAX);
        }
        let group = learning(&world).unwrap();
        world.fall_behind(4, group);
        (world, operator, group)
    }

    #[test]
    fn a_move_to_a_full_node_does_not_hold_up_its_restart() {
        // How many voters are unloaded, in the group that moves and in another one.
        for (own, other) in [(0, 0), (2, 0), (0, 3)] {
            let (mut world, mut operator, group) = moving();
            (1..=own).for_each(|node| world.unload(node, group));
            (1..=other).for_each(|node| world.unload(node, group % 6 + 1));
            world.full = world.pods.values().map(|pod| pod.uid.clone()).collect();
            world.policy.revision = "more memory".into();
            converge(&mut world, &mut operator);
            assert_eq!(updated(&world), [1, 2, 3, 4], "{own} {other}");
        }
    }

    #[test]
    fn a_learner_that_does_not_fit_replaces_no_voter() {
        let (mut world, mut operator) = converged(policy(3, 6, 3));
        world.policy.nodes = 4;
        world.policy.rebalance.back_off = 100_000;
        while !world.pods.contains_key(&4) {
            events(&mut world, &mut operator, 1);
        }
        (1..=6).for_each(|group| world.unload(4, group));
        converge(&mut world, &mut operator);
        assert!(world.groups.values().all(|group| !group.config.names(4)), "{:?}", world.groups);
    }

    fn refuse_successors(world: &mut World, why: Option<&str>) {
        world.pods.values_mut().for_each(|pod| pod.successor_refusal = why.map(str::to_owned));
    }

    #[test]
    fn a_healthy_pod_stays_while_its_successor_would_be_refused() {
        // The refusal comes before the restart has begun, or while the leaderships move.
        for rounds in [0, 1] {
            let (mut world, mut operator) = converged(policy(3, 6, 3));
            world.policy.revision = "too large".into();
            events(&mut world, &mut operator, rounds);
            refuse_successors(&mut world, Some("maximum memory usage per Container is 1Gi"));
            assert!(events(&mut world, &mut operator, 30).contains(&"RolloutStalled"));
            assert!(updated(&world).is_empty());
            assert!(world.objects.values().all(|object| !object.evict_leaders));
            refuse_successors(&mut world, None);
            converge(&mut world, &mut operator);
            assert_eq!(updated(&world), [1, 2, 3]);
        }
    }

    #[test]
    fn a_broken_pod_is_replaced_although_its_successor_would_be_refused() {
        let (mut world, mut operator) = converged(policy(3, 6, 3));
        world.pods.get_mut(&2).unwrap().revision = "bad".into();
        world.tick(3);
        refuse_successors(&mut world, Some("exceeded quota"));
        events(&mut world, &mut operator, 30);
        assert_eq!(updated(&world), [1, 2, 3]);
    }

    #[test]
    fn a_drained_node_gets_the_new_revision_as_well() {
        let (mut world, mut operator) = converged(policy(4, 6, 3));
        world.objects.get_mut(&4).unwrap().drain_requested = true;
        converge(&mut world, &mut operator);
        world.policy.revision = "r2".into();
        converge(&mut world, &mut operator);
        assert!(world.pods.values().all(|pod| pod.revision == "r2"), "{:?}", world.pods);
    }
}
