//! The description of a backup. Readers ignore fields that they do not know, so a later release can add what is
//! optional. What a restore must not ignore raises [`FORMAT`].

use crate::{Key, sha256};
use dtkv_client::v1;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The newest format of backups.
pub const FORMAT: u32 = 1;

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
    /// The release that wrote it.
    pub version: String,
    /// It contains every write that was acknowledged before this time.
    pub began_at: Timestamp,
    /// When its last part was written.
    pub ended_at: Timestamp,
    /// [`Key::id`] if it is encrypted.
    pub key_id: Option<String>,
    /// Whether it has all groups of the cluster.
    pub whole: bool,
    /// The nodes that could not say which groups they have.
    #[serde(default)]
    pub silent_nodes: Vec<u64>,
    /// By id.
    pub groups: Vec<Group>,
}

/// The state of one group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Group {
    /// Id of the group.
    pub id: u32,
    /// As hex digits, because many readers of JSON round such numbers.
    pub generation: String,
    /// The term of the last entry that it contains.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// Number of voters.
    pub voters: u32,
    /// The data format of the records.
    pub data_format: u32,
    /// About how much memory a replica takes.
    pub memory_bytes: u64,
    /// Number of records: tree nodes, sessions, and one for the group itself.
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
    /// The size of all parts.
    pub fn stored_bytes(&self) -> u64 {
        self.groups.iter().map(Group::stored_bytes).sum()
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

/// The content of [`COMPLETE_FILE`], which `sha256sum -c` accepts.
pub(crate) fn seal(manifest: &[u8], key: Option<&Key>) -> String {
    let signature = key.map(|key| format!("# hmac-sha256 {}\n", key.sign("manifest", manifest)));
    format!("{}  {FILE}\n{}", sha256(manifest), signature.unwrap_or_default())
}
