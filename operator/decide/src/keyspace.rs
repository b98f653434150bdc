//! The catalog of keyspaces and the `DtKvKeyspace` objects as plain data, and the groups that follow from them.

use crate::observed::{Cluster, Group, GroupId};
use dtkv_client::keyspace::{CATALOG_GROUP, numbers_of};
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{HistoryLimits, Keyspace, ListKeyspacesResponse, RateLimits};
use std::collections::{BTreeMap, BTreeSet};

/// The catalog, as the operator observes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Catalog {
    /// No node that answers knows of a catalog.
    #[default]
    Absent,
    /// A catalog exists but could not be read, so it may have any entries.
    Unreadable,
    Read {
        /// By name.
        entries: BTreeMap<String, Keyspace>,
        /// The highest number that a keyspace has had.
        last_number: u32,
        /// By the number of the keyspace. Complete only if [`Cluster::enforces_rate_limits`].
        rate_limits: BTreeMap<u32, Rates>,
    },
}

impl Catalog {
    /// Classifies the result of reading the catalog. `is_known` says whether a node knows of the catalog, or has a
    /// replica of it or of a shard.
    pub fn new(is_known: bool, read: Option<ListKeyspacesResponse>) -> Catalog {
        match read {
            _ if !is_known => Catalog::Absent,
            Some(list) if list.hidden == 0 && list.keyspaces.iter().all(Keyspace::is_valid) => {
                Catalog::Read {
                    entries: list.keyspaces.into_iter().map(|entry| (entry.name.clone(), entry)).collect(),
                    last_number: list.last_number,
                    rate_limits: list.rate_limits.iter().map(|it| (it.number, Rates::from(it))).collect(),
                }
            }
            _ => Catalog::Unreadable,
        }
    }

    fn read(&self) -> Option<&BTreeMap<String, Keyspace>> {
        if let Catalog::Read { entries, .. } = self { Some(entries) } else { None }
    }

    /// The entry of a name, if it was read.
    pub fn entry(&self, name: &str) -> Option<&Keyspace> {
        self.read()?.get(name)
    }

    /// The entries that were read.
    pub fn entries(&self) -> impl Iterator<Item = &Keyspace> {
        self.read().into_iter().flat_map(BTreeMap::values)
    }

    /// The rate limits that were read for an entry.
    pub fn rate_limits(&self, entry: &Keyspace) -> Rates {
        match self {
            Catalog::Read { rate_limits, .. } => rate_limits.get(&entry.number).copied().unwrap_or_default(),
            _ => Rates::NONE,
        }
    }

    /// The entries in one state.
    pub(crate) fn in_state(&self, state: State) -> impl Iterator<Item = &Keyspace> {
        self.entries().filter(move |entry| entry.state == i32::from(state))
    }

    /// The highest number that a keyspace has had, if that was read.
    pub(crate) fn last_number(&self) -> Option<u32> {
        if let Catalog::Read { last_number, .. } = self { Some(*last_number) } else { None }
    }
}

/// The desired state of a keyspace: its `DtKvKeyspace`, limited by its namespace's allowance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Applies only to a new keyspace.
    pub partition_depth: u32,
    /// The minimum number of shards.
    pub shards: u32,
    /// Shards split automatically up to this number; 0 = never.
    pub max_shards: u32,
    /// Whether the allowance of the namespace permits no shards beyond the minimum numbers.
    pub is_allowance_spent: bool,
    /// 0 = no limit.
    pub quota_bytes: u64,
    /// None leaves the history as it is; an age of 0 turns it off.
    pub history: Option<HistoryLimits>,
    /// Whether the history refuses the recursive removes that it cannot hold; None leaves that as it is.
    pub refuses_unrecoverable: Option<bool>,
    /// Whether `spec.destroy` names the keyspace.
    pub destroy: bool,
}

impl Wanted {
    /// Whether the entry lacks a setting of the history that is wanted.
    pub fn lacks_history(&self, entry: &Keyspace) -> bool {
        let lacks_limits = self.history.is_some() && self.history != entry.history;
        lacks_limits
            || self.refuses_unrecoverable.is_some()
                && self.refuses_unrecoverable != entry.refuses_unrecoverable
    }
}

/// The rate limits of a keyspace on each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// Operations a second; 0 = no limit.
    pub operations: u64,
    /// Bytes a second; 0 = no limit.
    pub bytes: u64,
}

impl Rates {
    pub const NONE: Rates = Rates { operations: 0, bytes: 0 };
}

impl From<&RateLimits> for Rates {
    fn from(limits: &RateLimits) -> Rates {
        Rates { operations: limits.operations_per_second, bytes: limits.bytes_per_second }
    }
}

/// A compare-and-swap of one entry of the catalog.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The expected entry; `None` for a free name.
    pub before: Option<Keyspace>,
    /// The new entry; `None` frees the name.
    pub after: Option<Keyspace>,
}

impl Eq for Change {}

impl Change {
    /// The name of the keyspace.
    pub fn name(&self) -> &str {
        self.after.as_ref().or(self.before.as_ref()).map_or("", |entry| &entry.name)
    }

