//! Remembers how far the restore of this cluster has come, and which clusters it has replaced.

use crate::store::Store;
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use prost::Message;

/// Enough for the names of all groups and keyspaces of a cluster.
const BYTES_MAX: usize = 1 << 20;

impl Store {
    /// What this node knows about the restore of its cluster.
    pub fn restore_state(&self) -> v1::RestoreState {
        self.0.identity.read().restore.clone()
    }

    /// Whether this cluster has taken over the clients of another one.
    pub fn has_replaced(&self, cluster_id: &str) -> bool {
        let identity = self.0.identity.read();
        let mut former = identity.restore.former_clusters.iter().chain([&identity.backups.restored_from]);
        !cluster_id.is_empty() && former.any(|id| id == cluster_id)
    }

    /// The clusters whose clients wait for the end of a restore.
    pub fn clusters_to_replace(&self) -> Vec<String> {
        let identity = self.0.identity.read();
        identity.restore.unfinished.iter().flat_map(|restore| restore.replaces.clone()).collect()
    }

    /// Stores the state, unless this node has its revision or a later one. Returns the state that it has then.
    ///
    /// # Errors
    /// INVALID_ARGUMENT when it is too large.
    pub async fn set_restore_state(&self, state: v1::RestoreState) -> Result<v1::RestoreState, Failure> {
        if state.encoded_len() > BYTES_MAX {
            return Err(Failure::invalid(format!(
                "the state of a restore may have at most {BYTES_MAX} bytes"
            )));
        }
        self.update_identity(|identity| {
            if state.revision > identity.restore.revision {
                identity.restore = state;
            }
            Ok(())
        })
        .await?;
        Ok(self.restore_state())
    }

    /// Takes the state that a leader has sent. A node that has joined after the restore learns it only in this way.
    pub(in crate::store) async fn learn_restore_state(&self, encoded: &[u8]) -> Result<(), Failure> {
        let state = v1::RestoreState::decode(encoded).map_err(|error| Failure::invalid(error.to_string()))?;
        if state.revision > self.restore_state().revision {
            self.set_restore_state(state).await?;
        }
        Ok(())
    }
}
