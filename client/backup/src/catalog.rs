//! The backups in a storage, at `ROOT/CLUSTER_ID/ID`: how they are named, found and pruned.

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

/// In place of an id: the newest whole backup.
pub const LATEST: &str = "latest";

const TIME_IN_ID: &str = "%Y%m%dT%H%M%SZ";
const READS_AT_ONCE: usize = 8;

/// The folder of a new backup.
pub(crate) fn new_folder(root: &Location, cluster_id: &str, time: Timestamp) -> Location {
    let cluster = cluster_id.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
    root.join(&cluster).join(&format!("{}-{:08x}", time.strftime(TIME_IN_ID), rand::random::<u32>()))
}

/// None unless the folder is named like a backup. No other folder is ever pruned.
fn time_of(folder: &Location) -> Option<Timestamp> {
    let is_random = |text: &str| text.len() == 8 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    let (time, _) = folder.name().split_once('-').filter(|(_, random)| is_random(random))?;
    Offset::UTC.to_timestamp(DateTime::strptime(TIME_IN_ID, time).ok()?).ok()
}

/// What a listing keeps of a manifest.
pub struct Listed {
    /// The folder.
    pub location: Location,
    /// The manifest, without its groups and shards.
    pub manifest: Manifest,
    /// The ids of the numbered groups.
    pub groups: Vec<u32>,
    /// The size of all parts.
    pub bytes: u64,
    /// Of its groups and shards.
    pub(crate) states: Vec<State>,
    /// The newest backup of the replaced cluster that its groups were restored from, as `CLUSTER_ID/ID`.
    source: Option<String>,
}

impl Listed {
    pub(crate) fn new(location: Location, mut manifest: Manifest) -> Listed {
        let (bytes, states) = (manifest.stored_bytes(), State::all_of(&manifest));
        let origins = manifest.groups_and_shards().filter_map(|group| group.restored_from.as_ref());
        let backups = origins.filter_map(|origin| Some(origin.rsplit_once('/')?.0));
        let of_replaced =
            backups.filter(|backup| backup.split('/').next() == manifest.restored_from.as_deref());
        let source = of_replaced.max().map(str::to_owned);
        let groups = std::mem::take(&mut manifest.groups).iter().map(|group| group.id).collect();
        manifest.keyspaces.iter_mut().for_each(|keyspace| keyspace.shards = Vec::new());
        Listed { location, manifest, groups, bytes, states, source }
    }

    /// `CLUSTER_ID/ID`, as the origin of a restored group has it.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.manifest.cluster_id, self.manifest.id)
    }
}

/// What a storage contains.
#[derive(Default)]
pub struct Catalog {
    /// The complete backups, oldest first.
    pub backups: Vec<Listed>,
    /// Backups whose manifests are damaged, too new or refused by the storage, and folders that cannot be listed.
    pub unreadable: Vec<(Location, Error)>,
    /// What runs have left that have not ended, or not yet.
    pub incomplete: Vec<Location>,
}

impl Catalog {
    /// Reads the manifests in `ROOT` or `ROOT/CLUSTER_ID`.
    ///
    /// # Errors
    /// When that folder cannot be listed.
    pub async fn read(location: &Location) -> Result<Catalog> {
        let (mut folders, mut catalog) = (Vec::new(), Catalog::default());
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
