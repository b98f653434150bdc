//! Proposes and carries out recoveries of groups without a quorum: the only operation that can lose data.
//!
//! The first revival changes the hash of the current proposal. So an approval only stores the proposal in the status,
//! and steps follow once a later reconcile reads it from there.

use crate::decision::OperationKind::Repair;
use crate::draft::{Draft, list, nodes};
use crate::facts::Facts;
use crate::observed::{Cluster, GroupId, NodeId, Origin};
use crate::ops::OperationState;
use crate::planted::{Mistake, has};
use crate::recovery::{Phase, Recovery, RecoveryStatus, Source};
use crate::step::Step;

/// Maximum number of groups that are revived in one reconcile. A node revives one at a time.
const AT_ONCE: usize = 8;

pub fn run(draft: &mut Draft) -> OperationState {
    let all = &draft.cluster().recoveries;
    let mut running = all.iter().find(|(_, it)| it.status.phase == Phase::Running).map(|(name, _)| name);
    let mut state = OperationState::Idle;
    for (name, recovery) in all {
        let status = match (recovery.status.phase, running) {
            (Phase::Completed, _) => continue,
            (Phase::Running, _) => carry_out(draft, recovery),
            (_, Some(other)) => {
                pending(format!("the recovery {other} is running; wait for it, or delete it"))
            }
            (_, None) => propose(draft.facts, recovery),
        };
        if status.phase == Phase::Running {
            running = Some(name);
            state = OperationState::working(Repair, format!("recovery {name}: {}", status.message));
        }
        draft.recoveries.insert(name.clone(), status);
    }
    state
}

fn pending(message: String) -> RecoveryStatus {
    RecoveryStatus { message, ..RecoveryStatus::default() }
}

fn propose(facts: &Facts, recovery: &Recovery) -> RecoveryStatus {
    if let Some(why) = obstacle(facts, &recovery.lost) {
        return pending(why);
    }
    let proposal = recovery.current.clone();
    let rest = unrecoverable_groups(facts);
    let (phase, text) = match &recovery.approved {
        _ if proposal.revivals.is_empty() => return pending(format!("there is no group to revive{rest}")),
        Some(hash) if *hash == proposal.hash || has(Mistake::AnyHashApproves) => (Phase::Running, "approved"),
        Some(_) => (Phase::ProposalReady, "the approval is for another proposal; review this one"),
        None => (Phase::ProposalReady, "acknowledged writes may be lost; review the proposal"),
    };
    let unknown = if facts.is_catalog_unknown() {
        "; the catalog cannot be read, so the lost nodes may have the last copy of further shards"
    } else {
        ""
    };
    RecoveryStatus { phase, proposal, message: format!("{text}{rest}{unknown}") }
}

/// Why newer data than that of the proposal may still exist.
fn obstacle(facts: &Facts, lost: &[NodeId]) -> Option<String> {
    let cluster = facts.cluster;
    let may_have_data = |id: &&NodeId| {
        let is_known = facts.nodes.get(id).is_some_and(|node| node.joined || node.blank);
        !is_known && !lost.contains(id) && !facts.has_tombstone(**id)
    };
    let with_volume =
        cluster.nodes.iter().filter(|(_, node)| node.volume.as_ref().is_some_and(|it| !it.retired));
    let mut all = facts.nodes.keys().chain(&facts.former_members).chain(with_volume.map(|(id, _)| id));
    if let Some(id) = all.find(may_have_data) {
        return Some(format!(
            "node {id} does not answer with its data; bring it back, or add it to spec.lostNodes"
        ));
    }
    let mut replicas = cluster.groups.values().flat_map(|group| &group.replicas);
    if let Some((id, _)) = replicas.find(|(_, it)| it.end.generation == 0 && it.failure.is_none()) {
        return Some(format!("node {id} is older than 0.20.0; raise spec.version, and delete its pod"));
    }
    // If any node still reaches a supposedly lost node, a tombstone would shut down a live one.
    let is_reached = |id: &NodeId| {
        let mut stores = cluster.nodes.values().filter_map(|node| node.store.answer());
        let by = stores.find(|store| store.reaches.contains(id))?.node_id;
        Some(format!("node {by} reaches node {id}, so that is not lost"))
    };
    lost.iter().find_map(|id| why_not_lost(cluster, *id).or_else(|| is_reached(id)))
}

