//! The HTTP server for the browser. It lends the user's credentials only to requests that have its secret.

use super::guard;
use super::nodes::Nodes;
use super::problem::RelayProblem;
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use dtkv_client::{Client, Error, limits};
use dtkv_credentials::token::hash;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Connections beyond this limit wait. A browser opens six.
const CONNECTIONS_MAX: usize = 64;
/// Twice the request limit, to allow for JSON and base64.
const BODY_BYTES_MAX: usize = 2 * limits::REQUEST_BYTES_MAX;
/// The timeout for the head of a request, and again for its body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after an error such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub struct Relay {
    /// The secret that unlocks the user's credentials, if the user has any.
    secret: Option<String>,
    /// The two ways to reach the nodes share no connection, because a client certificate applies to a whole connection.
    as_user: Nodes,
    as_anyone: Nodes,
}

impl Relay {
    pub async fn connect(client: &Client, timeout: Duration) -> Result<Relay, Error> {
        let relay = Relay {
            secret: client.has_identity().then(|| format!("{:032x}", rand::random::<u128>())),
            as_user: Nodes::as_user(client.clone(), timeout),
            as_anyone: Nodes::as_anyone(client.clone(), timeout),
        };
        let nodes = if relay.secret.is_some() { &relay.as_user } else { &relay.as_anyone };
        nodes.check().await?;
        Ok(relay)
    }

    pub fn secret(&self) -> Option<&str> {
        self.secret.as_deref()
    }

    /// Runs until it is dropped, which closes all connections.
    pub async fn serve(self, listener: TcpListener) {
        let relay = Arc::new(self);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((socket, _)) => drop(connections.spawn(relay.clone().serve_connection(socket))),
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                },
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, socket: TcpStream) {
        let _ = socket.set_nodelay(true);
        let service =
            service_fn(|request| async { Ok::<_, Infallible>(self.pass(request).await.into_response()) });
        let mut server = http1::Builder::new();
        server.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
        // If a node fails in the middle of a response, the browser sees a broken connection and resumes its watch.
        let _ = server.serve_connection(TokioIo::new(socket), service).await;
    }

    async fn pass(&self, request: Request<Incoming>) -> Result<Response, RelayProblem> {
        let (head, body) = request.into_parts();
        guard::check(&head)?;
        let mut headers = guard::passed(&head.headers);
        let nodes = if self.has_secret(&headers) {
            headers.remove(AUTHORIZATION);
            &self.as_user
        } else {
            &self.as_anyone
        };
        let mut request = Request::new(read(body).await?);
        *request.method_mut() = head.method;
        *request.uri_mut() = head.uri;
        *request.headers_mut() = headers;
        Ok(nodes.send(&request).await?)
    }

    fn has_secret(&self, headers: &HeaderMap) -> bool {
        let token = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.rsplit(' ').next());
        // Compare hashes, so that the timing reveals nothing about the secret.
        token.zip(self.secret()).is_some_and(|(token, secret)| hash(token) == hash(secret))
    }
}

/// Reads a whole body, so that it can go to another node if the first cannot be reached.
async fn read(body: Incoming) -> Result<Bytes, RelayProblem> {
    let late =
        |_| RelayProblem::new(StatusCode::REQUEST_TIMEOUT, "TIMEOUT", "the body did not arrive in time");
    timeout(READ_TIMEOUT, to_bytes(Body::new(body), BODY_BYTES_MAX)).await.map_err(late)?.map_err(|_| {
        let detail = format!("the body is incomplete, or larger than {BODY_BYTES_MAX} bytes");
        RelayProblem::new(StatusCode::PAYLOAD_TOO_LARGE, "INVALID_ARGUMENT", &detail)
    })
}
