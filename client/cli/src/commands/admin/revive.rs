//! `group revive`: the way back for groups that have lost their quorum for good.

use super::report::Confirmation;
use super::{belongs, patient};
use crate::args::ReviveArgs;
use crate::context::Context;
use crate::output::nodes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::revival::{Proposal, Revival};
use dtkv_client::admin::{Admin, GroupInfo};
use dtkv_client::v1::{GroupOrigin, NodeAddress};
use jiff::Timestamp;
use serde_json::{Value, json};

pub async fn revive(context: &Context, args: ReviveArgs) -> Result<Exit, CommandError> {
    let admin = patient(context);
    let proposal = admin.propose_revival(&args.lost, &args.ids).await?;
    let (hash, is_empty) = (proposal.hash(), proposal.revivals.is_empty());
    let mut lines: Vec<String> = proposal.revivals.iter().map(describe).collect();
    lines.extend(
        proposal
            .unusable
            .iter()
            .map(|id| format!("g{id}: no usable replica is left; restore it from a backup.")),
    );
    let is_done = match args.approve.map(|typed| typed.to_ascii_lowercase()) {
        None if is_empty => {
            lines.push("There is no group to revive.".into());
            proposal.unusable.is_empty()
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
            let is_repeated =
                |group: &GroupInfo| revival_of(group).is_some_and(|origin| origin.proposal == approved);
            let is_valid = if is_empty {
                admin.groups().await?.groups.iter().any(is_repeated)
            } else {
                approved == hash
            };
            if !is_valid {
                let advice = "nothing was changed; see the current one without --approve";
                return Err(CommandError::refused(format!(
                    "{approved} is not the hash of the current proposal; {advice}"
                )));
            }
            let carried_out = carry_out(&admin, &proposal, &mut lines).await;
            carried_out
                .map_err(|error| error.then("Some groups may have been revived. Repeat the command."))?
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
    let json = json!({ "proposal": (!is_empty).then_some(hash), "groups": groups, "unusable": proposal.unusable, "done": is_done });
    context.print(&Confirmation::new(lines.join("\n"), json))?;
    Ok(if is_done { Exit::Done } else { Exit::Refused })
}

fn describe(revival: &Revival) -> String {
    revival.describe(|ms| format!("{:.0}", Timestamp::from_millisecond(ms.cast_signed()).unwrap_or_default()))
}

fn revival_of(group: &GroupInfo) -> Option<&GroupOrigin> {
    group
        .replicas
        .iter()
        .filter_map(|replica| replica.origin.as_ref())
        .find(|origin| origin.replaced_generation != 0)
}

/// Returns whether nothing is left to do about the lost nodes.
async fn carry_out(
    admin: &Admin,
    proposal: &Proposal,
    lines: &mut Vec<String>,
) -> Result<bool, CommandError> {
    admin.revive(proposal).await?;
    let (lost, groups) = (&proposal.lost_nodes, admin.groups().await?.groups);
    let mut left = admin.nodes().await?;
    left.retain(|node| belongs(node) && !lost.contains(&node.address.node_id));
    let has_lost = |group: &&GroupInfo| {
        let members = group.replicas.iter().flat_map(|it| [&it.voters, &it.outgoing_voters, &it.learners]);
        members.flatten().any(|id| lost.contains(id))
    };
    let (waiting, free): (Vec<_>, Vec<_>) = groups.iter().partition(has_lost);
    // Before the voters, which take long: until then, the lost nodes could come back and serve.
    if waiting.is_empty() {
        for (node, id) in left.iter().flat_map(|node| lost.iter().map(move |id| (node, *id))) {
            admin.node(node.address.node_id).tombstone(id).await?;
        }
    }
    left.retain(|node| node.identity.as_ref().is_ok_and(|identity| !identity.draining));
    for (group, origin) in free.into_iter().filter_map(|group| Some((group, revival_of(group)?))) {
        let (id, lacking) = (group.group_id, (origin.voters as usize).saturating_sub(group.voters.len()));
        let in_turn = left
            .iter()
            .cycle()
            .skip(id as usize % left.len().max(1))
            .take(left.len())
            .map(|node| node.address.clone());
        let new: Vec<NodeAddress> =
            in_turn.filter(|node| !group.voters.contains(&node.node_id)).take(lacking).collect();
        admin.add_voters(id, &new).await?;
        let advice = if new.len() < lacking { "; add nodes, and repeat the command" } else { "" };
        lines.push(format!(
            "g{id} serves with {} of {} voters{advice}.",
            group.voters.len() + new.len(),
            origin.voters
        ));
    }
    let named: Vec<String> = waiting.iter().map(|group| format!("g{}", group.group_id)).collect();
    lines.push(match named.join(", ").as_str() {
        "" => format!("Removed for good: {}.", nodes(lost)),
        named => format!(
            "Keep {} off: they are still members of {named}. Remove them there with dtkv group change, and repeat the command.",
            nodes(lost)
        ),
    });
    Ok(waiting.is_empty() && proposal.unusable.is_empty())
}
