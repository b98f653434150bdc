//! Faults that the operator repairs while a service writes.

use anyhow::{Context, Result, bail, ensure};
use dtkv_crds::{DtKvCluster, condition, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition, is_another_ready};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace, is_pod_ready};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use std::collections::BTreeSet;
use std::time::Duration;

async fn delete_now(managed: &Managed, pod: &str) -> Result<()> {
    let now = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
    managed.namespace.api::<Pod>().delete(pod, &now).await?;
    Ok(())
}

async fn uid(managed: &Managed, pod: &str) -> Result<String> {
    managed.namespace.get::<Pod>(pod).await?.metadata.uid.context("a uid")
}

#[tokio::test]
async fn a_process_a_pod_and_a_volume_are_lost_one_after_the_other() -> Result<()> {
    if Kubernetes::skips("it kills a process").await? {
        return Ok(());
    }
    let managed = Managed::install(Namespace::create("faults").await?, "store", &[]).await?;
    let mut spec = managed.spec(4, 8);
    spec.recovery.replace_lost_nodes = dtkv_crds::ReplaceLostNodes::WhenVolumeLost;
    spec.rebalance.max_concurrent_moves_per_node = 2;
    managed.create(spec).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;

    let pod = managed.pod(1);
    let restarted = |pod: &Pod| {
        let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
        is_pod_ready(pod) && statuses.into_iter().flatten().any(|status| status.restart_count > 0)
    };
    let kill = async || {
        managed.namespace.signal_container(&pod, names::CONTAINER_NODE, "KILL").await?;
        managed.namespace.wait_for(&pod, LONG, restarted).await?;
        managed.wait_converged().await
    };
    managed.under_writer("kill -9 of a store process", kill).await?;

    let pod = managed.pod(2);
    let before = uid(&managed, &pod).await?;
    let force = async || {
        delete_now(&managed, &pod).await?;
        managed.namespace.wait_for(&pod, LONG, |pod| is_another_ready(pod, &before)).await?;
        managed.wait_converged().await
    };
    managed.under_writer("a pod deleted by force", force).await?;

    let lose = async || {
        let claim = names::volume(managed.name(), 3);
        managed.namespace.api::<PersistentVolumeClaim>().delete(&claim, &DeleteParams::default()).await?;
        delete_now(&managed, &managed.pod(3)).await?;
        let ask = async || Ok((managed.ids().await? == [1, 2, 4, 5]).then_some(()));
        poll_slowly("node 5 has taken the place of node 3", LONG, ask).await?;
        managed.wait_converged().await
    };
    managed.under_writer("a volume lost, its node replaced", lose).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

/// Checks that repeated requests to evict these nodes are all rejected.
async fn none_is_granted(managed: &Managed, ids: &[u64]) -> Result<()> {
    for _ in 0..20 {
        for &id in ids {
            ensure!(!managed.evict(id).await?, "the eviction of node {id} was granted");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn granted(managed: &Managed, id: u64) -> Result<()> {
    let ask = async || Ok(managed.evict(id).await?.then_some(()));
    poll_slowly(&format!("the eviction of node {id} is granted"), LONG, ask).await
}

#[tokio::test]
async fn evictions_take_one_node_at_a_time_and_none_while_a_group_lacks_a_replica() -> Result<()> {
    if Kubernetes::skips("it pauses a process").await? {
        return Ok(());
    }
    let managed = Managed::install(Namespace::create("evict").await?, "store", &[]).await?;
    managed.create(managed.spec(3, 4)).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    let drain = async || {
        for id in 1..=3 {
            let before = uid(&managed, &managed.pod(id)).await?;
            granted(&managed, id).await?;
            managed.namespace.wait_for(&managed.pod(id), LONG, |pod| is_another_ready(pod, &before)).await?;
        }
        managed.wait_converged().await
    };
    managed.under_writer("eviction of every node, one after the other", drain).await?;

    // Without an operator, the pod of an evicted node is not recreated.
    let operators = managed.operators().await?.len() as u32;
    let alone = async || {
        managed.scale_operator(0).await?;
        granted(&managed, 1).await?;
        managed.namespace.wait_gone::<Pod>(&managed.pod(1), LONG).await?;
        none_is_granted(&managed, &[2, 3]).await?;
        managed.more_writes(20).await?;
        managed.scale_operator(operators).await?;
        // Wait for the pod first, because the status is outdated until the operator has reconciled the cluster.
        managed.namespace.wait_ready(&managed.pod(1), LONG).await?;
        managed.wait_converged().await
    };
    managed.under_writer("eviction of a node while there is no operator", alone).await?;

    // With two of three nodes serving, another eviction would lose the quorum.
    let standing = async || {
        managed.namespace.signal_container(&managed.pod(3), names::CONTAINER_NODE, "STOP").await?;
        managed.wait(LONG, |object| has_condition(object, "Degraded", "True")).await?;
        none_is_granted(&managed, &[1, 2]).await?;
        managed.namespace.signal_container(&managed.pod(3), names::CONTAINER_NODE, "CONT").await?;
        managed.wait_converged().await
    };
    managed.under_writer("a paused process prevents evictions", standing).await?;
    granted(&managed, 2).await?;
    managed.wait_converged().await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

/// Finds two nodes whose loss leaves some groups without a majority, but not all. Returns the nodes, the groups without
/// and the groups with a majority.
async fn pair_that_some_groups_need(managed: &Managed) -> Result<([u64; 2], BTreeSet<u32>, BTreeSet<u32>)> {
    let groups = |node: &dtkv_crds::DtKvNode| -> BTreeSet<u32> {
        node.status.iter().flat_map(|status| &status.groups).map(|group| group.id).collect()
    };
    let nodes = managed.nodes().await?;
    let all: BTreeSet<u32> = nodes.iter().flat_map(groups).collect();
    for (number, one) in nodes.iter().enumerate() {
        for other in &nodes[number + 1..] {
            let lost: BTreeSet<u32> = groups(one).intersection(&groups(other)).copied().collect();
            let rest: BTreeSet<u32> = all.difference(&lost).copied().collect();
            if !lost.is_empty() && !rest.is_empty() {
                return Ok(([one.spec.node_id, other.spec.node_id], lost, rest));
            }
        }
    }
    bail!("every pair of nodes shares either all groups or none")
}

#[tokio::test]
async fn groups_without_quorum_are_reported_and_freeze_the_operator_while_the_rest_serves() -> Result<()> {
    if Kubernetes::skips("it pauses processes").await? {
        return Ok(());
    }
    // This operator has the real grace periods.
    let managed = Managed::without_operator(Namespace::create("quorum").await?, "store").await?;
    managed.helm("install", &["--set", "crds.install=false,replicaCount=1"]).await?;
    managed.create(managed.spec(5, 6)).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    let before = managed.ids().await?;
    let (standing, lost, rest) = pair_that_some_groups_need(&managed).await?;
    for id in standing {
        managed.namespace.signal_container(&managed.pod(id), names::CONTAINER_NODE, "STOP").await?;
    }
    managed.edit(|spec| spec.nodes = 6).await?;
    let is_frozen = |object: &DtKvCluster| {
        let status = object.status.clone().unwrap_or_default();
        let available = condition::get(&status.conditions, condition::AVAILABLE);
        let names_all = available.is_some_and(|condition| {
            let named =
                |group: &u32| condition.message.split([' ', ',']).any(|word| word == group.to_string());
            condition.status == "False" && condition.reason == "GroupsWithoutQuorum" && lost.iter().all(named)
        });
        names_all && status.operation.is_some_and(|operation| operation.kind == "Frozen")
    };
    managed.wait(LONG, is_frozen).await?;
    let several_reconciles = tokio::time::sleep(Duration::from_secs(10));
    managed.more_writes_in(&rest, 50).await?;
    several_reconciles.await;
    ensure!(managed.ids().await? == before, "nodes were created while groups had no quorum");
    ensure!(is_frozen(&managed.object().await?), "{:?}", managed.object().await?.status);
    ensure!(managed.namespace.events().await?.contains("QuorumLost"), "there is no event QuorumLost");
    for id in standing {
        // Fails if the kubelet has restarted the process in the meantime.
        let _ = managed.namespace.signal_container(&managed.pod(id), names::CONTAINER_NODE, "CONT").await;
    }
    managed.wait_converged().await?;
    ensure!(managed.ids().await?.len() == 6);
    managed.more_writes(5).await?;
    managed.verify().await?;
    println!("groups {lost:?} had no quorum without nodes {standing:?}, groups {rest:?} kept serving");
    managed.namespace.finish().await
}
