//! Resolves the alias `latest` to a backup. Restoring the wrong backup loses data, so every ambiguous case is an error
//! that asks the user to choose.

use super::copies::{LastCopy, indexes, last_copies};
use super::{Catalog, LATEST, Listed, time_of};
use crate::{Error, Result};
use jiff::{SignedDuration, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

const CLOCK_ERROR_MAX: SignedDuration = SignedDuration::from_mins(15);

impl Catalog {
    /// Returns the newest backup of an entire cluster, or `None` if there is no such backup.
    ///
    /// # Errors
    /// When the choice is ambiguous: the newest backup is not whole, a newer one cannot be read, or another cluster has
    /// data that this cluster has not taken over.
    pub fn latest(&self) -> Result<Option<&Listed>> {
        let newest = self.of_clusters().next_back();
        let time = newest.and_then(|newest| time_of(&newest.location));
        let may_be_newer = |folder| time_of(folder).is_none() || time_of(folder) >= time;
        if let Some((_, error)) = self.unreadable.iter().find(|(folder, _)| may_be_newer(folder)) {
            return Err(error.clone());
        }
        let Some(newest) = newest else { return Ok(None) };
        if newest.manifest.began_at.duration_since(Timestamp::now()) > CLOCK_ERROR_MAX {
            let why = "is dated in the future, so it may not be the newest; name a backup by its id";
            return Err(Error::Refused(format!("{} {why}", newest.location)));
        }
        self.check_clusters(newest)?;
        self.check_whole(newest)?;
        self.check_lineages(newest)?;
        Ok(Some(newest))
    }

    fn of_clusters(&self) -> impl DoubleEndedIterator<Item = &Listed> {
        self.backups.iter().filter(|backup| backup.manifest.is_of_cluster())
    }

    /// Checks that the clusters in this storage form one chain of restores, which ends at the cluster of `newest`.
    fn check_clusters(&self, newest: &Listed) -> Result<()> {
        let mut clusters = BTreeMap::<_, Vec<&Listed>>::new();
        for backup in self.of_clusters() {
            clusters.entry(&backup.manifest.cluster_id).or_default().push(backup);
        }
        let mut successor = clusters.remove(&newest.manifest.cluster_id).unwrap_or_default();
        while let Some(former) = former_ids(&successor).into_iter().find_map(|id| clusters.remove(id)) {
            if let Some(last) = former.last().filter(|last| !has_taken_over(&successor, last)) {
                let why = format!(
                    "{} is newer than the backup that the next cluster was restored from",
                    last.location
                );
                return Err(self.ambiguity_error(&why));
            }
            successor = former;
        }
        if clusters.is_empty() {
            Ok(())
        } else {
            Err(self.ambiguity_error("there are backups of unrelated clusters"))
        }
    }

    fn ambiguity_error(&self, why: &str) -> Error {
        let choices: BTreeSet<String> =
            self.of_clusters().map(|it| it.location.parent().join(LATEST).to_string()).collect();
        Error::Refused(format!("{why}; choose one of {}", Vec::from_iter(choices).join(", ")))
    }

    fn check_whole(&self, newest: &Listed) -> Result<()> {
        if newest.manifest.whole {
            return Ok(());
        }
        let other = match self.backups.iter().rfind(|backup| backup.manifest.whole) {
            Some(whole) => format!(", or the newest whole one, {}", whole.location),
            None => " to use it all the same".to_owned(),
        };
        let url = &newest.location;
        let names = newest.manifest.missing_names();
        Err(Error::Refused(format!("the newest backup, {url}, lacks {names}; name it{other}")))
    }

    /// Checks that no second cluster with the same id, that is another lineage, also has whole backups.
    fn check_lineages(&self, newest: &Listed) -> Result<()> {
        let id = &newest.manifest.cluster_id;
        let own = Vec::from_iter(self.backups.iter().filter(|backup| backup.manifest.cluster_id == *id));
        let indexes = indexes(&newest.states);
        let is_continued = |copy: &LastCopy<'_>| {
            if newest.manifest.has_lineage() {
                copy.backup.manifest.life == newest.manifest.life
            } else {
                copy.backup.manifest.life.is_empty()
                    || indexes.get(&copy.state.key()) >= Some(&copy.state.index)
            }
        };
        let is_rival =
            |copy: &LastCopy<'_>| !copy.has_ended && copy.backup.manifest.whole && !is_continued(copy);
        match last_copies(&own).into_iter().find(is_rival) {
            Some(rival) => Err(Error::Refused(format!(
                "{} and {} are backups of two clusters with the same id; name one of them",
                newest.location, rival.backup.location
            ))),
            None => Ok(()),
        }
    }
}

/// The ids of the clusters that the cluster with these backups has replaced, newest first.
fn former_ids<'a>(backups: &[&'a Listed]) -> Vec<&'a String> {
    let Some(manifest) = backups.last().copied().map(|backup| &backup.manifest) else { return Vec::new() };
    manifest.restored_from.iter().chain(&manifest.former_clusters).collect()
}

/// Whether a restored cluster started from the last backup of its predecessor. This is false after a restore drill,
/// because the original cluster keeps running and taking backups.
fn has_taken_over(successor: &[&Listed], last: &Listed) -> bool {
    let end = last.manifest.began_at.max(last.manifest.ended_at);
    let is_later = |it: &&Listed| it.manifest.restored_at.unwrap_or(it.manifest.began_at) >= end;
    let of_cluster = format!("{}/", last.manifest.cluster_id);
    let sources =
        successor.iter().filter_map(|it| it.source.as_ref()).filter(|it| it.starts_with(&of_cluster));
    // Ids begin with their timestamp, so they sort by time.
    successor.iter().all(is_later) && sources.max().is_none_or(|source| *source >= last.name())
}
