//! The calls on keys, independent of the protocol that carries them. This file is the table of unary calls: which
//! replica can answer each, and how.
//!
//! A call enters in `dispatch`, and passes the rate `limit` of its keyspace. If it needs the leader, a `follower` may answer
//! it, or it goes through `forward`. Where it is answered, `unary` packs its operations, and `submit` passes them to the group.

mod apply;
mod dispatch;
mod effects;
mod follower;
pub(crate) mod forward;
pub(crate) mod frame;
pub(crate) mod history;
mod limit;
pub(crate) mod owner;
pub(crate) mod renewal;
mod request;
pub(crate) mod rights;
pub(crate) mod scan;
pub(crate) mod submit;
pub(crate) mod txn;
pub(crate) mod unary;
pub(crate) mod usage;

use crate::access::effects::Effects;
use crate::access::{AuthContext, Need};
use crate::caller::{Author, Once};
use crate::calls::owner::DropPartitionRequest;
use crate::calls::request::{compare_and_set_op, mkdir_op, put_op, remove_op, update_ttl_op};
use crate::calls::rights::Guarded;
use crate::calls::scan::{ScanRequest, ScanResponse};
use crate::calls::unary::{items, owned, put_item};
use crate::calls::usage::{UsageRequest, UsageResponse};
use crate::service::Service;
use bytes::Bytes;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::{self, Consistency};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::ForwardedCall;
use prost::Message;
use std::task::Poll;
use std::time::Instant;

/// The method of the calls that carry the copy of a split. No client waits for them.
pub(crate) const SPLIT_COPY: &str = "SplitCopy";

/// Which replica must answer a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// The leader, and the call must be applied at most once.
    Write,
    /// The leader.
    FreshRead,
    /// Any replica.
    AnyReplica,
}

impl Needs {
    fn read(consistency: Consistency) -> Needs {
        if consistency == Consistency::Stale { Needs::AnyReplica } else { Needs::FreshRead }
    }
}

/// Whether the call with this name does so little work that spawning a task would cost more.
pub(crate) fn is_light(method: &str) -> bool {
    matches!(
        method,
        "Get"
            | "Put"
            | "Mkdir"
            | "Remove"
            | "CompareAndSet"
            | "UpdateTtl"
            | "KeepAlive"
            | "TryLock"
            | "Unlock"
            | "UpdateLease"
    )
}

/// Whether the call with this name only renews TTLs.
fn renews(method: &str) -> bool {
    matches!(method, KeepAlive::METHOD | UpdateTtl::METHOD | UpdateLease::METHOD | RenewLock::METHOD)
}

/// Whether a forwarded call must not wait behind large ones.
fn is_urgent(call: &ForwardedCall) -> bool {
    /// Larger requests would cause head-of-line blocking for the other urgent calls.
    const BYTES_MAX: usize = 16 << 10;
    match call.method.as_str() {
        _ if call.request.len() > BYTES_MAX => false,
        frame::METHOD => frame::only_renews(call.request.clone()),
        renewal::METHOD => true,
        method => renews(method),
    }
}

