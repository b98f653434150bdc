//! The commands for keyspaces, groups, nodes and the cluster, and `limits`.

mod cluster;
pub mod confirm;
mod digest;
mod external;
mod generation;
mod grow;
mod keyspace;
mod learner;
mod loss;
mod node;
mod rebalance;
mod repair;
mod report;
mod revive;
mod set_aside;

pub use cluster::cluster;
pub use digest::digest;
pub use keyspace::keyspace;
pub use node::node;
pub use set_aside::set_aside;

use crate::args::GroupCommand;
use crate::commands::overview::{find_group, members, no_group};
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::{Admin, GiveUp, GroupInfo, GroupsReport, NodeInfo};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::GroupPlacement;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::{GroupStatus, NodeAddress};
use futures::future::join_all;
use report::{Confirmation, Limits};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// Minimum wait for a learner to catch up, which takes longer than a request.
const CATCH_UP_TIMEOUT_MIN: Duration = Duration::from_secs(60);

/// How often to retry the removal of a replica, and the pause between attempts.
const CLEAN_UP_ATTEMPTS: u32 = 10;
const CLEAN_UP_PAUSE: Duration = Duration::from_millis(300);

/// An admin client for changes to the cluster: it has the longer change timeout, unless the user has set one, and it
/// also sees shards.
pub fn admin_for_changes(context: &Context) -> Admin {
    context.admin().with_shards().with_change_timeout(context.settings.change_timeout)
}

/// Like [`admin_for_changes`], but requests carry the operator's epoch, so that nodes accept them. This is for the repairs that
/// the operator leaves to an administrator.
async fn admin_with_operator_epoch(context: &Context) -> Result<Admin, Error> {
    let nodes = context.admin().nodes().await?.into_iter().flat_map(|node| node.identity);
    Ok(admin_for_changes(context).with_epoch(nodes.map(|node| node.operator_epoch).max().unwrap_or(0)))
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
        GroupCommand::Grow { ids, replicas } => grow::grow(context, &ids, replicas).await,
        GroupCommand::Transfer { id, to, pin } => transfer(context, id, to, pin).await,
        GroupCommand::Repair(args) => repair::repair(context, args).await,
        GroupCommand::Revive(args) => revive::revive(context, args).await,
        GroupCommand::Destroy { id, confirm, generation: Some(generation), .. } => {
            generation::give_up(context, id, generation, &confirm).await
        }
        GroupCommand::Destroy { id, confirm, generation: None, lost, give_up, despite_operator } => {
            destroy(context, id, &confirm, &lost, &give_up, despite_operator).await
        }
    }
}

async fn create(
    context: &Context,
    id: u32,
    members: Vec<u64>,
    replicas: Option<u32>,
    leader: Option<u64>,
) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    let placement = if members.is_empty() {
        let wanted = match replicas {
            Some(replicas) => replicas as usize,
            None => admin.nodes().await?.iter().filter(|node| belongs(node)).count().min(3),
        };
        let placement = admin.with_default_count(replicas.is_none()).group_create(id, wanted).await?;
        if replicas.is_some() && placement.members.len() != wanted {
            return Err(CommandError::refused(format!(
                "group {id} exists already, on {}; see dtkv group grow --help",
                nodes(&placement.members)
            )));
        }
        placement
    } else {
        create_on(context, id, members, leader).await?
    };
    let text = format!("group {id} is ready on {}", nodes(&placement.members));
    context.print(&Confirmation::new(text, json!({ "group_id": id, "members": placement.members })))?;
    Ok(Exit::Done)
}

/// Formats the `--lost` option for these nodes.
fn lost_option(lost: &[u64]) -> String {
    format!("--lost {}", Vec::from_iter(lost.iter().map(u64::to_string)).join(","))
}

/// Whether a node belongs to the cluster. A node that does not answer counts, so that a new group does not
/// get too few replicas.
fn belongs(node: &NodeInfo) -> bool {
    !node.tombstone && node.identity.as_ref().map_or(true, |identity| !identity.cluster_id.is_empty())
}

/// Creates a group on the nodes that the user named.
async fn create_on(
    context: &Context,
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
    let admin = admin_for_changes(context);
    let cluster_id = cluster_id(&admin).await?;
    let placement = GroupPlacement { group_id: id, members, preferred_leader };
    admin.bootstrap_group(&cluster_id, &placement).await?;
    let ready = admin.wait_ready(&[id], context.settings.change_timeout, |_, _| {}).await;
    ready.map_err(|error| CommandError::after(&error, format!("group {id} is created")))?;
    Ok(placement)
}

async fn cluster_id(admin: &Admin) -> Result<String, CommandError> {
    let nodes = admin.nodes().await?;
    let mut ids = nodes.into_iter().filter_map(|node| node.identity.ok()).map(|identity| identity.cluster_id);
    ids.find(|id| !id.is_empty())
        .ok_or_else(|| CommandError::failed("no node belongs to a cluster yet; see dtkv cluster init --help"))
}

