//! Checks of steps that stop, remove or relocate a node.

use super::{Invariant, Violation, ensure, has_tombstone, leaders};
use crate::keyspace::Catalog;
use crate::observed::{Cluster, Config, GroupId, Node, NodeId, Pod, Process};
use crate::step::{PodDeletion, Step};

fn object_is_offline(node: &Node) -> bool {
    node.object.as_ref().is_some_and(|object| object.offline)
}

/// Whether Kubernetes reports the node's pod as ready.
fn runs(node: &Node) -> bool {
    node.pod.as_ref().is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating)
}

/// Whether the node's process may be running, even if Kubernetes reports its pod as not ready.
pub(super) fn may_serve(node: &Node) -> bool {
    let may = node.pod.as_ref().is_some_and(|pod| !pod.terminating && pod.process != Process::Absent);
    may || runs(node)
}

/// Whether the node's claim is being deleted and may have data, which its pod still keeps.
pub(super) fn is_on_deleted_claim(node: &Node) -> bool {
    let was_used = node.object.as_ref().is_some_and(|it| it.adopted || it.recorded.incarnation.is_some());
    was_used && node.is_claim_terminating() && node.pod.as_ref().is_some_and(Pod::keeps_its_volume)
}

/// Whether the node's disk is lost or is not the recorded one.
fn has_lost_its_disk(node: &Node) -> bool {
    let Some(object) = &node.object else { return false };
    let recorded = &object.recorded;
    let other = match (&recorded.incarnation, node.store.answer()) {
        (Some(recorded), Some(store)) => *recorded != store.incarnation,
        _ => false,
    };
    let gone = match (&node.volume, &recorded.volume) {
        (None, recorded) => recorded.is_some() || object.adopted,
        (Some(volume), Some(recorded)) => volume.lost || *recorded != volume.uid,
        (Some(volume), None) => volume.lost,
    };
    other || gone || node.is_claim_terminating() && !is_on_deleted_claim(node)
}

/// Whether a node was ever part of the cluster, and was not given up after the loss of its disk.
fn counts(node: &Node) -> bool {
    let recorded = node.object.as_ref().is_some_and(|object| object.recorded.incarnation.is_some());
    let retired = node.volume.as_ref().is_some_and(|volume| volume.retired);
    recorded && !retired && !(object_is_offline(node) && has_lost_its_disk(node))
}

/// Whether a node that does not answer may come back with replicas.
pub(super) fn may_hide_replicas(cluster: &Cluster) -> bool {
    let mut silent = cluster.nodes.iter().filter(|(_, node)| node.store.answer().is_none());
    silent.any(|(id, node)| counts(node) && !has_lost_its_disk(node) && !has_tombstone(cluster, *id))
}

/// I3: one node restarts at a time, and only the pods of nodes that never joined are withdrawn.
pub fn one_node_down(cluster: &Cluster, before: &[Step], step: &Step) -> Result<(), Violation> {
    if let Step::DeletePod { node, why: PodDeletion::Withdrawn, .. } = step {
        return ensure(has_never_joined(cluster, *node), Invariant::I3, || {
            format!("{step}: it may have joined")
        });
    }
    let Step::DeletePod { node, why: PodDeletion::Restart, .. } = step else { return Ok(()) };
    let another =
        before.iter().any(|other| matches!(other, Step::DeletePod { why: PodDeletion::Restart, .. }));
    ensure(!another, Invariant::I3, || format!("{step}: another node is restarted at the same time"))?;
    if !cluster.nodes.get(node).is_some_and(may_serve) {
        return Ok(());
    }
    let down = |(id, other): &(&NodeId, &Node)| *id != node && counts(other) && !runs(other);
    let down = cluster.nodes.iter().find(down);
    ensure(down.is_none(), Invariant::I3, || {
        format!("{step}: node {} is down", down.map_or(0, |(id, _)| *id))
    })
}

fn has_never_joined(cluster: &Cluster, id: NodeId) -> bool {
    let Some(node) = cluster.nodes.get(&id) else { return false };
    node.object.as_ref().is_some_and(|object| object.recorded.incarnation.is_none())
        && node.store.answer().is_none_or(|store| store.replicas == 0)
        && !leaders(cluster).any(|leader| leader.config.names(id))
}

