//! The description of a backup. Readers ignore fields that they do not know, so a later release can add what is
//! optional. What a restore must not ignore raises [`FORMAT`].

use crate::{Key, sha256};
use dtkv_client::v1;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The newest format of backups. It has keyspaces, which an earlier release would skip in a restore.
pub const FORMAT: u32 = 2;
/// The format of backups without keyspaces, which releases from 0.20.0 read.
pub(crate) const FORMAT_GROUPS: u32 = 1;

pub(crate) const FILE: &str = "manifest.json";
/// Written last and deleted first. A folder without it is no backup.
pub(crate) const COMPLETE_FILE: &str = "complete";
/// Enough for 500 GB of records.
pub(crate) const BYTES_MAX: usize = 64 << 20;

/// The description of a backup. It contains no keys and no values, and is never encrypted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The format of the backup.
    pub format: u32,
    /// The name of its folder.
    pub id: String,
    /// The cluster that it was taken from.
    pub cluster_id: String,
    /// The cluster which that one had replaced.
    pub restored_from: Option<String>,
    /// All clusters that it had replaced, the newest first. Releases up to 0.24.0 name only that one.
    #[serde(default)]
    pub former_clusters: Vec<String>,
    /// The release that wrote it.
    pub version: String,
    /// It contains every write that was acknowledged before this time.
    pub began_at: Timestamp,
    /// The same, but no later than the clocks of the nodes, by which a history is kept. Releases up to 0.24.0 write none.
    pub complete_at: Option<Timestamp>,
    /// When its last part was written.
    pub ended_at: Timestamp,
    /// [`Key::id`] if it is encrypted.
    pub key_id: Option<String>,
    /// Whether it has all groups and keyspaces of the cluster, and the cluster has lost none of the previous whole backup.
    pub whole: bool,
    /// Why a backup of the cluster is not whole.
    #[serde(default)]
    pub missing: Vec<Missing>,
    /// The groups and keyspaces that were destroyed before it could copy them.
    #[serde(default)]
    pub destroyed: Vec<String>,
    /// What earlier backups have, and was given up or replaced on purpose.
    #[serde(default)]
    pub ended: Vec<Ended>,
    /// Backups with one cluster id have the same life only if each continues the ones before it. A cluster that was set
    /// up again, a copy with the id, and disks that went back in time begin another. Empty up to release 0.24.0.
    #[serde(default)]
    pub life: String,
    /// The incarnation of each node; empty for one that was silent or removed.
    #[serde(default)]
    pub nodes: BTreeMap<u64, String>,
    /// The generation of the catalog of keyspaces, in a backup of the cluster.
    pub catalog_generation: Option<String>,
    /// When a backup was last restored in the cluster.
    pub restored_at: Option<Timestamp>,
    /// The nodes that could not say which groups they have.
    #[serde(default)]
    pub silent_nodes: Vec<u64>,
    /// The numbered groups, by id.
    pub groups: Vec<Group>,
    /// By number. A restore rebuilds the catalog from them.
    #[serde(default)]
    pub keyspaces: Vec<Keyspace>,
    /// The highest number that a keyspace had had.
    #[serde(default)]
    pub last_keyspace_number: u32,
}

/// A group or keyspace that a backup of the cluster lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Missing {
    /// Like `g7`, or the name of a keyspace.
    pub name: String,
    /// Whether it is a keyspace.
    pub is_keyspace: bool,
    /// Whether the cluster has lost it. Otherwise it could not be copied.
    pub is_lost: bool,
    /// For people.
    pub why: String,
}

/// A generation of a group or shard whose last copy may be pruned.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ended {
    /// See [`Manifest::life`].
    pub life: String,
    /// Id of the group.
    pub group: u32,
    /// See [`Group::generation`].
    pub generation: String,
    /// It applies to the backups that began up to this time.
    pub until: Timestamp,
}

/// An entry of the catalog, with all its shards.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Keyspace {
    /// Its name.
    pub name: String,
    /// Its number.
    pub number: u32,
    /// 0: a tree.
    pub kind: i32,
    /// Number of segments of a partition.
    pub partition_depth: u32,
    /// 0: no limit.
    pub quota_bytes: u64,
    /// 0: its shards do not split by themselves.
    #[serde(default)]
    pub max_shards: u32,
    /// None if it was never set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryLimits>,
    /// None if it has none. Releases up to 0.25.0 restore the keyspace without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<RateLimits>,
    /// In order.
    pub shards: Vec<Group>,
}

/// How fast the clients of a keyspace may call each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimits {
    /// 0: no limit.
    pub operations_per_second: u64,
    /// 0: no limit.
    pub bytes_per_second: u64,
}

/// How much of its past a keyspace keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLimits {
    /// 0: it keeps no history.
    pub age_ms: u64,
    /// 0: the default.
    pub size_bytes: u64,
}

/// What a shard says that it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The name of its keyspace.
    pub keyspace: String,
    /// Number of segments of a partition.
    pub partition_depth: u32,
    /// From 0.
    pub number: u32,
    /// Number of bits that the hashes of its partitions have in common.
    pub level: u32,
}

