//! In a dry run, a `ResourceQuota` counts the old pod and its successor. This takes the old pod out of the figures in
//! the refusal, so the operator needs no permission to read quotas.

use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Thousandths of a unit, so that sums are exact.
type Amount = u128;

const ONE: Amount = 1_000;

/// Whether a refusal is that of a quota which admits the new pod once these are gone.
pub fn suffices_without(refusal: &str, gone: &[&Pod]) -> bool {
    let Some((_, figures)) = refusal.split_once("exceeded quota: ") else { return false };
    // Without figures, a quota that fits exactly must not stop every rollout.
    let Some([requested, used, limited]) = parse(figures) else { return true };
    requested.iter().all(|(resource, more)| {
        let freed = gone.iter().map(|pod| usage(&json!(pod.spec), resource)).sum();
        let others = used.get(resource).map_or(0, |used| used.saturating_sub(freed));
        limited.get(resource).is_none_or(|limit| others + more <= *limit)
    })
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
    let (mut sidecars, mut peak): (Amount, Amount) = (0, 0);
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
}
