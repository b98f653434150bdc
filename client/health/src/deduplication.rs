//! The faults of deduplication caches, which refuse new clients once the markers of evicted ones fill their limit.

use super::FindingKind::*;
use super::finding::Fault;
use super::{GroupInfo, QUOTA_WARNING_PERCENT, Reports};
use crate::shards::{newest, shards_of, usage};
use dtkv_contract::limits::{DEDUPLICATION_BYTES_MIN, MARKERS_BYTES_MAX};
use dtkv_contract::v1::Keyspace;

pub(super) fn faults(reports: &Reports) -> Vec<Fault> {
    let keyspaces = reports.keyspaces.iter().flat_map(|listed| &listed.keyspaces);
    let numbered = reports.groups.iter().filter(|group| group.is_numbered());
    let of_keyspaces = keyspaces.filter_map(|entry| keyspace_fault(entry, reports));
    of_keyspaces.chain(numbered.filter_map(group_fault)).collect()
}

fn keyspace_fault(entry: &Keyspace, reports: &Reports) -> Option<Fault> {
    let sizes = shards_of(entry, &reports.groups).iter().map(marker_bytes);
    let fault = match entry.quota_bytes {
        0 => fault(sizes.max()?, MARKERS_BYTES_MAX)?,
        quota => fault(sizes.sum(), quota.max(DEDUPLICATION_BYTES_MIN))?,
    };
    Some(Fault { keyspace: Some(entry.name.clone()), ..fault })
}

fn group_fault(group: &GroupInfo) -> Option<Fault> {
    Some(Fault { group: Some(group.group_id), ..fault(marker_bytes(group), MARKERS_BYTES_MAX)? })
}

fn marker_bytes(group: &GroupInfo) -> u64 {
    newest(group).map_or(0, |replica| replica.marker_bytes)
}

fn fault(used: u64, limit: u64) -> Option<Fault> {
    let kind = match used.saturating_mul(100) / limit {
        100.. => DeduplicationFull,
        QUOTA_WARNING_PERCENT.. => DeduplicationNearlyFull,
        _ => return None,
    };
    Some(Fault::new(kind, [], usage(used, limit)))
}
