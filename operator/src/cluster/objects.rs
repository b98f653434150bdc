//! Reads the objects of one cluster directly from the API server, because a watch cache may be stale. One list by label
//! for each kind finds most of them. Users may remove labels, so missing objects are also read by name, and belong to
//! the cluster if their owner does.

use super::apply::controller;
use super::build::pod::USER;
use super::external::External;
use super::identity::is_retired;
use super::keyspaces::Keyspaces;
use super::specification::validate::{is_at_least, is_version_at_least};
use crate::api::{Kind, Namespaced};
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, DtKvNode, DtKvRebalance, DtKvUnsafeRecovery, names};
use dtkv_operator_decide::observed::{NodeId, Restore};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use kube::core::DeserializeGuard;
use kube::{Resource, ResourceExt};
use std::collections::BTreeMap;

/// Maximum number of concurrent reads by name.
const CONCURRENCY_MAX: usize = 16;

/// The objects of one cluster.
pub struct Objects {
    pub cluster: DtKvCluster,
    pub nodes: BTreeMap<NodeId, DtKvNode>,
    pub pods: BTreeMap<NodeId, Pod>,
    /// The volume claims of the nodes.
    pub volumes: BTreeMap<NodeId, PersistentVolumeClaim>,
    /// Claims that are named like the cluster's, but have neither its label nor a cluster id. They may belong to
    /// another application, so they are never changed. They are read only until the cluster has a node.
    pub unmarked_volumes: BTreeMap<NodeId, PersistentVolumeClaim>,
    /// The default storage class, if the specification names none and it is known.
    pub default_class: Option<String>,
    /// The Service for clients.
    pub service: Option<Service>,
    /// The rebalances of the cluster, by name.
    pub rebalances: BTreeMap<String, DtKvRebalance>,
    /// The `DtKvKeyspace` objects that refer to the cluster.
    pub keyspaces: Keyspaces,
    pub recoveries: Vec<DtKvUnsafeRecovery>,
    /// The state of the restore pod, if the cluster is waiting for a restore.
    pub restore: Option<Restore>,
    /// Access for clients outside the Kubernetes cluster.
    pub external: External,
}

impl Objects {
    /// Reads all objects of a cluster.
    ///
    /// # Errors
    /// If one of them cannot be read, because an unknown object must not count as absent.
    pub async fn read(api: &Namespaced, cluster: DtKvCluster) -> Result<Objects, Failure> {
        let name = cluster.name_any();
        let labels = format!("{}={name}", names::LABEL_CLUSTER);
        let service = names::client_service(&name);
        // Read the keyspaces first: that may be slow, and decisions need a recent view of the pods.
        let keyspaces = Keyspaces::read(api, &cluster).await;
        let (nodes, pods, volumes, rebalances, service, recoveries, restore) = tokio::try_join!(
            api.list::<DeserializeGuard<DtKvNode>>(&labels),
            api.list::<Pod>(&labels),
            api.list::<PersistentVolumeClaim>(&labels),
            api.list_lean(|it: &DtKvRebalance| it.spec.cluster_ref.name == name),
            api.get::<Service>(&service),
            super::recoveries::list(api, &name),
            crate::backup::restore::read(api, &cluster),
        )?;
        let nodes = nodes_of(&name, nodes)?;
        let restore = restore.or_else(|| crate::backup::restore::cancelled(&cluster, &pods));
        let mut objects = Objects {
            external: External::recorded(&cluster, &nodes),
            nodes,
            pods: by_id(pods, |id| names::node(&name, id)),
            volumes: volumes_of(&name, volumes),
            unmarked_volumes: BTreeMap::new(),
            default_class: None,
            rebalances: rebalances.into_iter().map(|it| (it.name_any(), it)).collect(),
            keyspaces,
            recoveries,
            restore,
            service,
            cluster,
        };
        if objects.lack_nodes() {
            objects.nodes = nodes_of(&name, api.list("").await?)?;
        }
        objects.find_pods(api, &name).await?;
        objects.find_volumes(api, &name).await?;
        objects.find_earlier_volumes(api, &name).await?;
        objects.check_volumes()?;
        Ok(objects)
    }

