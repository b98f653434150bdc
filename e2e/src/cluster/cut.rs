//! Network partitions: a small TCP proxy in front of every node's peer port and client port holds back the traffic that
//! matches a [`Cut`].
//!
//! A cut behaves like a network that drops packets: connections stay open, nothing arrives, and neither side gets an
//! error. This works with real processes and sockets, and needs no privileges.

use anyhow::{Context, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

const BUFFER_BYTES: usize = 64 << 10;

/// A pseudo node id for the clients that use [`Cuts::address_map`].
pub const CLIENT: u64 = 0;

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// For other nodes.
    Peer,
    /// For clients.
    Client,
}

/// A filter for packets to drop: those that meet all its conditions. The default drops every packet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cut {
    pub from: Option<u64>,
    pub to: Option<u64>,
    /// The side that opened the connection.
    pub dialled_by: Option<u64>,
    /// The port that the connection was opened to.
    pub port: Option<Port>,
    /// The smallest packet to drop. As in TCP, a dropped packet holds up all later ones of its connection and
    /// direction.
    pub bytes_min: usize,
}

/// The bytes of one read of the proxy.
#[derive(Clone, Copy, Debug)]
struct Packet {
    from: u64,
    to: u64,
    dialled_by: u64,
    port: Port,
    bytes: usize,
}

impl Cut {
    fn drops(&self, packet: &Packet) -> bool {
        self.from.is_none_or(|from| from == packet.from)
            && self.to.is_none_or(|to| to == packet.to)
            && self.dialled_by.is_none_or(|dialler| dialler == packet.dialled_by)
            && self.port.is_none_or(|port| port == packet.port)
            && self.bytes_min <= packet.bytes
    }
}

/// The state that the proxies share.
#[derive(Debug, Default)]
struct Shared {
    cuts: watch::Sender<Vec<Cut>>,
    has_held_back: AtomicBool,
    /// Bytes that were delivered from and to each node.
    passed: Mutex<BTreeMap<u64, u64>>,
    /// Process ids of the nodes, to find out which node opened a connection.
    processes: Mutex<BTreeMap<u64, u32>>,
    /// /proc/net/tcp as last read. Reading it is slow, and nodes open many connections at once.
    sockets: Mutex<String>,
}

/// All proxies of a cluster. Dropping this value stops them.
#[derive(Debug)]
pub struct Cuts {
    shared: Arc<Shared>,
    ports: Vec<Proxied>,
    _proxies: JoinSet<()>,
}

/// A port of a node, and its proxy.
#[derive(Clone, Copy, Debug)]
pub struct Proxied {
    pub node: u64,
    pub port: Port,
    /// The port that the proxy listens on.
    pub proxy_port: u16,
    /// The port that the node listens on.
    pub node_port: u16,
}

impl Cuts {
    /// Starts a proxy for each of these ports.
    ///
    /// # Errors
    /// When one cannot listen.
    pub async fn start(ports: &[Proxied]) -> Result<Cuts> {
        let shared = Arc::new(Shared::default());
        let mut proxies = JoinSet::new();
        for &proxied in ports {
            let listener = TcpListener::bind(("127.0.0.1", proxied.proxy_port)).await;
            let listener = listener.with_context(|| format!("the proxy of n{}", proxied.node))?;
            proxies.spawn(accept(listener, proxied, shared.clone()));
        }
        Ok(Cuts { shared, ports: ports.to_vec(), _proxies: proxies })
    }

    /// Must be called after every start of a node.
    pub(super) fn register_process(&self, node: u64, process: u32) {
        self.shared.processes.lock().insert(node, process);
    }

    /// The address map that routes a client through the proxies. Other clients are not affected by cuts.
    pub fn address_map(&self) -> Vec<(String, String)> {
        let address = |port| format!("127.0.0.1:{port}");
        let ports = self.ports.iter().filter(|proxied| proxied.port == Port::Client);
        ports.map(|proxied| (address(proxied.node_port), address(proxied.proxy_port))).collect()
    }

    /// Drops these packets too, until [`Cuts::reconnect`].
    pub fn add(&self, cut: Cut) {
        self.shared.cuts.send_modify(|cuts| cuts.push(cut));
    }

    /// Blocks both directions between two nodes, or between a node and [`CLIENT`].
    pub fn sever(&self, one: u64, other: u64) {
        self.add(Cut { from: Some(one), to: Some(other), ..Cut::default() });
        self.add(Cut { from: Some(other), to: Some(one), ..Cut::default() });
    }

    /// Blocks everything that the node sends to other nodes.
    pub fn block_from(&self, node: u64) {
        self.add(Cut { from: Some(node), port: Some(Port::Peer), ..Cut::default() });
    }

    /// Blocks everything that other nodes send to the node.
    pub fn block_to(&self, node: u64) {
        self.add(Cut { to: Some(node), port: Some(Port::Peer), ..Cut::default() });
    }

    /// Blocks both directions.
    pub fn isolate(&self, node: u64) {
        self.block_from(node);
        self.block_to(node);
    }

    /// Removes all cuts, and delivers the packets that they have held back.
    pub fn reconnect(&self) {
        self.shared.cuts.send_replace(Vec::new());
    }

    /// Whether a cut has ever held a packet back.
    pub fn has_held_back(&self) -> bool {
        self.shared.has_held_back.load(Ordering::Relaxed)
    }

    /// Bytes that were delivered from and to a node so far.
    pub fn passed(&self, node: u64) -> u64 {
        self.shared.passed.lock().get(&node).copied().unwrap_or(0)
    }
}

