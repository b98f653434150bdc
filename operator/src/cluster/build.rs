//! Builds all Kubernetes objects of a cluster from its specification and its recorded TLS stage. Pure.

mod defaults;
pub mod pod;
#[cfg(test)]
mod tests;
mod tls;
pub mod tolerations;
pub mod users;

use super::specification::modes;
use dtkv_crds::{DtKvCluster, DtKvNode, DtKvNodeSpec, Retention, names};
use dtkv_operator_decide::observed::NodeId;
use dtkv_operator_decide::quantity;
use k8s_openapi::api::core::v1::{
    ConfigMap, PersistentVolumeClaim, PersistentVolumeClaimSpec, Service, ServiceAccount, ServicePort,
    ServiceSpec, VolumeResourceRequirements,
};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_128;

/// The ConfigMap key of the last valid specification, which the operator falls back to while the current one is
/// invalid.
pub const SPECIFICATION: &str = "specification.json";

/// Builds the desired objects of one cluster.
#[derive(Clone)]
pub struct Blueprint<'a> {
    cluster: &'a DtKvCluster,
    name: String,
    namespace: String,
    image: String,
    is_ipv6: bool,
    are_users_assigned: bool,
}

impl<'a> Blueprint<'a> {
    /// `node_image` is the default repository of the operator.
    pub fn new(cluster: &'a DtKvCluster, node_image: &str) -> Blueprint<'a> {
        Blueprint {
            cluster,
            name: cluster.name_any(),
            namespace: cluster.namespace().unwrap_or_default(),
            image: cluster.spec.image(node_image),
            is_ipv6: false,
            are_users_assigned: false,
        }
    }

    /// Sets whether IPv6 is the first IP family of the Kubernetes cluster, so that nodes listen on it.
    pub fn with_ipv6(self, is_ipv6: bool) -> Self {
        Blueprint { is_ipv6, ..self }
    }

    /// Sets whether the Kubernetes cluster assigns user ids to pods, as OpenShift does.
    pub fn with_assigned_users(self, are_users_assigned: bool) -> Self {
        Blueprint { are_users_assigned, ..self }
    }

    /// The hash of the pod-related parts of the specification, like a StatefulSet's revision. A pod with another
    /// revision is restarted.
    ///
    /// The hash covers only the user's input, not the defaults that this code adds. So an operator upgrade or another
    /// default image restarts nothing, and reaches a pod only when it is next created. For the same reason, a new field
    /// may enter the hash only if it is set.
    pub fn revision(&self) -> String {
        let spec = &self.cluster.spec;
        let placement = &spec.placement;
        let image = if spec.image.is_some() { &self.image } else { &spec.version };
        let inputs = [
            text(&image),
            text(&spec.image_pull_policy.as_str()),
            text(&spec.image_pull_secrets),
            text(&spec.resources),
            text(&spec.settings),
            text(&placement.node_selector),
            text(&placement.tolerations),
            text(&placement.affinity),
            text(&placement.priority_class_name),
            text(&spec.pod_template),
        ];
        let mut all = inputs.join("\n");
        // Only the presence of `spec.external` affects pods: they get another port.
        if spec.external.is_some() {
            all.push_str("\nexternal");
        }
        if let Some(stage) = self.tls() {
            all.push_str(&format!("\ntls {}", stage.setting()));
        }
        // Upgrade from 0.26.0: pods that let loopback operate must restart, even if their image stays.
        if self.tls().is_some() && spec.is_secure_by_default() {
            all.push_str("\nguards loopback");
        }
        hash(all.as_bytes())
    }

    /// The key of the configuration in its ConfigMap. It depends on the content, so that a container that restarts in
    /// an old pod still finds the old configuration.
    pub fn config_key(&self) -> String {
        format!("dtkv-{}.toml", hash(self.config().as_bytes()))
    }

    /// The ConfigMap with the current configuration, the older ones that pods still use, and the specification.
    pub fn config_map(&self, still_used: BTreeMap<String, String>) -> ConfigMap {
        let mut data = still_used;
        data.insert(self.config_key(), self.config());
        data.insert(SPECIFICATION.to_owned(), text(&self.cluster.spec));
        let metadata = self.metadata(names::config(&self.name), names::cluster_labels(&self.name));
        ConfigMap { metadata, data: Some(data), ..ConfigMap::default() }
    }

    /// The headless service that gives every node a host name, ready or not.
    pub fn peers_service(&self) -> Service {
        let ports = [("peer", names::PORT_PEER), ("client", names::PORT_CLIENT), ("http", names::PORT_HTTP)]
            .map(port);
        let spec = ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            publish_not_ready_addresses: Some(true),
            ..self.service(ports.to_vec())
        };
        let metadata = self.metadata(names::peers_service(&self.name), names::cluster_labels(&self.name));
        Service { metadata, spec: Some(spec), status: None }
    }

