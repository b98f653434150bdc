//! This node's copy of the catalog. It is on disk, so that keyspaces are served while the catalog has no quorum.

use crate::store::admin::io_failure;
use crate::store::{Store, records};
use dtkv_contract::keyspace::SHARDS_MAX;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::{HistoryLimits, Keyspace, KeyspaceReplicas, RateLimits};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::storage_v1::CatalogCopy;
use prost::Message;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The catalog at one index.
#[derive(Default)]
pub struct Catalog {
    /// The generation of the catalog's group; 0 if this node has no copy.
    pub generation: u64,
    /// Index of its last change.
    pub index: u64,
    /// The highest number that a keyspace has had.
    pub last_number: u32,
    /// False if the copy was made by 0.25.0 or earlier. Its rate limits and replica counts are then the last ones that this
    /// node has known.
    pub has_rate_limits: bool,
    rate_limits: BTreeMap<u32, RateLimits>,
    replica_counts: BTreeMap<u32, KeyspaceReplicas>,
    outdated_histories: BTreeSet<u32>,
    by_name: BTreeMap<String, Arc<Keyspace>>,
    by_number: FxHashMap<u32, Arc<Keyspace>>,
}

impl Catalog {
    pub(in crate::store) fn read(copy: CatalogCopy) -> Catalog {
        let CatalogCopy { generation, index, last_number, has_rate_limits, .. } = copy;
        let mut catalog = Catalog { generation, index, last_number, has_rate_limits, ..Catalog::default() };
        for entry in copy.entries {
            let Some(keyspace) = Keyspace::decode(&entry[..]).ok().filter(Keyspace::is_valid).map(Arc::new)
            else {
                tracing::error!(index, "ignoring an entry of the catalog that is not a valid keyspace");
                continue;
            };
            catalog.by_number.insert(keyspace.number, keyspace.clone());
            catalog.by_name.insert(keyspace.name.clone(), keyspace);
        }
        let limits = copy.rate_limits.iter().filter_map(|limits| RateLimits::decode(&limits[..]).ok());
        catalog.rate_limits = limits.map(|limits| (limits.number, limits)).collect();
        let counts = copy.replica_counts.iter().filter_map(|count| KeyspaceReplicas::decode(&count[..]).ok());
        catalog.replica_counts = counts.map(|count| (count.number, count)).collect();
        catalog.outdated_histories = copy.outdated_histories.into_iter().collect();
        catalog
    }

    /// The form in which the catalog is stored and sent to other nodes.
    pub fn to_copy(&self) -> CatalogCopy {
        let Catalog { generation, index, last_number, has_rate_limits, .. } = *self;
        let entries = self.all().map(|keyspace| keyspace.encode_to_vec()).collect();
        let rate_limits = self.all_rate_limits().map(|limits| limits.encode_to_vec()).collect();
        let replica_counts = self.replica_counts().map(|count| count.encode_to_vec()).collect();
        let outdated_histories = self.outdated_histories.iter().copied().collect();
        CatalogCopy {
            generation,
            index,
            last_number,
            entries,
            rate_limits,
            has_rate_limits,
            replica_counts,
            outdated_histories,
        }
    }

    /// Marks the history limits that a new generation has lowered, until their entry gets others. A revived catalog may
    /// have lost the write that raised them.
    fn with_outdated_histories(&self, mut copy: CatalogCopy) -> CatalogCopy {
        let is_new_generation = copy.generation != self.generation;
        let outdated_number = |entry: &Vec<u8>| {
            let entry = Keyspace::decode(&entry[..]).ok()?;
            let limits = entry.history_in_effect()?;
            let known = self.by_number.get(&entry.number)?.history_in_effect()?;
            let stays_outdated = limits == known && self.outdated_histories.contains(&entry.number);
            (stays_outdated || is_new_generation && lowers(&limits, &known)).then_some(entry.number)
        };
        copy.outdated_histories.extend(copy.entries.iter().filter_map(outdated_number));
        copy
    }

    /// Whether the history limits of an entry are outdated, and would erase changes in a shard with the `present` ones.
    pub fn would_erase_history(&self, entry: &Keyspace, present: &HistoryLimits) -> bool {
        self.outdated_histories.contains(&entry.number)
            && entry.history_in_effect().is_some_and(|limits| lowers(&limits, present))
    }

    /// Fills in the known rate limits and replica counts if a copy lacks them, so that a node of 0.25.0 cannot erase
    /// them.
    fn completed(&self, copy: CatalogCopy) -> CatalogCopy {
        if copy.has_rate_limits {
            return copy;
        }
        let known_number = |entry: &Vec<u8>| {
            let keyspace = Keyspace::decode(&entry[..]).ok()?;
            // After a restore, a number may belong to another keyspace.
            (self.named(&keyspace.name)?.number == keyspace.number).then_some(keyspace.number)
        };
        let numbers: Vec<u32> = copy.entries.iter().filter_map(known_number).collect();
        let limits = numbers.iter().filter_map(|number| self.rate_limits.get(number));
        let counts = numbers.iter().filter_map(|number| self.replica_counts.get(number));
        CatalogCopy {
            rate_limits: limits.map(RateLimits::encode_to_vec).collect(),
            replica_counts: counts.map(KeyspaceReplicas::encode_to_vec).collect(),
            ..copy
        }
    }

