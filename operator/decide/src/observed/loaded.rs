//! The certificates, access rules and clients that a node reports.

use super::Seconds;

/// The security settings that a node has loaded. Certificates and files are identified by their SHA-256.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The node's own certificate; empty without one.
    pub certificate: String,
    /// The CA of that certificate.
    pub issuer: String,
    /// The trusted CAs.
    pub authorities: Vec<String>,
    /// Why the node does not use the current certificate files.
    pub tls_problem: Option<String>,
    pub access_file: String,
    /// Why the node does not use the current access file.
    pub access_problem: Option<String>,
    /// Whether the node accepts an access file with an OIDC provider, users and groups.
    pub supports_oidc: bool,
    /// The clients without TLS.
    pub plaintext: Clients,
    /// The clients with TLS.
    pub encrypted: Clients,
}

/// The clients of a node that use one kind of transport.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clients {
    /// Time without a connection; 0 while one is open.
    pub idle: Seconds,
    /// Addresses of some connected clients, or else of the last one.
    pub addresses: Vec<String>,
}
