//! The Kv service as gRPC sees it; `calls` and the modules of the streams do the work.

use crate::access::Pass;
use crate::service::Service;
use crate::service::admission::Access;
use crate::service::caller::Caller;
use crate::service::calls::{self, Call, Needs};
use crate::service::plain_watch::StateWatch;
use crate::service::rights::Audited;
use dtkv_contract::v1;
use dtkv_contract::v1::kv_server::Kv;
use dtkv_node_base::failure::Failure;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status, Streaming};

type Answer<A> = Result<Response<A>, Status>;
pub(super) type Answers<A> = Answer<BoxStream<'static, Result<A, Status>>>;

impl Service {
    async fn unary<C: Call>(&self, request: Request<C::Request>) -> Answer<C::Response> {
        let caller = Caller::of(&request);
        let result = self.answer_measured::<C>(caller, &Pass::of(&request), &request.into_inner()).await;
        result.map(Response::new).map_err(|failure| self.status(caller, failure))
    }

    /// Answers a client's call, whether it came by gRPC or HTTP.
    pub(super) async fn answer_measured<C: Call>(
        &self,
        caller: Caller,
        pass: &Pass,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let mut call = self.0.metrics.call(C::METHOD);
        let result = self.answer_allowed::<C>(caller, pass, request).await;
        call.ended(&result);
        call.access = result.is_ok().then(|| Access::of(C::destination(request).1 != Needs::Write));
        result
    }

    /// Rights are checked, and writes audited, where the call enters.
    async fn answer_allowed<C: Call>(
        &self,
        caller: Caller,
        pass: &Pass,
        request: &C::Request,
    ) -> Result<C::Response, Failure> {
        let writes = C::check(pass, request)?;
        let result = self.answer::<C>(caller, pass.identity(), request).await;
        let written = result.as_ref().map(Audited::written);
        writes.record(written.map(|(index, _)| index), || written.iter().map(|(_, code)| *code).collect());
        result
    }
}

#[tonic::async_trait]
impl Kv for Service {
    async fn put(&self, request: Request<v1::PutRequest>) -> Answer<v1::WriteResponse> {
        self.unary::<calls::Put>(request).await
    }

    async fn get(&self, request: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        self.unary::<calls::Get>(request).await
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> Answer<v1::ListResponse> {
        self.unary::<calls::List>(request).await
    }

    async fn remove(&self, request: Request<v1::RemoveRequest>) -> Answer<v1::WriteResponse> {
        self.unary::<calls::Remove>(request).await
    }

    async fn mkdir(&self, request: Request<v1::MkdirRequest>) -> Answer<v1::WriteResponse> {
        self.unary::<calls::Mkdir>(request).await
    }

    async fn batch_put(&self, request: Request<v1::BatchPutRequest>) -> Answer<v1::BatchWriteResponse> {
        self.unary::<calls::BatchPut>(request).await
    }

    async fn batch_get(&self, request: Request<v1::BatchGetRequest>) -> Answer<v1::BatchGetResponse> {
        self.unary::<calls::BatchGet>(request).await
    }

    async fn batch_get_page(&self, request: Request<v1::BatchGetRequest>) -> Answer<v1::BatchGetResponse> {
        self.unary::<calls::BatchGetPage>(request).await
    }

    async fn batch_remove(&self, request: Request<v1::BatchRemoveRequest>) -> Answer<v1::BatchWriteResponse> {
        self.unary::<calls::BatchRemove>(request).await
    }

    async fn compare_and_set(&self, request: Request<v1::CompareAndSetRequest>) -> Answer<v1::WriteResponse> {
        self.unary::<calls::CompareAndSet>(request).await
    }

    async fn update_ttl(&self, request: Request<v1::UpdateTtlRequest>) -> Answer<v1::WriteResponse> {
        self.unary::<calls::UpdateTtl>(request).await
    }

    async fn keep_alive(&self, request: Request<v1::KeepAliveRequest>) -> Answer<v1::OwnedResponse> {
        self.unary::<calls::KeepAlive>(request).await
    }

    async fn drop_owner(&self, request: Request<v1::DropOwnerRequest>) -> Answer<v1::OwnedResponse> {
        self.unary::<calls::DropOwner>(request).await
    }

    async fn list_owned(&self, request: Request<v1::ListOwnedRequest>) -> Answer<v1::ListResponse> {
        self.unary::<calls::ListOwned>(request).await
    }

    async fn try_lock(&self, request: Request<v1::TryLockRequest>) -> Answer<v1::LockResponse> {
        self.unary::<calls::TryLock>(request).await
    }

    async fn unlock(&self, request: Request<v1::UnlockRequest>) -> Answer<v1::WriteResponse> {
        self.unary::<calls::Unlock>(request).await
    }

    async fn update_lease(&self, request: Request<v1::UpdateLeaseRequest>) -> Answer<v1::LockResponse> {
        self.unary::<calls::UpdateLease>(request).await
    }

    async fn txn(&self, request: Request<v1::TxnRequest>) -> Answer<v1::TxnResponse> {
        self.unary::<calls::Txn>(request).await
    }

    async fn watch_state(&self, request: Request<v1::WatchStateRequest>) -> Answers<v1::WatchStateResponse> {
        self.open_plain_watch(request.map(StateWatch::new)).await
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Answers<v1::WatchEventsResponse> {
        self.open_plain_watch(request).await
    }

    async fn watch(&self, request: Request<Streaming<v1::WatchRequest>>) -> Answers<v1::WatchResponse> {
        Ok(Response::new(Box::pin(self.open_watches(
            Caller::of(&request),
            Pass::of(&request),
            request.into_inner(),
        ))))
    }

    async fn pipe(&self, request: Request<Streaming<v1::Frame>>) -> Answers<v1::FrameReply> {
        Ok(Response::new(Box::pin(self.open_pipe(
            Caller::of(&request),
            Pass::of(&request),
            request.into_inner(),
        ))))
    }
}
