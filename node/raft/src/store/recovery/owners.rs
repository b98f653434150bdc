//! Whether the owners of restored locks and temporary nodes can reach them. Until then, their TTLs do not start.

use crate::store::Store;
use crate::store::keyspaces::shards;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::keyspace::State;
use dtkv_node_base::storage_v1::Descriptor;
use std::sync::Arc;

impl Store {
    /// Returns a function that says whether this node serves the group to the clients of its previous generation.
    pub(in crate::store) fn admits_owners(&self, group: &Descriptor) -> Box<dyn Fn() -> bool + Send + Sync> {
        let store = Arc::downgrade(&self.0);
        let id = group.group_id;
        let is_shard = shards::is_of_keyspaces(id, &group.layout_hash) && numbers_of(id).is_some();
        Box::new(move || {
            let Some(store) = store.upgrade().map(Store) else { return false };
            let is_listed =
                || store.catalog().of_group(id).is_some_and(|entry| entry.state() == State::Ready);
            store.clusters_to_replace().is_empty() && (!is_shard || is_listed())
        })
    }
}
