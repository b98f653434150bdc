//! Findings, and the single faults that they sum up.

use super::GroupInfo;
use super::wording::words;
use serde::Serialize;
use std::collections::BTreeMap;

/// Something that is wrong, and what to do about it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// What is wrong, for programs.
    pub kind: FindingKind,
    /// How bad it is.
    pub severity: Severity,
    /// What is wrong, for people. The wording may change.
    pub text: String,
    /// What to do, with commands in backticks.
    pub advice: String,
    /// The nodes concerned. For a broken link: first the calling node, then the nodes that it cannot reach.
    pub nodes: Vec<u64>,
    /// The affected groups.
    pub groups: Vec<u32>,
    /// The keyspace, if the finding concerns a whole keyspace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Severity {
    /// Calls fail, or data is in doubt.
    Error,
    /// The cluster serves, but needs attention.
    Warning,
}

/// What a finding is about. Later releases add kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FindingKind {
    /// Too few voters of a group are running.
    NoQuorum,
    /// Too few voters of a group can vote, because their disks were rolled back.
    QuorumWentBack,
    /// Every running replica of a group is damaged.
    NoSoundReplica,
    /// A majority of a group runs, but no leader is ready.
    NoLeader,
    /// A group has a leader, but it cannot commit.
    NoProgress,
    /// The replicas of a group differ, and no majority agrees.
    Disputed,
    /// The nodes belong to different clusters.
    MixedClusters,
    /// A node does not answer.
    NodeDown,
    /// A node cannot open connections to others that run.
    CannotConnect,
    /// A node gets no answers on its connections to others that run.
    CallsUnanswered,
    /// A write or sync of a node takes too long.
    DiskStalled,
    /// The disk of a node is nearly full.
    DiskFull,
    /// The memory of a node is nearly full.
    MemoryFull,
    /// A node refuses all requests.
    Overloaded,
    /// A node is stopping.
    Stopping,
    /// A node cannot use its certificate files or its access file, or cannot fetch the keys of an issuer.
    UnusableFile,
    /// The certificate of a node expires soon, or has expired.
    CertificateExpires,
    /// A node keeps quarantined replica states, which a repair has replaced or an administrator has given up.
    StatesSetAside,
    /// A node runs a release that makes no reports.
    OutdatedRelease,
    /// A node before 0.11.0 has a problem, which it reports only in words.
    Other,
    /// A member has no replica.
    ReplicaMissing,
    /// A replica has stopped.
    ReplicaStopped,
    /// A replica does not fit into the memory of its node, and only votes.
    ReplicaUnloaded,
    /// The state of a replica is wrong.
    ReplicaDamaged,
    /// A replica does not vote, because its disk was rolled back.
    ReplicaWentBack,
    /// A voter hears its leader, but gets no entries from it.
    ReplicaStarved,
    /// A replica does not serve, although its group does.
    ReplicaNotReady,
    /// A replica lacks more than [`LAG_ENTRIES_MAX`](super::LAG_ENTRIES_MAX) entries, or receives a snapshot.
    ReplicaBehind,
    /// A node has a replica, but is not a member.
    ReplicaLeftOver,
    /// The voters of a group are changing.
    MembershipChanging,
    /// No node belongs to a cluster.
    NoCluster,
    /// Groups may be missing in the reports.
    GroupsUnknown,
    /// The cluster has no groups.
    NoGroups,
    /// A node has other access rules than the rest, or none.
    RulesDiffer,
    /// No node reports a replica of some shards of a keyspace.
    ShardMissing,
    /// No node reports a replica of the catalog of keyspaces.
    CatalogLost,
    /// Nodes have shards that the catalog does not list.
    ShardsUnlisted,
    /// A keyspace has reached its quota.
    QuotaFull,
    /// A keyspace uses [`QUOTA_WARNING_PERCENT`](super::QUOTA_WARNING_PERCENT) of its quota.
    QuotaNearlyFull,
    /// The deduplication cache of a keyspace or group refuses new clients and idempotency keys.
    DeduplicationFull,
    /// The markers in a deduplication cache take [`QUOTA_WARNING_PERCENT`](super::QUOTA_WARNING_PERCENT) of its limit.
    DeduplicationNearlyFull,
    /// A keyspace is being created, restored or destroyed.
    KeyspaceUnfinished,
    /// A group has fewer voters than were asked for, or than it would get by default.
    TooFewVoters,
    /// No node reports a replica of a numbered group that was never destroyed.
    GroupMissing,
    /// Rolled-back disks have shards of a keyspace that was destroyed.
    ShardsOutdated,
    /// A restore has begun, and not all of its groups and keyspaces are there.
    RestoreUnfinished,
    /// All nodes answer, and the replicas of a group have lost their state and their log.
    DataLost,
    /// The size limit of a keyspace's history evicts entries before they reach half of the configured age.
    HistoryCutShort,
    /// The syncs of a node usually take [`SLOW_SYNC_MS`](super::SLOW_SYNC_MS) or more.
    SyncsSlow,
    /// An error has stopped the flushes or compactions of a node's RocksDB.
    StorageError,
    /// A node resolves the names of its peers slowly, or not at all.
    DnsProblem,
    /// A wall clock differs from most others by more than [`CLOCK_OFFSET_MS_MAX`](super::CLOCK_OFFSET_MS_MAX).
    ClockOffset,
    /// Two processes have the identity of one node.
    DuplicateNode,
    /// A node has [`CONNECTIONS_WARNING_PERCENT`](super::CONNECTIONS_WARNING_PERCENT) of its client connections open.
    ConnectionsNearLimit,
    /// Keyspaces have rate limits, and a node runs a release that ignores them.
    RateLimitsNotEnforced,
    /// A group has more voters than were asked for, or than it would get by default.
    TooManyVoters,
    /// The loss of one zone would leave a group without a quorum, and another placement would avoid that.
    ZoneMajority,
    /// A group id has several generations, of which none has replaced another. Each may be the last copy of its data.
    RivalGenerations,
    /// A node has a replica of a generation that a revival has replaced, or an empty one of another generation.
    GenerationLeftOver,
    /// A shard has the state from before a split that the catalog has recorded, and serves no requests.
    ShardBeforeSplit,
}

