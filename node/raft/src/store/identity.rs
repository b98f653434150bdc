//! The permanent identity of this node.

use crate::store::StoreError;
use crate::store::records;
use dtkv_contract::v1;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::storage_v1 as pb;
use dtkv_node_engine::Engine;
use prost::Message;

/// The identity on disk.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    /// Empty until the node joins a cluster.
    pub cluster_id: String,
    pub node_id: NodeId,
    /// New for every empty disk, so that peers notice when a node has lost its data.
    pub incarnation: String,
    /// The highest operator epoch seen.
    pub operator_epoch: u64,
    /// Whether the node accepts no new replicas.
    pub draining: bool,
    /// What the node knows about backups.
    pub backups: pb::Backups,
    /// How far the restore of the cluster has come.
    pub restore: v1::RestoreState,
    /// The access configuration that the other nodes have last reported.
    pub access: pb::KnownAccess,
    /// The groups of the cluster, by id.
    pub known_groups: Vec<pb::KnownGroup>,
}

/// Reads the identity, or creates one if the disk is empty. It is durable on return.
///
/// # Errors
/// When the disk belongs to another node than the configured one.
pub async fn load(engine: &Engine, node_id: NodeId) -> Result<NodeIdentity, StoreError> {
    if let Some(record) = records::identity(engine)? {
        let on_disk = NodeId(record.node_id);
        if on_disk != node_id {
            return Err(StoreError::Identity(format!(
                "the data directory belongs to {on_disk}, but the configuration says {node_id}: correct node.id, or \
                 give {node_id} a data directory of its own"
            )));
        }
        return Ok(NodeIdentity {
            cluster_id: record.cluster_id,
            node_id,
            incarnation: record.incarnation,
            operator_epoch: record.operator_epoch,
            draining: record.draining,
            backups: record.backups.unwrap_or_default(),
            restore: v1::RestoreState::decode(&record.restore_state[..]).map_err(std::io::Error::other)?,
            access: record.access.unwrap_or_default(),
            known_groups: record.known_groups,
        });
    }
    let identity = NodeIdentity {
        cluster_id: String::new(),
        node_id,
        incarnation: uuid::Uuid::new_v4().to_string(),
        operator_epoch: 0,
        draining: false,
        backups: pb::Backups::default(),
        restore: v1::RestoreState::default(),
        access: pb::KnownAccess::default(),
        known_groups: Vec::new(),
    };
    save(engine, &identity).await?;
    Ok(identity)
}

/// Writes the identity; durable on return.
///
/// # Errors
/// When the engine fails.
pub async fn save(engine: &Engine, identity: &NodeIdentity) -> std::io::Result<()> {
    let record = pb::Identity {
        cluster_id: identity.cluster_id.clone(),
        node_id: identity.node_id.0,
        incarnation: identity.incarnation.clone(),
        operator_epoch: identity.operator_epoch,
        draining: identity.draining,
        backups: Some(identity.backups.clone()).filter(|known| *known != pb::Backups::default()),
        restore_state: identity.restore.encode_to_vec(),
        guards_loopback: true,
        access: Some(identity.access.clone()),
        known_groups: identity.known_groups.clone(),
    };
    engine.write(vec![records::identity_op(&record)]).await
}
