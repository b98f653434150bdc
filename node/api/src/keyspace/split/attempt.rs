//! One attempt of a parent's leader: it creates the child, copies the keys while writes continue, and switches in a short
//! freeze.

use super::Leader;
use super::calls::child_step;
use crate::calls::Needs;
use crate::calls::forward::may_retry;
use dtkv_contract::v1::Split;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1::split_call::Call;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{CreateChild, Piece, Switch};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_raft::group::split::{Copier, LAG_MAX};
use prost::Message;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout_at};

/// Pieces begin small, and double while they take less than `PIECE_TIME`. So they also fit a narrow link. They may be
/// nearly empty, so beyond `UNTRIED_BYTES_MAX` they grow only as far as the link has shown its rate.
const UNTRIED_BYTES_MAX: usize = 128 << 10;
const PIECE_BYTES_MIN: usize = 1 << 10;
const PIECE_BYTES_MAX: usize = 2 << 20;
const PIECE_TIME: Duration = Duration::from_secs(1);
/// A piece after the walk is taken in one step, and may delay a switch.
const CHANGES_BYTES_MAX: usize = 512 << 10;
/// Writes wait for at most this long at a time, unless a few pieces take longer.
const FREEZE_TIME: Duration = Duration::from_millis(600);
const FREEZE_PIECES: u32 = 4;
const FREEZE_TIME_MAX: Duration = Duration::from_secs(4);
/// If writes outrun the copy for this long, freezes slow them down.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// Writes have at least this long between two freezes.
const THAW_TIME: Duration = Duration::from_millis(300);
const FREEZES_MAX: u32 = 60;
/// How long a call may keep failing. Enough for an election, or the restart of a node.
const PATIENCE: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A node that asks for such a pause is full. The child then takes the room that clients need.
const FULL_RETRY_AFTER_MS: u32 = 1_000;

struct Attempt<'a> {
    leader: &'a Leader,
    child: u32,
    /// The index of the entry that has begun it.
    index: u64,
    /// Where the indexes of the child begin.
    first_index: u64,
    copier: Copier,
    piece_bytes: usize,
    piece_time: Duration,
    child_bytes: u64,
}

/// Returns once the parent has switched.
pub(super) async fn run(leader: &Leader, split: &Split) -> Result<(), Failure> {
    let Leader { service, group, shard, .. } = leader;
    let first_index = patiently(leader, || service.0.store.prepare_child(group)).await?;
    let begun = patiently(leader, || group.commit_step(Step::Begin(shard.level))).await?;
    let index = begun.ok_or_else(|| Failure::precondition(format!("shard {} cannot split", shard.number)))?;
    tracing::info!(group = %group.id(), shard = split.shard, nodes = ?split.nodes, "copying to a new shard");

    let create = Call::Create(CreateChild {
        layout_hash: group.layout_of_child(index, first_index),
        nodes: split.nodes.clone(),
    });
    // The leader comes last, so that it wins its first election.
    for node in split.nodes.iter().rev() {
        patiently(leader, || service.call_node(NodeId(*node), leader.id_of(split.shard), create.clone()))
            .await?;
    }
    let mut attempt = Attempt {
        leader,
        child: split.shard,
        index,
        first_index,
        copier: group.copier(index)?,
        piece_bytes: PIECE_BYTES_MIN,
        piece_time: Duration::ZERO,
        child_bytes: 0,
    };
    attempt.copy_and_switch().await
}

