//! Finds the shards of a keyspace among the reported groups, and their usage.

use crate::GroupInfo;
use dtkv_contract::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{GroupStatus, Keyspace, ListKeyspacesResponse};
use dtkv_text::text::size;
use std::collections::BTreeSet;

pub(super) fn usage(used: u64, quota: u64) -> String {
    match used.saturating_mul(100).checked_div(quota) {
        Some(percent) => format!("{} of {} ({percent} %)", size(used), size(quota)),
        None => size(used),
    }
}

/// The leader, or else the most recent replica.
pub(super) fn newest(group: &GroupInfo) -> Option<&GroupStatus> {
    group.replicas.iter().max_by_key(|it| (Some(it.node_id) == group.leader, it.applied_index))
}

pub(super) fn used_bytes(group: &GroupInfo) -> u64 {
    newest(group).map_or(0, |replica| replica.used_bytes)
}

/// The reported shards of a keyspace. `groups` are sorted by id.
#[doc(hidden)]
pub fn shards_of<'a>(entry: &Keyspace, groups: &'a [GroupInfo]) -> &'a [GroupInfo] {
    let position = |shard| groups.partition_point(|group| group.group_id < entry.group_id(shard));
    &groups[position(0)..position(entry.shards)]
}

/// Whether a shard exists only on rolled-back disks, and the catalog no longer has its keyspace.
#[doc(hidden)]
pub fn is_outdated_shard(listed: &ListKeyspacesResponse, group: &GroupInfo) -> bool {
    let was_removed = |(number, _)| {
        number <= listed.last_number && listed.keyspaces.iter().all(|entry| entry.number != number)
    };
    listed.hidden == 0
        && !group.is_numbered()
        && group.replicas.iter().all(|replica| replica.gone_back)
        && numbers_of(group.group_id).is_some_and(was_removed)
}

/// Whether a group is to become a shard of a keyspace that is being created, and has no keys yet.
pub(super) fn is_unfinished_shard(listed: &ListKeyspacesResponse, group: &GroupInfo) -> bool {
    let mut creating =
        listed.keyspaces.iter().filter(|entry| entry.state() == State::Creating && entry.backup.is_empty());
    group.shard().is_none() && creating.any(|entry| entry.group_ids().any(|id| id == group.group_id))
}

/// The shards that belong to no catalog entry, except outdated ones. Empty if the listing hides entries.
#[doc(hidden)]
pub fn unlisted<'a>(
    listed: &'a ListKeyspacesResponse,
    groups: &'a [GroupInfo],
) -> impl Iterator<Item = &'a GroupInfo> {
    let ids: BTreeSet<u32> =
        listed.keyspaces.iter().flat_map(Keyspace::reserved_group_ids).chain([CATALOG_GROUP]).collect();
    groups
        .iter()
        .filter(move |group| listed.hidden == 0 && !group.is_numbered() && !ids.contains(&group.group_id))
        .filter(|group| !is_outdated_shard(listed, group))
}
