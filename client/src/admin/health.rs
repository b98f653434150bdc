//! Evaluates the health of a cluster. [`assess`] is a pure function that turns the reports of the nodes into
//! [`Finding`]s: it asks no node and reads no clock. Both command lines, the console and `/v1/status` show its result,
//! and the operator shares its thresholds.

#[doc(hidden)]
pub use dtkv_health::problems;
#[doc(inline)]
pub use dtkv_health::{
    CLOCK_OFFSET_MS_MAX, CONNECTIONS_WARNING_PERCENT, Finding, FindingKind, GroupHealth, Health,
    LAG_ENTRIES_MAX, NodeReport, QUOTA_WARNING_PERCENT, ReplicaHealth, Reports, SLOW_SYNC_MS, Severity,
    WAIT_MS_MAX, assess, is_one_way,
};
