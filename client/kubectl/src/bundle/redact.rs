//! Removes secrets from Kubernetes objects.

use serde_json::Value;

/// The placeholder for a redacted value.
pub const REMOVED: &str = "(removed)";

/// A field whose name contains one of these words is treated as a secret.
const SECRET_WORDS: [&str; 8] =
    ["password", "passwd", "passphrase", "token", "secret", "credential", "privatekey", "apikey"];
/// Fields that contain the name of a secret, not its value.
const NAMES_ONLY: [&str; 7] = [
    "casecretname",
    "secretname",
    "imagepullsecrets",
    "secretkeyref",
    "secretref",
    "automountserviceaccounttoken",
    "tokenexpirationseconds",
];

/// Redacts the secrets in an object. Also drops `managedFields`, which is only noise.
pub fn object(value: &mut Value) {
    if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
        if let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut) {
            // This annotation is a copy of the whole object, including its secrets.
            annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
        }
    }
    if value.get("kind").and_then(Value::as_str) == Some("ConfigMap")
        && let Some(data) = value.get_mut("data").and_then(Value::as_object_mut)
    {
        for file in data.values_mut() {
            if let Value::String(content) = file {
                *content = text(content);
            }
        }
    }
    walk(value);
}

fn walk(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(walk),
        Value::Object(fields) => {
            // An environment variable of a container: {"name": .., "value": ..}.
            let is_secret_variable = fields.get("name").and_then(Value::as_str).is_some_and(is_secret);
            for (name, field) in fields.iter_mut() {
                let hides = is_secret(name) || (is_secret_variable && name == "value");
                if hides && !(field.is_object() || field.is_array() || field.is_null()) {
                    *field = Value::String(REMOVED.to_owned());
                } else {
                    walk(field);
                }
            }
        }
        _ => {}
    }
}

/// Removes the values of secret settings from a file: either JSON, or lines of the form `name = value`.
pub fn text(content: &str) -> String {
    if let Ok(mut value @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(content) {
        walk(&mut value);
        return value.to_string();
    }
    let lines = content.lines().map(|line| match line.split_once(['=', ':']) {
        Some((name, _)) if is_secret(name) => {
            let mark = if line.contains('=') { "=" } else { ":" };
            format!("{}{mark} \"{REMOVED}\"\n", name)
        }
        _ => format!("{line}\n"),
    });
    lines.collect()
}

fn is_secret(name: &str) -> bool {
    let bare: String =
        name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect();
    SECRET_WORDS.iter().any(|word| bare.contains(word)) && !NAMES_ONLY.contains(&bare.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_with_secret_names_are_removed_at_any_depth() {
        let mut pod = json!({
            "kind": "Pod",
            "metadata": {
                "name": "orders-1",
                "managedFields": [{ "manager": "m" }],
                "annotations": {
                    "kubectl.kubernetes.io/last-applied-configuration": "{\"password\":\"x\"}",
                    "dtkv.dev/revision": "a91f"
                }
            },
            "spec": {
                "imagePullSecrets": [{ "name": "registry" }],
                "volumes": [{ "secret": { "secretName": "ca" } }],
                "settings": { "backup.access_token": "t0ps3cret", "limits.key_bytes_max": "8192" },
                "containers": [{ "env": [
                    { "name": "S3_PASSWORD", "value": "hunter2" },
                    { "name": "API_TOKEN", "valueFrom": { "secretKeyRef": { "name": "api", "key": "token" } } },
                    { "name": "DTKV_NODE_ID", "value": "1" }
                ] }]
            }
        });
        object(&mut pod);
        let text = pod.to_string();
        for secret in ["hunter2", "t0ps3cret", "password\\\":", "managedFields"] {
            assert!(!text.contains(secret), "{secret} in {text}");
        }
        for kept in ["registry", "\"secretName\":\"ca\"", "8192", "a91f", "\"value\":\"1\"", "secretKeyRef"] {
            assert!(text.contains(kept), "{kept} not in {text}");
        }
    }

    #[test]
    fn secrets_are_removed_from_json_in_config_maps() {
        let specification = json!({ "env": [{ "name": "BACKUP_PASSWORD", "value": "hunter2" }], "nodes": 3 });
        let data = json!({ "specification.json": specification.to_string() });
        let mut map = json!({ "kind": "ConfigMap", "data": data });
        object(&mut map);
        let text = map.to_string();
        assert!(!text.contains("hunter2") && text.contains("nodes"), "{text}");
    }

    #[test]
    fn configuration_files_keep_their_lines() {
        let mut map = json!({ "kind": "ConfigMap", "data": { "dtkv.toml":
            "[peers]\nport = 9331\nshared_secret = \"abc\"\napi-key: xyz\n# a note\n" } });
        object(&mut map);
        let wanted =
            "[peers]\nport = 9331\nshared_secret = \"(removed)\"\napi-key: \"(removed)\"\n# a note\n";
        assert_eq!(map["data"]["dtkv.toml"], wanted);
    }
}
