//! An in-memory network, on which a client and its nodes share one thread and tokio's paused clock.
//!
//! A paused clock jumps to the next timer whenever all tasks wait, also if they wait for a real socket. Over this
//! network no task waits for anything outside of the runtime, so a test of timeouts neither takes their time nor depends
//! on the load of the machine.

use dtkv_host::network::{Accepted, Duplex, Incoming, Listener};
use dtkv_host::{Pending, Simulation};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Bytes that one direction of a connection holds before its writer waits.
const BUFFER_BYTES: usize = 256 << 10;
const NO_THREADS: &str = "the client starts no threads through its host";

/// Moves the connections of this thread into memory, and lets its wall clock follow tokio's clock. Nodes that are
/// started afterwards run as tasks of the caller's runtime.
///
/// # Panics
/// Unless the test has `start_paused = true`.
pub fn simulate() {
    if dtkv_host::is_simulated() {
        return;
    }
    let began = Instant::now();
    assert_eq!(began, Instant::now(), "the in-memory network needs a paused clock");
    let host = Host { began, wall_clock_at_start: dtkv_host::wall_clock(), listeners: Mutex::default() };
    dtkv_host::simulate(Box::leak(Box::new(host)));
}

/// Opens a connection, in memory after [`simulate`].
pub async fn connect(address: &str) -> Box<dyn Duplex> {
    dtkv_host::network::open(format!("http://{address}").parse().unwrap()).await.unwrap()
}

/// A listening port, in memory after [`simulate`]. Connections succeed even if nothing accepts them.
pub struct Port {
    pub address: SocketAddr,
    listener: Listener,
}

impl Port {
    /// Listens on this port, or on a free one for 0.
    pub fn bind(port: u16) -> Port {
        static NEXT_PORT: AtomicU16 = AtomicU16::new(10_000);
        if dtkv_host::is_simulated() {
            let port = if port == 0 { NEXT_PORT.fetch_add(1, Ordering::Relaxed) } else { port };
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            return Port { address, listener: Listener::simulated(address).unwrap() };
        }
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        Port { address, listener: tokio::net::TcpListener::from_std(listener).unwrap().into() }
    }

    pub async fn accept(&mut self) -> Box<dyn Duplex> {
        match self.listener.accept().await.unwrap().0 {
            Accepted::Tcp(stream) => Box::new(stream),
            Accepted::Simulated(stream) => stream,
        }
    }

    /// Passes every connection on to `server`, and cuts them all when this future is dropped. A server's own tasks
    /// outlive the server, so they would keep its connections open.
    pub(crate) async fn relay(mut self, server: mpsc::UnboundedSender<io::Result<DuplexStream>>) {
        let mut relays = tokio::task::JoinSet::new();
        loop {
            let mut outer = self.accept().await;
            let (mut inner, served) = tokio::io::duplex(BUFFER_BYTES);
            server.send(Ok(served)).unwrap();
            relays.spawn(async move { tokio::io::copy_bidirectional(&mut outer, &mut inner).await });
        }
    }
}

type Backlog = mpsc::UnboundedSender<(Box<dyn Duplex>, SocketAddr)>;

/// A single simulated machine, to which every host name resolves.
struct Host {
    began: Instant,
    wall_clock_at_start: Duration,
    listeners: Mutex<BTreeMap<u16, Backlog>>,
}

impl Host {
    fn open(&self, address: &str) -> Option<Box<dyn Duplex>> {
        let port = address.rsplit_once(':')?.1.parse().ok()?;
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let origin = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        self.listeners.lock().get(&port)?.send((Box::new(server), origin)).ok()?;
        Some(Box::new(client))
    }
}

impl Simulation for Host {
    fn wall_clock(&self) -> Duration {
        self.wall_clock_at_start + self.began.elapsed()
    }

    fn connect(&self, address: &str) -> Pending<io::Result<Box<dyn Duplex>>> {
        Box::pin(ready(self.open(address).ok_or(io::ErrorKind::ConnectionRefused.into())))
    }

    fn listen(&self, address: SocketAddr) -> Incoming {
        let (backlog, incoming) = mpsc::unbounded_channel();
        self.listeners.lock().insert(address.port(), backlog);
        incoming
    }

    fn thread(&self, _: Box<dyn FnOnce() + Send>) -> Pending<()> {
        unreachable!("{NO_THREADS}")
    }

    fn may_block(&self) -> bool {
        false
    }

    fn block_on(&self, _: Pin<&mut dyn Future<Output = ()>>) {
        unreachable!("{NO_THREADS}")
    }

    fn preempt(&self) {
        unreachable!("{NO_THREADS}")
    }
}
