//! The contents of the opaque cursor of `WatchKeyspace`: one position for each shard.

use super::SHARDS_MAX;
use crate::v1::WatchCursor;
use bytes::Bytes;
use prost::Message;

/// Longest encoded cursor.
pub const BYTES_MAX: usize = 48 * SHARDS_MAX as usize;

/// A position among the events of some shards.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cursor {
    /// Sorted by shard.
    #[prost(message, repeated, tag = "1")]
    pub positions: Vec<Position>,
}

/// A `WatchCursor` with its shard.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[allow(missing_docs)]
pub struct Position {
    #[prost(uint32, tag = "1")]
    pub shard: u32,
    #[prost(uint32, tag = "2")]
    pub level: u32,
    #[prost(fixed64, tag = "3")]
    pub generation: u64,
    #[prost(uint64, tag = "4")]
    pub index: u64,
    #[prost(uint32, tag = "5")]
    pub skip: u32,
}

impl Cursor {
    /// Decodes a cursor. Returns `None` if the bytes are not a valid one.
    pub fn read(bytes: &[u8]) -> Option<Cursor> {
        if bytes.len() > BYTES_MAX {
            return None;
        }
        let cursor = Cursor::decode(bytes).ok()?;
        let is_whole = |at: &Position| at.generation != 0 && at.index != 0;
        (!cursor.positions.is_empty() && cursor.positions.iter().all(is_whole)).then_some(cursor)
    }

    /// Encodes the cursor for clients.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// The position in one shard.
    pub fn position(&mut self, shard: u32) -> Option<&mut Position> {
        self.positions.iter_mut().find(|at| at.shard == shard)
    }

    /// Moves past one event, for callers that resume in the middle of a response.
    pub fn pass(&mut self, shard: u32, index: u64) {
        if let Some(at) = self.position(shard) {
            at.skip = if at.index == index { at.skip.saturating_add(1) } else { 1 };
            at.index = index;
        }
    }
}

impl Position {
    /// A position in this shard at this level.
    pub fn new(shard: u32, level: u32, WatchCursor { index, skip, generation }: WatchCursor) -> Position {
        Position { shard, level, generation, index, skip }
    }

    /// Whether two shards are the same, or one has split from the other. Both halves continue the log of their parent.
    pub fn overlaps(&self, other: &Position) -> bool {
        let common_bits = self.level.min(other.level);
        (self.shard ^ other.shard).trailing_zeros() >= common_bits
    }

    /// The cursor for a watch on this shard alone.
    pub fn in_shard(&self) -> WatchCursor {
        WatchCursor { index: self.index, skip: self.skip, generation: self.generation }
    }
}
