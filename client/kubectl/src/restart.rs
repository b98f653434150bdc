//! `restart`: has the operator replace every pod of a cluster, one at a time.

use crate::args::{Global, RestartArgs};
use crate::error::{CommandError, Exit, after, from_api};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Confirmation};
use dtkv_client::text::count;
use dtkv_crds::{DtKvCluster, UpgradeStrategy, condition};
use jiff::Timestamp;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// The same annotation that `kubectl rollout restart` sets.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sets the restart annotation. With `--wait`, waits until all nodes have restarted.
pub async fn run(kubernetes: &Kubernetes, global: &Global, args: RestartArgs) -> Result<Exit, CommandError> {
    let cluster = kubernetes.cluster(args.cluster.name.as_deref()).await?;
    let name = cluster.metadata.name.clone().unwrap_or_default();
    check(&cluster, &name, args.wait)?;
    let at = Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let annotations = json!({ "annotations": { RESTARTED_AT: at } });
    let change = json!({ "spec": { "podTemplate": { "metadata": annotations } } });
    let changed: DtKvCluster = kubernetes.patch(&name, &change).await?;
    if args.wait {
        wait(kubernetes, &name, changed.metadata.generation, args.wait_timeout).await?;
    }
    let nodes = count(nodes_to_restart(&cluster), "node");
    let text = if args.wait {
        format!("{nodes} of {name} restarted")
    } else {
        format!(
            "{nodes} of {name} will restart, one at a time; to see the progress: kubectl dtkv status {name} --watch"
        )
    };
    let answer = json!({ "cluster": name, "restarted_at": at, "restarted": args.wait });
    output::print(&Confirmation::new(text, answer), global.output)?;
    if cluster.spec.paused {
        eprintln!(
            "kubectl dtkv: note: {name} is paused, so nothing restarts until kubectl dtkv resume {name}"
        );
    }
    Ok(Exit::Done)
}

/// Refuses if the operator would not restart anything.
fn check(cluster: &DtKvCluster, name: &str, wait: bool) -> Result<(), CommandError> {
    if cluster.spec.upgrade.strategy == UpgradeStrategy::OnDelete {
        return Err(CommandError::refused(format!(
            "the operator does not restart nodes of {name}: spec.upgrade.strategy is OnDelete"
        ))
        .with_advice(format!("Delete the pods one at a time: kubectl delete pod {name}-1")));
    }
    let status = cluster.status.as_ref();
    let valid = status.and_then(|status| condition::get(&status.conditions, condition::VALID));
    if let Some(valid) = valid.filter(|valid| valid.status == "False") {
        return Err(CommandError::refused(format!(
            "the specification of {name} is not valid: {}",
            valid.message
        ))
        .with_advice("Correct it first: the operator restarts nothing until then."));
    }
    if cluster.spec.paused && wait {
        return Err(CommandError::refused(format!("{name} is paused, so nothing would restart"))
            .with_advice(format!("Resume it first: kubectl dtkv resume {name}")));
    }
    Ok(())
}

/// All nodes, or as many as `spec.upgrade.maxNodes` allows.
fn nodes_to_restart(cluster: &DtKvCluster) -> usize {
    let nodes = wanted_nodes(cluster);
    cluster.spec.upgrade.max_nodes.map_or(nodes, |most| most.min(nodes)) as usize
}

async fn wait(
    kubernetes: &Kubernetes,
    name: &str,
    generation: Option<i64>,
    timeout: Duration,
) -> Result<(), CommandError> {
    let deadline = Instant::now() + timeout;
    let mut shown = None;
    loop {
        let cluster = kubernetes.api::<DtKvCluster>().get(name).await;
        let cluster = cluster
            .map_err(|error| after(from_api(error), format!("the operator was asked to restart {name}")))?;
        let wanted = nodes_to_restart(&cluster);
        let done = restarted(&cluster, generation);
        if done.is_some_and(|done| done >= wanted) {
            return Ok(());
        }
        if done.is_some() && shown != done {
            eprintln!("{name}: {} of {} restarted", done.unwrap_or(0), count(wanted, "node"));
            shown = done;
        }
        if Instant::now() >= deadline {
            let so_far = format!("{} of {}", done.unwrap_or(0), count(wanted, "node"));
            return Err(CommandError::unfinished(format!(
                "{so_far} restarted within {} s",
                timeout.as_secs()
            ))
            .with_advice(format!(
                "The operator continues. kubectl dtkv status {name} shows what it is waiting for."
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Number of nodes that have restarted and serve; `None` until the operator has seen the change.
fn restarted(cluster: &DtKvCluster, generation: Option<i64>) -> Option<usize> {
    let status = cluster.status.as_ref()?;
    let is_seen = status.observed_generation >= generation;
    let updated = status.updated_nodes.unwrap_or(0);
    let ready = status.ready_nodes.unwrap_or(0);
    let done = if ready < wanted_nodes(cluster) {
        if condition::is_true(&status.conditions, condition::READY) {
            // The cluster is ready, so the unready nodes are new ones that cannot be scheduled yet.
            wanted_nodes(cluster)
        } else {
            // The last pod counts as updated before it serves.
            updated.saturating_sub(1)
        }
    } else {
        updated
    };
    is_seen.then_some(done as usize)
}

fn wanted_nodes(cluster: &DtKvCluster) -> u32 {
    cluster.spec.wanted_nodes(cluster.status.as_ref().and_then(|status| status.nodes).unwrap_or(0) as usize)
}
