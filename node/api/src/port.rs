//! Where requests arrive. This file serves the client ports, on which every call passes the `gate`. Calls that other
//! nodes forward arrive in `peers`.

mod gate;
mod peers;

use crate::caller::Caller;
use crate::grpc::reflection;
use crate::port::gate::Gate;
use crate::service::Service;
use dtkv_contract::v1::admin_server::AdminServer;
use dtkv_contract::v1::kv_server::KvServer;
use dtkv_host::network::Listener;
use dtkv_node_base::failure::Failure;
use dtkv_node_net::accept::{AcceptLimits, Connection, Port};
use dtkv_node_net::tls::PortKind;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::transport::server::{Connected, Router};
use tonic_health::pb::health_server::HealthServer;
use tower::layer::layer_fn;

/// A client may send this fraction of `limits.inflight_bytes_max` ahead on each stream, within these bounds. A connection
/// also keeps a buffer for its largest frame.
const WINDOW_PART: usize = 64;
const WINDOW_BYTES_MIN: usize = 256 << 10;
const WINDOW_BYTES_MAX: usize = 4 << 20;
/// Not less on a small node: h2 derives from it how many small frames may wait, and closes the connection beyond that.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;
/// Room for two of the longest keys in a URL, with every byte escaped.
const HTTP1_HEAD_BYTES_MAX: usize = 64 << 10;
/// Time until the head of the next request. Proxies usually close idle connections sooner, after 60 s.
const HTTP1_IDLE_MAX: Duration = Duration::from_secs(75);
/// Health checks are the only requests that are read before the caller is known.
const HEALTH_BYTES_MAX: usize = 1 << 10;
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// A client that resets this many streams without waiting is treated as an attacker: its connection is
/// closed.
const RESET_STREAMS_MAX: usize = 256;

/// Connections beyond the limit, through which administrators reach a node whose connections are all in use.
/// They are closed soon, so that others get a turn. They serve nothing else, unless the node lacks only the memory for
/// more connections: then keys must be removed.
const LATE_MAX: u32 = 8;
const LATE_AGE_MAX: Duration = Duration::from_secs(10);
/// Extra time for calls that are still running then.
const LATE_GRACE: Duration = Duration::from_secs(60);
const LATE_RETRY_AFTER_MS: u32 = 1_000;

impl Service {
    /// Serves a client port until the service is stopped and its last call has ended. All client ports share
    /// the limit of connections.
    ///
    /// # Errors
    /// When the listener fails.
    pub async fn serve(self, listener: impl Into<Listener>) -> Result<(), tonic::transport::Error> {
        let (stop, options) = (&self.0.stop, &self.0.options);
        let limits = AcceptLimits {
            connections_max: options.connections_max,
            late_max: LATE_MAX,
            handshakes_max: options.handshakes_max,
            handshake_timeout: options.handshake_timeout,
        };
        let (access, metrics) = (&self.0.access, self.0.metrics.accept.clone());
        let memory = self.0.store.memory().clone();
        let port = Port::new(listener, PortKind::Client, access.entrance.clone(), limits, metrics)
            .full_when(move |open| !memory.has_room_for_connections(open.cast_unsigned()));
        // A connection counts for its certificate or address even if it never makes a call.
        let has_room = |connection: &Connection| access.pass("", connection.connect_info(), None).is_ok();
        let incoming = port.incoming().try_filter(|connection| std::future::ready(has_room(connection)));
        // Every HTTP/1 connection keeps a sender until it ends.
        let (http1_open, mut http1_ended) = mpsc::channel::<()>(1);
        let service = self.clone();
        let (in_time, late) = split_connections(incoming, move |connection| {
            let open = http1_open.clone();
            tokio::spawn(service.clone().serve_http1(connection).map(|()| drop(open)));
        });
        // Responses may be larger than requests, for example for a batch of gets.
        let kv = KvServer::new(self.clone())
            .accept_compressed(Gzip)
            .max_decoding_message_size(options.request_bytes_max);
        let service = self.clone();
        let kv = InterceptedService::new(kv, move |request| service.check_cluster(request, false));
        let service = self.clone();
        let late_kv =
            InterceptedService::new(kv.clone(), move |request: Request<()>| match service.check_late() {
                Ok(()) => Ok(request),
                Err(failure) => Err(service.status(Caller::of(&request), failure)),
            });
        let gate = |is_late| {
            let service = self.clone();
            layer_fn(move |routes: Routes| Gate { service: service.clone(), routes, is_late })
        };
        let mut server = self.configure(Server::builder().layer(gate(false)));
        let everything = self.with_administration(server.add_service(kv));
        let mut late_server = self
            .configure(Server::builder().layer(gate(true)))
            .max_connection_age(LATE_AGE_MAX)
            .max_connection_age_grace(LATE_GRACE);
        let administration = self.with_administration(late_server.add_service(late_kv));
        futures::try_join!(
            everything.serve_with_incoming_shutdown(in_time, stop.cancelled()),
            administration.serve_with_incoming_shutdown(late, stop.cancelled()),
        )?;
        http1_ended.recv().await;
        Ok(())
    }

