//! `group revive`: unsafe recovery of groups that have lost their quorum for good. Each group continues from its newest
//! surviving replica. That can lose acknowledged writes, so the user must first approve a proposal by its hash.

mod compare;

use super::report::Confirmation;
use super::{admin_for_changes, admin_with_operator_epoch, keyspace};
use crate::args::ReviveArgs;
use crate::commands::backup::open_backup;
use crate::context::Context;
use crate::output::{count, nodes};
use compare::Comparison;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::Error;
use dtkv_client::admin::placing::{NewVoters, Shortfall};
use dtkv_client::admin::revival::{Proposal, Revival};
use dtkv_client::admin::{Admin, Endangered, GroupInfo};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::digest;
use dtkv_client::v1::{GroupStatus, Keyspace};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

const DROP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const INCOMPLETE: &str = "This list may be incomplete: the lost nodes may have the last copy of groups that the others \
                          have no record of.";

pub async fn revive(context: &Context, args: ReviveArgs) -> Result<Exit, CommandError> {
    let admin = admin_for_changes(context);
    let mut proposal = admin.propose_revival(&args.lost, &args.ids).await?;
    let endangered = admin.endangered_by(&args.lost).await?;
    let compared = match &args.backup {
        Some(url) => {
            let backup = open_backup(&context.settings, url, &args.storage).await?;
            Comparison::new(&backup, &mut proposal, &endangered)?
        }
        None => Comparison::default(),
    };
    let Endangered { mut missing, leaderless, is_partial, .. } = endangered;
    let hash = approval_hash(&proposal, &missing, is_partial);
    let is_empty = proposal.revivals.is_empty();
    missing.retain(|(id, _)| !proposal.unusable.contains(id));
    let mut lines: Vec<String> = proposal.revivals.iter().map(describe).collect();
    lines.extend(compared.lines);
    lines.extend(
        proposal
            .unusable
            .iter()
            .map(|id| format!("g{id}: no usable replica is left; restore it from a backup.")),
    );
    lines.extend(missing.iter().map(|(id, name)| match *id {
        CATALOG_GROUP => format!("No replica is left of {name}; rebuild it with dtkv keyspace repair."),
        id if id > CATALOG_GROUP => format!(
            "No replica is left of {name}; restore it from a backup. If its parent is from before their split, use only \
             a backup taken after the split, or else dtkv keyspace repair --accept-loss."
        ),
        _ => format!("No replica is left of {name}; restore it from a backup."),
    }));
    let left_out = leaderless.iter().filter(|(id, _)| !args.ids.is_empty() && !args.ids.contains(id));
    lines.extend(
        left_out.map(|(_, name)| format!("No other node can lead {name}; it needs its own revival.")),
    );
    lines.extend(is_partial.then(|| INCOMPLETE.to_owned()));
    let needs_restore = !proposal.unusable.is_empty() || !compared.outdated.is_empty();
    let is_done = match args.approve.map(|typed| typed.to_ascii_lowercase()) {
        None if is_empty => {
            lines.push("There is no group to revive.".into());
            !needs_restore && missing.is_empty()
        }
        None => {
            let lost = nodes(&proposal.lost_nodes);
            lines.push(format!(
                "{lost} can never come back, nor can any group whose replicas were all there."
            ));
            lines.push(format!("Nothing was changed. To go ahead, repeat the command with --approve {hash}"));
            false
        }
        Some(approved) => {
            check_approval(&admin, &proposal, &hash, &approved).await?;
            admin.remove_lost(&proposal.lost_nodes).await?;
            let removed = format!("Removed for good: {}.", nodes(&proposal.lost_nodes));
            lines.push(removed.clone());
            let is_repaired = execute(context, &proposal, &mut lines).await.map_err(|error| {
                let advice = "Repeat the command. Groups that are not revived yet may need a new approval.";
                CommandError::unfinished(error.message()).with_advice(removed).with_advice(advice)
            })?;
            is_repaired && !needs_restore
        }
    };
    let entry = |revival: &Revival| {
        let source = revival.source;
        json!({
            "group_id": source.group_id, "node_id": source.node_id, "last_index": source.last_index,
            "uncommitted": source.uncommitted, "changed_at_ms": source.changed_at_ms, "text": describe(revival),
        })
    };
    let groups: Value = proposal.revivals.iter().map(entry).collect();
    let missing: Vec<u32> = missing.iter().map(|(id, _)| *id).collect();
    let json = json!({
        "proposal": (!is_empty).then_some(hash), "groups": groups, "unusable": proposal.unusable, "missing": missing,
        "older_than_backup": compared.outdated, "incomplete": is_partial, "done": is_done,
    });
    context.print(&Confirmation::new(lines.join("\n"), json))?;
    Ok(if is_done { Exit::Done } else { Exit::Refused })
}

