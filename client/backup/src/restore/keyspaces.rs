//! Updates the keyspace catalog during a restore. An entry names its backup until all its shards are restored, so that
//! nobody creates them empty and no client sees a partial keyspace.

use super::{Options, name, origin};
use crate::manifest::{self, Group, Manifest};
use crate::{Backup, Error, Progress, Result};
use dtkv_client::admin::{Admin, Catalog, GroupInfo};
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{GroupStatus, IdentityResponse, Keyspace, Shard};
use std::collections::BTreeMap;

/// The plan for restoring the keyspaces.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The shards to restore, each with the id that it gets.
    pub shards: Vec<(&'a Group, u32)>,
    /// The current identities of lost shards, by group id. The backup may have their records in an ancestor from before
    /// a split.
    pub current_shards: BTreeMap<u32, Shard>,
    /// The replica counts that the cluster has recorded for these shards, by their ids.
    pub recorded_counts: BTreeMap<u32, usize>,
    /// The replica counts to record.
    new_counts: Vec<(Keyspace, usize)>,
    /// The entries to add, by number.
    new: Vec<Keyspace>,
    /// The entries to mark ready: those in `new`, and those that an earlier run added.
    unfinished: Vec<Keyspace>,
    /// The rate limits of the unfinished keyspaces, by their new numbers.
    rate_limits: BTreeMap<u32, manifest::RateLimits>,
    /// No later keyspace gets a number up to this one.
    last_number: u32,
}

impl<'a> Plan<'a> {
    pub async fn new(
        admin: &Admin,
        backup: &'a Backup,
        options: &Options,
        nodes: &[IdentityResponse],
        existing: &[GroupInfo],
    ) -> Result<Plan<'a>> {
        let manifest = &backup.manifest;
        let mut plan = Plan::default();
        options.keyspaces.iter().try_for_each(|name| backup.keyspace(name).map(drop))?;
        let sources: Vec<_> = manifest
            .keyspaces
            .iter()
            .filter(|it| options.is_whole() || options.keyspaces.contains(&it.name))
            .collect();
        if sources.is_empty() {
            return Ok(plan);
        }
        let catalog = if nodes.iter().any(|node| node.knows_catalog) {
            // An earlier run may have created the catalog only partly.
            Catalog::open_or_create(admin).await?
        } else {
            Catalog::open(admin).await?
        };
        let is_same_cluster = nodes.iter().any(|node| node.cluster_id == manifest.cluster_id);
        let mut number = catalog.last_number();
        let request = options.requested_replicas(nodes);
        for source in sources {
            let new_name = options.name_for(&source.name);
            let recorded = catalog.entry(new_name).and_then(|entry| plan.keep_count(&catalog, entry));
            let entry = match catalog.entry(new_name) {
                None => {
                    number = source.number.max(number.saturating_add(1));
                    let entry = Keyspace {
                        name: new_name.to_owned(),
                        number,
                        backup: name(manifest),
                        ..source.entry()
                    };
                    plan.new.push(entry.clone());
                    entry
                }
                Some(begun)
                    if begun.state() == State::Creating
                        && begun.backup == name(manifest)
                        && has_same_map(begun, source) =>
                {
                    begun.clone()
                }
                Some(other) => {
                    let lost = lost_shards(other, source, manifest, is_same_cluster, existing)?;
                    check_ancestors(other, &lost, existing)?;
                    // A request for some shards does not change the count of their keyspace.
                    if let Some(count) = request
                        && lost.len() == other.shards as usize
                    {
                        plan.new_counts.push((other.clone(), count));
                    }
                    plan.shards.extend(lost);
                    plan.current_shards
                        .extend((0..other.shards).map(|shard| (other.group_id(shard), other.shard(shard))));
                    continue;
                }
            };
            plan.shards.extend(source.shards.iter().zip(entry.group_ids()));
            plan.rate_limits.extend(source.rate_limits.map(|limits| (entry.number, limits)));
            let count = request.or(recorded).or(source.requested_replicas().map(|count| count as usize));
            plan.new_counts.extend(count.map(|count| (entry.clone(), count)));
            plan.unfinished.push(entry);
        }
        catalog.check_new(&plan.new)?;
        plan.last_number = if options.is_whole() { manifest.last_keyspace_number } else { 0 };
        Ok(plan)
    }

    /// Returns the requested replica count of an existing keyspace, if any, and records it for each of its shards.
    fn keep_count(&mut self, catalog: &Catalog, entry: &Keyspace) -> Option<usize> {
        let count = Some(catalog.replica_count(entry)).filter(|count| count.is_requested)?.count;
        self.recorded_counts.extend(entry.group_ids().map(|id| (id, count)));
        Some(count)
    }

    /// Reserves the keyspace names, and records the replica counts before a rebalance can see any shard.
    pub async fn begin(&self, admin: &Admin, progress: &Progress) -> Result<()> {
        if !self.unfinished.is_empty() || !self.new_counts.is_empty() {
            let catalog = Catalog::open_or_create(admin).await?;
            for entry in &self.new {
                catalog.swap(None, Some(entry)).await?;
                progress.record_change();
            }
            catalog.skip_numbers(self.last_number).await?;
            let counts = Vec::from_iter(self.new_counts.iter().map(|(entry, count)| (entry, *count)));
            catalog.set_replica_counts(&counts).await?;
        }
        Ok(())
    }

    /// Marks the keyspaces ready. Their rate limits are set first, so that they apply from the first call.
    pub async fn finish(&self, admin: &Admin) -> Result<()> {
        if !self.unfinished.is_empty() {
            let catalog = Catalog::open_or_create(admin).await?;
            for entry in &self.unfinished {
                if let Some(&limits) = self.rate_limits.get(&entry.number) {
                    catalog.restore_rate_limits(entry, limits.into()).await?;
                }
                catalog.mark_ready(entry).await?;
            }
            catalog.publish().await;
        }
        Ok(())
    }
}

