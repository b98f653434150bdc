//! A cluster of real processes on loopback, and faults to inject into it.
//!
//! Every node is a separate `dtkv-node run` with its own directory, ports, configuration file and log. Dropping the
//! [`Cluster`] kills its processes. A successful test calls [`Cluster::finish`]; otherwise the directory is kept and
//! the last lines of the logs are printed.

pub mod cut;
mod fault;
pub mod host;
mod observe;
mod process;
mod program;
mod security;
mod shared;
mod target;
pub mod wall_clock;

pub use fault::LeaderFault;
pub use observe::http_get;
pub use process::{NodeProcess, Ports};
pub use program::{Output, run_program, run_program_with};
pub use security::{Keys, RELOAD_MS};
pub use shared::SHARED;
pub use target::{KEYSPACE, Target};

use anyhow::{Context, Result, bail};
use cut::{Cuts, Port, Proxied};
use dtkv_checker::ports::free_ports;
use dtkv_client::Client;
use dtkv_client::admin::{ClusterInit, NodeAdmin};
use dtkv_client::v1::kv_client::KvClient;
use dtkv_client::v1::{Keyspace, NodeAddress};
use dtkv_credentials::connect::Connector;
use dtkv_credentials::names::Role;
use dtkv_credentials::{Credentials, Files};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

const START_TIMEOUT: Duration = Duration::from_secs(30);
const GRPC_BYTES_MAX: usize = 64 << 20;

/// The kind of cluster to start.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Number of nodes; their ids start at 1.
    pub nodes: u64,
    /// Number of groups. The ids of numbered groups start at 1.
    pub groups: u32,
    /// Whether the groups are the shards of [`KEYSPACE`], and not numbered groups.
    pub has_keyspace: bool,
    /// Number of voters in each group.
    pub replicas: usize,
    /// Settings of every node: `section.key` and a TOML value.
    pub settings: Vec<(String, String)>,
    /// Whether the network between the nodes can be cut, see [`Cluster::cuts`].
    pub can_be_cut: bool,
    /// Whether nodes have a port for clients outside their network, see [`Cluster::external_addresses`].
    pub has_external_ports: bool,
    /// Path of libfaketime, if the test changes the wall clocks of nodes, see [`wall_clock`].
    pub wall_clocks: Option<PathBuf>,
    /// The `dtkv-node` to run instead of the one built from this workspace.
    pub program: Option<PathBuf>,
    /// Limit of open files for each node; by default that of this process.
    pub open_files: Option<u32>,
    /// `tls.mode`. By default `peers`, as on Kubernetes; the clients of the tests speak TLS unless it is `off`.
    pub tls: &'static str,
    /// Whether nodes have an access file, see [`Cluster::set_rules`].
    pub has_rules: bool,
}

impl ClusterOptions {
    /// Numbered groups. They have three replicas, or one on each node if there are fewer nodes.
    pub fn new(nodes: u64, groups: u32) -> ClusterOptions {
        ClusterOptions {
            nodes,
            groups,
            has_keyspace: false,
            replicas: nodes.min(3) as usize,
            settings: Vec::new(),
            can_be_cut: false,
            has_external_ports: false,
            wall_clocks: None,
            program: None,
            open_files: None,
            tls: "peers",
            has_rules: false,
        }
    }

    /// A catalog and one keyspace, without numbered groups. With one shard, its partition depth is 0; with several, take
    /// the keys from [`Cluster::target`].
    pub fn keyspace(nodes: u64, shards: u32) -> ClusterOptions {
        ClusterOptions { has_keyspace: true, ..ClusterOptions::new(nodes, shards) }
    }

    /// Switches TLS off.
    #[must_use]
    pub fn in_plaintext(self) -> ClusterOptions {
        ClusterOptions { tls: "off", ..self }
    }

    /// Requires TLS, and gives the nodes an access file. Callers from loopback are like all others.
    #[must_use]
    pub fn with_rules(self) -> ClusterOptions {
        ClusterOptions { tls: "required", has_rules: true, ..self }.with("access.loopback_operates", false)
    }

    /// Allows cutting the network between the initial nodes, see [`Cluster::cuts`].
    #[must_use]
    pub fn with_cuts(mut self) -> ClusterOptions {
        self.can_be_cut = true;
        self
    }

    /// Gives each node a port for clients outside the network of the nodes.
    #[must_use]
    pub fn with_external_ports(mut self) -> ClusterOptions {
        self.has_external_ports = true;
        self
    }

