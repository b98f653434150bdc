//! Chooses the node for a unary request, and the next step after a failure.

use super::Shared;
use crate::channel::Address;
use crate::error::{Error, ErrorKind};
use crate::retry::{self, Next};
use crate::route::Discovery;
use crate::v1::failure::Reason;
use std::time::Duration;
use tokio::time::Instant;

impl Shared {
    /// Updates the route after a failure. Returns how long to wait before the next attempt; `None` if there must be
    /// none.
    pub fn after_failure(
        &self,
        group: u32,
        address: &Address,
        error: &Error,
        is_repeatable: bool,
        attempt: u32,
    ) -> Option<Duration> {
        match retry::decide(error, is_repeatable, attempt) {
            Next::Fail => {
                // A leader without a quorum can keep returning this, so look for another one.
                if error.kind() == ErrorKind::OutcomeUnknown {
                    self.router.forget(group, address);
                }
                None
            }
            Next::Again(pause) => Some(pause),
            Next::Rediscover(pause) => {
                self.router.forget(group, address);
                Some(pause)
            }
            Next::Redirect(leader, pause) => {
                if self.router.redirect(group, &leader).is_none() {
                    self.router.forget(group, address);
                }
                Some(pause)
            }
        }
    }

    /// The node for a request. If it is unknown, asks the other nodes until the deadline.
    pub async fn find_target(&self, group: u32, any: bool, deadline: Instant) -> Result<Address, Error> {
        let mut attempt = 0;
        loop {
            if let Some(address) = self.router.target(group, any) {
                return Ok(address);
            }
            let discovery =
                tokio::time::timeout_at(deadline, self.router.discover(&self.channels, &[group])).await;
            if let Some(address) = self.router.target(group, any) {
                return Ok(address);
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

    /// The error if no node for a group was found.
    pub fn no_route(&self, group: u32, discovery: &Discovery) -> Error {
        if let Some(error) = discovery.mismatch().or_else(|| discovery.refusal()) {
            return error;
        }
        if discovery.is_complete() && !self.router.knows_group(group) {
            let message = format!("group {group} does not exist on any node; list the groups, or create it");
            return Error::did_not_happen(Reason::GroupNotFound, message);
        }
        let failures = discovery.failure_text();
        let mut message = format!("no reachable node leads group {group}");
        if !failures.is_empty() {
            message = format!("{message} ({failures})");
        }
        Error::did_not_happen(Reason::GroupNotReady, message)
    }
}
