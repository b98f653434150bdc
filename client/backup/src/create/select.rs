//! Chooses the groups and keyspaces of a backup. One that could lack any of them must fail, because it would displace
//! complete ones.

use super::Run;
use crate::catalog::{Catalog, Listed};
use crate::{Error, Result};
use dtkv_client::keyspace::{CATALOG_GROUP, check_name};
use dtkv_client::text::count;
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{Keyspace, ListKeyspacesResponse};
use std::collections::BTreeSet;

/// Numbered groups, and keyspaces that are ready.
type Selection = (BTreeSet<u32>, ListKeyspacesResponse);

impl Run<'_> {
    pub(super) async fn select_named(&self) -> Result<Selection> {
        let (ids, names) = (&self.options.groups, &self.options.keyspaces);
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
            None => Ok((ids.clone(), listed)),
        }
    }

    pub(super) async fn select_all(&self, silent: usize) -> Result<Selection> {
        let (report, mut listed) = (self.admin.groups().await?, self.entries().await?);
        let (numbered, shards): (Vec<_>, Vec<_>) =
            report.groups.iter().partition(|group| group.is_numbered());
        let ids: BTreeSet<u32> = numbered.iter().map(|group| group.group_id).collect();
        // Only the nodes of a group know that it exists, so silent nodes can hide one.
        if silent > 0 || !report.unreachable.is_empty() {
            let catalog = Catalog::read(&self.folder.parent()).await?;
            let had_more = |backup: &Listed| {
                backup.groups.iter().any(|id| !ids.contains(id))
                    || backup.manifest.last_keyspace_number > listed.last_number
            };
            if report.is_partial
                || catalog.backups.iter().rfind(|backup| backup.manifest.whole).is_some_and(had_more)
            {
                let why = "groups may be missing, because nodes are down or empty (see dtkv status)";
                return Err(Error::Failed(format!(
                    "{why}; bring them back, restore those groups, or name the others"
                )));
            }
        }
        if listed.hidden > 0 {
            return Err(Error::Refused(format!(
                "this caller may not read {}; give it a rule with keyspaces = [\"*\"], or name what to back up",
                count(listed.hidden as usize, "keyspace")
            )));
        }
        let is_new = |entry: &&Keyspace| entry.state() == State::Creating;
        if let Some(Keyspace { name, .. }) =
            listed.keyspaces.iter().filter(is_new).find(|entry| !entry.backup.is_empty())
        {
            return Err(Error::Failed(format!(
                "keyspace {name} is being restored; finish that, or destroy it"
            )));
        }
        let known: BTreeSet<u32> =
            listed.keyspaces.iter().filter(|entry| !is_new(entry)).flat_map(Keyspace::group_ids).collect();
        let mut unknown =
            shards.iter().filter(|group| group.shard().is_some() && !known.contains(&group.group_id));
        if let Some(lost) = unknown.find(|group| group.replicas.iter().any(|replica| replica.tree_nodes > 1))
        {
            return Err(Error::Failed(format!(
                "{} has keys, but the catalog has no such keyspace; if this lasts, run dtkv keyspace repair",
                lost.name()
            )));
        }
        listed.keyspaces.retain(|entry| entry.state() == State::Ready);
        match (1..=self.options.expected_groups).find(|id| !ids.contains(id)) {
            Some(id) => Err(Error::Failed(format!("g{id} is expected, but no node has it; see dtkv status"))),
            None if ids.is_empty() && listed.keyspaces.is_empty() => {
                Err(Error::Refused("the cluster has no groups and no keyspaces".into()))
            }
            None => Ok((ids, listed)),
        }
    }

    /// The catalog may be electing a leader.
    async fn entries(&self) -> Result<ListKeyspacesResponse> {
        for _ in 1..super::ATTEMPTS {
            match self.admin.keyspaces(true).await {
                Ok(listed) => return Ok(listed),
                Err(_) => tokio::time::sleep(super::PAUSE).await,
            }
        }
        Ok(self.admin.keyspaces(true).await.map_err(|error| error.context("keyspaces may be missing"))?)
    }
}
