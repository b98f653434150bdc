//! Keyspaces with their shards and usage, in the form that the command lines and the console show.

use crate::known::has_no_operator;
use crate::shards::{newest, shards_of, usage, used_bytes};
use crate::{GroupInfo, GroupView, Health, HistoryView, KnownGroups, RateLimitsView, Reports};
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::keyspace::State;
use dtkv_text::text::{self, size};
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A keyspace with its usage and warnings, for output.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct KeyspaceView {
    /// Name of the keyspace.
    pub name: String,
    /// Number of the keyspace, from which the group ids of its shards follow.
    pub number: u32,
    /// `creating`, `ready` or `destroying`.
    pub state: &'static str,
    /// Number of leading segments of a key that are its partition; 0 for one tree.
    pub partition_depth: u32,
    /// Number of shards.
    pub shards: u32,
    /// Shards split automatically until there are this many.
    pub max_shards: Option<u32>,
    /// Why the keyspace is splitting or has last split, or why it does not split.
    pub growth: Option<String>,
    /// The number of voters that each shard should have, even if there are fewer nodes. None under an operator, which
    /// takes it from its specification.
    pub replicas: Option<usize>,
    /// Whether a user has requested the number in `replicas`. Otherwise a rebalance removes no extra voter.
    pub is_replica_count_requested: bool,
    /// The limit for `used_bytes`.
    pub quota_bytes: Option<u64>,
    /// Size of all shards in memory, without sessions.
    pub used_bytes: u64,
    /// The history, if the keyspace keeps one.
    pub history: Option<HistoryView>,
    /// Memory of the deduplication caches of all shards, which hold the answers for retries.
    pub answers_bytes: u64,
    /// The part of `answers_bytes` that splits have copied. It does not count against the limit of the caches.
    pub copied_answers_bytes: u64,
    /// Bytes of its requests and responses in flight on all nodes.
    pub inflight_bytes: u64,
    /// Number of watches. A watch across partitions counts once for each shard.
    pub watches: u64,
    /// Memory that is reserved for the watches.
    pub watch_bytes: u64,
    /// The estimated work of its calls, in thousandths of a core.
    pub load_millicores: u64,
    /// The recent rate of its operations, on all nodes together.
    pub operations_per_second: u64,
    /// The recent rate of its requests, responses and events, on all nodes together.
    pub bytes_per_second: u64,
    /// The limits for those rates on each node, if it has any.
    pub rate_limits: Option<RateLimitsView>,
    /// Whether any node throttles the keyspace at a rate limit, so that its calls wait or are refused.
    pub is_paced: bool,
    /// Number of nodes in all trees. A directory above the partitions counts once in each shard.
    pub keys: u64,
    /// Whether the sums lack shards that no node has reported.
    pub is_partial: bool,
    /// The reported shards.
    pub groups: Vec<ShardView>,
    /// Problems of the keyspace and of its shards, each once.
    pub warnings: Vec<String>,
    #[serde(skip)]
    now: Option<SystemTime>,
}

/// A shard of a keyspace.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ShardView {
    /// Number of the shard, from 0.
    pub shard: u32,
    /// The bytes that count against the quota.
    pub used_bytes: u64,
    /// The size of its history, which does not count against the quota.
    pub history_used_bytes: u64,
    /// The Raft group of the shard.
    #[serde(flatten)]
    pub group: GroupView,
}

impl KeyspaceView {
    /// The keyspaces of [`Reports::with_keyspaces`], by name.
    pub fn all(reports: &Reports, health: &Health) -> Vec<KeyspaceView> {
        let entries = reports.keyspaces.iter().flat_map(|listed| &listed.keyspaces);
        let known = KnownGroups::new(reports);
        entries.map(|entry| KeyspaceView::new(entry, reports, health, &known)).collect()
    }

