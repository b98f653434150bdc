//! How each unary call is routed to the shards of a keyspace. A unary call does not compile without a row here.

use super::router::Router;
use crate::calls::owner::DropPartitionRequest;
use crate::calls::txn::read_op;
use crate::calls::usage::{UsageRequest, UsageResponse};
use crate::calls::{self, Call};
use dtkv_contract::keyspace::partition;
use dtkv_contract::packed::{Kind, Op};
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::planted::{self, Mistake};
use futures::future::BoxFuture;
use std::time::Duration;

/// How long a keep-alive for several shards waits for one that has no leader. Enough for a failover on a local network.
const KEEP_ALIVE_WAIT: Duration = Duration::from_secs(1);

/// A unary call that can name a keyspace.
pub(crate) trait Routed: Call<Request: Clone, Response: Answer> + 'static {
    fn set_group(request: &mut Self::Request, id: u32);

    fn route<'a>(
        router: Router<'a>,
        request: &'a Self::Request,
    ) -> BoxFuture<'a, Result<Self::Response, Failure>>;
}

/// The response of a shard.
pub(crate) trait Answer {
    /// Whether the shard had split when the write reached its machine. A read fails instead.
    fn is_misdirected(&self) -> bool {
        false
    }
}

macro_rules! write_answers {
    ($($response:ident),*) => {$(
        impl Answer for v1::$response {
            fn is_misdirected(&self) -> bool {
                self.code() == Code::WrongShard
            }
        }
    )*};
}

write_answers!(WriteResponse, BatchWriteResponse, LockResponse, OwnedResponse, TxnResponse, ApplyResponse);
impl Answer for v1::GetResponse {}
impl Answer for v1::BatchGetResponse {}
impl Answer for v1::ListResponse {}
impl Answer for v1::ListChangesResponse {}
impl Answer for v1::DiffResponse {}
impl Answer for v1::ForgetHistoryResponse {}
impl Answer for calls::scan::ScanResponse {}
impl Answer for UsageResponse {}

macro_rules! routes {
    (|$router:ident, $request:ident| $($($call:ident)|+ => $route:expr;)*) => {$($(
        impl Routed for calls::$call {
            fn set_group(request: &mut Self::Request, id: u32) {
                request.group_id = id;
            }

            fn route<'a>(
                $router: Router<'a>,
                $request: &'a Self::Request,
            ) -> BoxFuture<'a, Result<Self::Response, Failure>> {
                Box::pin(async move { $route.await })
            }
        }
    )+)*};
}

routes! {
    |router, request|
    Put | Remove | CompareAndSet | UpdateTtl | Unlock | UpdateLease | RenewLock =>
        router.ask::<Self>(router.shard_of_write(Some(&request.key), &request.guard)?, request.clone());
    TryLock => router.ask::<Self>(router.shard_of_write(Some(&request.key), &None)?, request.clone());
    Mkdir => router.mkdir(request);
    Txn => router.ask::<Self>(router.shard_of_txn(request)?, request.clone());
    KeepAlive => router.keep_alive(request);
    DropOwner => router.drop_owner(request);
    DropPartition => router.write_owned::<Self>(request);
    BatchPut => router.batch_put(request);
    BatchRemove => router.batch_remove(request);
    BatchGet => router.batch_get::<Self>(request, false);
    BatchGetPage => router.batch_get::<Self>(request, true);
    Get => router.get(request);
    List => router.list(request);
    Scan => router.scan(request);
    ShardUsage => router.sum_usage(request);
    ListOwned => router.list_owned(request);
    Apply => router.ask::<Self>(router.shard_of_edits(request)?, request.clone());
    ListChanges => router.list_changes(request);
    GetAt => router.get_at(request);
    ListAt => router.list_at(request);
    Diff => router.diff(request);
    ForgetHistory => router.forget_history(request);
}

pub(super) fn lock_of(guard: &Option<v1::Guard>) -> Option<&[u8]> {
    guard.as_ref().map(|guard| &guard.lock[..]).filter(|_| !planted::has(Mistake::GuardAcrossPartitions))
}

