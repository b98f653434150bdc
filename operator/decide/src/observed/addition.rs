//! What the operator records on the object of each node that it creates. The record outlives the status.

/// The record of one node. Its zone is that of its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addition {
    /// Why it was created.
    pub reason: AddedFor,
    /// The number of nodes that `spec.autoscale` kept from then on. The record of the newest node counts.
    pub autoscaled_nodes: u32,
    /// It may have joined the cluster, and so may have served.
    pub has_joined: bool,
}

/// Why a node was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddedFor {
    /// `spec.nodes` asked for it.
    Specification,
    /// It takes the place of a node that was lost.
    Replacement,
    /// It takes the place of a node with another storage class.
    StorageClass,
    /// A required zone had no node.
    Zone,
    /// The other nodes were getting full.
    Headroom,
    /// The backup that the cluster begins with needed it.
    Restore,
}
