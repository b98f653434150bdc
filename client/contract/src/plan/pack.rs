//! Turns edits into one transaction: a compare for each key, then the removals from the bottom up, then the writes from the
//! top down.

use super::{OTHERS_MAX, WRITES_MAX};
use crate::check::check_rules;
use crate::cost::Cost;
use crate::key::{by_segment, covers, parent, shown};
use crate::limits::{BATCH_BYTES_MAX, CREATED_BYTES_MAX, check_key};
use crate::packed::txn::{Compare, Relation, Target, Txn};
use crate::packed::{self, Op};
use crate::v1::key_state::{Gap, Kind};
use crate::v1::{Code, Edit};

/// The size of an edit in the transaction, besides its key and value.
const EDIT_BYTES: usize = 32;

/// The bytes that an edit counts against the size of a step.
pub(super) fn bytes_of(edit: &Edit) -> usize {
    let key_uses = 2 + usize::from(edit.removes() && edit.writes());
    EDIT_BYTES + key_uses * edit.key.len() + edit.after.as_ref().map_or(0, |after| after.value.len())
}

/// Checks the number and the size of the edits of one step.
///
/// # Errors
/// The limit.
pub fn check_size(edits: &[Edit]) -> Result<(), String> {
    let writes = edits.iter().filter(|edit| edit.writes()).count();
    let others = edits.len() - writes;
    let bytes = edits.iter().map(bytes_of).sum::<usize>();
    if writes > WRITES_MAX {
        return Err(format!("the change writes {writes} keys, and one step writes at most {WRITES_MAX}"));
    }
    if others > OTHERS_MAX {
        return Err(format!("the change removes or checks {others} keys, and one step at most {OTHERS_MAX}"));
    }
    if bytes > BATCH_BYTES_MAX {
        return Err(format!("the change has {bytes} bytes, and one step has at most {BATCH_BYTES_MAX}"));
    }
    Ok(())
}

/// The edits of one step, sorted by segment.
pub struct Step<'a>(Vec<&'a Edit>);

impl<'a> Step<'a> {
    /// Takes edits in any order.
    ///
    /// # Errors
    /// The rule that they break as a whole.
    pub fn new(edits: &'a [Edit]) -> Result<Step<'a>, String> {
        check_size(edits)?;
        let is_plain =
            |kind: i32| matches!(Kind::try_from(kind), Ok(Kind::Absent | Kind::Value | Kind::Directory));
        for edit in edits {
            let has_gap = edit.after.as_ref().is_some_and(|after| after.gap != i32::from(Gap::None));
            if has_gap || !edit.before.iter().chain(&edit.after).all(|state| is_plain(state.kind)) {
                let key = shown(&edit.key);
                return Err(format!(
                    "the edit of {key} has a gap, or a kind other than ABSENT, VALUE or DIRECTORY"
                ));
            }
        }
        let mut sorted = Vec::from_iter(edits);
        sorted.sort_by(|a, b| by_segment(&a.key, &b.key));
        match sorted.windows(2).find(|pair| pair[0].key == pair[1].key) {
            Some(pair) => Err(format!("{} has two edits", shown(&pair[0].key))),
            None => Ok(Step(sorted)),
        }
    }

    /// The first key whose edit the store would refuse regardless of its contents, with the code of the refusal.
    pub fn refusal(&self) -> Option<(&'a [u8], Code)> {
        let of_keys = self.0.iter().find_map(|edit| Some((&edit.key[..], check_key(&edit.key).err()?)));
        of_keys.or_else(|| self.ops().find_map(|op| Some((op.key, check_rules(&op).err()?))))
    }

    /// Checks the limit on the bytes that one request may create. Many deep keys can exceed it.
    pub(super) fn check_cost(&self) -> Result<(), String> {
        match self.ops().map(|op| Cost::of(&op).created_bytes).sum::<usize>() {
            ..=CREATED_BYTES_MAX => Ok(()),
            bytes => Err(format!(
                "the change can create {bytes} bytes of keys and parents, and one step at most {CREATED_BYTES_MAX}"
            )),
        }
    }

    /// The operations, in their order.
    pub fn ops(&self) -> impl Iterator<Item = Op<'a>> {
        let removals = self.0.iter().rev().filter(|edit| edit.removes());
        let mut last_written = &b""[..];
        let write = move |edit: &&'a Edit| {
            let op = match &edit.after {
                Some(after) if after.kind() == Kind::Value => {
                    Op::new(packed::Kind::Put, &edit.key, &after.value).allow_empty(true)
                }
                _ => Op::new(packed::Kind::Mkdir, &edit.key, b""),
            };
            // Each use of the flag counts against the limit of what a request may create.
            let has_parent =
                covers(parent(op.key), last_written) || edit.kinds() == (Kind::Value, Kind::Value);
            last_written = op.key;
            Op { create_parents: !has_parent, ..op }
        };
        let writes = self.0.iter().filter(|edit| edit.writes()).map(write);
        removals.map(|edit| Op::new(packed::Kind::Remove, &edit.key, b"")).chain(writes)
    }

    /// The value of the transaction. Check [`Step::refusal`] first.
    pub fn pack(&self) -> Vec<u8> {
        let conditions = Vec::from_iter(self.0.iter().map(|edit| condition(edit)));
        let compares = self.0.iter().zip(&conditions).map(|(edit, (target, index))| Compare {
            target: *target,
            relation: Relation::Equal,
            key: &edit.key,
            operand: index,
        });
        let mut then_ops = Vec::new();
        let mut value = Vec::new();
        self.ops().for_each(|op| op.pack(&mut then_ops));
        Txn { compares: compares.collect(), then_ops: &then_ops, else_ops: b"" }.pack(&mut value);
        value
    }
}

/// The compare that detects a change of the key since it was read. A directory is compared by its create index, because
/// its update index also changes with the temporary nodes in it.
fn condition(edit: &Edit) -> (Target, [u8; 8]) {
    let index = edit.before.as_ref().map_or(0, |before| before.index);
    match edit.kinds().0 {
        Kind::Value => (Target::UpdateIndex, index.to_le_bytes()),
        Kind::Directory => (Target::CreateIndex, index.to_le_bytes()),
        _ => (Target::CreateIndex, 0_u64.to_le_bytes()),
    }
}
