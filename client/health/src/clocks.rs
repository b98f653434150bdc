//! Detects clock skew. No node knows the true time, so the suspect is a clock that differs from most others.

use super::FindingKind::ClockOffset;
use super::finding::Fault;
use super::{CLOCK_OFFSET_MS_MAX, Reports};
use dtkv_text::text::age;
use std::collections::BTreeMap;

/// For each node and each of its peers: how far the node's clock is ahead of the peer's, in ms.
fn offsets(reports: &Reports) -> BTreeMap<u64, BTreeMap<u64, i64>> {
    let mut offsets: BTreeMap<u64, BTreeMap<u64, i64>> = BTreeMap::new();
    for (node, link) in reports.links() {
        let Some(peer_ahead_ms) = link.clock_offset_ms else { continue };
        offsets.entry(link.node_id).or_default().insert(node, peer_ahead_ms);
        offsets.entry(node).or_default().insert(link.node_id, peer_ahead_ms.saturating_neg());
    }
    offsets
}

pub(super) fn faults(reports: &Reports) -> Vec<Fault> {
    offsets(reports).into_iter().filter_map(|(node, offsets)| fault(node, &offsets)).collect()
}

fn fault(node: u64, offsets: &BTreeMap<u64, i64>) -> Option<Fault> {
    let large: Vec<_> = offsets.iter().filter(|(_, ms)| ms.unsigned_abs() > CLOCK_OFFSET_MS_MAX).collect();
    if 2 * large.len() <= offsets.len() {
        return None;
    }
    let (peer, ms) = large.into_iter().min_by_key(|(_, ms)| ms.unsigned_abs())?;
    let direction = if *ms > 0 { "ahead of" } else { "behind" };
    Some(Fault::new(ClockOffset, [node], format!("{} {direction} that of n{peer}", age(ms.unsigned_abs()))))
}
