//! Collects the content of a bundle. Anything that cannot be read is recorded, and the rest is still
//! collected.

use super::archive::Archive;
use super::redact;
use crate::args::Global;
use crate::error::{CommandError, from_api};
use crate::kubernetes::forward::http_get;
use crate::kubernetes::{Kubernetes, Objects};
use crate::output::Report;
use crate::status::StatusPage;
use crate::store::Store;
use crate::view::{ClusterView, pod_containers};
use dtkv_crds::{
    DtKvAccess, DtKvBackup, DtKvBackupSchedule, DtKvCluster, DtKvNode, DtKvRebalance, DtKvUnsafeRecovery,
    names,
};
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{
    ConfigMap, ContainerStatus, Event, Node, PersistentVolumeClaim, Pod, Service,
};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ListParams, LogParams};
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Debug;

/// Maximum size of a log.
const LOG_BYTES_MAX: i64 = 32 << 20;
const OPERATOR_SELECTOR: &str = "app.kubernetes.io/name=dtkv-operator";
/// The operator's container in its chart.
const CONTAINER_OPERATOR: &str = "operator";

pub struct Collector<'a> {
    kubernetes: &'a Kubernetes,
    global: &'a Global,
    objects: &'a Objects,
    archive: Archive,
    log_lines: u32,
    operator_namespace: Option<String>,
    left_out: Vec<String>,
}

