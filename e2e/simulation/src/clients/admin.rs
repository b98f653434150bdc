//! Sets the cluster up, and administers it as a person would: every step may fail, and nobody cleans up after it.

use super::{
    Program, accounts, filling, imports, keyspaces, leases, locks, losses, probes, quiet, rebalancing,
    recovery, registers, steady, trace_failure,
};
use crate::plan::pick;
use crate::time::{self, Ms};
use crate::trace::{self, ProcessId, reach, require};
use dtkv_client::admin::NewKeyspace;
use dtkv_client::{Error, RemoveOptions};
use futures::future::{join_all, try_join_all};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use std::collections::BTreeSet;

pub(super) const CLUSTER: &str = "simulated";
/// A node that never starts. Its data formats stay unknown, which keeps the cluster on the oldest format.
const ABSENT: ProcessId = 15;

#[derive(Default)]
pub(crate) struct State {
    /// Number of tasks that are running.
    pub busy: usize,
    /// Whether the `recovery` or the `losses` workload is running.
    pub is_recovering: bool,
    /// The nodes that the `recovery` workload wants to be down.
    pub lost: Vec<u64>,
    /// The rollback that the `losses` workload has asked for.
    pub rollback: losses::Rollback,
    /// The groups whose members are being changed.
    changing: BTreeSet<u32>,
    /// The groups in which a membership change has an unknown outcome, and may still happen.
    unsure: BTreeSet<u32>,
}

/// A task of the administrator.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Task {
    Transfer {
        group: u32,
        to: ProcessId,
    },
    ChangeMembers {
        group: u32,
    },
    Drain {
        node: ProcessId,
        lasts: Ms,
    },
    DrainReplicas {
        node: ProcessId,
        lasts: Ms,
    },
    RequestReplicas,
    RecreateGroup,
    SwitchFormat {
        node: ProcessId,
    },
    /// Writes much data, and removes it after `lasts`.
    Import {
        group: u32,
        lasts: Ms,
    },
    /// Writes one batch of this size, and removes it after some time.
    LargeRequest {
        group: u32,
        bytes: usize,
        lasts: Ms,
    },
}

impl Program {
    fn node(&self, node: ProcessId) -> dtkv_client::admin::NodeAdmin {
        self.client.admin().node(self.setup().node_address(node).client_address)
    }

    /// Creates the cluster and its groups, and then probes them.
    pub async fn set_up(self) {
        // The nodes are starting.
        time::sleep(1_500).await;
        match self.create_groups().await {
            Ok(()) => self.records.is_set_up.set(true),
            Err(error) => trace::violation("a cluster can be set up", error.to_string()),
        }
        if self.setup().has_leases {
            tokio::task::spawn_local(locks::work(self.clone()));
        }
        if self.setup().has_disasters {
            tokio::task::spawn_local(recovery::work(self.clone()));
        }
        if let Some(group) = self.setup().rolled_back_group() {
            tokio::task::spawn_local(losses::work(self.clone(), group));
        }
        if self.setup().has_transient_keyspace {
            tokio::task::spawn_local(keyspaces::administer(self.clone()));
        }
        if let Some(group) = self.setup().quiet_group() {
            tokio::task::spawn_local(quiet::run(self.clone(), group));
        }
        if let Some((group, _)) = self.setup().lone_group() {
            tokio::task::spawn_local(steady::run(self.clone(), group));
        }
        if self.setup().has(crate::plan::Addition::Bursts) {
            tokio::task::spawn_local(super::bursts::run(self.clone()));
        }
        if self.setup().has(crate::plan::Addition::Greedy) && !self.setup().holds_format {
            tokio::task::spawn_local(super::greedy::run(self.clone()));
        }
        if self.setup().has(crate::plan::Addition::Splits) {
            tokio::task::spawn_local(super::splits::run(self.clone()));
        }
        if self.setup().has(crate::plan::Addition::History) {
            tokio::task::spawn_local(super::history::administer(self.clone()));
        }
        if self.setup().has(crate::plan::Addition::Rebalancing) {
            tokio::task::spawn_local(rebalancing::run(self.clone()));
        }
        if let Some(group) = self.setup().filled_group() {
            self.records.is_filling.set(true);
            tokio::task::spawn_local(filling::run(self.clone(), group));
        }
        probes::run(self).await;
    }

