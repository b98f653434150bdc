//! Carries out the splits that the catalog asks for. `node/docs/design/splits.md` describes them.
//!
//! Each node looks at its shards regularly, and takes the step that their state and the catalog call for. So a split needs
//! nothing more from the program that has asked for it, and the next leader continues whatever the last one has left.

mod attempt;
mod calls;

mod pipeline;
mod retry;
mod window;

use crate::service::Service;
use dtkv_contract::keyspace::numbers_of;
use dtkv_contract::v1::failure::Reason;
use dtkv_contract::v1::keyspace::State;
use dtkv_contract::v1::{Keyspace, Shard, Split};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::peer_v1::Attempt;
use dtkv_node_base::peer_v1::split_call::Call;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::supervisor::Task;
use dtkv_node_raft::group::Group;
use futures::future::{join, join3};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

pub(crate) use calls::METHOD;

const INTERVAL: Duration = Duration::from_millis(250);
/// Shards that the catalog does not name in a split are looked at in one of so many rounds.
const ROUNDS_FOR_ALL: u32 = 8;

/// What a replica has to do.
enum Duty {
    /// The catalog asks this shard to split.
    Split,
    /// The split that has created the shard with this number has switched, but is not complete.
    Finish(u32),
    /// The shard has lost a switch, as in a revival.
    Narrow,
    Shed,
    /// The catalog no longer asks for the attempt that an earlier leader has begun.
    Abort,
}

impl Duty {
    fn of(group: &Group, shard: &Shard, entry: &Keyspace) -> Option<Duty> {
        let state = group.split_state();
        match entry.split().filter(|split| is_parent(shard, entry, split.shard)) {
            _ if shard.implied_shards() > entry.shards => Some(Duty::Finish(shard.implied_shards() - 1)),
            Some(split) if split.shard < entry.shards => Some(Duty::Finish(split.shard)),
            _ if shard.level < entry.level(shard.number) => Some(Duty::Narrow),
            _ if state.shedding.is_some() => Some(Duty::Shed),
            Some(_) => Some(Duty::Split),
            None => state.is_copying.then_some(Duty::Abort),
        }
    }
}

fn is_parent(shard: &Shard, entry: &Keyspace, child: u32) -> bool {
    entry.parent_of(child).is_some_and(|parent| parent.number == shard.number)
}

/// The leader of a shard, with what it knew when it took up a duty.
struct Leader {
    service: Service,
    group: Group,
    shard: Shard,
    entry: Arc<Keyspace>,
}

impl Service {
    pub(crate) async fn follow_splits(&self, task: Task) -> Infallible {
        let (mut tasks, mut busy, mut round) = (JoinSet::new(), BTreeSet::new(), 0);
        loop {
            tokio::time::sleep(INTERVAL).await;
            while let Some(Ok(id)) = tasks.try_join_next() {
                busy.remove(&id);
            }
            round = (round + 1) % ROUNDS_FOR_ALL;
            for group in if round == 0 { self.0.store.groups() } else { self.splitting_shards() } {
                self.note_switch_of(&group);
                if (group.pending_attempt().is_some() || self.duty_of(&group).is_some())
                    && busy.insert(group.id())
                {
                    let id = group.id();
                    let step = self.0.store.supervisor().contain(self.clone().attend_to(group));
                    tasks.spawn(async move { step.await.unwrap_or(id) });
                }
            }
            task.succeeded();
        }
    }

    /// A node that restarts has forgotten the announcements.
    fn note_switch_of(&self, group: &Group) {
        if let Some((own, entry)) = group.shard().zip(self.0.store.catalog().of_group(group.id().0))
            && own.shard.keyspace == entry.name
            && own.shard.implied_shards() > entry.shards
        {
            self.0.store.note_shards(entry.number, own.shard.implied_shards());
        }
    }

    fn splitting_shards(&self) -> Vec<Group> {
        let parent = |entry: &Arc<Keyspace>| {
            let parent = entry.parent_of(entry.split()?.shard)?;
            self.0.store.group(GroupId(entry.group_id(parent.number))).ok()
        };
        self.0.store.catalog().all().filter_map(parent).collect()
    }

    fn duty_of(&self, group: &Group) -> Option<(Leader, Duty)> {
        let shard = &group.shard().filter(|_| group.is_leader())?.shard;
        let entry = self.0.store.catalog().of_group(group.id().0)?.clone();
        let duty = Duty::of(group, shard, &entry)
            .filter(|_| entry.state() == State::Ready && entry.name == shard.keyspace)?;
        Some((Leader { service: self.clone(), group: group.clone(), shard: shard.clone(), entry }, duty))
    }

