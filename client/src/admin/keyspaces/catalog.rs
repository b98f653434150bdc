//! A point-in-time view of the catalog and the replicas of a cluster, from which every change of keyspaces starts.

use super::calls::{Change, check_epoch, check_limits};
use super::{Retries, not_yet, refused, unlisted};
use crate::admin::init::GROUPS_AT_ONCE;
use crate::admin::known::MajorityCheck;
use crate::admin::{Admin, GroupInfo};
use crate::error::Error;
use crate::keyspace::{CATALOG_GROUP, numbers_of};
use crate::metadata::{FORWARD_OFF, FORWARD_ON};
use crate::retry::is_connection_limit;
use crate::text;
use crate::v1::{GroupStatus, IdentityResponse, Keyspace, ListKeyspacesResponse, TxnResponse};
use dtkv_health::merge_groups;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long to wait for a node to refresh its copy of the catalog. After this time, it does so by itself anyway.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(2);

/// A point-in-time view of the catalog and the replicas of a cluster. Writes through it do not update the view.
pub struct Catalog {
    pub(super) admin: Admin,
    pub(super) cluster_id: String,
    /// The nodes of the cluster that answer, by id.
    pub(super) nodes: Vec<IdentityResponse>,
    pub(super) silent: Vec<u64>,
    /// The nodes that answer, but belong to no cluster.
    pub(super) empty: Vec<u64>,
    /// All groups, by id. They are read before the entries, so a shard without an entry cannot be one that was just
    /// created.
    pub(super) groups: Vec<GroupInfo>,
    pub(super) listed: ListKeyspacesResponse,
    /// A node that reaches the leader of the catalog.
    via: u64,
}

impl Catalog {
    /// Reads the catalog. It is empty if the cluster has never had one.
    ///
    /// # Errors
    /// `Precondition` if it is lost or the epoch is outdated, `GroupNotReady` if it has no quorum.
    pub async fn open(admin: &Admin) -> Result<Catalog, Error> {
        Catalog::survey(admin).await?.read().await
    }

    /// Collects the nodes and their replicas, but does not read the entries yet.
    pub(super) async fn survey(admin: &Admin) -> Result<Catalog, Error> {
        let admin = admin.clone().with_shards();
        let mut asked = Vec::new();
        for node in admin.nodes().await? {
            if !node.tombstone {
                let id = node.address.node_id;
                let at = admin.node(node.address.client_address);
                asked.push(async move {
                    Ok((node.identity.map_err(|_| id)?, at.list_groups().await.map_err(|_| id)?))
                });
            }
        }
        let mut nodes = Vec::new();
        let mut silent = Vec::new();
        let mut replicas = Vec::new();
        let mut empty = Vec::new();
        for answer in join_all(asked).await {
            match answer {
                Ok((node, _)) if node.cluster_id.is_empty() => {
                    empty.extend(Some(node.node_id).filter(|id| !admin.lost.contains(id)));
                }
                Ok((node, listed)) => {
                    check_epoch(&node, admin.epoch)?;
                    replicas.extend(listed.groups);
                    nodes.push(node);
                }
                Err(id) if admin.lost.contains(&id) => {}
                Err(id) => silent.push(id),
            }
        }
        let groups = merge_groups(replicas, &nodes.iter().map(|node| node.node_id).collect());
        let cluster_id = nodes.first().map(|node| node.cluster_id.clone()).unwrap_or_default();
        Ok(Catalog { admin, cluster_id, nodes, silent, empty, groups, listed: Default::default(), via: 0 })
    }

    pub(super) async fn read(mut self) -> Result<Catalog, Error> {
        self.check_single()?;
        if self.group().is_none() {
            self.check_all_answer("may have the catalog of keyspaces")?;
            return if self.is_known() {
                Err(refused(
                    "no replica of the catalog of keyspaces is left; rebuild it with dtkv keyspace repair, and name \
                     nodes that are gone for good with --lost",
                ))
            } else {
                Ok(self)
            };
        }
        (self.via, self.listed) = self.admin.keyspaces_at(&self.nodes, true).await?;
        if self.via == 0 { Err(not_yet("the catalog of keyspaces is being created")) } else { Ok(self) }
    }

    /// The entry with this name, in any state.
    pub fn entry(&self, name: &str) -> Option<&Keyspace> {
        self.listed.keyspaces.iter().find(|entry| entry.name == name)
    }

