//! Dry runs: predicts from reads alone whether the store would refuse a plan, so no right to write is needed.

use super::{Plan, Refusal};
use crate::Node;
use crate::cost::NODE_BYTES;
use crate::key::{ancestors, by_segment, shown};
use crate::keyspace::partition;
use crate::v1::{Code, Edit, KeyState, Keyspace};
use bytes::Bytes;
use std::collections::BTreeSet;

impl Plan {
    /// The parent directories that the plan has not read. Pass each to [`Plan::check_parent`]. The changes are in one
    /// subtree or, for a move, in two, so the ancestors of the first and the last change include all of them.
    pub fn unread_parents(&self) -> Vec<Bytes> {
        let ends = self.changes().next().into_iter().chain(self.changes().last());
        let parents = ends.flat_map(|edit| ancestors(&edit.key).map(|dir| edit.key.slice_ref(dir)));
        let is_unread = |dir: &Bytes| {
            partition::of(dir, self.partition_depth).is_some()
                && self.edits.binary_search_by(|edit| by_segment(&edit.key, dir)).is_err()
        };
        BTreeSet::from_iter(parents.filter(is_unread)).into_iter().collect()
    }

    /// Checks the node found at the key of a parent. A missing parent counts towards [`Plan::growth_bytes`].
    ///
    /// # Errors
    /// If no permanent key can be below it.
    pub fn check_parent(&mut self, key: &[u8], found: Option<&Node>) -> Result<(), Refusal> {
        let (code, what) = match found {
            None => {
                self.parent_bytes += (NODE_BYTES + key.len()) as u64;
                return Ok(());
            }
            Some(node) if node.temp || node.lock => (Code::UnderTempDir, "temporary or a lock"),
            Some(node) if !node.dir => (Code::ParentNotDir, "a value"),
            Some(_) => return Ok(()),
        };
        let message =
            format!("{} is {what}, so this change cannot write below it; remove it first", shown(key));
        Err(Refusal::Keys(code, message))
    }

    /// Edits for calls of `Apply` that change nothing, but fail if the caller's guard would refuse the plan.
    pub fn guard_probes(&self) -> Vec<Edit> {
        let mut firsts = Vec::from_iter(self.changes());
        firsts.dedup_by_key(|edit| partition::of(&edit.key, self.partition_depth));
        // A guard covers one partition, so a second one is enough to get the refusal.
        firsts.into_iter().take(2).map(|edit| Edit { after: None, ..edit.for_request() }).collect()
    }

    /// The net change in the bytes that count against a quota.
    pub fn growth_bytes(&self) -> i64 {
        self.parent_bytes.cast_signed() + self.changes().map(Edit::growth_bytes).sum::<i64>()
    }

    /// Orders the plan so that the quota of a keyspace accepts it. A keyspace below its quota accepts any step, and a
    /// full one only steps that do not grow it.
    ///
    /// # Errors
    /// A message if there is no such order.
    pub fn within_quota(
        mut self,
        keyspace: &Keyspace,
        used_bytes: u64,
        in_batches: bool,
    ) -> Result<Plan, String> {
        let Keyspace { name, quota_bytes, .. } = keyspace;
        let growth = self.growth_bytes();
        if *quota_bytes == 0 || !in_batches && (used_bytes < *quota_bytes || growth <= 0) {
            return Ok(self);
        }
        if in_batches {
            for removes_first in [false, true] {
                self.removes_first = removes_first;
                if self.batches_pass(used_bytes, *quota_bytes) {
                    return Ok(self);
                }
            }
        }
        let need = match growth {
            1.. => format!("This change adds {growth} bytes"),
            _ => "This change needs headroom between its batches".to_owned(),
        };
        Err(format!(
            "keyspace {name} uses {used_bytes} bytes, and its quota is {quota_bytes}; remove keys or raise the quota. {need}"
        ))
    }

    fn batches_pass(&self, mut used_bytes: u64, quota_bytes: u64) -> bool {
        let mut parent_bytes = self.parent_bytes.cast_signed();
        self.divide().iter().all(|batch| {
            let mut growth = batch.iter().map(|edit| edit.growth_bytes()).sum::<i64>();
            if batch.iter().any(|edit| edit.writes()) {
                growth += std::mem::take(&mut parent_bytes);
            }
            let passes = used_bytes < quota_bytes || growth <= 0;
            used_bytes = used_bytes.saturating_add_signed(growth);
            passes
        })
    }
}

impl Edit {
    pub(super) fn growth_bytes(&self) -> i64 {
        let bytes = |state: &Option<KeyState>| {
            let state = state.as_ref().filter(|state| state.exists());
            state.map_or(0, |state| (NODE_BYTES + self.key.len() + state.value.len()) as i64)
        };
        bytes(&self.after) - bytes(&self.before)
    }
}
