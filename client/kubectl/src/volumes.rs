//! `volumes`: lists the volume claims of nodes, and deletes unused ones.

mod delete;
#[cfg(test)]
mod tests;

use crate::args::{Global, VolumesArgs, VolumesCommand};
use crate::error::{CommandError, Exit, from_api};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Report};
use dtkv_client::text::{age, table};
use dtkv_crds::{DtKvCluster, DtKvNode, names};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::api::ListParams;
use serde::Serialize;

/// Selects the claims of all nodes, including those of deleted clusters.
const SELECTOR: &str = "app.kubernetes.io/component=node,dtkv.dev/cluster";

pub async fn run(kubernetes: &Kubernetes, global: &Global, args: VolumesArgs) -> Result<Exit, CommandError> {
    if let Some(VolumesCommand::Delete(args)) = args.command {
        return delete::run(kubernetes, global, args).await;
    }
    let rows = Inventory::read(kubernetes, args.all_namespaces).await?.rows(Timestamp::now());
    output::print(&VolumesPage { rows, all_namespaces: args.all_namespaces }, global.output)?;
    Ok(Exit::Done)
}

/// Whether a volume is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum State {
    /// A node uses it or will use it.
    InUse,
    /// Its node was removed or replaced. No node will use it again.
    Retired,
    /// Its cluster was deleted. A new cluster of the same name would adopt it.
    ClusterDeleted,
}

#[derive(Clone, Debug, Serialize)]
struct VolumeRow {
    namespace: String,
    name: String,
    cluster: String,
    node_id: Option<u64>,
    state: State,
    /// The object that uses it, for example `pod orders-1`.
    used_by: Option<String>,
    /// In the notation of Kubernetes, for example 10Gi.
    size: Option<String>,
    storage_class: Option<String>,
    /// Time since it was retired.
    retired_ms: Option<u64>,
    age_ms: Option<u64>,
}

/// The objects that determine which volumes are in use.
struct Inventory {
    clusters: Vec<DtKvCluster>,
    nodes: Vec<DtKvNode>,
    pods: Vec<Pod>,
    claims: Vec<PersistentVolumeClaim>,
}

impl Inventory {
    /// Reads claims first, so that a cluster that is created meanwhile is seen and its claims count as in
    /// use.
    async fn read(kubernetes: &Kubernetes, all_namespaces: bool) -> Result<Inventory, CommandError> {
        let all = ListParams::default();
        let claims = kubernetes
            .api_of(all_namespaces)
            .list(&all.clone().labels(SELECTOR))
            .await
            .map_err(from_api)?
            .items;
        let nodes = kubernetes.api_of(all_namespaces);
        let pods = kubernetes.api_of(all_namespaces);
        let clusters = kubernetes.clusters(all_namespaces).await?;
        let (nodes, pods) = tokio::try_join!(nodes.list(&all), pods.list(&all)).map_err(from_api)?;
        Ok(Inventory { clusters, nodes: nodes.items, pods: pods.items, claims })
    }

    fn rows(&self, now: Timestamp) -> Vec<VolumeRow> {
        let mut rows: Vec<VolumeRow> = self.claims.iter().map(|claim| self.row(claim, now)).collect();
        rows.sort_by_key(|row| (row.namespace.clone(), row.cluster.clone(), row.node_id));
        rows
    }

    fn row(&self, claim: &PersistentVolumeClaim, now: Timestamp) -> VolumeRow {
        let label = |name: &str| claim.labels().get(name).cloned();
        let cluster = label(names::LABEL_CLUSTER).unwrap_or_default();
        let used_by = self.user(claim, &cluster);
        let state = match &used_by {
            Some(_) => State::InUse,
            None if is_retired(claim) => State::Retired,
            None => State::ClusterDeleted,
        };
        let spec = claim.spec.clone().unwrap_or_default();
        let status = claim.status.clone().unwrap_or_default();
        let storage = |amounts: Option<std::collections::BTreeMap<String, _>>| {
            let amount: Option<k8s_openapi::apimachinery::pkg::api::resource::Quantity> =
                amounts.and_then(|mut all| all.remove("storage"));
            amount.map(|amount| amount.0)
        };
        let asked = || storage(spec.resources.and_then(|resources| resources.requests));
        let since =
            |time: Timestamp| u64::try_from(now.as_millisecond() - time.as_millisecond()).unwrap_or(0);
        VolumeRow {
            namespace: claim.namespace().unwrap_or_default(),
            name: claim.name_any(),
            node_id: label(names::LABEL_NODE_ID).and_then(|id| id.parse().ok()),
            state,
            used_by,
            size: storage(status.capacity).or_else(asked),
            storage_class: spec.storage_class_name,
            retired_ms: if state == State::Retired { retired_at(claim).map(since) } else { None },
            age_ms: claim.creation_timestamp().map(|time| since(time.0)),
            cluster,
        }
    }

