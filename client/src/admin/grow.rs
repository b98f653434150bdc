//! Gives groups the voters that they lack.

use super::known::Census;
use super::{Admin, GroupInfo, POLL_INTERVAL};
use crate::error::Error;
use crate::keyspace::CATALOG_GROUP;
use crate::text;
use crate::v1::Integrity;
use crate::v1::failure::Reason;
use crate::v1::{GroupStatus, IdentityResponse, Keyspace, KnownGroup, NodeAddress};
use futures::stream::FuturesUnordered;
use futures::{StreamExt, stream};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A learner that lacks fewer entries gets its vote.
const LAG_MAX: u64 = 1_000;
/// How long a learner may get neither a snapshot nor closer to its leader.
const STALL_MAX: Duration = Duration::from_secs(60);
/// Each may need a snapshot.
const GROUPS_AT_ONCE: usize = 4;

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
}

pub(super) fn refused(message: String) -> Error {
    Error::did_not_happen(Reason::Precondition, message)
}

/// Chooses the least loaded nodes for each group, but first its learners, which an interrupted run may have left.
fn plan(census: &Census, groups: &[&GroupInfo], voters: Option<usize>) -> Vec<Growth> {
    let takes = |node: &&IdentityResponse| !node.draining && !node.disk_low && !node.memory_low;
    let takers: Vec<&IdentityResponse> = census.nodes.iter().filter(takes).collect();
    let mut loads: BTreeMap<u64, u32> = takers.iter().map(|node| (node.node_id, node.groups)).collect();
    let grow = |group: &&GroupInfo| {
        let wanted = voters.unwrap_or_else(|| census.known.wanted_voters(group));
        let mut added: Vec<NodeAddress> = takers.iter().filter_map(|node| node.address.clone()).collect();
        added.retain(|node| !group.voters.contains(&node.node_id));
        added
            .sort_by_key(|node| (!group.learners.contains(&node.node_id), loads.get(&node.node_id).copied()));
        added.truncate(wanted.saturating_sub(group.voters.len()));
        added.iter().for_each(|node| *loads.entry(node.node_id).or_default() += 1);
        let mut voters: Vec<u64> =
            added.iter().map(|node| node.node_id).chain(group.voters.clone()).collect();
        voters.sort_unstable();
        Growth { group_id: group.group_id, name: group.name(), voters, added, wanted }
    };
    groups.iter().map(grow).collect()
}

pub(super) fn is_joint(group: &GroupInfo) -> bool {
    let newest = group.replicas.iter().max_by_key(|status| status.config_index);
    newest.is_some_and(|status| !status.outgoing_voters.is_empty())
}

/// Checks that a group gets exactly the number of voters that was asked for.
fn check_exact(growth: &Growth) -> Result<(), Error> {
    let Growth { name, voters, wanted, .. } = growth;
    let why = match voters.len() {
        count if count > *wanted => "remove voters with dtkv group change first",
        count if count < *wanted => "add nodes that are neither draining nor full, or bring them back",
        _ => return Ok(()),
    };
    let possible = text::nodes(voters);
    let wanted = text::count(*wanted, "voter");
    Err(refused(format!("{name} cannot have {wanted}, because it would be on {possible}; {why}")))
}

impl Admin {
    /// Gives groups, shards or the catalog the voters that they lack; without ids, all of them. With `voters`, they get that
    /// number, and it counts as asked for from then on. It takes as long as the groups are large.
    ///
    /// # Errors
    /// `Precondition` if no node reports one of the groups, a group cannot get exactly `voters`, or an operator manages the
    /// cluster. If one group fails, the others still grow.
    pub async fn grow_groups(&self, ids: &[u32], voters: Option<usize>) -> Result<Vec<Growth>, Error> {
        let census = self.census().await?;
        if census.nodes.iter().any(|node| node.operator_epoch > self.epoch) {
            return Err(refused(
                "an operator manages this cluster, and gives its groups their voters".into(),
            ));
        }
        if let Some(id) = ids.iter().find(|id| census.group(**id).is_none()) {
            return Err(refused(format!("no node reports a replica of g{id}; see dtkv status")));
        }
        let is_named = |group: &&GroupInfo| ids.is_empty() || ids.contains(&group.group_id);
        let groups: Vec<&GroupInfo> = census.report.groups.iter().filter(is_named).collect();
        let planned = plan(&census, &groups, voters);
        if let Some(voters) = voters {
            planned.iter().try_for_each(check_exact)?;
            self.ask_for_voters(&census, &groups, voters).await?;
        }
        let grow = |growth: &Growth| {
            let Growth { group_id, name, added, .. } = growth.clone();
            async move { self.add_voters(group_id, &added).await.map_err(|error| error.context(name)) }
        };
        let has_work = |growth: &&Growth| {
            !growth.added.is_empty() || census.group(growth.group_id).is_some_and(is_joint)
        };
        let steps: Vec<_> = planned.iter().filter(has_work).map(grow).collect();
        let outcomes: Vec<Result<(), Error>> = stream::iter(steps).buffered(GROUPS_AT_ONCE).collect().await;
        let grown = outcomes.iter().flatten().count();
        match outcomes.iter().find_map(|outcome| outcome.as_ref().err()) {
            Some(error) => Err(error
                .after(format!("only {grown} of {} got all voters", text::count(outcomes.len(), "group")))),
            None => Ok(planned),
        }
    }

