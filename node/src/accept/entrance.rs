//! The handshake on every port. The first byte tells TLS from plaintext.

use super::census::Census;
use super::{Connection, Origin, Place, Shown};
use crate::audit::{Audit, Line};
use crate::config::Config;
use crate::telemetry::registered;
use crate::tls::{PortKind, Tls};
use dtkv_credentials::access_file::ANYONE;
use dtkv_credentials::connect::{WANTS_TLS, tls_error};
use prometheus::{IntCounterVec, Opts, Registry};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The first bytes of every HTTP/2 connection.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The first byte of every TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// What all ports of a node share.
#[derive(Debug)]
pub struct Entrance {
    /// The node's certificate.
    pub tls: Tls,
    /// The open connections.
    pub census: Arc<Census>,
    /// Where refusals are recorded.
    pub audit: Audit,
    refusals: IntCounterVec,
}

impl Default for Entrance {
    /// For plaintext.
    fn default() -> Entrance {
        Entrance::new(&Config::default(), &Registry::new())
    }
}

impl Entrance {
    /// Has no certificate yet.
    pub fn new(config: &Config, registry: &Registry) -> Entrance {
        let refusals =
            Opts::new("dtkv_handshakes_refused_total", "Connections that were closed in their handshake.");
        Entrance {
            tls: Tls::new(config, registry),
            census: Arc::new(Census::new(registry)),
            audit: Audit::start(&config.audit, config.node.id.unwrap_or_default(), registry),
            refusals: registered(registry, IntCounterVec::new(refusals, &["port", "reason"])),
        }
    }

    /// Closes the connections that are unwanted or have outlived their certificates. It may verify each of them again,
    /// which blocks.
    pub fn check_connections(&self, now_seconds: u64) {
        let loaded = self.tls.loaded();
        self.census.all().iter().for_each(|origin| origin.check(loaded.as_ref(), now_seconds));
    }

    pub(super) fn count_refusal(&self, port: PortKind, reason: &str) {
        self.refusals.with_label_values(&[port.name(), reason]).inc();
    }

    /// The error is the reason for the metric.
    pub(super) async fn handshake(
        &self,
        mut socket: TcpStream,
        port: PortKind,
        from: IpAddr,
        place: Place,
        patience: Duration,
    ) -> Result<Connection, &'static str> {
        let preface = if port == PortKind::Http { &[] } else { PREFACE };
        let mut first = [0];
        if socket.set_nodelay(true).is_err() || !matches!(socket.peek(&mut first).await, Ok(1)) {
            return Err("closed");
        }
        if first == [TLS_HANDSHAKE] {
            let (stream, certificate) = self.accept_tls(socket, port, from).await?;
            let member = self.census.enter(Origin::new(port, from, true, certificate));
            let awaited = Some((preface.len().max(1), Box::pin(sleep(patience))));
            return Ok(Connection { stream: Box::new(stream), replay: &[], awaited, member, place });
        }
        let mut received = vec![0; preface.len()];
        if socket.read_exact(&mut received).await.is_err() || received != preface {
            return Err("protocol");
        }
        if !self.tls.allows_plaintext(port) {
            self.failed_login(None, port, from, "plaintext is not accepted");
            let _ = ask_for_tls(socket, patience / 3).await;
            return Err("plaintext");
        }
        let member = self.census.enter(Origin::new(port, from, false, None));
        Ok(Connection { stream: Box::new(socket), replay: preface, awaited: None, member, place })
    }

    async fn accept_tls(
        &self,
        socket: TcpStream,
        port: PortKind,
        from: IpAddr,
    ) -> Result<(TlsStream<TcpStream>, Option<Shown>), &'static str> {
        let loaded = self.tls.loaded().ok_or("no_tls")?;
        let accepted = TlsAcceptor::from(loaded.server(port)).accept(socket).await;
        let stream = accepted.map_err(|error| match tls_error(&error) {
            Some(why @ (rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)) => {
                self.failed_login(None, port, from, &why.to_string());
                "certificate"
            }
            Some(rustls::Error::AlertReceived(_)) => "distrusted",
            Some(_) => "protocol",
            None => "closed",
        })?;
        let shown = stream.get_ref().1.peer_certificates().and_then(|chain| Shown::new(chain, loaded));
        // Clients have certificates of the same CA, and must not use up the connections of nodes.
        if port == PortKind::Peer && shown.as_ref().is_none_or(|shown| shown.nodes.is_empty()) {
            let who = shown.and_then(|shown| shown.identity);
            self.failed_login(who, port, from, "the certificate names no node of this cluster");
            return Err("certificate");
        }
        Ok((stream, shown))
    }

    /// Records that a caller was not let in.
    pub fn failed_login(&self, who: Option<String>, port: PortKind, from: IpAddr, why: &str) {
        self.audit.refusal(Line {
            who: who.unwrap_or_else(|| ANYONE.to_owned()),
            from: Some(from),
            verb: "connect",
            count: 1,
            outcome: "unauthenticated",
            detail: Some(format!("{} port: {why}", port.name())),
            ..Line::default()
        });
    }
}

/// Speaks just enough HTTP/2 for a client to show why it is refused.
async fn ask_for_tls(mut socket: TcpStream, patience: Duration) -> io::Result<()> {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    const INADEQUATE_SECURITY: u8 = 12;
    const READ_BYTES_MAX: u64 = 256 << 10;
    let frame =
        |kind: u8, payload: &[u8]| [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 0], payload].concat();
    let (reader, mut writer) = socket.split();
    let (mut reader, mut sink) = (reader.take(READ_BYTES_MAX), tokio::io::sink());
    writer.write_all(&frame(SETTINGS, &[])).await?;
    // Clients show the text only if they have a call that fails with it.
    let first_call = async {
        let mut head = [0; 9];
        while head[3] != HEADERS {
            reader.read_exact(&mut head).await?;
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            tokio::io::copy(&mut (&mut reader).take(length.into()), &mut sink).await?;
        }
        io::Result::Ok(())
    };
    let _ = timeout(patience, first_call).await;
    let payload = [&[0, 0, 0, 0, 0, 0, 0, INADEQUATE_SECURITY], WANTS_TLS.as_bytes()].concat();
    writer.write_all(&frame(GOAWAY, &payload)).await?;
    // Closing with unread bytes would reset the connection, and the text with it.
    timeout(patience, tokio::io::copy(&mut reader, &mut sink)).await?.map(drop)
}
