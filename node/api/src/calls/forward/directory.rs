//! Locates groups. No node knows all of them, so this node asks its peers and caches the result until a call fails.

use super::{PeerClient, ask_peer, unreadable_answer};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_net::transport::Feature;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

/// Clients choose the group ids, so the cache is bounded: it is cleared when it reaches this size.
const GROUPS_MAX: usize = 16_384;
/// If no replica is reachable, this many other nodes are asked for a path. Each of them asks all its peers.
const OTHERS_ASKED_MAX: usize = 3;

/// Where a group is.
#[derive(Clone, Debug)]
pub struct GroupLocation {
    pub leader: Option<NodeId>,
    /// A replica that has answered; a ready one if there is any.
    pub replica: NodeId,
    /// The path on which the leader has answered: the relays, if any, and then the leader.
    pub path: Option<Vec<NodeId>>,
}

impl GroupLocation {
    fn along(path: Vec<NodeId>) -> Option<GroupLocation> {
        let leader = *path.last()?;
        Some(GroupLocation { leader: Some(leader), replica: leader, path: Some(path) })
    }
}

struct Lookup {
    began: Instant,
    location: Result<GroupLocation, Failure>,
}

/// Locked during a lookup, so that concurrent calls for a group share one (single flight).
type SharedLookup = Arc<tokio::sync::Mutex<Option<Lookup>>>;

/// A cache of the locations of groups, and of the relays to unreachable nodes.
#[derive(Default)]
pub struct Directory {
    /// The last lookup of each group.
    groups: Mutex<HashMap<GroupId, SharedLookup>>,
    /// For nodes that this one cannot reach, the relays that can. All groups of such a node share them.
    relays: Mutex<HashMap<NodeId, Vec<NodeId>>>,
}

impl Directory {
    fn entry(&self, group: GroupId) -> SharedLookup {
        let mut groups = self.groups.lock();
        if groups.len() >= GROUPS_MAX {
            groups.clear();
        }
        groups.entry(group).or_default().clone()
    }

    pub fn forget(&self, group: GroupId) {
        self.groups.lock().remove(&group);
    }

    pub(super) fn relays(&self, to: NodeId) -> Vec<NodeId> {
        self.relays.lock().get(&to).cloned().unwrap_or_default()
    }

    /// Keeps the relays to the leader, or forgets them if the lookup has found none.
    fn record_relays(&self, location: &GroupLocation) {
        let Some(leader) = location.leader else { return };
        let relays = location.path.iter().flatten().copied().filter(|node| *node != leader);
        self.relays.lock().insert(leader, relays.collect());
    }
}

impl PeerClient {
    /// Finds a group, from the cache if possible. With `since`, cached lookups that began before it are ignored.
    pub(super) async fn locate(
        &self,
        group: GroupId,
        since: Option<Instant>,
        deadline: Instant,
    ) -> Result<GroupLocation, Failure> {
        let entry = self.directory.entry(group);
        let asked = clock::now();
        // A group that was not found may have been created since, and a link may have broken.
        let is_usable = |found: &GroupLocation| self.has_path_to(found.leader.unwrap_or(found.replica));
        let counts = |last: &&Lookup| {
            last.began >= since.unwrap_or(asked)
                || since.is_none() && last.location.as_ref().is_ok_and(is_usable)
        };
        let locate = async {
            let mut last = entry.lock().await;
            if let Some(last) = last.as_ref().filter(counts) {
                return last.location.clone();
            }
            let began = clock::now();
            let location = self.look_up(group, &[]).await;
            location.iter().for_each(|location| self.directory.record_relays(location));
            last.insert(Lookup { began, location }).location.clone()
        };
        tokio::time::timeout_at(deadline.into(), locate).await.unwrap_or_else(|_| {
            let message = format!("no leader of {group} was found before the deadline; try again");
            Err(Failure::new(Reason::GroupNotReady, message))
        })
    }

