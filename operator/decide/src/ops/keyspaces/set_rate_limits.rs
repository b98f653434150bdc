//! Gives ready keyspaces the rate limits that follow from their objects and allowances.

use crate::draft::Draft;
use crate::ops::OperationState;
use crate::ops::shared::catalog::{CHANGES_AT_ONCE, catalog_leader};
use crate::step::Step;
use dtkv_client::v1::{RateLimits, keyspace::State};

pub fn run(draft: &mut Draft) -> OperationState {
    let cluster = draft.cluster();
    // An older node lists the catalog without the limits, so every reconcile would write them again.
    if !cluster.enforces_rate_limits() {
        return OperationState::Idle;
    }
    let Some(node) = catalog_leader(cluster) else { return OperationState::Idle };
    let kept =
        cluster.catalog.in_state(State::Ready).filter(|entry| !cluster.is_marked_for_destroy(&entry.name));
    let wanted = kept.filter_map(|entry| Some((entry, *cluster.rate_limits.get(&entry.name)?)));
    let outdated = wanted.filter(|(entry, rates)| cluster.catalog.rate_limits(entry) != *rates);
    for (entry, rates) in outdated.take(CHANGES_AT_ONCE) {
        let limits = RateLimits {
            number: entry.number,
            operations_per_second: rates.operations,
            bytes_per_second: rates.bytes,
        };
        draft.take(Step::SetRateLimits { node, name: entry.name.clone(), limits });
    }
    OperationState::Idle
}
