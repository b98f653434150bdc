//! `Node` objects differ from the machines behind them: they may be missing for a while, and their names may differ
//! from the hostnames that local volumes are bound to.

use anyhow::{Context, Result, ensure};
use dtkv_crds::names;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::kubernetes::managed::{Managed, is_converged};
use dtkv_e2e::kubernetes::{HOSTNAME, Kubernetes, MachineObjects, Namespace, is_node_ready};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use std::collections::BTreeMap;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(120);
/// Longer than the operator's longest pause between two reconciles, and shorter than the time after which Kubernetes
/// deletes the pods on a machine without an object.
const MISSING: Duration = Duration::from_secs(20);

/// Creates two local volumes for each machine, with a storage class that has the name of the namespace.
async fn make_local_volumes(managed: &Managed, hostnames: &[String]) -> Result<()> {
    let class = managed.namespace.name();
    let mut yaml = format!(
        "apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: {class}, labels: {{of: {class}}}}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
"
    );
    for hostname in hostnames {
        for number in 1..=2 {
            let name = format!("{class}-{hostname}-{number}");
            let path = managed.namespace.cluster().local_disk(&name)?;
            yaml += &format!(
                "---
apiVersion: v1
kind: PersistentVolume
metadata: {{name: {name}, labels: {{of: {class}}}}}
spec:
  capacity: {{storage: 1Gi}}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: {class}
  local: {{path: {path}}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{{key: {HOSTNAME}, operator: In, values: [{hostname}]}}]
"
            );
        }
    }
    managed.namespace.apply(&yaml).await
}

/// Uids of the cluster's pods and volume claims, by name.
async fn uids(managed: &Managed) -> Result<BTreeMap<String, String>> {
    let claims: Vec<PersistentVolumeClaim> = managed.namespace.list("").await?;
    let of_claims = claims.into_iter().map(|claim| (claim.name_any(), claim.uid().unwrap_or_default()));
    let of_pods =
        managed.pods().await?.into_iter().map(|pod| (pod.name_any(), pod.uid().unwrap_or_default()));
    Ok(of_claims.chain(of_pods).collect())
}

#[tokio::test]
async fn machines_are_neither_lost_with_their_objects_nor_known_by_their_names_alone() -> Result<()> {
    if Kubernetes::skips("it changes and deletes Node objects").await? {
        return Ok(());
    }
    let namespace = Namespace::create_alone("machine-objects").await?;
    let managed = Managed::install(namespace, "store", &[]).await?;
    let machines = MachineObjects::remember(managed.namespace.cluster()).await?;
    let names_of_machines = machines.names();
    let mut hostnames = Vec::new();
    for name in &names_of_machines {
        let hostname = format!("host-of-{name}");
        machines.set_hostname(name, &hostname).await?;
        hostnames.push(hostname);
    }
    make_local_volumes(&managed, &hostnames).await?;
    let mut spec = managed.spec(3, 4);
    spec.storage.storage_class_name = Some(managed.namespace.name().to_owned());
    managed.create(spec).await?;
    managed.wait(LONG, is_converged).await.context("a cluster on local volumes")?;
    let before = uids(&managed).await?;
    let of_node = |id| [names::node(managed.name(), id), names::volume(managed.name(), id)];
    let first: Vec<String> = (1..=3).flat_map(of_node).collect();
    ensure!(before.len() == 6 && first.iter().all(|name| before.contains_key(name)), "{before:?}");

    managed.start_writer().await?;
    // The logs of pods on a machine without an object are not available.
    let writer: Pod = managed.namespace.get("writer").await?;
    let busy = writer.spec.and_then(|spec| spec.node_name).context("the writer has no machine")?;
    let missing = async || {
        let mut objects = Vec::new();
        for name in names_of_machines.iter().filter(|name| **name != busy) {
            objects.push(machines.delete(name).await?);
        }
        ensure!(objects.len() == 2, "{objects:?}");
        tokio::time::sleep(MISSING).await;
        ensure!(uids(&managed).await? == before, "{before:?} became {:?}", uids(&managed).await?);
        managed.more_writes(20).await?;
        for object in &objects {
            machines.create(object).await?;
        }
        managed.wait(LONG, is_converged).await
    };
    managed.under_writer("the objects of two machines deleted and made again", missing).await?;
    ensure!(uids(&managed).await? == before, "{before:?} became {:?}", uids(&managed).await?);
    managed.verify().await?;

    drop(machines);
    let nodes = Api::<Node>::all(managed.namespace.client());
    let are_back = async || {
        let nodes = nodes.list(&ListParams::default()).await?.items;
        let is_back =
            |node: &Node| is_node_ready(node) && node.labels().get(HOSTNAME) == Some(&node.name_any());
        Ok((nodes.len() == names_of_machines.len() && nodes.iter().all(is_back)).then_some(()))
    };
    wait_until("the machines are as they were", LONG, are_back).await?;
    let of_test = format!("of={}", managed.namespace.name());
    managed.namespace.kubectl(&["delete", "pv,storageclass", "-l", &of_test, "--wait=false"]).await?;
    managed.namespace.finish().await
}
