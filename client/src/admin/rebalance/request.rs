//! The user's request for a rebalance, and the numbers of voters that follow from it. The request is fixed with the
//! first plan, so that later plans shrink no group further than the plan that the user has seen.

use crate::admin::known::Census;
use crate::admin::membership::refused;
use crate::admin::{GroupInfo, situation};
use crate::error::Error;
use dtkv_planner::{Picture, ReplicaCount};
use std::collections::BTreeSet;

#[derive(Clone)]
pub(super) struct Request {
    pub leaving: Vec<u64>,
    /// The new replica count of every group.
    pub count: Option<usize>,
    /// The number of remaining nodes, if groups may shrink to that many voters. Their replica counts stay, so that they
    /// grow again when nodes are added.
    remaining: Option<usize>,
    /// The groups that move to the only node that remains.
    moving_to_single_node: BTreeSet<u32>,
}

impl Request {
    pub fn new(census: &Census, leaving: &[u64], replicas: Option<usize>) -> Result<Request, Error> {
        let keeping = without(situation::picture(census), leaving).keeping_nodes();
        if let Some(replicas) = replicas.filter(|replicas| *replicas > keeping) {
            return Err(refused(format!(
                "{replicas} replicas need as many nodes, but there would be only {keeping}; see dtkv cluster add-nodes"
            )));
        }
        let remaining = replicas.filter(|replicas| *replicas == keeping && !leaving.is_empty());
        // A sole voter moves in two steps, with two voters in between. In that state, an earlier run has drained its
        // node.
        let is_drained = |id: &u64| {
            leaving.contains(id) && census.nodes.iter().any(|node| node.node_id == *id && node.draining)
        };
        let has_requested_copies = |group: &GroupInfo| {
            let replicas = census.known.replica_count(group);
            replicas.is_requested && replicas.count >= 2
        };
        let moves_alone = |group: &&GroupInfo| match group.voters.len() {
            1 => leaving.contains(&group.voters[0]),
            2 => group.voters.iter().any(is_drained) && !has_requested_copies(group),
            _ => false,
        };
        let mut moving_to_single_node = BTreeSet::new();
        if keeping == 1 {
            let moving = census.report.groups.iter().filter(moves_alone);
            moving_to_single_node.extend(moving.map(|group| group.group_id));
        }
        Ok(Request {
            leaving: leaving.to_vec(),
            count: if remaining.is_none() { replicas } else { None },
            remaining,
            moving_to_single_node,
        })
    }

    /// The input of the planner, in which the leaving nodes keep no replicas.
    pub fn picture(&self, census: &Census) -> Picture {
        without(situation::picture(census), &self.leaving)
    }

    pub fn count_of(&self, census: &Census, group: &GroupInfo) -> ReplicaCount {
        self.count.map_or_else(|| census.known.replica_count(group), ReplicaCount::requested)
    }

    /// The fewest voters that a group with this count may be left with, if a leaving one finds no replacement.
    pub fn voters_min(&self, group: &GroupInfo, count: ReplicaCount) -> usize {
        match self.remaining {
            _ if self.moving_to_single_node.contains(&group.group_id) => 1,
            Some(remaining) => remaining.min(count.count),
            None => count.count,
        }
    }

    /// Whether a node that was named as leaving has a replica of a group, or is a member of it.
    pub fn concerns(&self, group: &GroupInfo) -> bool {
        self.leaving.iter().any(|node| group.involves(*node))
    }
}

fn without(mut picture: Picture, leaving: &[u64]) -> Picture {
    picture.sites.iter_mut().for_each(|(id, site)| site.keeps &= !leaving.contains(id));
    picture
}
