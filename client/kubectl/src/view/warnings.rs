//! The warnings of a cluster.

use super::{ClusterView, ConditionView, GroupRow};
use crate::kubernetes::Objects;
use crate::store::Answers;
use dtkv_client::admin::health::FindingKind;
use dtkv_client::text::{age, count};
use dtkv_crds::{DtKvAccess, condition};
use kube::ResourceExt;

/// Maximum number of groups that a warning names.
const GROUPS_MAX: usize = 16;

/// All warnings, the most serious first.
pub fn of(objects: &Objects, answers: &Answers, view: &ClusterView) -> Vec<String> {
    let mut warnings = Vec::new();
    if objects.cluster.metadata.deletion_timestamp.is_some() {
        warnings.push("the cluster is being deleted".to_owned());
    }
    if let Some(silence) = &answers.silence {
        warnings.push(format!(
            "the store does not answer, so the numbers are from the operator's last status: {silence}"
        ));
    }
    warnings.extend(rival_generations(view));
    warnings.extend(stopped_groups(view));
    warnings.extend(missing_groups(view));
    warnings.extend(keyspaces(answers));
    warnings.extend(identities(answers, view));
    warnings.extend(operator(objects));
    warnings.extend(objects.accesses.iter().filter_map(unseen_rules));
    if view.paused {
        warnings.push(format!("the cluster is paused; to continue: kubectl dtkv resume {}", view.name));
    }
    warnings.extend(conditions(view));
    for node in &view.nodes {
        warnings.extend(node.warnings.iter().map(|warning| format!("{}: {warning}", node.name)));
    }
    warnings.extend(unhealthy(&view.unhealthy_shards, "shard"));
    warnings.extend(unhealthy(&view.unhealthy, "group"));
    warnings
}

/// Groups with rival generations. These warnings include the advice, because the operator waits for a person to choose.
fn rival_generations(view: &ClusterView) -> impl Iterator<Item = String> {
    let rivals = view.findings.iter().filter(|finding| finding.kind == FindingKind::RivalGenerations);
    rivals.map(|finding| format!("{} {}", finding.text, finding.advice.trim_end_matches('.')))
}

/// Groups that cannot commit, and why.
fn stopped_groups(view: &ClusterView) -> Vec<String> {
    if !view.groups.asked && view.groups.without_quorum > 0 {
        let groups = count(view.groups.without_quorum, "group");
        return vec![format!("{groups} cannot serve: a majority of the voters is missing")];
    }
    let stopping = view.findings.iter().filter(|finding| finding.kind.stops_groups());
    stopping.map(|finding| finding.text.trim_end_matches('.').to_owned()).collect()
}

/// Warns if fewer groups were found than specified. The missing ones may be on nodes that do not answer.
fn missing_groups(view: &ClusterView) -> Option<String> {
    let total = view.groups.total;
    let wanted = view.groups.wanted;
    (view.groups.asked && total < wanted)
        .then(|| format!("the nodes that answer have only {total} of {}", count(wanted, "group")))
}

/// Problems of whole keyspaces, and a failure to list them.
fn keyspaces(answers: &Answers) -> impl Iterator<Item = String> {
    use FindingKind::*;
    let kinds = [
        ShardMissing,
        CatalogLost,
        QuotaFull,
        QuotaNearlyFull,
        DeduplicationFull,
        DeduplicationNearlyFull,
        KeyspaceUnfinished,
        RestoreUnfinished,
        ShardsUnlisted,
        ShardsOutdated,
    ];
    let found = answers.findings.iter().filter(move |it| kinds.contains(&it.kind) && !it.kind.stops_groups());
    // A silent store already has its own warning.
    let unknown = if answers.silence.is_none() { answers.keyspaces_unknown.as_ref() } else { None };
    found
        .map(|finding| finding.text.trim_end_matches('.').to_owned())
        .chain(unknown.map(|why| format!("cannot list the keyspaces: {why}")))
}

/// Names the unhealthy groups. Their reasons are in the table of `status` and in `groups --unhealthy`.
fn unhealthy(groups: &[GroupRow], noun: &str) -> Option<String> {
    let name = |group: &GroupRow| group.shard.clone().unwrap_or_else(|| format!("g{}", group.group_id));
    let ids: Vec<String> = groups.iter().take(GROUPS_MAX).map(name).collect();
    let more = if groups.len() > ids.len() { " ..." } else { "" };
    let all = count(groups.len(), noun);
    let are = if groups.len() == 1 { "is" } else { "are" };
    (!ids.is_empty()).then(|| format!("{all} {are} not healthy: {}{more}", ids.join(", ")))
}

/// Nodes that belong to another cluster than the `DtKvCluster`.
fn identities(answers: &Answers, view: &ClusterView) -> Vec<String> {
    let Some(expected) = &view.cluster_id else { return Vec::new() };
    let others =
        answers.nodes.values().filter(|node| !node.cluster_id.is_empty() && node.cluster_id != *expected);
    others
        .map(|node| format!("n{} belongs to cluster {}, not to {expected}", node.node_id, node.cluster_id))
        .collect()
}

/// Warns if the operator has not observed the cluster's latest generation.
fn operator(objects: &Objects) -> Option<String> {
    let generation = objects.cluster.metadata.generation?;
    let status = objects.cluster.status.as_ref();
    let Some(seen) = status.and_then(|status| status.observed_generation).filter(|seen| *seen >= 0) else {
        return Some(
            "no operator has seen the cluster yet; check that dtkv-operator is running for this namespace"
                .to_owned(),
        );
    };
    (seen < generation).then(|| {
        format!(
            "the operator has not seen the last change (generation {generation}, it has seen {seen}); check that it \
             is running"
        )
    })
}

/// Warns if the operator has not observed the latest generation of a `DtKvAccess`, whose status then still describes
/// the earlier rules.
fn unseen_rules(access: &DtKvAccess) -> Option<String> {
    let seen = access.status.as_ref().and_then(|status| status.observed_generation);
    (seen < access.metadata.generation).then(|| {
        format!(
            "the last change of DtKvAccess {} is not in force; check that the operator is running",
            access.name_any()
        )
    })
}

/// Conditions with a bad status.
fn conditions(view: &ClusterView) -> Vec<String> {
    let is_bad = |condition: &&ConditionView| match condition.kind.as_str() {
        condition::NODE_NEEDED | condition::STALLED => condition.status == "True",
        condition::DEGRADED | condition::SCALE_IN_BLOCKED => condition.status != "False",
        condition::PROGRESSING => condition.reason.contains("Stalled"),
        // A cluster may be balancing, or have more urgent work. Other warnings show why it is not ready.
        condition::BALANCED | condition::READY => false,
        // Scripts rely on exit code 0 for a healthy cluster without TLS.
        condition::TLS_READY if condition.reason == condition::TLS_DISABLED => false,
        // Applications may get the CAs in another way.
        condition::TRUST_PUBLISHED => condition.reason == condition::NEW_CA_WAITS,
        _ => condition.status != "True",
    };
    view.conditions
        .iter()
        .filter(is_bad)
        .map(|condition| {
            let kind = &condition.kind;
            let status = &condition.status;
            let reason = &condition.reason;
            let message = if condition.message.is_empty() { reason } else { &condition.message };
            format!("{kind} is {status} for {} ({reason}): {message}", age(condition.for_ms))
        })
        .collect()
}
