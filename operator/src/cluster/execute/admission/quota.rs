//! Corrects quota checks in a dry run, where a `ResourceQuota` counts both the old pod and its successor, by
//! subtracting the old pod. The figures in a refusal are exact, but it names only the first exceeded quota, so the
//! other quotas are checked from their status.

use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Thousandths of a unit, so that sums are exact.
type Amount = u128;

const ONE: Amount = 1_000;

/// The text before the name of the quota in a refusal.
pub const EXCEEDED: &str = "exceeded quota: ";

/// Whether `refusal` comes from a quota that would admit the new pod once the pods in `gone` are deleted.
pub fn suffices_without(refusal: &str, gone: &[&Pod]) -> bool {
    let Some((_, figures)) = refusal.split_once(EXCEEDED) else { return false };
    // If the figures cannot be parsed, assume a fit. A quota that fits exactly must not stop every rollout.
    let Some([requested, used, limited]) = parse(figures) else { return true };
    requested.iter().all(|(resource, more)| {
        let others = used_by_others(used.get(resource).copied(), resource, gone);
        limited.get(resource).is_none_or(|limit| others + more <= *limit)
    })
}

/// Why a quota would refuse a pod with this spec even after the pods in `gone` are deleted.
pub fn shortage(quota: &ResourceQuota, spec: &Value, gone: &[&Pod]) -> Option<String> {
    let scopes = json!(quota.spec);
    if !applies(&scopes, spec) {
        return None;
    }
    let counted: Vec<&Pod> = gone.iter().copied().filter(|pod| applies(&scopes, &json!(pod.spec))).collect();
    let status = quota.status.as_ref()?;
    for (resource, limit) in status.hard.as_ref()? {
        let used = status.used.as_ref()?.get(resource).and_then(|used| amount(&used.0));
        let others = used_by_others(used, resource, &counted);
        let more = usage(spec, resource);
        if more > 0 && amount(&limit.0).is_some_and(|limit| others + more > limit) {
            let name = quota.metadata.name.as_deref().unwrap_or_default();
            return Some(format!(
                "the new pod would exceed the quota {name}, limited: {resource}={}",
                limit.0
            ));
        }
    }
    None
}

/// Whether the scopes of a quota certainly include a pod of the operator.
fn applies(quota: &Value, pod: &Value) -> bool {
    let scopes = quota["scopes"].as_array().into_iter().flatten();
    let scopes = scopes.map(|name| json!({"scopeName": name, "operator": "Exists"}));
    let selectors = quota["scopeSelector"]["matchExpressions"].as_array().into_iter().flatten().cloned();
    let class = &pod["priorityClassName"];
    scopes.chain(selectors).all(|scope| {
        let is_listed = scope["values"].as_array().is_some_and(|values| values.contains(class));
        match (scope["scopeName"].as_str(), scope["operator"].as_str()) {
            (Some("NotTerminating"), _) => true,
            (Some("NotBestEffort"), _) => usage(pod, "limits.memory") > 0,
            (Some("PriorityClass"), Some("Exists")) => class.is_string(),
            (Some("PriorityClass"), Some("In")) => is_listed,
            (Some("PriorityClass"), Some("NotIn")) => class.is_string() && !is_listed,
            _ => false,
        }
    })
}

fn used_by_others(used: Option<Amount>, resource: &str, gone: &[&Pod]) -> Amount {
    let freed = gone.iter().map(|pod| usage(&json!(pod.spec), resource)).sum();
    // The status of a quota can lag behind the pods.
    used.unwrap_or(0).saturating_sub(freed)
}

/// Reads `NAME, requested: pods=1,cpu=2, used: pods=3,cpu=6, limited: pods=3,cpu=6`.
fn parse(figures: &str) -> Option<[BTreeMap<&str, Amount>; 3]> {
    let (_, rest) = figures.split_once(", requested: ")?;
    let (requested, rest) = rest.split_once(", used: ")?;
    let (used, limited) = rest.split_once(", limited: ")?;
    Some([amounts(requested)?, amounts(used)?, amounts(limited)?])
}

fn amounts(list: &str) -> Option<BTreeMap<&str, Amount>> {
    let pairs = list.split(',').map(|pair| pair.split_once('='));
    pairs.map(|pair| pair.and_then(|(resource, text)| Some((resource, amount(text)?)))).collect()
}

fn amount(text: &str) -> Option<Amount> {
    quantity::parse(text).map(|value| (value * ONE as f64).round() as Amount)
}

