//! Judges the health of a cluster. [`assess`] turns what the nodes report into [`Finding`]s, and does nothing else: it
//! asks no node and reads no clock. Both command lines, the console and `/v1/status` show its result, and the operator
//! shares its thresholds.

#[doc(hidden)]
pub use dtkv_health::problems;
#[doc(inline)]
pub use dtkv_health::{
    CLOCK_OFFSET_MS_MAX, CONNECTIONS_WARNING_PERCENT, Finding, FindingKind, GroupHealth, Health,
    LAG_ENTRIES_MAX, NodeReport, QUOTA_WARNING_PERCENT, ReplicaHealth, Reports, SLOW_SYNC_MS, Severity,
    WAIT_MS_MAX, assess, is_one_way,
};
