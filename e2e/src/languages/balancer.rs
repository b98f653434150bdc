//! A TCP load balancer that gives several nodes one address, like a Kubernetes Service, and injects network faults.

use anyhow::Result;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The state of the network between clients and nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Network {
    /// Everything arrives.
    #[default]
    Healthy,
    /// Requests arrive, but connections often break instead of delivering a response.
    LosesResponses,
    /// Requests arrive, but responses do not. When this ends, the connections that have held one back break.
    HoldsResponses,
    /// Connections break as soon as they carry anything.
    Down,
}

#[derive(Default)]
struct State {
    nodes: Vec<String>,
    network: Network,
    broken: usize,
    connections: usize,
    silent_below: usize,
    request_bytes: usize,
    opening_delay: Duration,
    link: Option<Link>,
}

/// A link of limited bandwidth, which the requests of all connections share.
struct Link {
    bytes_per_second: u32,
    free_at: Instant,
}

impl Link {
    /// Returns when these bytes will have passed.
    fn carry(&mut self, bytes: usize) -> Instant {
        // Allow a small burst, so that a timer that wakes late does not lower the bandwidth.
        let earliest = Instant::now() - Duration::from_millis(20);
        let time = Duration::from_secs_f64(bytes as f64 / f64::from(self.bytes_per_second));
        self.free_at = self.free_at.max(earliest) + time;
        self.free_at
    }
}

/// Passes each new connection to the next node, whether it is running or not.
pub struct Balancer {
    address: String,
    state: Arc<Mutex<State>>,
    listeners: JoinSet<()>,
}

impl Balancer {
    /// Listens on loopback.
    ///
    /// # Errors
    /// When no port is free.
    pub async fn start(nodes: Vec<String>) -> Result<Balancer> {
        Balancer::start_at("127.0.0.1:0", nodes).await
    }

    /// Listens on this address.
    ///
    /// # Errors
    /// When it is taken.
    pub async fn start_at(address: &str, nodes: Vec<String>) -> Result<Balancer> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?.to_string();
        let state = Arc::new(Mutex::new(State { nodes, ..State::default() }));
        let mut listeners = JoinSet::new();
        listeners.spawn(accept(listener, Arc::clone(&state), None));
        Ok(Balancer { address, state, listeners })
    }

    /// Returns another address with the same faults, which always leads to this node.
    ///
    /// # Errors
    /// When no port is free.
    pub async fn add_route(&mut self, node: String) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        self.listeners.spawn(accept(listener, Arc::clone(&self.state), Some(node)));
        Ok(address)
    }

    /// The address for clients.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the state of the network, for open connections and for new ones.
    pub fn set(&self, network: Network) {
        self.state.lock().network = network;
    }

    /// Open connections stay open but deliver nothing any more, as if their nodes had lost power.
    pub fn silence_open_connections(&self) {
        let mut state = self.state.lock();
        state.silent_below = state.connections;
    }

    /// Makes new connections deliver nothing for this time, like a handshake with a long RTT.
    pub fn delay_new_connections(&self, delay: Duration) {
        self.state.lock().opening_delay = delay;
    }

    /// Limits the total bandwidth of requests.
    pub fn limit_bandwidth(&self, bytes_per_second: u32) {
        self.state.lock().link = Some(Link { bytes_per_second, free_at: Instant::now() });
    }

    /// Passes new connections to other nodes.
    pub fn lead_to(&self, nodes: Vec<String>) {
        self.state.lock().nodes = nodes;
    }

    /// Number of connections that the [`Network`] has broken.
    pub fn broken(&self) -> usize {
        self.state.lock().broken
    }

    /// Bytes that clients have sent to nodes.
    pub fn request_bytes(&self) -> usize {
        self.state.lock().request_bytes
    }
}

async fn accept(listener: TcpListener, shared: Arc<Mutex<State>>, fixed_node: Option<String>) {
    let mut tasks = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let mut state = shared.lock();
        let connection = Connection { number: state.connections, state: Arc::clone(&shared) };
        state.connections += 1;
        let next_node = &state.nodes[tasks.len() % state.nodes.len()];
        let node = fixed_node.as_ref().unwrap_or(next_node).clone();
        tasks.spawn(connection.serve(client, node));
    }
}

struct Connection {
    number: usize,
    state: Arc<Mutex<State>>,
}

impl Connection {
    async fn serve(self, mut client: TcpStream, node: String) -> Result<()> {
        let delay = self.state.lock().opening_delay;
        tokio::time::sleep(delay).await;
        let mut node = TcpStream::connect(node).await?;
        client.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let (from_client, to_client) = client.split();
        let (from_node, to_node) = node.split();
        tokio::select! {
            result = self.copy(from_client, to_node, true) => result,
            result = self.copy(from_node, to_client, false) => result,
        }
    }

    async fn carry_request(&self, bytes: usize) {
        self.state.lock().request_bytes += bytes;
        let passed = self.state.lock().link.as_mut().map(|link| link.carry(bytes));
        if let Some(passed) = passed {
            tokio::time::sleep_until(passed).await;
        }
    }

    async fn copy(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, is_request: bool) -> Result<()> {
        let mut buffer = vec![0; 64 << 10];
        loop {
            let read = from.read(&mut buffer).await;
            if self.number < self.state.lock().silent_below {
                return std::future::pending().await;
            }
            let length = read?;
            let network = self.state.lock().network;
            let breaks = match network {
                Network::Healthy => false,
                Network::LosesResponses => !is_request && rand::random_ratio(1, 8),
                Network::HoldsResponses => !is_request,
                Network::Down => true,
            };
            while breaks && self.state.lock().network == Network::HoldsResponses {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            self.state.lock().broken += usize::from(breaks);
            if length == 0 || breaks {
                return Ok(());
            }
            if is_request {
                self.carry_request(length).await;
            }
            to.write_all(&buffer[..length]).await?;
        }
    }
}
