//! Carries out a proposal for `group revive` and `cluster accept-loss`: revives the groups, repairs a revived catalog,
//! and adds voters. A second run continues where the first one was interrupted.

use crate::commands::admin::{admin_with_operator_epoch, keyspace};
use crate::context::Context;
use dtkv_client::Error;
use dtkv_client::admin::placing::{NewVoters, Shortfall};
use dtkv_client::admin::revival::Proposal;
use dtkv_client::admin::{Admin, GroupInfo};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{GroupStatus, Keyspace};
use std::time::Duration;

const DROP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Revives the groups, and completes those that this run or an earlier one has revived and that `needs_completion`
/// selects. Returns false if the catalog still needs a repair.
pub async fn execute(
    context: &Context,
    admin: &Admin,
    proposal: &Proposal,
    needs_completion: impl Fn(&GroupInfo) -> bool,
    lines: &mut Vec<String>,
) -> Result<bool, Error> {
    let lost = &proposal.lost_nodes;
    admin.revive(proposal).await?;
    let groups = admin.groups().await?.groups;
    let all_revived = groups.iter().filter(|group| is_revived_by(proposal, group) && needs_completion(group));
    let revived = all_revived.clone().filter(|group| !group.is_numbered());
    let revived: Vec<u32> = revived.map(|group| group.group_id).collect();
    let mut is_repaired = true;
    if revived.contains(&CATALOG_GROUP) {
        match repair_catalog(context, &revived).await {
            Ok(written) => {
                lines.extend(written.iter().map(|entry| format!("Keyspace {}.", keyspace::repaired(entry))));
                lines.push(
                    "The catalog is repaired, but may have lost changes; check dtkv keyspace ls.".into(),
                );
            }
            Err(error) => {
                is_repaired = false;
                lines.push(format!("The repair of the catalog failed: {}.", error.message()));
                lines.push("Run dtkv keyspace repair before you create a keyspace.".into());
            }
        }
    }
    let ids: Vec<u32> = all_revived.map(|group| group.group_id).collect();
    let mut identities = admin.nodes().await?.into_iter().flat_map(|node| node.identity);
    if identities.any(|node| node.operator_epoch != 0) {
        lines.extend(ids.iter().map(|id| format!("g{id} is revived; the operator adds its voters.")));
        return Ok(is_repaired);
    }
    let placed = admin.place_missing_voters_preferring(&ids, &proposal.former_hosts()).await?;
    for group in &groups {
        let id = group.group_id;
        let GroupInfo { voters, learners, leader, .. } = group;
        if ids.contains(&id) {
            let is_closed = !group.is_numbered() && id != CATALOG_GROUP && group.shard().is_none();
            let was_dropped = format!("g{id} was dropped: its split is undone, and its parent has the keys.");
            let line = match placed.get(&id) {
                Some(new) => tokio::select! {
                    grown = grow(admin, id, new) => grown?,
                    () = dropped(admin, &group.replicas[0]), if is_closed => was_dropped,
                },
                None if is_closed => was_dropped,
                None => format!("g{id} is revived, but its node does not answer; see dtkv status."),
            };
            lines.push(line);
        } else if leader.is_some() && voters.iter().chain(learners).any(|node| lost.contains(node)) {
            lines.push(format!("g{id} still has lost members; replace them with dtkv cluster rebalance."));
        }
    }
    Ok(is_repaired)
}

/// Adds the voters of a revived group, and says how many it has then.
async fn grow(admin: &Admin, id: u32, new: &NewVoters) -> Result<String, Error> {
    admin.add_voters_up_to(id, &new.nodes, new.wanted).await?;
    let status = admin.group_status(id, true).await?;
    let voters = status.voters.len();
    let shortfall = if voters < new.wanted { new.shortfall } else { None };
    let advice = match shortfall {
        None => String::new(),
        Some(Shortfall::Nodes) => "; add nodes, and repeat the command".to_owned(),
        Some(shortfall) => format!(": {shortfall}. Then run dtkv cluster rebalance"),
    };
    if let Some(name) = keyspace_that_has_split(admin, &status).await {
        return Ok(format!(
            "g{id} has {voters} of {} voters{advice}. It is from before a split, and refuses calls until the shards that \
             have split from it are back. Restore them only from a backup taken after the split; otherwise recover \
             their keys from it with dtkv keyspace repair --accept-loss {name}.",
            new.wanted
        ));
    }
    Ok(format!("g{id} serves with {voters} of {} voters{advice}.", new.wanted))
}

/// The name of a shard's keyspace, if the catalog has a split that the shard has missed.
async fn keyspace_that_has_split(admin: &Admin, status: &GroupStatus) -> Option<String> {
    let shard = status.shard.as_ref()?;
    let entries = admin.keyspaces(false).await.ok()?.keyspaces;
    let entry = entries.into_iter().find(|entry| entry.group_ids().contains(&status.group_id))?;
    (shard.level < entry.level(shard.number)).then_some(entry.name)
}

/// Waits until the node has destroyed a revived child shard whose parent never completed the split.
async fn dropped(admin: &Admin, replica: &GroupStatus) {
    let is_it =
        |found: &GroupStatus| (found.group_id, found.generation) == (replica.group_id, replica.generation);
    let node = admin.node(replica.node_id).with_shards();
    while node.list_groups().await.ok().is_none_or(|listed| listed.groups.iter().any(is_it)) {
        tokio::time::sleep(DROP_CHECK_INTERVAL).await;
    }
}

/// Whether this run or an earlier one has revived a group after the same loss.
fn is_revived_by(proposal: &Proposal, group: &GroupInfo) -> bool {
    let mut origins = group.replicas.iter().filter_map(|replica| replica.origin.as_ref());
    origins.any(|origin| origin.proposal.starts_with(&proposal.loss_id()))
}

/// Repairs a revived catalog. Until that is done, a new keyspace could get the name and group ids of one that the
/// catalog has forgotten.
async fn repair_catalog(context: &Context, revived: &[u32]) -> Result<Vec<Keyspace>, Error> {
    let admin = admin_with_operator_epoch(context).await?;
    admin.wait_ready(revived, context.settings.change_timeout, |_, _| {}).await?;
    admin.catalog_repair().await
}
