//! State that all reconciles share.

use crate::backoff::Backoff;
use crate::cluster::build::users::PodUsers;
use crate::cluster::events::Events;
use crate::cluster::execute::failpoint::Failpoints;
use crate::cluster::keyspaces::report::Reported;
use crate::cluster::problems::api_server::Refusals;
use crate::cluster::security::Issuance;
use crate::machines::Machines;
use crate::metrics::Metrics;
use crate::process::http::Readiness;
use crate::store::Stores;
use dtkv_credentials::access_file::Issuer;
use dtkv_operator_decide::footprint::Footprint;
use dtkv_operator_decide::memory::Memory;
use dtkv_operator_decide::observed::{Loaded, NodeId, Seconds};
use kube::Client;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tokio_util::sync::CancellationToken;

/// State that all reconciles share while this process is the leader.
pub struct Context {
    pub client: Client,
    /// Connections to store nodes.
    pub stores: Stores,
    pub metrics: Metrics,
    /// State behind `/readyz`.
    pub readiness: Readiness,
    pub events: Events,
    /// Known machines and volumes.
    pub machines: Machines,
    /// Backoff of failed reconciles, by uid of the cluster's object.
    pub backoff: Backoff<String>,
    /// Where the process aborts, in tests.
    pub failpoints: Failpoints,
    /// Image of store nodes, without a tag.
    pub node_image: String,
    /// Time that clients get for each step when a CA or a static token is replaced.
    pub ca_overlap: Seconds,
    /// The DNS domain of the Kubernetes cluster.
    pub cluster_domain: String,
    /// The longest grace period, in tests.
    pub grace_limit: Option<Seconds>,
    /// User ids of store pods.
    pub pod_users: Mutex<PodUsers>,
    /// Cancelled when another operator has taken over.
    pub step_down: CancellationToken,
    /// The in-memory state of each cluster, by the uid of its object.
    pub clusters: Mutex<HashMap<String, ClusterState>>,
}

/// The soft state of one cluster, kept in memory while this process is the leader. Losing it costs time, never safety.
#[derive(Clone, Debug, Default)]
pub struct ClusterState {
    /// Namespace and name of the object.
    pub of: (String, String),
    /// State that the decision logic carries from one reconcile to the next.
    pub memory: Memory,
    /// This operator's fencing epoch for the cluster, once it is recorded in the status.
    pub epoch: Option<u64>,
    /// Whether an operation was running in the last reconcile.
    pub is_busy: bool,
    /// Consecutive reconciles that could not read the cluster.
    pub observe_failures: u32,
    /// Requests that the API server has refused recently.
    pub refusals: Refusals,
    /// The API server's verdict on the pod template, with the revision that it applies to.
    pub template: Option<(String, Result<(), String>)>,
    /// The certificates and rules that each node reported as loaded in the last reconcile.
    pub loaded: BTreeMap<NodeId, Loaded>,
    /// The memory usage of the nodes; `None` until they have been asked.
    pub footprints: Option<BTreeMap<NodeId, Footprint>>,
    /// The cache of recent writes for `DtKvKeyspace` objects.
    pub keyspaces: Reported,
    /// The CAs of the certificates in Secrets.
    pub authorities: BTreeSet<String>,
    /// The CAs that all namespaces of clients had at the end of the last reconcile.
    pub published: BTreeSet<String>,
    /// The state of the work with cert-manager.
    pub issuance: Issuance,
    /// The issuer of ServiceAccount tokens, with the time when it was read.
    pub token_issuer: Option<(Seconds, Issuer)>,
}

impl Context {
    /// A copy of a cluster's in-memory state.
    pub fn remembered(&self, uid: &str) -> ClusterState {
        self.clusters.lock().get(uid).cloned().unwrap_or_default()
    }

    /// Changes a cluster's in-memory state, under the lock.
    pub fn remember<T>(&self, uid: &str, change: impl FnOnce(&mut ClusterState) -> T) -> T {
        change(self.clusters.lock().entry(uid.to_owned()).or_default())
    }

    /// Starts to track a cluster, and forgets another one that had its name.
    pub fn track(&self, uid: &str, namespace: &str, name: &str) {
        if self.clusters.lock().contains_key(uid) {
            return;
        }
        self.forget(namespace, name);
        self.remember(uid, |remembered| remembered.of = (namespace.to_owned(), name.to_owned()));
        self.metrics.tracked(namespace, name);
    }

    /// Forgets a deleted cluster. It is found by name, because its uid may no longer be known.
    pub fn forget(&self, namespace: &str, name: &str) {
        let is_gone = |remembered: &ClusterState| remembered.of == (namespace.to_owned(), name.to_owned());
        for (uid, _) in self.clusters.lock().extract_if(|_, remembered| is_gone(remembered)) {
            self.stores.forget(&uid);
            self.backoff.succeeded(&uid);
        }
        self.metrics.forget(namespace, name);
    }
}
