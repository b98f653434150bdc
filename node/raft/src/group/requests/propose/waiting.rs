//! A frame between its arrival and its answer.

use crate::group::requests::reply::ReplySlot;
use bytes::Bytes;
use dtkv_contract::packed::{self, Kind};
use dtkv_node_base::peer_v1::ShardNote;
use std::time::{Duration, Instant};

/// A frame with at least this many operations or bytes becomes an entry of its own.
pub(super) const DIRECT_OPS_MIN: u32 = 32;
const DIRECT_BYTES_MIN: usize = 16 << 10;

pub(super) struct Waiting {
    pub ops: Bytes,
    pub count: u32,
    pub deadline: Instant,
    pub arrived_at: Instant,
    pub reply: ReplySlot,
    pub shard: Option<ShardNote>,
}

impl Waiting {
    pub fn is_large(&self) -> bool {
        self.count >= DIRECT_OPS_MIN || self.ops.len() >= DIRECT_BYTES_MIN
    }

    /// The encoded author, if the shard may keep a journal.
    pub fn author(&self) -> Option<&Bytes> {
        Some(&self.shard.as_ref()?.authors.first()?.author)
    }

    /// The bytes that the frame adds to an entry.
    pub fn bytes(&self) -> usize {
        self.ops.len() + self.author().map_or(0, Bytes::len)
    }

    /// Whether both frames have the same shard metadata, apart from their authors.
    pub fn has_same_note(&self, other: &Waiting) -> bool {
        fn common(note: &ShardNote) -> (u32, &Bytes, bool, &Bytes) {
            let ShardNote { level, definition, is_split_step, authors: _, journal_step } = note;
            (*level, definition, *is_split_step, journal_step)
        }
        self.shard.as_ref().map(common) == other.shard.as_ref().map(common)
    }

    /// Whether the frame has waited for half of its timeout, and too little is left for a commit that takes about
    /// `commit_time`.
    pub fn is_hopeless(&self, commit_time: Duration, now: Instant) -> bool {
        let left = self.deadline.saturating_duration_since(now);
        left < 2 * commit_time && self.arrived_at + left <= now
    }

    pub fn is_expiry(&self) -> bool {
        packed::ops(&self.ops).flatten().next().is_some_and(|op| op.kind == Kind::Expire)
    }
}

/// A frame whose deadline is now, and whose answer is dropped.
#[cfg(test)]
pub(super) fn waiting(count: u32, bytes: usize) -> Waiting {
    let reply = ReplySlot::new(Box::new(|_| {}));
    Waiting {
        ops: Bytes::from(vec![0; bytes]),
        count,
        deadline: dtkv_node_base::clock::now(),
        arrived_at: dtkv_node_base::clock::now(),
        reply,
        shard: None,
    }
}
