//! Detects data loss by comparing a new backup with the earlier backups of its cluster id. Data that is absent from the
//! new backup was either removed on purpose, and its last copy may be pruned, or it is lost. This module does no I/O.
//!
//! Generations alone are not enough. They derive from the cluster id and the first members, so a cluster that is set up
//! again with its old id repeats them. Each backup therefore also gets a lineage ([`Manifest::choose_lineage`]).

use crate::catalog::Listed;
use crate::catalog::copies::{Indexes, LastCopy, State, indexes, last_copies};
use crate::manifest::{Group, Manifest, Missing, generation_text};
use dtkv_client::keyspace::GIVEN_UP;
use std::collections::BTreeSet;

/// Inputs to the comparison that do not come from the backups.
#[derive(Default)]
pub(crate) struct Evidence {
    /// The generations that were destroyed on request.
    pub destroyed: BTreeSet<u64>,
    /// The groups, keyspaces and backups whose loss the user accepts.
    pub accepted: BTreeSet<String>,
    /// The start time of the newest whole backup that the nodes have recorded, or 0 if there is none.
    pub newest_at_ms: u64,
}

/// The groups whose generation is in a last copy but not in the new backup. The caller looks them up to fill
/// [`Evidence::destroyed`].
pub(crate) fn vanished(new: &Manifest, earlier: &[&Listed]) -> BTreeSet<u32> {
    let indexes = indexes(&State::all_of(new));
    let states = last_copies(earlier).into_iter().filter(|copy| !copy.has_ended).map(|copy| copy.state);
    states.filter(|state| !indexes.contains_key(&state.key())).map(|state| state.id).collect()
}

/// Sets `choose_lineage` and `ended` of the new manifest, and adds lost data to `missing`. `earlier` lists the backups that were
/// complete before the copying began, oldest first.
pub(crate) fn compare(new: &mut Manifest, earlier: &[&Listed], evidence: &Evidence) {
    let indexes = indexes(&State::all_of(new));
    new.life = choose_lineage(new, &indexes, earlier, evidence);
    let same_lineage =
        earlier.iter().filter(|it| it.manifest.life == new.life || lies_between(it, new, &indexes, earlier));
    let same_lineage = BTreeSet::from_iter(same_lineage.map(|it| &it.manifest.id));
    let is_own = |copy: &LastCopy<'_>| same_lineage.contains(&copy.backup.manifest.id);
    let is_continued = |copy: &LastCopy<'_>| {
        copy.backup.manifest.life == new.life && indexes.contains_key(&copy.state.key())
    };
    let (ended, lost): (Vec<_>, Vec<_>) = last_copies(earlier)
        .into_iter()
        .filter(|copy| !is_continued(copy))
        // Pruning cannot see that a backup without a lineage is superseded, so record such a backup as ended.
        .partition(|copy| {
            copy.has_ended
                || is_own(copy) && indexes.contains_key(&copy.state.key())
                || ends(copy, is_own(copy), new, earlier, evidence)
        });
    new.ended = ended.iter().map(LastCopy::end).collect();
    if !new.is_of_cluster() {
        return;
    }
    // Data lost before the previous whole backup was already reported then. Pruning still keeps its last copy.
    let whole =
        || earlier.iter().rev().map(|it| &it.manifest).filter(|it| it.whole && it.began_at <= new.began_at);
    let own = whole().find(|it| it.life == new.life);
    let since = own.or(whole().next()).map(|it| it.began_at);
    for copy in lost {
        let name = copy.name();
        let Listed { location, manifest, .. } = copy.backup;
        let is_own = is_own(&copy);
        let counts = Some(manifest.began_at) >= since && (is_own || own.is_none());
        if counts && new.missing.iter().all(|missing| missing.name != name) {
            let why = if is_own {
                format!("the cluster has lost the data that {location} has")
            } else {
                format!(
                    "the cluster does not continue {location}: it was set up again, is a copy, or went back in time"
                )
            };
            new.missing.push(Missing {
                name,
                is_keyspace: copy.state.keyspace.is_some(),
                is_lost: true,
                why,
            });
        }
    }
    new.whole = new.missing.is_empty();
}

/// Whether `backup` has no lineage (releases up to 0.24.0 record none), but fits between an earlier backup of the new
/// one's lineage and the new one.
fn lies_between(backup: &Listed, new: &Manifest, new_indexes: &Indexes, earlier: &[&Listed]) -> bool {
    if backup.manifest.has_lineage() {
        return false;
    }
    let own_indexes = indexes(&backup.states);
    let is_before = |it: &&Listed| {
        it.manifest.life == new.life
            && it.manifest.began_at < backup.manifest.began_at
            && it.states.iter().any(|state| own_indexes.contains_key(&state.key()))
            && !is_behind(&own_indexes, it)
    };
    !is_behind(new_indexes, backup) && earlier.iter().any(is_before)
}

fn is_behind(indexes: &Indexes, backup: &Listed) -> bool {
    backup.states.iter().any(|state| indexes.get(&state.key()).is_some_and(|index| *index < state.index))
}

