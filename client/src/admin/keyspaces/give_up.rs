//! Replaces shards that have no replica left, either from an `ancestor` that still has their keys or with empty shards.
//! As in a restore, the new shard begins on one node, above all earlier indexes, and then gets its other voters.

mod ancestor;

use super::catalog::Catalog;
use super::{Retries, refused};
use crate::admin::placing::{Seeded, place_seeded};
use crate::admin::{Admin, GroupInfo};
use crate::error::Error;
use crate::keyspace::{DATA_FORMAT, GIVEN_UP, check_name};
use crate::placement::first_index;
use crate::v1::failure::Reason;
use crate::v1::keyspace::State;
use crate::v1::{BackupHeader, GroupOrigin, IdentityResponse, Keyspace, RecordsSum, RestoreHeader};
use ancestor::Ancestor;
use std::collections::BTreeMap;

/// The origin of a recovered shard is this prefix, followed by the number of its ancestor.
const RECOVERED_FROM: &str = "recovered-from-shard-";

/// A shard that has replaced a lost one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplacedShard {
    /// The number of the shard.
    pub shard: u32,
    /// The ancestor from which the keys were recovered, as they were before the split. `None` if the shard began empty.
    pub recovered_from: Option<u32>,
}

impl Admin {
    /// Like [`Admin::keyspace_replace_lost_shards`], but returns only the numbers of the shards.
    ///
    /// # Errors
    /// See [`Admin::keyspace_replace_lost_shards`].
    pub async fn keyspace_give_up_shards(&self, name: &str, shards: &[u32]) -> Result<Vec<u32>, Error> {
        let replaced = self.keyspace_replace_lost_shards(name, shards).await?;
        Ok(replaced.into_iter().map(|replaced| replaced.shard).collect())
    }

    /// Accepts the loss of these shards of a keyspace, or of all that have no replica if none is named, and creates them
    /// again. A shard gets its keys from an ancestor that was revived from before their split, and otherwise begins empty.
    /// Returns those that it has replaced or finished. It never touches a shard that has a replica.
    ///
    /// # Errors
    /// `KeyspaceNotFound`. `Precondition` if a node does not answer or has an empty disk, because it may have the shard,
    /// if a named shard has a replica, or if an ancestor has keys that cannot be copied now.
    pub async fn keyspace_replace_lost_shards(
        &self,
        name: &str,
        shards: &[u32],
    ) -> Result<Vec<ReplacedShard>, Error> {
        check_name(name).map_err(Error::invalid)?;
        let mut retries = Retries::new(self, format!("the lost shards of {name} are only partly replaced"));
        let mut done = BTreeMap::new();
        while let Err(error) = Box::pin(self.try_replace(name, shards, &mut retries, &mut done)).await {
            retries.back_off(error).await?;
        }
        Ok(done.into_iter().map(|(shard, recovered_from)| ReplacedShard { shard, recovered_from }).collect())
    }

