//! Lists the changes of a key or a directory, newest first. The journal has only the state before each change. So one
//! search picks the changes of a page, and a second one finds the states after them.

use super::entry::{self, Row};
use super::{Past, Unreadable, may_concern, unchanged};
use crate::journal::block::{Block, Change};
use crate::journal::page::{POINT_BYTES, Page, Paged, Query, Selection, Sorted, key_at};
use bytes::Bytes;
use dtkv_contract::keyspace::partition;
use dtkv_contract::v1::key_state::Kind;
use dtkv_contract::v1::{KeyChange, KeyState, ListChangesRequest, Shard};
use dtkv_node_base::peer_v1::Point;

/// A folded write takes one row of a page, but costs the work of all its changes. So a page ends after this many folded
/// changes.
const FOLDED_CHANGES_MAX: usize = 100_000;

/// Which of the changes of a key are listed, and how. By default all of them, each by itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeFilter {
    /// Only the changes that have removed a key.
    pub removals_only: bool,
    /// A write with more changes becomes one row; 0 = never.
    pub fold_above: u32,
    /// The lowest index.
    pub index_min: u64,
    /// The highest index; 0 = no bound.
    pub index_max: u64,
}

impl From<&ListChangesRequest> for ChangeFilter {
    fn from(request: &ListChangesRequest) -> ChangeFilter {
        let ListChangesRequest { removals_only, fold_above, index_min, index_max, .. } = *request;
        ChangeFilter { removals_only, fold_above, index_min, index_max }
    }
}

/// Sorts like the position of a [`KeyChange`].
type Position<'a> = ([u8; POINT_BYTES], Sorted<'a>);

impl Past {
    fn newest_first(&self, at: Point) -> [u8; POINT_BYTES] {
        let at = self.timeline.shown(at);
        (!(u128::from(at.time_ms) << u64::BITS | u128::from(at.index))).to_be_bytes()
    }

    /// Whether only this journal has changes of a key, so that their indexes compare with its own.
    fn has_alone(&self, key: &[u8]) -> bool {
        let is_in = |shard: &Shard| {
            shard.level == 0
                || partition::of(key, shard.partition_depth).is_some_and(|partition| shard.has(partition))
        };
        !key.is_empty() && self.shard.as_ref().is_none_or(is_in)
    }

    /// Picks one page of changes, still without `after`. All changes of one entry to one key count as one.
    ///
    /// # Errors
    /// If the journal is off.
    pub fn pick_changes(&self, query: &Query, filter: ChangeFilter) -> Result<Page<KeyChange>, Unreadable> {
        let horizon = self.horizon()?;
        let after = query.after.split_first_chunk().map(|(point, key)| (*point, key_at(key)));
        // Estimated times can change between two pages. So compare by index alone, unless the continuation may come
        // from another shard. A merge of shards marks one that is meant for this shard by a bound at its index.
        let is_at_bound = |point: &[u8; POINT_BYTES]| point.ends_with(&(!filter.index_max).to_be_bytes());
        let ignores_time = after
            .as_ref()
            .is_some_and(|(point, key)| self.has_alone(key) || !key.is_empty() && is_at_bound(point));
        let comparable = |mut point: [u8; POINT_BYTES]| {
            if ignores_time {
                point[..size_of::<u64>()].fill(0);
            }
            point
        };
        let after: Option<Position<'_>> =
            after.as_ref().map(|(point, key)| (comparable(*point), Sorted(key)));
        let index_before = horizon.index.max(filter.index_min.saturating_sub(1));
        let index_max = if filter.index_max == 0 { u64::MAX } else { filter.index_max };
        let is_passed = |at: Point| {
            at.index > index_max || after.is_some_and(|(point, _)| comparable(self.newest_first(at)) < point)
        };
        let is_needed =
            |block: &&Block| !is_passed(block.first()) && (query.recursive || may_concern(block, &query.key));
        let is_wanted = |change: &Change<'_>| {
            change.at.index > index_before && entry::concerns(change, query) && self.is_own(change.key)
        };
        let blocks = self.blocks_after(index_before).rev().filter(is_needed);
        let mut changes =
            blocks.flat_map(|block| Vec::from_iter(block.changes().filter(is_wanted)).into_iter().rev());

        let mut selection = Selection::<Position<'_>, Row<'_>>::new(query.limit);
        let mut next_change = changes.next();
        let mut folded_changes = 0;
        while let Some(Change { at, .. }) = next_change
            && selection.end().is_none()
        {
            // An entry can span several blocks.
            let mut entry = Vec::new();
            while let Some(change) = next_change.filter(|change| change.at.index == at.index) {
                entry.push(change);
                next_change = changes.next();
            }
            if is_passed(at) {
                continue;
            }
            entry.reverse();
            let point = self.newest_first(at);
            for row in entry::rows(&entry, query, filter) {
                if Some((comparable(point), Sorted(row.key()))) > after {
                    folded_changes += row.folded_changes();
                    let bytes = row.bytes(query.keys_only);
                    selection.add((point, Sorted(row.key())), row, bytes);
                }
            }
            if folded_changes >= FOLDED_CHANGES_MAX {
                selection.close();
            }
        }
        let is_cut = selection.end().is_some();
        let items = Vec::from_iter(selection.into_items().map(|(_, row)| row.into_message(&self.timeline)));
        let next = match items.last() {
            Some(last) if is_cut => last.position(),
            _ => Bytes::new(),
        };
        Ok(Page { items, next })
    }

    /// Adds `after` to changes that were picked from this view or an earlier one. `present` has the present states of
    /// their keys.
    ///
    /// # Errors
    /// If the journal has been turned off.
    pub fn complete_changes(
        &self,
        mut page: Page<KeyChange>,
        present: &[KeyState],
        query: &Query,
        filter: ChangeFilter,
    ) -> Result<Page<KeyChange>, Unreadable> {
        let horizon = self.horizon()?;
        let undone =
            self.undone(&Vec::from_iter(page.items.iter().map(|change| (&change.key[..], change.index))));
        for ((change, undone), present) in page.items.iter_mut().zip(undone).zip(present) {
            if change.folded.is_some() {
                continue;
            }
            change.after = Some(undone.unwrap_or_else(|| unchanged(present)));
            if query.keys_only {
                for state in change.before.iter_mut().chain(&mut change.after) {
                    state.value = Bytes::new();
                }
            }
        }
        let is_absent = |state: &Option<KeyState>| state.as_ref().is_some_and(|it| it.kind() == Kind::Absent);
        page.items.retain(|change| {
            if change.index <= horizon.index {
                return false;
            }
            if change.folded.is_some() {
                return true;
            }
            if is_absent(&change.after) { !is_absent(&change.before) } else { !filter.removals_only }
        });
        Ok(page.cut(query.limit))
    }
}
