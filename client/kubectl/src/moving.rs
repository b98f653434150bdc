//! `move`: moves one replica of a group to another node, while the operator is paused.

mod checks;
mod mover;
#[cfg(test)]
mod tests;

use crate::args::{Global, Login, MoveArgs};
use crate::error::{CommandError, Exit, after};
use crate::kubernetes::{Kubernetes, Objects, cluster_of};
use crate::output::{self, Confirmation};
use crate::paused;
use crate::store::Store;
use checks::Move;
use dtkv_client::Client;
use dtkv_client::v1::NodeAddress;
use dtkv_crds::names;
use mover::Mover;
use serde_json::json;

pub async fn run(kubernetes: &Kubernetes, global: &Global, args: MoveArgs) -> Result<Exit, CommandError> {
    let objects =
        kubernetes.objects(cluster_of(args.cluster.name.as_deref(), &[&args.from, &args.to])).await?;
    let from = objects.node_id(&args.from)?;
    let to = objects.node_id(&args.to)?;
    let store =
        Store::open_renewing(kubernetes, &objects, global, &Login::default(), Client::builder()).await?;
    let plan = Move { group: store.group_id(&args.group).await?, from, to };
    carry_out(kubernetes, global, &objects, &store, plan, &args).await
}

async fn carry_out(
    kubernetes: &Kubernetes,
    global: &Global,
    objects: &Objects,
    store: &Store,
    plan: Move,
    args: &MoveArgs,
) -> Result<Exit, CommandError> {
    let to = target(store, objects, plan).await?;
    // Check the move before pausing anything.
    check_one_generation(store, plan.group).await?;
    let leader = store.ask().group_status(plan.group, true).await?;
    let goal = plan.goal(&leader, objects.cluster.spec.groups.replicas)?;
    let mover = Mover { plan, goal, generation: leader.generation, to, catch_up: args.catch_up };

    let name = objects.name();
    let paused_here = pause(kubernetes, objects, args).await?;
    if !args.no_operator
        && let Err(error) = paused::wait_until_observed(kubernetes, name).await
    {
        if paused_here {
            end_pause(kubernetes, name, "nothing was moved").await?;
        }
        return Err(error.with_advice("Nothing was moved."));
    }
    let admin = store.change(store.epoch(objects).await);
    if let Err(error) = mover.run(&admin).await {
        let resume = format!("To let the operator continue instead: kubectl dtkv resume {name}");
        let advice = "The cluster stays paused. Repeat the command to continue the move.";
        return Err(CommandError::unfinished(error.message).with_advice(advice).with_advice(resume));
    }
    let mut text = format!("{}: replica moved from n{} to n{}", args.group, plan.from, plan.to);
    if paused_here {
        end_pause(kubernetes, name, &text).await?;
    } else {
        text += &format!("; {name} is still paused, to continue: kubectl dtkv resume {name}");
    }
    let json = json!({ "group": plan.group, "from": plan.from, "to": plan.to, "paused": !paused_here });
    output::print(&Confirmation::new(text, json), global.output)?;
    Ok(Exit::Done)
}

async fn check_one_generation(store: &Store, id: u32) -> Result<(), CommandError> {
    let groups = store.ask().with_shards().groups().await?.groups;
    let Some(group) = groups.iter().find(|group| group.group_id == id) else { return Ok(()) };
    group.check_one_generation().map_err(CommandError::refused)
}

/// The address of the node that gets the replica, if it accepts one.
async fn target(store: &Store, objects: &Objects, plan: Move) -> Result<NodeAddress, CommandError> {
    let nodes = store.ask().nodes().await?;
    let name = names::node(objects.name(), plan.to);
    let Some(node) = nodes.into_iter().find(|node| node.address.node_id == plan.to) else {
        return Err(CommandError::refused(format!("the store does not know {name} yet; nothing was done")));
    };
    match &node.identity {
        _ if node.tombstone => {
            Err(CommandError::refused(format!("{name} was removed for good; nothing was done")))
        }
        Err(e) => {
            Err(CommandError::failed(format!("{name} does not answer: {}; nothing was done", e.message())))
        }
        Ok(identity) if identity.draining => Err(CommandError::refused(format!(
            "{name} is draining and accepts no replicas; nothing was done"
        ))
        .with_advice(format!("To allow replicas again: kubectl dtkv undrain {name}"))),
        Ok(identity) if identity.disk_low => {
            Err(CommandError::refused(format!("the disk of {name} is nearly full; nothing was done")))
        }
        Ok(identity) if identity.memory_low => {
            Err(CommandError::refused(format!("the memory of {name} is nearly full; nothing was done")))
        }
        Ok(_) => Ok(node.address),
    }
}

/// Pauses the cluster if the user allows it. Returns false if it was already paused.
async fn pause(kubernetes: &Kubernetes, objects: &Objects, args: &MoveArgs) -> Result<bool, CommandError> {
    let name = objects.name();
    if objects.cluster.spec.paused {
        return Ok(false);
    }
    if !args.pause {
        return Err(CommandError::refused(format!(
            "{name} must be paused while you move a replica, so that the operator does not interfere; nothing was done"
        ))
        .with_advice(format!(
            "Use --pause to pause it during the move, or: kubectl dtkv pause {name}\n\
             To have the operator balance all replicas instead: kubectl dtkv rebalance create"
        )));
    }
    paused::set(kubernetes, name, true).await?;
    Ok(true)
}

/// Resumes a cluster that this command has paused. `outcome` describes the result of the move, for the error message.
async fn end_pause(kubernetes: &Kubernetes, name: &str, outcome: &str) -> Result<(), CommandError> {
    paused::set(kubernetes, name, false).await.map(drop).map_err(|error| {
        after(error, format!("{outcome}, but {name} is still paused"))
            .with_advice(format!("To continue: kubectl dtkv resume {name}"))
    })
}
