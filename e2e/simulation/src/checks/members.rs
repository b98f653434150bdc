//! Checks the rebalancer's membership changes. Each change replicates a joint configuration, which has the old and the
//! new voters. Learners are observed in every tick, because a driver may promote one as soon as it is loaded.

use super::messages::{self, VoterChange};
use super::replicas::Replicas;
use crate::cluster::Cluster;
use crate::plan::Addition;
use crate::trace::{self, ProcessId, conditions, require};
use dtkv_node_raft::group::Group;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Members {
    /// By group and node: the index of the newest configuration in which it was a loaded learner.
    loaded_in: BTreeMap<(u32, ProcessId), u64>,
    /// The replicas that know no members yet.
    empty: BTreeSet<(u32, ProcessId)>,
}

impl Members {
    pub fn check(&mut self, cluster: &Cluster, replicas: &Replicas) {
        if !cluster.records.setup.has(Addition::Rebalancing) {
            return;
        }
        for (node, machine) in cluster.nodes() {
            machine
                .inspect(|(_, store, ..)| store.groups().iter().for_each(|group| self.observe(node, group)));
        }
        for change in messages::take_voter_changes() {
            check_count(&change, &cluster.records.rebalancing.borrow().counts);
            self.check_promotions(&change, replicas);
        }
    }

    fn observe(&mut self, node: ProcessId, group: &Group) {
        let key = (group.id().0, node);
        let voters = group.voter_nodes();
        if voters.is_empty() {
            if self.empty.insert(key) {
                trace::reach_on(node, conditions::LEARNER_CREATED);
            }
            return;
        }
        self.empty.remove(&key);
        if voters.contains(&group.node_id()) {
            return;
        }
        let status = group.status_now();
        if status.unloaded_bytes == 0 && status.applied_index >= status.config_index {
            let loaded_in = self.loaded_in.entry(key).or_default();
            *loaded_in = status.config_index.max(*loaded_in);
        }
    }

    /// A learner may be unloaded between the driver's check and its change. But the change is a compare-and-set, so the
    /// learner must have been loaded at some time in the configuration before it.
    fn check_promotions(&self, change: &VoterChange, replicas: &Replicas) {
        let VoterChange { incarnation: (group, generation), id, old, new } = change;
        // The entry of a replaced leader may arrive late, and need not follow the configurations of later terms.
        let earlier = replicas
            .committed(*group)
            .filter(|it| it.generation == *generation && it.term <= id.term && it.config_index < id.index);
        let needed = earlier.map_or(0, |status| status.config_index);
        for node in new.iter().filter(|node| !old.contains(node)) {
            let loaded_in = self.loaded_in.get(&(*group, *node as ProcessId));
            require!(
                loaded_in.is_some_and(|index| *index >= needed),
                "a learner is promoted only after it was loaded",
                "g{group}: n{node} votes from {id:?}, after the configuration {needed}; it was last loaded in {loaded_in:?}"
            );
        }
    }
}

fn check_count(change: &VoterChange, counts: &BTreeSet<usize>) {
    let VoterChange { incarnation: (group, _), old, new, .. } = change;
    let bounds = || counts.iter().copied().chain([old.len()]);
    let fewest = bounds().fold(usize::MAX, usize::min);
    let most = bounds().fold(0, usize::max);
    // A sole voter needs a second voter to hand the leadership to.
    let most = if old.len() == 1 { most.max(2) } else { most };
    let what = || format!("g{group} goes from the voters {old:?} to {new:?}; its count is one of {counts:?}");
    require!(new.len() <= most, "no group grows beyond its count", "{}", what());
    require!(new.len() >= fewest, "no group shrinks below its count", "{}", what());
}