    /// Uses election timeouts so long that a test can distinguish an election from other delays on a busy machine.
    #[must_use]
    pub fn with_long_elections(self) -> ClusterOptions {
        let longest = ELECTION_MS_MIN + 1_000;
        self.with("raft.election_timeout_min_ms", ELECTION_MS_MIN)
            .with("raft.election_timeout_max_ms", longest)
    }

    /// Adds a setting of every node, like `raft.heartbeat_interval_ms`.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl ToString) -> ClusterOptions {
        self.settings.push((key.to_owned(), value.to_string()));
        self
    }
}

/// Shortest election timeout of [`ClusterOptions::with_long_elections`].
pub const ELECTION_MS_MIN: u64 = 3_000;

pub struct Cluster {
    name: String,
    options: ClusterOptions,
    nodes: BTreeMap<u64, NodeProcess>,
    client: Client,
    cluster_id: String,
    groups: Vec<u32>,
    keyspace: Option<Keyspace>,
    directory: Option<TempDir>,
    cuts: Option<Cuts>,
    keys: Option<Keys>,
    credentials: Option<PathBuf>,
}

impl Cluster {
    /// Starts the nodes, initializes the cluster and waits until every group has a leader. `why` explains, as the end
    /// of a sentence, why the test cannot use the [shared](Cluster::share) cluster. Calls [`host::needs`].
    ///
    /// # Errors
    /// When a program is missing, a node does not start, or a group does not become ready.
    pub async fn start(name: &str, why: &str, options: ClusterOptions) -> Result<Cluster> {
        host::needs(&format!("a separate cluster because {why}"));
        eprintln!("{name}: starting a separate cluster because {why}");
        Cluster::launch(name, options).await
    }

    async fn launch(name: &str, options: ClusterOptions) -> Result<Cluster> {
        let directory = tempfile::Builder::new().prefix(&format!("dtkv-e2e-{name}-")).tempdir()?;
        let keys = Keys::create(directory.path().join("keys"))?;
        let credentials =
            (options.tls != "off").then(|| keys.path(if options.has_rules { "operator" } else { "anyone" }));
        let mut nodes = BTreeMap::new();
        let mut proxied = Vec::new();
        for id in 1..=options.nodes {
            let mut options = options.clone();
            let proxies = free_ports(2)?;
            if options.can_be_cut {
                options = options.with("listen.advertised_peer", format!("\"127.0.0.1:{}\"", proxies[0]));
            }
            let node = start_node(id, directory.path(), &keys, options)?;
            let ports = [(Port::Peer, node.ports.peer), (Port::Client, node.ports.client)];
            for ((port, node_port), proxy_port) in ports.into_iter().zip(proxies) {
                proxied.push(Proxied { node: id, port, proxy_port, node_port });
            }
            nodes.insert(id, node);
        }
        let cuts = if options.can_be_cut { Some(Cuts::start(&proxied).await?) } else { None };
        let started = connect_all(&mut nodes, credentials.as_deref()).await;
        let client = started.inspect_err(|_| keep(name, &nodes, directory.path()))?;
        let mut cluster = Cluster {
            name: name.to_owned(),
            options,
            nodes,
            client,
            cluster_id: String::new(),
            groups: Vec::new(),
            keyspace: None,
            directory: Some(directory),
            cuts,
            keys: Some(keys),
            credentials,
        };
        cluster.nodes.values().for_each(|node| cluster.register_process(node));
        cluster.init().await?;
        Ok(cluster)
    }

    async fn init(&mut self) -> Result<()> {
        if self.options.groups == 0 {
            return Ok(());
        }
        let numbered = if self.options.has_keyspace { 0 } else { self.options.groups };
        let init = ClusterInit::new(numbered, self.options.replicas);
        let report = self.client.admin().cluster_init(init, |_| {}).await.context("cluster init")?;
        self.cluster_id = report.cluster_id;
        self.groups = (1..=numbered).collect();
        if self.options.has_keyspace {
            self.create_keyspace().await?;
        }
        Ok(())
    }

    /// Controls the network between the nodes.
    ///
    /// # Panics
    /// When the cluster was started without [`ClusterOptions::with_cuts`].
    pub fn cuts(&self) -> &Cuts {
        self.cuts.as_ref().expect("the cluster was started with cuts")
    }

    fn register_process(&self, node: &NodeProcess) {
        if let (Some(cuts), Some(process)) = (&self.cuts, node.pid()) {
            cuts.register_process(node.id, process);
        }
    }

