//! Assigns the watches of each group to a replica, in the group's [order](Order) of preference. Replicas that fail, lag
//! or lack history are avoided.

use super::{Job, Location, Task};
use crate::channel::Address;
use crate::group::resolver::Lookup;
use crate::retry;
use crate::route::{Discovery, Hop};
use crate::watch::order::Order;
use crate::watch::registration::Registration;
use rustc_hash::FxHashSet;
use std::time::Duration;
use tokio::time::Instant;

/// The node to which the watches of a group are assigned, and the state of the search for one.
#[derive(Default)]
pub(super) struct Assignment {
    pub(super) address: Option<Address>,
    /// Whether the node at `address` forwards the watches, because no replica has served them.
    pub(super) is_relayed: bool,
    /// The order of preference, which is fixed when the first replica is chosen.
    pub(super) order: Option<Order>,
    /// When the watches last had to leave a node.
    pub(super) left_at: Option<Instant>,
    pub(super) attempt: u32,
    pub(super) retry_at: Option<Instant>,
    pub(super) is_discovering: bool,
    pub(super) registrations: FxHashSet<u64>,
    /// Registrations that wait for a node.
    pub(super) waiting: FxHashSet<u64>,
}

impl Task {
    /// Registers the waiting watches of all groups.
    pub(super) fn register_all_waiting(&mut self) {
        let groups: Vec<u32> = self.assignments.keys().copied().collect();
        groups.into_iter().for_each(|group| self.register_waiting(group));
    }

    /// Registers the waiting watches of a group on its node. Chooses a node first if it has none.
    pub(super) fn register_waiting(&mut self, group: u32) {
        let Some(assignment) = self.assignments.get(&group) else { return };
        if assignment.waiting.is_empty() || assignment.retry_at.is_some_and(|at| at > Instant::now()) {
            return;
        }
        let current =
            assignment.address.clone().map(|address| Hop { address, is_relayed: assignment.is_relayed });
        let Some(hop) = current.or_else(|| self.choose(group)) else { return self.discover_replicas(group) };
        let Some(assignment) = self.assignments.get_mut(&group) else { return };
        assignment.address = Some(hop.address.clone());
        assignment.is_relayed = hop.is_relayed;
        assignment.retry_at = None;
        let capacity = if hop.is_relayed { self.links.relay_capacity() } else { usize::MAX };
        let waiting: Vec<u64> = assignment.waiting.iter().copied().take(capacity).collect();
        waiting.into_iter().for_each(|id| self.register(id, &hop));
    }

    /// Takes watches away from their relay when the detour of their group has ended.
    pub(super) fn leave_relays(&mut self) {
        let mut leaving = Vec::new();
        for (group, assignment) in self.assignments.iter_mut().filter(|(_, assignment)| assignment.is_relayed)
        {
            if self.shared.router.detour(*group).is_none() {
                assignment.address = None;
                assignment.is_relayed = false;
                assignment.attempt = 0;
                leaving.extend(&assignment.registrations);
            }
        }
        for id in leaving {
            if self.registrations.get(&id).is_some_and(|found| found.location != Location::Resyncing) {
                self.leave(id);
            }
        }
    }

    pub(super) fn register(&mut self, id: u64, hop: &Hop) {
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        self.next_watch_id = self.next_watch_id.wrapping_add(1);
        let watch_id = self.next_watch_id;
        let (stream, opening) = self.links.stream_for(hop);
        if let Some(link) = self.links.get(stream) {
            link.create(registration.create(watch_id));
        }
        self.set_location(
            id,
            Location::At { address: hop.address.clone(), stream, watch_id, is_created: false },
        );
        self.by_watch_id.insert(watch_id, id);
        if let Some(opening) = opening {
            let shared = self.shared.clone();
            self.jobs.push(Box::pin(async move { Job::Accepted(opening.run(shared).await) }));
        }
    }

