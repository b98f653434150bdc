//! The client and its options.

mod environment;
pub(crate) mod links;

use crate::admin::Admin;
use crate::channel::connection::Hooks;
use crate::channel::credentials::{Keyring, Origin, Secrets, Source, TokenSource};
use crate::channel::{Address, ConnectSettings, is_tls, parse_address};
use crate::dispatch::numbering::Identity;
use crate::dispatch::{Handle, Options, Shared};
use crate::error::Error;
use crate::group::Group;
use crate::retry;
use crate::route::Discovery;
use crate::temp::label;
use crate::v1::Consistency;
use crate::v1::failure::Reason;
use dtkv_credentials::{Credentials, owner};
use rustc_hash::FxHashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;

/// A connection to a DtKV cluster.
///
/// Cheap to clone; share one client in the whole process. It disconnects when the last clone, and the last [`Group`]
/// created from it, is dropped.
#[derive(Clone)]
pub struct Client {
    handle: Arc<Handle>,
}

impl Client {
    /// Connects with the default options. One endpoint (`host:port`) is enough to find the whole cluster; name several
    /// to connect even if one is down.
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`].
    pub async fn connect(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Result<Client, Error> {
        Client::builder().connect(endpoints).await
    }

    /// Returns a builder, to set options before connecting.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns a keyspace, without a request. The first call looks the name up for the whole client. Calls then go
    /// straight to the leader of each shard, also after the keyspace was restored, or destroyed and created again.
    ///
    /// If it does not exist, its calls fail with the reason `KeyspaceNotFound`; for an invalid name with
    /// `InvalidRequest`.
    pub fn keyspace(&self, name: impl AsRef<str>) -> Group {
        Group::of_keyspace(&self.handle, name.as_ref())
    }

    /// Returns a numbered group, without a request. If the group does not exist, its calls fail with the reason
    /// `GroupNotFound`.
    pub fn group(&self, id: u32) -> Group {
        Group::of(&self.handle, id)
    }

    /// Returns the administration of nodes and groups.
    pub fn admin(&self) -> Admin {
        Admin::new(self.handle.clone())
    }

    /// Returns the id of this client, which owns its temporary nodes and locks.
    pub fn client_id(&self) -> [u8; 16] {
        self.handle.shared().options.identity.client_id
    }

    /// For `dtkv watch`: waits until a node refuses the credentials. A watch retries after `Unauthenticated` and does
    /// not report it.
    #[doc(hidden)]
    pub async fn next_refusal(&self) -> Error {
        self.handle.shared().router.next_refusal().await
    }

    /// For benchmarks of the generated stubs: a new channel with the address map and TLS of this client.
    #[doc(hidden)]
    pub fn bare_channel(&self, address: &str) -> Result<tonic::transport::Channel, Error> {
        self.handle.shared().channels.channel(&parse_address(address)?)
    }

    /// Metadata with the current token, for a call on a channel from [`Client::bare_channel`].
    #[doc(hidden)]
    pub fn token_metadata(&self) -> tonic::metadata::MetadataMap {
        let token = self.handle.shared().channels.credentials().authorization().cloned();
        let headers = token.map(|token| (http::header::AUTHORIZATION, token));
        tonic::metadata::MetadataMap::from_headers(headers.into_iter().collect())
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Client({:?})", self.handle.shared().router.endpoints())
    }
}

/// Sets the options of a [`Client`] and connects it.
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    options: Options,
    maps_id: bool,
    label: String,
    hooks: Hooks,
    token: Option<TokenSource>,
}

impl Default for ClientBuilder {
    fn default() -> ClientBuilder {
        ClientBuilder {
            maps_id: true,
            label: String::new(),
            hooks: Hooks::default(),
            token: None,
            options: Options {
                request_timeout: Duration::from_secs(5),
                connect_timeout: Duration::from_secs(5),
                consistency: Consistency::Linearizable,
                identity: Identity { client_id: *uuid::Uuid::new_v4().as_bytes(), is_shared: false },
                exactly_once: true,
                frame_ops_max: 128,
                small_frames_max: 4,
                in_flight_ops_max: 16 << 10,
                in_flight_bytes_max: 64 << 20,
                address_map: Vec::new(),
                cluster_id: None,
                credentials: Source::Environment,
                credentials_interval: Duration::from_secs(10),
            },
        }
    }
}

impl ClientBuilder {
    /// Deadline of each call: 5 s by default. [`Group::with_timeout`] sets another one.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> ClientBuilder {
        self.options.request_timeout = timeout;
        self
    }

    /// How long [`ClientBuilder::connect`] tries to reach an endpoint: 5 s by default.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> ClientBuilder {
        self.options.connect_timeout = timeout;
        self
    }

    /// Consistency of reads: linearizable by default.
    #[must_use]
    pub fn consistency(mut self, consistency: Consistency) -> ClientBuilder {
        self.options.consistency = consistency;
        self
    }

    /// Id of the client: random by default. With the id that it had before a restart, a client still owns its temporary
    /// nodes and locks, even if its clock is behind that of the earlier run. Avoid running several clients with one id
    /// at a time: they share what they own and have to repeat some requests, and in rare cases a write of one is taken for
    /// a repetition of the other's, and acknowledged without being applied.
    ///
    /// With a token or certificate, the id is mapped to one that belongs to this identity, the same one each time.
    /// [`Client::client_id`] returns it.
    #[must_use]
    pub fn client_id(mut self, id: [u8; 16]) -> ClientBuilder {
        self.options.identity = Identity { client_id: id, is_shared: true };
        self.maps_id = true;
        self
    }

    /// Like [`ClientBuilder::client_id`], but the id is never mapped. Use it to clean up after a client of another
    /// identity; where access is enforced, that needs the right to operate.
    #[must_use]
    pub fn exact_client_id(self, id: [u8; 16]) -> ClientBuilder {
        ClientBuilder { maps_id: false, ..self.client_id(id) }
    }

    /// A name that people see beside the id of this client, with its identity and host; see [`Group::owner_labels`]. It is
    /// cut to 80 bytes, and need not be unique.
    #[must_use]
    pub fn label(self, name: impl Into<String>) -> ClientBuilder {
        ClientBuilder { label: name.into(), ..self }
    }

    /// Sets both [`ClientBuilder::client_id`] and [`ClientBuilder::label`] from a name. It is the same owner as
    /// `dtkv --owner NAME`, and as `?owner=NAME` of the HTTP API.
    #[must_use]
    pub fn owner(self, name: &str) -> ClientBuilder {
        match uuid::Uuid::try_parse(name) {
            Ok(id) => self.client_id(id.into_bytes()),
            Err(_) => self.client_id(owner::named(name.as_bytes())).label(name),
        }
    }

    /// Whether to number writes: on by default. The client can then repeat a write with an unknown outcome until the
    /// deadline, because the store applies each number once. Without numbers, such a write fails at once with
    /// [`ErrorKind::OutcomeUnknown`](crate::ErrorKind::OutcomeUnknown).
    #[must_use]
    pub fn exactly_once(mut self, on: bool) -> ClientBuilder {
        self.options.exactly_once = on;
        self
    }

    /// Maximum number of operations in one frame, 1 to 256: 128 by default. Larger frames cost less CPU; smaller ones
    /// let client, network and disk work in parallel.
    #[must_use]
    pub fn frame_ops_max(mut self, ops: usize) -> ClientBuilder {
        self.options.frame_ops_max = ops.clamp(1, crate::limits::FRAME_OPS_MAX);
        self
    }

    /// Maximum number of unanswered frames for a group that are not full: 4 by default. Further operations wait until
    /// they fill a frame or an answer arrives. 1 results in the largest frames.
    #[must_use]
    pub fn small_frames_max(mut self, frames: usize) -> ClientBuilder {
        self.options.small_frames_max = frames.max(1);
        self
    }

    /// Maximum number of operations in flight: 16,384 by default. Further calls wait.
    #[must_use]
    pub fn in_flight_ops_max(mut self, ops: usize) -> ClientBuilder {
        self.options.in_flight_ops_max = ops.max(1);
        self
    }

    /// Maximum size of all operations in flight: 64 MiB by default, at least 5 MiB. Further calls wait.
    #[must_use]
    pub fn in_flight_bytes_max(mut self, bytes: usize) -> ClientBuilder {
        self.options.in_flight_bytes_max = bytes.max(crate::limits::REQUEST_BYTES_MAX);
        self
    }

    /// Maps advertised node addresses to reachable ones, for connections through a tunnel or forwarded port. The first
    /// address of each pair is the advertised one. Use advertised addresses everywhere else, also as endpoints.
    #[must_use]
    pub fn address_map(
        mut self,
        pairs: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> ClientBuilder {
        let pairs = pairs.into_iter().map(|(advertised, reachable)| (advertised.into(), reachable.into()));
        self.options.address_map.extend(pairs);
        self
    }

    /// Id of the cluster to use: by default that of the first node that answers. The client never uses nodes of another
    /// cluster, even if one takes over a known address. An id with blanks or non-ASCII characters is not checked.
    #[must_use]
    pub fn cluster_id(mut self, id: impl Into<String>) -> ClientBuilder {
        self.options.cluster_id = Some(id.into());
        self
    }

    /// The directory with any of `ca.crt`, `tls.crt`, `tls.key` and `token`. By default it is the one that
    /// `DTKV_CREDENTIALS` names, or else `/var/run/secrets/dtkv` if that exists.
    ///
    /// With a `ca.crt`, the client speaks only TLS, unless all endpoints begin with `http://`. Renewed files are used
    /// without a failed call.
    #[must_use]
    pub fn credentials(mut self, directory: impl Into<PathBuf>) -> ClientBuilder {
        self.options.credentials = Source::Changing(Origin::Directory(directory.into()));
        self
    }

