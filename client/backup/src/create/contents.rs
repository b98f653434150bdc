//! Copies the chosen groups and keyspaces. A keyspace that cannot be copied does not stop the others.

use super::Run;
use super::select::Selection;
use crate::manifest::{FORMAT, FORMAT_GROUPS, Group, Keyspace, Manifest, Missing, generation_text};
use crate::{Error, GROUPS_AT_ONCE, Result};
use dtkv_client::keyspace::{CATALOG_GROUP, SHARDS_MAX};
use dtkv_client::v1;
use dtkv_client::v1::failure::Reason;
use dtkv_client::v1::keyspace::State;
use dtkv_health::{KnownGroups, NodeReport, Reports};
use dtkv_planner::ReplicaCount;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::mem::take;

/// The first error of each keyspace, by its number.
type Failures = BTreeMap<u32, dtkv_client::Error>;

impl Run<'_> {
    /// Copies the selection, and lists in the manifest both the copied and the omitted groups and keyspaces.
    pub(super) async fn copy_all(&self, selection: &Selection, manifest: &mut Manifest) -> Result<()> {
        let (mut groups, failures) = self.copy_groups(selection).await?;
        manifest.missing.clone_from(&selection.missing);
        manifest.last_keyspace_number = selection.listed.last_number;
        for id in selection.groups.keys() {
            match groups.remove(id) {
                Some(group) => manifest.groups.push(group),
                None => manifest.destroyed.push(format!("g{id}")),
            }
        }
        let current = if failures.is_empty() { Vec::new() } else { self.entries().await?.keyspaces };
        for entry in &selection.listed.keyspaces {
            let Some(error) = failures.get(&entry.number) else {
                let limits = selection.listed.rate_limits_of(entry.number);
                manifest.keyspaces.push(keyspace(entry, limits, &mut groups)?);
                continue;
            };
            match current.iter().any(|it| it.number == entry.number && it.state() != State::Destroying) {
                true => manifest.missing.push(left_out(&entry.name, why(&entry.name, error))),
                false => manifest.destroyed.push(entry.name.clone()),
            }
        }
        // The remaining groups are shards of omitted keyspaces. If deleting them fails, they are pruned with the
        // backup.
        for id in groups.into_keys() {
            let _ = self.folder.of_group(id).delete_folder().await;
        }
        if manifest.groups.is_empty() && manifest.keyspaces.is_empty() {
            return Err(match manifest.missing.first() {
                Some(Missing { name, why, .. }) => Error::Failed(format!("keyspace {name}: {why}")),
                None => Error::Refused("the cluster has no groups and no keyspaces".into()),
            });
        }
        manifest.keyspaces.sort_by_key(|keyspace| keyspace.number);
        manifest.format = if manifest.keyspaces.is_empty() { FORMAT_GROUPS } else { FORMAT };
        // Read the generation after the entries, so that it is never older than they are.
        if self.options.is_whole() && manifest.last_keyspace_number > 0 {
            let catalog = self.admin.group_status(CATALOG_GROUP, false).await;
            manifest.catalog_generation = catalog.ok().map(|it| generation_text(it.generation));
        }
        Ok(())
    }

    async fn copy_groups(&self, selection: &Selection) -> Result<(BTreeMap<u32, Group>, Failures)> {
        let failures = Mutex::new(Failures::new());
        let mut tasks: Vec<(u32, Option<u32>)> = selection.groups.keys().map(|id| (*id, None)).collect();
        for entry in &selection.listed.keyspaces {
            tasks.extend(entry.group_ids().map(|id| (id, Some(entry.number))));
        }
        self.progress.begin("copying", tasks.len());
        let known = self.known_groups(selection);
        let copy = async |(id, keyspace)| match keyspace {
            Some(number) => self.copy_shard(id, known.replica_count_by_id(id), number, &failures).await,
            None => self.copy_numbered(id, known.replica_count_by_id(id), selection.groups[&id]).await,
        };
        let mut groups = BTreeMap::new();
        // Shards may split during the copy. Each further round copies the shards that a split has made outdated.
        for _ in 0..SHARDS_MAX {
            let copies: Vec<_> = stream::iter(take(&mut tasks))
                .map(&copy)
                .buffer_unordered(GROUPS_AT_ONCE)
                .try_collect()
                .await?;
            groups.extend(copies.into_iter().flatten().map(|group| (group.id, group)));
            for entry in
                selection.listed.keyspaces.iter().filter(|entry| !failures.lock().contains_key(&entry.number))
            {
                tasks.extend(outdated_shards(entry, &groups).into_iter().map(|id| (id, Some(entry.number))));
            }
            if tasks.is_empty() {
                break;
            }
            self.progress.begin("copying shards that have split", tasks.len());
        }
        Ok((groups, failures.into_inner()))
    }

    /// The cluster's records of its groups, which give the replica counts.
    fn known_groups(&self, selection: &Selection) -> KnownGroups {
        let answer =
            |node: &v1::IdentityResponse| (node.node_id, NodeReport::Answered(Box::new(node.clone())));
        let reports = Reports::from_replicas(self.nodes.iter().map(answer).collect(), Vec::new());
        KnownGroups::new(&reports.with_keyspaces(selection.listed.clone()))
    }

    /// Copies a numbered group. Returns `None` if this generation has been destroyed meanwhile.
    async fn copy_numbered(
        &self,
        id: u32,
        count: ReplicaCount,
        generation: Option<u64>,
    ) -> Result<Option<Group>> {
        match (self.copy_with_retries(id, count).await, generation) {
            (Err(Error::Cluster(_)), Some(generation))
                if self.destroyed([id]).await.contains(&generation) =>
            {
                Ok(None)
            }
            (copied, _) => copied.map(Some),
        }
    }

    /// Copies a shard. Returns `None` if its keyspace has failed and is omitted. A keyspace that the user named is
    /// never omitted: its failure is an error.
    async fn copy_shard(
        &self,
        id: u32,
        count: ReplicaCount,
        keyspace: u32,
        failures: &Mutex<Failures>,
    ) -> Result<Option<Group>> {
        if failures.lock().contains_key(&keyspace) {
            return Ok(None);
        }
        match self.copy_with_retries(id, count).await {
            Err(Error::Cluster(error)) if self.options.is_whole() && error.reason() != Reason::Forbidden => {
                failures.lock().entry(keyspace).or_insert(error);
                Ok(None)
            }
            copied => copied.map(Some),
        }
    }
}