impl<'a> Collector<'a> {
    pub fn new(
        kubernetes: &'a Kubernetes,
        global: &'a Global,
        objects: &'a Objects,
        archive: Archive,
        log_lines: u32,
        operator_namespace: Option<String>,
    ) -> Collector<'a> {
        let left_out = Vec::new();
        Collector { kubernetes, global, objects, archive, log_lines, operator_namespace, left_out }
    }

    /// Returns the archive, and a list of the items that could not be collected.
    pub fn done(self) -> (Archive, Vec<String>) {
        (self.archive, self.left_out)
    }

    pub async fn collect(&mut self) -> Result<(), CommandError> {
        progress("objects and events");
        self.collect_objects().await?;
        progress("the store");
        self.collect_store().await?;
        for pod in self.objects.pods.clone() {
            progress(&format!("logs and metrics of {}", pod.name_any()));
            self.collect_logs(self.kubernetes.api(), &pod).await?;
            self.collect_metrics(self.kubernetes.api(), &pod, names::PORT_HTTP).await?;
        }
        progress("the operator");
        self.collect_operator().await
    }

    async fn collect_objects(&mut self) -> Result<(), CommandError> {
        let name = self.objects.name().to_owned();
        let kubernetes = self.kubernetes;
        let ours = ListParams::default().labels(&format!("{}={name}", names::LABEL_CLUSTER));
        let all = ListParams::default();
        let is_cluster = |object: &Value| object["metadata"]["name"] == name.as_str();
        let refers_to_it = |object: &Value| object["spec"]["clusterRef"]["name"] == name.as_str();
        let is_event = |object: &Value| {
            let about = object["involvedObject"]["name"].as_str().unwrap_or_default();
            about == name
                || about.starts_with(&format!("{name}-"))
                || about.starts_with(&format!("data-{name}-"))
        };
        self.add_list("cluster", kubernetes.api::<DtKvCluster>(), &all, is_cluster).await?;
        self.add_list("nodes", kubernetes.api::<DtKvNode>(), &ours, anything).await?;
        self.add_list("rebalances", kubernetes.api::<DtKvRebalance>(), &all, refers_to_it).await?;
        self.add_list("accesses", kubernetes.api::<DtKvAccess>(), &all, refers_to_it).await?;
        match kubernetes.keyspaces(&self.objects.cluster).await {
            Ok(keyspaces) => self.add_json("objects/keyspaces.json", &redacted(&keyspaces))?,
            Err(e) => self.leave_out("objects/keyspaces.json", &e.message),
        }
        self.add_list("backups", kubernetes.api::<DtKvBackup>(), &all, refers_to_it).await?;
        self.add_list("schedules", kubernetes.api::<DtKvBackupSchedule>(), &all, refers_to_it).await?;
        self.add_list("recoveries", kubernetes.api::<DtKvUnsafeRecovery>(), &all, refers_to_it).await?;
        self.add_list("pods", kubernetes.api::<Pod>(), &ours, anything).await?;
        self.add_list("volume-claims", kubernetes.api::<PersistentVolumeClaim>(), &ours, anything).await?;
        self.add_list("services", kubernetes.api::<Service>(), &ours, anything).await?;
        self.add_list("config", kubernetes.api::<ConfigMap>(), &ours, anything).await?;
        self.add_list("disruption-budgets", kubernetes.api::<PodDisruptionBudget>(), &ours, anything).await?;
        self.add_list("events", kubernetes.api::<Event>(), &all, is_event).await?;
        self.add_list("machines", Api::<Node>::all(kubernetes.client.clone()), &all, anything).await?;
        match kubernetes.client.apiserver_version().await {
            Ok(version) => self.add_json("objects/server-version.json", &version)?,
            Err(e) => self.leave_out("the version of the API server", &from_api(e).message),
        }
        Ok(())
    }

    /// Adds the objects of one kind, without secrets.
    async fn add_list<K>(
        &mut self,
        what: &str,
        api: Api<K>,
        which: &ListParams,
        keep: impl Fn(&Value) -> bool,
    ) -> Result<(), CommandError>
    where
        K: Resource + Clone + DeserializeOwned + Debug + Serialize,
        K::DynamicType: Default,
    {
        let list = match api.list(which).await {
            Ok(list) => list.items,
            Err(e) => {
                self.leave_out(&format!("objects/{what}.json"), &from_api(e).message);
                return Ok(());
            }
        };
        let kind = K::kind(&K::DynamicType::default()).into_owned();
        let with_kind = |object: &K| {
            let mut object = serde_json::to_value(object).unwrap_or_default();
            object["kind"] = json!(kind);
            redact::object(&mut object);
            object
        };
        let objects: Vec<Value> = list.iter().map(with_kind).filter(|object| keep(object)).collect();
        self.add_json(&format!("objects/{what}.json"), &objects)
    }

    async fn collect_store(&mut self) -> Result<(), CommandError> {
        let store = Store::open(self.kubernetes, self.objects, self.global).await?;
        let answers = store.answers().await;
        let view = ClusterView::of(self.objects, &answers, Timestamp::now());
        self.archive.add("status.txt", StatusPage(&view).text().as_bytes())?;
        self.add_json("status.json", &view)?;
        if let Some(silence) = answers.silence {
            self.leave_out("store/", &silence);
            return Ok(());
        }
        self.add_json("store/nodes.json", &answers.nodes)?;
        let (shards, groups): (Vec<_>, Vec<_>) =
            answers.groups.iter().partition(|group| answers.shards.contains_key(&group.group_id));
        self.add_json("store/groups.json", &groups)?;
        self.add_json("store/shards.json", &shards)?;
        let admin = store.ask();
        let ids = self.objects.pod_ids();
        let known = join_all(ids.iter().map(async |id| admin.node(*id).list_nodes().await)).await;
        for (id, answer) in ids.into_iter().zip(known) {
            match answer {
                Ok(answer) => self
                    .archive
                    .add(&format!("store/known-to-n{id}.txt"), format!("{answer:#?}\n").as_bytes())?,
                Err(e) => self.leave_out(&format!("store/known-to-n{id}.txt"), e.message()),
            }
        }
        Ok(())
    }

    /// Adds the logs of each container, including those from before its last restart.
    async fn collect_logs(&mut self, pods: Api<Pod>, pod: &Pod) -> Result<(), CommandError> {
        let name = pod.name_any();
        let name_and_restarts =
            |container: &ContainerStatus| (container.name.clone(), container.restart_count > 0);
        let containers: Vec<(String, bool)> = pod_containers(pod).map(name_and_restarts).collect();
        if containers.is_empty() {
            self.leave_out(&format!("logs/{name}.log"), "no container was started");
        }
        for (container, restarted) in containers {
            for previous in if restarted { &[false, true][..] } else { &[false] } {
                let which = LogParams {
                    container: Some(container.clone()),
                    previous: *previous,
                    tail_lines: Some(i64::from(self.log_lines)),
                    limit_bytes: Some(LOG_BYTES_MAX),
                    ..LogParams::default()
                };
                let suffix = if *previous { ".previous" } else { "" };
                let file = format!("logs/{name}.{container}{suffix}.log");
                match pods.logs(&name, &which).await {
                    Ok(log) => self.archive.add(&file, log.as_bytes())?,
                    Err(e) => self.leave_out(&file, &from_api(e).message),
                }
            }
        }
        Ok(())
    }

    async fn collect_metrics(&mut self, pods: Api<Pod>, pod: &Pod, port: u16) -> Result<(), CommandError> {
        let name = pod.name_any();
        let file = format!("metrics/{name}.prom");
        match http_get(&pods, &name, port, "/metrics", self.global.timeout()).await {
            Ok(metrics) => self.archive.add(&file, &metrics)?,
            Err(why) => self.leave_out(&file, &why),
        }
        Ok(())
    }

    async fn collect_operator(&mut self) -> Result<(), CommandError> {
        let client = self.kubernetes.client.clone();
        let which = ListParams::default().labels(OPERATOR_SELECTOR);
        let everywhere: Api<Pod> = match &self.operator_namespace {
            Some(namespace) => Api::namespaced(client.clone(), namespace),
            None => Api::all(client.clone()),
        };
        let mut pods = everywhere.list(&which).await;
        if pods.is_err() && self.operator_namespace.is_none() {
            // The user may not have access to all namespaces.
            pods = self.kubernetes.api::<Pod>().list(&which).await;
        }
        let pods = match pods {
            Ok(pods) => pods.items,
            Err(e) => {
                self.leave_out("the operator's logs", &from_api(e).message);
                return Ok(());
            }
        };
        if pods.is_empty() {
            self.leave_out(
                "the operator's logs",
                "no pod of it was found; use --operator-namespace to name its namespace",
            );
        }
        let mut namespaces: Vec<String> = pods.iter().filter_map(ResourceExt::namespace).collect();
        namespaces.dedup();
        for pod in &pods {
            let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
            self.collect_logs(api.clone(), pod).await?;
            self.collect_metrics(api, pod, http_port(pod)).await?;
        }
        for namespace in namespaces {
            let leases: Api<Lease> = Api::namespaced(client.clone(), &namespace);
            let is_ours =
                |lease: &Value| lease["metadata"]["name"].as_str().is_some_and(|name| name.contains("dtkv"));
            self.add_list(&format!("leases-{namespace}"), leases, &ListParams::default(), is_ours).await?;
        }
        self.add_json("objects/operator-pods.json", &redacted(&pods))
    }

    fn add_json(&mut self, path: &str, value: &impl Serialize) -> Result<(), CommandError> {
        let text =
            serde_json::to_string_pretty(value).map_err(|e| CommandError::failed(format!("{path}: {e}")))?;
        Ok(self.archive.add(path, text.as_bytes())?)
    }

    fn leave_out(&mut self, what: &str, why: &str) {
        let why = why.lines().next().unwrap_or_default();
        self.left_out.push(format!("{what}: {why}"));
    }
}

fn anything(_: &Value) -> bool {
    true
}

fn redacted<K: Serialize>(objects: &[K]) -> Vec<Value> {
    let without_secrets = |object: &K| {
        let mut value = serde_json::to_value(object).unwrap_or_default();
        redact::object(&mut value);
        value
    };
    objects.iter().map(without_secrets).collect()
}

/// The port of the operator's metrics.
fn http_port(pod: &Pod) -> u16 {
    let mut containers: Vec<_> = pod.spec.iter().flat_map(|spec| &spec.containers).collect();
    // Prefer the operator's container to any sidecars.
    containers.sort_by_key(|container| container.name != CONTAINER_OPERATOR);
    let ports: Vec<_> =
        containers.into_iter().flat_map(|container| container.ports.iter().flatten()).collect();
    let named = ports.iter().find(|port| matches!(port.name.as_deref(), Some("http" | "metrics")));
    let port = named.or(ports.first()).map(|port| port.container_port);
    port.and_then(|port| u16::try_from(port).ok()).unwrap_or(8080)
}

fn progress(what: &str) {
    eprintln!("collecting {what}");
}
