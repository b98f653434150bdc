//! Shards whose state a split explains: a child that has not opened yet, and a parent from before its split.

use super::FindingKind::ShardBeforeSplit;
use super::finding::Fault;
use super::{GroupInfo, Reports};
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::keyspace::State;

/// Whether the group is a child whose parent still has its keys. No call reaches it, and a split that fails is undone.
pub(super) fn is_unopened_child(group: &GroupInfo, reports: &Reports) -> bool {
    if group.shard().is_some() {
        return false;
    }
    let Some((entry, number)) = entry_of(group, reports) else { return false };
    let Some(parent) = entry.parent_of(number) else { return false };
    let Some(reported) = reported(entry, parent.number, reports) else { return false };
    let mut levels = reported.replicas.iter().filter_map(|replica| Some(replica.shard.as_ref()?.level));
    number >= entry.shards && levels.any(|level| level <= parent.level)
}

/// Reports a parent shard that was revived from before its split. Such a shard refuses all requests, because they are
/// stamped with the split level in the catalog.
pub(super) fn parent_before_split(group: &GroupInfo, leader: u64, reports: &Reports) -> Option<Fault> {
    let (entry, number) = entry_of(group, reports).filter(|(entry, _)| entry.state() == State::Ready)?;
    let own = group.replicas.iter().find(|replica| replica.node_id == leader)?.shard.as_ref()?;
    if number >= entry.shards || !own.is_valid() || own.level >= entry.level(number) {
        return None;
    }
    // The catalog may have been read just after a split, and the groups just before its end.
    let [_, child] = own.halves();
    let is_opening = reported(entry, child.number, reports)
        .is_some_and(|child| child.leader.is_some() && child.shard().is_none());
    (!is_opening).then(|| Fault::new(ShardBeforeSplit, [], ""))
}

/// The keyspace of a shard, and the shard's number.
fn entry_of<'a>(group: &GroupInfo, reports: &'a Reports) -> Option<(&'a Keyspace, u32)> {
    let (keyspace, shard) = numbers_of(group.group_id)?;
    if group.is_numbered() {
        return None;
    }
    let entry = reports.keyspaces.as_ref()?.keyspaces.iter().find(|entry| entry.number == keyspace)?;
    Some((entry, shard))
}

fn reported<'a>(entry: &Keyspace, shard: u32, reports: &'a Reports) -> Option<&'a GroupInfo> {
    let at = reports.groups.binary_search_by_key(&entry.group_id(shard), |group| group.group_id).ok()?;
    reports.groups.get(at)
}
