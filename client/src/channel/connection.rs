//! Fencing by cluster id. A node of another cluster can take over an address at any time, so every request names the
//! client's cluster.

use super::credentials::Keyring;
use crate::cluster_id::{METADATA, RESTORED_FROM, mismatch};
use crate::v1::Failure;
use dtkv_contract::metadata::{ERRORS, ERRORS_STATUS, FORWARD, FORWARD_OFF};
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response};
use parking_lot::RwLock;
use prost::Message;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint, Error};
use tower::Service;

/// The cluster of all connections of a client: the one that the user has set, or that of the first response.
#[derive(Clone, Default)]
pub(crate) struct ClusterId {
    id: Arc<RwLock<Option<HeaderValue>>>,
    is_met: Arc<AtomicBool>,
}

impl From<HeaderValue> for ClusterId {
    fn from(id: HeaderValue) -> ClusterId {
        ClusterId { id: Arc::new(Some(id).into()), is_met: Arc::default() }
    }
}

impl ClusterId {
    pub fn get(&self) -> Option<HeaderValue> {
        self.id.read().clone()
    }

    /// Whether a node of a cluster has ever answered.
    pub fn is_met(&self) -> bool {
        self.is_met.load(Ordering::Relaxed)
    }

    /// Adopts the id of a cluster that was restored from ours. Nodes of the old one refuse the client from then on.
    fn follow(&self, response: &Response<Body>) {
        let headers = response.headers();
        self.is_met.fetch_or(headers.contains_key(METADATA), Ordering::Relaxed);
        if let (Some(old), Some(new)) = (headers.get(RESTORED_FROM), headers.get(METADATA))
            && let Some(ours) = self.id.write().as_mut().filter(|ours| **ours == *old)
        {
            tracing::warn!(?old, ?new, "the cluster was restored from a backup; later writes are lost");
            ours.clone_from(new);
        }
    }

    /// Handles the response to a request that was sent before the cluster was known: adopts its cluster id, or refuses
    /// a different one.
    fn learn(&self, response: Response<Body>) -> Response<Body> {
        let Some(theirs) = response.headers().get(METADATA) else { return response };
        let ours = &self.id.write().get_or_insert_with(|| theirs.clone()).clone();
        if theirs == ours { response } else { cluster_mismatch(theirs, ours).into_http() }
    }
}

/// The failure that the node returns for all later requests. It may have carried out this one, which named no cluster.
fn cluster_mismatch(theirs: &HeaderValue, ours: &HeaderValue) -> Status {
    let [theirs, ours] = [theirs, ours].map(|id| String::from_utf8_lossy(id.as_bytes()));
    let failure = Failure { outcome_unknown: true, ..mismatch(&theirs, &ours) };
    Status::with_details(
        tonic::Code::FailedPrecondition,
        failure.message.clone(),
        failure.encode_to_vec().into(),
    )
}

type Interceptor = Arc<dyn Fn(&str, &mut MetadataMap) + Send + Sync>;

/// The program's callbacks for each request and each channel.
#[derive(Clone, Default)]
pub(crate) struct Hooks {
    pub interceptors: Vec<Interceptor>,
    pub channel: Option<Arc<dyn Fn(Endpoint) -> Endpoint + Send + Sync>>,
}

impl Hooks {
    fn intercept(&self, request: &mut Request<Body>) {
        for interceptor in &self.interceptors {
            let mut metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
            interceptor(request.uri().path(), &mut metadata);
            *request.headers_mut() = metadata.into_headers();
        }
    }
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hooks").finish_non_exhaustive()
    }
}

/// A connection that adds the client's cluster id to every request. The node decides whether it accepts the id, because
/// a restored cluster can serve the clients of its predecessor.
#[derive(Clone)]
pub(crate) struct Connection {
    pub channel: Channel,
    pub cluster: ClusterId,
    pub keyring: Arc<Keyring>,
    /// The metadata from which nodes build the owner label of this client.
    pub label: Arc<http::HeaderMap>,
    pub hooks: Arc<Hooks>,
    /// Cancelled when a newer connection has replaced this one. Streams then move there.
    pub replaced: CancellationToken,
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // Run interceptors first, so that they neither see the token nor change the headers that the client relies on.
        self.hooks.intercept(&mut request);
        // This client finds leaders itself, except on a detour. It says so, because a proxy may replace its user agent.
        request.headers_mut().entry(FORWARD).or_insert(HeaderValue::from_static(FORWARD_OFF));
        request.headers_mut().insert(ERRORS, HeaderValue::from_static(ERRORS_STATUS));
        for (name, value) in self.label.iter() {
            request.headers_mut().insert(name, value.clone());
        }
        if let Some(token) = self.keyring.current().authorization() {
            request.headers_mut().insert(http::header::AUTHORIZATION, token.clone());
        }
        let mut is_named = false;
        if let Some(id) = self.cluster.get() {
            request.headers_mut().insert(METADATA, id);
            is_named = true;
        }
        let response = self.channel.call(request);
        let cluster = self.cluster.clone();
        Box::pin(async move {
            let response = response.await?;
            cluster.follow(&response);
            Ok(if is_named { response } else { cluster.learn(response) })
        })
    }
}
