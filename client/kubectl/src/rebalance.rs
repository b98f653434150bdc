//! `rebalance`: plans for moving replicas and leaders, which the operator proposes and the user approves.

mod page;

use crate::args::{ClusterOption, Global, Mode, NodeName, RebalanceCommand};
use crate::error::{CommandError, Exit, after, from_api};
use crate::kubernetes::{Kubernetes, cluster_of};
use crate::output::{self, Confirmation};
use crate::store::ShardNames;
use dtkv_crds::{
    Approval, ClusterRef, DtKvRebalance, DtKvRebalanceSpec, Proposal, RebalanceKind, RebalancePhase,
};
use kube::api::{ListParams, ObjectMeta};
use page::{ListPage, ProposalPage};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum length of an abbreviated hash.
const HASH_CHARS_MIN: usize = 6;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long `approve` waits for the operator to observe the approval. The approval stays valid after a timeout.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `create`.
struct CreateArgs {
    name: Option<String>,
    cluster: ClusterOption,
    mode: Mode,
    nodes: Vec<NodeName>,
    max_moves: Option<u32>,
    yes: bool,
    wait: bool,
}

pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    command: RebalanceCommand,
) -> Result<Exit, CommandError> {
    match command {
        RebalanceCommand::Create { name, cluster, mode, nodes, max_moves, yes, wait } => {
            let wanted = CreateArgs { name, cluster, mode, nodes, max_moves, yes, wait };
            create(kubernetes, global, wanted).await
        }
        RebalanceCommand::Show { name: Some(name) } => {
            let object = get(kubernetes, &name).await?;
            output::print(
                &ProposalPage(&object, shard_names(kubernetes, global, &object).await),
                global.output,
            )?;
            Ok(Exit::Done)
        }
        RebalanceCommand::Show { name: None } => {
            let objects =
                kubernetes.api::<DtKvRebalance>().list(&ListParams::default()).await.map_err(from_api)?.items;
            output::print(&ListPage(&objects), global.output)?;
            Ok(Exit::Done)
        }
        RebalanceCommand::Approve { name, hash } => approve(kubernetes, global, &name, &hash).await,
        RebalanceCommand::Stop { name } => stop(kubernetes, global, &name).await,
    }
}

async fn shard_names(kubernetes: &Kubernetes, global: &Global, object: &DtKvRebalance) -> ShardNames {
    let planned = object.status.iter().flat_map(|status| &status.proposal).flat_map(|it| &it.first);
    crate::status::shard_names(
        kubernetes,
        global,
        &object.spec.cluster_ref.name,
        planned.map(|one| one.group),
    )
    .await
}

async fn create(kubernetes: &Kubernetes, global: &Global, wanted: CreateArgs) -> Result<Exit, CommandError> {
    let named: Vec<&NodeName> = wanted.nodes.iter().collect();
    let objects = kubernetes.objects(cluster_of(wanted.cluster.name.as_deref(), &named)).await?;
    let nodes: Result<Vec<u64>, CommandError> = named.iter().map(|node| objects.node_id(node)).collect();
    let nodes = nodes?;
    let needs_nodes = matches!(wanted.mode, Mode::AddNodes | Mode::RemoveNodes);
    if needs_nodes == nodes.is_empty() {
        let advice = if needs_nodes {
            "list the nodes in --nodes"
        } else {
            "--nodes can only be used with add-nodes and remove-nodes"
        };
        return Err(CommandError::usage(format!("{advice}; nothing was done")));
    }
    let cluster = objects.name().to_owned();
    let metadata = match wanted.name {
        Some(name) => ObjectMeta { name: Some(name), ..ObjectMeta::default() },
        None => ObjectMeta { generate_name: Some(format!("{cluster}-")), ..ObjectMeta::default() },
    };
    let spec = DtKvRebalanceSpec {
        cluster_ref: ClusterRef { name: cluster },
        mode: RebalanceKind::from(wanted.mode),
        nodes,
        approval: if wanted.yes { Approval::Automatic } else { Approval::Manual },
        approved_proposal: None,
        max_concurrent_moves: wanted.max_moves,
        stopped: false,
    };
    let object = DtKvRebalance { metadata, spec, status: None };
    let made = kubernetes.create(&object).await?;
    let name = made.metadata.name.unwrap_or_default();
    if wanted.wait {
        let object = proposed(kubernetes, &name).await?;
        output::print(&ProposalPage(&object, shard_names(kubernetes, global, &object).await), global.output)?;
        return Ok(Exit::Done);
    }
    let text = format!("{name} created; to see its proposal: kubectl dtkv rebalance show {name}");
    output::print(&Confirmation::new(text, json!({ "rebalance": name })), global.output)?;
    Ok(Exit::Done)
}