impl Attempt<'_> {
    async fn copy_and_switch(&mut self) -> Result<(), Failure> {
        while self.copier.is_walking() {
            let piece = self.copier.next_piece_of_walk(self.piece_bytes).await?;
            self.send(piece).await?;
        }
        self.catch_up(clock::now() + CATCH_UP_TIME).await?;
        // Then every voter has all earlier keys, so a revival from any of them loses only recent writes.
        for _ in 0..=LAG_MAX {
            self.send_changes().await?;
        }
        if planted::has(Mistake::ChildOpensEarly) {
            return self.leader.open(self.child, self.index).await;
        }
        for _ in 0..FREEZES_MAX {
            if self.freeze_and_switch().await? {
                return Ok(());
            }
            let thawed_until = clock::now() + THAW_TIME;
            while self.catch_up(thawed_until).await?.is_some() {
                sleep(RETRY_PAUSE).await;
            }
        }
        Err(Failure::precondition("the copy cannot keep up with the writes; try again under less load"))
    }

    /// Returns the index of the parent's state if the child has all of it then.
    async fn send_changes(&mut self) -> Result<Option<u64>, Failure> {
        let (piece, complete_at) = self.copier.next_piece(self.piece_bytes.min(CHANGES_BYTES_MAX))?;
        self.send(piece).await?;
        Ok(complete_at)
    }

    async fn send(&mut self, piece: Piece) -> Result<(), Failure> {
        let (leader, began, sent_bytes) = (self.leader, clock::now(), piece.encoded_len());
        let (child, call) = (leader.id_of(self.child), child_step(self.index, Step::Copy(piece)));
        self.child_bytes = patiently(leader, || leader.service.call_leader(child, call.clone())).await?;
        self.piece_time = began.elapsed();
        let bytes = if self.piece_time < PIECE_TIME { 2 * self.piece_bytes } else { self.piece_bytes / 2 };
        let by_rate = (sent_bytes as f64 * PIECE_TIME.div_duration_f64(self.piece_time)) as usize;
        self.piece_bytes = bytes.clamp(PIECE_BYTES_MIN, by_rate.clamp(UNTRIED_BYTES_MAX, PIECE_BYTES_MAX));
        Ok(())
    }

    /// Sends pieces until the child has a whole state, or the time is over.
    async fn catch_up(&mut self, until: Instant) -> Result<Option<u64>, Failure> {
        while clock::now() < until {
            if let Some(index) = self.send_changes().await? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// The freeze ends in time, whatever the child does. The piece on its way must still arrive.
    async fn freeze_and_switch(&mut self) -> Result<bool, Failure> {
        let until = clock::now() + (self.piece_time * FREEZE_PIECES).clamp(FREEZE_TIME, FREEZE_TIME_MAX);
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
        let (group, began) = (&self.leader.group, clock::now());
        group.drain_writes(until).await;
        let Some(copied_through) = self.catch_up(until).await? else { return Ok(false) };
        if copied_through + 1 >= self.first_index {
            return Err(Failure::precondition(
                "the indexes of the shard have reached those of the new one; try again",
            ));
        }
        let kept_bytes = group.tree_bytes().saturating_sub(self.child_bytes).max(1);
        let switch = Switch { attempt: self.index, copied_through, kept_bytes };
        let Some(index) = group.commit_step(Step::Switch(switch)).await? else { return Ok(false) };
        tracing::info!(group = %group.id(), shard = self.child, index, frozen_for = ?began.elapsed(), "switched to a new shard");
        // The writes that wait would not find the child yet. If this fails, `finish` tries again.
        let _ = timeout_at(until.into(), self.leader.open(self.child, self.index)).await;
        Ok(true)
    }
}

/// Repeats a call after failures that may pass, as long as this replica leads.
async fn patiently<T, F: Future<Output = Result<T, Failure>>>(
    leader: &Leader,
    call: impl Fn() -> F,
) -> Result<T, Failure> {
    let deadline = clock::now() + PATIENCE;
    let may_pass = |failure: &Failure| match failure.reason {
        Reason::Overloaded => failure.retry_after_ms < Some(FULL_RETRY_AFTER_MS),
        reason => reason == Reason::Timeout || may_retry(Needs::FreshRead, failure),
    };
    while leader.group.is_leader() {
        match call().await {
            Err(failure) if may_pass(&failure) && clock::now() < deadline => sleep(RETRY_PAUSE).await,
            outcome => return outcome,
        }
    }
    Err(Failure::not_leader(leader.group.id(), leader.group.leader()))
}
