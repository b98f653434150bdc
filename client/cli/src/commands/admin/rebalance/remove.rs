//! `node remove`: moves the replicas off nodes, and removes the nodes for good once no group needs them.

use super::{display, run};
use crate::args::PlanArgs;
use crate::commands::admin::admin_for_changes;
use crate::commands::admin::confirm::confirm;
use crate::commands::admin::generation::precondition_as_refusal;
use crate::commands::admin::keyspace::explained;
use crate::commands::admin::node::tombstone;
use crate::context::Context;
use crate::output::{count, nodes};
use dtkv_cli::error::CommandError;
use dtkv_cli::exit::Exit;
use dtkv_client::admin::{Admin, GiveUp, NodeInfo};

pub async fn remove(
    context: &Context,
    mut ids: Vec<u64>,
    given_up: &[GiveUp],
    args: &PlanArgs,
) -> Result<Exit, CommandError> {
    ids.sort_unstable();
    ids.dedup();
    let admin = admin_for_changes(context);
    let named = nodes(&ids);
    let running = check_nodes(&admin, &ids, given_up).await?;
    let plan = admin.plan_rebalance(&ids, args.replicas.map(usize::from)).await.map_err(explained)?;
    if !plan.obstacles.is_empty() && !plan.moves_off_leaving_nodes() {
        let obstacles = display::obstacles(&plan).join("\n");
        return Err(CommandError::refused(format!(
            "cannot remove {named}; nothing was changed\n{obstacles}"
        )));
    }
    let text = match plan.obstacles.len() {
        0 => format!("{}\nthen remove {named} for good", display::steps(&plan)),
        stuck => {
            format!("{}\n{named} cannot be removed yet, because of {}", display::steps(&plan), groups(stuck))
        }
    };
    if args.dry_run {
        return display::report(context, &plan, &plan.steps, text, &[]);
    }
    confirm(args.yes, &display::with_remarks(&plan, text))?;

    for id in &running {
        admin.node(*id).set_draining(true).await?;
    }
    let run = run::execute(context, &admin, plan).await?;
    run.check_finished(run.rest.moves_off_leaving_nodes())?;
    if !run.rest.obstacles.is_empty() {
        let done = count(run.done.len(), "step");
        let stuck = groups(run.rest.obstacles.len());
        let undrain = if running.is_empty() { "" } else { ", or end the drain with dtkv node undrain" };
        let text = format!(
            "{done} done, but {named} cannot be removed yet, because of {stuck}; repeat the command once the cause is \
             gone{undrain}"
        );
        return display::report(context, &run.rest, &run.done, text, &[]);
    }
    for id in &ids {
        tombstone(&admin, *id, given_up, &ids).await?;
    }
    let text = format!(
        "{named} removed for good; stop any that still run, and take them out of the endpoints of clients"
    );
    display::report(context, &run.rest, &run.done, text, &ids)
}

/// Checks that these nodes may leave, and returns those that answer.
async fn check_nodes(admin: &Admin, ids: &[u64], given_up: &[GiveUp]) -> Result<Vec<u64>, CommandError> {
    let all = admin.nodes().await?;
    if let Some(id) = ids.iter().find(|id| all.iter().all(|node| node.address.node_id != **id)) {
        return Err(CommandError::usage(format!(
            "n{id} is not a node of this cluster; dtkv status lists its nodes"
        )));
    }
    let (leaving, staying): (Vec<&NodeInfo>, Vec<&NodeInfo>) =
        all.iter().filter(|node| !node.tombstone).partition(|node| ids.contains(&node.address.node_id));
    if staying.is_empty() {
        return Err(CommandError::refused("no node would remain; see dtkv cluster add-nodes"));
    }
    admin
        .check_generations(|group| ids.iter().any(|id| group.involves(*id)))
        .await
        .map_err(precondition_as_refusal)?;
    let ids_of = |answers: bool| {
        let found = leaving.iter().filter(|node| node.identity.is_ok() == answers);
        Vec::from_iter(found.map(|node| node.address.node_id))
    };
    let running = ids_of(true);
    let lost = ids_of(false);
    if !lost.is_empty() {
        admin.endangered_by(&lost).await?.check(&lost, given_up).map_err(CommandError::refused)?;
    }
    Ok(running)
}

fn groups(number: usize) -> String {
    count(number, "group")
}
