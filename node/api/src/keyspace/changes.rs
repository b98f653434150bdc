//! Merges the shards' lists of changes into pages, the newest first. It does no I/O.
//!
//! Times are estimates, which a corrected clock changes between two pages. So times only order the rows of a page, and the
//! continuation has a log index for each shard. Both halves of a split continue the log of their parent, and so inherit
//! its index.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use dtkv_contract::history::PAGE_ITEMS_MAX;
use dtkv_contract::limits::LIST_BYTES_MAX;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::{KeyChange, Keyspace, ListChangesRequest, Shard};
use dtkv_node_base::failure::Failure;
use dtkv_node_machine::journal::Paged;
use prost::Message;
use std::collections::BTreeMap;

/// The [position](Paged::position) of a change begins with its time and its index, both inverted. Its key follows.
const POINT_BYTES: usize = 16;
/// Separates the last position from the [`Cursor`] in a continuation. No key has these bytes, and they sort before every
/// key that follows. So to a shard, the whole is still that position.
const SEPARATOR: [u8; 2] = [0, 1];

/// Where a list continues.
#[derive(Clone, PartialEq, Message)]
struct Cursor {
    /// Only the shards that have more changes.
    #[prost(message, repeated, tag = "1")]
    shards: Vec<Remainder>,
    /// The latest horizon, since a shard that has no more changes is not asked again.
    #[prost(uint64, tag = "2")]
    horizon_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Remainder {
    #[prost(uint32, tag = "1")]
    shard: u32,
    #[prost(uint32, tag = "2")]
    level: u32,
    /// The newest entry that has not been listed whole.
    #[prost(uint64, tag = "3")]
    index: u64,
    /// Whether the page has ended within that entry, at the key of the last position. Shards can share a time and an
    /// index, so that may hold for several.
    #[prost(bool, tag = "4")]
    is_begun: bool,
}

/// The place of a change in a page.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The position, but with the first time of all if the entry is begun. That finishes such entries before others can
    /// begin, so one key suffices for all shards.
    order: Vec<u8>,
    position: Bytes,
}

impl Rank {
    fn point(&self) -> [u8; POINT_BYTES] {
        self.order.first_chunk().copied().unwrap_or_default()
    }
}

fn index_in(position: &[u8]) -> u64 {
    !(u128::from_be_bytes(position.first_chunk().copied().unwrap_or_default()) as u64)
}

/// One page in the making.
pub(super) struct ChangeMerge<'a> {
    keyspace: &'a Keyspace,
    /// The position at which the previous page has ended.
    after: Bytes,
    /// `None` for the first page, which may begin at a time.
    cursor: Option<Cursor>,
    rows_max: usize,
    rows: BTreeMap<Rank, (u32, KeyChange)>,
    bytes: usize,
    /// The last place up to which the changes of all shards are known and fit.
    end: Option<Rank>,
    /// By shard: the time and index of its first change that may be missing from this page.
    remainders: BTreeMap<u32, [u8; POINT_BYTES]>,
}

impl<'a> ChangeMerge<'a> {
    pub fn new(keyspace: &'a Keyspace, continuation: &Bytes, limit: u32) -> Result<ChangeMerge<'a>, Failure> {
        let key = continuation.get(POINT_BYTES..).unwrap_or_default();
        let key_bytes = key.windows(SEPARATOR.len()).position(|bytes| bytes == SEPARATOR);
        let after = continuation.slice(..key_bytes.map_or(continuation.len(), |bytes| POINT_BYTES + bytes));
        let cursor = key_bytes.map(|bytes| Cursor::decode(&key[bytes + SEPARATOR.len()..])).transpose();
        let damaged = "the continuation is damaged; send that of the previous page";
        let cursor = cursor.map_err(|_| Failure::invalid(damaged).in_field("continuation"))?;
        let is_known = |at: &Remainder| at.shard < keyspace.shards && at.level <= keyspace.level(at.shard);
        if cursor.as_ref().is_some_and(|cursor| !cursor.shards.iter().all(is_known)) {
            return Err(Failure::new(
                Reason::WrongShard,
                "the continuation names a shard that this node does not know",
            ));
        }
        let rows_max = if limit == 0 { PAGE_ITEMS_MAX } else { PAGE_ITEMS_MAX.min(limit as usize) };
        let (rows, remainders) = Default::default();
        Ok(ChangeMerge { keyspace, after, cursor, rows_max, rows, bytes: 0, end: None, remainders })
    }

    /// The horizon that the previous page had.
    pub fn horizon_ms(&self) -> u64 {
        self.cursor.as_ref().map_or(0, |cursor| cursor.horizon_ms)
    }

    /// The request for one shard. `None` if it has no more changes.
    pub fn request_for(&self, shard: u32, request: &ListChangesRequest) -> Option<ListChangesRequest> {
        if self.cursor.is_none() {
            return Some(request.clone());
        }
        let remainder = self.remainder_of(&self.keyspace.shard(shard))?;
        let continuation = if remainder.is_begun { self.after.clone() } else { Bytes::new() };
        Some(ListChangesRequest { continuation, index_max: remainder.index, ..request.clone() })
    }

    fn remainder_of(&self, shard: &Shard) -> Option<Remainder> {
        let is_ancestor =
            |at: &Remainder| at.level <= shard.level && shard.ancestor(at.level).number == at.shard;
        self.cursor.as_ref()?.shards.iter().copied().find(is_ancestor)
    }

    /// Adds the page that a shard has returned.
    pub fn add(&mut self, shard: u32, changes: Vec<KeyChange>, next: Bytes) {
        let begun =
            self.remainder_of(&self.keyspace.shard(shard)).filter(|at| at.is_begun).map(|at| at.index);
        let rank = |position: Bytes| {
            let mut order = position.to_vec();
            if begun == Some(index_in(&position)) {
                order[..size_of::<u64>()].fill(0);
            }
            Rank { order, position }
        };
        if next.len() >= POINT_BYTES {
            let next = rank(next);
            self.remainders.insert(shard, next.point());
            self.end = self.end.take().into_iter().chain([next]).min();
        }
        for change in changes {
            self.bytes += change.encoded_len();
            self.rows.insert(rank(change.position()), (shard, change));
        }
        self.trim();
    }

    /// Leaves the changes after the end, and those that do not fit, to the next page.
    fn trim(&mut self) {
        while self.rows.last_key_value().zip(self.end.as_ref()).is_some_and(|((last, _), end)| last > end) {
            self.drop_last();
        }
        while self.rows.len() > self.rows_max || self.rows.len() > 1 && self.bytes > LIST_BYTES_MAX {
            self.drop_last();
            self.end = self.rows.last_key_value().map(|(last, _)| last.clone());
        }
    }

    fn drop_last(&mut self) {
        if let Some((rank, (shard, change))) = self.rows.pop_last() {
            self.bytes -= change.encoded_len();
            self.remainders.insert(shard, rank.point());
        }
    }

    /// Returns the changes, and the continuation.
    pub fn finish(self, horizon_ms: u64) -> (Vec<KeyChange>, Bytes) {
        let changes = self.rows.into_values().map(|(_, change)| change).collect();
        let Some(end) = self.end else { return (changes, Bytes::new()) };
        let remainder = |(shard, point): (u32, [u8; POINT_BYTES])| Remainder {
            shard,
            level: self.keyspace.level(shard),
            index: index_in(&point),
            is_begun: point == end.point(),
        };
        let cursor = Cursor { shards: self.remainders.into_iter().map(remainder).collect(), horizon_ms };
        (changes, [&end.position[..], &SEPARATOR, &cursor.encode_to_vec()].concat().into())
    }
}
