//! Tracks the states of all replicas, and checks their safety invariants.

use super::INTERVAL;
use super::messages::{self, Incarnation};
use crate::clients::keyspaces;
use crate::cluster::{Cluster, Machine};
use crate::machine::network::ProcessSet;
use crate::time;
use crate::trace::{self, Detail, ProcessId, reach, require};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{GroupStatus, Integrity, Role};
use dtkv_node_base::disk_format::{self, Family, GroupKind, MetaKey};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::LogId;
use dtkv_node_base::storage_v1::{Applied, Descriptor};
use dtkv_node_engine::databases::Databases;
use dtkv_node_raft::group::Group;
use dtkv_node_raft::store::Store;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A digest reads the whole state, so only one in this many checks computes it.
const DIGEST_EVERY: u64 = 10;

#[derive(Default)]
pub(crate) struct Replicas {
    /// The last known status, by group and node. Stays unchanged while a node does not run.
    last: BTreeMap<(u32, ProcessId), GroupStatus>,
    /// The nodes that could be inspected in the last check; `ready` has those of them that were ready.
    pub seen: ProcessSet,
    pub ready: ProcessSet,
    /// By group: the newest configuration that is known to be committed.
    committed: BTreeMap<u32, GroupStatus>,
    digests: FxHashMap<(Incarnation, u64), String>,
}

pub(super) fn set_of(nodes: &[u64]) -> ProcessSet {
    nodes.iter().map(|node| *node as ProcessId).collect()
}

/// The last entry that is applied to the state database. The database may persist it at any time.
fn stored_log_id(machine: &Machine, group: GroupId) -> Option<LogId> {
    let record = machine.disk.get(Family::State, &disk_format::progress_key(group)).ok()??;
    let stored = disk_format::decode_record::<Applied>(&record).ok()?;
    // A crash may bring back what an earlier replica of the group has left.
    let key = MetaKey::Group(group, GroupKind::Descriptor).encode();
    let descriptor: Descriptor =
        disk_format::decode_record(&machine.disk.get(Family::Meta, &key).ok()??).ok()?;
    if stored.epoch >= descriptor.first_epoch { stored.log_id } else { None }
}

impl Replicas {
    pub(super) fn observe(&mut self, cluster: &Cluster) {
        let takes_digests = (time::tick() / INTERVAL).is_multiple_of(DIGEST_EVERY);
        (self.seen, self.ready) = Default::default();
        for (node, machine) in cluster.nodes() {
            machine.inspect(|(service, store, ..)| {
                self.seen = self.seen.with(ProcessSet::of(node));
                if service.is_ready() {
                    self.ready = self.ready.with(ProcessSet::of(node));
                }
                let groups = store.groups();
                self.last.retain(|(id, of), _| *of != node || groups.iter().any(|group| group.id().0 == *id));
                for group in groups {
                    self.check(node, machine, store, &group);
                    let shard = self.get(group.id().0, node).and_then(|status| status.shard.as_ref());
                    let is_left = shard.is_some_and(|shard| shard.keyspace == keyspaces::NAME)
                        && cluster.records.keyspace_lifecycle.borrow().is_free;
                    require!(
                        !is_left || machine.was_rolled_back,
                        "a free name has no replicas",
                        "{} on n{node}",
                        group.id()
                    );
                    // A sole voter may elect itself before it learns of its rollback, and so use an index again.
                    if takes_digests && cluster.records.setup.rolled_back_group() != Some(group.id().0) {
                        self.compare(&group);
                    }
                }
            });
        }
    }

    /// All groups that have a replica.
    pub(super) fn groups(&self) -> BTreeSet<u32> {
        self.last.keys().map(|(group, _)| *group).collect()
    }

    fn check(&mut self, node: ProcessId, machine: &Machine, store: &Store, group: &Group) {
        let id = group.id().0;
        let status = group.status_now();
        trace::print(Detail::All, format_args!("{}", fmt::from_fn(|f| f.write_str(&describe(&status)))));
        if status.role() == Role::Leader {
            messages::record_leader((id, group.generation()), status.term, node as u64);
        }
        let is_doubted = matches!(status.integrity(), Integrity::Damaged | Integrity::Disputed);
        require!(
            !is_doubted || machine.damaged == Some(id),
            "states stay intact",
            "g{id}: {}",
            status.integrity_detail
        );
        require!(
            !status.gone_back || machine.was_rolled_back,
            "a crash is not taken for a loss",
            "g{id} on n{node}"
        );
        require!(
            !status.ready || status.role() != Role::Shutdown,
            "a replica that has stopped is not ready",
            "g{id} on n{node}"
        );
        require!(
            status.of_keyspaces == (id >= CATALOG_GROUP),
            "no shard becomes a numbered group",
            "g{id} on n{node}"
        );
        let was_damaged = self.get(id, node).is_some_and(|before| before.integrity() == Integrity::Damaged);
        require!(
            !was_damaged || status.integrity() != Integrity::Sound || store.identity().states_set_aside > 0,
            "a damaged state is set aside",
            "g{id} on n{node}"
        );
        if let Some(stored) = stored_log_id(machine, group.id()) {
            require!(
                !messages::is_unsynced(&machine.disk, group.id(), stored),
                "the stored state is not ahead of the log on disk",
                "g{id} on n{node}: {stored:?}"
            );
        }
        if status.config_committed
            && self.committed.get(&id).is_none_or(|known| known.config_index < status.config_index)
        {
            self.committed.insert(id, status.clone());
        }
        let is_parked = status.parked;
        if self.last.insert((id, node), status).is_some_and(|before| !before.parked) && is_parked {
            trace::reach(reach::PARKED);
        }
    }

