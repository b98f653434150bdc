//! Keyspaces: their names and limits, and the shard map, which assigns keys to shards by linear hashing. `Keyspace` in
//! `admin.proto` describes the map.

#[doc(hidden)]
pub mod catalog;
#[doc(hidden)]
pub mod cursor;
pub mod partition;
mod rate_limits;
mod replicas;
mod split;
#[cfg(test)]
mod tests;

use crate::v1::{Keyspace, Shard};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Maximum length of a name.
pub const NAME_BYTES_MAX: usize = 128;
/// Maximum keyspaces in a cluster.
pub const KEYSPACES_MAX: usize = 1_024;
/// Maximum shards of one keyspace.
pub const SHARDS_MAX: u32 = 64;
/// Maximum shards of all keyspaces together.
pub const CLUSTER_SHARDS_MAX: u32 = 4_096;
/// Maximum segments of a partition.
pub const PARTITION_DEPTH_MAX: u32 = 8;
/// Highest number of a keyspace, and so the most that can ever be created in a cluster.
pub const NUMBER_MAX: u32 = 1_000_000;
/// The group of the catalog. Once it exists, all higher ids are for shards.
pub const CATALOG_GROUP: u32 = 1_000_000_000;
/// All nodes must know this data format before the first keyspace is created.
pub const DATA_FORMAT: u32 = 7;
/// All nodes must know this data format before a shard splits.
pub const SPLIT_DATA_FORMAT: u32 = 9;
/// Takes the place of the backup in the origin of an empty shard that has replaced a lost one.
pub const GIVEN_UP: &str = "given-up";

const IDS_PER_KEYSPACE: u32 = 1_000;

/// Checks the name of a keyspace.
///
/// # Errors
/// The rule for names.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let has_plain_ends = name.starts_with(is_plain) && name.ends_with(is_plain);
    if has_plain_ends && name.len() <= NAME_BYTES_MAX && name.chars().all(|c| is_plain(c) || "-.".contains(c))
    {
        return Ok(());
    }
    Err(format!(
        "{:?} is not a valid name for a keyspace; use 1 to {NAME_BYTES_MAX} lower-case letters, digits, `-` and `.`, \
         with a letter or digit at both ends",
        &name[..name.floor_char_boundary(2 * NAME_BYTES_MAX)]
    ))
}

/// Checks the shape of a new keyspace.
///
/// # Errors
/// The rule that it breaks.
pub fn check_shape(partition_depth: u32, shards: u32) -> Result<(), String> {
    if !(1..=SHARDS_MAX).contains(&shards) {
        return Err(format!("a keyspace has 1 to {SHARDS_MAX} shards, not {shards}"));
    }
    if partition_depth > PARTITION_DEPTH_MAX {
        return Err(format!("the partition depth is at most {PARTITION_DEPTH_MAX}, not {partition_depth}"));
    }
    if partition_depth == 0 && shards > 1 {
        return Err(format!(
            "{shards} shards need a partition depth: the number of leading segments that keep keys together, like 2 for \
             cart.alice.book and cart.alice.pen"
        ));
    }
    Ok(())
}

/// The numbers of the keyspace and of the shard that would have this group id.
pub fn numbers_of(group_id: u32) -> Option<(u32, u32)> {
    let offset = group_id.checked_sub(CATALOG_GROUP)?;
    let keyspace = offset / IDS_PER_KEYSPACE;
    let shard = offset % IDS_PER_KEYSPACE;
    ((1..=NUMBER_MAX).contains(&keyspace) && shard < SHARDS_MAX).then_some((keyspace, shard))
}

/// The split level that `stamp` assumes, if it is for the same keyspace as the stamp `own`.
#[inline]
pub fn level_in(stamp: u64, own: u64) -> Option<u32> {
    (stamp >> 7 == own >> 7).then_some((stamp & 0x7F) as u32)
}

fn stamp(name: &str, partition_depth: u32, level: u32) -> u64 {
    xxh3_64_with_seed(name.as_bytes(), partition_depth.into()) & !0xFF | 0x80 | u64::from(level)
}

impl Keyspace {
    /// Whether name, number, depth and shards are within their limits. The other methods rely on that.
    pub fn is_valid(&self) -> bool {
        (1..=NUMBER_MAX).contains(&self.number)
            && (1..=SHARDS_MAX).contains(&self.shards)
            && self.shard(0).is_valid()
    }

    /// The number of the shard that has this key; None if the key is above the partitions, that is, has fewer segments
    /// than the partition depth.
    #[inline]
    pub fn shard_of(&self, key: &[u8]) -> Option<u32> {
        let partition = partition::of(key, self.partition_depth)?;
        if self.shards <= 1 {
            return Some(0);
        }
        let slots = self.shards.next_power_of_two();
        let slot = xxh3_64(partition) as u32 & (slots - 1);
        Some(if slot < self.shards { slot } else { slot - slots / 2 })
    }

    /// The group id of a shard.
    #[inline]
    pub fn group_id(&self, shard: u32) -> u32 {
        CATALOG_GROUP + IDS_PER_KEYSPACE * self.number + shard
    }

    /// The group ids of all shards.
    pub fn group_ids(&self) -> std::ops::Range<u32> {
        self.group_id(0)..self.group_id(self.shards)
    }

    /// Describes the shard with this number, according to this map.
    pub fn shard(&self, number: u32) -> Shard {
        Shard {
            keyspace: self.name.clone(),
            partition_depth: self.partition_depth,
            number,
            level: self.level(number),
        }
    }

    /// The stamp for requests to a shard. It encodes the keyspace and the level that the client assumes, so that the
    /// shard can detect a stale map.
    pub fn stamp(&self, shard: u32) -> u64 {
        stamp(&self.name, self.partition_depth, self.level(shard))
    }

    /// The number of bits that the hashes of a shard's partitions have in common.
    pub fn level(&self, shard: u32) -> u32 {
        let slots = self.shards.next_power_of_two();
        let has_both_halves = shard < slots / 2 && shard + slots / 2 >= self.shards;
        slots.ilog2() - u32::from(has_both_halves)
    }
}

impl Shard {
    /// The number of values of [`Shard::hash_bucket`].
    pub const HASH_BUCKETS: usize = 8;

    /// Whether some keyspace can have such a shard. The other methods rely on that.
    pub fn is_valid(&self) -> bool {
        let slots = 1_u32.checked_shl(self.level).unwrap_or(0);
        check_name(&self.keyspace).is_ok()
            && check_shape(self.partition_depth, slots).is_ok()
            && self.number < slots
    }

    /// Whether this shard has the partition.
    #[inline]
    pub fn has(&self, partition: &[u8]) -> bool {
        self.level == 0 || xxh3_64(partition) as u32 & ((1 << self.level) - 1) == self.number
    }

    /// Where the next three splits put a partition of this shard, from 0 to 7: the next three bits of its hash. The next
    /// split moves the odd buckets. It is the index in `GroupStatus.bytes_by_hash`.
    pub fn hash_bucket(&self, partition: &[u8]) -> usize {
        (xxh3_64(partition) as u32 >> self.level) as usize % Shard::HASH_BUCKETS
    }

    /// The stamp that requests carry if their map is current for this shard.
    pub fn stamp(&self) -> u64 {
        stamp(&self.keyspace, self.partition_depth, self.level)
    }
}
