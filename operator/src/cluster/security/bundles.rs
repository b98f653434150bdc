//! Publishes the CAs of a cluster in the namespaces of its applications. All clusters share one ConfigMap there, and
//! each changes only its own keys.

use super::secret_ctx::{CONCURRENCY_MAX, SecretContext, file};
use super::trust::{Trust, valid};
use crate::failure::Failure;
use dtkv_crds::names::{self, CA_BUNDLES};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The size limit of one key, so that no cluster can fill the shared ConfigMap.
const BYTES_MAX: usize = 32 << 10;

/// Sets the cluster's keys in these namespaces, or removes them if `trust` is `None`. Returns the failures by namespace.
pub async fn set(
    secret_ctx: &SecretContext<'_>,
    namespaces: &BTreeSet<String>,
    trust: Option<&Trust>,
) -> BTreeMap<String, Failure> {
    let calls: Vec<_> = namespaces
        .iter()
        .map(|it| async move { Some((it.clone(), set_in(secret_ctx, it, trust).await.err()?)) })
        .collect();
    let failures: Vec<_> = stream::iter(calls).buffered(CONCURRENCY_MAX).collect().await;
    failures.into_iter().flatten().collect()
}

async fn set_in(
    secret_ctx: &SecretContext<'_>,
    namespace: &str,
    trust: Option<&Trust>,
) -> Result<(), Failure> {
    let api = secret_ctx.api.within(namespace);
    let key = names::audience(&secret_ctx.name, &secret_ctx.namespace);
    let certificates = |pem: &str| valid(secret_ctx, pem).iter().map(|ca| ca.pem()).collect::<String>();
    let wanted = BTreeMap::from([
        (format!("{key}.with-roots"), trust.map(|it| certificates(&it.with_roots))),
        (key, trust.map(|it| certificates(&it.pem))),
    ]);
    if wanted.values().flatten().any(|pem| pem.len() > BYTES_MAX) {
        return Err(Failure::Unusable(format!("the CAs exceed {} KiB; use fewer", BYTES_MAX >> 10)));
    }
    let live = match api.get::<ConfigMap>(CA_BUNDLES).await? {
        Some(live) => live,
        None if trust.is_none() => return Ok(()),
        // A role that is limited to one resource name permits creation only by server-side apply. Apply an empty
        // ConfigMap, because another cluster's apply would remove any key applied here.
        None => {
            let mut empty = ConfigMap::default();
            empty.metadata.name = Some(CA_BUNDLES.to_owned());
            empty.labels_mut().insert(MANAGED_BY.to_owned(), names::MANAGER.to_owned());
            api.apply(&empty).await?
        }
    };
    if live.labels().get(MANAGED_BY).is_none_or(|manager| manager != names::MANAGER) {
        return Err(Failure::Foreign(format!(
            "the operator has not created ConfigMap {CA_BUNDLES}; delete it"
        )));
    }
    if trust.is_none() && live.data.iter().flatten().all(|(other, _)| wanted.contains_key(other)) {
        return api.delete_unchanged(&live).await;
    }
    if wanted.iter().any(|(key, pem)| file(Some(&live), key) != pem.as_deref().unwrap_or_default()) {
        let change = json!({"metadata": {"uid": live.uid()}, "data": wanted});
        api.merge::<ConfigMap>(CA_BUNDLES, &change).await?;
    }
    Ok(())
}

/// The reason and message for a namespace that lacks the CAs.
pub fn explain(namespace: &str, failure: &Failure) -> (&'static str, String) {
    if !failure.is_not_permitted() {
        return ("NotWritten", format!("namespace {namespace} lacks the current CAs: {failure}"));
    }
    let options =
        format!("--verb=get,create,patch,delete --resource=configmaps --resource-name={CA_BUNDLES}");
    let commands = failure.granting(namespace, CA_BUNDLES, &options);
    ("Forbidden", format!("the operator may not publish the CAs; allow it: {commands}"))
}
