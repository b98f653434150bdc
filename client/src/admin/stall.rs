//! A watchdog for steps that have no deadline, because their duration depends on the size of a group. It ends the wait
//! when the node stalls.

use super::NodeAdmin;
use crate::error::Error;
use crate::v1::failure::Reason;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

impl NodeAdmin {
    /// Resolves once the node has not answered, or its disk has not completed a write, for the timeout of changes. The
    /// outcome of the step that waits for the node is then unknown.
    #[doc(hidden)]
    pub async fn stalled(&self) -> Error {
        let timeout = self.admin.change_timeout;
        let mut node = self.clone();
        node.admin.timeout = timeout;
        let mut answered = Instant::now();
        let message = loop {
            sleep(PROBE_INTERVAL).await;
            match Box::pin(node.identity()).await {
                Ok(identity) => {
                    let waited_ms = identity.health.map_or(0, |health| health.disk_wait_ms);
                    if Duration::from_millis(waited_ms) >= timeout {
                        break format!("the disk of n{} has stalled for {waited_ms} ms", identity.node_id);
                    }
                    answered = Instant::now();
                }
                // The probe is queued behind a slow transfer, so the node is not silent.
                Err(_) if node.is_transferring() => answered = Instant::now(),
                Err(error) if answered.elapsed() >= timeout => break error.message().to_owned(),
                Err(_) => {}
            }
        };
        Error::outcome_unknown(Reason::Timeout, message)
    }

    /// Runs a step until the node has [stalled](NodeAdmin::stalled).
    pub(super) async fn unless_stalled<T>(&self, step: impl Future<Output = T>) -> Result<T, Error> {
        tokio::select! {
            biased;
            outcome = step => Ok(outcome),
            error = self.stalled() => Err(error),
        }
    }
}
