//! The Kv service. `calls`, `watch` and `pipe` do the work.

use super::CallResult;
use super::unbuffered::{self, Diverted};
use crate::access::Pass;
use crate::caller::Caller;
use crate::calls;
use crate::keyspace::{Address, Routed};
use crate::service::Service;
use crate::watch::plain::{Plain, StateWatch};
use dtkv_contract::metadata::KEYSPACE;
use dtkv_contract::v1;
use dtkv_contract::v1::kv_server::Kv;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status, Streaming};

type StreamResult<A> = CallResult<BoxStream<'static, Result<A, Status>>>;

impl Service {
    async fn unary<C: Routed>(&self, request: Request<C::Request>) -> CallResult<C::Response> {
        let caller = Caller::of(&request);
        let status = |failure| self.status(caller, failure);
        let address = Address::of(request.metadata(), C::destination(request.get_ref()).0).map_err(status)?;
        let result =
            self.answer_at::<C>(address.as_ref(), caller, &Pass::of(&request), &request.into_inner()).await;
        result.map(Response::new).map_err(status)
    }

    async fn open_plain_watch<W: Plain>(&self, request: Request<W>) -> StreamResult<W::Response> {
        let (service, caller, pass) = (self.clone(), Caller::of(&request), Pass::of(&request));
        let status = move |failure| service.status(caller, failure);
        let address = Address::of(request.metadata(), request.get_ref().group()).map_err(&status)?;
        let responses =
            self.watch_at(address.as_ref(), caller, pass, request.into_inner()).await.map_err(&status)?;
        Ok(unbuffered::respond(responses.map_err(status)))
    }
}

#[tonic::async_trait]
impl Kv for Service {
    async fn put(&self, request: Request<v1::PutRequest>) -> CallResult<v1::WriteResponse> {
        self.unary::<calls::Put>(request).await
    }

    async fn get(&self, request: Request<v1::GetRequest>) -> CallResult<v1::GetResponse> {
        self.unary::<calls::Get>(request).await
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> CallResult<v1::ListResponse> {
        self.unary::<calls::List>(request).await
    }

    async fn remove(&self, request: Request<v1::RemoveRequest>) -> CallResult<v1::WriteResponse> {
        self.unary::<calls::Remove>(request).await
    }

    async fn mkdir(&self, request: Request<v1::MkdirRequest>) -> CallResult<v1::WriteResponse> {
        self.unary::<calls::Mkdir>(request).await
    }

    async fn batch_put(&self, request: Request<v1::BatchPutRequest>) -> CallResult<v1::BatchWriteResponse> {
        self.unary::<calls::BatchPut>(request).await
    }

    async fn batch_get(&self, request: Request<v1::BatchGetRequest>) -> CallResult<v1::BatchGetResponse> {
        self.unary::<calls::BatchGet>(request).await
    }

    async fn batch_get_page(
        &self,
        request: Request<v1::BatchGetRequest>,
    ) -> CallResult<v1::BatchGetResponse> {
        self.unary::<calls::BatchGetPage>(request).await
    }

    async fn batch_remove(
        &self,
        request: Request<v1::BatchRemoveRequest>,
    ) -> CallResult<v1::BatchWriteResponse> {
        self.unary::<calls::BatchRemove>(request).await
    }

    async fn compare_and_set(
        &self,
        request: Request<v1::CompareAndSetRequest>,
    ) -> CallResult<v1::WriteResponse> {
        self.unary::<calls::CompareAndSet>(request).await
    }

    async fn update_ttl(&self, request: Request<v1::UpdateTtlRequest>) -> CallResult<v1::WriteResponse> {
        self.unary::<calls::UpdateTtl>(request).await
    }

    async fn keep_alive(&self, request: Request<v1::KeepAliveRequest>) -> CallResult<v1::OwnedResponse> {
        self.unary::<calls::KeepAlive>(request).await
    }

    async fn drop_owner(&self, request: Request<v1::DropOwnerRequest>) -> CallResult<v1::OwnedResponse> {
        self.unary::<calls::DropOwner>(request).await
    }

    async fn list_owned(&self, request: Request<v1::ListOwnedRequest>) -> CallResult<v1::ListResponse> {
        self.unary::<calls::ListOwned>(request).await
    }

    async fn try_lock(&self, request: Request<v1::TryLockRequest>) -> CallResult<v1::LockResponse> {
        self.unary::<calls::TryLock>(request).await
    }

    async fn unlock(&self, request: Request<v1::UnlockRequest>) -> CallResult<v1::WriteResponse> {
        self.unary::<calls::Unlock>(request).await
    }

    async fn update_lease(&self, request: Request<v1::UpdateLeaseRequest>) -> CallResult<v1::LockResponse> {
        self.unary::<calls::UpdateLease>(request).await
    }

    async fn txn(&self, request: Request<v1::TxnRequest>) -> CallResult<v1::TxnResponse> {
        self.unary::<calls::Txn>(request).await
    }

    async fn watch_state(
        &self,
        request: Request<v1::WatchStateRequest>,
    ) -> StreamResult<v1::WatchStateResponse> {
        self.open_plain_watch(request.map(StateWatch::new)).await
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> StreamResult<v1::WatchEventsResponse> {
        self.open_plain_watch(request).await
    }

    async fn watch_keyspace(
        &self,
        request: Request<v1::WatchKeyspaceRequest>,
    ) -> StreamResult<v1::WatchKeyspaceResponse> {
        let (service, caller, pass) = (self.clone(), Caller::of(&request), Pass::of(&request));
        let status = move |failure| service.status(caller, failure);
        let missing =
            || Failure::invalid(format!("name the keyspace in the metadata {KEYSPACE}")).in_field(KEYSPACE);
        let address = Address::of(request.metadata(), GroupId(0))
            .and_then(|address| address.ok_or_else(missing))
            .map_err(&status)?;
        let responses = self
            .watch_keyspace_events(&address, caller, pass, request.into_inner())
            .await
            .map_err(&status)?;
        Ok(unbuffered::respond(responses.map_err(status)))
    }

    async fn watch(&self, request: Request<Streaming<v1::WatchRequest>>) -> StreamResult<v1::WatchResponse> {
        Ok(unbuffered::respond(self.open_watches(
            Caller::of(&request),
            Pass::of(&request),
            request.into_inner(),
        )))
    }

    async fn pipe(&self, request: Request<Streaming<v1::Frame>>) -> StreamResult<v1::FrameReply> {
        let frames =
            Diverted::take(&request).ok_or_else(|| Status::internal("the call has not passed the gate"))?;
        Ok(unbuffered::respond(self.open_pipe(Caller::of(&request), Pass::of(&request), frames)))
    }
}
