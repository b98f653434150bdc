//! Sets the parts of the status of a `DtKvKeyspace`. Pure.

use super::{Finding, size, stalled};
use crate::cluster::security::report::ForKeyspaces;
use dtkv_client::v1::Keyspace;
use dtkv_crds::condition::{self, READY, RULES_ENFORCED, Status, WITHIN_QUOTA};
use dtkv_crds::{DtKvKeyspace, DtKvKeyspaceStatus};
use jiff::Timestamp;

/// The reason for which `Ready` is unknown.
pub const UNKNOWN: &str = "CatalogUnknown";
/// The reason if an object's keyspace has vanished. Its figures stay in the status, as evidence that it had one.
pub const LOST: &str = "KeyspaceLost";
/// The reason for which `Ready` is true.
pub const SERVING: &str = "Serving";
/// The reason of an object whose `spec.destroy` has been carried out.
pub const DESTROYED: &str = "Destroyed";
/// The reason if the object itself is invalid.
pub const INVALID: &str = "Invalid";

/// The object's current status, with `observedGeneration` and the keyspace name brought up to date.
pub fn of(object: &DtKvKeyspace) -> DtKvKeyspaceStatus {
    let mut status = object.status.clone().unwrap_or_default();
    status.observed_generation = object.metadata.generation;
    status.keyspace = Some(object.keyspace());
    status
}

/// Sets `Ready`, and `Stalled`, which follows from it. `is_wait_expected` as in [`stalled::is_wait_expected`].
pub fn set_ready(status: &mut DtKvKeyspaceStatus, finding: Finding, is_wait_expected: bool) {
    stalled::set(status, &finding, is_wait_expected, Timestamp::now());
    let (reason, message) = finding;
    let holds = if reason == UNKNOWN { Status::Unknown } else { (reason == SERVING).into() };
    condition::set(
        &mut status.conditions,
        READY,
        holds,
        reason,
        message,
        status.observed_generation,
        Timestamp::now(),
    );
}

/// Sets `enforced` and `RulesEnforced`, which become true only when every node enforces the rules. They then stay so
/// while other tenants change theirs, or a node is silent. `left_out` is the error in the object's rules.
pub fn set_enforced(status: &mut DtKvKeyspaceStatus, security: &ForKeyspaces<'_>, left_out: Option<&String>) {
    let generation = status.observed_generation;
    let (is_loaded, reason, why) = security.enforcement.clone();
    let may_be_enforced = security.is_enforced != Some(false);
    status.enforced = Some(is_loaded || (may_be_enforced && status.enforced == Some(true)));
    let last = condition::get(&status.conditions, RULES_ENFORCED);
    let were_loaded = last.is_some_and(|it| it.status == "True" && it.observed_generation == generation);
    let (holds, reason, message) = match left_out {
        Some(error) if may_be_enforced => (false, "RulesLeftOut", error.clone()),
        _ if is_loaded || (may_be_enforced && were_loaded) => {
            (true, "InForce", "all nodes have loaded the rules, and enforce them".to_owned())
        }
        _ => (false, reason, why),
    };
    condition::set(
        &mut status.conditions,
        RULES_ENFORCED,
        holds.into(),
        reason,
        message,
        generation,
        Timestamp::now(),
    );
}

pub fn clear_figures(status: &mut DtKvKeyspaceStatus) {
    status.growth = None;
    status.history = None;
    status.rate_limits = None;
    (status.used_bytes, status.quota_bytes, status.usage, status.shards, status.serving_shards) =
        Default::default();
    status.conditions.retain(|it| it.type_ != WITHIN_QUOTA);
}

/// Sets usage, quota and shard counts. Ignores small changes of the usage, so that the status is not written all the
/// time.
pub fn set_figures(status: &mut DtKvKeyspaceStatus, entry: &Keyspace, measured: u64, serving: u32) {
    status.growth = entry.growth_note();
    let quota = Some(entry.quota_bytes).filter(|quota| *quota > 0);
    let is_full = |used: u64| quota.is_some_and(|quota| used >= quota);
    let is_close =
        |shown: &u64| shown.abs_diff(measured) <= shown / 32 && is_full(*shown) == is_full(measured);
    let used = status.used_bytes.filter(is_close).unwrap_or(measured);
    let usage = quota.map_or_else(|| size(used), |quota| format!("{} of {}", size(used), size(quota)));
    let (reason, message) = if is_full(used) {
        (
            "QuotaExceeded",
            format!("{usage}: writes that grow the data are refused; remove keys, or raise spec.quota"),
        )
    } else {
        ("BelowQuota", usage.clone())
    };
    let holds = (!is_full(used)).into();
    let generation = status.observed_generation;
    condition::set(
        &mut status.conditions,
        WITHIN_QUOTA,
        holds,
        reason,
        message,
        generation,
        Timestamp::now(),
    );
    status.conditions.retain(|it| it.type_ != WITHIN_QUOTA || quota.is_some());
    status.used_bytes = Some(used);
    status.quota_bytes = quota;
    status.usage = Some(usage);
    status.shards = Some(entry.shards);
    status.serving_shards = Some(serving);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_change_shows_only_if_it_crosses_the_quota() {
        let mut status = DtKvKeyspaceStatus::default();
        let entry = Keyspace { quota_bytes: 1_024, ..Keyspace::default() };
        for (measured, shown, has_room) in
            [(1_000, "1000 of 1Ki", true), (1_023, "1000 of 1Ki", true), (1_024, "1Ki of 1Ki", false)]
        {
            set_figures(&mut status, &entry, measured, 1);
            assert_eq!(
                (status.usage.as_deref(), condition::is_true(&status.conditions, WITHIN_QUOTA)),
                (Some(shown), has_room)
            );
        }
    }
}
