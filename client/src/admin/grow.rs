//! Adds the voters that groups lack, and never removes one.

mod planning;

use super::backoff::Backoff;
use super::known::ClusterSurvey;
use super::membership::{Driver, Outcome, refused};
use super::{Admin, GroupInfo, planner_input};
use crate::error::Error;
use crate::keyspace::CATALOG_GROUP;
use crate::text;
use crate::v1::{Keyspace, NodeAddress};
use futures::{StreamExt, stream};
use planning::GrowthPlan;
use std::collections::{BTreeMap, BTreeSet};

/// Limits the groups that grow concurrently, because each may need a snapshot.
const GROUPS_AT_ONCE: usize = 4;
/// Limits the plans of one call. A failed learner, or a change by another driver, requires a new plan.
const PLANS_MAX: u32 = 5;

/// The result of [`Admin::grow_groups`] for one group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Growth {
    /// Id of the group.
    pub group_id: u32,
    /// The display name of the group.
    pub name: String,
    /// All voters of the group.
    pub voters: Vec<u64>,
    /// The voters that were added.
    pub added: Vec<NodeAddress>,
    /// The number of voters that the group should have. It exceeds the actual number if too few nodes take replicas.
    pub wanted: usize,
    /// Why the group has fewer voters than wanted, and what to do.
    pub shortfall: Option<String>,
    /// The name and the replica count of the group's keyspace, if another number of voters was given for only some of
    /// its shards. The keyspace then keeps that count.
    pub kept_count: Option<(String, usize)>,
}

/// The results of the plans of one call so far.
#[derive(Default)]
struct Attempts {
    /// The nodes that were planned as new voters, for each group that had work.
    tried: BTreeMap<u32, Vec<NodeAddress>>,
    errors: BTreeMap<u32, Error>,
}

impl Admin {
    /// Adds the missing voters to groups, shards or the catalog; to all of them if `ids` is empty. With `voters`, the
    /// groups get that number, and it becomes their replica count. The count of a keyspace changes only if all its
    /// shards are named. The duration depends on the size of the groups.
    ///
    /// # Errors
    /// `Precondition` if no node reports one of the groups, a group cannot get exactly `voters`, or an operator manages the
    /// cluster. `GroupNotReady` if all groups are to grow while no majority of the nodes answers. If one group fails, the
    /// others still grow.
    pub async fn grow_groups(&self, ids: &[u32], voters: Option<usize>) -> Result<Vec<Growth>, Error> {
        let mut backoff = Backoff::new();
        let mut attempts = Attempts::default();
        let mut plan = planning::plan(self.survey_to_grow(ids).await?, ids, voters, &mut backoff)?;
        if let Some(voters) = voters {
            plan.growths.iter().try_for_each(check_exact)?;
            let groups: Vec<&GroupInfo> = planning::named(&plan.survey, ids);
            Box::pin(self.record_replica_count(&plan.survey, &groups, voters)).await?;
        }
        for number in 1..=PLANS_MAX {
            let to_plan_again = Box::pin(self.add_planned(&plan, &mut backoff, &mut attempts)).await;
            if to_plan_again.is_empty() {
                break;
            }
            if number == PLANS_MAX {
                attempts.give_up(&to_plan_again);
                break;
            }
            let next = self.survey_to_grow(ids).await;
            let next = next.and_then(|survey| planning::plan(survey, ids, voters, &mut backoff));
            plan = next.map_err(|error| error.after("some groups may have got voters"))?;
            // Another driver may have added the voters that this one could not.
            attempts.errors.retain(|id, _| !plan.is_complete(*id));
        }
        attempts.into_result(plan.growths)
    }

    async fn survey_to_grow(&self, ids: &[u32]) -> Result<ClusterSurvey, Error> {
        let survey = Box::pin(self.survey_cluster()).await?;
        if survey.nodes.iter().any(|node| node.operator_epoch > self.epoch) {
            return Err(refused(
                "an operator manages this cluster, and gives its groups their voters".into(),
            ));
        }
        match ids.iter().find(|id| survey.group(**id).is_none()) {
            Some(id) => Err(refused(format!("no node reports a replica of g{id}; see dtkv status"))),
            None => Ok(survey),
        }
    }