    fn compare(&mut self, group: &Group) {
        if let Ok((index, digest, _)) = group.digest() {
            let key = ((group.id().0, group.generation()), index);
            messages::always("equal indexes have equal states", &mut self.digests, key, digest.to_string());
        }
    }

    /// The last known states of the replicas of a group.
    pub fn of(&self, group: u32) -> impl Iterator<Item = (ProcessId, &GroupStatus)> {
        self.last.range((group, 0)..(group + 1, 0)).map(|((_, node), status)| (*node, status))
    }

    pub fn get(&self, group: u32, node: ProcessId) -> Option<&GroupStatus> {
        self.last.get(&(group, node))
    }

    /// The node that led a group last.
    pub fn leader(&self, group: u32) -> Option<ProcessId> {
        let leaders = self.of(group).filter(|(_, status)| status.role() == Role::Leader);
        leaders.max_by_key(|(_, status)| status.term).map(|(node, _)| node)
    }

    /// A status with the newest configuration that is known to be committed.
    pub(super) fn committed(&self, group: u32) -> Option<&GroupStatus> {
        self.committed.get(&group)
    }

    /// All sets of voters of which a quorum may need a majority.
    pub fn voter_sets(&self, group: u32) -> Vec<ProcessSet> {
        let Some(committed) = self.committed.get(&group) else { return Vec::new() };
        let newer = self
            .of(group)
            .map(|(_, status)| status)
            .filter(|status| status.config_index > committed.config_index);
        let sets = newer.chain([committed]).flat_map(|status| [&status.voters, &status.outgoing_voters]);
        sets.filter(|voters| !voters.is_empty()).map(|voters| set_of(voters)).collect()
    }

    pub fn is_any_rolled_back(&self) -> bool {
        self.last.values().any(|status| status.gone_back)
    }

    /// Why the replicas have not converged: all members of all groups must be ready, with the same state.
    pub(super) fn why_not_converged(&mut self, cluster: &Cluster) -> Option<String> {
        for group in cluster.records.setup.groups() {
            let Some(leader) = self.leader(group).and_then(|node| self.get(group, node)).cloned() else {
                return Some(format!("g{group} has no leader"));
            };
            for node in [&leader.voters, &leader.outgoing_voters, &leader.learners].into_iter().flatten() {
                let Some(status) = self.get(group, *node as ProcessId) else {
                    return Some(format!("n{node} is a member of g{group} without a replica"));
                };
                if !status.ready || status.applied_index != leader.last_index {
                    return Some(format!(
                        "n{node} has {}; its leader has {}",
                        describe(status),
                        describe(&leader)
                    ));
                }
            }
        }
        for (node, machine) in cluster.nodes() {
            if !self.ready.contains(node) {
                return Some(format!("n{node} is not ready"));
            }
            machine.inspect(|(_, store, ..)| store.groups().iter().for_each(|group| self.compare(group)));
        }
        None
    }
}

pub(super) fn describe(status: &GroupStatus) -> String {
    let GroupStatus { group_id, term, leader_id, purged_index, applied_index, last_index, .. } = status;
    let GroupStatus { voters, outgoing_voters, learners, config_index, failure, .. } = status;
    let flags = [
        (status.ready, " ready"),
        (status.parked, " parked"),
        (status.starved, " starved"),
        (status.gone_back, " gone back"),
        (status.unloaded_bytes > 0, " unloaded"),
        (status.integrity() == Integrity::Damaged, " damaged"),
    ];
    let flags: String = flags.into_iter().filter_map(|(is, flag)| is.then_some(flag)).collect();
    format!(
        "g{group_id} {:?} of n{leader_id} in term {term}, log {purged_index}..{last_index}, applied {applied_index}, \
         members {voters:?} {outgoing_voters:?} {learners:?} since {config_index}{flags} {failure:.40}",
        status.role()
    )
}
