//! Resolves conflicting generations of one group id. Only a person can know which generation has the data to keep.

use super::{Admin, GroupInfo};
use crate::error::Error;
use crate::text;
use crate::v1::failure::Reason;
use crate::v1::{self, GroupStatus};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The result of [`Admin::give_up_generation`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct GivenUpGeneration {
    /// The number of destroyed replicas.
    pub replicas: usize,
    /// The node that has quarantined its state, and the name of that state. `None` if no node could.
    pub set_aside: Option<(u64, String)>,
    /// The members that do not answer, and may bring the generation back.
    pub silent: Vec<u64>,
}

impl Admin {
    /// Checks that none of the groups and shards that `is_affected` selects has rival generations.
    ///
    /// # Errors
    /// `Precondition`, with the generations and the command that gives one up.
    #[doc(hidden)]
    pub async fn check_generations(&self, is_affected: impl Fn(&GroupInfo) -> bool) -> Result<(), Error> {
        let groups = self.clone().with_shards().groups().await?.groups;
        check_generations(groups.iter().filter(|group| is_affected(group)))
    }

    /// Destroys the replicas of one generation of a group, shard or catalog, and keeps the others; see
    /// [`GroupInfo::generations`]. The newest replica that can do so first quarantines its state.
    ///
    /// # Errors
    /// `Precondition` if no node reports that generation, or no other one would be left. `OutcomeUnknown` if only some
    /// replicas are destroyed: repeat the call.
    pub async fn give_up_generation(
        &self,
        group_id: u32,
        generation: u64,
    ) -> Result<GivenUpGeneration, Error> {
        let survey = self.survey_cluster().await?;
        let group = survey.group(group_id);
        let group = group.ok_or_else(|| refused(format!("no node reports a replica of g{group_id}")))?;
        let replicas = replicas_to_destroy(group, generation)?;
        let cluster_id = survey.nodes.first().map_or("", |node| node.cluster_id.as_str());
        let members = replicas.iter().flat_map(|it| [&it.voters, &it.outgoing_voters, &it.learners]);
        let members: BTreeSet<u64> = members.flatten().copied().collect();
        let silent = survey.silent.iter().copied().filter(|node| members.contains(node)).collect();
        let mut outcome = GivenUpGeneration { silent, ..GivenUpGeneration::default() };
        for replica in replicas {
            let node = replica.node_id;
            let set_aside = outcome.set_aside.is_none();
            let epoch = self.epoch;
            let cluster_id = cluster_id.to_owned();
            let request = v1::DestroyGenerationRequest { epoch, group_id, cluster_id, generation, set_aside };
            let kept = match self.destroy_generation_on(node, request).await {
                Err(error) if outcome.replicas > 0 => {
                    return Err(
                        error.after(format!("n{node} still has a replica; it is safe to repeat this"))
                    );
                }
                kept => kept?,
            };
            outcome.replicas += 1;
            outcome.set_aside = outcome.set_aside.or(kept.map(|name| (node, name)));
        }
        Ok(outcome)
    }

    /// Destroys one node's replica of a generation. Returns the name of the quarantined state, if the node has kept
    /// one.
    async fn destroy_generation_on(
        &self,
        node: u64,
        request: v1::DestroyGenerationRequest,
    ) -> Result<Option<String>, Error> {
        let node = self.node(node);
        let group_id = request.group_id;
        let before = node.list_set_aside().await?;
        node.change(request, async |mut admin, request| admin.destroy_generation(request).await).await?;
        let after = node.list_set_aside().await.map_err(|error| error.after("a replica is destroyed"))?;
        let is_new = |state: &v1::SetAside| before.iter().all(|earlier| earlier.name != state.name);
        Ok(after
            .into_iter()
            .find(|state| state.group_id == group_id && is_new(state))
            .map(|state| state.name))
    }
}

/// Refuses if any of these groups has rival generations.
pub(super) fn check_generations<'a>(groups: impl IntoIterator<Item = &'a GroupInfo>) -> Result<(), Error> {
    groups.into_iter().try_for_each(GroupInfo::check_one_generation).map_err(refused)
}

/// The replicas of a generation that may be given up, the newest first.
fn replicas_to_destroy(group: &GroupInfo, generation: u64) -> Result<Vec<&GroupStatus>, Error> {
    let name = group.name();
    let living = group.generations();
    let is_named = |replica: &&GroupStatus| replica.generation == generation && generation != 0;
    let mut replicas = Vec::from_iter(group.replicas.iter().filter(is_named));
    if replicas.is_empty() {
        let others = living
            .iter()
            .map(|it| format!("; generation {} is on {}", it.generation, text::nodes(&it.nodes)));
        let others = String::from_iter(others);
        return Err(refused(format!("no node reports generation {generation} of {name}{others}")));
    }
    if living.iter().all(|other| other.generation == generation) {
        return Err(refused(format!(
            "no node reports the data of another generation of {name}; bring back the nodes that are away, or destroy \
             the whole group"
        )));
    }
    replicas.sort_by_key(|replica| Reverse(replica.applied_index));
    Ok(replicas)
}

fn refused(message: String) -> Error {
    Error::did_not_happen(Reason::Precondition, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each replica is a node and its generation. Higher nodes have applied more.
    fn group(replicas: &[(u64, u64)]) -> GroupInfo {
        let replica = |&(node_id, generation): &(u64, u64)| GroupStatus {
            node_id,
            generation,
            applied_index: node_id,
            voters: vec![node_id],
            ..GroupStatus::default()
        };
        dtkv_health::merge_groups(replicas.iter().map(replica), &BTreeSet::new()).remove(0)
    }

    #[test]
    fn a_generation_is_given_up_only_beside_another_one() {
        let nodes =
            |replicas: &[(u64, u64)], generation| match replicas_to_destroy(&group(replicas), generation) {
                Ok(replicas) => Ok(Vec::from_iter(replicas.iter().map(|replica| replica.node_id))),
                Err(error) => Err(error.message().to_owned()),
            };
        assert_eq!(nodes(&[(1, 7), (2, 8), (3, 8)], 8), Ok(vec![3, 2]));
        assert!(nodes(&[(2, 8), (3, 8)], 8).unwrap_err().contains("another generation"));
        assert!(nodes(&[(1, 7), (2, 8)], 9).unwrap_err().contains("generation 7 is on n1"));
        assert!(nodes(&[(1, 0), (2, 8)], 0).is_err());
    }
}
