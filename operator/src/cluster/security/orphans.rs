//! The status of `DtKvAccess` objects whose cluster does not exist.

use super::access;
use crate::api::Namespaced;
use crate::cluster::reconcile::Watched;
use crate::cluster::{apply, status};
use crate::failure::Failure;
use dtkv_crds::DtKvAccess;
use dtkv_crds::condition::{self, READY};
use jiff::Timestamp;
use kube::ResourceExt;

/// Sets `Ready` to false in the objects that name this cluster, unless it exists.
pub async fn report(api: Namespaced, cluster: String) {
    if let Err(failure) = write(&api, &cluster).await {
        tracing::debug!(cluster, %failure, "cannot report that the cluster of a DtKvAccess is missing");
    }
}

async fn write(api: &Namespaced, cluster: &str) -> Result<(), Failure> {
    let objects = access::list(api, cluster).await?;
    if objects.is_empty() || api.get::<Watched>(cluster).await?.is_some() {
        return Ok(());
    }
    for object in objects {
        let mut wanted = object.status.clone().unwrap_or_default();
        let generation = object.metadata.generation;
        let message = format!(
            "there is no DtKvCluster {cluster} in this namespace; a DtKvAccess belongs in the namespace of its cluster"
        );
        wanted.observed_generation = generation;
        wanted.conditions.retain(|it| it.type_ == READY);
        condition::set(
            &mut wanted.conditions,
            READY,
            false.into(),
            "NoCluster",
            message,
            generation,
            Timestamp::now(),
        );
        status::write::<DtKvAccess>(
            api,
            &object.name_any(),
            object.status.as_ref().map(apply::json),
            &wanted,
        )
        .await?;
    }
    Ok(())
}
