//! Removed labels, and settings that running objects of earlier versions lack: the operator repairs the objects in
//! place and replaces none of them.
//!
//! The operator's own tests check these decisions against a fake API server. Only a real one shows that a removed label
//! triggers a reconcile, that a running pod accepts the patch, and what RBAC, server-side apply and field validation do.

use anyhow::{Context, Result, ensure};
use dtkv_crds::{DtKvClusterSpec, DtKvNode, names};
use dtkv_e2e::checker::wait::poll_slowly;
use dtkv_e2e::kubernetes::Namespace;
use dtkv_e2e::kubernetes::managed::{LONG, Managed, RELEASE, has_condition};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::rbac::v1::{PolicyRule, Role};
use kube::ResourceExt;
use kube::api::{DeleteParams, PostParams};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Shorter than the interval at which the operator checks an idle cluster.
const SECONDS: Duration = Duration::from_secs(12);
const NOT_READY: &str = "node.kubernetes.io/not-ready";

/// Uids of all pods, volume claims and `DtKvNode` objects.
async fn objects(managed: &Managed) -> Result<BTreeSet<Option<String>>> {
    let pods = managed.namespace.list::<Pod>("!app.kubernetes.io/version").await?;
    let claims = managed.namespace.list::<PersistentVolumeClaim>("").await?;
    let nodes = managed.namespace.list::<DtKvNode>("").await?;
    let uids = pods.iter().map(ResourceExt::uid).chain(claims.iter().map(ResourceExt::uid));
    Ok(uids.chain(nodes.iter().map(ResourceExt::uid)).collect())
}

async fn labels_come_back(managed: &Managed) -> Result<()> {
    let before = objects(managed).await?;
    let pod = managed.pod(2);
    let claim = names::volume(managed.name(), 1);
    let node = managed.pod(3);
    let label = format!("{}-", names::LABEL_CLUSTER);
    let off = async |kind: &'static str, name: &str| {
        managed.namespace.kubectl(&["label", kind, name, &label]).await
    };
    tokio::try_join!(off("pod", &pod), off("pvc", &claim), off("dtkvn", &node))?;
    let began = Instant::now();
    let is_back = |labels: &BTreeMap<String, String>| {
        labels.get(names::LABEL_CLUSTER).map(String::as_str) == Some(managed.name())
    };
    tokio::try_join!(
        managed.namespace.wait_for(&pod, SECONDS, |pod: &Pod| is_back(pod.labels())),
        managed.namespace.wait_for(&claim, SECONDS, |claim: &PersistentVolumeClaim| is_back(claim.labels())),
        managed.namespace.wait_for(&node, SECONDS, |node: &DtKvNode| is_back(node.labels())),
    )?;
    println!("labels were back after {} ms", began.elapsed().as_millis());
    // A value that names another cluster.
    let other = format!("{}=other", names::LABEL_CLUSTER);
    managed.namespace.kubectl(&["label", "--overwrite", "pod", &pod, &other]).await?;
    managed.namespace.wait_for(&pod, SECONDS, |pod: &Pod| is_back(pod.labels())).await?;
    managed.wait_converged().await?;
    ensure!(objects(managed).await? == before, "something was replaced");
    let events = managed.namespace.events().await?;
    ensure!(!events.contains("NodeLost"), "{events}");
    Ok(())
}

fn tolerates_for_ever(pod: &Pod) -> bool {
    let tolerations = pod.spec.as_ref().and_then(|spec| spec.tolerations.as_ref());
    let all: Vec<_> =
        tolerations.into_iter().flatten().filter(|it| it.key.as_deref() == Some(NOT_READY)).collect();
    !all.is_empty() && all.iter().all(|toleration| toleration.toleration_seconds.is_none())
}

fn restarts(pod: &Pod) -> i32 {
    let statuses = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    statuses.into_iter().flatten().map(|status| status.restart_count).sum()
}

/// Recreates a pod without its tolerations, so that Kubernetes adds its default tolerations of five minutes.
async fn make_anew(managed: &Managed, name: &str) -> Result<Pod> {
    let api = managed.namespace.api::<Pod>();
    let mut pod = api.get(name).await?;
    api.delete(name, &DeleteParams::default()).await?;
    managed.namespace.wait_gone::<Pod>(name, LONG).await?;
    pod.status = None;
    pod.metadata.uid = None;
    pod.metadata.resource_version = None;
    pod.metadata.creation_timestamp = None;
    let spec = pod.spec.as_mut().context("a specification")?;
    spec.node_name = None;
    spec.tolerations = None;
    api.create(&PostParams::default(), &pod).await?;
    let pod = managed.namespace.wait_ready(name, LONG).await?;
    ensure!(!tolerates_for_ever(&pod), "{:?}", pod.spec);
    Ok(pod)
}

/// Whether the operator's role permits changes of pods.
async fn permit_changes_of_pods(managed: &Managed, is_permitted: bool) -> Result<()> {
    let roles = managed.namespace.api::<Role>();
    let mut role = roles.get(RELEASE).await?;
    let mut rules = role.rules.iter_mut().flatten();
    let of_pods =
        |rule: &&mut PolicyRule| rule.resources.as_ref().is_some_and(|resources| resources == &["pods"]);
    let rule = rules.find(of_pods).context("a rule for pods")?;
    rule.verbs.retain(|verb| verb != "patch");
    if is_permitted {
        rule.verbs.push("patch".to_owned());
    }
    roles.replace(RELEASE, &PostParams::default(), &role).await?;
    Ok(())
}