    /// Chooses the first replica in the order of the group, and one that failed recently only if there is no other.
    /// After as many failures as there are replicas, it takes the detour of the group if there is one.
    pub(super) fn choose(&mut self, group: u32) -> Option<Hop> {
        let now = Instant::now();
        self.avoided.retain(|_, until| *until > now);
        let mut replicas = self.shared.router.replicas(group);
        let detour = self.shared.router.detour(group);
        let attempt = self.assignments.get(&group)?.attempt;
        if attempt as usize >= replicas.len()
            && let Some(hop) = detour
        {
            return (!self.avoided.contains_key(&(group, hop.address.clone()))).then_some(hop);
        }
        if replicas.is_empty() {
            return None;
        }
        let order = self.assignments.get_mut(&group)?.order.get_or_insert_with(|| Order::new(&replicas));
        replicas.retain(|(address, _)| !self.avoided.contains_key(&(group, address.clone())));
        let rank = |address: &Address| (self.links.failed_recently(address, now), order.rank(address));
        replicas.into_iter().map(|(address, _)| address).min_by_key(rank).map(Hop::direct)
    }

    /// Asks the nodes for the replicas of a group.
    pub(super) fn discover_replicas(&mut self, group: u32) {
        let Some(assignment) =
            self.assignments.get_mut(&group).filter(|assignment| !assignment.is_discovering)
        else {
            return;
        };
        assignment.is_discovering = true;
        let shared = self.shared.clone();
        self.jobs.push(Box::pin(async move {
            Job::Discovered(group, shared.router.discover(&shared.channels, &[group]).await)
        }));
    }

    pub(super) fn discovered(&mut self, group: u32, discovery: &Discovery) {
        let is_found = self.choose(group).is_some();
        let Some(assignment) = self.assignments.get_mut(&group) else { return };
        assignment.is_discovering = false;
        if is_found {
            return self.register_waiting(group);
        }
        assignment.attempt += 1;
        assignment.retry_at = Some(Instant::now() + retry::delay(assignment.attempt));
        let error = self.shared.no_route(group, discovery);
        for id in assignment.registrations.iter().copied().collect::<Vec<u64>>() {
            let Some(registration) = self.registrations.get(&id) else { continue };
            match (registration.spec.is_of_keyspace(), &registration.location) {
                // The shard may be gone, and the key on another one.
                (true, Location::Nowhere) => self.locate(id, Lookup::Recent),
                (false, _) if retry::is_final(&error) => self.fail(id, &error),
                _ => {}
            }
        }
    }

    /// Removes a registration from a node, and avoids the node for this group for a while.
    pub(super) fn displace(&mut self, id: u64, address: &Address, pause: Duration) {
        self.leave(id);
        let Some(group) = self.registrations.get(&id).map(|registration| registration.spec.group) else {
            return;
        };
        let Some(assignment) = self.assignments.get_mut(&group) else { return };
        if assignment.address.as_ref() == Some(address) {
            if assignment.is_relayed {
                self.shared.router.forget(group, &Hop { address: address.clone(), is_relayed: true })
            } else {
                self.shared.router.record_failure(group)
            }
            assignment.address = None;
            assignment.left_at = Some(Instant::now());
            assignment.attempt += 1;
            let until = Instant::now() + pause.max(retry::delay(assignment.attempt));
            self.avoided.insert((group, address.clone()), until);
        }
    }

    pub(super) fn move_all(&mut self, address: &Address) {
        self.links.remove(address);
        let is_there = |registration: &Registration| matches!(&registration.location, Location::At { address: at, .. } if at == address);
        let there: Vec<u64> =
            self.registrations.iter().filter(|(_, r)| is_there(r)).map(|(id, _)| *id).collect();
        for id in there {
            self.displace(id, address, Duration::ZERO);
        }
        self.register_all_waiting();
    }

    pub(super) fn has_other(&self, group: u32, address: &Address) -> bool {
        let replicas = self.shared.router.replicas(group).into_iter();
        replicas
            .map(|(other, _)| other)
            .any(|other| other != *address && !self.avoided.contains_key(&(group, other)))
    }
}
