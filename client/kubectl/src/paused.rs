//! `pause` and `resume`: stop the operator from changing a cluster, and allow it again.

use crate::args::Global;
use crate::error::{CommandError, Exit};
use crate::kubernetes::Kubernetes;
use crate::output::{self, Confirmation};
use dtkv_crds::DtKvCluster;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// How often and how long to check whether the operator has noticed a change.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const OBSERVE_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run(
    kubernetes: &Kubernetes,
    global: &Global,
    name: Option<&str>,
    paused: bool,
) -> Result<Exit, CommandError> {
    let cluster = kubernetes.cluster(name).await?;
    let was = cluster.spec.paused;
    let name = cluster.metadata.name.unwrap_or_default();
    if was != paused {
        set(kubernetes, &name, paused).await?;
    }
    let text = match (paused, was == paused) {
        (true, false) => format!("{name} is paused; to continue: kubectl dtkv resume {name}"),
        (true, true) => format!("{name} was already paused; to continue: kubectl dtkv resume {name}"),
        (false, false) => format!("{name} is no longer paused"),
        (false, true) => format!("{name} was not paused"),
    };
    output::print(
        &Confirmation::new(text, json!({ "cluster": name, "paused": paused, "was": was })),
        global.output,
    )?;
    Ok(Exit::Done)
}

/// Writes `spec.paused`.
pub async fn set(kubernetes: &Kubernetes, name: &str, paused: bool) -> Result<DtKvCluster, CommandError> {
    kubernetes.patch(name, &json!({ "spec": { "paused": paused } })).await
}

/// Waits until the cluster's `observedGeneration` has caught up with its generation. By then the operator has finished
/// the steps that it began under the previous spec.
pub async fn wait_until_observed(kubernetes: &Kubernetes, name: &str) -> Result<(), CommandError> {
    let deadline = Instant::now() + OBSERVE_TIMEOUT;
    loop {
        let cluster = kubernetes.cluster(Some(name)).await?;
        if is_observed(&cluster) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(CommandError::failed(format!(
                "the operator has not noticed within {} s that {name} is paused",
                OBSERVE_TIMEOUT.as_secs()
            ))
            .with_advice("Check that it is running. If you do not use an operator, add --no-operator."));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn is_observed(cluster: &DtKvCluster) -> bool {
    let seen = cluster.status.as_ref().and_then(|status| status.observed_generation);
    matches!((seen, cluster.metadata.generation), (Some(seen), Some(generation)) if seen >= generation)
}
