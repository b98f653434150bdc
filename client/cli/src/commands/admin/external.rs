//! The addresses of nodes for clients outside the nodes' network.

use super::report::Confirmation;
use super::{admin_for_changes, check_all};
use crate::context::Context;
use crate::output::count;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, NodeInfo};
use dtkv_client::v1::ExternalAddress;
use futures::future::join_all;
use serde_json::{Map, Value, json};

/// Shows the addresses. One node is enough, because all have the same.
pub async fn show(context: &Context) -> Result<Exit, CommandError> {
    let admin = context.admin();
    let mut last = CommandError::failed("no node belongs to this cluster");
    for node in nodes(&admin).await? {
        match admin.node(node.address.client_address).list_external_addresses().await {
            Ok(known) => {
                context.print(&listed(&known.addresses))?;
                return Ok(Exit::Done);
            }
            Err(error) => last = CommandError::from(error).at(format!("n{}", node.address.node_id)),
        }
    }
    Err(last)
}

/// Sets the addresses on every node, because each node returns the addresses of all.
pub async fn set(context: &Context, addresses: Vec<(u64, String)>) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    let nodes = nodes(&admin).await?;
    let known: Vec<u64> = nodes.iter().map(|node| node.address.node_id).collect();
    if let Some((unknown_id, _)) = addresses.iter().find(|(id, _)| !known.contains(id)) {
        let known = crate::output::nodes(&known);
        return Err(CommandError::usage(format!(
            "n{unknown_id} is not a node of this cluster; its nodes are {known}"
        )));
    }
    let wanted: Vec<ExternalAddress> =
        addresses.into_iter().map(|(node_id, address)| ExternalAddress { node_id, address }).collect();
    let admin = &admin;
    let wanted = &wanted;
    let sent = join_all(nodes.iter().map(|node| async move {
        let at = |error: &Error| error.context(format!("n{}", node.address.node_id));
        node.identity.as_ref().map_err(at)?;
        let set = admin.node(&*node.address.client_address).set_external_addresses(wanted.clone()).await;
        set.map(drop).map_err(|error| at(&error))
    }));
    check_all(sent.await, "only some nodes have the new addresses; repeat the command")?;
    let text = match wanted.len() {
        0 => format!("external addresses removed from {}", count(nodes.len(), "node")),
        some => {
            format!("external addresses of {} set on {}", count(some, "node"), count(nodes.len(), "node"))
        }
    };
    context.print(&Confirmation::new(text, by_node(wanted)))?;
    Ok(Exit::Done)
}

async fn nodes(admin: &Admin) -> Result<Vec<NodeInfo>, CommandError> {
    Ok(admin.nodes().await?.into_iter().filter(|node| !node.tombstone).collect())
}

fn listed(addresses: &[ExternalAddress]) -> Confirmation {
    let line = |one: &ExternalAddress| format!("n{} {}", one.node_id, one.address);
    let lines: Vec<String> = addresses.iter().map(line).collect();
    let text = if lines.is_empty() { "there are no external addresses".to_owned() } else { lines.join("\n") };
    Confirmation::new(text, by_node(addresses))
}

fn by_node(addresses: &[ExternalAddress]) -> Value {
    let entry = |one: &ExternalAddress| (one.node_id.to_string(), Value::from(one.address.clone()));
    json!({ "external_addresses": addresses.iter().map(entry).collect::<Map<_, _>>() })
}
