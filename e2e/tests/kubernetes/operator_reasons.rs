//! The explanations in the status while a cluster cannot start, and Helm's waiting until it serves.

use anyhow::{Result, ensure};
use dtkv_crds::{DtKvCluster, DtKvNode, condition};
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition, is_converged};

/// Values for a small cluster.
const SMALL: &str = "spec.groups.count=4,spec.upgrade.minReadySeconds=1";
const WAIT: [&str; 3] = ["--wait", "--timeout", "4m"];

/// A storage class whose volumes cannot be resized.
fn fixed_class(name: &str) -> String {
    format!(
        "apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: {name}}}
provisioner: kubernetes.io/host-path
allowVolumeExpansion: false
"
    )
}

fn message(object: &DtKvCluster, kind: &str) -> String {
    let conditions = object.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    condition::get(conditions, kind).map(|found| found.message.clone()).unwrap_or_default()
}

/// Waits until the node's object and `status.operation` of the cluster show this reason and text.
async fn is_reported(managed: &Managed, reason: &str, words: &str) -> Result<()> {
    let in_node = |node: &DtKvNode| {
        let conditions = node.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
        let ready = condition::get(conditions, condition::READY);
        ready.is_some_and(|ready| ready.reason == reason && ready.message.contains(words))
    };
    managed.namespace.wait_for(&managed.pod(1), LONG, in_node).await?;
    let in_cluster = |object: &DtKvCluster| {
        let operation = object.status.as_ref().and_then(|status| status.operation.clone());
        let waiting_for = operation.and_then(|operation| operation.waiting_for).unwrap_or_default();
        waiting_for.contains(reason)
            && waiting_for.contains(words)
            && has_condition(object, condition::READY, "False")
    };
    managed.wait(LONG, in_cluster).await.map(drop)
}

#[tokio::test]
async fn a_cluster_reports_why_it_does_not_start_and_helm_waits_until_it_serves() -> Result<()> {
    let managed = Managed::install(Namespace::create("reasons").await?, "store", &[]).await?;
    let class = format!("fixed-{}", managed.namespace.name());
    managed.namespace.apply(&fixed_class(&class)).await?;
    let storage = format!("spec.storage.storageClassName={class},spec.storage.size=1Gi");
    let helm = async |verb: &str, more: &[&str]| {
        managed.helm_cluster(verb, &[&["--set", SMALL, "--set", &storage], more].concat()).await
    };

    helm("install", &["--set", "spec.resources.requests.cpu=64"]).await?;
    is_reported(&managed, "Unschedulable", "Insufficient cpu").await?;
    let is_degraded = |object: &DtKvCluster| {
        has_condition(object, condition::DEGRADED, "True")
            && message(object, condition::DEGRADED).contains("Insufficient cpu")
    };
    managed.wait(LONG, is_degraded).await?;

    helm("upgrade", &["--set", "spec.image=localhost/dtkv/nothing:0"]).await?;
    is_reported(&managed, "ImagePullBackOff", "localhost/dtkv/nothing:0").await?;

    helm("upgrade", &["--set", r"spec.settings.raft\.park_after_ms=never"]).await?;
    is_reported(&managed, "CrashLoopBackOff", "raft.park_after_ms").await?;

    helm("upgrade", &WAIT).await?;
    let object = managed.object().await?;
    ensure!(has_condition(&object, condition::READY, "True"), "helm did not wait: {:?}", object.status);
    let table = managed.namespace.kubectl(&["get", "dtkv"]).await?;
    println!("{table}");
    ensure!(table.lines().all(|line| line.trim_end().len() <= 120) && table.contains("4/4"), "{table}");
    managed.wait(LONG, is_converged).await?;

    helm("upgrade", &["--set", "spec.storage.size=20Gi"]).await?;
    let cannot_grow = |object: &DtKvCluster| {
        has_condition(object, condition::READY, "False")
            && message(object, condition::DEGRADED).contains("20Gi")
    };
    managed.wait(LONG, cannot_grow).await?;
    managed.namespace.helm(&[&["rollback", managed.name()], &WAIT[..]].concat()).await?;
    let object = managed.object().await?;
    ensure!(
        object.spec.storage.size.0 == "1Gi" && has_condition(&object, condition::READY, "True"),
        "{object:?}"
    );
    managed.wait(LONG, is_converged).await?;
    managed.namespace.kubectl(&["delete", "storageclass", &class]).await?;
    managed.namespace.finish().await
}