    async fn create_groups(&self) -> Result<(), Error> {
        let setup = self.setup();
        let nodes: Vec<_> = setup
            .nodes()
            .chain(setup.holds_format.then_some(ABSENT))
            .map(|node| setup.node_address(node))
            .collect();
        try_join_all(
            setup.nodes().map(async |node| self.node(node).join_cluster(CLUSTER, nodes.clone()).await),
        )
        .await?;
        if setup.sessions_max.is_some() {
            // Evicted sessions leave markers only once the nodes have found that they all know the newest data format.
            time::sleep(1_500).await;
        }
        let create = async |(id, voters): (u32, &Vec<u64>)| {
            self.bootstrap(id, voters, "first").await?;
            self.prepare(id).await
        };
        // Created concurrently with the other groups, so that additions do not make the set-up longer.
        let added = [
            setup.quiet_group().map(|id| (id, quiet::VOTERS.to_vec())),
            setup.lone_group().map(|(id, voter)| (id, vec![voter as u64])),
            setup.filled_group().map(|id| (id, filling::VOTERS.to_vec())),
            setup.rolled_back_group().map(|id| (id, losses::VOTERS.to_vec())),
        ];
        let added = added.iter().flatten().map(|(id, voters)| self.bootstrap(*id, voters, "first"));
        futures::try_join!(try_join_all((1..).zip(&setup.layout).map(create)), try_join_all(added))?;
        if let Some(keyspace) = &setup.keyspace {
            // No seed reaches the quota, but nodes add up the sizes of the shards for it.
            let new = NewKeyspace::new(&keyspace.name)
                .partition_depth(keyspace.partition_depth)
                .shards(keyspace.shards - setup.pending_shards.get())
                .quota_bytes(pick(&mut rand::rng(), &[0, 1 << 30]));
            self.client.admin().keyspace_create(&new).await?;
            try_join_all(setup.shards().map(|id| self.prepare(id))).await?;
        }
        if setup.has_disasters {
            self.bootstrap(setup.recovered_group(), &[1, 2, 3], "first").await?;
        }
        imports::add_ballast(self).await
    }

    async fn prepare(&self, group: u32) -> Result<(), Error> {
        let group = self.group_handle(group);
        for directory in
            group.partitions().chain(&[registers::DIRECTORY, leases::DIRECTORY].map(|key| group.key(key)))
        {
            group.mkdir(directory).await?;
        }
        accounts::open(&group).await
    }

    async fn bootstrap(&self, group: u32, voters: &[u64], layout: &str) -> Result<(), Error> {
        let create = async |node: &u64| {
            let node = self.node(*node as ProcessId);
            node.bootstrap(CLUSTER, group, voters.to_vec(), layout, Some(voters[0])).await
        };
        if self.setup().holds_format && !self.records.is_set_up.get() {
            // Each node first waits some seconds for the one that never starts, which would add up.
            try_join_all(voters[1..].iter().map(&create)).await?;
            return create(&voters[0]).await.map(drop);
        }
        for node in voters.iter().rev() {
            create(node).await?;
        }
        Ok(())
    }

    pub async fn perform(self, task: Task, mut rng: SmallRng) {
        self.records.admin.borrow_mut().busy += 1;
        let result = match task {
            Task::Transfer { group, to } => {
                let admin = self.client.admin().with_pin(time::ms(pick(&mut rng, &[0, 30_000])));
                admin.transfer_leader(group, rng.random_bool(0.8).then_some(to as u64)).await.map(drop)
            }
            Task::ChangeMembers { group } if self.records.admin.borrow_mut().changing.insert(group) => {
                let changed = self.change_members(group, &mut rng).await;
                let mut state = self.records.admin.borrow_mut();
                state.changing.remove(&group);
                state.unsure.extend(changed.is_err().then_some(group));
                changed
            }
            Task::ChangeMembers { .. } => Ok(()),
            Task::Drain { node, lasts } => {
                self.node(node).set_leader_eviction(time::ms(lasts)).await.map(drop)
            }
            Task::DrainReplicas { node, lasts } => rebalancing::drain(&self, node, lasts).await,
            Task::RequestReplicas => Box::pin(rebalancing::request(&self, &mut rng)).await,
            Task::RecreateGroup => self.recreate_group(&mut rng).await,
            Task::SwitchFormat { node } => self.node(node).tombstone(ABSENT as u64).await,
            Task::Import { group, lasts } => imports::import(&self, group, lasts, &mut rng).await,
            Task::LargeRequest { group, bytes, lasts } => {
                imports::write_at_once(&self, group, bytes, lasts, &mut rng).await
            }
        };
        trace::event(&format!("{task:?}: {result:?}"));
        self.records.admin.borrow_mut().busy -= 1;
    }

