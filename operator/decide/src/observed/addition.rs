//! Why the operator has added a node. The record is in annotations of the node's object, so it survives the loss of the
//! status.

/// The record of one added node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addition {
    pub reason: AddedFor,
    /// The number of nodes that `spec.autoscale` kept from then on. The record of the newest node counts.
    pub autoscaled_nodes: u32,
    /// The node may have joined the cluster, and so may have served.
    pub has_joined: bool,
}

/// Why a node was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddedFor {
    /// `spec.nodes` asked for another node.
    Specification,
    /// To replace a lost node.
    Replacement,
    /// To replace a node with another storage class.
    StorageClass,
    /// A required zone had no node.
    Zone,
    /// The other nodes were getting full.
    Headroom,
    /// The restore of the cluster's initial backup needed another node.
    Restore,
}
