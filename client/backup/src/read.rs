//! Reads a backup, and verifies the checksums of everything that it reads.

use crate::error::damaged;
use crate::manifest::{self, COMPLETE_FILE, FORMAT, Group, Keyspace, Manifest, Part};
use crate::{Error, GROUPS_AT_ONCE, Key, Location, PARTS_AT_ONCE, Progress, Result, blocking, part, sha256};
use bytes::Bytes;
use dtkv_contract::records::{self, Hasher};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use serde::Deserialize;

pub(crate) const SEAL_BYTES_MAX: usize = 1_024;

/// A complete backup whose manifest is undamaged.
#[derive(Clone)]
pub struct Backup {
    pub location: Location,
    pub manifest: Manifest,
    /// The SHA-256 of the manifest file.
    pub manifest_sha256: String,
    key: Option<Key>,
}

/// The manifest fields that every format has, for checking the format before parsing the rest.
#[derive(Deserialize)]
struct Head {
    format: u32,
    version: String,
}

impl Backup {
    /// Reads the manifest. Without its key, only the manifest of an encrypted backup can be used.
    ///
    /// # Errors
    /// When there is no complete backup, it is damaged or too new, or the key is wrong.
    pub async fn open(location: &Location, key: Option<&Key>) -> Result<Backup> {
        Backup::open_if_complete(location, key).await?.ok_or_else(|| {
            Error::Refused(format!(
                "{location} is not a complete backup; name one that dtkv backup ls shows, or end the URL with /latest"
            ))
        })
    }

    pub(crate) async fn open_if_complete(location: &Location, key: Option<&Key>) -> Result<Option<Backup>> {
        let Some(seal) = location.join(COMPLETE_FILE).read(SEAL_BYTES_MAX).await? else { return Ok(None) };
        let file = location.join(manifest::FILE);
        let json = file.read(manifest::BYTES_MAX).await?.ok_or_else(|| damaged(&file, "it is missing"))?;
        if !seal.starts_with(manifest::seal(&json, None).as_bytes()) {
            return Err(damaged(&file, format!("its SHA-256 is not the one in the file {COMPLETE_FILE}")));
        }
        let foreign = |error| Error::Refused(format!("{file} does not describe a backup of DtKV: {error}"));
        let Head { format, version } = serde_json::from_slice(&json).map_err(foreign)?;
        if format > FORMAT {
            return Err(Error::Refused(format!(
                "{location} has format {format}, but this release reads only those up to {FORMAT}; use {version} or later"
            )));
        }
        let manifest: Manifest = serde_json::from_slice(&json).map_err(foreign)?;
        let refuse = |why: String| Err(Error::Refused(format!("{location} {why}")));
        match (&manifest.key_id, key.map(Key::id)) {
            (Some(_), None) => {}
            // Prevent a downgrade: anybody who can write to the storage could replace an encrypted backup with a plain
            // one.
            (None, Some(_)) => {
                return refuse("is not encrypted; if you expect that, leave out the key file".into());
            }
            (Some(needed), Some(given)) if *needed != given => {
                return refuse(format!(
                    "is encrypted with the key {needed}, but the key file has the key {given}"
                ));
            }
            _ if sha256(&seal) != sha256(manifest::seal(&json, key).as_bytes()) => {
                return Err(damaged(
                    &file,
                    format!("its signature is not the one in the file {COMPLETE_FILE}"),
                ));
            }
            _ => {}
        }
        if let Some(keyspace) = manifest.keyspaces.iter().find(|keyspace| !keyspace.is_whole()) {
            return Err(damaged(
                &file,
                format!("the shards of {:?} are not one whole keyspace", keyspace.name),
            ));
        }
        Ok(Some(Backup {
            location: location.clone(),
            manifest,
            manifest_sha256: sha256(&json),
            key: key.cloned(),
        }))
    }

