//! The effects of each unary call, for the audit log. A unary call does not compile without a row here.

use crate::access::effects::{self, Effects, Report, TxnOutcome};
use crate::calls::owner::DropPartitionRequest;
use crate::calls::request::{compare_and_set_op, mkdir_op, put_op, remove_op, update_ttl_op};
use crate::calls::scan::{ScanRequest, ScanResponse};
use crate::calls::txn::read_op;
use crate::calls::usage::{UsageRequest, UsageResponse};
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, Code, key_state};

macro_rules! reads {
    ($($request:ty => $response:ty;)*) => {$(
        impl Effects for $request {
            type Answer = $response;
        }
    )*};
}

reads! {
    v1::GetRequest => v1::GetResponse;
    v1::ListRequest => v1::ListResponse;
    v1::ListOwnedRequest => v1::ListResponse;
    v1::BatchGetRequest => v1::BatchGetResponse;
    ScanRequest => ScanResponse;
    UsageRequest => UsageResponse;
    v1::ListChangesRequest => v1::ListChangesResponse;
    v1::GetAtRequest => v1::GetResponse;
    v1::ListAtRequest => v1::ListResponse;
    v1::DiffRequest => v1::DiffResponse;
    // `ForgetHistory` changes no key, and writes its own audit line.
    v1::ForgetHistoryRequest => v1::ForgetHistoryResponse;
}

macro_rules! writes {
    (|$request:ident| $($message:ident -> $response:ident: $how:ident($what:expr);)*) => {$(
        impl Effects for v1::$message {
            type Answer = v1::$response;

            fn index(answer: &v1::$response) -> u64 {
                answer.index
            }

            fn effects(&self, answer: Option<&v1::$response>, report: &mut impl Report) {
                let $request = self;
                $how($what, answer, report);
            }
        }
    )*};
}

writes! {
    |request|
    PutRequest -> WriteResponse: of_key(put_op(request));
    RemoveRequest -> WriteResponse: of_key(remove_op(request));
    MkdirRequest -> WriteResponse: of_key(mkdir_op(request));
    CompareAndSetRequest -> WriteResponse: of_key(compare_and_set_op(request));
    UpdateTtlRequest -> WriteResponse: of_key(update_ttl_op(request));
    UnlockRequest -> WriteResponse: of_key(Op::new(Kind::Unlock, &request.key, b""));
    TryLockRequest -> LockResponse: of_lock(Op {
        ttl_ms: Some(request.hold_ms),
        ..Op::new(Kind::TryLock, &request.key, &request.wait_ms.to_le_bytes())
    });
    UpdateLeaseRequest -> LockResponse: of_lock(Op::new(Kind::UpdateLease, &request.key, b""));
    KeepAliveRequest -> OwnedResponse: of_owner((Kind::KeepAlive, &request.session));
    DropOwnerRequest -> OwnedResponse: of_owner((Kind::DropOwner, &request.session));
    BatchPutRequest -> BatchWriteResponse: of_batch(request.items.iter().map(|item| Op::new(Kind::Put, &item.key, b"")));
    BatchRemoveRequest -> BatchWriteResponse: of_batch(request.keys.iter().map(|key| Op::new(Kind::Remove, key, b"")));
    TxnRequest -> TxnResponse: of_txn(request);
    ApplyRequest -> ApplyResponse: of_edits(&request.edits);
}

impl Effects for DropPartitionRequest {
    type Answer = v1::OwnedResponse;

    fn index(answer: &v1::OwnedResponse) -> u64 {
        answer.index
    }

    fn effects(&self, answer: Option<&v1::OwnedResponse>, report: &mut impl Report) {
        of_owner((Kind::DropOwner, &self.session), answer, report);
    }
}

fn of_key(op: Op<'_>, answer: Option<&v1::WriteResponse>, report: &mut impl Report) {
    report(&op, answer.map(v1::WriteResponse::code), 1);
}

fn of_lock(op: Op<'_>, answer: Option<&v1::LockResponse>, report: &mut impl Report) {
    report(&op, answer.map(v1::LockResponse::code), 1);
}

fn of_owner(
    (kind, session): (Kind, &Option<v1::Session>),
    answer: Option<&v1::OwnedResponse>,
    report: &mut impl Report,
) {
    let session = session.as_ref().and_then(|session| Some((session.client_id[..].try_into().ok()?, 0)));
    let count = answer.map_or(1, |answer| answer.count);
    report(&Op { session, ..Op::new(kind, b"", b"") }, answer.map(v1::OwnedResponse::code), count);
}

fn of_batch<'a>(
    items: impl Iterator<Item = Op<'a>>,
    answer: Option<&v1::BatchWriteResponse>,
    report: &mut impl Report,
) {
    effects::of_batch(items, answer.map(|answer| (answer.code(), answer.codes())), report);
}

/// Reports the edits of an `Apply`. If it was refused, reports only the key that was the cause.
fn of_edits(edits: &[v1::Edit], answer: Option<&v1::ApplyResponse>, report: &mut impl Report) {
    let code = answer.map(v1::ApplyResponse::code);
    let refused = answer.filter(|answer| !matches!(answer.code(), Code::Success | Code::SessionExpired));
    for edit in edits.iter().filter(|edit| refused.is_none_or(|answer| answer.key == edit.key)) {
        let kind = match edit.after.as_ref().map(v1::KeyState::kind) {
            None => continue,
            Some(key_state::Kind::Value) => Kind::Put,
            Some(key_state::Kind::Directory) => Kind::Mkdir,
            Some(_) => Kind::Remove,
        };
        report(&Op::new(kind, &edit.key, b""), code, 1);
    }
}

fn of_txn(request: &v1::TxnRequest, answer: Option<&v1::TxnResponse>, report: &mut impl Report) {
    let branches = [&request.then_ops, &request.else_ops];
    let end = answer.map(|answer| TxnOutcome {
        code: answer.code(),
        succeeded: answer.succeeded,
        failed_op: answer.failed_op.map(|at| at as usize),
        codes: answer.results.iter().map(v1::TxnOpResult::code).collect(),
    });
    effects::of_txn(
        branches.map(|ops| ops.iter().flat_map(|op| &op.op).map(|op| read_op(op).0)),
        end,
        report,
    );
}
