//! Request forwarding around a partial network partition. While the client cannot reach a group's leader, it takes a
//! *detour*: it sends its requests to a *relay*, a node that forwards them. A node at its connection limit counts as
//! unreachable.
//!
//! Requests only report their failures. A *review* then probes all nodes, and begins or ends detours.

use super::{ASK_TIMEOUT, GroupRoute, Listing, Router, Topology, query_node};
use crate::channel::{Address, Channels, call_error};
use crate::error::Error;
use crate::retry::is_connection_limit;
use crate::v1::{Frame, GroupStatus, Role};
use dtkv_contract::metadata::{FORWARD, FORWARD_ON};
use rand::seq::SliceRandom;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tonic::Request;
use tonic::metadata::MetadataValue;

/// Failures that go on for this long are more than a change of leader, and trigger a review.
const FAILING_MIN: Duration = Duration::from_secs(1);
/// Failures that are this far apart do not count as one series.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(5);

/// Which node a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// The leader itself, for calls that nodes do not forward.
    Leader,
    /// The leader, or a node that forwards to it.
    LeaderOrRelay,
    /// Any replica, or a node that forwards to one.
    AnyReplica,
}

impl Wanted {
    /// The target of a call on keys, given whether any replica may answer it.
    pub fn of(any_replica: bool) -> Wanted {
        if any_replica { Wanted::AnyReplica } else { Wanted::LeaderOrRelay }
    }
}

/// The route of a request: a node, and whether that node should forward it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Hop {
    pub address: Address,
    /// The node is asked to forward the request.
    pub is_relayed: bool,
}

impl Hop {
    pub fn direct(address: Address) -> Hop {
        Hop { address, is_relayed: false }
    }

    /// A request with the metadata for this route.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.is_relayed {
            request.metadata_mut().insert(FORWARD, MetadataValue::from_static(FORWARD_ON));
        }
        request
    }
}

/// The recent failures of a group.
#[derive(Default)]
pub(super) struct Trouble {
    /// The times of the first and the last failure of the current series.
    failing: Option<(Instant, Instant)>,
    /// The leader that has failed last. It may answer probes and still be unable to commit.
    leader: Option<Address>,
    needs_review: bool,
}

impl Trouble {
    /// Records a failure. Returns whether the group needs a review.
    fn record_failure(&mut self, now: Instant) -> bool {
        let since = match self.failing {
            Some((since, last)) if now < last + FAILURE_GAP_MAX => since,
            _ => now,
        };
        self.failing = Some((since, now));
        self.needs_review |= since + FAILING_MIN <= now;
        self.needs_review
    }
}

/// The nodes that have answered, with their replicas.
type Answers = [(Address, Vec<GroupStatus>)];

impl GroupRoute {
    /// Begins, keeps or ends the detour. If all nodes have answered, the client reaches them all, so a detour would not
    /// help.
    fn review(&mut self, group: u32, answers: &Answers, is_complete: bool) {
        let last_failed = self.trouble.leader.take();
        let failed = if self.trouble.needs_review { last_failed } else { None };
        self.trouble.needs_review = false;
        let replica = |statuses: &[GroupStatus]| {
            let status = statuses.iter().find(|status| status.group_id == group)?;
            Some((status.ready, status.role() == Role::Leader))
        };
        let leader =
            self.leader.as_ref().map(|reported| &reported.address).filter(|at| Some(*at) != failed.as_ref());
        let leads =
            |(at, statuses): &(_, Vec<_>)| Some(at) == leader && replica(statuses) == Some((true, true));
        if is_complete || answers.iter().any(leads) {
            return self.relays.clear();
        }
        self.relayed_term = self.leader.as_ref().map_or(0, |reported| reported.term);
        // The current relay stays. Next come ready replicas, which are in contact with the leader.
        let mut relays: Vec<_> = answers.iter().collect();
        relays.shuffle(&mut rand::rng());
        relays.sort_by_cached_key(|(at, statuses)| {
            std::cmp::Reverse((self.relays.first() == Some(at), replica(statuses).map(|(ready, _)| ready)))
        });
        self.relays = relays.into_iter().map(|(address, _)| address.clone()).collect();
    }
}

