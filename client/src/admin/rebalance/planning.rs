//! Decides which groups the planner may change, and turns its result into steps and obstacles.

use super::request::Request;
use super::{FewCopies, IdleLearners, Plan, Step};
use crate::admin::GroupInfo;
use crate::admin::backoff::Backoff;
use crate::admin::known::ClusterSurvey;
use crate::admin::membership::Goal;
use crate::admin::planner_input::{self, UNFINISHED_KEYSPACE};
use crate::text;
use dtkv_planner::{
    Cause, Change, GroupInput, Members, MembersPlan, Need, PlacementInput, REPLICAS_DEFAULT, Shortfall,
    plan_members,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Plans a rebalance. The previous plan has taken replicas off the `relieved` nodes. They need a moment to free the
/// space, and do not count as full meanwhile.
pub(super) fn plan(
    survey: ClusterSurvey,
    request: Request,
    backoff: Arc<Mutex<Backoff>>,
    relieved: &[u64],
) -> Plan {
    let mut planning = Planning {
        survey: &survey,
        request: &request,
        placement_input: request.placement_input(&survey),
        members: BTreeMap::new(),
        obstacles: Vec::new(),
    };
    backoff.lock().apply_to(&mut planning.placement_input, &survey.nodes);
    for node in relieved {
        planning.placement_input.nodes.entry(*node).and_modify(|node_input| node_input.is_full = false);
    }
    survey.report.groups.iter().for_each(|group| planning.add_group(group));
    let planned = plan_members(&planning.placement_input, &planning.members, true);
    planning.add_unmet(&planned);

    let mut steps = planning.steps(&planned);
    // A service takes only the first steps of each plan, so a group that keeps failing must not come first.
    let failed_groups = backoff.lock().failed_groups.clone();
    steps.sort_by_key(|step| failed_groups.contains(&step.change.group));
    let few_copies = planning.few_copies(&planned.after);
    let idle_learners = planning.idle_learners(&planned.after);
    let is_relieved =
        |node: &u64| planning.placement_input.nodes[node].is_full && !planned.after.nodes[node].is_full;
    let relieved = planning.placement_input.nodes.keys().copied().filter(is_relieved).collect();
    let Planning { placement_input, obstacles, .. } = planning;
    Plan { steps, obstacles, few_copies, idle_learners, relieved, request, survey, placement_input, backoff }
}

struct Planning<'a> {
    survey: &'a ClusterSurvey,
    request: &'a Request,
    placement_input: PlacementInput,
    /// The groups that may change.
    members: BTreeMap<u32, Members>,
    obstacles: Vec<(GroupInfo, String)>,
}