    /// Adds the voters of one plan. Returns the groups that another plan may help.
    async fn add_planned(
        &self,
        plan: &GrowthPlan,
        backoff: &mut Backoff,
        attempts: &mut Attempts,
    ) -> Vec<u32> {
        let mut work = Vec::new();
        for growth in plan.growths.iter().filter(|growth| plan.has_work(growth)) {
            let generation = plan.survey.group(growth.group_id).and_then(planner_input::generation_of);
            attempts.tried.entry(growth.group_id).or_default().extend(growth.added.iter().cloned());
            work.push(Box::pin(grow(Driver::new(self, growth.group_id, generation), growth.clone())));
        }
        let outcomes: Vec<_> = stream::iter(work).buffered(GROUPS_AT_ONCE).collect().await;
        let mut to_plan_again = Vec::new();
        for (Growth { group_id, name, .. }, outcome) in outcomes {
            attempts.errors.remove(&group_id);
            match outcome {
                Ok(Outcome::Reached) => {}
                Ok(Outcome::Outdated) => to_plan_again.push(group_id),
                Ok(Outcome::LearnerFailed(failure)) => {
                    backoff.record(group_id, &failure, &plan.placement_input);
                    attempts.errors.insert(group_id, failure.into_error().context(name));
                    to_plan_again.push(group_id);
                }
                Err(error) => {
                    attempts.errors.insert(group_id, error.context(name));
                }
            }
        }
        to_plan_again
    }

    /// Applies a new replica count to a keyspace that is ready. The catalog grows with the cluster too.
    pub(super) async fn grow_keyspace(&self, entry: &Keyspace, voters: Option<usize>) -> Result<(), Error> {
        if voters.is_some() {
            let shards = Vec::from_iter(entry.group_ids());
            self.grow_groups(&shards, voters).await?;
        }
        // The keyspace works even if this fails, and the health check reports a catalog with too few voters.
        let _ = self.grow_groups(&[CATALOG_GROUP], None).await;
        Ok(())
    }

    /// Adds these nodes to the voters of a group, each once it has loaded the data and caught up. It takes as long as the
    /// group is large. It first completes a change of voters that was interrupted. If another caller adds other voters
    /// meanwhile, it stops at the number that the group would have had with these nodes.
    ///
    /// # Errors
    /// `Timeout` if a node stalls or makes no progress for a minute, `Precondition` if it refuses the replica or cannot
    /// load it. That node is then no learner any more.
    pub async fn add_voters(&self, group_id: u32, nodes: &[NodeAddress]) -> Result<(), Error> {
        let present = self.group_status(group_id, true).await?.voters;
        let all: BTreeSet<u64> = nodes.iter().map(|node| node.node_id).chain(present).collect();
        self.add_voters_up_to(group_id, nodes, all.len()).await
    }

    /// As [`Admin::add_voters`], for nodes that were chosen earlier to bring a group to this number of voters. Another
    /// driver may have added some since.
    ///
    /// # Errors
    /// As [`Admin::add_voters`].
    #[doc(hidden)]
    pub async fn add_voters_up_to(
        &self,
        group_id: u32,
        nodes: &[NodeAddress],
        voters: usize,
    ) -> Result<(), Error> {
        let mut driver = Driver::new(self, group_id, None);
        match Box::pin(driver.add_voters(nodes, voters)).await? {
            Outcome::Reached | Outcome::Outdated => Ok(()),
            Outcome::LearnerFailed(failure) => Err(failure.into_error()),
        }
    }
}

async fn grow(mut driver: Driver, growth: Growth) -> (Growth, Result<Outcome, Error>) {
    let outcome = driver.add_voters(&growth.added, growth.wanted).await;
    (growth, outcome)
}

/// Checks that a group gets exactly the number of voters that was asked for.
fn check_exact(growth: &Growth) -> Result<(), Error> {
    let Growth { name, voters, wanted, shortfall, .. } = growth;
    let why = match shortfall {
        Some(why) => why.as_str(),
        None if voters.len() > *wanted => "remove voters with dtkv group change first",
        None => return Ok(()),
    };
    let possible = text::nodes(voters);
    let wanted = text::count(*wanted, "voter");
    Err(refused(format!("{name} cannot have {wanted}, because it would be on {possible}; {why}")))
}

impl Attempts {
    fn give_up(&mut self, ids: &[u32]) {
        for id in ids {
            let message = format!("g{id} keeps changing; another command may be changing it");
            self.errors.entry(*id).or_insert_with(|| refused(message));
        }
    }

    /// Completes the `growths` of the last plan with the voters that all plans have added, or returns the first error.
    fn into_result(self, mut growths: Vec<Growth>) -> Result<Vec<Growth>, Error> {
        if let Some(error) = self.errors.values().next() {
            let grown = self.tried.len() - self.errors.len();
            let all = text::count(self.tried.len(), "group");
            return Err(error.after(format!("only {grown} of {all} got all voters")));
        }
        for growth in &mut growths {
            let tried = self.tried.get(&growth.group_id).map(Vec::as_slice).unwrap_or_default();
            let address = |id: &u64| tried.iter().find(|node| node.node_id == *id).cloned();
            growth.added = growth.voters.iter().filter_map(address).collect();
        }
        Ok(growths)
    }
}
