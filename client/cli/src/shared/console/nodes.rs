//! Sends requests to one node, and fails over to another. Nodes are probed with a staggered start, as in Happy
//! Eyeballs.

use super::guard::CLUSTER_ID;
use super::problem::{MEDIA_TYPE, RelayProblem};
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dtkv_client::v1::failure::Reason;
use dtkv_client::{Client, Error, HttpLink};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Request, StatusCode, Uri};
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// After a successful probe, reads go to that node for this long without another probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node has to respond before the next one is probed as well.
const HEAD_START: Duration = Duration::from_millis(500);
const ATTEMPTS_MAX: usize = 3;
const PROBLEM_BYTES_MAX: usize = 1 << 20;

/// The nodes of the cluster, reached either with the user's credentials or without them.
pub struct Nodes {
    client: Client,
    is_anonymous: bool,
    timeout: Duration,
    current: Mutex<Option<Current>>,
    /// The cluster that has answered the last probe.
    cluster_id: Mutex<Option<HeaderValue>>,
}

#[derive(Clone)]
struct Current {
    link: HttpLink,
    probed: Instant,
    has_failed: bool,
}

impl Nodes {
    pub fn as_user(client: Client, timeout: Duration) -> Nodes {
        Nodes {
            client,
            is_anonymous: false,
            timeout,
            current: Mutex::default(),
            cluster_id: Mutex::default(),
        }
    }

    pub fn as_anyone(client: Client, timeout: Duration) -> Nodes {
        Nodes { is_anonymous: true, ..Nodes::as_user(client, timeout) }
    }

