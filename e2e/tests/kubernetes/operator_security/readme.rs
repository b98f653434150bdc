//! The README's steps for Kubernetes, in the namespace of a test.

use super::plugin;
use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvKeyspace, condition, names};
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, workspace};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use serde_json::{Value, json};

const README: &str = include_str!("../../../../README.md");
const INSTALL: &str = include_str!("../../../../operator/docs/install.md");
const BACKUP: &str = include_str!("../../../../operator/docs/backup.md");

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

/// The block that a pod needs, for the cluster of this test.
pub fn block(managed: &Managed) -> Result<Value> {
    let text =
        README.split("```").find_map(|block| block.strip_prefix("yaml\n")).context("no block of YAML")?;
    let audience = names::audience("orders", managed.namespace.name());
    Ok(serde_saphyr::from_str(&text.replace("orders.dtkv.dtkv", &audience))?)
}

/// Runs a pod with this block, and with one container for each line of arguments for `dtkv`. Returns whether all have
/// succeeded, and their logs. `dtkv` stands in for the README's program: both use the Rust client and its variables.
pub async fn run_pod(
    namespace: &Namespace,
    name: &str,
    block: &Value,
    lines: &[&str],
) -> Result<(bool, Vec<String>)> {
    let image = namespace.cluster().image(Kind::Node).await?;
    let container = |(at, line): (usize, &&str)| {
        let mut container = block["containers"][0].clone();
        container["name"] = json!(format!("line-{at}"));
        container["image"] = json!(image);
        container["command"] = json!(["dtkv", "--timeout", "60s"]);
        container["args"] = json!(Vec::from_iter(line.split(' ')));
        container["securityContext"] =
            json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        container
    };
    let mut spec = block.clone();
    spec["containers"] = lines.iter().enumerate().map(container).collect();
    spec["restartPolicy"] = json!("Never");
    spec["securityContext"] =
        json!({"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    namespace.apply(&pod.to_string()).await?;
    let is_in = |pod: &Pod, phase: &str| json!(pod.status)["phase"] == phase;
    let ended =
        namespace.wait_for(name, LONG, |pod: &Pod| is_in(pod, "Succeeded") || is_in(pod, "Failed")).await?;
    let mut logs = Vec::new();
    for at in 0..lines.len() {
        logs.push(namespace.kubectl(&["logs", name, "-c", &format!("line-{at}")]).await?);
    }
    Ok((is_in(&ended, "Succeeded"), logs))
}

pub async fn a_pod_needs_only_the_block(managed: &Managed) -> Result<()> {
    let namespace = &managed.namespace;
    let data = namespace.get::<ConfigMap>("config-dtkv").await?.data.unwrap_or_default();
    for (variable, reader) in
        [("DTKV_ENDPOINTS", "Client::from_env()"), ("DTKV_KEYSPACE", "var(\"DTKV_KEYSPACE\")")]
    {
        ensure!(README.contains(reader), "the program does not read {variable}");
        ensure!(data.contains_key(variable), "no {variable} in {data:?}");
    }
    let block = block(managed)?;
    let is_enforced = |it: &DtKvKeyspace| {
        it.status
            .as_ref()
            .is_some_and(|status| condition::is_true(&status.conditions, condition::RULES_ENFORCED))
    };
    let status = namespace.wait_for("config", LONG, is_enforced).await?.status.unwrap_or_default();
    let printed: Value = serde_saphyr::from_str(&status.pod_spec.context("no block in the status")?)?;
    ensure!(printed == block, "the status has {printed}, and the README {block}");

    for (name, line, expected) in
        [("puts", "put -p user.alice hello", "user.alice created"), ("gets", "get user.alice", "hello")]
    {
        let (has_succeeded, logs) = run_pod(namespace, name, &block, &[line]).await?;
        ensure!(has_succeeded && logs[0].contains(expected), "{logs:?}");
    }
    Ok(())
}

pub async fn the_first_put_and_an_emergency_backup_are_one_command(managed: &Managed) -> Result<()> {
    let put = INSTALL.lines().find(|line| line.contains(" put greeting ")).context("no first put")?;
    let put = put.strip_prefix("kubectl dtkv -n dtkv ").context("another command")?;
    let keyspace = names::keyspace(managed.namespace.name(), "config");
    ensure!(plugin(managed, &put.replace("dtkv.config", &keyspace)).await?.contains("greeting created"));

    let backup = BACKUP.lines().find(|line| line.ends_with(" ./emergency")).context("no emergency backup")?;
    let backup = backup.strip_prefix("kubectl dtkv ").context("another command")?;
    let directory = tempfile::tempdir()?;
    let root = directory.path().join("emergency");
    plugin(managed, &backup.replace("./emergency", &root.display().to_string())).await?;
    ensure!(std::fs::read_dir(&root)?.next().is_some(), "the backup has no files");
    Ok(())
}
