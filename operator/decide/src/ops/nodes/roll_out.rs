//! Brings a new revision to the nodes, one by one: a node hands its leaderships over, its pod is replaced, and all of
//! its replicas have to catch up before the next node restarts.

use crate::decision::OperationKind::RollOut;
use crate::decision::ProblemKind;
use crate::draft::{Draft, list};
use crate::facts::majority;
use crate::observed::{GroupId, NodeId, Pod, Process};
use crate::ops::Outcome;
use crate::ops::shared::members::successor;
use crate::ops::shared::pods::{is_outdated, pod, restart};
use crate::planted::{Mistake, has};
use crate::step::Step;

pub fn run(draft: &mut Draft) -> Outcome {
    if let Some(node) = current(draft) {
        return resume(draft, node);
    }
    let outdated = outdated(draft);
    let upgrade = &draft.cluster().policy.upgrade;
    let updated = draft.facts.staying().count() - outdated.len();
    if !upgrade.automatic || upgrade.max_nodes.is_some_and(|most| updated >= most as usize) {
        return Outcome::Idle;
    }
    let Some(node) = next(draft, &outdated) else { return Outcome::Idle };
    if let Some(why) = unfit(draft, node) {
        return Outcome::waiting(RollOut, format!("prepare node {node} for its restart"), why);
    }
    let text = format!("move the leaderships off node {node}");
    draft.begin(RollOut, text, Step::SetEvictLeaders { node, evict: true })
}

/// Nodes that stay and whose pod is of another revision.
fn outdated(draft: &Draft) -> Vec<NodeId> {
    let old = |id: &NodeId| pod(draft, *id).is_some_and(|pod| is_outdated(draft, pod));
    draft.facts.staying().filter(old).collect()
}

/// The node whose restart has begun.
fn current(draft: &Draft) -> Option<NodeId> {
    let begun =
        |id: &NodeId| draft.cluster().nodes[id].object.as_ref().is_some_and(|object| object.evict_leaders);
    draft.facts.nodes.keys().copied().find(begun)
}

/// First the nodes that do not serve, then zone by zone, and in a zone the one that leads the fewest groups.
fn next(draft: &Draft, outdated: &[NodeId]) -> Option<NodeId> {
    let rank =
        |id: &NodeId| (draft.facts.nodes[id].serving, draft.facts.zone_of(*id), led(draft, *id).len(), *id);
    outdated.iter().copied().min_by_key(rank)
}

fn led(draft: &Draft, node: NodeId) -> Vec<GroupId> {
    let leads = |id: &GroupId| draft.facts.groups[id].leader.is_some_and(|leader| leader.node == node);
    draft.facts.groups.keys().copied().filter(leads).collect()
}

/// The reason why a node may not restart now, if there is one: something else is unhealthy, or its own state is unknown.
fn unfit(draft: &Draft, node: NodeId) -> Option<String> {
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
    if !draft.memory.moves.is_empty() || facts.groups.values().any(|group| !group.is_at_rest()) {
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
    let hurt = |id: &GroupId| {
        let group = &facts.groups[id];
        let Some(leader) = group.leader else { return true };
        let voters = &leader.config.voters;
        let others = voters.iter().filter(|voter| **voter != node);
        let sick = others.clone().any(|voter| !group.healthy.contains(voter));
        // A group that grows from two voters to three needs both of them.
        let few = voters.len() > 1 && others.count() < majority(voters.len());
        voters.contains(&node) && (sick || few)
    };
    let hurt: Vec<GroupId> = facts.groups.keys().copied().filter(hurt).collect();
    (!hurt.is_empty()).then(|| format!("enough healthy replicas of groups {} on other nodes", list(hurt)))
}

fn resume(draft: &mut Draft, node: NodeId) -> Outcome {
    match pod(draft, node) {
        Some(pod) if !pod.terminating && is_outdated(draft, pod) => take_down(draft, node),
        Some(pod) => bring_back(draft, node, pod),
        None => Outcome::waiting(RollOut, format!("restart node {node}"), "its pod"),
    }
}

/// Moves the leaderships away, and then deletes the pod.
fn take_down(draft: &mut Draft, node: NodeId) -> Outcome {
    if !draft.cluster().policy.upgrade.automatic || draft.facts.nodes[&node].departing {
        let step = Step::SetEvictLeaders { node, evict: false };
        return draft.begin(RollOut, format!("cancel the restart of node {node}"), step);
    }
    if let Some(why) = unfit(draft, node) {
        return Outcome::waiting(RollOut, format!("restart node {node}"), why);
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
        return Outcome::waiting(RollOut, format!("move the leaderships off node {node}"), waiting_for);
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

fn is_over_time(draft: &Draft, node: NodeId) -> bool {
    let since = draft.memory.evicting_since.get(&node).copied().unwrap_or(draft.cluster().now);
    draft.cluster().now >= since + draft.cluster().policy.upgrade.eviction_timeout
}

/// Hands leaderships over to nodes that have restarted already, so that each moves only once. The store would choose any
/// node.
fn hand_over(draft: &mut Draft, node: NodeId, led: &[GroupId]) {
    for &id in led.iter().take(crate::ops::balance::balance_leaders::AT_ONCE) {
        let group = &draft.facts.groups[&id];
        let Some(leader) = group.leader else { continue };
        let updated = |to: &NodeId| {
            let new = pod(draft, *to).is_some_and(|pod| !is_outdated(draft, pod));
            new && *to != node
                && group.healthy.contains(to)
                && draft.facts.picture.sites.get(to).is_some_and(|site| site.leads)
        };
        if let Some(to) = leader.config.voters.iter().copied().find(updated) {
            draft.take(Step::TransferLeader { group: id, leader: node, to });
        } else if let Some(to) = successor(draft, group, leader, node) {
            draft.take(Step::TransferLeader { group: id, leader: node, to });
        }
    }
}

/// Waits until the node is ready and all of its replicas have caught up, and then lets it lead again.
fn bring_back(draft: &mut Draft, node: NodeId, pod: &Pod) -> Outcome {
    let now = draft.cluster().now;
    let upgrade = &draft.cluster().policy.upgrade;
    let behind = |id: &GroupId| {
        let group = &draft.facts.groups[id];
        group
            .leader
            .is_none_or(|leader| leader.config.voters.contains(&node) && !group.healthy.contains(&node))
    };
    let behind: Vec<GroupId> = draft.facts.groups.keys().copied().filter(behind).collect();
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
    Outcome::waiting(RollOut, format!("bring node {node} back"), what)
}

#[cfg(test)]
mod tests {
    use crate::simulation::{policy, settle, settled};

    #[test]
    fn a_drained_node_gets_the_new_revision_as_well() {
        let (mut world, mut operator) = settled(policy(4, 6, 3));
        world.objects.get_mut(&4).unwrap().drain_requested = true;
        settle(&mut world, &mut operator);
        world.policy.revision = "r2".into();
        settle(&mut world, &mut operator);
        assert!(world.pods.values().all(|pod| pod.revision == "r2"), "{:?}", world.pods);
    }
}