    /// Looks up a numbered group.
    ///
    /// # Errors
    /// When the backup has no such group.
    pub fn group(&self, id: u32) -> Result<&Group> {
        let missing =
            || Error::Refused(format!("{} has no g{id}; dtkv backup show lists its groups", self.location));
        self.manifest.groups.iter().find(|group| group.id == id).ok_or_else(missing)
    }

    /// Looks up a keyspace.
    ///
    /// # Errors
    /// When the backup has no such keyspace.
    pub fn keyspace(&self, name: &str) -> Result<&Keyspace> {
        let missing = || {
            Error::Refused(format!(
                "{} has no keyspace {name}; dtkv backup show lists its keyspaces",
                self.location
            ))
        };
        self.manifest.keyspaces.iter().find(|keyspace| keyspace.name == name).ok_or_else(missing)
    }

    /// Reads all records of these groups, and checks their order and checksums.
    ///
    /// # Errors
    /// When anything is missing or damaged.
    pub async fn verify(&self, groups: &[&Group], progress: &Progress) -> Result<()> {
        progress.begin("verifying", groups.len());
        let checks: Vec<_> = groups.iter().map(|group| self.verify_group(group, progress)).collect();
        stream::iter(checks).buffer_unordered(GROUPS_AT_ONCE).try_collect().await
    }

    async fn verify_group(&self, group: &Group, progress: &Progress) -> Result<()> {
        let folder = self.location.of_group(group.id);
        let mut chunks = self.chunks(group)?;
        let mut hasher = Hasher::default();
        let mut last = None;
        while let Some(chunk) = chunks.try_next().await? {
            let records = records::unpack(chunk.clone()).map_err(|error| damaged(&folder, error))?;
            hasher.add_chunk(&chunk, records.len() as u64);
            progress.add_bytes(chunk.len());
            for (key, _) in records {
                if last.replace(key) >= last {
                    return Err(damaged(&folder, "its records are out of order"));
                }
            }
        }
        if hasher.sum() != group.sum() {
            return Err(damaged(&folder, format!("expected {}, but found {}", group.sum(), hasher.sum())));
        }
        progress.add_group();
        Ok(())
    }

    /// The records of a group, as [`records::unpack`] takes them. Each part is checked before any of it is returned.
    ///
    /// # Errors
    /// When the key is missing.
    pub fn chunks(&self, group: &Group) -> Result<BoxStream<'static, Result<Bytes>>> {
        if let (Some(id), None) = (&self.manifest.key_id, &self.key) {
            let message =
                format!("{} is encrypted with the key {id}; name its file with --key-file", self.location);
            return Err(Error::Refused(message));
        }
        let folder = self.location.of_group(group.id);
        let key = self.key.clone();
        // Spawn the reads, so that the next part is prefetched while the caller processes this one.
        let read = move |part: Part| tokio::spawn(read_part(folder.join(&part.name), part, key.clone()));
        let parts = stream::iter(group.parts.clone()).map(read).buffered(PARTS_AT_ONCE);
        let parts = parts.map(|read| read.map_err(|error| Error::Failed(error.to_string())).flatten());
        Ok(parts.map_ok(|chunks| stream::iter(chunks).map(Ok)).try_flatten().boxed())
    }
}

async fn read_part(file: Location, part: Part, key: Option<Key>) -> Result<Vec<Bytes>> {
    let content = file.read(part::BYTES_MAX).await?.ok_or_else(|| damaged(&file, "it is missing"))?;
    if content.len() as u64 != part.bytes {
        return Err(damaged(&file, format!("it has {} bytes instead of {}", content.len(), part.bytes)));
    }
    blocking(move || {
        if sha256(&content) == part.sha256 {
            part::decode(content, key.as_ref()).ok_or_else(|| damaged(&file, "it cannot be decoded"))
        } else {
            Err(damaged(&file, "its SHA-256 is not the one in the manifest"))
        }
    })
    .await
}
