//! Reports an unfinished restore.

use super::FindingKind::RestoreUnfinished;
use super::finding::Fault;
use super::{NodeReport, Reports};
use dtkv_contract::v1::{IdentityResponse, RestoreState};

/// The newest restore state that any of these nodes knows. A node that was down may have an older one.
pub fn restore_state<'a>(nodes: impl IntoIterator<Item = &'a IdentityResponse>) -> RestoreState {
    let states = nodes.into_iter().filter_map(|node| node.restore.as_ref());
    // Two runs at the same time can give out one revision twice.
    states.max_by_key(|state| (state.revision, state.unfinished.is_some())).cloned().unwrap_or_default()
}

pub(super) fn fault(reports: &Reports) -> Option<Fault> {
    let restore = restore_state(reports.nodes.values().filter_map(NodeReport::identity)).unfinished?;
    let clients = if restore.replaces.is_empty() { "" } else { "the clients of the old cluster wait, and " };
    let detail = format!("{} is not finished, so {clients}whole backups are refused", restore.backup);
    Some(Fault::new(RestoreUnfinished, [], detail))
}
