//! The Kv service. `calls`, `watch` and `pipe` do the work.
//!
//! It frames its messages itself. tonic's generated server costs a unary call more than the store does, and keeps the
//! buffers of a stream as long as the stream.

use super::unbuffered;
use crate::access::AuthContext;
use crate::admission::arriving::{Arriving, PREFIX_BYTES};
use crate::caller::Caller;
use crate::calls;
use crate::keyspace::{Address, Routed};
use crate::service::Service;
use crate::watch::plain::{PlainWatch, StateWatch};
use axum::http::{HeaderMap, HeaderValue, Response};
use bytes::Bytes;
use dtkv_contract::metadata::KEYSPACE;
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, Stream, TryStreamExt, stream};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;

type KvResult = Result<Response<Body>, Status>;

/// A call that has passed the gate.
pub(crate) struct KvCall {
    pub service: Service,
    pub caller: Caller,
    pub auth: AuthContext,
    pub metadata: MetadataMap,
    pub requests: Arriving,
}

impl KvCall {
    /// Answers the call with this name.
    pub fn answer(self, name: &str) -> BoxFuture<'static, KvResult> {
        if let Err(status) = check_encoding(self.metadata.as_ref()) {
            return ready(Err(status)).boxed();
        }
        match name {
            "Get" => self.unary::<calls::Get>().boxed(),
            "Put" => self.unary::<calls::Put>().boxed(),
            "List" => self.unary::<calls::List>().boxed(),
            "Remove" => self.unary::<calls::Remove>().boxed(),
            "Mkdir" => self.unary::<calls::Mkdir>().boxed(),
            "BatchPut" => self.unary::<calls::BatchPut>().boxed(),
            "BatchGet" => self.unary::<calls::BatchGet>().boxed(),
            "BatchGetPage" => self.unary::<calls::BatchGetPage>().boxed(),
            "BatchRemove" => self.unary::<calls::BatchRemove>().boxed(),
            "CompareAndSet" => self.unary::<calls::CompareAndSet>().boxed(),
            "UpdateTtl" => self.unary::<calls::UpdateTtl>().boxed(),
            "KeepAlive" => self.unary::<calls::KeepAlive>().boxed(),
            "DropOwner" => self.unary::<calls::DropOwner>().boxed(),
            "ListOwned" => self.unary::<calls::ListOwned>().boxed(),
            "TryLock" => self.unary::<calls::TryLock>().boxed(),
            "Unlock" => self.unary::<calls::Unlock>().boxed(),
            "UpdateLease" => self.unary::<calls::UpdateLease>().boxed(),
            "Txn" => self.unary::<calls::Txn>().boxed(),
            "Apply" => self.unary::<calls::Apply>().boxed(),
            "ListChanges" => self.unary::<calls::ListChanges>().boxed(),
            "GetAt" => self.unary::<calls::GetAt>().boxed(),
            "ListAt" => self.unary::<calls::ListAt>().boxed(),
            "Diff" => self.unary::<calls::Diff>().boxed(),
            "ForgetHistory" => self.unary::<calls::ForgetHistory>().boxed(),
            "WatchState" => self.plain_watch(StateWatch::new).boxed(),
            "WatchEvents" => self.plain_watch(|request: v1::WatchEventsRequest| request).boxed(),
            "WatchKeyspace" => self.watch_keyspace().boxed(),
            "Watch" => async { Ok(self.watch()) }.boxed(),
            "Pipe" => async { Ok(self.pipe()) }.boxed(),
            _ => ready(Err(Status::unimplemented("this node has no such call"))).boxed(),
        }
    }

    async fn unary<C: Routed>(mut self) -> KvResult {
        let request: C::Request = self.only_request().await?;
        let KvCall { service, caller, auth, metadata, requests } = self;
        let status = |failure| service.status(caller, failure);
        let address = Address::of(&metadata, C::destination(&request).0).map_err(status)?;
        let account = requests.account.clone();
        drop((metadata, requests));
        let result = service.answer_at::<C>(address.as_ref(), caller, &auth, &account, &request).await;
        Ok(unbuffered::single(&result.map_err(status)?))
    }

    async fn plain_watch<Q: Message + Default, W: PlainWatch>(mut self, watch: fn(Q) -> W) -> KvResult {
        let watch = watch(self.only_request().await?);
        let status = self.status();
        let address = Address::of(&self.metadata, watch.group()).map_err(&status)?;
        let responses = self.service.watch_at(address.as_ref(), self.caller, self.auth, watch).await;
        Ok(unbuffered::streamed(responses.map_err(&status)?.map_err(status)))
    }

    async fn watch_keyspace(mut self) -> KvResult {
        let request = self.only_request().await?;
        let status = self.status();
        let missing =
            || Failure::invalid(format!("name the keyspace in the metadata {KEYSPACE}")).in_field(KEYSPACE);
        let address = Address::of(&self.metadata, GroupId(0)).map_err(&status)?;
        let address = address.ok_or_else(missing).map_err(&status)?;
        let responses = self.service.watch_keyspace_events(&address, self.caller, self.auth, request).await;
        Ok(unbuffered::streamed(responses.map_err(&status)?.map_err(status)))
    }

    fn watch(self) -> Response<Body> {
        let service = self.service.clone();
        let caller = self.caller;
        let auth = self.auth.clone();
        unbuffered::streamed(service.open_watches(caller, auth, self.all_requests()))
    }

    fn pipe(self) -> Response<Body> {
        unbuffered::replies(self.service.open_pipe(self.caller, self.auth, self.requests))
    }

    fn status(&self) -> impl Fn(Failure) -> Status + use<> {
        let service = self.service.clone();
        let caller = self.caller;
        move |failure| service.status(caller, failure)
    }

    async fn next_request<Q: Message + Default>(&mut self) -> Result<Option<Q>, Status> {
        let message = self.service.receive_message(self.caller, &mut self.requests).await?;
        message.as_ref().map(decode).transpose()
    }

    /// The request of a call that takes one message. Waits until the client has closed its side of the stream.
    async fn only_request<Q: Message + Default>(&mut self) -> Result<Q, Status> {
        self.requests.keep(0);
        let message = self.service.receive_message(self.caller, &mut self.requests).await?;
        let message = message.ok_or_else(|| Status::internal("it has no message"))?;
        self.requests.keep(message.len() - PREFIX_BYTES);
        while self.service.receive_message(self.caller, &mut self.requests).await?.is_some() {}
        decode(&message)
    }

    fn all_requests<Q: Message + Default>(self) -> impl Stream<Item = Result<Q, Status>> {
        stream::try_unfold(
            self,
            |mut call| async move { Ok(call.next_request().await?.map(|next| (next, call))) },
        )
    }
}

fn decode<Q: Message + Default>(message: &Bytes) -> Result<Q, Status> {
    Q::decode(message.slice(PREFIX_BYTES..)).map_err(|error| Status::internal(error.to_string()))
}

fn check_encoding(headers: &HeaderMap) -> Result<(), Status> {
    let is_unknown = |name: &&HeaderValue| *name != "gzip" && *name != "identity";
    let Some(name) = headers.get("grpc-encoding").filter(is_unknown) else { return Ok(()) };
    let mut status =
        Status::unimplemented(format!("this node cannot read the compression {name:?}; use gzip"));
    status.metadata_mut().as_mut().insert("grpc-accept-encoding", HeaderValue::from_static("gzip,identity"));
    Err(status)
}
