//! Creates the replicas of a split's child, and destroys those of attempts that can never switch.

use crate::group::Group;
use crate::group::split::SplitOrigin;
use crate::store::admin::io_failure;
use crate::store::recovery::origin;
use crate::store::{Store, records};
use dtkv_contract::keyspace::{SHARDS_MAX, numbers_of};
use dtkv_contract::v1;
use dtkv_node_base::disk_format::FORMAT_SPLITS;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::{CreateChild, OpenShards};
use dtkv_node_base::storage_v1::Descriptor;

/// A parent can commit at least so many entries before it reaches the indexes of its child.
const INDEX_GAP: u64 = 1 << 20;

impl Store {
    /// Checks that every node can take part in a split, and returns the index at which a child of this group begins. It
    /// is close to the clock, so that a restore of a lost child begins above it.
    ///
    /// # Errors
    /// GROUP_NOT_READY while a node has not confirmed the data format.
    pub async fn prepare_child(&self, parent: &Group) -> Result<u64, Failure> {
        self.reach_format_with_all(FORMAT_SPLITS).await?;
        Ok(self.index_after(parent.last_index()).max(parent.last_index() + INDEX_GAP))
    }

    /// Creates this node's replica of a child, in place of one from an earlier attempt. The entry that began this
    /// attempt has ended all earlier ones.
    ///
    /// # Errors
    /// As [`Store::bootstrap`].
    pub async fn create_child(&self, id: GroupId, request: CreateChild) -> Result<(), Failure> {
        let split_origin = SplitOrigin::of(&request.layout_hash)
            .ok_or_else(|| Failure::invalid("the layout is not that of a child"))?;
        self.discard_child(id, |attempt| attempt < split_origin.attempt).await?;
        let epoch = self.0.identity.read().operator_epoch;
        let request = v1::BootstrapRequest {
            epoch,
            cluster_id: self.cluster_id(),
            group_id: id.0,
            preferred_leader: request.nodes.first().copied().unwrap_or(0),
            members: request.nodes,
            layout_hash: request.layout_hash,
        };
        self.bootstrap(request).await.map(drop)
    }

    /// Destroys this node's replica of a child, if it has never served and its attempt is abandoned.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn discard_child(
        &self,
        id: GroupId,
        is_abandoned: impl Fn(u64) -> bool,
    ) -> Result<(), Failure> {
        let _changing = self.0.changing.lock().await;
        if let Ok(group) = self.group(id)
            && group.pending_attempt().is_some_and(is_abandoned)
            && !group.has_opened().await.map_err(io_failure)?
            && let Some(descriptor) = records::descriptor(&self.0.engine, id).map_err(io_failure)?
        {
            tracing::info!(group = %id, "destroying the copy of a split that was undone");
            self.destroy(&descriptor, 0, true).await?;
        }
        Ok(())
    }

    /// The shards of a group's keyspace that have an open replica here.
    ///
    /// # Errors
    /// When the engine fails.
    pub async fn open_shards(&self, id: GroupId) -> Result<OpenShards, Failure> {
        let mut found = OpenShards::default();
        let Some((_, own)) = numbers_of(id.0) else { return Ok(found) };
        for shard in 0..SHARDS_MAX {
            if let Ok(group) = self.group(GroupId(id.0 - own + shard))
                && group.has_opened().await.map_err(io_failure)?
            {
                let bits = if group.is_empty_replacement() { &mut found.given_up } else { &mut found.open };
                *bits |= 1 << shard;
            }
        }
        Ok(found)
    }

    /// Whether a replica belongs to a child that no client uses yet. After a restart, a replica of an open child may not
    /// have applied the entry that opened it, so the map decides.
    pub(in crate::store) fn is_unopened_child(&self, group: &Group) -> bool {
        let is_in_map = || {
            let catalog = self.catalog();
            let id = group.id().0;
            catalog.of_group(id).is_some_and(|entry| self.current_map(entry).group_ids().contains(&id))
        };
        group.pending_attempt().is_some() && !is_in_map()
    }

    /// The split level below which a shard serves nothing. A revived shard may be from before a switch, and must not
    /// serve the keys that now belong to its child.
    pub(in crate::store) fn least_level(&self, descriptor: &Descriptor) -> u32 {
        let level = || {
            origin::of(&descriptor.layout_hash)?;
            let (_, shard) = numbers_of(descriptor.group_id)?;
            Some(self.current_map(self.catalog().of_group(descriptor.group_id)?).level(shard))
        };
        level().unwrap_or(0)
    }
}
