//! Divides a plan that is too large for one step, or spans partitions.

use super::Plan;
use super::pack::bytes_of;
use crate::key::is_below;
use crate::keyspace::partition;
use crate::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX};
use crate::v1::Edit;
use crate::v1::key_state::Kind;

impl Plan {
    /// The edits for several calls of `Apply`, in order. Each call checks only the keys that it changes. Removals come
    /// last, so a move that stops half-way has lost no value.
    pub fn batches(&self) -> Vec<Vec<Edit>> {
        let mut batches: Vec<Vec<Edit>> = Vec::new();
        let mut bytes = 0;
        let partition_of = |key| partition::of(key, self.partition_depth);
        let mut last_partition = None;
        for edit in self.in_safe_order() {
            bytes += bytes_of(edit);
            let fits = bytes <= BATCH_BYTES_MAX && last_partition == partition_of(&edit.key);
            match batches.last_mut() {
                Some(batch) if fits && batch.len() < BATCH_ITEMS_MAX => batch.push(edit.for_request()),
                _ => {
                    batches.push(vec![edit.for_request()]);
                    bytes = bytes_of(edit);
                }
            }
            last_partition = partition_of(&edit.key);
        }
        batches
    }

    /// Empties the directories that become values, then writes from the top down, then removes from the bottom up.
    fn in_safe_order(&self) -> impl Iterator<Item = &Edit> {
        let (mut in_the_way, mut writes, mut removals) = (Vec::new(), Vec::new(), Vec::new());
        let mut replaced: Option<&[u8]> = None;
        for edit in self.changes() {
            if edit.writes() {
                writes.push(edit);
            } else if replaced.is_some_and(|dir| is_below(&edit.key, dir)) {
                in_the_way.push(edit);
            } else {
                removals.push(edit);
            }
            if edit.kinds() == (Kind::Directory, Kind::Value) {
                replaced = Some(&edit.key);
            }
        }
        in_the_way.into_iter().rev().chain(writes).chain(removals.into_iter().rev())
    }
}
