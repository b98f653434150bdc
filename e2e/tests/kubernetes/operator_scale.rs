//! Creates a cluster, and changes its size while a service writes.

mod long;

use super::workload::{RESTRICTED, RESTRICTED_CONTAINER};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvNode, names};
use dtkv_e2e::checker::wait::{poll_slowly, wait_until};
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition, is_converged};
use dtkv_e2e::sample::Plain;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The documented limit. It normally takes a fraction of this time.
const AVAILABLE_WITHIN: Duration = Duration::from_secs(60);

/// Waits until every group has its three replicas in three zones.
async fn spread_over_zones(managed: &Managed) -> Result<()> {
    let ask = async || {
        let zones = zones_of_groups(managed).await?;
        ensure!(zones.len() == 16 + Managed::AGED_GROUPS as usize, "{zones:?}");
        for (group, zones) in zones {
            let distinct: BTreeSet<&String> = zones.iter().collect();
            ensure!(zones.len() == 3 && distinct.len() == 3, "replicas of group {group} are in {zones:?}");
        }
        Ok(Some(()))
    };
    // The operator updates the `DtKvNode` objects just after the cluster's object.
    wait_until("replicas of every group in three zones", Duration::from_secs(10), ask).await
}

/// Zones of each group's voters, according to the `DtKvNode` objects.
async fn zones_of_groups(managed: &Managed) -> Result<BTreeMap<u32, Vec<String>>> {
    let mut zones: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for node in managed.nodes().await? {
        let zone = node.spec.zone.clone().context("a node has no zone")?;
        for group in node.status.iter().flat_map(|status| &status.groups) {
            zones.entry(group.id).or_default().push(zone.clone());
        }
    }
    Ok(zones)
}

/// Changes the number of nodes like a user, through the scale subresource.
async fn scale(managed: &Managed, nodes: u32) -> Result<()> {
    let replicas = format!("--replicas={nodes}");
    managed.namespace.kubectl(&["scale", "dtkv", managed.name(), &replicas]).await.map(drop)
}

/// Starts a service that continuously uses every group without the client library.
async fn start_plain_grpc(managed: &Managed) -> Result<()> {
    let image = managed.namespace.cluster().image(Kind::Sample).await?;
    let endpoint = format!("{}:{}", names::client_service(managed.name()), names::PORT_CLIENT);
    let pod = format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: grpc}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  {RESTRICTED}
  containers:
  - name: grpc
    image: {image}
    imagePullPolicy: IfNotPresent
    args: [grpc, --groups, '16', --rounds, '1000000', --pause-ms, '1000', --endpoints, '{endpoint}']
    {RESTRICTED_CONTAINER}
"
    );
    managed.namespace.apply(&pod).await
}

/// Waits until the service has completed two more rounds over all groups, and returns its results.
async fn plain_grpc(managed: &Managed) -> Result<Plain> {
    let last = async || {
        let log = managed.namespace.pod_log("grpc", false).await?;
        let line = log.lines().last().context("no round yet")?;
        serde_json::from_str::<Plain>(line).with_context(|| line.to_owned())
    };
    let then = last().await.unwrap_or_default().rounds;
    let ask = async || Ok(Some(last().await?).filter(|plain| plain.rounds >= then + 2));
    poll_slowly("all groups answer plain gRPC", LONG, ask).await
}

/// Deletes a pod that leads groups. The new pod has another address.
async fn plain_grpc_outlives_a_leader(managed: &Managed) -> Result<()> {
    let plain = plain_grpc(managed).await?;
    // For some groups the Service's own name answers, because it happens to choose the leader.
    let leader = plain.answered_by.values().find(|address| **address != plain.endpoint);
    let leader =
        leader.and_then(|address| address.split('.').next()).context("no pod answered by its name")?;
    let lose = async || {
        let now = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
        managed.namespace.api::<Pod>().delete(leader, &now).await?;
        managed.wait_converged().await?;
        plain_grpc(managed).await
    };
    let plain = managed.under_writer("a leader's pod deleted by force, beside plain gRPC", lose).await?;
    let Plain { rounds, unanswered, refused, .. } = plain;
    println!("plain gRPC: {rounds} rounds, {unanswered} calls without an answer, refused {refused:?}");
    Ok(())
}