    /// The highest number that has been used. A revived catalog may have forgotten some that shards still have.
    pub fn last_number(&self) -> u32 {
        let of_shards = self.groups.iter().filter_map(|group| Some(numbers_of(group.group_id)?.0));
        of_shards.fold(self.listed.last_number, u32::max)
    }

    /// Checks that these keyspaces can be added.
    ///
    /// # Errors
    /// `Precondition` if they exceed a limit, the nodes cannot have keyspaces, or the catalog has lost one of these names.
    pub fn check_new(&self, new: &[Keyspace]) -> Result<(), Error> {
        self.check_nodes()?;
        new.iter().try_for_each(|entry| self.check_max_shards(entry))?;
        new.iter().try_for_each(|entry| self.check_history_release(entry))?;
        if !new.is_empty() && self.is_revived() {
            self.check_all_answer("may have keys that the revived catalog does not know of")?;
        }
        let mut lost = unlisted(&self.listed, &self.groups)
            .filter(|group| !group.replicas.iter().all(is_empty))
            .filter_map(GroupInfo::shard);
        match lost.find(|shard| new.iter().any(|new| new.name == shard.keyspace)) {
            Some(shard) => Err(refused(format!(
                "the nodes have keys of {}, but the catalog has lost its entry; bring it back with dtkv keyspace repair",
                shard.keyspace
            ))),
            None => check_limits(&self.listed, new),
        }
    }

    /// Adds, changes or removes an entry.
    ///
    /// # Errors
    /// `GroupNotReady` if another change came first, `Precondition` at a limit.
    pub async fn swap(&self, before: Option<&Keyspace>, after: Option<&Keyspace>) -> Result<(), Error> {
        let change = self.admin.node(self.via).prepare_swap(before, after).await?;
        self.write(change.ok_or_else(overtaken)?).await
    }

    /// Makes sure that no later keyspace gets a number up to this one.
    ///
    /// # Errors
    /// `GroupNotReady` if another change came first.
    pub async fn skip_numbers(&self, up_to: u32) -> Result<(), Error> {
        match self.admin.node(self.via).list_keyspaces(true).await?.last_number {
            last if last >= up_to => Ok(()),
            last => self.write(Change::default().if_last_number(last).set_last_number(up_to)).await,
        }
    }

    pub(super) async fn write(&self, change: Change) -> Result<(), Error> {
        if self.try_write(change).await? { Ok(()) } else { Err(overtaken()) }
    }

    /// Reads a key beside an entry, because listings omit a record that an earlier keyspace of the same name has left.
    pub(super) async fn read_record(&self, key: String) -> Result<Option<Vec<u8>>, Error> {
        let answer = self.transact(Change::default().get(key)).await.map_err(Error::of_read)?;
        let node = answer.results.into_iter().next().and_then(|result| result.node);
        Ok(node.and_then(|node| node.value).map(|value| value.to_vec()))
    }

    /// Writes a change, and returns whether its conditions held.
    pub(super) async fn try_write(&self, change: Change) -> Result<bool, Error> {
        Ok(self.transact(change).await?.succeeded)
    }

    /// Calls the leader itself, because the right of local callers to operate does not apply to a forwarded call. Only if
    /// the leader is at its connection limit do the other nodes forward it.
    pub(super) async fn transact(&self, change: Change) -> Result<TxnResponse, Error> {
        let mut retries = Retries::new(&self.admin, String::new());
        loop {
            let leader = self.admin.group_status(CATALOG_GROUP, false).await?.node_id;
            let mut outcome = self.admin.node(leader).write_catalog(change.clone(), FORWARD_OFF).await;
            for relay in &self.nodes {
                if relay.node_id != leader && outcome.as_ref().is_err_and(is_connection_limit) {
                    outcome = self.admin.node(relay.node_id).write_catalog(change.clone(), FORWARD_ON).await;
                }
            }
            match outcome {
                Err(error) if error.is_definite() => retries.back_off(error).await?,
                outcome => return outcome,
            }
        }
    }

    /// Makes every node refresh its copy of the catalog, so that a change applies everywhere when its call returns.
    pub async fn publish(&self) {
        let admin = &self.admin.clone().with_timeout(PUBLISH_TIMEOUT.min(self.admin.timeout));
        let update = |id: u64| async move { drop(admin.node(id).list_keyspaces(true).await) };
        join_all(self.nodes.iter().map(|node| update(node.node_id))).await;
    }

