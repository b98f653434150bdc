//! Chooses the node for a unary request, and the next step after a failure.

use super::Shared;
use crate::error::{Error, ErrorKind};
use crate::retry::{self, Next};
use crate::route::{Discovery, Wanted, Way};
use crate::v1::NodeAddress;
use crate::v1::failure::Reason;
use std::time::Duration;
use tokio::time::Instant;

impl Shared {
    /// Updates the route after a failure. Returns how long to wait before the next attempt; `None` if there must be
    /// none.
    pub fn after_failure(
        &self,
        group: u32,
        way: &Way,
        error: &Error,
        is_repeatable: bool,
        attempt: u32,
    ) -> Option<Duration> {
        match retry::decide(error, is_repeatable, attempt) {
            Next::Fail => {
                // A leader without a quorum can keep returning this, so look for another one.
                if error.kind() == ErrorKind::OutcomeUnknown {
                    self.router.forget(group, way);
                }
                None
            }
            Next::Again(pause) => Some(pause),
            Next::Rediscover(pause) => {
                self.router.forget(group, way);
                Some(pause)
            }
            Next::Redirect(leader, pause) => {
                self.redirect(group, way, &leader);
                Some(pause)
            }
        }
    }

    /// Follows a node that has named the leader. Returns the way there if it is known.
    pub(super) fn redirect(&self, group: u32, tried: &Way, leader: &NodeAddress) -> Option<Way> {
        if tried.is_relayed {
            self.router.drop_relay(group, &tried.address);
        }
        let way = self.router.redirect(group, leader).map(Way::direct);
        if way.is_none() {
            self.router.forget(group, tried);
        }
        way
    }

    /// The way for a request. If it is unknown, asks the other nodes until the deadline.
    pub async fn find_way(&self, group: u32, wanted: Wanted, deadline: Instant) -> Result<Way, Error> {
        let mut attempt = 0;
        loop {
            if let Some(way) = self.router.way(group, wanted) {
                return Ok(way);
            }
            let discovery =
                tokio::time::timeout_at(deadline, self.router.discover(&self.channels, &[group])).await;
            if let Some(way) = self.router.way(group, wanted) {
                return Ok(way);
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

    /// Notes that no node for a group was found, and returns the error.
    pub fn no_route(&self, group: u32, discovery: &Discovery) -> Error {
        if let Some(error) = discovery.mismatch().or_else(|| discovery.refusal()) {
            return error;
        }
        if discovery.is_complete() && !self.router.knows_group(group) {
            let message = format!("group {group} does not exist on any node; list the groups, or create it");
            return Error::did_not_happen(Reason::GroupNotFound, message);
        }
        self.router.note_failure(group);
        let failures = discovery.failure_text();
        let mut message = format!("no reachable node leads group {group}");
        if !failures.is_empty() {
            message = format!("{message} ({failures})");
        }
        Error::did_not_happen(Reason::GroupNotReady, message)
    }
}
