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

/// State that all reconciles of one leadership share.
pub struct Context {
    /// Client of the API server.
    pub client: Client,
    /// Connections to store nodes.
    pub stores: Stores,
    /// The operator's own metrics.
    pub metrics: Metrics,
    /// State behind `/readyz`.
    pub readiness: Readiness,
    /// Publishes events.
    pub events: Events,
    /// Known machines and volumes.
    pub machines: Machines,
    /// Back-off, by uid of the cluster's object.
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
    /// What this process remembers of clusters, by the uid of their object.
    pub clusters: Mutex<HashMap<String, Remembered>>,
}

/// What this process remembers of a cluster while it leads. Losing it costs time, never safety.
#[derive(Clone, Debug, Default)]
pub struct Remembered {
    /// Namespace and name of the object.
    pub of: (String, String),
    /// Memory of the decisions.
    pub memory: Memory,
    /// The epoch of this leadership, once it is recorded.
    pub epoch: Option<u64>,
    /// Whether an operation was running in the last reconcile.
    pub is_busy: bool,
    /// Consecutive reconciles that could not read the cluster.
    pub unseen: u32,
    /// What the API server refused recently.
    pub refusals: Refusals,
    /// The API server's verdict on the pod template, with the revision that it applies to.
    pub template: Option<(String, Result<(), String>)>,
    /// What the nodes that answered in the last reconcile had loaded.
    pub loaded: BTreeMap<NodeId, Loaded>,
    /// The memory of the nodes; `None` until they have been asked.
    pub footprints: Option<BTreeMap<NodeId, Footprint>>,
    /// What was recently written for `DtKvKeyspace` objects.
    pub keyspaces: Reported,
    /// The CAs of the certificates in Secrets.
    pub authorities: BTreeSet<String>,
    /// The state of the work with cert-manager.
    pub issuance: Issuance,
    /// The issuer of ServiceAccount tokens, with the time when it was read.
    pub token_issuer: Option<(Seconds, Issuer)>,
}

impl Context {
    /// A copy of what is remembered of a cluster.
    pub fn remembered(&self, uid: &str) -> Remembered {
        self.clusters.lock().get(uid).cloned().unwrap_or_default()
    }

    /// Changes what is remembered of a cluster.
    pub fn remember<T>(&self, uid: &str, change: impl FnOnce(&mut Remembered) -> T) -> T {
        change(self.clusters.lock().entry(uid.to_owned()).or_default())
    }

    /// Starts to track a cluster, and forgets another one that had its name.
    pub fn attend(&self, uid: &str, namespace: &str, name: &str) {
        if self.clusters.lock().contains_key(uid) {
            return;
        }
        self.forget(namespace, name);
        self.remember(uid, |remembered| remembered.of = (namespace.to_owned(), name.to_owned()));
        self.metrics.attended(namespace, name);
    }

    /// Forgets a deleted cluster. It is found by name, because its uid may no longer be known.
    pub fn forget(&self, namespace: &str, name: &str) {
        let is_gone = |remembered: &Remembered| remembered.of == (namespace.to_owned(), name.to_owned());
        for (uid, _) in self.clusters.lock().extract_if(|_, remembered| is_gone(remembered)) {
            self.stores.forget(&uid);
            self.backoff.succeeded(&uid);
        }
        self.metrics.forget(namespace, name);
    }
}
