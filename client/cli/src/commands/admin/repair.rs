//! `dtkv group repair`: gives all replicas of a group the state of the one that the user has chosen.

use super::admin_for_changes;
use super::confirm::confirm;
use super::loss::nothing_is_left;
use super::report::Confirmation;
use crate::args::RepairArgs;
use crate::commands::overview::{MembersTable, find_group};
use crate::context::Context;
use crate::output::{Report, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::{Admin, GroupView};
use dtkv_client::text::integrity;
use dtkv_client::v1::Integrity;
use futures::future::join_all;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub async fn repair(context: &Context, args: RepairArgs) -> Result<Exit, CommandError> {
    let RepairArgs { id, from, wait, yes } = args;
    let group = find_group(context, id).await?;
    group.check_one_generation().map_err(CommandError::refused)?;
    if group.has_lost_all_data() {
        return Err(CommandError::refused(nothing_is_left(&group)).with_advice("Nothing was changed."));
    }
    let members = MembersTable::from(group);
    let (others, absent) = targets(&members.group, from)?;
    let step = match others[..] {
        [] => format!("This accepts the state of n{from} as it is."),
        _ => format!(
            "This keeps the state of n{from}, and sets aside and replaces that of {}.",
            nodes(&others)
        ),
    };
    confirm(yes, &format!("{}\n{step}", members.text()))?;

    let admin = admin_for_changes(context);
    // Repair the source first, because a damaged replica does not send its state to the others.
    admin
        .node(from)
        .repair_replica(id, from)
        .await
        .map_err(|error| CommandError::from(error).at(format!("n{from}")))?;
    let sent = join_all(others.iter().map(async |&node| {
        let at =
            format!("the repair has begun, but n{node} has not confirmed it; see dtkv group members {id}");
        admin.node(node).repair_replica(id, from).await.map_err(|error| CommandError::after(&error, at))
    }));
    sent.await.into_iter().collect::<Result<(), CommandError>>()?;
    let repaired: Vec<u64> = others.iter().copied().chain([from]).collect();
    await_sound(&admin, id, &repaired, wait).await?;

    let text = match others[..] {
        [] => format!("group {id} continues with the state of n{from}"),
        _ => format!(
            "group {id} has the state of n{from}; dtkv set-aside ls lists those of {}",
            nodes(&others)
        ),
    };
    let json = json!({ "group_id": id, "source": from, "replaced": others, "skipped": absent });
    context.print(&Confirmation::new(text, json))?;
    for node in absent {
        eprintln!(
            "dtkv: note: n{node} has no running replica and was skipped; check dtkv status once it is back"
        );
    }
    Ok(Exit::Done)
}

/// The members other than the source: those with a running replica, and those without.
fn targets(group: &GroupView, from: u64) -> Result<(Vec<u64>, Vec<u64>), CommandError> {
    let mut running = Vec::new();
    let mut absent = Vec::new();
    for replica in group.replicas.iter().filter(|replica| replica.member != "none") {
        let runs =
            replica.failure.is_empty() && !matches!(replica.role, "unreachable" | "missing" | "stopped");
        if runs {
            running.push(replica.node_id);
        } else {
            absent.push(replica.node_id);
        }
    }
    if !running.contains(&from) {
        let id = group.group_id;
        let candidates = nodes(&running);
        return Err(CommandError::refused(format!(
            "n{from} has no running replica of group {id}; these members have one: {candidates}; nothing was changed"
        )));
    }
    running.retain(|node| *node != from);
    Ok((running, absent))
}

async fn await_sound(admin: &Admin, id: u32, repaired: &[u64], wait: Duration) -> Result<(), CommandError> {
    let began = Instant::now();
    loop {
        let asked =
            join_all(repaired.iter().map(
                async |&node| match admin.node(node).group_status(id, false).await {
                    Ok(status) if status.integrity() == Integrity::Sound && status.ready => None,
                    Ok(status) if status.integrity() == Integrity::Sound => {
                        Some(format!("n{node} is not ready"))
                    }
                    Ok(status) => Some(format!("n{node} is {}", integrity(status.integrity()))),
                    Err(error) => Some(format!("n{node} does not answer: {}", error.message())),
                },
            ));
        let unfinished: Vec<String> = asked.await.into_iter().flatten().collect();
        if unfinished.is_empty() {
            return Ok(());
        }
        if began.elapsed() >= wait {
            let unfinished = unfinished.join(", ");
            let message =
                format!("{unfinished}; the repair continues, and dtkv group members {id} shows its state");
            return Err(CommandError { exit: Exit::Unknown, message });
        }
        sleep(POLL_INTERVAL).await;
    }
}
