//! A snapshot of a group, as openraft passes it around: a handle on records, not bytes.

use crate::group::consensus::types::SnapshotMeta;
use crate::group::storage::stored_state::Database;
use dtkv_node_base::tally::Tally;
use futures::future::BoxFuture;
use std::fmt;

/// Records of one group's state (key and record bytes), in key order.
pub type Records = Box<dyn Iterator<Item = std::io::Result<(Box<[u8]>, Box<[u8]>)>> + Send>;

/// openraft's `SnapshotData`.
pub enum SnapshotHandle {
    /// A checkpoint was written. There is nothing to read.
    Checkpointed,
    /// To be sent to a follower: a consistent view of the last checkpoint, and about how much memory the state takes.
    Outgoing(Records, u64),
    /// To be sent, but a checkpoint is being written. Resolves to a snapshot after that, which may have more entries.
    Deferred(BoxFuture<'static, std::io::Result<Option<(SnapshotMeta, SnapshotHandle)>>>),
    /// Received from a leader.
    Received(Received),
}

/// Records that were stored under an epoch of their own, and read back.
#[derive(Clone, Copy, Debug)]
pub struct Received {
    pub epoch: u64,
    pub database: Database,
    pub tally: Tally,
}

impl fmt::Debug for SnapshotHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotHandle::Checkpointed => f.write_str("Checkpointed"),
            SnapshotHandle::Outgoing(..) => f.write_str("Outgoing"),
            SnapshotHandle::Deferred(_) => f.write_str("Deferred"),
            SnapshotHandle::Received(Received { epoch, .. }) => write!(f, "Received(epoch {epoch})"),
        }
    }
}
