//! The catalog of backups in a storage. Each backup is a folder `ROOT/CLUSTER_ID/ID`; this module names, lists and
//! prunes them.

pub(crate) mod copies;
mod latest;
mod prune;

pub use prune::{Keep, Plan, Removal, remove};

use crate::manifest::Manifest;
use crate::{Backup, Error, Location, Result};
use copies::State;
use futures::{StreamExt, stream};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

/// The alias for the newest whole backup, accepted in place of an id.
pub const LATEST: &str = "latest";

const TIME_IN_ID: &str = "%Y%m%dT%H%M%SZ";
const READS_AT_ONCE: usize = 8;

/// The folder of a new backup.
pub(crate) fn new_folder(root: &Location, cluster_id: &str, time: Timestamp) -> Location {
    let cluster = cluster_id.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
    root.join(&cluster).join(&format!("{}-{:08x}", time.strftime(TIME_IN_ID), rand::random::<u32>()))
}

/// Parses the start time from the name of a backup folder. Returns `None` for any other name, so pruning never touches
/// unrelated folders.
pub(crate) fn time_of(folder: &Location) -> Option<Timestamp> {
    let is_random = |text: &str| text.len() == 8 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let (time, _) = folder.name().split_once('-').filter(|(_, random)| is_random(random))?;
    Offset::UTC.to_timestamp(DateTime::strptime(TIME_IN_ID, time).ok()?).ok()
}

/// The summary of a backup that a listing keeps in memory.
pub struct Listed {
    pub location: Location,
    /// The manifest, without its groups and shards.
    pub manifest: Manifest,
    /// The ids of the numbered groups.
    pub groups: Vec<u32>,
    /// The size of all parts.
    pub bytes: u64,
    /// The generation and index of each group and shard in the backup.
    pub(crate) states: Vec<State>,
    /// If the cluster replaced another one: the newest backup of that cluster from which a group was restored, as
    /// `CLUSTER_ID/ID`.
    source: Option<String>,
}

impl Listed {
    pub(crate) fn new(location: Location, mut manifest: Manifest) -> Listed {
        let bytes = manifest.stored_bytes();
        let states = State::all_of(&manifest);
        let origins = manifest.groups_and_shards().filter_map(|group| group.restored_from.as_ref());
        let backups = origins.filter_map(|origin| Some(origin.rsplit_once('/')?.0));
        let of_replaced =
            backups.filter(|backup| backup.split('/').next() == manifest.restored_from.as_deref());
        let source = of_replaced.max().map(str::to_owned);
        let groups = std::mem::take(&mut manifest.groups).iter().map(|group| group.id).collect();
        manifest.keyspaces.iter_mut().for_each(|keyspace| keyspace.shards = Vec::new());
        Listed { location, manifest, groups, bytes, states, source }
    }

    /// Returns `CLUSTER_ID/ID`, the form in which the origin of a restored group names this backup.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.manifest.cluster_id, self.manifest.id)
    }
}

/// The backups found in a storage.
#[derive(Default)]
pub struct Catalog {
    /// The complete backups, oldest first.
    pub backups: Vec<Listed>,
    /// Backups whose manifests are damaged, too new or refused by the storage, and folders that cannot be listed.
    pub unreadable: Vec<(Location, Error)>,
    /// Folders without the completion marker: backups that were interrupted, or are still running.
    pub incomplete: Vec<Location>,
}

impl Catalog {
    /// Reads the manifests in `ROOT` or `ROOT/CLUSTER_ID`.
    ///
    /// # Errors
    /// When that folder cannot be listed.
    pub async fn read(location: &Location) -> Result<Catalog> {
        let mut folders = Vec::new();
        let mut catalog = Catalog::default();
        // Only root may read `lost+found`, at the top of a volume.
        for folder in location.folders().await?.into_iter().filter(|folder| folder.name() != "lost+found") {
            if time_of(&folder).is_some() {
                folders.push(folder);
                continue;
            }
            match folder.folders().await {
                Ok(below) => folders.extend(below),
                Err(error) => catalog.unreadable.push((folder, error)),
            }
        }
        folders.retain(|folder| time_of(folder).is_some());
        let open = |folder: Location| async move { (Backup::open_if_complete(&folder, None).await, folder) };
        let mut opened = stream::iter(folders).map(open).buffered(READS_AT_ONCE);
        while let Some((backup, location)) = opened.next().await {
            match backup {
                Ok(Some(backup)) => catalog.backups.push(Listed::new(location, backup.manifest)),
                Ok(None) => catalog.incomplete.push(location),
                Err(error) => catalog.unreadable.push((location, error)),
            }
        }
        catalog.backups.sort_by_key(|backup| backup.manifest.began_at);
        Ok(catalog)
    }
}
