//! The life cycle of the charts as users run it with Helm, including the CRDs: installation, upgrades, removal and
//! reinstallation.

mod earlier;

use crate::kubernetes::workload::SMALL;
use anyhow::{Context, Result, ensure};
use dtkv_crds::DtKvCluster;
use dtkv_e2e::checker::wait::wait_until;
use dtkv_e2e::kubernetes::managed::{DEFINITIONS, LONG, Managed, RELEASE, workspace};
use dtkv_e2e::kubernetes::{Kubernetes, Namespace};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use std::collections::BTreeMap;

async fn kubectl_definitions(managed: &Managed, verb: &[&str], arguments: &[&str]) -> Result<String> {
    managed.namespace.kubectl(&[verb, &["crd"], &DEFINITIONS, arguments].concat()).await
}

/// Uids of the objects that must not be replaced: CRDs, cluster and pods.
async fn uids(managed: &Managed) -> Result<BTreeMap<String, String>> {
    let jsonpath = r#"jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}"#;
    let definitions = kubectl_definitions(managed, &["get"], &["-o", jsonpath]).await?;
    let pair = |line: &str| line.split_once(' ').map(|(name, uid)| (name.to_owned(), uid.to_owned()));
    let mut all: BTreeMap<String, String> = definitions.lines().filter_map(pair).collect();
    ensure!(all.len() == DEFINITIONS.len(), "{all:?}");
    let cluster = managed.object().await?.metadata;
    all.extend(cluster.name.zip(cluster.uid));
    let of_pod = |pod: Pod| pod.metadata.name.zip(pod.metadata.uid);
    all.extend(managed.pods().await?.into_iter().filter_map(of_pod));
    Ok(all)
}

async fn operators(managed: &Managed, wanted: usize) -> Result<()> {
    let ask = async || Ok((managed.operators().await?.len() == wanted).then_some(()));
    wait_until(&format!("{wanted} operators"), LONG, ask).await
}

async fn uninstall_operator(managed: &Managed) -> Result<()> {
    let said = managed.namespace.helm(&["uninstall", RELEASE, "--wait", "--timeout", "4m"]).await?;
    for name in DEFINITIONS {
        ensure!(said.contains(name), "it does not say that {name} was kept: {said}");
    }
    operators(managed, 0).await
}

/// Makes the CRDs look as if `kubectl` had applied those of an older version.
async fn hand_definitions_to_kubectl(managed: &Managed) -> Result<()> {
    let annotations = ["meta.helm.sh/release-name-", "meta.helm.sh/release-namespace-"];
    kubectl_definitions(managed, &["annotate"], &annotations).await?;
    for definition in dtkv_crds::definitions()? {
        let path = workspace("crds").join(&definition.file);
        let text = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        let older = text.replace("description: The ", "description: Formerly the ");
        ensure!(older != text, "{}: nothing to make older", path.display());
        let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
        managed.namespace.run("kubectl", &apply, &older).await?.success()?;
    }
    Ok(())
}

/// Checks that Helm changes objects outside its release only with these options.
async fn taken_over_only_with(
    install: impl AsyncFn(&[&str]) -> Result<String>,
    options: &[&str],
) -> Result<()> {
    let refusal = install(&[]).await.err().context("taken over without options")?;
    let refusal = format!("{refusal:#}");
    ensure!(refusal.contains("invalid ownership metadata"), "{refusal}");
    install(options).await.map(drop)
}

/// Installs a release with another name and without a running operator.
async fn another_release_takes_the_definitions_over(managed: &Managed) -> Result<()> {
    let chart = workspace("charts/dtkv-operator").display().to_string();
    let install = async |options: &[&str]| {
        let install = ["install", "another", &chart, "--set", "replicaCount=0"];
        managed.namespace.helm(&[&install[..], options].concat()).await
    };
    taken_over_only_with(install, &["--take-ownership"]).await?;
    managed.namespace.helm(&["uninstall", "another", "--wait", "--timeout", "4m"]).await.map(drop)
}

