//! The differences between two moments. One search picks the keys that have changed in between, and a second one finds
//! their states at both moments.

use super::{NOW, Past, Unreadable, bytes_of, unchanged};
use crate::journal::block::Before;
use crate::journal::page::{Page, Query, Selection, Sorted};
use bytes::Bytes;
use dtkv_contract::key::{covers, is_below};
use dtkv_contract::v1::key_state::{Gap, Kind};
use dtkv_contract::v1::{Edit, KeyState};

impl Past {
    /// One page of the keys that have changed between two results of [`Past::index_at`], still without states.
    pub fn pick_edits(&self, query: &Query, indexes: [u64; 2]) -> Page<Edit> {
        let earlier = indexes[0].min(indexes[1]);
        let later = indexes[0].max(indexes[1]);
        let mut selection = Selection::new(query.limit);
        let after = query.after_key();
        for change in self.changes_after(earlier).take_while(|change| change.at.index <= later) {
            let key = match change.before {
                _ if covers(&query.key, change.key) => change.key,
                Before::OversizedDirectory if is_below(&query.key, change.key) => &query.key[..],
                _ => continue,
            };
            if Sorted(key) > Sorted(&after) && self.is_own(key) {
                selection.add(Sorted(key), (), bytes_of(&change, query.keys_only));
            }
        }
        let next = selection.end().map(|Sorted(key)| Query::position_of(key)).unwrap_or_default();
        let edit = |(Sorted(key), ())| Edit { key: Bytes::copy_from_slice(key), before: None, after: None };
        Page { items: selection.into_items().map(edit).collect(), next }
    }

    /// Adds the states to edits that were picked when the shard had applied `picked_at`, and drops those without a
    /// difference. `present` has the present states of their keys. Writes after `picked_at` are undone too, because the
    /// page may have only some of their keys.
    ///
    /// # Errors
    /// If the horizon has passed one of the indexes since.
    pub fn complete_edits(
        &self,
        mut page: Page<Edit>,
        present: &[KeyState],
        query: &Query,
        indexes: [u64; 2],
        picked_at: u64,
    ) -> Result<Page<Edit>, Unreadable> {
        let horizon = self.horizon()?;
        if indexes.iter().any(|index| picked_at.min(*index) < horizon.index) {
            return Err(Unreadable::BeforeHorizon(horizon));
        }
        let wanted =
            page.items.iter().flat_map(|edit| indexes.map(|index| (&edit.key[..], index.min(picked_at))));
        let mut undone = self.undone(&Vec::from_iter(wanted)).into_iter();
        for (edit, present) in page.items.iter_mut().zip(present) {
            [edit.before, edit.after] = indexes.map(|index| match undone.next().flatten() {
                None if index == NOW => Some(present.clone()),
                None => Some(unchanged(present)),
                found => found,
            });
        }
        page.items
            .retain(|edit| edit.before.iter().zip(&edit.after).any(|(before, after)| differ(before, after)));
        if query.keys_only {
            for edit in &mut page.items {
                edit.before.iter_mut().chain(&mut edit.after).for_each(|state| state.value = Bytes::new());
            }
        }
        Ok(page.cut(query.limit))
    }
}

fn differ(one: &KeyState, other: &KeyState) -> bool {
    let kind = |state: &KeyState| if state.exists() { state.kind() } else { Kind::Absent };
    one.gap() != Gap::None || other.gap() != Gap::None || kind(one) != kind(other) || one.value != other.value
}
