//! Invariants on what may happen only once: the use of node ids and disks (I5), and the creation of the cluster and its
//! numbered groups (I6). Also those that limit the operator's authority: it never writes the spec (I10), yields to a
//! higher epoch (I13), guards its calls to the store (I14), and leaves a cluster alone that is being deleted (I15).

use super::{Invariant, Violation, ensure, has_tombstone};
use crate::observed::{Cluster, LayoutRecord, Node, NodeId};
use crate::step::Step;
use dtkv_client::keyspace::CATALOG_GROUP;
use std::collections::BTreeSet;

/// I5: node ids are never reused, and a node never returns with an empty disk.
pub fn ids_and_disks_are_used_once(cluster: &Cluster, before: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I5, || format!("{step}: {why}"));
    let id = match step {
        Step::CreateNode { node, .. } => {
            let twice = before
                .iter()
                .any(|other| matches!(other, Step::CreateNode { node: other, .. } if other == node));
            let next = cluster.identity.next_node_id;
            require(next > 0 && *node >= next && !twice, "the id was used before")?;
            *node
        }
        Step::RecordNextNodeId { next } => {
            require(*next > cluster.identity.next_node_id, "ids would be reused")?;
            return require(cluster.nodes.keys().all(|id| id < next), "ids in use would be assigned again");
        }
        Step::AdoptNode { node, .. }
        | Step::CreateVolume { node }
        | Step::CreatePod { node }
        | Step::RecordVolume { node, .. }
        | Step::RecordIncarnation { node, .. }
        | Step::Join { node }
        | Step::SetOffline { node, offline: false } => *node,
        Step::AddNodes { others, .. } => {
            return require(
                !others.iter().any(|node| has_tombstone(cluster, *node)),
                "a removed node would return",
            );
        }
        _ => return Ok(()),
    };
    // A removed node may be adopted, because its remains need an object for the removal to finish.
    let adopts = matches!(step, Step::AdoptNode { .. });
    require(adopts || !has_tombstone(cluster, id), "the node was removed")?;
    match cluster.nodes.get(&id) {
        Some(node) => keeps_its_disk(id, node, before, step),
        None => require(matches!(step, Step::CreateNode { .. }), "there is no such node"),
    }
}

/// Checks that a step leaves a node with the disk that it has always had.
fn keeps_its_disk(id: NodeId, node: &Node, before: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I5, || format!("{step}: {why}"));
    let recorded = node.object.as_ref().map(|object| &object.recorded);
    let usable = node.volume.as_ref().filter(|volume| !volume.lost && !volume.terminating && !volume.retired);
    match step {
        Step::CreateNode { .. } => require(false, "the id is in use"),
        Step::AdoptNode { .. } => {
            require(node.object.is_none() && usable.is_some(), "there is nothing to adopt")
        }
        Step::CreateVolume { .. } => {
            let has_no_recorded_disk =
                recorded.is_some_and(|recorded| recorded.volume.is_none() && recorded.incarnation.is_none());
            // An adopted node may have had a disk of which nothing is recorded.
            let is_adopted = node.object.as_ref().is_some_and(|object| object.adopted);
            require(
                has_no_recorded_disk && !is_adopted && node.volume.is_none(),
                "the node had a disk before",
            )
        }
        Step::RecordVolume { uid, .. } => {
            let known = recorded.and_then(|recorded| recorded.volume.as_ref());
            require(known.is_none_or(|known| known == uid) && usable.is_some(), "another volume is recorded")
        }
        Step::RecordIncarnation { incarnation, .. } => {
            let known = recorded.and_then(|recorded| recorded.incarnation.as_ref());
            require(known.is_none_or(|known| known == incarnation), "another disk is recorded")
        }
        Step::CreatePod { .. } => {
            let uid = usable.map(|volume| &volume.uid);
            let known = recorded.and_then(|recorded| recorded.volume.as_ref());
            // The volume must be the recorded one. If none is recorded yet, an earlier step must be about to record one.
            let being_recorded = before.iter().find_map(|step| match step {
                Step::RecordVolume { node, uid } if *node == id => Some(uid),
                _ => None,
            });
            require(
                uid.is_some() && (known == uid || (known.is_none() && being_recorded.is_some())),
                "its volume is not the one it had",
            )?;
            require(node.pod.is_none(), "it has a pod")
        }
        Step::SetOffline { .. } => require(!node.is_claim_terminating(), "its claim is being deleted"),
        Step::Join { .. } => {
            let known = recorded.and_then(|recorded| recorded.incarnation.as_ref());
            let store = node.store.answer();
            let same =
                store.is_some_and(|store| known == Some(&store.incarnation) && store.cluster_id.is_none());
            require(same, "the disk is not the recorded one")
        }
        _ => Ok(()),
    }
}

