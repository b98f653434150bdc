//! A DtKV store node.
//!
//! [`Node::build`] wires it together, and [`Node::run`] serves until shutdown.

pub mod accept;
pub mod access;
pub mod audit;
pub mod cli;
pub mod clock;
pub mod config;
pub mod dev;
pub mod engine;
pub mod failure;
pub mod group;
pub mod ids;
pub mod keyspace;
pub mod machine;
pub mod memory;
pub mod peer_codec;
mod planted;
mod reload;
pub mod service;
pub mod session;
pub mod store;
pub mod tally;
pub mod telemetry;
pub mod tls;
pub mod transport;
pub mod tree;
pub mod watch;
mod wiring;
mod work;

pub use wiring::{Node, NodeError};

/// The protocol between store nodes, and the format of log entries on disk.
#[allow(missing_docs, clippy::unwrap_used, clippy::doc_lazy_continuation, clippy::large_enum_variant)]
pub mod peer_v1 {
    tonic::include_proto!("dtkv.peer.v1");
}

/// The records on disk, except log entries and tree nodes.
#[allow(missing_docs, clippy::unwrap_used, clippy::doc_lazy_continuation)]
pub mod storage_v1 {
    include!(concat!(env!("OUT_DIR"), "/storage/dtkv.storage.v1.rs"));
}
