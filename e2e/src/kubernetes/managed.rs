//! A DtKV cluster that the operator manages, created the way a user would: with a chart, a custom resource and a
//! service that writes.

use super::namespace::{Namespace, is_pod_ready};
use crate::checker::wait::poll_slowly;
use crate::image::Kind;
use crate::sample::{Record, now_ms};
use anyhow::{Context, Result, ensure};
use dtkv_crds::{Access, AccessMode, DtKvCluster, DtKvClusterSpec, DtKvNode, Tls, TlsMode, condition, names};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, EvictParams, ListParams, ObjectMeta, PostParams};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Time limit for each operation of the operator, on a busy machine.
pub const LONG: Duration = Duration::from_secs(300);

/// Name of the operator's Helm release in a test's namespace.
pub const RELEASE: &str = "dtkv-operator";

/// Shortens the operator's grace periods, which last up to a minute. The operator still observes each state more than
/// once.
pub const GRACE_LIMIT: &str = "--grace-limit=5";

/// Values of the cluster's chart that admit clients without credentials.
pub const OPEN: &str = "spec.tls.mode=Optional,spec.access.mode=Off";

/// Settings of the nodes that shorten waits.
const SETTINGS: [(&str, &str); 3] = [
    // When all pods are deleted at once, the last leader looks for a successor for this long: by default a minute.
    ("node.handover_timeout_ms", "3000"),
    ("tls.reload_interval_ms", "1000"),
    ("access.reload_interval_ms", "1000"),
];

/// Pause between two writes to a group, in ms. More writes would take CPU time from the operator and Kubernetes.
const WRITER_PAUSE_MS: &str = "100";

/// Names of the CRDs.
pub const DEFINITIONS: [&str; 8] = [
    "dtkvaccesses.dtkv.dev",
    "dtkvbackups.dtkv.dev",
    "dtkvbackupschedules.dtkv.dev",
    "dtkvclusters.dtkv.dev",
    "dtkvkeyspaces.dtkv.dev",
    "dtkvnodes.dtkv.dev",
    "dtkvrebalances.dtkv.dev",
    "dtkvunsaferecoveries.dtkv.dev",
];

/// Name of the first writer's pod.
pub const WRITER: &str = "writer";

