//! The operator crashes at every step.

use super::{LIFE, Process};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{Retention, names};
use dtkv_e2e::kubernetes::managed::{Managed, is_converged};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::DeleteParams;
use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;

/// Steps that create a cluster, in order.
const MAKING: &[&str] = &[
    "RecordClusterId",
    "CreateNode",
    "CreateVolume",
    "RecordVolume",
    "CreatePod",
    "RecordIncarnation",
    "Join",
    "AddNodes",
    "RecordLayout",
    "Bootstrap",
    "RecordGroups",
];
/// Steps that roll out a new revision.
const ROLLING: &[&str] = &["SetEvictLeaders", "EvictLeaders", "TransferLeader", "DeletePod"];
/// Steps that enlarge volumes.
const GROWING: &[&str] = &["ExpandVolume"];
/// Steps that remove a node and keep its volume.
const RETIRING: &[&str] = &["RetireVolume"];
/// Steps that adopt the volumes of a deleted cluster.
const FINDING: &[&str] = &["RecordNextNodeId", "AdoptNode"];
/// Steps that move all replicas away from a node, and remove it with its volume.
const SHRINKING: &[&str] = &[
    "SetOffline",
    "SetDraining",
    "AddLearner",
    "ChangeMembership",
    "DestroyReplica",
    "DeleteVolume",
    "Tombstone",
    "DeleteNode",
];
const SIGABRT: i32 = 6;

/// Runs an operator until it crashes at the boundary or the cluster has converged, and returns whether it crashed.
async fn dies_at(managed: &Managed, lease: &str, boundary: &str) -> Result<bool> {
    let mut operator = Process::start(managed, lease, &format!("dying-{boundary}"), boundary)?;
    let log = operator.log.display().to_string();
    let died = tokio::select! {
        status = operator.process.wait() => {
            let status = status?;
            let is_expected = status.signal() == Some(SIGABRT) && operator.output()?.contains("aborting here");
            ensure!(is_expected, "expected a crash at {boundary}, but the operator exited with {status}: {log}");
            true
        }
        settled = managed.wait(LIFE, is_converged) => {
            settled.with_context(|| format!("{boundary} was not reached: {log}"))?;
            operator.process.kill().await?;
            false
        }
    };
    // Delete the `Lease`, so that the next operator does not have to wait until it expires.
    match managed.namespace.api::<Lease>().delete(lease, &DeleteParams::default()).await {
        Err(kube::Error::Api(refusal)) if refusal.code == 404 => Ok(died),
        result => result.map(|_| died).context("delete the Lease"),
    }
}

/// The boundaries of a step at which an operator can crash.
fn boundaries(step: &str) -> Vec<String> {
    // This step consists of two writes. A crash between them loses a node id.
    let within = (step == "CreateNode").then_some("within");
    [Some("before"), within, Some("after")]
        .into_iter()
        .flatten()
        .map(|when| format!("{when}-{step}"))
        .collect()
}

/// Runs operators one after the other until the cluster has converged. Each one crashes at the next boundary of these
/// steps. Adds the boundaries that were reached to `deaths`.
async fn run_dying(managed: &Managed, steps: &[&str], deaths: &mut BTreeSet<String>) -> Result<()> {
    for boundary in steps.iter().flat_map(|step| boundaries(step)) {
        if is_converged(&managed.object().await?) {
            return Ok(());
        }
        if dies_at(managed, "dying", &boundary).await? {
            deaths.insert(boundary);
        }
    }
    // The last operator does not crash.
    ensure!(!dies_at(managed, "dying", "nowhere").await?, "the operator crashed at an unknown boundary");
    Ok(())
}

/// Adds a node, then removes one that has replicas, so that they have to move.
async fn replace_first(managed: &Managed, steps: &[&str], deaths: &mut BTreeSet<String>) -> Result<()> {
    managed.edit(|spec| spec.nodes = 4).await?;
    run_dying(managed, &[], deaths).await?;
    let ids = managed.ids().await?;
    let first = format!("{}=true", names::ANNOTATION_REMOVE_FIRST);
    managed.namespace.kubectl(&["annotate", "dtkvnode", &managed.pod(ids[0]), &first]).await?;
    managed.edit(|spec| spec.nodes = 3).await?;
    run_dying(managed, steps, deaths).await?;
    ensure!(managed.ids().await? == ids[1..], "{ids:?} became {:?}", managed.ids().await?);
    Ok(())
}

/// Checks that an operator has died at every boundary of these steps.
fn check_deaths(steps: &[&str], deaths: &BTreeSet<String>) -> Result<()> {
    println!("the operator died {} times: {deaths:?}", deaths.len());
    let all = steps.iter().flat_map(|step| boundaries(step));
    let missed: Vec<String> = all.filter(|boundary| !deaths.contains(boundary)).collect();
    ensure!(missed.is_empty(), "no operator died at {missed:?}");
    Ok(())
}

#[tokio::test]
async fn an_operator_that_crashes_at_every_step_still_creates_and_updates_a_cluster() -> Result<()> {
    if Kubernetes::skips("it runs operators outside the cluster").await? {
        return Ok(());
    }
    let managed = Managed::without_operator(Namespace::create("dying").await?, "store").await?;
    managed.create(managed.spec(3, 3)).await?;
    let mut deaths = BTreeSet::new();
    run_dying(&managed, MAKING, &mut deaths).await?;
    managed.start_writer().await?;
    managed.edit(|spec| drop(spec.settings.insert("raft.log_bytes_max".into(), "32MiB".into()))).await?;
    run_dying(&managed, ROLLING, &mut deaths).await?;
    managed.edit(|spec| spec.storage.size.0 = "2Gi".to_owned()).await?;
    run_dying(&managed, GROWING, &mut deaths).await?;
    check_deaths(&[MAKING, ROLLING, GROWING].concat(), &deaths)?;
    managed.more_writes(5).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn an_operator_that_crashes_at_every_step_still_removes_nodes_and_adopts_volumes() -> Result<()> {
    if Kubernetes::skips("it runs operators outside the cluster").await? {
        return Ok(());
    }
    let managed = Managed::without_operator(Namespace::create("removing").await?, "store").await?;
    managed.create(managed.spec(3, 3)).await?;
    let mut deaths = BTreeSet::new();
    run_dying(&managed, &[], &mut deaths).await?;
    managed.start_writer().await?;
    replace_first(&managed, RETIRING, &mut deaths).await?;
    managed.edit(|spec| spec.storage.when_scaled = Retention::Delete).await?;
    replace_first(&managed, SHRINKING, &mut deaths).await?;
    let ids = managed.ids().await?;
    let spec = managed.object().await?.spec;
    managed.delete().await?;
    managed.create(spec).await?;
    run_dying(&managed, FINDING, &mut deaths).await?;
    ensure!(managed.ids().await? == ids, "{ids:?} became {:?}", managed.ids().await?);
    check_deaths(&[RETIRING, SHRINKING, FINDING].concat(), &deaths)?;
    managed.more_writes(5).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}
