//! The catalog, shards, and the objects of keyspaces.

mod tests;

use super::store::StepResult;
use super::world::{Truth, World};
use crate::keyspace::{Catalog, Change, Rates, Wanted};
use crate::observed::{GroupId, NodeId, Origin, Seconds};
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::v1::{HistoryLimits, Keyspace, ListKeyspacesResponse, RateLimits, keyspace::State};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct Keyspaces {
    pub wanted: BTreeMap<String, Wanted>,
    pub entries: BTreeMap<String, Keyspace>,
    pub wanted_rates: BTreeMap<String, Rates>,
    /// By name. A record may outlive its keyspace.
    rate_limits: BTreeMap<String, RateLimits>,
    /// Nodes of a release that neither enforces nor lists rate limits.
    pub without_rate_limits: BTreeSet<NodeId>,
    last_number: u32,
    /// Names that `spec.destroy` has named since their keyspace was created.
    condemned: BTreeSet<String>,
    /// Until then the operator cannot read the catalog, even if it has a leader.
    pub unreadable: Seconds,
}

impl World {
    /// The groups whose data must stay.
    pub fn in_use(&self) -> impl Iterator<Item = (&GroupId, &Truth)> {
        self.groups.iter().filter(|(_, truth)| !truth.is_spare)
    }

    /// A team writes its object.
    pub fn want(&mut self, name: &str, shards: u32, quota_bytes: u64) {
        self.keyspaces
            .wanted
            .insert(name.into(), Wanted { partition_depth: 1, shards, quota_bytes, ..Wanted::default() });
    }

    /// Sets the history of a keyspace's object. `None` leaves it unspecified, and an age of 0 turns it off.
    pub fn want_history(&mut self, name: &str, age_ms: Option<u64>) {
        let history = age_ms.map(|age_ms| HistoryLimits { age_ms, size_bytes: 0 });
        self.keyspaces.wanted.entry(name.into()).or_default().history = history;
    }

    pub fn want_rates(&mut self, name: &str, operations: u64, bytes: u64) {
        self.keyspaces.wanted_rates.insert(name.into(), Rates { operations, bytes });
    }

    /// The rate limits that apply to the present keyspace of a name.
    fn rate_limits_of(&self, name: &str) -> Option<&RateLimits> {
        let entry = self.keyspaces.entries.get(name)?;
        self.keyspaces.rate_limits.get(name).filter(|limits| limits.number == entry.number)
    }

    fn listed_rate_limits(&self) -> Vec<RateLimits> {
        let leader = self.groups.get(&CATALOG_GROUP).and_then(|truth| truth.leader);
        if leader.is_some_and(|node| self.keyspaces.without_rate_limits.contains(&node)) {
            return Vec::new();
        }
        self.keyspaces.entries.keys().filter_map(|name| self.rate_limits_of(name)).copied().collect()
    }

    pub fn set_rate_limits(&mut self, node: NodeId, name: &str, limits: RateLimits) -> StepResult {
        if !self.answers(node) || !self.has_quorum(CATALOG_GROUP) {
            return Err("no quorum".into());
        }
        self.keyspaces.rate_limits.insert(name.into(), limits);
        Ok(())
    }

    pub fn condemn(&mut self, name: &str) {
        self.keyspaces.wanted.entry(name.into()).or_default().destroy = true;
        self.keyspaces.condemned.insert(name.into());
        let listed = self.keyspaces.entries.get(name).map(Keyspace::group_ids).unwrap_or_default();
        for (id, truth) in &mut self.groups {
            truth.is_spare |= !listed.contains(id) && truth.keyspace.as_deref() == Some(name);
        }
    }

    /// Nodes keep a copy of the catalog.
    pub fn follow_catalog(&mut self) {
        let followers: Vec<NodeId> = self.pods.keys().copied().filter(|node| self.lives(*node)).collect();
        let serves = self.has_quorum(CATALOG_GROUP);
        for node in followers {
            self.disk_mut(node)
                .into_iter()
                .for_each(|disk| disk.knows_catalog |= serves && disk.cluster_id.is_some());
        }
    }

    pub fn observe_catalog(&self) -> Catalog {
        let is_known = self
            .answering()
            .any(|(_, disk)| disk.knows_catalog || disk.replicas.keys().any(|id| *id >= CATALOG_GROUP));
        let read = (self.has_quorum(CATALOG_GROUP) && self.now >= self.keyspaces.unreadable).then(|| {
            ListKeyspacesResponse {
                keyspaces: self.keyspaces.entries.values().cloned().collect(),
                last_number: self.keyspaces.last_number,
                hidden: 0,
                rate_limits: self.listed_rate_limits(),
                replica_counts: Vec::new(),
            }
        });
        Catalog::new(is_known, read)
    }

