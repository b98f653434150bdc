//! The context that the parts of `security` share during one reconcile, and helpers for its Secrets and ConfigMaps.

use crate::api::Namespaced;
use crate::cluster::apply;
use crate::cluster::objects::Objects;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{Tls, TlsStage, names};
use dtkv_operator_decide::observed::{Loaded, NodeId, Seconds};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// Maximum number of Secrets that are read or written concurrently.
pub const CONCURRENCY_MAX: usize = 16;

/// The nodes whose pods have TLS, with their last answers.
pub type LoadedByNode = BTreeMap<NodeId, Option<Loaded>>;

/// For this long after a request to cert-manager, the cluster is reconciled often, because the operator does not watch
/// cert-manager's objects.
const EXPECTED_WITHIN: Seconds = 60;

/// In-memory state about the source of a cluster's certificates, kept across reconciles.
#[derive(Clone, Copy, Debug, Default)]
pub struct Issuance {
    /// Until when a new certificate is likely to appear or to become usable.
    pub expects_until: Seconds,
    /// Whether cert-manager has used a CA that nodes do not trust.
    pub has_unknown_ca: bool,
    /// Whether the operator's fallback CA exists in addition to the issuer.
    pub has_fallback_ca: bool,
    /// Whether all `Certificate` objects of an earlier `issuerRef` have been deleted.
    pub is_released: bool,
    /// Whether the rules refuse every client.
    pub admits_nobody: bool,
}

pub struct SecretContext<'a> {
    pub api: &'a Namespaced,
    pub context: &'a Context,
    pub objects: &'a Objects,
    pub name: String,
    pub namespace: String,
    pub cluster_id: String,
    pub tls: Tls,
    pub nodes: LoadedByNode,
    pub now: Seconds,
}

impl<'a> SecretContext<'a> {
    pub fn new(api: &'a Namespaced, context: &'a Context, objects: &'a Objects, cluster_id: String) -> Self {
        SecretContext {
            api,
            context,
            objects,
            name: objects.cluster.name_any(),
            namespace: objects.cluster.namespace().unwrap_or_default(),
            cluster_id,
            tls: objects.cluster.spec.tls.clone().unwrap_or_default(),
            nodes: answers(context, objects),
            now: seconds(SystemTime::now()),
        }
    }

    /// Reads or changes the cluster's [`Issuance`] state.
    pub fn issuance<T>(&self, change: impl FnOnce(&mut Issuance) -> T) -> T {
        self.context.remember(self.objects.uid(), |known| change(&mut known.issuance))
    }

    pub fn expect_certificates(&self) {
        self.issuance(|known| known.expects_until = self.now + EXPECTED_WITHIN);
    }

    pub fn metadata(&self, name: &str, owner: &OwnerReference) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(self.namespace.clone()),
            labels: Some(names::cluster_labels(&self.name)),
            owner_references: Some(vec![owner.clone()]),
            ..ObjectMeta::default()
        }
    }

    /// Refuses an object with another owner. One without an owner is ours if it has the cluster's label.
    pub fn check_owner<K: Resource<DynamicType = ()>>(
        &self,
        live: &K,
        owner: &OwnerReference,
    ) -> Result<(), Failure> {
        let what = format!("{} {}", K::kind(&()), live.name_any());
        let has_label = live.labels().get(names::LABEL_CLUSTER) == Some(&self.name);
        match live.owner_references().iter().find(|other| other.controller == Some(true)) {
            None if has_label => Ok(()),
            Some(other) if other.uid == owner.uid => Ok(()),
            // cert-manager can be configured to own its Secrets.
            Some(other) if has_label && other.kind == "Certificate" => Ok(()),
            Some(other) if (&other.kind, &other.name) == (&owner.kind, &owner.name) => Err(Failure::Waiting(
                format!("{what} of a deleted {} with the same name still exists", owner.kind),
            )),
            _ => Err(Failure::Foreign(format!(
                "{what} does not belong to {} {}; delete it, or choose another name",
                owner.kind, owner.name
            ))),
        }
    }

    pub async fn read_map(&self, name: &str) -> Result<Option<ConfigMap>, Failure> {
        let live = self.api.get::<ConfigMap>(name).await?;
        live.iter().try_for_each(|live| self.check_owner(live, &owner(&self.objects.cluster)))?;
        Ok(live)
    }

    /// Writes a ConfigMap if it differs, unless it has changed since it was read.
    pub async fn write_map(
        &self,
        name: &str,
        live: Option<&ConfigMap>,
        files: &[(&str, &str)],
    ) -> Result<(), Failure> {
        let mut metadata = self.metadata(name, &owner(&self.objects.cluster));
        metadata.resource_version = live.and_then(ResourceExt::resource_version);
        let data = files.iter().map(|(key, text)| ((*key).to_owned(), (*text).to_owned())).collect();
        let wanted = ConfigMap { metadata, data: Some(data), ..ConfigMap::default() };
        apply::ensure_with(self.api, self.objects, &wanted, live, true).await.map(drop)
    }
}

pub fn answers(context: &Context, objects: &Objects) -> LoadedByNode {
    let with_tls = objects.pods.iter().filter(|(_, pod)| TlsStage::of_pod(pod) != TlsStage::Plaintext);
    context.remember(objects.uid(), |known| {
        with_tls.map(|(id, _)| (*id, known.loaded.get(id).cloned())).collect()
    })
}

/// A file of a ConfigMap; empty if it is missing.
pub fn file<'a>(map: Option<&'a ConfigMap>, key: &str) -> &'a str {
    map.and_then(|map| map.data.as_ref()?.get(key)).map_or("", String::as_str)
}

pub fn owner<K: Resource<DynamicType = ()>>(object: &K) -> OwnerReference {
    object.controller_owner_ref(&()).unwrap_or_default()
}

pub fn seconds(time: SystemTime) -> Seconds {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
