//! Consistent scans, for the Rust library and the node's HTTP API alike.
//!
//! Each page of a listing is read at its own index. So a key that moves during the listing can be missed, or appear
//! twice. A [`Scan`] repairs that like a fuzzy checkpoint with a redo log: it watches the directory from its first page,
//! and keeps the last state of each changed key in an [`Overlay`]. Together they show each partition at one moment, at
//! or after the last page.

#![warn(missing_docs)]

mod diff;
mod overlay;
mod scan;
#[cfg(test)]
mod tests;
mod tracker;

pub use diff::diff_to;
pub use overlay::Overlay;
pub use scan::Scan;

use bytes::Bytes;
use dtkv_contract::keyspace::cursor::Cursor;
use dtkv_contract::keyspace::partition;
use dtkv_contract::{Node, v1};
use futures::stream::BoxStream;

/// The calls of a scan on one keyspace or group. All reads must be linearizable.
pub trait Source: Sync {
    /// The error of a call.
    type Error: Send;
    /// The limit on the memory of an [`Overlay`].
    const OVERLAY_BYTES_MAX: usize;

    /// The partition depth of the keyspace, or 0 for a numbered group.
    fn partition_depth(&self) -> u32;

    /// Whether a key is above the partitions.
    fn spans_partitions(&self, key: &[u8]) -> bool {
        partition::of(key, self.partition_depth()).is_none()
    }

    /// Returns the index that the read saw, and the node.
    fn get(&self, key: &Bytes) -> impl Future<Output = Result<(u64, Option<Node>), Self::Error>> + Send;

    /// Returns one page, or `None` if the key is no directory. The source sets the group of the request.
    fn list(
        &self,
        request: v1::ListRequest,
    ) -> impl Future<Output = Result<Option<v1::ListResponse>, Self::Error>> + Send;

    /// Returns one page of a difference. The source sets the group of the request.
    fn diff(
        &self,
        request: v1::DiffRequest,
    ) -> impl Future<Output = Result<v1::DiffResponse, Self::Error>> + Send;

    /// Watches the events at or below a key. Within a partition, a cursor has one position, that of shard 0.
    fn watch(&self, key: Bytes, from: Cursor) -> BoxStream<'_, Result<Writes, Error<Self::Error>>>;
}

/// The events of whole log entries, maybe of none.
#[derive(Default)]
pub struct Writes {
    /// The events of one partition are in order.
    pub events: Vec<v1::WatchedEvent>,
    /// The position after the events.
    pub cursor: Cursor,
}

/// Why a scan has failed.
#[derive(Debug, PartialEq, Eq)]
pub enum Error<E> {
    /// A call has failed.
    Source(E),
    /// The pages cannot be brought to one moment.
    Torn(Torn),
}

impl<E> From<Torn> for Error<E> {
    fn from(torn: Torn) -> Error<E> {
        Error::Torn(torn)
    }
}

/// Why the pages cannot be brought to one moment. The caller adds the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Torn {
    /// The overlay has reached this limit, in bytes.
    #[error("more than {} MiB of keys and values have changed while the directory was read", .0 >> 20)]
    TooManyChanges(usize),
    /// The watch has a gap.
    #[error(
        "keys have changed while the directory was read, and the event history lacks some of those changes"
    )]
    Gap,
    /// The watch does not advance.
    #[error("keys have changed while the directory was read, and no replica has sent those changes in time")]
    Stalled,
    /// Every attempt to read a difference was disturbed, the last one by a write to this key.
    #[error("keys like {} keep changing", dtkv_contract::key::shown(.0))]
    Contended(Bytes),
}
