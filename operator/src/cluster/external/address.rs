//! Finds the addresses for external clients. Pure.

use super::External;
use super::services::Services;
use crate::cluster::objects::Objects;
use dtkv_crds::{External as Wanted, ExternalType, names};
use dtkv_operator_decide::draft;
use dtkv_operator_decide::observed::NodeId;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt;
use std::collections::BTreeMap;

/// Maximum number of addresses for the first connection.
const ENDPOINTS_MAX: usize = 3;

/// The port of the Services.
pub fn port(wanted: &Wanted) -> u16 {
    match wanted.type_ {
        ExternalType::LoadBalancer => wanted.port.unwrap_or(names::PORT_CLIENT),
        // With NodePort, `wanted.port` is the node port, not the Service's own.
        ExternalType::NodePort => names::PORT_CLIENT,
    }
}

/// Derives the external addresses from Services, pods and machines.
pub(super) struct Addresses<'a> {
    pub wanted: &'a Wanted,
    pub objects: &'a Objects,
    /// The address of a machine, if it is known.
    pub machine: &'a dyn Fn(&str) -> Option<String>,
}

impl Addresses<'_> {
    /// The addresses of these Services.
    pub fn find(&self, services: &Services) -> External {
        let mut missing = Vec::new();
        let mut nodes = BTreeMap::new();
        for (id, service) in &services.nodes {
            let found = match self.wanted.type_ {
                ExternalType::LoadBalancer => {
                    self.load_balancer_address(service, &names::node(&self.cluster(), *id), &mut missing)
                }
                ExternalType::NodePort => self.on_machine(*id, service, &mut missing),
            };
            nodes.extend(found.map(|address| (*id, address)));
        }
        let endpoints = match self.wanted.type_ {
            ExternalType::LoadBalancer => self
                .load_balancer_address(&services.first, &self.cluster(), &mut missing)
                .into_iter()
                .collect(),
            ExternalType::NodePort => self.on_machines(&services.first, &nodes),
        };
        missing.extend(self.without_port());
        External { endpoints, nodes, missing, is_there: true }
    }

    /// Reports nodes whose pods were created before `spec.external` was set.
    fn without_port(&self) -> Option<String> {
        let has_port = |pod: &Pod| {
            let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
            let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
            ports.any(|port| port.name.as_deref() == Some("external"))
        };
        let pods = self.objects.pods.iter().filter(|(_, pod)| !has_port(pod));
        let ids: Vec<NodeId> = pods.map(|(id, _)| *id).collect();
        match ids.len() {
            0 => None,
            1 => {
                Some(format!("{} has no port for external clients until its pod restarts", draft::nodes(ids)))
            }
            _ => Some(format!(
                "{} have no port for external clients until their pods restart",
                draft::nodes(ids)
            )),
        }
    }

    fn cluster(&self) -> String {
        self.objects.cluster.name_any()
    }

    /// The address of a load balancer, with the host name for `name` if there is a template.
    fn load_balancer_address(
        &self,
        service: &Service,
        name: &str,
        missing: &mut Vec<String>,
    ) -> Option<String> {
        let ingress = ingress(service);
        if ingress.is_none() {
            missing.push(format!("the load balancer of Service {} has no address yet", service.name_any()));
        }
        let host = self.wanted.host(name).or(ingress)?;
        Some(join(&host, port(self.wanted)))
    }

    /// The address of a node's NodePort Service on the node's machine. A node without a pod keeps its last address.
    fn on_machine(&self, id: NodeId, service: &Service, missing: &mut Vec<String>) -> Option<String> {
        let pod = self.objects.pods.get(&id).and_then(|pod| pod.spec.as_ref());
        let machine = pod.and_then(|spec| spec.node_name.as_deref());
        let host = self.wanted.host(&names::node(&self.cluster(), id));
        let host = host.or_else(|| (self.machine)(machine?));
        let address = host.and_then(|host| Some(join(&host, node_port(service)?)));
        let known = self.objects.external.nodes.get(&id);
        let is_current = |known: &&String| {
            node_port(service)
                .is_some_and(|port| known.rsplit_once(':').is_some_and(|(_, of)| of == port.to_string()))
        };
        let address = address.or_else(|| known.filter(is_current).cloned());
        if address.is_none() {
            missing.push(match machine {
                None => format!("node {id} does not run on any machine yet"),
                Some(machine) => format!(
                    "machine {machine} of node {id} has no known address: let the operator read machines \
                     (rbac.clusterReader of its chart), or set spec.external.hostTemplate"
                ),
            });
        }
        address
    }

    /// The addresses of the bootstrap NodePort Service. Its port is open on every machine, so any machine of a node
    /// will do.
    fn on_machines(&self, service: &Service, nodes: &BTreeMap<NodeId, String>) -> Vec<String> {
        let Some(port) = node_port(service) else { return Vec::new() };
        if let Some(host) = self.wanted.host(&self.cluster()) {
            return vec![join(&host, port)];
        }
        let mut endpoints: Vec<String> = nodes
            .values()
            .filter_map(|address| Some(format!("{}:{port}", address.rsplit_once(':')?.0)))
            .collect();
        endpoints.sort();
        endpoints.dedup();
        endpoints.truncate(ENDPOINTS_MAX);
        endpoints
    }
}

/// The IP address or host name of a load balancer.
fn ingress(service: &Service) -> Option<String> {
    let ingress = service.status.as_ref()?.load_balancer.as_ref()?.ingress.as_ref()?;
    let host = |one: &k8s_openapi::api::core::v1::LoadBalancerIngress| {
        one.ip.clone().or_else(|| one.hostname.clone())
    };
    ingress.iter().filter_map(host).find(|host| !host.is_empty())
}

/// The port of a Service on every machine.
fn node_port(service: &Service) -> Option<u16> {
    let port = service.spec.as_ref()?.ports.as_ref()?.first()?.node_port?;
    u16::try_from(port).ok().filter(|port| *port > 0)
}

fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
