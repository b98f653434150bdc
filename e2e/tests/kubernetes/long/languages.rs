//! The examples in Python, Go and Java run as pods that know only the ConfigMap of a keyspace.

use crate::kubernetes::workload::{RESTRICTED, RESTRICTED_CONTAINER};
use anyhow::{Context, Result, ensure};
use dtkv_crds::names;
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::image::Kind;
use dtkv_e2e::kubernetes::managed::{LONG, Managed};
use dtkv_e2e::kubernetes::{Namespace, is_pod_ready};
use dtkv_e2e::languages::counting::{counted, watched};
use dtkv_e2e::languages::{BUNDLES_IN_IMAGE, Language};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::LogParams;
use serde_json::json;
use std::collections::BTreeSet;

const KEYSPACE: &str = "apiVersion: dtkv.dev/v1alpha1
kind: DtKvKeyspace
metadata: {name: config}
spec: {clusterRef: {name: store}}
";
const CONFIG_MAP: &str = "config-dtkv";

const EXAMPLES: [(&str, &str); 4] = [
    ("counter", "LANGUAGE.count 50"),
    ("watch", "LANGUAGE"),
    ("lock", "LANGUAGE-lock LANGUAGE-work"),
    ("register", "services.LANGUAGE web:80"),
];

/// An example exits after a failure that its retries do not cover. The pod then never becomes ready again.
fn pod(language: Language, image: &str) -> String {
    let containers = EXAMPLES.map(|(name, arguments)| {
        let command = language.command(BUNDLES_IN_IMAGE, &format!("{name} {arguments}"));
        format!(
            "
  - name: {name}
    image: {image}
    command: {command:?}
    envFrom: [{{configMapRef: {{name: {CONFIG_MAP}}}}}]
    {RESTRICTED_CONTAINER}"
        )
    });
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {language}}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  {RESTRICTED}
  containers:{}",
        containers.concat()
    )
}

async fn log(namespace: &Namespace, language: Language, example: &str) -> Result<String> {
    let parameters = LogParams { container: Some(example.to_owned()), ..LogParams::default() };
    Ok(namespace.api::<Pod>().logs(&language.to_string(), &parameters).await?)
}

/// Waits for further writes and their events, and checks all earlier ones.
async fn progress(namespace: &Namespace, language: Language) -> Result<()> {
    let goal = counted(&log(namespace, language, "counter").await?)? + 10;
    let ask = async || {
        let written = counted(&log(namespace, language, "counter").await?);
        let seen = watched(&log(namespace, language, "watch").await?);
        let is_running = is_pod_ready(&namespace.get(&language.to_string()).await?);
        let is_reached = || {
            let reached = written?.min(seen?);
            ensure!(is_running, "an example has exited");
            Ok(reached >= goal)
        };
        // Errors of the examples end the wait at once; those of the API server do not.
        Ok(is_reached().map(|it| it.then_some(())).transpose())
    };
    poll_slowly("more writes and their events", LONG, ask).await.flatten().context(language)
}

/// Waits until each language holds its lock and is registered.
async fn wait_owned(managed: &Managed) -> Result<()> {
    let keyspace = names::keyspace(managed.namespace.name(), "config");
    let ask = async || {
        let keys =
            managed.namespace.exec(&managed.pod(1), &["dtkv", "-K", &keyspace, "ls", "--recursive"]).await?;
        for key in Language::ALL.iter().flat_map(|it| [format!("{it}-lock."), format!("services.{it}")]) {
            ensure!(keys.contains(&key), "{key} is missing in:\n{keys}");
        }
        Ok(Some(()))
    };
    poll_slowly("all locks and registrations exist", LONG, ask).await
}

#[tokio::test]
async fn services_in_python_go_and_java_keep_working_through_a_rolling_update() -> Result<()> {
    let managed = Managed::install(Namespace::create("languages").await?, "store", &[]).await?;
    let namespace = &managed.namespace;
    let mut spec = managed.spec(3, 1);
    spec.keyspaces = serde_json::from_value(json!([{"namespace": namespace.name()}]))?;
    managed.create(spec).await?;
    namespace.apply(KEYSPACE).await?;
    let image = namespace.cluster().image(Kind::Examples).await?;
    namespace.wait_for::<ConfigMap>(CONFIG_MAP, LONG, |_| true).await?;
    managed.wait_converged().await?;

    namespace.apply(&Language::ALL.map(|language| pod(language, &image)).join("\n---\n")).await?;
    for language in Language::ALL {
        namespace.wait_ready(&language.to_string(), LONG).await?;
        progress(namespace, language).await?;
    }
    wait_owned(&managed).await?;

    let uids = |pods: Vec<Pod>| pods.into_iter().map(|pod| pod.metadata.uid).collect::<BTreeSet<_>>();
    let before = uids(managed.pods().await?);
    managed.edit(|spec| drop(spec.settings.insert("raft.log_bytes_max".into(), "32MiB".into()))).await?;
    managed.wait_converged().await?;
    ensure!(uids(managed.pods().await?).is_disjoint(&before), "a node was not restarted");

    wait_owned(&managed).await?;
    for language in Language::ALL {
        progress(namespace, language).await?;
        for (example, _) in EXAMPLES {
            let log = log(namespace, language, example).await?;
            println!("{language} {example}: {} lines", log.lines().count());
        }
    }
    managed.namespace.finish().await
}
