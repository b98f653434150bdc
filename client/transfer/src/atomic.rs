//! Converts an import into a single atomic step.

use crate::error::{Error, Result};
use crate::key::{self, own_value};
use crate::plan::{Action, Change, Move, Plan};
use dtkv_contract::Node;
use dtkv_contract::limits::BATCH_BYTES_MAX;
use dtkv_contract::plan::{self, WRITES_MAX};
use dtkv_contract::v1::{Edit, KeyState};
use std::collections::HashMap;

impl Plan {
    /// Converts the import into one atomic step. The step fails as a whole if a key has changed that it writes, removes
    /// or found to be equal. `seen` has the nodes that were passed to [`Diff::see`](crate::Diff::see); those for which
    /// [`Diff::needs`](crate::Diff::needs) is true are enough.
    ///
    /// # Errors
    /// The import is too large for one step or spans partitions, or keys have changed during the comparison.
    pub fn atomic(&self, seen: &[Node], partition_depth: u32) -> Result<plan::Plan> {
        self.check_writes()?;
        let present: HashMap<&[u8], &Node> = seen.iter().map(|node| (&node.key[..], node)).collect();
        let mut edits = Vec::new();
        for (key, after) in self.outcome()? {
            let before = present.get(&key[..]).map(|node| KeyState::of(node)).unwrap_or_default();
            if before.exists() || after.as_ref().is_some_and(KeyState::exists) {
                edits.push(Edit { key: key.into(), before: Some(before), after });
            }
        }
        let refused = |refusal: plan::Refusal| Error::new(refusal.to_string());
        let plan = plan::Plan::new(edits, partition_depth).map_err(refused)?;
        // The comparison has handled every temporary node that it saw, so one that is left here is new.
        if let Some(key) = plan.left_alone().first() {
            return Err(Error::new(format!(
                "{} has changed during the comparison; try again",
                key::show(key)
            )));
        }
        if !plan.is_empty() {
            plan.step().map_err(refused)?;
        }
        Ok(plan)
    }

    /// Refuses an import that is too large for one step, before its values are loaded into memory.
    fn check_writes(&self) -> Result<()> {
        let entries = self.document.entries.iter();
        let written = entries.filter(|entry| matches!(entry.action, Action::Created | Action::Changed));
        let (keys, bytes) =
            written.fold((0, 0), |(keys, bytes), entry| (keys + 1, bytes + entry.value.bytes()));
        if keys > WRITES_MAX {
            return Err(Error::new(format!(
                "the import writes {keys} keys, and one step writes at most {WRITES_MAX}"
            )));
        }
        if bytes > BATCH_BYTES_MAX {
            let cause =
                format!("the import writes {bytes} bytes, and one step has at most {BATCH_BYTES_MAX}");
            return Err(Error::new(cause));
        }
        Ok(())
    }

    /// The final state of each key, or `None` for a key that is only checked.
    fn outcome(&self) -> Result<HashMap<Vec<u8>, Option<KeyState>>> {
        let written = |value: Option<Vec<u8>>| Some(KeyState::new(value.map(Into::into)));
        let removed = || Some(KeyState::default());
        let unchanged =
            self.document.entries.iter().filter(|it| matches!(it.action, Action::Same | Action::Kept));
        let mut outcome: HashMap<_, _> = unchanged.map(|entry| (entry.key.to_vec(), None)).collect();
        for step in self.moves() {
            let Move { key, value, .. } = step?;
            outcome.insert(own_value(&key), written(Some(value)));
            outcome.insert(key, written(None));
        }
        for step in self.writes() {
            let Change { key, value, .. } = step?;
            outcome.insert(key, written(value));
        }
        for step in self.removals() {
            outcome.insert(step?.key, removed());
        }
        for step in self.collapses() {
            let Change { key, value, .. } = step?;
            outcome.insert(own_value(&key), removed());
            outcome.insert(key, written(value));
        }
        Ok(outcome)
    }
}
