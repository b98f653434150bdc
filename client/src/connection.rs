//! Connections that are limited to one cluster, because a node of another cluster can take over an address at any time.

use crate::cluster_id::{METADATA, mismatch};
use crate::credentials::Keyring;
use crate::v1::Failure;
use dtkv_contract::metadata::{ERRORS, ERRORS_STATUS, FORWARD, FORWARD_OFF};
use futures::future::{BoxFuture, Either};
use http::{HeaderValue, Request, Response};
use prost::Message;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::channel::ResponseFuture;
use tonic::transport::{Channel, Error};
use tower::Service;

/// The cluster of all connections of a client: the one that the user has set, or that of the first response.
#[derive(Clone, Default)]
pub(crate) struct ClusterId(Arc<OnceLock<HeaderValue>>);

impl From<HeaderValue> for ClusterId {
    fn from(id: HeaderValue) -> ClusterId {
        ClusterId(Arc::new(id.into()))
    }
}

impl ClusterId {
    pub fn get(&self) -> Option<&HeaderValue> {
        self.0.get()
    }

    /// Checks the response to a request that was sent before the cluster was known.
    fn learn(&self, response: Response<Body>) -> Response<Body> {
        let Some(theirs) = response.headers().get(METADATA) else { return response };
        let ours = self.0.get_or_init(|| theirs.clone());
        if theirs == ours { response } else { refusal(theirs, ours).into_http() }
    }
}

/// The failure that the node returns for all later requests. It may have carried out this one, which named no cluster.
fn refusal(theirs: &HeaderValue, ours: &HeaderValue) -> Status {
    let [theirs, ours] = [theirs, ours].map(|id| String::from_utf8_lossy(id.as_bytes()));
    let failure = Failure { outcome_unknown: true, ..mismatch(&theirs, &ours) };
    Status::with_details(
        tonic::Code::FailedPrecondition,
        failure.message.clone(),
        failure.encode_to_vec().into(),
    )
}

/// A connection that adds the client's cluster id to every request. The node decides whether it accepts the id, because
/// a restored cluster can serve the clients of its predecessor.
#[derive(Clone)]
pub(crate) struct Connection {
    pub channel: Channel,
    pub cluster: ClusterId,
    pub keyring: Arc<Keyring>,
    /// Cancelled when a newer connection has replaced this one. Streams then move there.
    pub replaced: CancellationToken,
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = Error;
    type Future = Either<ResponseFuture, BoxFuture<'static, Result<Response<Body>, Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // This client finds leaders itself, except on a detour. It says so, because a proxy may replace its user agent.
        request.headers_mut().entry(FORWARD).or_insert(HeaderValue::from_static(FORWARD_OFF));
        request.headers_mut().insert(ERRORS, HeaderValue::from_static(ERRORS_STATUS));
        if let Some(token) = self.keyring.current().authorization() {
            request.headers_mut().insert(http::header::AUTHORIZATION, token.clone());
        }
        if let Some(id) = self.cluster.0.get() {
            request.headers_mut().insert(METADATA, id.clone());
            return Either::Left(self.channel.call(request));
        }
        let (response, cluster) = (self.channel.call(request), self.cluster.clone());
        Either::Right(Box::pin(async move { Ok(cluster.learn(response.await?)) }))
    }
}
