//! Divides a plan that is too large for one step, or spans partitions.

use super::Plan;
use super::pack::bytes_of;
use crate::cost::parent_bytes;
use crate::key::{covers, is_below};
use crate::keyspace::partition;
use crate::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX, CREATED_BYTES_MAX, CREATED_NODE_BYTES};
use crate::v1::Edit;
use crate::v1::key_state::Kind;

impl Plan {
    /// The edits for several calls of `Apply`, in order. Each call checks only the keys that it changes. Removals come
    /// last, unless the plan [removes first](Plan::removes_first). A move that stops half-way has never lost a value.
    pub fn batches(&self) -> Vec<Vec<Edit>> {
        let requests = |batch: Vec<&Edit>| batch.into_iter().map(Edit::for_request).collect();
        self.divide().into_iter().map(requests).collect()
    }

    /// Whether the batches remove keys before they write, to stay within a quota. See [`Plan::within_quota`].
    pub fn removes_first(&self) -> bool {
        self.removes_first
    }

    pub(super) fn divide(&self) -> Vec<Vec<&Edit>> {
        let mut batches: Vec<Vec<&Edit>> = Vec::new();
        let mut bytes = 0;
        let mut created_bytes = 0;
        let partition_of = |key| partition::of(key, self.partition_depth);
        let mut last_partition = None;
        for edit in self.in_safe_order() {
            let created = if edit.writes() { CREATED_NODE_BYTES + parent_bytes(&edit.key, 0) } else { 0 };
            bytes += bytes_of(edit);
            created_bytes += created;
            let fits = bytes <= BATCH_BYTES_MAX
                && created_bytes <= CREATED_BYTES_MAX
                && last_partition == partition_of(&edit.key);
            match batches.last_mut() {
                Some(batch) if fits && batch.len() < BATCH_ITEMS_MAX => batch.push(edit),
                _ => {
                    batches.push(vec![edit]);
                    bytes = bytes_of(edit);
                    created_bytes = created;
                }
            }
            last_partition = partition_of(&edit.key);
        }
        batches
    }

    /// Empties the directories that become values, then writes from the top down, then removes from the bottom up.
    /// To make headroom, removals and shorter values go before the other writes.
    fn in_safe_order(&self) -> impl Iterator<Item = &Edit> {
        let mut early_removals = Vec::new();
        let mut early_writes = Vec::new();
        let mut writes = Vec::new();
        let mut removals = Vec::new();
        let mut replaced: Option<&[u8]> = None;
        for edit in self.changes() {
            let is_moved = self.moved.as_ref().is_some_and(|source| covers(source, &edit.key));
            let makes_headroom = self.removes_first && !is_moved && edit.growth_bytes() < 0;
            let is_in_the_way = replaced.is_some_and(|dir| is_below(&edit.key, dir));
            if edit.writes() {
                if makes_headroom && edit.kinds().1 == Kind::Value {
                    early_writes.push(edit)
                } else {
                    writes.push(edit)
                }
            } else if makes_headroom || is_in_the_way {
                early_removals.push(edit)
            } else {
                removals.push(edit)
            }
            if edit.kinds() == (Kind::Directory, Kind::Value) {
                replaced = Some(&edit.key);
            }
        }
        early_removals.into_iter().rev().chain(early_writes).chain(writes).chain(removals.into_iter().rev())
    }
}
