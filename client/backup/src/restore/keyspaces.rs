//! The catalog's part of a restore. An entry names the backup until all its shards have their records, so nobody creates
//! them empty, and no client sees a part of a keyspace.

use super::{Options, name, origin};
use crate::manifest::{self, Group, Manifest};
use crate::{Backup, Error, Progress, Result};
use dtkv_client::admin::{Admin, Catalog, GroupInfo};
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{IdentityResponse, Keyspace, Shard};
use std::collections::BTreeMap;

/// What becomes of the keyspaces.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The shards to restore, each with the id that it gets.
    pub shards: Vec<(&'a Group, u32)>,
    /// What lost shards are by now, by their ids. Their records may be those of an ancestor.
    pub heirs: BTreeMap<u32, Shard>,
    /// The replica counts that the cluster has recorded for these shards, by their ids.
    pub recorded_counts: BTreeMap<u32, usize>,
    /// The replica counts to record.
    new_counts: Vec<(Keyspace, usize)>,
    /// The entries to add, by number.
    new: Vec<Keyspace>,
    /// Those and the ones that an earlier run has added.
    unfinished: Vec<Keyspace>,
    /// Of the unfinished keyspaces that have any, by their new numbers.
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
        let (manifest, mut plan) = (&backup.manifest, Plan::default());
        options.keyspaces.iter().try_for_each(|name| backup.keyspace(name).map(drop))?;
        let sources: Vec<_> = manifest
            .keyspaces
            .iter()
            .filter(|it| options.is_whole() || options.keyspaces.contains(&it.name))
            .collect();
        if sources.is_empty() {
            return Ok(plan);
        }
        let catalog = match nodes.iter().any(|node| node.knows_catalog) {
            // An earlier run may have created only a part of it.
            true => Catalog::open_or_create(admin).await?,
            false => Catalog::open(admin).await?,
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
                    // A request for some shards does not change the count of their keyspace.
                    let request = request.filter(|_| lost.len() == other.shards as usize);
                    plan.new_counts.extend(request.map(|count| (other.clone(), count)));
                    plan.shards.extend(lost);
                    plan.heirs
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

    /// Remembers the count of a keyspace that exists for its shards, and returns it, if one was requested.
    fn keep_count(&mut self, catalog: &Catalog, entry: &Keyspace) -> Option<usize> {
        let count = Some(catalog.replica_count(entry)).filter(|count| count.is_requested)?.count;
        self.recorded_counts.extend(entry.group_ids().map(|id| (id, count)));
        Some(count)
    }

    /// Takes the names, and records the replica counts before a rebalance can see any shard.
    pub async fn begin(&self, admin: &Admin, progress: &Progress) -> Result<()> {
        if !self.unfinished.is_empty() || !self.new_counts.is_empty() {
            let catalog = Catalog::open_or_create(admin).await?;
            for entry in &self.new {
                catalog.swap(None, Some(entry)).await?;
                progress.note_change();
            }
            catalog.skip_numbers(self.last_number).await?;
            let counts = Vec::from_iter(self.new_counts.iter().map(|(entry, count)| (entry, *count)));
            catalog.set_replica_counts(&counts).await?;
        }
        Ok(())
    }

    /// Lets the keyspaces serve, with their rate limits from the first call.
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

/// For a keyspace that exists: its shards that have no replica left, or that an earlier run has restored. The others have
/// newer keys than the backup, and stay.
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
    // By the name of the entry, because an earlier run may have restored it under another one.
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