fn has_same_map(entry: &Keyspace, source: &manifest::Keyspace) -> bool {
    (entry.partition_depth, entry.shards as usize) == (source.partition_depth, source.shards.len())
}

/// The shards to restore in a keyspace that still exists: those with no replica left, and those that an earlier run has
/// restored. The other shards have newer keys than the backup, and are left alone.
fn lost_shards<'a>(
    entry: &Keyspace,
    source: &'a manifest::Keyspace,
    manifest: &Manifest,
    is_same_cluster: bool,
    existing: &[GroupInfo],
) -> Result<Vec<(&'a Group, u32)>> {
    let found = |id: u32| existing.iter().find(|group| group.group_id == id);
    let is_restored = |(shard, id): &(&Group, u32)| {
        let mut origins =
            found(*id).into_iter().flat_map(|group| &group.replicas).flat_map(|replica| &replica.origin);
        origins.any(|its| its.backup == origin(manifest, shard.id))
    };
    // Use the name of the entry, because an earlier run may have restored the keyspace under a new name.
    let earlier = Keyspace { name: entry.name.clone(), ..source.entry() };
    let with_source = |shard| {
        let ancestor =
            (0..earlier.shards).find(|ancestor| earlier.shard(*ancestor).covers(&entry.shard(shard)))?;
        Some((&source.shards[ancestor as usize], entry.group_id(shard)))
    };
    let shards: Vec<_> = (0..entry.shards)
        .filter_map(with_source)
        .filter(|it| found(it.1).is_none() || is_restored(it))
        .collect();
    let is_same = is_same_cluster && entry.number == source.number || shards.iter().any(is_restored);
    if entry.state() == State::Ready && is_same && earlier.shards <= entry.shards && !shards.is_empty() {
        return Ok(shards);
    }
    Err(Error::Refused(format!(
        "the cluster has a keyspace {}; restore it under another name (--keyspaces {} --as NAME), use put-back, or destroy it first",
        entry.name, source.name
    )))
}

