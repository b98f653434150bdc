//! Unsafe recovery of groups that have lost their quorum for good. It can lose acknowledged writes, so a person
//! approves a [`Proposal`] first. The quorum was lost with nodes ([`Admin::propose_revival`]), or because disks were
//! rolled back ([`Admin::propose_accepted_loss`]).
//!
//! 1. [`propose`] chooses a survivor for each such group.
//! 2. [`Admin::remove_lost`] keeps the lost nodes from serving the old data if they come back.
//! 3. [`NodeAdmin::revive_group`] makes that replica the only voter of a new generation.
//! 4. [`NodeAdmin::destroy_generation`] removes the other old replicas.
//! 5. The group gets its other voters as usual.

mod rollback;

use super::{Admin, GroupInfo, NodeAdmin, NodeInfo};
use crate::error::Error;
use crate::v1::failure::Reason;
use crate::v1::{self, GroupStatus, Integrity};
use crate::{placement, text};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A plan to recover from the loss of some nodes. It leaves out groups with a quorum, and those without any replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Proposal {
    /// Id of the cluster.
    pub cluster_id: String,
    /// The lost nodes, sorted.
    pub lost_nodes: Vec<u64>,
    /// The groups to revive, by id.
    pub revivals: Vec<Revival>,
    /// Groups without a quorum that have no usable replica.
    pub unusable: Vec<u32>,
    /// Replicas of generations that have been replaced already. Destroying them needs no further approval.
    pub replaced: Vec<Survivor>,
    cause: Cause,
}

/// Why the groups of a proposal have no quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Cause {
    #[default]
    LostNodes,
    Rollback,
}

impl Cause {
    /// Whether the group of these replicas suffers from this cause.
    fn affects<'a>(self, replicas: impl IntoIterator<Item = &'a GroupStatus>, lost: &BTreeSet<u64>) -> bool {
        replicas.into_iter().any(|status| match self {
            Cause::LostNodes => {
                status.voters.iter().chain(&status.outgoing_voters).any(|id| lost.contains(id))
            }
            Cause::Rollback => status.gone_back,
        })
    }

    /// What to do about a silent node that cannot come back.
    fn remedy(self, node: u64) -> String {
        match self {
            Cause::LostNodes => "name it as lost".to_owned(),
            Cause::Rollback => format!("give it up with --without {node}"),
        }
    }
}

/// How one group continues.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Revival {
    /// The usable replica with the newest log.
    pub source: Survivor,
    /// The other replicas, which are destroyed.
    pub others: Vec<Survivor>,
}

/// A replica on a node that is not lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survivor {
    /// Id of the replica's group.
    pub group_id: u32,
    /// The generation of that group.
    pub generation: u64,
    /// Id of the replica's node.
    pub node_id: u64,
    /// The term of the last log entry.
    pub last_term: u64,
    /// The index of the last log entry.
    pub last_index: u64,
    /// Number of entries at the end of the log that the replica does not know to be committed.
    pub uncommitted: u64,
    /// When the replica's keys last changed, in ms since the Unix epoch; 0 if that is unknown.
    pub changed_at_ms: u64,
    /// False if the replica is empty or damaged, has failed, or does not fit into memory.
    pub is_usable: bool,
    /// Whether the replica belongs to a shard that it has never seen serve, as while a split creates the shard.
    pub is_unfinished: bool,
    /// Whether the replica's state is quarantined before it is destroyed, because it may have writes that the new
    /// generation lacks.
    pub is_quarantined: bool,
}

impl From<&GroupStatus> for Survivor {
    fn from(status: &GroupStatus) -> Survivor {
        let (last_term, last_index) = log_end(status);
        Survivor {
            group_id: status.group_id,
            generation: status.generation,
            node_id: status.node_id,
            last_term,
            last_index,
            uncommitted: last_index.saturating_sub(status.commit_index.max(status.applied_index)),
            changed_at_ms: status.changed_at_ms,
            is_unfinished: status.of_keyspaces
                && crate::keyspace::numbers_of(status.group_id).is_some_and(|(_, shard)| shard > 0)
                && status.shard.is_none(),
            is_usable: !status.voters.is_empty()
                && status.failure.is_empty()
                && status.integrity() != Integrity::Damaged,
            is_quarantined: false,
        }
    }
}

