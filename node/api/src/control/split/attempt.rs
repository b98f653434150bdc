//! One attempt at a split, by the leader of the parent. It is a pre-copy migration: create the child, copy the keys
//! while writes continue, send rounds of changes, and switch over in a short write freeze.

use super::leader::Leader;
use super::pipeline::Pipeline;
use super::retry::with_retries;
use dtkv_contract::v1::Split;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{CreateChild, Switch};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_raft::group::split::{Copier, LAG_MAX};
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout_at};

/// A freeze blocks writes for at most this long, unless `FREEZE_PIECES` pieces take longer.
const FREEZE_TIME: Duration = Duration::from_millis(600);
const FREEZE_PIECES: u32 = 4;
const FREEZE_TIME_MAX: Duration = Duration::from_secs(4);
/// If writes outrun the copy for this long, freezes slow them down.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// Writes have at least this long between two freezes.
const THAW_TIME: Duration = Duration::from_millis(300);
/// The delay between two rounds of changes while writes are not frozen.
const THAW_PAUSE: Duration = Duration::from_millis(50);
const FREEZES_MAX: u32 = 60;
/// A throttled copy does not converge if it has sent this multiple of the parent's size, or of a minimum size.
const RESENDS_MAX: u64 = 4;
const RESENT_BYTES_MIN: u64 = 16 << 20;

struct Attempt<'a> {
    leader: &'a Leader,
    child: u32,
    /// The index of the log entry that began the attempt, which also identifies it.
    index: u64,
    /// Where the indexes of the child begin.
    first_index: u64,
    copier: Copier,
    pipeline: Pipeline<'a>,
    /// Whether writes wait for the pieces that are sent now.
    is_frozen: bool,
}

/// Runs one attempt, and returns once the parent has switched.
pub(super) async fn run(leader: &Leader, split: &Split) -> Result<(), Failure> {
    let Leader { driver, group, shard, .. } = leader;
    let first_index = with_retries(group, || driver.store.prepare_child(group)).await?;
    let begun = with_retries(group, || group.commit_step(Step::Begin(shard.level))).await?;
    let index = begun.ok_or_else(|| Failure::precondition(format!("shard {} cannot split", shard.number)))?;
    // Only now is it certain that no earlier leader has switched.
    let is_removed = |node: &NodeId| driver.client.peers.transport.book().is_tombstone(*node);
    if let Some(node) = split.nodes.iter().copied().map(NodeId).find(is_removed) {
        return Err(Failure::precondition(format!("{node} was removed from the cluster; split again")));
    }
    tracing::info!(group = %group.id(), shard = split.shard, nodes = ?split.nodes, "copying to a new shard");

    let child = leader.id_of(split.shard);
    let create =
        CreateChild { layout_hash: group.layout_of_child(index, first_index), nodes: split.nodes.clone() };
    // The leader comes last, so that it wins its first election.
    for node in split.nodes.iter().rev() {
        with_retries(group, || driver.client.create_child(NodeId(*node), child, create.clone())).await?;
    }
    let mut attempt = Attempt {
        leader,
        child: split.shard,
        index,
        first_index,
        copier: group.copier(index)?,
        pipeline: Pipeline::new(leader, child, index),
        is_frozen: false,
    };
    attempt.copy_and_switch().await
}

