//! A DtKV store node.
//!
//! [`Node::build`] wires it together, and [`Node::run`] serves until shutdown.

mod allocator;
mod check_config;
pub mod cli;
pub mod dev;
mod wiring;

pub use dtkv_node_base::config;
pub use wiring::{Node, NodeError};

// The paths of 0.9.0, when the node was one crate.
#[doc(hidden)]
pub use {
    dtkv_node_api::access,
    dtkv_node_base::{
        clock, disk_format as keyspace, failure, ids, memory, peer_codec, peer_v1, storage_v1, telemetry,
    },
    dtkv_node_engine as engine,
    dtkv_node_machine::{machine, session, tree, watch},
    dtkv_node_net::{accept, audit, tls, transport},
    dtkv_node_raft::{group, store},
};

#[doc(hidden)]
pub mod service {
    pub use dtkv_node_api::admission::{self, scope, validate as rules};
    pub use dtkv_node_api::grpc::{admin, health, kv, pipe};
    pub use dtkv_node_api::monitoring::{group_gauges, page};
    pub use dtkv_node_api::watch::packed as watch;
    pub use dtkv_node_api::{Service, ServiceOptions, errors as status, metrics, port as server};

    pub mod http {
        pub use dtkv_node_api::monitoring::port::MonitoringPort as Http;
    }
}
