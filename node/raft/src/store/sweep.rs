//! Garbage collection at start: deletes the state of replicas that were destroyed shortly before a crash. Their
//! tombstones are durable at once, but the deletion of their state is not. An interrupted restore also leaves such
//! state behind.

use crate::store::{Inner, Store, records};
use dtkv_node_base::disk_format::{self, Family};
use dtkv_node_base::ids::GroupId;
use std::io;
use std::sync::Weak;

/// Runs once after the start.
pub(super) async fn run(store: Weak<Inner>) {
    let Some(inner) = store.upgrade() else { return };
    if let Err(error) = Store(inner).sweep().await {
        tracing::warn!(%error, "cannot look for the state of destroyed replicas; the next start does");
    }
}

impl Store {
    async fn sweep(&self) -> io::Result<()> {
        for tombstone in records::replica_tombstones(&self.0.engine)? {
            let group = GroupId(tombstone.group_id);
            let _changing = self.0.changing.lock().await;
            let is_restoring = self.0.restoring.lock().contains(&group);
            if !is_restoring
                && records::descriptor(&self.0.engine, group)?.is_none()
                && self.has_state(group)?
            {
                self.0.engine.destroy_state(group).await?;
            }
        }
        Ok(())
    }

    fn has_state(&self, group: GroupId) -> io::Result<bool> {
        let (from, to) = disk_format::group_state_range(group);
        Ok(self.0.engine.scan(Family::State, &from, &to).next().transpose()?.is_some())
    }
}
