//! CRDs and permissions are deleted and restored while the operator runs. The operator then reconciles clusters within
//! seconds.

use anyhow::{Context, Result, ensure};
use dtkv_crds::DtKvCluster;
use dtkv_e2e::checker::wait::{poll_slowly, wait_until};
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use kube::api::PostParams;
use kube::{Api, ResourceExt};
use std::time::{Duration, Instant};

/// Much shorter than the backoff of watches and reconciles after many failures.
const SECONDS: Duration = Duration::from_secs(20);

async fn operator(managed: &Managed) -> Result<String> {
    Ok(managed.operators().await?.first().context("an operator")?.name_any())
}

/// Creates a paused cluster, which the operator only observes.
async fn make(managed: &Managed, api: &Api<DtKvCluster>) -> Result<()> {
    let mut object = DtKvCluster::new(managed.name(), managed.spec(3, 2));
    object.spec.paused = true;
    api.create(&PostParams::default(), &object).await.map(drop).context("create a cluster")
}

async fn is_reconciled(managed: &Managed, api: &Api<DtKvCluster>, what: &str) -> Result<()> {
    let began = Instant::now();
    let ask = async || Ok(api.get(managed.name()).await?.status.map(drop));
    wait_until(&format!("{what}: the cluster is reconciled"), SECONDS, ask).await?;
    println!("{what}: reconciled after {} ms", began.elapsed().as_millis());
    Ok(())
}

#[tokio::test]
async fn clusters_are_reconciled_soon_after_definitions_or_permissions_are_restored() -> Result<()> {
    if Kubernetes::skips("it deletes the custom resource definitions").await? {
        return Ok(());
    }
    let managed = Managed::without_definitions(Namespace::create_alone("back").await?, "store").await?;
    let first = managed.namespace.name().to_owned();
    let second = format!("{first}-second");
    managed.namespace.kubectl(&["create", "namespace", &second]).await?;
    let watched = format!("replicaCount=1,watchNamespaces={{{first},{second}}}");
    managed.helm("install", &["--set", &watched]).await?;
    let process = operator(&managed).await?;
    let log = async || managed.namespace.pod_log(&process, false).await;

    managed.namespace.cluster().delete_definitions().await?;
    let is_noticed = async || Ok(log().await?.contains("cannot read clusters").then_some(()));
    poll_slowly("the operator misses the definitions", LONG, is_noticed).await?;
    managed.helm("upgrade", &["--set", &watched]).await?;
    let api = managed.namespace.api::<DtKvCluster>();
    make(&managed, &api).await?;
    is_reconciled(&managed, &api, "definitions installed again").await?;

    // Deleting the namespace also deletes the operator's role in it.
    managed.namespace.kubectl(&["delete", "namespace", &second]).await?;
    managed.namespace.kubectl(&["create", "namespace", &second]).await?;
    let api = Api::namespaced(managed.namespace.client(), &second);
    make(&managed, &api).await?;
    let is_noticed = async || Ok(log().await?.contains("is forbidden").then_some(()));
    poll_slowly("the operator misses its role", LONG, is_noticed).await?;
    managed.helm("upgrade", &["--set", &watched]).await?;
    is_reconciled(&managed, &api, "namespace created again").await?;
    ensure!(operator(&managed).await? == process, "the operator was restarted");
    managed.namespace.kubectl(&["delete", "namespace", &second, "--wait=false"]).await?;
    managed.namespace.finish().await
}