impl Planning<'_> {
    fn add_group(&mut self, group: &GroupInfo) {
        let count = self.request.count_of(self.survey, group);
        let is_unfinished = planner_input::is_of_unfinished_keyspace(self.survey, group);
        // The command that would finish or destroy such a keyspace may wait for the removal of a lost node.
        let only_leaves = is_unfinished && self.request.concerns(group);
        let placed = self.placement_input.groups.entry(group.group_id).or_default();
        placed.replicas = count.target(group.voters.len());
        placed.movable &= !is_unfinished && !planner_input::is_splitting(self.survey, group);
        if only_leaves {
            placed.replicas = placed.replicas.min(group.voters.len());
        }
        let unfinished = (is_unfinished && !only_leaves).then(|| UNFINISHED_KEYSPACE.to_owned());
        match planner_input::obstacle(group).or(unfinished) {
            Some(why) if self.is_due(group) => self.obstacles.push((group.clone(), why)),
            Some(_) => {}
            None => {
                let replicas_min = self.request.voters_min(group, count);
                let unhealthy = planner_input::unhealthy_voters(group).into_iter().collect();
                let missing = group.missing.iter().copied().collect();
                self.members.insert(group.group_id, Members { replicas_min, unhealthy, missing });
            }
        }
    }

    /// Whether a group that cannot change keeps the request from being met.
    fn is_due(&self, group: &GroupInfo) -> bool {
        let placed = &self.placement_input.groups[&group.group_id];
        let stays = |node: &u64| {
            self.placement_input.nodes.get(node).is_some_and(|node_input| node_input.keeps_replicas)
        };
        let fewest = placed.replicas.min(self.placement_input.keeping_nodes());
        let needs_change = !(fewest..=placed.replicas).contains(&placed.voters.len())
            || !group.voters.iter().chain(&group.learners).all(stays)
            || !placed.unloaded.is_empty()
            || group.generations().len() > 1;
        needs_change && (self.request.leaving.is_empty() || self.request.concerns(group))
    }

    fn add_unmet(&mut self, planned: &MembersPlan) {
        let survey = self.survey;
        let leaving = &self.request.leaving;
        for (id, &(need, shortfall)) in &planned.unmet {
            let after = &planned.after.groups[id];
            let is_due = leaving.is_empty() || leaving.iter().any(|node| after.voters.contains(node));
            if is_due && let Some(group) = survey.group(*id) {
                self.obstacles.push((group.clone(), explain(need, shortfall, after)));
            }
        }
    }

    /// The steps of the plan. Interrupted changes come first, because their leftover replicas take headroom.
    fn steps(&self, planned: &MembersPlan) -> Vec<Step> {
        let may_change = |group: &&GroupInfo| self.members.contains_key(&group.group_id);
        let is_interrupted = |group: &&GroupInfo| {
            planner_input::is_joint(group) || !planner_input::leftovers(group).is_empty()
        };
        let completion = |group: &GroupInfo| {
            let change = Change { group: group.group_id, remove: None, add: None, cause: Cause::Replicas };
            (change, Goal::default())
        };
        let step = |(change, goal): (Change, Goal)| Step {
            name: self.survey.group(change.group).map(GroupInfo::name).unwrap_or_default(),
            bytes: change.add.map_or(0, |_| self.placement_input.groups[&change.group].bytes),
            change,
            goal,
        };
        let interrupted = self.survey.report.groups.iter().filter(may_change).filter(is_interrupted);
        interrupted.map(completion).chain(planned.changes.iter().copied()).map(step).collect()
    }

    fn idle_learners(&self, after: &PlacementInput) -> Vec<IdleLearners> {
        let idle = |group: &GroupInfo| {
            let placed = after.groups.get(&group.group_id).filter(|placed| !placed.learners.is_empty())?;
            self.members.contains_key(&group.group_id).then(|| IdleLearners {
                group_id: group.group_id,
                name: group.name(),
                learners: placed.learners.keys().copied().collect(),
                voters: placed.voters.iter().copied().collect(),
            })
        };
        self.survey.report.groups.iter().filter_map(idle).collect()
    }

    fn few_copies(&self, after: &PlacementInput) -> Vec<FewCopies> {
        let few_copies = |group: &GroupInfo| {
            let voters = after.groups.get(&group.group_id)?.voters.len();
            let is_finished = !planner_input::is_being_created(group)
                && !planner_input::is_of_unfinished_keyspace(self.survey, group);
            let few = FewCopies { group_id: group.group_id, name: group.name(), voters };
            (is_finished && (1..REPLICAS_DEFAULT).contains(&voters)).then_some(few)
        };
        self.survey.report.groups.iter().filter_map(few_copies).collect()
    }
}

/// Explains why a need stays unmet, as the rest of a sentence that begins with the name of the group. `after` is the
/// group after all steps.
fn explain(need: Need, shortfall: Shortfall, after: &GroupInput) -> String {
    let voters = after.voters.len();
    let wanted = text::count(after.replicas, "voter");
    match need {
        Need::MoreVoters => format!("stays at {voters} of {wanted}: {shortfall}"),
        Need::FewerVoters => format!("should have {wanted}, but keeps {voters}: {shortfall}"),
        Need::Leave(node) if shortfall == Shortfall::Nodes => format!(
            "cannot leave n{node}: {shortfall}, or accept fewer voters with dtkv node remove --replicas"
        ),
        Need::Leave(node) => format!("cannot leave n{node}: {shortfall}"),
        Need::Reload(node) => {
            format!("does not fit into the memory of n{node}, and cannot move: {shortfall}")
        }
        Need::Headroom(node) => {
            format!("refuses writes because n{node} is full, and cannot leave it: {shortfall}")
        }
        Need::OtherZone(node) => format!("keeps too many voters in the zone of n{node}: {shortfall}"),
    }
}
