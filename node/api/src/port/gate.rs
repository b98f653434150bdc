//! The middleware that every HTTP/2 call passes. It attaches the [`Caller`] and its auth context, enforces the call's
//! requirement in `calls::rights`, and replaces tonic's own errors, so that all statuses come from `errors`. Requests
//! other than gRPC go to `http`.

use crate::access::{AuthContext, Need};
use crate::admission::account::Account;
use crate::admission::arriving::Arriving;
use crate::admission::unsent::Unsent;
use crate::caller::Caller;
use crate::calls;
use crate::calls::rights::{self, Requirement};
use crate::errors::{self, DetailsFormat};
use crate::grpc::kv::KvCall;
use crate::grpc::unbuffered;
use crate::service::Service;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN};
use axum::http::{HeaderMap, Request, Response};
use dtkv_contract::cluster_id;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::supervisor::{catch_panic, catch_panic_in};
use futures::future::{BoxFuture, Either, ready};
use futures::{FutureExt, StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

/// The gate of one connection.
#[derive(Clone)]
pub(super) struct Gate {
    pub service: Service,
    /// All services but Kv.
    pub routes: Routes,
    pub account: Arc<Account>,
    /// Whether the connection is beyond the node's limit.
    pub is_late: bool,
}

type Answer = BoxFuture<'static, Result<Response<Body>, Status>>;

impl Gate {
    /// Begins a call. Also returns whether it is light; see [`calls::is_light`].
    pub fn answer(&self, request: Request<Incoming>) -> (bool, impl Future<Output = Response<Body>> + use<>) {
        let request = request.map(Body::new);
        let service = self.service.clone();
        if !is_grpc(&request) {
            return (
                false,
                service.answer_http(request, self.account.clone(), self.is_late).boxed().left_future(),
            );
        }
        // Compute the deadline first, so that a wait for signing keys counts against it.
        let caller = Caller::read(request.headers());
        let refresh = catch_panic_in(|| service.0.access.key_refresh(request.headers())).unwrap_or_default();
        let Some(refresh) = refresh else { return self.answer_grpc(request, service, caller) };
        let gate = self.clone();
        (false, refresh.then(move |()| gate.answer_grpc(request, service, caller).1).boxed().left_future())
    }

    fn answer_grpc(
        &self,
        mut request: Request<Body>,
        service: Service,
        (caller, invalid): (Caller, Option<Failure>),
    ) -> (bool, Either<BoxFuture<'static, Response<Body>>, impl Future<Output = Response<Body>> + use<>>)
    {
        let wanted = request.headers().get(cluster_id::METADATA).cloned();
        let Some((name, row)) = rights::row(request.uri().path()) else {
            let unknown =
                service.name_cluster(Status::unimplemented("this node has no such call").into_http(), wanted);
            return (false, ready(unknown).boxed().left_future());
        };
        // Health and reflection have the errors that their standards prescribe.
        let is_ours = request.uri().path().starts_with("/dtkv.");
        let supervisor = self.service.0.store.supervisor();
        let admitted =
            catch_panic_in(|| invalid.map_or_else(|| self.authorize(name, row, request.headers_mut()), Err));
        let admitted = admitted.unwrap_or_else(|_| Err(supervisor.fail_request()));
        // Omit the details: with them, Rust clients before 0.8.0 would conclude that this node has no groups.
        if let (Err(failure), "ListNodes" | "ListGroups", DetailsFormat::FailureAlone) =
            (&admitted, name, caller.details)
        {
            service.0.transport.count_refusal(failure.limit);
            let bare = Status::new(errors::code(failure.reason), &failure.message).into_http();
            return (false, ready(bare).boxed().left_future());
        }
        let call = admitted.map_err(|failure| service.status(caller, failure));
        let call = catch_panic_in(|| call.and_then(|auth| self.begin(name, row, caller, auth, request)));
        let call = call.unwrap_or_else(|_| Err(service.status(caller, supervisor.fail_request())));
        let call = call.unwrap_or_else(|status| ready(Err(status)).boxed());
        let account = self.account.clone();
        let response = until(caller.cutoff, catch_panic(call)).map(move |answer| {
            let answer = answer.ok_or_else(deadline_exceeded);
            let answer =
                answer.and_then(|answer| answer.map_err(|_| service.0.store.supervisor().fail_request()));
            let response = answer.map(|answer| answer.unwrap_or_else(Status::into_http));
            let response = response
                .and_then(|response| if is_ours { service.check_response(response) } else { Ok(response) });
            let response = response.unwrap_or_else(|failure| service.status(caller, failure).into_http());
            let response =
                response.map(|body| Body::new(Unsent::new(body, account, name.starts_with("Watch"))));
            service.name_cluster(response, wanted)
        });
        (calls::is_light(name), response.right_future())
    }

    /// Authenticates the caller, and checks the requirement of the call. Returns `None` for a public call.
    fn authorize(
        &self,
        call: &'static str,
        row: Requirement,
        headers: &mut HeaderMap,
    ) -> Result<Option<AuthContext>, Failure> {
        let need = match row {
            Requirement::Public => return Ok(None),
            Requirement::AnyRule => Need::AnyRule,
            Requirement::Operate => Need::Operate,
        };
        let auth = self.service.0.access.authenticate(
            call,
            self.account.origin.clone(),
            headers.remove(AUTHORIZATION),
        )?;
        auth.require(0, need)?;
        // A fenced clone of a node would lead its clients to the original cluster. Only `Identity` stays allowed, which
        // reports the fence.
        if call != "Identity" {
            self.service.0.transport.check_fence()?;
        }
        Ok(Some(auth.with_headers(headers)))
    }

    /// Passes a call to its service. Unless it is public, its messages count against the memory while they arrive.
    fn begin(
        &self,
        name: &str,
        row: Requirement,
        caller: Caller,
        auth: Option<AuthContext>,
        request: Request<Body>,
    ) -> Result<Answer, Status> {
        let service = self.service.clone();
        let (mut head, mut body) = request.into_parts();
        if let Some(auth) = auth {
            let requests = Arriving::new(self.account.clone(), body);
            let path = head.uri.path();
            if path.starts_with("/dtkv.v1.Kv/") {
                if self.is_late {
                    service.check_late().map_err(|failure| service.status(caller, failure))?;
                }
                service.check_cluster(&head.headers, caller, false)?;
                let metadata = MetadataMap::from_headers(head.headers);
                return Ok(KvCall { service, caller, auth, metadata, requests }.answer(name));
            }
            if path.starts_with("/dtkv.v1.Admin/") {
                service.check_cluster(&head.headers, caller, true)?;
            }
            let whole = stream::try_unfold((service, requests), move |(service, mut requests)| async move {
                let message = service.receive_message(caller, &mut requests).await?;
                Ok::<_, Status>(message.map(|message| (Frame::data(message), (service, requests))))
            });
            body = Body::new(StreamBody::new(whole.fuse()));
            head.extensions.insert(auth);
        }
        head.extensions.insert(caller);
        if row == Requirement::Operate {
            head.extensions.insert(row);
        }
        let call = self.routes.clone().oneshot(Request::from_parts(head, body));
        Ok(call.map(|Ok(response)| Ok(unbuffered::complete(response))).boxed())
    }
}

/// Whether a request is gRPC. A known gRPC path needs no content type, except from a browser, where any page could send
/// such a request.
fn is_grpc(request: &Request<Body>) -> bool {
    let headers = request.headers();
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        || !headers.contains_key(ORIGIN) && rights::row(request.uri().path()).is_some()
}

/// Runs a call until the cutoff. Also checks the clock, because on a busy node the timer may fire late.
async fn until<T>(cutoff: Option<Instant>, call: impl Future<Output = T>) -> Option<T> {
    let Some(cutoff) = cutoff else { return Some(call.await) };
    let mut call = pin!(tokio::time::timeout_at(cutoff.into(), call));
    std::future::poll_fn(|context| match call.as_mut().poll(context) {
        Poll::Pending if clock::now() >= cutoff => Poll::Ready(None),
        polled => polled.map(Result::ok),
    })
    .await
}

fn deadline_exceeded() -> Failure {
    Failure::new(Reason::Timeout, "the call did not finish before its deadline; allow it more time").unknown()
}

impl Service {
    /// Replaces tonic's errors. Ours have details, so a status without them means that the request could not be decoded
    /// and the call has not begun.
    fn check_response(&self, response: Response<Body>) -> Result<Response<Body>, Failure> {
        match response.extensions().get::<Status>() {
            Some(status) if status.details().is_empty() && status.code() != Code::Unimplemented => {
                Err(self.unreadable(status))
            }
            _ => Ok(response),
        }
    }

    /// The failure for a request message that cannot be read.
    pub(crate) fn unreadable(&self, status: &Status) -> Failure {
        Failure::invalid(match status.code() {
            Code::OutOfRange | Code::ResourceExhausted => format!(
                "the request is larger than the limit of {} bytes (limits.request_bytes_max); send less at a time",
                self.0.options.request_bytes_max
            ),
            _ => format!("the request cannot be read: {}", status.message()),
        })
    }
}
