//! What a node reports about its certificates, access rules and clients.

use super::Seconds;

/// What a node has loaded. Certificates and files are named by their SHA-256.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// Its own certificate; empty without one.
    pub certificate: String,
    /// The CA of that certificate.
    pub issuer: String,
    /// The CAs that it trusts.
    pub authorities: Vec<String>,
    /// Why it does not use the current certificate files.
    pub tls_problem: Option<String>,
    /// Its access file.
    pub access_file: String,
    /// Why it does not use the current access file.
    pub access_problem: Option<String>,
    /// Whether it accepts an access file with a provider, users and groups.
    pub supports_oidc: bool,
    /// Its clients without TLS.
    pub plaintext: Clients,
    /// Its clients with TLS.
    pub encrypted: Clients,
}

/// The clients of a node that connect in one way.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clients {
    /// Time without a connection; 0 while one is open.
    pub idle: Seconds,
    /// Addresses of some that are connected, or else of the last one.
    pub addresses: Vec<String>,
}