    /// Asks the peers for a group and, if some are unreachable, for a path through relays. `askers` are the nodes whose
    /// search has led here, which are not asked again.
    pub(super) async fn look_up(&self, group: GroupId, askers: &[NodeId]) -> Result<GroupLocation, Failure> {
        let mut answers = self.survey_without(group, askers);
        let mut replicas = Vec::new();
        let mut others = Vec::new();
        let mut obstacle = None;
        let mut direct = None;
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(state) if state.ready && state.leader_id == node.0 => {
                    let path = Some(vec![node]);
                    if self.transport.can_forward(node) {
                        return Ok(GroupLocation { leader: Some(node), replica: node, path });
                    }
                    direct = path;
                }
                Ok(state) => replicas.push((node, state)),
                Err(failure) if failure.reason == Reason::GroupNotFound => others.push(node),
                Err(_) if !self.transport.supports(node, Feature::Forwarding) => {}
                Err(failure) => obstacle = Some(failure.message),
            }
        }
        if obstacle.is_some() || direct.is_some() {
            let me = self.store.node_id();
            let with_replica: Vec<_> =
                replicas.iter().map(|(node, _)| *node).filter(|node| *node != me).collect();
            others.retain(|node| *node != me);
            others.truncate(OTHERS_ASKED_MAX);
            let candidates = if with_replica.is_empty() && askers.is_empty() { others } else { with_replica };
            let mut path = self.ask_for_path(group, candidates.clone(), askers).await.or(direct);
            // A search for another node leaves avoided lanes alone, because that node may have better paths.
            if path.is_none() && askers.is_empty() {
                // A replica that is not ready is probably in an election, and knows no path.
                let is_unready =
                    |node: &NodeId| replicas.iter().any(|(id, state)| id == node && !state.ready);
                let candidates = candidates.into_iter().filter(|node| !is_unready(node)).collect();
                path = self.ask_recovered_peers(group, candidates).await;
            }
            if let Some(found) = path.and_then(GroupLocation::along) {
                return Ok(found);
            }
        }
        match (replicas.into_iter().max_by_key(|(_, state)| (state.ready, state.leader_id != 0)), obstacle) {
            (Some((replica, state)), _) => {
                let leader = (state.leader_id != 0).then_some(NodeId(state.leader_id));
                Ok(GroupLocation { leader, replica, path: None })
            }
            (None, Some(obstacle)) => {
                let message = format!("no node that responds has a replica of {group}, and {obstacle}");
                Err(Failure::new(Reason::GroupNotReady, message))
            }
            (None, None) => {
                let message = format!(
                    "this node has no replica of {group}, and no other node reports one; check the group id"
                );
                Err(Failure::new(Reason::GroupNotFound, message))
            }
        }
    }

    /// Asks every node, including this one, for its replica of a group.
    pub(crate) fn survey(
        &self,
        group: GroupId,
    ) -> impl Stream<Item = (NodeId, Result<pb::ReplicaState, Failure>)> + Unpin {
        self.survey_without(group, &[])
    }

    fn survey_without<'a>(
        &'a self,
        group: GroupId,
        askers: &[NodeId],
    ) -> impl Stream<Item = (NodeId, Result<pb::ReplicaState, Failure>)> + Unpin + use<'a> {
        self.metrics.lookups.inc();
        let me = self.store.node_id();
        let ask = move |node| async move { (node, self.replica_on(node, group).await) };
        let peers =
            self.transport.book().list().into_iter().filter(|peer| !peer.tombstone && peer.node != me);
        let peers = peers.filter(|peer| !askers.contains(&peer.node));
        let peers: FuturesUnordered<_> = peers.map(|peer| ask(peer.node)).collect();
        futures::stream::iter([(me, self.replica_state(group))]).chain(peers)
    }

    /// Asks a node, which may be this one, for its replica of a group.
    pub(super) async fn replica_on(&self, node: NodeId, group: GroupId) -> Result<pb::ReplicaState, Failure> {
        if node == self.store.node_id() {
            return self.replica_state(group);
        }
        // Peers answer at once, so most of the time goes into connecting.
        let deadline = clock::now() + self.transport.options().connect_timeout;
        let forwarder = self.transport.urgent_forwarder(node);
        match ask_peer(forwarder, group, Body::ReplicaQuery(true), deadline).await? {
            Body::ReplicaState(state) => Ok(state),
            _ => Err(unreadable_answer(node)),
        }
    }

    pub(crate) fn replica_state(&self, group: GroupId) -> Result<pb::ReplicaState, Failure> {
        let replica = self.store.group(group)?;
        Ok(pb::ReplicaState {
            leader_id: replica.leader().map_or(0, |leader| leader.0),
            ready: replica.is_ready() && replica.check_quorum().is_ok() && !self.stopping.is_cancelled(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_bounded() {
        let directory = Directory::default();
        (0..3 * GROUPS_MAX as u32).for_each(|id| drop(directory.entry(GroupId(id))));
        assert!(directory.groups.lock().len() <= GROUPS_MAX);
    }
}
