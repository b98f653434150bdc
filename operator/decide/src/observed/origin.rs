//! Where the data of groups comes from, if they did not begin empty.

use super::{Cluster, Doubt, Group, Replica};
use crate::planted::{Mistake, has};
use std::collections::BTreeSet;

/// Each election adds an entry to the log of an unused group. A longer log than this may have writes.
const ELECTIONS_MAX: u64 = 64;

/// The last entry of a replica's log. Log ends of different generations cannot be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// Every restore and revival begins a new generation. Nodes before 0.20.0 report 0.
    pub generation: u64,
    pub term: u64,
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

/// The state of the pod that restores the backup of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restore {
    /// There is no pod, or it will not run again.
    Idle,
    /// The pod runs. If there is a text, the pod waits, and the text says for what.
    Running(Option<String>),
    /// The backup is optional, and the pod has read that its location is empty.
    NoBackup,
    /// The pod has restored nothing, because the cluster should first get more nodes.
    NeedsNodes(NodesNeeded),
    /// The pod has failed for this reason, and retries after a back-off.
    Failing(String),
    /// The specification names no backup any more, but the pod could still create groups.
    Cancelled,
}

/// The number of nodes for all replicas of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodesNeeded {
    /// The minimum on which one replica of each group fits.
    pub least: u32,
    /// The number that also leaves headroom for writes.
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
    /// Whether the group has replicas of several generations, none of which has replaced the other. Each may be the
    /// last copy of its data.
    pub fn has_rivals(&self) -> bool {
        let mut known = self.replicas.values().map(|it| it.end.generation).filter(|it| *it != 0);
        let first = known.next();
        known.any(|other| Some(other) != first) && !has(Mistake::GenerationsMixed)
    }

    /// Whether the serving generation has replaced `generation`. False while there are rivals, because it is then
    /// unknown which one is wanted.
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
    /// Whether the replica is as a restore leaves it: from a backup, and without other members.
    pub fn is_seed(&self) -> bool {
        matches!(self.origin, Origin::Backup(_))
            && self.config.voters.len() <= 1
            && self.config.learners.is_empty()
    }

    /// Whether a revival could continue from this replica.
    pub fn is_usable(&self) -> bool {
        !self.config.voters.is_empty()
            && self.failure.is_none()
            && !matches!(self.doubt, Some(Doubt::Damaged(_)))
    }

    /// Whether the replica proves that its shard never took a key.
    pub fn is_unused(&self) -> bool {
        self.keyspace.is_none()
            && self.failure.is_none()
            && self.doubt.is_none()
            && self.end.index <= ELECTIONS_MAX
    }
}
