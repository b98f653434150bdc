//! Retention rules alone could delete the only copy of data that the cluster has since lost. This module finds such
//! *last copies*: the states of groups and shards that no newer backup supersedes. It does no I/O.

use super::Listed;
use crate::manifest::{Ended, Group, Manifest, generation_text};
use jiff::Timestamp;
use std::collections::BTreeMap;

/// The version of one group or shard in a backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct State {
    pub id: u32,
    /// The number of the keyspace, if this is a shard.
    pub keyspace: Option<u32>,
    pub generation: u64,
    pub index: u64,
}

impl State {
    pub fn all_of(manifest: &Manifest) -> Vec<State> {
        let state = |group: &Group, keyspace| {
            let generation = u64::from_str_radix(&group.generation, 16).unwrap_or_default();
            State { id: group.id, keyspace, generation, index: group.index }
        };
        let mut states: Vec<State> = manifest.groups.iter().map(|group| state(group, None)).collect();
        for keyspace in &manifest.keyspaces {
            states.extend(keyspace.shards.iter().map(|shard| state(shard, Some(keyspace.number))));
        }
        states
    }

    /// The group id and generation. Two indexes are comparable only if their keys are equal and their backups have the
    /// same lineage ([`Manifest::life`]).
    pub fn key(&self) -> (u32, u64) {
        (self.id, self.generation)
    }
}

/// The index of each group and shard, by [`State::key`].
pub(crate) type Indexes = BTreeMap<(u32, u64), u64>;

pub(crate) fn indexes(states: &[State]) -> Indexes {
    states.iter().map(|state| (state.key(), state.index)).collect()
}

/// A state that no newer backup supersedes.
pub(crate) struct LastCopy<'a> {
    pub backup: &'a Listed,
    pub state: State,
    /// Whether some backup records that this state was given up or replaced on purpose, so that it may be pruned.
    pub has_ended: bool,
}

impl LastCopy<'_> {
    /// A name like `g7` for a numbered group, or the name of the keyspace for a shard.
    pub fn name(&self) -> String {
        let keyspaces = &self.backup.manifest.keyspaces;
        match keyspaces.iter().find(|keyspace| Some(keyspace.number) == self.state.keyspace) {
            Some(keyspace) => keyspace.name.clone(),
            None => format!("g{}", self.state.id),
        }
    }

    /// Builds the record that allows pruning to remove this copy.
    pub fn end(&self) -> Ended {
        let Manifest { life, began_at, .. } = &self.backup.manifest;
        let generation = generation_text(self.state.generation);
        Ended { life: life.clone(), group: self.state.id, generation, until: *began_at }
    }
}

/// Finds the last copies among the backups of one cluster id. `backups` is sorted oldest first, and the result newest
/// first.
pub(crate) fn last_copies<'a>(backups: &[&'a Listed]) -> Vec<LastCopy<'a>> {
    let mut ends = BTreeMap::<_, Timestamp>::new();
    for Ended { life, group, generation, until } in backups.iter().flat_map(|it| &it.manifest.ended) {
        let known = ends.entry((life, *group, generation.clone())).or_insert(*until);
        *known = (*known).max(*until);
    }
    let mut highest = BTreeMap::new();
    let mut copies = Vec::new();
    for &backup in backups.iter().rev() {
        let Manifest { life, began_at, .. } = &backup.manifest;
        for &state in &backup.states {
            if highest.get(&(life, state.key())).is_some_and(|index| *index >= state.index) {
                continue;
            }
            highest.insert((life, state.key()), state.index);
            let until = ends.get(&(life, state.id, generation_text(state.generation)));
            copies.push(LastCopy { backup, state, has_ended: until.is_some_and(|until| began_at <= until) });
        }
    }
    copies
}