    fn new(entry: &Keyspace, reports: &Reports, health: &Health, known: &KnownGroups) -> KeyspaceView {
        let count = has_no_operator(reports).then(|| known.replica_count_by_id(entry.group_id(0)));
        let shards = shards_of(entry, &reports.groups);
        let activities =
            Vec::from_iter(reports.nodes.values().filter_map(|node| node.activity_of(entry.number)));
        let view = |info: &GroupInfo| ShardView {
            shard: info.group_id - entry.group_id(0),
            used_bytes: used_bytes(info),
            history_used_bytes: newest(info).and_then(|it| it.history).map_or(0, |it| it.used_bytes),
            group: GroupView::new(info.clone(), health),
        };
        let groups: Vec<ShardView> = shards.iter().map(view).collect();
        let of_shards: BTreeSet<&String> = groups.iter().flat_map(|shard| &shard.group.warnings).collect();
        let limits = reports.keyspaces.as_ref().map(|listed| listed.rate_limits_of(entry.number));
        KeyspaceView {
            name: entry.name.clone(),
            number: entry.number,
            state: match entry.state() {
                State::Creating => "creating",
                State::Ready => "ready",
                State::Destroying => "destroying",
            },
            partition_depth: entry.partition_depth,
            shards: entry.shards,
            max_shards: Some(entry.max_shards).filter(|shards| *shards > 0),
            growth: entry.growth_note(),
            replicas: count.map(|count| count.count),
            is_replica_count_requested: count.is_some_and(|count| count.is_requested),
            quota_bytes: Some(entry.quota_bytes).filter(|bytes| *bytes > 0),
            used_bytes: groups.iter().map(|shard| shard.used_bytes).sum(),
            history: HistoryView::of_groups(entry, shards),
            answers_bytes: shards.iter().filter_map(newest).map(|replica| replica.answers_bytes).sum(),
            copied_answers_bytes: shards.iter().filter_map(newest).map(|it| it.copied_answers_bytes).sum(),
            inflight_bytes: activities.iter().map(|it| it.inflight_bytes).sum(),
            watches: activities.iter().map(|it| it.watches).sum(),
            watch_bytes: activities.iter().map(|it| it.watch_bytes).sum(),
            load_millicores: activities.iter().map(|it| it.load_millicores).sum(),
            operations_per_second: activities.iter().map(|it| it.operations_per_second).sum(),
            bytes_per_second: activities.iter().map(|it| it.bytes_per_second).sum(),
            rate_limits: limits.and_then(RateLimitsView::new),
            is_paced: activities.iter().any(|it| it.paced),
            keys: groups.iter().map(|shard| shard.group.keys).sum(),
            is_partial: groups.len() < entry.shards as usize,
            warnings: health
                .keyspace_warnings
                .get(&entry.name)
                .into_iter()
                .flatten()
                .chain(of_shards)
                .cloned()
                .collect(),
            groups,
            now: reports.now,
        }
    }

    /// `1.0 GiB of 8.0 GiB (12 %)`, or `1.0 GiB` without a quota.
    pub fn usage(&self) -> String {
        let bound = if self.is_partial { "at least " } else { "" };
        format!("{bound}{}", usage(self.used_bytes, self.quota_bytes.unwrap_or(0)))
    }

    /// `90d, 1.0 MiB of 64.0 MiB`, or `off`.
    pub fn history_usage(&self) -> String {
        self.history.as_ref().map_or("off".into(), HistoryView::usage)
    }

    fn history_with_horizon(&self) -> String {
        let Some(history) = &self.history else { return self.history_usage() };
        let horizon = UNIX_EPOCH + Duration::from_millis(history.horizon_ms);
        let reach = match self.now {
            Some(now) if history.horizon_ms > 0 => {
                let ms = now.duration_since(horizon).unwrap_or_default().as_millis();
                Some(format!("; it reaches back {}", text::age(ms as u64)))
            }
            _ => None,
        };
        let removes = if history.refuses_unrecoverable { "refused" } else { "allowed" };
        format!(
            "{}, outside the quota{}; unrecoverable removes are {removes}",
            history.usage(),
            reach.unwrap_or_default()
        )
    }

    fn shards_with_growth(&self) -> String {
        let maximum = self.max_shards.map(|most| format!(" of at most {most}")).unwrap_or_default();
        let growth = self.growth.as_ref().map(|note| format!("; {note}")).unwrap_or_default();
        format!("{}{maximum}{growth}", self.shards)
    }