/// The state of one group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Group {
    /// Id of the group.
    pub id: u32,
    /// None for a numbered group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<Shard>,
    /// As hex digits, because many readers of JSON round such numbers.
    pub generation: String,
    /// What this generation was restored from: `CLUSTER_ID/ID/gN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
    /// The generation that it was revived from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revived_from: Option<String>,
    /// The term of the last entry that it contains.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// Number of voters.
    pub voters: u32,
    /// The replica count of the group or of its keyspace, if one was requested. Releases up to 0.25.0 write and read none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_replicas: Option<u32>,
    /// The data format of the records.
    pub data_format: u32,
    /// About how much memory a replica takes.
    pub memory_bytes: u64,
    /// Number of records: tree nodes, sessions, blocks of the history, and one for the group itself.
    pub records: u64,
    /// Their size before compression.
    pub bytes: u64,
    /// Their XXH3-128, as the node has computed it.
    pub digest: String,
    /// In order.
    pub parts: Vec<Part>,
}

/// A file with records.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// Its name in the folder of the group.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// Its SHA-256.
    pub sha256: String,
}

impl Manifest {
    /// Whether it was meant to have the whole cluster, and not only some groups or keyspaces.
    pub fn is_of_cluster(&self) -> bool {
        self.whole || !self.missing.is_empty()
    }

    /// Whether it has all numbered groups of the cluster.
    pub fn has_all_groups(&self) -> bool {
        self.is_of_cluster() && self.missing.iter().all(|missing| missing.is_keyspace)
    }

    /// False for releases up to 0.24.0, whose empty `life` says nothing.
    pub(crate) fn notes_life(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// A restored history can read the moments up to this one, in ms since the Unix epoch.
    pub(crate) fn complete_at_ms(&self) -> u64 {
        self.complete_at.unwrap_or(self.began_at).as_millisecond().try_into().unwrap_or(0)
    }

    /// The names of what is missing.
    pub fn missing_names(&self) -> String {
        some_of(self.missing.iter().map(|missing| &missing.name))
    }

    /// The size of all parts.
    pub fn stored_bytes(&self) -> u64 {
        self.groups_and_shards().map(Group::stored_bytes).sum()
    }

    /// Everything that has records.
    pub fn groups_and_shards(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().chain(self.keyspaces.iter().flat_map(|keyspace| &keyspace.shards))
    }
}

impl Keyspace {
    /// Its entry in the catalog, as one that is being created.
    pub fn entry(&self) -> v1::Keyspace {
        let Keyspace { number, kind, partition_depth, quota_bytes, max_shards, .. } = *self;
        let (name, shards) = (self.name.clone(), self.shards.len() as u32);
        v1::Keyspace {
            name,
            number,
            kind,
            partition_depth,
            quota_bytes,
            max_shards,
            history: self.history.map(Into::into),
            shards,
            ..Default::default()
        }
    }

    /// Its replica count, if one was requested.
    pub fn requested_replicas(&self) -> Option<u32> {
        let count = self.shards.first()?.requested_replicas;
        count.filter(|_| self.shards.iter().all(|shard| shard.requested_replicas == count))
    }

    /// Whether the shards, by their own levels, have every partition exactly once.
    pub(crate) fn is_whole(&self) -> bool {
        let entry = self.entry();
        entry.is_valid()
            && self
                .shards
                .iter()
                .zip(0..)
                .all(|(group, number)| group.shard == Some(entry.shard(number).into()))
    }
}

impl From<v1::HistoryLimits> for HistoryLimits {
    fn from(v1::HistoryLimits { age_ms, size_bytes }: v1::HistoryLimits) -> HistoryLimits {
        HistoryLimits { age_ms, size_bytes }
    }
}

impl From<HistoryLimits> for v1::HistoryLimits {
    fn from(HistoryLimits { age_ms, size_bytes }: HistoryLimits) -> v1::HistoryLimits {
        v1::HistoryLimits { age_ms, size_bytes }
    }
}

impl From<v1::RateLimits> for RateLimits {
    fn from(v1::RateLimits { operations_per_second, bytes_per_second, .. }: v1::RateLimits) -> RateLimits {
        RateLimits { operations_per_second, bytes_per_second }
    }
}

/// The number is left 0, because a restore may give the keyspace another one.
impl From<RateLimits> for v1::RateLimits {
    fn from(RateLimits { operations_per_second, bytes_per_second }: RateLimits) -> v1::RateLimits {
        v1::RateLimits { number: 0, operations_per_second, bytes_per_second }
    }
}

impl From<v1::Shard> for Shard {
    fn from(v1::Shard { keyspace, partition_depth, number, level }: v1::Shard) -> Shard {
        Shard { keyspace, partition_depth, number, level }
    }
}

impl From<Shard> for v1::Shard {
    fn from(Shard { keyspace, partition_depth, number, level }: Shard) -> v1::Shard {
        v1::Shard { keyspace, partition_depth, number, level }
    }
}

impl Group {
    /// The size of its parts.
    pub fn stored_bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    pub(crate) fn sum(&self) -> v1::RecordsSum {
        v1::RecordsSum { records: self.records, bytes: self.bytes, digest: self.digest.clone() }
    }
}

/// A generation as manifests have it.
pub(crate) fn generation_text(generation: u64) -> String {
    format!("{generation:016x}")
}

/// Names for a message: the first ones, and the number of the others.
pub fn some_of<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    const SHOWN_MAX: usize = 8;
    let others = names.len().saturating_sub(SHOWN_MAX);
    let shown = Vec::from_iter(names.take(SHOWN_MAX).map(String::as_str)).join(", ");
    if others == 0 { shown } else { format!("{shown} and {others} more") }
}

/// The content of [`COMPLETE_FILE`], which `sha256sum -c` accepts.
pub(crate) fn seal(manifest: &[u8], key: Option<&Key>) -> String {
    let signature = key.map(|key| format!("# hmac-sha256 {}\n", key.sign("manifest", manifest)));
    format!("{}  {FILE}\n{}", sha256(manifest), signature.unwrap_or_default())
}
