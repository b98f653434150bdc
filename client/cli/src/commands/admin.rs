//! The commands for keyspaces, groups, nodes and the cluster, and `limits`.

mod cluster;
pub mod confirm;
mod digest;
mod external;
mod keyspace;
mod loss;
mod repair;
mod report;
mod revive;
mod set_aside;

pub use cluster::cluster;
pub use digest::digest;
pub use keyspace::keyspace;
pub use set_aside::set_aside;

use crate::args::{GroupCommand, NodeCommand};
use crate::commands::overview::{members, no_group};
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, GroupInfo, GroupsReport, NodeInfo};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::GroupPlacement;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GroupStatus, NodeAddress};
use futures::future::join_all;
use report::{Confirmation, Limits};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// Minimum timeout of changes: they may have to wait for an election or for a learner to catch up.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// How often to retry the removal of a replica, and the pause between attempts.
const CLEAN_UP_ATTEMPTS: u32 = 10;
const CLEAN_UP_PAUSE: Duration = Duration::from_millis(300);

/// An admin client with a longer timeout, for changes. Queries keep the user's timeout. It sees shards too.
pub fn patient(context: &Context) -> Admin {
    context.admin().with_shards().with_change_timeout(step_timeout(context))
}

/// Like [`patient`], with the epoch of the operator, for the repairs that an operator leaves to people.
async fn overruling(context: &Context) -> Result<Admin, Error> {
    let nodes = context.admin().nodes().await?.into_iter().flat_map(|node| node.identity);
    Ok(patient(context).with_epoch(nodes.map(|node| node.operator_epoch).max().unwrap_or(0)))
}

fn step_timeout(context: &Context) -> Duration {
    context.settings.timeout.max(STEP_TIMEOUT)
}

pub async fn group(context: &Context, command: GroupCommand) -> Result<Exit, CommandError> {
    match command {
        GroupCommand::Create { id, members, replicas, leader } => {
            create(context, id, members, replicas, leader).await
        }
        GroupCommand::Members { id } => members(context, id).await,
        GroupCommand::AddLearner { id, node, no_wait } => add_learner(context, id, node, !no_wait).await,
        GroupCommand::Change { id, voters, learners, config_index } => {
            change(context, id, voters, learners, config_index).await
        }
        GroupCommand::Transfer { id, to, pin } => transfer(context, id, to, pin).await,
        GroupCommand::Repair(args) => repair::repair(context, args).await,
        GroupCommand::Revive(args) => revive::revive(context, args).await,
        GroupCommand::Destroy { id, confirm } => destroy(context, id, &confirm).await,
    }
}

async fn create(
    context: &Context,
    id: u32,
    members: Vec<u64>,
    replicas: Option<u32>,
    leader: Option<u64>,
) -> Result<Exit, CommandError> {
    let admin = patient(context);
    let placement = if members.is_empty() {
        let replicas = match replicas {
            Some(replicas) => replicas as usize,
            None => admin.nodes().await?.iter().filter(|node| belongs(node)).count().min(3),
        };
        admin.group_create(id, replicas).await?
    } else {
        create_on(&admin, id, members, leader).await?
    };
    let text = format!("group {id} is ready on {}", nodes(&placement.members));
    context.print(&Confirmation::new(text, json!({ "group_id": id, "members": placement.members })))?;
    Ok(Exit::Done)
}

/// Whether a node belongs to the cluster. A node that does not answer counts, so that a new group does not
/// get too few replicas.
fn belongs(node: &NodeInfo) -> bool {
    !node.tombstone && node.identity.as_ref().map_or(true, |identity| !identity.cluster_id.is_empty())
}

/// Creates a group on the nodes that the user named.
async fn create_on(
    admin: &Admin,
    id: u32,
    mut members: Vec<u64>,
    leader: Option<u64>,
) -> Result<GroupPlacement, CommandError> {
    let preferred_leader = leader.unwrap_or(members[0]);
    members.sort_unstable();
    members.dedup();
    if !members.contains(&preferred_leader) {
        let named = nodes(&members);
        return Err(CommandError::usage(format!(
            "the leader n{preferred_leader} is not one of the members {named}"
        )));
    }
    let cluster_id = cluster_id(admin).await?;
    let placement = GroupPlacement { group_id: id, members, preferred_leader };
    admin.bootstrap_group(&cluster_id, &placement).await?;
    admin.wait_ready(&[id], STEP_TIMEOUT, |_, _| {}).await?;
    Ok(placement)
}

