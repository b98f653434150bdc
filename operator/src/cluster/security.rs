//! Maintains the certificates, the access rules and the TLS stage of a cluster. This runs before the nodes are queried,
//! using their answers from the last reconcile. So expired certificates are replaced even when no node can answer.

mod access;
mod authority;
mod bundles;
mod cert_manager;
mod certificates;
pub mod check;
mod fallback_ca;
mod grant;
mod holder;
mod issued;
mod issuer;
mod keyspace_rules;
mod migration;
mod offer;
pub mod orphans;
mod people;
pub mod report;
mod retention;
mod rules;
mod secret;
mod secret_ctx;
mod tokens;
mod trust;
mod warnings;

#[cfg(test)]
pub(super) use cert_manager::Certificate;
pub use secret_ctx::Issuance;

use super::identity::PermanentRecord;
use super::objects::Objects;
use super::problems::api_server::{ApiRequest, Refusals};
use crate::api::Namespaced;
use crate::context::Context;
use crate::failure::Failure;
use access::Rules;
use certificates::Certificates;
use dtkv_crds::{TlsMode, TlsStage};
use dtkv_credentials::fingerprint;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use secret_ctx::SecretContext;
use serde_json::json;

/// Annotation on pods with a hash of their certificates and rules.
const FILES: &str = "dtkv.dev/files";

/// The results of the security part of one reconcile.
#[derive(Default)]
pub struct Security {
    certificates: Certificates,
    rules: Rules,
    /// Why the CA would be deleted with the cluster.
    unretained: Option<Failure>,
    /// Whether the TLS stage of new pods is known. Until it is, no pod may be created.
    pub has_stage: bool,
}

impl Security {
    /// Why certificates of clients are not up to date.
    fn unrenewed(&self) -> impl Iterator<Item = &Failure> {
        self.rules.grants.iter().filter_map(|grant| grant.unrenewed.as_ref())
    }

    /// Whether every certificate is up to date.
    fn is_complete(&self) -> bool {
        self.certificates.failure.is_none()
            && self.rules.failure.is_none()
            && self.unrenewed().next().is_none()
    }

    /// The failure that `TlsReady` reports. A client's failure blocks nothing else, and counts only once it needs a
    /// person.
    fn reported(&self) -> Option<&Failure> {
        let mut all = self.failure().into_iter().chain(self.unrenewed());
        all.find(|failure| !failure.is_harmless()).or(self.failure())
    }

    /// Why pods with TLS may lack files, or keep outdated ones.
    fn failure(&self) -> Option<&Failure> {
        if self.certificates.failure.is_some() {
            return self.certificates.failure.as_ref();
        }
        if self.rules.file.is_none() { self.rules.failure.as_ref() } else { None }
    }
}

/// Writes certificates and rules, and records the TLS stage of new pods. Pausing a cluster stops only the stage from
/// advancing. Otherwise certificates would expire, and rights could not be revoked.
///
/// # Errors
/// If the stage cannot be recorded. Other failures become conditions, so that the cluster is still repaired.
pub async fn reconcile(
    api: &Namespaced,
    context: &Context,
    objects: &mut Objects,
    refusals: &mut Refusals,
    is_paused: bool,
) -> Result<Security, Failure> {
    let Some(cluster_id) = PermanentRecord::of(&objects.cluster).cluster_id else {
        return Ok(Security::default());
    };
    let secret_ctx = SecretContext::new(api, context, objects, cluster_id);
    let has_tls = objects.cluster.tls_stage() != TlsStage::Plaintext || !secret_ctx.nodes.is_empty();
    let mut security = Security::default();
    if has_tls || (objects.cluster.tls_mode() != TlsMode::Disabled && !is_paused) {
        security.certificates = certificates::reconcile(&secret_ctx).await;
        security.rules = access::reconcile(&secret_ctx, &security.certificates).await;
        if security.certificates.operator.is_some() {
            let is_fallback =
                secret_ctx.tls.issuer_ref.is_some() && security.certificates.authorities.is_none();
            security.unretained =
                retention::reconcile(&secret_ctx, is_fallback).await.err().filter(Failure::is_denial);
        }
        let of_nodes = security.certificates.leaves.values().map(|leaf| leaf.issuer.clone());
        let in_secrets = of_nodes.chain(security.rules.authorities.clone()).collect();
        context.remember(objects.uid(), |remembered| remembered.authorities = in_secrets);
        secret_ctx.issuance(|known| {
            known.admits_nobody = security.rules.admits_nobody;
            known.is_released =
                secret_ctx.tls.issuer_ref.is_none() && (known.is_released || security.is_complete());
        });
        let _ = refusals.attempt(ApiRequest::Refresh, refresh(&secret_ctx, &security)).await;
    } else {
        security.rules = access::without_tls(&secret_ctx).await;
    }
    let nodes = secret_ctx.nodes.keys().copied().collect();
    let credentials = security.certificates.operator.take();
    context.stores.secure(objects.uid(), &secret_ctx.cluster_id, nodes, credentials);
    let members = migration::members(objects, &secret_ctx.nodes);
    security.has_stage =
        is_paused || migration::advance(api, &mut objects.cluster, &members, &security).await?;
    Ok(security)
}

/// Annotates pods whose files have changed, because the kubelet then updates their volumes at once, not within a minute.
async fn refresh(secret_ctx: &SecretContext<'_>, security: &Security) -> Result<(), Failure> {
    let Security { certificates, rules, .. } = security;
    for (id, pod) in secret_ctx.objects.pods.iter().filter(|(id, _)| secret_ctx.nodes.contains_key(id)) {
        let (Some(leaf), Some(file)) = (certificates.of_node(&secret_ctx.name, *id), &rules.file) else {
            continue;
        };
        let hash = fingerprint(format!("{}{}{file}", certificates.trust.pem, leaf.fingerprint).as_bytes())
            .split_off(48);
        if pod.metadata.deletion_timestamp.is_none() && pod.annotations().get(FILES) != Some(&hash) {
            let change = json!({"metadata": {"annotations": {FILES: hash}}});
            secret_ctx.api.merge::<Pod>(&pod.name_any(), &change).await?;
        }
    }
    Ok(())
}
