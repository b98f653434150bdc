//! Creating a cluster, and adding nodes to it.

use super::report::{Confirmation, InitTable};
use super::{admin_for_changes, check_all, cluster_id, external, loss};
use crate::args::ClusterCommand;
use crate::context::Context;
use crate::output::nodes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, Catalog, ClusterInit, InitProgress, NodeAdmin, NodeInfo};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{IdentityResponse, NodeAddress};
use futures::TryFutureExt;
use futures::future::join_all;
use serde_json::json;

pub async fn cluster(context: &Context, command: ClusterCommand) -> Result<Exit, CommandError> {
    match command {
        ClusterCommand::Rebalance(args) => super::rebalance::rebalance(context, &args).await,
        ClusterCommand::Init { groups, replicas, cluster_id } => {
            init(context, groups, replicas, cluster_id).await
        }
        ClusterCommand::AddNodes { addresses } => add_nodes(context, addresses).await,
        ClusterCommand::AcceptLoss { confirm, without, only, give_up } => {
            loss::accept(context, confirm, &without, &only, &give_up).await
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
    let admin = admin_for_changes(context).with_default_count(replicas.is_none());
    let replicas = replicas.map_or(context.settings.endpoints.len().min(3), |replicas| replicas as usize);
    let plan = ClusterInit {
        endpoints: context.settings.endpoints.clone(),
        cluster_id,
        ready_timeout: context.settings.change_timeout,
        ..ClusterInit::new(groups, replicas)
    };
    let mut ready = 0;
    let mut report = admin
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
    if groups == 0 {
        let unfinished = |error: Error| {
            error.after("the nodes have joined, but the catalog is not ready; repeat the command")
        };
        report.created |= create_catalog(&admin_for_changes(context)).await.map_err(unfinished)?;
    }
    context.print(&InitTable(&report))?;
    Ok(Exit::Done)
}

/// Creates or completes the catalog of a cluster that has no other group, and returns whether the catalog is new.
/// Creating the catalog needs all nodes, whereas creating keyspaces later needs only a majority.
async fn create_catalog(admin: &Admin) -> Result<bool, Error> {
    let groups = admin.groups().await?.groups;
    if groups.iter().any(|group| group.group_id != CATALOG_GROUP) {
        return Ok(false);
    }
    Catalog::open_or_create(admin).await?;
    Ok(groups.is_empty())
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
    let admin = admin_for_changes(context);
    let cluster_id = cluster_id(&admin).await?;
    let (removed, old): (Vec<_>, Vec<_>) = admin.nodes().await?.into_iter().partition(|node| node.tombstone);
    let removed: Vec<u64> = removed.iter().map(|node| node.address.node_id).collect();
    let mut all: Vec<NodeAddress> = old.iter().map(|node| node.address.clone()).collect();
    let mut new = Vec::new();
    for address in &addresses {
        let identity =
            admin.node(address.as_str()).identity().await.map_err(|e| CommandError::from(e).at(address))?;
        check_new(address, &identity, &cluster_id, &removed)?;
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
    let joins = addresses.iter().zip(&new).map(|(address, node)| {
        join(admin.node(address.as_str()).expecting(node.node_id), &cluster_id, &all, &removed)
            .map_err(move |error| error.context(format!("n{}", node.node_id)))
    });
    check_all(join_all(joins).await, "only some of the nodes have joined; repeat the command")?;
    let ids: Vec<u64> = new.iter().map(|node| node.node_id).collect();
    let text = format!("{} joined cluster {cluster_id}", nodes(&ids));
    let (answering, silent): (Vec<_>, Vec<_>) = old.iter().partition(|node| node.identity.is_ok());
    for NodeInfo { address, .. } in answering {
        admin.node(address.client_address.as_str()).add_nodes(new.clone()).await.map_err(|error| {
            CommandError::after(
                &error,
                format!("{text}, but n{} does not know that; repeat the command", address.node_id),
            )
        })?;
    }
    admin.share_groups().await;
    let silent: Vec<u64> = silent.iter().map(|node| node.address.node_id).collect();
    context.print(&Confirmation::new(
        text,
        json!({ "cluster_id": cluster_id, "nodes": ids, "silent": silent }),
    ))?;
    for id in silent {
        eprintln!(
            "dtkv: note: n{id} does not answer; if it comes back, repeat the command to tell it of the new nodes"
        );
    }
    Ok(Exit::Done)
}

fn check_new(
    address: &str,
    node: &IdentityResponse,
    cluster_id: &str,
    removed: &[u64],
) -> Result<(), CommandError> {
    let why = if removed.contains(&node.node_id) {
        format!("has the node id {}, which was removed for good", node.node_id)
    } else if !node.cluster_id.is_empty() && node.cluster_id != cluster_id {
        format!("belongs to cluster {}", node.cluster_id)
    } else {
        return Ok(());
    };
    Err(CommandError::refused(format!(
        "{address} {why}; start it with a new id and an empty data directory; nothing was changed"
    )))
}

/// Joins a node to the cluster, and gives it the tombstones of the removed nodes, so that it refuses them too.
async fn join(node: NodeAdmin, cluster_id: &str, all: &[NodeAddress], removed: &[u64]) -> Result<(), Error> {
    node.join_cluster(cluster_id, all.to_vec()).await?;
    for id in removed {
        match node.tombstone(*id).await {
            // The node had joined earlier, and shares a group with the removed node.
            Err(error) if error.reason() == Reason::Precondition => {}
            outcome => outcome.map_err(|error| error.after("it has joined; repeat the command"))?,
        }
    }
    Ok(())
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