/// Restores the state before an upgrade of the operator: a pod without the toleration, a volume claim with the old
/// label, and a role that does not permit changes of pods.
async fn earlier_versions_are_put_right(managed: &Managed) -> Result<()> {
    managed.scale_operator(0).await?;
    let name = managed.pod(1);
    let claim = names::volume(managed.name(), 1);
    let old = make_anew(managed, &name).await?;
    let label = format!("{}={}", names::LABEL_INSTANCE, managed.name());
    managed.namespace.kubectl(&["label", "pvc", &claim, &label]).await?;
    let annotation = format!("{}-", names::ANNOTATION_SYNC_OPTIONS);
    managed.namespace.kubectl(&["annotate", "pvc", &claim, &annotation]).await?;
    let before = objects(managed).await?;

    permit_changes_of_pods(managed, false).await?;
    managed.scale_operator(1).await?;
    let is_shielded = |claim: &PersistentVolumeClaim| {
        claim.annotations().get(names::ANNOTATION_SYNC_OPTIONS).map(String::as_str)
            == Some("Prune=false,Delete=false")
            && !claim.labels().contains_key(names::LABEL_INSTANCE)
    };
    managed.namespace.wait_for(&claim, LONG, is_shielded).await?;
    let words = "cannot patch resource";
    let log = async || {
        let operators = managed.operators().await?;
        managed.namespace.pod_log(&operators.first().context("an operator")?.name_any(), false).await
    };
    let is_logged = async || Ok(log().await?.contains(words).then_some(()));
    poll_slowly("the log names the missing permission", LONG, is_logged).await?;
    // Completing this takes several reconciles.
    managed.edit(|spec| spec.groups.count += 1).await?;
    let settled = managed.wait_converged().await?;
    ensure!(has_condition(&settled, "Degraded", "False"), "{:?}", settled.status);
    let log = log().await?;
    ensure!(log.matches(words).count() == 1, "{log}");
    ensure!(!tolerates_for_ever(&managed.namespace.get(&name).await?), "changed without permission");

    managed.scale_operator(0).await?;
    permit_changes_of_pods(managed, true).await?;
    managed.scale_operator(1).await?;
    let new = managed.namespace.wait_for(&name, LONG, tolerates_for_ever).await?;
    managed.wait_converged().await?;
    ensure!((new.uid(), restarts(&new)) == (old.uid(), restarts(&old)), "the pod was restarted");
    ensure!(objects(managed).await? == before, "something was replaced");
    Ok(())
}

/// The operator keeps a port that another field manager adds to a Service, and does not write the Service because of
/// it.
async fn ports_of_others_stay(managed: &Managed) -> Result<()> {
    let name = names::client_service(managed.name());
    let port = r#"{"name": "theirs", "port": 80, "protocol": "TCP", "targetPort": 80}"#;
    let service = format!(
        r#"{{"apiVersion": "v1", "kind": "Service", "metadata": {{"name": "{name}"}}, "spec": {{"ports": [{port}]}}}}"#
    );
    let apply = ["apply", "--server-side", "--field-manager=somebody", "-f", "-"];
    managed.namespace.run("kubectl", &apply, &service).await?.success()?;
    let before: Service = managed.namespace.get(&name).await?;
    // Each reconcile compares the Service before it restores the label.
    for _ in 0..2 {
        let pod = managed.pod(1);
        let label = format!("{}-", names::LABEL_CLUSTER);
        managed.namespace.kubectl(&["label", "pod", &pod, &label]).await?;
        let is_back = |pod: &Pod| pod.labels().contains_key(names::LABEL_CLUSTER);
        managed.namespace.wait_for(&pod, SECONDS, is_back).await?;
    }
    let after: Service = managed.namespace.get(&name).await?;
    ensure!(after == before, "the service was written: {after:?}");
    let ports = after.spec.and_then(|spec| spec.ports).unwrap_or_default();
    ensure!(ports.len() == 2, "{ports:?}");
    Ok(())
}

/// A field that the operator does not know is a typo if the API server does not know it either.
async fn typos_in_the_template_restart_nothing(managed: &Managed) -> Result<()> {
    let before = objects(managed).await?;
    let typo = ("serviceAcountName", "default");
    let misspell = |spec: &mut DtKvClusterSpec| {
        spec.pod_template.spec.get_or_insert_default().insert(typo.0.to_owned(), typo.1.into());
    };
    managed.edit(misspell).await?;
    let object = managed.wait(LONG, |object| has_condition(object, "Valid", "False")).await?;
    let status = serde_json::to_string(&object.status)?;
    ensure!(
        status.contains("pods have no such field") && status.contains("spec.serviceAcountName"),
        "{status}"
    );
    managed.edit(|spec| drop(spec.pod_template.spec.as_mut().map(|all| all.remove(typo.0)))).await?;
    managed.wait(LONG, |object| has_condition(object, "Valid", "True")).await?;
    managed.wait_converged().await?;
    ensure!(objects(managed).await? == before, "something was replaced");
    Ok(())
}

#[tokio::test]
async fn labels_are_restored_and_running_objects_are_updated_without_a_restart() -> Result<()> {
    let managed = Managed::install(Namespace::create("labels").await?, "store", &[]).await?;
    // User ids as OpenShift assigns them: nodes must run as any user.
    let users = json!({"runAsUser": 1_000_650_000, "runAsGroup": 0, "fsGroup": 1_000_650_000});
    let mut spec = managed.spec(3, 2);
    spec.pod_template.spec = json!({ "securityContext": users }).as_object().cloned();
    managed.create(spec).await?;
    managed.wait_converged().await?;
    labels_come_back(&managed).await?;
    ports_of_others_stay(&managed).await?;
    typos_in_the_template_restart_nothing(&managed).await?;
    earlier_versions_are_put_right(&managed).await?;
    managed.namespace.finish().await
}