async fn definitions_of_kubectl_are_taken_over(managed: &Managed) -> Result<()> {
    hand_definitions_to_kubectl(managed).await?;
    let install = async |options: &[&str]| managed.helm("install", options).await;
    taken_over_only_with(install, &["--take-ownership", "--force-conflicts"]).await?;
    let node = kubectl_definitions(managed, &["get"], &["-o", "yaml"]).await?;
    ensure!(!node.contains("description: Formerly the"), "a definition is still the older one");
    Ok(())
}

async fn upgrade_operator(managed: &Managed) -> Result<()> {
    managed.helm("upgrade", &["--set", "replicaCount=1,logLevel=warn"]).await?;
    let is_changed = |deployment: &Deployment| {
        let spec = deployment.spec.as_ref();
        let containers = spec.and_then(|it| it.template.spec.as_ref()).map(|pod| &pod.containers);
        let mut arguments = containers.into_iter().flatten().flat_map(|it| it.args.iter().flatten());
        arguments.any(|it| it == "--log-level=warn")
    };
    managed.namespace.wait_for(RELEASE, LONG, is_changed).await?;
    operators(managed, 1).await
}

#[tokio::test]
async fn helm_installs_upgrades_uninstalls_and_installs_again_while_the_store_is_written_to() -> Result<()> {
    if Kubernetes::skips("it deletes the custom resource definitions").await? {
        return Ok(());
    }
    let managed = Managed::without_definitions(Namespace::create_alone("charts").await?, "store").await?;
    managed.helm("install", &[]).await?;
    operators(&managed, 2).await?;
    managed.helm_cluster("install", &["--set", SMALL, "--set", "spec.nodes=3"]).await?;
    managed.wait_converged().await?;
    managed.start_writer().await?;
    let before = uids(&managed).await?;
    ensure!(before.len() == DEFINITIONS.len() + 4, "{before:?}");

    let upgrade = async || {
        upgrade_operator(&managed).await?;
        managed.wait_converged().await
    };
    managed.under_writer("the operator's chart upgraded", upgrade).await?;
    ensure!(uids(&managed).await? == before, "{:?}, not {before:?}", uids(&managed).await?);

    let grow = async || {
        managed.namespace.kubectl(&["scale", "dtkv", managed.name(), "--replicas=4"]).await?;
        managed.helm_cluster("upgrade", &["--reset-values", "--set", SMALL]).await?;
        managed.wait_converged().await
    };
    managed.under_writer("from 3 to 4 nodes by kubectl, and the cluster's chart upgraded", grow).await?;
    ensure!(managed.ids().await? == [1, 2, 3, 4]);
    let grown = uids(&managed).await?;
    ensure!(before.iter().all(|(name, uid)| grown.get(name) == Some(uid)), "{before:?} became {grown:?}");

    let uninstall = async || uninstall_operator(&managed).await;
    managed.under_writer("the operator's chart uninstalled", uninstall).await?;
    ensure!(uids(&managed).await? == grown, "{grown:?} became {:?}", uids(&managed).await?);

    let again = async || {
        managed.helm("install", &[]).await?;
        managed.wait_converged().await
    };
    managed.under_writer("the operator's chart installed again", again).await?;
    ensure!(uids(&managed).await? == grown, "{grown:?} became {:?}", uids(&managed).await?);

    let take = async || {
        uninstall_operator(&managed).await?;
        earlier::upgrades_leave_nodes_groups_and_size_alone(&managed).await?;
        another_release_takes_the_definitions_over(&managed).await?;
        definitions_of_kubectl_are_taken_over(&managed).await?;
        managed.wait_converged().await
    };
    managed.under_writer("definitions taken over from another release and from kubectl", take).await?;
    ensure!(uids(&managed).await? == grown, "{grown:?} became {:?}", uids(&managed).await?);
    managed.verify().await?;
    managed.namespace.finish().await
}