    async fn attend_to(self, group: Group) -> GroupId {
        let outcome = match (group.pending_attempt(), self.duty_of(&group)) {
            (Some(attempt), _) => self.settle_child(&group, attempt).await,
            (_, Some((leader, duty))) => leader.carry_out(duty).await,
            (None, None) => Ok(()),
        };
        if let Err(failure) = outcome {
            tracing::debug!(group = %group.id(), %failure, "a step of a split has failed; trying again");
        }
        group.id()
    }

    /// Only the parent knows whether its child will ever serve.
    async fn settle_child(&self, child: &Group, attempt: u64) -> Result<(), Failure> {
        let id = child.id();
        let Some((number, shard @ 1..)) = numbers_of(id.0) else { return Ok(()) };
        let level = shard.ilog2();
        let is_abandoned = match self
            .call_leader(GroupId(id.0 - (1 << level)), Call::IsAbandoned(Attempt { level, attempt }))
            .await
        {
            // The child was created while its keyspace was being destroyed.
            Err(failure) if failure.reason == Reason::GroupNotFound => {
                let catalog = self.0.store.catalog();
                number <= catalog.last_number && catalog.of_group(id.0).is_none()
            }
            answer => answer? == u64::from(true),
        };
        if is_abandoned {
            return self.0.store.discard_child(id, |found| found == attempt).await;
        }
        // It was open before, and has lost that entry in a revival or with older disks.
        if child.is_leader() && shard < self.fresh_entry(id).await?.shards {
            child.commit_step(Step::Open(attempt)).await?;
        }
        Ok(())
    }
}

impl Leader {
    fn id_of(&self, shard: u32) -> GroupId {
        GroupId(self.entry.group_id(shard))
    }

    async fn carry_out(&self, duty: Duty) -> Result<(), Failure> {
        match duty {
            Duty::Split => self.split().await,
            Duty::Finish(child) => self.finish(child).await,
            Duty::Narrow => self.narrow().await,
            Duty::Shed => self.shed().await,
            Duty::Abort => self.group.commit_step(Step::Abort(true)).await.map(drop),
        }
    }

    /// Makes one attempt. If that fails while this replica leads, it undoes the split.
    async fn split(&self) -> Result<(), Failure> {
        let entry = self.service.fresh_entry(self.group.id()).await?;
        let Some(split) =
            entry.split().filter(|split| entry.parent_of(split.shard).as_ref() == Some(&self.shard))
        else {
            return Ok(());
        };
        let term = self.group.leads();
        let cause = match attempt::run(self, split).await {
            Ok(()) => return self.finish(split.shard).await,
            Err(cause) if term.is_none() || self.group.leads() != term => return Err(cause),
            Err(cause) => cause,
        };
        if self.group.split_state().is_copying {
            self.group.commit_step(Step::Abort(true)).await?;
        }
        // A switch with an unknown outcome may have come first.
        self.group.check_stamp(self.shard.stamp(), false)?;
        tracing::warn!(group = %self.group.id(), cause = cause.message, "the split was undone");
        self.end(|found| found == split, &cause.message).await
    }

    /// Lets the child serve, and makes it known. Neither waits for the other, nor for the catalog.
    async fn open(&self, child: u32, attempt: u64) -> Result<(), Failure> {
        let open =
            self.service.call_leader(self.id_of(child), calls::child_step(attempt, Step::Open(attempt)));
        join(open, self.service.announce(self.group.id(), child + 1)).await.0.map(drop)
    }

    async fn finish(&self, child: u32) -> Result<(), Failure> {
        let switch =
            self.group.split_state().switched.into_iter().find(|switch| switch.level == child.ilog2());
        let attempt = switch
            .map(|switch| switch.attempt)
            .or(self.entry.split().map(|split| split.attempt))
            .unwrap_or(0);
        let record = self.service.change_entry(self.group.id(), |entry| {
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
    async fn end(&self, is_it: impl Fn(&Split) -> bool, failure: &str) -> Result<(), Failure> {
        let change = |entry: &mut Keyspace| {
            if let Some(growth) = &mut entry.growth
                && growth.split.take_if(|split| is_it(split)).is_some()
            {
                failure.clone_into(&mut growth.failure);
                growth.ended_at_ms = clock::wall_ms();
            }
        };
        self.service.change_entry(self.group.id(), change).await
    }

    /// Drops the half of a child. The catalog alone is no proof that there is one.
    async fn narrow(&self) -> Result<(), Failure> {
        let [_, child] = self.shard.halves();
        self.service.call_leader(self.id_of(child.number), Call::CheckOpen(true)).await?;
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