impl Router<'_> {
    fn shard_of_write(&self, key: Option<&[u8]>, guard: &Option<v1::Guard>) -> Result<u32, Failure> {
        self.only_shard("a write with its guard", key.into_iter().chain(lock_of(guard)))
    }

    fn does_nothing(&self, op: &Op<'_>) -> bool {
        op.kind == Kind::Mkdir && op.ttl_ms.is_none() && !op.key.is_empty() && self.shard_of(op.key).is_none()
    }

    fn shard_of_txn(&self, request: &v1::TxnRequest) -> Result<u32, Failure> {
        let ops =
            request.then_ops.iter().chain(&request.else_ops).flat_map(|op| &op.op).map(|op| read_op(op).0);
        let keys = request.compares.iter().map(|compare| &compare.key[..]);
        let keys = keys.chain(ops.filter(|op| !self.does_nothing(op)).map(|op| op.key));
        self.only_shard("a transaction", keys.chain(lock_of(&request.guard)))
    }

    fn shard_of_edits(&self, request: &v1::ApplyRequest) -> Result<u32, Failure> {
        let keys = request.edits.iter().map(|edit| &edit.key[..]);
        self.only_shard("a change in one step", keys.chain(lock_of(&request.guard)))
    }

    async fn sum_usage(&self, request: &UsageRequest) -> Result<UsageResponse, Failure> {
        let asked =
            (0..self.keyspace.shards).map(|shard| self.ask::<calls::ShardUsage>(shard, request.clone()));
        let parts = futures::future::try_join_all(asked).await?;
        Ok(UsageResponse { used_bytes: parts.iter().map(|part| part.used_bytes).sum(), ..Default::default() })
    }

    async fn mkdir(&self, request: &v1::MkdirRequest) -> Result<v1::WriteResponse, Failure> {
        let does_nothing =
            self.does_nothing(&Op { ttl_ms: request.ttl_ms, ..Op::new(Kind::Mkdir, &request.key, b"") });
        if does_nothing && request.guard.is_none() {
            return Ok(v1::WriteResponse { code: Code::DirExists.into(), ..Default::default() });
        }
        let shard = self.shard_of_write((!does_nothing).then_some(&request.key), &request.guard)?;
        self.ask::<calls::Mkdir>(shard, request.clone()).await
    }

    /// Renews an owner in its shards. A stopped shard must not delay the next keep-alive, or the keys in the healthy
    /// ones would expire.
    async fn keep_alive(
        mut self,
        request: &<calls::KeepAlive as Call>::Request,
    ) -> Result<v1::OwnedResponse, Failure> {
        if self.keyspace.shards > 1 && self.address.partition.is_none() {
            self.caller.waits_until = Some(clock::now() + KEEP_ALIVE_WAIT);
        }
        self.write_owned::<calls::KeepAlive>(request).await
    }

    async fn drop_owner(&self, request: &v1::DropOwnerRequest) -> Result<v1::OwnedResponse, Failure> {
        if let Some(key) = &self.address.partition
            && let Some(partition @ [_, ..]) = partition::of(key, self.keyspace.partition_depth)
        {
            let session = request.session.clone();
            let partition = key.slice_ref(partition);
            let narrow = DropPartitionRequest { group_id: 0, session, partition };
            match self.write_owned::<calls::DropPartition>(&narrow).await {
                // A leader of 0.24.0 or earlier can only cover its whole shard.
                Err(failure)
                    if failure.reason == Reason::Precondition
                        && failure.message.contains("does not know") => {}
                result => return result,
            }
        }
        self.write_owned::<calls::DropOwner>(request).await
    }

    async fn write_owned<C: Routed<Response = v1::OwnedResponse>>(
        &self,
        request: &C::Request,
    ) -> Result<v1::OwnedResponse, Failure> {
        if let Some(shard) = self.shard_of_owner()? {
            return self.ask::<C>(shard, request.clone()).await;
        }
        let done = self.write_each::<C>(|_| Some(request.clone())).await?;
        let done = Vec::from_iter(done.into_iter().map(|(_, answer)| answer));
        // Report the worst code, so that one shard's unknown outcome is not hidden by another shard's result.
        let codes = done.iter().map(v1::OwnedResponse::code);
        let code = codes.max_by_key(|code| (*code == Code::SessionExpired, *code != Code::Success));
        let counts = done.iter().filter(|part| !part.is_from_parent).map(|part| part.count);
        Ok(v1::OwnedResponse {
            code: code.unwrap_or_default().into(),
            index: 0,
            count: counts.fold(0, u32::saturating_add),
            lowest_sequence: done.iter().filter_map(|part| part.lowest_sequence).max(),
            is_from_parent: false,
        })
    }
}