    /// Fails with `Waiting` until Kubernetes has garbage-collected the volume claims owned by a deleted cluster of the
    /// same name. This cluster must not use them.
    fn check_volumes(&self) -> Result<(), Failure> {
        let is_left = |claim: &&PersistentVolumeClaim| {
            let mut owners = claim.owner_references().iter();
            owners.any(|owner| owner.kind == DtKvCluster::kind(&()) && owner.uid != self.uid())
        };
        match self.volumes.values().find(is_left) {
            Some(claim) => Err(Failure::Waiting(format!(
                "volume claim {} of a deleted cluster with the same name still exists",
                claim.name_any()
            ))),
            None => Ok(()),
        }
    }

    /// Whether the list by label may have missed nodes: the status counts more, or a pod or volume has no node.
    fn lack_nodes(&self) -> bool {
        let status = self.cluster.status.as_ref();
        let counted = status.and_then(|status| status.nodes).unwrap_or_default();
        let is_in_use = |claim: &PersistentVolumeClaim| self.is_made_for_us(claim) && !is_retired(claim);
        let volumes = self.volumes.iter().filter(|(_, claim)| is_in_use(claim)).map(|(id, _)| id);
        self.nodes.len() < counted as usize
            || self.pods.keys().chain(volumes).any(|id| !self.nodes.contains_key(id))
    }

    async fn find_pods(&mut self, api: &Namespaced, cluster: &str) -> Result<(), Failure> {
        let missing = self.nodes.keys().filter(|id| !self.pods.contains_key(id));
        let found = by_name::<Pod>(api, missing.map(|id| (*id, names::node(cluster, *id))).collect()).await?;
        let is_ours = |id: &NodeId, pod: &Pod| {
            let uid = self.nodes[id].metadata.uid.as_deref();
            uid.is_some() && controller(pod) == uid
        };
        let ours: Vec<_> = found.into_iter().filter(|(id, pod)| is_ours(id, pod)).collect();
        self.pods.extend(ours);
        Ok(())
    }

    /// Reads missing volume claims by name. A claim usually has no owner, so it belongs to the cluster if it has the
    /// cluster's id, or if the status of its node names it.
    async fn find_volumes(&mut self, api: &Namespaced, cluster: &str) -> Result<(), Failure> {
        let missing = self.nodes.keys().filter(|id| !self.volumes.contains_key(id));
        let found = by_name(api, missing.map(|id| (*id, names::volume(cluster, *id))).collect()).await?;
        let is_ours = |id: &NodeId, claim: &PersistentVolumeClaim| {
            let recorded = self.nodes[id].status.as_ref().and_then(|status| status.volume_uid.as_ref());
            self.is_made_for_us(claim) || recorded.is_some_and(|uid| claim.metadata.uid.as_ref() == Some(uid))
        };
        let ours: Vec<_> = found.into_iter().filter(|(id, claim)| is_ours(id, claim)).collect();
        self.volumes.extend(ours);
        Ok(())
    }

    /// Searches all claims of the namespace, as long as the cluster has not had a node. A claim created by hand may
    /// lack the label and still have data.
    async fn find_earlier_volumes(&mut self, api: &Namespaced, cluster: &str) -> Result<(), Failure> {
        if self.cluster.status.as_ref().is_some_and(|status| status.next_node_id.is_some()) {
            return Ok(());
        }
        let mut found = volumes_of(cluster, api.list("").await?);
        found.retain(|id, _| !self.volumes.contains_key(id));
        for (id, claim) in found {
            let has_id = claim.annotations().contains_key(names::ANNOTATION_CLUSTER_ID);
            let known = if has_id { &mut self.volumes } else { &mut self.unmarked_volumes };
            known.insert(id, claim);
        }
        Ok(())
    }

    /// Whether a volume claim was created for this store.
    fn is_made_for_us(&self, claim: &PersistentVolumeClaim) -> bool {
        let id = self.cluster.status.as_ref().and_then(|status| status.cluster_id.as_ref());
        id.is_some() && claim.annotations().get(names::ANNOTATION_CLUSTER_ID) == id
    }

    /// Whether any volume claim is in use. If so, a node without an owner, as a backup tool restores it, may have had
    /// data.
    pub fn has_volumes(&self) -> bool {
        self.volumes.values().any(|claim| !is_retired(claim))
    }

    /// Whether the specification and all nodes have at least this version. Uses the last known versions, so that a
    /// silent node changes nothing.
    pub fn are_at_least(&self, since: (u64, u64)) -> bool {
        let common = self.cluster.status.as_ref().and_then(|status| status.version.as_deref());
        let of_nodes = self.nodes.values().filter_map(|node| node.status.as_ref()?.version.as_deref());
        let mut running = of_nodes.chain(common);
        is_at_least(&self.cluster.spec, since) && running.all(|version| is_version_at_least(version, since))
    }

