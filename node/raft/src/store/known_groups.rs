//! Remembers the groups of the cluster, also those without a replica on this node. Otherwise a group whose nodes are all
//! away would look like one that has never existed.

use super::Store;
use super::identity::NodeIdentity;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::storage_v1 as pb;
use std::collections::BTreeMap;

/// Their list must fit into one response.
const GROUPS_MAX: usize = 200_000;

pub(super) fn public(
    &pb::KnownGroup { group_id, voters, revision, destroyed }: &pb::KnownGroup,
) -> v1::KnownGroup {
    v1::KnownGroup { group_id, voters, revision, destroyed }
}

fn stored(v1::KnownGroup { group_id, voters, revision, destroyed }: v1::KnownGroup) -> pb::KnownGroup {
    pb::KnownGroup { group_id, voters, revision, destroyed }
}

impl Store {
    /// Records groups, unless this node has newer records of them.
    ///
    /// # Errors
    /// PRECONDITION for an old epoch, INVALID_ARGUMENT for the id 0 or too many groups.
    pub async fn record_groups(
        &self,
        request: v1::RecordGroupsRequest,
    ) -> Result<v1::RecordGroupsResponse, Failure> {
        self.check_epoch(request.epoch).await?;
        if request.groups.iter().any(|group| group.group_id == 0) {
            return Err(Failure::invalid("group ids start at 1"));
        }
        let merge = |identity: &mut NodeIdentity| {
            let mut all = std::mem::take(&mut identity.known_groups);
            // Only the nodes with replicas hear that a shard is destroyed.
            all.retain(|group| !self.is_former_shard(group.group_id));
            all.extend(request.groups.into_iter().map(stored));
            all.sort_by_key(|group| (group.revision, group.voters));
            let mut newest: BTreeMap<u32, _> = all.into_iter().map(|group| (group.group_id, group)).collect();
            if newest.len() > GROUPS_MAX {
                newest.retain(|_, group| !group.destroyed);
            }
            if newest.len() > GROUPS_MAX {
                return Err(Failure::invalid(format!("a node records at most {GROUPS_MAX} groups")));
            }
            identity.known_groups = newest.into_values().collect();
            Ok(())
        };
        self.update_identity(merge).await?;
        Ok(v1::RecordGroupsResponse {})
    }

    fn is_former_shard(&self, id: u32) -> bool {
        let catalog = self.catalog();
        numbers_of(id).is_some_and(|(number, _)| number <= catalog.last_number)
            && catalog.of_group(id).is_none()
    }

    /// Marks the record of a group that is being destroyed.
    pub(super) async fn record_destroyed(&self, group_id: u32) -> Result<(), Failure> {
        let is_it = |group: &pb::KnownGroup| group.group_id == group_id && !group.destroyed;
        if !self.0.identity.read().known_groups.iter().any(is_it) {
            return Ok(());
        }
        self.update_identity(|identity| {
            for group in identity.known_groups.iter_mut().filter(|group| is_it(group)) {
                let revision = group.revision.saturating_add(1);
                *group = pb::KnownGroup { group_id, voters: 0, revision, destroyed: true };
            }
            Ok(())
        })
        .await
    }
}
