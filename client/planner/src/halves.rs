//! Predicts how the next splits of a keyspace divide its bytes, from the samples of its leaders.
//!
//! With linear hashing, each split of a shard moves the partitions whose hash has the next bit set. A few large
//! partitions may stay together for many splits, and the empty shards that these create never merge.

use dtkv_contract::v1::Keyspace;

/// An automatic split begins only if one of the next this many splits, itself included, divides a shard.
const SPLITS_AHEAD: u32 = 3;
/// A split divides a shard if each half has at least this percentage of its bytes.
const HALF_PERCENT_MIN: u64 = 10;
const BUCKETS: usize = 8;

/// The bytes of a shard, indexed by the next three bits of the hashes of their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashBuckets(pub [u64; BUCKETS]);

impl HashBuckets {
    /// Converts `GroupStatus.bytes_by_hash`. `None` if the leader has reported no sample.
    pub fn of(bytes: &[u64]) -> Option<HashBuckets> {
        bytes.try_into().ok().map(HashBuckets)
    }

    /// The bytes that the next split moves.
    pub fn moving_bytes(self) -> u64 {
        self.halves(0, 0)[1]
    }

    /// Whether three more splits would take a noticeable part of the bytes away from the rest.
    pub(crate) fn is_divisible(self) -> bool {
        let largest = self.0.into_iter().max().unwrap_or(0);
        is_division([largest, self.0.iter().sum::<u64>() - largest])
    }

    /// Predicts the two halves of a descendant of this shard: the one whose next `depth` hash bits are `bits`.
    fn halves(self, depth: u32, bits: u32) -> [u64; 2] {
        let mut halves = [0; 2];
        for (index, bytes) in (0_u32..).zip(self.0) {
            if index % (1 << depth) == bits {
                halves[(index >> depth) as usize % 2] += bytes;
            }
        }
        halves
    }
}

/// The shards whose samples show what the next few splits do.
pub fn sampled_shards(entry: &Keyspace) -> Vec<u32> {
    let parents = (entry.shards..entry.shards + SPLITS_AHEAD).filter_map(|child| entry.parent_of(child));
    let mut shards = Vec::from_iter(parents.map(|parent| present_ancestor(entry, parent.number)));
    shards.sort_unstable();
    shards.dedup();
    shards
}

/// Whether one of the next few splits divides a shard. A shard without a sample is assumed to divide evenly.
pub(crate) fn divides_soon(entry: &Keyspace, buckets: impl Fn(u32) -> Option<HashBuckets>) -> bool {
    let mut parents = (entry.shards..entry.shards + SPLITS_AHEAD).filter_map(|child| entry.parent_of(child));
    parents.any(|parent| {
        let present = entry.shard(present_ancestor(entry, parent.number));
        let depth = parent.level - present.level;
        let bits = parent.number >> present.level;
        buckets(present.number).is_none_or(|buckets| is_division(buckets.halves(depth, bits)))
    })
}

/// The existing shard that holds the partitions of `shard`, which may not exist yet.
fn present_ancestor(entry: &Keyspace, mut shard: u32) -> u32 {
    while let Some(parent) = entry.parent_of(shard)
        && shard >= entry.shards
    {
        shard = parent.number;
    }
    shard
}

fn is_division([one, other]: [u64; 2]) -> bool {
    let smaller = one.min(other);
    smaller > 0 && 100 * smaller >= HALF_PERCENT_MIN * (one + other)
}
