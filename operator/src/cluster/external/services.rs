//! The Services for external clients. The Service of a node is owned by the node's object and deleted with it.

use super::super::apply::{controller, is_subset_of, json};
use super::super::objects::Objects;
use crate::api::Namespaced;
use crate::failure::Failure;
use dtkv_crds::{DtKvCluster, DtKvNode, External, ExternalType, names};
use dtkv_operator_decide::observed::NodeId;
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{Resource, ResourceExt};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of Services that are applied concurrently.
const CONCURRENCY_MAX: usize = 16;

/// The Services as they are in the API server.
pub struct Services {
    /// The Service for the first connection.
    pub first: Service,
    /// The Service of each node.
    pub nodes: BTreeMap<NodeId, Service>,
}

/// Applies the Services. Returns the existing ones, and the first failure with the Service of a node.
///
/// # Errors
/// If the Service for the first connection cannot be applied, or its name is taken.
pub async fn ensure(
    api: &Namespaced,
    objects: &Objects,
    wanted: &External,
) -> Result<(Services, Option<Failure>), Failure> {
    let first = ensure_one(api, first(&objects.cluster, wanted)).await?;
    let one = |(id, service): (NodeId, Service)| async move { (id, ensure_one(api, service).await) };
    let stays = |node: &&DtKvNode| node.metadata.deletion_timestamp.is_none();
    let nodes: Vec<_> = objects
        .nodes
        .values()
        .filter(stays)
        .map(|object| one((object.spec.node_id, node(&objects.cluster, object, wanted))))
        .collect();
    let ensured: Vec<_> = stream::iter(nodes).buffer_unordered(CONCURRENCY_MAX).collect().await;
    let mut nodes = BTreeMap::new();
    let mut refused = None;
    for (id, outcome) in ensured {
        match outcome {
            Ok(service) => drop(nodes.insert(id, service)),
            Err(failure) => drop(refused.get_or_insert(failure)),
        }
    }
    Ok((Services { first, nodes }, refused))
}

async fn ensure_one(api: &Namespaced, wanted: Service) -> Result<Service, Failure> {
    let name = wanted.name_any();
    let Some(live) = api.get::<Service>(&name).await? else { return api.apply(&wanted).await };
    let is_of_cluster = live.labels().get(names::LABEL_CLUSTER) == wanted.labels().get(names::LABEL_CLUSTER);
    match controller(&live) {
        owner if owner == controller(&wanted) => {}
        None if is_of_cluster => {}
        Some(_) if is_of_cluster => {
            return Err(Failure::Waiting(format!("Service {name} of a deleted object still exists")));
        }
        _ => {
            return Err(Failure::Foreign(format!(
                "Service {name} does not belong to this cluster; delete it, or give the cluster another name"
            )));
        }
    }
    if is_subset_of(&json(&wanted), &json(&live)) { Ok(live) } else { api.apply(&wanted).await }
}

/// Deletes the Services. The bootstrap Service goes last, because its presence shows that others may exist.
pub async fn remove(api: &Namespaced, objects: &Objects) -> Result<(), Failure> {
    let cluster = objects.cluster.name_any();
    for (id, node) in &objects.nodes {
        remove_one(api, &names::external_node_service(&cluster, *id), node.metadata.uid.as_deref()).await?;
    }
    remove_one(api, &names::external_service(&cluster), Some(objects.uid())).await
}

async fn remove_one(api: &Namespaced, name: &str, owner: Option<&str>) -> Result<(), Failure> {
    match api.get::<Service>(name).await? {
        Some(live) if controller(&live) == owner => {
            api.delete::<Service>(name, live.metadata.uid.as_deref()).await
        }
        _ => Ok(()),
    }
}

/// The bootstrap Service, for a client's first connection. It selects any ready node.
pub(super) fn first(cluster: &DtKvCluster, wanted: &External) -> Service {
    let name = cluster.name_any();
    let metadata = ObjectMeta {
        name: Some(names::external_service(&name)),
        labels: Some(names::cluster_labels(&name)),
        ..metadata(cluster, wanted.annotations(&name), cluster.controller_owner_ref(&()))
    };
    let node_port = if wanted.type_ == ExternalType::NodePort { wanted.port } else { None };
    let spec = ServiceSpec {
        selector: Some(names::node_selector(&name)),
        ports: Some(vec![port(wanted, node_port)]),
        ..spec(wanted)
    };
    with_hash(Service { metadata, spec: Some(spec), status: None })
}

/// The Service of a node. It includes a node that is not ready, because clients need the leader of each group.
pub(super) fn node(cluster: &DtKvCluster, node: &DtKvNode, wanted: &External) -> Service {
    let name = cluster.name_any();
    let id = node.spec.node_id;
    let metadata = ObjectMeta {
        name: Some(names::external_node_service(&name, id)),
        labels: Some(names::node_labels(&name, id)),
        ..metadata(cluster, wanted.annotations(&names::node(&name, id)), node.controller_owner_ref(&()))
    };
    let spec = ServiceSpec {
        selector: Some(names::selected_labels(&name, id)),
        ports: Some(vec![port(wanted, None)]),
        publish_not_ready_addresses: Some(true),
        ..spec(wanted)
    };
    with_hash(Service { metadata, spec: Some(spec), status: None })
}

fn metadata(
    cluster: &DtKvCluster,
    annotations: BTreeMap<String, String>,
    owner: Option<OwnerReference>,
) -> ObjectMeta {
    ObjectMeta {
        namespace: cluster.namespace(),
        annotations: Some(annotations),
        owner_references: owner.map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

fn spec(wanted: &External) -> ServiceSpec {
    let ranges = &wanted.load_balancer_source_ranges;
    ServiceSpec {
        type_: Some(wanted.type_.as_str().to_owned()),
        external_traffic_policy: Some(wanted.traffic_policy.as_str().to_owned()),
        load_balancer_class: wanted.load_balancer_class.clone(),
        load_balancer_source_ranges: (!ranges.is_empty()).then(|| ranges.clone()),
        ..ServiceSpec::default()
    }
}

/// The port is selected by its name, so a pod that was created without it gets no connections.
fn port(wanted: &External, node_port: Option<u16>) -> ServicePort {
    ServicePort {
        name: Some("client".to_owned()),
        port: super::address::port(wanted).into(),
        node_port: node_port.map(Into::into),
        target_port: Some(IntOrString::String("external".to_owned())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}

/// Adds a hash of the whole Service, so that a removed field is noticed as a difference too.
fn with_hash(mut service: Service) -> Service {
    let hash = format!("{:016x}", xxh3_64(json(&service).to_string().as_bytes()));
    service.annotations_mut().insert(names::ANNOTATION_REVISION.to_owned(), hash);
    service
}
