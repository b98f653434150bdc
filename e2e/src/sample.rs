//! A service that uses a cluster like a typical application: it knows the name of a Service, writes, and retries when
//! nodes fail. It prints which writes were acknowledged, so that tests can check afterwards that the store has them.

mod grpc;
mod holder;
mod record;
mod verify;
mod writer;

pub use grpc::{Caller, Plain};
pub use holder::hold;
pub use record::{Line, Record, now_ms};
pub use verify::{Verdict, verify};
pub use writer::{Options, write};

use dtkv_client::{Client, Group};

/// The keyspace if there is one, or else the group.
fn store(client: &Client, keyspace: Option<&str>, group: u32) -> Group {
    keyspace.map_or_else(|| client.group(group), |name| client.keyspace(name))
}

/// The directory that contains the keys of a run, in every group.
fn directory(run: &str) -> String {
    format!("sample.{run}")
}

/// The key of a write. Writes are numbered from 1.
fn key(run: &str, number: u64) -> String {
    format!("{}.{number:010}", directory(run))
}

/// The number of the write that created a key.
fn number(key: &[u8]) -> Option<u64> {
    std::str::from_utf8(key).ok()?.rsplit('.').next()?.parse().ok()
}
