//! Tracks an unfinished restore in a replicated record on every node. A restore may take several runs, from several
//! backups. Until it ends, whole backups are refused and the clients of the old cluster wait, so that neither sees a
//! partial cluster.

use super::{Options, check_losses, name, survey, with_operator_epoch};
use crate::manifest::{Manifest, Missing};
use crate::{Error, Progress, Result};
use dtkv_client::admin::{Admin, GiveUp, GroupInfo, backup_history, restore_state};
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{IdentityResponse, Keyspace, RestoreState, UnfinishedRestore};
use jiff::Timestamp;
use std::collections::BTreeSet;
use std::fmt;

/// The number of predecessor clusters to remember. Clients that have missed more restores must be restarted.
const FORMER_CLUSTERS_MAX: usize = 1_000;
const NAMED_MAX: usize = 20;

/// A set of numbered groups and keyspaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Parts {
    pub groups: BTreeSet<u32>,
    pub keyspaces: BTreeSet<String>,
}

impl Parts {
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.keyspaces.is_empty()
    }

    fn of(manifest: &Manifest) -> Parts {
        Parts {
            groups: manifest.groups.iter().map(|group| group.id).collect(),
            keyspaces: manifest.keyspaces.iter().map(|keyspace| keyspace.name.clone()).collect(),
        }
    }

    /// Everything that the backed-up cluster had, including what the backup could not copy.
    fn of_cluster(manifest: &Manifest) -> Parts {
        let mut parts = Parts::of(manifest);
        for Missing { name, is_keyspace, .. } in &manifest.missing {
            if *is_keyspace {
                parts.keyspaces.extend([name.clone()])
            } else {
                parts.groups.extend(name.strip_prefix('g').and_then(|id| id.parse::<u32>().ok()))
            }
        }
        parts
    }

    /// The groups and keyspaces that a run with these options creates.
    fn named(manifest: &Manifest, options: &Options) -> Parts {
        if options.is_whole() {
            return Parts::of(manifest);
        }
        Parts {
            groups: options.groups.values().copied().collect(),
            keyspaces: options.keyspaces.iter().map(|name| options.name_for(name).to_owned()).collect(),
        }
    }

    /// Removes the parts that have been restored. A group that was created empty under the same id or name has no
    /// origin, and does not count as restored.
    fn remove_restored(&mut self, existing: &[GroupInfo], entries: &[Keyspace]) {
        let restored = existing.iter().filter(|group| group.replicas.iter().any(|it| it.origin.is_some()));
        let restored = BTreeSet::from_iter(restored.map(|group| group.group_id));
        self.groups.retain(|id| !restored.contains(id));
        for entry in entries.iter().filter(|entry| entry.state() == State::Ready) {
            if entry.group_ids().any(|id| restored.contains(&id)) {
                self.keyspaces.remove(&entry.name);
            }
        }
    }

    /// Formats the parts as the command-line flags `PREFIXgroups` and `PREFIXkeyspaces`.
    fn flags(&self, prefix: &str) -> String {
        let groups = Vec::from_iter(self.groups.iter().map(u32::to_string));
        let lists = [("groups", groups), ("keyspaces", Vec::from_iter(self.keyspaces.clone()))];
        let flags = lists.iter().filter(|(_, list)| !list.is_empty());
        Vec::from_iter(flags.map(|(flag, list)| format!("{prefix}{flag} {}", list.join(",")))).join(" ")
    }
}

impl fmt::Display for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups = self.groups.iter().map(|id| format!("g{id}"));
        let names = groups.chain(self.keyspaces.iter().map(|name| format!("keyspace {name}")));
        f.write_str(&Vec::from_iter(names.take(NAMED_MAX)).join(", "))?;
        match (self.groups.len() + self.keyspaces.len()).saturating_sub(NAMED_MAX) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// The state of a cluster's restore after a run.
#[derive(Debug, PartialEq, Eq)]
pub enum RestoreStatus {
    /// The restore is complete. Holds the id of the cluster whose clients this run has taken over, if any.
    Finished(Option<String>),
    /// The cluster still lacks these parts. An empty set means that no backup has yet said which parts the cluster
    /// needs.
    Unfinished(Parts),
}

/// The cluster of a backup and all its predecessors, newest first.
pub(super) fn cluster_chain(manifest: &Manifest) -> Vec<String> {
    deduplicated_chain(
        [&manifest.cluster_id].into_iter().chain(&manifest.restored_from).chain(&manifest.former_clusters),
    )
}