/// Chooses the lineage of the new backup: the newest one that it continues, or else a new one. Backups that record no
/// lineage are tried last.
fn choose_lineage(new: &Manifest, indexes: &Indexes, earlier: &[&Listed], evidence: &Evidence) -> String {
    let mut lineages = BTreeSet::new();
    let (with_lineage, others): (Vec<_>, Vec<_>) =
        earlier.iter().rev().map(|backup| &backup.manifest).partition(|manifest| manifest.has_lineage());
    for life in with_lineage.into_iter().chain(others).map(|manifest| &manifest.life) {
        if lineages.insert(life) {
            let backups = Vec::from_iter(earlier.iter().copied().filter(|it| it.manifest.life == *life));
            if continues(new, indexes, &backups, evidence) {
                return life.clone();
            }
        }
    }
    // Name a new lineage after a node's incarnation, so that two concurrent first backups choose the same name.
    let incarnation = new.nodes.values().find(|it| !it.is_empty()).filter(|it| !lineages.contains(it));
    incarnation.unwrap_or(&new.id).clone()
}

/// Whether the new backup is from the same cluster as these backups of one lineage, and has no group at a lower index
/// than they do.
fn continues(new: &Manifest, indexes: &Indexes, backups: &[&Listed], evidence: &Evidence) -> bool {
    let states = || backups.iter().flat_map(|backup| &backup.states);
    if backups.iter().any(|backup| is_behind(indexes, backup)) {
        return false;
    }
    let Some(old) = backups.iter().map(|it| &it.manifest.nodes).rfind(|nodes| !nodes.is_empty()) else {
        // Releases up to 0.24.0 did not list the nodes in the manifest, but recorded each whole backup on the nodes.
        return evidence.newest_at_ms > 0 || backups.iter().all(|backup| !backup.manifest.whole);
    };
    let nodes = || new.nodes.iter().filter(|(_, incarnation)| !incarnation.is_empty());
    // All nodes may have been replaced since. Their successors have new ids, but hold the same groups.
    let are_successors = || {
        nodes().all(|(id, _)| !old.contains_key(id))
            && states().any(|state| indexes.contains_key(&state.key()))
    };
    nodes().any(|(id, incarnation)| old.get(id) == Some(incarnation)) || are_successors()
}

/// Whether the new backup shows that a last copy may be pruned: its loss was accepted, or its group was destroyed or
/// replaced.
fn ends(copy: &LastCopy<'_>, is_own: bool, new: &Manifest, earlier: &[&Listed], evidence: &Evidence) -> bool {
    let name = copy.name();
    let old = &copy.backup.manifest;
    if new.missing.iter().any(|left_out| left_out.name == name) {
        return false;
    }
    if evidence.accepted.contains(&name) || evidence.accepted.contains(&old.id) {
        return true;
    }
    let is_replaced = || successor(copy, new).is_some_and(|group| replaces(group, copy, earlier));
    is_own && (was_destroyed(copy, new, evidence) || is_replaced())
}

fn was_destroyed(copy: &LastCopy<'_>, new: &Manifest, evidence: &Evidence) -> bool {
    let has_tombstone = evidence.destroyed.contains(&copy.state.generation);
    let Some(number) = copy.state.keyspace else { return has_tombstone };
    // A tombstone proves nothing while the keyspace exists, because a shard is also destroyed in order to restore it.
    let stays = new.keyspaces.iter().any(|keyspace| keyspace.number == number);
    let is_known = new.is_of_cluster() || new.keyspaces.iter().any(|keyspace| keyspace.name == copy.name());
    // The catalog can lose an entry only if it was revived or rebuilt, or if the disks were rolled back. After a
    // rollback, the nodes have forgotten the backup too.
    let is_same_catalog = new.catalog_generation.is_some()
        && new.catalog_generation == copy.backup.manifest.catalog_generation
        && number <= new.last_keyspace_number
        && copy.backup.manifest.began_at.as_millisecond() <= evidence.newest_at_ms as i64;
    is_known && !stays && (has_tombstone || is_same_catalog)
}

/// Finds the counterpart of a last copy in the new backup: the group with the same id, or the same shard of the
/// keyspace with the same name.
fn successor<'a>(copy: &LastCopy<'_>, new: &'a Manifest) -> Option<&'a Group> {
    if copy.state.keyspace.is_none() {
        return new.groups.iter().find(|group| group.id == copy.state.id);
    }
    let name = copy.name();
    let (_, shard) = dtkv_client::keyspace::numbers_of(copy.state.id)?;
    new.keyspaces.iter().find(|keyspace| keyspace.name == name)?.shards.get(shard as usize)
}

/// Whether `group` was revived from the copy's generation, restored from a backup at least as new as the copy, or
/// explicitly given up.
fn replaces(group: &Group, copy: &LastCopy<'_>, earlier: &[&Listed]) -> bool {
    let LastCopy { backup, state, .. } = copy;
    let is_source = |source: &&Listed| {
        group.restored_from == Some(format!("{}/g{}", source.name(), state.id))
            && source.manifest.life == backup.manifest.life
            && source.states.iter().any(|its| its.key() == state.key() && its.index >= state.index)
    };
    group.revived_from == Some(generation_text(state.generation))
        || group.id == state.id && group.restored_from.as_deref() == Some(GIVEN_UP)
        || earlier.iter().any(is_source)
}
