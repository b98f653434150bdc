//! Features of the Kubernetes cluster that other tests rely on: nodes, zones, networks, DNS, volumes and Pod Security
//! Standards.

use super::workload::{RESTRICTED, RESTRICTED_CONTAINER, SERVICES, web};
use anyhow::{Result, ensure};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use kube::Api;
use kube::api::{DeleteParams, ListParams};
use std::collections::BTreeSet;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(120);

#[tokio::test]
async fn three_nodes_in_three_zones_are_ready() -> Result<()> {
    if Kubernetes::skips("it expects three nodes with the same version").await? {
        return Ok(());
    }
    let namespace = Namespace::create("nodes").await?;
    let nodes = Api::<Node>::all(namespace.client()).list(&ListParams::default()).await?;
    let label =
        |node: &Node, key: &str| node.metadata.labels.as_ref().and_then(|labels| labels.get(key)).cloned();
    let zones: BTreeSet<_> =
        nodes.items.iter().filter_map(|node| label(node, "topology.kubernetes.io/zone")).collect();
    ensure!(zones.len() == 3 && nodes.items.len() == 3, "{zones:?}");
    let version = namespace.kubectl(&["version"]).await?;
    ensure!(
        version.contains(&format!("Server Version: v{}", dtkv_e2e::kubernetes::tools::version())),
        "{version}"
    );
    namespace.finish().await
}

#[tokio::test]
async fn pods_reach_each_other_by_name_across_nodes_and_on_one() -> Result<()> {
    if Kubernetes::skips("it selects nodes by name").await? {
        return Ok(());
    }
    let namespace = Namespace::create("network").await?;
    let image = namespace.cluster().image(Kind::Busybox).await?;
    let pods = [("a", 1), ("b", 1), ("c", 2)];
    let yaml: String = pods.iter().map(|(name, node)| web(name, &image, *node)).collect();
    namespace.apply(&(yaml + SERVICES)).await?;
    for (name, _) in pods {
        namespace.wait_ready(name, LONG).await?;
    }
    for (from, _) in pods {
        for to in ["http://web/group", "http://each:8080/group"] {
            // Retry, because kube-proxy updates its rules with a delay. Repeat, because each request can reach
            // another pod.
            for _ in 0..4 {
                let fetch = async || Ok(Some(namespace.exec(from, &["wget", "-q", "-O", "-", to]).await?));
                let content = poll_slowly(&format!("{from} reaches {to}"), LONG, fetch).await?;
                ensure!(content.contains("nonroot"), "{content}");
            }
        }
    }
    let own = format!("web.{}.svc.cluster.local", namespace.name());
    let mut inside = namespace.cluster().inside(3, "busybox")?;
    let output = inside.args(["wget", "-q", "-O", "-", &format!("http://{own}/group")]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    namespace.finish().await
}

const VOLUME: &str = "apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";

fn writer(image: &str, script: &str) -> String {
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: writer}}
spec:
  restartPolicy: Never
  {RESTRICTED}
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]
  containers:
  - name: writer
    image: {image}
    imagePullPolicy: Never
    command: [sh, -c, {script:?}]
    volumeMounts: [{{name: data, mountPath: /data}}]
    {RESTRICTED_CONTAINER}
"
    )
}

#[tokio::test]
async fn a_volume_outlives_its_pod_grows_and_goes_with_its_claim() -> Result<()> {
    if Kubernetes::skips("it resizes volumes").await? {
        return Ok(());
    }
    let namespace = Namespace::create("volume").await?;
    let image = namespace.cluster().image(Kind::Busybox).await?;
    namespace.apply(VOLUME).await?;
    for (script, expected) in
        [("echo kept >/data/file && cat /data/file", "kept"), ("cat /data/file", "kept")]
    {
        namespace.apply(&writer(&image, script)).await?;
        let succeeded =
            |pod: &Pod| pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Succeeded");
        namespace.wait_for("writer", LONG, succeeded).await?;
        let log = namespace.pod_log("writer", false).await?;
        ensure!(log.trim() == expected, "{log}");
        namespace.kubectl(&["delete", "pod", "writer", "--wait"]).await?;
    }
    namespace.apply(&VOLUME.replace("1Gi", "2Gi")).await?;
    let grown = |claim: &PersistentVolumeClaim| {
        let capacity = claim.status.as_ref().and_then(|status| status.capacity.as_ref());
        capacity.and_then(|capacity| capacity.get("storage")).is_some_and(|size| size.0 == "2Gi")
    };
    namespace.wait_for("data", LONG, grown).await?;
    namespace.api::<PersistentVolumeClaim>().delete("data", &DeleteParams::default()).await?;
    namespace.wait_gone::<PersistentVolumeClaim>("data", LONG).await?;
    namespace.finish().await
}

#[tokio::test]
async fn privileged_pods_are_rejected() -> Result<()> {
    let namespace = Namespace::create("standard").await?;
    let greedy = "apiVersion: v1
kind: Pod
metadata: {name: greedy}
spec: {containers: [{name: a, image: none, securityContext: {privileged: true}}]}
";
    let refused = namespace.try_apply(greedy).await?;
    ensure!(refused.code != Some(0) && refused.stderr.contains("restricted"), "{refused:?}");
    namespace.finish().await
}
