//! `group revive`: unsafe recovery of groups that have lost their quorum for good. Each group continues from its newest
//! surviving replica. That can lose acknowledged writes, so the user must first approve a proposal by its hash.

mod compare;
pub(super) mod execute;

use super::admin_for_changes;
use super::report::Confirmation;
use crate::args::ReviveArgs;
use crate::commands::backup::open_backup;
use crate::context::Context;
use crate::output::{count, nodes};
use compare::Comparison;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::revival::{Proposal, Revival};
use dtkv_client::admin::{Admin, Endangered};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::digest;
use execute::execute;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeSet;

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
            let executed = execute(context, &admin, &proposal, |_| true, &mut lines).await;
            let is_repaired = executed.map_err(|error| {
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

pub(super) fn describe(revival: &Revival) -> String {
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
