//! The model of the store: elections, replication, and administrative calls, which it refuses as the real store does.

use super::world::{DiskReplica, Truth, World};
use crate::decision::Decision;
use crate::observed::{Config, GroupId, NodeId};
use crate::step::Step;
use dtkv_client::keyspace::CATALOG_GROUP;
use std::collections::BTreeSet;

/// Entries that a follower receives in one tick.
const CATCH_UP: u64 = 40_000;

/// A follower that lacks more entries needs a snapshot.
const LOG_KEPT: u64 = 100_000;

pub type StepResult = Result<(), String>;

fn refuse<T>(why: impl Into<String>) -> Result<T, String> {
    Err(why.into())
}

impl World {
    pub fn run_groups(&mut self) {
        for disk in self.disks.values_mut() {
            disk.garbage -= disk.garbage / 16;
        }
        let ids: Vec<GroupId> = self.groups.keys().copied().collect();
        for id in ids {
            self.elect(id);
            self.replicate(id);
        }
        self.pins.retain(|id, node| self.groups[id].leader == Some(*node));
    }

    /// Commits so many entries without this node that it needs a snapshot.
    pub fn fall_behind(&mut self, node: NodeId, id: GroupId) {
        let before = self.groups[&id].commit;
        self.groups.entry(id).or_default().commit += 2 * LOG_KEPT;
        self.cut.insert(node, self.now);
        self.spread(id, before);
        self.cut.remove(&node);
        self.elect(id);
    }

    /// The replica does not fit into the memory of the node's present pod.
    pub fn unload(&mut self, node: NodeId, id: GroupId) {
        self.unloaded.insert((self.pods[&node].uid.clone(), id));
        self.elect(id);
    }

    fn elect(&mut self, id: GroupId) {
        if !self.has_quorum(id) {
            return;
        }
        let live = self.live_voters(id);
        let commit = self.groups[&id].commit;
        let whole = |node: &NodeId| {
            self.disk(*node)
                .and_then(|disk| disk.replicas.get(&id))
                .is_some_and(|replica| replica.matched >= commit)
        };
        let able: Vec<NodeId> =
            live.iter().copied().filter(whole).filter(|node| !self.is_unloaded(*node, id)).collect();
        let willing: Vec<NodeId> =
            able.iter().copied().filter(|node| !self.evicting.contains_key(node)).collect();
        let current = self.groups[&id].leader;
        let stays = current.is_some_and(|leader| {
            able.contains(&leader) && (willing.contains(&leader) || willing.is_empty())
        });
        if stays {
            // As nodes up to 0.24.0 do, a leader that is evicted hands over to any voter.
            let next = able.iter().cycle().skip_while(|node| Some(**node) != current).nth(1).copied();
            if willing.is_empty() {
                self.set_leader(id, next);
            }
            return;
        }
        let pool = if willing.is_empty() { able } else { willing };
        let choice = self.random_below(pool.len() as u64) as usize;
        self.set_leader(id, pool.get(choice).copied());
    }

    fn set_leader(&mut self, id: GroupId, leader: Option<NodeId>) {
        if let Some(truth) = self.groups.get_mut(&id).filter(|truth| truth.leader != leader) {
            (truth.leader, truth.elections) = (leader, truth.elections + 1);
        }
    }

    /// A committed change reaches all live voters that were not behind.
    fn spread(&mut self, id: GroupId, before: u64) {
        let Some(truth) = self.groups.get(&id) else { return };
        let commit = truth.commit;
        let voters = truth.config.voters.clone();
        for node in voters.into_iter().chain(truth.config.outgoing.clone()) {
            let lives = self.lives(node);
            let replica = self.disk_mut(node).and_then(|disk| disk.replicas.get_mut(&id));
            if let Some(replica) = replica.filter(|replica| lives && replica.matched >= before) {
                replica.matched = commit;
            }
        }
    }

    /// Clients write while there is a leader. Live members receive the entries and the configuration.
    fn replicate(&mut self, id: GroupId) {
        let leads = self.groups[&id].leader.is_some_and(|leader| self.lives(leader));
        if !leads || !self.has_quorum(id) {
            return;
        }
        let writes = self.random_below(30);
        let Some(truth) = self.groups.get_mut(&id) else { return };
        let writes = if truth.is_spare { 0 } else { writes };
        truth.commit += writes;
        truth.bytes += writes << 10;
        let commit = truth.commit;
        let config = truth.config.clone();
        for node in crate::facts::named(&config) {
            if !self.lives(node) {
                continue;
            }
            let is_full = self.is_full(node);
            let replica = self.disk_mut(node).and_then(|disk| disk.replicas.get_mut(&id));
            if let Some(replica) = replica.filter(|replica| !is_full || replica.matched + LOG_KEPT >= commit)
            {
                replica.matched = commit.min(replica.matched + CATCH_UP);
                replica.config = config.clone();
            }
        }
    }