    /// The service for clients.
    pub fn client_service(&self) -> Service {
        let metadata = self.metadata(names::client_service(&self.name), names::cluster_labels(&self.name));
        let spec = self.service(vec![port(("client", names::PORT_CLIENT))]);
        Service { metadata, spec: Some(spec), status: None }
    }

    fn service(&self, ports: Vec<ServicePort>) -> ServiceSpec {
        ServiceSpec {
            selector: Some(names::node_selector(&self.name)),
            ports: Some(ports),
            type_: Some("ClusterIP".to_owned()),
            ..ServiceSpec::default()
        }
    }

    /// The disruption budget. It sets how many nodes must stay available, not how many may be unavailable: for the
    /// latter, Kubernetes counts only existing pods and would ignore one that was evicted and not created again yet.
    pub fn disruption_budget(&self, min_available: u32) -> PodDisruptionBudget {
        let selector = LabelSelector {
            match_labels: Some(names::node_selector(&self.name)),
            ..LabelSelector::default()
        };
        let spec = PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(i32::try_from(min_available).unwrap_or(i32::MAX))),
            selector: Some(selector),
            ..PodDisruptionBudgetSpec::default()
        };
        let metadata = self.metadata(names::disruption_budget(&self.name), names::cluster_labels(&self.name));
        PodDisruptionBudget { metadata, spec: Some(spec), status: None }
    }

    /// The ServiceAccount whose tokens `kubectl dtkv` requests. It has no permissions in Kubernetes.
    pub fn operating_account(&self) -> ServiceAccount {
        let metadata = self.metadata(names::operating_account(&self.name), names::cluster_labels(&self.name));
        ServiceAccount { metadata, automount_service_account_token: Some(false), ..ServiceAccount::default() }
    }

    /// A node's object.
    pub fn node(&self, node: NodeId, zone: Option<String>, replaces: Option<NodeId>) -> DtKvNode {
        let spec = DtKvNodeSpec { replaces, ..DtKvNodeSpec::new(self.name.clone(), node, zone) };
        let mut object = DtKvNode::new(&names::node(&self.name, node), spec);
        object.metadata = self.metadata(names::node(&self.name, node), names::node_labels(&self.name, node));
        object
    }

    /// A node's volume claim, annotated with the cluster's id, namespace, name and modes.
    pub fn volume(&self, node: NodeId, cluster_id: &str) -> PersistentVolumeClaim {
        let storage = &self.cluster.spec.storage;
        let bytes = quantity::bytes(&storage.size.0).unwrap_or_default();
        let request = BTreeMap::from([("storage".to_owned(), Quantity(quantity::of_bytes(bytes)))]);
        let spec = PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: storage.storage_class_name.clone(),
            resources: Some(VolumeResourceRequirements { requests: Some(request), limits: None }),
            ..PersistentVolumeClaimSpec::default()
        };
        let id = (names::ANNOTATION_CLUSTER_ID, cluster_id.to_owned());
        let home = (names::ANNOTATION_HOME, names::home(&self.name, &self.namespace));
        let options = (names::ANNOTATION_SYNC_OPTIONS, names::sync_options("").unwrap_or_default());
        // Mark the claim as empty. One without this annotation may have been created by hand for a disk with data.
        let groups = (names::ANNOTATION_GROUPS, "0".to_owned());
        let annotations = [id, home, groups, options].into_iter().chain(modes::annotations(self.cluster));
        let metadata = ObjectMeta {
            name: Some(names::volume(&self.name, node)),
            namespace: Some(self.namespace.clone()),
            labels: Some(names::volume_labels(&self.name, node)),
            annotations: Some(annotations.map(|(name, value)| (name.to_owned(), value)).collect()),
            owner_references: self.volume_owners(),
            ..ObjectMeta::default()
        };
        PersistentVolumeClaim { metadata, spec: Some(spec), status: None }
    }

    /// The owners of volume claims. A claim is deleted with its owner, so it has none unless the user wants that.
    pub fn volume_owners(&self) -> Option<Vec<OwnerReference>> {
        match self.cluster.spec.storage.when_deleted {
            Retention::Retain => None,
            Retention::Delete => self.owners(),
        }
    }

    fn config(&self) -> String {
        let spec = &self.cluster.spec;
        let mut settings = self.cluster.spec.settings.clone();
        // This setting is not part of the revision: it is set from the first pod on, and only until the bootstrap.
        let is_new = self.cluster.status.as_ref().is_none_or(|status| status.bootstrapped_at.is_none());
        if is_new && spec.bootstrap.as_ref().is_some_and(|bootstrap| !bootstrap.backup.copy) {
            settings.insert("node.awaits_restore".to_owned(), "true".to_owned());
        }
        // Upgrade from 0.26.0: in clusters of earlier versions, `kubectl dtkv` operates by its address, even under
        // enforced rules. All versions with TLS know this setting.
        if self.tls().is_some() && !spec.is_secure_by_default() {
            settings.entry("access.loopback_operates".to_owned()).or_insert_with(|| "true".to_owned());
        }
        config(&settings, spec.external.is_some(), self.is_ipv6)
    }

    fn owners(&self) -> Option<Vec<OwnerReference>> {
        self.cluster.controller_owner_ref(&()).map(|owner| vec![owner])
    }

    fn metadata(&self, name: String, labels: BTreeMap<String, String>) -> ObjectMeta {
        ObjectMeta {
            name: Some(name),
            namespace: Some(self.namespace.clone()),
            labels: Some(labels),
            owner_references: self.owners(),
            ..ObjectMeta::default()
        }
    }
}

