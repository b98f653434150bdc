//! Accepts the connections of a port, with a connection limit and a handshake deadline. So a client that connects and
//! sends nothing (as in a Slowloris attack) holds its permit for only a few seconds.
//!
//! `entrance` performs the handshake, in TLS or plaintext. The result is a `connection` with an `origin`. `tracker`
//! tracks all open connections, and `login` audits the credentials that they use.

mod connection;
mod entrance;
mod login;
mod origin;
mod plaintext;
mod presence;
mod tracker;

pub use connection::Connection;
pub use entrance::Entrance;
pub use origin::{CallerCertificate, EXPIRY_GRACE_SECONDS, Origin};
pub use presence::Presence;

use crate::tls::PortKind;
use dtkv_host::network::{Accepted, Listener};
use futures::Stream;
use prometheus::{IntCounter, IntGauge};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

/// Pause after a connection could not be accepted, usually because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Limits of one port.
#[derive(Clone, Copy, Debug)]
pub struct AcceptLimits {
    /// Open connections, including those in their handshake.
    pub connections_max: u32,
    /// Extra connections beyond `connections_max`; [`Connection::is_late`] marks them.
    pub late_max: u32,
    /// Connections in their handshake.
    pub handshakes_max: u32,
    /// How long a handshake may take.
    pub handshake_timeout: Duration,
}

/// Counters of one port.
#[derive(Clone, Debug)]
pub struct AcceptMetrics {
    /// Open connections, including those in their handshake.
    pub open: IntGauge,
    /// Connections that were closed because there were too many, or because they did not begin in time.
    pub refused: IntCounter,
}

/// A listener and the connections in their handshake.
pub struct Port {
    listener: Listener,
    kind: PortKind,
    entrance: Arc<Entrance>,
    limits: AcceptLimits,
    metrics: AcceptMetrics,
    late: Arc<Semaphore>,
    is_full: Box<dyn Fn(i64) -> bool + Send + Sync>,
    /// The running handshakes. A failed one returns the reason for the refusal.
    handshakes: JoinSet<Result<Connection, &'static str>>,
}

impl Port {
    /// Creates a port. It accepts nothing until it is polled for a connection.
    pub fn new(
        listener: impl Into<Listener>,
        kind: PortKind,
        entrance: Arc<Entrance>,
        limits: AcceptLimits,
        metrics: AcceptMetrics,
    ) -> Port {
        let late = Arc::new(Semaphore::new(limits.late_max as usize));
        Port {
            listener: listener.into(),
            kind,
            entrance,
            limits,
            metrics,
            late,
            is_full: Box::new(|_| false),
            handshakes: JoinSet::new(),
        }
    }

    /// Adds a condition under which the port counts as full below its limit. `is_full` gets the number of open
    /// connections.
    pub fn full_when(self, is_full: impl Fn(i64) -> bool + Send + Sync + 'static) -> Port {
        Port { is_full: Box::new(is_full), ..self }
    }

    /// The connections. The stream never ends; dropping it also ends all handshakes.
    pub fn incoming(self) -> impl Stream<Item = io::Result<Connection>> {
        futures::stream::unfold(self, async |mut port| Some((Ok(port.next().await), port)))
    }

    async fn next(&mut self) -> Connection {
        loop {
            tokio::select! {
                Some(done) = self.handshakes.join_next() => match done.unwrap_or(Err("protocol")) {
                    Ok(connection) => return connection,
                    Err(reason) => self.refused(reason),
                },
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, remote)) => self.begin(stream, remote),
                    // The client may have disconnected already; the next connection may succeed.
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }

    fn begin(&mut self, stream: Accepted, remote: SocketAddr) {
        let has_capacity = self.handshakes.len() < self.limits.handshakes_max as usize;
        let Some(permit) = self.permit().filter(|_| has_capacity) else { return self.refused("limit") };
        let entrance = self.entrance.clone();
        let kind = self.kind;
        let timeout = self.limits.handshake_timeout;
        self.handshakes.spawn(async move {
            let handshake = entrance.handshake(stream, kind, remote.ip().to_canonical(), permit, timeout);
            tokio::time::timeout(timeout, handshake).await.unwrap_or(Err("timeout"))
        });
    }

    fn refused(&self, reason: &str) {
        self.metrics.refused.inc();
        self.entrance.count_refusal(self.kind, reason);
    }

    fn permit(&self) -> Option<ConnectionPermit> {
        let late = self.limits.late_max as usize - self.late.available_permits();
        let open = self.metrics.open.get() - late as i64;
        let is_full = open >= self.limits.connections_max.into() || (self.is_full)(open);
        let late = if is_full { Some(self.late.clone().try_acquire_owned().ok()?) } else { None };
        Some(ConnectionPermit::take(&self.metrics.open, late))
    }
}

