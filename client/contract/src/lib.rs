//! The contract between DtKV nodes and clients: gRPC messages, packed operations, limits, and the table of operations.
//!
//! Rust programs use `dtkv-client`, which re-exports this crate's messages, operations and limits.

#![warn(missing_docs)]

#[doc(hidden)]
pub mod capacity;
pub mod check;
pub mod cluster_id;
#[doc(hidden)]
pub mod cost;
pub mod details;
#[doc(hidden)]
pub mod first_index;
pub mod history;
#[doc(hidden)]
pub mod key;
pub mod keyspace;
#[doc(hidden)]
pub mod known_groups;
pub mod leaders;
pub mod limits;
pub mod metadata;
mod node;
pub mod operation;
mod owner_label;
pub mod packed;
pub mod plan;
#[doc(hidden)]
pub mod records;
#[doc(hidden)]
pub mod sharing;

pub use node::Node;

/// gRPC messages and stubs, generated from package `dtkv.v1`.
#[allow(missing_docs, clippy::unwrap_used, clippy::doc_lazy_continuation)]
pub mod v1 {
    tonic::include_proto!("dtkv.v1");

    /// The compiled file descriptor set, for reflection.
    pub const DESCRIPTOR: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/dtkv_v1.bin"));
}
