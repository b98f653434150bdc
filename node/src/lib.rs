//! A DtKV store node.
//!
//! [`Node::build`] wires it together, and [`Node::run`] serves until shutdown.

pub mod cli;
pub mod dev;
mod wiring;

pub use dtkv_node_base::config;
pub use wiring::{Node, NodeError};

// The paths of 0.9.0, when the node was one crate.
#[doc(hidden)]
pub use {
    dtkv_node_api::{access, service},
    dtkv_node_base::{
        clock, disk_format as keyspace, failure, ids, memory, peer_codec, peer_v1, storage_v1, telemetry,
    },
    dtkv_node_engine as engine,
    dtkv_node_machine::{machine, session, tree, watch},
    dtkv_node_net::{accept, audit, tls, transport},
    dtkv_node_raft::{group, store},
};
