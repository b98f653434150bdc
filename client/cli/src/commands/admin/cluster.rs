//! Creating a cluster, and adding nodes to it.

use super::report::{Confirmation, InitTable};
use super::{cluster_id, external, loss, patient};
use crate::args::ClusterCommand;
use crate::context::Context;
use crate::output::nodes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, ClusterInit, InitProgress, NodeInfo};
use dtkv_client::v1::NodeAddress;
use futures::future::join_all;
use serde_json::json;

pub async fn cluster(context: &Context, command: ClusterCommand) -> Result<Exit, CommandError> {
    match command {
        ClusterCommand::Init { groups, replicas, cluster_id } => {
            init(context, groups, replicas, cluster_id).await
        }
        ClusterCommand::AddNodes { addresses } => add_nodes(context, addresses).await,
        ClusterCommand::AcceptLoss { confirm, without, only } => {
            loss::accept(context, confirm, &without, &only).await
        }
        ClusterCommand::ExternalAddresses { addresses, clear } => {
            let is_question = addresses.is_empty() && !clear;
            if is_question { external::show(context).await } else { external::set(context, addresses).await }
        }
    }
}

async fn init(
    context: &Context,
    groups: u32,
    replicas: Option<u32>,
    cluster_id: Option<String>,
) -> Result<Exit, CommandError> {
    let replicas = replicas.map_or(context.settings.endpoints.len().min(3), |replicas| replicas as usize);
    let plan = ClusterInit {
        endpoints: context.settings.endpoints.clone(),
        cluster_id,
        ready_timeout: super::STEP_TIMEOUT,
        ..ClusterInit::new(groups, replicas)
    };
    let mut ready = 0;
    let report = patient(context)
        .cluster_init(plan, |step| {
            // Print only changes.
            match &step {
                InitProgress::Ready { ready: now, .. } if *now == ready => return,
                InitProgress::Ready { ready: now, .. } => ready = *now,
                _ => {}
            }
            eprintln!("{}", progress_line(&step));
        })
        .await?;
    context.print(&InitTable(&report))?;
    Ok(Exit::Done)
}

fn progress_line(step: &InitProgress) -> String {
    match step {
        InitProgress::Identified { node_id, address } => format!("{address} is n{node_id}"),
        InitProgress::ClusterId { cluster_id, is_new: true } => format!("the new cluster is {cluster_id}"),
        InitProgress::ClusterId { cluster_id, .. } => format!("continuing with cluster {cluster_id}"),
        InitProgress::Joined { node_id } => format!("n{node_id} joined"),
        InitProgress::Bootstrapped { group_id, created: true } => format!("group {group_id} created"),
        InitProgress::Bootstrapped { group_id, .. } => format!("group {group_id} already exists"),
        InitProgress::Ready { ready, total } => format!("{ready} of {total} groups have a leader"),
    }
}

/// Adds nodes. The new ones get all addresses first, so that they know every node that may call them.
async fn add_nodes(context: &Context, addresses: Vec<String>) -> Result<Exit, CommandError> {
    let admin = patient(context);
    let cluster_id = cluster_id(&admin).await?;
    let old: Vec<_> = admin.nodes().await?.into_iter().filter(|node| !node.tombstone).collect();
    let mut all: Vec<NodeAddress> = old.iter().map(|node| node.address.clone()).collect();
    let mut new = Vec::new();
    for address in &addresses {
        let identity =
            admin.node(address.as_str()).identity().await.map_err(|e| CommandError::from(e).at(address))?;
        let mut node = identity.address.unwrap_or_default();
        node.node_id = identity.node_id;
        if node.client_address.is_empty() {
            node.client_address.clone_from(address);
        }
        if let Some(same) = all
            .iter()
            .find(|other| other.node_id == node.node_id && other.client_address != node.client_address)
        {
            return Err(CommandError::refused(format!(
                "{address} has the node id {}, which the node at {} uses already; start it with another id",
                node.node_id, same.client_address
            )));
        }
        all.retain(|other| other.node_id != node.node_id);
        all.push(node.clone());
        new.push(node);
    }
    for (address, node) in addresses.iter().zip(&new) {
        let joined = admin.node(address.as_str()).join_cluster(&cluster_id, all.clone()).await;
        joined.map_err(|e| CommandError::from(e).at(format!("n{}", node.node_id)))?;
    }
    let informed = join_all(old.iter().map(|node| async {
        let place = format!("n{} does not know the new nodes yet; repeat the command", node.address.node_id);
        introduce(&admin, node, &new).await.map_err(|e| CommandError::from(e).at(place))
    }));
    if let Some(error) = informed.await.into_iter().filter_map(Result::err).max_by_key(|error| error.exit) {
        return Err(error);
    }
    let ids: Vec<u64> = new.iter().map(|node| node.node_id).collect();
    let text = format!("{} joined cluster {cluster_id}", nodes(&ids));
    context.print(&Confirmation::new(text, json!({ "cluster_id": cluster_id, "nodes": ids })))?;
    Ok(Exit::Done)
}

async fn introduce(admin: &Admin, node: &NodeInfo, new: &[NodeAddress]) -> Result<(), Error> {
    // Do not wait again for a node that has just failed to answer.
    node.identity.as_ref().map_err(Error::clone)?;
    admin.node(node.address.client_address.as_str()).add_nodes(new.to_vec()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_shown_as_sentences() {
        let step = InitProgress::Identified { node_id: 2, address: "h:9332".into() };
        assert_eq!(progress_line(&step), "h:9332 is n2");
        let step = InitProgress::Bootstrapped { group_id: 3, created: false };
        assert_eq!(progress_line(&step), "group 3 already exists");
        assert_eq!(progress_line(&InitProgress::Ready { ready: 3, total: 8 }), "3 of 8 groups have a leader");
    }
}