    /// Whether IPv6 is the first IP family of the Kubernetes cluster.
    pub fn is_ipv6(&self) -> bool {
        let spec = self.service.as_ref().and_then(|service| service.spec.as_ref());
        match spec.and_then(|spec| spec.ip_families.as_ref()?.first()) {
            Some(family) => family == "IPv6",
            None => {
                let addresses = self.pods.values().filter_map(|pod| pod.status.as_ref()?.pod_ip.as_deref());
                addresses.into_iter().any(|address| address.contains(':'))
            }
        }
    }

    /// Whether a pod runs with the operator's fixed user id.
    pub fn have_fixed_user(&self) -> bool {
        let user = |pod: &Pod| pod.spec.as_ref()?.security_context.as_ref()?.run_as_user;
        self.pods.values().any(|pod| user(pod) == Some(USER))
    }

    /// The uid of the cluster's object.
    pub fn uid(&self) -> &str {
        self.cluster.metadata.uid.as_deref().unwrap_or_default()
    }
}

/// Reads the objects with these names that exist.
async fn by_name<K: Kind>(
    api: &Namespaced,
    names: Vec<(NodeId, String)>,
) -> Result<Vec<(NodeId, K)>, Failure> {
    let ask = |(id, name): (NodeId, String)| async move {
        Ok::<_, Failure>(api.get::<K>(&name).await?.map(|found| (id, found)))
    };
    let asked: Vec<_> = names.into_iter().map(ask).collect();
    let found: Vec<Option<(NodeId, K)>> =
        stream::iter(asked).buffer_unordered(CONCURRENCY_MAX).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Selects the nodes of one cluster by name, because another cluster's node may have the label by mistake.
fn nodes_of(
    cluster: &str,
    nodes: Vec<DeserializeGuard<DtKvNode>>,
) -> Result<BTreeMap<NodeId, DtKvNode>, Failure> {
    let is_ours =
        |node: &DeserializeGuard<DtKvNode>| names::cluster_of_node(&node.name_any()) == Some(cluster);
    let node = |guard| readable::<DtKvNode>(guard).map(|node| (node.spec.node_id, node));
    nodes.into_iter().filter(is_ours).map(node).collect()
}

fn readable<K: Resource<DynamicType = ()>>(guard: DeserializeGuard<K>) -> Result<K, Failure> {
    guard.0.map_err(|invalid| Failure::Unreadable {
        object: format!("{} {}", K::kind(&()), invalid.metadata.name.unwrap_or_default()),
        problem: invalid.error,
    })
}

/// Selects the volume claims of one cluster by name, because a claim created by hand may lack the label of its node.
fn volumes_of(cluster: &str, claims: Vec<PersistentVolumeClaim>) -> BTreeMap<NodeId, PersistentVolumeClaim> {
    let id = |claim: &PersistentVolumeClaim| names::node_id(cluster, claim.name_any().strip_prefix("data-")?);
    claims.into_iter().filter_map(|claim| Some((id(&claim)?, claim))).collect()
}

/// Objects by the node id in their label. Ignores those whose name does not fit it.
fn by_id<K: Resource>(objects: Vec<K>, name: impl Fn(NodeId) -> String) -> BTreeMap<NodeId, K> {
    let id = |object: &K| {
        let id: NodeId = object.labels().get(names::LABEL_NODE_ID)?.parse().ok()?;
        (id > 0 && object.meta().name.as_deref() == Some(name(id).as_str())).then_some(id)
    };
    objects.into_iter().filter_map(|object| Some((id(&object)?, object))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

    fn pod(name: &str, id: &str) -> Pod {
        let labels = BTreeMap::from([(names::LABEL_NODE_ID.to_owned(), id.to_owned())]);
        let metadata =
            ObjectMeta { name: Some(name.to_owned()), labels: Some(labels), ..ObjectMeta::default() };
        Pod { metadata, ..Pod::default() }
    }

    #[test]
    fn objects_with_another_name_than_their_id_wants_are_not_ours() {
        let pods =
            vec![pod("orders-1", "1"), pod("stranger", "2"), pod("orders-3", "x"), pod("orders-0", "0")];
        let found = by_id(pods, |id| names::node("orders", id));
        assert_eq!(found.keys().copied().collect::<Vec<_>>(), [1]);
    }
}
