//! The changes of a key or a directory, the newest first. The journal has only what each key was before. So one search
//! picks the changes of a page, and a second one finds what their keys were afterwards.

use super::{Past, Unreadable, bytes_of, may_concern, state_before, unchanged};
use crate::journal::block::{Before, Change};
use crate::journal::page::{POINT_BYTES, Page, Paged, Query, Selection, Sorted, key_at};
use bytes::Bytes;
use dtkv_contract::key::{covers, is_below};
use dtkv_contract::keyspace::partition;
use dtkv_contract::v1::key_state::Kind;
use dtkv_contract::v1::{KeyChange, KeyState, OwnerLabel, Shard};
use dtkv_node_base::peer_v1::{Author, Point};
use prost::Message;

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

    /// One page of changes, still without `after`. What one entry did to a key counts as one change.
    ///
    /// # Errors
    /// If the journal is off.
    pub fn pick_changes(&self, query: &Query, removals_only: bool) -> Result<Page<KeyChange>, Unreadable> {
        let horizon = self.horizon()?;
        let after = query.after.split_first_chunk().map(|(point, key)| (*point, key_at(key)));
        // Estimated times can change between two pages, so they count only after a change of another shard.
        let ignores_time = after.as_ref().is_some_and(|(_, key)| self.has_alone(key));
        let comparable = |mut point: [u8; POINT_BYTES]| {
            if ignores_time {
                point[..size_of::<u64>()].fill(0);
            }
            point
        };
        let after: Option<Position<'_>> =
            after.as_ref().map(|(point, key)| (comparable(*point), Sorted(key)));
        let is_wanted = |change: &Change<'_>| {
            concerns(change, query)
                && (change.is_removal || !removals_only)
                && change.at.index > horizon.index
        };
        let mut selection = Selection::<Position<'_>, Change<'_>>::new(query.limit);
        for block in self.blocks_after(horizon.index).rev() {
            if selection.end().is_some_and(|(end, _)| end < self.newest_first(block.last())) {
                break;
            }
            let is_passed =
                after.is_some_and(|(point, _)| comparable(self.newest_first(block.first())) < point);
            if is_passed || !query.recursive && !may_concern(block, &query.key) {
                continue;
            }
            // Backwards, so that the first change of a key in an entry stays.
            for change in Vec::from_iter(block.changes().filter(is_wanted)).into_iter().rev() {
                let position = (self.newest_first(change.at), Sorted(change.key));
                if Some((comparable(position.0), position.1)) > after && self.is_own(change.key) {
                    selection.replace(
                        position,
                        change,
                        change.author.len() + bytes_of(&change, query.keys_only),
                    );
                }
            }
        }
        let is_cut = selection.end().is_some();
        let shown = selection.into_items().map(|(_, it)| Change { at: self.timeline.shown(it.at), ..it });
        let items = Vec::from_iter(shown.map(|change| to_message(&change)));
        let next = items.last().filter(|_| is_cut).map(Paged::position).unwrap_or_default();
        Ok(Page { items, next })
    }

    /// Adds `after` to changes that were picked from this journal or an earlier one. `present` is for their keys.
    ///
    /// # Errors
    /// If the journal has been turned off.
    pub fn complete_changes(
        &self,
        mut page: Page<KeyChange>,
        present: &[KeyState],
        query: &Query,
        removals_only: bool,
    ) -> Result<Page<KeyChange>, Unreadable> {
        let horizon = self.horizon()?;
        let undone =
            self.undone(&Vec::from_iter(page.items.iter().map(|change| (&change.key[..], change.index))));
        for ((change, undone), present) in page.items.iter_mut().zip(undone).zip(present) {
            change.after = Some(undone.unwrap_or_else(|| unchanged(present)));
            for state in change.before.iter_mut().chain(&mut change.after).filter(|_| query.keys_only) {
                state.value = Bytes::new();
            }
        }
        let is_absent = |state: &Option<KeyState>| state.as_ref().is_some_and(|it| it.kind() == Kind::Absent);
        page.items.retain(|change| match is_absent(&change.after) {
            _ if change.index <= horizon.index => false,
            true => !is_absent(&change.before),
            false => !removals_only,
        });
        Ok(page.cut(query.limit))
    }
}

/// The removal of an oversized directory stands for those of the keys in it.
fn concerns(change: &Change<'_>, Query { key, recursive, .. }: &Query) -> bool {
    let is_named = if *recursive { covers(key, change.key) } else { change.key == key };
    is_named || matches!(change.before, Before::OversizedDirectory) && is_below(key, change.key)
}

fn to_message(change: &Change<'_>) -> KeyChange {
    let Author { label, reason } = Author::decode(change.author).unwrap_or_default();
    KeyChange {
        key: Bytes::copy_from_slice(change.key),
        index: change.at.index,
        time_ms: change.at.time_ms,
        author: OwnerLabel::decode(label).ok(),
        reason,
        before: Some(state_before(change)),
        after: None,
    }
}
