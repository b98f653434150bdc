//! Attributes the deliveries of a stream to groups, for the rate limits of their keyspaces.

use super::Outbox;
use dtkv_contract::packed::delivery::deliveries;
use dtkv_node_base::ids::GroupId;
use std::collections::BTreeMap;

/// The size of a delivery for one watch, without its key and value.
const OVERHEAD_BYTES: usize = 38;

impl Outbox {
    /// The bytes of each group in deliveries that this outbox has just packed. Watches that have ended are left out.
    pub fn bytes_by_group(&self, packed: &[u8]) -> BTreeMap<GroupId, usize> {
        let state = self.state.lock();
        let mut bytes = BTreeMap::new();
        for (ids, delivery) in deliveries(packed).flatten() {
            let Some(watch) = ids.iter().find_map(|id| state.watches.get(&id)) else { continue };
            let size = OVERHEAD_BYTES + delivery.key.len() + delivery.value.len();
            *bytes.entry(watch.hub.group()).or_insert(0) += size;
        }
        bytes
    }
}
