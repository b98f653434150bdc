//! The condition `Intact`: no replica that answers is damaged or disputed, and no node has a quarantined state.

use super::{condition, is_silent};
use crate::decision::{Condition, Truth};
use crate::draft::{Draft, list, nodes};
use crate::observed::{Doubt, Group, GroupId, NodeId, Replica};
use std::collections::BTreeMap;

/// A reason and a message.
type Found = (&'static str, String);

pub(super) fn intact(draft: &Draft) -> Condition {
    let with_status = |status, reason, message: String| condition("Intact", status, reason, message);
    if draft.cluster().identity.bootstrapped && is_silent(draft) {
        return with_status(Truth::Unknown, "StoreUnreachable", "no node answers the operator".into());
    }
    match fault(draft).or_else(|| quarantined(draft)) {
        Some((reason, message)) => with_status(Truth::False, reason, message),
        None => with_status(Truth::True, "NoDamageFound", String::new()),
    }
}

/// The most serious finding about the state of replicas.
pub(super) fn fault(draft: &Draft) -> Option<Found> {
    let groups = &draft.cluster().groups;
    let named = |is_affected: fn(&Group) -> bool| {
        let ids: Vec<&GroupId> =
            groups.iter().filter(|(_, group)| is_affected(group)).map(|(id, _)| id).collect();
        (!ids.is_empty()).then(|| format!("group{} {}", if ids.len() == 1 { "" } else { "s" }, list(ids)))
    };
    let dtkv = dtkv(draft);
    if let Some(named) = named(Group::has_rivals) {
        let message = format!(
            "replicas of {named} have different origins, and each may be the last copy of its data: {}; none is \
             moved or destroyed; delete the volume claims and pods of the nodes whose data you give up",
            rivals(draft)
        );
        return Some(("RivalReplicas", message));
    }
    if let Some(named) = named(has_only_damage) {
        let message = format!(
            "every replica of {named} that answers is damaged; bring the others back, or choose the state to keep: \
             {dtkv} group repair GROUP --from NODE"
        );
        return Some(("NoSoundReplica", message));
    }
    if let Some(named) = named(Group::is_disputed) {
        let message = format!(
            "the replicas of {named} differ, and no majority agrees; they serve only stale reads, and are not moved \
             or restarted until you choose the state to keep: {dtkv} group repair GROUP --from NODE"
        );
        return Some(("ReplicasDisputed", message));
    }
    let named = named(|group| group.members().any(|(_, replica)| damage(replica).is_some()))?;
    let mut members = groups.values().flat_map(Group::members);
    let (node, why) = members.find_map(|(node, replica)| Some((node, damage(replica)?)))?;
    let message = format!(
        "damaged replicas of {named} serve nothing until they have copied the state of a sound one; if this lasts, \
         free disk space or remove states with dtkv set-aside rm; node {node} reports: {why}"
    );
    Some(("ReplicasDamaged", message))
}

/// Names the nodes of each generation, for the first group that has rival generations.
fn rivals(draft: &Draft) -> String {
    let group = draft.cluster().groups.values().find(|group| group.has_rivals());
    let mut sides: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
    for (node, replica) in group.into_iter().flat_map(|group| &group.replicas) {
        sides.entry(replica.end.generation).or_default().push(*node);
    }
    Vec::from_iter(sides.into_values().map(nodes)).join(" against ")
}

fn damage(replica: &Replica) -> Option<&str> {
    if let Some(Doubt::Damaged(why)) = &replica.doubt { Some(why) } else { None }
}

fn has_only_damage(group: &Group) -> bool {
    let mut running =
        group.members().filter(|(_, replica)| replica.failure.is_none() || replica.is_unloaded).peekable();
    running.peek().is_some() && running.all(|(_, replica)| damage(replica).is_some())
}

fn quarantined(draft: &Draft) -> Option<Found> {
    let all = &draft.cluster().nodes;
    let has_quarantined_states =
        |id: &NodeId| all[id].store.answer().is_some_and(|store| store.states_set_aside > 0);
    let keeping: Vec<NodeId> = all.keys().copied().filter(has_quarantined_states).collect();
    (!keeping.is_empty()).then(|| {
        let message = format!(
            "repairs have set states aside on {}; damage spreads by snapshot, so they may have keys that their groups \
             have lost; check and remove them: {} set-aside ls",
            nodes(keeping),
            dtkv(draft)
        );
        ("StatesSetAside", message)
    })
}

/// The command that runs `dtkv` against this cluster.
fn dtkv(draft: &Draft) -> String {
    format!("kubectl dtkv connect {} -- dtkv", draft.cluster().name)
}
