//! Repeats the calls of a split after failures that may pass.

use super::Leader;
use crate::calls::Needs;
use crate::calls::forward::may_retry;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use std::time::Duration;
use tokio::time::sleep;

/// How long a call may keep failing. Enough for an election, or the restart of a node.
const PATIENCE: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A node that asks for such a pause is full. The child then takes the room that clients need.
const FULL_RETRY_AFTER_MS: u32 = 1_000;

impl Leader {
    /// Repeats a call as long as this replica leads.
    pub(super) async fn patiently<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        call: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let deadline = clock::now() + PATIENCE;
        while self.group.is_leader() {
            match call().await {
                Err(failure) if may_pass(&failure) && clock::now() < deadline => sleep(RETRY_PAUSE).await,
                outcome => return outcome,
            }
        }
        Err(Failure::not_leader(self.group.id(), self.group.leader()))
    }
}

fn may_pass(failure: &Failure) -> bool {
    match failure.reason {
        Reason::Overloaded => failure.retry_after_ms < Some(FULL_RETRY_AFTER_MS),
        reason => reason == Reason::Timeout || may_retry(Needs::FreshRead, failure),
    }
}
