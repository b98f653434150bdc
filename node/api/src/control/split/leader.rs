//! The steps that the leader of a parent takes, by its own state and the catalog.

use super::{SplitDriver, attempt, calls, halves};
use crate::metrics::GaugeGuard;
use crate::metrics::splits::Outcome;
use dtkv_contract::v1::{Keyspace, Shard, Split};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_raft::group::Group;
use futures::future::{join, join3};
use std::sync::Arc;

/// The next step for the leader of a shard.
pub(super) enum Action {
    /// The catalog asks this shard to split.
    Split,
    /// The split that has created the shard with this number has switched, but is not complete.
    Finish(u32),
    /// The shard has lost a switch, as in a revival, and must give up the child's key range again.
    Narrow,
    /// The shard still stores keys that have moved to its child, and must delete them.
    Shed,
    /// The catalog no longer asks for the attempt that an earlier leader has begun.
    Abort,
}

impl Action {
    pub fn of(group: &Group, shard: &Shard, entry: &Keyspace) -> Option<Action> {
        let state = group.split_state();
        match entry.split().filter(|split| is_parent(shard, entry, split.shard)) {
            _ if shard.implied_shards() > entry.shards => Some(Action::Finish(shard.implied_shards() - 1)),
            Some(split) if split.shard < entry.shards => Some(Action::Finish(split.shard)),
            _ if shard.level < entry.level(shard.number) => Some(Action::Narrow),
            _ if state.shedding.is_some() => Some(Action::Shed),
            Some(_) => Some(Action::Split),
            None => state.is_copying.then_some(Action::Abort),
        }
    }
}

fn is_parent(shard: &Shard, entry: &Keyspace, child: u32) -> bool {
    entry.parent_of(child).is_some_and(|parent| parent.number == shard.number)
}

/// The leader of a shard, with its shard definition and catalog entry as of the start of a step.
pub(super) struct Leader {
    pub driver: Arc<SplitDriver>,
    pub group: Group,
    pub shard: Shard,
    pub entry: Arc<Keyspace>,
}

impl Leader {
    pub fn id_of(&self, shard: u32) -> GroupId {
        GroupId(self.entry.group_id(shard))
    }

    pub async fn execute(&self, action: Action) -> Result<(), Failure> {
        match action {
            Action::Split => self.split().await,
            Action::Finish(child) => self.finish(child).await,
            Action::Narrow => self.narrow().await,
            Action::Shed => self.shed().await,
            Action::Abort => self.group.commit_step(Step::Abort(true)).await.map(drop),
        }
    }

    /// Makes one attempt. If that fails while this replica leads, it undoes the split.
    async fn split(&self) -> Result<(), Failure> {
        let entry = self.driver.fresh_entry(self.group.id()).await?;
        let Some(split) =
            entry.split().filter(|split| entry.parent_of(split.shard).as_ref() == Some(&self.shard))
        else {
            return Ok(());
        };
        let cause = match self.measured_attempt(split).await {
            (_, Ok(())) => return self.finish(split.shard).await,
            (Outcome::Interrupted, Err(cause)) => return Err(cause),
            (_, Err(cause)) => cause,
        };
        if self.group.split_state().is_copying {
            self.group.commit_step(Step::Abort(true)).await?;
        }
        // A switch with an unknown outcome may have come first.
        self.group.check_stamp(self.shard.stamp(), false)?;
        tracing::warn!(group = %self.group.id(), cause = cause.message, "the split was undone");
        self.end(|found| found == split, &cause.message).await
    }

    async fn measured_attempt(&self, split: &Split) -> (Outcome, Result<(), Failure>) {
        let term = self.group.leads();
        let began = clock::now();
        let _in_progress = GaugeGuard::new(&self.driver.metrics.in_progress);
        let result = attempt::run(self, split).await;
        let outcome = match result {
            Ok(()) => Outcome::Switched,
            Err(_) if term.is_none() || self.group.leads() != term => Outcome::Interrupted,
            Err(_) => Outcome::Aborted,
        };
        self.driver.metrics.record_attempt(outcome, clock::now().duration_since(began));
        (outcome, result)
    }

    /// Opens the child for clients and announces it to all nodes, concurrently and without waiting for the catalog.
    pub async fn open(&self, child: u32, attempt: u64) -> Result<(), Failure> {
        let client = &self.driver.client;
        let open = client.commit_in_child(self.id_of(child), calls::child_step(attempt, Step::Open(attempt)));
        join(open, client.announce(self.group.id(), child + 1)).await.0.map(drop)
    }

    async fn finish(&self, child: u32) -> Result<(), Failure> {
        let switch =
            self.group.split_state().switched.into_iter().find(|switch| switch.level == child.ilog2());
        let attempt = switch
            .map(|switch| switch.attempt)
            .or(self.entry.split().map(|split| split.attempt))
            .unwrap_or(0);
        let record = self.driver.change_entry(self.group.id(), |entry| {
            if entry.shards <= child {
                let nodes = entry.split().map(|split| split.nodes.clone()).unwrap_or_default();
                entry.growth.get_or_insert_default().split = Some(Split { shard: child, nodes, attempt });
                entry.shards = child + 1;
            }
        });
        let (opened, recorded, shed) = join3(self.open(child, attempt), record, self.shed()).await;
        opened.and(recorded).and(shed)?;
        if is_parent(&self.shard, &self.entry, child) {
            self.end(|split| split.shard == child, "").await?;
        }
        Ok(())
    }

    /// Takes a split out of the catalog.
    async fn end(&self, is_target: impl Fn(&Split) -> bool, failure: &str) -> Result<(), Failure> {
        let change = |entry: &mut Keyspace| {
            if let Some(growth) = &mut entry.growth
                && growth.split.take_if(|split| is_target(split)).is_some()
            {
                failure.clone_into(&mut growth.failure);
                growth.ended_at_ms = clock::wall_ms();
            }
        };
        self.driver.change_entry(self.group.id(), change).await
    }

    /// Drops the key range of a child, after checking that other shards serve it. The catalog alone is no proof of
    /// that.
    async fn narrow(&self) -> Result<(), Failure> {
        let [_, child] = self.shard.halves();
        for shard in halves::with_descendants(child.number, self.entry.shards) {
            self.driver.client.check_open(self.id_of(shard)).await?;
        }
        self.group.commit_step(Step::Narrow(self.shard.level)).await?;
        self.shed().await
    }

    async fn shed(&self) -> Result<(), Failure> {
        while self.group.split_state().shedding.is_some() {
            self.group.commit_step(Step::Shed(true)).await?;
        }
        Ok(())
    }
}
