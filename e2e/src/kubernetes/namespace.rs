//! A Kubernetes namespace for one test.

use super::shared::Kubernetes;
use super::{tools, watch};
use crate::cluster::Output;
use anyhow::{Context, Result};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Namespace as NamespaceObject, Pod};
use kube::api::{DeleteParams, ListParams, LogParams, Patch, PatchParams};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use std::any::Any;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::RwLock;

/// The namespace of a test. A successful test calls [`Namespace::finish`]; otherwise the objects, events and logs of
/// the namespace are saved to a directory, whose path is printed.
pub struct Namespace {
    cluster: &'static Kubernetes,
    client: Client,
    name: String,
    is_finished: bool,
    /// Kept until the test ends.
    _lock: Box<dyn Any + Send + Sync>,
}

/// Gives tests that break nodes exclusive use of the cluster.
static CLUSTER_LOCK: RwLock<()> = RwLock::const_new(());

impl Namespace {
    /// Creates a namespace in the shared cluster. It enforces the Pod Security Standard `restricted`.
    ///
    /// # Errors
    /// When the cluster does not start, or rejects the namespace.
    pub async fn create(test: &str) -> Result<Namespace> {
        Namespace::make(test, Box::new(CLUSTER_LOCK.read().await)).await
    }

    /// Like [`Namespace::create`], for a test that breaks nodes or the control plane: excludes other tests of this
    /// process. The test must be in the module `alone`, so that the test runner excludes other processes as well.
    ///
    /// # Errors
    /// When the cluster does not start, or rejects the namespace.
    pub async fn create_alone(test: &str) -> Result<Namespace> {
        Namespace::make(test, Box::new(CLUSTER_LOCK.write().await)).await
    }

    /// Creates another namespace for the same test.
    ///
    /// # Errors
    /// When the cluster rejects it.
    pub async fn neighbour(&self, name: &str) -> Result<Namespace> {
        // Takes no lock: a second read lock would queue behind an exclusive test that waits for the first, and
        // deadlock.
        Namespace::make(name, Box::new(())).await
    }

