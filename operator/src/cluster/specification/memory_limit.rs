//! Refuses to lower the memory limit below the size of the nodes' data. Such a specification counts as invalid, so that
//! a pod that is deleted meanwhile comes back with the old limit.

use super::last_valid;
use crate::api::Namespaced;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, DtKvClusterSpec, names};
use dtkv_operator_decide::{footprint, quantity};
use kube::ResourceExt;
use serde_json::Value;

/// The error in an operator's first reconcile, which knows no sizes yet. The text is also a sentinel:
/// `Wanted::is_unchecked` matches it to distinguish a pending check from an invalid specification.
pub const UNCHECKED: &str =
    "the lower memory limit waits until the operator has asked the nodes for their size";

/// The message for the user if the specification lowers the limit and the data may not fit; otherwise `None`.
///
/// # Errors
/// If the last valid specification cannot be read.
pub async fn spec_error(
    api: &Namespaced,
    live: &DtKvCluster,
    context: &Context,
) -> Result<Option<String>, Failure> {
    let Some(limit) = limit_of(&live.spec) else { return Ok(None) };
    let why = match context.remembered(&live.uid().unwrap_or_default()).footprints {
        Some(footprints) => footprint::too_low(limit, &footprints),
        None => Some(UNCHECKED.to_owned()),
    };
    let Some(why) = why else { return Ok(None) };
    let Some(previous) = last_valid(api, live, None).await? else { return Ok(None) };
    // Setting a limit where there was none also lowers it.
    let is_lowered = limit_of(&previous.spec).is_none_or(|previous_limit| limit < previous_limit);
    Ok(is_lowered.then_some(why))
}

/// The effective memory limit of a node, in bytes; `None` if there is none. It is the lowest of the container's limit
/// (from the pod template, or else from `spec.resources`), the limit of the whole pod, and the setting `node.memory_bytes`.
pub(super) fn limit_of(spec: &DtKvClusterSpec) -> Option<u64> {
    let limit_in = |resources: &Value| match &resources["limits"]["memory"] {
        Value::String(text) => quantity::bytes(text),
        other => other.as_u64(),
    };
    let template = Value::from(spec.pod_template.spec.clone());
    let mut containers = template["containers"].as_array().into_iter().flatten();
    let node = containers.find(|container| container["name"] == names::CONTAINER_NODE);
    let specified = || quantity::bytes(&spec.resources.limits.as_ref()?.get("memory")?.0);
    let container_limit = node.and_then(|node| limit_in(&node["resources"])).or_else(specified);
    let setting = spec.settings.get("node.memory_bytes");
    // Turn a size like "4 GiB" into the Kubernetes quantity "4Gi".
    let setting = setting.and_then(|text| quantity::bytes(&text.trim_end_matches('B').replace(' ', "")));
    container_limit
        .into_iter()
        .chain(limit_in(&template["resources"]))
        .chain(setting)
        .filter(|limit| *limit > 0)
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_setting_may_lower_the_limit() {
        for (setting, mib) in
            [("512MiB", 512), ("1 GiB", 1_024), ("1048576", 1), ("0", 2_048), ("4GiB", 2_048)]
        {
            let resources = json!({"limits": {"memory": "2Gi"}});
            let settings = json!({"node.memory_bytes": setting});
            let spec = json!({"version": "0.1.0", "resources": resources, "settings": settings});
            assert_eq!(limit_of(&serde_json::from_value(spec).expect("a specification")), Some(mib << 20));
        }
    }

    #[test]
    fn the_limit_may_come_from_the_pod_template() {
        let limits = |amount: &str| json!({"limits": {"memory": amount}});
        let limit = |resources: Value, template: Value| {
            let spec = json!({"version": "0.1.0", "resources": resources, "podTemplate": {"spec": template}});
            limit_of(&serde_json::from_value(spec).expect("a specification")).map(|bytes| bytes >> 30)
        };
        let container = |name: &str| json!({"containers": [{"name": name, "resources": limits("4Gi")}]});
        assert_eq!(limit(json!({}), json!(null)), None);
        assert_eq!(limit(limits("2Gi"), container("agent")), Some(2));
        assert_eq!(limit(limits("2Gi"), container("node")), Some(4));
        assert_eq!(limit(json!({}), json!({"resources": limits("1Gi")})), Some(1));
    }
}