impl Revival {
    /// Describes the data that the revival gives up. `time` formats ms since the Unix epoch.
    pub fn describe(&self, time: impl Fn(u64) -> String) -> String {
        let position = |replica: &Survivor| {
            let changed = match replica.changed_at_ms {
                0 => String::new(),
                ms => format!(", last changed at {}", time(ms)),
            };
            format!("n{} at index {}{changed}", replica.node_id, replica.last_index)
        };
        let mut said = format!(
            "g{} continues from {}. Any acknowledged writes after that index are lost.",
            self.source.group_id,
            position(&self.source)
        );
        if self.source.uncommitted > 0 {
            let entries = text::count_of(self.source.uncommitted, "log entry", "log entries");
            said += &format!(
                " The last {entries} may have writes that were never acknowledged, in place of others."
            );
        }
        if self.source.is_unfinished {
            said += " A split may still have been creating the shard there. It may then lack earlier writes too, or be dropped \
                     if its parent still has the keys.";
        }
        for other in &self.others {
            let kind = if other.is_usable { "replica" } else { "unusable replica" };
            let fate = if other.is_quarantined {
                "Set aside, because it may have other writes"
            } else {
                "Destroyed"
            };
            said += &format!(" {fate}: the {kind} on {}.", position(other));
        }
        said
    }
}

impl Proposal {
    /// The hash by which a person approves the proposal. It changes whenever other data would be given up, and so also
    /// once one of the groups has been revived.
    pub fn hash(&self) -> String {
        let sources = self.revivals.iter().map(|Revival { source: s, .. }| {
            format!("/{}:{}:{}:{}:{}", s.group_id, s.generation, s.node_id, s.last_term, s.last_index)
        });
        self.loss_id() + &double_hash(&(self.loss_id() + &sources.collect::<String>()))[..12]
    }

    /// The common prefix of the hashes of all proposals for these lost nodes. All accepted losses share one, because
    /// their nodes need not be named again once they have tombstones.
    pub fn loss_id(&self) -> String {
        let lost_nodes = if self.cause == Cause::Rollback { &[] } else { &self.lost_nodes[..] };
        double_hash(&format!("{}/{lost_nodes:?}", self.cluster_id))[..4].to_owned()
    }

    /// By group: the nodes whose replicas are destroyed, and which can take a replica of the new generation.
    pub fn former_hosts(&self) -> BTreeMap<u32, Vec<u64>> {
        let mut hosts: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for old in self.revivals.iter().flat_map(|revival| &revival.others).chain(&self.replaced) {
            hosts.entry(old.group_id).or_default().push(old.node_id);
        }
        hosts
    }

    /// The request that carries out one of the revivals.
    pub fn request(&self, revival: &Revival) -> v1::ReviveGroupRequest {
        let Survivor { group_id, generation, last_term, last_index, .. } = revival.source;
        let cluster_id = self.cluster_id.clone();
        let lost_nodes = self.lost_nodes.clone();
        let proposal = self.hash();
        v1::ReviveGroupRequest {
            epoch: 0,
            group_id,
            cluster_id,
            lost_nodes,
            generation,
            last_term,
            last_index,
            proposal,
        }
    }
}

/// Makes a proposal. `replicas` must be the answers of *all* nodes that are not lost. An id with rival generations is
/// left out, because their logs cannot be compared.
pub fn propose<'a>(
    cluster_id: &str,
    lost_nodes: &[u64],
    replicas: impl IntoIterator<Item = &'a GroupStatus>,
) -> Proposal {
    propose_for(Cause::LostNodes, cluster_id, lost_nodes, replicas)
}

