//! Every call passes the gate. It attaches the [`Caller`] and its pass, refuses what the call's row in `calls::rights`
//! does not allow, and replaces tonic's own errors, so that all statuses come from `errors`. Requests other than gRPC
//! go to `http`.

use crate::access::Need;
use crate::admission::arriving::Arrival;
use crate::caller::Caller;
use crate::calls::rights::{self, Row};
use crate::errors::{self, DetailsFormat};
use crate::grpc::message;
use crate::grpc::unbuffered::{self, Diverted};
use crate::service::Service;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN};
use axum::http::{Request, Response};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_net::accept::Origin;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tonic::body::Body;
use tonic::{Code, Status};

/// How long the rest of a refused request is read before the refusal is sent.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);

/// The gate in front of the services of a port.
#[derive(Clone)]
pub(crate) struct Gate<S> {
    pub service: Service,
    pub routes: S,
    /// The connections are beyond the limit.
    pub is_late: bool,
}

impl<S> tower::Service<Request<Body>> for Gate<S>
where
    S: tower::Service<Request<Body>, Response = Response<Body>, Error: 'static, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.routes.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if !is_grpc(&request) {
            return Box::pin(self.service.clone().answer_http(request, self.is_late).map(Ok));
        }
        let (caller, invalid) = Caller::read(request.headers());
        // Health and reflection have the errors that their standards prescribe.
        let is_ours = request.uri().path().starts_with("/dtkv.");
        request.extensions_mut().insert(caller);
        let Some((name, row)) = rights::row(request.uri().path()) else {
            let unknown =
                self.service.name_cluster(Status::unimplemented("this node has no such call").into_http());
            return Box::pin(async { Ok(unknown) });
        };
        let origin = request.extensions().get::<Arc<Origin>>().cloned();
        let admitted = invalid.map_or_else(|| self.service.let_in(name, row, &mut request), Err);
        // With details, Rust clients before 0.8.0 would take this for a node without groups.
        if let (Err(failure), "ListNodes" | "ListGroups", DetailsFormat::FailureAlone) =
            (&admitted, name, caller.details)
        {
            let bare = Status::new(errors::code(failure.reason), &failure.message).into_http();
            return Box::pin(async { Ok(bare) });
        }
        let call =
            admitted.map(|()| self.routes.call(self.service.count_arrivals(name, row, caller, request)));
        let service = self.service.clone();
        Box::pin(async move {
            let result = match call {
                Ok(call) => match until(caller.cutoff, call).await.transpose()? {
                    Some(response) if is_ours => service.check_response(response),
                    Some(response) => Ok(response),
                    None => Err(late()),
                },
                Err(failure) => Err(failure),
            };
            let response = result.unwrap_or_else(|failure| service.status(caller, failure).into_http());
            Ok(service.name_cluster(service.count_unsent(
                unbuffered::complete(response),
                origin,
                name.starts_with("Watch"),
            )))
        })
    }
}

/// A call of the contract needs no content type, unless it comes from a browser: any page can send one without.
fn is_grpc(request: &Request<Body>) -> bool {
    let headers = request.headers();
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        || !headers.contains_key(ORIGIN) && rights::row(request.uri().path()).is_some()
}

/// Runs a call until the cutoff. The clock decides, because on a busy node tonic's timer may fire together with ours.
async fn until<T>(cutoff: Option<Instant>, call: impl Future<Output = T>) -> Option<T> {
    let Some(cutoff) = cutoff else { return Some(call.await) };
    let mut call = pin!(tokio::time::timeout_at(cutoff.into(), call));
    std::future::poll_fn(|context| match call.as_mut().poll(context) {
        Poll::Pending if clock::now() >= cutoff => Poll::Ready(None),
        polled => polled.map(Result::ok),
    })
    .await
}

fn late() -> Failure {
    Failure::new(Reason::Timeout, "the call did not finish before its deadline; allow it more time").unknown()
}

impl Service {
    fn let_in(&self, call: &'static str, row: Row, request: &mut Request<Body>) -> Result<(), Failure> {
        let need = match row {
            Row::Public => return Ok(()),
            Row::AnyRule => Need::AnyRule,
            Row::Operate => Need::Operate,
        };
        let origin = request.extensions_mut().remove::<Arc<Origin>>();
        let origin =
            origin.ok_or_else(|| Failure::internal("the call has not come through a client port"))?;
        let pass = self.0.access.pass(call, origin, request.headers_mut().remove(AUTHORIZATION))?;
        pass.require(0, need)?;
        let pass = pass.introduced(request.headers());
        request.extensions_mut().insert(pass);
        if row == Row::Operate {
            request.extensions_mut().insert(row);
        }
        Ok(())
    }

    /// Makes the messages of a request count against the memory while they arrive.
    fn count_arrivals(&self, call: &str, row: Row, caller: Caller, request: Request<Body>) -> Request<Body> {
        if row == Row::Public {
            return request;
        }
        let (mut head, body) = request.into_parts();
        let messages = self.0.arrivals.of(body);
        if call == "Pipe" {
            head.extensions.insert(Diverted::new(messages));
            return Request::from_parts(head, Body::empty());
        }
        let whole = stream::unfold((self.clone(), messages), move |(service, mut messages)| async move {
            let message = match messages.next().await? {
                Ok(Arrival::Whole(message)) => message::check(message, service.0.options.request_bytes_max),
                Ok(Arrival::Refused(_, failure)) => {
                    // h2 closes a connection on which much data arrives for streams that have been answered.
                    let _ = tokio::time::timeout(DISCARD_TIME_MAX, messages.next()).await;
                    Err(service.status(caller, failure))
                }
                Err(status) => Err(status),
            };
            Some((message.map(Frame::data), (service, messages)))
        });
        Request::from_parts(head, Body::new(StreamBody::new(whole.fuse())))
    }

    /// Our own errors have details. One without comes from tonic, before the call has begun.
    fn check_response(&self, response: Response<Body>) -> Result<Response<Body>, Failure> {
        match response.extensions().get::<Status>() {
            Some(status) if status.details().is_empty() && status.code() != Code::Unimplemented => {
                Err(self.unreadable(status))
            }
            _ => Ok(response),
        }
    }

    /// The failure for a request message that tonic could not read.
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