/// How much of a resource a quota counts for the pod with this specification.
fn usage(spec: &Value, resource: &str) -> Amount {
    if matches!(resource, "pods" | "count/pods") {
        return ONE;
    }
    let (kind, name) = match resource.strip_prefix("limits.") {
        Some(name) => ("limits", name),
        None => ("requests", resource.strip_prefix("requests.").unwrap_or(resource)),
    };
    let of = |holder: &Value| holder["resources"][kind][name].as_str().and_then(amount);
    // Init containers run one after the other, beside the sidecars that have started before them.
    let mut sidecars: Amount = 0;
    let mut peak: Amount = 0;
    for container in spec["initContainers"].as_array().into_iter().flatten() {
        let own = of(container).unwrap_or(0);
        peak = peak.max(sidecars + own);
        if container["restartPolicy"] == "Always" {
            sidecars += own;
        }
    }
    let containers: Amount = spec["containers"].as_array().into_iter().flatten().filter_map(of).sum();
    let overhead = spec["overhead"][name].as_str().and_then(amount).unwrap_or(0);
    of(spec).unwrap_or(peak.max(containers + sidecars)) + overhead
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_the_old_pod_is_free_for_its_successor() {
        let resources = json!({"requests": {"cpu": "100m"}, "limits": {"memory": "512Mi"}});
        let spec = json!({
            "containers": [{"name": "node", "resources": resources}],
            "initContainers": [
                {"name": "once", "resources": resources},
                {"name": "sidecar", "restartPolicy": "Always", "resources": resources},
            ],
        });
        let old: Pod = serde_json::from_value(json!({ "spec": spec })).expect("a pod");
        for (requested, used, limited, expected) in [
            ("pods=1", "pods=3", "pods=3", true),
            ("pods=1", "pods=3", "pods=2", false),
            ("pods=1", "pods=0", "pods=0", false),
            ("cpu=200m,pods=1", "cpu=600m,pods=3", "cpu=600m,pods=3", true),
            ("requests.cpu=201m", "requests.cpu=600m", "requests.cpu=600m", false),
            ("limits.memory=2Gi", "limits.memory=3Gi", "limits.memory=4Gi", true),
            ("limits.memory=2Gi,pods=1", "limits.memory=3Gi,pods=3", "limits.memory=3Gi,pods=3", false),
        ] {
            let refusal = format!(
                "pods \"orders-1\" is forbidden: exceeded quota: all, requested: {requested}, used: {used}, \
                 limited: {limited}"
            );
            assert_eq!(suffices_without(&refusal, &[&old]), expected, "{refusal}");
        }
        assert!(!suffices_without("failed quota: all: must specify limits.cpu for: node", &[&old]));
    }

    #[test]
    fn a_quota_counts_if_its_scopes_include_the_pod() {
        let with_memory = |memory: &str| {
            let container = json!({"name": "node", "resources": {"limits": {"memory": memory}}});
            json!({"containers": [container], "priorityClassName": "high"})
        };
        let old: Pod = serde_json::from_value(json!({"spec": with_memory("256Mi")})).expect("a pod");
        let of_class = |class: &str| {
            let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": [class]});
            json!({"scopeSelector": {"matchExpressions": [scope]}})
        };
        for (spec, memory, is_short) in [
            (json!({}), "256Mi", false),
            (json!({}), "300Mi", true),
            (json!({"scopes": ["NotTerminating", "NotBestEffort"]}), "300Mi", true),
            (json!({"scopes": ["Terminating"]}), "300Mi", false),
            (of_class("high"), "300Mi", true),
            (of_class("low"), "300Mi", false),
        ] {
            let hard = json!({"limits.memory": "768Mi", "secrets": "1"});
            let used = json!({"limits.memory": "768Mi", "secrets": "2"});
            let quota = json!({"spec": spec, "status": {"hard": hard, "used": used}});
            let quota: ResourceQuota = serde_json::from_value(quota).expect("a quota");
            let found = shortage(&quota, &with_memory(memory), &[&old]);
            assert_eq!(found.is_some(), is_short, "{spec} {memory}");
        }
    }

    #[test]
    fn an_old_pod_frees_nothing_in_a_quota_that_does_not_count_it() {
        let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": ["high"]});
        let status = json!({"hard": {"pods": "1"}, "used": {"pods": "1"}});
        let quota = json!({"spec": {"scopeSelector": {"matchExpressions": [scope]}}, "status": status});
        let quota: ResourceQuota = serde_json::from_value(quota).expect("a quota");
        let of_class = |class: &str| json!({"containers": [], "priorityClassName": class});
        for (old_class, is_short) in [("high", false), ("low", true)] {
            let old: Pod = serde_json::from_value(json!({"spec": of_class(old_class)})).expect("a pod");
            assert_eq!(shortage(&quota, &of_class("high"), &[&old]).is_some(), is_short, "{old_class}");
        }
    }
}