async fn cluster_id(admin: &Admin) -> Result<String, CommandError> {
    let nodes = admin.nodes().await?;
    let mut ids = nodes.into_iter().filter_map(|node| node.identity.ok()).map(|identity| identity.cluster_id);
    ids.find(|id| !id.is_empty())
        .ok_or_else(|| CommandError::failed("no node belongs to a cluster yet; see dtkv cluster init --help"))
}

async fn address(admin: &Admin, id: u64) -> Result<NodeAddress, CommandError> {
    let known = admin.nodes().await?;
    let found = known.iter().find(|node| node.address.node_id == id);
    found.map(|node| node.address.clone()).ok_or_else(|| {
        let ids: Vec<u64> = known.iter().map(|node| node.address.node_id).collect();
        CommandError::usage(format!("n{id} is not a node of this cluster; its nodes are {}", nodes(&ids)))
    })
}

async fn add_learner(context: &Context, id: u32, node: u64, wait: bool) -> Result<Exit, CommandError> {
    let admin = patient(context);
    let address = address(&admin, node).await?;
    let config_index = admin.add_learner(id, address, None, wait).await?;
    let progress = if wait { " and has caught up" } else { "" };
    // Adding a voter changes nothing, so the node need not be a learner.
    let text = format!("n{node} receives the log of group {id}{progress} (config index {config_index})");
    context.print(&Confirmation::new(
        text,
        json!({ "group_id": id, "node_id": node, "config_index": config_index }),
    ))?;
    Ok(Exit::Done)
}

async fn change(
    context: &Context,
    id: u32,
    voters: Vec<u64>,
    learners: Vec<u64>,
    config_index: Option<u64>,
) -> Result<Exit, CommandError> {
    let admin = patient(context);
    // The group may be electing a leader.
    let before = context.admin().with_timeout(step_timeout(context)).group_status(id, true).await?;
    if let Some(successor) = successor(&before, &voters) {
        // Avoids the election that follows when a leader removes itself.
        let answer = admin.clone().with_pin(Duration::ZERO).transfer_leader(id, Some(successor)).await?;
        eprintln!("n{} leaves the group; n{} is the new leader", before.node_id, answer.leader_id);
    }
    let expected = config_index.unwrap_or(before.config_index);
    let index = admin.change_membership(id, expected, voters.clone(), learners.clone()).await?;
    let left = left_behind(&admin, &before, &voters, &learners).await?;
    let leftovers = clean_up(&admin, id, index, &left).await;
    let text = format!(
        "group {id}: voters {}, learners {} (config index {index})",
        nodes(&voters),
        nodes(&learners)
    );
    let messages: Vec<&str> = leftovers.iter().map(|error| error.message.as_str()).collect();
    let json = json!({ "group_id": id, "voters": voters, "learners": learners, "config_index": index,
        "removed": left, "leftovers": messages });
    context.print(&Confirmation::new(text, json))?;
    for message in messages {
        eprintln!("dtkv: note: {message}; repeat the command once it answers");
    }
    Ok(leftovers.iter().map(|error| error.exit).max().unwrap_or(Exit::Done))
}

/// If the leader leaves, the voter that should lead instead: of those that stay, the most up to date.
fn successor(leader: &GroupStatus, voters: &[u64]) -> Option<u64> {
    let stays = |node: &u64| voters.contains(node) && leader.voters.contains(node);
    if stays(&leader.node_id) {
        return None;
    }
    let peers = leader.peers.iter().filter(|peer| stays(&peer.node_id));
    let newest = peers.max_by_key(|peer| peer.match_index).map(|peer| peer.node_id);
    newest.or_else(|| leader.voters.iter().copied().find(|node| stays(node)))
}