/// I6: a cluster and each of its numbered groups are created at most once. `invariant::keyspaces` checks the creation of
/// the catalog and of shards.
pub fn bootstrapped_once(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I6, || format!("{step}: {why}"));
    let identity = &cluster.identity;
    match step {
        Step::RecordClusterId { adopt, .. } => {
            let volumes = cluster.nodes.values().filter_map(|node| node.volume.as_ref());
            let ids =
                volumes.filter(|volume| !volume.retired).filter_map(|volume| volume.cluster_id.as_ref());
            let stores = cluster.nodes.values().filter_map(|node| node.store.answer());
            let ids: BTreeSet<&String> =
                ids.chain(stores.filter_map(|store| store.cluster_id.as_ref())).collect();
            require(identity.cluster_id.is_none(), "the cluster has an id")?;
            // The step must adopt the one id that volumes and nodes carry, and may create an id only if they carry none.
            require(ids == adopt.iter().collect(), "not the id that was found")
        }
        Step::RecordLayout(record) => {
            require(identity.layout.is_none(), "another layout is in progress")?;
            require(
                record.first == identity.groups + 1 && record.last >= record.first,
                "groups exist already",
            )?;
            let reported = |group: u32| {
                cluster
                    .groups
                    .get(&group)
                    .is_some_and(|group| group.leader.is_some() || !group.replicas.is_empty())
            };
            // The first layout may have been interrupted; nodes with a replica then accept only the same members.
            let is_first = !identity.bootstrapped && record.first == 1;
            require(is_first || !(record.first..=record.last).any(reported), "groups were created before")
        }
        Step::RecordGroups { groups } => {
            require(
                *groups > identity.groups || *groups == identity.groups && !identity.bootstrapped,
                "groups would be forgotten",
            )?;
            let last = identity.layout.as_ref().map(|layout| layout.last);
            require(last.is_none_or(|last| last == *groups), "not what is being created")
        }
        // The ids from `CATALOG_GROUP` on belong to the catalog and to shards.
        Step::Bootstrap { node, group, members, preferred_leader, .. } if *group < CATALOG_GROUP => {
            let Some(layout) = &identity.layout else { return require(false, "no layout was recorded") };
            require(
                *group > identity.groups && (layout.first..=layout.last).contains(group),
                "the group exists",
            )?;
            let fits =
                members.contains(node) && members.contains(preferred_leader) && in_layout(layout, members);
            require(fits, "not as recorded")?;
            require(same_members(cluster, *group, members), "the group was created with other members")
        }
        _ => Ok(()),
    }
}

fn in_layout(layout: &LayoutRecord, members: &BTreeSet<NodeId>) -> bool {
    let known = |member: &NodeId| layout.nodes.iter().any(|node| node.node == *member);
    members.len() == layout.replicas as usize && members.iter().all(known)
}

/// Whether all existing replicas of a group agree with these members, or know none yet.
fn same_members(cluster: &Cluster, group: u32, members: &BTreeSet<NodeId>) -> bool {
    let Some(group) = cluster.groups.get(&group) else { return true };
    group.replicas.iter().all(|(node, replica)| {
        let voters = &replica.config.voters;
        members.contains(node) && (voters.is_empty() || voters == members)
    })
}

/// I10: no step writes the spec of a `DtKvCluster`. The match is exhaustive, so that the author of a new step has to
/// consider this.
pub fn spec_is_not_written(_: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    match step {
        Step::RecordClusterId { .. }
        | Step::RecordNextNodeId { .. }
        | Step::RecordLayout(_)
        | Step::RecordGroups { .. }
        | Step::ForgetFailedNodes
        | Step::StartRestore
        | Step::EndRestore
        | Step::ChangeCatalog { .. }
        | Step::SetRateLimits { .. }
        | Step::DefineShard { .. }
        | Step::DestroyShard { .. }
        | Step::ReviveGroup { .. }
        | Step::DestroyGeneration { .. }
        | Step::CreateNode { .. }
        | Step::AdoptNode { .. }
        | Step::CreateVolume { .. }
        | Step::RecordVolume { .. }
        | Step::RecordIncarnation { .. }
        | Step::CreatePod { .. }
        | Step::DeletePod { .. }
        | Step::ExpandVolume { .. }
        | Step::RetireVolume { .. }
        | Step::DeleteVolume { .. }
        | Step::DeleteNode { .. }
        | Step::SetOffline { .. }
        | Step::SetZone { .. }
        | Step::SetEvictLeaders { .. }
        | Step::Join { .. }
        | Step::AddNodes { .. }
        | Step::Bootstrap { .. }
        | Step::AddLearner { .. }
        | Step::ChangeMembership { .. }
        | Step::TransferLeader { .. }
        | Step::EvictLeaders { .. }
        | Step::SetDraining { .. }
        | Step::DestroyReplica { .. }
        | Step::TombstoneLost { .. }
        | Step::Tombstone { .. } => Ok(()),
    }
}

/// I13: an operator changes nothing once another one has a higher epoch.
pub fn only_by_the_operator_in_charge(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let highest =
        cluster.nodes.values().filter_map(|node| node.store.answer()).map(|store| store.epoch).max();
    ensure(highest.is_none_or(|highest| highest <= cluster.epoch), Invariant::I13, || {
        format!(
            "{step}: a node has seen epoch {}, this operator has {}",
            highest.unwrap_or_default(),
            cluster.epoch
        )
    })
}

/// I14: calls to the store carry the guards (preconditions) by which it can refuse them if they are based on stale
/// observations.
pub fn store_can_refuse(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let guarded = match step {
        // `removed_at` is the index of a configuration without the node. A node that gets 0, the index of the first
        // configuration, destroys only a blank replica. So 0 is a valid guard only for such a replica.
        Step::DestroyReplica { node, group, removed_at } => {
            let replica = cluster.groups.get(group).and_then(|group| group.replicas.get(node));
            *removed_at > 0 || replica.is_some_and(|replica| replica.is_blank())
        }
        Step::Bootstrap { layout_hash, .. } => !layout_hash.is_empty(),
        // Other guards, like `config_index` and `generation`, are required fields of their steps, so no step can omit them.
        _ => true,
    };
    ensure(guarded, Invariant::I14, || format!("{step}: it has no guard"))
}

/// I15: a cluster that is being deleted gets no steps.
pub fn nothing_while_deleting(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    ensure(!cluster.deleting, Invariant::I15, || format!("{step}: the cluster is being deleted"))
}
