//! Moves this node on to the newest data format as soon as all nodes of its cluster know it. Until then, an upgrade of the
//! cluster can be taken back.

use crate::keyspace::FORMAT_VERSION;
use crate::store::{Inner, Store};
use std::sync::Weak;

/// Runs until the node writes the newest format.
pub(super) async fn run(store: Weak<Inner>) {
    let Some(interval) = store.upgrade().map(|inner| inner.options.roll_call.interval) else { return };
    loop {
        tokio::time::sleep(interval).await;
        let Some(inner) = store.upgrade() else { return };
        let store = Store(inner);
        if store.0.engine.format() >= FORMAT_VERSION {
            return;
        }
        if store.all_know_newest_format().await {
            store.0.transport.set_own_format(FORMAT_VERSION);
            let engine = store.0.engine.clone();
            match tokio::task::spawn_blocking(move || engine.upgrade_format()).await {
                Ok(Ok(())) => {
                    tracing::info!(format = FORMAT_VERSION, "writing the newest data format from now on")
                }
                failed => tracing::warn!(?failed, "cannot change the data format; trying again"),
            }
        }
    }
}

impl Store {
    async fn all_know_newest_format(&self) -> bool {
        // A node that is joining has its cluster id before it knows the other nodes.
        let _changing = self.0.changing.lock().await;
        let others = self.0.transport.book().list().into_iter().filter(|entry| !entry.tombstone);
        let others = others.map(|entry| entry.node).filter(|node| *node != self.node_id());
        // Asks all of them, because the first question connects to a node.
        let outdated = others.filter(|node| self.0.transport.data_format(*node) < FORMAT_VERSION).count();
        outdated == 0 && !self.cluster_id().is_empty()
    }
}
