//! The keyspaces in `/v1/status`.

use super::groups::{GroupState, GroupStatus};
use dtkv_contract::v1;
use dtkv_health::{Health, KeyspaceView, Reports};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Serialize, JsonSchema)]
pub struct KeyspaceStatus {
    name: String,
    /// `creating`, `ready` or `destroying`.
    state: &'static str,
    /// The state of its worst shard.
    health: GroupState,
    partition_depth: u32,
    /// What counts against the quota, in the shards that a node has reported.
    used_bytes: u64,
    /// Memory of the answers that these shards remember for retries.
    answers_bytes: u64,
    /// A watch across partitions counts once for each shard.
    watches: u64,
    /// The estimated work of its calls, in thousandths of a core.
    load_millicores: u64,
    /// Whether its calls wait, because they have slowed another keyspace.
    is_paced: bool,
    /// Absent without a quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<u64>,
    /// Its shards split by themselves until there are this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_shards: Option<u32>,
    /// Why it is splitting or has last split, or why it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    growth: Option<String>,
    /// Every shard, in the order of their numbers. One that no node reports is `unavailable`, and has no replicas.
    shards: Vec<GroupStatus>,
}

pub(super) fn all(
    reports: &Reports,
    health: &Health,
    mut reported: BTreeMap<u32, GroupStatus>,
) -> Vec<KeyspaceStatus> {
    let status = |(entry, view): (&v1::Keyspace, KeyspaceView)| {
        let shard = |id| reported.remove(&id).unwrap_or_else(|| GroupStatus::missing(id));
        let shards: Vec<GroupStatus> = entry.group_ids().map(shard).collect();
        let health = shards.iter().map(|shard| shard.state).fold(GroupState::Ok, Ord::max);
        let KeyspaceView { name, state, partition_depth, used_bytes, answers_bytes, quota_bytes, .. } = view;
        KeyspaceStatus {
            name,
            state,
            health,
            partition_depth,
            used_bytes,
            answers_bytes,
            watches: view.watches,
            load_millicores: view.load_millicores,
            is_paced: view.is_paced,
            max_shards: view.max_shards,
            growth: view.growth,
            quota_bytes,
            shards,
        }
    };
    let entries = reports.keyspaces.iter().flat_map(|listed| &listed.keyspaces);
    entries.zip(KeyspaceView::all(reports, health)).map(status).collect()
}