/// The nodes that are no longer members: former members, and nodes that still have a replica from an earlier,
/// interrupted change.
async fn left_behind(
    admin: &Admin,
    before: &GroupStatus,
    voters: &[u64],
    learners: &[u64],
) -> Result<Vec<u64>, CommandError> {
    let report = admin.groups().await?;
    let here = report.groups.iter().filter(|group| group.group_id == before.group_id);
    let hosts = here.flat_map(|group| &group.replicas).map(|replica| replica.node_id);
    let members = before.voters.iter().chain(&before.learners).chain(&before.outgoing_voters).copied();
    let all: BTreeSet<u64> = hosts.chain(members).collect();
    Ok(all.into_iter().filter(|node| !voters.contains(node) && !learners.contains(node)).collect())
}

/// Removes the replicas of nodes that are no longer members. Returns an error for each that remains.
async fn clean_up(admin: &Admin, id: u32, config_index: u64, left: &[u64]) -> Vec<CommandError> {
    let removals = left.iter().map(|&node| async move {
        let error = match admin.node(node).identity().await {
            Ok(_) => remove_replica(admin, id, config_index, node).await.err()?.into(),
            // The change has succeeded even if a lost node keeps its replica.
            Err(silent) => CommandError { exit: Exit::Done, message: silent.message().to_string() },
        };
        Some(error.at(format!("could not remove the replica on n{node}")))
    });
    join_all(removals).await.into_iter().flatten().collect()
}

async fn remove_replica(admin: &Admin, id: u32, config_index: u64, node: u64) -> Result<(), Error> {
    let mut attempts = 0;
    loop {
        let removed = admin.node(node).destroy_replica(id, config_index).await;
        // The node may learn of its removal a moment later than the leader.
        let is_early = removed.as_ref().is_err_and(|error| error.reason() == Reason::Precondition);
        if !is_early || attempts == CLEAN_UP_ATTEMPTS {
            return removed.map(drop);
        }
        attempts += 1;
        tokio::time::sleep(CLEAN_UP_PAUSE).await;
    }
}

async fn transfer(
    context: &Context,
    id: u32,
    to: Option<u64>,
    pin: Option<Duration>,
) -> Result<Exit, CommandError> {
    let admin = pin.into_iter().fold(patient(context), Admin::with_pin);
    let answer = admin.transfer_leader(id, to).await?;
    let pinned = dtkv_client::text::pinned(answer.pinned_ms);
    let text = format!("n{} leads group {id} in term {}{pinned}", answer.leader_id, answer.term);
    let json = json!({ "group_id": id, "leader": answer.leader_id, "term": answer.term,
        "pinned_ms": answer.pinned_ms });
    context.print(&Confirmation::new(text, json))?;
    Ok(Exit::Done)
}

async fn destroy(context: &Context, id: u32, confirm: &str) -> Result<Exit, CommandError> {
    let admin = patient(context);
    let cluster_id = cluster_id(&admin).await?;
    if confirm != cluster_id {
        return Err(CommandError::usage(format!(
            "--confirm names {confirm}, but this is cluster {cluster_id}; nothing was destroyed"
        )));
    }
    // Only a shard that has outlived its keyspace can be destroyed, and no operator removes that.
    let is_shard = id > CATALOG_GROUP
        && admin.groups().await?.groups.iter().any(|group| group.group_id == id && !group.is_numbered());
    let admin = if is_shard { overruling(context).await? } else { admin };
    let replicas = admin.group_destroy(id).await?;
    if replicas == 0 {
        // All nodes have answered, so the group does not exist.
        return Err(no_group(id, &GroupsReport::default()));
    }
    let text = format!("group {id} destroyed ({})", count(replicas, "replica"));
    context.print(&Confirmation::new(text, json!({ "group_id": id, "replicas": replicas })))?;
    Ok(Exit::Done)
}

pub async fn node(context: &Context, command: NodeCommand) -> Result<Exit, CommandError> {
    let admin = context.admin().with_shards();
    let outcome = match command {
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
        NodeCommand::Tombstone { id } => tombstone(&admin, id).await?,
    };
    context.print(&outcome)?;
    Ok(Exit::Done)
}

