//! Checks and audits the packed operations of a frame.

use super::check::Check;
use super::effects::{self, Effects, Report, TxnOutcome};
use super::{AuthContext, Need, needs};
use bytes::Bytes;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::txn::{Txn, TxnResult};
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::v1::{Code, Frame};
use dtkv_credentials::access_file::{Mode, Verb};
use dtkv_node_base::failure::Failure;
use dtkv_node_raft::group::reply::FrameResult;

impl AuthContext {
    /// Checks `count` well-formed operations that follow this scope. Returns the positions of those that are refused.
    ///
    /// # Errors
    /// `FORBIDDEN`, if the frame is refused as a whole.
    pub fn check_frame(
        &self,
        group: u32,
        scope: Option<Scope>,
        ops: &[u8],
        count: u32,
        is_read: bool,
    ) -> Result<Vec<usize>, Failure> {
        if self.mode == Mode::Off || self.is_catalog(group) {
            return self.require(group, Need::Group).map(|()| Vec::new());
        }
        let grants = &self.grantee.grants;
        let realm = self.realm(group);
        let reads_all = || grants.find(Verb::Read, &realm, b"").is_some();
        if is_read && reads_all() {
            return Ok(Vec::new());
        }
        if let Some(scope) = scope {
            self.require(group, Need::Owner(&scope.client_id))?;
            if grants.find(Verb::Write, &realm, b"").is_some() && reads_all() {
                return Ok(Vec::new());
            }
        }
        let mut check = Check::new(self, realm);
        let mut refused = Vec::new();
        for (at, op) in packed::ops(ops).flatten().enumerate() {
            needs(&op, &mut |need| check.need(need));
            if check.end_operation() {
                refused.push(at);
            }
        }
        // Refuse the whole frame in two cases. A client without credentials may not know the result code. And for a
        // retry the code could be false: it says that the operation did not happen, but earlier rules may have allowed
        // the first attempt.
        let is_whole = refused.len() == count as usize
            || self.grantee.owner_prefix.is_none()
            || scope.is_some_and(|scope| scope.is_retry);
        match check.finish() {
            Err(failure) if is_whole => Err(failure),
            _ => Ok(refused),
        }
    }

    /// Whether the rules allow any operation of a frame, which need not be well formed. Nothing is audited.
    pub(crate) fn allows_any(&self, frame: &Frame) -> bool {
        if self.mode != Mode::Enforce {
            return true;
        }
        let mut check = Check::new(self, self.realm(frame.group_id));
        let mut ops = packed::ops(&frame.ops).flatten().peekable();
        let session = ops.next_if(|op| op.kind == Kind::Scope).and_then(|scope| scope.session);
        if !frame.read
            && let Some((client, _)) = session
        {
            check.need(Need::Owner(&client));
            if check.end_operation() {
                return false;
            }
        }
        ops.any(|op| {
            needs(&op, &mut |need| check.need(need));
            !check.end_operation()
        })
    }
}

/// The well-formed operations of a frame, with their scope.
pub(crate) struct FrameOps {
    pub ops: Bytes,
    /// The positions of the refused operations, which are already in the audit log.
    pub forbidden: Vec<usize>,
}

impl Effects for FrameOps {
    type Answer = FrameResult;

    fn index(answer: &FrameResult) -> u64 {
        answer.index
    }

    fn effects(&self, answer: Option<&FrameResult>, report: &mut impl Report) {
        let mut ops = packed::ops(&self.ops).flatten().peekable();
        let session = ops.next_if(|op| op.kind == Kind::Scope).and_then(|scope| scope.session);
        let mut results = packed::results(answer.map_or(&[], |answer| &answer.results));
        for (at, op) in ops.enumerate() {
            let result = results.next(op.kind).ok();
            if !self.forbidden.contains(&at) {
                of_op(&Op { session: op.session.or(session), ..op }, result, report);
            }
        }
    }
}

#[inline]
fn of_op(op: &Op<'_>, result: Option<PackedResult<'_>>, report: &mut impl Report) {
    let inside = |ops| packed::ops(ops).flatten();
    match (op.kind, result) {
        (Kind::Batch, Some(PackedResult::Batch(code, codes))) => {
            let codes = codes.iter().map_while(|code| Code::try_from(i32::from(*code)).ok());
            effects::of_batch(inside(op.value), Some((code, codes)), report);
        }
        (Kind::Batch, _) => inside(op.value).for_each(|item| report(&item, None, 1)),
        (Kind::Txn, _) => {
            let Ok(txn) = Txn::read(op.value) else { return };
            let end = if let Some(PackedResult::Txn(end)) = result { Some(end) } else { None };
            let end = end.map(|TxnResult { code, succeeded, failed_op, results }| {
                let mut results = packed::results(results);
                let codes =
                    txn.branch(succeeded).flatten().map_while(|op| results.next(op.kind).ok().map(code_of));
                TxnOutcome { code, succeeded, failed_op: failed_op.map(usize::from), codes: codes.collect() }
            });
            effects::of_txn([txn.then_ops, txn.else_ops].map(inside), end, report);
        }
        (_, Some(PackedResult::Count(code, count))) => report(op, Some(code), count),
        _ => report(op, result.map(code_of), 1),
    }
}

#[inline]
fn code_of(result: PackedResult<'_>) -> Code {
    use PackedResult::{Batch, Count, Node, Token, Txn};
    match result {
        PackedResult::Code(code) | Token(code, _) | Count(code, _) | Batch(code, _) => code,
        Txn(end) => end.code,
        Node(_) => Code::Success,
    }
}