fn propose_for<'a>(
    cause: Cause,
    cluster_id: &str,
    lost_nodes: &[u64],
    replicas: impl IntoIterator<Item = &'a GroupStatus>,
) -> Proposal {
    let lost: BTreeSet<u64> = lost_nodes.iter().copied().collect();
    let mut groups: BTreeMap<u32, Vec<&GroupStatus>> = BTreeMap::new();
    for status in replicas.into_iter().filter(|status| !lost.contains(&status.node_id)) {
        groups.entry(status.group_id).or_default().push(status);
    }
    let rolled_back_nodes: BTreeSet<u64> =
        groups.values().flatten().filter(|status| status.gone_back).map(|status| status.node_id).collect();
    let mut proposal = Proposal {
        cluster_id: cluster_id.to_owned(),
        lost_nodes: lost.iter().copied().collect(),
        cause,
        ..Proposal::default()
    };
    for (id, mut replicas) in groups {
        let merged = dtkv_health::merge_groups(replicas.iter().copied().cloned(), &BTreeSet::new());
        let Some(group) = merged.first().filter(|group| group.generations().len() <= 1) else { continue };
        // An older copy may have no replica at all, or one of an earlier generation.
        let hosts = replicas.iter().flat_map(|status| status.voters.iter().chain([&status.node_id]));
        let is_rolled_back = cause == Cause::Rollback
            && hosts.filter(|node| rolled_back_nodes.contains(node)).any(|node| {
                replicas.iter().find(|status| status.node_id == *node).is_none_or(|status| status.gone_back)
            });
        let unreplaced = group.unreplaced_generations();
        let old = replicas.extract_if(.., |it| it.generation != 0 && !unreplaced.contains(&it.generation));
        let old: Vec<Survivor> = old.map(Survivor::from).collect();
        // Keep the old replicas if the revived one cannot be opened, because they are then the last copies.
        if replicas.iter().any(|successor| can_vote(successor)) {
            proposal.replaced.extend(old);
        }
        // A contradicted replica votes, but takes no entries from the leader that it elects.
        let is_contradicted =
            |status: &GroupStatus| !status.failure.is_empty() && rollback::is_intact(status);
        let working = replicas.iter().copied().filter(|status| !(is_rolled_back && is_contradicted(status)));
        if has_majority(&Vec::from_iter(working)) {
            continue;
        }
        replicas.sort_by_key(|status| (Reverse(log_end(status)), status.gone_back, status.node_id));
        let is_affected = is_rolled_back || cause.affects(replicas.iter().copied(), &lost);
        let mut others: Vec<Survivor> = replicas.into_iter().map(Survivor::from).collect();
        match others.iter().position(|replica| replica.is_usable) {
            Some(at) if is_affected => proposal.revivals.push(Revival { source: others.remove(at), others }),
            None if is_affected || cause == Cause::LostNodes => proposal.unusable.push(id),
            _ => {}
        }
    }
    proposal
}

/// Hashes twice. The second round spreads a change of the last byte over all digits.
fn double_hash(text: &str) -> String {
    placement::digest(placement::digest(text.as_bytes()).as_bytes())
}

fn log_end(status: &GroupStatus) -> (u64, u64) {
    (status.last_term, status.last_index)
}

/// Whether a replica can vote. It cannot if its disk was rolled back, or if it cannot be opened.
fn can_vote(replica: &GroupStatus) -> bool {
    !replica.gone_back && (replica.failure.is_empty() || !replica.voters.is_empty())
}

/// Whether these replicas of a group can elect a leader.
pub(super) fn has_majority(replicas: &[&GroupStatus]) -> bool {
    replicas.iter().any(|candidate| can_be_elected(candidate, replicas))
}

/// Replicas may disagree on the voters, so each candidate counts by its own configuration, as Raft does.
fn can_be_elected(candidate: &GroupStatus, replicas: &[&GroupStatus]) -> bool {
    let votes = |node: &&u64| {
        replicas
            .iter()
            .any(|voter| voter.node_id == **node && can_vote(voter) && log_end(voter) <= log_end(candidate))
    };
    let is_won = |voters: &[u64]| voters.iter().filter(votes).count() > voters.len() / 2;
    is_won(&candidate.voters) && (candidate.outgoing_voters.is_empty() || is_won(&candidate.outgoing_voters))
}

fn check_lost(nodes: &[NodeInfo], lost_nodes: &[u64]) -> Result<(), Error> {
    let has_data = |node: &NodeInfo| node.identity.as_ref().is_ok_and(|it| !it.cluster_id.is_empty());
    for id in lost_nodes {
        let why = match nodes.iter().find(|node| node.address.node_id == *id) {
            None => "is not a node of this cluster",
            Some(node) if !node.tombstone && has_data(node) => "answers, so it is not lost",
            Some(_) => continue,
        };
        return Err(Error::did_not_happen(Reason::Precondition, format!("n{id} {why}")));
    }
    Ok(())
}

impl NodeAdmin {
    /// Like [`NodeAdmin::tombstone`], for a node that may still be a member of groups.
    ///
    /// # Errors
    /// `Precondition` if that node responds.
    pub async fn tombstone_lost(&self, node_id: u64) -> Result<(), Error> {
        let request = v1::TombstoneRequest { epoch: self.admin.epoch, node_id };
        self.change(request, async |mut admin, request| admin.tombstone_lost(request).await).await.map(drop)
    }

