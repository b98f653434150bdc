//! Keeps the CA as long as the data, so that clients still trust a cluster that is created again over its volumes. The
//! volume claims become further owners, and Kubernetes deletes an object only with its last owner.

use super::keeper::{Keeper, owner};
use crate::api::Kind;
use crate::cluster::identity::is_retired;
use crate::failure::Failure;
use dtkv_crds::names;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{Resource, ResourceExt};
use serde_json::json;

/// Adds the claims as owners of the CA, the trust bundle and the access file. A CA that is only a fallback for
/// cert-manager is not retained.
pub async fn keep(keeper: &Keeper<'_>, is_reserve: bool) -> Result<(), Failure> {
    let ca = names::ca_secret(&keeper.name);
    if keeper.tls.ca_secret_name.as_ref() != Some(&ca) && !is_reserve {
        share::<Secret>(keeper, &ca).await?;
    }
    share::<ConfigMap>(keeper, &names::trust(&keeper.name)).await?;
    // This ConfigMap records which tokens are in force, and where the CAs are published.
    share::<ConfigMap>(keeper, &names::access(&keeper.name)).await
}

async fn share<K: Kind>(keeper: &Keeper<'_>, name: &str) -> Result<(), Failure> {
    let cluster = owner(&keeper.objects.cluster);
    let live = keeper.api.get::<K>(name).await?;
    let Some(live) = live.filter(|live| keeper.check_owner(live, &cluster).is_ok()) else { return Ok(()) };
    let has = live.owner_references();
    let others = has.iter().filter(|it| it.uid != cluster.uid && it.kind != "PersistentVolumeClaim");
    let mut wanted: Vec<_> = std::iter::once(&cluster).chain(others).cloned().collect();
    let claims = keeper.objects.volumes.values();
    let in_use = claims.filter(|claim| !is_retired(claim));
    wanted.extend(in_use.filter_map(|claim| claim.owner_ref(&())));
    if wanted.len() == has.len() && wanted.iter().all(|owner| has.contains(owner)) {
        return Ok(());
    }
    let change = json!({"metadata": {"resourceVersion": live.resource_version(), "ownerReferences": wanted}});
    keeper.api.merge::<K>(name, &change).await.map(drop)
}
