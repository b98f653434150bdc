//! Grants backup and restore pods their rights in the store. The grants are ordinary `DtKvAccess` objects, so users can
//! see them and the audit log names them.

use super::{created, owns};
use crate::api::Namespaced;
use crate::cluster::{apply, keyspaces};
use crate::failure::Failure;
use dtkv_crds::{AccessMode, DtKvAccess, DtKvCluster, TlsStage, condition, names};
use jiff::{SignedDuration, Timestamp};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

/// How long to wait for all nodes to load the rules. A node that takes longer is presumably down, and must not block a
/// backup.
const RULES_LOAD_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Annotation with the time at which a `DtKvAccess` from an earlier operator version got its rule for keyspaces.
const EXTENDED_AT: &str = "dtkv.dev/extended-at";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Backup,
    Restore,
}

impl Purpose {
    /// Name of the `DtKvAccess` and of its Secret.
    pub fn access(self, cluster: &DtKvCluster) -> String {
        format!("{}-dtkv-{}", cluster.name_any(), if self == Purpose::Backup { "backup" } else { "restore" })
    }

    /// Whether the pod gets the operator's certificate instead of its own. While access control is off, nodes ignore
    /// all rules, and with TLS they then refuse admin calls from every client.
    pub fn acts_as_operator(self, cluster: &DtKvCluster) -> bool {
        self == Purpose::Restore && cluster.access_mode() == AccessMode::Off
    }

    fn spec(self, cluster: &DtKvCluster) -> Value {
        let mut allow = vec![json!({"verbs": ["read"], "prefix": ""})];
        allow.extend(
            keyspaces::are_supported(cluster)
                .then(|| json!({"verbs": ["read"], "prefix": "", "keyspaces": ["*"]})),
        );
        allow.extend((self == Purpose::Restore).then(|| json!({"verbs": ["operate"]})));
        let who = [json!({"certificate": {"secretName": self.access(cluster)}})];
        json!({"clusterRef": {"name": cluster.name_any()}, "who": who, "allow": allow})
    }
}

/// Whether all nodes accept TLS. At earlier stages, they all accept plaintext.
pub fn has_tls(cluster: &DtKvCluster) -> bool {
    cluster.tls_stage() >= TlsStage::Peers
}

/// Creates the pod's `DtKvAccess`, and fails with `Waiting` until the nodes have loaded it.
pub async fn grant(api: &Namespaced, cluster: &DtKvCluster, purpose: Purpose) -> Result<(), Failure> {
    if !has_tls(cluster) {
        return Ok(());
    }
    let name = purpose.access(cluster);
    let waiting = |why: &str| Err(Failure::Waiting(format!("DtKvAccess {name}: {why}")));
    let owner = cluster.controller_owner_ref(&());
    let Some(live) = api.get::<DtKvAccess>(&name).await? else {
        let labels = names::cluster_labels(&cluster.name_any());
        let object = json!({
            "apiVersion": DtKvAccess::api_version(&()),
            "kind": DtKvAccess::kind(&()),
            "metadata": {"name": name, "labels": labels, "ownerReferences": [owner]},
            "spec": purpose.spec(cluster),
        });
        api.create_from::<DtKvAccess>(&object).await?;
        return waiting("not loaded yet");
    };
    let has_label = live.labels().get(names::LABEL_CLUSTER) == Some(&cluster.name_any());
    if has_label && apply::controller(&live).is_none() {
        // Tools like Velero restore objects without their owners.
        let change = json!({"metadata": {"ownerReferences": [owner]}, "spec": purpose.spec(cluster)});
        api.merge::<DtKvAccess>(&name, &change).await?;
        return waiting("not loaded yet");
    }
    if !owns(cluster, &live) {
        return Err(Failure::Foreign(format!("the operator needs the name of DtKvAccess {name}; delete it")));
    }
    let has_keyspaces = |access: &DtKvAccess| access.spec.allow.iter().any(|it| it.keyspaces.is_some());
    if keyspaces::are_supported(cluster) && !has_keyspaces(&live) {
        let change = json!({"metadata": {"annotations": {EXTENDED_AT: Timestamp::now().to_string()}}, "spec": purpose.spec(cluster)});
        // An older RBAC role or CRD must not stop backups. The pod fails if there is a keyspace that it may not read.
        match api.merge(&name, &change).await {
            Ok(changed) if has_keyspaces(&changed) => return waiting("not loaded yet"),
            Err(failure) if !failure.is_denial() => return Err(failure),
            _ => {}
        }
    }
    let extended = match live.annotations().get(EXTENDED_AT) {
        Some(at) if has_keyspaces(&live) => at.parse().ok(),
        _ => None,
    };
    let is_late = Timestamp::now().duration_since(extended.unwrap_or(created(&live))) >= RULES_LOAD_TIMEOUT;
    let status = live.status.as_ref().filter(|it| it.observed_generation == live.metadata.generation);
    match status.and_then(|status| condition::get(&status.conditions, condition::READY)) {
        Some(ready) if ready.status == "True" || is_late => Ok(()),
        ready => waiting(ready.map_or("not loaded yet", |ready| &ready.message)),
    }
}