impl FindingKind {
    /// Whether the groups of such a finding cannot commit.
    pub fn stops_groups(self) -> bool {
        use FindingKind::*;
        matches!(
            self,
            NoQuorum | QuorumWentBack | NoSoundReplica | NoLeader | NoProgress | DataLost | ShardBeforeSplit
        )
    }

    /// Whether the detail differs from group to group, although the cause is the same.
    fn has_detail_per_group(self) -> bool {
        use FindingKind::*;
        matches!(
            self,
            NoQuorum
                | QuorumWentBack
                | ReplicaStopped
                | ReplicaUnloaded
                | ReplicaDamaged
                | ReplicaWentBack
                | ReplicaNotReady
                | ReplicaBehind
                | RivalGenerations
                | GenerationLeftOver
        )
    }
}

/// What is wrong with one group, one node or the cluster.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub kind: FindingKind,
    pub nodes: Vec<u64>,
    pub group: Option<u32>,
    pub keyspace: Option<String>,
    /// The variable part of the message, which the kind does not determine.
    pub detail: String,
    /// The kind of fault that explains this one, and whose advice therefore applies.
    pub cause: Option<FindingKind>,
    /// For a wrong number of voters: whether a user has requested the replica count, rather than left the default.
    pub is_requested: bool,
}

impl Fault {
    pub fn new(kind: FindingKind, nodes: impl Into<Vec<u64>>, detail: impl Into<String>) -> Fault {
        let nodes = nodes.into();
        let detail = detail.into();
        Fault { kind, nodes, group: None, keyspace: None, detail, cause: None, is_requested: false }
    }

    pub fn caused_by(self, cause: Option<FindingKind>) -> Fault {
        Fault { cause, ..self }
    }
}

/// Merges the faults that have the same cause into one finding each, sorted with the worst first.
pub(super) fn merge(faults: &[Fault], all: &[GroupInfo]) -> Vec<Finding> {
    let mut causes: BTreeMap<_, (&Fault, Vec<u32>)> = BTreeMap::new();
    for fault in faults {
        let detail = if fault.kind.has_detail_per_group() { "" } else { &fault.detail };
        let key = (fault.kind, &fault.nodes, &fault.keyspace, detail, fault.is_requested);
        let (_, groups) = causes.entry(key).or_insert((fault, Vec::new()));
        groups.extend(fault.group);
    }
    let mut findings: Vec<Finding> =
        causes.into_values().map(|(first, groups)| finding(first, groups, all)).collect();
    // The advice of other findings may remove nodes, so the user must read about rival generations first.
    findings.sort_by_key(|finding| (finding.severity, finding.kind != FindingKind::RivalGenerations));
    findings
}

fn finding(fault: &Fault, groups: Vec<u32>, all: &[GroupInfo]) -> Finding {
    let named = match groups[..] {
        [] => String::new(),
        [id] => all.iter().find(|group| group.group_id == id).map_or(format!("g{id}"), GroupInfo::name),
        _ => format!("{} groups", groups.len()),
    };
    let words = words(fault, &named);
    let mut advice = format!("{}.", words.advice);
    advice[..1].make_ascii_uppercase();
    let kind = fault.kind;
    let nodes = fault.nodes.clone();
    Finding {
        kind,
        severity: words.severity,
        text: words.text + ".",
        advice,
        nodes,
        groups,
        keyspace: fault.keyspace.clone(),
    }
}
