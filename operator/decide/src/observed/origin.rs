//! Where the data of groups comes from, if they did not begin empty.

use super::{Cluster, Doubt, Group, Replica};
use crate::planted::{Mistake, has};
use std::collections::BTreeSet;

/// Each election adds an entry to the log of an unused group. A longer log than this may have writes.
const ELECTIONS_MAX: u64 = 64;

/// The last entry of a replica's log. Only those of the same generation can be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// Every restore and revival begins a new one. Nodes before 0.20.0 report 0.
    pub generation: u64,
    /// The term of the entry.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// How a generation of a group began.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// Without data.
    #[default]
    Empty,
    /// From this backup.
    Backup(String),
    /// From a replica of this generation, which it replaces.
    Revival(u64),
}

/// The pod that restores the backup of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restore {
    /// There is none, or it will not run again.
    Idle,
    /// It runs, or waits for this.
    Running(Option<String>),
    /// The backup is optional, and the pod has read that its location is empty.
    NoBackup,
    /// It has restored nothing, because the cluster should first get more nodes.
    NeedsNodes(NodesNeeded),
    /// It has failed for this reason, and tries again after a pause.
    Failing(String),
    /// The specification names no backup any more, but the pod could still create groups.
    Cancelled,
}

/// The number of nodes for all replicas of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodesNeeded {
    /// Not even one replica of each fits on fewer.
    pub least: u32,
    /// So many leave room for writes.
    pub wanted: u32,
}

impl NodesNeeded {
    /// The size to restore on, if the cluster may have `most` nodes; `None` if those are too few.
    pub fn within(self, most: u32) -> Option<u32> {
        (self.least <= most).then_some(self.wanted.min(most))
    }
}

impl Cluster {
    /// The backups that replicas were restored from.
    pub fn restored_backups(&self) -> BTreeSet<&str> {
        let replicas = self.groups.values().flat_map(|group| group.replicas.values());
        let backups = replicas.filter_map(|replica| match &replica.origin {
            Origin::Backup(backup) => Some(backup.as_str()),
            Origin::Empty | Origin::Revival(_) => None,
        });
        backups.collect()
    }
}

impl Group {
    /// Whether it has replicas of several generations, none of which has replaced the other. Each may be the last copy
    /// of its data.
    pub fn has_rivals(&self) -> bool {
        let mut known = self.replicas.values().map(|it| it.end.generation).filter(|it| *it != 0);
        let first = known.next();
        known.any(|other| Some(other) != first) && !has(Mistake::GenerationsMixed)
    }

    /// Whether the generation that serves has replaced this one. Beside a rival, it is unknown which one is wanted.
    pub fn has_superseded(&self, generation: u64) -> bool {
        let is_successor = |replica: &Replica| replica.origin == Origin::Revival(generation);
        self.leader.is_some() && !self.has_rivals() && self.replicas.values().any(is_successor)
    }

    /// Moves the replicas of replaced generations out of `replicas`, so that nothing counts on them.
    pub fn set_replaced_apart(&mut self) {
        let origins: Vec<Origin> = self.replicas.values().map(|replica| replica.origin.clone()).collect();
        let old = self.replicas.extract_if(.., |_, it| origins.contains(&Origin::Revival(it.end.generation)));
        self.replaced.extend(old.map(|(node, replica)| (node, replica.end.generation)));
    }
}

impl Replica {
    /// Whether it is as a restore leaves it: from a backup, and without other members.
    pub fn is_seed(&self) -> bool {
        matches!(self.origin, Origin::Backup(_))
            && self.config.voters.len() <= 1
            && self.config.learners.is_empty()
    }

    /// Whether its group could continue from it.
    pub fn is_usable(&self) -> bool {
        !self.config.voters.is_empty()
            && self.failure.is_none()
            && !matches!(self.doubt, Some(Doubt::Damaged(_)))
    }

    /// Whether it shows that its shard never took a key.
    pub fn is_unused(&self) -> bool {
        self.keyspace.is_none()
            && self.failure.is_none()
            && self.doubt.is_none()
            && self.end.index <= ELECTIONS_MAX
    }
}