/// Path of a directory or file in the workspace.
pub fn workspace(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// A namespace with a separate operator and at most one DtKV cluster.
pub struct Managed {
    /// Contains the operator, the cluster and the writer.
    pub namespace: Namespace,
    /// The pod of the writer that is started, watched and verified.
    pub writer: &'static str,
    name: String,
    image: String,
}

impl Managed {
    /// Installs one operator pod with [`GRACE_LIMIT`]. The arguments for `helm install` may override both, with
    /// `replicaCount` and `extraArgs`. The CRDs are installed once for all tests.
    ///
    /// # Errors
    /// When an installation fails.
    pub async fn install(namespace: Namespace, name: &str, arguments: &[&str]) -> Result<Managed> {
        let managed = Managed::without_operator(namespace, name).await?;
        let defaults = format!("crds.install=false,replicaCount=1,extraArgs={{{GRACE_LIMIT}}}");
        let mut all = vec!["--set", &defaults];
        all.extend(arguments);
        managed.helm("install", &all).await?;
        Ok(managed)
    }

    /// Like [`Managed::install`], but does not install an operator.
    ///
    /// # Errors
    /// When an image cannot be built.
    pub async fn without_operator(namespace: Namespace, name: &str) -> Result<Managed> {
        namespace.cluster().definitions().await?;
        let image = namespace.cluster().image(Kind::Node).await?;
        Ok(Managed { namespace, writer: WRITER, name: name.to_owned(), image })
    }

    /// Runs `helm install` or `helm upgrade` for the operator's chart, and waits until the operator is ready.
    ///
    /// # Errors
    /// With the output of `helm`, when it fails.
    pub async fn helm(&self, verb: &str, arguments: &[&str]) -> Result<String> {
        let image = self.namespace.cluster().image(Kind::Operator).await?;
        let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
        let (node, _) = self.image.rsplit_once(':').context("the image has no tag")?;
        let chart = workspace("charts/dtkv-operator").display().to_string();
        let sets = [
            format!("image.repository={repository}"),
            format!("image.tag={tag}"),
            format!("nodeImage={node}"),
        ];
        let mut all = vec![verb, RELEASE, chart.as_str(), "--wait", "--timeout", "4m"];
        sets.iter().for_each(|set| all.extend(["--set", set]));
        all.extend(arguments);
        self.namespace.helm(&all).await
    }

    /// A cluster of the same name in another namespace, without installing anything.
    pub fn beside(&self, namespace: Namespace) -> Managed {
        Managed { namespace, writer: WRITER, name: self.name.clone(), image: self.image.clone() }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// A specification with small volumes and short waiting times, which admits clients without credentials.
    pub fn spec(&self, nodes: u32, groups: u32) -> DtKvClusterSpec {
        let mut spec = DtKvClusterSpec::new(env!("CARGO_PKG_VERSION"));
        spec.tls = Some(Tls::new(TlsMode::Optional));
        spec.access = Some(Access::new(AccessMode::Off));
        spec.nodes = nodes;
        spec.groups.count = groups;
        spec.image = Some(self.image.clone());
        spec.storage.size.0 = "1Gi".to_owned();
        spec.upgrade.min_ready_seconds = 1;
        spec.settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let node = json!({
            "name": names::CONTAINER_NODE,
            "startupProbe": { "periodSeconds": 1 },
            "readinessProbe": { "periodSeconds": 1, "failureThreshold": 3 },
        });
        spec.pod_template.spec = json!({ "containers": [node] }).as_object().cloned();
        spec
    }

    /// Creates the cluster's object.
    ///
    /// # Errors
    /// When the API server rejects it.
    pub async fn create(&self, spec: DtKvClusterSpec) -> Result<()> {
        let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
        let object = DtKvCluster { metadata, spec, status: None };
        self.namespace.api::<DtKvCluster>().create(&PostParams::default(), &object).await?;
        Ok(())
    }

    /// Changes the specification, as `kubectl edit` does.
    ///
    /// # Errors
    /// When the API server rejects the change.
    pub async fn edit(&self, change: impl Fn(&mut DtKvClusterSpec)) -> Result<()> {
        let api = self.namespace.api::<DtKvCluster>();
        loop {
            let mut object = self.object().await?;
            change(&mut object.spec);
            match api.replace(&self.name, &PostParams::default(), &object).await {
                Err(kube::Error::Api(refusal)) if refusal.code == 409 => continue,
                result => return result.map(drop).context("edit the cluster"),
            }
        }
    }

    /// Reads the cluster's object.
    ///
    /// # Errors
    /// When it does not exist.
    pub async fn object(&self) -> Result<DtKvCluster> {
        self.namespace.get(&self.name).await
    }

    /// The objects of the nodes, sorted by node id.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn nodes(&self) -> Result<Vec<DtKvNode>> {
        let mut nodes: Vec<DtKvNode> =
            self.namespace.list(&format!("{}={}", names::LABEL_CLUSTER, self.name)).await?;
        nodes.sort_by_key(|node| node.spec.node_id);
        Ok(nodes)
    }

    /// The ids of all nodes, sorted.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn ids(&self) -> Result<Vec<u64>> {
        Ok(self.nodes().await?.iter().map(|node| node.spec.node_id).collect())
    }

    /// The pods of the nodes.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn pods(&self) -> Result<Vec<Pod>> {
        self.namespace.list(&names::node_selector_text(&self.name)).await
    }

    /// Name of a node's pod.
    pub fn pod(&self, id: u64) -> String {
        names::node(&self.name, id)
    }

    /// Waits until the cluster's object satisfies a condition.
    ///
    /// # Errors
    /// With the last state of the object, when that takes too long.
    pub async fn wait(&self, within: Duration, wanted: impl Fn(&DtKvCluster) -> bool) -> Result<DtKvCluster> {
        self.namespace.wait_for(&self.name, within, wanted).await
    }

    /// Waits until the cluster matches its specification and no operation is in progress.
    ///
    /// # Errors
    /// With the last state of the object, when that takes too long.
    pub async fn wait_converged(&self) -> Result<DtKvCluster> {
        self.wait(LONG, is_converged).await
    }

    /// Starts a service that writes to all groups, and waits for the first acknowledged writes.
    ///
    /// # Errors
    /// When it does not start, or no writes are acknowledged.
    pub async fn start_writer(&self) -> Result<()> {
        self.start_writer_with(&[]).await
    }

    /// Like [`Managed::start_writer`], with the sources of a projected volume as credentials.
    ///
    /// # Errors
    /// When it does not start, or no writes are acknowledged.
    pub async fn start_writer_with(&self, credentials: &[Value]) -> Result<()> {
        let groups = self.object().await?.spec.groups.count.to_string();
        let command = ["write", "--groups", &groups, "--pause-ms", WRITER_PAUSE_MS];
        self.start_sample(self.writer, &command, credentials).await?;
        self.more_writes(5).await
    }

    /// Creates a pod that runs a command of `dtkv-sample`.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn start_sample(&self, name: &str, command: &[&str], credentials: &[Value]) -> Result<()> {
        let image = self.namespace.cluster().image(Kind::Sample).await?;
        let arguments = [command, &["--name", name]].concat();
        let endpoint = format!("{}:{}", names::client_service(&self.name), names::PORT_CLIENT);
        let mut pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name },
            "spec": {
                "automountServiceAccountToken": false,
                "securityContext": {
                    "runAsNonRoot": true, "runAsUser": 65532, "runAsGroup": 65532,
                    "seccompProfile": { "type": "RuntimeDefault" },
                },
                "containers": [{
                    "name": WRITER,
                    "image": image,
                    "imagePullPolicy": "IfNotPresent",
                    "args": arguments,
                    "env": [{ "name": "DTKV_ENDPOINTS", "value": endpoint }],
                    "securityContext": {
                        "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
                        "capabilities": { "drop": ["ALL"] },
                    },
                }],
            },
        });
        if !credentials.is_empty() {
            pod["spec"]["volumes"] = json!([{ "name": "dtkv", "projected": { "sources": credentials } }]);
            pod["spec"]["containers"][0]["volumeMounts"] =
                json!([{ "name": "dtkv", "mountPath": "/var/run/secrets/dtkv" }]);
        }
        let pod: Pod = serde_json::from_value(pod)?;
        self.namespace.api::<Pod>().create(&PostParams::default(), &pod).await?;
        Ok(())
    }

    /// The results that the writer has reported so far.
    ///
    /// # Errors
    /// When it has no output yet.
    pub async fn record(&self) -> Result<Record> {
        Record::parse(&self.namespace.pod_log(self.writer, false).await?)
    }

    /// Waits until every group of the writer has acknowledged `count` further writes.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn more_writes(&self, count: u64) -> Result<()> {
        self.more_writes_of(None, count).await
    }

    /// Like [`Managed::more_writes`], for some groups only.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn more_writes_in(&self, groups: &BTreeSet<u32>, count: u64) -> Result<()> {
        self.more_writes_of(Some(groups), count).await
    }

    async fn more_writes_of(&self, groups: Option<&BTreeSet<u32>>, count: u64) -> Result<()> {
        let before = self.record().await.unwrap_or_default();
        let ask = async || {
            let more = self.record().await?.writes_since(&before, groups);
            Ok((more >= count).then_some(()))
        };
        poll_slowly(&format!("each group acknowledges {count} more writes"), LONG, ask).await
    }

    /// Runs a step while the writer is active, and prints its duration and the longest stall.
    ///
    /// # Errors
    /// When the step fails, or no writes are acknowledged after it.
    pub async fn under_writer<T>(&self, what: &str, step: impl AsyncFnOnce() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        let from = now_ms();
        let value = step().await.with_context(|| what.to_owned())?;
        let took = began.elapsed();
        self.more_writes(5).await.with_context(|| format!("after: {what}"))?;
        let record = self.record().await?;
        println!(
            "{what}: {:.1} s, longest stall {} ms, {} writes acknowledged so far",
            took.as_secs_f64(),
            record.longest_stall_ms(from, now_ms()),
            record.total()
        );
        Ok(value)
    }

    /// Checks that the store has every acknowledged write.
    ///
    /// # Errors
    /// When one is missing.
    pub async fn verify(&self) -> Result<()> {
        self.verify_writes_of(self.writer).await
    }

    /// Like [`Managed::verify`], for the writes of a writer that may no longer be able to connect.
    ///
    /// # Errors
    /// When one is missing.
    pub async fn verify_writes_of(&self, writer: &str) -> Result<()> {
        self.verify_log(writer, &self.namespace.pod_log(writer, false).await?).await
    }

    /// Like [`Managed::verify`], for the writes in this output of a writer.
    ///
    /// # Errors
    /// When one is missing.
    pub async fn verify_log(&self, writer: &str, log: &str) -> Result<()> {
        let total = Record::parse(log)?.total();
        let command = ["exec", "-i", self.writer, "--", "dtkv-sample", "verify", "--name", writer];
        let verdict = self.namespace.run("kubectl", &command, log).await?.success()?;
        ensure!(verdict.contains("\"missing\":{}"), "{verdict}");
        println!("{total} acknowledged writes, none missing");
        Ok(())
    }

    /// Deletes the cluster's object, and waits until its pods are gone.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn delete(&self) -> Result<()> {
        self.namespace.api::<DtKvCluster>().delete(&self.name, &DeleteParams::default()).await?;
        self.namespace.wait_gone::<DtKvCluster>(&self.name, LONG).await?;
        let ask = async || Ok(self.pods().await?.is_empty().then_some(()));
        poll_slowly("the pods of the deleted cluster are gone", LONG, ask).await
    }

    /// The pods of the operator.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn operators(&self) -> Result<Vec<Pod>> {
        let label = format!("app.kubernetes.io/name={RELEASE}");
        Ok(self.namespace.api::<Pod>().list(&ListParams::default().labels(&label)).await?.items)
    }

    /// Requests the eviction of a node's pod once, as `kubectl drain` does, and returns whether it was allowed.
    ///
    /// # Errors
    /// When the request fails for another reason than the disruption budget.
    pub async fn evict(&self, id: u64) -> Result<bool> {
        let pods: Api<Pod> =
            Api::namespaced(self.namespace.cluster().client_without_retries().await?, self.namespace.name());
        match pods.evict(&self.pod(id), &EvictParams::default()).await {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(refusal)) if refusal.code == 429 => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Changes the number of operator pods, and waits until they have started or stopped.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn scale_operator(&self, replicas: u32) -> Result<()> {
        self.namespace.kubectl(&["scale", "deployment", RELEASE, &format!("--replicas={replicas}")]).await?;
        let wanted = i32::try_from(replicas)?;
        let scaled = |deployment: &Deployment| {
            let status = deployment.status.clone().unwrap_or_default();
            status.ready_replicas.unwrap_or(0) == wanted && status.replicas.unwrap_or(0) == wanted
        };
        self.namespace.wait_for(RELEASE, LONG, scaled).await?;
        let ask = async || Ok((self.operators().await?.len() == replicas as usize).then_some(()));
        poll_slowly(&format!("the operator has {replicas} pods"), LONG, ask).await
    }

    /// Restores the state before the first installation: no operator and no CRDs. This deletes all custom resources in
    /// the cluster, so it is only for tests that run alone and install the CRDs themselves.
    ///
    /// # Errors
    /// When this is an existing cluster of the user, or an image cannot be built.
    pub async fn without_definitions(namespace: Namespace, name: &str) -> Result<Managed> {
        let cluster = namespace.cluster();
        let image = cluster.image(Kind::Node).await?;
        cluster.delete_definitions().await?;
        Ok(Managed { namespace, writer: WRITER, name: name.to_owned(), image })
    }

    /// Runs `helm install` or `helm upgrade` for the chart of clusters, with [`OPEN`]. The release has the name of
    /// the cluster.
    ///
    /// # Errors
    /// With the output of `helm`, when it fails.
    pub async fn helm_cluster(&self, verb: &str, arguments: &[&str]) -> Result<String> {
        let chart = workspace("charts/dtkv-cluster").display().to_string();
        let image = format!("spec.image={}", self.image);
        let mut all = vec![verb, &self.name, &chart, "--set", &image, "--set", OPEN];
        all.extend(arguments);
        self.namespace.helm(&all).await
    }
}