    fn answers(&self) -> String {
        let copies = match self.copied_answers_bytes {
            0 => String::new(),
            bytes => format!("; {} of them are copies from splits, for up to an hour", size(bytes)),
        };
        format!("{}, remembered for retries{copies}", size(self.answers_bytes))
    }

    fn replica_count(&self) -> String {
        match self.replicas {
            None => "as in spec.groups.replicas".into(),
            Some(count) if self.is_replica_count_requested => count.to_string(),
            Some(count) => format!("{count} (not recorded)"),
        }
    }

    fn load(&self) -> String {
        let note = if self.is_paced { " (throttled)" } else { "" };
        format!("{:.2} cores{note}", self.load_millicores as f64 / 1_000.0)
    }

    fn rates(&self) -> String {
        format!("{} ops/s and {}/s on all nodes", self.operations_per_second, size(self.bytes_per_second))
    }

    /// A table with one line for each keyspace. It has columns for rate limits and histories if any keyspace has one.
    pub fn table<'a>(views: impl IntoIterator<Item = &'a KeyspaceView>) -> String {
        let views = Vec::from_iter(views);
        let has_history = views.iter().any(|view| view.history.is_some());
        let has_limits = views.iter().any(|view| view.rate_limits.is_some());
        let row = |it: &KeyspaceView| {
            let cells = [
                it.name.clone(),
                it.partition_depth.to_string(),
                it.shards.to_string(),
                it.keys.to_string(),
                it.usage(),
                it.watches.to_string(),
                it.load(),
                it.operations_per_second.to_string(),
                size(it.bytes_per_second),
            ];
            let limits = it.rate_limits.map_or("none".into(), |limits| limits.to_string());
            let cells = cells.into_iter().chain(has_limits.then_some(limits));
            cells.chain(has_history.then(|| it.history_usage())).chain([state(&it.warnings)])
        };
        let mut header =
            vec!["KEYSPACE", "DEPTH", "SHARDS", "KEYS", "USED", "WATCHES", "LOAD", "OPS/S", "BYTES/S"];
        header.extend(has_limits.then_some("LIMIT PER NODE"));
        header.extend(has_history.then_some("HISTORY"));
        header.push("STATE");
        text::table(&header, &[1, 2, 3, 5, 7, 8], views.into_iter().map(row))
    }

    /// The settings of the keyspace and a table of its shards, as text.
    pub fn describe(&self) -> String {
        let head = text::pairs(&[
            ("keyspace", self.name.clone()),
            ("state", state(&self.warnings)),
            ("partition depth", self.partition_depth.to_string()),
            ("shards", self.shards_with_growth()),
            ("replicas", self.replica_count()),
            ("used", self.usage() + if self.quota_bytes.is_none() { ", no quota" } else { "" }),
            ("history", self.history_with_horizon()),
            ("answers", self.answers()),
            ("watches", format!("{}, with {}", self.watches, size(self.watch_bytes))),
            ("load", format!("{}, with {} in flight", self.load(), size(self.inflight_bytes))),
            ("rate", self.rates()),
            ("rate limit", self.rate_limits.map_or("none".into(), |limits| format!("{limits} on each node"))),
        ]);
        let row = |ShardView { shard, used_bytes, group, .. }: &ShardView| {
            let leader = text::nodes(group.leader.as_slice());
            let voters = text::nodes(&group.voters);
            [
                shard.to_string(),
                group.group_id.to_string(),
                leader,
                voters,
                group.keys.to_string(),
                size(*used_bytes),
                state(&group.warnings),
            ]
        };
        let header = ["SHARD", "GROUP", "LEADER", "VOTERS", "KEYS", "USED", "STATE"];
        format!("{head}\n{}", text::table(&header, &[0, 1, 4, 5], self.groups.iter().map(row)))
    }
}

fn state(warnings: &[String]) -> String {
    if warnings.is_empty() { "ok".into() } else { warnings.join("; ") }
}