    /// A call to a node.
    pub fn call(&mut self, node: NodeId, epoch: u64, step: &Step) -> StepResult {
        if !self.answers(node) {
            return refuse(format!("node {node} does not answer"));
        }
        let Some(disk) = self.disk_mut(node) else { return refuse("no disk") };
        if epoch < disk.epoch {
            return refuse(format!("epoch {epoch} is older than {}", disk.epoch));
        }
        disk.epoch = epoch;
        match step {
            Step::Join { .. } => self.join(node),
            Step::AddNodes { others, .. } => self.add_nodes(node, others),
            Step::Bootstrap { group, members, preferred_leader, .. } => {
                self.bootstrap(node, *group, members, *preferred_leader)
            }
            Step::AddLearner { group, node: learner, config_index, .. } => {
                self.add_learner(*group, node, *learner, *config_index)
            }
            Step::ChangeMembership { group, config_index, voters, learners, .. } => {
                self.change(*group, node, *config_index, voters, learners)
            }
            Step::TransferLeader { group, to, .. } => self.transfer(*group, node, *to),
            Step::EvictLeaders { ttl_ms, .. } => {
                let until = self.now + ttl_ms / 1_000;
                if *ttl_ms == 0 {
                    self.evicting.remove(&node)
                } else {
                    self.evicting.insert(node, until)
                };
                Ok(())
            }
            Step::SetDraining { draining, .. } => {
                if let Some(disk) = self.disk_mut(node) {
                    disk.draining = *draining;
                }
                Ok(())
            }
            Step::DestroyReplica { group, removed_at, .. } => self.destroy(*group, node, *removed_at),
            Step::ReviveGroup { source, .. } => self.revive(*source),
            Step::DestroyGeneration { group, generation, .. } => {
                self.destroy_generation(node, *group, *generation)
            }
            Step::TombstoneLost { dead, .. } => self.tombstone_lost(node, *dead),
            Step::Tombstone { dead, .. } => self.tombstone(node, *dead),
            Step::DefineShard { group, shard, .. } => self.define_shard(*group, node, &shard.keyspace),
            Step::DestroyShard { group, .. } => self.destroy_shard(node, *group),
            _ => refuse("not a call"),
        }
    }

    fn join(&mut self, node: NodeId) -> StepResult {
        let Some(cluster_id) = self.identity.cluster_id.clone() else { return refuse("no cluster") };
        let Some(disk) = self.disk_mut(node) else { return refuse("no disk") };
        match &disk.cluster_id {
            Some(other) if *other != cluster_id => return refuse("belongs to another cluster"),
            _ => disk.cluster_id = Some(cluster_id),
        }
        let incarnation = disk.incarnation.clone();
        self.history.joined(node, incarnation);
        Ok(())
    }

    fn add_nodes(&mut self, node: NodeId, others: &BTreeSet<NodeId>) -> StepResult {
        let Some(disk) = self.disk_mut(node) else { return refuse("no disk") };
        if others.iter().any(|other| disk.tombstones.contains(other)) {
            return refuse("removed");
        }
        disk.knows.extend(others);
        Ok(())
    }

    /// A replica knows its members once the first leader has its own replica.
    fn bootstrap(
        &mut self,
        node: NodeId,
        group: GroupId,
        members: &BTreeSet<NodeId>,
        begins: NodeId,
    ) -> StepResult {
        let Some(disk) = self.disk_mut(node) else { return refuse("no disk") };
        if disk.draining || !members.contains(&node) {
            return refuse("draining, or no member");
        }
        if members.iter().any(|other| *other != node && !disk.knows.contains(other)) {
            return refuse("does not know all members");
        }
        if disk.destroyed.contains_key(&group) {
            return refuse("destroyed");
        }
        disk.replicas.entry(group).or_insert(DiskReplica { matched: 1, ..DiskReplica::default() });
        self.history.bootstrapped(group, members);
        let is_new = self.backup.as_ref().is_none_or(|backup| group > backup.groups);
        self.history.require(is_new, || format!("group {group} is empty although the backup has it"));
        let bytes = self.random_below(64) << 20;
        let truth =
            self.groups.entry(group).or_insert(Truth { is_spare: group > CATALOG_GROUP, ..Truth::default() });
        if truth.config.voters.is_empty() && node == begins {
            truth.config = Config { index: 1, committed: true, voters: members.clone(), ..Config::default() };
            truth.commit = 1;
            truth.bytes = bytes;
            let config = truth.config.clone();
            if group >= CATALOG_GROUP
                && let Some(disk) = self.disk_mut(node)
            {
                disk.replicas.entry(group).or_default().config = config;
            }
        }
        Ok(())
    }

    pub fn leads(&self, group: GroupId, leader: NodeId) -> StepResult {
        let truth = self.groups.get(&group);
        match truth {
            Some(truth) if truth.leader == Some(leader) && self.has_quorum(group) && self.lives(leader) => {
                Ok(())
            }
            _ => refuse("not the leader"),
        }
    }