impl Topology {
    fn hop(&mut self, group: u32, wanted: Wanted) -> Option<Hop> {
        match (wanted, self.groups.get(&group)?.relays.first()) {
            (Wanted::Leader, _) | (Wanted::LeaderOrRelay, None) => {
                self.leader(group).map(|reported| Hop::direct(reported.address.clone()))
            }
            (_, Some(relay)) => Some(Hop { address: relay.clone(), is_relayed: true }),
            (Wanted::AnyReplica, None) => self.replica(group).map(Hop::direct),
        }
    }

    /// Records that a request has failed on this route. Returns whether the group needs a review.
    fn leave(&mut self, group: u32, hop: &Hop, now: Instant) -> bool {
        let route = self.groups.entry(group).or_default();
        if hop.is_relayed {
            if route.relays.first() == Some(&hop.address) {
                route.relays.rotate_left(1);
            }
        } else if route.leader.as_ref().is_some_and(|reported| reported.address == hop.address) {
            route.trouble.leader = Some(hop.address.clone());
        }
        let needs_review = route.trouble.record_failure(now);
        if !hop.is_relayed {
            self.forget_leader(group, &hop.address);
        }
        needs_review
    }
}

impl Router {
    /// The route for a request; `None` if it has to be discovered.
    pub fn hop(&self, group: u32, wanted: Wanted) -> Option<Hop> {
        self.topology.lock().hop(group, wanted)
    }

    /// The route through a relay, while the group has a detour.
    pub fn detour(&self, group: u32) -> Option<Hop> {
        self.hop(group, Wanted::LeaderOrRelay).filter(|hop| hop.is_relayed)
    }

    /// Handles a failure on this route: forgets the leader if it is that node, or switches to the next relay.
    pub fn forget(&self, group: u32, hop: &Hop) {
        if self.topology.lock().leave(group, hop, Instant::now()) {
            self.troubled.notify_one();
        }
    }

    /// Requests a review at once if a node is at its connection limit, which unlike a change of leader does not end
    /// quickly.
    pub fn observe_failure(&self, hop: &Hop, error: &Error) {
        if is_connection_limit(error) {
            self.record_silence(&hop.address);
        }
    }

    /// Records that no node has served the group.
    pub fn record_failure(&self, group: u32) {
        if self.topology.lock().groups.entry(group).or_default().trouble.record_failure(Instant::now()) {
            self.troubled.notify_one();
        }
    }

    /// Drops a relay, because it runs a release that does not forward the request. The detour ends with the last one.
    pub fn drop_relay(&self, group: u32, relay: &Address) {
        self.topology.lock().groups.entry(group).and_modify(|route| route.relays.retain(|at| at != relay));
    }

    /// Records that requests have long waited for this node, so that all groups that depend on it get a review.
    pub fn record_silence(&self, address: &Address) {
        for route in self.topology.lock().groups.values_mut() {
            if route.relays.first().or(route.leader.as_ref().map(|reported| &reported.address))
                == Some(address)
            {
                route.trouble.needs_review = true;
            }
        }
        // Notify even if no group depends on the node: requests can still wait at the relay of a detour that has ended.
        self.troubled.notify_one();
    }