    async fn serve_http1(self, connection: Connection) {
        let (origin, is_late) = (connection.connect_info(), connection.is_late());
        let answer = service_fn(|mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(origin.clone());
            self.clone().answer_http(request.map(Body::new), is_late).map(Ok::<_, Infallible>)
        });
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(if is_late { LATE_AGE_MAX } else { HTTP1_IDLE_MAX })
            .max_buf_size(HTTP1_HEAD_BYTES_MAX)
            .keep_alive(!is_late)
            .half_close(true)
            .serve_connection(TokioIo::new(connection), answer);
        let mut served = std::pin::pin!(served);
        let until_stopped = async {
            // An error means that the client has gone, or has sent something other than HTTP.
            if self.0.stop.run_until_cancelled(served.as_mut()).await.is_none() {
                served.as_mut().graceful_shutdown();
                let _ = served.await;
            }
        };
        match is_late {
            // A stream of events must not keep one of the few places.
            true => drop(tokio::time::timeout(LATE_AGE_MAX + LATE_GRACE, until_stopped).await),
            false => until_stopped.await,
        }
    }

    /// Checks whether a late connection may use keys.
    pub(crate) fn check_late(&self) -> Result<(), Failure> {
        let limit = self.0.options.connections_max;
        if self.0.metrics.accept.open.get() <= limit.into() {
            return Ok(());
        }
        let message = format!("this node has {limit} client connections, which is its limit");
        Err(Failure::overloaded(message, LATE_RETRY_AFTER_MS))
    }

    fn configure<L>(&self, server: Server<L>) -> Server<L> {
        let streams = self.0.options.streams_per_connection_max;
        let window = (self.0.options.inflight_bytes_max / WINDOW_PART)
            .clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX) as u32;
        server
            .initial_stream_window_size(window)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(window / 16)
            .max_concurrent_streams(streams)
            .concurrency_limit_per_connection(streams as usize)
            .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
            .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
            .http2_max_local_error_reset_streams(Some(RESET_STREAMS_MAX))
            .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
    }

    /// Adds the services that every connection may use.
    fn with_administration<L: Clone>(&self, router: Router<L>) -> Router<L> {
        let admin = AdminServer::new(self.clone())
            .accept_compressed(Gzip)
            .max_decoding_message_size(self.0.options.request_bytes_max);
        let service = self.clone();
        let admin = InterceptedService::new(admin, move |request| service.check_cluster(request, true));
        let health = HealthServer::new(self.clone()).accept_compressed(Gzip);
        router
            .add_service(admin)
            .add_service(health.max_decoding_message_size(HEALTH_BYTES_MAX))
            .add_optional_service(reflection::v1())
            .add_optional_service(reflection::v1alpha())
    }
}

/// Passes HTTP/1 connections to `serve_http1`, and splits the others into regular and late ones.
fn split_connections(
    incoming: impl Stream<Item = io::Result<Connection>>,
    serve_http1: impl Fn(Connection),
) -> (impl Stream<Item = io::Result<Connection>>, ReceiverStream<io::Result<Connection>>) {
    let (late, latecomers) = mpsc::channel(LATE_MAX as usize);
    let in_time = incoming.filter_map(move |connection| {
        std::future::ready(match connection {
            Ok(connection) if connection.is_http1 => {
                serve_http1(connection);
                None
            }
            Ok(connection) if connection.is_late() => {
                // The channel has room for all late connections. Sending fails only when the service has
                // stopped.
                let _ = late.try_send(Ok(connection));
                None
            }
            connection => Some(connection),
        })
    });
    (in_time, ReceiverStream::new(latecomers))
}
