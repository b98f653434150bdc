//! Selects the groups and keyspaces to back up. A backup must not silently omit data, so the selection fails if it
//! cannot determine which groups exist.

use super::Run;
use super::contents::left_out;
use crate::catalog::Listed;
use crate::manifest::Missing;
use crate::{Error, Result};
use dtkv_client::admin::{GroupInfo, GroupsReport, can_hide, is_outdated_shard};
use dtkv_client::keyspace::{CATALOG_GROUP, check_name};
use dtkv_client::text::count;
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{IdentityResponse, Keyspace, ListKeyspacesResponse};
use dtkv_contract::known_groups;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Selection {
    /// Numbered groups. A group that the user did not name has its generation here, and is omitted if that generation
    /// is destroyed meanwhile.
    pub groups: BTreeMap<u32, Option<u64>>,
    /// Keyspaces that are ready.
    pub listed: ListKeyspacesResponse,
    /// Groups and keyspaces that are known to exist, but cannot be copied.
    pub missing: Vec<Missing>,
}

impl Run<'_> {
    pub(super) async fn select_named(&self) -> Result<Selection> {
        let ids = &self.options.groups;
        let names = &self.options.keyspaces;
        names.iter().try_for_each(|name| check_name(name)).map_err(Error::Invalid)?;
        for id in ids.range(CATALOG_GROUP..) {
            if self.admin.group_status(*id, false).await?.of_keyspaces {
                return Err(Error::Invalid(format!(
                    "g{id} is a shard or the catalog; name whole keyspaces with --keyspaces"
                )));
            }
        }
        let mut listed = if names.is_empty() { Default::default() } else { self.entries().await? };
        listed.keyspaces.retain(|entry| entry.state() == State::Ready && names.contains(&entry.name));
        match names.iter().find(|name| !listed.keyspaces.iter().any(|entry| entry.name == **name)) {
            Some(name) => Err(Error::Refused(format!(
                "keyspace {name} does not exist, is not ready, or may not be read by this caller; see dtkv keyspace ls"
            ))),
            None => Ok(Selection {
                groups: ids.iter().map(|id| (*id, None)).collect(),
                listed,
                missing: Vec::new(),
            }),
        }
    }

    pub(super) async fn select_all(&self, silent: usize, earlier: &[&Listed]) -> Result<Selection> {
        let mut report = self.admin.groups().await?;
        let mut listed = self.entries().await?;
        self.drop_destroyed(&mut report.groups, &listed).await;
        let numbered = report.groups.iter().filter(|group| group.is_numbered());
        let groups: BTreeMap<_, _> = numbered.map(|group| (group.group_id, generation(group))).collect();
        // All replicas of a group may be on the nodes that did not answer.
        if silent > 0 || !report.unreachable.is_empty() {
            let previous = earlier.iter().rfind(|backup| backup.manifest.is_of_cluster());
            let had_more = match previous {
                Some(previous) => self.has_more(previous, &groups, &listed).await,
                None => false,
            };
            if had_more || hides_groups(&report, silent) {
                let why = "groups may be missing, because nodes are down or empty (see dtkv status)";
                return Err(Error::Failed(format!(
                    "{why}; bring them back, restore those groups, or name the others"
                )));
            }
        }
        let mut missing = self.recorded_but_absent(&groups, earlier).await;
        if listed.hidden > 0 {
            return Err(Error::Refused(format!(
                "this caller may not read {}; give it a rule with keyspaces = [\"*\"], or name what to back up",
                count(listed.hidden as usize, "keyspace")
            )));
        }
        let has_keys = |group: &&GroupInfo| group.replicas.iter().any(|replica| replica.tree_nodes > 1);
        if let Some(lost) = unlisted(&report.groups, &listed).find(has_keys) {
            return Err(Error::Failed(format!(
                "{} has keys, but the catalog has no such keyspace; if this lasts and the keyspace was not destroyed, \
                 run dtkv keyspace repair",
                lost.name()
            )));
        }
        if let Some(id) = (1..=self.options.expected_groups).find(|id| !groups.contains_key(id)) {
            return Err(Error::Failed(format!("g{id} is expected, but no node has it; see dtkv status")));
        }
        let why = "it is being restored; finish that, or destroy it";
        let restoring = listed.keyspaces.iter().filter(|entry| is_being_restored(entry));
        missing.extend(restoring.map(|entry| left_out(&entry.name, why.to_owned())));
        listed.keyspaces.retain(|entry| entry.state() == State::Ready);
        Ok(Selection { groups, listed, missing })
    }

    /// Removes destroyed groups from the list. A node that starts from a stale disk may still report their replicas,
    /// and a keyspace may be destroyed between reading the groups and reading the catalog.
    async fn drop_destroyed(&self, groups: &mut Vec<GroupInfo>, listed: &ListKeyspacesResponse) {
        groups.retain(|group| !is_outdated_shard(listed, group));
        let is_minority =
            |group: &&GroupInfo| group.is_numbered() && 2 * group.replicas.len() <= group.voters.len();
        let suspects = groups.iter().filter(is_minority).chain(unlisted(groups, listed));
        let suspects: BTreeSet<u32> = suspects.map(|group| group.group_id).collect();
        let destroyed = self.destroyed(suspects.iter().copied()).await;
        groups.retain(|group| !group.replicas.iter().all(|replica| destroyed.contains(&replica.generation)));
    }

    /// Whether a backup has a keyspace number that the catalog has not reached, or a group that has vanished.
    async fn has_more(
        &self,
        backup: &Listed,
        groups: &BTreeMap<u32, Option<u64>>,
        listed: &ListKeyspacesResponse,
    ) -> bool {
        let absent =
            || backup.states.iter().filter(|it| it.keyspace.is_none() && !groups.contains_key(&it.id));
        let destroyed = self.destroyed(absent().map(|state| state.id)).await;
        absent().any(|state| !destroyed.contains(&state.generation))
            || backup.manifest.last_keyspace_number > listed.last_number
    }

    /// The groups that the nodes have on record, but of which no reachable node has a replica. Groups known to an
    /// earlier backup are skipped, because `compare` reports them.
    async fn recorded_but_absent(
        &self,
        groups: &BTreeMap<u32, Option<u64>>,
        earlier: &[&Listed],
    ) -> Vec<Missing> {
        let is_compared = |id: &u32| {
            let has_ended = |backup: &Listed| backup.manifest.ended.iter().any(|end| end.group == *id);
            earlier.iter().any(|backup| backup.groups.contains(id) || has_ended(backup))
        };
        let newest = known_groups::newest(self.nodes.iter().flat_map(|node| &node.known_groups).copied());
        let existing = newest.values().filter(|record| !record.destroyed).map(|record| record.group_id);
        let absent: Vec<u32> =
            existing.filter(|id| *id < CATALOG_GROUP && !groups.contains_key(id)).collect();
        let mut missing = Vec::new();
        for id in absent.into_iter().filter(|id| !is_compared(id)) {
            let name = format!("g{id}");
            // A node with a stale disk may have missed the destroy, so ask all nodes.
            if !self.options.accepted_losses.contains(&name) && self.destroyed([id]).await.is_empty() {
                let why = format!(
                    "no node that answers has it; see dtkv status, or give it up with dtkv group destroy {id}"
                );
                missing.push(Missing { name, is_keyspace: false, is_lost: false, why });
            }
        }
        missing
    }

    /// The generations of these groups that any node knows to be destroyed. Nodes that do not answer are ignored.
    pub(super) async fn destroyed(&self, ids: impl IntoIterator<Item = u32>) -> BTreeSet<u64> {
        let ids = &Vec::from_iter(ids);
        let ask = async |node: &IdentityResponse| self.admin.node(node.node_id).list_destroyed(ids).await;
        join_all(self.nodes.iter().map(ask)).await.into_iter().flatten().flatten().collect()
    }

    /// Lists the keyspaces, with retries because the catalog may be electing a leader.
    pub(super) async fn entries(&self) -> Result<ListKeyspacesResponse> {
        for _ in 1..super::ATTEMPTS {
            match self.admin.keyspaces(true).await {
                Ok(listed) => return Ok(listed),
                Err(_) => tokio::time::sleep(super::PAUSE).await,
            }
        }
        Ok(self.admin.keyspaces(true).await.map_err(|error| error.context("keyspaces may be missing"))?)
    }
}