    async fn make(test: &str, lock: Box<dyn Any + Send + Sync>) -> Result<Namespace> {
        let cluster = Kubernetes::shared().await?;
        let client = cluster.client().await?;
        let name = format!("{test}-{}-{}", std::process::id(), cluster.next_namespace());
        let object: NamespaceObject = serde_json::from_value(serde_json::json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": { "name": name, "labels": {
                "app.kubernetes.io/part-of": "dtkv-e2e",
                "pod-security.kubernetes.io/enforce": "restricted",
            } },
        }))?;
        let parameters = PatchParams::apply("dtkv-e2e").force();
        let all: Api<NamespaceObject> = Api::all(client.clone());
        all.patch(&name, &parameters, &Patch::Apply(&object)).await.context("create a namespace")?;
        let made = Namespace { cluster, client, name, is_finished: false, _lock: lock };
        made.wait_for::<k8s_openapi::api::core::v1::ServiceAccount>(
            "default",
            Duration::from_secs(60),
            |_| true,
        )
        .await?;
        Ok(made)
    }

    /// Name of the namespace, which is unique for every run of the test.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The cluster that contains the namespace.
    pub fn cluster(&self) -> &'static Kubernetes {
        self.cluster
    }

    /// A Kubernetes client for the runtime of this test.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The API for objects of one kind in this namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), &self.name)
    }

    /// Reads an object.
    ///
    /// # Errors
    /// When it does not exist.
    pub async fn get<K>(&self, name: &str) -> Result<K>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        Ok(self.api::<K>().get(name).await?)
    }

    /// Lists objects of one kind with these labels, like `app=x`, or all objects if `labels` is empty.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn list<K>(&self, labels: &str) -> Result<Vec<K>>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        Ok(self.api::<K>().list(&ListParams::default().labels(labels)).await?.items)
    }

    /// Waits until an object exists and satisfies a condition.
    ///
    /// # Errors
    /// With the last state of the object, when that takes too long.
    pub async fn wait_for<K>(&self, name: &str, within: Duration, wanted: impl Fn(&K) -> bool) -> Result<K>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        let object = self.watch(name, within, &|state: Option<&K>| state.is_some_and(&wanted)).await?;
        object.context("the object is missing")
    }

    /// Waits until an object no longer exists.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn wait_gone<K>(&self, name: &str, within: Duration) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        self.watch(name, within, &|state: Option<&K>| state.is_none()).await.map(drop)
    }

    async fn watch<K>(
        &self,
        name: &str,
        within: Duration,
        wanted: &dyn Fn(Option<&K>) -> bool,
    ) -> Result<Option<K>>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        let api = self.api::<K>();
        // Boxed, because the future holds several objects, and unoptimized callers reserve stack for each of their
        // waits.
        let state = Box::pin(watch::until(&api, name, within, wanted)).await;
        state.with_context(|| format!("wait for {} {name}", K::kind(&K::DynamicType::default())))
    }

    /// Waits until a pod is ready.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn wait_ready(&self, pod: &str, within: Duration) -> Result<Pod> {
        self.wait_for(pod, within, is_pod_ready).await
    }

    /// Creates or updates the objects in a YAML text with server-side apply.
    ///
    /// # Errors
    /// With the output of `kubectl`, when the API server rejects an object.
    pub async fn apply(&self, yaml: &str) -> Result<()> {
        self.try_apply(yaml).await?.success().map(drop)
    }

    /// Like [`Namespace::apply`], for objects that the API server may reject.
    ///
    /// # Errors
    /// When `kubectl` cannot be run.
    pub async fn try_apply(&self, yaml: &str) -> Result<Output> {
        self.run("kubectl", &["apply", "--server-side", "-f", "-"], yaml).await
    }

    /// Runs `kubectl` in this namespace.
    ///
    /// # Errors
    /// With its output, when it fails.
    pub async fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        self.run("kubectl", arguments, "").await?.success()
    }

    /// Runs `helm` in this namespace.
    ///
    /// # Errors
    /// With its output, when it fails.
    pub async fn helm(&self, arguments: &[&str]) -> Result<String> {
        self.run("helm", arguments, "").await?.success()
    }

    /// Runs `kubectl` or `helm` in this namespace, with `input` as standard input.
    ///
    /// # Errors
    /// When it is not installed, or does not exit in time.
    pub async fn run(&self, program: &str, arguments: &[&str], input: &str) -> Result<Output> {
        let all = [&["--namespace", &self.name], arguments].concat();
        self.cluster.run(program, &all, input).await
    }

    /// Runs a program in a container and returns its standard output.
    ///
    /// # Errors
    /// With its output, when it fails.
    pub async fn exec(&self, pod: &str, program: &[&str]) -> Result<String> {
        let mut arguments = vec!["exec", pod, "--"];
        arguments.extend(program);
        self.kubectl(&arguments).await
    }

    /// The log of a pod since its last restart, or of the container before that if `previous`.
    ///
    /// # Errors
    /// When there is no log.
    pub async fn pod_log(&self, pod: &str, previous: bool) -> Result<String> {
        let parameters = LogParams { previous, ..LogParams::default() };
        Ok(self.api::<Pod>().logs(pod, &parameters).await?)
    }

    /// The events of this namespace as `kubectl` prints them, oldest first.
    ///
    /// # Errors
    /// When the API server does not respond.
    pub async fn events(&self) -> Result<String> {
        self.kubectl(&["get", "events", "--sort-by=.lastTimestamp"]).await
    }

    /// Deletes the namespace after a successful test, without waiting for the deletion to complete.
    ///
    /// # Errors
    /// When the API server refuses.
    pub async fn finish(mut self) -> Result<()> {
        self.is_finished = true;
        let all: Api<NamespaceObject> = Api::all(self.client.clone());
        all.delete(&self.name, &DeleteParams::default()).await.context("delete the namespace")?;
        // Delete the pods at once, because the next tests need the CPU. Kubernetes would begin to empty the namespace
        // after 5 s, and a node may take another minute to stop.
        let soon = DeleteParams::default().grace_period(1);
        let _ = self.api::<Pod>().delete_collection(&soon, &ListParams::default()).await;
        Ok(())
    }

    /// Saves the objects, events and logs of the namespace, and returns the directory.
    fn save_all(&self) -> PathBuf {
        let directory = self.cluster.logs().join(&self.name);
        let _ = std::fs::create_dir_all(directory.join("pods"));
        let overview = "all,pvc,pdb,cm,endpointslices,networkpolicies,leases,dtkv-all";
        self.save(&directory, "objects.txt", &["get", overview, "-o", "wide", "--ignore-not-found"]);
        self.save(&directory, "objects.yaml", &["get", "all,pvc,pdb,cm", "-o", "yaml"]);
        self.save(&directory, "dtkv.yaml", &["get", "dtkv-all", "-o", "yaml"]);
        self.save(&directory, "events.txt", &["get", "events", "--sort-by=.lastTimestamp"]);
        self.save(&directory, "pods.txt", &["describe", "pods"]);
        let names = self.kubectl_now(&["get", "pods", "-o", "name"]).unwrap_or_default();
        for pod in String::from_utf8_lossy(&names).lines() {
            let name = pod.trim_start_matches("pod/");
            self.save(&directory, &format!("pods/{name}.log"), &["logs", name, "--all-containers"]);
            self.save(
                &directory,
                &format!("pods/{name}.before.log"),
                &["logs", name, "--all-containers", "-p"],
            );
        }
        directory
    }

    fn save(&self, directory: &Path, file: &str, arguments: &[&str]) {
        if let Some(output) = self.kubectl_now(arguments) {
            let _ = std::fs::write(directory.join(file), output);
        }
    }

    /// Runs `kubectl` without async code, because this is called from `drop`.
    fn kubectl_now(&self, arguments: &[&str]) -> Option<Vec<u8>> {
        let mut command = std::process::Command::new(tools::find("kubectl")?);
        command.args(["--namespace", &self.name, "--request-timeout=20s"]).args(arguments);
        let output = command.env("KUBECONFIG", self.cluster.kubeconfig()).output().ok()?;
        Some([output.stdout, output.stderr].concat())
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        if !self.is_finished {
            let directory = self.save_all();
            eprintln!("saved the content of namespace {} to {}", self.name, directory.display());
            eprintln!("logs of the Kubernetes components: {}", self.cluster.logs().display());
            let _ = self.kubectl_now(&["delete", "namespace", &self.name, "--wait=false"]);
        }
    }
}

/// Whether a pod is ready and not being deleted.
pub fn is_pod_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    let ready = conditions.into_iter().flatten().any(|c| c.type_ == "Ready" && c.status == "True");
    ready && pod.metadata.deletion_timestamp.is_none()
}