    /// Revives a group from the replica on this node; see [`Proposal::request`]. Returns false if that has happened before.
    ///
    /// # Errors
    /// `Precondition` if a lost node responds, the group works, or the replica has changed since the proposal.
    pub async fn revive_group(&self, request: v1::ReviveGroupRequest) -> Result<bool, Error> {
        let request = v1::ReviveGroupRequest { epoch: self.admin.epoch, ..request };
        Ok(self.change(request, async |mut admin, request| admin.revive_group(request).await).await?.revived)
    }

    async fn set_aside_replica(&self, cluster_id: &str, replica: &Survivor) -> Result<(), Error> {
        let Survivor { group_id, generation, .. } = *replica;
        let cluster_id = cluster_id.to_owned();
        let request =
            v1::SetAsideReplicaRequest { epoch: self.admin.epoch, group_id, cluster_id, generation };
        let set_aside = self.change(request, async |mut admin, request| {
            match admin.set_aside_replica(request).await {
                // Upgrade from 0.26.0: its nodes lack this call.
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    Err(tonic::Status::failed_precondition(format!(
                        "n{} cannot set its replica of g{group_id} aside; upgrade it to 0.27.0 first",
                        replica.node_id
                    )))
                }
                answer => answer,
            }
        });
        set_aside.await.map(drop)
    }

    /// Destroys the node's replica of a generation that has been replaced. Returns whether there was one.
    ///
    /// # Errors
    /// `Precondition` if the node belongs to another cluster.
    pub async fn destroy_generation(
        &self,
        cluster_id: &str,
        group_id: u32,
        generation: u64,
    ) -> Result<bool, Error> {
        let epoch = self.admin.epoch;
        let cluster_id = cluster_id.to_owned();
        let request =
            v1::DestroyGenerationRequest { epoch, group_id, cluster_id, generation, set_aside: false };
        Ok(self
            .change(request, async |mut admin, request| admin.destroy_generation(request).await)
            .await?
            .destroyed)
    }
}

impl Admin {
    /// Asks all nodes, and makes a proposal for these groups; for all if none is named.
    ///
    /// # Errors
    /// `Precondition` if a lost node answers, or another one is silent or stopping.
    pub async fn propose_revival(&self, lost_nodes: &[u64], groups: &[u32]) -> Result<Proposal, Error> {
        Ok(self.survey_and_propose(Cause::LostNodes, lost_nodes, groups).await?.0)
    }

    /// Returns a proposal, and the groups as the nodes have reported them for it.
    async fn survey_and_propose(
        &self,
        cause: Cause,
        lost_nodes: &[u64],
        groups: &[u32],
    ) -> Result<(Proposal, Vec<GroupInfo>), Error> {
        let refuse = |message: String| Err(Error::did_not_happen(Reason::Precondition, message));
        let nodes = self.nodes().await?;
        check_lost(&nodes, lost_nodes)?;
        let mut cluster_id = String::new();
        let mut replicas = Vec::new();
        for node in nodes.into_iter().filter(|node| !node.tombstone) {
            let id = node.address.node_id;
            match (node.identity, lost_nodes.contains(&id)) {
                // Without a tombstone, its real disk could bring the old generation back.
                (Ok(identity), false) if identity.cluster_id.is_empty() && cause == Cause::Rollback => {
                    return refuse(format!(
                        "n{id} has an empty disk, which may only be the wrong one; bring its data back, or {}",
                        cause.remedy(id)
                    ));
                }
                // The node has a new disk, or is waiting to be added.
                (Ok(identity), _) if identity.cluster_id.is_empty() => {}
                (_, true) => {}
                (Err(error), false) => {
                    return refuse(format!(
                        "n{id} does not answer, and may have newer data: {}; bring it back, or {}",
                        error.message(),
                        cause.remedy(id)
                    ));
                }
                (Ok(identity), false) if identity.backups.is_none() => {
                    return refuse(format!(
                        "n{id} runs {}; upgrade it to 0.20.0 or later first",
                        identity.version
                    ));
                }
                (Ok(identity), false) => {
                    cluster_id = identity.cluster_id;
                    replicas.extend(self.node(id).with_shards().list_groups().await?.groups);
                    // The replicas of a stopping node would look unusable. Check after the listing, because the stop
                    // may just have begun.
                    if self.node(id).identity().await?.health.is_some_and(|health| health.stopping) {
                        return refuse(format!("n{id} is stopping, and may have newer data; start it again"));
                    }
                }
            }
        }
        // The other groups still show which disks were rolled back.
        let mut proposal = propose_for(cause, &cluster_id, lost_nodes, &replicas);
        let is_named = |id: u32| groups.is_empty() || groups.contains(&id);
        proposal.revivals.retain(|revival| is_named(revival.source.group_id));
        proposal.replaced.retain(|old| is_named(old.group_id));
        proposal.unusable.retain(|id| is_named(*id));
        replicas.retain(|status| is_named(status.group_id));
        // A revival destroys the other replicas of its id.
        let merged = dtkv_health::merge_groups(replicas.clone(), &BTreeSet::new());
        let lost = lost_nodes.iter().copied().collect();
        let is_affected = |group: &&GroupInfo| {
            lost_nodes.iter().any(|node| group.involves(*node)) || cause.affects(&group.replicas, &lost)
        };
        super::generations::check_generations(merged.iter().filter(is_affected))?;
        proposal
            .unusable
            .extend(groups.iter().filter(|id| !replicas.iter().any(|status| status.group_id == **id)));
        Ok((proposal, merged))
    }

