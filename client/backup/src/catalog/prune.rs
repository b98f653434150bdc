//! Applies the retention policy: plans which backups to delete, and deletes them.

use super::copies::last_copies;
use super::{Catalog, Listed, time_of};
use crate::manifest::COMPLETE_FILE;
use crate::{Error, Location};
use jiff::{SignedDuration, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// An incomplete backup counts as abandoned when nothing has been written to it for this long.
const ABANDONED_AFTER: SignedDuration = SignedDuration::from_hours(24);

/// The retention policy. A backup is kept if either rule selects it, and the newest one is always kept.
#[derive(Clone, Copy, Debug)]
pub struct Keep {
    /// Keep this many of the newest backups.
    pub last: u32,
    /// Keep all backups younger than this many days.
    pub days: u32,
}

/// The decisions of one pruning run.
#[derive(Default)]
pub struct Plan {
    /// The folders to remove.
    pub expired: Vec<Location>,
    /// Expired backups that are kept anyway, each with the groups and keyspaces of which it has the last copy.
    pub last_copies: Vec<(Location, BTreeSet<String>)>,
}

/// The result of [`remove`].
#[derive(Default)]
pub struct Removal {
    pub removed: Vec<Location>,
    /// One error for each folder that could not be removed.
    pub errors: Vec<Error>,
}

impl Catalog {
    /// Applies the retention policy to each cluster separately. Unreadable backups are kept.
    pub async fn plan(&self, keep: Keep, now: Timestamp) -> Plan {
        let mut clusters = BTreeMap::<_, Vec<&Listed>>::new();
        let mut plan = Plan::default();
        for backup in &self.backups {
            let cluster = (backup.location.parent().to_string(), &backup.manifest.cluster_id);
            clusters.entry(cluster).or_default().push(backup);
        }
        for backups in clusters.values() {
            let mut needed = BTreeMap::<_, BTreeSet<String>>::new();
            for copy in last_copies(backups).iter().filter(|copy| !copy.has_ended) {
                needed.entry(copy.backup.location.name()).or_default().insert(copy.name());
            }
            for Listed { location, .. } in displaced(backups, keep, now) {
                match needed.remove(location.name()) {
                    Some(names) => plan.last_copies.push((location.clone(), names)),
                    None => plan.expired.push(location.clone()),
                }
            }
        }
        for folder in &self.incomplete {
            if is_abandoned(folder, now).await {
                plan.expired.push(folder.clone());
            }
        }
        plan
    }
}

/// The backups of one cluster that the retention policy does not keep, oldest first. Only whole backups displace whole
/// ones, and a backup of selected groups and keyspaces displaces only backups of the same selection.
fn displaced<'a>(backups: &[&'a Listed], keep: Keep, now: Timestamp) -> Vec<&'a Listed> {
    let mut whole = 0;
    let mut of_cluster = 0;
    let mut of_parts = BTreeMap::<_, u32>::new();
    let mut displaced = Vec::new();
    // Skip backups dated in the future: one taken with a wrong clock must not displace the backups taken after it.
    for &backup in backups.iter().rev().filter(|backup| backup.manifest.began_at <= now) {
        let manifest = &backup.manifest;
        let names = BTreeSet::from_iter(manifest.keyspaces.iter().map(|keyspace| &keyspace.name));
        let newer = if manifest.whole {
            of_cluster += 1;
            &mut whole
        } else if manifest.is_of_cluster() {
            &mut of_cluster
        } else {
            of_parts.entry((&backup.groups, names)).or_default()
        };
        let hours = now.duration_since(manifest.began_at).as_hours();
        if *newer >= keep.last.max(1) && hours >= 24 * i64::from(keep.days) {
            displaced.push(backup);
        }
        *newer += 1;
    }
    displaced.reverse();
    displaced
}

async fn is_abandoned(folder: &Location, now: Timestamp) -> bool {
    let Ok(files) = folder.files().await else { return false };
    let written = files.into_iter().map(|(_, file)| file.last_modified.timestamp());
    let last = written.chain(time_of(folder).map(Timestamp::as_second)).max().unwrap_or(i64::MAX);
    now.as_second() - last > ABANDONED_AFTER.as_secs()
}

/// Removes as many of these backups as possible. The completion marker is deleted first, so a partly removed backup
/// never looks complete.
pub async fn remove(folders: Vec<Location>) -> Removal {
    let mut removal = Removal::default();
    for folder in folders {
        let removed = async {
            folder.join(COMPLETE_FILE).delete_file().await?;
            folder.delete_folder().await
        };
        match removed.await {
            Ok(()) => removal.removed.push(folder),
            Err(error) => removal.errors.push(error),
        }
    }
    removal
}
