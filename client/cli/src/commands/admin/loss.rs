//! `cluster accept-loss`. A replica whose disk was rolled back may have lost acknowledged writes, so it must not vote
//! until it has caught up. If that leaves a group without a majority, the group stops. This command accepts the loss,
//! and revives such groups from their newest logs.

use super::report::Confirmation;
use super::revive::describe;
use super::revive::execute::execute;
use super::{admin_with_operator_epoch, cluster_id};
use crate::context::Context;
use crate::output::nodes;
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::revival::{Proposal, Revival, Survivor};
use dtkv_client::admin::{Admin, GiveUp, GroupInfo};
use dtkv_client::v1::GroupStatus;
use serde_json::{Value, json};

const NO_GROUP_WAITS: &str = "No group waits for replicas that went back in time.";

pub async fn accept(
    context: &Context,
    confirm: Option<String>,
    without: &[u64],
    only: &[u32],
    given_up: &[GiveUp],
) -> Result<Exit, CommandError> {
    // This is always a human decision, even if an operator manages the cluster.
    let admin = admin_with_operator_epoch(context).await?;
    let cluster_id = cluster_id(&admin).await?;
    if let Some(confirm) = confirm.as_ref().filter(|confirm| **confirm != cluster_id) {
        return Err(CommandError::usage(format!(
            "--confirm names {confirm}, but this is cluster {cluster_id}; nothing was changed"
        )));
    }
    let proposal = admin.propose_accepted_loss(without, only).await?;
    let unusable = advice_on_unusable(&admin, &proposal).await?;
    let is_empty = proposal.revivals.is_empty();
    let mut lines: Vec<String> = proposal.revivals.iter().map(describe).collect();
    // Tombstones precede the first revival, so a run that revives nothing needs none.
    let removes_nodes = !is_empty && !without.is_empty();
    if removes_nodes {
        let endangered = admin.endangered_by_proposal(&proposal).await?;
        endangered.check(without, given_up).map_err(CommandError::refused)?;
        lines.push(format!("{} can never come back.", nodes(&proposal.lost_nodes)));
    }
    let mut is_done = true;
    if confirm.is_some() {
        if removes_nodes {
            admin.remove_lost(without).await?;
        }
        let needs_completion = |group: &GroupInfo| {
            (only.is_empty() || only.contains(&group.group_id)) && may_be_unfinished(group)
        };
        let executed = execute(context, &admin, &proposal, needs_completion, &mut lines).await;
        is_done = executed.map_err(|error| {
            CommandError::unfinished(error.message())
                .with_advice("The loss is partly accepted. Repeat the command.")
        })?;
    }
    if lines.is_empty() && !unusable.is_empty() {
        return Err(CommandError::refused(unusable.join("\n")).with_advice("Nothing was changed."));
    }
    lines.extend(proposal.replaced.iter().map(describe_replaced));
    unusable.iter().for_each(|advice| eprintln!("dtkv: note: {advice}"));
    match (is_empty, &confirm) {
        (true, Some(_)) => lines.push(NO_GROUP_WAITS.to_owned()),
        (true, None) => lines.push(format!(
            "{NO_GROUP_WAITS} If an earlier run was interrupted, complete it with --confirm {cluster_id}"
        )),
        (false, Some(_)) => {}
        (false, None) => lines.push(format!("Nothing was changed. To go ahead, add --confirm {cluster_id}")),
    }
    let entry = |Revival { source, .. }: &Revival| json!({ "group_id": source.group_id, "nodes": [source.node_id], "last_index": source.last_index });
    let groups: Value = proposal.revivals.iter().map(entry).collect();
    let json = json!({ "accepted": confirm.is_some(), "groups": groups });
    context.print(&Confirmation::new(lines.join("\n"), json))?;
    Ok(if is_done { Exit::Done } else { Exit::Refused })
}

fn describe_replaced(Survivor { group_id, node_id, .. }: &Survivor) -> String {
    format!(
        "The replica of g{group_id} on n{node_id} is of a replaced generation. It is destroyed, and first set aside if it \
         is rolled back."
    )
}

/// Whether a revived group has not got its former number of voters back. With a single voter, that cannot be seen.
fn may_be_unfinished(group: &GroupInfo) -> bool {
    let lacks_voters = |replica: &GroupStatus| {
        let former_voters = replica.origin.as_ref().map_or(0, |origin| origin.voters as usize);
        group.voters.len() < former_voters || !replica.outgoing_voters.is_empty()
    };
    group.voters.len() == 1 || group.current().replicas.iter().any(lacks_voters)
}

/// What to do about each group that has no replica to continue from.
async fn advice_on_unusable(admin: &Admin, proposal: &Proposal) -> Result<Vec<String>, CommandError> {
    let groups = admin.groups().await?.groups;
    let advice = |id: &u32| match groups.iter().find(|group| group.group_id == *id).map(GroupInfo::current) {
        Some(group) if group.has_lost_all_data() => nothing_is_left(&group),
        Some(group) => format!(
            "{} has no usable replica; dtkv group members {id} shows why. Keep a damaged one with dtkv group repair and \
             repeat this command, or restore a backup",
            group.name()
        ),
        None => format!("no node reports a replica of g{id}; check the id, or restore a backup"),
    };
    Ok(proposal.unusable.iter().map(advice).collect())
}

/// The advice for a group that has lost all its data.
pub(super) fn nothing_is_left(group: &GroupInfo) -> String {
    format!(
        "{} has no data left to continue with. Bring back any node that is away. If no other replica is left, destroy \
         the group, and restore a backup or begin empty; see dtkv group destroy --help",
        group.name()
    )
}
