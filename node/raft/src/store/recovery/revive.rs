//! Revival, an unsafe recovery: recreates a group from one surviving replica, and destroys what is left of the old
//! generation. The group has lost its quorum because nodes are lost, or because their disks were rolled back.

use crate::group::Group;
use crate::group::split::SplitOrigin;
use crate::store::admin::io_failure;
use crate::store::keyspaces::shards;
use crate::store::{Store, records};
use dtkv_contract::v1;
use dtkv_node_base::disk_format::FORMAT_STATE_DATABASE;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1::LogId;
use dtkv_node_base::storage_v1::Descriptor;

const PROPOSAL_BYTES_MAX: usize = 64;

impl Store {
    /// Replaces a replica by a new generation that has everything in its log. Must not be cancelled. A shard gives up
    /// the keys of its children among the [`open_shards`](Store::open_shards) of all nodes.
    ///
    /// # Errors
    /// PRECONDITION when the group may still have a quorum, or the replica is not as the request describes it.
    pub async fn revive_group(
        &self,
        request: v1::ReviveGroupRequest,
        open_shards: u64,
    ) -> Result<v1::ReviveGroupResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.check_cluster(&request.cluster_id)?;
        let hash = request.proposal.as_bytes();
        if !(1..=PROPOSAL_BYTES_MAX).contains(&hash.len()) || !hash.iter().all(u8::is_ascii_alphanumeric) {
            return Err(Failure::invalid(format!(
                "a proposal is named by 1 to {PROPOSAL_BYTES_MAX} letters and digits"
            )));
        }
        let _changing = self.0.changing.lock().await;
        let id = GroupId(request.group_id);
        let end = LogId { term: request.last_term, index: request.last_index };
        let group = self.group(id)?;
        let mut status = group.status_now();
        let replaced = status.origin.as_ref().map(|origin| origin.replaced_generation);
        if request.generation != 0 && replaced == Some(request.generation) {
            return Ok(v1::ReviveGroupResponse { revived: false });
        }
        // An idle leader and its followers stay ready while the nodes of rolled-back voters answer, so ask a quorum.
        let works = status.ready && group.has_confirmed_leader().await;
        // A contradicted replica may be the right one: the leader may have been elected by rolled-back voters.
        if status.failure == group.contradiction() {
            status.failure.clear();
        }
        self.check_revival(&request, &status, works)?;
        group.check_log_end(end)?;
        self.check_disk_for(id, status.tree_bytes)?;
        self.reach_format(FORMAT_STATE_DATABASE)?;
        let old = records::descriptor(&self.0.engine, id).map_err(io_failure)?;
        let old = old.ok_or_else(|| Failure::group_not_found(id))?;
        let epoch = self.begin_seed(id).await?;
        let seed = async {
            self.check_seed((id, epoch), group.store_final_state(end, epoch, open_shards).await?, end.index)
                .await
        };
        let seed = seed.await;
        if seed.is_err() {
            self.abandon_seed(id, epoch).await;
            self.replace_group(&old).await.map_err(io_failure)?;
        }
        if matches!(seed, Ok((_, None))) && SplitOrigin::of(&old.layout_hash).is_some() {
            // A child that has got nothing yet would stay empty, and keep its id from a later split or a restore.
            self.abandon_seed(id, epoch).await;
            self.destroy(&old, 0, true).await?;
            return Ok(v1::ReviveGroupResponse { revived: false });
        }
        let origin = v1::GroupOrigin {
            backup: String::new(),
            replaced_generation: request.generation,
            proposal: request.proposal,
            voters: status.voters.len() as u32,
        };
        self.commit_seed(seed?.0, &origin, group.is_of_keyspaces()).await?;
        tracing::warn!(group = %id, last_index = end.index, "revived the group; any writes after that index are lost");
        Ok(v1::ReviveGroupResponse { revived: true })
    }

    fn check_revival(
        &self,
        request: &v1::ReviveGroupRequest,
        status: &v1::GroupStatus,
        works: bool,
    ) -> Result<(), Failure> {
        let mut lost = request.lost_nodes.iter().map(|id| NodeId(*id));
        let why = match lost.find(|node| *node == self.node_id() || self.0.transport.is_connected(*node)) {
            Some(node) => &format!("{node} responds, so it is not lost"),
            None if status.generation != request.generation => {
                "it is of another generation; make a new proposal"
            }
            None if works => "it still seems to work, because a quorum confirms its leader",
            None if status.integrity() == v1::Integrity::Damaged => "its replica here is damaged",
            None if !status.failure.is_empty() => &status.failure,
            None => return Ok(()),
        };
        Err(Failure::precondition(format!("{} does not revive g{}: {why}", self.node_id(), status.group_id)))
    }

    /// Quarantines all that a replica has, before its group is revived from another one.
    ///
    /// # Errors
    /// PRECONDITION for another cluster or generation; INTERNAL if the state cannot be read or written.
    pub async fn set_aside_replica(
        &self,
        request: v1::SetAsideReplicaRequest,
    ) -> Result<v1::SetAsideReplicaResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.check_cluster(&request.cluster_id)?;
        let _changing = self.0.changing.lock().await;
        let id = GroupId(request.group_id);
        let group = self.group(id)?;
        let descriptor = records::descriptor(&self.0.engine, id).map_err(io_failure)?;
        let Some(descriptor) = descriptor.filter(|found| found.generation == request.generation) else {
            return Err(Failure::precondition(format!("{id} is of another generation; make a new proposal")));
        };
        self.set_log_aside(&group, &descriptor).await?;
        Ok(v1::SetAsideReplicaResponse {})
    }

    /// Stops a replica, quarantines its state with all of its log, and starts it again.
    async fn set_log_aside(&self, group: &Group, descriptor: &Descriptor) -> Result<(), Failure> {
        let reason = "a loss was accepted, and this log may have diverged from the one that continues";
        let written = group.set_final_state_aside(self.0.set_aside.clone(), reason).await;
        self.replace_group(descriptor).await.map_err(io_failure)?;
        written
    }

    /// Destroys a replica of this generation, and never one of another.
    ///
    /// # Errors
    /// PRECONDITION for another cluster; INTERNAL if a state that needs quarantine cannot be written.
    pub async fn destroy_generation(
        &self,
        request: v1::DestroyGenerationRequest,
    ) -> Result<v1::DestroyGroupResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        self.check_cluster(&request.cluster_id)?;
        let _changing = self.0.changing.lock().await;
        let id = GroupId(request.group_id);
        let descriptor = records::descriptor(&self.0.engine, id).map_err(io_failure)?;
        let Some(descriptor) = descriptor.filter(|found| found.generation == request.generation) else {
            return Ok(v1::DestroyGroupResponse { destroyed: false });
        };
        if let Ok(group) = self.group(id) {
            if !request.set_aside {
                group.set_aside_if_doubted().await?;
                if may_have_served_since_rollback(&group.status_now()) {
                    self.set_log_aside(&group, &descriptor).await?;
                }
            } else if let Err(failure) =
                group.set_aside(format!("generation {} was given up", request.generation)).await
            {
                // An administrator has named this generation, and a full disk must not keep rival generations from
                // being resolved.
                tracing::warn!(group = %id, %failure, "cannot set the state aside before it is destroyed");
            }
        }
        self.destroy(&descriptor, 0, true).await?;
        Ok(v1::DestroyGroupResponse { destroyed: true })
    }

    /// What the descriptor says about a replica that cannot be opened.
    pub fn stored_status(&self, id: GroupId) -> v1::GroupStatus {
        let found = records::descriptor(&self.0.engine, id).ok().flatten().unwrap_or_default();
        v1::GroupStatus {
            generation: found.generation,
            of_keyspaces: shards::is_of_keyspaces(id.0, &found.layout_hash),
            origin: super::origin::of(&found.layout_hash),
            ..Default::default()
        }
    }
}

/// Rolled-back replicas can elect a leader and acknowledge writes before they learn that their generation was replaced.
fn may_have_served_since_rollback(status: &v1::GroupStatus) -> bool {
    let is_readable = status.failure.is_empty() && status.integrity() != v1::Integrity::Damaged;
    status.gone_back && is_readable && !status.voters.is_empty()
}
