//! Opens connections to peers.

use super::TransportOptions;
use crate::tls::PortKind;
use dtkv_credentials::connect::{Connector, Refusal};
use dtkv_credentials::names::{Name, Role};
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::peer_client::PeerClient;
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// Why a peer cannot be reached.
#[derive(Debug)]
pub(super) struct Obstacle {
    pub text: String,
    /// Nobody listens at the address, so the process of the peer has ended.
    pub is_refused: bool,
}

impl From<String> for Obstacle {
    fn from(text: String) -> Obstacle {
        Obstacle { text, is_refused: false }
    }
}

impl Obstacle {
    fn of(error: &(dyn std::error::Error + 'static)) -> Obstacle {
        let causes = std::iter::successors(Some(error), |error| error.source());
        let mut io = causes.filter_map(|error| error.downcast_ref::<std::io::Error>());
        let is_refused = io.any(|error| error.kind() == std::io::ErrorKind::ConnectionRefused);
        Obstacle { text: chain(error), is_refused }
    }
}

/// Opens a new connection to a peer. Also returns whether it is encrypted.
pub(super) async fn dial(
    options: &TransportOptions,
    peer: NodeId,
    address: &str,
    patience: Duration,
) -> Result<(PeerClient<Channel>, bool), Obstacle> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| e.to_string())?;
    let endpoint = endpoint
        .connect_timeout(patience)
        .tcp_nodelay(true)
        .initial_connection_window_size(options.connection_window_bytes)
        .initial_stream_window_size(options.stream_window_bytes)
        .max_frame_size(options.frame_bytes_max)
        .http2_keep_alive_interval(options.keep_alive_interval)
        .keep_alive_timeout(options.keep_alive_interval)
        .keep_alive_while_idle(true);
    let (channel, is_tls) = match dial_tls(options, peer, &endpoint).await? {
        Some(channel) => (channel, true),
        None => (dtkv_host::network::connect(&endpoint).await.map_err(|e| Obstacle::of(&e))?, false),
    };
    let client = PeerClient::new(channel)
        .max_decoding_message_size(options.message_bytes_max)
        .max_encoding_message_size(options.message_bytes_max);
    Ok((client, is_tls))
}

/// None if one of the two nodes has no TLS and plaintext is allowed. An invalid certificate never causes this fallback.
async fn dial_tls(
    options: &TransportOptions,
    peer: NodeId,
    endpoint: &Endpoint,
) -> Result<Option<Channel>, Obstacle> {
    let tls = &options.entrance.tls;
    let without =
        |why: &str| if tls.allows_plaintext(PortKind::Peer) { Ok(None) } else { Err(why.to_owned().into()) };
    let Some(loaded) = tls.loaded() else { return without("this node has no certificate yet") };
    let name = Name::new(Role::Node(peer.0), &loaded.cluster).to_string();
    match endpoint
        .connect_with_connector(Connector::new(&name, move || loaded.credentials.client_config()))
        .await
    {
        Ok(channel) => Ok(Some(channel)),
        Err(error) => match Refusal::within(&error) {
            Some(Refusal::NoTls) => without("it does not speak TLS; check its tls.mode and its certificate"),
            Some(refusal) => Err(refusal.to_string().into()),
            None => Err(Obstacle::of(&error)),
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
