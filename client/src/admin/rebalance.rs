//! Carries out the planner's moves in a cluster without an operator. Each plan is derived from the reports of the
//! nodes, so a new plan includes the work that an interrupted run has left.

mod planning;
mod request;
mod steps;

use super::backoff::Backoff;
use super::known::ClusterSurvey;
use super::membership::{Goal, refused};
use super::{Admin, GroupInfo};
use crate::error::Error;
use dtkv_planner::PlacementInput;
use parking_lot::Mutex;
use request::Request;
use std::sync::Arc;

pub use dtkv_planner::growth::SplitRule;
pub use dtkv_planner::{Cause, Change};

/// One change of one group. A step that neither adds nor removes a member completes an interrupted change.
#[derive(Clone, Debug)]
pub struct Step {
    /// The display name of the group.
    pub name: String,
    /// The change of members.
    pub change: Change,
    /// An estimate of the bytes to copy.
    pub bytes: u64,
    goal: Goal,
}

impl Step {
    fn is_completion(&self) -> bool {
        self.change.add.is_none() && self.change.remove.is_none()
    }
}

/// A group that would not survive the loss of a node.
#[derive(Clone, Debug)]
pub struct FewCopies {
    /// Id of the group.
    pub group_id: u32,
    /// The display name of the group.
    pub name: String,
    /// The number of voters: 1 or 2.
    pub voters: usize,
}

/// Learners for which a plan has no use. An interrupted move may have left them, but they may also be there on purpose.
#[derive(Clone, Debug)]
pub struct IdleLearners {
    /// Id of their group.
    pub group_id: u32,
    /// The display name of the group.
    pub name: String,
    /// The nodes of the learners.
    pub learners: Vec<u64>,
    /// The voters of the group after all steps.
    pub voters: Vec<u64>,
}

/// The steps that a rebalance would take, and the problems that would remain.
pub struct Plan {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The groups that would still need a change, each with the reason. If nodes were named as leaving, these are the
    /// groups that would still need one of those nodes.
    pub obstacles: Vec<(GroupInfo, String)>,
    /// The groups that have one or two voters after all steps.
    pub few_copies: Vec<FewCopies>,
    /// The groups that keep learners after all steps.
    pub idle_learners: Vec<IdleLearners>,
    /// The full nodes that the steps relieve.
    relieved: Vec<u64>,
    request: Request,
    survey: ClusterSurvey,
    /// The cluster before the first step.
    placement_input: PlacementInput,
    /// Shared with the later plans for the same request.
    backoff: Arc<Mutex<Backoff>>,
}

impl Plan {
    /// The nodes that are silent or empty. They stay members of their groups unless they are leaving.
    pub fn absent_nodes(&self) -> impl Iterator<Item = &u64> {
        self.survey.silent.iter().chain(&self.survey.empty)
    }

    /// Whether a step takes a replica off one of the nodes that were named as leaving.
    pub fn moves_off_leaving_nodes(&self) -> bool {
        self.steps.iter().any(|step| match step.change.remove {
            Some(node) => self.request.leaving.contains(&node),
            None if step.is_completion() => {
                self.survey.group(step.change.group).is_some_and(|group| self.request.concerns(group))
            }
            None => false,
        })
    }
}

impl Admin {
    /// Plans to empty the nodes that are draining or `leaving`, to give each group its voters or this number of them, and
    /// to spread the replicas.
    ///
    /// # Errors
    /// `Precondition` if an operator manages the cluster, or too few nodes remain for `replicas`. `GroupNotReady` if no
    /// majority of the nodes answers, unless one that does not is leaving.
    pub async fn plan_rebalance(&self, leaving: &[u64], replicas: Option<usize>) -> Result<Plan, Error> {
        let survey = self.survey_to_rebalance(leaving).await?;
        let request = Request::new(&survey, leaving, replicas)?;
        Ok(planning::plan(survey, request, Arc::new(Mutex::new(Backoff::new())), &[]))
    }

    /// Plans what is left to do for the same goal, and avoids the nodes on which learners of earlier plans have failed.
    ///
    /// # Errors
    /// As [`Admin::plan_rebalance`], but too few nodes are no error.
    pub async fn plan_again(&self, plan: &Plan) -> Result<Plan, Error> {
        let survey = self.survey_to_rebalance(&plan.request.leaving).await?;
        Ok(planning::plan(survey, plan.request.clone(), Arc::clone(&plan.backoff), &plan.relieved))
    }

    async fn survey_to_rebalance(&self, leaving: &[u64]) -> Result<ClusterSurvey, Error> {
        let survey = Box::pin(self.survey_cluster()).await?;
        if survey.nodes.iter().any(|node| node.operator_epoch > self.epoch) {
            return Err(refused(
                "an operator manages this cluster; move replicas with a DtKvRebalance, and remove nodes with spec.nodes"
                    .into(),
            ));
        }
        // Lost nodes must be removable from a minority. The caller has checked what may be lost with them.
        let removes_lost = survey.silent.iter().chain(&survey.empty).any(|node| leaving.contains(node));
        if !removes_lost {
            super::planner_input::check_majority(&survey)?;
        }
        Ok(survey)
    }
}

/// Checks at compile time that these futures are `Send`, because programs run them in tasks.
#[cfg(test)]
const _: fn(&Admin, &Plan) = |admin, plan| {
    fn is_send(_: impl Send) {}
    is_send(admin.plan_rebalance(&[], None));
    is_send(admin.plan_again(plan));
    is_send(admin.rebalance(plan, |_| ()));
};