    /// The object that uses a claim: a pod, the node that it was created for, or the cluster, which will
    /// create a node for it.
    fn user(&self, claim: &PersistentVolumeClaim, cluster: &str) -> Option<String> {
        let namespace = claim.namespace();
        let name = claim.name_any();
        let mounts = |pod: &&Pod| {
            let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
            let mut claims = volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref());
            pod.namespace() == namespace && claims.any(|claimed| claimed.claim_name == name)
        };
        if let Some(pod) = self.pods.iter().find(mounts) {
            return Some(format!("pod {}", pod.name_any()));
        }
        let of_node = |node: &&DtKvNode| {
            node.namespace() == namespace
                && names::volume(cluster, node.spec.node_id) == name
                && node.spec.cluster_ref.name == cluster
        };
        if let Some(node) = self.nodes.iter().find(of_node) {
            return Some(format!("node {}", node.name_any()));
        }
        let is_there =
            self.clusters.iter().any(|found| found.namespace() == namespace && found.name_any() == cluster);
        (is_there && !is_retired(claim)).then(|| format!("cluster {cluster}"))
    }
}

/// Whether a claim is retired. As in the operator, every value of the annotation except `false` counts.
fn is_retired(claim: &PersistentVolumeClaim) -> bool {
    claim
        .annotations()
        .get(names::ANNOTATION_RETIRED)
        .is_some_and(|value| !value.eq_ignore_ascii_case("false"))
}

/// When the operator retired a claim, according to the claim's `managedFields`.
fn retired_at(claim: &PersistentVolumeClaim) -> Option<Timestamp> {
    let annotation = format!("f:{}", names::ANNOTATION_RETIRED);
    let owner = claim.managed_fields().iter().find(|entry| {
        let fields = entry.fields_v1.as_ref().map(|fields| &fields.0["f:metadata"]["f:annotations"]);
        fields.is_some_and(|annotations| !annotations[&annotation].is_null())
    })?;
    owner.time.as_ref().map(|time| time.0)
}

/// The output of `volumes`.
struct VolumesPage {
    rows: Vec<VolumeRow>,
    all_namespaces: bool,
}

impl Serialize for VolumesPage {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.rows.serialize(to)
    }
}

impl Report for VolumesPage {
    fn text(&self) -> String {
        if self.rows.is_empty() {
            return "there are no volumes\n".to_owned();
        }
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let row = |row: &VolumeRow| {
            let columns = [
                row.name.clone(),
                row.cluster.clone(),
                row.node_id.map_or("-".to_owned(), |id| id.to_string()),
                format!("{:?}", row.state),
                or_dash(&row.size),
                or_dash(&row.storage_class),
                row.retired_ms.map_or("-".to_owned(), age),
                row.age_ms.map_or("-".to_owned(), age),
            ];
            self.all_namespaces.then(|| row.namespace.clone()).into_iter().chain(columns)
        };
        let header = ["CLAIM", "CLUSTER", "NODE", "STATE", "SIZE", "CLASS", "RETIRED FOR", "AGE"];
        let header: Vec<&str> =
            self.all_namespaces.then_some("NAMESPACE").into_iter().chain(header).collect();
        let shift = usize::from(self.all_namespaces);
        let numbers = [2, 4, 6, 7].map(|at| at + shift);
        table(&header, &numbers, self.rows.iter().map(row)) + &self.advice()
    }
}

impl VolumesPage {
    /// Explains the unused volumes.
    fn advice(&self) -> String {
        let of = |state: State| self.rows.iter().filter(move |row| row.state == state).collect::<Vec<_>>();
        let retired = of(State::Retired);
        let left = of(State::ClusterDeleted);
        let mut text = String::new();
        if let Some(first) = retired.first() {
            text += &format!(
                "\nNo node will use the retired volumes ({}) again. To delete one with its data:\n  \
                 kubectl dtkv volumes delete {} -n {}\n",
                retired.len(),
                first.name,
                first.namespace
            );
        }
        if !left.is_empty() {
            text += &format!(
                "\nA new cluster of the same name would take over the volumes of a deleted cluster ({}), with their data.\n",
                left.len()
            );
        }
        text
    }
}
