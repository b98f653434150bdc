//! Bootstraps the Raft group of the catalog.
//!
//! There must never be two catalogs, although two callers may see different nodes. So a caller first creates one
//! replica, which announces the members. It continues only if all nodes then answer, and none has another catalog. Of
//! two callers with different members, at least the later one sees the other.

use super::catalog::{Catalog, is_empty};
use super::{Retries, not_yet, refused};
use crate::admin::Admin;
use crate::admin::init::LIVES_MAX;
use crate::admin::placing::catalog_members;
use crate::error::Error;
use crate::keyspace::{CATALOG_GROUP, DATA_FORMAT};
use crate::placement::first_index::{self, beginning_at};
use crate::placement::{GroupPlacement, keyspace_layout_hash};
use crate::v1::IdentityResponse;
use crate::v1::failure::Reason;

const MAY_HAVE_IT: &str = "may have the catalog of keyspaces";

impl Catalog {
    /// Like [`Catalog::open`], but creates the catalog if the cluster has never had one.
    ///
    /// # Errors
    /// Also `Precondition` if a node does not answer then, or cannot have keyspaces.
    pub async fn open_or_create(admin: &Admin) -> Result<Catalog, Error> {
        let mut retries = Retries::new(admin, String::new());
        loop {
            match async { Catalog::survey(admin).await?.ensure_group(false).await?.read().await }.await {
                Ok(catalog) => return Ok(catalog),
                Err(error) => retries.back_off(error).await?,
            }
        }
    }

    /// Creates the catalog's group, or its missing replicas. A lost catalog is only recreated if `again` is set.
    pub(super) async fn ensure_group(mut self, again: bool) -> Result<Catalog, Error> {
        self.check_nodes()?;
        if self.nodes.is_empty() {
            self.check_all_answer(MAY_HAVE_IT)?;
            return Err(refused("no node belongs to a cluster yet; initialize the cluster first"));
        }
        if self.group().is_none() && self.is_known() && !again {
            return Ok(self);
        }
        if self.group().is_some_and(|group| group.has_lost_all_data()) {
            self.check_all_answer(MAY_HAVE_IT)?;
            return Err(refused(format!(
                "the replicas of the catalog have lost all their data; remove them with dtkv group destroy \
                 {CATALOG_GROUP}, and then rebuild it with dtkv keyspace repair"
            )));
        }
        // A replica has no voters for a moment, or after a crash in that moment.
        if self.group().is_none_or(|group| group.voters.is_empty() && group.replicas.iter().all(is_empty)) {
            self.check_all_answer(MAY_HAVE_IT)?;
            let members = catalog_members(&self.nodes);
            let first = *members.first().ok_or_else(|| refused("all nodes are draining; undrain one"))?;
            self.announce(&GroupPlacement { group_id: CATALOG_GROUP, members, preferred_leader: first })
                .await?;
            return Err(not_yet("the catalog of keyspaces is being created"));
        }
        let is_new = |catalog: &Catalog| {
            let mut replicas = catalog.group().into_iter().flat_map(|group| &group.replicas);
            replicas.all(|it| is_empty(it) && it.config_index <= it.first_index && it.origin.is_none())
        };
        if !is_new(&self) {
            return Ok(self);
        }
        // Only a survey that begins after the announcement proves anything.
        self = Catalog::survey(&self.admin).await?;
        self.check_single()?;
        if !is_new(&self) {
            return Ok(self);
        }
        let Some(group) = self.group() else { return Ok(self) };
        // A second replica shows that an earlier caller has passed this check.
        if group.replicas.len() == 1 {
            self.check_all_answer(MAY_HAVE_IT)?;
        }
        if !group.missing.is_empty() {
            let members = group.voters.clone();
            let preferred_leader = group.replicas[0].node_id;
            let placement = GroupPlacement { group_id: CATALOG_GROUP, members, preferred_leader };
            let life = self.announce(&placement).await?;
            for node in &group.missing {
                self.bootstrap(*node, &placement, life, self.first_index()).await?;
            }
        }
        Ok(self)
    }

    /// The first log index of the new or existing catalog. The index is part of the generation, so neither the replicas
    /// of a lost catalog nor the tombstones from its moves apply to the next one.
    fn first_index(&self) -> u64 {
        match self.group().and_then(|group| group.replicas.first()) {
            Some(replica) => replica.first_index,
            None if self.is_known() => {
                first_index::choose(self.nodes.iter().map(|node| node.next_first_index))
            }
            // The operator and earlier releases begin the first catalog at 0 too.
            None => 0,
        }
    }

    /// Creates the replica of the first leader, unless it exists. Returns how often a catalog with these members was
    /// destroyed.
    async fn announce(&self, group: &GroupPlacement) -> Result<u32, Error> {
        let mut life = 0;
        loop {
            match self.bootstrap(group.preferred_leader, group, life, self.first_index()).await {
                Err(error) if error.reason() == Reason::GroupDestroyed && life < LIVES_MAX => life += 1,
                // Another caller was first, with other members.
                Err(error) if error.reason() == Reason::Precondition => return Err(not_yet(error.message())),
                outcome => return outcome.map(|()| life),
            }
        }
    }

    pub(super) async fn bootstrap(
        &self,
        node: u64,
        group: &GroupPlacement,
        life: u32,
        first_index: u64,
    ) -> Result<(), Error> {
        let hash = beginning_at(keyspace_layout_hash(&self.cluster_id, group, life), first_index);
        let at = self.admin.node(node);
        let created = at.bootstrap(
            &self.cluster_id,
            group.group_id,
            group.members.clone(),
            &hash,
            Some(group.preferred_leader),
        );
        created.await.map(drop).map_err(|error| error.context(format!("n{node}")))
    }

    /// Checks that all nodes can have keyspaces. Nodes check this too, but each only for itself, and only once others
    /// may have created replicas.
    pub(super) fn check_nodes(&self) -> Result<(), Error> {
        if let Some(IdentityResponse { node_id, version, .. }) =
            self.nodes.iter().find(|node| is_outdated(node))
        {
            return Err(refused(format!(
                "n{node_id} runs {version}; keyspaces need 0.22.0 or later on every node"
            )));
        }
        match self.groups.iter().find(|group| group.group_id >= CATALOG_GROUP && group.is_numbered()) {
            Some(group) => Err(refused(format!(
                "keyspaces need the group ids from {CATALOG_GROUP}, but g{} exists; copy its keys to a group with a lower id, \
                 and destroy it",
                group.group_id
            ))),
            None => Ok(()),
        }
    }
}

/// Whether a node is too old for keyspaces. The disk format alone does not show that, because a node keeps its old
/// format for a moment after the upgrade.
fn is_outdated(node: &IdentityResponse) -> bool {
    let minor = node.version.strip_prefix("0.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    node.disk_format_version < DATA_FORMAT && minor.is_some_and(|minor| minor < 22)
}