    /// Stops the cluster after a successful test, and removes its directory.
    ///
    /// # Errors
    /// When a node exited unexpectedly or panicked.
    pub fn finish(mut self) -> Result<()> {
        if self.directory.is_none() {
            // The program that started a shared cluster checks and stops its nodes.
            self.nodes.clear();
            return Ok(());
        }
        for node in self.nodes.values_mut().filter(|node| node.is_running()) {
            node.check_alive()?;
        }
        for node in self.nodes.values() {
            if let Some(line) = node.log().lines().find(|line| line.contains("panicked at")) {
                bail!("n{} panicked: {line}", node.id);
            }
        }
        self.nodes.clear();
        self.directory = None;
        Ok(())
    }

    /// The id that the cluster got when it was initialized.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// A client that knows the addresses of the initial nodes.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Another client, with separate connections.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn new_client(&self) -> Result<Client> {
        Ok(self.builder().connect(self.endpoints()).await?)
    }

    /// Client addresses of all nodes.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.values().map(NodeProcess::client_address).collect()
    }

    /// Addresses for clients outside the network of the nodes, by node id.
    pub fn external_addresses(&self) -> BTreeMap<u64, String> {
        self.nodes.values().filter_map(|node| Some((node.id, node.external_address()?))).collect()
    }

    /// The groups of this test: the numbered groups or the shards of a separate cluster, some groups of a shared one.
    pub fn groups(&self) -> Vec<u32> {
        self.groups.clone()
    }

    pub fn node_ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// One node.
    ///
    /// # Panics
    /// When there is none with this id.
    pub fn node(&self, id: u64) -> &NodeProcess {
        self.nodes.get(&id).unwrap_or_else(|| panic!("n{id} does not exist"))
    }

    /// One node, to stop, start or change it.
    ///
    /// # Panics
    /// When there is none with this id.
    pub fn node_mut(&mut self, id: u64) -> &mut NodeProcess {
        self.nodes.get_mut(&id).unwrap_or_else(|| panic!("n{id} does not exist"))
    }

    /// Administrative calls to one node. If the groups of the test are shards, its lists include them and the catalog.
    pub fn admin(&self, id: u64) -> NodeAdmin {
        let admin = self.client.admin();
        let admin = if self.options.has_keyspace { admin.with_shards() } else { admin };
        admin.node(self.node(id).client_address())
    }

    /// The generated stub for one node, without the checks of the client library.
    ///
    /// # Errors
    /// When the node does not respond.
    pub async fn kv(&self, id: u64) -> Result<KvClient<Channel>> {
        let channel = self.channel(id).await?;
        let stub = KvClient::new(channel).max_decoding_message_size(GRPC_BYTES_MAX);
        Ok(stub.max_encoding_message_size(GRPC_BYTES_MAX))
    }

    /// A new connection to one node.
    ///
    /// # Errors
    /// When the node does not respond.
    pub async fn channel(&self, id: u64) -> Result<Channel> {
        self.channel_with(id, self.credentials()).await
    }

    /// A new connection with the CA and certificate in this directory, or in plaintext.
    ///
    /// # Errors
    /// When the node does not respond or refuses.
    pub async fn channel_with(&self, id: u64, credentials: Option<&Path>) -> Result<Channel> {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.node(id).client_address()))?;
        let connected = match credentials.map(|path| Credentials::new(Files::read(path)?)).transpose()? {
            Some(tls) => {
                endpoint
                    .connect_with_connector(Connector::new("localhost", move || tls.client_config()))
                    .await
            }
            None => endpoint.connect().await,
        };
        connected.with_context(|| format!("connect to n{id}"))
    }

    /// Starts an empty node that is not a member of any cluster yet.
    ///
    /// # Errors
    /// When it does not start.
    pub async fn start_unjoined(&mut self, id: u64) -> Result<()> {
        if self.nodes.contains_key(&id) {
            bail!("n{id} already exists");
        }
        let directory = self.directory.as_ref().context("the cluster is finished")?;
        let node = start_node(id, directory.path(), self.keys(), self.options.clone())?;
        self.nodes.insert(id, node);
        self.wait_started(id).await
    }

    /// Starts an empty node and adds it to the cluster.
    ///
    /// # Errors
    /// When it does not start, or a node rejects the change.
    pub async fn add_node(&mut self, id: u64) -> Result<()> {
        self.start_unjoined(id).await?;
        let known: Vec<NodeAddress> = self.running().map(|node| self.address(node)).collect();
        self.admin(id).join_cluster(&self.cluster_id, known).await.context("join the cluster")?;
        let new = vec![self.address(id)];
        for other in self.running().filter(|other| *other != id) {
            self.admin(other).add_nodes(new.clone()).await.context("announce the new node")?;
        }
        Ok(())
    }

    /// The addresses of a node, in the form that other nodes expect.
    pub fn address(&self, id: u64) -> NodeAddress {
        let node = self.node(id);
        NodeAddress { node_id: id, client_address: node.client_address(), peer_address: node.peer_address() }
    }

    /// Ids of the running nodes, including paused ones.
    pub fn running(&self) -> impl Iterator<Item = u64> + '_ {
        self.nodes.values().filter(|node| node.is_running()).map(|node| node.id)
    }

    /// Restarts a stopped node and waits until it responds.
    ///
    /// # Errors
    /// When it does not start or respond.
    pub async fn restart(&mut self, id: u64) -> Result<()> {
        self.node_mut(id).restart()?;
        self.register_process(self.node(id));
        self.wait_started(id).await
    }

    async fn wait_started(&mut self, id: u64) -> Result<()> {
        let node = self.node_mut(id);
        wait_started(node).await
    }

    /// Sends SIGKILL to all running nodes at the same moment.
    ///
    /// # Errors
    /// When one of them has already exited.
    pub fn kill_all(&mut self) -> Result<()> {
        for node in self.nodes.values_mut().filter(|node| node.is_running()) {
            node.check_alive()?;
        }
        for node in self.nodes.values().filter(|node| node.is_running()) {
            node.kill_now()?;
        }
        self.nodes.values_mut().filter(|node| node.is_running()).try_for_each(NodeProcess::kill)
    }

    /// Restarts every stopped node.
    ///
    /// # Errors
    /// When one does not start or respond.
    pub async fn restart_all(&mut self) -> Result<()> {
        let stopped: Vec<u64> = self.nodes.values().filter(|node| !node.is_running()).map(|n| n.id).collect();
        for &id in &stopped {
            self.node_mut(id).restart()?;
            self.register_process(self.node(id));
        }
        for id in stopped {
            self.wait_started(id).await?;
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        match self.directory.take() {
            Some(directory) => {
                keep(&self.name, &self.nodes, directory.path());
                // Its files help to find the cause of the failure.
                let _ = directory.keep();
            }
            None if !self.nodes.is_empty() => show_logs(&self.nodes),
            None => {}
        }
    }
}