/// Combines the answers to a change that was sent to several nodes. `partly` is the message for the case that only some
/// nodes applied it.
fn check_all(answers: Vec<Result<(), Error>>, partly: &str) -> Result<(), CommandError> {
    let has_begun = answers.iter().any(Result::is_ok);
    match answers.into_iter().filter_map(Result::err).max_by_key(|error| Exit::from(error)) {
        Some(error) if has_begun => Err(CommandError::after(&error, partly)),
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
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
    let admin = admin_for_changes(context);
    let address = address(&admin, node).await?;
    let config_index = if wait {
        catch_up(context, id, address).await?
    } else {
        admin.add_learner(id, address, None, false).await?
    };
    if wait {
        let unfinished =
            |error: CommandError| CommandError::unfinished(error.message).at(format!("n{node} was added"));
        wait_until_loaded(context, id, node).await.map_err(unfinished)?;
    }
    let progress = if wait { " and has caught up" } else { "" };
    // Adding a voter changes nothing, so the node need not be a learner.
    let text = format!("n{node} receives the log of group {id}{progress} (config index {config_index})");
    context.print(&Confirmation::new(
        text,
        json!({ "group_id": id, "node_id": node, "config_index": config_index }),
    ))?;
    Ok(Exit::Done)
}

/// Adds a learner and waits for its copy. That may exceed the timeout, unless the leader or the learner stalls.
async fn catch_up(context: &Context, id: u32, learner: NodeAddress) -> Result<u64, Error> {
    let admin = admin_for_changes(context);
    let status = context.admin().with_timeout(context.settings.change_timeout).group_status(id, true).await?;
    let from = admin.node(status.node_id);
    let to = admin.node(learner.node_id);
    let admin = admin.with_change_timeout(context.settings.timeout.max(CATCH_UP_TIMEOUT_MIN));
    tokio::select! {
        added = admin.add_learner(id, learner, None, true) => added,
        error = from.stalled() => Err(error),
        error = to.stalled() => Err(error),
    }
}

async fn wait_until_loaded(context: &Context, id: u32, node: u64) -> Result<(), CommandError> {
    let leader = context.admin().with_timeout(context.settings.change_timeout).group_status(id, true).await?;
    if !leader.learners.contains(&node) {
        return Ok(());
    }
    learner::check_loaded(context, &leader, node, context.settings.timeout.max(CATCH_UP_TIMEOUT_MIN)).await
}

async fn change(
    context: &Context,
    id: u32,
    voters: Vec<u64>,
    learners: Vec<u64>,
    config_index: Option<u64>,
) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    admin
        .check_generations(|group| group.group_id == id)
        .await
        .map_err(generation::precondition_as_refusal)?;
    // The group may be electing a leader.
    let before = context.admin().with_timeout(context.settings.change_timeout).group_status(id, true).await?;
    let expected = config_index.unwrap_or(before.config_index);
    if expected == before.config_index {
        learner::check_new_voters(context, &before, &voters).await?;
    }
    let successor = if expected == before.config_index { successor(&before, &voters) } else { None };
    if let Some(successor) = successor {
        // Avoids the election that follows when a leader removes itself.
        let answer = admin.clone().with_pin(Duration::ZERO).transfer_leader(id, Some(successor)).await?;
        eprintln!("n{} leaves the group; n{} is the new leader", before.node_id, answer.leader_id);
    }
    let index = match admin.change_membership(id, expected, voters.clone(), learners.clone()).await {
        Err(error) if successor.is_some() && error.is_definite() => {
            return Err(CommandError::after(&error, "the leader has changed, but the members have not"));
        }
        changed => changed?,
    };
    let left = left_behind(&admin, &before, &voters, &learners).await.map_err(|error| {
        CommandError::after(&error, "the members have changed; repeat the command to remove the old replicas")
    })?;
    let (leftovers, requested) =
        tokio::join!(clean_up(&admin, id, index, &left), admin.requested_replicas(id));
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
        eprintln!("dtkv: note: {message}; repeat the command later, unless that node is gone for good");
    }
    if let Some(requested) = requested.filter(|requested| *requested != BTreeSet::from_iter(&voters).len()) {
        eprintln!(
            "dtkv: note: the replica count of group {id} stays at {requested}, and the next rebalance restores it; to \
             change it, run dtkv group grow {id} --replicas N, or for a shard dtkv keyspace set NAME --replicas N"
        );
    }
    Ok(leftovers.iter().map(|error| error.exit).max().unwrap_or(Exit::Done))
}

/// Chooses the next leader if the current one leaves the group: the most up-to-date voter that stays.
fn successor(leader: &GroupStatus, voters: &[u64]) -> Option<u64> {
    let stays = |node: &u64| voters.contains(node) && leader.voters.contains(node);
    if stays(&leader.node_id) {
        return None;
    }
    let peers = leader.peers.iter().filter(|peer| stays(&peer.node_id));
    let newest = peers.max_by_key(|peer| peer.match_index).map(|peer| peer.node_id);
    newest.or_else(|| leader.voters.iter().copied().find(|node| stays(node)))
}

