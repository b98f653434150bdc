//! Chooses the node for a unary request, and the next step after a failure.

use super::Shared;
use super::pipe::SILENCE_MAX;
use crate::channel::{Address, no_answer};
use crate::error::{Error, ErrorKind};
use crate::retry::{self, Next};
use crate::route::{Discovery, Hop, Wanted, is_hung};
use crate::v1::NodeAddress;
use crate::v1::failure::Reason;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of the first attempt, and the increase for each further one. Attempts need their own timeout, because a
/// partitioned node waits for its peers until the request's deadline.
const ANY_NODE_ATTEMPT: Duration = Duration::from_secs(2);

impl Shared {
    /// Sends a read that any node can answer to one node after the other, until the deadline. `call` gets the timeout of
    /// its attempt.
    pub async fn ask_any_node<T, F>(
        &self,
        deadline: Instant,
        call: impl Fn(Hop, Duration) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let until = deadline.min(Instant::now() + ANY_NODE_ATTEMPT * attempt);
            let error = match self.ask_one_node(until, deadline, &call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error.of_read(),
            };
            let retry_after = if retry::is_connection_limit(&error) { None } else { error.retry_after() };
            let pause = retry_after.unwrap_or_default().max(retry::delay(attempt));
            if retry::decide(&error, true, attempt) == Next::Fail || Instant::now() + pause >= deadline {
                return Err(error);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// One attempt of [`Shared::ask_any_node`]. While a slow transfer makes progress, it may last beyond `until`.
    pub async fn ask_one_node<T, F>(
        &self,
        until: Instant,
        deadline: Instant,
        call: impl Fn(Hop, Duration) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let address = self.find_any_node(until).await?;
        let begun = Instant::now();
        let hung = async {
            tokio::time::sleep(SILENCE_MAX).await;
            while !is_hung(&self.channels, &address).await {
                tokio::time::sleep(SILENCE_MAX).await;
            }
        };
        let given_up = async {
            let _ = tokio::time::timeout_at(until, hung).await;
            let _ = tokio::time::timeout_at(deadline, self.channels.after_transfers(&address)).await;
        };
        let hop = Hop { address: address.clone(), is_relayed: true };
        let outcome = tokio::select! {
            biased;
            outcome = call(hop, until.saturating_duration_since(begun)) => outcome,
            () = given_up => Err(Error::did_not_happen(Reason::Timeout, no_answer(&address, begun.elapsed()))),
        };
        if outcome.as_ref().is_err_and(|error| retry::decide(error, true, 1) != Next::Fail) {
            self.router.mark_unresponsive(&address);
        }
        // Only a discovery shows that all addresses lead to another cluster.
        outcome.map_err(|error| match error.reason() {
            Reason::ClusterMismatch => Error::did_not_happen(Reason::Unspecified, error.message()),
            _ => error,
        })
    }

    async fn find_any_node(&self, until: Instant) -> Result<Address, Error> {
        if let Some(address) = self.router.any_node() {
            return Ok(address);
        }
        let discovery = tokio::time::timeout_at(until, self.router.discover(&self.channels, &[])).await;
        let discovery = discovery.unwrap_or_else(|_| Discovery::late());
        self.router.any_node().ok_or_else(|| {
            let message = match discovery.answered {
                0 => format!("no node answers: {}", discovery.failure_text()),
                _ => "the nodes that answer have not joined a cluster yet".to_owned(),
            };
            let refusal = discovery.mismatch().or_else(|| discovery.refusal());
            refusal.unwrap_or_else(|| Error::did_not_happen(Reason::GroupNotReady, message))
        })
    }

    /// Updates the route after a failure. Returns how long to wait before the next attempt; `None` if there must be
    /// none.
    pub fn after_failure(
        &self,
        group: u32,
        hop: &Hop,
        error: &Error,
        is_repeatable: bool,
        attempt: u32,
    ) -> Option<Duration> {
        self.router.observe_failure(hop, error);
        match retry::decide(error, is_repeatable, attempt) {
            Next::Fail => {
                // A leader without a quorum can keep returning this, so look for another one.
                if error.kind() == ErrorKind::OutcomeUnknown {
                    self.router.forget(group, hop);
                }
                None
            }
            Next::Again(pause) => Some(pause),
            Next::Rediscover(pause) => {
                self.router.forget(group, hop);
                Some(pause)
            }
            Next::Redirect(leader, pause) => {
                self.redirect(group, hop, &leader);
                Some(pause)
            }
        }
    }

    /// Follows a redirect to the leader. Returns the route there if its address is known.
    pub(super) fn redirect(&self, group: u32, tried: &Hop, leader: &NodeAddress) -> Option<Hop> {
        if tried.is_relayed {
            self.router.drop_relay(group, &tried.address);
        }
        let hop = self.router.redirect(group, leader).map(Hop::direct);
        if hop.is_none() {
            self.router.forget(group, tried);
        }
        hop
    }

    /// Finds the route for a request. If none is known, runs discovery until the deadline.
    pub async fn find_hop(&self, group: u32, wanted: Wanted, deadline: Instant) -> Result<Hop, Error> {
        let mut attempt = 0;
        loop {
            if let Some(hop) = self.router.hop(group, wanted) {
                return Ok(hop);
            }
            let discovery =
                tokio::time::timeout_at(deadline, self.router.discover(&self.channels, &[group])).await;
            if let Some(hop) = self.router.hop(group, wanted) {
                return Ok(hop);
            }
            let error = self.no_route(group, &discovery.unwrap_or_else(|_| Discovery::late()));
            attempt += 1;
            let pause = retry::delay(attempt);
            if retry::is_final(&error) || Instant::now() + pause >= deadline {
                return Err(error);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Records that no node for a group was found, and returns the error.
    pub fn no_route(&self, group: u32, discovery: &Discovery) -> Error {
        if let Some(error) = discovery.mismatch().or_else(|| discovery.refusal()) {
            return error;
        }
        if discovery.is_complete() && !discovery.is_early && !self.router.knows_group(group) {
            let message = format!(
                "group {group} does not exist on any node; name a keyspace, list the groups, or create it"
            );
            return Error::did_not_happen(Reason::GroupNotFound, message);
        }
        self.router.record_failure(group);
        let failures = discovery.failure_text();
        let mut message = format!("no reachable node leads group {group}");
        if !failures.is_empty() {
            message = format!("{message} ({failures})");
        }
        Error::did_not_happen(Reason::GroupNotReady, message)
    }
}
