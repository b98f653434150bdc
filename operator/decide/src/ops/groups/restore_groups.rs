//! Gives a new cluster the groups of a backup. A pod restores each of them on one node, and finally marks the nodes.
//! Then the groups are recorded, and `resize_groups` adds their other voters. If those need more nodes, the pod only
//! reports that, and runs again when `scale_out` has added them.

use crate::decision::OperationKind::Bootstrap;
use crate::decision::ProblemKind;
use crate::draft::{Draft, list, nodes};
use crate::observed::{Group, NodeId, NodesNeeded, Origin, Restore, Store};
use crate::ops::OperationState;
use crate::ops::shared::found;
use crate::ops::shared::groups::{await_restore, know_each_other, last_reported, silent_nodes};
use crate::ops::shared::new_nodes::lacks_machine;
use crate::planted::{Mistake, has};
use crate::policy::Policy;
use crate::step::Step;
use dtkv_client::v1::Keyspace;
use std::collections::BTreeSet;

const STEP: &str = "restore the backup";

pub fn run(draft: &mut Draft) -> OperationState {
    let facts = draft.facts;
    let cluster = draft.cluster();
    if !await_restore(cluster) {
        match cluster.restore {
            Some(Restore::NoBackup) => draft
                .announce("NoBackup", "the location in spec.bootstrap is empty, so the cluster starts empty"),
            Some(_) if cluster.identity.layout.is_none() => {
                draft.warn("BackupIgnored", "the volumes already have data, so spec.bootstrap has no effect")
            }
            _ => {}
        }
        return OperationState::Idle;
    }
    if cluster.restore == Some(Restore::Cancelled) {
        return draft.begin(Bootstrap, "cancel the restore", Step::EndRestore);
    }
    // The specification can change just before the status shows the first group.
    let backups = cluster.restored_backups();
    if backups.len() > 1 {
        let why = format!(
            "the volumes have parts of several backups ({}); restore one into new volumes",
            list(backups)
        );
        return fail(draft, why);
    }
    // Any node that has joined may have the only replica of a group.
    let stores: Vec<&Store> = cluster.nodes.values().filter_map(|node| node.store.answer()).collect();
    let mut known: BTreeSet<NodeId> = stores.iter().flat_map(|store| store.knows.clone()).collect();
    known.extend(silent_nodes(facts));
    known.retain(|id| !facts.has_tombstone(*id) && !facts.nodes.get(id).is_some_and(|node| node.joined));
    let is_lost =
        |id: &&NodeId| facts.nodes.get(id).map_or(!cluster.nodes.contains_key(id), |node| node.lost);
    if let Some(id) = found::lost(facts).first().or(known.iter().find(is_lost)) {
        return fail(
            draft,
            format!("node {id} has lost its volume; restore into a new cluster with new volumes"),
        );
    }
    if !known.is_empty() {
        return OperationState::blocked(Bootstrap, STEP, format!("an answer from {}", nodes(known)));
    }
    let is_marked = stores.iter().any(|store| store.is_restored);
    match &cluster.restore {
        Some(Restore::Running(obstacle)) => {
            OperationState::waiting(Bootstrap, progress(draft), obstacle.clone().unwrap_or_default())
        }
        _ if is_marked || has(Mistake::HalfRestored) && last_reported(cluster) > 0 => record(draft),
        Some(Restore::Idle) => start(draft),
        Some(Restore::NeedsNodes(needed)) => match needed.within(cluster.policy.most_nodes()) {
            Some(_) => start(draft),
            None => fail(draft, too_few_nodes(&cluster.policy, *needed)),
        },
        Some(Restore::Failing(why)) => fail(draft, why.clone()),
        Some(Restore::NoBackup) => fail(
            draft,
            "the volumes have a part of a backup that is gone; restore another into new volumes".into(),
        ),
        None | Some(Restore::Cancelled) => fail(
            draft,
            "the volumes have a part of a backup; create the cluster again with spec.bootstrap".into(),
        ),
    }
}