    /// Gives these nodes their tombstones on all others. That cannot be undone, so it first asks all whether they still
    /// reach one of them. It does not look at their data; see [`Admin::endangered_by_removal`].
    ///
    /// # Errors
    /// `Precondition` if one does, or if one of them is unknown or answers. Every other node must answer.
    pub async fn remove_lost(&self, lost_nodes: &[u64]) -> Result<(), Error> {
        let missing = self.missing_tombstones(&self.nodes().await?, lost_nodes).await?;
        for (done, (id, lost)) in missing.into_iter().enumerate() {
            match self.node(id).tombstone_lost(lost).await {
                Err(error) if done > 0 => return Err(error.after("only some nodes have the tombstones")),
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Checks that these nodes are lost. Returns each other node with each lost one for which it has no tombstone.
    pub(super) async fn missing_tombstones(
        &self,
        nodes: &[NodeInfo],
        lost_nodes: &[u64],
    ) -> Result<Vec<(u64, u64)>, Error> {
        let mut missing = Vec::new();
        for node in nodes {
            if node.tombstone || lost_nodes.contains(&node.address.node_id) {
                continue;
            }
            let identity = node.identity.as_ref().map_err(Error::clone)?;
            if identity.cluster_id.is_empty() {
                continue;
            }
            let id = identity.node_id;
            let known = self.node(identity.node_id).list_nodes().await?.nodes;
            for &lost in lost_nodes {
                match known
                    .iter()
                    .find(|it| it.address.as_ref().is_some_and(|address| address.node_id == lost))
                {
                    Some(status) if status.tombstone => {}
                    Some(status) if status.connected => {
                        let message = format!("n{id} reaches n{lost}, so that is not lost");
                        return Err(Error::did_not_happen(Reason::Precondition, message));
                    }
                    _ => missing.push((id, lost)),
                }
            }
        }
        check_lost(nodes, lost_nodes)?;
        Ok(missing)
    }

    /// Carries out steps 3 and 4. Each revived group then has one voter; see [`Admin::add_voters`].
    ///
    /// # Errors
    /// The reasons of [`NodeAdmin::revive_group`], as `OutcomeUnknown`: some groups may have been revived. A new
    /// proposal has the rest.
    pub async fn revive(&self, proposal: &Proposal) -> Result<(), Error> {
        self.revive_each(proposal).await.map_err(|error| error.after("some groups may have been revived"))
    }

    async fn revive_each(&self, proposal: &Proposal) -> Result<(), Error> {
        let destroy = async |replicas: &[Survivor]| {
            for old in replicas {
                self.node(old.node_id)
                    .destroy_generation(&proposal.cluster_id, old.group_id, old.generation)
                    .await?;
            }
            Ok::<(), Error>(())
        };
        destroy(&proposal.replaced).await?;
        for revival in &proposal.revivals {
            // This comes first, because after the revival a second run or the operator may destroy these replicas.
            for other in revival.others.iter().filter(|other| other.is_quarantined) {
                self.node(other.node_id).set_aside_replica(&proposal.cluster_id, other).await?;
            }
            self.node(revival.source.node_id).revive_group(proposal.request(revival)).await?;
            destroy(&revival.others).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
