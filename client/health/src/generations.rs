//! Separates the replicas of one group id by generation. Each create, restore and revival begins a new one, and only a
//! revival names the one that it replaces. Terms, indexes and votes mean nothing across generations.

use crate::GroupInfo;
use crate::survey::describe;
use dtkv_contract::v1::{GroupStatus, Role};
use dtkv_planner::membership::is_same_generation;
use dtkv_text::text::{self, count_of, size};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// One incarnation of a group id.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Generation {
    /// As in `GroupStatus::generation`.
    pub generation: u64,
    /// The nodes that report a replica of it.
    pub nodes: Vec<u64>,
}

impl GroupInfo {
    /// The generations that may have data, and that no revival has replaced. If there are several, each may be the last
    /// copy of its keys, so no replica of this id may be removed until a person gives one up.
    pub fn generations(&self) -> Vec<Generation> {
        let with_nodes = |generation| {
            let nodes = replicas_of(&self.replicas, generation).map(|replica| replica.node_id).collect();
            Generation { generation, nodes }
        };
        live_generations(&self.replicas).into_iter().map(with_nodes).collect()
    }

    /// Like [`GroupInfo::generations`], but includes generations whose replicas have received nothing yet.
    #[doc(hidden)]
    pub fn unreplaced_generations(&self) -> BTreeSet<u64> {
        unreplaced(&self.replicas).map(|replica| replica.generation).collect()
    }

    /// The group with only the replicas of the generation that `leader` and `voters` describe.
    #[doc(hidden)]
    pub fn current(&self) -> Cow<'_, GroupInfo> {
        let own = current_replicas(&self.replicas);
        if own.len() == self.replicas.len() {
            return Cow::Borrowed(self);
        }
        let hosts = self.replicas.iter().map(|replica| replica.node_id).chain(self.missing.iter().copied());
        Cow::Owned(describe(self.group_id, own.into_iter().cloned().collect(), &hosts.collect()))
    }

    /// Whether the node has a replica of this group id, or is in the configuration of any replica.
    #[doc(hidden)]
    pub fn involves(&self, node: u64) -> bool {
        self.replicas.iter().any(|replica| {
            let members = [&replica.voters, &replica.outgoing_voters, &replica.learners];
            replica.node_id == node || members.iter().any(|set| set.contains(&node))
        })
    }

    /// Checks that the id has no rival generations.
    ///
    /// # Errors
    /// A refusal for people, which names the generations and the command that gives one up.
    #[doc(hidden)]
    pub fn check_one_generation(&self) -> Result<(), String> {
        let Some(rivals) = self.rivals() else { return Ok(()) };
        Err(format!(
            "{} has {rivals}, and each may be the last copy of its data; first give one up with dtkv group destroy {} \
             --generation GENERATION --confirm CLUSTER_ID",
            self.name(),
            self.group_id
        ))
    }

    /// Describes each generation with its nodes and its size, if there is more than one.
    pub(super) fn rivals(&self) -> Option<String> {
        let all = self.generations();
        let text = |Generation { generation, nodes }: &Generation| {
            format!("generation {generation} on {} ({})", text::nodes(nodes), self.size_of(*generation))
        };
        (all.len() > 1).then(|| Vec::from_iter(all.iter().map(text)).join(" and "))
    }

    fn size_of(&self, generation: u64) -> String {
        let most = |figure: fn(&GroupStatus) -> u64| {
            replicas_of(&self.replicas, generation).map(figure).max().unwrap_or(0)
        };
        let bytes = size(most(|replica| replica.tree_bytes.max(replica.unloaded_bytes)));
        // A replica without a quorum has not applied its log after a restart, and would look empty.
        let has_applied_all =
            most(|replica| replica.applied_index) >= most(|replica| replica.last_index).saturating_sub(1);
        match most(|replica| replica.tree_nodes).checked_sub(1) {
            None if most(|replica| replica.unloaded_bytes) == 0 => "size unknown".to_owned(),
            None => bytes,
            Some(keys) if has_applied_all => format!("{}, {bytes}", count_of(keys, "key", "keys")),
            Some(keys) => format!("{}, {bytes}, and more in its log", count_of(keys, "key", "keys")),
        }
    }
}

/// The replicas of the generation that represents the group. Among rival generations, prefers one with a leader, and
/// then the one with the most replicas.
pub(super) fn current_replicas(replicas: &[GroupStatus]) -> Vec<&GroupStatus> {
    let rank = |generation: &u64| {
        let has_leader = replicas_of(replicas, *generation).any(|replica| replica.role() == Role::Leader);
        (has_leader, replicas_of(replicas, *generation).count())
    };
    let current = live_generations(replicas).into_iter().max_by_key(rank);
    let is_current = |replica: &&GroupStatus| match current {
        Some(generation) => is_same_generation(replica.generation, generation),
        None => !is_replaced(replicas, replica.generation),
    };
    replicas.iter().filter(is_current).collect()
}

fn replicas_of(replicas: &[GroupStatus], generation: u64) -> impl Iterator<Item = &GroupStatus> {
    replicas.iter().filter(move |replica| replica.generation == generation)
}

/// The generations that may have data and that no revival has replaced.
fn live_generations(replicas: &[GroupStatus]) -> BTreeSet<u64> {
    unreplaced(replicas).filter(|replica| !is_blank(replica)).map(|replica| replica.generation).collect()
}

/// The replicas whose generation no revival has replaced. Skips generation 0, which nodes before 0.20.0 report for
/// every generation.
fn unreplaced(replicas: &[GroupStatus]) -> impl Iterator<Item = &GroupStatus> {
    replicas.iter().filter(move |it| it.generation != 0 && !is_replaced(replicas, it.generation))
}

fn is_replaced(replicas: &[GroupStatus], generation: u64) -> bool {
    let mut origins = replicas.iter().filter_map(|replica| replica.origin.as_ref());
    generation != 0 && origins.any(|origin| origin.replaced_generation == generation)
}

/// Whether a replica has received nothing yet. One that cannot be opened looks the same, but may have all the data.
fn is_blank(replica: &GroupStatus) -> bool {
    replica.failure.is_empty()
        && replica.voters.is_empty()
        && replica.last_index == 0
        && replica.tree_nodes <= 1
}