/// Cooperative yield for a call that shares its task with others; await it after passing on an answer. After a large
/// answer it yields once, so that the connection can send before many more are buffered: `FuturesUnordered` pauses when
/// futures wake themselves.
pub(crate) fn yield_after_large_answer(answer_bytes: usize) -> impl Future<Output = ()> {
    const LARGE_BYTES_MIN: usize = 16 << 10;
    let mut is_due = answer_bytes >= LARGE_BYTES_MIN;
    std::future::poll_fn(move |context| {
        if std::mem::take(&mut is_due) {
            context.waker().wake_by_ref();
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })
}

/// A unary call.
pub(crate) trait Call {
    /// Its name in the contract.
    const METHOD: &str;
    type Request: Message + Default + Guarded + Effects<Answer = Self::Response>;
    type Response: Message + Default;

    /// The group of a request, and which of its replicas can answer.
    fn destination(request: &Self::Request) -> (GroupId, Needs);

    /// Converts a linearizable read into a stale one, for follower reads. `None` for other requests.
    fn as_stale(_request: &Self::Request) -> Option<Self::Request> {
        None
    }

    /// Removes the lag from the response to a follower read, so that it looks linearizable. Returns the index at which
    /// it was read.
    fn hide_lag(_response: &mut Self::Response) -> u64 {
        0
    }

    /// Checks the rights of the caller.
    fn check(auth: &AuthContext, request: &Self::Request) -> Result<(), Failure> {
        // The right to operate may depend on the caller's connection, so the node where the call enters decides.
        if Self::Request::OPERATES && auth.origin().is_some() {
            auth.require(0, Need::Operate)?;
        }
        auth.check_call(Self::destination(request).0.0, |need| request.needs(need))
    }

    fn run(
        service: &Service,
        request: &Self::Request,
        deadline: Instant,
        by: Author<'_>,
    ) -> impl Future<Output = Result<Self::Response, Failure>> + Send;
}

/// Decodes a request that a peer has forwarded.
pub(crate) fn decode<Q: Message + Default>(request: Bytes) -> Result<Q, Failure> {
    Q::decode(request)
        .map_err(|error| Failure::internal(format!("a forwarded request cannot be read: {error}")))
}

pub(crate) fn unknown_method(method: &str) -> Failure {
    Failure::precondition(format!("this node does not know {method}; upgrade it"))
}

/// The parts of [`Call`] that depend on whether it reads or writes.
macro_rules! kind {
    (write) => {
        fn destination(request: &Self::Request) -> (GroupId, Needs) {
            (GroupId(request.group_id), Needs::Write)
        }
    };
    (read) => {
        fn destination(request: &Self::Request) -> (GroupId, Needs) {
            (GroupId(request.group_id), Needs::read(request.consistency()))
        }

        fn as_stale(request: &Self::Request) -> Option<Self::Request> {
            if request.consistency != i32::from(Consistency::Linearizable) {
                return None;
            }
            let mut stale = request.clone();
            stale.set_consistency(Consistency::Stale);
            Some(stale)
        }

        fn hide_lag(response: &mut Self::Response) -> u64 {
            response.lag_ms = None;
            response.index
        }
    };
}

/// Defines a type for each call, and `answer_encoded` for all of them, so that none can be left out of forwarding.
macro_rules! calls {
    (
        |$service:ident, $request:ident, $deadline:ident, $by:ident|
        $($method:ident($input:ty) -> $output:ty, $kind:ident => $run:block)*
    ) => {
        $(
            pub(crate) struct $method;

            impl Call for $method {
                const METHOD: &str = stringify!($method);
                type Request = $input;
                type Response = $output;

                kind!($kind);

                async fn run(
                    $service: &Service,
                    $request: &$input,
                    $deadline: Instant,
                    #[allow(unused_variables, reason = "listings do not use it")] $by: Author<'_>,
                ) -> Result<$output, Failure> $run
            }
        )*

        /// A pattern for the names of these calls. If another arm of a match has one of these names, the compiler
        /// warns.
        macro_rules! any_method {
            () => { $(<$crate::calls::$method as $crate::calls::Call>::METHOD)|* };
        }
        pub(crate) use any_method;

        /// Answers an encoded request of this caller from this node's replica.
        pub(crate) async fn answer_encoded(
            service: &Service,
            method: &str,
            auth: AuthContext,
            request: Bytes,
            deadline: Instant,
            (once, stamp): (Once, u64),
        ) -> Result<Vec<u8>, Failure> {
            match method {
                $($method::METHOD => {
                    let (request, auth) = (decode(request)?, &auth.for_call($method::METHOD));
                    $method::check(auth, &request)?;
                    let answer = service.answer_here::<$method>(&request, deadline, Author { auth, once, stamp });
                    Ok(Box::pin(answer).await?.encode_to_vec())
                })*
                _ => Err(unknown_method(method)),
            }
        }
    };
}

calls! {
    |service, request, deadline, by|

    Put(v1::PutRequest) -> v1::WriteResponse, write => {
        let write = owned(put_op(request), &request.session, &request.guard, by)?;
        service.write_one(request.group_id, deadline, write).await
    }

    Get(v1::GetRequest) -> v1::GetResponse, read => {
        let keys = std::slice::from_ref(&request.key);
        let (answer, _permit) = service.read(request.group_id, deadline, keys, request.consistency, by).await?;
        let (code, mut node) = items(&answer, keys)?.pop().unwrap_or_default();
        service.add_labels(request.group_id, node.iter_mut());
        Ok(v1::GetResponse { code: code.into(), index: answer.index, node, lag_ms: answer.lag_ms })
    }

    List(v1::ListRequest) -> v1::ListResponse, read => {
        service.list_page(deadline, request).await
    }

    Scan(ScanRequest) -> ScanResponse, read => {
        service.scan(deadline, request).await
    }

    ShardUsage(UsageRequest) -> UsageResponse, read => {
        service.usage(deadline, request).await
    }

    Remove(v1::RemoveRequest) -> v1::WriteResponse, write => {
        let write = owned(remove_op(request), &request.session, &request.guard, by)?;
        service.write_one(request.group_id, deadline, write).await
    }

    Mkdir(v1::MkdirRequest) -> v1::WriteResponse, write => {
        let write = owned(mkdir_op(request), &request.session, &request.guard, by)?;
        service.write_one(request.group_id, deadline, write).await
    }

    BatchPut(v1::BatchPutRequest) -> v1::BatchWriteResponse, write => {
        let item = |item| put_item(item, request);
        let items: Vec<Op<'_>> = request.items.iter().map(item).collect();
        let batch = owned(Op::new(Kind::Batch, b"", b""), &request.session, &request.guard, by)?;
        service.write_batch(request.group_id, deadline, &items, batch).await
    }

    BatchGet(v1::BatchGetRequest) -> v1::BatchGetResponse, read => {
        service.read_batch(deadline, request, by).await
    }

    BatchGetPage(v1::BatchGetRequest) -> v1::BatchGetResponse, read => {
        service.read_batch_page(deadline, request).await
    }

    BatchRemove(v1::BatchRemoveRequest) -> v1::BatchWriteResponse, write => {
        let items: Vec<Op<'_>> = request.keys.iter().map(|key| Op::new(Kind::Remove, key, b"")).collect();
        let batch = owned(Op::new(Kind::Batch, b"", b""), &request.session, &request.guard, by)?;
        service.write_batch(request.group_id, deadline, &items, batch).await
    }

    CompareAndSet(v1::CompareAndSetRequest) -> v1::WriteResponse, write => {
        let write = owned(compare_and_set_op(request), &request.session, &request.guard, by)?;
        service.write_one(request.group_id, deadline, write).await
    }

    UpdateTtl(v1::UpdateTtlRequest) -> v1::WriteResponse, write => {
        let write = owned(update_ttl_op(request), &request.session, &request.guard, by)?;
        service.write_one(request.group_id, deadline, write).await
    }

    KeepAlive(v1::KeepAliveRequest) -> v1::OwnedResponse, write => {
        let op = owned(Op::new(Kind::KeepAlive, b"", b""), &request.session, &None, by)?;
        service.write_owned(request.group_id, deadline, op).await
    }

    DropOwner(v1::DropOwnerRequest) -> v1::OwnedResponse, write => {
        let op = owned(Op::new(Kind::DropOwner, b"", b""), &request.session, &None, by)?;
        service.write_owned(request.group_id, deadline, op).await
    }

    DropPartition(DropPartitionRequest) -> v1::OwnedResponse, write => {
        let op = owned(Op::new(Kind::DropOwner, &request.partition, b""), &request.session, &None, by)?;
        service.write_owned(request.group_id, deadline, op).await
    }

    ListOwned(v1::ListOwnedRequest) -> v1::ListResponse, read => {
        service.owned_page(deadline, request).await
    }

    TryLock(v1::TryLockRequest) -> v1::LockResponse, write => {
        let wait = request.wait_ms.to_le_bytes();
        let op = Op { ttl_ms: Some(request.hold_ms), ..Op::new(Kind::TryLock, &request.key, &wait) };
        service.write_lock(request.group_id, deadline, owned(op, &request.session, &None, by)?).await
    }

    Unlock(v1::UnlockRequest) -> v1::WriteResponse, write => {
        let write = owned(Op::new(Kind::Unlock, &request.key, b""), &request.session, &request.guard, by)?;
        service.write_one(request.group_id, deadline, write).await
    }

    UpdateLease(v1::UpdateLeaseRequest) -> v1::LockResponse, write => {
        let op = Op { ttl_ms: Some(request.hold_ms), ..Op::new(Kind::UpdateLease, &request.key, b"") };
        service.write_lock(request.group_id, deadline, owned(op, &request.session, &request.guard, by)?).await
    }

    // For HTTP: `hold_ms` counts only if the caller does not hold the lock.
    RenewLock(v1::UpdateLeaseRequest) -> v1::LockResponse, write => {
        let hold_ms = service.current_hold_ms(deadline, request).await?.unwrap_or(request.hold_ms);
        UpdateLease::run(service, &v1::UpdateLeaseRequest { hold_ms, ..request.clone() }, deadline, by).await
    }

    Txn(v1::TxnRequest) -> v1::TxnResponse, write => {
        service.transact(deadline, request, by).await
    }

    Apply(v1::ApplyRequest) -> v1::ApplyResponse, write => {
        service.apply_edits(deadline, request, by).await
    }

    ListChanges(v1::ListChangesRequest) -> v1::ListChangesResponse, read => {
        service.list_changes(deadline, request).await
    }

    GetAt(v1::GetAtRequest) -> v1::GetResponse, read => {
        service.get_at(deadline, request).await
    }

    ListAt(v1::ListAtRequest) -> v1::ListResponse, read => {
        service.list_at(deadline, request).await
    }

    Diff(v1::DiffRequest) -> v1::DiffResponse, read => {
        service.diff(deadline, request).await
    }

    ForgetHistory(v1::ForgetHistoryRequest) -> v1::ForgetHistoryResponse, write => {
        service.forget_history(deadline, request, by).await
    }
}