    /// The keyspace number that the change allocates, if any. It must be above the catalog's last number, and replaces
    /// that.
    pub fn new_number(&self) -> Option<u32> {
        let number = |entry: &Option<Keyspace>| entry.as_ref().map(|entry| entry.number);
        number(&self.after).filter(|new| Some(*new) != number(&self.before))
    }

    /// The name of the step that makes this change.
    pub(crate) fn verb(&self) -> &'static str {
        let quota = |entry: &Option<Keyspace>| entry.as_ref().map(|entry| entry.quota_bytes);
        let history = |entry: &Option<Keyspace>| {
            entry.as_ref().map(|entry| (entry.history, entry.refuses_unrecoverable))
        };
        match (self.before.as_ref().map(Keyspace::state), self.after.as_ref().map(Keyspace::state)) {
            (_, None) => "FreeKeyspace",
            (_, Some(State::Creating)) => "AddKeyspace",
            (_, Some(State::Destroying)) => "CloseKeyspace",
            (Some(State::Ready), Some(State::Ready)) if history(&self.before) != history(&self.after) => {
                "SetHistory"
            }
            (Some(State::Ready), Some(State::Ready)) if quota(&self.before) == quota(&self.after) => {
                "SetGrowth"
            }
            (Some(State::Ready), Some(State::Ready)) => "SetQuota",
            (_, Some(State::Ready)) => "OpenKeyspace",
        }
    }
}

impl Group {
    /// The keyspace of a shard, once the shard is defined. An undefined shard takes no keys.
    pub fn keyspace(&self) -> Option<&String> {
        self.replicas.values().find_map(|replica| replica.keyspace.as_ref())
    }
}

impl Cluster {
    /// Whether a group is neither the catalog nor a shard. Without a catalog, a numbered group may have any id.
    pub fn is_numbered(&self, id: GroupId) -> bool {
        id < CATALOG_GROUP || self.catalog == Catalog::Absent
    }

    /// Whether all nodes that answer know rate limits. Nodes up to 0.25.0 neither enforce nor list them.
    pub fn enforces_rate_limits(&self) -> bool {
        let mut stores = self.nodes.values().filter_map(|node| node.store.answer());
        stores.all(|store| store.enforces_rate_limits)
    }

    /// The number of a shard's keyspace.
    pub(crate) fn keyspace_number(&self, id: GroupId) -> Option<u32> {
        if self.is_numbered(id) {
            return None;
        }
        numbers_of(id).map(|(keyspace, _)| keyspace)
    }

    /// Whether `spec.destroy` names a keyspace.
    pub(crate) fn is_marked_for_destroy(&self, name: &str) -> bool {
        self.keyspaces.get(name).is_some_and(|wanted| wanted.destroy)
    }

    /// The shards that nodes report.
    pub(crate) fn shards(&self) -> impl Iterator<Item = (GroupId, &Group)> {
        let high = self.groups.range(CATALOG_GROUP + 1..).map(|(id, group)| (*id, group));
        high.filter(|(id, _)| !self.is_numbered(*id))
    }

    /// The reported shards of one entry, including one that a split is creating.
    pub(crate) fn shards_of(&self, entry: &Keyspace) -> impl Iterator<Item = (GroupId, &Group)> + use<'_> {
        self.groups.range(entry.reserved_group_ids()).map(|(id, group)| (*id, group))
    }

    /// The reported shards that belong to no entry that was read.
    pub(crate) fn strays(&self) -> impl Iterator<Item = (GroupId, &Group)> {
        let numbers: BTreeSet<Option<u32>> = self.catalog.entries().map(|entry| Some(entry.number)).collect();
        self.shards().filter(move |(id, _)| !numbers.contains(&self.keyspace_number(*id)))
    }

    /// The groups that the operator maintains: the recorded ones, the catalog, the shards of ready keyspaces, and other
    /// shards that may have keys. The rest need no leader, so a keyspace that is half created or half destroyed holds
    /// up nothing else.
    pub(crate) fn maintained(&self) -> BTreeSet<GroupId> {
        if !self.identity.bootstrapped {
            return BTreeSet::new();
        }
        let mut ids: BTreeSet<GroupId> = (1..=self.identity.groups).collect();
        if self.catalog == Catalog::Absent {
            return ids;
        }
        ids.insert(CATALOG_GROUP);
        ids.extend(self.catalog.in_state(State::Ready).flat_map(Keyspace::group_ids));
        // The child of a split serves before the catalog counts it.
        let ready = self.catalog.in_state(State::Ready).flat_map(|entry| self.shards_of(entry));
        ids.extend(ready.filter(|(_, group)| group.keyspace().is_some()).map(|(id, _)| id));
        let others = self.catalog.in_state(State::Creating).flat_map(|entry| self.shards_of(entry));
        let is_kept = |group: &Group| group.keyspace().is_some_and(|name| !self.is_marked_for_destroy(name));
        // The remains of a destroyed keyspace on a node that was away never get a leader again.
        let strays =
            self.strays().filter(|(_, group)| group.leader.is_some() || self.catalog == Catalog::Unreadable);
        ids.extend(others.chain(strays).filter(|(_, group)| is_kept(group)).map(|(id, _)| id));
        ids
    }
}