fn start(draft: &mut Draft) -> OperationState {
    let serving = draft.facts.nodes.iter().filter(|(_, node)| node.serving && !node.offline);
    let ready: Vec<NodeId> = serving.map(|(id, _)| *id).collect();
    // No node is added once a group exists.
    let is_empty = draft.cluster().groups.values().all(|group| group.replicas.is_empty());
    let wanted = if is_empty { draft.facts.wanted_nodes() } else { 1 };
    if ready.len() < wanted || !know_each_other(draft.cluster(), &ready) {
        let waiting_for = format!(
            "{wanted} nodes that serve and know each other; there are {}{}",
            ready.len(),
            about_missing_nodes(draft, wanted)
        );
        return OperationState::blocked(Bootstrap, STEP, waiting_for);
    }
    draft.begin(Bootstrap, progress(draft), Step::StartRestore)
}

/// The end of the message about the nodes that the restore waits for.
fn about_missing_nodes(draft: &Draft, wanted: usize) -> String {
    let mut unplaced = draft.facts.new_nodes();
    unplaced.retain(|id| lacks_machine(draft, *id));
    let mut text = String::new();
    if !unplaced.is_empty() {
        text += &format!(", and no machine takes {}", nodes(unplaced));
    }
    if wanted > draft.cluster().policy.nodes as usize {
        text += "; to try with fewer nodes, lower spec.autoscale.maxNodes";
    }
    text
}

fn too_few_nodes(policy: &Policy, NodesNeeded { least, wanted }: NodesNeeded) -> String {
    let field = if policy.max_nodes.is_some() { "spec.autoscale.maxNodes" } else { "spec.nodes" };
    format!(
        "one copy of the backup needs at least {least} nodes; raise {field} to {wanted}, which leaves room for all replicas"
    )
}

fn progress(draft: &Draft) -> String {
    let cluster = draft.cluster();
    let done = cluster
        .groups
        .iter()
        .filter(|(id, group)| cluster.is_numbered(**id) && !group.replicas.is_empty())
        .count();
    let shards = match cluster.shards().count() {
        0 => String::new(),
        shards => format!(", and {shards} shards"),
    };
    format!("{STEP}: {done} of {} groups{shards}", cluster.policy.groups)
}

fn record(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    if draft.facts.is_catalog_unknown() {
        return OperationState::waiting(Bootstrap, STEP, "the catalog of keyspaces to be readable");
    }
    // A backup may have only keyspaces.
    let keyspaces = cluster.catalog.entries().count();
    let last = last_reported(cluster).max(u32::from(keyspaces == 0));
    let ids = (1..=last).chain(cluster.catalog.entries().flat_map(Keyspace::group_ids));
    // Two pods at once could have restored a group on two nodes.
    let is_there = |group: &Group| group.leader.is_some() && group.replicas.len() == 1;
    let missing = list(ids.filter(|id| !cluster.groups.get(id).is_some_and(is_there)));
    if !missing.is_empty() {
        return OperationState::waiting(
            Bootstrap,
            STEP,
            format!("one replica with a leader of groups {missing}"),
        );
    }
    let replicas = cluster.groups.values().flat_map(|group| group.replicas.values());
    if let Some(Origin::Backup(backup)) = replicas.map(|it| &it.origin).next_back() {
        let what = match keyspaces {
            0 => format!("groups 1 to {last}"),
            _ => format!("{last} groups and {keyspaces} keyspaces"),
        };
        draft.announce("Restored", format!("{what} were restored from the backup {backup}"));
    }
    draft.take(Step::EndRestore);
    draft.begin(Bootstrap, "record the restored groups", Step::RecordGroups { groups: last })
}

fn fail(draft: &mut Draft, why: String) -> OperationState {
    draft.raise(ProblemKind::RestoreFailed, why.clone());
    OperationState::blocked(Bootstrap, STEP, format!("a person to resolve this: {why}"))
}
