//! Creates a keyspace: writes its entry, bootstraps the shards, defines them once all have a leader, and marks it ready.

use super::catalog::{Catalog, run_all};
use super::{Retries, not_yet, refused, shards_of};
use crate::admin::placing::place_keyspace;
use crate::admin::{Admin, HistoryView, planner_input};
use crate::error::Error;
use crate::keyspace::{check_name, check_shape};
use crate::placement::{GroupPlacement, first_index};
use crate::text;
use crate::v1::keyspace::State;
use crate::v1::{DefineShardRequest, FirstMembers, HistoryLimits, Keyspace, NodeAddress};
use dtkv_planner::{PlacementInput, REPLICAS_DEFAULT, ReplicaCount};

/// Options of [`Admin::keyspace_create`].
#[derive(Clone, Debug)]
#[must_use]
pub struct NewKeyspace {
    entry: Keyspace,
    replicas: Option<usize>,
}

impl NewKeyspace {
    /// One tree on one shard, without a quota and without a history.
    pub fn new(name: impl Into<String>) -> NewKeyspace {
        NewKeyspace {
            entry: Keyspace { name: name.into(), shards: 1, ..Keyspace::default() },
            replicas: None,
        }
    }

    /// Sets how many leading segments of a key are its partition. It cannot be changed later.
    pub fn partition_depth(mut self, depth: u32) -> NewKeyspace {
        self.entry.partition_depth = depth;
        self
    }

    /// Lets shards split automatically up to this number; see [`Admin::keyspace_set_max_shards`].
    pub fn max_shards(mut self, max_shards: u32) -> NewKeyspace {
        self.entry.max_shards = max_shards;
        self
    }

    /// Sets the number of shards to begin with, up to 64. More than one need a depth. A keyspace that exists may have more.
    pub fn shards(mut self, shards: u32) -> NewKeyspace {
        self.entry.shards = shards;
        self
    }

    /// Limits the size of all shards together; 0 means no limit.
    pub fn quota_bytes(mut self, bytes: u64) -> NewKeyspace {
        self.entry.quota_bytes = bytes;
        self
    }

    /// Keeps a history from the first write; see [`Admin::keyspace_set_history`]. Without this, a keyspace that exists may
    /// have any history.
    pub fn history(mut self, limits: HistoryLimits) -> NewKeyspace {
        self.entry.history = Some(limits);
        self
    }

    /// Sets the number of voters of each shard. The default is 3, or all nodes if there are fewer. A keyspace that
    /// exists grows to that number, and is refused if it has more. The number stays its replica count, unless it is 1 or 2
    /// and the cluster has no other nodes; see [`Admin::keyspace_set_replicas`].
    pub fn replicas(mut self, replicas: usize) -> NewKeyspace {
        self.replicas = Some(replicas);
        self
    }

    /// Checks that an entry with this name is the wanted keyspace.
    fn check_same(&self, found: &Keyspace) -> Result<(), Error> {
        let settings = |it: &Keyspace| (it.kind, it.partition_depth, it.quota_bytes);
        let has_shards =
            found.shards >= self.entry.shards && [0, found.max_shards].contains(&self.entry.max_shards);
        let history =
            |it: &Keyspace| HistoryView::new(&Keyspace { refuses_unrecoverable: None, ..it.clone() }, &[]);
        let has_history = self.entry.history.is_none() || history(found) == history(&self.entry);
        let why = match found.state() {
            State::Destroying => "is being destroyed; finish that with dtkv keyspace destroy".to_owned(),
            _ if !found.backup.is_empty() => {
                format!("is being restored from {}; repeat that restore, or destroy it", found.backup)
            }
            _ if settings(found) == settings(&self.entry) && has_shards => match history(found) {
                _ if has_history => return Ok(()),
                other => format!(
                    "exists already, with {}; change that with dtkv keyspace set --history",
                    other.map_or("no history".into(), |it| format!("a history of {}", it.limits()))
                ),
            },
            _ => format!(
                "exists already, with {}{}, partition depth {} and {} quota; use these settings or another name, or see \
                 dtkv keyspace set --help",
                text::count(found.shards as usize, "shard"),
                if found.max_shards == 0 {
                    String::new()
                } else {
                    format!(" of at most {}", found.max_shards)
                },
                found.partition_depth,
                if found.quota_bytes == 0 { "no".to_owned() } else { text::size(found.quota_bytes) }
            ),
        };
        Err(refused(format!("keyspace {} {why}", found.name)))
    }
}