fn deduplicated_chain<'a>(ids: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    ids.into_iter()
        .filter(|id| !id.is_empty() && seen.insert(*id))
        .take(FORMER_CLUSTERS_MAX)
        .cloned()
        .collect()
}

/// Refuses a backup of the whole cluster while a restore is unfinished.
pub(crate) fn check_finished(nodes: &[IdentityResponse]) -> Result<()> {
    match restore_state(nodes).unfinished {
        None => Ok(()),
        Some(UnfinishedRestore { backup, .. }) => Err(Error::Failed(format!(
            "the cluster is being restored from {backup}, so a backup would not be whole; repeat that restore, or see \
             dtkv backup finish-restore --help"
        ))),
    }
}

/// Whether these are fresh nodes, meant to replace another cluster.
pub(super) fn are_new(nodes: &[IdentityResponse], existing: &[GroupInfo]) -> bool {
    existing.is_empty() && nodes.iter().any(|node| node.cluster_id.is_empty() || node.awaits_restore)
}

/// Computes the restore state that the nodes must store before a run creates its first group.
pub(super) fn begun(
    manifest: &Manifest,
    options: &Options,
    nodes: &[IdentityResponse],
    are_new: bool,
    has_work: bool,
) -> RestoreState {
    let state = restore_state(nodes);
    let source = &manifest.cluster_id;
    let is_foreign =
        nodes.iter().all(|node| node.cluster_id != *source) && !state.former_clusters.contains(source);
    let continues = state.unfinished.as_ref().is_some_and(|earlier| earlier.replaces.contains(source));
    let is_of_cluster = options.is_whole() && manifest.is_of_cluster() || are_new || continues;
    let replaces = is_foreign && is_of_cluster && !options.is_copy && !options.renames();
    // The operator restores only from the one backup that its user has named, so expect nothing that this backup lacks.
    let is_for_operator = options.is_whole() && options.seeds_only;
    let needed = if replaces && manifest.is_of_cluster() && !is_for_operator {
        Parts::of_cluster(manifest)
    } else {
        Parts::named(manifest, options)
    };
    // A single group is created atomically, and the catalog already tracks unfinished keyspaces. Neither needs this
    // record.
    let can_stop_halfway =
        has_work && !needed.groups.is_empty() && needed.groups.len() + needed.keyspaces.len() > 1;
    if !replaces && !can_stop_halfway && state.unfinished.is_none() {
        return state;
    }

    let first = || UnfinishedRestore { backup: name(manifest), is_open: replaces, ..Default::default() };
    let mut restore = state.unfinished.clone().unwrap_or_else(first);
    restore.groups =
        needed.groups.iter().chain(&restore.groups).copied().collect::<BTreeSet<_>>().into_iter().collect();
    restore.keyspaces = needed
        .keyspaces
        .iter()
        .chain(&restore.keyspaces)
        .cloned()
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect();
    if replaces {
        restore.replaces = deduplicated_chain(restore.replaces.iter().chain(&cluster_chain(manifest)));
        restore.is_open &= !manifest.is_of_cluster();
    } else if continues && options.is_copy {
        restore.replaces = Vec::new();
        restore.is_open = false;
    }
    if state.unfinished.as_ref() == Some(&restore) {
        state
    } else {
        RestoreState { revision: state.revision + 1, unfinished: Some(restore), ..state }
    }
}

/// Stores this state on every node that has an older revision. Nodes up to 0.24.0 cannot store it, and are skipped.
pub(super) async fn broadcast(
    admin: &Admin,
    nodes: &[IdentityResponse],
    state: &RestoreState,
    progress: &Progress,
) -> Result<()> {
    let lacks_it =
        |node: &&IdentityResponse| node.restore.as_ref().is_some_and(|its| its.revision < state.revision);
    for node in nodes.iter().filter(lacks_it) {
        admin.node(node.node_id).set_restore_state(state.clone()).await?;
        progress.record_change();
    }
    Ok(())
}

/// The parts of an unfinished restore that the cluster does not have yet.
async fn lacking(admin: &Admin, restore: &UnfinishedRestore, existing: &[GroupInfo]) -> Result<Parts> {
    let mut parts = Parts {
        groups: restore.groups.iter().copied().collect(),
        keyspaces: restore.keyspaces.iter().cloned().collect(),
    };
    let entries =
        if parts.keyspaces.is_empty() { Vec::new() } else { admin.keyspaces(true).await?.keyspaces };
    parts.remove_restored(existing, &entries);
    Ok(parts)
}

