//! Failback: moves watches back to their preferred replica, after a failure has moved them away.
//!
//! Nothing happens while all watches are on their preferred replicas. Otherwise the client probes the preferred nodes
//! from time to time, and moves a few watches at once when one is ready and has not failed for a while.

use super::assignments::Assignment;
use super::{Job, LAG_MAX_MS, Task};
use crate::channel::Address;
use crate::route::Hop;
use crate::v1::GroupStatus;
use crate::watch::links::FAILURE_AGE_MAX;
use crate::watch::registration::Location;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Longest time between two checks for a better node; the shortest is half of it.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// Each tick moves this fraction (1/200) of the remaining watches.
const MOVING_TICKS: usize = 200;

pub(super) struct Failback {
    next_check: Instant,
    /// Nodes that have not answered yet.
    asking: Vec<Address>,
    /// Registrations to move, and where.
    moving: VecDeque<(u64, Address)>,
}

impl Failback {
    pub fn new() -> Failback {
        Failback { next_check: Instant::now() + pause(), asking: Vec::new(), moving: VecDeque::new() }
    }
}

/// The delay until the next check. It has jitter, so that clients do not fail back at the same moment.
fn pause() -> Duration {
    CHECK_INTERVAL.mul_f64(rand::random_range(0.5..1.0))
}

impl Task {
    pub(super) fn fail_back(&mut self, now: Instant) {
        for _ in 0..self.failback.moving.len().div_ceil(MOVING_TICKS) {
            if let Some((id, address)) = self.failback.moving.pop_front() {
                self.fail_back_one(id, &address);
            }
        }
        if self.failback.next_check > now || !self.failback.moving.is_empty() {
            return;
        }
        self.failback.next_check = now + pause();
        for (address, groups) in self.better_nodes(now) {
            if self.failback.asking.contains(&address) {
                continue;
            }
            self.failback.asking.push(address.clone());
            let shared = self.shared.clone();
            self.jobs.push(Box::pin(async move {
                let answer = shared.router.visit(&shared.channels, &address).await;
                let is_there = |group: &u32| answer.iter().flatten().any(|status| status.group_id == *group);
                if !groups.iter().all(is_there) {
                    // The node may have lost its replicas permanently.
                    shared.router.discover(&shared.channels, &groups).await;
                }
                Job::Visited(address, answer.ok())
            }));
        }
    }

    /// Nodes with a replica that a group prefers to its current one.
    fn better_nodes(&self, now: Instant) -> FxHashMap<Address, Vec<u32>> {
        let mut better: FxHashMap<Address, Vec<u32>> = FxHashMap::default();
        for (group, assignment) in &self.assignments {
            let replicas = self.shared.router.replicas(*group).into_iter().map(|(address, _)| address);
            for address in replicas.filter(|address| assignment.may_return_to(address, now)) {
                if !self.links.failed_recently(&address, now) {
                    better.entry(address).or_default().push(*group);
                }
            }
        }
        better
    }

    /// Handles a node's list of replicas, or its failure to return one.
    pub(super) fn visited(&mut self, address: &Address, replicas: Option<Vec<GroupStatus>>) {
        self.failback.asking.retain(|asked| asked != address);
        let now = Instant::now();
        let Some(replicas) = replicas else { return self.links.record_failure(address) };
        let is_ready = |status: &&GroupStatus| status.ready && status.last_contact_ms <= LAG_MAX_MS;
        for group in replicas.iter().filter(is_ready).map(|status| status.group_id) {
            let Some(assignment) =
                self.assignments.get_mut(&group).filter(|assignment| assignment.may_return_to(address, now))
            else {
                continue;
            };
            tracing::debug!(group, node = %address, "watches return");
            assignment.address = Some(address.clone());
            let all = assignment.registrations.iter().map(|id| (*id, address.clone()));
            self.failback.moving.extend(all);
        }
    }

    /// Moves a registration, unless something else has moved it or its group meanwhile.
    fn fail_back_one(&mut self, id: u64, address: &Address) {
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        let is_elsewhere =
            matches!(&registration.location, Location::At { address: at, .. } if at != address);
        let assignment = self.assignments.get(&registration.spec.group);
        if is_elsewhere && assignment.is_some_and(|assignment| assignment.address.as_ref() == Some(address)) {
            // Start a new search, because the current node has the history even if the next one does not.
            registration.search = None;
            self.leave(id);
            self.register(id, &Hop::direct(address.clone()));
        }
    }
}

impl Assignment {
    /// Whether the group prefers this node to its current one, and has not moved recently.
    fn may_return_to(&self, address: &Address, now: Instant) -> bool {
        let (Some(order), Some(here)) = (&self.order, &self.address) else { return false };
        let is_steady = self.left_at.is_none_or(|at| at + FAILURE_AGE_MAX <= now);
        is_steady && !self.is_relayed && order.rank(address) < order.rank(here)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::order::Order;

    #[test]
    fn watches_return_only_to_a_better_node_and_not_at_once() {
        let replicas: Vec<(Address, bool)> = (1..=3).map(|id| (format!("n{id}:1").into(), false)).collect();
        let order = Order::new(&replicas);
        let mut ranked: Vec<Address> = replicas.into_iter().map(|(address, _)| address).collect();
        ranked.sort_by_key(|address| order.rank(address));
        let left = Instant::now();
        let mut assignment = Assignment { order: Some(order), ..Assignment::default() };
        let better = |assignment: &Assignment, now: Instant| {
            ranked.iter().filter(|address| assignment.may_return_to(address, now)).count()
        };
        assert_eq!(better(&assignment, left), 0, "the watches have no node");
        assignment.address = Some(ranked[0].clone());
        assert_eq!(better(&assignment, left), 0, "they are where they belong");
        assignment.address = Some(ranked[2].clone());
        assert_eq!(better(&assignment, left), 2);
        assignment.left_at = Some(left);
        assert_eq!(better(&assignment, left + FAILURE_AGE_MAX / 2), 0);
        assert_eq!(better(&assignment, left + FAILURE_AGE_MAX), 2);
    }
}
