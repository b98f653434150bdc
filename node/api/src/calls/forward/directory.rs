//! Locates groups. No node knows all of them, so this node asks its peers and caches the result until a call fails.

use super::garbled;
use crate::service::Service;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::{GroupId, NodeId};
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

/// Clients choose the group ids, so the cache is bounded: it is cleared when it reaches this size.
const GROUPS_MAX: usize = 16_384;

/// Where a group is.
#[derive(Clone, Copy, Debug)]
pub struct GroupLocation {
    pub leader: Option<NodeId>,
    /// A replica that has answered; a ready one if there is any.
    pub replica: NodeId,
}

struct Lookup {
    began: Instant,
    location: Result<GroupLocation, Failure>,
}

/// Locked during a lookup, so that the calls that wait for a group share it.
type SharedLookup = Arc<tokio::sync::Mutex<Option<Lookup>>>;

/// The last lookup of each group.
#[derive(Default)]
pub struct Directory(Mutex<HashMap<GroupId, SharedLookup>>);

impl Directory {
    fn entry(&self, group: GroupId) -> SharedLookup {
        let mut groups = self.0.lock();
        if groups.len() >= GROUPS_MAX {
            groups.clear();
        }
        groups.entry(group).or_default().clone()
    }

    pub fn forget(&self, group: GroupId) {
        self.0.lock().remove(&group);
    }
}

impl Service {
    /// Finds a group. With `since`, lookups that began earlier do not count.
    pub(super) async fn locate(
        &self,
        group: GroupId,
        since: Option<Instant>,
        deadline: Instant,
    ) -> Result<GroupLocation, Failure> {
        let (entry, asked) = (self.0.directory.entry(group), clock::now());
        // A group that was not found may have been created since.
        let counts =
            |last: &&Lookup| last.began >= since.unwrap_or(asked) || since.is_none() && last.location.is_ok();
        let locate = async {
            let mut last = entry.lock().await;
            if let Some(last) = last.as_ref().filter(counts) {
                return last.location.clone();
            }
            last.insert(Lookup { began: clock::now(), location: self.look_up(group).await }).location.clone()
        };
        tokio::time::timeout_at(deadline.into(), locate).await.unwrap_or_else(|_| {
            let message = format!("no leader of {group} was found before the deadline; try again");
            Err(Failure::new(Reason::GroupNotReady, message))
        })
    }

    async fn look_up(&self, group: GroupId) -> Result<GroupLocation, Failure> {
        let mut answers = self.survey(group);
        let (mut replicas, mut obstacle) = (Vec::new(), None);
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(state) if state.ready && state.leader_id == node.0 => {
                    return Ok(GroupLocation { leader: Some(node), replica: node });
                }
                Ok(state) => replicas.push((node, state)),
                Err(failure) if failure.reason == Reason::GroupNotFound => {}
                Err(_) if self.0.transport.predates_forwarding(node) => {}
                Err(failure) => obstacle = Some(failure.message),
            }
        }
        match (replicas.into_iter().max_by_key(|(_, state)| (state.ready, state.leader_id != 0)), obstacle) {
            (Some((replica, state)), _) => Ok(GroupLocation {
                leader: (state.leader_id != 0).then_some(NodeId(state.leader_id)),
                replica,
            }),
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
        self.0.metrics.lookups.inc();
        // Peers answer at once, so most of the time goes into connecting.
        let deadline = clock::now() + self.0.transport.options().connect_timeout;
        let me = self.0.store.node_id();
        let ask = move |node| async move {
            let state =
                self.ask_peer(node, group, Body::ReplicaQuery(true), deadline).await.and_then(|answer| {
                    match answer {
                        Body::ReplicaState(state) => Ok(state),
                        _ => Err(garbled(node)),
                    }
                });
            (node, state)
        };
        let peers =
            self.0.transport.book().list().into_iter().filter(|peer| !peer.tombstone && peer.node != me);
        let peers: FuturesUnordered<_> = peers.map(|peer| ask(peer.node)).collect();
        futures::stream::iter([(me, self.replica_state(group))]).chain(peers)
    }

    pub(crate) fn replica_state(&self, group: GroupId) -> Result<pb::ReplicaState, Failure> {
        let replica = self.0.store.group(group)?;
        Ok(pb::ReplicaState {
            leader_id: replica.leader().map_or(0, |leader| leader.0),
            ready: replica.is_ready() && replica.check_quorum().is_ok() && !self.0.stopping.is_cancelled(),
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
        assert!(directory.0.lock().len() <= GROUPS_MAX);
    }
}
