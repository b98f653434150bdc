//! Repairs a catalog that is lost, or has lost writes, from the nodes' copies of it and from the definition that each
//! shard stores.

use super::calls::Change;
use super::catalog::{Catalog, is_empty};
use super::{Retries, not_yet, refused, shards_of, unlisted};
use crate::admin::{Admin, GroupInfo};
use crate::error::Error;
use crate::keyspace::{CATALOG_GROUP, numbers_of};
use crate::v1::Keyspace;
use crate::v1::keyspace::State;
use std::collections::BTreeMap;

const ENTRIES_AT_ONCE: usize = 128;

impl Admin {
    /// Rebuilds a catalog that has no replica left from the copies of the nodes. Also gives shards without an entry a new one,
    /// without a quota, and raises the limits of a history to those that its shards have. Returns the entries that it has
    /// written. It never deletes a key, or a change from a history.
    ///
    /// # Errors
    /// `Precondition` if a node does not answer, or two keyspaces with shards have one name; in that case it repairs the
    /// others first. `GroupNotReady` if the catalog has replicas but no quorum; it then needs a
    /// [revival](crate::admin::revival).
    pub async fn catalog_repair(&self) -> Result<Vec<Keyspace>, Error> {
        let mut retries = Retries::new(self, "the catalog is only partly repaired".into());
        let mut written = Vec::new();
        while let Err(error) = Box::pin(self.try_repair(&mut retries, &mut written)).await {
            retries.has_written |= !written.is_empty();
            retries.back_off(error).await?;
        }
        Ok(written)
    }

    async fn try_repair(&self, retries: &mut Retries, written: &mut Vec<Keyspace>) -> Result<(), Error> {
        let catalog = Catalog::survey(self).await?;
        catalog
            .check_all_answer("may have shards or the catalog (--lost removes a node whose data is gone)")?;
        if !catalog.is_known() {
            return Ok(());
        }
        catalog.remove_duplicate(retries).await?;
        catalog.check_nodes()?;
        retries.has_written |= catalog.group().is_none();
        let catalog = catalog.ensure_group(true).await?;
        written.extend(catalog.refill().await?);
        let catalog = catalog.read().await?;
        catalog.skip_numbers(catalog.last_number()).await?;
        catalog.sweep().await;
        // Survey again: a shard that still exists now was not being destroyed when the catalog was read.
        let left = Catalog::survey(self).await?;
        left.check_all_answer("may have shards")?;
        for entry in &catalog.listed.keyspaces {
            let defined =
                shards_of(entry, &left.groups).iter().filter(|group| group.shard().is_some()).count();
            // A restore marks its keyspace ready when the shards have their voters, unless the catalog has lost that write.
            let is_restoring = !entry.backup.is_empty() && !catalog.is_revived() && !written.contains(entry);
            if entry.state() == State::Creating && defined == entry.shards as usize && !is_restoring {
                written.push(catalog.mark_ready(&catalog.recover_history(entry).await?).await?);
            } else if entry.state() == State::Ready {
                let recovered = catalog.recover_history(entry).await?;
                if recovered != *entry {
                    written.push(recovered);
                }
            }
        }
        let mut conflict = None;
        for lost in catalog.lost_entries().into_values().rev() {
            let shards = shards_of(&lost, &left.groups);
            if shards.is_empty() {
                continue;
            }
            let name = &lost.name;
            let other = catalog.entry(&lost.name);
            if other.is_some_and(|other| !shards_of(other, &left.groups).is_empty()) {
                conflict.get_or_insert_with(|| name_conflict(name, shards));
                continue;
            }
            let lost = catalog.keeping_history(&lost);
            catalog.write(Change::default().if_entry(name, other).set_entry(name, Some(&lost))).await?;
            written.push(lost);
        }
        catalog.publish().await;
        conflict.map_or(Ok(()), Err)
    }
}

fn name_conflict(name: &str, shards: &[GroupInfo]) -> Error {
    let ids: Vec<String> = shards.iter().map(|shard| format!("g{}", shard.group_id)).collect();
    refused(format!(
        "another keyspace {name} than the one in the catalog has left shards ({}); remove them with dtkv group destroy, \
         or keep them: back up the listed {name}, destroy it, and repair again",
        ids.join(" ")
    ))
}

impl Catalog {
    /// If the catalog has several generations, destroys the empty one with the fewest replicas.
    async fn remove_duplicate(&self, retries: &mut Retries) -> Result<(), Error> {
        let (Some(group), Err(twice)) = (self.group(), self.check_single()) else { return Ok(()) };
        let of =
            |generation: u64| group.replicas.iter().filter(move |replica| replica.generation == generation);
        let unused = self
            .generations()
            .into_iter()
            .filter(|it| of(*it).all(is_empty))
            .min_by_key(|it| of(*it).count());
        let both = "two catalogs have entries; dtkv status names them, and how to give up the outdated one";
        let generation = unused.ok_or_else(|| refused(both))?;
        retries.has_written = true;
        for replica in &group.replicas {
            self.admin
                .node(replica.node_id)
                .destroy_generation(&self.cluster_id, CATALOG_GROUP, generation)
                .await?;
        }
        Err(not_yet(twice.message()))
    }

    /// Restores the history limits of an entry from its shards, if the entry has none or lower ones. Returns the
    /// resulting entry.
    async fn recover_history(&self, entry: &Keyspace) -> Result<Keyspace, Error> {
        let recovered = self.keeping_history(entry);
        if recovered != *entry {
            self.swap(Some(entry), Some(&recovered)).await?;
        }
        Ok(recovered)
    }

    /// Writes the newest of the nodes' copies into a new catalog. Nodes keep their copies until the catalog has its
    /// last keyspace number, so that is written last.
    async fn refill(&self) -> Result<Vec<Keyspace>, Error> {
        let (_, mut copy) = self.admin.keyspaces_at(&self.nodes, false).await?;
        // The copy may be outdated, and leaders apply the limits of an entry as soon as it is written.
        copy.keyspaces = copy.keyspaces.iter().map(|entry| self.keeping_history(entry)).collect();
        let if_new = || Change::default().if_last_number(0);
        for entries in copy.keyspaces.chunks(ENTRIES_AT_ONCE) {
            let mut change = if_new();
            for entry in entries {
                change = change.set_entry(&entry.name, Some(entry));
                change = change.set_rate_limits(&entry.name, copy.rate_limits_of(entry.number));
                change = change.set_replica_count(&entry.name, copy.replica_count_of(entry.number));
            }
            self.try_write(change).await?;
        }
        let is_refilled =
            copy.last_number > 0 && self.try_write(if_new().set_last_number(copy.last_number)).await?;
        Ok(if is_refilled { copy.keyspaces } else { Vec::new() })
    }

    /// The entries that shards imply and the catalog lacks, by number.
    fn lost_entries(&self) -> BTreeMap<u32, Keyspace> {
        let implied = unlisted(&self.listed, &self.groups).filter_map(|group| {
            let (number, _) = numbers_of(group.group_id)?;
            let shard = group.shard().filter(|it| it.is_valid())?;
            let entry = Keyspace {
                name: shard.keyspace.clone(),
                number,
                partition_depth: shard.partition_depth,
                shards: shard.implied_shards(),
                state: State::Ready.into(),
                ..Keyspace::default()
            };
            Some((number, entry))
        });
        // The last split shows in the levels of two shards only.
        let mut implied = Vec::from_iter(implied);
        implied.sort_by_key(|(_, entry)| entry.shards);
        implied.into_iter().collect()
    }
}