/// Ends the restore after a run, if the cluster has all its parts. `proof` is the time of the run, if the run counts as
/// a successful test of the backups.
pub(super) async fn conclude(
    admin: &Admin,
    options: &Options,
    begun: RestoreState,
    proof: Option<u64>,
    progress: &Progress,
) -> Result<RestoreStatus> {
    let (nodes, existing) = survey(admin, &options.lost).await?;
    // Another run may have changed the state meanwhile.
    let current = restore_state(&nodes);
    let state = if current.revision > begun.revision { current } else { begun };
    if let Some(restore) = &state.unfinished {
        let lacking = lacking(admin, restore, &existing).await?;
        if restore.is_open || !lacking.is_empty() {
            return Ok(RestoreStatus::Unfinished(lacking));
        }
    }
    end(admin, &nodes, state, proof, progress).await.map(RestoreStatus::Finished)
}

/// Records on the nodes that the restore has ended. Returns the cluster whose clients this cluster now takes over.
async fn end(
    admin: &Admin,
    nodes: &[IdentityResponse],
    mut state: RestoreState,
    proof: Option<u64>,
    progress: &Progress,
) -> Result<Option<String>> {
    let ended = state.unfinished.take();
    if let Some(restore) = &ended {
        let earlier = backup_history(nodes).restored_from;
        state.former_clusters =
            deduplicated_chain(restore.replaces.iter().chain(&state.former_clusters).chain([&earlier]));
        state.revision += 1;
    }
    broadcast(admin, nodes, &state, progress).await?;
    // Record the restore last, because the operator treats this record as the end of the restore.
    let replaced = state.former_clusters.first();
    for node in nodes {
        let known = node.backups.as_ref().map(|backups| &backups.restored_from);
        let is_outdated = replaced.is_some() && replaced != known;
        if let Some(at_ms) = proof.or(is_outdated.then(now_ms)) {
            admin.node(node.node_id).record_restore(at_ms, replaced.map(String::as_str)).await?;
        }
    }
    Ok(ended.and_then(|restore| restore.replaces.into_iter().next()))
}

pub(super) fn now_ms() -> u64 {
    Timestamp::now().as_millisecond() as u64
}

/// Options for explicitly ending a restore that does not end by itself.
#[derive(Default)]
pub struct Finish {
    /// The parts to do without. They must include everything that is missing.
    pub without: Parts,
    /// The nodes that need not answer, and are removed for good.
    pub lost: BTreeSet<u64>,
    /// Data that the user accepts losing with the `lost` nodes, besides the parts in `without`.
    pub given_up: Vec<GiveUp>,
    /// Whether the original cluster keeps running, and keeps its clients.
    pub is_copy: bool,
}

