//! Gives groups the voters that they lack. It never removes one.

mod planning;

use super::backoff::Backoff;
use super::known::Census;
use super::membership::{Driver, Outcome, refused};
use super::{Admin, GroupInfo, situation};
use crate::error::Error;
use crate::keyspace::CATALOG_GROUP;
use crate::text;
use crate::v1::{Keyspace, NodeAddress};
use futures::{StreamExt, stream};
use planning::GrowthPlan;
use std::collections::{BTreeMap, BTreeSet};

/// Each may need a snapshot.
const GROUPS_AT_ONCE: usize = 4;
/// A failed learner, or another driver, leads to a new plan.
const PLANS_MAX: u32 = 5;

/// What [`Admin::grow_groups`] has done for one group.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Growth {
    /// Id of the group.
    pub group_id: u32,
    /// Its name for people.
    pub name: String,
    /// All its voters.
    pub voters: Vec<u64>,
    /// The new ones.
    pub added: Vec<NodeAddress>,
    /// The number of voters that it should have. It is higher if too few nodes take replicas.
    pub wanted: usize,
    /// Why it has fewer voters than that, and what to do.
    pub shortfall: Option<String>,
    /// The name and the replica count of its keyspace, if another number of voters was given for only some of the shards.
    /// That count stays.
    pub kept_count: Option<(String, usize)>,
}

/// What the plans of one call have done so far.
#[derive(Default)]
struct Attempts {
    /// The nodes that each group with work was to get.
    tried: BTreeMap<u32, Vec<NodeAddress>>,
    errors: BTreeMap<u32, Error>,
}

impl Admin {
    /// Gives groups, shards or the catalog the voters that they lack; without ids, all of them. With `voters`, they get that
    /// number, and it becomes their replica count; that of a keyspace only if all its shards are named. It takes as long
    /// as the groups are large.
    ///
    /// # Errors
    /// `Precondition` if no node reports one of the groups, a group cannot get exactly `voters`, or an operator manages the
    /// cluster. `GroupNotReady` if all groups are to grow while no majority of the nodes answers. If one group fails, the
    /// others still grow.
    pub async fn grow_groups(&self, ids: &[u32], voters: Option<usize>) -> Result<Vec<Growth>, Error> {
        let (mut backoff, mut attempts) = (Backoff::new(), Attempts::default());
        let mut plan = planning::plan(self.census_to_grow(ids).await?, ids, voters, &mut backoff)?;
        if let Some(voters) = voters {
            plan.growths.iter().try_for_each(check_exact)?;
            let groups: Vec<&GroupInfo> = planning::named(&plan.census, ids);
            Box::pin(self.record_replica_count(&plan.census, &groups, voters)).await?;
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
            let next = self.census_to_grow(ids).await;
            let next = next.and_then(|census| planning::plan(census, ids, voters, &mut backoff));
            plan = next.map_err(|error| error.after("some groups may have got voters"))?;
            // Another driver may have added the voters that this one could not.
            attempts.errors.retain(|id, _| !plan.is_complete(*id));
        }
        attempts.into_result(plan.growths)
    }

    async fn census_to_grow(&self, ids: &[u32]) -> Result<Census, Error> {
        let census = Box::pin(self.census()).await?;
        if census.nodes.iter().any(|node| node.operator_epoch > self.epoch) {
            return Err(refused(
                "an operator manages this cluster, and gives its groups their voters".into(),
            ));
        }
        match ids.iter().find(|id| census.group(**id).is_none()) {
            Some(id) => Err(refused(format!("no node reports a replica of g{id}; see dtkv status"))),
            None => Ok(census),
        }
    }

    /// Returns the groups that another plan may help.
    async fn add_planned(
        &self,
        plan: &GrowthPlan,
        backoff: &mut Backoff,
        attempts: &mut Attempts,
    ) -> Vec<u32> {
        let mut work = Vec::new();
        for growth in plan.growths.iter().filter(|growth| plan.has_work(growth)) {
            let generation = plan.census.group(growth.group_id).and_then(situation::generation_of);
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
                    backoff.record(group_id, &failure, &plan.picture);
                    attempts.errors.insert(group_id, failure.into_error().context(name));
                    to_plan_again.push(group_id);
                }
                Err(error) => drop(attempts.errors.insert(group_id, error.context(name))),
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
        // The keyspace serves without that, and a catalog with too few voters is a finding.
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

    /// `growths` are those of the last plan.
    fn into_result(self, mut growths: Vec<Growth>) -> Result<Vec<Growth>, Error> {
        if let Some(error) = self.errors.values().next() {
            let (grown, all) = (self.tried.len() - self.errors.len(), text::count(self.tried.len(), "group"));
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
