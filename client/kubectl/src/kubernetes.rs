//! Connects to the API server, and reads and changes the objects of a cluster.

pub mod deadline;
pub mod forward;

use crate::args::{Global, NodeName};
use crate::error::{CommandError, from_api, root_cause};
use dtkv_client::input::{self, Unreadable};
use dtkv_crds::{DtKvAccess, DtKvCluster, DtKvKeyspace, DtKvNode, names};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::{Path, PathBuf};

/// Field manager of the changes that this program makes. The name must not begin with `kubectl`: Flux takes over
/// the fields of such managers, and removes those that Git lacks.
pub const MANAGER: &str = "dtkv-kubectl";

const NOT_INSTALLED: &str = "The definitions (CRDs) of DtKV are not installed, or have another version. Install the operator's chart: \
     helm install dtkv-operator dtkv-operator-VERSION.tgz";

/// A client of the API server, and a namespace. Cheap to clone.
#[derive(Clone)]
pub struct Kubernetes {
    pub client: Client,
    pub namespace: String,
}

/// The objects of one cluster.
pub struct Objects {
    pub cluster: DtKvCluster,
    /// Sorted by id.
    pub nodes: Vec<DtKvNode>,
    pub pods: Vec<Pod>,
    /// The cluster's `DtKvAccess` objects. Empty if they cannot be read, as with older CRDs or RBAC roles.
    pub accesses: Vec<DtKvAccess>,
}

impl Objects {
    pub fn name(&self) -> &str {
        self.cluster.metadata.name.as_deref().unwrap_or_default()
    }

    pub fn pod(&self, node: u64) -> Option<&Pod> {
        let name = names::node(self.name(), node);
        self.pods.iter().find(|pod| pod.metadata.name.as_deref() == Some(name.as_str()))
    }

    /// Ids of the nodes that have a pod.
    pub fn pod_ids(&self) -> Vec<u64> {
        let of = |pod: &Pod| names::node_id(self.name(), pod.metadata.name.as_deref()?);
        let mut ids: Vec<u64> = self.pods.iter().filter_map(of).collect();
        ids.sort_unstable();
        ids
    }

    /// The id of a node, if it belongs to this cluster.
    pub fn node_id(&self, node: &NodeName) -> Result<u64, CommandError> {
        let found =
            node.id_in(self.name()).filter(|id| self.nodes.iter().any(|node| node.spec.node_id == *id));
        found.ok_or_else(|| {
            let known: Vec<String> =
                self.nodes.iter().map(|known| names::node(self.name(), known.spec.node_id)).collect();
            CommandError::usage(format!(
                "{} has no node {node}; its nodes are {}",
                self.name(),
                listed(&known, "none yet")
            ))
        })
    }
}

impl Kubernetes {
    /// Connects to the API server that kubectl would use. Without a kubeconfig, uses the service account of
    /// the pod.
    pub async fn connect(global: &Global) -> Result<Kubernetes, CommandError> {
        let options = KubeConfigOptions { context: global.context.clone(), ..KubeConfigOptions::default() };
        let unusable = |why: String| {
            CommandError::usage(format!("cannot use the kubeconfig: {why}")).with_advice(
                "Use --kubeconfig or KUBECONFIG to select a file, and --context to select a context in it.",
            )
        };
        check_encoding(global.kubeconfig.as_deref()).map_err(unusable)?;
        let mut config = match &global.kubeconfig {
            Some(file) => {
                let file = Kubeconfig::read_from(file).map_err(|e| unusable(chain(&e)))?;
                Config::from_custom_kubeconfig(file, &options).await.map_err(|e| unusable(chain(&e)))?
            }
            None if options.context.is_some() => {
                Config::from_kubeconfig(&options).await.map_err(|e| unusable(chain(&e)))?
            }
            None => Config::infer().await.map_err(|e| {
                let of_file = std::error::Error::source(&e);
                unusable(of_file.map_or_else(|| e.to_string(), chain))
            })?,
        };
        config.connect_timeout = Some(global.timeout());
        let namespace = global.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let client = Client::try_from(config).map_err(|e| unusable(root_cause(&e)))?;
        Ok(Kubernetes { client: deadline::with_timeout(client, global.timeout()), namespace })
    }