fn port((name, number): (&str, u16)) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number.into(),
        target_port: Some(IntOrString::String(name.to_owned())),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}

/// A value as one line, for hashes.
fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// A hash as 16 hex digits.
fn hash(bytes: &[u8]) -> String {
    format!("{:032x}", xxh3_128(bytes)).split_off(16)
}

/// The configuration file of all nodes. Settings that differ between nodes are environment variables.
fn config(settings: &BTreeMap<String, String>, is_external: bool, is_ipv6: bool) -> String {
    // `[::]` serves both IP families, but not every machine has IPv6.
    let host = if is_ipv6 { "[::]" } else { "0.0.0.0" };
    let any = |port: u16| format!("{host}:{port}");
    let own = [
        ("node.data_dir", pod::DATA_DIR.to_owned()),
        ("listen.peer", any(names::PORT_PEER)),
        ("listen.client", any(names::PORT_CLIENT)),
        ("listen.http", any(names::PORT_HTTP)),
        ("listen.insecure_plaintext", "true".to_owned()),
    ];
    // Shorter than the grace period of the pod, so that time is left to close files.
    let mut all = BTreeMap::from([("node.handover_timeout_ms".to_owned(), "60000".to_owned())]);
    all.extend(settings.clone());
    all.extend(own.map(|(name, value)| (name.to_owned(), value)));
    if is_external {
        all.insert("listen.external".to_owned(), any(names::PORT_EXTERNAL));
    }
    let mut text = String::from("# Made by dtkv-operator of spec.settings; changes made here are lost.\n");
    let mut current = "";
    for (name, value) in &all {
        let (section, key) = name.split_once('.').unwrap_or(("", name));
        if section != current {
            text.push_str(&format!("\n[{section}]\n"));
            current = section;
        }
        // Nodes accept strings for all settings, and strings look the same in TOML and JSON.
        text.push_str(&format!("{key} = {}\n", Value::String(value.clone())));
    }
    text
}
