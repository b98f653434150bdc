//! Emulates the defaulting of requests and limits that the API server applies to a pod before quotas count it.

use k8s_openapi::api::core::v1::LimitRange;
use serde_json::{Value, json};

/// The pod spec with the defaults from its own limits and from the `LimitRange` objects.
pub fn with_defaults(mut spec: Value, ranges: &[LimitRange]) -> Value {
    let items = ranges.iter().filter_map(|range| range.spec.as_ref()).flat_map(|spec| &spec.limits);
    let items: Vec<_> = items.filter(|item| item.type_ == "Container").collect();
    for kind in ["containers", "initContainers"] {
        for container in spec.get_mut(kind).and_then(Value::as_array_mut).into_iter().flatten() {
            let resources = &mut container["resources"];
            let own_limits = resources["limits"].clone();
            fill(&mut resources["requests"], &own_limits);
            for item in &items {
                fill(&mut resources["limits"], &json!(item.default));
                fill(&mut resources["requests"], &json!(item.default_request));
            }
        }
    }
    spec
}

fn fill(amounts: &mut Value, defaults: &Value) {
    for (resource, default) in defaults.as_object().into_iter().flatten() {
        if amounts[resource].is_null() {
            amounts[resource] = default.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_gets_the_defaults_for_what_it_leaves_out() {
        let limits = json!([
            {"type": "Pod", "default": {"cpu": "9"}},
            {
                "type": "Container",
                "default": {"cpu": "2", "memory": "4Gi"},
                "defaultRequest": {"cpu": "1", "memory": "2Gi"},
            },
        ]);
        let range = serde_json::from_value(json!({"spec": {"limits": limits}})).expect("a range");
        let spec = json!({"containers": [{"resources": {"limits": {"memory": "1Gi"}}}, {}]});
        let spec = with_defaults(spec, &[range]);
        let expected = |limit: &str, request: &str| {
            let limits = json!({"cpu": "2", "memory": limit});
            let requests = json!({"cpu": "1", "memory": request});
            json!({"resources": {"limits": limits, "requests": requests}})
        };
        assert_eq!(spec, json!({"containers": [expected("1Gi", "1Gi"), expected("4Gi", "2Gi")]}));
    }
}
