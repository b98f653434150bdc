//! The client ports: accepts connections, and serves HTTP/1 here and HTTP/2 in `http2`, where every call passes the
//! `gate`. Calls that other nodes forward arrive in `peers`.

mod cork;
mod gate;
mod http2;
mod intake;
mod peers;

use crate::grpc::reflection;
use crate::port::gate::Gate;
use crate::service::Service;
use dtkv_contract::details::CONNECTION_LIMIT;
use dtkv_contract::v1::admin_server::AdminServer;
use dtkv_host::network::Listener;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_net::accept::{AcceptLimits, Connection, Port};
use dtkv_node_net::tls::PortKind;
use futures::{FutureExt, StreamExt};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::Routes;
use tonic::transport::server::Connected;
use tonic_health::pb::health_server::HealthServer;

/// Enough for two of the longest keys in a URL, with every byte escaped.
const HTTP1_HEAD_BYTES_MAX: usize = 64 << 10;
/// The idle timeout, until the head of the next request. Proxies usually close idle connections sooner, after 60 s.
const HTTP1_IDLE_MAX: Duration = Duration::from_secs(75);
/// Health checks are the only requests that are read before the caller is known.
const HEALTH_BYTES_MAX: usize = 1 << 10;

/// The number of *late* connections: a reserve beyond the limit, through which administrators reach a node whose
/// connections are all in use. They are closed soon, so that others can use the reserve. They serve keys only if the
/// node merely lacks the memory for more connections, because keys must then be removed.
const LATE_MAX: u32 = 8;
const LATE_AGE_MAX: Duration = Duration::from_secs(10);
/// Extra time for calls that are still running at `LATE_AGE_MAX`.
const LATE_GRACE: Duration = Duration::from_secs(60);
const LATE_RETRY_AFTER_MS: u32 = 1_000;

impl Service {
    /// Serves a client port until the service is stopped and its last call has ended. All client ports share
    /// the limit of connections.
    ///
    /// # Errors
    /// Never: a failure to accept concerns only that connection.
    pub async fn serve(self, listener: impl Into<Listener>) -> Result<(), tonic::transport::Error> {
        let stop = &self.0.stop;
        let options = &self.0.options;
        let limits = AcceptLimits {
            connections_max: options.connections_max,
            late_max: LATE_MAX,
            handshakes_max: options.handshakes_max,
            handshake_timeout: options.handshake_timeout,
        };
        let access = &self.0.access;
        let metrics = self.0.metrics.accept.clone();
        let memory = self.0.store.memory().clone();
        let port = Port::new(listener, PortKind::Client, access.entrance.clone(), limits, metrics)
            .full_when(move |open| !memory.has_headroom_for_connections(open.cast_unsigned()));
        let mut incoming = Box::pin(port.incoming());
        let routes = self.administration();
        // Every connection keeps a sender until it ends.
        let (open, mut ended) = mpsc::channel::<()>(1);
        while let Some(Some(connection)) = stop.run_until_cancelled(incoming.next()).await {
            let is_admitted = |connection: &Connection| access.admits(&connection.connect_info());
            if let Some(connection) = connection.ok().filter(is_admitted) {
                let open = open.clone();
                let served = self.clone().serve_connection(connection, routes.clone());
                tokio::spawn(self.0.store.supervisor().contain(served).map(|_| drop(open)));
            }
        }
        drop((incoming, open));
        ended.recv().await;
        Ok(())
    }

    async fn serve_connection(self, connection: Connection, routes: Routes) {
        let is_late = connection.is_late();
        // A child token avoids contention, because each poll locks the token.
        let stop = self.0.stop.child_token();
        let closing = async {
            if is_late {
                drop(tokio::time::timeout(LATE_AGE_MAX, stop.cancelled()).await)
            } else {
                stop.cancelled().await
            }
        };
        let served = if connection.is_http1 {
            self.serve_http1(connection, closing).boxed()
        } else {
            let account = self.0.ledger.open(connection.connect_info());
            let gate = Gate { service: self, routes, account, is_late };
            http2::serve(gate, connection, closing).boxed()
        };
        if is_late {
            // A long-lived stream must not occupy one of the few late connections.
            drop(tokio::time::timeout(LATE_AGE_MAX + LATE_GRACE, served).await)
        } else {
            served.await
        }
    }

    async fn serve_http1(self, connection: Connection, closing: impl Future) {
        let account = self.0.ledger.open(connection.connect_info());
        let is_late = connection.is_late();
        let answer = service_fn(|request: hyper::Request<Incoming>| {
            self.clone()
                .answer_http(request.map(Body::new), account.clone(), is_late)
                .map(Ok::<_, Infallible>)
                .boxed()
        });
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(if is_late { LATE_AGE_MAX } else { HTTP1_IDLE_MAX })
            .max_buf_size(HTTP1_HEAD_BYTES_MAX)
            .keep_alive(!is_late)
            .half_close(true)
            .serve_connection(TokioIo::new(connection), answer);
        let mut served = pin!(served);
        // An error means that the client has gone, or has sent something other than HTTP.
        tokio::select! {
            biased;
            _ = served.as_mut() => return,
            _ = closing => served.as_mut().graceful_shutdown(),
        }
        let _ = served.await;
    }

    /// Checks whether a late connection may use keys.
    pub(crate) fn check_late(&self) -> Result<(), Failure> {
        let limit = self.0.options.connections_max;
        if self.0.metrics.accept.open.get() <= limit.into() {
            return Ok(());
        }
        let message = format!("this node has {limit} {CONNECTION_LIMIT}");
        Err(Failure::overloaded(Limit::Connections, message, LATE_RETRY_AFTER_MS))
    }

    /// The services that every connection may use.
    fn administration(&self) -> Routes {
        let admin = AdminServer::new(self.clone())
            .accept_compressed(Gzip)
            .max_decoding_message_size(self.0.options.request_bytes_max);
        let health = HealthServer::new(self.clone()).accept_compressed(Gzip);
        let routes = Routes::new(admin).add_service(health.max_decoding_message_size(HEALTH_BYTES_MAX));
        let routes = reflection::v1().into_iter().fold(routes, Routes::add_service);
        reflection::v1alpha().into_iter().fold(routes, Routes::add_service).prepare()
    }
}