    /// One attempt to replace the lost shards. `done` maps each replaced shard to the number of its ancestor.
    async fn try_replace(
        &self,
        name: &str,
        named: &[u32],
        retries: &mut Retries,
        done: &mut BTreeMap<u32, Option<u32>>,
    ) -> Result<(), Error> {
        let catalog = Catalog::open(self).await?;
        let entry = retries.entry(&catalog, name).ok_or_else(|| {
            let message = format!("keyspace {name} does not exist; dtkv keyspace ls lists all keyspaces");
            Error::did_not_happen(Reason::KeyspaceNotFound, message)
        })?;
        named.iter().try_for_each(|shard| catalog.check_lost(entry, *shard))?;
        catalog.check_can_give_up(entry)?;
        // The highest first: an ancestor of 0.25.0 drops a whole half once the lowest shard in that half serves.
        let wanted =
            Vec::from_iter((0..entry.shards).rev().filter(|shard| named.is_empty() || named.contains(shard)));
        wanted.iter().try_for_each(|shard| catalog.check_ancestors(entry, *shard))?;
        for shard in wanted {
            let recovered_from = match catalog.shard(entry, shard) {
                Some(group) if is_replacement(group) => recovered_from(group),
                Some(_) => continue,
                None => {
                    let ancestor = Ancestor::of(&catalog.groups, entry, shard)?;
                    retries.observe_write(catalog.seed(entry, shard, ancestor.as_ref()).await)?;
                    *done.entry(shard).or_insert(ancestor.map(|ancestor| ancestor.shard.number))
                }
            };
            let id = entry.group_id(shard);
            catalog.admin.group_status(id, true).await?;
            // An operator adds the voters itself.
            if catalog.nodes.iter().any(|node| node.operator_epoch != 0) {
                continue;
            }
            let placed = catalog.admin.place_missing_voters(&[id]).await?.remove(&id);
            if let Some(new) = placed.filter(|new| !new.nodes.is_empty()) {
                retries.has_written = true;
                catalog.admin.add_voters_up_to(id, &new.nodes, new.wanted).await?;
                done.insert(shard, recovered_from);
            }
        }
        Ok(())
    }
}

fn origins(group: &GroupInfo) -> impl Iterator<Item = &str> {
    group.replicas.iter().flat_map(|replica| &replica.origin).map(|origin| origin.backup.as_str())
}

fn is_given_up(group: &GroupInfo) -> bool {
    origins(group).any(|origin| origin == GIVEN_UP)
}

fn recovered_from(group: &GroupInfo) -> Option<u32> {
    origins(group).find_map(|origin| origin.strip_prefix(RECOVERED_FROM)?.parse().ok())
}

fn is_replacement(group: &GroupInfo) -> bool {
    is_given_up(group) || recovered_from(group).is_some()
}

/// Whether a shard began empty, although an ancestor has its earlier keys.
pub(super) fn blocks_ancestor(groups: &[GroupInfo], entry: &Keyspace, group: &GroupInfo) -> bool {
    let number = (0..entry.shards).find(|shard| entry.group_id(*shard) == group.group_id);
    let has_ancestor = |number: u32| matches!(Ancestor::of(groups, entry, number), Ok(Some(_)));
    is_given_up(group) && number.is_some_and(has_ancestor)
}

impl Catalog {
    fn shard(&self, entry: &Keyspace, shard: u32) -> Option<&GroupInfo> {
        self.groups.iter().find(|group| group.group_id == entry.group_id(shard))
    }

    /// Refuses a keyspace of which no node reports some shard.
    pub(super) fn check_whole(&self, entry: &Keyspace) -> Result<(), Error> {
        let name = &entry.name;
        let Some(shard) = (0..entry.shards).find(|shard| self.shard(entry, *shard).is_none()) else {
            return Ok(());
        };
        self.check_all_answer(&format!("may have shard {shard} of the existing keyspace {name}"))?;
        Err(refused(format!(
            "keyspace {name} exists, but no node has its shard {shard}; restore it with dtkv backup restore URL \
             --keyspaces {name}, or give up its keys with dtkv keyspace repair --accept-loss {name}"
        )))
    }

    fn check_lost(&self, entry: &Keyspace, shard: u32) -> Result<(), Error> {
        let Keyspace { name, shards, .. } = entry;
        if shard >= *shards {
            return Err(Error::invalid(format!(
                "{name} has no shard {shard}; its last one is {}",
                shards - 1
            )));
        }
        match self.shard(entry, shard).filter(|group| !is_replacement(group)) {
            Some(group) => Err(refused(format!(
                "{} has a replica, so it is not lost; if it has no quorum, see dtkv group revive --help",
                group.name()
            ))),
            None => Ok(()),
        }
    }

