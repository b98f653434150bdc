//! The remote end of a connection: its address and its client certificate.

use super::login::Login;
use crate::tls::{self, Loaded, PortKind};
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::names::{self, Role};
use dtkv_credentials::twins;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Context;

/// How long an open connection or stream may outlive its certificate or token.
pub const EXPIRY_GRACE_SECONDS: u64 = 300;
/// How long a connection may stay open after its CA is no longer trusted.
const DISTRUST_GRACE_SECONDS: u64 = 3_600;

/// The other end of a connection. Every request has it as an extension.
#[derive(Debug)]
pub struct Origin {
    pub address: IpAddr,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
    /// The caller's verified certificate.
    pub certificate: Option<CallerCertificate>,
    /// Detects that the caller has disconnected.
    pub presence: super::Presence,
    pub(super) port: PortKind,
    pub(super) id: u64,
    /// The identity against whose limit the connection counts.
    pub(super) counted: Mutex<Option<String>>,
    pub(super) login: Mutex<Option<Login>>,
    sent_bytes: AtomicU64,
    is_unwanted: AtomicBool,
    is_cut: AtomicBool,
    reader: AtomicWaker,
}

/// The certificate of a caller.
#[derive(Debug)]
pub struct CallerCertificate {
    /// The identity from the certificate's DNS names, if it has any.
    pub identity: Option<String>,
    /// The SHA-256 of the certificate, in hex digits.
    pub fingerprint: Arc<str>,
    /// The fingerprints under which the same certificate may be known; see [`twins`].
    pub twins: Vec<String>,
    /// Only for messages; the subject never identifies the caller.
    pub subject: String,
    /// The nodes of this cluster that the certificate names.
    pub nodes: Vec<u64>,
    /// When the certificate or an intermediate CA expires, in seconds since the Unix epoch.
    pub not_after: u64,
    pub(super) is_insider: bool,
    chain: Vec<CertificateDer<'static>>,
    /// The TLS files against which the chain was last verified, and since when they have not trusted it.
    trust: Mutex<(Arc<Loaded>, Option<u64>)>,
}

impl Origin {
    pub fn new(
        port: PortKind,
        address: IpAddr,
        is_tls: bool,
        certificate: Option<CallerCertificate>,
    ) -> Origin {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let (presence, counted, login, sent_bytes, is_unwanted, is_cut, reader) = Default::default();
        Origin {
            address,
            is_tls,
            certificate,
            presence,
            port,
            id,
            counted,
            login,
            sent_bytes,
            is_unwanted,
            is_cut,
            reader,
        }
    }

    /// Whether the caller is on this machine. The rest of 127.0.0.0/8 does not count, because service meshes forward
    /// remote calls from such addresses.
    pub fn is_local(&self) -> bool {
        self.address == Ipv4Addr::LOCALHOST || self.address == Ipv6Addr::LOCALHOST
    }

    /// The bytes that have been written to the connection.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    pub fn record_sent(&self, bytes: usize) {
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Marks the connection to be closed at the next check, which leaves time to send a response.
    pub fn close_soon(&self) {
        self.is_unwanted.store(true, Ordering::Relaxed);
    }

    /// Closes the connection, and drops unsent data.
    pub fn close_now(&self) {
        self.is_cut.store(true, Ordering::Release);
        self.reader.wake();
    }

    /// Whether the node has decided to close the connection.
    pub fn is_closing(&self) -> bool {
        self.is_cut.load(Ordering::Acquire)
    }

    /// Closes the connection if it is unwanted or has outlived its certificate.
    pub(super) fn check(&self, loaded: Option<&Arc<Loaded>>, now_seconds: u64) {
        let is_over = self
            .certificate
            .as_ref()
            .zip(loaded)
            .is_some_and(|(shown, loaded)| shown.is_over(loaded, now_seconds));
        if is_over || self.is_unwanted.load(Ordering::Relaxed) {
            self.close_now();
        }
    }

    pub(super) fn is_cut(&self, context: &Context<'_>) -> bool {
        self.reader.register(context.waker());
        self.is_closing()
    }
}

impl CallerCertificate {
    /// Parses a chain that a handshake has verified against the TLS files `loaded`.
    pub(super) fn new(chain: &[CertificateDer<'static>], loaded: Arc<Loaded>) -> Option<CallerCertificate> {
        let names = names::of_certificate(chain.first()?);
        let node = |name: &String| match loaded.role(name)? {
            Role::Node(id) => Some(id),
            Role::Operator | Role::Client(_) => None,
        };
        let identity = names::identity(&names);
        let own = Certificate::from_der(chain.first()?).ok()?;
        let links = if chain.len() > 1 { loaded.credentials.links_of(chain).ok() } else { None };
        Some(CallerCertificate {
            nodes: names.iter().filter_map(node).collect(),
            not_after: links.iter().flatten().chain([&own]).map(tls::not_after).min()?,
            fingerprint: Arc::from(own.fingerprint.as_str()),
            twins: twins::fingerprints(chain.first()?),
            subject: own.subject,
            is_insider: identity.as_ref().is_some_and(|identity| loaded.is_insider(identity)),
            identity,
            chain: chain.to_vec(),
            trust: Mutex::new((loaded, None)),
        })
    }

    fn is_over(&self, loaded: &Arc<Loaded>, now_seconds: u64) -> bool {
        let (checked, distrusted) = &mut *self.trust.lock();
        if checked.credentials.authorities() != loaded.credentials.authorities() {
            let is_distrusted = loaded.credentials.issuer_of(&self.chain).is_err();
            *distrusted = is_distrusted.then(|| distrusted.unwrap_or(now_seconds));
        }
        *checked = loaded.clone();
        now_seconds > self.not_after + EXPIRY_GRACE_SECONDS
            || distrusted.is_some_and(|since| now_seconds > since + DISTRUST_GRACE_SECONDS)
    }
}