/// Refuses if an ancestor of a lost shard may hold newer keys for it than the backup does. The ancestor would drop
/// those keys once the restored shard serves.
fn check_ancestors(entry: &Keyspace, lost: &[(&Group, u32)], existing: &[GroupInfo]) -> Result<()> {
    let found = |number: u32| existing.iter().find(|group| group.group_id == entry.group_id(number));
    let source_of = |id: u32| lost.iter().find(|it| it.1 == id).map(|it| it.0);
    let parent = |child: &u32| entry.parent_of(*child).map(|parent| parent.number);
    for number in (0..entry.shards).filter(|number| found(*number).is_none()) {
        let Some(source) = source_of(entry.group_id(number)) else { continue };
        let shard = entry.shard(number);
        let newer = std::iter::successors(parent(&number), parent)
            .filter_map(found)
            // Ignore an ancestor that an earlier run may have left half restored.
            .filter(|group| group.shard().is_some() || source_of(group.group_id).is_none())
            .find(|group| may_be_newer(group, &shard, source));
        if let Some(ancestor) = newer {
            return Err(Error::Refused(format!(
                "the backup is from before shard {number} split off, and {} may still have newer keys of that shard, \
                 which a restore would erase; recover them from it with dtkv keyspace repair --accept-loss {}, or \
                 restore a backup that was taken after the split",
                ancestor.name(),
                entry.name
            )));
        }
    }
    Ok(())
}

/// Whether an ancestor of the shard `lost` may have a later state of its keys than `source`.
fn may_be_newer(ancestor: &GroupInfo, lost: &Shard, source: &Group) -> bool {
    let Some(saved) = source.shard.as_ref().filter(|saved| saved.number != lost.number) else { return false };
    // The level counts first, because a revival may raise the indexes of an older state.
    let is_newer = |replica: &GroupStatus| {
        let index = replica.last_index.max(replica.applied_index);
        let covering = replica.shard.as_ref().filter(|shard| shard.covers(lost));
        covering.is_some_and(|shard| (shard.level, index) > (saved.level, source.index))
    };
    // Until a replica has loaded its state, nothing shows which keys it has.
    ancestor.shard().is_none() || ancestor.replicas.iter().any(is_newer)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a restore of shard 1 from a shard that was saved at index 10, beside shard 0 at this level and index.
    fn check(saved_number: u32, saved_level: u32, level: Option<u32>, last_index: u64) -> Result<()> {
        let entry = Keyspace {
            name: "carts".into(),
            number: 1,
            partition_depth: 1,
            shards: 2,
            ..Keyspace::default()
        };
        let saved = manifest::Shard {
            keyspace: "carts".into(),
            partition_depth: 1,
            number: saved_number,
            level: saved_level,
        };
        let source = Group { shard: Some(saved), index: 10, ..Group::default() };
        let shard = level.map(|level| Shard { level, ..entry.shard(0) });
        let parent = GroupInfo {
            group_id: entry.group_id(0),
            leader: None,
            term: 1,
            voters: Vec::new(),
            learners: Vec::new(),
            replicas: vec![GroupStatus { shard, last_index, ..GroupStatus::default() }],
            missing: Vec::new(),
        };
        check_ancestors(&entry, &[(&source, entry.group_id(1))], &[parent])
    }

    #[test]
    fn a_restore_does_not_erase_newer_keys_of_an_ancestor() {
        let refusal = check(0, 0, Some(0), 11).unwrap_err().to_string();
        assert!(refusal.contains("g1000001000") && refusal.contains("--accept-loss carts"), "{refusal}");
        assert!(check(0, 0, None, 0).is_err(), "the parent is not loaded");
        assert!(check(0, 0, Some(0), 10).is_ok(), "the parent is no newer");
        assert!(check(0, 0, Some(1), 11).is_ok(), "the parent has dropped that half");
        assert!(check(1, 1, Some(0), 11).is_ok(), "the backup is from after the split");
    }
}
