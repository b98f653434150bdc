//! The faults of single nodes, and of the cluster as a whole.

use super::FindingKind::*;
use super::finding::Fault;
use super::{CONNECTIONS_WARNING_PERCENT, NodeReport, Reports, SLOW_SYNC_MS, WAIT_MS_MAX};
use dtkv_contract::v1::{AccessState, IdentityResponse, NodeHealth, TlsState};
use dtkv_text::text::{age, count, size};
use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

/// A certificate with less time left is a fault.
const CERTIFICATE_SECONDS_MIN: u64 = 3 * 86_400;

pub(super) fn faults(node: u64, report: &NodeReport, now: Option<SystemTime>) -> Vec<Fault> {
    let identity = match report {
        NodeReport::Answered(identity) => identity,
        NodeReport::Silent(cause) => {
            let dns = is_failed_lookup(cause).then_some(DnsProblem);
            return vec![Fault::new(NodeDown, [node], cause).caused_by(dns)];
        }
        NodeReport::Outdated => return vec![Fault::new(OutdatedRelease, [node], "")],
        // Reported as a broken link instead.
        NodeReport::OutOfReach => return Vec::new(),
    };
    let mut faults: Vec<Fault> = fullness(node, identity).collect();
    match &identity.health {
        Some(health) => faults.extend(of_health(node, health)),
        // Nodes before 0.11.0 report only sentences, which are passed on unparsed.
        None => faults.extend(identity.problems.iter().map(|problem| Fault::new(Other, [node], problem))),
    }
    if identity.states_set_aside > 0 {
        faults.push(Fault::new(StatesSetAside, [node], count(identity.states_set_aside as usize, "state")));
    }
    let expiry = identity.tls.as_ref().zip(now).and_then(|(tls, now)| expiry(tls, now));
    faults.extend(expiry.map(|expiry| Fault::new(CertificateExpires, [node], expiry)));
    faults
}

/// Whether the error of a call says that a name was not resolved. Errors have no code for that, so this matches the
/// messages of `dtkv_host::network`. A lookup that was slow but succeeded does not count.
fn is_failed_lookup(error: &str) -> bool {
    let outcome = error.split_once("the DNS lookup of ").and_then(|(_, rest)| rest.split_once(' '));
    outcome.is_some_and(|(_name, outcome)| {
        outcome.starts_with("has failed") || outcome.starts_with("has had no answer")
    }) || error.contains("DNS has no address for ")
        || error.contains("DNS lookups are running")
}

pub(super) fn fullness(node: u64, identity: &IdentityResponse) -> impl Iterator<Item = Fault> {
    let disk = identity.disk_low.then(|| {
        let free = size(identity.disk_free_bytes);
        let reserve = size(identity.disk_reserve_bytes);
        // A disk stops being low when an eighth more than its reserve is free.
        let cause = if identity.disk_free_bytes / 9 > identity.disk_reserve_bytes / 8 {
            format!("{free} are free, which was too little for a snapshot")
        } else {
            format!("{free} are free, node.disk_reserve_bytes is {reserve}")
        };
        Fault::new(DiskFull, [node], cause)
    });
    let memory = identity.memory_low.then(|| {
        Fault::new(MemoryFull, [node], format!("the limit is {}", size(identity.memory_limit_bytes)))
    });
    disk.into_iter().chain(memory)
}

pub(super) fn of_health(node: u64, health: &NodeHealth) -> Vec<Fault> {
    let stated = |kind, cause: &str| (!cause.is_empty()).then(|| Fault::new(kind, [node], cause));
    let gone_back = health.replicas_gone_back;
    let all = [
        stated(UnusableFile, &health.certificate_problem),
        stated(UnusableFile, &health.rules_problem),
        stated(UnusableFile, &health.rules_warning),
        health.stopping.then(|| Fault::new(Stopping, [node], "")),
        is_stalled(health).then(|| Fault::new(DiskStalled, [node], age(health.disk_wait_ms))),
        has_slow_syncs(health).then(|| Fault::new(SyncsSlow, [node], age(health.sync_ms))),
        stated(StorageError, &health.storage_problem),
        connections_near_limit(health).map(|open| Fault::new(ConnectionsNearLimit, [node], open)),
        (gone_back > 0).then(|| Fault::new(ReplicaWentBack, [node], gone_back.to_string())),
        stated(Overloaded, &health.overload),
    ];
    all.into_iter().flatten().collect()
}

