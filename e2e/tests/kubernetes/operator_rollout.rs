//! Changes of settings, versions and the operator itself while a service writes.

use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, RELEASE, has_condition};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

async fn uids(managed: &Managed) -> Result<BTreeMap<String, String>> {
    let pair = |pod: Pod| Some((pod.metadata.name?, pod.metadata.uid?));
    Ok(managed.pods().await?.into_iter().filter_map(pair).collect())
}

#[tokio::test]
async fn a_changed_setting_rolls_through_all_nodes_and_a_bad_one_stops_at_the_first() -> Result<()> {
    let managed = Managed::install(Namespace::create("rollout").await?, "store", &[]).await?;
    managed.create(managed.spec(3, 4)).await?;
    managed.wait_converged().await?;
    managed.add_aged_keyspace().await?;
    managed.start_writer().await?;

    let before = uids(&managed).await?;
    let roll = async || {
        managed.edit(|spec| drop(spec.settings.insert("raft.log_bytes_max".into(), "32MiB".into()))).await?;
        managed.wait_converged().await
    };
    managed.under_writer("rolling update of 3 nodes", roll).await?;
    let after = uids(&managed).await?;
    ensure!(after.len() == 3, "{after:?}");
    ensure!(after.iter().all(|(pod, uid)| before.get(pod) != Some(uid)), "{before:?} became {after:?}");

    // With an image that does not exist, only one node is restarted, and it recovers when the specification is
    // corrected.
    let good = managed.object().await?.spec.image.context("an image")?;
    managed.edit(|spec| spec.image = Some("localhost/dtkv/nothing:0".into())).await?;
    let is_stuck = |pods: &BTreeMap<String, String>| {
        pods.values().filter(|uid| after.values().any(|old| old == *uid)).count() == 2
    };
    let ask = async || Ok(is_stuck(&uids(&managed).await?).then_some(()));
    wait_until("one node has the image that does not exist", LONG, ask).await?;
    managed.more_writes(50).await?;
    ensure!(is_stuck(&uids(&managed).await?), "the rollout continued although a node did not restart");
    managed.edit(|spec| spec.image = Some(good.clone())).await?;
    managed.wait_converged().await?;
    managed.verify().await?;
    managed.verify_aged_keys().await?;
    managed.namespace.finish().await
}

/// Writes of the operator's `Lease` per minute.
async fn renewals_a_minute(managed: &Managed, within: Duration) -> Result<f64> {
    let began = Instant::now();
    let mut versions = BTreeSet::new();
    while began.elapsed() < within {
        versions.insert(managed.namespace.get::<Lease>(RELEASE).await?.metadata.resource_version);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    Ok((versions.len() - 1) as f64 * 60.0 / began.elapsed().as_secs_f64())
}

#[tokio::test]
async fn a_new_operator_changes_no_pod_and_does_not_write_to_an_idle_cluster() -> Result<()> {
    let managed =
        Managed::install(Namespace::create("upgrade").await?, "store", &["--set", "replicaCount=2"]).await?;
    managed.create(managed.spec(3, 4)).await?;
    let settled = managed.wait_converged().await?;
    let before = uids(&managed).await?;
    managed
        .helm(
            "upgrade",
            &["--set", "crds.install=false", "--set", "podAnnotations.again=yes", "--set", "replicaCount=2"],
        )
        .await?;
    let epoch =
        |object: &dtkv_crds::DtKvCluster| object.status.as_ref().and_then(|status| status.operator_epoch);
    let first = epoch(&settled).context("an epoch")?;
    let succeeded = managed.wait(LONG, |object| epoch(object) > Some(first)).await?;
    ensure!(uids(&managed).await? == before, "the new operator changed a pod");
    // The operator does not write to a converged cluster. On a busy machine, a group may elect another leader; moving
    // the leadership back changes the status once, so try again.
    let mut windows = Vec::new();
    let last = loop {
        managed.wait_converged().await?;
        let version = managed.object().await?.metadata.resource_version;
        let renewals = renewals_a_minute(&managed, Duration::from_secs(35)).await?;
        let last = managed.object().await?;
        if last.metadata.resource_version == version {
            println!("idle: {renewals:.0} writes of the Lease per minute, none of the cluster");
            break last;
        }
        windows.push(last.status);
        ensure!(
            windows.len() < 3,
            "the operator keeps writing the object: {windows:?}, before {succeeded:?}"
        );
    };
    ensure!(has_condition(&last, "Available", "True"));
    managed.namespace.finish().await
}
