//! Opens connections to peers.

use super::TransportOptions;
use super::wire::{Meter, Wire};
use crate::tls::PortKind;
use dtkv_credentials::connect::{Connector, Refusal};
use dtkv_credentials::names::{Name, Role};
use dtkv_host::network::{self, Duplex};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::peer_client::PeerClient;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::DuplexStream;
use tonic::codegen::{Service, StdError};
use tonic::transport::{Channel, Endpoint, Error, Uri};

/// In effect, no timeout. HTTP/2 pings only put some bytes on a quiet connection. Their answers may wait behind data,
/// so `Wire` detects dead connections instead.
const PING_TIMEOUT: Duration = Duration::from_secs(86_400);

/// How long an attempt to connect waits for DNS, besides its own timeout. A later answer serves the next attempt.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// A new connection to a peer.
pub(super) struct Dialled {
    pub client: PeerClient<Channel>,
    pub is_tls: bool,
    pub meter: Arc<Meter>,
}

/// Why a peer cannot be reached.
#[derive(Debug)]
pub(super) struct DialError {
    pub text: String,
    /// Nothing listens at the address, so the process of the peer has ended.
    pub is_refused: bool,
    /// The network is the cause, not a certificate or a hello, so a tunnel may help.
    pub is_network_error: bool,
}

impl From<String> for DialError {
    fn from(text: String) -> DialError {
        DialError { text, is_refused: false, is_network_error: false }
    }
}

impl DialError {
    fn of(error: &(dyn std::error::Error + 'static)) -> DialError {
        let causes = std::iter::successors(Some(error), |error| error.source());
        let mut io = causes.filter_map(|error| error.downcast_ref::<std::io::Error>());
        let is_refused = io.any(|error| error.kind() == std::io::ErrorKind::ConnectionRefused);
        DialError { text: chain(error), is_refused, is_network_error: true }
    }
}

/// Waits until the name in an address is resolved, so that slow DNS does not use up the timeout for connecting.
pub(super) async fn resolve(address: &str) -> Result<(), DialError> {
    network::resolve_ahead(address, LOOKUP_TIMEOUT).await.map_err(|error| DialError::of(&error))
}

/// Opens a new connection to a peer.
pub(super) async fn dial(
    options: &TransportOptions,
    peer: NodeId,
    address: &str,
    connect_timeout: Duration,
) -> Result<Dialled, DialError> {
    let endpoint = endpoint(options, address)?.connect_timeout(connect_timeout);
    resolve(address).await?;
    match dial_tls(options, peer, &endpoint).await? {
        Some(dialled) => Ok(Dialled { is_tls: true, ..dialled }),
        None => connect(options, &endpoint, network::open).await.map_err(|e| DialError::of(&e)),
    }
}

/// Opens a connection in a tunnel. The outer connection has the encryption.
pub(super) async fn connect_in_tunnel(
    options: &TransportOptions,
    tunnel: DuplexStream,
) -> Result<Dialled, DialError> {
    let mut tunnel = Some(Box::new(tunnel) as Box<dyn Duplex>);
    let open =
        move |_| std::future::ready(tunnel.take().ok_or_else(|| StdError::from("the tunnel is closed")));
    connect(options, &endpoint(options, "tunnel")?, open).await.map_err(|e| DialError::of(&e))
}

fn endpoint(options: &TransportOptions, address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| e.to_string())?;
    Ok(endpoint
        .initial_connection_window_size(options.connection_window_bytes)
        .initial_stream_window_size(options.stream_window_bytes)
        .max_frame_size(options.frame_bytes_max)
        .http2_keep_alive_interval(options.keep_alive_interval)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// Speaks HTTP/2 over the stream that `open` returns.
async fn connect<F>(
    options: &TransportOptions,
    endpoint: &Endpoint,
    mut open: impl FnMut(Uri) -> F + Send + 'static,
) -> Result<Dialled, Error>
where
    F: Future<Output = Result<Box<dyn Duplex>, StdError>> + Send + 'static,
{
    let meter = Arc::<Meter>::default();
    let keep_alive = options.keep_alive_interval;
    let measured = meter.clone();
    let open_wire = move |uri| {
        let opening = open(uri);
        let meter = measured.clone();
        async move { opening.await.map(|stream| Wire::new(stream, meter, keep_alive, ())) }
    };
    let client = PeerClient::new(network::connect_over(endpoint, open_wire).await?)
        .max_decoding_message_size(options.message_bytes_max)
        .max_encoding_message_size(options.message_bytes_max);
    Ok(Dialled { client, is_tls: false, meter })
}

/// Connects with TLS. Returns `None` to fall back to plaintext, if one of the two nodes has no TLS and plaintext is
/// allowed. An invalid certificate never causes this fallback.
async fn dial_tls(
    options: &TransportOptions,
    peer: NodeId,
    endpoint: &Endpoint,
) -> Result<Option<Dialled>, DialError> {
    let tls = &options.entrance.tls;
    let without =
        |why: &str| if tls.allows_plaintext(PortKind::Peer) { Ok(None) } else { Err(why.to_owned().into()) };
    let Some(loaded) = tls.loaded() else { return without("this node has no certificate yet") };
    let name = Name::new(Role::Node(peer.0), &loaded.cluster).to_string();
    let mut connector = Connector::new(&name, move || loaded.credentials.client_config());
    let open = move |uri: Uri| {
        let opening = connector.call(uri);
        async move { opening.await.map(|stream| Box::new(stream.into_inner()) as Box<dyn Duplex>) }
    };
    match connect(options, endpoint, open).await {
        Ok(dialled) => Ok(Some(dialled)),
        Err(error) => match Refusal::within(&error) {
            Some(Refusal::NoTls) => without("it does not speak TLS; check its tls.mode and its certificate"),
            Some(refusal) => Err(refusal.to_string().into()),
            None => Err(DialError::of(&error)),
        },
    }
}

pub(super) fn describe(status: &tonic::Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => format!("{}: {}", status.message(), chain(source)),
        None => status.message().to_owned(),
    }
}

fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}
