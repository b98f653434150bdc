//! The call `Apply`: many edits as one transaction.

use crate::caller::Author;
use crate::calls::unary::{not_a_result, owned};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::check::check_rules;
use dtkv_contract::key::parent;
use dtkv_contract::packed::txn::{Compare, Relation, Target, Txn};
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::plan::pack::Step;
use dtkv_contract::v1::{ApplyRequest, ApplyResponse, Code, Consistency, Edit, key_state};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_machine::tree::Tree;
use std::time::Instant;

impl Service {
    pub(crate) async fn apply_edits(
        &self,
        deadline: Instant,
        request: &ApplyRequest,
        by: Author<'_>,
    ) -> Result<ApplyResponse, Failure> {
        let group = self.0.store.group(GroupId(request.group_id))?;
        let step = Step::new(&request.edits).map_err(|rule| Failure::invalid(rule).in_field("edits"))?;
        let mut write = owned(Op::new(Kind::Txn, b"", b""), &request.session, &request.guard, by)?;
        if let Some((key, code)) =
            check_rules(&write.op).err().map(|code| (&b""[..], code)).or(step.refusal())
        {
            return Ok(ApplyResponse {
                code: code.into(),
                key: Bytes::copy_from_slice(key),
                ..Default::default()
            });
        }
        let read = |tree: &Tree, _| first_below_temporary(tree, &request.edits);
        let (misplaced, ..) = group.read_tree(Consistency::Linearizable, deadline, read).await?;
        // Send a write even if a key is misplaced, so that a retry gets the answer of its first attempt.
        let value = misplaced.as_deref().map_or_else(|| step.pack(), pack_failing);
        write.op.value = &value;
        // Skip validation, because this transaction may have more items than that of a client.
        write.is_checked = true;
        let (answer, _permit) = self.write(request.group_id, deadline, &write).await?;
        let Ok(PackedResult::Txn(result)) = packed::results(&answer.results).next(Kind::Txn) else {
            return Err(not_a_result().unknown());
        };
        let has_failed_compare = result.code == Code::Success && !result.succeeded;
        let (code, key) = if has_failed_compare && misplaced.is_some() {
            (Code::UnderTempDir, misplaced)
        } else if has_failed_compare {
            let changed = group.with_tree(|tree| first_changed(tree, &request.edits));
            (Code::CasMismatch, changed.ok().and_then(|(key, _)| key))
        } else {
            let failed = result.failed_op.and_then(|at| step.ops().nth(at.into()));
            (result.code, failed.map(|op| Bytes::copy_from_slice(op.key)))
        };
        Ok(ApplyResponse {
            code: code.into(),
            index: answer.index,
            key: key.unwrap_or_default(),
            lowest_sequence: self.lowest_sequence(request.group_id, write.scope, &answer.results),
        })
    }
}

/// The first key that an edit writes below a temporary directory. Such a key would expire with the directory, and is
/// not in the history.
fn first_below_temporary<'a>(tree: &Tree, edits: &'a [Edit]) -> Option<Bytes> {
    if tree.ttl_count() == 0 {
        return None;
    }
    let mut checked = &b""[..];
    let is_below_temporary = |edit: &&'a Edit| {
        let dir = parent(&edit.key);
        std::mem::replace(&mut checked, dir) != dir
            && tree.key_state(dir).kind() == key_state::Kind::Temporary
    };
    edits.iter().filter(|edit| edit.after.is_some()).find(is_below_temporary).map(|edit| edit.key.clone())
}

/// A transaction on a key that writes nothing, because its compare is false.
fn pack_failing(key: &[u8]) -> Vec<u8> {
    let operand = &u64::MAX.to_le_bytes();
    let compares = vec![Compare { target: Target::CreateIndex, relation: Relation::Equal, key, operand }];
    let mut value = Vec::new();
    Txn { compares, then_ops: b"", else_ops: b"" }.pack(&mut value);
    value
}

/// The first key that differs from what its edit expects. Needed because a transaction does not report which compare
/// has failed.
fn first_changed(tree: &Tree, edits: &[Edit]) -> Option<Bytes> {
    let has_changed = |edit: &&Edit| {
        let found = tree.get(&edit.key).ok();
        let index =
            found.map(|node| if node.is_dir() { node.meta().create_index } else { node.meta().update_index });
        index != edit.before.as_ref().filter(|before| before.exists()).map(|before| before.index)
    };
    edits.iter().find(has_changed).map(|edit| edit.key.clone())
}
