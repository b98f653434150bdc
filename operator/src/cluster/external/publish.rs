//! Sends the external addresses of all nodes to every node.

use super::super::objects::Objects;
use super::super::observe::addresses;
use crate::context::Context;
use dtkv_client::v1::ExternalAddress;
use dtkv_operator_decide::observed::{Cluster, NodeId};
use futures::{StreamExt, stream};

/// Maximum number of nodes that are called concurrently.
const CONCURRENCY_MAX: usize = 64;

/// Compares each node's list of external addresses with the desired one, and corrects it. A node where that fails is
/// reported in `missing`, and the next reconcile tries again.
pub async fn publish(
    context: &Context,
    objects: &mut Objects,
    observed: &Cluster,
    epoch: &Result<u64, String>,
) {
    if !objects.external.is_there {
        return;
    }
    let wanted: Vec<ExternalAddress> = objects
        .external
        .nodes
        .iter()
        .map(|(node_id, address)| ExternalAddress { node_id: *node_id, address: address.clone() })
        .collect();
    let uid = objects.uid();
    let cluster_id = &observed.identity.cluster_id;
    // Skips nodes that have not joined this cluster.
    let is_ours = |id: &NodeId| {
        let store = observed.nodes.get(id).and_then(|node| node.store.answer());
        store.is_some_and(|store| store.cluster_id.is_some() && store.cluster_id == *cluster_id)
    };
    let asked: Vec<_> = addresses(objects)
        .into_iter()
        .filter(|(id, _)| is_ours(id))
        .map(|(id, address)| {
            let wanted = &wanted;
            async move { (id, correct(context, uid, id, &address, wanted, epoch).await) }
        })
        .collect();
    let outcomes: Vec<(NodeId, Result<(), String>)> =
        stream::iter(asked).buffer_unordered(CONCURRENCY_MAX).collect().await;
    let mut behind: Vec<NodeId> = Vec::new();
    for (id, outcome) in outcomes {
        if let Err(why) = outcome {
            tracing::debug!(cluster = observed.name, node = id, why, "cannot update the external addresses");
            behind.push(id);
        }
    }
    if !behind.is_empty() {
        behind.sort_unstable();
        let ids: Vec<String> = behind.iter().map(NodeId::to_string).collect();
        objects.external.missing.push(format!("nodes without the external addresses: {}", ids.join(", ")));
    }
}

async fn correct(
    context: &Context,
    uid: &str,
    id: NodeId,
    address: &str,
    wanted: &[ExternalAddress],
    epoch: &Result<u64, String>,
) -> Result<(), String> {
    let stores = &context.stores;
    let text = |error: dtkv_client::Error| error.to_string();
    let node = stores.node(uid, id, address, None).map_err(text)?;
    let known = stores.count("ListExternalAddresses", node.list_external_addresses()).await.map_err(text)?;
    if known.addresses == wanted {
        return Ok(());
    }
    let epoch = epoch.as_ref().map_err(String::clone)?;
    let node = stores.node(uid, id, address, Some(*epoch)).map_err(text)?;
    let call = node.set_external_addresses(wanted.to_vec());
    stores.count("SetExternalAddresses", call).await.map(drop).map_err(text)
}