    fn some_nodes(&self, count: usize, rng: &mut SmallRng) -> Vec<u64> {
        let mut nodes: Vec<u64> = self.setup().nodes().map(|node| node as u64).collect();
        nodes.shuffle(rng);
        nodes.truncate(count);
        nodes
    }

    async fn change_members(&self, group: u32, rng: &mut SmallRng) -> Result<(), Error> {
        let mut learners = self.some_nodes(rng.random_range(3..=6), rng);
        let count = pick(rng, if self.setup().has_few_voters { &[1, 2, 2, 3] } else { &[3, 3, 4, 5] });
        let voters: Vec<u64> = learners.drain(..count.min(learners.len())).collect();
        let admin = self.client.admin();
        let status = admin.group_status(group, true).await?;
        trace::event(&format!(
            "g{group}: from voters {:?} to {voters:?} and learners {learners:?}",
            status.voters
        ));
        let mut index = status.config_index;
        let is_new = |node: &&u64| !status.voters.contains(node) && !status.learners.contains(node);
        if let Some(node) = voters.iter().find(is_new)
            && !self.records.admin.borrow().unsure.contains(&group)
        {
            let added = admin
                .add_learner(group, self.setup().node_address(*node as ProcessId), Some(u64::MAX), false)
                .await;
            require!(added.is_err(), "a change needs the present configuration", "g{group} got n{node}");
        }
        for node in voters.iter().chain(&learners).filter(|node| !status.voters.contains(node)) {
            index = admin
                .add_learner(group, self.setup().node_address(*node as ProcessId), Some(index), rng.random())
                .await?;
        }
        let removed_at = admin.change_membership(group, index, voters.clone(), learners.clone()).await?;
        let is_removed =
            |node: &ProcessId| !voters.iter().chain(&learners).any(|member| *member == *node as u64);
        let destroy = async |node| self.node(node).destroy_replica(group, removed_at).await;
        for destroyed in join_all(self.setup().nodes().filter(is_removed).map(destroy)).await {
            if destroyed? {
                trace::reach(reach::REPLICA_DESTROYED);
            }
        }
        Ok(())
    }

    /// Destroys the spare group, and returns whether any node had it. Unreachable nodes keep their replicas.
    pub async fn destroy_spare_group(&self) -> bool {
        let id = self.setup().spare_group();
        let destroy = async |node| self.node(node).destroy_group(id, CLUSTER).await.unwrap_or(false);
        join_all(self.setup().nodes().map(destroy)).await.contains(&true)
    }

    async fn recreate_group(&self, rng: &mut SmallRng) -> Result<(), Error> {
        let id = self.setup().spare_group();
        let has_existed = self.destroy_spare_group().await;
        let layout = format!("{:x}", rng.random::<u32>());
        self.bootstrap(id, &self.some_nodes(3, rng), &layout).await?;
        self.client.group(id).put(&layout, "v").await?;
        if has_existed {
            trace::reach(reach::GROUP_RECREATED);
        }
        Ok(())
    }

    /// Removes the imports, which may keep a replica from fitting into memory, and lets all nodes reach the newest
    /// format.
    pub async fn clean_up(self) {
        let recursive = RemoveOptions { recursive: true, ..RemoveOptions::default() };
        for group in self.setup().groups().map(|id| self.group_handle(id)) {
            while trace_failure(
                "the removal of imports",
                group.remove_unrecoverable(group.key(imports::DIRECTORY), recursive).await,
            )
            .is_err()
            {
                time::sleep(200).await;
            }
        }
        if !self.setup().holds_format {
            return;
        }
        for node in self.setup().nodes() {
            while self.node(node).tombstone(ABSENT as u64).await.is_err() {
                time::sleep(200).await;
            }
        }
    }
}
