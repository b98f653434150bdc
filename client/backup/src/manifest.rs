//! The manifest, a JSON file that describes a backup. Readers ignore unknown fields, so later releases can add optional
//! ones. A change that a restore must not ignore raises [`FORMAT`].

use crate::{Key, sha256};
use dtkv_client::v1;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The newest backup format. It adds keyspaces, which earlier releases would silently skip in a restore.
pub const FORMAT: u32 = 2;
/// The format of backups without keyspaces, which releases from 0.20.0 read.
pub(crate) const FORMAT_GROUPS: u32 = 1;

pub(crate) const FILE: &str = "manifest.json";
/// The completion marker, which is written last and deleted first. A folder without it is not a backup.
pub(crate) const COMPLETE_FILE: &str = "complete";
/// Enough for 500 GB of records.
pub(crate) const BYTES_MAX: usize = 64 << 20;

/// The description of a backup. It contains no keys and no values, and is never encrypted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    /// The name of the backup's folder.
    pub id: String,
    /// The cluster that was backed up.
    pub cluster_id: String,
    /// The cluster that this cluster replaced by a restore.
    pub restored_from: Option<String>,
    /// All predecessors of the cluster, newest first. Releases up to 0.24.0 write only `restored_from`.
    #[serde(default)]
    pub former_clusters: Vec<String>,
    /// The release that wrote the backup.
    pub version: String,
    /// The backup contains every write that was acknowledged before this time.
    pub began_at: Timestamp,
    /// `began_at`, capped at the clocks of the nodes, which timestamp the history. Releases up to 0.24.0 omit it.
    pub complete_at: Option<Timestamp>,
    /// When the last part was written.
    pub ended_at: Timestamp,
    /// [`Key::id`] of the encryption key, if any.
    pub key_id: Option<String>,
    /// Whether the backup has all groups and keyspaces of the cluster, and the cluster has lost none since the previous
    /// whole backup.
    pub whole: bool,
    /// Why a backup of the cluster is not whole.
    #[serde(default)]
    pub missing: Vec<Missing>,
    /// The groups and keyspaces that were destroyed before they could be copied.
    #[serde(default)]
    pub destroyed: Vec<String>,
    /// Data in earlier backups that was given up or replaced on purpose.
    #[serde(default)]
    pub ended: Vec<Ended>,
    /// The lineage. Backups with one cluster id share a lineage only if each continues the ones before it. A new
    /// lineage begins when a cluster is set up again, is copied with its id, or has its disks rolled back. Empty up to
    /// release 0.24.0.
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
    /// The keyspaces, sorted by number. A restore rebuilds the catalog from them.
    #[serde(default)]
    pub keyspaces: Vec<Keyspace>,
    /// The highest keyspace number assigned so far.
    #[serde(default)]
    pub last_keyspace_number: u32,
}

/// A group or keyspace that a backup of the cluster lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Missing {
    /// Like `g7`, or the name of a keyspace.
    pub name: String,
    pub is_keyspace: bool,
    /// True if the cluster has lost the data, and false if the data exists but could not be copied.
    pub is_lost: bool,
    /// The reason, as shown to the user.
    pub why: String,
}

/// A generation of a group or shard whose last copy may be pruned.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ended {
    /// See [`Manifest::life`].
    pub life: String,
    pub group: u32,
    /// See [`Group::generation`].
    pub generation: String,
    /// This record applies to the backups that began up to this time.
    pub until: Timestamp,
}

/// An entry of the catalog, with all its shards.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Keyspace {
    pub name: String,
    pub number: u32,
    /// The kind of keyspace; 0 is a tree.
    pub kind: i32,
    /// Number of segments of a partition.
    pub partition_depth: u32,
    /// The quota, or 0 for none.
    pub quota_bytes: u64,
    /// The limit for automatic splits, or 0 if they are off.
    #[serde(default)]
    pub max_shards: u32,
    /// The retention of the history, if it was ever set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistoryLimits>,
    /// Whether the history refuses unrecoverable removes, if that was ever set. Otherwise the shards know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refuses_unrecoverable: Option<bool>,
    /// The rate limits, if any. Releases up to 0.25.0 restore the keyspace without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<RateLimits>,
    /// The shards, sorted by number.
    pub shards: Vec<Group>,
}

/// The rate limits of a keyspace on each node. 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimits {
    pub operations_per_second: u64,
    pub bytes_per_second: u64,
}

/// The retention of a keyspace's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLimits {
    /// The maximum age, or 0 if no history is kept.
    pub age_ms: u64,
    /// The maximum size, or 0 for the default.
    pub size_bytes: u64,
}

/// The identity of a shard, as the shard itself stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// The name of the keyspace.
    pub keyspace: String,
    /// Number of segments of a partition.
    pub partition_depth: u32,
    /// The number of the shard within its keyspace, from 0.
    pub number: u32,
    /// Number of bits that the hashes of its partitions have in common.
    pub level: u32,
}

