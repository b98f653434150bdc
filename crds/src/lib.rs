//! The Kubernetes objects of DtKV: [`DtKvCluster`], [`DtKvKeyspace`], [`DtKvAccess`], [`DtKvBackupSchedule`] and
//! [`DtKvUnsafeRecovery`] (written by users), [`DtKvNode`] (written by the operator), [`DtKvBackup`] and
//! [`DtKvRebalance`] (written by either).
//!
//! This crate has their types, schema and validation rules (CEL), the names and labels of all objects of a cluster, and
//! the conditions. It does no I/O.

#![warn(missing_docs)]
#![allow(clippy::duplicated_attributes, reason = "printer columns of the same type are no duplicates")]

mod access;
mod backup;
mod cluster;
pub mod condition;
mod definition;
mod keyspace;
mod limits;
pub mod names;
mod node;
mod overlay;
mod rebalance;
mod recovery;
mod rules;
mod schedule;

pub use access::{
    Allow, Audit, ClientSecret, DtKvAccess, DtKvAccessSpec, DtKvAccessStatus, ServiceAccountRef, Verb, Who,
};
pub use backup::{BackupLocation, BackupPhase, DtKvBackup, DtKvBackupSpec, DtKvBackupStatus, Keep};
pub use cluster::{Access, AccessMode, IssuerRef, KeyType, Oidc, Tls, TlsMode, TlsStage};
pub use cluster::{Autoscale, BackupSource, Bootstrap, Splits};
pub use cluster::{
    DtKvCluster, DtKvClusterSpec, Enforcement, Groups, Leaders, Metadata, OnEvictionTimeout, Placement,
    PodTemplate, PullPolicy, Rebalance, RebalanceMode, Recovery, ReplaceLostNodes, Retention, Storage,
    Upgrade, UpgradeStrategy,
};
pub use cluster::{
    DtKvClusterStatus, FailedNodes, GroupsStatus, Layout, LayoutNode, Move, Operation, WorkProgress,
};
pub use cluster::{External, ExternalStatus, ExternalType, TrafficPolicy};
pub use definition::{Definition, chart_values, definitions};
pub use keyspace::{
    Allowance, DtKvKeyspace, DtKvKeyspaceSpec, DtKvKeyspaceStatus, KeyspaceAccess, KeyspaceClusterRef,
    KeyspaceHistory, KeyspaceHistoryStatus, KeyspaceRateLimits, KeyspaceVerb,
};
pub use limits::{GROUPS_LISTED_MAX, ITEMS_MAX, MESSAGE_MAX, bounded, shortened};
pub use node::{ClusterRef, DtKvNode, DtKvNodeSpec, DtKvNodeStatus, HostedGroup, NodeState, Role};
pub use overlay::{Laid, OverlayFault, overlay};
pub use rebalance::{
    Approval, DtKvRebalance, DtKvRebalanceSpec, DtKvRebalanceStatus, PlannedMove, Proposal, RebalanceKind,
    RebalancePhase,
};
pub use recovery::{
    DtKvUnsafeRecovery, DtKvUnsafeRecoverySpec, DtKvUnsafeRecoveryStatus, GroupRevival, RecoveryPhase,
    RecoveryProposal,
};
pub use schedule::{
    DtKvBackupSchedule, DtKvBackupScheduleSpec, DtKvBackupScheduleStatus, RestoreTest, RestoreTestResult,
};

/// API group of all objects.
pub const GROUP: &str = "dtkv.dev";
/// API version of all objects.
pub const VERSION: &str = "v1alpha1";