    /// Checks that a node serves the HTTP API, and accepts the user's credentials if they are sent.
    pub async fn check(&self) -> Result<(), Error> {
        let (_, refusal) = self.choose(None).await?;
        match refusal {
            Some(error) if !self.is_anonymous => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns a node's response. A write goes to a second node only after a definite failure.
    pub async fn send(&self, request: &Request<Bytes>) -> Result<Response, Error> {
        let mut failures = Vec::new();
        while failures.len() < ATTEMPTS_MAX {
            let link = self.link_for(request).await?;
            if let Some(refusal) = self.refuse_other_cluster(request) {
                return Ok(refusal);
            }
            let result = exchange(&link, request.clone()).await;
            // A node that is cut off from the others still responds, but with 503 or 504.
            if result.as_ref().map_or(true, |(response, _)| response.status().is_server_error()) {
                self.leave(&link);
            }
            match result {
                Ok((response, _)) => return Ok(response),
                Err(error) if error.is_definite() || request.method().is_safe() => failures.push(error),
                Err(error) => return Err(error),
            }
        }
        Err(no_node(&failures))
    }

    /// Refuses a request that names another cluster, as a page left over from an earlier relay on this port does. The
    /// nodes cannot refuse it, because the link overwrites that header with its own cluster id.
    fn refuse_other_cluster(&self, request: &Request<Bytes>) -> Option<Response> {
        let wanted = request.headers().get(CLUSTER_ID)?;
        let own = self.cluster_id.lock().clone().filter(|own| own != wanted)?;
        let detail = "the relay serves another cluster than the request names; reload the page";
        let problem = RelayProblem::new(StatusCode::MISDIRECTED_REQUEST, "CLUSTER_MISMATCH", detail);
        let mut response = problem.into_response();
        response.headers_mut().insert(CLUSTER_ID, own);
        Some(response)
    }

    async fn link_for(&self, request: &Request<Bytes>) -> Result<HttpLink, Error> {
        // Always probe before a write: if it were sent to a node that is already gone, its outcome would be unknown.
        let link = match self.usable() {
            Some(it) if request.method().is_safe() && it.probed.elapsed() < PROBE_INTERVAL => it.link,
            _ => self.choose(request.headers().get(AUTHORIZATION)).await?.0,
        };
        // Give each watch its own connection. Watches that a suspended tab does not read would fill the flow control
        // window of a shared one.
        let mut parameters = request.uri().query().unwrap_or_default().split('&');
        if parameters.any(|parameter| parameter.split('=').next() == Some("watch")) {
            return self.client.http_link(link.address(), self.is_anonymous);
        }
        Ok(link)
    }

    fn usable(&self) -> Option<Current> {
        self.current.lock().clone().filter(|it| !it.has_failed && !it.link.is_outdated())
    }

    fn leave(&self, link: &HttpLink) {
        if let Some(current) = self.current.lock().as_mut() {
            current.has_failed |= current.link.address() == link.address();
        }
    }

    /// Probes the nodes until one responds. The current one comes first, or last if it has failed.
    async fn choose(&self, token: Option<&HeaderValue>) -> Result<(HttpLink, Option<Error>), Error> {
        let mut addresses = self.client.addresses();
        if let Some(current) = self.current.lock().as_ref()
            && let Some(at) = addresses.iter().position(|address| **address == *current.link.address())
        {
            addresses.rotate_left(at + usize::from(current.has_failed));
        }
        let mut untried = addresses.iter();
        let mut probes = FuturesUnordered::new();
        let mut failures = Vec::new();
        loop {
            if let Some(address) = untried.next() {
                probes.push(self.probe(address, token));
            }
            match timeout(HEAD_START, probes.next()).await {
                Ok(Some(Ok((link, refusal)))) => {
                    let current = Current { link: link.clone(), probed: Instant::now(), has_failed: false };
                    *self.current.lock() = Some(current);
                    return Ok((link, refusal));
                }
                Ok(Some(Err(error))) => failures.push(error),
                Ok(None) => return Err(no_node(&failures)),
                Err(_) => {}
            }
        }
    }

    /// Returns a link if the node serves the HTTP API, and the refusal if it does not accept the caller.
    async fn probe(
        &self,
        address: &str,
        token: Option<&HeaderValue>,
    ) -> Result<(HttpLink, Option<Error>), Error> {
        let link = match self.usable() {
            Some(current) if current.link.address() == address => current.link,
            _ => self.client.http_link(address, self.is_anonymous)?,
        };
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = Uri::from_static("/v1/whoami");
        request.headers_mut().extend(token.map(|token| (AUTHORIZATION, token.clone())));
        let late = |_| {
            let message = format!("{address} did not respond within {} ms", self.timeout.as_millis());
            Error::did_not_happen(Reason::Timeout, message)
        };
        let (response, refusal) = timeout(self.timeout, exchange(&link, request)).await.map_err(late)??;
        let status = response.status();
        if !status.is_success() && refusal.is_none() {
            return Err(Error::did_not_happen(Reason::Unspecified, format!("{address} returned {status}")));
        }
        if let Some(id) = response.headers().get(CLUSTER_ID) {
            *self.cluster_id.lock() = Some(id.clone());
        }
        // Drain the body: dropping it would reset the stream, and nodes rate-limit resets.
        let _ = timeout(self.timeout, to_bytes(response.into_body(), PROBLEM_BYTES_MAX)).await;
        Ok((link, refusal))
    }
}

/// Returns a node's response, and the error that it reports. Fails if another node should take over.
async fn exchange(link: &HttpLink, request: Request<Bytes>) -> Result<(Response, Option<Error>), Error> {
    let address = link.address();
    let (mut head, body) =
        link.send(request.map(|body| tonic::body::Body::new(Body::from(body)))).await?.into_parts();
    head.version = http::Version::HTTP_11;
    if head.headers.contains_key("grpc-status") {
        let message =
            format!("{address} serves only gRPC; the console needs nodes of version 0.9.0 or later");
        return Err(Error::did_not_happen(Reason::Precondition, message));
    }
    if head.headers.get(CONTENT_TYPE).is_none_or(|it| it != MEDIA_TYPE) {
        return Ok((Response::from_parts(head, Body::new(body)), None));
    }
    let broken =
        |e| Error::outcome_unknown(Reason::Unspecified, format!("{address}: incomplete response: {e}"));
    let body = to_bytes(Body::new(body), PROBLEM_BYTES_MAX).await.map_err(broken)?;
    match serde_json::from_slice(&body).ok().map(RelayProblem::into_error) {
        Some(error) if matches!(error.reason(), Reason::Stopping | Reason::ClusterMismatch) => {
            Err(error.context(address))
        }
        error => Ok((Response::from_parts(head, body.into()), error)),
    }
}

/// Sums up the failures of all nodes, with their reason if they agree on it.
fn no_node(failures: &[Error]) -> Error {
    let reason =
        failures.first().map(Error::reason).filter(|first| failures.iter().all(|it| it.reason() == *first));
    let messages: Vec<&str> = failures.iter().map(Error::message).collect();
    Error::did_not_happen(
        reason.unwrap_or_default(),
        format!("no node serves the console: {}", messages.join("; ")),
    )
}
