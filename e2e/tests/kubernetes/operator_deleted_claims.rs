//! Volume claims that are deleted while their pods run.

use anyhow::{Result, ensure};
use dtkv_crds::{DtKvCluster, condition, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition};

/// A quota that admits no further claim, so that the operator cannot finish before the test has seen the status.
const QUOTA: &str = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: claims}, \
                     spec: {hard: {persistentvolumeclaims: '0'}}}";

/// The message of `Degraded`, if deleted claims are its reason.
fn deleted_claims(cluster: &DtKvCluster) -> Option<&str> {
    let degraded = condition::get(&cluster.status.as_ref()?.conditions, condition::DEGRADED)?;
    (degraded.status == "True" && degraded.reason == "VolumesDeleted").then_some(&degraded.message)
}

async fn all_claims_are_deleted_before_an_update(test: &str, nodes: u32) -> Result<()> {
    let managed = Managed::install(Namespace::create(test).await?, "store", &[]).await?;
    let namespace = &managed.namespace;
    let mut spec = managed.spec(nodes, 2);
    spec.groups.replicas = nodes;
    managed.create(spec).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    let old = managed.ids().await?;

    namespace.apply(QUOTA).await?;
    namespace.kubectl(&["wait", "quota/claims", "--for=jsonpath={.status.hard}", "--timeout=4m"]).await?;
    namespace.kubectl(&["delete", "pvc", "--all", "--wait=false"]).await?;
    managed.edit(|spec| _ = spec.settings.insert("tls.reload_interval_ms".into(), "2000".into())).await?;
    let has_successors = |cluster: &DtKvCluster| {
        let is_refused = deleted_claims(cluster).is_some_and(|message| message.contains("exceeded quota"));
        is_refused && has_condition(cluster, condition::AVAILABLE, "True")
    };
    let cluster = managed.wait(LONG, has_successors).await?;
    let message = deleted_claims(&cluster).unwrap_or_default();
    for &id in &old {
        ensure!(message.contains(&names::volume(managed.name(), id)), "{message}");
        ensure!(!managed.evict(id).await?, "the eviction of node {id} was granted");
    }

    let evacuate = async || {
        namespace.kubectl(&["delete", "quota", "claims"]).await?;
        let ask = async || Ok(managed.ids().await?.iter().all(|id| !old.contains(id)).then_some(()));
        poll_slowly("the old nodes are removed", LONG, ask).await?;
        managed.wait_converged().await
    };
    managed.under_writer("the groups are copied off the deleted claims", evacuate).await?;
    managed.verify().await?;
    managed.namespace.finish().await
}

#[tokio::test]
async fn three_nodes_outlive_the_deletion_of_all_claims() -> Result<()> {
    all_claims_are_deleted_before_an_update("claims", 3).await
}

#[tokio::test]
async fn a_single_node_outlives_the_deletion_of_its_claim() -> Result<()> {
    all_claims_are_deleted_before_an_update("claim", 1).await
}
