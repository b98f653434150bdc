//! Manages the pod that restores a new cluster from a backup. Steps of the cluster's reconcile start and end it.

use super::access::{self, Purpose};
use super::outcome::Outcome;
use super::owns;
use super::pod::{self, Pods};
use crate::api::Namespaced;
use crate::context::Context;
use crate::failure::Failure;
use dtkv_crds::{DtKvAccess, DtKvCluster};
use dtkv_operator_decide::observed::{NodesNeeded, Restore};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use xxhash_rust::xxh3::xxh3_64;

/// Reads the state of the restore pod. Returns `None` if the cluster names no backup, or is already bootstrapped.
pub async fn read(api: &Namespaced, cluster: &DtKvCluster) -> Result<Option<Restore>, Failure> {
    if cluster.spec.bootstrap.is_none()
        || cluster.status.as_ref().is_some_and(|it| it.bootstrapped_at.is_some())
    {
        return Ok(None);
    }
    let name = pod::name(cluster, "restore");
    let Some(pod) = api.get::<Pod>(&name).await? else { return Ok(Some(Restore::Idle)) };
    // `spec.bootstrap` has changed since the pod was created, so its result no longer applies, not even "the location
    // is empty".
    if pod.annotations().get(SOURCE).is_some_and(|its| *its != source(cluster)) {
        return Ok(Some(Restore::Idle));
    }
    let has_ended = pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Failed"));
    Ok(Some(match Outcome::of(Some(&pod), Timestamp::now()) {
        Outcome::Running => Restore::Running(None),
        Outcome::Succeeded(result) if has_found_none(&result) => Restore::NoBackup,
        // Use the result only for the current generation: other resources or replicas need another number of nodes.
        Outcome::Succeeded(result) if !is_outdated(&pod, cluster) => {
            nodes_needed(&result).map_or(Restore::Idle, Restore::NeedsNodes)
        }
        Outcome::Succeeded(_) | Outcome::Gone(_) => Restore::Idle,
        _ if has_ended || is_outdated(&pod, cluster) => Restore::Idle,
        Outcome::Starting(why) => Restore::Running(why.map(|why| format!("pod {name}: {why}"))),
        Outcome::Failed { why, is_final: false } => Restore::Running(Some(format!("another attempt: {why}"))),
        Outcome::Failed { why, is_final: true } => Restore::Failing(why),
    }))
}

/// Returns `Restore::Cancelled` if `spec.bootstrap` was removed before the bootstrap, and the restore pod is still
/// among `pods`.
pub fn cancelled(cluster: &DtKvCluster, pods: &[Pod]) -> Option<Restore> {
    let is_new = cluster.status.as_ref().is_none_or(|status| status.bootstrapped_at.is_none());
    let name = pod::name(cluster, "restore");
    let is_left = cluster.spec.bootstrap.is_none() && pods.iter().any(|pod| pod.name_any() == name);
    (is_new && is_left).then_some(Restore::Cancelled)
}

/// Annotation on the pod with a hash of the `spec.bootstrap` that it was made for.
const SOURCE: &str = "dtkv.dev/bootstrap";

fn source(cluster: &DtKvCluster) -> String {
    let text = serde_json::to_vec(&cluster.spec.bootstrap).unwrap_or_default();
    format!("{:016x}", xxh3_64(&text))
}

/// Whether `dtkv backup restore --if-exists` reported that the location is empty.
fn has_found_none(result: &str) -> bool {
    serde_json::from_str::<serde_json::Value>(result).is_ok_and(|result| result["no_backup"] == true)
}

/// The number of nodes that `dtkv backup restore` has asked for instead of restoring.
fn nodes_needed(result: &str) -> Option<NodesNeeded> {
    let result: serde_json::Value = serde_json::from_str(result).ok()?;
    let number = |name: &str| u32::try_from(result["nodes_needed"][name].as_u64()?).ok();
    Some(NodesNeeded { least: number("least")?, wanted: number("wanted")? })
}

/// Annotation on the pod with the generation of the cluster that it was made for.
const GENERATION: &str = "dtkv.dev/generation";

/// Whether the pod was created for an earlier generation of the cluster. A new spec may fix a failure, for example with
/// more groups or a later version.
fn is_outdated(pod: &Pod, cluster: &DtKvCluster) -> bool {
    pod.annotations().get(GENERATION).and_then(|text| text.parse().ok()) != cluster.metadata.generation
}

/// Creates the restore pod. Its name is fixed, so an earlier pod is deleted first.
///
/// # Errors
/// `Waiting` until the nodes have loaded the pod's access rules, and while an earlier pod is being deleted.
pub async fn start(api: &Namespaced, context: &Context, cluster: &DtKvCluster) -> Result<(), Failure> {
    let Some(bootstrap) = &cluster.spec.bootstrap else { return Ok(()) };
    if !Purpose::Restore.acts_as_operator(cluster) {
        access::grant(api, cluster, Purpose::Restore).await?;
    }
    let are_users_assigned = context.pod_users.lock().are_assigned(false);
    let mut pod =
        Pods { cluster, node_image: &context.node_image, are_users_assigned }.restore(&bootstrap.backup);
    pod["metadata"]["annotations"][GENERATION] =
        cluster.metadata.generation.unwrap_or_default().to_string().into();
    pod["metadata"]["annotations"][SOURCE] = source(cluster).into();
    if api.create_from::<Pod>(&pod).await?.is_some() {
        return Ok(());
    }
    let name = pod::name(cluster, "restore");
    api.delete::<Pod>(&name, None).await?;
    Err(Failure::Waiting(format!(
        "the earlier pod {name} is being deleted; if its machine is dead, delete it with --force"
    )))
}

/// Deletes the restore pod, and revokes its right to operate the cluster.
pub async fn end(api: &Namespaced, cluster: &DtKvCluster) -> Result<(), Failure> {
    api.delete::<Pod>(&pod::name(cluster, "restore"), None).await?;
    let name = Purpose::Restore.access(cluster);
    match api.get::<DtKvAccess>(&name).await?.filter(|access| owns(cluster, access)) {
        Some(access) => api.delete::<DtKvAccess>(&name, access.uid().as_deref()).await,
        None => Ok(()),
    }
}
