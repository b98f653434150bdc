//! Checks of steps that create or destroy the catalog and keyspaces.

use super::nodes::may_hide_replicas;
use super::{Invariant, Violation, ensure};
use crate::keyspace::Catalog;
use crate::observed::{Cluster, GroupId, Replica};
use crate::step::Step;
use dtkv_client::keyspace::CATALOG_GROUP;
use dtkv_client::placement::first_index;
use dtkv_client::v1::{Keyspace, keyspace::State};
use std::collections::BTreeSet;

fn entry_of(cluster: &Cluster, group: GroupId) -> Option<&Keyspace> {
    cluster.catalog.entries().find(|entry| entry.reserved_group_ids().contains(&group))
}

/// I19: a shard that may have keys is destroyed, and a history is changed, only as a user has asked.
pub fn destroyed_on_request(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I19, || format!("{step}: {why}"));
    match step {
        Step::DestroyShard { group: id, .. } => {
            let (Some(last), Some(number), Some(group)) =
                (cluster.catalog.last_number(), cluster.keyspace_number(*id), cluster.groups.get(id))
            else {
                return require(false, "it is no shard of a catalog that was read");
            };
            let is_allowed = match (entry_of(cluster, *id), group.keyspace()) {
                (Some(entry), _) => entry.state() == State::Destroying,
                (None, Some(name)) => cluster.is_marked_for_destroy(name),
                (None, None) => number <= last && group.replicas.values().all(Replica::is_unused),
            };
            require(is_allowed, "no user has asked for it")
        }
        Step::ChangeCatalog { change, .. } => match (&change.before, &change.after) {
            (Some(before), None) => {
                require(before.state() == State::Destroying, "no user has asked for it")?;
                require(
                    cluster.shards_of(before).next().is_none() && !may_hide_replicas(cluster),
                    "a node may still have a replica",
                )
            }
            (_, Some(after)) if after.state() == State::Destroying => {
                require(cluster.is_marked_for_destroy(&after.name), "no user has asked for it")
            }
            (Some(before), Some(after)) if before.history != after.history => {
                let wanted = cluster.keyspaces.get(&after.name).and_then(|wanted| wanted.history);
                require(wanted.is_some() && wanted == after.history, "no user has asked for this history")
            }
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

/// I20: there is one catalog, and no empty catalog or keyspace replaces an existing one or a backup.
pub fn created_once(cluster: &Cluster, _: &[Step], step: &Step) -> Result<(), Violation> {
    let require = |holds, why: &str| ensure(holds, Invariant::I20, || format!("{step}: {why}"));
    let is_new = |entry: &Keyspace| entry.state() == State::Creating && entry.backup.is_empty();
    match step {
        Step::Bootstrap { group: CATALOG_GROUP, preferred_leader, .. } => {
            let is_first = cluster.catalog == Catalog::Absent && !may_hide_replicas(cluster);
            let continues = cluster
                .groups
                .get(&CATALOG_GROUP)
                .is_some_and(|group| group.replicas.contains_key(preferred_leader));
            require(is_first || continues, "there may be another catalog")?;
        }
        Step::Bootstrap { group, members, layout_hash, .. } if *group > CATALOG_GROUP => {
            let entry = entry_of(cluster, *group).filter(|entry| is_new(entry));
            let first = entry.and_then(|entry| entry.first_members.get((group - entry.group_id(0)) as usize));
            require(
                first.is_some_and(|first| BTreeSet::from_iter(first.nodes.clone()) == *members)
                    && entry.is_some_and(|entry| entry.first_index == first_index::of(layout_hash)),
                "not as recorded",
            )?;
        }
        Step::DefineShard { group, .. } => {
            require(entry_of(cluster, *group).is_some_and(is_new), "not as recorded")?
        }
        Step::ChangeCatalog { change, .. } => {
            let Some(last) = cluster.catalog.last_number() else { return require(false, "it was not read") };
            require(
                cluster.catalog.entry(change.name()) == change.before.as_ref(),
                "the entry is another one",
            )?;
            if let Some(number) = change.new_number() {
                require(
                    number > last && change.before.as_ref().is_none_or(is_new),
                    "number or name are in use",
                )?;
                let mut shards =
                    cluster.shards().map(|(id, group)| (cluster.keyspace_number(id), group.keyspace()));
                let exists = shards
                    .any(|(its, name)| its == Some(number) || name.is_some_and(|name| name == change.name()));
                require(!exists, "it has shards already")?;
            }
        }
        _ => return Ok(()),
    }
    require(cluster.identity.bootstrapped, "a backup may bring keyspaces")
}
