//! Carries out the planner's moves in a cluster without an operator. A plan follows from what the nodes report, so a new
//! one has whatever an interrupted run has left.

use super::grow::{is_joint, refused};
use super::known::Census;
use super::situation::{self, VOTERS_DEFAULT, leader_of};
use super::{Admin, GroupInfo, POLL_INTERVAL};
use crate::error::Error;
use crate::text;
use crate::v1::GroupStatus;
use crate::v1::failure::Reason;
use dtkv_planner::{Members, plan_members};
use futures::future::join_all;
use std::collections::BTreeMap;

pub use dtkv_planner::growth::SplitRule;
pub use dtkv_planner::{Cause, Change};

/// So many steps of different groups run at once, if together they copy no more than this.
const STEPS_AT_ONCE: usize = 8;
const BYTES_AT_ONCE: u64 = 16 << 20;
/// A leader that has been removed needs a moment to step down.
const DESTROY_ATTEMPTS: u32 = 30;

/// One change of one group. If it neither adds nor removes, it completes an interrupted one.
#[derive(Clone, Debug)]
pub struct Step {
    /// The name of the group for people.
    pub name: String,
    /// What changes.
    pub change: Change,
    /// About how much is copied.
    pub bytes: u64,
    /// The number of voters that the group should have.
    wanted: usize,
}

/// What a rebalance would do.
pub struct Plan {
    /// In their order.
    pub steps: Vec<Step>,
    /// The groups that would still lack voters or be on a node that leaves, each with the reason. If nodes were
    /// named as leaving, only their groups count.
    pub obstacles: Vec<(GroupInfo, String)>,
    replicas: Option<usize>,
    leaving: Vec<u64>,
    census: Census,
}

impl Plan {
    /// The nodes that are silent or empty. They keep their places in groups unless they are leaving.
    pub fn absent_nodes(&self) -> impl Iterator<Item = &u64> {
        self.census.silent.iter().chain(&self.census.empty)
    }
}

/// A group that was given more voters by hand keeps them.
fn wanted_voters(census: &Census, group: &GroupInfo, keeping: usize) -> usize {
    let by_default = census.known.wanted_voters(group).min(keeping).max(group.voters.len());
    census.known.asked_voters(group).unwrap_or(by_default)
}

fn names(status: &GroupStatus, node: u64) -> bool {
    [&status.voters, &status.learners, &status.outgoing_voters].iter().any(|members| members.contains(&node))
}

/// What an interrupted change has left: a joint configuration, or a replica that is no member.
fn is_unfinished(group: &GroupInfo) -> bool {
    leader_of(group)
        .is_some_and(|leader| is_joint(group) || group.replicas.iter().any(|it| !names(leader, it.node_id)))
}

impl Admin {
    /// Plans to empty the nodes that are draining or `leaving`, to give each group its voters or this number of them, and
    /// to spread the replicas.
    ///
    /// # Errors
    /// `Precondition` if an operator manages the cluster, or too few nodes remain for `replicas`.
    pub async fn plan_rebalance(&self, leaving: &[u64], replicas: Option<usize>) -> Result<Plan, Error> {
        let census = self.census().await?;
        if census.nodes.iter().any(|node| node.operator_epoch > self.epoch) {
            return Err(refused("an operator manages this cluster; move replicas with a DtKvRebalance, and remove nodes with spec.nodes".into()));
        }
        let groups = &census.report.groups;
        let mut picture =
            situation::picture(&census.nodes, &[&census.silent[..], &census.empty].concat(), groups);
        picture.sites.iter_mut().for_each(|(id, site)| site.keeps &= !leaving.contains(id));
        let keeping = picture.sites.values().filter(|site| site.keeps).count();
        if let Some(replicas) = replicas.filter(|replicas| *replicas > keeping) {
            return Err(refused(format!(
                "{replicas} replicas need as many nodes, but there would be only {keeping}; see dtkv cluster add-nodes"
            )));
        }

        let (mut members, mut obstacles, mut changes) = (BTreeMap::new(), Vec::new(), Vec::new());
        for group in groups {
            let wanted = replicas.unwrap_or_else(|| wanted_voters(&census, group, keeping));
            let stays = |node: &u64| picture.sites.get(node).is_some_and(|site| site.keeps);
            if let Some(why) = situation::obstacle(group) {
                let is_due =
                    group.voters.len() != wanted || !group.voters.iter().chain(&group.learners).all(stays);
                obstacles.extend(is_due.then(|| (group.clone(), why.to_owned())));
                continue;
            }
            changes.extend(is_unfinished(group).then_some(Change {
                group: group.group_id,
                remove: None,
                add: None,
                cause: Cause::Replicas,
            }));
            let (learners, unhealthy) =
                (group.learners.iter().copied().collect(), situation::unhealthy_voters(group).collect());
            members.insert(group.group_id, Members { wanted, learners, unhealthy });
        }
        // The planner has one limit for the voters in a zone, so it gets the usual number.
        let mut counts = Vec::from_iter(members.values().map(|members| members.wanted));
        counts.sort_unstable();
        picture.replicas = counts.get(counts.len() / 2).copied().unwrap_or(VOTERS_DEFAULT);

        let (planned, stuck) = plan_members(&picture, &members);
        for group in stuck.into_iter().filter_map(|id| census.group(id)) {
            let voters = text::count(members[&group.group_id].wanted, "voter");
            let why = format!(
                "should have {voters}, but too few nodes answer and have room for it; add nodes, or ask for fewer with --replicas"
            );
            obstacles.push((group.clone(), why));
        }
        let step = |change: Change| Step {
            name: census.group(change.group).map(GroupInfo::name).unwrap_or_default(),
            bytes: change.add.map_or(0, |_| picture.groups[&change.group].bytes),
            wanted: members[&change.group].wanted,
            change,
        };
        let steps = changes.into_iter().chain(planned).map(step).collect();
        let has_leaving =
            |group: &GroupInfo| group.replicas.iter().any(|it| leaving.iter().any(|node| names(it, *node)));
        obstacles.retain(|(group, _)| leaving.is_empty() || has_leaving(group));
        Ok(Plan { steps, obstacles, replicas, leaving: leaving.to_vec(), census })
    }

