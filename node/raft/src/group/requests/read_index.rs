//! Lets a follower answer linearizable reads.
//!
//! It asks the leader for a *read index*, which the leader confirms with a quorum like a read of its own. Once the follower
//! has applied that index, it has every write that was acknowledged before it asked. So one answer serves all reads that
//! were waiting when the question was sent. Reads that arrive later wait for the next one.

use crate::group::Group;
use crate::group::leader::leader_view::CommitMark;
use dtkv_node_base::clock;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_net::transport::ReplySender;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long a question may take until its index is applied. Beyond that, the replica lags ...
const PATIENCE: Duration = Duration::from_millis(100);
/// ... and leaves reads to the leader for at least this long, as after any other failure.
const PAUSE: Duration = Duration::from_secs(1);
/// A read may wait for two questions, and must still have time to be forwarded.
const TIME_LEFT_MIN: Duration = PATIENCE.saturating_mul(4);
/// How far the remaining TTLs in an answer may be from those of the leader.
const CLOCK_ERROR_MS_MAX: u64 = 100;

/// What a follower has applied at least.
#[derive(Clone, Copy, Debug)]
pub struct CaughtUp {
    index: u64,
    term: u64,
}

/// The reads that wait on a follower.
#[derive(Debug, Default)]
pub struct FollowerReads(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<oneshot::Sender<CaughtUp>>,
    is_asking: bool,
    /// When the last question failed, if it did.
    failed_at: Option<Instant>,
}

impl Group {
    /// Waits until this follower has applied every write that was acknowledged before this call. None if the leader has
    /// to answer the read, which has `time_left`.
    pub async fn catch_up_for_read(&self, time_left: Duration) -> Option<CaughtUp> {
        let (grant, granted) = oneshot::channel();
        let (starts, has_failed) = {
            let mut queue = self.0.follower_reads.0.lock();
            if time_left < TIME_LEFT_MIN
                || queue.failed_at.is_some_and(|at| queue.is_asking || at.elapsed() < PAUSE)
            {
                return None;
            }
            queue.waiting.push(grant);
            (!std::mem::replace(&mut queue.is_asking, true), queue.failed_at.is_some())
        };
        if starts {
            tokio::spawn(self.clone().ask_for_reads());
        }
        // After a failure, no read waits for the question that shows whether it works again.
        if has_failed { None } else { granted.await.ok() }
    }

    /// Whether a read that followed [`Group::catch_up_for_read`], and saw `index`, is linearizable. The leader of a later
    /// term does not know that this replica answers reads.
    pub fn is_caught_up(&self, to: CaughtUp, index: u64) -> bool {
        let term = self
            .0
            .replica
            .state()
            .ok()
            .and_then(|state| state.applied)
            .map(|id| id.committed_leader_id().term);
        index >= to.index && term == Some(to.term)
    }

    /// Asks one question after another, each for all reads that wait when it begins.
    async fn ask_for_reads(self) {
        let queue = &self.0.follower_reads.0;
        loop {
            let mut waiting = {
                let mut queue = queue.lock();
                queue.is_asking = !queue.waiting.is_empty();
                if !queue.is_asking {
                    return;
                }
                std::mem::take(&mut queue.waiting)
            };
            let Ok(Some(caught_up)) = tokio::time::timeout(PATIENCE, self.reach_read_index()).await else {
                *queue.lock() = Queue { failed_at: Some(clock::now()), ..Queue::default() };
                return;
            };
            queue.lock().failed_at = None;
            if planted::has(Mistake::ReadIndexServesLaterReads) {
                waiting.append(&mut queue.lock().waiting);
            }
            waiting.into_iter().for_each(|grant| _ = grant.send(caught_up));
        }
    }

    async fn reach_read_index(&self) -> Option<CaughtUp> {
        self.touch();
        let (replica, at) = (&self.0.replica, clock::now());
        let is_sound = || self.is_ready() && !replica.is_disputed();
        let leader = self.leader().filter(|leader| *leader != self.node_id() && is_sound())?;
        let question = self.message_of(Body::ReadIndexQuery(true));
        let answer = self.0.transport.call_within(PATIENCE, leader, pb::Lane::Control, question).await;
        let Body::ReadIndex(pb::ReadIndex { index, term, clock_ms }) = answer.ok()?.body? else {
            return None;
        };
        if planted::has(Mistake::ReadIndexNotAwaited) {
            return Some(CaughtUp { index: 0, term });
        }
        // The clock of a replica that was down is behind until the next entry.
        if clock_ms.is_some_and(|theirs| theirs.abs_diff(replica.clock_ms()) > CLOCK_ERROR_MS_MAX) {
            return None;
        }
        if replica.applied_index() < index {
            self.raft().wait(None).applied_index_at_least(Some(index), "a read index").await.ok()?;
        }
        // Only an entry of the leader's term shows that this replica has the leader's history.
        let is_reached = replica.applied_index() >= index && replica.applied_term() == term && is_sound();
        is_reached
            .then(|| self.0.leader_view.reach(CommitMark { index, at }))
            .map(|()| CaughtUp { index, term })
    }

    /// Answers a follower that asks for a read index.
    pub(in crate::group) fn answer_read_index(&self, call: u64, reply: ReplySender) {
        let group = self.clone();
        tokio::spawn(async move {
            let replica = &group.0.replica;
            let answer = group.confirm_committed().await.and_then(|index| {
                let term = group.0.reads.share();
                let has_ttls = replica.state()?.machine.tree.next_deadline().is_some();
                Ok(pb::ReadIndex { index, term, clock_ms: has_ttls.then(|| replica.clock_ms()) })
            });
            let body = answer.map_or_else(|failure| Body::Refused(failure.message), Body::ReadIndex);
            reply.send(pb::Message { call, ..group.message_of(body) });
        });
    }
}