/// The nodes whose replicas should be removed: former members, and nodes with a leftover replica from an interrupted
/// change. A replica of another generation is spared, because it may be the last copy of that generation.
async fn left_behind(
    admin: &Admin,
    before: &GroupStatus,
    voters: &[u64],
    learners: &[u64],
) -> Result<Vec<u64>, Error> {
    let report = admin.groups().await?;
    let here = report.groups.iter().filter(|group| group.group_id == before.group_id);
    let (own, foreign): (Vec<_>, Vec<_>) =
        here.flat_map(|group| &group.replicas).partition(|replica| replica.generation == before.generation);
    let members = before.voters.iter().chain(&before.learners).chain(&before.outgoing_voters).copied();
    let mut left: BTreeSet<u64> = own.iter().map(|replica| replica.node_id).chain(members).collect();
    left.retain(|node| !voters.contains(node) && !learners.contains(node));
    left.retain(|node| foreign.iter().all(|replica| replica.node_id != *node));
    Ok(left.into_iter().collect())
}

/// Removes the replicas of nodes that are no longer members. Returns an error for each that remains.
async fn clean_up(admin: &Admin, id: u32, config_index: u64, left: &[u64]) -> Vec<CommandError> {
    let removals = left.iter().map(|&node| async move {
        let error = match admin.node(node).identity().await {
            Ok(_) => {
                CommandError::unfinished(remove_replica(admin, id, config_index, node).await.err()?.message())
            }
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
    let mut admin = admin_for_changes(context);
    if let Some(pin) = pin {
        admin = admin.with_pin(pin);
    }
    let answer = admin.transfer_leader(id, to).await?;
    let pinned = dtkv_client::text::pinned(answer.pinned_ms);
    let text = format!("n{} leads group {id} in term {}{pinned}", answer.leader_id, answer.term);
    let json = json!({ "group_id": id, "leader": answer.leader_id, "term": answer.term,
        "pinned_ms": answer.pinned_ms });
    context.print(&Confirmation::new(text, json))?;
    Ok(Exit::Done)
}

async fn check_confirmation(admin: &Admin, confirm: &str) -> Result<(), CommandError> {
    let cluster_id = cluster_id(admin).await?;
    if confirm != cluster_id {
        return Err(CommandError::usage(format!(
            "--confirm names {confirm}, but this is cluster {cluster_id}; nothing was destroyed"
        )));
    }
    Ok(())
}

async fn destroy(
    context: &Context,
    id: u32,
    confirm: &str,
    lost: &[u64],
    given_up: &[GiveUp],
    despite_operator: bool,
) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    check_confirmation(&admin, confirm).await?;
    let group = admin.groups().await?.groups.into_iter().find(|group| group.group_id == id);
    group.iter().try_for_each(GroupInfo::check_one_generation).map_err(CommandError::refused)?;
    // A shard can be destroyed only if it has outlived its keyspace or lost its majority, and the operator never
    // removes such a shard.
    let is_shard = id > CATALOG_GROUP && group.as_ref().is_some_and(|group| !group.is_numbered());
    // The operator also leaves it to an administrator to give up a group of which no node reports a replica.
    let is_missing = id < CATALOG_GROUP
        && group.is_none()
        && admin.endangered_by(&[]).await?.missing.iter().any(|it| it.0 == id);
    let admin = if is_shard || is_missing || despite_operator {
        admin_with_operator_epoch(context).await?
    } else {
        admin
    };
    let admin = admin.with_given_up(given_up);
    let replicas = if lost.is_empty() {
        admin.group_destroy(id).await?
    } else {
        if !is_missing {
            // Check that the group exists first, so that a mistyped id removes no node.
            find_group(context, id).await?;
        }
        admin.clone().with_lost(lost.iter().copied()).check_group_destroy(id).await?;
        let mut endangered = admin.endangered_by_removal(lost).await?;
        endangered.missing.retain(|(other, _)| *other != id);
        endangered.leaderless.retain(|(other, _)| *other != id);
        endangered.check(lost, given_up).map_err(CommandError::refused)?;
        admin.remove_lost(lost).await?;
        let removed = |error| CommandError::after(&error, format!("removed for good: {}", nodes(lost)));
        admin.group_destroy(id).await.map_err(removed)?
    };
    if replicas == 0 && !is_missing {
        // All nodes have answered, so the group does not exist.
        return Err(no_group(id, &GroupsReport::default()));
    }
    let text = format!("group {id} destroyed ({})", count(replicas, "replica"));
    context.print(&Confirmation::new(text, json!({ "group_id": id, "replicas": replicas })))?;
    Ok(Exit::Done)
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
    let mut limits = Vec::new();
    let mut silent = Vec::new();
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