    /// The rate limits of the keyspace with this number; zeros if it has none.
    pub fn rate_limits(&self, number: u32) -> RateLimits {
        self.rate_limits.get(&number).copied().unwrap_or_default()
    }

    /// The rate limits of the keyspaces that have any.
    pub fn all_rate_limits(&self) -> impl Iterator<Item = RateLimits> {
        self.rate_limits.values().copied()
    }

    /// The replica count of the keyspace with this number, if one was requested.
    pub fn replica_count(&self, number: u32) -> Option<KeyspaceReplicas> {
        self.replica_counts.get(&number).copied()
    }

    /// The replica counts that were requested.
    pub fn replica_counts(&self) -> impl Iterator<Item = KeyspaceReplicas> {
        self.replica_counts.values().copied()
    }

    /// Whether this node has ever read the catalog.
    pub fn exists(&self) -> bool {
        self.generation != 0
    }

    /// Every keyspace, sorted by name.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Keyspace>> {
        self.by_name.values()
    }

    /// The keyspace with this name, in any state.
    pub fn named(&self, name: &str) -> Option<&Arc<Keyspace>> {
        self.by_name.get(name)
    }

    /// The keyspace of which this group is a shard, or may become one.
    pub fn of_group(&self, id: u32) -> Option<&Arc<Keyspace>> {
        self.by_number.get(&numbers_of(id)?.0)
    }
}

fn lowers(new: &HistoryLimits, old: &HistoryLimits) -> bool {
    new.age_ms < old.age_ms || new.size_bytes < old.size_bytes
}

impl Store {
    /// This node's copy of the catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.0.catalog.read().clone()
    }

    /// A catalog entry, extended by the shards that splits have announced since. The catalog may be unable to record a
    /// split.
    pub fn current_map(&self, entry: &Arc<Keyspace>) -> Arc<Keyspace> {
        match self.0.announced_shards.read().get(&entry.number) {
            Some(shards) if *shards > entry.shards => Arc::new(entry.grown_to(*shards)),
            _ => entry.clone(),
        }
    }

    /// Records that the keyspace with this number has at least so many shards.
    pub fn record_shard_count(&self, number: u32, shards: u32) {
        let catalog = self.catalog();
        let mut announced = self.0.announced_shards.write();
        announced.retain(|number, _| *number > catalog.last_number || catalog.by_number.contains_key(number));
        let known = announced.entry(number).or_default();
        *known = shards.min(SHARDS_MAX).max(*known);
    }

    /// Replaces the copy. Calls must not overlap. The new copy is used, and `on_use` is called, before it is durable,
    /// so that a slow disk delays no quota or rate limit.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn save_catalog(&self, copy: CatalogCopy, on_use: impl FnOnce()) -> Result<(), Failure> {
        let known = self.catalog();
        let copy = known.with_outdated_histories(known.completed(copy));
        let op = records::catalog_op(&copy);
        let catalog = Arc::new(Catalog::read(copy));
        *self.0.catalog.write() = catalog;
        on_use();
        self.0.engine.write(vec![op]).await.map_err(io_failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_that_a_new_generation_has_lowered_stay_outdated_through_restarts_until_they_change() {
        let entry = |age_ms| Keyspace {
            name: "carts".to_owned(),
            number: 1,
            shards: 1,
            history: Some(HistoryLimits { age_ms, ..HistoryLimits::default() }),
            ..Keyspace::default()
        };
        let present = entry(30_000).history_in_effect().unwrap();
        let mut stored = CatalogCopy::default();
        let mut erases = |generation, age_ms| {
            let entries = vec![entry(age_ms).encode_to_vec()];
            let copy = CatalogCopy { generation, entries, ..CatalogCopy::default() };
            stored = Catalog::read(stored.clone()).with_outdated_histories(copy);
            Catalog::read(stored.clone()).would_erase_history(&entry(age_ms), &present)
        };
        assert!(!erases(1, 30_000) && !erases(1, 1_000) && !erases(2, 1_000) && !erases(2, 30_000));
        assert!(erases(3, 1_000) && erases(3, 1_000));
        assert!(!erases(3, 2_000) && !erases(3, 1_000));
    }

    #[test]
    fn only_a_complete_copy_changes_the_rate_limits_and_the_replica_count() {
        let count = KeyspaceReplicas { number: 1, replicas: 5, revision: 0 };
        let limits = RateLimits { number: 1, operations_per_second: 10, bytes_per_second: 0 };
        let entry = |name: &str| Keyspace { name: name.to_owned(), number: 1, ..Keyspace::default() };
        let known = Catalog {
            rate_limits: [(1, limits)].into(),
            replica_counts: [(1, count)].into(),
            by_name: [("carts".to_owned(), Arc::new(entry("carts")))].into(),
            ..Catalog::default()
        };
        let after = |name: &str, has_rate_limits| {
            let entries = vec![entry(name).encode_to_vec()];
            let copy = known.completed(CatalogCopy { entries, has_rate_limits, ..CatalogCopy::default() });
            let saved = Catalog::read(Catalog::read(copy).to_copy());
            (saved.rate_limits(1), saved.replica_count(1), saved.has_rate_limits)
        };
        assert_eq!(after("carts", false), (limits, Some(count), false));
        assert_eq!(after("carts", true), (RateLimits::default(), None, true));
        assert_eq!(after("other", false), (RateLimits::default(), None, false));
    }
}