/// The generation that all replicas share, or `None` if they differ.
fn generation(group: &GroupInfo) -> Option<u64> {
    let first = group.replicas.first()?.generation;
    group.replicas.iter().all(|replica| replica.generation == first).then_some(first)
}

fn is_being_restored(entry: &Keyspace) -> bool {
    entry.state() == State::Creating && !entry.backup.is_empty()
}

/// The shards that have no catalog entry, or whose entry says that they are still empty.
fn unlisted<'a>(
    groups: &'a [GroupInfo],
    listed: &ListKeyspacesResponse,
) -> impl Iterator<Item = &'a GroupInfo> + use<'a> {
    let entries = listed.keyspaces.iter().filter(|it| it.state() != State::Creating || is_being_restored(it));
    let known: BTreeSet<u32> = entries.flat_map(Keyspace::reserved_group_ids).collect();
    groups.iter().filter(move |group| group.shard().is_some() && !known.contains(&group.group_id))
}

/// Whether all replicas of some numbered group could be on the silent nodes. The voter counts of the visible numbered
/// groups serve as the estimate, or that of the catalog if there are none. Shards do not matter, because the catalog
/// lists them.
pub(crate) fn hides_groups(report: &GroupsReport, silent: usize) -> bool {
    let has_numbered = report.groups.iter().any(GroupInfo::is_numbered);
    let counts =
        |group: &&GroupInfo| if has_numbered { group.is_numbered() } else { group.group_id == CATALOG_GROUP };
    report.is_partial
        && can_hide(&Vec::from_iter(report.groups.iter().filter(counts).cloned()), silent.max(1))
}
