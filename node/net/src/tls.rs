//! The node's TLS certificate, with hot reload. New files replace the current ones only if they are valid, and no error
//! here stops the node.

use dtkv_contract::v1;
use dtkv_credentials::chain::check_times;
use dtkv_credentials::inspect::Certificate;
use dtkv_credentials::names::{Name, Role, cluster_label};
use dtkv_credentials::{CERTIFICATE, ClientCertificate, Credentials, Files, Problem};
use dtkv_node_base::clock;
use dtkv_node_base::config::{Config, TlsConfig, TlsMode};
use dtkv_node_base::reload::LastReload;
use dtkv_node_base::telemetry::registered;
use prometheus::{IntCounter, IntGaugeVec, Opts, Registry};
use rustls::ServerConfig;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::watch;

/// The purpose of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortKind {
    /// Other nodes.
    Peer,
    /// Clients and administrators.
    Client,
    /// Probes, metrics and the status page.
    Http,
}

impl PortKind {
    /// The label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            PortKind::Peer => "peer",
            PortKind::Client => "client",
            PortKind::Http => "http",
        }
    }
}

/// The mode and the current certificate.
#[derive(Debug)]
pub struct Tls {
    config: TlsConfig,
    node: u64,
    loaded: watch::Sender<Option<Arc<Loaded>>>,
    reading: LastReload,
    not_after: IntGaugeVec,
}

/// One valid version of the files.
#[derive(Debug)]
pub struct Loaded {
    pub credentials: Credentials,
    /// The cluster that the certificate names.
    pub cluster: String,
    /// The certificate, and then its CAs.
    path: Vec<Certificate>,
    /// The fingerprint of the trusted CA.
    issuer: String,
    /// The server configuration for each [`PortKind`].
    ports: [Arc<ServerConfig>; 3],
}

impl Tls {
    /// Creates the state. It has no certificate before the first [`Tls::reload`].
    pub fn new(config: &Config, registry: &Registry) -> Tls {
        let failures = IntCounter::new(
            "dtkv_tls_reload_failures_total",
            "Readings of tls.dir whose files could not be used.",
        );
        let not_after = Opts::new(
            "dtkv_tls_not_after_timestamp_seconds",
            "When the loaded certificate, or the first of its CAs, expires.",
        );
        Tls {
            config: config.tls.clone(),
            node: config.node.id.unwrap_or_default(),
            loaded: watch::Sender::default(),
            reading: LastReload::new(registered(registry, failures)),
            not_after: registered(registry, IntGaugeVec::new(not_after, &["what"])),
        }
    }

    /// Whether connections of this kind may be plaintext.
    pub fn allows_plaintext(&self, port: PortKind) -> bool {
        match port {
            PortKind::Peer => self.config.mode < TlsMode::Peers,
            PortKind::Client => self.config.mode < TlsMode::Required,
            PortKind::Http => true,
        }
    }

    /// The files in use.
    pub fn loaded(&self) -> Option<Arc<Loaded>> {
        self.loaded.borrow().clone()
    }

    /// Signals when other files are loaded.
    pub fn changes(&self) -> watch::Receiver<Option<Arc<Loaded>>> {
        self.loaded.subscribe()
    }

    /// Reads the directory, which blocks. `cluster_id` is empty until the node has joined a cluster.
    pub fn reload(&self, cluster_id: &str) {
        let Some(directory) = &self.config.dir else { return };
        if self.config.mode == TlsMode::Off {
            return;
        }
        let result = self.load(directory, cluster_id);
        self.reading.record(
            result.map_err(|problem| format!("cannot use tls.dir = {}: {problem}", directory.display())),
        );
    }

    fn load(&self, directory: &Path, cluster_id: &str) -> Result<(), Problem> {
        // Validate the files even if they are unchanged, because they may have expired.
        let loaded = Loaded::new(Files { token: None, ..Files::read(directory)? }, self.node, cluster_id)?;
        // Handshakes ignore the expiry of a trusted CA. So files with an expired CA are used, unless they would replace
        // valid ones.
        let validity = loaded.check_expiry();
        let is_better = |old: Arc<Loaded>| {
            (old.credentials.files() != loaded.credentials.files() || old.path != loaded.path)
                && (validity.is_ok() || old.check_expiry().is_err())
        };
        if self.loaded().is_none_or(is_better) {
            for (what, links) in [("certificate", &loaded.path[..1]), ("ca", &loaded.path[1..])] {
                let end = links.iter().map(not_after).min().unwrap_or_default();
                self.not_after.with_label_values(&[what]).set(end as i64);
            }
            let certificate = &loaded.path[0].fingerprint;
            let cas = loaded.credentials.authorities().len();
            tracing::info!(certificate, cas, "loaded the certificate");
            self.loaded.send_replace(Some(Arc::new(loaded)));
        }
        validity
    }