    /// Plans what is left to do for the same goal.
    ///
    /// # Errors
    /// As [`Admin::plan_rebalance`].
    pub async fn plan_again(&self, plan: &Plan) -> Result<Plan, Error> {
        self.plan_rebalance(&plan.leaving, plan.replicas).await
    }

    /// Carries out a plan, and calls `done` after each step. It takes as long as the groups are large.
    ///
    /// # Errors
    /// That of the first step that fails.
    pub async fn rebalance(&self, plan: &Plan, mut done: impl FnMut(&Step) + Send) -> Result<(), Error> {
        if let Some(replicas) = plan.replicas {
            self.ask_for_voters(&plan.census, &Vec::from_iter(&plan.census.report.groups), replicas).await?;
        }
        let mut rest = &plan.steps[..];
        while !rest.is_empty() {
            let steps;
            (steps, rest) = rest.split_at(together(rest));
            let outcomes = join_all(steps.iter().map(|step| self.take_step(&plan.census, step))).await;
            for (step, outcome) in steps.iter().zip(outcomes) {
                outcome.map_err(|error| error.context(&step.name))?;
                done(step);
            }
        }
        Ok(())
    }

    async fn take_step(&self, census: &Census, step: &Step) -> Result<(), Error> {
        let Change { group, remove, add, .. } = step.change;
        let added = census
            .nodes
            .iter()
            .filter(|node| Some(node.node_id) == add)
            .filter_map(|node| node.address.clone());
        self.add_voters_for(group, &Vec::from_iter(added), remove).await?;
        let mut leader = self.group_status(group, true).await?;
        if let Some(node) = remove.filter(|node| names(&leader, *node)) {
            // The only voter leaves in a second step. Any other group must not shrink by a plan that is outdated.
            let least = if add.is_some() && census.group(group).is_some_and(|it| it.voters.len() == 1) {
                1
            } else {
                step.wanted
            };
            if leader.voters.contains(&node) && leader.voters.len() <= least {
                return Err(refused("its members have changed since the plan was made".into()));
            }
            let without =
                |members: &[u64]| Vec::from_iter(members.iter().copied().filter(|member| *member != node));
            self.change_membership(
                group,
                leader.config_index,
                without(&leader.voters),
                without(&leader.learners),
            )
            .await?;
            leader = self.group_status(group, true).await?;
        }
        let hosts =
            census.group(group).into_iter().flat_map(|group| &group.replicas).map(|replica| replica.node_id);
        let answers = |node: &u64| census.nodes.iter().any(|it| it.node_id == *node);
        for node in Vec::from_iter(hosts.chain(remove.filter(answers))) {
            if leader.confirmed && leader.config_committed && !names(&leader, node) {
                self.destroy_removed(node, &leader).await?;
            }
        }
        Ok(())
    }

    async fn destroy_removed(&self, node: u64, leader: &GroupStatus) -> Result<(), Error> {
        let mut attempts = 1..DESTROY_ATTEMPTS;
        loop {
            match self.node(node).destroy_replica(leader.group_id, leader.config_index).await {
                Err(error) if error.reason() == Reason::Precondition && attempts.next().is_some() => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                outcome => return outcome.map(drop),
            }
        }
    }
}

/// How many of the first steps can run at once. A large one may need the room that the one before it frees.
fn together(steps: &[Step]) -> usize {
    let joins = |at: &usize| {
        steps[..=*at].iter().map(|step| step.bytes).sum::<u64>() <= BYTES_AT_ONCE
            && steps[..*at].iter().all(|earlier| earlier.change.group != steps[*at].change.group)
    };
    1 + (1..steps.len().min(STEPS_AT_ONCE)).take_while(joins).count()
}
