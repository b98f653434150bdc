//! Access for clients outside the Kubernetes cluster.

use kube::KubeSchema;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Placeholder for the name of the node, in [`External::host_template`] and in annotations.
const NODE: &str = "{node}";

/// How clients outside reach a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExternalType {
    /// On a port that is open on every machine.
    NodePort,
    /// Through a load balancer for each node.
    LoadBalancer,
}

impl ExternalType {
    /// The value for a Service's `spec.type`.
    pub fn as_str(self) -> &'static str {
        match self {
            ExternalType::NodePort => "NodePort",
            ExternalType::LoadBalancer => "LoadBalancer",
        }
    }
}

/// Which machines accept connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    /// All. A machine without the node forwards the connection.
    #[default]
    Cluster,
    /// Only the machine that runs the node. The node sees the addresses of its clients.
    Local,
}

impl TrafficPolicy {
    /// The value for a Service's `spec.externalTrafficPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            TrafficPolicy::Cluster => "Cluster",
            TrafficPolicy::Local => "Local",
        }
    }
}

/// Access for clients outside the Kubernetes cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = host_template(), validation = load_balancer_fields())]
#[serde(rename_all = "camelCase")]
pub struct External {
    /// NodePort: each node gets a port that is open on every machine. LoadBalancer: each node gets a load balancer.
    #[serde(rename = "type")]
    pub type_: ExternalType,
    /// Host names that clients use, like "{node}.kv.example.com". {node} is replaced by the name of the node, like
    /// orders-1; in the address for the first connection, by the name of the cluster. Defaults to the address of the
    /// load balancer or of the node's machine.
    #[schemars(length(min = 1, max = 200))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_template: Option<String>,
    /// LoadBalancer: port of the load balancers, 9332 by default. NodePort: port on every machine for the first
    /// connection, chosen by Kubernetes by default.
    #[schemars(with = "Option<i32>", range(min = 1, max = 65535))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// Annotations of the Services, for external-dns or the cloud provider. {node} is replaced as in hostTemplate.
    #[schemars(extend("maxProperties" = 32))]
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Which machines accept connections. Cluster: all. Local: only the machine that runs the node, which then sees the
    /// addresses of its clients.
    #[serde(default)]
    pub traffic_policy: TrafficPolicy,
    /// Class of the load balancers. Immutable while they exist.
    #[schemars(length(min = 1, max = 253))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_balancer_class: Option<String>,
    /// Networks that the load balancers accept clients from, like 192.0.2.0/24. Empty: all.
    #[schemars(length(max = 64))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub load_balancer_source_ranges: Vec<String>,
}

impl External {
    /// Access of this type with all defaults.
    pub fn new(type_: ExternalType) -> External {
        External {
            type_,
            host_template: None,
            port: None,
            annotations: BTreeMap::new(),
            traffic_policy: TrafficPolicy::default(),
            load_balancer_class: None,
            load_balancer_source_ranges: Vec::new(),
        }
    }

    /// The host name for a node or cluster of this name.
    pub fn host(&self, name: &str) -> Option<String> {
        self.host_template.as_ref().map(|template| template.replace(NODE, name))
    }

    /// The annotations of the Service for a node or cluster of this name.
    pub fn annotations(&self, name: &str) -> BTreeMap<String, String> {
        self.annotations.iter().map(|(key, value)| (key.clone(), value.replace(NODE, name))).collect()
    }
}

/// Addresses for clients outside the Kubernetes cluster.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalStatus {
    /// Addresses for the first connection, as host:port, at most 3. One is enough: clients learn the others from the
    /// node.
    #[schemars(length(max = 3))]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<String>,
    /// What is still missing, if anything.
    #[schemars(length(max = 512))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_for: Option<String>,
}

/// Requires `{node}` in the template, because each node needs its own host name.
fn host_template() -> Rule {
    Rule::new(
        "!has(self.hostTemplate) || \
         self.hostTemplate.matches('^([a-z0-9][a-z0-9.-]*)?[{]node[}]([a-z0-9.-]*[a-z0-9])?$')",
    )
    .message(
        "spec.external.hostTemplate must be a host name that contains {node}, like {node}.kv.example.com",
    )
    .field_path(".hostTemplate")
}

/// Allows the load balancer fields only with that type, because NodePort Services have neither.
fn load_balancer_fields() -> Rule {
    Rule::new(
        "self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) && \
         (!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0))",
    )
    .message("spec.external.loadBalancerClass and loadBalancerSourceRanges require type: LoadBalancer")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_node_goes_into_hosts_and_annotations() {
        let mut external = External::new(ExternalType::LoadBalancer);
        assert_eq!(external.host("orders-1"), None);
        external.host_template = Some("{node}.kv.example.com".to_owned());
        external.annotations =
            BTreeMap::from([("dns/hostname".to_owned(), "{node}.kv.example.com".to_owned())]);
        assert_eq!(external.host("orders-1").as_deref(), Some("orders-1.kv.example.com"));
        assert_eq!(external.annotations("orders")["dns/hostname"], "orders.kv.example.com");
    }
}
