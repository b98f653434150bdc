//! The ConfigMap with which pods connect to a keyspace.

use super::Finding;
use crate::api::Namespaced;
use crate::cluster::apply::controller;
use crate::failure::Failure;
use dtkv_crds::{DtKvKeyspace, names};
use dtkv_credentials::access_file::ALL_ACCOUNTS;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use serde_json::json;
use std::collections::BTreeMap;

/// Values by key; `None` for a key that must not exist.
pub type Data = BTreeMap<&'static str, Option<String>>;

/// The content of the ConfigMap. Its keys serve both as environment variables and as file names.
pub fn data(object: &DtKvKeyspace, trust: [(&'static str, Option<&str>); 2]) -> Data {
    let (namespace, cluster) = object.cluster();
    let mut data = Data::from([
        ("DTKV_ENDPOINTS", Some(names::service_address(&cluster, &namespace))),
        ("DTKV_KEYSPACE", Some(object.keyspace())),
        ("DTKV_AUDIENCE", Some(names::audience(&cluster, &namespace))),
    ]);
    data.extend(trust.map(|(key, pem)| (key, pem.map(str::to_owned))));
    data
}

/// What the spec of a pod needs to use the ConfigMap, as YAML. Without TLS, clients send no token.
pub fn pod_spec(object: &DtKvKeyspace, trust: [(&'static str, Option<&str>); 2]) -> String {
    let name = names::keyspace_config(&object.name_any());
    let container =
        format!("containers:\n  - name: app\n    envFrom: [{{configMapRef: {{name: {name}}}}}]\n");
    if trust.iter().all(|(_, pem)| pem.is_none()) {
        return container;
    }
    let (namespace, cluster) = object.cluster();
    let audience = names::audience(&cluster, &namespace);
    let account =
        needed_account(object).map(|name| format!("serviceAccountName: {name:?}\n")).unwrap_or_default();
    format!(
        "{account}{container}    volumeMounts: [{{name: dtkv, mountPath: /var/run/secrets/dtkv}}]
volumes:
  - name: dtkv
    projected:
      sources:
        - configMap: {{name: {name}}}
        - serviceAccountToken: {{audience: {audience}, path: token}}
"
    )
}

/// The first ServiceAccount with a rule, unless the default one of a pod has a rule too.
fn needed_account(object: &DtKvKeyspace) -> Option<&str> {
    let mut accounts = object.spec.access.iter().map(|access| access.service_account.as_str());
    let admits_default = accounts.clone().any(|name| name == ALL_ACCOUNTS || name == "default");
    if admits_default { None } else { accounts.next() }
}

/// Creates or updates the ConfigMap. Avoids server-side apply, which would take over a foreign ConfigMap that appears
/// meanwhile.
pub async fn ensure(api: &Namespaced, object: &DtKvKeyspace, data: &Data) -> Result<(), Failure> {
    let own = object.name_any();
    let name = names::keyspace_config(&object.name_any());
    let Some(live) = api.get::<ConfigMap>(&name).await? else {
        let owner = object.owner_ref(&()).map(|it| OwnerReference { controller: Some(true), ..it });
        let labels = json!({names::LABEL_KEYSPACE: own, "app.kubernetes.io/managed-by": names::MANAGER});
        let map = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": name, "labels": labels, "ownerReferences": [owner]},
            "data": data.iter().filter(|(_, value)| value.is_some()).collect::<BTreeMap<_, _>>(),
        });
        let made = api.create_from::<ConfigMap>(&map).await?;
        return made.map(drop).ok_or_else(|| Failure::Outdated(format!("ConfigMap {name} already exists")));
    };
    if !belongs_to(&live, object) {
        return Err(Failure::Foreign(format!(
            "ConfigMap {name} does not belong to this object; delete or rename the ConfigMap"
        )));
    }
    if data.iter().any(|(key, value)| live.data.as_ref().and_then(|live| live.get(*key)) != value.as_ref()) {
        let change = json!({"metadata": {"resourceVersion": live.resource_version()}, "data": data});
        api.merge::<ConfigMap>(&name, &change).await?;
    }
    Ok(())
}

pub fn belongs_to(live: &ConfigMap, object: &DtKvKeyspace) -> bool {
    match controller(live) {
        Some(uid) => object.metadata.uid.as_deref() == Some(uid),
        // Tools that restore objects remove their owners.
        None => live.labels().get(names::LABEL_KEYSPACE) == Some(&object.name_any()),
    }
}

pub fn explain(object: &DtKvKeyspace, failure: &Failure) -> Finding {
    if !failure.is_not_permitted() {
        return ("ConfigMapNotWritten", failure.to_string());
    }
    let options = "--verb=get,create,patch --resource=configmaps";
    let commands = failure.granting(&object.namespace().unwrap_or_default(), "dtkv-keyspaces", options);
    let advice = "add the namespace to rbac.keyspaceNamespaces of its chart, or run";
    ("ConfigMapForbidden", format!("the operator may not write ConfigMaps here; {advice}: {commands}"))
}