/// The state of one group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Group {
    pub id: u32,
    /// Set if the group is a shard of a keyspace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<Shard>,
    /// The generation in hex, because many JSON parsers round 64-bit numbers.
    pub generation: String,
    /// What this generation was restored from: `CLUSTER_ID/ID/gN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
    /// The generation that the group was revived from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revived_from: Option<String>,
    /// The term of the last log entry that the copy includes.
    pub term: u64,
    /// The index of the last log entry that the copy includes.
    pub index: u64,
    /// Number of voters.
    pub voters: u32,
    /// The replica count of the group or its keyspace, if one was requested. Releases up to 0.25.0 neither write nor
    /// read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_replicas: Option<u32>,
    /// The data format of the records.
    pub data_format: u32,
    /// About how much memory a replica takes.
    pub memory_bytes: u64,
    /// Number of records: tree nodes, sessions, blocks of the history, and one for the group itself.
    pub records: u64,
    /// The size of the records before compression.
    pub bytes: u64,
    /// The XXH3-128 of the records, as the node computed it.
    pub digest: String,
    /// The files that hold the records, in order.
    pub parts: Vec<Part>,
}

/// A file with records.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The file name within the folder of the group.
    pub name: String,
    pub bytes: u64,
    pub sha256: String,
}

impl Manifest {
    /// Whether the backup was meant to cover the whole cluster, as opposed to selected groups or keyspaces.
    pub fn is_of_cluster(&self) -> bool {
        self.whole || !self.missing.is_empty()
    }

    /// Whether the backup has all numbered groups of the cluster.
    pub fn has_all_groups(&self) -> bool {
        self.is_of_cluster() && self.missing.iter().all(|missing| missing.is_keyspace)
    }

    /// Whether `life` is meaningful. Releases up to 0.24.0 record no lineage.
    pub(crate) fn has_lineage(&self) -> bool {
        !self.nodes.is_empty()
    }

    /// The latest time at which a restored history can be read, in ms since the Unix epoch.
    pub(crate) fn complete_at_ms(&self) -> u64 {
        self.complete_at.unwrap_or(self.began_at).as_millisecond().try_into().unwrap_or(0)
    }

    /// The names of the missing groups and keyspaces, shortened for a message.
    pub fn missing_names(&self) -> String {
        abbreviated_list(self.missing.iter().map(|missing| &missing.name))
    }

    /// The size of all parts.
    pub fn stored_bytes(&self) -> u64 {
        self.groups_and_shards().map(Group::stored_bytes).sum()
    }

    pub fn groups_and_shards(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().chain(self.keyspaces.iter().flat_map(|keyspace| &keyspace.shards))
    }
}

impl Keyspace {
    /// The catalog entry of this keyspace, in the state of being created.
    pub fn entry(&self) -> v1::Keyspace {
        let Keyspace { number, kind, partition_depth, quota_bytes, max_shards, .. } = *self;
        let name = self.name.clone();
        let shards = self.shards.len() as u32;
        v1::Keyspace {
            name,
            number,
            kind,
            partition_depth,
            quota_bytes,
            max_shards,
            history: self.history.map(Into::into),
            refuses_unrecoverable: self.refuses_unrecoverable,
            shards,
            ..Default::default()
        }
    }

    /// The requested replica count, if all shards have the same one.
    pub fn requested_replicas(&self) -> Option<u32> {
        let count = self.shards.first()?.requested_replicas;
        let all_agree = self.shards.iter().all(|shard| shard.requested_replicas == count);
        if all_agree { count } else { None }
    }

    /// Whether the shards, according to their own levels, cover every partition exactly once.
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

/// Formats a generation for the manifest.
pub(crate) fn generation_text(generation: u64) -> String {
    format!("{generation:016x}")
}

/// Joins the first few names for a message, and counts the rest.
pub fn abbreviated_list<'a>(names: impl ExactSizeIterator<Item = &'a String>) -> String {
    const SHOWN_MAX: usize = 8;
    let others = names.len().saturating_sub(SHOWN_MAX);
    let shown = Vec::from_iter(names.take(SHOWN_MAX).map(String::as_str)).join(", ");
    if others == 0 { shown } else { format!("{shown} and {others} more") }
}

const SIGNATURE_PREFIX: &str = "# hmac-sha256 ";

/// The content of [`COMPLETE_FILE`], which `sha256sum -c` accepts.
pub(crate) fn seal(manifest: &[u8], key: Option<&Key>) -> String {
    let signature = key.map(|key| format!("{SIGNATURE_PREFIX}{}\n", key.sign("manifest", manifest)));
    format!("{}  {FILE}\n{}", sha256(manifest), signature.unwrap_or_default())
}

/// Whether a seal is that of an encrypted backup.
pub(crate) fn is_signed(seal: &[u8]) -> bool {
    seal.split(|byte| *byte == b'\n').any(|line| line.starts_with(SIGNATURE_PREFIX.as_bytes()))
}
