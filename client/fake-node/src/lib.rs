//! Fake nodes for the tests of the client and the command line.
//!
//! They serve the public contract on loopback addresses or on an in-memory [`network`], without Raft or disks: all nodes
//! of a [`World`] share its state, and a test decides who leads and how each [`FakeNode`] misbehaves.

#![allow(clippy::unwrap_used, reason = "only tests use this crate")]

mod admin;
mod keyspaces;
mod kv;
pub mod network;
mod node;
mod owners;
mod server;
mod sessions;
mod tree;
mod watch;
mod world;

pub use node::{Act, FakeNode, Seen, Settings};
pub use owners::Owners;
pub use sessions::Sessions;
pub use watch::WatchScript;
pub use world::World;

use dtkv_contract::v1::Failure;
use dtkv_contract::v1::failure::Reason;
use prost::Message;
use tonic::{Response, Status};

/// A definite failure.
pub fn failure(reason: Reason) -> Failure {
    let message = format!("scripted failure: {}", reason.as_str_name());
    Failure { reason: reason.into(), message, ..Failure::default() }
}

/// A failure with an unknown outcome.
pub fn unknown(reason: Reason) -> Failure {
    Failure { outcome_unknown: true, ..failure(reason) }
}

type Rpc<T> = Result<Response<T>, Status>;

fn status(failure: Failure) -> Status {
    let bytes = failure.encode_to_vec();
    // `KEYSPACE_NOT_FOUND` has the same number as `UNAVAILABLE`, so with that code it would look like the status of a
    // proxy.
    let code = if failure.reason() == Reason::KeyspaceNotFound {
        tonic::Code::NotFound
    } else {
        tonic::Code::Unavailable
    };
    Status::with_details(code, failure.message, bytes.into())
}
