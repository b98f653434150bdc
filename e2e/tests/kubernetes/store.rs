//! A store node in a plain pod, and the sample service, which uses it by name.

use super::workload::{RESTRICTED, RESTRICTED_CONTAINER};
use anyhow::{Context, Result, ensure};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::sample::Record;
use k8s_openapi::api::core::v1::Pod;
use kube::api::DeleteParams;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(120);
const GROUPS: u32 = 2;

fn store(image: &str, namespace: &str) -> String {
    let host = format!("store.{namespace}.svc");
    format!(
        "apiVersion: v1
kind: Service
metadata: {{name: store}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{app: store}}
  ports: [{{name: peer, port: 9331}}, {{name: client, port: 9332}}, {{name: http, port: 9333}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: store, labels: {{app: store}}}}
spec:
  {RESTRICTED}
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}, {{name: tmp, emptyDir: {{}}}}]
  containers:
  - name: store
    image: {image}
    imagePullPolicy: IfNotPresent
    args: [run, --id, '1', --data, /var/lib/dtkv/node, --insecure-plaintext,
      --peer, '0.0.0.0:9331', --client, '0.0.0.0:9332', --http, '0.0.0.0:9333',
      --set, 'listen.advertised_peer={host}:9331', --set, 'listen.advertised_client={host}:9332']
    readinessProbe: {{httpGet: {{path: /healthz, port: 9333}}, periodSeconds: 1}}
    volumeMounts: [{{name: data, mountPath: /var/lib/dtkv}}, {{name: tmp, mountPath: /tmp}}]
    {RESTRICTED_CONTAINER}
"
    )
}

fn sample(image: &str, namespace: &str) -> String {
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: sample}}
spec:
  {RESTRICTED}
  containers:
  - name: sample
    image: {image}
    imagePullPolicy: IfNotPresent
    args: [write, --groups, '{GROUPS}']
    env: [{{name: DTKV_ENDPOINTS, value: 'store.{namespace}.svc:9332'}}]
    {RESTRICTED_CONTAINER}
"
    )
}

#[tokio::test]
async fn a_service_writes_by_name_while_the_store_is_killed_and_its_pod_is_recreated() -> Result<()> {
    let namespace = Namespace::create("store").await?;
    let cluster = namespace.cluster();
    let node = cluster.image(Kind::Node).await?;
    let service = cluster.image(Kind::Sample).await?;
    let store = store(&node, namespace.name());
    namespace.apply(&store).await?;
    namespace.wait_ready("store", LONG).await?;
    let groups = GROUPS.to_string();
    namespace
        .exec("store", &["dtkv", "-e", "127.0.0.1:9332", "cluster", "init", "--groups", &groups])
        .await?;
    namespace.apply(&sample(&service, namespace.name())).await?;
    let more_than = async |count: u64| {
        let ask = async || {
            let total = Record::parse(&namespace.pod_log("sample", false).await?)?.total();
            Ok(Some(total).filter(|&total| total > count))
        };
        poll_slowly(&format!("more than {count} writes are acknowledged"), LONG, ask).await
    };
    let first = more_than(20).await?;
    // Sending a signal without Kubernetes requires access to the machine.
    if cluster.is_ours() {
        namespace.signal_container("store", "store", "KILL").await?;
    }
    let second = more_than(first + 20).await?;
    // A new pod has another address.
    let now = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
    namespace.api::<Pod>().delete("store", &now).await?;
    namespace.wait_gone::<Pod>("store", LONG).await?;
    namespace.apply(&store).await?;
    let third = more_than(second + 20).await?;
    let log = namespace.pod_log("sample", false).await?;
    let record = Record::parse(&log)?;
    println!(
        "{third} writes acknowledged, longest stall {} ms, {} attempts repeated",
        record.longest_stall_ms(0, u64::MAX),
        record.failures
    );
    let verify = ["exec", "-i", "sample", "--", "dtkv-sample", "verify"];
    let verified = namespace.run("kubectl", &verify, &log).await?.success().context("verify")?;
    ensure!(verified.contains("\"missing\":{}"), "{verified}");
    namespace.finish().await
}