    /// The objects of one kind in the namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// The objects of one kind in the namespace, or in all of them.
    pub fn api_of<K>(&self, all_namespaces: bool) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        if all_namespaces { Api::all(self.client.clone()) } else { self.api() }
    }

    /// The clusters of the namespace, or of all of them.
    pub async fn clusters(&self, all_namespaces: bool) -> Result<Vec<DtKvCluster>, CommandError> {
        match self.api_of::<DtKvCluster>(all_namespaces).list(&ListParams::default()).await {
            Ok(list) => Ok(list.items),
            Err(kube::Error::Api(status)) if status.code == 404 => Err(CommandError::failed(NOT_INSTALLED)),
            Err(other) => Err(from_api(other)),
        }
    }

    /// The cluster with this name. Without a name, the only one of the namespace.
    pub async fn cluster(&self, name: Option<&str>) -> Result<DtKvCluster, CommandError> {
        self.choose(name, self.clusters(false).await?)
    }

    fn choose(&self, name: Option<&str>, mut known: Vec<DtKvCluster>) -> Result<DtKvCluster, CommandError> {
        // Without a name, ignore the temporary cluster of a restore test. It must neither be chosen nor make the choice
        // ambiguous.
        known.retain(|cluster| name.is_some() || !cluster.is_restore_test());
        let here = &self.namespace;
        let names: Vec<String> = known.iter().filter_map(|known| known.metadata.name.clone()).collect();
        let at = match name {
            Some(name) => names.iter().position(|known| known == name),
            None if known.len() == 1 => Some(0),
            None => None,
        };
        match (at, name) {
            (Some(at), _) => Ok(known.swap_remove(at)),
            (None, _) if names.is_empty() => {
                Err(CommandError::usage(format!("there is no DtKvCluster in the namespace {here}"))
                    .with_advice(
                        "Use -n to select another namespace. To list all clusters: kubectl get dtkv -A",
                    ))
            }
            (None, Some(name)) => Err(CommandError::usage(format!(
                "there is no DtKvCluster {name} in the namespace {here}; it has {}",
                listed(&names, "none")
            ))),
            (None, None) => Err(CommandError::usage(format!(
                "there are several DtKvClusters in the namespace {here}; name one of them: {}",
                listed(&names, "none")
            ))),
        }
    }

    /// Like [`Kubernetes::cluster`], but also reads the cluster's nodes, pods and `DtKvAccess` objects.
    pub async fn objects(&self, name: Option<&str>) -> Result<Objects, CommandError> {
        let cluster = self.cluster(name).await?;
        let selector =
            format!("{}={}", names::LABEL_CLUSTER, cluster.metadata.name.as_deref().unwrap_or_default());
        let ours = ListParams::default().labels(&selector);
        let pod_selector = names::node_selector_text(cluster.metadata.name.as_deref().unwrap_or_default());
        let pods = ListParams::default().labels(&pod_selector);
        let node_api = self.api::<DtKvNode>();
        let pod_api = self.api::<Pod>();
        let (nodes, pods) = tokio::try_join!(node_api.list(&ours), pod_api.list(&pods)).map_err(from_api)?;
        let mut nodes = nodes.items;
        nodes.sort_by_key(|node| node.spec.node_id);
        let accesses = self.api::<DtKvAccess>().list(&ListParams::default()).await;
        let mut accesses = accesses.map(|list| list.items).unwrap_or_default();
        accesses.retain(|it| Some(&it.spec.cluster_ref.name) == cluster.metadata.name.as_ref());
        Ok(Objects { cluster, nodes, pods: pods.items, accesses })
    }

    /// The `DtKvKeyspace` objects of a cluster. A user who may not list all namespaces gets those of the namespaces with
    /// an allowance.
    pub async fn keyspaces(&self, cluster: &DtKvCluster) -> Result<Vec<DtKvKeyspace>, CommandError> {
        let all = ListParams::default();
        let lists = match self.api_of::<DtKvKeyspace>(true).list(&all).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Vec::new(),
            Err(kube::Error::Api(status)) if status.code == 403 => {
                let allowed = cluster.spec.keyspaces.iter().map(|allowance| &allowance.namespace);
                let mut lists = Vec::new();
                for namespace in allowed.chain([&self.namespace]).collect::<BTreeSet<_>>() {
                    lists.push(
                        Api::namespaced(self.client.clone(), namespace).list(&all).await.map_err(from_api)?,
                    );
                }
                lists
            }
            listed => vec![listed.map_err(from_api)?],
        };
        let ours = (self.namespace.clone(), cluster.metadata.name.clone().unwrap_or_default());
        Ok(lists.into_iter().flatten().filter(|object| object.cluster() == ours).collect())
    }

    /// Reads an object by name. A missing object is a usage error.
    pub async fn get<K>(&self, name: &str) -> Result<K, CommandError>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
    {
        self.api::<K>().get_opt(name).await.map_err(from_api)?.ok_or_else(|| {
            CommandError::usage(format!(
                "there is no {} {name} in the namespace {}",
                K::kind(&()),
                self.namespace
            ))
            .with_advice(format!("To list all: kubectl get {}", K::plural(&())))
        })
    }

    pub async fn create<K>(&self, object: &K) -> Result<K, CommandError>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
            + Clone
            + DeserializeOwned
            + Debug
            + Serialize,
    {
        let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        self.api::<K>().create(&how, object).await.map_err(from_api)
    }

    /// Changes some fields of an object with a merge patch. Unlike server-side apply, this also changes and removes
    /// fields owned by other field managers, such as `kubectl-dtkv`, which the plugin used up to 0.25.0.
    pub async fn patch<K>(&self, name: &str, change: &Value) -> Result<K, CommandError>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        self.api::<K>().patch(name, &how, &Patch::Merge(change)).await.map_err(from_api)
    }
}

/// The name of the cluster of a command, from `--cluster` or from the full name of a node.
pub fn cluster_of<'a>(option: Option<&'a str>, nodes: &[&'a NodeName]) -> Option<&'a str> {
    option.or_else(|| nodes.iter().find_map(|node| node.cluster()))
}

fn listed(names: &[String], nothing: &str) -> String {
    if names.is_empty() { nothing.to_owned() } else { names.join(", ") }
}

/// Checks the encoding of kubeconfig files, because `kube` panics on truncated UTF-16, and its errors name
/// neither line nor encoding.
fn check_encoding(named: Option<&Path>) -> Result<(), String> {
    let variable = std::env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty());
    let files: Vec<PathBuf> = match (named, variable) {
        (Some(file), _) => vec![file.into()],
        (None, Some(paths)) => std::env::split_paths(&paths).collect(),
        (None, None) => std::env::home_dir().into_iter().map(|home| home.join(".kube/config")).collect(),
    };
    for file in files {
        match input::read_file(&file) {
            // `kube` decides whether a file may be missing.
            Ok(_) | Err(Unreadable::Io(_)) => {}
            Err(error) => return Err(format!("{}: {error}", file.display())),
        }
    }
    Ok(())
}

/// An error with its causes, in one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
pub mod fake;
#[cfg(test)]
mod tests;
