//! Checks of steps that decide which data a group begins or continues with.

use super::{Invariant, Violation, ensure, has_tombstone};
use crate::observed::{Cluster, NodeId, Origin, Replica, Restore};
use crate::recovery::{Phase, Recovery};
use crate::step::Step;
use dtkv_client::keyspace::CATALOG_GROUP;

/// I17: a cluster begins with all of its backup or not at all, and no backup is restored over other data.
pub fn restored_whole(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I17, || format!("{step}: {why}"));
    let is_awaited = || {
        let groups =
            cluster.groups.iter().filter(|(id, _)| **id != CATALOG_GROUP || cluster.is_numbered(**id));
        let mut replicas = groups.flat_map(|(_, group)| group.replicas.values());
        let identity = &cluster.identity;
        let is_new = !identity.bootstrapped && identity.groups == 0 && identity.layout.is_none();
        let has_backup = cluster.restore.as_ref().is_some_and(|restore| *restore != Restore::NoBackup);
        has_backup && is_new && replicas.all(Replica::is_seed)
    };
    match step {
        Step::StartRestore => require(is_awaited(), "the cluster has other data"),
        Step::RecordLayout(_) => require(!is_awaited(), "empty groups would take the place of the backup"),
        Step::RecordGroups { .. } if is_awaited() => {
            let mut stores = cluster.nodes.values().filter_map(|node| node.store.answer());
            require(stores.any(|store| store.is_restored), "the restore has not ended")
        }
        _ => Ok(()),
    }
}

/// I18: a group is revived only as a user has approved, from its newest replica.
pub fn revived_as_approved(cluster: &Cluster, before: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I18, || format!("{step}: {why}"));
    let mut approved = cluster.recoveries.values().filter(|Recovery { approved, status, .. }| {
        status.phase == Phase::Running && approved.as_ref() == Some(&status.proposal.hash)
    });
    match step {
        Step::ReviveGroup { source, lost, proposal } => {
            let names_it = |it: &Recovery| {
                it.status.proposal.hash == *proposal && it.status.proposal.has(source) && it.lost == *lost
            };
            require(approved.any(names_it), "no user has approved it")?;
            require(
                before.iter().all(|other| other.subject() != step.subject()),
                "a second change of the group",
            )?;
            let Some(group) = cluster.groups.get(&source.group) else {
                return require(false, "it has no replica");
            };
            require(group.leader.is_none(), "it has a leader")?;
            require(!lost.iter().any(|node| group.replicas.contains_key(node)), "a lost node answers")?;
            let answers = |node| cluster.nodes.get(node).is_some_and(|node| node.store.answer().is_some());
            let is_gone = |node: &NodeId| has_tombstone(cluster, *node);
            let mut voters = group.config().into_iter().flat_map(|config| &config.voters);
            require(voters.all(|node| answers(node) || is_gone(node)), "a silent voter may have newer data")?;
            let end = source.end;
            let is_no_newer = |it: &Replica| {
                it.end.generation == end.generation && (it.end.term, it.end.index) <= (end.term, end.index)
            };
            require(
                group.replicas.values().filter(|it| it.is_usable()).all(is_no_newer),
                "a replica has newer data",
            )
        }
        Step::TombstoneLost { dead, .. } => {
            require(approved.any(|it| it.lost.contains(dead)), "no user has approved it")?;
            let store = cluster.nodes.get(dead).and_then(|node| node.store.answer());
            require(store.is_none_or(|store| store.replicas == 0), "the lost node answers")
        }
        Step::DestroyGeneration { group, generation, .. } => {
            let Some(group) = cluster.groups.get(group) else { return require(false, "it has no replica") };
            let leading = group.leader.as_ref().and_then(|leader| group.replicas.get(&leader.node));
            let is_leading =
                |it: &Replica| leading.is_some_and(|own| own.end.generation == it.end.generation);
            let is_successor = |it: &Replica| is_leading(it) && it.origin == Origin::Revival(*generation);
            require(group.replicas.values().any(is_successor), "no successor serves")
        }
        _ => Ok(()),
    }
}