/// Checks that all groups have a confirmed leader, and that the node is a member of none.
fn named_nowhere(cluster: &Cluster, node: NodeId, step: &Step) -> Result<(), Violation> {
    let require = |holds, group: GroupId, why: &str| {
        ensure(holds, Invariant::I4, || format!("{step}: group {group} {why}"))
    };
    ensure(cluster.catalog != Catalog::Unreadable, Invariant::I4, || {
        format!("{step}: the catalog cannot be read")
    })?;
    for group in cluster.maintained() {
        let leader = cluster.groups.get(&group).and_then(|group| group.leader.as_ref());
        require(leader.is_some(), group, "has no confirmed leader")?;
        require(!leader.is_some_and(|leader| leader.config.names(node)), group, "names it")?;
    }
    ensure(cluster.identity.layout.is_none(), Invariant::I4, || format!("{step}: groups are being created"))
}

/// I4: a node is removed only after it has left all groups and has no replica.
pub fn removed_only_when_empty(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I4, || format!("{step}: {why}"));
    let (id, is_early) = match step {
        Step::Tombstone { dead: node, .. } | Step::DeleteVolume { node, .. } => (*node, true),
        Step::DeletePod { node, why: PodDeletion::Removal, .. }
        | Step::RetireVolume { node, .. }
        | Step::DeleteNode { node } => (*node, false),
        _ => return Ok(()),
    };
    let Some(node) = cluster.nodes.get(&id) else { return require(false, "there is no such node") };
    let retired = node.volume.as_ref().is_some_and(|volume| volume.retired);
    // Terminating objects remain until their machine is back, so the removal does not wait for them.
    let has_pod = node.pod.as_ref().is_some_and(|pod| !pod.terminating);
    let has_volume = node.volume.as_ref().is_some_and(|volume| !volume.retired && !volume.terminating);
    require(!has_pod || is_early || matches!(step, Step::DeletePod { .. }), "its pod is still there")?;
    if let Step::DeleteNode { .. } = step {
        require(!has_volume, "its volume is still there")?;
        if retired {
            return Ok(());
        }
    }
    require(object_is_offline(node), "it is not to be drained")?;
    named_nowhere(cluster, id, step)?;
    let has_say = |node: &Node| {
        let retired = node.volume.as_ref().is_some_and(|volume| volume.retired);
        node.object.is_some() && !retired && !has_lost_its_disk(node)
    };
    let joined = cluster.nodes.iter().filter(|(other, node)| **other != id && has_say(node));
    let mut joined = joined
        .filter_map(|(_, other)| other.store.answer())
        .filter(|store| store.cluster_id.is_some() && store.cluster_id == cluster.identity.cluster_id);
    let mut forgotten = || joined.all(|store| store.tombstones.contains(&id));
    require(is_early || forgotten(), "not every node that answers has a tombstone of it")?;
    require(has_nothing(cluster, id, node), "it may still have replicas")
}

/// Whether a node can be treated as empty: it reports no replica, has lost its disk, never had a replica, was down for
/// as long as the user's policy demands, is down with a deleted claim, or has a tombstone, which it got only because it
/// was empty.
fn has_nothing(cluster: &Cluster, id: NodeId, node: &Node) -> bool {
    let Some(object) = &node.object else { return false };
    let recorded = &object.recorded;
    if let Some(store) = node.store.answer()
        && !has_lost_its_disk(node)
        && store.node_id == id
        && recorded.incarnation.as_ref().is_none_or(|known| *known == store.incarnation)
    {
        return store.replicas == 0;
    }
    let blank = recorded.incarnation.is_none() && !object.adopted;
    let noted = cluster.memory.down_since.get(&id).copied();
    let since = noted.into_iter().chain(node.pod.as_ref().and_then(|pod| pod.unready_since)).min();
    let away = since.is_some_and(|since| cluster.now >= since + cluster.policy.recovery.node_down);
    let is_given_up = node.is_claim_terminating() && !runs(node);
    has_lost_its_disk(node) || blank || away || is_given_up || has_tombstone(cluster, id)
}

/// I7: nothing is removed while most other nodes do not answer.
pub fn unknown_is_not_absent(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let about = match step {
        // The deletion of its claim has decided that the node leaves, whoever answers.
        Step::SetOffline { node, .. } if cluster.nodes.get(node).is_some_and(is_on_deleted_claim) => {
            return Ok(());
        }
        Step::Tombstone { dead, .. } => *dead,
        Step::DeleteVolume { node, .. }
        | Step::RetireVolume { node, .. }
        | Step::DestroyReplica { node, .. }
        | Step::SetOffline { node, offline: true }
        | Step::DeletePod { node, why: PodDeletion::Removal, .. } => *node,
        Step::DeletePod { node, why: PodDeletion::Restart, .. } => {
            let Some(pod) = cluster.nodes.get(node).and_then(|node| node.pod.as_ref()) else { return Ok(()) };
            let is_in_contact = pod.ready_since.is_some() || pod.process != Process::Unknown;
            ensure(is_in_contact, Invariant::I7, || {
                format!("{step}: its machine is out of contact, and it may serve")
            })?;
            if pod.process == Process::Absent {
                return Ok(());
            }
            *node
        }
        _ => return Ok(()),
    };
    let others = cluster.nodes.iter().filter(|(id, _)| **id != about && !has_tombstone(cluster, **id));
    let members = others.map(|(_, node)| node).filter(|node| counts(node) && !has_lost_its_disk(node));
    let (answered, silent): (Vec<_>, Vec<_>) = members.partition(|node| node.store.answer().is_some());
    ensure(answered.len() > silent.len() || silent.is_empty(), Invariant::I7, || {
        format!("{step}: {} of {} other nodes do not answer", silent.len(), answered.len() + silent.len())
    })
}

