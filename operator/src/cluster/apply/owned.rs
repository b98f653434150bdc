//! Compares the operator's `managedFields` entry with a desired object, to find fields that server-side apply should
//! remove.

use dtkv_crds::names;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

/// Whether the operator owns a field that it no longer wants; `None` if the API server has no record of its fields.
/// Applying the object removes such a field and keeps those of others.
pub(super) fn has_stale_fields(live: &ObjectMeta, wanted: &Value) -> Option<bool> {
    let mut managers = live.managed_fields.iter().flatten();
    let ours = managers.find(|entry| {
        entry.manager.as_deref() == Some(names::MANAGER) && entry.operation.as_deref() == Some("Apply")
    });
    Some(!is_wanted(&ours?.fields_v1.as_ref()?.0, wanted))
}

/// Whether `wanted` has all of these fields. Fields of an object are recorded as `f:NAME`, items of a list as `k:KEYS`
/// or `v:VALUE`.
fn is_wanted(fields: &Value, wanted: &Value) -> bool {
    let Some(fields) = fields.as_object() else { return true };
    fields.iter().all(|(field, inner)| match field.split_once(':') {
        Some(("f", name)) => wanted.get(name).is_some_and(|wanted| is_wanted(inner, wanted)),
        Some(("k", keys)) => item(wanted, keys).is_some_and(|wanted| is_wanted(inner, wanted)),
        Some(("v", value)) => {
            let value: Option<Value> = serde_json::from_str(value).ok();
            wanted.as_array().into_iter().flatten().any(|item| Some(item) == value.as_ref())
        }
        // `.` is the object or item itself.
        _ => true,
    })
}

/// The item of a list with these keys. A key that the item lacks has its default value.
fn item<'a>(list: &'a Value, keys: &str) -> Option<&'a Value> {
    let keys: Value = serde_json::from_str(keys).ok()?;
    let keys = keys.as_object()?;
    let is_same =
        |item: &&Value| keys.iter().all(|(key, value)| item.get(key).is_none_or(|own| own == value));
    list.as_array()?.iter().find(is_same)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn live(manager: &str, fields: &Value) -> ObjectMeta {
        let entry =
            json!({"manager": manager, "operation": "Apply", "fieldsType": "FieldsV1", "fieldsV1": fields});
        serde_json::from_value(json!({"managedFields": [entry]})).expect("metadata")
    }

    #[test]
    fn fields_of_the_operator_are_distinguished_from_those_of_others() {
        let port = json!({".": {}, "f:name": {}, "f:port": {}});
        let fields = |number: u16| {
            let ports = json!({format!("k:{{\"port\":{number},\"protocol\":\"TCP\"}}"): port});
            json!({"f:metadata": {"f:labels": {"f:a": {}}}, "f:spec": {"f:ports": ports}})
        };
        let ports = json!([{"name": "client", "port": 9332, "protocol": "TCP"}]);
        let wanted = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"ports": ports}});
        assert_eq!(has_stale_fields(&live(names::MANAGER, &fields(9332)), &wanted), Some(false));
        assert_eq!(has_stale_fields(&live(names::MANAGER, &fields(9333)), &wanted), Some(true));
        assert_eq!(has_stale_fields(&live("kubectl", &fields(9333)), &wanted), None);
        let kept = json!({"f:data": {"f:new": {}}});
        let dropped = json!({"f:data": {"f:new": {}, "f:old": {}}});
        let wanted = json!({"data": {"new": "x"}});
        assert_eq!(has_stale_fields(&live(names::MANAGER, &kept), &wanted), Some(false));
        assert_eq!(has_stale_fields(&live(names::MANAGER, &dropped), &wanted), Some(true));
        assert!(is_wanted(&json!({"v:\"x\"": {}}), &json!(["x"])));
        assert!(!is_wanted(&json!({"v:\"x\"": {}}), &json!(["y"])));
    }
}