/// Prints where the files of a failed test are, and the last lines of the logs.
fn keep(name: &str, nodes: &BTreeMap<u64, NodeProcess>, directory: &Path) {
    eprintln!("the files of cluster {name} are kept in {}", directory.display());
    show_logs(nodes);
}

fn show_logs(nodes: &BTreeMap<u64, NodeProcess>) {
    for node in nodes.values() {
        eprintln!(
            "  n{}: {}\n{}",
            node.id,
            node.log_path().display(),
            host::end_of_log(&node.log_path(), 15)
        );
    }
}

fn start_node(id: u64, directory: &Path, keys: &Keys, mut options: ClusterOptions) -> Result<NodeProcess> {
    // Earlier releases refuse these settings.
    if options.tls != "off" {
        let mode = options.tls;
        let files = keys.issue(&format!("n{id}"), Role::Node(id))?;
        options = options
            .with("tls.mode", format!("{mode:?}"))
            .with("tls.dir", format!("{files:?}"))
            .with("tls.reload_interval_ms", RELOAD_MS);
    }
    if options.has_rules {
        options = options
            .with("access.file", format!("{:?}", keys.access_file()))
            .with("access.reload_interval_ms", RELOAD_MS);
    }
    let ports = free_ports(if options.has_external_ports { 4 } else { 3 })?;
    let ports = Ports { peer: ports[0], client: ports[1], http: ports[2], external: ports.get(3).copied() };
    NodeProcess::launch(id, ports, directory.join(format!("n{id}")), &options)
}

async fn connect_all(nodes: &mut BTreeMap<u64, NodeProcess>, credentials: Option<&Path>) -> Result<Client> {
    for node in nodes.values_mut() {
        wait_started(node).await?;
    }
    let endpoints: Vec<String> = nodes.values().map(NodeProcess::client_address).collect();
    Ok(security::builder(credentials).connect(endpoints).await?)
}

/// Waits until the health check on the node's HTTP port succeeds.
async fn wait_started(node: &mut NodeProcess) -> Result<()> {
    let deadline = tokio::time::Instant::now() + START_TIMEOUT;
    loop {
        node.check_alive()?;
        let alive = http_get(&node.http_address(), "/healthz").await;
        if alive.is_ok_and(|(status, _)| status == 200) {
            return Ok(());
        }
        if tokio::time::Instant::now() > deadline {
            let end = host::end_of_log(&node.log_path(), 30);
            bail!("n{} did not respond within {START_TIMEOUT:?} of its start:\n{end}", node.id);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
