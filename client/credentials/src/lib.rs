//! Certificates, tokens and TLS connections, shared by the nodes, clients and operator of DtKV.
//!
//! This crate is internal and may change with any release. Programs use `dtkv_client::ClientBuilder::credentials`.

#![warn(missing_docs)]

#[cfg(feature = "manage")]
pub mod access_file;
#[cfg(feature = "manage")]
pub mod chain;
pub mod connect;
mod credentials;
#[cfg(feature = "manage")]
mod der;
mod files;
mod flaw;
#[cfg(feature = "manage")]
pub mod inspect;
#[cfg(feature = "manage")]
pub mod issue;
pub mod names;
#[cfg(feature = "manage")]
pub mod oidc;
pub mod owner;
#[cfg(feature = "manage")]
mod signer;
mod socket;
#[cfg(test)]
mod tests;
pub mod token;
#[cfg(feature = "manage")]
pub mod twins;

pub use credentials::{ClientCertificate, Credentials};
pub use files::{CA, CERTIFICATE, Files, KEY, TOKEN, write_file};
pub use socket::Socket;

/// What is wrong with credentials, and what to do. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Problem(pub String);

/// The SHA-256 hash.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes).as_ref());
    hash
}

/// The SHA-256 hash as 64 hex digits.
pub fn fingerprint(bytes: &[u8]) -> String {
    hex(&sha256(bytes))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether the text is 64 hex digits.
fn is_256_bits(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
