//! Sets the size of volumes to the size that their claims request, like the resizer of a storage driver. The volumes
//! are plain directories, so there is nothing to resize on the node.

use super::layout::State;
use super::ready::client_config;
use anyhow::{Context, Result};
use futures::TryStreamExt;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{Patch, PatchParams, WatchEvent, WatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use std::pin::pin;
use std::time::Duration;

const PAUSE: Duration = Duration::from_secs(1);

/// Runs forever, and starts a new watch when one ends or fails.
pub async fn run(state: State) {
    loop {
        if let Err(error) = serve(&state).await {
            eprintln!("resize volumes: {error:#}");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn serve(state: &State) -> Result<()> {
    let client = Client::try_from(client_config(&state.kubeconfig()).await?).context("client")?;
    let claims: Api<PersistentVolumeClaim> = Api::all(client.clone());
    // From version 0, a watch begins with all existing claims.
    let mut events = pin!(claims.watch(&WatchParams::default(), "0").await?);
    while let Some(event) = events.try_next().await? {
        if let WatchEvent::Added(claim) | WatchEvent::Modified(claim) = event
            && let Some(size) = new_size(&claim)
        {
            resize(&client, &claim, &size).await.with_context(|| claim.name_any())?;
        }
    }
    Ok(())
}

/// The size that a bound claim requests, if it differs from the current one. The API server prevents shrinking.
fn new_size(claim: &PersistentVolumeClaim) -> Option<String> {
    let requested = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?;
    let current = claim.status.as_ref()?.capacity.as_ref()?.get("storage")?;
    (requested != current).then(|| requested.0.clone())
}

async fn resize(client: &Client, claim: &PersistentVolumeClaim, size: &str) -> Result<()> {
    let capacity = json!({ "capacity": { "storage": size } });
    let volume =
        claim.spec.as_ref().and_then(|spec| spec.volume_name.clone()).context("the claim has no volume")?;
    let volumes: Api<PersistentVolume> = Api::all(client.clone());
    let parameters = PatchParams::default();
    volumes.patch(&volume, &parameters, &Patch::Merge(json!({ "spec": capacity }))).await?;
    let namespace = claim.namespace().context("the claim has no namespace")?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &namespace);
    claims.patch_status(&claim.name_any(), &parameters, &Patch::Merge(json!({ "status": capacity }))).await?;
    Ok(())
}
