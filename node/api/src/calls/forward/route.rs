//! The retry loop of routed calls: chooses the node for each attempt, and decides whether there may be another one.

use super::PeerClient;
use crate::caller::{Caller, Forwarding};
use crate::calls::Needs;
use crate::service::REQUEST_OVERHEAD_BYTES;
use dtkv_contract::v1::failure::Reason;
use dtkv_host::backoff::Backoff;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_net::transport::Feature;
use std::time::{Duration, Instant};

/// The delays from the second retry on. The first retry follows at once.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(100));
/// No retry begins with less time than this: it would only turn a definite failure into an unknown outcome.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(20);

/// Where an attempt goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Here,
    Peer(NodeId),
}

/// The attempts of one call.
pub(crate) struct Route<'a> {
    peers: &'a PeerClient,
    caller: Caller,
    group: GroupId,
    needs: Needs,
    deadline: Instant,
    /// Size of the request, which counts against the node's budget while it waits.
    bytes: usize,
    retries: u32,
}

/// Whether another attempt is both safe and promising. Overload is left to the client, which must slow down.
pub(crate) fn may_retry(needs: Needs, failure: &Failure) -> bool {
    let may_have_happened = needs == Needs::Write && failure.outcome_unknown;
    !may_have_happened
        && matches!(
            failure.reason,
            Reason::NotLeader | Reason::GroupNotFound | Reason::GroupNotReady | Reason::Stopping
        )
}

impl<'a> Route<'a> {
    pub fn new(
        peers: &'a PeerClient,
        caller: Caller,
        group: GroupId,
        needs: Needs,
        deadline: Instant,
        bytes: usize,
    ) -> Route<'a> {
        Route { peers, caller, group, needs, deadline, bytes, retries: 0 }
    }

    /// Retries once, but does not wait for a leader: for callers that would rather try another node.
    pub fn without_waiting(self) -> Route<'a> {
        Route { caller: Caller { waits_until: Some(clock::now()), ..self.caller }, ..self }
    }

    /// Attempts the call on one target after another, until it succeeds or may not be retried. To end the call with a
    /// failure that is neither retried nor translated, an attempt returns that failure inside `Ok`.
    // With `AsyncFnMut`, the compiler cannot prove that the futures of the callers are `Send`.
    pub async fn run<T, F: Future<Output = Result<T, Failure>>>(
        &mut self,
        attempt: impl FnMut(Target) -> F,
    ) -> Result<T, Failure> {
        let first = self.first().await?;
        self.run_from(first, attempt).await
    }

    /// Like [`Route::run`], for a caller that has already asked for the [first](Route::first) target.
    pub async fn run_from<T, F: Future<Output = Result<T, Failure>>>(
        &mut self,
        mut target: Target,
        mut attempt: impl FnMut(Target) -> F,
    ) -> Result<T, Failure> {
        loop {
            let failure = match attempt(target).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            target = self.after(target, failure).await?;
        }
    }

    /// The target of the first attempt.
    pub async fn first(&mut self) -> Result<Target, Failure> {
        if self.caller.forwarding != Forwarding::On {
            return Ok(Target::Here);
        }
        let known = self.peers.store.group(self.group).ok().and_then(|replica| match self.needs {
            Needs::AnyReplica => {
                let is_unfit = replica.is_orphaned() || replica.is_damaged() || replica.is_contradicted();
                (!is_unfit).then(|| replica.node_id())
            }
            Needs::Write | Needs::FreshRead => replica.leader(),
        });
        match known.filter(|node| self.peers.has_path_to(*node)) {
            Some(node) => Ok(self.peers.target(node)),
            // Boxed, so that calls that need no search do not carry its state.
            None => Box::pin(self.search(None)).await,
        }
    }

    /// The target of the next attempt, or the failure that the caller gets.
    async fn after(&mut self, tried: Target, mut failure: Failure) -> Result<Target, Failure> {
        if self.caller.forwarding != Forwarding::On {
            return Err(Box::pin(self.peers.refer(self.caller, self.group, failure)).await);
        }
        failure.outcome_unknown &= self.needs == Needs::Write;
        if !may_retry(self.needs, &failure) {
            if failure.reason == Reason::Timeout {
                // The target may be a former leader that is partitioned from its group.
                self.peers.directory.forget(self.group);
            }
            return Err(for_caller(failure));
        }
        if let Target::Peer(peer) = tried
            && !self.peers.transport.supports(peer, Feature::Forwarding)
        {
            self.peers.directory.forget(self.group);
            return Err(Failure::not_leader(self.group, Some(peer)));
        }
        Box::pin(self.search(Some(failure))).await
    }

    /// Looks for a target until it finds one. Lookups from before a failure are not trusted.
    async fn search(&mut self, mut failed: Option<Failure>) -> Result<Target, Failure> {
        let _permit = self.peers.budget.take(self.group, self.bytes + REQUEST_OVERHEAD_BYTES)?;
        loop {
            let since = failed.is_some().then(clock::now);
            if let Some(failure) = failed {
                self.wait(failure).await?;
            }
            failed = Some(match self.peers.locate(self.group, since, self.deadline).await {
                Ok(location) => match (self.needs, location.leader) {
                    (Needs::AnyReplica, _) => return Ok(self.peers.target(location.replica)),
                    (_, Some(leader)) => return Ok(self.peers.target(leader)),
                    (_, None) => Failure::not_leader(self.group, None),
                },
                Err(failure) if failure.reason == Reason::GroupNotFound => return Err(failure),
                Err(failure) => failure,
            });
        }
    }

    /// Backs off before a retry. Returns the failure if there is no time for one.
    async fn wait(&mut self, failure: Failure) -> Result<(), Failure> {
        if self.peers.stop.is_cancelled() {
            return Err(Failure::stopping("this node"));
        }
        let delay = retry_delay(self.retries);
        let is_late = clock::now() + delay + ATTEMPT_TIME_MIN >= self.deadline;
        let has_waited = self.caller.waits_until.is_some_and(|until| clock::now() >= until);
        if is_late || has_waited && self.retries > 0 {
            return Err(for_caller(failure));
        }
        tokio::time::sleep(delay).await;
        self.retries += 1;
        Ok(())
    }
}