#[tokio::test]
async fn sixteen_groups_on_three_nodes_are_made_and_moved_while_the_cluster_grows_and_shrinks() -> Result<()>
{
    let namespace = Namespace::create("scale").await?;
    let managed = Managed::install(namespace, "store", &[]).await?;
    let mut spec = managed.spec(3, 16);
    // A node has eight replicas or more, so a drain still takes several rounds.
    spec.rebalance.max_concurrent_moves = 6;
    spec.rebalance.max_concurrent_moves_per_node = 3;
    let began = Instant::now();
    managed.create(spec).await?;
    managed.wait(LONG, |object| has_condition(object, "Available", "True")).await?;
    let took = began.elapsed();
    println!("three nodes and 16 groups, from nothing to Available: {:.1} s", took.as_secs_f64());
    ensure!(took < AVAILABLE_WITHIN, "three nodes and 16 groups were available after {took:?} only");
    managed.wait_converged().await?;
    managed.add_aged_keyspace().await?;

    spread_over_zones(&managed).await?;
    managed.start_writer().await?;
    start_plain_grpc(&managed).await?;
    let grow = async || {
        scale(&managed, 5).await?;
        managed.wait_converged().await?;
        managed.wait(LONG, |object| is_converged(object) && has_condition(object, "Balanced", "True")).await
    };
    managed.under_writer("scale out from 3 to 5 nodes, and groups moved to them", grow).await?;
    ensure!(managed.ids().await? == [1, 2, 3, 4, 5]);
    spread_over_zones(&managed).await?;
    for node in managed.nodes().await? {
        let voters = node.status.as_ref().and_then(|status| status.hosted_voters);
        ensure!(voters >= Some(7), "of 57 replicas on 5 nodes, {voters:?} are on node {}", node.spec.node_id);
    }

    let cancel = async || {
        scale(&managed, 3).await?;
        let is_draining = |node: &DtKvNode| node.spec.offline;
        let ask = async || Ok(managed.nodes().await?.iter().any(is_draining).then_some(()));
        wait_until("a node drains", LONG, ask).await?;
        scale(&managed, 5).await?;
        managed.wait_converged().await
    };
    managed.under_writer("scale in from 5 to 3 nodes, cancelled half way", cancel).await?;
    ensure!(managed.nodes().await?.iter().all(|node| !node.spec.offline), "a node still drains");

    spread_over_zones(&managed).await?;

    let before: BTreeSet<u64> = managed.ids().await?.into_iter().collect();
    let shrink = async || {
        scale(&managed, 4).await?;
        managed.wait_converged().await
    };
    managed.under_writer("scale in from 5 to 4 nodes", shrink).await?;
    let after: BTreeSet<u64> = managed.ids().await?.into_iter().collect();
    let gone: Vec<u64> = before.difference(&after).copied().collect();
    ensure!(gone.len() == 1 && after.len() == 4, "{before:?} became {after:?}");
    spread_over_zones(&managed).await?;
    managed.namespace.wait_gone::<Pod>(&managed.pod(gone[0]), LONG).await?;
    // The volume is kept, which is the default of `whenScaled`.
    managed.namespace.get::<PersistentVolumeClaim>(&names::volume(managed.name(), gone[0])).await?;

    let out = async || {
        scale(&managed, 5).await?;
        managed.wait_converged().await
    };
    managed.under_writer("scale out from 4 to 5 nodes", out).await?;
    let last: BTreeSet<u64> = managed.ids().await?.into_iter().collect();
    ensure!(!last.contains(&gone[0]), "node id {} is used again", gone[0]);

    plain_grpc_outlives_a_leader(&managed).await?;
    managed.verify().await?;
    managed.verify_aged_keys().await?;
    managed.namespace.finish().await
}
