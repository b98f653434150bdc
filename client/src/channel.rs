//! The HTTP/2 connections: one for each node, created on first use and shared by all calls.

pub(crate) mod connection;
pub(crate) mod credentials;
mod dial;
mod pool;
mod renewal;

pub(crate) use pool::StreamSlot;

use crate::error::Error;
use crate::v1::admin_client::AdminClient;
use crate::v1::failure::Reason;
use crate::v1::kv_client::KvClient;
use connection::{ClusterId, Connection, Hooks};
use credentials::Keyring;
use dial::Dial;
use dtkv_credentials::connect::{Connector, Refusal, WANTS_TLS};
use dtkv_credentials::{Credentials, Files};
use dtkv_host::network::lookup_problem;
use dtkv_host::wire::Transfers;
use parking_lot::Mutex;
use pool::Pool;
use rustc_hash::FxHashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// With the default of 16 KiB, a node would send the answer to a frame of gets in several pieces.
const HTTP2_FRAME_BYTES_MAX: u32 = 256 << 10;
const TRANSFER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The limit for replies is high, because the answer to a frame of reads can contain many large values.
const REPLY_BYTES_MAX: usize = 1 << 30;

/// `host:port` of a node's client listener.
pub(crate) type Address = Arc<str>;

/// The settings with which a client connects to nodes.
#[derive(Default)]
pub(crate) struct ConnectSettings {
    /// Reachable addresses, by advertised address.
    pub address_map: FxHashMap<Address, Address>,
    pub keyring: Arc<Keyring>,
    pub is_tls: bool,
    /// See [`Connection::label`].
    pub label: Arc<http::HeaderMap>,
    pub hooks: Arc<Hooks>,
}

/// The connections of one client.
pub(crate) struct Channels {
    open: Mutex<FxHashMap<Address, OpenConnection>>,
    cluster: ClusterId,
    connect_timeout: Duration,
    settings: ConnectSettings,
}

/// An open connection, with the credentials and age that decide when it is replaced.
pub(crate) struct OpenConnection {
    pub connection: Connection,
    /// The credentials with which the connection was opened.
    credentials: Arc<Credentials>,
    since: Instant,
    /// Slow transfers on this connection, and on those that it has replaced.
    transfers: Transfers,
    pool: Pool,
}

impl Channels {
    pub fn new(cluster: ClusterId, connect_timeout: Duration, settings: ConnectSettings) -> Channels {
        Channels { open: Mutex::default(), cluster, connect_timeout, settings }
    }

    /// The connection to an address. It connects with the first request, and again after a failure.
    pub fn get(&self, address: &Address) -> Result<Connection, Error> {
        let mut open = self.open.lock();
        Ok(self.main_connection(&mut open, address)?.connection.clone())
    }

