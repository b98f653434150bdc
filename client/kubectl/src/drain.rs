//! `drain` and `undrain`: have the operator move all groups away from a node, or allow them again.

use crate::args::{DrainArgs, Global, NodeArg};
use crate::error::{CommandError, Exit, after, from_api};
use crate::kubernetes::{Kubernetes, Objects, cluster_of};
use crate::output::{self, Confirmation};
use dtkv_client::text::count;
use dtkv_crds::{DtKvNode, condition, names};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sets the drain annotation. With `--wait`, waits until the node has no replicas.
pub async fn drain(kubernetes: &Kubernetes, global: &Global, args: DrainArgs) -> Result<Exit, CommandError> {
    let (objects, id) = find(kubernetes, &args.node).await?;
    let name = names::node(objects.name(), id);
    let staying = objects.nodes.iter().filter(|node| node.spec.node_id != id && !is_leaving(node)).count();
    let replicas = objects.cluster.spec.groups.replicas as usize;
    if staying < replicas {
        return Err(CommandError::refused(format!(
            "{name} cannot be drained: {} would be left for {replicas} replicas of each group",
            count(staying, "node")
        ))
        .with_advice(format!("Add a node first: kubectl scale dtkv {} --replicas N", objects.name())));
    }
    let _: DtKvNode = kubernetes.patch(&name, &annotation(Some("true"))).await?;
    if args.wait {
        wait(kubernetes, &name, args.wait_timeout).await?;
    }
    let text = if args.wait {
        format!("{name} has no more groups; to allow groups again: kubectl dtkv undrain {name}")
    } else {
        format!("{name} will be drained; to see the progress: kubectl dtkv status {} --watch", objects.name())
    };
    output::print(
        &Confirmation::new(text, json!({ "node": name, "drain": true, "drained": args.wait })),
        global.output,
    )?;
    if objects.cluster.spec.paused {
        eprintln!(
            "kubectl dtkv: note: {0} is paused, so nothing moves until kubectl dtkv resume {0}",
            objects.name()
        );
    }
    Ok(Exit::Done)
}

/// Removes the drain annotation.
pub async fn undrain(kubernetes: &Kubernetes, global: &Global, node: &NodeArg) -> Result<Exit, CommandError> {
    let (objects, id) = find(kubernetes, node).await?;
    let name = names::node(objects.name(), id);
    let _: DtKvNode = kubernetes.patch(&name, &annotation(None)).await?;
    let text = format!("{name} accepts groups again");
    output::print(&Confirmation::new(text, json!({ "node": name, "drain": false })), global.output)?;
    if objects.nodes.len() > objects.cluster.spec.wanted_nodes(objects.nodes.len()) as usize {
        eprintln!(
            "kubectl dtkv: note: there are more nodes than spec.nodes ({}), so the operator may still drain it",
            objects.cluster.spec.nodes
        );
    }
    Ok(Exit::Done)
}

async fn find(kubernetes: &Kubernetes, node: &NodeArg) -> Result<(Objects, u64), CommandError> {
    let objects = kubernetes.objects(cluster_of(node.cluster.name.as_deref(), &[&node.name])).await?;
    let id = objects.node_id(&node.name)?;
    Ok((objects, id))
}

fn annotation(value: Option<&str>) -> Value {
    json!({ "metadata": { "annotations": { names::ANNOTATION_DRAIN: value } } })
}

fn is_leaving(node: &DtKvNode) -> bool {
    let annotations = node.metadata.annotations.as_ref();
    node.spec.offline
        || node.metadata.deletion_timestamp.is_some()
        || annotations.is_some_and(|all| all.contains_key(names::ANNOTATION_DRAIN))
}

async fn wait(kubernetes: &Kubernetes, name: &str, timeout: Duration) -> Result<(), CommandError> {
    let deadline = Instant::now() + timeout;
    let mut shown = None;
    loop {
        let node = kubernetes.api::<DtKvNode>().get(name).await;
        let node =
            node.map_err(|error| after(from_api(error), format!("the operator was asked to drain {name}")))?;
        let status = node.status.unwrap_or_default();
        if node.spec.offline && condition::is_true(&status.conditions, condition::DRAINED) {
            return Ok(());
        }
        let hosted = status.hosted_voters.unwrap_or(0) + status.hosted_learners.unwrap_or(0);
        if shown != Some(hosted) {
            eprintln!("{name}: {} left to move", count(hosted as usize, "replica"));
            shown = Some(hosted);
        }
        if Instant::now() >= deadline {
            return Err(CommandError::unfinished(format!("{name} still has {} after {} s", count(hosted as usize, "replica"), timeout.as_secs()))
                .with_advice("The operator continues. kubectl dtkv status shows what it is waiting for; kubectl dtkv undrain stops it."));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
