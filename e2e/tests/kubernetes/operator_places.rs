//! Unschedulable pods: the operator does not create further nodes or volumes for them, and moves empty nodes to zones
//! where their pods can run.

use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvCluster, DtKvClusterSpec, Enforcement, names};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use k8s_openapi::api::core::v1::{Affinity, PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Number of reconciles to check. A wrong node would appear after the first or second one.
const RECONCILES: u32 = 12;

/// Requests more CPUs than any machine of the tests has.
fn ask_for_too_much(spec: &mut DtKvClusterSpec) {
    spec.resources.requests = Some(BTreeMap::from([("cpu".to_owned(), Quantity("64".to_owned()))]));
}

/// Waits until all nodes have a zone, and returns the zones.
async fn zones(managed: &Managed) -> Result<BTreeMap<u64, String>> {
    let ask = async || {
        let nodes = managed.nodes().await?;
        let zones = nodes.iter().map(|node| Some((node.spec.node_id, node.spec.zone.clone()?)));
        Ok(zones.collect::<Option<BTreeMap<u64, String>>>())
    };
    wait_until("every node has a zone", LONG, ask).await
}

fn is_unschedulable(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    conditions.into_iter().flatten().any(|condition| condition.reason.as_deref() == Some("Unschedulable"))
}

async fn wait_unschedulable(managed: &Managed) -> Result<()> {
    let ask = async || Ok(managed.pods().await?.iter().any(is_unschedulable).then_some(()));
    wait_until("a pod finds no machine", LONG, ask).await
}

async fn has_three_volumes(managed: &Managed) -> Result<()> {
    let selector = names::node_selector_text(managed.name());
    let claims = managed.namespace.list::<PersistentVolumeClaim>(&selector).await?;
    let names: Vec<String> = claims.into_iter().filter_map(|claim| claim.metadata.name).collect();
    ensure!(names.len() == 3, "{} volume claims: {names:?}", names.len());
    Ok(())
}

/// Checks several reconciles. Each one gets a changed specification, so that `observedGeneration` shows when it is
/// done.
async fn makes_no_volume(managed: &Managed) -> Result<()> {
    for look in 0..RECONCILES {
        managed.edit(|spec| spec.rebalance.tolerance_percent = 10 + look % 2).await?;
        let is_seen = |object: &DtKvCluster| {
            object.status.as_ref().and_then(|status| status.observed_generation) == object.metadata.generation
        };
        managed.wait(LONG, is_seen).await?;
        has_three_volumes(managed).await?;
    }
    Ok(())
}

/// An affinity that excludes one zone.
fn not_in(zone: &str) -> Result<Affinity> {
    let expression = json!({"key": "topology.kubernetes.io/zone", "operator": "NotIn", "values": [zone]});
    let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [expression]}]});
    let of_nodes = json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
    Ok(serde_json::from_value(json!({"nodeAffinity": of_nodes}))?)
}

#[tokio::test]
async fn an_empty_node_leaves_a_zone_where_its_pod_cannot_run() -> Result<()> {
    let managed = Managed::install(Namespace::create("zones").await?, "store", &[]).await?;
    let mut spec = managed.spec(3, 2);
    ask_for_too_much(&mut spec);
    managed.create(spec).await?;
    wait_unschedulable(&managed).await?;
    let before = zones(&managed).await?;
    ensure!(before.len() == 3 && before.values().collect::<BTreeSet<_>>().len() == 3, "{before:?}");

    let (last, excluded) = before.last_key_value().context("no node")?;
    let affinity = not_in(excluded)?;
    managed
        .edit(|spec| {
            spec.resources.requests = None;
            spec.placement.affinity = Some(affinity.clone());
        })
        .await?;
    managed.wait_converged().await?;
    let after = zones(&managed).await?;
    let is_right =
        |(id, zone): (&u64, &String)| if id == last { zone != excluded } else { before[id] == *zone };
    ensure!(after.len() == 3 && after.iter().all(is_right), "{before:?} became {after:?}");
    has_three_volumes(&managed).await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn a_pod_that_finds_no_machine_makes_no_further_volumes() -> Result<()> {
    let managed = Managed::install(Namespace::create("places").await?, "store", &[]).await?;
    let mut spec = managed.spec(3, 2);
    spec.placement.enforcement = Enforcement::Required;
    managed.create(spec.clone()).await?;
    managed.wait_converged().await?;
    let before = zones(&managed).await?;
    ensure!(before.values().collect::<BTreeSet<_>>().len() == 3, "{before:?}");

    // Its volumes have no zone, so the operator adopts its nodes without one.
    managed.delete().await?;
    managed.create(spec).await?;
    managed.wait_converged().await?;
    managed.edit(ask_for_too_much).await?;
    wait_unschedulable(&managed).await?;
    makes_no_volume(&managed).await?;
    let after = zones(&managed).await?;
    ensure!(after.values().collect::<BTreeSet<_>>().len() == 3, "{after:?}");

    managed.edit(|spec| spec.resources.requests = None).await?;
    managed.wait_converged().await?;
    ensure!(zones(&managed).await? == after, "{after:?} became {:?}", zones(&managed).await?);
    has_three_volumes(&managed).await?;
    managed.namespace.finish().await
}
