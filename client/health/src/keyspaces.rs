//! The faults of keyspaces and of their catalog. Each shard is also checked like any group.

use super::FindingKind::*;
use super::finding::Fault;
use super::{HistoryView, QUOTA_WARNING_PERCENT, Reports};
use crate::shards::{is_outdated_shard, shards_of, unlisted, usage, used_bytes};
use dtkv_contract::keyspace::CATALOG_GROUP;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Keyspace, ListKeyspacesResponse};
use dtkv_text::text::{count, size};
use std::collections::BTreeMap;

pub(super) fn faults(reports: &Reports) -> Vec<Fault> {
    let Some(listed) = &reports.keyspaces else { return Vec::new() };
    let mut faults: Vec<Fault> = listed.keyspaces.iter().filter_map(|entry| fault(entry, reports)).collect();
    faults.extend(listed.keyspaces.iter().filter_map(|entry| history_fault(entry, reports)));
    faults.extend(unenforced_rate_limits(listed, reports));
    if listed.last_number > 0 && !reports.groups.iter().any(|group| group.group_id == CATALOG_GROUP) {
        faults.push(Fault::new(CatalogLost, [], ""));
    }
    let stray = |kind, id| Fault { group: Some(id), ..Fault::new(kind, [], "") };
    faults.extend(unlisted(listed, &reports.groups).map(|group| stray(ShardsUnlisted, group.group_id)));
    let outdated = reports.groups.iter().filter(|group| is_outdated_shard(listed, group));
    faults.extend(outdated.map(|group| stray(ShardsOutdated, group.group_id)));
    faults
}

fn fault(entry: &Keyspace, reports: &Reports) -> Option<Fault> {
    let shards = shards_of(entry, &reports.groups);
    let used: u64 = shards.iter().map(used_bytes).sum();
    let quota: u64 = entry.quota_bytes;
    let (kind, detail) = match (entry.state(), entry.shards as usize - shards.len()) {
        (State::Creating, _) if entry.backup.is_empty() => (KeyspaceUnfinished, "created".to_owned()),
        (State::Creating, _) => (KeyspaceUnfinished, "restored".to_owned()),
        (State::Destroying, _) => (KeyspaceUnfinished, "destroyed".to_owned()),
        (State::Ready, missing @ 1..) => (ShardMissing, format!("{missing} of {}", entry.shards)),
        (State::Ready, 0) => match used.saturating_mul(100).checked_div(quota)? {
            100.. => (QuotaFull, usage(used, quota)),
            QUOTA_WARNING_PERCENT.. => (QuotaNearlyFull, usage(used, quota)),
            _ => return None,
        },
    };
    Some(Fault { keyspace: Some(entry.name.clone()), ..Fault::new(kind, [], detail) })
}

fn history_fault(entry: &Keyspace, reports: &Reports) -> Option<Fault> {
    let history = HistoryView::of_groups(entry, shards_of(entry, &reports.groups))?;
    let full = if entry.shards == 1 { "it has filled" } else { "a shard has filled its part of" };
    let detail = format!("{}, because {full} {}", history.age(), history.size());
    let fault = Fault { keyspace: Some(entry.name.clone()), ..Fault::new(HistoryCutShort, [], detail) };
    (history.is_cut_short && entry.state() == State::Ready).then_some(fault)
}

/// One fault for each node whose release ignores rate limits, however many keyspaces have limits.
fn unenforced_rate_limits(listed: &ListKeyspacesResponse, reports: &Reports) -> Vec<Fault> {
    let is_limited = |entry: &&Keyspace| !listed.rate_limits_of(entry.number).is_unlimited();
    let limited: Vec<&Keyspace> = listed.keyspaces.iter().filter(is_limited).collect();
    let detail = match limited[..] {
        [] => return Vec::new(),
        [entry] => format!("keyspace {}", entry.name),
        _ => count(limited.len(), "keyspace"),
    };
    let is_older = |node: &u64| reports.health(*node).is_some_and(|health| !health.enforces_rate_limits);
    let older = reports.nodes.keys().copied().filter(is_older);
    older.map(|node| Fault::new(RateLimitsNotEnforced, [node], detail.as_str())).collect()
}

/// Appends the node's largest keyspace to each fault about a full disk or full memory.
pub(super) fn name_largest(faults: &mut [Fault], reports: &Reports) {
    let mut known = BTreeMap::new();
    for fault in faults.iter_mut().filter(|fault| matches!(fault.kind, MemoryFull | DiskFull)) {
        let Some(&node) = fault.nodes.first() else { continue };
        if let Some((bytes, name)) = *known.entry(node).or_insert_with(|| largest_on(node, reports)) {
            fault.detail += &format!(", and its largest keyspace is {name} with {}", size(bytes));
        }
    }
}

fn largest_on(node: u64, reports: &Reports) -> Option<(u64, &str)> {
    let bytes_of = |entry: &Keyspace| {
        let replicas = shards_of(entry, &reports.groups).iter().flat_map(|shard| &shard.replicas);
        let own = replicas.filter(|replica| replica.node_id == node);
        let stored = own.map(|replica| {
            let history_bytes = replica.history.map_or(0, |history| history.used_bytes);
            replica.unloaded_bytes.max(replica.used_bytes + replica.answers_bytes + history_bytes)
        });
        let activity = reports.nodes.get(&node).and_then(|report| report.activity_of(entry.number));
        stored.sum::<u64>() + activity.map_or(0, |it| it.inflight_bytes + it.watch_bytes)
    };
    let sizes =
        reports.keyspaces.as_ref()?.keyspaces.iter().map(|entry| (bytes_of(entry), entry.name.as_str()));
    sizes.max().filter(|(bytes, _)| *bytes > 0)
}
