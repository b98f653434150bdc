//! The handshake on every port. The first bytes distinguish TLS from plaintext, and HTTP/1 from HTTP/2.

use super::plaintext::ask_for_tls;
use super::tracker::ConnectionTracker;
use super::{CallerCertificate, Connection, ConnectionPermit, Origin};
use crate::audit::{Audit, Line};
use crate::peer_access::PeerAccess;
use crate::tls::{PortKind, Tls};
use bytes::Bytes;
use dtkv_credentials::Socket;
use dtkv_credentials::access_file::ANYONE;
use dtkv_credentials::connect::{refusal_of_caller, tls_error};
use dtkv_host::network::Accepted;
use dtkv_node_base::config::Config;
use dtkv_node_base::supervisor::Supervisor;
use dtkv_node_base::telemetry::registered;
use prometheus::{IntCounterVec, Opts, Registry};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The first bytes of every HTTP/2 connection.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// The state that all ports of a node share for their handshakes.
#[derive(Debug)]
pub struct Entrance {
    /// The node's certificate.
    pub tls: Tls,
    pub tracker: Arc<ConnectionTracker>,
    /// Where refusals are recorded.
    pub audit: Audit,
    /// The rules of the other nodes, and the nodes that were removed.
    pub peers: PeerAccess,
    refusals: IntCounterVec,
}

impl Default for Entrance {
    /// The entrance of a node without TLS.
    fn default() -> Entrance {
        Entrance::new(&Config::default(), &Registry::new())
    }
}

impl Entrance {
    /// Creates the state, still without a certificate.
    pub fn new(config: &Config, registry: &Registry) -> Entrance {
        Entrance::supervised(config, registry, &Supervisor::default())
    }

    /// As [`Entrance::new`], for a node that stops if the thread of its audit dies.
    pub fn supervised(config: &Config, registry: &Registry, supervisor: &Supervisor) -> Entrance {
        let refusals =
            Opts::new("dtkv_handshakes_refused_total", "Connections that were closed in their handshake.");
        Entrance {
            tls: Tls::new(config, registry),
            tracker: Arc::new(ConnectionTracker::new(registry)),
            audit: Audit::start(&config.audit, config.node.id.unwrap_or_default(), registry, supervisor),
            peers: PeerAccess::default(),
            refusals: registered(registry, IntCounterVec::new(refusals, &["port", "reason"])),
        }
    }

    /// Closes the connections that are marked for closing or have outlived their certificates, and audits the logins
    /// that are due again. This may verify each certificate and token again, which blocks.
    pub fn check_connections(&self, now_seconds: u64, accepts_token: impl Fn(&str) -> bool) {
        let loaded = self.tls.loaded();
        for origin in self.tracker.all() {
            origin.check(loaded.as_ref(), now_seconds);
            self.repeat_login(&origin, now_seconds, &accepts_token);
        }
    }

    pub(super) fn count_refusal(&self, port: PortKind, reason: &str) {
        self.refusals.with_label_values(&[port.name(), reason]).inc();
    }