    /// Asks all nodes, and decides for the groups with trouble or a detour. Returns whether there are detours now.
    pub async fn review(&self, channels: &Channels) -> bool {
        let addresses = self.addresses();
        let asked = futures::future::join_all(addresses.iter().map(|to| ask_usable(channels, to))).await;
        let mut topology = self.topology.lock();
        let mut answers = Vec::new();
        for (address, (nodes, groups)) in
            asked.into_iter().filter_map(|(at, answer)| Some((at, answer.ok()?)))
        {
            topology.absorb(&address, &nodes, &groups);
            answers.push((address, groups));
        }
        topology.reviewed = answers.iter().map(|(address, _)| address.clone()).collect();
        for (group, route) in &mut topology.groups {
            if route.trouble.needs_review || !route.relays.is_empty() {
                route.review(*group, &answers, answers.len() == addresses.len());
            }
        }
        topology.groups.values().any(|route| !route.relays.is_empty())
    }
}

/// Like [`query_node`], but fails for a node that lists its groups and refuses calls on keys, as it does on a connection beyond
/// its limit.
async fn ask_usable(channels: &Channels, address: &Address) -> (Address, Listing) {
    let probe = timeout(ASK_TIMEOUT, Box::pin(send_no_frames(channels, address)));
    match tokio::join!(query_node(channels, address.clone()), probe) {
        ((address, _), Ok(Err(refusal))) if is_connection_limit(&refusal) => (address, Err(refusal)),
        (answer, _) => answer,
    }
}

async fn send_no_frames(channels: &Channels, address: &Address) -> Result<(), Error> {
    let failed = |status| call_error(address, &status);
    let mut kv = channels.kv(address)?;
    let mut replies = kv.pipe(futures::stream::empty::<Frame>()).await.map_err(failed)?.into_inner();
    // Dropping the stream before its end would reset it, and nodes limit resets.
    replies.message().await.map(drop).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{status, topology};
    use super::*;

    fn address(node: u64) -> Address {
        format!("n{node}:9332").into()
    }

    /// Reviews a group that n1 leads. Each node that answers has a replica that is ready or not, or none.
    fn review(topology: &mut Topology, answering: &[(u64, Option<bool>)]) -> Option<Hop> {
        let answer = |&(node, ready): &(u64, Option<bool>)| {
            let role = if node == 1 { Role::Leader } else { Role::Follower };
            (
                address(node),
                ready.map(|ready| GroupStatus { ready, ..status(node, role, 1, 1) }).into_iter().collect(),
            )
        };
        let answers: Vec<(Address, Vec<GroupStatus>)> = answering.iter().map(answer).collect();
        answers.iter().for_each(|(asked, groups)| topology.absorb(asked, &[], groups));
        topology.groups.get_mut(&1)?.review(1, &answers, false);
        topology.hop(1, Wanted::LeaderOrRelay)
    }

    fn through(node: u64) -> Hop {
        Hop { address: address(node), is_relayed: true }
    }

    #[test]
    fn relays_take_turns_from_the_most_promising_one_until_the_leader_answers() {
        let mut topology = topology(&[status(2, Role::Follower, 1, 1)]);
        let others = [(4, None), (3, Some(false)), (2, Some(true))];
        assert_eq!(review(&mut topology, &others), Some(through(2)));
        assert_eq!(topology.hop(1, Wanted::Leader), Some(Hop::direct(address(1))));
        // Every request that was in flight reports the same failure.
        for _ in 0..2 {
            topology.leave(1, &through(2), Instant::now());
        }
        assert_eq!(review(&mut topology, &others), Some(through(3)));
        assert_eq!(review(&mut topology, &[(1, Some(true))]), Some(Hop::direct(address(1))));
    }

    #[test]
    fn a_leader_that_keeps_failing_is_asked_to_forward_although_it_says_that_it_leads() {
        let mut topology = topology(&[status(1, Role::Leader, 1, 1)]);
        let now = Instant::now();
        let direct = Hop::direct(address(1));
        assert!(!topology.leave(1, &direct, now), "leaders change");
        assert!(!topology.leave(1, &direct, now + FAILURE_GAP_MAX), "and change again");
        assert!(topology.leave(1, &direct, now + FAILURE_GAP_MAX + FAILING_MIN));
        assert_eq!(review(&mut topology, &[(1, Some(true))]), Some(through(1)));
    }
}