impl Attempt<'_> {
    async fn copy_and_switch(&mut self) -> Result<(), Failure> {
        while self.copier.is_walking() {
            self.send_piece().await?;
        }
        let until = clock::now() + CATCH_UP_TIME;
        self.catch_up(until).await?;
        self.catch_up_while_throttled().await?;
        // After these rounds every voter has all earlier keys, so a revival from any of them loses only recent writes.
        for _ in 0..=LAG_MAX {
            self.catch_up(until).await?;
        }
        if planted::has(Mistake::ChildOpensEarly) {
            return self.leader.open(self.child, self.index).await;
        }
        for _ in 0..FREEZES_MAX {
            self.catch_up_while_throttled().await?;
            if self.freeze_and_switch().await? {
                return Ok(());
            }
            let thawed_until = clock::now() + THAW_TIME;
            while clock::now() < thawed_until {
                sleep(THAW_PAUSE).await;
                self.catch_up(thawed_until).await?;
            }
        }
        Err(Failure::precondition("the copy cannot keep up with the writes; try again under less load"))
    }

    /// Sends rounds of changes until one passes without backpressure. During a freeze, clients would wait for the
    /// throttle.
    async fn catch_up_while_throttled(&mut self) -> Result<(), Failure> {
        while self.pipeline.take_throttled() {
            let parent_bytes = self.leader.group.status_now().tree_bytes.max(RESENT_BYTES_MIN);
            if self.pipeline.copied_bytes() > RESENDS_MAX * parent_bytes {
                return Err(Failure::precondition(
                    "the nodes of the new shard have too little headroom to keep up with the writes; try again under \
                     less load, or add larger nodes",
                ));
            }
            self.catch_up(clock::now() + CATCH_UP_TIME).await?;
        }
        Ok(())
    }

    /// Sends the next piece. If that completes a state of the parent, returns the index of that state.
    async fn send_piece(&mut self) -> Result<Option<u64>, Failure> {
        let (piece, complete_at) = self.copier.next_piece(self.pipeline.piece_bytes()).await?;
        self.pipeline.send(piece, self.is_frozen).await?;
        Ok(complete_at)
    }

    /// Sends at least one piece, and more until the child has a whole state or the time is over.
    async fn catch_up(&mut self, until: Instant) -> Result<Option<u64>, Failure> {
        loop {
            let complete_at = self.send_piece().await?;
            if complete_at.is_some() || clock::now() >= until {
                self.pipeline.flush().await?;
                return Ok(complete_at);
            }
        }
    }

    /// Freezes writes and tries to switch. The freeze ends at its deadline whatever the child does, but the pieces in
    /// flight are still awaited.
    async fn freeze_and_switch(&mut self) -> Result<bool, Failure> {
        let until =
            clock::now() + (self.pipeline.piece_time() * FREEZE_PIECES).clamp(FREEZE_TIME, FREEZE_TIME_MAX);
        tracing::info!(group = %self.leader.group.id(), "holding writes back for a switch");
        let freeze = self.leader.group.freeze();
        let mut switch = pin!(self.switch(until));
        let in_time = timeout_at(until.into(), &mut switch).await;
        drop(freeze);
        match in_time {
            Ok(has_switched) => has_switched,
            Err(_) => switch.await,
        }
    }

    async fn switch(&mut self, until: Instant) -> Result<bool, Failure> {
        let group = &self.leader.group;
        let began = clock::now();
        group.drain_writes(until).await;
        self.is_frozen = true;
        let complete_at = self.catch_up(until).await;
        self.is_frozen = false;
        let Some(copied_through) = complete_at? else { return Ok(false) };
        if copied_through + 1 >= self.first_index {
            return Err(Failure::precondition(
                "the indexes of the shard have reached those of the new one; try again",
            ));
        }
        let kept_bytes = group.tree_bytes().saturating_sub(self.pipeline.child_bytes()).max(1);
        debug_assert!(
            self.pipeline.is_flushed(),
            "the child must have all pieces before {} switches",
            group.id()
        );
        let switch = Switch { attempt: self.index, copied_through, kept_bytes };
        let Some(index) = group.commit_step(Step::Switch(switch)).await? else { return Ok(false) };
        debug_assert_eq!(
            index,
            copied_through + 1,
            "a switch must directly follow the state that was copied"
        );
        tracing::info!(group = %group.id(), shard = self.child, index, frozen_for = ?began.elapsed(), "switched to a new shard");
        // Open the child before the freeze ends, or the blocked writes would not find it. If this fails, `finish` tries
        // again.
        let _ = timeout_at(until.into(), self.leader.open(self.child, self.index)).await;
        Ok(true)
    }
}