/// Whether the disk is stalled. Also applies a threshold of its own, because groups are held up long before a high
/// `node.disk_stall_ms` has passed.
pub(super) fn is_stalled(health: &NodeHealth) -> bool {
    health.disk_stalled || health.disk_wait_ms > WAIT_MS_MAX
}

/// Whether fsyncs are slow. False for a stalled disk, which is the worse fault and is reported instead.
pub(super) fn has_slow_syncs(health: &NodeHealth) -> bool {
    health.sync_ms >= SLOW_SYNC_MS && !is_stalled(health)
}

/// The number of open connections, like `90 of 100`, if the node is close to its limit.
fn connections_near_limit(health: &NodeHealth) -> Option<String> {
    let open = health.connections;
    let limit = health.connections_max;
    // Earlier releases report no limit.
    let is_near = limit > 0 && open.saturating_mul(100) / limit >= CONNECTIONS_WARNING_PERCENT;
    // The few connections beyond the limit are those of administrators.
    is_near.then(|| format!("{} of {limit}", open.min(limit)))
}

/// One fault for each refused process, however many peers report it.
pub(super) fn duplicates(reports: &Reports) -> Vec<Fault> {
    let reported =
        reports.nodes.values().filter_map(NodeReport::health).flat_map(|health| &health.duplicates);
    let distinct: BTreeSet<_> =
        reported.map(|it| (it.node_id, &it.accepted_address, &it.refused_address)).collect();
    let fault = |(node, accepted, refused)| {
        let detail = if accepted == refused {
            format!("both processes advertise {accepted}, and its peers refuse the one that is elsewhere")
        } else {
            format!("its peers accept the one at {accepted} and refuse the one at {refused}")
        };
        Fault::new(DuplicateNode, [node], detail)
    };
    distinct.into_iter().map(fault).collect()
}

fn expiry(TlsState { not_after, expiring_ca, .. }: &TlsState, now: SystemTime) -> Option<String> {
    let link = if expiring_ca.is_empty() { "that".to_owned() } else { format!("whose CA {expiring_ca:?}") };
    match not_after.saturating_sub(now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()) {
        _ if *not_after == 0 => None,
        CERTIFICATE_SECONDS_MIN.. => None,
        0 => Some(format!("{link} has expired")),
        left => Some(format!("{link} expires in {}", age(left * 1000))),
    }
}

/// Reports the nodes whose access rules differ from the most common ones. Enforced rules take precedence as the
/// reference, even if few nodes have them.
pub(super) fn with_other_rules(reports: &Reports) -> Vec<Fault> {
    let all =
        reports.nodes.iter().filter_map(|(id, report)| Some((*id, report.identity()?.access.as_ref()?)));
    // A file that has never been read is another fault.
    let all: Vec<_> = all.filter(|(_, rules)| rules.mode == "off" || !rules.file_hash.is_empty()).collect();
    let is_same = |a: &AccessState, b: &AccessState| {
        a.mode == b.mode && (a.mode == "off" || a.file_hash == b.file_hash)
    };
    let weight = |rules: &AccessState| {
        (rules.mode == "enforce", all.iter().filter(|(_, other)| is_same(rules, other)).count())
    };
    let Some((model, usual)) = all.iter().rev().max_by_key(|(_, rules)| weight(rules)) else {
        return Vec::new();
    };
    let describe = |rules: &AccessState| match rules.file_hash.as_str() {
        "" => "no access.file".to_owned(),
        hash => format!("mode {} with SHA-256 {hash:.8}", rules.mode),
    };
    let fault = |(node, rules): &(u64, &AccessState)| {
        Fault::new(RulesDiffer, [*node], format!("{}, but n{model} has {}", describe(rules), describe(usual)))
    };
    all.iter().filter(|(_, rules)| !is_same(rules, usual)).map(fault).collect()
}

pub(super) fn of_cluster(reports: &Reports) -> Option<Fault> {
    let ids = reports.nodes.values().filter_map(NodeReport::identity).map(|node| node.cluster_id.as_str());
    let clusters: BTreeSet<&str> = ids.filter(|id| !id.is_empty()).collect();
    let (kind, detail) = match clusters.len() {
        0 => (NoCluster, String::new()),
        2.. => (MixedClusters, Vec::from_iter(clusters).join(", ")),
        _ if reports.is_partial => (GroupsUnknown, String::new()),
        _ if reports.groups.is_empty() => (NoGroups, String::new()),
        _ => return None,
    };
    Some(Fault::new(kind, [], detail))
}
