//! Shard splits by linear hashing. Shards are added in the order of their numbers, so the shard count describes the
//! whole map.

use super::{SHARDS_MAX, partition};
use crate::v1::{Keyspace, Shard, Split};
use std::ops::Range;

impl Keyspace {
    /// The split in progress.
    pub fn split(&self) -> Option<&Split> {
        self.growth.as_ref()?.split.as_ref().filter(|split| (1..SHARDS_MAX).contains(&split.shard))
    }

    /// The number of shards, including one that a split is creating.
    pub fn shards_with_split(&self) -> u32 {
        self.split().map_or(0, |split| split.shard + 1).max(self.shards)
    }

    /// A readable explanation of why the keyspace is splitting, last split, or does not split.
    pub fn growth_note(&self) -> Option<String> {
        let growth = self.growth.as_ref()?;
        let state = match &growth.split {
            Some(_) => "a split is in progress".to_owned(),
            None if growth.failure.is_empty() => String::new(),
            None => format!("the last split was undone: {}", growth.failure),
        };
        let names = Vec::from_iter(growth.partition.lines().map(|name| format!("{name:?}")));
        let partition = match &names[..] {
            [] => String::new(),
            [name] => format!("it is {name}"),
            _ => format!("they are {}", names.join(", ")),
        };
        let parts = Vec::from_iter(
            [&growth.note[..], &partition, &state].into_iter().filter(|part| !part.is_empty()),
        );
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// A copy without the names of partitions, for callers that may not see any keys.
    #[must_use]
    pub fn without_keys(&self) -> Keyspace {
        let mut entry = self.clone();
        entry.growth.iter_mut().for_each(|growth| growth.partition.clear());
        entry
    }

    /// The group ids of all shards that the keyspace can ever have.
    pub fn reserved_group_ids(&self) -> Range<u32> {
        self.group_id(0)..self.group_id(SHARDS_MAX)
    }

    /// A copy of the keyspace with at least this many shards.
    #[must_use]
    pub fn grown_to(&self, shards: u32) -> Keyspace {
        Keyspace { shards: self.shards.max(shards), ..self.clone() }
    }

    /// The shard that splits to create shard number `shard`, as it is before the split. The first shard has no parent.
    pub fn parent_of(&self, shard: u32) -> Option<Shard> {
        let level = shard.checked_ilog2()?;
        Some(Shard { number: shard - (1 << level), level, ..self.shard(0) })
    }
}

impl Shard {
    /// The two shards after the next split: this one, and its new child.
    pub fn halves(&self) -> [Shard; 2] {
        [self.number, self.number + (1 << self.level)].map(|number| Shard {
            number,
            level: self.level + 1,
            ..self.clone()
        })
    }

    /// The shard that held this shard's partitions at a lower level.
    #[must_use]
    pub fn ancestor(&self, level: u32) -> Shard {
        Shard { number: self.number % (1 << level), level, ..self.clone() }
    }

    /// Whether the other shard is this one, or comes from it by splits.
    pub fn covers(&self, other: &Shard) -> bool {
        self.level <= other.level && other.ancestor(self.level) == *self
    }

    /// The fewest shards that a keyspace containing this shard can have.
    pub fn implied_shards(&self) -> u32 {
        (self.number | (1 << self.level) >> 1) + 1
    }

    /// Whether a key is in a partition of another shard.
    #[inline]
    pub fn excludes(&self, key: &[u8]) -> bool {
        partition::of(key, self.partition_depth).is_some_and(|partition| !self.has(partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_split_halves_one_shard_and_leaves_the_others() {
        for shards in 1..SHARDS_MAX {
            let before = Keyspace { name: "carts".into(), partition_depth: 1, shards, ..Keyspace::default() };
            let after = before.grown_to(shards + 1);
            let parent = before.parent_of(shards).expect("a parent");
            assert_eq!(parent, before.shard(parent.number));
            assert_eq!(parent.halves(), [after.shard(parent.number), after.shard(shards)]);
            assert_eq!(parent.halves().map(|half| half.implied_shards()), [shards + 1; 2]);
            for other in (0..shards).filter(|other| *other != parent.number) {
                assert_eq!(before.shard(other), after.shard(other));
                assert!(!parent.covers(&after.shard(other)));
                assert!(after.shard(other).implied_shards() <= shards);
            }
        }
    }
}
