//! `recovery`: revivals of groups without a quorum, which the operator proposes and the user approves.

use crate::args::{Global, NodeName, RecoveryCommand};
use crate::error::{CommandError, Exit};
use crate::kubernetes::{Kubernetes, cluster_of};
use crate::output::{self, Confirmation};
use crate::status::shard_names;
use crate::store::ShardNames;
use dtkv_client::text::nodes;
use dtkv_crds::{DtKvUnsafeRecovery, DtKvUnsafeRecoveryStatus, RecoveryPhase};
use kube::ResourceExt;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a command waits for the operator to observe a change. The change stays valid after a timeout.
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    command: RecoveryCommand,
) -> Result<Exit, CommandError> {
    let object = match command {
        RecoveryCommand::Create { name, lost, cluster } => {
            create(kubernetes, &name, &lost, cluster.name.as_deref()).await?
        }
        RecoveryCommand::Show { name } => kubernetes.get(&name).await?,
        RecoveryCommand::Approve { name, hash } => approve(kubernetes, &name, &hash).await?,
    };
    let ids = status(&object).proposal.into_iter().flat_map(|proposal| proposal.groups).map(|it| it.group);
    let shards = shard_names(kubernetes, global, &object.spec.cluster_ref.name, ids).await;
    let plain = json!({ "name": object.metadata.name, "spec": object.spec, "status": object.status });
    output::print(&Confirmation::new(describe(&object, &shards), plain), global.output)?;
    Ok(Exit::Done)
}

async fn create(
    kubernetes: &Kubernetes,
    name: &str,
    lost: &[NodeName],
    cluster: Option<&str>,
) -> Result<DtKvUnsafeRecovery, CommandError> {
    let cluster = kubernetes.cluster(cluster_of(cluster, &lost.iter().collect::<Vec<_>>())).await?.name_any();
    // A lost node may have no object any more, so the operator checks the ids.
    let id = |node: &NodeName| {
        node.id_in(&cluster).ok_or_else(|| CommandError::usage(format!("{cluster} has no node {node}")))
    };
    let mut object = DtKvUnsafeRecovery::new(name, Default::default());
    object.spec.lost_nodes = lost.iter().map(id).collect::<Result<_, _>>()?;
    object.spec.cluster_ref.name = cluster;
    Ok(wait_until_observed(kubernetes, kubernetes.create(&object).await?).await)
}

async fn approve(
    kubernetes: &Kubernetes,
    name: &str,
    hash: &str,
) -> Result<DtKvUnsafeRecovery, CommandError> {
    let proposed = |object: &DtKvUnsafeRecovery| status(object).proposal.map(|proposal| proposal.hash);
    let refusal = || {
        CommandError::refused(format!("{hash} is not the current proposal of {name}; nothing is revived"))
            .with_advice(format!("To see it: kubectl dtkv recovery show {name}"))
    };
    if proposed(&kubernetes.get(name).await?).as_deref() != Some(hash) {
        return Err(refusal());
    }
    let written = kubernetes.patch(name, &json!({ "spec": { "approvedProposal": hash } })).await?;
    let object = wait_until_observed(kubernetes, written).await;
    // The proposal can disappear for a while, for example when a node restarts. That does not void the approval.
    if proposed(&object).is_some_and(|now| now != hash) { Err(refusal()) } else { Ok(object) }
}

/// Polls until the operator has observed the object's spec. After a timeout, returns the object as last read.
async fn wait_until_observed(kubernetes: &Kubernetes, mut object: DtKvUnsafeRecovery) -> DtKvUnsafeRecovery {
    let deadline = Instant::now() + OBSERVE_TIMEOUT;
    while status(&object).observed_generation < object.metadata.generation && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
        object = kubernetes.get(&object.name_any()).await.unwrap_or(object);
    }
    object
}

fn status(object: &DtKvUnsafeRecovery) -> DtKvUnsafeRecoveryStatus {
    object.status.clone().unwrap_or_default()
}

fn describe(object: &DtKvUnsafeRecovery, shards: &ShardNames) -> String {
    let name = object.name_any();
    let spec = &object.spec;
    let status = status(object);
    let phase = status.phase.unwrap_or(RecoveryPhase::Pending);
    let is_current = status.observed_generation == object.metadata.generation;
    let message = if is_current { status.message } else { None };
    let message =
        message.as_deref().unwrap_or("waiting for the operator; kubectl dtkv status shows what it is doing");
    let mut text = format!(
        "{name} for {} without {}: {phase:?}\n{message}",
        spec.cluster_ref.name,
        nodes(&spec.lost_nodes)
    );
    let Some(proposal) = status.proposal else { return text };
    text += &format!("\n\nproposal {}:", proposal.hash);
    for group in &proposal.groups {
        let shard = shards.get(&group.group).map(|name| format!("{name}: ")).unwrap_or_default();
        text += &format!("\n  {}{shard}{}", if group.revived { "Done: " } else { "" }, group.given_up);
    }
    if spec.approved_proposal.as_ref() != Some(&proposal.hash) {
        text += &format!("\n\nto approve it: kubectl dtkv recovery approve {name} {}", proposal.hash);
    }
    text
}