    /// Whether this node has the certificate that its mode needs.
    pub fn is_ready(&self) -> bool {
        self.config.mode == TlsMode::Off || self.loaded().is_some_and(|loaded| loaded.check_expiry().is_ok())
    }

    /// Why the current files are not in use.
    pub fn problem(&self) -> Option<String> {
        self.reading
            .problem()
            .or_else(|| Some(format!("cannot use its certificate: {}", self.loaded()?.check_expiry().err()?)))
    }

    /// The status of the loaded files, without the counts of connections.
    pub fn state(&self) -> v1::TlsState {
        let mode = self.config.mode.name().to_owned();
        let problem = self.problem().unwrap_or_default();
        let state = v1::TlsState { mode, problem, ..v1::TlsState::default() };
        let Some(loaded) = self.loaded() else { return state };
        let first = loaded.first_to_expire();
        v1::TlsState {
            cluster: loaded.cluster.clone(),
            not_after: not_after(first),
            expiring_ca: if *first == loaded.path[0] { String::new() } else { first.subject.clone() },
            certificate: loaded.path[0].fingerprint.clone(),
            issuer: loaded.issuer.clone(),
            authorities: loaded.credentials.authorities().to_vec(),
            ..state
        }
    }
}

impl Loaded {
    fn new(files: Files, node: u64, cluster_id: &str) -> Result<Loaded, Problem> {
        let credentials = Credentials::new(files)?;
        let mut for_clients = credentials.server_config(ClientCertificate::Optional, "h2")?;
        Arc::make_mut(&mut for_clients).alpn_protocols.push(b"http/1.1".to_vec());
        let ports = [
            credentials.server_config(ClientCertificate::Required, "h2")?,
            for_clients,
            credentials.server_config(ClientCertificate::Ignored, "http/1.1")?,
        ];
        let label = (!cluster_id.is_empty()).then(|| cluster_label(cluster_id));
        let is_own = |name: &Name| {
            name.role == Role::Node(node) && label.as_ref().is_none_or(|own| name.cluster == *own)
        };
        let Some(name) = credentials.names().iter().filter_map(|name| Name::parse(name)).find(is_own) else {
            let wanted =
                Name { role: Role::Node(node), cluster: label.unwrap_or_else(|| "CLUSTER".to_owned()) };
            return Err(Problem(format!(
                "{CERTIFICATE} must name {wanted}, but names {:?}",
                credentials.names()
            )));
        };
        Ok(Loaded {
            cluster: name.cluster,
            path: credentials.path()?,
            issuer: credentials.issuer_of(credentials.chain())?.to_owned(),
            credentials,
            ports,
        })
    }

    /// The certificate of the chain that expires first. In a tie it is the one nearest the root, because renewing the
    /// others would not help.
    fn first_to_expire(&self) -> &Certificate {
        self.path.iter().rev().min_by_key(|link| link.not_after).expect("a path has the certificate")
    }

    fn check_expiry(&self) -> Result<(), Problem> {
        let now = UNIX_EPOCH + Duration::from_secs(clock::wall_seconds());
        if now <= self.first_to_expire().not_after { Ok(()) } else { check_times(&self.path, now) }
    }

    /// The configuration of a port.
    pub fn server(&self, port: PortKind) -> Arc<ServerConfig> {
        self.ports[port as usize].clone()
    }

    /// The role of a DNS name in this node's cluster.
    pub fn role(&self, name: &str) -> Option<Role> {
        Name::parse(name).filter(|name| name.cluster == self.cluster).map(|name| name.role)
    }

    /// Whether this is the identity of a node or of the operator of this cluster.
    pub fn is_insider(&self, identity: &str) -> bool {
        matches!(
            identity.strip_prefix("cert:").and_then(|name| self.role(name)),
            Some(Role::Node(_) | Role::Operator)
        )
    }
}

/// When a certificate expires, in seconds since the Unix epoch.
pub fn not_after(certificate: &Certificate) -> u64 {
    certificate.not_after.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
