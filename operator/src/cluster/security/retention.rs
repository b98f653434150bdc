//! Keeps the CA as long as the data, so that clients still trust a cluster that is created again over its volumes. The
//! volume claims become further owners, and Kubernetes deletes an object only with its last owner.

use super::secret_ctx::{SecretContext, owner};
use crate::api::Kind;
use crate::cluster::identity::is_retired;
use crate::failure::Failure;
use dtkv_crds::names;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{Resource, ResourceExt};
use serde_json::json;

/// Adds the claims as owners of the CA, the trust bundle and the access file. A CA that is only a fallback for
/// cert-manager is not retained.
pub async fn reconcile(secret_ctx: &SecretContext<'_>, is_fallback: bool) -> Result<(), Failure> {
    let ca = names::ca_secret(&secret_ctx.name);
    if secret_ctx.tls.ca_secret_name.as_ref() != Some(&ca) && !is_fallback {
        share::<Secret>(secret_ctx, &ca).await?;
    }
    share::<ConfigMap>(secret_ctx, &names::trust(&secret_ctx.name)).await?;
    // This ConfigMap records which tokens are in force, and where the CAs are published.
    share::<ConfigMap>(secret_ctx, &names::access(&secret_ctx.name)).await
}

async fn share<K: Kind>(secret_ctx: &SecretContext<'_>, name: &str) -> Result<(), Failure> {
    let cluster = owner(&secret_ctx.objects.cluster);
    let live = secret_ctx.api.get::<K>(name).await?;
    let Some(live) = live.filter(|live| secret_ctx.check_owner(live, &cluster).is_ok()) else {
        return Ok(());
    };
    let has = live.owner_references();
    let others = has.iter().filter(|it| it.uid != cluster.uid && it.kind != "PersistentVolumeClaim");
    let mut wanted: Vec<_> = std::iter::once(&cluster).chain(others).cloned().collect();
    let claims = secret_ctx.objects.volumes.values();
    let in_use = claims.filter(|claim| !is_retired(claim));
    wanted.extend(in_use.filter_map(|claim| claim.owner_ref(&())));
    if wanted.len() == has.len() && wanted.iter().all(|owner| has.contains(owner)) {
        return Ok(());
    }
    let change = json!({"metadata": {"resourceVersion": live.resource_version(), "ownerReferences": wanted}});
    secret_ctx.api.merge::<K>(name, &change).await.map(drop)
}