    /// Takes the credentials from a function instead of a directory, for example from a vault. It is called when the client
    /// connects, and then on another thread at the [interval](ClientBuilder::credentials_interval). If it fails later, the
    /// client keeps the credentials that it has.
    #[must_use]
    pub fn secrets(
        mut self,
        read: impl Fn() -> Result<Secrets, Box<dyn std::error::Error + Send + Sync>> + Send + Sync + 'static,
    ) -> ClientBuilder {
        self.options.credentials = Source::Changing(Origin::Program(Arc::new(read)));
        self
    }

    /// Adds a function that gets the path and the metadata of each gRPC call, for example to add a header for a proxy. Most
    /// operations share one long call to each node, so it does not see those one by one.
    #[must_use]
    pub fn interceptor(
        mut self,
        intercept: impl Fn(&str, &mut MetadataMap) + Send + Sync + 'static,
    ) -> ClientBuilder {
        self.hooks.interceptors.push(Arc::new(intercept));
        self
    }

    /// Sets options of tonic's channels, such as their windows. The client keeps its own sockets, TLS and pings.
    #[must_use]
    pub fn channel(
        mut self,
        configure: impl Fn(Endpoint) -> Endpoint + Send + Sync + 'static,
    ) -> ClientBuilder {
        self.hooks.channel = Some(Arc::new(configure));
        self
    }

