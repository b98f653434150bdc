//! The conditions in the status of objects.

use crate::limits::shortened;
use jiff::Timestamp;
pub use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Every group has a leader and a quorum.
pub const AVAILABLE: &str = "Available";
/// The operator is changing something.
pub const PROGRESSING: &str = "Progressing";
/// There is a problem that does not stop the cluster from serving.
pub const DEGRADED: &str = "Degraded";
/// Groups and leaders are balanced within the tolerance.
pub const BALANCED: &str = "Balanced";
/// The replicas of each group are spread over zones as specified.
pub const PLACEMENT_SATISFIED: &str = "PlacementSatisfied";
/// The specification has fewer nodes than the groups need.
pub const SCALE_IN_BLOCKED: &str = "ScaleInBlocked";
/// Memory or disk is getting full, and another node would help.
pub const NODE_NEEDED: &str = "NodeNeeded";
/// The first groups were created. Never becomes false again.
pub const BOOTSTRAPPED: &str = "Bootstrapped";
/// No replica is damaged or disputed, and no node keeps a quarantined state.
pub const INTACT: &str = "Intact";
/// The specification has passed validation.
pub const VALID: &str = "Valid";
/// Nodes encrypt as specified, and their certificates can be renewed.
pub const TLS_READY: &str = "TlsReady";
/// The reason of [`TLS_READY`] in a cluster that is meant to run without TLS.
pub const TLS_DISABLED: &str = "Disabled";
/// All nodes have loaded the current access rules. Missing while they are off and no certificate is revoked.
pub const ACCESS_READY: &str = "AccessReady";
/// The namespaces of all ServiceAccounts of a `DtKvAccess` have the current CAs of the cluster. Set to false on a
/// cluster while any namespace of its clients lacks them, and missing there otherwise.
pub const TRUST_PUBLISHED: &str = "TrustPublished";
/// The reason of a cluster's [`TRUST_PUBLISHED`] while a new CA waits for a namespace.
pub const NEW_CA_WAITS: &str = "NewCaWaits";
/// The operator can read the `DtKvKeyspace` objects of all allowed namespaces. Missing without `spec.keyspaces`.
pub const KEYSPACES_OBSERVED: &str = "KeyspacesObserved";
/// All nodes enforce the rules of a keyspace.
pub const RULES_ENFORCED: &str = "RulesEnforced";
/// A keyspace accepts writes that grow its data.
pub const WITHIN_QUOTA: &str = "WithinQuota";
/// Set to false on a keyspace that began empty because it was not restored with its cluster. Missing otherwise.
pub const RESTORED: &str = "Restored";

/// A node serves; a cluster serves and matches its specification.
pub const READY: &str = "Ready";
/// The object will not become ready unless its cause is removed. Helm and Flux stop waiting when it is true.
pub const STALLED: &str = "Stalled";
/// The node has served at least once.
pub const SERVED: &str = "Served";
/// The node leads no group, as requested.
pub const LEADERS_EVICTED: &str = "LeadersEvicted";
/// The node has no replicas, as requested.
pub const DRAINED: &str = "Drained";
/// Pod and volume match the node's object.
pub const SYNCED: &str = "Synced";
/// The node's process was killed for memory in its current pod. Missing until the first kill.
pub const OOM_KILLED: &str = "OOMKilled";

/// Whether a condition holds. If the operator cannot find out, it is [`Status::Unknown`], never `False`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It holds.
    True,
    /// It does not hold.
    False,
    /// The operator could not find out.
    Unknown,
}

impl Status {
    /// The value in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::True => "True",
            Status::False => "False",
            Status::Unknown => "Unknown",
        }
    }
}

impl From<bool> for Status {
    fn from(holds: bool) -> Status {
        if holds { Status::True } else { Status::False }
    }
}

/// Sets the condition `kind` in `conditions`. Its time changes only with its status, and the message is cut at
/// [`MESSAGE_MAX`](crate::MESSAGE_MAX) bytes. The list stays sorted by type, so equal conditions make equal lists.
pub fn set(
    conditions: &mut Vec<Condition>,
    kind: &str,
    status: Status,
    reason: &str,
    message: impl Into<String>,
    generation: Option<i64>,
    now: Timestamp,
) {
    let since = match get(conditions, kind) {
        Some(old) if old.status == status.as_str() => old.last_transition_time.clone(),
        // The API server stores whole seconds, so a fraction would differ from the value read back.
        _ => Time(Timestamp::from_second(now.as_second()).unwrap_or(now)),
    };
    let condition = Condition {
        last_transition_time: since,
        message: shortened(message),
        observed_generation: generation,
        reason: reason.to_owned(),
        status: status.as_str().to_owned(),
        type_: kind.to_owned(),
    };
    conditions.retain(|old| old.type_ != kind);
    conditions.push(condition);
    conditions.sort_by(|a, b| a.type_.cmp(&b.type_));
}

/// The overall state of an object, for tools such as Helm and Flux that wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outlook {
    /// The object matches its specification.
    Ready,
    /// The object is not ready yet, but may still become ready.
    Waiting,
    /// The object will not become ready without intervention.
    Stalled,
}

/// Sets [`READY`] and [`STALLED`], as [`set`] does.
pub fn set_outlook(
    conditions: &mut Vec<Condition>,
    outlook: Outlook,
    reason: &str,
    message: &str,
    generation: Option<i64>,
    now: Timestamp,
) {
    set(conditions, READY, (outlook == Outlook::Ready).into(), reason, message, generation, now);
    set(conditions, STALLED, (outlook == Outlook::Stalled).into(), reason, message, generation, now);
}

/// The condition of this type.
pub fn get<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

/// Whether the condition of this type exists and is true.
pub fn is_true(conditions: &[Condition], kind: &str) -> bool {
    get(conditions, kind).is_some_and(|condition| condition.status == Status::True.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("in range")
    }

    #[test]
    fn the_time_moves_only_when_the_status_does() {
        let mut all = Vec::new();
        set(&mut all, AVAILABLE, Status::True, "AllGroupsHaveQuorum", "16 of 16", Some(1), at(100));
        set(&mut all, AVAILABLE, Status::True, "AllGroupsHaveQuorum", "17 of 17", Some(2), at(200));
        let available = get(&all, AVAILABLE).expect("set");
        assert_eq!((available.last_transition_time.0, available.observed_generation), (at(100), Some(2)));
        assert_eq!(available.message, "17 of 17");
        set(&mut all, AVAILABLE, Status::Unknown, "StoreUnreachable", "", Some(2), at(300));
        assert_eq!(get(&all, AVAILABLE).map(|c| c.last_transition_time.0), Some(at(300)));
        assert!(!is_true(&all, AVAILABLE));
    }

    #[test]
    fn the_order_of_setting_does_not_matter() {
        let mut a = Vec::new();
        let mut b = Vec::new();
        for kind in [AVAILABLE, DEGRADED, BALANCED] {
            set(&mut a, kind, Status::False, "R", "", None, at(1));
        }
        for kind in [DEGRADED, BALANCED, AVAILABLE] {
            set(&mut b, kind, Status::False, "R", "", None, at(1));
        }
        assert_eq!(a, b);
    }
}