impl Admin {
    /// Creates a keyspace, and with the first one the catalog. Returns it once it serves, and whether this call is known to
    /// have taken the name. If the keyspace exists with the same settings, the call finishes what is left to do.
    ///
    /// # Errors
    /// - `InvalidArgument`: name, depth, shards or history break their rules, or too few nodes can take a replica.
    /// - `Precondition`: the name is taken, a shard of it is missing, the cluster is at a limit, too many nodes are full, or an
    ///   operator manages it. Without a catalog, every node must also answer. All must run 0.22.0 or later, and for a history
    ///   0.25.0. A keyspace that is not ready yet needs a majority of the nodes, as in [`Admin::group_create`].
    pub async fn keyspace_create(&self, new: &NewKeyspace) -> Result<(Keyspace, bool), Error> {
        let Keyspace { name, partition_depth, shards, max_shards, .. } = &new.entry;
        check_name(name).and(check_shape(*partition_depth, *shards)).map_err(Error::invalid)?;
        if (1..*shards).contains(max_shards) {
            return Err(Error::invalid(format!(
                "the maximum of {max_shards} is below the {shards} shards to begin with"
            )));
        }
        check_shape(*partition_depth, *max_shards.max(shards)).map_err(Error::invalid)?;
        new.entry.history.iter().try_for_each(HistoryLimits::check).map_err(Error::invalid)?;
        let mut retries = Retries::new(self, format!("keyspace {name} is not ready"));
        let mut is_new = false;
        loop {
            match Box::pin(self.try_create(new, &mut retries, &mut is_new)).await {
                Ok(keyspace) => {
                    let grown = Box::pin(self.apply_count(&keyspace, new.replicas)).await;
                    let is_ready = |error: Error| error.after(format!("keyspace {name} is ready"));
                    grown.map_err(|error| if retries.has_written { is_ready(error) } else { error })?;
                    if new.entry.keeps_history() {
                        Box::pin(self.await_history(&keyspace)).await?;
                    }
                    return Ok((keyspace, is_new));
                }
                Err(error) => retries.back_off(error).await?,
            }
        }
    }

    async fn try_create(
        &self,
        new: &NewKeyspace,
        retries: &mut Retries,
        is_new: &mut bool,
    ) -> Result<Keyspace, Error> {
        let name = &new.entry.name;
        let survey = Catalog::survey(self).await?;
        let majority = survey.majority_check().check_majority(&format!("keyspace {name}"));
        let is_ready = |entry: &Keyspace| entry.name == *name && entry.state() == State::Ready;
        // The copies need no quorum, so a minority neither begins a catalog nor waits for one.
        if majority.is_err()
            && !self.keyspaces_at(&survey.nodes, false).await?.1.keyspaces.iter().any(is_ready)
        {
            majority.clone()?;
        }
        let catalog = survey.ensure_group(false).await?.read().await?;
        catalog.sweep().await;
        let found = catalog.entry(name);
        if !found.is_some_and(is_ready) {
            majority?;
        }
        if let Some(found) = found {
            new.check_same(found)?;
        }
        let entry = match found {
            Some(ready) if ready.state() == State::Ready => {
                // The replicas were listed before the entries, and another caller may have created some since.
                if catalog.check_whole(ready).is_err() {
                    Catalog::survey(self).await?.check_whole(ready)?;
                }
                catalog.publish().await;
                return Ok(ready.clone());
            }
            Some(begun) if catalog.can_finish(begun)? => begun.clone(),
            None if retries.number.is_some() => return Err(refused("it was destroyed meanwhile")),
            // Take a new number, so that old and new replicas can never be in one group.
            _ => {
                let entry = catalog.plan(new)?;
                retries.swap(&catalog, found, Some(&entry)).await?;
                if found.is_some() {
                    return Err(not_yet("its shards need other nodes"));
                }
                *is_new = true;
                entry
            }
        };
        retries.number = Some(entry.number);
        retries.has_written = true;
        catalog.record_first_count(&entry, new.replicas).await?;
        let started = catalog.start_shards(&entry).await;
        // A destroy that begins after this sees all replicas. After an earlier one, the next attempt sweeps them.
        catalog.swap(Some(&entry), Some(&entry)).await?;
        started?;
        run_all((0..entry.shards).map(|shard| self.define_shard(&entry, shard)).collect()).await?;
        let ready = catalog.mark_ready(&entry).await?;
        catalog.publish().await;
        Ok(ready)
    }

    /// Grows a keyspace that had another count, and the catalog.
    async fn apply_count(&self, entry: &Keyspace, replicas: Option<usize>) -> Result<(), Error> {
        let changed = match replicas {
            Some(replicas) if !Catalog::open(self).await?.has_count(entry, replicas) => Some(replicas),
            _ => None,
        };
        self.grow_keyspace(entry, changed).await
    }

    async fn define_shard(&self, entry: &Keyspace, shard: u32) -> Result<(), Error> {
        let group_id = entry.group_id(shard);
        let request = DefineShardRequest { epoch: self.epoch, group_id, shard: Some(entry.shard(shard)) };
        self.at_leader(group_id, false, request, async |mut admin, request| admin.define_shard(request).await)
            .await
            .map(drop)
    }
}

impl Catalog {
    /// Lets a keyspace serve, and returns its new entry. All its shards must be defined.
    ///
    /// # Errors
    /// `GroupNotReady` if the entry has changed.
    pub async fn mark_ready(&self, entry: &Keyspace) -> Result<Keyspace, Error> {
        let ready = Keyspace {
            state: State::Ready.into(),
            first_members: Vec::new(),
            first_index: 0,
            backup: String::new(),
            ..entry.clone()
        };
        self.swap(Some(entry), Some(&ready)).await.map(|()| ready)
    }

