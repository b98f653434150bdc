//! Access for clients outside the Kubernetes cluster: a Service for each node, a bootstrap Service for the first
//! connection, and their addresses. Every node must know all addresses, so that it can redirect clients.
//!
//! No decision depends on this module. Its work is idempotent and touches nothing that holds data. Nodes refuse
//! addresses from an operator with a stale epoch.

pub mod address;
mod publish;
mod services;

pub use publish::publish;

use super::objects::Objects;
use super::problems::api_server::{ApiRequest, Refusals};
use crate::api::Namespaced;
use crate::machines::Machines;
use address::Addresses;
use dtkv_crds::{DtKvCluster, DtKvNode, ExternalStatus, shortened};
use dtkv_operator_decide::observed::NodeId;
use std::collections::BTreeMap;

/// The first node version with a port for external clients.
const SINCE: (u64, u64) = (0, 4);

/// The current state of external access.
#[derive(Clone, Debug, Default)]
pub struct External {
    /// Addresses for the first connection.
    pub endpoints: Vec<String>,
    /// The address of each node.
    pub nodes: BTreeMap<NodeId, String>,
    /// Messages about anything that is not in place yet.
    pub missing: Vec<String>,
    /// Whether Services may exist.
    pub is_there: bool,
}

impl External {
    /// The result of the last reconcile, from the status.
    pub fn recorded(cluster: &DtKvCluster, nodes: &BTreeMap<NodeId, DtKvNode>) -> External {
        let Some(status) = cluster.status.as_ref().and_then(|status| status.external.clone()) else {
            return External::default();
        };
        let address =
            |(id, node): (&NodeId, &DtKvNode)| Some((*id, node.status.as_ref()?.external_address.clone()?));
        External {
            endpoints: status.endpoints,
            nodes: nodes.iter().filter_map(address).collect(),
            missing: status.waiting_for.into_iter().collect(),
            is_there: true,
        }
    }

    /// The field for the status of the cluster.
    pub fn status(&self) -> Option<ExternalStatus> {
        let missing = Some(shortened(self.missing.join("; "))).filter(|text| !text.is_empty());
        self.is_there.then(|| ExternalStatus { endpoints: self.endpoints.clone(), waiting_for: missing })
    }
}

/// Applies the Services and finds their addresses. After a refusal, which is added to `refusals`, the last known
/// addresses stay.
pub async fn reconcile(
    api: &Namespaced,
    machines: &Machines,
    objects: &mut Objects,
    refusals: &mut Refusals,
) {
    let Some(wanted) = objects.cluster.spec.external.clone() else {
        if objects.external.is_there
            && refusals.attempt(ApiRequest::External, services::remove(api, objects)).await.is_ok()
        {
            objects.external = External::default();
        }
        return;
    };
    let mut found = None;
    let ensured = async {
        let (services, refused) = services::ensure(api, objects, &wanted).await?;
        found = Some(services);
        refused.map_or(Ok(()), Err)
    };
    let outcome = refusals.attempt(ApiRequest::External, ensured).await;
    let addresses = Addresses { wanted: &wanted, objects, machine: &|name| machines.address(name) };
    let mut external = match &found {
        Some(found) => addresses.find(found),
        None => External { missing: Vec::new(), is_there: true, ..objects.external.clone() },
    };
    external.missing.splice(0..0, outcome.err());
    objects.external = external;
}

/// Rejects `spec.external` if the node version is too old for it. An image with its own tag is not checked, because
/// `spec.version` then does not determine what runs.
pub fn spec_errors(cluster: &DtKvCluster, repository: &str) -> Vec<String> {
    let version = &cluster.spec.version;
    let is_tag = cluster.spec.image(repository).ends_with(&format!(":{version}"));
    let mut parts = version.split('.').map(|part| part.parse::<u64>().ok());
    let is_older = match (parts.next().flatten(), parts.next().flatten()) {
        (Some(major), Some(minor)) => (major, minor) < SINCE,
        _ => false,
    };
    if cluster.spec.external.is_none() || !is_tag || !is_older {
        return Vec::new();
    }
    let (major, minor) = SINCE;
    vec![format!(
        "external requires version {major}.{minor}.0 or later, but the version is {version}: upgrade the nodes first"
    )]
}

#[cfg(test)]
mod tests;