/// Whether the cluster has a condition with this status.
pub fn has_condition(object: &DtKvCluster, kind: &str, status: &str) -> bool {
    let conditions = object.status.as_ref().map(|it| it.conditions.as_slice()).unwrap_or_default();
    condition::get(conditions, kind).is_some_and(|it| it.status == status)
}

/// Whether the cluster matches its latest specification and no operation is in progress.
pub fn is_converged(object: &DtKvCluster) -> bool {
    let Some(status) = &object.status else { return false };
    let groups = status.groups.clone().unwrap_or_default();
    status.observed_generation == object.metadata.generation
        && has_condition(object, condition::AVAILABLE, "True")
        && has_condition(object, condition::PROGRESSING, "False")
        && has_condition(object, condition::DEGRADED, "False")
        && status.ready_nodes == Some(object.spec.nodes)
        && status.nodes == Some(object.spec.nodes)
        && status.updated_nodes == Some(object.spec.nodes)
        && groups.total >= object.spec.groups.count
        && groups.healthy == groups.total
}

/// Whether the pod is ready and has another uid, so that it replaced an earlier pod.
pub fn is_another_ready(pod: &Pod, uid: &str) -> bool {
    is_pod_ready(pod) && pod.metadata.uid.as_deref() != Some(uid)
}