async fn draining(admin: &Admin, id: u64, draining: bool) -> Result<Confirmation, CommandError> {
    let replicas = admin.node(id).set_draining(draining).await?;
    let what = if draining { "accepts no new replicas" } else { "accepts new replicas again" };
    let text = format!("n{id} {what}; it has {}", count(replicas as usize, "replica"));
    Ok(Confirmation::new(text, json!({ "node_id": id, "draining": draining, "replicas": replicas })))
}

/// Tombstones a node on all others. Fails if one does not answer, because that one would still accept
/// messages of the lost node.
async fn tombstone(admin: &Admin, id: u64) -> Result<Confirmation, CommandError> {
    let is_other = |node: &NodeInfo| !node.tombstone && node.address.node_id != id;
    let others: Vec<NodeInfo> = admin.nodes().await?.into_iter().filter(is_other).collect();
    if others.is_empty() {
        return Err(CommandError::refused(format!("cannot remove n{id}: there is no other node")));
    }
    // Each node checks only its own groups, and one tombstone is enough to stop the node.
    let groups = admin.groups().await?.groups;
    let has_member = |group: &&GroupInfo| {
        let current =
            group.replicas.iter().filter(|it| group.leader.is_none_or(|leader| leader == it.node_id));
        let outgoing = current.flat_map(|replica| &replica.outgoing_voters);
        group.voters.iter().chain(&group.learners).chain(outgoing).any(|member| *member == id)
    };
    if let Some(group) = groups.iter().find(has_member) {
        let message =
            format!("n{id} is still a member of {}; move its replicas to other nodes first", group.name());
        return Err(CommandError::refused(message));
    }
    let tombstoned = join_all(others.iter().map(|node| async move {
        let at = format!("n{}", node.address.node_id);
        tombstone_at(admin, node, id).await.map_err(|e| CommandError::from(e).at(at))
    }));
    let failures: Vec<CommandError> = tombstoned.await.into_iter().filter_map(Result::err).collect();
    match failures.into_iter().max_by_key(|error| error.exit) {
        Some(error) => Err(error.at(format!("some nodes still accept n{id}; repeat the command"))),
        None => Ok(Confirmation::new(
            format!("n{id} removed for good; {} will refuse it", count(others.len(), "node")),
            json!({ "node_id": id, "told": others.len() }),
        )),
    }
}

async fn tombstone_at(admin: &Admin, node: &NodeInfo, id: u64) -> Result<(), Error> {
    // Do not wait again for a node that has just failed to answer.
    node.identity.as_ref().map_err(Error::clone)?;
    admin.node(node.address.client_address.as_str()).tombstone(id).await
}

pub async fn limits(context: &Context) -> Result<Exit, CommandError> {
    let admin = &context.admin();
    let nodes = admin.nodes().await?.into_iter().filter(|node| !node.tombstone);
    let asked = nodes.map(|node| async move {
        let limits = match node.identity {
            Ok(_) => admin.node(node.address.client_address).limits().await,
            Err(error) => Err(error),
        };
        limits.map_err(|error| format!("n{} does not answer: {}", node.address.node_id, error.message()))
    });
    let (mut limits, mut silent) = (Vec::new(), Vec::new());
    for answer in join_all(asked).await {
        match answer {
            Ok(of_node) => limits.push(of_node),
            Err(silence) => silent.push(silence),
        }
    }
    if limits.is_empty() {
        return Err(CommandError::failed(silent.join("; ")));
    }
    context.print(&Limits::lowest(&limits))?;
    for silence in silent {
        eprintln!("dtkv: note: {silence}");
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_client::v1::PeerProgress;

    #[test]
    fn leader_that_leaves_has_a_successor_among_those_that_stay() {
        let peer = |node_id, match_index| PeerProgress { node_id, match_index, ..PeerProgress::default() };
        let leader = GroupStatus {
            node_id: 1,
            voters: vec![1, 2, 3],
            learners: vec![4],
            peers: vec![peer(2, 50), peer(3, 70), peer(4, 90)],
            ..GroupStatus::default()
        };
        assert_eq!(successor(&leader, &[1, 2, 4]), None);
        assert_eq!(successor(&leader, &[2, 3, 4]), Some(3));
        assert_eq!(successor(&leader, &[2, 4]), Some(2));
        // No voter stays, so the store has to elect a leader.
        assert_eq!(successor(&leader, &[4]), None);
    }
}
