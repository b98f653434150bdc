//! The condition `Ready`: the cluster serves and is as specified. Helm, Flux and `kubectl wait` wait for it. So it
//! ignores whatever may last forever without harm to clients: balance, plans that wait for an approval, nodes that
//! were drained on request, added nodes that wait for a machine, updates that the user carries out. A paused cluster is
//! ready if it is as specified; otherwise the message names the pause as the cause.

use super::condition;
use crate::decision::{Condition, ProblemKind, Truth};
use crate::draft::{Draft, list, nodes};
use crate::observed::NodeId;
use dtkv_client::keyspace::CATALOG_GROUP;

/// A difference from the specification, as a reason and a sentence.
type Unfinished = (&'static str, String);

pub(super) fn ready(draft: &Draft, available: &Condition) -> Condition {
    let with_status = |status, reason, message: String| condition("Ready", status, reason, message);
    if available.status != Truth::True {
        return with_status(available.status, available.reason, available.message.clone());
    }
    if refuses_writes(draft) {
        return with_status(
            Truth::False,
            "WritesRefused",
            "every group refuses writes, because nodes are full".into(),
        );
    }
    let (silent, away): (Vec<NodeId>, Vec<NodeId>) =
        not_serving(draft).into_iter().partition(|id| draft.cluster().nodes[id].is_ready_but_silent());
    let missing =
        (!away.is_empty()).then(|| ("NodesNotReady", format!("waiting for {} to be ready", nodes(away))));
    let unfinished = problem(draft, ProblemKind::VolumesDeleted)
        .or_else(|| storage_class(draft))
        .or(missing)
        .or_else(|| size(draft))
        .or_else(|| groups(draft))
        .or_else(|| pods(draft))
        .or_else(|| volumes(draft));
    match unfinished {
        Some((_, what)) if draft.cluster().policy.paused => {
            with_status(Truth::False, "Paused", format!("{what}; spec.paused stops the operator"))
        }
        Some((reason, what)) => with_status(Truth::False, reason, what),
        None if !silent.is_empty() => {
            with_status(Truth::Unknown, "NodesSilent", format!("no answer from {}", nodes(silent)))
        }
        None => with_status(Truth::True, "AsSpecified", as_specified(draft)),
    }
}

fn as_specified(draft: &Draft) -> String {
    let kept = draft.facts.wanted_nodes();
    let least = draft.cluster().policy.nodes as usize;
    let mut message = "all groups have a leader, and all nodes are as specified".to_owned();
    if kept > least {
        message += &format!(
            "; spec.autoscale keeps {kept} nodes although spec.nodes is {least}, until you lower maxNodes"
        );
    }
    message
}

/// Whether every group refuses writes. One full voter is enough to stop the writes of its group.
fn refuses_writes(draft: &Draft) -> bool {
    let placement_input = &draft.facts.placement_input;
    let is_full =
        |node: &NodeId| placement_input.nodes.get(node).is_some_and(|node_input| node_input.is_full);
    let mut groups = placement_input.groups.iter().filter(|(id, _)| **id != CATALOG_GROUP).peekable();
    groups.peek().is_some() && groups.all(|(_, group)| group.voters.iter().any(is_full))
}

/// The nodes that stay, and that the specification cannot do without.
fn required(draft: &Draft) -> Vec<NodeId> {
    let optional = draft.facts.optional_nodes();
    draft.facts.staying().filter(|id| !optional.contains(id)).collect()
}

/// The problem that prevents a change, as the reason of the condition.
fn problem(draft: &Draft, problem: ProblemKind) -> Option<Unfinished> {
    draft.problems.get(&problem).map(|text| (problem.reason(), text.clone()))
}

fn not_serving(draft: &Draft) -> Vec<NodeId> {
    let serves = |id: &NodeId| draft.facts.nodes[id].serving || draft.facts.nodes[id].offline;
    required(draft).into_iter().filter(|id| !serves(id)).collect()
}

fn storage_class(draft: &Draft) -> Option<Unfinished> {
    let old: Vec<NodeId> = draft.facts.of_earlier_class().collect();
    let in_progress = || {
        let text = format!("waiting for {} to be replaced for spec.storage", nodes(old.iter().copied()));
        ("ChangingStorageClass", text)
    };
    (!old.is_empty()).then(|| problem(draft, ProblemKind::StorageChangeBlocked).unwrap_or_else(in_progress))
}

fn size(draft: &Draft) -> Option<Unfinished> {
    let there = draft.facts.nodes.len();
    let wanted = draft.facts.wanted_nodes();
    let blocked =
        problem(draft, ProblemKind::NodesNeverServed).or_else(|| problem(draft, ProblemKind::ScaleInBlocked));
    let in_progress = || {
        let mut text = format!("the cluster has {there} nodes, and {wanted} are specified");
        let departing = draft.facts.nodes.iter().filter(|(_, node)| node.departing);
        let departing: Vec<NodeId> = departing.map(|(id, _)| *id).collect();
        if !departing.is_empty() {
            text += &format!("; waiting for {} to be removed", nodes(departing));
        }
        ("Scaling", text)
    };
    (there != wanted || draft.facts.staying().count() != wanted).then(|| blocked.unwrap_or_else(in_progress))
}

fn groups(draft: &Draft) -> Option<Unfinished> {
    let made = draft.cluster().identity.groups;
    let policy = &draft.cluster().policy;
    if made < policy.groups {
        let in_progress = || ("AddingGroups", format!("{made} of {} groups exist", policy.groups));
        let blocked = problem(draft, ProblemKind::CannotPlaceGroups);
        return Some(blocked.unwrap_or_else(in_progress));
    }
    let voters =
        |group: &crate::facts::GroupFacts| group.leader.map_or(0, |leader| leader.config.voters.len());
    let others = draft.facts.groups.iter().filter(|(_, group)| voters(group) != policy.replicas as usize);
    let others: Vec<u32> = others.map(|(id, _)| *id).collect();
    let text = || format!("groups {} do not have {} replicas yet", list(&others), policy.replicas);
    (!others.is_empty()).then(|| ("ChangingReplicas", text()))
}

/// Reports an unfinished rollout. Outdated pods do not count if the user restarts them, or if enough are updated for
/// `upgrade.max_nodes`.
fn pods(draft: &Draft) -> Option<Unfinished> {
    let policy = &draft.cluster().policy;
    let revision = |id: &NodeId| draft.cluster().nodes[id].pod.as_ref().map(|pod| &pod.revision);
    let is_updated = |id: &NodeId| revision(id) == Some(&policy.revision) || draft.facts.keeps_its_pod(*id);
    let (updated, outdated): (Vec<NodeId>, Vec<NodeId>) = required(draft).into_iter().partition(is_updated);
    let most = policy.upgrade.max_nodes.map_or(usize::MAX, |most| most as usize);
    let is_due = policy.upgrade.automatic && !outdated.is_empty() && updated.len() < most;
    let stalled = problem(draft, ProblemKind::RolloutStalled);
    let in_progress = || {
        ("RollingUpdate", format!("waiting for {} to restart with the latest specification", nodes(outdated)))
    };
    is_due.then(|| stalled.unwrap_or_else(in_progress))
}

fn volumes(draft: &Draft) -> Option<Unfinished> {
    let bytes = draft.cluster().policy.volume_bytes;
    let is_small = |id: &NodeId| {
        let volume = draft.cluster().nodes[id].volume.as_ref();
        volume.is_some_and(|volume| volume.capacity > 0 && volume.capacity < bytes)
    };
    let small: Vec<NodeId> = draft.facts.staying().filter(is_small).collect();
    let in_progress =
        || format!("volumes of {} are smaller than spec.storage.size", nodes(small.iter().copied()));
    let text = || draft.problems.get(&ProblemKind::VolumeCannotGrow).cloned().unwrap_or_else(in_progress);
    (!small.is_empty()).then(|| ("ResizingVolumes", text()))
}
