//! The backups in a storage, at `ROOT/CLUSTER_ID/ID`: how they are named, found and pruned.

use crate::manifest::COMPLETE_FILE;
use crate::{Backup, Error, Location, Result};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// In place of an id: the newest whole backup.
pub const LATEST: &str = "latest";

const TIME_IN_ID: &str = "%Y%m%dT%H%M%SZ";
const CLOCK_ERROR_MAX: SignedDuration = SignedDuration::from_mins(15);
const READS_AT_ONCE: usize = 8;
/// A backup that is not complete, and has not been written to for this long, has been abandoned.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_hours(24);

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
    pub manifest: crate::manifest::Manifest,
    /// The ids of the numbered groups.
    pub groups: Vec<u32>,
    /// The size of all parts.
    pub bytes: u64,
}

/// What a storage contains.
#[derive(Default)]
pub struct Catalog {
    /// The complete backups, oldest first.
    pub backups: Vec<Listed>,
    /// Complete backups whose manifests are damaged or too new.
    pub unreadable: Vec<(Location, Error)>,
    /// What runs have left that have not ended, or not yet.
    pub incomplete: Vec<Location>,
}

/// Which backups stay: those that either rule wants, and always the newest.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// So many of the newest.
    pub last: u32,
    /// Those of so many days.
    pub days: u32,
}

impl Catalog {
    /// Reads the manifests in `ROOT` or `ROOT/CLUSTER_ID`.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn read(location: &Location) -> Result<Catalog> {
        let mut folders = Vec::new();
        // Only root may read `lost+found`, at the top of a volume.
        for folder in location.folders().await?.into_iter().filter(|folder| folder.name() != "lost+found") {
            folders.extend(if time_of(&folder).is_some() { vec![folder] } else { folder.folders().await? });
        }
        folders.retain(|folder| time_of(folder).is_some());
        let open = |folder: Location| async move { (Backup::open_if_complete(&folder, None).await, folder) };
        let (mut opened, mut catalog) =
            (stream::iter(folders).map(open).buffered(READS_AT_ONCE), Catalog::default());
        while let Some((backup, location)) = opened.next().await {
            match backup {
                Ok(Some(Backup { mut manifest, .. })) => {
                    let bytes = manifest.stored_bytes();
                    let groups = std::mem::take(&mut manifest.groups).iter().map(|group| group.id).collect();
                    manifest.keyspaces.iter_mut().for_each(|keyspace| keyspace.shards = Vec::new());
                    catalog.backups.push(Listed { location, manifest, groups, bytes });
                }
                Ok(None) => catalog.incomplete.push(location),
                Err(error @ Error::Refused(_)) => catalog.unreadable.push((location, error)),
                Err(error) => return Err(error),
            }
        }
        catalog.backups.sort_by_key(|backup| backup.manifest.began_at);
        Ok(catalog)
    }

    /// The newest whole backup; None if there is none.
    ///
    /// # Errors
    /// When a person must choose: a newer one cannot be read, or there are those of unrelated clusters.
    pub fn latest(&self) -> Result<Option<&Listed>> {
        let whole = || self.backups.iter().filter(|backup| backup.manifest.whole);
        let newest = whole().next_back();
        let time = newest.and_then(|newest| time_of(&newest.location));
        if let Some((_, error)) = self.unreadable.iter().find(|(folder, _)| time_of(folder) >= time) {
            return Err(error.clone());
        }
        let Some(newest) = newest else { return Ok(None) };
        if newest.manifest.began_at.duration_since(Timestamp::now()) > CLOCK_ERROR_MAX {
            let why = "is dated in the future, so it may not be the newest; name a backup by its id";
            return Err(Error::Refused(format!("{} {why}", newest.location)));
        }
        let mut others: BTreeMap<_, _> =
            whole().map(|it| (&it.manifest.cluster_id, &it.manifest.restored_from)).collect();
        let mut ancestor = &newest.manifest.cluster_id;
        while let Some(Some(earlier)) = others.remove(ancestor) {
            ancestor = earlier;
        }
        if others.is_empty() {
            return Ok(Some(newest));
        }
        let choices: BTreeSet<String> =
            whole().map(|it| it.location.parent().join(LATEST).to_string()).collect();
        let choices = Vec::from_iter(choices).join(", ");
        Err(Error::Refused(format!("there are backups of unrelated clusters; choose one of {choices}")))
    }

    /// The folders that pruning removes. The rules count for each cluster, and backups of some groups displace only
    /// those of the same groups and keyspaces. What cannot be read stays.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn expired(&self, keep: Keep, now: Timestamp) -> Result<Vec<Location>> {
        let (mut counts, mut expired) = (BTreeMap::<_, u32>::new(), Vec::new());
        for Listed { location, manifest, groups, .. } in self.backups.iter().rev() {
            let names = BTreeSet::from_iter(manifest.keyspaces.iter().map(|keyspace| &keyspace.name));
            let series = (
                location.parent().to_string(),
                &manifest.cluster_id,
                (!manifest.whole).then_some((groups, names)),
            );
            let (age, newer) = (now.duration_since(manifest.began_at), counts.entry(series).or_default());
            // One from a clock that was wrong must not displace those that follow.
            if age.is_negative() {
                continue;
            }
            if *newer >= keep.last.max(1) && age.as_hours() >= 24 * i64::from(keep.days) {
                expired.push(location.clone());
            }
            *newer += 1;
        }
        expired.reverse();
        for folder in &self.incomplete {
            let written = folder.files().await?.into_iter().map(|(_, file)| file.last_modified.timestamp());
            let last = written.chain(time_of(folder).map(Timestamp::as_second)).max().unwrap_or(i64::MAX);
            if now.as_second() - last > ABANDONED_AFTER.as_secs() {
                expired.push(folder.clone());
            }
        }
        Ok(expired)
    }
}

/// Removes backups. One that is only partly removed is no longer complete.
///
/// # Errors
/// When the storage fails.
pub async fn remove(folders: Vec<Location>) -> Result<()> {
    let remove = |folder: Location| async move {
        folder.join(COMPLETE_FILE).delete_file().await?;
        folder.delete_folder().await
    };
    stream::iter(folders).then(remove).try_collect().await
}