/// Removes the lost nodes, and ends the restore if it is unfinished. Returns the cluster whose clients this cluster
/// takes over.
///
/// # Errors
/// When the cluster lacks parts that are not named, or a node fails.
pub async fn finish(admin: &Admin, options: &Finish, progress: &Progress) -> Result<Option<String>> {
    let admin = &admin.clone().with_shards().with_lost(options.lost.iter().copied());
    let (nodes, existing) = survey(admin, &options.lost).await?;
    let mut state = restore_state(&nodes);
    let Parts { groups, keyspaces } = &options.without;
    if let Some(restore) = &mut state.unfinished {
        let lacking = lacking(admin, restore, &existing).await?;
        if !lacking.groups.is_subset(groups) || !lacking.keyspaces.is_subset(keyspaces) {
            return Err(Error::Refused(format!(
                "the cluster lacks {lacking} of {}. Restore that with dtkv backup restore URL {}, or do without it: \
                 repeat this command with {}",
                restore.backup,
                lacking.flags("--"),
                lacking.flags("--without-")
            )));
        }
        if options.is_copy {
            restore.replaces.clear();
        }
    }
    if !options.lost.is_empty() {
        let entries = admin.keyspaces(false).await?.keyspaces;
        let named = entries.iter().filter(|entry| keyspaces.contains(&entry.name));
        let without: Vec<u32> = named.flat_map(Keyspace::group_ids).chain(groups.iter().copied()).collect();
        check_losses(admin, &options.lost, &without, &options.given_up).await?;
        with_operator_epoch(admin, &nodes).remove_lost(&Vec::from_iter(options.lost.clone())).await?;
        progress.record_change();
    }
    let proof = state.unfinished.is_some().then(now_ms);
    end(admin, &nodes, state, proof, progress).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Group;
    use dtkv_client::v1::{GroupOrigin, GroupStatus};

    /// A backup of the cluster b, which has replaced a.
    fn manifest(whole: bool, groups: &[u32]) -> Manifest {
        let groups = groups.iter().map(|id| Group { id: *id, ..Group::default() }).collect();
        Manifest {
            cluster_id: "b".into(),
            restored_from: Some("a".into()),
            whole,
            groups,
            ..Manifest::default()
        }
    }

    fn only(groups: &[u32]) -> Options {
        Options { groups: groups.iter().map(|id| (*id, *id)).collect(), ..Options::default() }
    }

    fn node(cluster_id: &str, state: RestoreState) -> [IdentityResponse; 1] {
        [IdentityResponse { cluster_id: cluster_id.into(), restore: Some(state), ..Default::default() }]
    }

    #[test]
    fn a_run_is_recorded_if_it_replaces_a_cluster_or_can_stop_halfway() {
        let copy = |groups| Options { is_copy: true, ..only(groups) };
        let renamed = Options { groups: [(1, 9)].into(), ..Options::default() };
        for (cluster, are_new, options, expected) in [
            ("c", false, only(&[]), Some((vec![1, 2, 3], "b a"))),
            ("c", true, only(&[1]), Some((vec![1, 2, 3], "b a"))),
            ("c", true, copy(&[]), Some((vec![1, 2, 3], ""))),
            ("b", false, only(&[1, 2]), Some((vec![1, 2], ""))),
            ("c", true, copy(&[1]), None),
            ("c", true, renamed, None),
            ("c", false, only(&[1]), None),
            ("b", true, only(&[1]), None),
        ] {
            let nodes = node(cluster, RestoreState::default());
            let state = begun(&manifest(true, &[1, 2, 3]), &options, &nodes, are_new, true);
            assert_eq!(check_finished(&node(cluster, state.clone())).is_err(), expected.is_some());
            let found = state.unfinished.map(|it| (it.groups, it.replaces.join(" ")));
            assert_eq!(
                found,
                expected.map(|(groups, line)| (groups, line.to_owned())),
                "{:?}",
                options.groups
            );
        }
    }

    #[test]
    fn what_was_created_empty_does_not_end_a_restore() {
        let entry = Keyspace {
            name: "carts".into(),
            number: 1,
            shards: 1,
            state: State::Ready.into(),
            ..Default::default()
        };
        for origin in [None, Some(GroupOrigin::default())] {
            let group = |group_id| {
                let replicas = vec![GroupStatus { origin: origin.clone(), ..Default::default() }];
                GroupInfo {
                    group_id,
                    leader: None,
                    term: 1,
                    voters: vec![],
                    learners: vec![],
                    replicas,
                    missing: vec![],
                }
            };
            let needed = Parts { groups: [2].into(), keyspaces: ["carts".to_owned()].into() };
            let mut lacking = needed.clone();
            lacking.remove_restored(&[2, entry.group_id(0)].map(group), std::slice::from_ref(&entry));
            assert_eq!(lacking, if origin.is_some() { Parts::default() } else { needed });
        }
    }

    #[test]
    fn the_cluster_also_needs_what_its_backup_lacks() {
        let lost = Missing { name: "g2".into(), is_keyspace: false, is_lost: true, why: String::new() };
        let manifest = Manifest { missing: vec![lost], ..manifest(false, &[1]) };
        let state = begun(&manifest, &only(&[]), &node("c", RestoreState::default()), true, true);
        assert_eq!(state.unfinished.map(|it| (it.groups, it.is_open)), Some((vec![1, 2], false)));
    }

    #[test]
    fn only_a_whole_backup_says_what_a_cluster_needs_and_an_older_one_takes_nothing_away() {
        let run = |state, manifest, group| begun(&manifest, &only(&[group]), &node("c", state), true, true);
        let needs = |state: &RestoreState| state.unfinished.clone().map(|it| (it.groups, it.is_open));
        let first = run(RestoreState::default(), manifest(false, &[1]), 1);
        assert_eq!(needs(&first), Some((vec![1], true)));
        let second = run(first, manifest(true, &[1, 2, 3]), 2);
        assert_eq!(needs(&second), Some((vec![1, 2, 3], false)));
        assert_eq!(run(second.clone(), manifest(true, &[1, 2]), 2), second);
    }
}