fn describe(revival: &Revival) -> String {
    revival.describe(|ms| format!("{:.0}", Timestamp::from_millisecond(ms.cast_signed()).unwrap_or_default()))
}

/// The hash that the user approves. It covers the missing and unknown groups too, because an approval accepts their
/// loss.
fn approval_hash(proposal: &Proposal, missing: &[(u32, String)], is_partial: bool) -> String {
    if missing.is_empty() && !is_partial {
        return proposal.hash();
    }
    let missing: BTreeSet<u32> = missing.iter().map(|(id, _)| *id).collect();
    let accepted = format!("{}/{missing:?}/{is_partial}", proposal.hash());
    // Hash twice, so that a change in the last byte affects all digits.
    let mixed = digest(digest(accepted.as_bytes()).as_bytes());
    proposal.loss_id() + &mixed[..12]
}

/// Checks the approved hash. Once the lost nodes are removed and their groups revived, nothing more is given up, so the
/// hash of any earlier proposal for this loss is accepted.
async fn check_approval(
    admin: &Admin,
    proposal: &Proposal,
    hash: &str,
    approved: &str,
) -> Result<(), CommandError> {
    let mut lost = admin.nodes().await?;
    lost.retain(|node| proposal.lost_nodes.contains(&node.address.node_id));
    let has_begun = approved.starts_with(&proposal.loss_id()) && lost.iter().all(|node| node.tombstone);
    let why = match (proposal.revivals.len(), has_begun) {
        (0, true) => return Ok(()),
        (1.., _) if approved == hash => return Ok(()),
        (left, true) => {
            format!("an earlier run has begun, and the rest ({}) needs a new approval", count(left, "group"))
        }
        (_, false) => format!("{approved} is not the hash of the current proposal, so nothing was changed"),
    };
    Err(CommandError::refused(format!("{why}; repeat the command without --approve")))
}

/// Revives the groups, and adds their voters. Returns false if the catalog still needs a repair.
async fn execute(context: &Context, proposal: &Proposal, lines: &mut Vec<String>) -> Result<bool, Error> {
    let admin = admin_for_changes(context);
    let lost = &proposal.lost_nodes;
    admin.revive(proposal).await?;
    let groups = admin.groups().await?.groups;
    let revived = groups.iter().filter(|group| !group.is_numbered() && is_revived_by(proposal, group));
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
    let all_revived = groups.iter().filter(|group| is_revived_by(proposal, group));
    let ids: Vec<u32> = all_revived.map(|group| group.group_id).collect();
    let placed = admin.place_missing_voters(&ids).await?;
    for group in &groups {
        let id = group.group_id;
        let GroupInfo { voters, learners, leader, .. } = group;
        if ids.contains(&id) {
            let is_closed = !group.is_numbered() && id != CATALOG_GROUP && group.shard().is_none();
            let was_dropped = format!("g{id} was dropped: its split is undone, and its parent has the keys.");
            let line = match placed.get(&id) {
                Some(new) => tokio::select! {
                    grown = grow(&admin, id, new) => grown?,
                    () = dropped(&admin, &group.replicas[0]), if is_closed => was_dropped,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_an_approval_covers_missing_and_unknown_groups() {
        let proposal = Proposal::default();
        let hash = |ids: &[u32], is_partial| {
            let missing: Vec<_> = ids.iter().map(|id| (*id, String::new())).collect();
            approval_hash(&proposal, &missing, is_partial)
        };
        assert_eq!(hash(&[], false), proposal.hash());
        let all = [hash(&[], false), hash(&[], true), hash(&[8], false), hash(&[9], false), hash(&[9], true)];
        assert_eq!(BTreeSet::from_iter(&all).len(), all.len());
        assert!(all.iter().all(|hash| hash.len() == 16 && hash.starts_with(&proposal.loss_id())));
    }
}
