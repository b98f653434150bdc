//! A running cluster moves to another storage class.

use anyhow::{Result, ensure};
use dtkv_crds::{DtKvCluster, Retention, condition, names};
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, has_condition, is_converged};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;

#[tokio::test]
async fn the_storage_class_changes_without_a_failed_write() -> Result<()> {
    let managed = Managed::install(Namespace::create("class").await?, "store", &[]).await?;
    let class = format!("other-{}", managed.namespace.name());
    let manifest = format!(
        "apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: {class}}}
provisioner: kubernetes.io/host-path
"
    );
    managed.namespace.apply(&manifest).await?;
    let mut spec = managed.spec(3, 2);
    spec.storage.when_scaled = Retention::Delete;
    managed.create(spec).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;

    let change = async || {
        managed.edit(|spec| spec.storage.storage_class_name = Some(class.clone())).await?;
        let is_done =
            |object: &DtKvCluster| is_converged(object) && has_condition(object, condition::READY, "True");
        managed.wait(3 * LONG, is_done).await
    };
    managed.under_writer("three nodes replaced for another storage class", change).await?;
    let ids = managed.ids().await?;
    ensure!(ids == [4, 5, 6], "{ids:?}");
    for id in ids {
        let claim =
            managed.namespace.get::<PersistentVolumeClaim>(&names::volume(managed.name(), id)).await?;
        let found = claim.spec.and_then(|spec| spec.storage_class_name);
        ensure!(found.as_ref() == Some(&class), "node {id} has the class {found:?}");
    }
    let failures = managed.record().await?.failures;
    ensure!(failures == 0, "{failures} writes failed");
    managed.verify().await?;
    managed.namespace.kubectl(&["delete", "storageclass", &class]).await?;
    managed.namespace.finish().await
}
