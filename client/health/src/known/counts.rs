//! Determines the replica count that all shards of a keyspace share.
//!
//! A request is recorded in the catalog. Releases up to 0.25.0 know only a record for each shard, which the children of
//! splits lack. So a count is derived from those records if the catalog has none, or an older one. A derived count is the
//! highest of any shard, and allows the removal of voters only if all shards agree.

#[cfg(test)]
mod tests;

use crate::{GroupInfo, Reports};
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::{Keyspace, KeyspaceReplicas, KnownGroup, Shard};
use dtkv_planner::{REPLICAS_DEFAULT, ReplicaCount};
use std::collections::BTreeMap;
use std::ops::Range;

pub(super) struct KnownKeyspace {
    /// The ids of all its shards, also of those that no node reports.
    pub shards: Range<u32>,
    pub count: ReplicaCount,
}

/// What is known of one shard.
struct ShardState<'a> {
    /// The shard's record, if that specifies a number of voters.
    record: Option<&'a KnownGroup>,
    group: Option<&'a GroupInfo>,
}

/// The keyspaces that the catalog lists or that have a reported shard, by number.
pub(super) fn keyspaces(
    reports: &Reports,
    records: &BTreeMap<u32, KnownGroup>,
) -> BTreeMap<u32, KnownKeyspace> {
    let groups: BTreeMap<u32, &GroupInfo> = reports.groups.iter().map(|it| (it.group_id, it)).collect();
    let state = |id: u32| ShardState {
        record: records.get(&id).filter(|record| record.voters > 0),
        group: groups.get(&id).copied(),
    };
    let keyspace = |(number, shards): (u32, u32)| {
        let shards = Keyspace { number, shards, ..Keyspace::default() }.group_ids();
        let request = reports.keyspaces.as_ref().and_then(|listed| listed.replica_count_of(number));
        let count = count(request, &Vec::from_iter(shards.clone().map(state)));
        (number, KnownKeyspace { shards, count })
    };
    shard_counts(reports).into_iter().map(keyspace).collect()
}

/// The number of shards of each keyspace. The catalog may not have recorded the last split.
fn shard_counts(reports: &Reports) -> BTreeMap<u32, u32> {
    let entries = reports.keyspaces.iter().flat_map(|listed| &listed.keyspaces);
    let mut counts: BTreeMap<u32, u32> = entries.map(|entry| (entry.number, entry.shards)).collect();
    for group in reports.groups.iter().filter(|group| !group.is_numbered()) {
        let Some((number, _)) = numbers_of(group.group_id) else { continue };
        let implied = group.shard().filter(|shard| shard.is_valid()).map_or(1, Shard::implied_shards);
        let count = counts.entry(number).or_default();
        *count = implied.max(*count);
    }
    counts
}

fn count(request: Option<KeyspaceReplicas>, shards: &[ShardState<'_>]) -> ReplicaCount {
    let request = request.filter(|request| request.replicas > 0);
    let records = || shards.iter().filter_map(|shard| shard.record);
    if let Some(request) = request.filter(|it| records().all(|record| record.revision <= it.revision)) {
        return ReplicaCount::requested(request.replicas as usize);
    }
    let first = shards.first().and_then(|shard| shard.record);
    let of_shard = |shard: &ShardState<'_>| {
        let inherited = first.filter(|first| shard.group.is_none_or(|group| inherits(group, first)));
        match (shard.record.or(inherited), request) {
            (Some(record), _) => record.voters as usize,
            (None, Some(request)) => request.replicas as usize,
            (None, None) => REPLICAS_DEFAULT.max(shard.group.map_or(0, former_voters)),
        }
    };
    let count = shards.iter().map(of_shard).max().unwrap_or(REPLICAS_DEFAULT);
    let agreeing = records().filter(|record| record.voters as usize == count).count();
    ReplicaCount { count, is_requested: agreeing > 0 && agreeing == shards.len() }
}

/// Whether a shard without a record inherits the record of shard 0. If the shard has more voters than that record
/// specifies, the record was meant for shard 0 alone.
fn inherits(group: &GroupInfo, first: &KnownGroup) -> bool {
    // A group with a single voter has two while it moves. Revision 0 is from the creation of the whole keyspace.
    let is_moving = (first.revision, first.voters, group.voters.len()) == (0, 1, 2);
    group.voters.len() <= first.voters as usize || is_moving
}

/// The number of voters that a group had before a restore or a revival; otherwise 0.
pub(super) fn former_voters(group: &GroupInfo) -> usize {
    let origins = group.replicas.iter().filter_map(|replica| replica.origin.as_ref());
    origins.map(|origin| origin.voters as usize).max().unwrap_or(0)
}