    pub(super) fn group(&self) -> Option<&GroupInfo> {
        self.groups.iter().find(|group| group.group_id == CATALOG_GROUP && !group.is_numbered())
    }

    pub(super) fn majority_check(&self) -> MajorityCheck<'_> {
        MajorityCheck { nodes: &self.nodes, silent: &self.silent, empty: &self.empty, groups: &self.groups }
    }

    /// Whether the cluster has ever had a catalog.
    pub(super) fn is_known(&self) -> bool {
        self.nodes.iter().any(|node| node.knows_catalog)
    }

    /// Whether the catalog has ever been revived, and so may have lost writes.
    pub(super) fn is_revived(&self) -> bool {
        self.group().is_some_and(|group| group.replicas.iter().any(|replica| replica.origin.is_some()))
    }

    /// The nodes that accept new replicas.
    pub(super) fn eligible_nodes(&self) -> Vec<u64> {
        self.nodes.iter().filter(|node| !node.draining).map(|node| node.node_id).collect()
    }

    /// The generations of the catalog that no revival has replaced. One without data may be about to get some.
    pub(super) fn generations(&self) -> BTreeSet<u64> {
        self.group().map(GroupInfo::unreplaced_generations).unwrap_or_default()
    }

    pub(super) fn check_single(&self) -> Result<(), Error> {
        match self.generations().len() {
            0 | 1 => Ok(()),
            _ => Err(refused(
                "the catalog of keyspaces was begun twice; remove the unused one with dtkv keyspace repair",
            )),
        }
    }

    /// Fails unless all nodes have answered. `why` continues the message "n3 did not answer, and".
    pub(super) fn check_all_answer(&self, why: &str) -> Result<(), Error> {
        if self.silent.is_empty() {
            return Ok(());
        }
        let silent = text::nodes(&self.silent);
        Err(refused(format!(
            "{silent} did not answer, and {why}; try again when every node is back or removed for good"
        )))
    }

    /// Destroys the reported replicas of these groups.
    pub(super) async fn destroy(&self, groups: &[GroupInfo]) -> Result<(), Error> {
        let destroy = |node: u64, group: u32| async move {
            self.admin.node(node).destroy_group(group, &self.cluster_id).await.map(drop)
        };
        run_all(
            groups
                .iter()
                .flat_map(|group| &group.replicas)
                .map(|it| destroy(it.node_id, it.group_id))
                .collect(),
        )
        .await
    }

    /// Garbage-collects the shards of abandoned creates, which never have keys. Failures are left for the next sweep.
    pub(super) async fn sweep(&self) {
        // A revived catalog may have lost their entry, and a silent node may have their keys.
        if self.silent.is_empty() || !self.is_revived() {
            let _ = self.destroy(&self.abandoned()).await;
        }
    }

    fn abandoned(&self) -> Vec<GroupInfo> {
        let number = |group: &GroupInfo| numbers_of(group.group_id).map(|(number, _)| number);
        let is_unused = |group: &&GroupInfo| {
            let is_superseded = |name| self.entry(name).map(|entry| entry.number) > number(group);
            group.replicas.iter().all(is_empty)
                && group.shard().is_none_or(|shard| is_superseded(&shard.keyspace))
        };
        let unlisted: Vec<&GroupInfo> = unlisted(&self.listed, &self.groups).collect();
        let unused =
            unlisted.chunk_by(|a, b| number(a) == number(b)).filter(|shards| shards.iter().all(is_unused));
        unused.flatten().copied().cloned().collect()
    }
}

/// Whether a replica has no keys, in its tree or in its log. The first two entries are the voters and the first election.
pub(super) fn is_empty(replica: &GroupStatus) -> bool {
    replica.failure.is_empty()
        && replica.tree_nodes <= 1
        && replica.last_index <= replica.applied_index.max(replica.first_index + 1)
}

pub(super) async fn run_all(steps: Vec<impl Future<Output = Result<(), Error>>>) -> Result<(), Error> {
    stream::iter(steps).buffer_unordered(GROUPS_AT_ONCE).try_collect().await
}

fn overtaken() -> Error {
    not_yet("another change of the catalog of keyspaces came first")
}
