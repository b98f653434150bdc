//! An incremental, order-independent checksum of a set of records, by which replicas compare their states.
//!
//! The checksum is a sum, so it does not depend on the order of the records, and a checkpoint updates it from the
//! records that changed alone. It is stored and compared between releases: its definition must never change.

use crate::peer_v1 as pb;
use std::fmt;
use std::num::NonZeroU64;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The checksum of one record with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checksum(NonZeroU64);

impl Checksum {
    /// The checksum of a record.
    #[inline]
    pub fn of(key: &[u8], record: &[u8]) -> Checksum {
        Checksum(NonZeroU64::new(xxh3_64_with_seed(key, xxh3_64(record))).unwrap_or(NonZeroU64::MIN))
    }
}

/// The number of records in a set, and the sum of their checksums.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tally {
    records: u64,
    checksum: u64,
}

impl Tally {
    /// Counts a record.
    #[inline]
    pub fn add(&mut self, key: &[u8], record: &[u8]) {
        self.replace(None, Some(Checksum::of(key, record)));
    }

    /// Counts one record in place of another. None stands for no record.
    #[inline]
    pub fn replace(&mut self, old: Option<Checksum>, new: Option<Checksum>) {
        let sum = |checksum: Option<Checksum>| checksum.map_or(0, |checksum| checksum.0.get());
        self.records = self.records + u64::from(new.is_some()) - u64::from(old.is_some());
        self.checksum = self.checksum.wrapping_add(sum(new)).wrapping_sub(sum(old));
    }
}

impl std::ops::Add for Tally {
    type Output = Tally;

    fn add(self, other: Tally) -> Tally {
        Tally { records: self.records + other.records, checksum: self.checksum.wrapping_add(other.checksum) }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records with checksum {:016x}", self.records, self.checksum)
    }
}

impl From<pb::Tally> for Tally {
    fn from(pb::Tally { records, checksum }: pb::Tally) -> Tally {
        Tally { records, checksum }
    }
}

impl From<Tally> for pb::Tally {
    fn from(Tally { records, checksum }: Tally) -> pb::Tally {
        pb::Tally { records, checksum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(records: &[(&str, &str)]) -> Tally {
        let mut tally = Tally::default();
        records.iter().for_each(|(key, record)| tally.add(key.as_bytes(), record.as_bytes()));
        tally
    }

    #[test]
    fn the_definition_stays_as_it_is() {
        assert_eq!(of(&[("a", "1"), ("", "root")]).to_string(), "2 records with checksum 75aae869395ac7c3");
    }

    #[test]
    fn order_does_not_count_but_every_byte_and_its_key_do() {
        let tally = of(&[("a", "1"), ("b", "2")]);
        assert_eq!(tally, of(&[("b", "2"), ("a", "1")]));
        for other in [[("a", "2"), ("b", "1")], [("a", "1"), ("c", "2")], [("a1", ""), ("b", "2")]] {
            assert_ne!(tally, of(&other), "{other:?}");
        }
    }
}
