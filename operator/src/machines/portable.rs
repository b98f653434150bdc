//! Finds out whether a volume can be used on another machine when its own is lost.

use super::volumes::cached;
use super::{Machines, TIMEOUT};
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::Api;
use std::time::Instant;

impl Machines {
    /// Whether a persistent volume survives the loss of its machine; `None` if that is unknown.
    pub async fn is_portable(&self, volume: &str) -> Option<bool> {
        let known = &self.0.volumes.portable;
        if let Some(known) = cached(known, volume) {
            return known;
        }
        let api: Api<PersistentVolume> = Api::all(self.0.client.clone());
        let found = tokio::time::timeout(TIMEOUT, api.get_opt(volume)).await.ok().and_then(Result::ok);
        let is_portable = found.flatten().map(|volume| self.outlives_machine(&volume));
        known.lock().insert(volume.to_owned(), (Instant::now(), is_portable));
        is_portable
    }

    fn outlives_machine(&self, volume: &PersistentVolume) -> bool {
        let Some(spec) = &volume.spec else { return false };
        let affinity = spec.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref());
        spec.local.is_none()
            && spec.host_path.is_none()
            && affinity.is_none_or(|required| self.0.known.lock().is_shared(required))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Node;
    use kube::runtime::watcher::Event;
    use serde_json::{Value, json};

    #[tokio::test]
    async fn a_volume_is_portable_if_no_single_machine_has_it() {
        let service = tower::service_fn(|_: http::Request<kube::client::Body>| async {
            Err::<http::Response<kube::client::Body>, _>(std::io::Error::other("nobody asks"))
        });
        let machines = Machines::unwatched(kube::Client::new(service, "default"));
        for name in ["a", "b"] {
            let labels = json!({"kubernetes.io/hostname": name, "pool": "kv"});
            let node: Node = serde_json::from_value(json!({"metadata": {"name": name, "labels": labels}}))
                .expect("a machine");
            machines.0.known.lock().apply_event(Event::Apply(node), Instant::now());
        }
        let label = |key: &str, values: Value| {
            let wanted = json!({"key": key, "operator": "In", "values": values});
            json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [wanted]}]}}})
        };
        for (spec, expected) in [
            (json!({"csi": {"driver": "disk", "volumeHandle": "1"}}), true),
            (json!({"hostPath": {"path": "/data"}}), false),
            (json!({"local": {"path": "/data"}}), false),
            (label("topology.disk.example/zone", json!(["z"])), true),
            (label("kubernetes.io/hostname", json!(["a"])), false),
            (label("kubernetes.io/hostname", json!(["a", "b"])), true),
            (label("driver.example/disk", json!(["7"])), false),
            (label("pool", json!(["kv"])), true),
        ] {
            let volume = serde_json::from_value(json!({ "spec": spec })).expect("a volume");
            assert_eq!(machines.outlives_machine(&volume), expected, "{spec}");
        }
    }
}
