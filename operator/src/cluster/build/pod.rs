//! Builds the pod of a node.

use super::{Blueprint, tolerations};
use dtkv_crds::{DtKvNode, Placement, names};
use dtkv_operator_decide::observed::NodeId;
use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, HTTPGetAction,
    KeyToPath, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm,
    PersistentVolumeClaimVolumeSource, Pod, PodAffinityTerm, PodAntiAffinity, PodSecurityContext, PodSpec,
    Probe, SeccompProfile, SecurityContext, Volume, VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource;
use serde_json::{Map, Value, json};

pub(super) const DATA_DIR: &str = "/var/lib/dtkv/data";
/// The root of a file system may have other entries (`lost+found`), so the data is one level below.
const MOUNT_DIR: &str = names::VOLUME_DATA.1;
const CONFIG_DIR: &str = names::VOLUME_CONFIG.1;
const CONFIG_FILE: &str = "dtkv.toml";
const BINARY: &str = "/usr/bin/dtkv-node";
/// User and group id of the node's image.
pub const USER: i64 = 65_532;
/// Time for a node to transfer its leaderships and close its files.
const GRACE_SECONDS: i64 = 120;

impl Blueprint<'_> {
    /// The pod of a node. It is JSON, because the user's template may have fields that our version of the API types
    /// lacks.
    pub fn pod(&self, object: &DtKvNode) -> Value {
        let node = object.spec.node_id;
        let extra = &self.cluster.spec.pod_template.metadata;
        let mut labels = extra.labels.clone();
        labels.extend(names::node_labels(&self.name, node));
        let mut annotations = extra.annotations.clone();
        annotations.insert(names::ANNOTATION_REVISION.to_owned(), self.revision());
        let metadata = ObjectMeta {
            name: Some(names::node(&self.name, node)),
            namespace: Some(self.namespace.clone()),
            labels: Some(labels),
            annotations: Some(annotations),
            owner_references: object.controller_owner_ref(&()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        };
        let spec = self.pod_spec(node, object.spec.zone.as_deref());
        // Validation has already refused a template that cannot be merged.
        let laid = self.template().and_then(|over| dtkv_crds::overlay(&spec, over).ok());
        let mut pod = json!(Pod { metadata, spec: Some(spec), status: None });
        if let Some(laid) = laid {
            pod["spec"] = laid.spec;
        }
        pod
    }

    /// The pod of a node as it would be with `placement` in the specification, including the revision.
    pub fn pod_with_placement(&self, object: &DtKvNode, placement: &Placement) -> Value {
        let mut cluster = self.cluster.clone();
        cluster.spec.placement = placement.clone();
        let blueprint = Blueprint { cluster: &cluster, ..self.clone() };
        blueprint.pod(object)
    }

    /// The first field of the user's template that our version of the API types lacks.
    pub fn unknown_field(&self) -> Option<String> {
        dtkv_crds::overlay(&PodSpec::default(), self.template()?).ok()?.unknown
    }

    /// The user's additions to the specification of pods.
    pub(super) fn template(&self) -> Option<&Map<String, Value>> {
        self.cluster.spec.pod_template.spec.as_ref()
    }

    fn pod_spec(&self, node: NodeId, zone: Option<&str>) -> PodSpec {
        let spec = &self.cluster.spec;
        let placement = &spec.placement;
        PodSpec {
            hostname: Some(names::node(&self.name, node)),
            subdomain: Some(names::peers_service(&self.name)),
            containers: vec![self.container(node)],
            volumes: Some(self.volumes(node).into_iter().chain(self.tls_volume(node)).collect()),
            affinity: Some(self.affinity(zone)),
            node_selector: Some(self.node_selector()),
            topology_spread_constraints: self.spread(zone),
            tolerations: Some(tolerations::all(&placement.tolerations)),
            priority_class_name: placement.priority_class_name.clone(),
            image_pull_secrets: some_unless_empty(spec.image_pull_secrets.clone(), Vec::is_empty),
            security_context: Some(pod_security(self.are_users_assigned)),
            termination_grace_period_seconds: Some(GRACE_SECONDS),
            restart_policy: Some("Always".to_owned()),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            ..PodSpec::default()
        }
    }

    fn container(&self, node: NodeId) -> Container {
        let spec = &self.cluster.spec;
        let mut ports =
            vec![("peer", names::PORT_PEER), ("client", names::PORT_CLIENT), ("http", names::PORT_HTTP)];
        ports.extend(spec.external.is_some().then_some(("external", names::PORT_EXTERNAL)));
        let name = &self.name;
        let namespace = &self.namespace;
        let environment = [
            ("DTKV_NODE_ID", node.to_string()),
            ("DTKV_LISTEN_ADVERTISED_PEER", names::peer_address(name, namespace, node)),
            ("DTKV_LISTEN_ADVERTISED_CLIENT", names::client_address(name, namespace, node)),
        ];
        let mut mounts = vec![
            mount(names::VOLUME_DATA.0, MOUNT_DIR, false),
            mount(names::VOLUME_CONFIG.0, CONFIG_DIR, true),
        ];
        mounts.extend(self.tls().map(|_| mount(names::VOLUME_TLS.0, names::VOLUME_TLS.1, true)));
        Container {
            name: names::CONTAINER_NODE.to_owned(),
            image: Some(self.image.clone()),
            image_pull_policy: Some(spec.image_pull_policy.as_str().to_owned()),
            command: Some(vec![BINARY.to_owned()]),
            args: Some(vec!["run".to_owned(), "--config".to_owned(), format!("{CONFIG_DIR}/{CONFIG_FILE}")]),
            env: Some(environment.into_iter().chain(self.tls_environment()).map(variable).collect()),
            ports: Some(ports.into_iter().map(container_port).collect()),
            resources: self.resources(),
            volume_mounts: Some(mounts),
            security_context: Some(container_security()),
            // Allow an hour for startup, because the node serves this port only after crash recovery.
            startup_probe: Some(probe("/healthz", 2, 1_800)),
            liveness_probe: Some(probe("/healthz", 10, 6)),
            // `joined`: the disruption budget must not count a pod that returns with an empty disk. `serving`: the
            // Service must keep the pods of a stopped shard. Nodes up to 0.24.0 ignore the query.
            readiness_probe: Some(probe("/readyz?joined&serving", 2, 2)),
            termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
            ..Container::default()
        }
    }

    fn volumes(&self, node: NodeId) -> Vec<Volume> {
        let claim = PersistentVolumeClaimVolumeSource {
            claim_name: names::volume(&self.name, node),
            ..PersistentVolumeClaimVolumeSource::default()
        };
        let file = KeyToPath { key: self.config_key(), path: CONFIG_FILE.to_owned(), mode: None };
        let config = ConfigMapVolumeSource {
            name: names::config(&self.name),
            items: Some(vec![file]),
            ..ConfigMapVolumeSource::default()
        };
        vec![
            Volume { name: "data".to_owned(), persistent_volume_claim: Some(claim), ..Volume::default() },
            Volume { name: "config".to_owned(), config_map: Some(config), ..Volume::default() },
        ]
    }

    /// The user's affinity, the zone of the node, and a preference for separate machines.
    fn affinity(&self, zone: Option<&str>) -> Affinity {
        let placement = &self.cluster.spec.placement;
        let mut affinity = placement.affinity.clone().unwrap_or_default();
        if let Some(zone) = zone {
            let in_zone = NodeSelectorRequirement {
                key: placement.topology_key.clone(),
                operator: "In".to_owned(),
                values: Some(vec![zone.to_owned()]),
            };
            pin(affinity.node_affinity.get_or_insert_default(), &in_zone);
        }
        let apart = WeightedPodAffinityTerm { weight: 100, pod_affinity_term: self.same_machine() };
        let anti: &mut PodAntiAffinity = affinity.pod_anti_affinity.get_or_insert_default();
        anti.preferred_during_scheduling_ignored_during_execution.get_or_insert_default().push(apart);
        affinity
    }

    fn same_machine(&self) -> PodAffinityTerm {
        let selector = LabelSelector {
            match_labels: Some(names::node_selector(&self.name)),
            ..LabelSelector::default()
        };
        PodAffinityTerm {
            label_selector: Some(selector),
            topology_key: "kubernetes.io/hostname".to_owned(),
            ..PodAffinityTerm::default()
        }
    }
}