    /// Changes the catalog. That is a write of keys, so it carries no epoch.
    pub fn change_catalog(&mut self, node: NodeId, change: &Change) -> StepResult {
        let name = change.name();
        let is_current = self.keyspaces.entries.get(name) == change.before.as_ref()
            && change.new_number().is_none_or(|number| number > self.keyspaces.last_number);
        if !self.answers(node) || !self.has_quorum(CATALOG_GROUP) || !is_current {
            return Err("no quorum, or another entry".into());
        }
        let shards = change.before.as_ref().map(Keyspace::group_ids).unwrap_or_default();
        let is_defined = |id| self.groups.get(&id).is_some_and(|truth: &Truth| truth.keyspace.is_some());
        let may_return = |node: &NodeId| {
            !self.volumes[node].terminating && !self.disks.values().any(|disk| disk.tombstones.contains(node))
        };
        let is_left = |id| {
            is_defined(id) && self.volumes.keys().any(|node| may_return(node) && self.has_replica(*node, id))
        };
        let state = change.after.as_ref().map(Keyspace::state);
        let is_right = match state {
            None => !shards.clone().any(is_left),
            Some(State::Creating) => {
                change.before.as_ref().is_none_or(|entry| entry.state() == State::Creating)
            }
            Some(State::Ready) => shards.clone().all(is_defined),
            Some(State::Destroying) => self.keyspaces.condemned.contains(name),
        };
        self.history.require(is_right, || format!("{} of {name} was wrong", change.verb()));
        self.groups.range_mut(shards).for_each(|(_, truth)| truth.is_spare = state != Some(State::Ready));
        let keyspaces = &mut self.keyspaces;
        keyspaces.last_number = change.new_number().unwrap_or(keyspaces.last_number);
        keyspaces.entries.remove(name);
        keyspaces.entries.extend(change.after.clone().map(|entry| (name.to_owned(), entry)));
        if change.before.is_none() && !keyspaces.wanted.get(name).is_some_and(|wanted| wanted.destroy) {
            keyspaces.condemned.remove(name);
        }
        if self.random_below(12) == 0 { Err("timed out after the change".into()) } else { Ok(()) }
    }

    pub fn define_shard(&mut self, group: GroupId, leader: NodeId, name: &str) -> StepResult {
        self.leads(group, leader)?;
        self.groups.entry(group).or_default().keyspace = Some(name.into());
        Ok(())
    }

    pub fn destroy_shard(&mut self, node: NodeId, group: GroupId) -> StepResult {
        self.history
            .require(self.groups[&group].is_spare, || format!("group {group} was destroyed with its keys"));
        let disk = self.disk_mut(node).ok_or("no disk")?;
        if disk.replicas.remove(&group).is_some() {
            disk.destroyed.insert(group, u64::MAX);
        }
        self.groups.entry(group).or_default().leader.take_if(|leader| *leader == node);
        Ok(())
    }

    /// Whether a group needs its quorum. Once its first shard is defined, a keyspace cannot begin again on other nodes.
    pub fn is_needed(&self, id: GroupId) -> bool {
        let entry = self.keyspaces.entries.values().find(|entry| entry.group_ids().contains(&id));
        let has_begun = |entry: &Keyspace| {
            self.groups.range(entry.group_ids()).any(|(_, truth)| truth.keyspace.is_some())
        };
        !self.groups[&id].is_spare
            || entry.is_some_and(|entry| entry.state() == State::Creating && has_begun(entry))
    }

    /// One step of the restore of the keyspace `restored`. Returns whether there was one.
    pub fn restore_keyspace(&mut self, shards: u32, nodes: &[NodeId]) -> bool {
        let name = "restored".to_owned();
        let backup = "c/b".to_owned();
        let ready = Keyspace {
            name: name.clone(),
            number: 1,
            partition_depth: 1,
            shards,
            state: State::Ready.into(),
            history: Some(HistoryLimits { age_ms: 7_000, size_bytes: 0 }),
            ..Keyspace::default()
        };
        if !self.groups.contains_key(&CATALOG_GROUP) {
            self.seed(CATALOG_GROUP, nodes[0], 0, Origin::Empty);
        } else if self.keyspaces.last_number == 0 {
            self.keyspaces.last_number = 1;
            self.keyspaces.entries.insert(name, Keyspace { state: State::Creating.into(), backup, ..ready });
        } else if let Some(id) = ready.group_ids().find(|id| !self.groups.contains_key(id)) {
            self.seed(id, nodes[id as usize % nodes.len()], 0, Origin::Backup(backup));
            self.groups.entry(id).or_default().keyspace = Some(name);
        } else {
            self.keyspaces.entries.insert(name, ready);
            return false;
        }
        true
    }

    /// Every keyspace is ready or gone, as its object specifies.
    pub fn assert_keyspaces(&self) {
        for (name, wanted) in &self.keyspaces.wanted {
            let quota = self.keyspaces.entries.get(name).map(|entry| entry.quota_bytes);
            assert_eq!(quota, (!wanted.destroy).then_some(wanted.quota_bytes), "the quota of {name}");
            let history = self.keyspaces.entries.get(name).map(|entry| entry.history);
            assert!(history.is_none_or(|it| wanted.history.or(it) == it), "the history of {name}");
        }
        for entry in self.keyspaces.entries.values().filter(|entry| entry.state() == State::Ready) {
            let rates = self.rate_limits_of(&entry.name).map_or(Rates::NONE, Rates::from);
            let wanted = self.keyspaces.wanted_rates.get(&entry.name);
            assert!(wanted.is_none_or(|wanted| *wanted == rates), "the rate limits of {}", entry.name);
        }
        let shards: BTreeSet<GroupId> =
            self.keyspaces.entries.values().flat_map(Keyspace::group_ids).collect();
        assert_eq!(shards, self.in_use().map(|(id, _)| *id).filter(|id| *id > CATALOG_GROUP).collect());
    }
}
