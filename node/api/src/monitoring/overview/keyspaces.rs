//! The keyspaces in `/v1/status`.

use super::groups::{GroupState, GroupStatus};
use dtkv_contract::v1;
use dtkv_health::{Health, HistoryView, KeyspaceView, RateLimitsView, Reports};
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
    /// The recent rate of its operations, on all nodes together.
    operations_per_second: u64,
    /// The recent rate of its requests, responses and events, on all nodes together.
    bytes_per_second: u64,
    /// The limits for those rates on each node. Absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    rate_limits: Option<KeyspaceRateLimits>,
    /// Whether it is at a rate limit on any node, so that its calls wait or are refused.
    is_paced: bool,
    /// Absent without a quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<u64>,
    /// Absent if it keeps none.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<KeyspaceHistory>,
    /// Its shards split by themselves until there are this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_shards: Option<u32>,
    /// Why it is splitting or has last split, or why it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    growth: Option<String>,
    /// Every shard, in the order of their numbers. One that no node reports is `unavailable`, and has no replicas.
    shards: Vec<GroupStatus>,
}

#[derive(Serialize, JsonSchema)]
struct KeyspaceRateLimits {
    /// Absent without this limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    operations_per_second: Option<u64>,
    /// Absent without this limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_per_second: Option<u64>,
}

impl From<RateLimitsView> for KeyspaceRateLimits {
    fn from(view: RateLimitsView) -> KeyspaceRateLimits {
        let RateLimitsView { operations_per_second, bytes_per_second, .. } = view;
        KeyspaceRateLimits { operations_per_second, bytes_per_second }
    }
}

#[derive(Serialize, JsonSchema)]
struct KeyspaceHistory {
    /// How long changes are kept.
    age_ms: u64,
    /// The limit for `used_bytes`, after the default and the quota.
    size_bytes: u64,
    /// Whether the quota makes that smaller than it is set.
    is_limited_by_quota: bool,
    /// It does not count against the quota.
    used_bytes: u64,
    /// The earliest moment that can be read, in ms since the Unix epoch; 0 if no shard records yet.
    horizon_ms: u64,
    /// Whether the size ends it before half of its age.
    is_cut_short: bool,
}

impl From<HistoryView> for KeyspaceHistory {
    fn from(view: HistoryView) -> KeyspaceHistory {
        let HistoryView {
            age_ms, size_bytes, is_limited_by_quota, used_bytes, horizon_ms, is_cut_short, ..
        } = view;
        KeyspaceHistory { age_ms, size_bytes, is_limited_by_quota, used_bytes, horizon_ms, is_cut_short }
    }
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
            operations_per_second: view.operations_per_second,
            bytes_per_second: view.bytes_per_second,
            rate_limits: view.rate_limits.map(KeyspaceRateLimits::from),
            is_paced: view.is_paced,
            history: view.history.map(KeyspaceHistory::from),
            max_shards: view.max_shards,
            growth: view.growth,
            quota_bytes,
            shards,
        }
    };
    let entries = reports.keyspaces.iter().flat_map(|listed| &listed.keyspaces);
    entries.zip(KeyspaceView::all(reports, health)).map(status).collect()
}
