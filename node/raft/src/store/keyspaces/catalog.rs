//! This node's copy of the catalog. It is on disk, so that keyspaces are served while the catalog has no quorum.

use crate::store::admin::io_failure;
use crate::store::{Store, records};
use dtkv_contract::keyspace::SHARDS_MAX;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::Keyspace;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::storage_v1::CatalogCopy;
use prost::Message;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The catalog at one index.
#[derive(Default)]
pub struct Catalog {
    /// Of its group; 0 if this node has no copy.
    pub generation: u64,
    /// Index of its last change.
    pub index: u64,
    /// The highest number that a keyspace has had.
    pub last_number: u32,
    by_name: BTreeMap<String, Arc<Keyspace>>,
    by_number: FxHashMap<u32, Arc<Keyspace>>,
}

impl Catalog {
    pub(in crate::store) fn read(
        CatalogCopy { generation, index, last_number, entries }: CatalogCopy,
    ) -> Catalog {
        let mut catalog = Catalog { generation, index, last_number, ..Catalog::default() };
        for entry in entries {
            let Some(keyspace) = Keyspace::decode(&entry[..]).ok().filter(Keyspace::is_valid).map(Arc::new)
            else {
                tracing::error!(index, "ignoring an entry of the catalog that is not a valid keyspace");
                continue;
            };
            catalog.by_number.insert(keyspace.number, keyspace.clone());
            catalog.by_name.insert(keyspace.name.clone(), keyspace);
        }
        catalog
    }

    /// As another node gets it.
    pub fn to_copy(&self) -> CatalogCopy {
        let Catalog { generation, index, last_number, .. } = *self;
        let entries = self.all().map(|keyspace| keyspace.encode_to_vec()).collect();
        CatalogCopy { generation, index, last_number, entries }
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

impl Store {
    /// This node's copy of the catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.0.catalog.read().clone()
    }

    /// An entry with the shards that it has by now. The catalog may be unable to record a split.
    pub fn current_map(&self, entry: &Arc<Keyspace>) -> Arc<Keyspace> {
        match self.0.announced_shards.read().get(&entry.number) {
            Some(shards) if *shards > entry.shards => Arc::new(entry.grown_to(*shards)),
            _ => entry.clone(),
        }
    }

    /// Notes that the keyspace with this number has at least so many shards.
    pub fn note_shards(&self, number: u32, shards: u32) {
        let catalog = self.catalog();
        let mut announced = self.0.announced_shards.write();
        announced.retain(|number, _| *number > catalog.last_number || catalog.by_number.contains_key(number));
        let known = announced.entry(number).or_default();
        *known = shards.min(SHARDS_MAX).max(*known);
    }

    /// Replaces the copy. Callers take turns. The new one is used at once, so that a slow disk delays no quota.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn save_catalog(&self, copy: CatalogCopy) -> Result<(), Failure> {
        let (op, catalog) = (records::catalog_op(&copy), Arc::new(Catalog::read(copy)));
        *self.0.catalog.write() = catalog;
        self.0.engine.write(vec![op]).await.map_err(io_failure)
    }
}