/// Waits until the operator has made a proposal, or failed to.
async fn proposed(kubernetes: &Kubernetes, name: &str) -> Result<DtKvRebalance, CommandError> {
    let deadline = Instant::now() + PROPOSAL_TIMEOUT;
    loop {
        let object =
            get(kubernetes, name).await.map_err(|error| after(error, format!("{name} was created")))?;
        let phase = object.status.as_ref().and_then(|status| status.phase);
        if !matches!(phase, None | Some(RebalancePhase::Pending)) {
            return Ok(object);
        }
        if Instant::now() >= deadline {
            let why = page::reason(&object).unwrap_or_else(|| "the operator has given no reason".to_owned());
            return Err(CommandError::unfinished(format!(
                "{name} has no proposal after {} s: {why}",
                PROPOSAL_TIMEOUT.as_secs()
            ))
            .with_advice("The operator may still make one. kubectl dtkv status shows what it is doing."));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn approve(
    kubernetes: &Kubernetes,
    global: &Global,
    name: &str,
    hash: &str,
) -> Result<Exit, CommandError> {
    let object = get(kubernetes, name).await?;
    let proposal = approved(name, &object, hash)?;
    let text = format!("{name} is approved: {}", page::summary(&proposal));
    let written = kubernetes.patch(name, &json!({ "spec": { "approvedProposal": proposal.hash } })).await?;
    if let Some(current) =
        page::other_than(&wait_until_observed(kubernetes, name, written).await, &proposal.hash)
    {
        return Err(CommandError::refused(format!(
            "the proposal of {name} changed from {} to {current} while you approved it; nothing moves",
            proposal.hash
        ))
        .with_advice(format!("Review and approve the new one: kubectl dtkv rebalance show {name}")));
    }
    output::print(
        &Confirmation::new(text, json!({ "rebalance": name, "hash": proposal.hash })),
        global.output,
    )?;
    Ok(Exit::Done)
}

/// Polls until the operator has observed the object's spec, at which point it plans again. After a timeout, returns the
/// object as last read.
async fn wait_until_observed(
    kubernetes: &Kubernetes,
    name: &str,
    mut object: DtKvRebalance,
) -> DtKvRebalance {
    let deadline = Instant::now() + OBSERVE_TIMEOUT;
    let seen = |object: &DtKvRebalance| object.status.as_ref().and_then(|status| status.observed_generation);
    while seen(&object) < object.metadata.generation && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
        object = get(kubernetes, name).await.unwrap_or(object);
    }
    object
}

/// The current proposal, if it has this hash and can be approved.
fn approved(name: &str, object: &DtKvRebalance, hash: &str) -> Result<Proposal, CommandError> {
    let show = format!("To see the proposal: kubectl dtkv rebalance show {name}");
    if object.spec.stopped {
        return Err(CommandError::refused(format!("{name} was stopped, which cannot be undone"))
            .with_advice("Create another plan: kubectl dtkv rebalance create"));
    }
    let status = object.status.clone().unwrap_or_default();
    let Some(proposal) = status.proposal.filter(|proposal| !proposal.hash.is_empty()) else {
        return Err(CommandError::refused(format!("{name} has no proposal yet; nothing was approved"))
            .with_advice(show));
    };
    if hash.len() < HASH_CHARS_MIN && hash != proposal.hash {
        return Err(CommandError::usage(format!("use at least {HASH_CHARS_MIN} characters of the hash"))
            .with_advice(show));
    }
    if !proposal.hash.starts_with(hash) {
        return Err(CommandError::refused(format!(
            "the proposal of {name} is now {}, not {hash}; nothing was approved",
            proposal.hash
        ))
        .with_advice(show));
    }
    match status.phase {
        Some(RebalancePhase::ProposalReady) => Ok(proposal),
        phase => Err(CommandError::refused(format!(
            "{name} cannot be approved: it is {}",
            page::phase_word(phase)
        ))),
    }
}

async fn stop(kubernetes: &Kubernetes, global: &Global, name: &str) -> Result<Exit, CommandError> {
    get(kubernetes, name).await?;
    let _: DtKvRebalance = kubernetes.patch(name, &json!({ "spec": { "stopped": true } })).await?;
    let text = format!("{name} stops after the moves that are already running");
    output::print(&Confirmation::new(text, json!({ "rebalance": name, "stopped": true })), global.output)?;
    Ok(Exit::Done)
}

async fn get(kubernetes: &Kubernetes, name: &str) -> Result<DtKvRebalance, CommandError> {
    let found = kubernetes.api::<DtKvRebalance>().get_opt(name).await.map_err(from_api)?;
    found.ok_or_else(|| {
        CommandError::usage(format!(
            "there is no DtKvRebalance {name} in the namespace {}",
            kubernetes.namespace
        ))
        .with_advice("To list all: kubectl dtkv rebalance show")
    })
}

#[cfg(test)]
mod tests;
