//! The network of a store node: accepting connections, TLS, the audit, and the transport between nodes.

pub mod accept;
pub mod audit;
pub mod peer_access;
pub mod tls;
pub mod transport;
