//! `node`: drains a node, evicts its leaders, or removes it for good.

use super::report::Confirmation;
use crate::args::NodeCommand;
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, GiveUp, GroupInfo, NodeInfo};
use futures::future::join_all;
use serde_json::json;
use std::time::Duration;

pub async fn node(context: &Context, command: NodeCommand) -> Result<Exit, CommandError> {
    let admin = context.admin().with_shards();
    let outcome = match command {
        NodeCommand::Remove { ids, give_up, plan } => {
            return super::rebalance::remove(context, ids, &give_up, &plan).await;
        }
        NodeCommand::Drain { id } => draining(&admin, id, true).await?,
        NodeCommand::Undrain { id } => draining(&admin, id, false).await?,
        NodeCommand::EvictLeaders { id, time, stop } => {
            let ttl = if stop { Duration::ZERO } else { time };
            let leaders = admin.node(id).set_leader_eviction(ttl).await?;
            let leads = count(leaders as usize, "group");
            let text = if stop {
                format!("n{id} may lead again; it leads {leads} now")
            } else {
                format!("n{id} will not lead for {} s; it still has to transfer {leads}", ttl.as_secs())
            };
            Confirmation::new(
                text,
                json!({ "node_id": id, "ttl_ms": ttl.as_millis() as u64, "leaders": leaders }),
            )
        }
        NodeCommand::Tombstone { id, give_up, despite_operator: false } => {
            tombstone(&admin, id, &give_up, &[]).await?
        }
        NodeCommand::Tombstone { id, give_up, despite_operator: true } => {
            check_lost(&admin, id, &give_up).await?;
            tombstone(&super::admin_with_operator_epoch(context).await?, id, &give_up, &[]).await?
        }
    };
    context.print(&outcome)?;
    Ok(Exit::Done)
}

async fn draining(admin: &Admin, id: u64, draining: bool) -> Result<Confirmation, CommandError> {
    let replicas = admin.node(id).set_draining(draining).await?;
    let what = if draining { "accepts no new replicas" } else { "accepts new replicas again" };
    let mut text = format!("n{id} {what}; it has {}", count(replicas as usize, "replica"));
    let mut json = json!({ "node_id": id, "draining": draining, "replicas": replicas });
    if draining {
        // The node may be stopped next. Record its groups on the other nodes, so that they report those groups as
        // missing then.
        admin.share_groups().await;
        let mut left = admin.groups().await.map_err(|error| CommandError::after(&error, &text))?.groups;
        left.retain(|group| is_member(group, id) || group.replicas.iter().any(|it| it.node_id == id));
        for group in &left {
            let only = if group.voters == [id] { ", the only copy" } else { "" };
            let line = match group.check_one_generation() {
                Ok(()) => format!("{}: voters {}{only}", group.name(), nodes(&group.voters)),
                Err(rivals) => rivals,
            };
            text += &format!("\n  {line}");
        }
        if !left.is_empty() {
            text += "\nmove these with dtkv cluster rebalance before you stop the node";
        }
        json["groups"] = left.iter().map(|group| group.group_id).collect();
    }
    Ok(Confirmation::new(text, json))
}

fn is_member(group: &GroupInfo, id: u64) -> bool {
    let group = group.current();
    let current = group.replicas.iter().filter(|it| group.leader.is_none_or(|leader| leader == it.node_id));
    let outgoing = current.flat_map(|replica| &replica.outgoing_voters);
    group.voters.iter().chain(&group.learners).chain(outgoing).any(|member| *member == id)
}

/// Checks that a node under an operator is lost, and that the user accepts the loss of groups that only it has. An
/// operator leaves no records of its groups on the nodes, so no survey can rule those out.
async fn check_lost(admin: &Admin, id: u64, given_up: &[GiveUp]) -> Result<(), CommandError> {
    let nodes = admin.nodes().await?;
    let Some(target) = nodes.iter().find(|node| node.address.node_id == id && !node.tombstone) else {
        return Ok(());
    };
    if target.identity.as_ref().is_ok_and(|identity| !identity.cluster_id.is_empty()) {
        return Err(CommandError::refused(format!(
            "n{id} answers, and --despite-operator is only for a lost node; check the id, or let the operator remove it"
        )));
    }
    let mut endangered = admin.endangered_by(&[id]).await?;
    endangered.is_partial = true;
    endangered.check(&[id], given_up).map_err(CommandError::refused)
}

/// Tombstones a node on all others. Fails if one does not answer, because that one would still accept
/// messages of the lost node.
pub(super) async fn tombstone(
    admin: &Admin,
    id: u64,
    given_up: &[GiveUp],
    leaving: &[u64],
) -> Result<Confirmation, CommandError> {
    let (target, mut others): (Vec<NodeInfo>, Vec<NodeInfo>) =
        admin.nodes().await?.into_iter().partition(|node| node.address.node_id == id);
    // Skip the other leaving nodes, which may be lost too.
    others.retain(|node| !node.tombstone && !leaving.contains(&node.address.node_id));
    let Some(target) = target.first() else {
        let known = nodes(&Vec::from_iter(others.iter().map(|node| node.address.node_id)));
        return Err(CommandError::usage(format!(
            "n{id} is not a node of this cluster; its nodes are {known}"
        )));
    };
    if others.is_empty() {
        return Err(CommandError::refused(format!("cannot remove n{id}: there is no other node")));
    }
    let mut groups = admin.groups().await?.groups;
    groups.retain(|group| group.involves(id));
    groups.iter().try_for_each(GroupInfo::check_one_generation).map_err(CommandError::refused)?;
    // Check membership here: each node checks only its own groups, and one tombstone is enough to stop the node.
    if let Some(group) = groups.iter().find(|group| is_member(group, id)) {
        let message =
            format!("n{id} is still a member of {}; move its replicas to other nodes first", group.name());
        return Err(CommandError::refused(message));
    }
    if !target.tombstone {
        admin.endangered_by(&[id]).await?.check(&[id], given_up).map_err(CommandError::refused)?;
    }
    let answers = join_all(others.iter().map(|node| tombstone_at(admin, node, id))).await;
    let done = format!("n{id} is removed for good, but some nodes still accept it; repeat the command");
    super::check_all(answers, &done)?;
    Ok(Confirmation::new(
        format!("n{id} removed for good; {} will refuse it", count(others.len(), "node")),
        json!({ "node_id": id, "told": others.len() }),
    ))
}

async fn tombstone_at(admin: &Admin, node: &NodeInfo, id: u64) -> Result<(), Error> {
    let at = |error: &Error| error.context(format!("n{}", node.address.node_id));
    // Do not wait again for a node that has just failed to answer.
    node.identity.as_ref().map_err(at)?;
    admin.node(node.address.client_address.as_str()).tombstone(id).await.map_err(|error| at(&error))
}