    fn main_connection<'a>(
        &self,
        all: &'a mut FxHashMap<Address, OpenConnection>,
        address: &Address,
    ) -> Result<&'a mut OpenConnection, Error> {
        match all.entry(address.clone()) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(place) => Ok(place.insert(self.open_another(address)?)),
        }
    }

    /// A connection that no other call uses, unless it is given to [`Channels::replace`].
    pub fn open_another(&self, address: &Address) -> Result<OpenConnection, Error> {
        let transfers = Transfers::default();
        let channel = self.dial(self.connector(address), transfers.clone()).lazily(self.endpoint(address)?);
        Ok(self.opened(channel, transfers))
    }

    /// Switches further calls to a new connection. The old one closes after its last answer.
    pub fn replace(&self, address: Address, new: OpenConnection) {
        if let Some(old) = self.open.lock().insert(address, new) {
            old.connection.replaced.cancel();
        }
    }

    /// Whether a slow transfer is making progress on the connection to an address. If so, the node is not silent, even
    /// if answers are late.
    pub fn is_transferring(&self, address: &Address) -> bool {
        self.open.lock().get(address).is_some_and(|open| open.transfers.are_moving())
    }

    /// Resolves once no slow transfer is in progress on the connection to an address.
    pub async fn after_transfers(&self, address: &Address) {
        while self.is_transferring(address) {
            tokio::time::sleep(TRANSFER_CHECK_INTERVAL).await;
        }
    }

    /// A new channel, which adds no metadata.
    pub fn channel(&self, address: &Address) -> Result<Channel, Error> {
        Ok(self.dial(self.connector(address), Transfers::default()).lazily(self.endpoint(address)?))
    }

    /// A new channel that presents no client certificate.
    pub fn anonymous(&self, address: &Address) -> Result<Channel, Error> {
        if !self.settings.is_tls {
            return self.channel(address);
        }
        let files = Files { ca: self.credentials().files().ca.clone(), ..Files::default() };
        let trust = Credentials::new(files).map_err(|problem| Error::invalid(problem.0))?;
        let connector = Connector::new(host(address), move || trust.client_config());
        Ok(self.dial(Some(connector), Transfers::default()).lazily(self.endpoint(address)?))
    }

    /// Fails if a token for this address would cross the network in plaintext.
    pub fn check_private(&self, address: &Address) -> Result<(), Error> {
        if self.settings.is_tls || is_loopback(self.settings.address_map.get(address).unwrap_or(address)) {
            return Ok(());
        }
        let message = format!("{address}: a token is not sent in plaintext; add ca.crt to the credentials");
        Err(Error::did_not_happen(Reason::Unauthenticated, message))
    }

    pub fn cluster_id(&self) -> Option<http::HeaderValue> {
        self.cluster.get()
    }

    /// See [`ClusterId::is_met`].
    pub fn has_met_cluster(&self) -> bool {
        self.cluster.is_met()
    }

    /// Whether two connections to this address may lead to different nodes.
    pub fn is_name(&self, address: &Address) -> bool {
        host(self.settings.address_map.get(address).unwrap_or(address)).parse::<IpAddr>().is_err()
    }

    pub fn credentials(&self) -> Arc<Credentials> {
        self.settings.keyring.current()
    }

    /// The metadata with which the client introduces itself.
    pub fn label(&self) -> &http::HeaderMap {
        &self.settings.label
    }

    fn dial(&self, tls: Option<Connector>, transfers: Transfers) -> Dial {
        Dial { tls, timeout: self.connect_timeout, transfers }
    }

    fn opened(&self, channel: Channel, transfers: Transfers) -> OpenConnection {
        let cluster = self.cluster.clone();
        let keyring = self.settings.keyring.clone();
        OpenConnection {
            credentials: keyring.current(),
            connection: Connection {
                channel,
                cluster,
                keyring,
                label: self.settings.label.clone(),
                hooks: self.settings.hooks.clone(),
                replaced: CancellationToken::new(),
            },
            since: Instant::now(),
            transfers,
            pool: Pool::default(),
        }
    }

    /// The TLS connector, which expects a certificate for the advertised host, wherever a tunnel leads.
    fn connector(&self, address: &Address) -> Option<Connector> {
        let keyring = self.settings.keyring.clone();
        self.settings.is_tls.then(|| Connector::new(host(address), move || keyring.current().client_config()))
    }

    pub fn kv(&self, address: &Address) -> Result<KvClient<Connection>, Error> {
        Ok(KvClient::new(self.get(address)?).max_decoding_message_size(REPLY_BYTES_MAX))
    }

    pub fn admin(&self, address: &Address) -> Result<AdminClient<Connection>, Error> {
        self.get(address).map(admin_over)
    }

    fn endpoint(&self, address: &Address) -> Result<Endpoint, Error> {
        let reachable = self.settings.address_map.get(address).unwrap_or(address);
        let invalid = |error: String| Error::invalid(format!("{address} is not a valid host:port: {error}"));
        let mut endpoint = Endpoint::from_shared(format!("http://{reachable}"))
            .map_err(|error| invalid(error.to_string()))?;
        if self.settings.is_tls {
            let origin = format!("https://{address}").parse::<http::Uri>();
            endpoint = endpoint.origin(origin.map_err(|error| invalid(error.to_string()))?);
        } else if self.settings.keyring.current().authorization().is_some() {
            self.check_private(address)?;
        }
        let endpoint = endpoint
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES_MAX);
        Ok(match &self.settings.hooks.channel {
            Some(configure) => configure(endpoint),
            None => endpoint,
        })
    }
}

pub(crate) fn admin_over(connection: Connection) -> AdminClient<Connection> {
    AdminClient::new(connection).max_decoding_message_size(REPLY_BYTES_MAX)
}

fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn is_loopback(address: &str) -> bool {
    host(address) == "localhost" || host(address).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether a client with these endpoints speaks TLS to all nodes. It never falls back to plaintext.
pub(crate) fn is_tls(endpoints: &[String], has_ca: bool) -> Result<bool, Error> {
    let count = |scheme: &str| endpoints.iter().filter(|text| text.trim().starts_with(scheme)).count();
    match (count("http://"), count("https://")) {
        (_, 1..) if !has_ca => Err(Error::invalid(
            "https:// needs credentials with a ca.crt; name their directory with --credentials or DTKV_CREDENTIALS",
        )),
        (plain @ 1.., _) if has_ca && plain < endpoints.len() => {
            Err(Error::invalid("http:// means plaintext; write it before all endpoints or before none"))
        }
        (plain, _) => Ok(has_ca && plain == 0),
    }
}

/// Accepts `host:port`, `http://host:port/` and `https://host:port/`. Returns `host:port`.
pub(crate) fn parse_address(text: &str) -> Result<Address, Error> {
    let text = text.trim();
    let bare =
        text.strip_prefix("http://").or(text.strip_prefix("https://")).unwrap_or(text).trim_end_matches('/');
    let port = bare.rsplit_once(':').map(|(host, port)| (host.is_empty(), port.parse::<u16>()));
    match port {
        Some((false, Ok(port))) if port > 0 => Ok(bare.into()),
        _ => Err(Error::invalid(format!(
            "{text:?} is not an address; write host:port, for example 127.0.0.1:9332"
        ))),
    }
}

/// Whether the connection failed, so that the request was never sent.
pub(crate) fn never_connected(status: &tonic::Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// The error of a call to one node, with the node's address in front.
pub(crate) fn call_error(address: &str, status: &tonic::Status) -> Error {
    if never_connected(status) {
        let message = format!("{address} cannot be reached: {}", root_cause(status));
        let is_refused = matches!(Refusal::within(status), Some(Refusal::Certificate(_)));
        return Error::did_not_happen(
            if is_refused { Reason::Unauthenticated } else { Reason::Unspecified },
            message,
        );
    }
    if root_cause(status).contains(WANTS_TLS) {
        return Error::did_not_happen(Reason::Unauthenticated, format!("{address}: {WANTS_TLS}"));
    }
    match dtkv_contract::details::failure_of(status) {
        Some(failure) => node_error(address, failure),
        None => Error::from(status).context(address),
    }
}

/// The failure that a node has sent. Its address is left out where any other node would refuse the request too.
pub(crate) fn node_error(address: &str, failure: crate::v1::Failure) -> Error {
    let is_of_request = matches!(
        failure.reason(),
        Reason::InvalidArgument
            | Reason::CrossPartition
            | Reason::AbovePartition
            | Reason::KeyspaceNotFound
            | Reason::NoHistory
            | Reason::QuotaExceeded
    );
    if is_of_request { Error::from(failure) } else { Error::from(failure).context(address) }
}

/// The message for a node that is silent. It names DNS if the client is still waiting for that.
pub(crate) fn no_answer(address: &str, waited: Duration) -> String {
    let silence = format!("{address} did not answer within {} ms", waited.as_micros().div_ceil(1000));
    match lookup_problem(address) {
        Some(problem) => format!("{silence} ({problem})"),
        None => silence,
    }
}

fn root_cause(status: &tonic::Status) -> String {
    let mut text = status.message().to_string();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        text = error.to_string();
        source = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_normalized() {
        for text in ["127.0.0.1:9332", "http://127.0.0.1:9332", " http://127.0.0.1:9332/ "] {
            assert_eq!(&*parse_address(text).unwrap(), "127.0.0.1:9332");
        }
        assert_eq!(&*parse_address("[::1]:9332").unwrap(), "[::1]:9332");
    }

    #[test]
    fn addresses_without_a_port_are_refused_with_an_example() {
        for text in ["", "localhost", "localhost:", ":9332", "host:0"] {
            let error = parse_address(text).unwrap_err();
            assert!(!error.message().is_empty());
        }
        assert!(parse_address("localhost").unwrap_err().message().contains("127.0.0.1:9332"));
    }

    #[test]
    fn a_ca_means_tls_unless_all_endpoints_say_otherwise() {
        for (endpoints, without_ca, with_ca) in [
            (["a:1", "b:1"], Some(false), Some(true)),
            (["http://a:1", "http://b:1"], Some(false), Some(false)),
            (["http://a:1", "b:1"], Some(false), None),
            (["https://a:1", "b:1"], None, Some(true)),
            (["https://a:1", "http://b:1"], None, None),
        ] {
            let found = [false, true].map(|has_ca| is_tls(&endpoints.map(String::from), has_ca).ok());
            assert_eq!(found, [without_ca, with_ca], "{endpoints:?}");
        }
    }

    #[test]
    fn a_token_is_sent_in_plaintext_only_to_loopback() {
        let files = dtkv_credentials::Files { token: Some("secret".into()), ..Default::default() };
        let source = credentials::Source::Fixed(Arc::new(Credentials::new(files).unwrap()));
        let settings = ConnectSettings {
            keyring: Arc::new(Keyring::open(&source, None).unwrap()),
            ..ConnectSettings::default()
        };
        let channels = Channels::new(ClusterId::default(), Duration::ZERO, settings);
        let is_sent =
            ["localhost:1", "[::1]:1", "node.example:1"].map(|to| channels.endpoint(&to.into()).is_ok());
        assert_eq!(is_sent, [true, true, false]);
    }

    #[tokio::test]
    async fn refused_connection_is_a_definite_failure() {
        let channels =
            Channels::new(ClusterId::default(), Duration::from_millis(500), ConnectSettings::default());
        let address: Address = "127.0.0.1:1".into();
        let mut admin = channels.admin(&address).unwrap();
        let status = admin.identity(crate::v1::IdentityRequest {}).await.unwrap_err();
        let error = call_error(&address, &status);
        assert!(error.is_definite(), "{error}");
        assert!(error.message().contains("127.0.0.1:1 cannot be reached"), "{error}");
    }
}
