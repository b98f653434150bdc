//! `move`: moves one replica of a group to another node, while the operator is paused.

mod next;
#[cfg(test)]
mod tests;

use crate::args::{Global, MoveArgs};
use crate::error::{CommandError, Exit, after};
use crate::kubernetes::{Kubernetes, Objects, cluster_of};
use crate::output::{self, Confirmation};
use crate::paused;
use crate::store::Store;
use dtkv_client::admin::Admin;
use dtkv_client::text::count_of;
use dtkv_client::v1::NodeAddress;
use dtkv_crds::names;
use next::{Move, Next};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait until a configuration is committed, or a replica removed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Limit of steps; no move takes as many.
const STEPS_MAX: u32 = 20;

pub async fn run(kubernetes: &Kubernetes, global: &Global, args: MoveArgs) -> Result<Exit, CommandError> {
    let objects =
        kubernetes.objects(cluster_of(args.cluster.name.as_deref(), &[&args.from, &args.to])).await?;
    let (from, to) = (objects.node_id(&args.from)?, objects.node_id(&args.to)?);
    let store = Store::open(kubernetes, &objects, global).await?;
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
    next::next(plan, &store.ask().group_status(plan.group, true).await?)?;

    let name = objects.name();
    let paused_here = pause(kubernetes, objects, args).await?;
    if !args.no_operator
        && let Err(error) = paused::noticed(kubernetes, name).await
    {
        if paused_here {
            end_pause(kubernetes, name, "nothing was moved").await?;
        }
        return Err(error.then("Nothing was moved."));
    }
    let admin = store.change(store.epoch(objects).await);
    let moved = Mover { admin, ask: store.ask(), plan, to, catch_up: args.catch_up }.run().await;
    if let Err(error) = moved {
        let resume = format!("To let the operator continue instead: kubectl dtkv resume {name}");
        let advice = "The cluster stays paused. Repeat the command to continue the move.";
        return Err(CommandError::unfinished(error.message).then(advice).then(resume));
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
        .then(format!("To allow replicas again: kubectl dtkv undrain {name}"))),
        Ok(identity) if identity.disk_low => {
            Err(CommandError::refused(format!("the disk of {name} is nearly full; nothing was done")))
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
        .then(format!(
            "Use --pause to pause it during the move, or: kubectl dtkv pause {name}\n\
             To have the operator balance all replicas instead: kubectl dtkv rebalance create"
        )));
    }
    paused::set(kubernetes, name, true).await?;
    Ok(true)
}

/// Ends the pause that this command has begun. `outcome` says what has become of the move.
async fn end_pause(kubernetes: &Kubernetes, name: &str, outcome: &str) -> Result<(), CommandError> {
    paused::set(kubernetes, name, false).await.map(drop).map_err(|error| {
        after(error, format!("{outcome}, but {name} is still paused"))
            .then(format!("To continue: kubectl dtkv resume {name}"))
    })
}

/// Carries out a move step by step. Each step depends on the status that a confirmed leader reports.
struct Mover {
    admin: Admin,
    ask: Admin,
    plan: Move,
    to: NodeAddress,
    catch_up: Duration,
}

impl Mover {
    async fn run(&self) -> Result<(), CommandError> {
        let (group, mut learning_since, mut waiting_since) = (self.plan.group, None, None);
        let mut steps = 0;
        while steps < STEPS_MAX {
            let status = self.ask.group_status(group, true).await.map_err(stopped)?;
            let step = next::next(self.plan, &status)?;
            match step {
                Next::WaitForCommit => {
                    if waiting_since.get_or_insert_with(Instant::now).elapsed() > COMMIT_TIMEOUT {
                        return Err(CommandError::failed(format!(
                            "the configuration of group {group} is not committed after {} s; check that a majority of \
                             its voters is running",
                            COMMIT_TIMEOUT.as_secs()
                        )));
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                Next::CompleteChange => {
                    progress(format!("completing an interrupted change of the voters of group {group}"));
                    self.admin
                        .change_membership(group, status.config_index, status.voters, status.learners)
                        .await
                        .map_err(stopped)?;
                }
                Next::CatchUp { behind } => {
                    let since = learning_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > self.catch_up {
                        return Err(self.give_up(status.config_index, status.voters, status.learners).await);
                    }
                    progress(format!("n{} is {} behind", self.plan.to, count_of(behind, "entry", "entries")));
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                Next::AddLearner { config_index } => {
                    progress(format!("adding n{} as a learner", self.plan.to));
                    self.admin
                        .add_learner(group, self.to.clone(), Some(config_index), false)
                        .await
                        .map_err(stopped)?;
                }
                Next::TransferLeader { to } => {
                    progress(format!("transferring leadership from n{} to n{to}", status.node_id));
                    self.admin
                        .clone()
                        .with_pin(Duration::ZERO)
                        .transfer_leader(group, Some(to))
                        .await
                        .map_err(stopped)?;
                }
                Next::Change { config_index, voters, learners } => {
                    progress(format!("replacing n{} by n{} as a voter", self.plan.from, self.plan.to));
                    self.admin
                        .change_membership(group, config_index, voters, learners)
                        .await
                        .map_err(stopped)?;
                }
                Next::Destroy { config_index } => {
                    self.check_generation(status.generation).await?;
                    return self.destroy(self.plan.from, config_index).await;
                }
            }
            steps += 1;
        }
        Err(CommandError::failed(format!(
            "group {group} keeps changing; another command or an operator may be changing it"
        )))
    }

    /// A replica of another generation is no leftover of this move, and may be the last copy of its group.
    async fn check_generation(&self, generation: u64) -> Result<(), CommandError> {
        let Move { group, from, .. } = self.plan;
        let replicas = self.ask.node(from).with_shards().list_groups().await.map_err(|error| {
            stopped(error).at(format!("n{from} is no longer a member, but may still have its replica"))
        })?;
        match replicas.groups.iter().any(|it| it.group_id == group && it.generation != generation) {
            true => Err(CommandError::refused(format!(
                "n{from} keeps its replica, which is of another generation"
            ))),
            false => Ok(()),
        }
    }

    /// Removes a learner that does not catch up.
    async fn give_up(&self, config_index: u64, voters: Vec<u64>, mut learners: Vec<u64>) -> CommandError {
        let Move { group, to, .. } = self.plan;
        let late =
            CommandError::failed(format!("n{to} has not caught up after {} s", self.catch_up.as_secs()));
        learners.retain(|node| *node != to);
        let removed = self.admin.change_membership(group, config_index, voters, learners).await;
        match removed {
            Ok(index) => match self.destroy(to, index).await {
                Ok(()) => late.then("Its replica was removed again; the group is unchanged."),
                Err(error) => late.then(error),
            },
            Err(e) => late.then(format!("It may still be a learner: {}", e.message())),
        }
    }

    /// Removes a replica. Retries, because the node may learn of its removal later than the leader.
    async fn destroy(&self, node: u64, config_index: u64) -> Result<(), CommandError> {
        progress(format!("removing the replica on n{node}"));
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        loop {
            match self.admin.node(node).destroy_replica(self.plan.group, config_index).await {
                Ok(_) => return Ok(()),
                Err(e) if Instant::now() >= deadline => {
                    return Err(
                        stopped(e).at(format!("n{node} is no longer a member, but still has its replica"))
                    );
                }
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Earlier steps of the move may have happened.
fn stopped(error: dtkv_client::Error) -> CommandError {
    CommandError::unfinished(error.message())
}

fn progress(text: String) {
    eprintln!("{text}");
}