    pub(super) async fn ask_for_voters(
        &self,
        census: &Census,
        groups: &[&GroupInfo],
        voters: usize,
    ) -> Result<(), Error> {
        let record = |group: &&GroupInfo| {
            let last = census.known.records.get(&group.group_id).map_or(0, |record| record.revision);
            let revision = last.saturating_add(1);
            KnownGroup { group_id: group.group_id, voters: voters as u32, revision, destroyed: false }
        };
        let changed = groups
            .iter()
            .filter(|group| census.known.wanted_voters(group) != voters || group.voters.len() > voters);
        let records: Vec<KnownGroup> = changed.map(record).collect();
        if records.is_empty() {
            return Ok(());
        }
        let sent = self.send_records(&census.nodes, records).await;
        sent.map_err(|error| {
            error.context("no node has recorded the number of voters; upgrade those up to 0.24.0")
        })
    }

    /// Applies the number of voters to a keyspace that is ready. The catalog grows with the cluster too.
    pub(super) async fn grow_keyspace(
        &self,
        entry: &Keyspace,
        voters: Option<usize>,
        is_new: bool,
    ) -> Result<(), Error> {
        let shards = Vec::from_iter(entry.group_ids());
        match voters {
            Some(_) if is_new => self.record_groups(&shards, voters).await,
            Some(_) => drop(self.grow_groups(&shards, voters).await?),
            None => {}
        }
        // The keyspace serves without that, and a catalog with too few voters is a finding.
        let _ = self.grow_groups(&[CATALOG_GROUP], None).await;
        Ok(())
    }

    /// A few entries can hold all the data, and a learner that does not fit into memory still stores the log.
    async fn all_serve(&self, leader: &GroupStatus, learners: &[&NodeAddress]) -> bool {
        for learner in learners {
            let status = self.node(learner.node_id).group_status(leader.group_id, false).await;
            if !status.is_ok_and(|it| {
                it.failure.is_empty()
                    && it.integrity() != Integrity::Damaged
                    && it.applied_index >= leader.config_index
            }) {
                return false;
            }
        }
        true
    }

    /// Adds these nodes to the voters of a group, once they have its data. It takes as long as the group is large. It
    /// first completes a change of voters that was interrupted.
    ///
    /// # Errors
    /// `Timeout` if a node stalls or makes no progress for a minute, `Precondition` if it refuses the replica.
    pub async fn add_voters(&self, group_id: u32, nodes: &[NodeAddress]) -> Result<(), Error> {
        self.add_voters_for(group_id, nodes, None).await
    }

    /// The same, in the place of the voter `old`. A group's only voter stays, because no other could take over from it.
    pub(super) async fn add_voters_for(
        &self,
        group_id: u32,
        nodes: &[NodeAddress],
        old: Option<u64>,
    ) -> Result<(), Error> {
        let mut stalls = FuturesUnordered::new();
        for node in nodes {
            let node = self.node(node.node_id);
            stalls.push(async move { node.stalled().await });
        }
        tokio::select! {
            biased;
            outcome = Box::pin(self.promote(group_id, nodes, old)) => outcome,
            Some(error) = stalls.next() => Err(error),
        }
    }

    async fn promote(&self, group_id: u32, nodes: &[NodeAddress], old: Option<u64>) -> Result<(), Error> {
        let (mut least_lag, mut progressed) = (u64::MAX, Instant::now());
        loop {
            let status = self.group_status(group_id, true).await?;
            let GroupStatus { voters, learners, config_index, .. } = &status;
            let new: Vec<&NodeAddress> =
                nodes.iter().filter(|node| !voters.contains(&node.node_id)).collect();
            let is_new = |id: u64| new.iter().any(|node| node.node_id == id);
            let peers = || status.peers.iter().filter(|peer| is_new(peer.node_id));
            let lag =
                peers().map(|peer| status.commit_index.saturating_sub(peer.match_index)).max().unwrap_or(0);
            if lag < least_lag || peers().any(|peer| peer.snapshot_in_flight) {
                (least_lag, progressed) = (lag, Instant::now());
            }
            if status.config_committed && !status.outgoing_voters.is_empty() {
                // Only a caller ends a joint configuration, and the one that began it may be gone.
                let returning = status.outgoing_voters.iter().filter(|id| is_new(**id));
                let learners = learners.iter().chain(returning).copied().collect();
                self.change_membership(group_id, *config_index, voters.clone(), learners).await?;
            } else if status.config_committed {
                if new.is_empty() {
                    return Ok(());
                }
                if let Some(node) = new.iter().find(|node| !learners.contains(&node.node_id)) {
                    self.add_learner(group_id, (*node).clone(), Some(*config_index), false).await?;
                    least_lag = u64::MAX;
                    continue;
                }
                let has_log =
                    lag < LAG_MAX && peers().filter(|peer| peer.match_index > 0).count() == new.len();
                if has_log && (old.is_none() || self.all_serve(&status, &new).await) {
                    if let Some(old) = old.filter(|old| !voters.contains(old)) {
                        return Err(refused(format!("another change has removed n{old} from g{group_id}")));
                    }
                    let voters = Vec::from_iter(
                        voters.iter().copied().filter(|id| Some(*id) != old || voters.len() == 1),
                    );
                    let (promoted, learners): (Vec<u64>, _) = learners.iter().partition(|id| is_new(**id));
                    self.change_membership(
                        group_id,
                        *config_index,
                        [&voters[..], &promoted].concat(),
                        learners,
                    )
                    .await?;
                    return Ok(());
                }
            }
            if progressed.elapsed() > STALL_MAX {
                let message = format!(
                    "the new members of g{group_id} made no progress for {STALL_MAX:?}; see their logs"
                );
                return Err(Error::outcome_unknown(Reason::Timeout, message));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