    /// How often the credentials are read again: every 10 s by default, at most every 10 ms.
    #[must_use]
    pub fn credentials_interval(mut self, interval: Duration) -> ClientBuilder {
        self.options.credentials_interval = interval.max(Duration::from_millis(10));
        self
    }

    /// Uses no credentials, even if the environment has some.
    #[must_use]
    pub fn without_credentials(self) -> ClientBuilder {
        self.fixed_credentials(Arc::default())
    }

    /// For the command line: takes the token from a function, and the rest of the credentials as usual.
    #[doc(hidden)]
    #[must_use]
    pub fn token_source(
        mut self,
        read: impl Fn() -> Result<String, String> + Send + Sync + 'static,
    ) -> ClientBuilder {
        self.token = Some(TokenSource(Arc::new(read)));
        self
    }

    /// For the programs of DtKV that keep credentials in memory.
    #[doc(hidden)]
    #[must_use]
    pub fn fixed_credentials(mut self, credentials: Arc<Credentials>) -> ClientBuilder {
        self.options.credentials = Source::Fixed(credentials);
        self
    }

    /// Connects to the cluster as soon as one endpoint answers. If a name has led to an empty node, it looks for others behind
    /// that name for a second.
    ///
    /// # Errors
    /// - `InvalidRequest`: there is no endpoint, an address or the credentials are invalid, or the endpoints belong to
    ///   different clusters and no [`ClientBuilder::cluster_id`] is set.
    /// - `DidNotHappen`: no endpoint answered in time. With the reason `ClusterMismatch`, all of them belong to another
    ///   cluster; with `Unauthenticated` or `Forbidden`, they refuse the credentials.
    pub async fn connect(
        self,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Client, Error> {
        let client = self.connect_lazily(endpoints)?;
        client.handle.shared().first_contact().await?;
        Ok(client)
    }

    /// Returns a client that connects with its first call. Nodes may still be down. Call this within a Tokio runtime.
    ///
    /// # Errors
    /// `InvalidRequest` if there is no endpoint, or an address or the credentials are invalid.
    pub fn connect_lazily(
        mut self,
        endpoints: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Client, Error> {
        let endpoints: Vec<String> = endpoints.into_iter().map(Into::into).collect();
        let addresses: Result<Vec<Address>, Error> =
            endpoints.iter().map(|text| parse_address(text)).collect();
        let addresses = addresses?;
        let pairs = self.options.address_map.iter();
        let address_map: Result<FxHashMap<Address, Address>, Error> = pairs
            .map(|(advertised, reachable)| Ok((parse_address(advertised)?, parse_address(reachable)?)))
            .collect();
        let address_map = address_map?;
        if addresses.is_empty() {
            return Err(Error::invalid("name at least one endpoint, for example 127.0.0.1:9332"));
        }
        let keyring = Arc::new(Keyring::open(&self.options.credentials, self.token.take())?);
        let credentials = keyring.current();
        let is_tls = is_tls(&endpoints, !credentials.authorities().is_empty())?;
        // A client presents its certificate only over TLS, so in plaintext only a token gives it an identity.
        let has_identity = is_tls || credentials.authorization().is_some();
        if self.maps_id
            && has_identity
            && let Some(identity) = credentials.identity()
        {
            self.options.identity.client_id = owner::bind(&identity, self.options.identity.client_id);
        }
        let label = Arc::new(label::metadata(&self.label));
        let hooks = Arc::new(self.hooks);
        let settings = ConnectSettings { address_map, keyring, is_tls, label, hooks };
        Ok(Client { handle: Handle::start(self.options, addresses, settings) })
    }
}

impl Shared {
    async fn first_contact(&self) -> Result<(), Error> {
        let timeout = self.options.connect_timeout;
        let deadline = Instant::now() + timeout;
        let mut attempt = 0;
        loop {
            let round = timeout_at(deadline, self.router.discover(&self.channels, &[])).await;
            let failure = match round {
                Ok(discovery) if discovery.answered > 0 => {
                    // Wait for the search for a member. An empty node would answer the first calls as if there were no
                    // groups or keyspaces.
                    let _ = timeout_at(deadline, self.router.wait_for_search(&self.channels)).await;
                    return self.check_endpoints(&discovery);
                }
                // Some nodes answered before the timeout.
                Err(_) if !self.router.nodes().is_empty() => return Ok(()),
                Ok(discovery) => match discovery.mismatch().or_else(|| discovery.refusal()) {
                    Some(error) => return Err(error),
                    None => discovery.failure_text(),
                },
                Err(_) => self.no_answer(timeout),
            };
            attempt += 1;
            let pause = retry::delay(attempt);
            if Instant::now() + pause >= deadline {
                // Report refused credentials even if other nodes are down, so that they do not look like an outage.
                if let Some(refusal) = self.router.last_refusal() {
                    return Err(refusal);
                }
                let message = format!("no endpoint answers: {failure}");
                return Err(Error::did_not_happen(Reason::Unspecified, message));
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Refuses endpoints of several clusters, unless a cluster id is set. The choice must not depend on which answers
    /// first.
    fn check_endpoints(&self, discovery: &Discovery) -> Result<(), Error> {
        let endpoints = self.router.endpoints();
        let is_mixed = discovery.foreign.iter().any(|address| endpoints.contains(address));
        if !is_mixed || self.options.cluster_id.is_some() {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "the endpoints belong to different clusters; use the endpoints of one, or set the cluster id: {}",
            discovery.failure_text()
        )))
    }

    fn no_answer(&self, timeout: Duration) -> String {
        let endpoints = self.router.endpoints();
        Vec::from_iter(endpoints.iter().map(|endpoint| crate::channel::no_answer(endpoint, timeout)))
            .join("; ")
    }
}
