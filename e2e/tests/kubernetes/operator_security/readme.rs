//! The README's steps for Kubernetes, in the namespace of a test.

use super::dtkv;
use crate::kubernetes::workload::{RESTRICTED, RESTRICTED_CONTAINER};
use anyhow::{Context, Result, ensure};
use dtkv_crds::names;
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, workspace};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};

const README: &str = include_str!("../../../../README.md");
const POD: &str = "newcomer";

/// The rest of the first line that begins with `start`.
fn line_after(start: &str) -> Result<&'static str> {
    let rest = README.lines().find_map(|line| line.strip_prefix(start));
    rest.with_context(|| format!("no line of the README begins with {start:?}"))
}

/// Applies the manifest, and waits as the README does.
pub async fn create_cluster(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    // A release has a copy of this example.
    let example = workspace("crds/examples").join(line_after("kubectl -n dtkv apply -f ")?);
    let manifest = std::fs::read_to_string(example)?;
    let manifest = manifest.replace("namespace: dtkv", &format!("namespace: {}", namespace.name()));
    namespace.apply(&manifest).await?;
    let wait = ["wait"].into_iter().chain(line_after("kubectl -n dtkv wait ")?.split(' '));
    namespace.kubectl(&Vec::from_iter(wait)).await.map(drop)
}

/// `dtkv` stands in for the README's program, which `e2e/packages` runs: both use the Rust client and these variables.
pub async fn a_pod_needs_only_the_config_map(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    let data = namespace.get::<ConfigMap>("config-dtkv").await?.data.unwrap_or_default();
    for (variable, reader) in
        [("DTKV_ENDPOINTS", "Client::from_env()"), ("DTKV_KEYSPACE", "var(\"DTKV_KEYSPACE\")")]
    {
        ensure!(README.contains(reader), "the program does not read {variable}");
        ensure!(data.contains_key(variable), "no {variable} in {data:?}");
    }

    let image = namespace.cluster().image(Kind::Node).await?;
    let sources = line_after("envFrom: ")?;
    let pod = format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {POD}}}
spec:
  restartPolicy: Never
  {RESTRICTED}
  containers:
  - name: program
    image: {image}
    command: [dtkv, --timeout, 60s, put, -p, user.alice, hello]
    envFrom: {sources}
    {RESTRICTED_CONTAINER}"
    );
    namespace.apply(&pod).await?;
    let has_exited = |pod: &Pod| {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        matches!(phase, Some("Succeeded" | "Failed"))
    };
    namespace.wait_for(POD, LONG, has_exited).await?;
    let log = namespace.pod_log(POD, false).await?;
    ensure!(log.contains("user.alice created"), "{log}");

    let keyspace = names::keyspace(namespace.name(), "config");
    let value = dtkv(managed, &managed.pod(1), &format!("-K {keyspace} get user.alice")).await?;
    ensure!(value.trim() == "hello", "{value}");
    Ok(())
}
