//! The call `Apply`: many edits as one transaction.

use crate::caller::Author;
use crate::calls::unary::{not_a_result, owned};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::check::check_rules;
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::plan::pack::Step;
use dtkv_contract::v1::{ApplyRequest, ApplyResponse, Code, Edit};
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
        let value = step.pack();
        write.op.value = &value;
        // It may have more items than the transaction of a client.
        write.is_checked = true;
        let (answer, _hold) = self.write(request.group_id, deadline, &write).await?;
        let Ok(PackedResult::Txn(result)) = packed::results(&answer.results).next(Kind::Txn) else {
            return Err(not_a_result().unknown());
        };
        let (code, key) = if result.code == Code::Success && !result.succeeded {
            let changed = group.look(|tree| first_changed(tree, &request.edits));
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

/// A transaction does not report which of its compares has failed.
fn first_changed(tree: &Tree, edits: &[Edit]) -> Option<Bytes> {
    let has_changed = |edit: &&Edit| {
        let found = tree.get(&edit.key).ok();
        let index =
            found.map(|node| if node.is_dir() { node.meta().create_index } else { node.meta().update_index });
        index != edit.before.as_ref().filter(|before| before.exists()).map(|before| before.index)
    };
    edits.iter().find(has_changed).map(|edit| edit.key.clone())
}