fn why_not_lost(cluster: &Cluster, id: NodeId) -> Option<String> {
    if id >= cluster.identity.next_node_id {
        return Some(format!("the cluster never had a node {id}; correct spec.lostNodes"));
    }
    let node = cluster.nodes.get(&id)?;
    match node.store.answer() {
        Some(store) => store.cluster_id.as_ref().map(|_| format!("node {id} answers, so it is not lost")),
        // A claim that is being deleted stays as long as its pod, which may serve on a machine without contact.
        None => node.volume.as_ref().filter(|volume| !volume.lost && !volume.retired).map(|_| {
            let pod = format!("{}-{id}", cluster.name);
            format!(
                "the volume of node {id} may come back; if its data is gone for good and its process has stopped, \
                 delete the claim data-{pod} and the pod {pod}"
            )
        }),
    }
}

/// The end of the status message, which names the groups that no recovery can revive.
fn unrecoverable_groups(facts: &Facts) -> String {
    let is_gone = |id: &GroupId| {
        !facts.groups[id].group.is_some_and(|it| it.replicas.values().any(|it| it.is_usable()))
    };
    match list(facts.without_leader().map(|(id, _)| id).filter(is_gone)).as_str() {
        "" => String::new(),
        ids => format!("; no usable replica of groups {ids} is left: restore them from a backup"),
    }
}

fn carry_out(draft: &mut Draft, recovery: &Recovery) -> RecoveryStatus {
    let mut status = recovery.status.clone();
    let mut left = Vec::new();
    for revival in status.proposal.revivals.iter_mut().filter(|revival| !revival.is_done) {
        let group = draft.cluster().groups.get(&revival.source.group);
        let origin = Origin::Revival(revival.source.end.generation);
        revival.is_done = group.is_some_and(|group| group.replicas.values().any(|it| it.origin == origin));
        if revival.is_done {
            draft.warn("GroupRevived", revival.given_up.clone());
        } else if group.is_none_or(|group| group.leader.is_none()) {
            left.push(revival.source);
        }
    }
    let (phase, next) = if left.is_empty() {
        finish(draft.facts, recovery)
    } else {
        (Phase::Running, revive(draft, recovery, left))
    };
    let revivals = &status.proposal.revivals;
    let done = revivals.iter().filter(|revival| revival.is_done).count();
    RecoveryStatus { phase, message: format!("{done} of {} groups revived{next}", revivals.len()), ..status }
}

/// Revives the groups whose approved source is still the best one. Returns the end of the message.
fn revive(draft: &mut Draft, recovery: &Recovery, left: Vec<Source>) -> String {
    if let Some(why) = obstacle(draft.facts, &recovery.lost) {
        return format!("; {why}");
    }
    let (same, changed): (Vec<Source>, Vec<Source>) =
        left.into_iter().partition(|source| recovery.current.has(source) || has(Mistake::ShorterLogTaken));
    if !same.is_empty() && !fence_lost_nodes(draft, &recovery.lost) {
        return "; the lost nodes get tombstones".to_owned();
    }
    for source in same.into_iter().take(AT_ONCE) {
        let lost = recovery.lost.clone();
        let proposal = recovery.status.proposal.hash.clone();
        draft.take(Step::ReviveGroup { source, lost, proposal });
    }
    // A replica also looks different while its node revives it, so this is not final.
    match list(changed.iter().map(|source| source.group)).as_str() {
        "" => String::new(),
        ids => format!(
            "; groups {ids} are not as approved; if that lasts, delete this recovery and create another one"
        ),
    }
}

/// Fences the lost nodes, which could otherwise come back together and serve the old data: gives all other nodes
/// tombstones of them. Returns whether all tombstones were already there.
fn fence_lost_nodes(draft: &mut Draft, lost: &[NodeId]) -> bool {
    let mut is_done = true;
    for (&node, _) in draft.facts.nodes.iter().filter(|(_, node)| node.joined) {
        let store = draft.cluster().nodes[&node].store.answer();
        for &dead in lost.iter().filter(|dead| store.is_some_and(|store| !store.tombstones.contains(dead))) {
            draft.take(Step::TombstoneLost { node, dead });
            is_done = false;
        }
    }
    is_done
}

/// Waits until the other operations have removed the nodes with a tombstone.
fn finish(facts: &Facts, recovery: &Recovery) -> (Phase, String) {
    if !facts.all_confirmed() {
        let rest = if recovery.current.revivals.is_empty() {
            unrecoverable_groups(facts)
        } else {
            "; more groups have no quorum: create another recovery".to_owned()
        };
        return if rest.is_empty() || obstacle(facts, &recovery.lost).is_some() {
            (Phase::Running, "; waiting for a leader of every group".to_owned())
        } else {
            (Phase::Completed, rest)
        };
    }
    let remains = |id: &NodeId| facts.nodes.contains_key(id) && facts.has_tombstone(*id);
    let left: Vec<NodeId> = recovery.lost.iter().copied().filter(remains).collect();
    if left.is_empty() {
        (Phase::Completed, String::new())
    } else {
        (Phase::Running, format!("; removing {}", nodes(left)))
    }
}
