//! Facts about one group.

use crate::observed::{CONTACT_MS, Cluster, Config, Group, GroupId, Leader, NodeId, Reach};
use std::collections::BTreeSet;

/// An observed group and its facts.
pub struct GroupFacts<'a> {
    /// The observation; `None` if no node reported the group.
    pub group: Option<&'a Group>,
    /// The leader, if a quorum has confirmed it.
    pub leader: Option<&'a Leader>,
    pub health: Health,
    /// Voters that are in contact with the leader, have nearly all of its log, and whose state is not in doubt.
    pub healthy: BTreeSet<NodeId>,
}

/// The health of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// All voters are healthy.
    Healthy,
    /// The group serves, but a voter is unhealthy.
    Degraded,
    /// A majority answers, but no leader is confirmed, as during an election.
    Leaderless,
    /// A majority does not answer.
    NoQuorum,
    /// Every node answered, and none has a replica.
    Lost,
    /// No node that might have a replica answered.
    Unknown,
}

impl<'a> GroupFacts<'a> {
    pub(super) fn of(cluster: &'a Cluster, id: GroupId) -> GroupFacts<'a> {
        let group = cluster.groups.get(&id);
        let leader = group.and_then(|group| group.leader.as_ref());
        let healthy = match (group, leader) {
            (Some(group), Some(leader)) => healthy_voters(cluster, group, leader),
            _ => BTreeSet::new(),
        };
        let health = match leader {
            Some(leader) if leader.config.voters.is_subset(&healthy) => Health::Healthy,
            Some(_) => Health::Degraded,
            None => leaderless(cluster, group),
        };
        GroupFacts { group, leader, health, healthy }
    }

    /// The members, as far as they are known.
    pub fn known_config(&self) -> Option<&'a Config> {
        self.group?.config()
    }

    /// Whether the group has fewer than `replicas` voters, as after a restore or a revival.
    pub fn has_fewer_voters(&self, replicas: u32) -> bool {
        self.leader.is_some_and(|leader| leader.config.voters.len() < replicas as usize)
    }

    /// Whether the group has at least `replicas` voters, and all are healthy.
    pub fn is_fully_replicated(&self, replicas: u32) -> bool {
        self.health == Health::Healthy && !self.has_fewer_voters(replicas)
    }

    /// Whether the group is known to have no keys.
    pub fn is_empty(&self) -> bool {
        self.leader.is_some_and(|leader| leader.keys == 0)
    }

    /// Whether the group has a leader, and no membership change is in progress.
    pub fn is_at_rest(&self) -> bool {
        self.leader.is_some_and(|leader| {
            leader.config.committed && leader.config.outgoing.is_empty() && leader.config.learners.is_empty()
        })
    }

    /// Whether the replicas differ without a majority that agrees.
    pub fn is_disputed(&self) -> bool {
        self.group.is_some_and(Group::is_disputed)
    }

    /// Whether the state on a node may be wrong.
    pub fn doubts(&self, node: NodeId) -> bool {
        self.group.is_some_and(|group| group.doubts(node))
    }

    /// Whether a voter helps to commit: it is healthy, or lacks only the memory to load its state.
    pub fn counts(&self, node: NodeId) -> bool {
        let keeps_up = self.leader.is_some_and(|leader| keeps_up(leader, node));
        self.healthy.contains(&node) || self.is_unloaded(node) && keeps_up && !self.doubts(node)
    }

    /// Whether a majority of these voters help to commit.
    pub fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        voters.iter().filter(|node| self.counts(**node)).count() >= majority(voters.len())
    }

    /// See [`Group::is_unloaded`].
    pub fn is_unloaded(&self, node: NodeId) -> bool {
        self.group.is_some_and(|group| group.is_unloaded(node))
    }

    /// See [`Group::fits_nowhere`].
    pub fn fits_nowhere(&self) -> bool {
        self.group.is_some_and(Group::fits_nowhere)
    }

    /// How many of a set of voters are healthy.
    pub fn healthy_of(&self, voters: &BTreeSet<NodeId>) -> usize {
        voters.intersection(&self.healthy).count()
    }
}

/// The size of a majority.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

fn healthy_voters(cluster: &Cluster, group: &Group, leader: &Leader) -> BTreeSet<NodeId> {
    let voters = leader.config.voters.iter().chain(&leader.config.outgoing).copied();
    voters.filter(|node| is_healthy(cluster, group, leader, *node)).collect()
}

fn is_healthy(cluster: &Cluster, group: &Group, leader: &Leader, node: NodeId) -> bool {
    let store = cluster.nodes.get(&node).map(|node| &node.store);
    let has_replica = match (store, group.replicas.get(&node)) {
        (_, Some(replica)) => replica.failure.is_none(),
        // The node has answered, and has no replica.
        (Some(Reach::Answered(_)), None) => false,
        (_, None) => true,
    };
    has_replica && !group.doubts(node) && (node == leader.node || keeps_up(leader, node))
}

/// Whether a voter is in contact with the leader and has nearly all of its log.
fn keeps_up(leader: &Leader, node: NodeId) -> bool {
    leader.peers.get(&node).is_some_and(|peer| {
        peer.contact_ms <= CONTACT_MS && !peer.gets_snapshot && peer.matched >= leader.index_needed()
    })
}

fn leaderless(cluster: &Cluster, group: Option<&Group>) -> Health {
    let Some(config) = group.and_then(Group::config) else {
        let silent = cluster.nodes.values().any(|node| node.store.answer().is_none());
        return if silent || cluster.nodes.is_empty() { Health::Unknown } else { Health::Lost };
    };
    let answering = |node: &&NodeId| group.is_some_and(|group| group.replicas.contains_key(node));
    if config.voters.iter().filter(answering).count() >= majority(config.voters.len()) {
        Health::Leaderless
    } else {
        Health::NoQuorum
    }
}