    fn check_can_give_up(&self, entry: &Keyspace) -> Result<(), Error> {
        let name = &entry.name;
        if entry.state() != State::Ready {
            return Err(refused(format!(
                "keyspace {name} is being created, restored or destroyed; repeat the command that began that"
            )));
        }
        // A node with an empty disk may only have the wrong one mounted.
        if let Some(node) = self.silent.iter().chain(&self.empty).next() {
            return Err(refused(format!(
                "n{node} does not answer or has an empty disk, and may have shards of {name}; bring it back, or name \
                 it with --lost if its data is gone for good"
            )));
        }
        match self.nodes.iter().find(|node| node.next_first_index == 0) {
            Some(IdentityResponse { node_id, version, .. }) => Err(refused(format!(
                "n{node_id} runs {version}, which cannot give up a shard; upgrade all nodes"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses if an ancestor has keys of a lost or empty shard that this call cannot bring back.
    fn check_ancestors(&self, entry: &Keyspace, shard: u32) -> Result<(), Error> {
        let present = self.shard(entry, shard);
        if present.is_some_and(|group| !is_given_up(group)) {
            return Ok(());
        }
        let Some((empty, ancestor)) = present.zip(Ancestor::of(&self.groups, entry, shard)?) else {
            return Ok(());
        };
        Err(refused(format!(
            "{} was given up, but {} still has its earlier keys, and serves nothing until they are recovered; save the \
             keys that were written since with dtkv -g {id} export --format jsonl > FILE, remove it with dtkv group \
             destroy {id} --give-up {id} --confirm {}, and repeat this command",
            empty.name(),
            ancestor.group.name(),
            self.cluster_id,
            id = empty.group_id
        )))
    }

    /// Creates a shard on one node.
    async fn seed(
        &self,
        entry: &Keyspace,
        number: u32,
        ancestor: Option<&Ancestor<'_>>,
    ) -> Result<(), Error> {
        let group_id = entry.group_id(number);
        let shard = entry.shard(number);
        let memory_bytes = ancestor.map_or(0, |ancestor| ancestor.memory_bytes_of(&shard));
        let node = self.first_node(group_id, memory_bytes)?;
        let backup = match ancestor {
            Some(ancestor) => format!("{RECOVERED_FROM}{}", ancestor.shard.number),
            None => GIVEN_UP.to_owned(),
        };
        let voters = self.replica_count(entry).count.min(self.eligible_nodes().len()) as u32;
        let header = RestoreHeader {
            cluster_id: self.cluster_id.clone(),
            group_id,
            origin: Some(GroupOrigin { backup, voters, ..GroupOrigin::default() }),
            state: Some(BackupHeader {
                index: first_index::choose(self.nodes.iter().map(|node| node.next_first_index)),
                data_format: DATA_FORMAT,
                memory_bytes,
                shard: Some(shard),
                ..BackupHeader::default()
            }),
            sum: Some(RecordsSum::default()),
        };
        let Some(ancestor) = ancestor else {
            return self.admin.node(node).restore_group(header, futures::stream::empty()).await.map(drop);
        };
        ancestor.copy_to(&self.admin, node, header).await.map_err(|error| {
            let name = ancestor.group.name();
            error.context(format!("{name} still has the keys of shard {number}, but they were not copied"))
        })
    }

    /// Chooses the node for the first replica. As in a restore, it follows from the group id, so that concurrent
    /// callers choose the same one.
    fn first_node(&self, group_id: u32, bytes: u64) -> Result<u64, Error> {
        let eligible_nodes = self.eligible_nodes();
        if eligible_nodes.is_empty() {
            return Err(refused("all nodes are draining; undrain one"));
        }
        let seeded = Seeded { group_id, is_shard: true, replicas: 1, memory_bytes: bytes, disk_bytes: bytes };
        let placed = place_seeded(&self.nodes, &eligible_nodes, &self.groups, &[seeded]);
        let placed =
            placed.map_err(|(_, shortfall)| refused(format!("g{group_id} fits on no node: {shortfall}")))?;
        Ok(placed[&group_id][0])
    }
}
