//! What a store node serves to clients: gRPC, HTTP, the console and metrics, and who may use them.
//!
//! A request arrives at a [`port`], and [`grpc`] or `http` decodes it. Both use the same `calls` and [`watch`]es, which
//! check [`access`] and [`admission`] before they reach a group. If it names a `keyspace`, that module first turns
//! it into requests for shards. `rate_limits` delays or refuses those of a keyspace that exceeds its limit, and `quota` those that
//! would grow it too much. `control` does the background work for keyspaces.

pub mod access;
pub mod admission;
mod caller;
mod calls;
mod control;
pub mod errors;
pub mod grpc;
mod http;
mod keyspace;
pub mod metrics;
pub mod monitoring;
pub mod port;
mod quota;
mod rate_limits;
mod service;
pub mod watch;

pub use service::{Service, ServiceOptions};
