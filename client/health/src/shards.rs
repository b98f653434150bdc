//! Finds the shards of a keyspace among the reported groups, and their usage.

use crate::GroupInfo;
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::{Keyspace, ListKeyspacesResponse};
use dtkv_text::text::size;
use std::collections::BTreeSet;

pub(super) fn usage(used: u64, quota: u64) -> String {
    match used.saturating_mul(100).checked_div(quota) {
        Some(percent) => format!("{} of {} ({percent} %)", size(used), size(quota)),
        None => size(used),
    }
}

/// By the leader, or else by the most recent replica.
pub(super) fn used_bytes(group: &GroupInfo) -> u64 {
    let newest = group.replicas.iter().max_by_key(|it| (Some(it.node_id) == group.leader, it.applied_index));
    newest.map_or(0, |replica| replica.used_bytes)
}

/// The reported shards of a keyspace. `groups` are sorted by id.
#[doc(hidden)]
pub fn shards_of<'a>(entry: &Keyspace, groups: &'a [GroupInfo]) -> &'a [GroupInfo] {
    let position = |shard| groups.partition_point(|group| group.group_id < entry.group_id(shard));
    &groups[position(0)..position(entry.shards)]
}

/// The shards that belong to no entry; none if entries are hidden.
#[doc(hidden)]
pub fn unlisted<'a>(
    listed: &'a ListKeyspacesResponse,
    groups: &'a [GroupInfo],
) -> impl Iterator<Item = &'a GroupInfo> {
    let ids: BTreeSet<u32> =
        listed.keyspaces.iter().flat_map(Keyspace::group_ids).chain([CATALOG_GROUP]).collect();
    groups
        .iter()
        .filter(move |group| listed.hidden == 0 && !group.is_numbered() && !ids.contains(&group.group_id))
}