    /// Performs the handshake of one connection. An error is the `reason` label for the metric of refusals.
    pub(super) async fn handshake(
        &self,
        accepted: Accepted,
        port: PortKind,
        from: IpAddr,
        permit: ConnectionPermit,
        time_limit: Duration,
    ) -> Result<Connection, &'static str> {
        let mut socket = match accepted {
            Accepted::Tcp(socket) => socket,
            Accepted::Simulated(mut stream) => {
                let (replay, is_http1) = read_opening(&mut stream, port).await?;
                let registration = self.tracker.enter(Origin::new(port, from, false, None));
                return Ok(Connection {
                    stream: Box::new(stream),
                    replay,
                    awaited: None,
                    is_http1,
                    registration,
                    permit,
                });
            }
        };
        let mut first = [0];
        if socket.set_nodelay(true).is_err() || !matches!(socket.peek(&mut first).await, Ok(1)) {
            return Err("closed");
        }
        // Limit the unsent bytes in the kernel. It would otherwise queue megabytes, and a slow reader would seem to
        // make no progress for seconds.
        #[cfg(target_os = "linux")]
        if port == PortKind::Client {
            let _ = socket2::SockRef::from(&socket).set_tcp_notsent_lowat(256 << 10);
        }
        if first == [TLS_HANDSHAKE] {
            let (mut stream, certificate) = self.accept_tls(socket, port, from).await?;
            let (replay, awaited, is_http1) = if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
                (Bytes::new(), Some((PREFACE.len(), Box::pin(sleep(time_limit)))), false)
            } else {
                let (replay, is_http1) = read_opening(&mut stream, port).await?;
                (replay, None, is_http1)
            };
            let registration = self.tracker.enter(Origin::new(port, from, true, certificate));
            return Ok(Connection {
                stream: Box::new(stream),
                replay,
                awaited,
                is_http1,
                registration,
                permit,
            });
        }
        let (replay, is_http1) = read_opening(&mut socket, port).await?;
        if !self.tls.allows_plaintext(port) {
            self.failed_login(None, port, from, "plaintext is not accepted");
            let _ = ask_for_tls(socket, is_http1, time_limit / 3).await;
            return Err("plaintext");
        }
        let registration = self.tracker.enter(Origin::new(port, from, false, None));
        Ok(Connection { stream: Box::new(socket), replay, awaited: None, is_http1, registration, permit })
    }

    async fn accept_tls(
        &self,
        socket: TcpStream,
        port: PortKind,
        from: IpAddr,
    ) -> Result<(TlsStream<Socket>, Option<CallerCertificate>), &'static str> {
        let loaded = self.tls.loaded().ok_or("no_tls")?;
        let accepted = TlsAcceptor::from(loaded.server(port)).accept(Socket::from(socket)).await;
        let stream = accepted.map_err(|error| match tls_error(&error) {
            Some(why @ (rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)) => {
                self.failed_login(None, port, from, &refusal_of_caller(why).unwrap_or_default());
                "certificate"
            }
            Some(rustls::Error::AlertReceived(_)) => "distrusted",
            Some(_) => "protocol",
            None => "closed",
        })?;
        let shown =
            stream.get_ref().1.peer_certificates().and_then(|chain| CallerCertificate::new(chain, loaded));
        // Clients have certificates of the same CA, and must not use up the connections of nodes.
        if port == PortKind::Peer && shown.as_ref().is_none_or(|shown| shown.nodes.is_empty()) {
            self.failed_login(shown.as_ref(), port, from, "the certificate names no node of this cluster");
            return Err("certificate");
        }
        Ok((stream, shown))
    }

    /// Writes a refused connection to the audit log.
    pub fn failed_login(&self, shown: Option<&CallerCertificate>, port: PortKind, from: IpAddr, why: &str) {
        self.audit.refusal(Line {
            who: shown.and_then(|shown| shown.identity.as_deref()).unwrap_or(ANYONE).to_owned(),
            fingerprint: shown.map(|shown| shown.fingerprint.to_string()),
            from: Some(from),
            verb: "connect",
            count: 1,
            outcome: "unauthenticated",
            detail: Some(format!("{} port: {why}", port.name())),
            ..Line::default()
        });
    }
}

/// Reads until the protocol is clear. Returns the bytes, and whether they begin a request of HTTP/1.
async fn read_opening(
    stream: &mut (impl AsyncRead + Unpin),
    port: PortKind,
) -> Result<(Bytes, bool), &'static str> {
    let mut opening = Vec::with_capacity(PREFACE.len());
    while opening.len() < PREFACE.len() && PREFACE.starts_with(&opening) {
        if !matches!(stream.read_buf(&mut opening).await, Ok(1..)) {
            return Err("protocol");
        }
    }
    let is_http1 = !opening.starts_with(PREFACE);
    let begins_with_method = opening.trim_ascii_start().iter().take(3).all(u8::is_ascii_uppercase);
    if is_http1 && (port == PortKind::Peer || !begins_with_method) {
        return Err("protocol");
    }
    Ok((opening.into(), is_http1))
}
