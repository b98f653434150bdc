//! Turns the changes of one log entry into rows of a history: one for each key, or one for a whole write that is large.
//!
//! A caller's rights are checked only for the key that it asks for. So a row must not reveal the name, the number or
//! the value of keys outside of that key.

use super::changes::ChangeFilter;
use super::{bytes_of, state_before, unknown};
use crate::journal::block::{Before, Change};
use crate::journal::page::{Query, Sorted};
use crate::journal::timeline::Timeline;
use bytes::Bytes;
use dtkv_contract::key::{covers, is_below, parent};
use dtkv_contract::v1::key_state::Kind;
use dtkv_contract::v1::{FoldedWrite, KeyChange, KeyState, OwnerLabel};
use dtkv_node_base::peer_v1::Author;
use prost::Message;
use std::collections::BTreeMap;

/// What an entry has done to one key, or to all keys of a folded write.
pub(super) struct Row<'a> {
    /// The key of `first`, or that of the query if `first` removed a directory above it.
    key: &'a [u8],
    /// The first change of the key in the entry.
    first: Change<'a>,
    is_removed: bool,
    folded: Option<FoldedWrite>,
}

/// Whether a change affects the queried key. The removal of an oversized directory affects all keys below it.
pub(super) fn concerns(change: &Change<'_>, Query { key, recursive, .. }: &Query) -> bool {
    let is_named = if *recursive { covers(key, change.key) } else { change.key == key };
    is_named || matches!(change.before, Before::OversizedDirectory) && is_below(key, change.key)
}

/// Builds the rows from an entry's changes that concern the query, given in the order in which they were applied.
pub(super) fn rows<'a>(changes: &[Change<'a>], query: &'a Query, filter: ChangeFilter) -> Vec<Row<'a>> {
    if filter.removals_only && !changes.iter().any(|change| change.is_removal) {
        return Vec::new();
    }
    let is_listed = |row: &Row<'_>| if row.is_removed { row.has_existed() } else { !filter.removals_only };
    let mut writes = BTreeMap::<&[u8], Vec<Row<'a>>>::new();
    for row in by_key(changes, query).into_values().filter(is_listed) {
        // The writes of several callers can share an entry.
        writes.entry(row.first.author).or_default().push(row);
    }
    for write in writes.values_mut() {
        if filter.fold_above > 0 && write.len() > filter.fold_above as usize {
            write[0].folded = Some(count(write));
            write.truncate(1);
        }
    }
    writes.into_values().flatten().collect()
}

fn by_key<'a>(changes: &[Change<'a>], query: &'a Query) -> BTreeMap<Sorted<'a>, Row<'a>> {
    let mut rows = BTreeMap::new();
    for change in changes {
        let key = if covers(&query.key, change.key) { change.key } else { &query.key[..] };
        let row = Row { key, first: *change, is_removed: false, folded: None };
        rows.entry(Sorted(key)).or_insert(row).is_removed = change.is_removal;
        if matches!(change.before, Before::OversizedDirectory) {
            let below = rows.range_mut(Sorted(key)..).take_while(|(_, row)| covers(key, row.key));
            below.for_each(|(_, row)| row.is_removed = true);
        }
    }
    rows
}

fn count(write: &[Row<'_>]) -> FoldedWrite {
    let mut counts = FoldedWrite::default();
    let mut directory = write[0].key;
    for row in write {
        match (row.has_existed(), row.is_removed) {
            (false, _) => counts.created += 1,
            (true, false) => counts.changed += 1,
            (true, true) => counts.removed += 1,
        }
        while !covers(directory, row.key) {
            directory = parent(directory);
        }
    }
    FoldedWrite { directory: Bytes::copy_from_slice(directory), ..counts }
}

impl<'a> Row<'a> {
    pub fn key(&self) -> &'a [u8] {
        self.key
    }

    /// Whether the key existed before the entry. A key below an oversized directory may have, and counts as existing.
    fn has_existed(&self) -> bool {
        !matches!(self.first.before, Before::Absent)
    }

    /// The number of changes that a folded write stands for; otherwise 0.
    pub fn folded_changes(&self) -> usize {
        self.folded.as_ref().map_or(0, |counts| counts.created + counts.changed + counts.removed) as usize
    }

    /// The approximate size of the row in a page.
    pub fn bytes(&self, keys_only: bool) -> usize {
        self.first.author.len() + bytes_of(&self.first, keys_only || self.folded.is_some())
    }

    /// Converts the row. Only a folded write gets its `after` here.
    pub fn into_message(self, timeline: &Timeline) -> KeyChange {
        let Row { key, first, folded, .. } = self;
        let Author { label, reason } = Author::decode(first.author).unwrap_or_default();
        let of_many =
            folded.is_some().then(|| KeyState { kind: Kind::Unknown.into(), ..KeyState::default() });
        let before = || if key == first.key { state_before(&first) } else { unknown() };
        let at = timeline.shown(first.at);
        KeyChange {
            key: Bytes::copy_from_slice(key),
            index: at.index,
            time_ms: at.time_ms,
            author: OwnerLabel::decode(label).ok(),
            reason,
            before: Some(of_many.clone().unwrap_or_else(before)),
            after: of_many,
            folded,
        }
    }
}