impl PeerClient {
    pub(crate) fn target(&self, node: NodeId) -> Target {
        if node == self.store.node_id() { Target::Here } else { Target::Peer(node) }
    }
}

/// The delay before a retry that follows so many earlier ones.
fn retry_delay(retries: u32) -> Duration {
    if retries == 0 { Duration::ZERO } else { BACKOFF.delay_at(retries - 1) }
}

/// Turns a redirect into a retryable failure, because a caller that relies on forwarding cannot go to another node.
fn for_caller(failure: Failure) -> Failure {
    match failure.reason {
        Reason::NotLeader | Reason::GroupNotFound => Failure { reason: Reason::GroupNotReady, ..failure },
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::failure::Limit;

    #[test]
    fn the_first_retry_follows_at_once_and_later_ones_back_off() {
        let delays = Vec::from_iter((0..8).map(|retries| retry_delay(retries).as_millis()));
        assert_eq!(delays, [0, 5, 10, 20, 40, 80, 100, 100]);
    }

    #[test]
    fn a_write_that_may_have_happened_is_never_retried() {
        for reason in (0..100).filter_map(|number| Reason::try_from(number).ok()) {
            let failure = Failure { reason, ..Failure::internal("").unknown() };
            assert!(!may_retry(Needs::Write, &failure), "{reason:?}");
        }
        let lost = Failure::new(Reason::GroupNotReady, "the connection was lost");
        assert!(may_retry(Needs::Write, &lost) && may_retry(Needs::FreshRead, &lost.unknown()));
        assert!(!may_retry(Needs::Write, &Failure::overloaded(Limit::DiskQueue, "full", 50)));
    }
}