/// I9: every step names the object or the configuration that it was decided on.
pub fn names_its_object(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require =
        |holds| ensure(holds, Invariant::I9, || format!("{step}: it was decided on something else"));
    match step {
        Step::DeletePod { node, uid, why } => {
            let pod = cluster.nodes.get(node).and_then(|node| node.pod.as_ref());
            require(pod.is_some_and(|pod| pod.uid == *uid && !uid.is_empty()))?;
            let waits = pod.is_some_and(|pod| pod.unplaced_since.is_some() && pod.process == Process::Absent);
            require(*why != PodDeletion::Misplaced || waits)
        }
        Step::DeleteVolume { node, uid }
        | Step::RetireVolume { node, uid }
        | Step::RecordVolume { node, uid } => {
            let volume = cluster.nodes.get(node).and_then(|node| node.volume.as_ref());
            require(volume.is_some_and(|volume| volume.uid == *uid && !uid.is_empty()))
        }
        Step::SetZone { node, zone } => {
            let Some(node) = cluster.nodes.get(node) else { return require(false) };
            require(is_zone_for(node, zone))
        }
        Step::DestroyReplica { node, group, removed_at } => {
            let Some(group) = cluster.groups.get(group) else { return require(false) };
            let fits = |config: &Config| {
                config.committed
                    && config.outgoing.is_empty()
                    && config.index == *removed_at
                    && !config.names(*node)
            };
            require(
                group.leader.as_ref().is_some_and(|leader| fits(&leader.config))
                    && group.replicas.contains_key(node),
            )
        }
        _ => Ok(()),
    }
}

/// Whether a node may be assigned this zone. A bound volume decides. Otherwise a node without a zone gets the one that
/// its pod runs in, and a new node may start in any zone that its volume allows.
fn is_zone_for(node: &Node, zone: &String) -> bool {
    let Some(object) = &node.object else { return false };
    let volume = node.volume.as_ref();
    if let Some(bound_to) = volume.and_then(|volume| volume.zone.as_ref()) {
        return bound_to == zone;
    }
    if let Some(runs_in) = node.pod.as_ref().and_then(|pod| pod.zone.as_ref()) {
        return object.zone.is_none() && runs_in == zone;
    }
    let is_new = object.recorded.incarnation.is_none() && !object.adopted && !may_serve(node);
    is_new && volume.is_none_or(|volume| volume.zones.is_empty() || volume.zones.contains(zone))
}

/// I11: no node restarts while a replica moves.
pub fn one_operation_at_a_time(cluster: &Cluster, before: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I11, || format!("{step}: {why}"));
    let restarts = |step: &Step| match step {
        Step::DeletePod { node, why: PodDeletion::Restart, .. } => {
            cluster.nodes.get(node).is_some_and(may_serve)
        }
        _ => false,
    };
    let adds = |step: &Step| matches!(step, Step::AddLearner { .. });
    if restarts(step) {
        let mut configs = leaders(cluster).map(|leader| &leader.config);
        let at_rest = configs
            .all(|config| config.learners.is_empty() && config.outgoing.is_empty() && config.committed);
        require(at_rest, "members of a group are being changed")?;
        return require(!before.iter().any(adds), "a move begins at the same time");
    }
    require(!adds(step) || !before.iter().any(restarts), "a node is restarted at the same time")
}

/// I12: a pod of the current revision is not restarted.
pub fn same_revision_same_pod(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let Step::DeletePod { node, why: PodDeletion::Restart, .. } = step else { return Ok(()) };
    let pod = cluster.nodes.get(node).and_then(|node| node.pod.as_ref());
    let outdated = pod.is_some_and(|pod| pod.revision != cluster.policy.revision);
    ensure(outdated, Invariant::I12, || format!("{step}: its pod is as wanted"))
}