/// The key of the configuration that a pod uses.
pub fn config_key_of(pod: &Pod) -> Option<&str> {
    let volumes = pod.spec.as_ref()?.volumes.as_ref()?;
    let config = volumes.iter().find(|volume| volume.name == "config")?.config_map.as_ref()?;
    Some(config.items.as_ref()?.first()?.key.as_str())
}

/// Adds a requirement to a node affinity. Terms are ORed, so it goes into every term.
fn pin(affinity: &mut NodeAffinity, requirement: &NodeSelectorRequirement) {
    let required: &mut NodeSelector =
        affinity.required_during_scheduling_ignored_during_execution.get_or_insert_default();
    if required.node_selector_terms.is_empty() {
        required.node_selector_terms.push(NodeSelectorTerm::default());
    }
    for term in &mut required.node_selector_terms {
        term.match_expressions.get_or_insert_default().push(requirement.clone());
    }
}

fn some_unless_empty<T>(value: T, is_empty: impl Fn(&T) -> bool) -> Option<T> {
    (!is_empty(&value)).then_some(value)
}

fn variable((name, value): (&str, String)) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value), value_from: None }
}

fn container_port((name, port): (&str, u16)) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: port.into(),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

fn mount(name: &str, path: &str, is_read_only: bool) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: is_read_only.then_some(true),
        ..VolumeMount::default()
    }
}

fn probe(path: &str, period_seconds: i32, failures: i32) -> Probe {
    let get = HTTPGetAction {
        path: Some(path.to_owned()),
        port: IntOrString::String("http".to_owned()),
        ..HTTPGetAction::default()
    };
    Probe {
        http_get: Some(get),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(period_seconds.min(5)),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

pub(crate) fn pod_security(are_users_assigned: bool) -> PodSecurityContext {
    let user = (!are_users_assigned).then_some(USER);
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: user,
        run_as_group: user,
        fs_group: user,
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None }),
        ..PodSecurityContext::default()
    }
}

pub(crate) fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        run_as_non_root: Some(true),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
        ..SecurityContext::default()
    }
}
