//! Permanently removes nodes from the cluster by tombstones, and stops this node when it has been removed.

use crate::group::Group;
use crate::store::Store;
use crate::store::admin::io_failure;
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use std::fs::File;

/// The marker file in the data directory of a removed node. An administrator can delete it to get at the data.
const MARK: &str = "REMOVED";

impl Store {
    /// Permanently removes a node from the cluster.
    ///
    /// # Errors
    /// PRECONDITION when it is still a member of a group on this node.
    pub async fn tombstone(&self, request: v1::TombstoneRequest) -> Result<v1::TombstoneResponse, Failure> {
        let is_member = |group: &Group| {
            let status = group.status_now();
            [status.voters, status.outgoing_voters, status.learners].concat().contains(&request.node_id)
        };
        let membership = || self.groups().into_iter().find(is_member);
        self.remove_node(request, || membership().map(|group| format!("is still a member of {}", group.id())))
            .await
    }

    /// Permanently removes a node, even if groups have it as a member.
    ///
    /// # Errors
    /// PRECONDITION when it responds.
    pub async fn tombstone_lost(
        &self,
        request: v1::TombstoneRequest,
    ) -> Result<v1::TombstoneResponse, Failure> {
        let responds = || self.0.transport.is_connected(NodeId(request.node_id));
        self.remove_node(request, || responds().then(|| "responds, so it is not lost".to_owned())).await
    }

    async fn remove_node(
        &self,
        request: v1::TombstoneRequest,
        objection: impl Fn() -> Option<String>,
    ) -> Result<v1::TombstoneResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        let node = NodeId(request.node_id);
        if node == self.node_id() || node.0 == 0 {
            return Err(Failure::invalid(format!("{node} cannot tombstone itself")));
        }
        if let Some(why) = objection() {
            return Err(Failure::precondition(format!("{node} {why}")));
        }
        let _removing = self.0.removing_node.lock().await;
        self.0.transport.book().tombstone(node);
        self.0.transport.options().entrance.peers.remove([node]);
        self.save_node(node).await.map_err(io_failure)?;
        Ok(v1::TombstoneResponse {})
    }

    /// Like [`Store::list_nodes`], but waits until pending tombstones are durable. For callers that do not send a
    /// tombstone again once they have seen it.
    pub async fn list_nodes_after_pending_removals(&self) -> v1::ListNodesResponse {
        let _no_removals = self.0.removing_node.lock().await;
        self.list_nodes()
    }

    /// Reads the marker of an earlier removal. To be called at the start.
    pub(super) fn recall_removal(&self) {
        if self.0.engine.path().join(MARK).exists() {
            self.0.transport.mark_removed();
        }
    }

    /// Stops all replicas of a node that has a tombstone, and leaves their data alone. Otherwise, lost nodes that come back
    /// together would serve the old generation of a revived group.
    pub(super) async fn stop_if_removed(&self) {
        if !self.0.transport.is_removed() || self.0.groups.read().is_empty() {
            return;
        }
        tracing::error!("this node was permanently removed from the cluster, and stops its replicas");
        let _changing = self.0.changing.lock().await;
        let directory = self.0.engine.path();
        if let Err(error) = File::create(directory.join(MARK)).and_then(|_| File::open(directory)?.sync_all())
        {
            tracing::warn!(%error, "cannot note the removal; do not start this node again");
        }
        let groups = self.groups();
        self.0.groups.write().clear();
        self.0.peers.record_role_change();
        futures::future::join_all(groups.iter().map(Group::shutdown)).await;
    }
}