    fn plan(&self, new: &NewKeyspace) -> Result<Keyspace, Error> {
        let entry = Keyspace { number: self.last_number().saturating_add(1), ..new.entry.clone() };
        self.check_new(std::slice::from_ref(&entry))?;
        self.check_history_format(&entry)?;
        // Silent nodes count, so that a shard does not get too few replicas.
        let replicas = new.replicas.unwrap_or((self.nodes.len() + self.silent.len()).min(REPLICAS_DEFAULT));
        let eligible_nodes = self.eligible_nodes().len();
        if eligible_nodes < replicas {
            // Fewer voters tolerate fewer failures, so only the caller may choose them.
            let possible = eligible_nodes.max(1);
            let way_out = format!(
                "begin with --replicas {possible}, and repeat the command with --replicas {replicas} later"
            );
            let checked = self.check_all_answer(&format!("each shard needs {replicas} nodes"));
            checked.map_err(|error| refused(format!("{}, or {way_out}", error.message())))?;
        }
        let first_members = place_keyspace(&self.placement_input(), &entry, replicas)?;
        let first_index = first_index::choose(self.nodes.iter().map(|node| node.next_first_index));
        Ok(Keyspace { first_members, first_index, ..entry })
    }

    /// The input for the planner. It includes the shards that other callers are about to create.
    fn placement_input(&self) -> PlacementInput {
        let absent = [&self.silent[..], &self.empty].concat();
        let mut placement_input = planner_input::placement_input_of(&self.nodes, &absent, &self.groups);
        for entry in &self.listed.keyspaces {
            if let Some(first) = entry.first_members.first() {
                placement_input.expect(entry, first.nodes.len());
            }
        }
        placement_input
    }

    fn is_deliberate(&self, replicas: usize) -> bool {
        ReplicaCount::is_deliberate(replicas, self.eligible_nodes().len())
    }

    /// Records the requested replica count before the shards exist, so that no rebalance gives them the default. A call
    /// that finishes a keyspace which was begun with another count leaves this to [`Admin::apply_count`].
    async fn record_first_count(&self, entry: &Keyspace, replicas: Option<usize>) -> Result<(), Error> {
        let was_placed = |replicas: usize| entry.first_members.iter().all(|it| it.nodes.len() == replicas);
        match replicas.filter(|replicas| was_placed(*replicas) && self.is_deliberate(*replicas)) {
            Some(replicas) => self.set_replica_counts(&[(entry, replicas)]).await,
            None => Ok(()),
        }
    }

    /// Whether all shards have this many voters, and the count needs no further record.
    fn has_count(&self, entry: &Keyspace, replicas: usize) -> bool {
        let is_recorded = self.replica_count(entry) == ReplicaCount::requested(replicas);
        let has_voters = shards_of(entry, &self.groups).iter().all(|shard| shard.voters.len() == replicas);
        has_voters && (is_recorded || !self.is_deliberate(replicas))
    }

    /// Whether any shard is defined. If so, all shards have existed and may have keys: a revived catalog can have
    /// forgotten that the keyspace was ready.
    fn has_defined_shard(&self, entry: &Keyspace) -> bool {
        shards_of(entry, &self.groups).iter().any(|group| group.shard().is_some())
    }

    /// Whether an interrupted create can go on with its first members.
    fn can_finish(&self, entry: &Keyspace) -> Result<bool, Error> {
        if self.has_defined_shard(entry) {
            return Ok(true);
        }
        if self.is_revived() {
            self.check_all_answer("may have keys that the revived catalog does not know of")?;
        }
        let eligible_nodes = self.eligible_nodes();
        let is_there = |first: &&FirstMembers| {
            !first.nodes.is_empty() && first.nodes.iter().all(|node| eligible_nodes.contains(node))
        };
        Ok(entry.first_members.iter().take_while(is_there).count() == entry.shards as usize)
    }

    async fn start_shards(&self, entry: &Keyspace) -> Result<(), Error> {
        if self.has_defined_shard(entry) {
            return Ok(());
        }
        run_all(
            entry
                .group_ids()
                .zip(&entry.first_members)
                .map(|(id, first)| self.start_shard(id, &first.nodes, entry.first_index))
                .collect(),
        )
        .await
    }

    /// Creates the group of a shard, and waits for its leader.
    async fn start_shard(&self, group_id: u32, nodes: &[u64], first_index: u64) -> Result<(), Error> {
        let mut group = GroupPlacement { group_id, members: nodes.to_vec(), preferred_leader: nodes[0] };
        group.members.sort_unstable();
        // The leader comes last, so that it wins its first election.
        for node in nodes.iter().rev() {
            self.bootstrap(*node, &group, 0, first_index).await?;
        }
        // Cache the leader, which saves asking every node for all its groups.
        self.admin
            .shared()
            .router
            .redirect(group_id, &NodeAddress { node_id: nodes[0], ..NodeAddress::default() });
        self.admin.group_status(group_id, true).await.map(drop)
    }
}
