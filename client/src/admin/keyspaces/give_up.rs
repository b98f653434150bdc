//! Replaces shards that have no replica left by empty ones. It is a restore without records: the shard begins on one
//! node, above all earlier indexes, and then gets its other voters.

use super::catalog::Catalog;
use super::{Run, refused};
use crate::admin::{Admin, GroupInfo};
use crate::error::Error;
use crate::keyspace::{DATA_FORMAT, GIVEN_UP, check_name};
use crate::placement::first_index;
use crate::v1::failure::Reason;
use crate::v1::keyspace::State;
use crate::v1::{BackupHeader, GroupOrigin, IdentityResponse, Keyspace, RecordsSum, RestoreHeader};

const VOTERS_DEFAULT: usize = 3;

impl Admin {
    /// Accepts the loss of these shards of a keyspace, or of all that have no replica if none is named, and creates them
    /// again without keys. Returns those that it has replaced or finished. It never touches a shard that has a replica.
    ///
    /// # Errors
    /// `KeyspaceNotFound`. `Precondition` if a node does not answer or has an empty disk, because it may have the shard,
    /// or if a named shard has a replica.
    pub async fn keyspace_give_up_shards(&self, name: &str, shards: &[u32]) -> Result<Vec<u32>, Error> {
        check_name(name).map_err(Error::invalid)?;
        let mut run = Run::new(self, format!("the lost shards of {name} are only partly replaced"));
        let mut done = Vec::new();
        while let Err(error) = Box::pin(self.try_give_up(name, shards, &mut run, &mut done)).await {
            run.pause_after(error).await?;
        }
        done.sort_unstable();
        done.dedup();
        Ok(done)
    }

    async fn try_give_up(
        &self,
        name: &str,
        named: &[u32],
        run: &mut Run,
        done: &mut Vec<u32>,
    ) -> Result<(), Error> {
        let catalog = Catalog::open(self).await?;
        let entry = run.entry(&catalog, name).ok_or_else(|| {
            let message = format!("keyspace {name} does not exist; dtkv keyspace ls lists all keyspaces");
            Error::did_not_happen(Reason::KeyspaceNotFound, message)
        })?;
        named.iter().try_for_each(|shard| catalog.check_lost(entry, *shard))?;
        catalog.check_can_give_up(entry)?;
        let is_wanted = |shard: &u32| named.is_empty() || named.contains(shard);
        for shard in (0..entry.shards).filter(is_wanted) {
            let voters = match catalog.shard(entry, shard) {
                Some(group) if is_given_up(group) => group.voters.clone(),
                Some(_) => continue,
                None => {
                    let seeded = catalog.seed_empty(entry, shard).await;
                    run.has_written |= !seeded.as_ref().is_err_and(Error::is_definite);
                    done.extend(seeded.is_ok().then_some(shard));
                    vec![seeded?]
                }
            };
            let lacking = catalog.wanted_voters(entry).saturating_sub(voters.len());
            let others = catalog.in_turn(entry, shard).filter(|node| !voters.contains(&node.node_id));
            let others: Vec<_> = others.filter_map(|node| node.address.clone()).take(lacking).collect();
            catalog.admin.group_status(entry.group_id(shard), true).await?;
            // An operator adds the voters itself.
            if !others.is_empty() && catalog.nodes.iter().all(|node| node.operator_epoch == 0) {
                run.has_written = true;
                catalog.admin.add_voters(entry.group_id(shard), &others).await?;
                done.push(shard);
            }
        }
        Ok(())
    }
}

fn is_given_up(group: &GroupInfo) -> bool {
    group.replicas.iter().flat_map(|replica| &replica.origin).any(|origin| origin.backup == GIVEN_UP)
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
        match self.shard(entry, shard).filter(|group| !is_given_up(group)) {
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
        // A disk that is empty now may only be the wrong one.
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

    /// As many as the other shards have.
    fn wanted_voters(&self, entry: &Keyspace) -> usize {
        let voters = |group: &GroupInfo| {
            let origins = group.replicas.iter().flat_map(|replica| &replica.origin);
            origins.map(|origin| origin.voters as usize).fold(group.voters.len(), usize::max)
        };
        let shards = (0..entry.shards).filter_map(|shard| self.shard(entry, shard));
        shards.map(voters).max().unwrap_or(VOTERS_DEFAULT.min(self.takers().len()))
    }

    /// The nodes for a shard. They follow from its id alone, as in a restore, so that two callers meet at the first one.
    fn in_turn(&self, entry: &Keyspace, shard: u32) -> impl Iterator<Item = &IdentityResponse> {
        let mut takers: Vec<_> = self.nodes.iter().filter(|node| !node.draining).collect();
        let turn = (entry.number + shard - 1) as usize % takers.len().max(1);
        takers.rotate_left(turn);
        takers.into_iter()
    }

    /// Returns the node that has the new shard.
    async fn seed_empty(&self, entry: &Keyspace, shard: u32) -> Result<u64, Error> {
        let node = self.in_turn(entry, shard).next();
        let node = node.ok_or_else(|| refused("all nodes are draining; undrain one"))?.node_id;
        let voters = self.wanted_voters(entry) as u32;
        let header = RestoreHeader {
            cluster_id: self.cluster_id.clone(),
            group_id: entry.group_id(shard),
            origin: Some(GroupOrigin { backup: GIVEN_UP.into(), voters, ..GroupOrigin::default() }),
            state: Some(BackupHeader {
                index: first_index::choose(self.nodes.iter().map(|node| node.next_first_index)),
                data_format: DATA_FORMAT,
                shard: Some(entry.shard(shard)),
                ..BackupHeader::default()
            }),
            sum: Some(RecordsSum::default()),
        };
        self.admin.node(node).restore_group(header, futures::stream::empty()).await.map(|_| node)
    }
}