    fn add_learner(&mut self, group: GroupId, leader: NodeId, learner: NodeId, expected: u64) -> StepResult {
        self.leads(group, leader)?;
        let config = self.groups[&group].config.clone();
        if config.index != expected || !config.outgoing.is_empty() {
            return refuse("another configuration");
        }
        if !self.lives(learner) {
            return refuse("the learner does not answer its leader");
        }
        let revivals = self.groups[&group].revivals;
        let Some(disk) = self.disk_mut(learner) else { return refuse("no disk") };
        if disk.draining || disk.cluster_id.is_none() {
            return refuse("takes no replica");
        }
        if disk.destroyed.get(&group).is_some_and(|index| config.index < *index) {
            return refuse("destroyed later than that");
        }
        let new = DiskReplica { revivals, ..DiskReplica::default() };
        if disk.replicas.entry(group).or_insert(new).revivals != revivals {
            return refuse("has another generation");
        }
        if self.random_below(20) == 0 {
            return refuse("timed out before the change");
        }
        let Some(truth) = self.groups.get_mut(&group) else { return refuse("no group") };
        truth.config.learners.insert(learner);
        let before = truth.commit;
        truth.config.index = truth.commit + 1;
        truth.commit += 1;
        self.spread(group, before);
        Ok(())
    }

    fn change(
        &mut self,
        group: GroupId,
        leader: NodeId,
        expected: u64,
        voters: &BTreeSet<NodeId>,
        learners: &BTreeSet<NodeId>,
    ) -> StepResult {
        self.leads(group, leader)?;
        let old = self.groups[&group].config.clone();
        if old.index != expected {
            return refuse("another configuration");
        }
        let commit = self.groups[&group].commit;
        let has_log = |node: &&NodeId| {
            let replica = self.disk(**node).and_then(|disk| disk.replicas.get(&group));
            self.lives(**node) && replica.is_some_and(|replica| replica.matched + 1_000 >= commit)
        };
        let here = voters.iter().filter(has_log).count();
        if here <= voters.len() / 2 {
            return refuse("the new configuration would have no majority");
        }
        if !voters.contains(&leader) {
            return refuse("the leader would leave");
        }
        let unloaded = voters.difference(&old.voters).copied().find(|node| self.is_unloaded(*node, group));
        self.history.require(unloaded.is_none(), || format!("group {group} got an unloaded voter"));
        let breaks_off = old.outgoing.is_empty() && old.voters != *voters && self.random_below(12) == 0;
        let Some(truth) = self.groups.get_mut(&group) else { return refuse("no group") };
        let before = truth.commit;
        truth.commit += 1;
        let outgoing = if breaks_off { old.voters } else { BTreeSet::new() };
        truth.config = Config {
            index: truth.commit,
            committed: true,
            voters: voters.clone(),
            learners: learners.clone(),
            outgoing,
        };
        self.spread(group, before);
        if breaks_off { refuse("timed out half way") } else { Ok(()) }
    }

    fn transfer(&mut self, group: GroupId, leader: NodeId, to: NodeId) -> StepResult {
        self.leads(group, leader)?;
        let commit = self.groups[&group].commit;
        let replica = self.disk(to).and_then(|disk| disk.replicas.get(&group));
        if !self.live_voters(group).contains(&to) || replica.is_none_or(|replica| replica.matched < commit) {
            return refuse("the target does not answer, or is behind");
        }
        self.set_leader(group, Some(to));
        Ok(())
    }

    fn destroy(&mut self, group: GroupId, node: NodeId, removed_at: u64) -> StepResult {
        let truth = self.groups.get(&group).cloned().unwrap_or_default();
        let (truth, bytes) = (truth.config, truth.bytes);
        let Some(disk) = self.disk_mut(node) else { return refuse("no disk") };
        let Some(replica) = disk.replicas.get(&group) else { return Ok(()) };
        if replica.config.names(node) && replica.config.index >= removed_at {
            return refuse("the configuration names this node");
        }
        disk.replicas.remove(&group);
        disk.destroyed.insert(group, removed_at);
        disk.garbage += bytes;
        self.history.require(!truth.names(node), || format!("group {group} lost its replica on node {node}"));
        Ok(())
    }

    /// A person runs `dtkv node tombstone` if a keyspace asks for that.
    pub fn tombstone_as_advised(&mut self, decision: &Decision) {
        for message in decision.keyspaces.values() {
            let Some((_, id)) = message.split_once("dtkv node tombstone --despite-operator ") else {
                continue;
            };
            let dead: NodeId = id.parse().expect("the advice ends with a node id");
            for node in Vec::from_iter(self.objects.keys().copied()) {
                // After a refusal the advice stays, and the person tries again.
                _ = self.tombstone(node, dead);
            }
        }
    }

    fn tombstone(&mut self, node: NodeId, dead: NodeId) -> StepResult {
        let Some(disk) = self.disk_mut(node) else { return refuse("no disk") };
        if node == dead || disk.replicas.values().any(|replica| replica.config.names(dead)) {
            return refuse("still a member");
        }
        disk.tombstones.insert(dead);
        disk.knows.remove(&dead);
        let named = self.in_use().find(|(_, truth)| truth.config.names(dead)).map(|(id, _)| *id);
        self.history
            .require(named.is_none(), || format!("node {dead} has a tombstone and is in group {named:?}"));
        Ok(())
    }
}
