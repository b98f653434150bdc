//! The clients of a port. Responses contain the node addresses that these clients can reach.

use crate::service::Service;
use dtkv_contract::v1::NodeAddress;
use dtkv_node_base::ids::NodeId;
use std::sync::Arc;

/// The clients of one port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Clients that reach the addresses that the nodes advertise.
    Inner,
    /// Clients that reach only the external addresses.
    External,
}

impl Service {
    /// A handle to this service for a port whose clients reach only external addresses.
    pub fn for_clients_outside(&self) -> Service {
        Service(Arc::clone(&self.0), Audience::External)
    }

    /// The address of a node for the clients of this port. It stays empty if there is none that they can
    /// reach.
    pub(crate) fn as_reached(&self, address: NodeAddress) -> NodeAddress {
        match self.1 {
            Audience::Inner => address,
            Audience::External => NodeAddress {
                client_address: self.0.store.external_address(NodeId(address.node_id)).unwrap_or_default(),
                ..address
            },
        }
    }

    /// Administrators add nodes with the addresses that they see. External addresses must not replace the
    /// inner ones, which nodes learn from each other anyway.
    pub(crate) fn keep_inner_addresses(&self, nodes: &mut [NodeAddress]) {
        if self.1 == Audience::External {
            nodes.iter_mut().for_each(|node| node.client_address.clear());
        }
    }
}