async fn accept(listener: TcpListener, proxied: Proxied, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        connections.spawn(connect(near, proxied, shared.clone()));
    }
}

async fn connect(near: TcpStream, proxied: Proxied, shared: Arc<Shared>) {
    let dialler = match proxied.port {
        Port::Peer => find_dialler(&near, proxied.proxy_port, shared.clone()).await,
        Port::Client => Some(CLIENT),
    };
    // The dialler is unknown if the connection is closed already, or not from a node of this cluster. Nodes retry.
    let Some(dialled_by) = dialler else { return };
    let there = Packet { from: dialled_by, to: proxied.node, dialled_by, port: proxied.port, bytes: 0 };
    let back = Packet { from: there.to, to: there.from, ..there };
    // A TCP handshake needs both directions.
    shared.let_pass(there).await;
    shared.let_pass(back).await;
    let Ok(far) = TcpStream::connect(("127.0.0.1", proxied.node_port)).await else { return };
    let _ = (near.set_nodelay(true), far.set_nodelay(true));
    let (near_read, near_write) = near.into_split();
    let (far_read, far_write) = far.into_split();
    tokio::select! {
        () = forward(near_read, far_write, there, &shared) => {}
        () = forward(far_read, near_write, back, &shared) => {}
    }
}

/// Finds the node that opened a connection. Reading `/proc` is slow on a busy machine, and on a thread of the runtime
/// it would delay the links that are not cut.
async fn find_dialler(near: &TcpStream, proxy_port: u16, shared: Arc<Shared>) -> Option<u64> {
    let port = near.peer_addr().ok()?.port();
    tokio::task::spawn_blocking(move || shared.owner(port, proxy_port)).await.ok()?
}

/// Forwards bytes until one side closes. The close is an `empty` packet, which a cut delays like data.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, empty: Packet, shared: &Shared) {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(bytes @ 1..) = from.read(&mut buffer).await {
        shared.let_pass(Packet { bytes, ..empty }).await;
        if to.write_all(&buffer[..bytes]).await.is_err() {
            return;
        }
        for node in [empty.from, empty.to] {
            *shared.passed.lock().entry(node).or_default() += bytes as u64;
        }
    }
    shared.let_pass(empty).await;
}

impl Shared {
    /// Waits until no cut drops the packet.
    async fn let_pass(&self, packet: Packet) {
        let passes = |cuts: &Vec<Cut>| {
            let is_dropped = cuts.iter().any(|cut| cut.drops(&packet));
            self.has_held_back.fetch_or(is_dropped, Ordering::Relaxed);
            !is_dropped
        };
        // Fails only without a sender, which `self` owns.
        let _ = self.cuts.subscribe().wait_for(passes).await;
    }

    /// The node that opened the connection from `port` to `proxy_port`.
    fn owner(&self, port: u16, proxy_port: u16) -> Option<u64> {
        let mut table = self.sockets.lock();
        self.owner_in(&table, port, proxy_port).or_else(|| {
            *table = std::fs::read_to_string("/proc/net/tcp").ok()?;
            self.owner_in(&table, port, proxy_port)
        })
    }

    fn owner_in(&self, table: &str, port: u16, proxy_port: u16) -> Option<u64> {
        let socket = format!("socket:[{}]", inode_of(table, port, proxy_port)?);
        let has_socket = |process: u32| {
            let files = std::fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
            files.filter_map(|file| std::fs::read_link(file.path()).ok()).any(|to| to.as_os_str() == &*socket)
        };
        self.processes.lock().iter().find(|(_, process)| has_socket(**process)).map(|(node, _)| *node)
    }
}

/// The inode of the socket from one local port to another, according to /proc/net/tcp.
fn inode_of(table: &str, from: u16, to: u16) -> Option<&str> {
    let port = |address: &str| u16::from_str_radix(address.rsplit(':').next()?, 16).ok();
    table.lines().skip(1).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_it = port(fields.get(1)?)? == from && port(fields.get(2)?)? == to;
        is_it.then(|| fields.get(9).copied())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_drops_the_packets_that_meet_all_its_conditions() {
        let answer = Packet { from: 2, to: 1, dialled_by: 1, port: Port::Peer, bytes: 1_400 };
        let from = Some(2);
        let to = Some(1);
        let dialled_by = Some(1);
        let port = Some(Port::Peer);
        let cut = Cut { from, to, dialled_by, port, bytes_min: 1_400 };
        assert!(cut.drops(&answer) && Cut::default().drops(&answer));
        for other in [
            Packet { from: 3, ..answer },
            Packet { to: 3, ..answer },
            Packet { dialled_by: 2, ..answer },
            Packet { port: Port::Client, ..answer },
            Packet { bytes: 1_399, ..answer },
        ] {
            assert!(!cut.drops(&other), "{other:?}");
        }
    }

    #[test]
    fn a_socket_is_found_by_its_ports() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
                     0: 0100007F:1F90 0100007F:D431 01 00000000:00000000 00:00000000 00000000     0        0 11 1\n\
                     1: 0100007F:D431 0100007F:1F90 01 00000000:00000000 00:00000000 00000000     0        0 12 1\n";
        assert_eq!(inode_of(table, 0xD431, 0x1F90), Some("12"));
        assert_eq!(inode_of(table, 0x1F90, 0xD431), Some("11"));
        assert_eq!(inode_of(table, 1, 2), None);
    }
}