impl axum::serve::Listener for Port {
    type Io = Connection;
    type Addr = ();

    async fn accept(&mut self) -> (Connection, ()) {
        (self.next().await, ())
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Counts as an open connection until it is dropped.
struct ConnectionPermit {
    open: IntGauge,
    late: Option<OwnedSemaphorePermit>,
}

impl ConnectionPermit {
    fn take(open: &IntGauge, late: Option<OwnedSemaphorePermit>) -> ConnectionPermit {
        open.inc();
        ConnectionPermit { open: open.clone(), late }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.open.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::entrance::PREFACE;
    use super::*;
    use dtkv_checker::wait::eventually;
    use futures::StreamExt;
    use std::future::ready;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    /// A port, what it counts, and the connections that it let through.
    async fn port(
        connections_max: u32,
        handshakes_max: u32,
        handshake_timeout: Duration,
    ) -> (std::net::SocketAddr, AcceptMetrics, tokio::sync::mpsc::UnboundedReceiver<Connection>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let metrics = AcceptMetrics {
            open: IntGauge::new("open", "open").expect("a gauge"),
            refused: IntCounter::new("refused", "refused").expect("a counter"),
        };
        let limits = AcceptLimits { connections_max, late_max: 0, handshakes_max, handshake_timeout };
        let (send, receive) = tokio::sync::mpsc::unbounded_channel();
        let counted = metrics.clone();
        tokio::spawn(async move {
            let port = Port::new(listener, PortKind::Client, Arc::default(), limits, counted);
            let mut incoming = std::pin::pin!(port.incoming());
            while let Some(Ok(connection)) = incoming.next().await {
                if send.send(connection).is_err() {
                    return;
                }
            }
        });
        (address, metrics, receive)
    }

    async fn closed(mut stream: TcpStream) {
        // Closed at once, or reset because of unread bytes.
        let _ = stream.read(&mut [0]).await.map(|read| assert_eq!(read, 0));
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_connection_passes_with_everything_that_it_sent() {
        let (address, metrics, mut passed) = port(2, 2, LONG).await;
        let mut client = TcpStream::connect(address).await.expect("connected");
        for part in [&PREFACE[..10], &PREFACE[10..], b"rest"] {
            client.write_all(part).await.expect("sent");
        }
        let mut connection = passed.recv().await.expect("it passes");
        let mut all = [0; PREFACE.len() + 4];
        connection.read_exact(&mut all).await.expect("read");
        assert_eq!((&all[..24], &all[24..]), (PREFACE, &b"rest"[..]));
        assert_eq!((metrics.open.get(), metrics.refused.get()), (1, 0));
        drop(connection);
        assert_eq!(metrics.open.get(), 0);
    }

    #[tokio::test]
    async fn a_connection_that_says_nothing_or_something_else_is_closed() {
        let (address, metrics, _passed) = port(8, 8, Duration::from_millis(200)).await;
        closed(TcpStream::connect(address).await.expect("connected")).await;
        let mut stranger = TcpStream::connect(address).await.expect("connected");
        stranger.write_all(b"*1\r\n$4\r\nPING\r\n").await.expect("sent");
        closed(stranger).await;
        eventually("two refusals", || ready(metrics.refused.get() >= 2)).await;
        assert_eq!(metrics.open.get(), 0);
    }

    #[tokio::test]
    async fn handshakes_and_connections_are_bounded() {
        let (address, metrics, mut passed) = port(2, 1, LONG).await;
        let mut slow = TcpStream::connect(address).await.expect("connected");
        eventually("an open connection", || ready(metrics.open.get() >= 1)).await;
        closed(TcpStream::connect(address).await.expect("connected")).await;
        assert_eq!(metrics.refused.get(), 1, "one handshake at a time");
        let mut open = Vec::new();
        slow.write_all(PREFACE).await.expect("sent");
        open.push(passed.recv().await.expect("it passes"));
        let mut second = TcpStream::connect(address).await.expect("connected");
        second.write_all(PREFACE).await.expect("sent");
        open.push(passed.recv().await.expect("it passes"));
        closed(TcpStream::connect(address).await.expect("connected")).await;
        assert_eq!((metrics.open.get(), metrics.refused.get()), (2, 2), "two connections at a time");
        open.clear();
        let mut third = TcpStream::connect(address).await.expect("connected");
        third.write_all(PREFACE).await.expect("sent");
        passed.recv().await.expect("there is a place again");
    }
}
