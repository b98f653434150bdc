//! The user's request for a rebalance, and the numbers of voters that follow from it. The request is fixed with the
//! first plan, so that later plans shrink no group further than the plan that the user has seen.

use crate::admin::known::ClusterSurvey;
use crate::admin::membership::refused;
use crate::admin::{GroupInfo, planner_input};
use crate::error::Error;
use dtkv_planner::{PlacementInput, ReplicaCount};
use std::collections::BTreeSet;

#[derive(Clone)]
pub(super) struct Request {
    pub leaving: Vec<u64>,
    /// The new replica count of every group.
    pub count: Option<usize>,
    /// The number of remaining nodes, if groups may shrink to that many voters. Their replica counts stay, so that they
    /// grow again when nodes are added.
    remaining: Option<usize>,
    /// The groups with one voter that move to the only node that remains. They have two voters in between. A later run
    /// cannot tell those from a second copy that is wanted, so it needs the count to go on.
    moving_to_single_node: BTreeSet<u32>,
}

impl Request {
    pub fn new(survey: &ClusterSurvey, leaving: &[u64], replicas: Option<usize>) -> Result<Request, Error> {
        let keeping = without(planner_input::placement_input(survey), leaving).keeping_nodes();
        if let Some(replicas) = replicas.filter(|replicas| *replicas > keeping) {
            return Err(refused(format!(
                "{replicas} replicas need as many nodes, but there would be only {keeping}; see dtkv cluster add-nodes"
            )));
        }
        let remaining = replicas.filter(|replicas| *replicas == keeping && !leaving.is_empty());
        let moves_alone = |group: &&GroupInfo| matches!(group.voters[..], [only] if leaving.contains(&only));
        let mut moving_to_single_node = BTreeSet::new();
        if keeping == 1 {
            let moving = survey.report.groups.iter().filter(moves_alone);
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
    pub fn placement_input(&self, survey: &ClusterSurvey) -> PlacementInput {
        without(planner_input::placement_input(survey), &self.leaving)
    }

    pub fn count_of(&self, survey: &ClusterSurvey, group: &GroupInfo) -> ReplicaCount {
        self.count.map_or_else(|| survey.known.replica_count(group), ReplicaCount::requested)
    }

    /// The fewest voters that a group with this count may be left with, if a leaving one finds no replacement.
    pub fn voters_min(&self, group: &GroupInfo, count: ReplicaCount) -> usize {
        // Voters beyond a default count may be there on purpose.
        let wanted = count.target(group.voters.len());
        match self.remaining {
            _ if self.moving_to_single_node.contains(&group.group_id) => 1,
            Some(remaining) => remaining.min(wanted),
            None => wanted,
        }
    }

    /// Whether a node that was named as leaving has a replica of a group, or is a member of it.
    pub fn concerns(&self, group: &GroupInfo) -> bool {
        self.leaving.iter().any(|node| group.involves(*node))
    }
}

fn without(mut placement_input: PlacementInput, leaving: &[u64]) -> PlacementInput {
    placement_input
        .nodes
        .iter_mut()
        .for_each(|(id, node_input)| node_input.keeps_replicas &= !leaving.contains(id));
    placement_input
}