/// Extends a catalog entry to the number of shards that the copies imply. A copy may be from after a split that the
/// entry does not show yet.
fn as_copied(entry: &v1::Keyspace, groups: &BTreeMap<u32, Group>) -> v1::Keyspace {
    let shards = groups
        .range(entry.reserved_group_ids())
        .filter_map(|(_, group)| group.shard.clone().map(v1::Shard::from));
    entry.grown_to(shards.map(|shard| shard.implied_shards()).max().unwrap_or(0))
}

/// The shards that still need copying: those without a copy, and those copied before a split that another copy already
/// reflects.
fn outdated_shards(entry: &v1::Keyspace, groups: &BTreeMap<u32, Group>) -> Vec<u32> {
    let map = as_copied(entry, groups);
    let level = |shard| Some(groups.get(&map.group_id(shard))?.shard.as_ref()?.level);
    (0..map.shards)
        .filter(|shard| level(*shard) < Some(map.level(*shard)))
        .map(|shard| map.group_id(shard))
        .collect()
}

/// Builds the manifest entry of a keyspace, and moves its shards out of `groups`.
fn keyspace(
    entry: &v1::Keyspace,
    limits: v1::RateLimits,
    groups: &mut BTreeMap<u32, Group>,
) -> Result<Keyspace> {
    let shards = as_copied(entry, groups).group_ids().filter_map(|id| groups.remove(&id)).collect();
    let v1::Keyspace { number, kind, partition_depth, quota_bytes, max_shards, .. } = *entry;
    let name = entry.name.clone();
    let history = entry.history.map(Into::into);
    let rate_limits = (!limits.is_unlimited()).then(|| limits.into());
    let keyspace = Keyspace {
        name,
        number,
        kind,
        partition_depth,
        quota_bytes,
        max_shards,
        history,
        refuses_unrecoverable: entry.refuses_unrecoverable,
        rate_limits,
        shards,
    };
    if keyspace.is_whole() {
        Ok(keyspace)
    } else {
        Err(Error::Failed(format!("the shards of {} do not match the catalog; try again", entry.name)))
    }
}

pub(super) fn left_out(name: &str, why: String) -> Missing {
    Missing { name: name.to_owned(), is_keyspace: true, is_lost: false, why }
}

fn why(name: &str, error: &dtkv_client::Error) -> String {
    let advice = match error.reason() {
        Reason::GroupNotFound => &format!(
            "if the shard is lost, run dtkv backup restore URL --keyspaces {name}, or dtkv keyspace repair --accept-loss {name}"
        ),
        _ => "see dtkv status",
    };
    format!("{}; {advice}", error.message())
}
