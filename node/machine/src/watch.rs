//! Watches: from changes in the trees to the clients that watch them.
//!
//! Each replica has a [`Hub`], which contains the recent history of its group and knows who watches which
//! key. Applying an entry only adds its events to the history. One task for each hub with watches takes them
//! from there, finds the watches on the key and on every directory above it, and puts the event into the
//! [`Outbox`] of each stream that has one. A stream packs the content of its outbox whenever the connection
//! can take more and the client's window is open.
//!
//! A slow client never blocks the group. A state watch is only marked, and its state is read when it is sent. An event
//! watch whose stream is full falls back to the history, which the stream reads once it has capacity again. If that
//! part of the history is gone by then, the watch ends, and the client learns where the history begins.

mod ahead;
mod by_key;
mod copy;
mod history;
mod hub;
mod metrics;
mod outbox;
mod pack;
#[cfg(test)]
mod tests;

pub use ahead::Ahead;
pub use history::{EntryEvents, NodeHistory};
pub use hub::Hub;
pub use metrics::WatchMetrics;
pub use outbox::{Outbox, OutboxOptions, WatchRequest};

use crate::tree::Tree;
use std::sync::Arc;
use std::time::Duration;

/// Options for the watches of all groups of a node.
#[derive(Clone, Debug)]
pub struct WatchOptions {
    /// History kept for one group, in bytes.
    pub history_bytes_max: u64,
    /// History older than this is dropped.
    pub history_age_max: Duration,
    /// Limit for the histories of all groups of the node together.
    pub node: Arc<NodeHistory>,
    /// Metrics of the node.
    pub metrics: WatchMetrics,
}

impl Default for WatchOptions {
    fn default() -> WatchOptions {
        let metrics = WatchMetrics::default();
        WatchOptions {
            history_bytes_max: 16 << 20,
            history_age_max: Duration::from_secs(300),
            node: Arc::new(NodeHistory::new(256 << 20, metrics.history_bytes.clone())),
            metrics,
        }
    }
}

/// What a key holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Nothing.
    NotExists,
    /// A value.
    Value(Arc<[u8]>),
    /// A directory or a lock.
    Directory,
}

/// What a key holds, and since which index. For an existing key, this is its update index. Otherwise it is
/// that of the nearest existing directory above, which changed when the key was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyState {
    pub presence: Presence,
    /// The index since which the key has had this state.
    pub index: u64,
    /// Whether the node is a lock or an entry in one.
    pub lock: bool,
}

impl KeyState {
    /// The state of a key in a tree.
    pub fn of(tree: &Tree, key: &[u8]) -> KeyState {
        if let Ok(node) = tree.get(key) {
            let presence = node.value().map_or(Presence::Directory, |value| Presence::Value(value.clone()));
            return KeyState { presence, index: node.meta().update_index, lock: node.is_lock() };
        }
        KeyState { presence: Presence::NotExists, index: tree.nearest(key).meta().update_index, lock: false }
    }
}

/// A replica, as watches see it.
pub trait Source: Send + Sync {
    /// The current state of a key. Returns `None` while the tree is being replaced; [`Hub::reset`] then marks all state
    /// watches again.
    fn state(&self, key: &[u8]) -> Option<KeyState>;
    /// Time since the replica last heard from its leader, or as leader from a quorum.
    fn lag(&self) -> Duration;
    /// Distinguishes the group from earlier groups with the same id.
    fn generation(&self) -> u64;
}
