//! Follower reads by ReadIndex. A follower asks the leader for an index, which the leader confirms with a quorum like a
//! read of its own. Once the follower has applied that index, it has every write that was acknowledged before it asked.
//!
//! So one answer serves all linearizable reads that were waiting when the request was sent. Reads that arrive later
//! wait for the next one. The answer also bounds the age of stale reads, and shows whether a watch is ahead of the
//! group.

use crate::group::Group;
use crate::group::leader::leader_view::CommitMark;
use dtkv_contract::v1::Consistency;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::NodeId;
use dtkv_node_base::peer_v1 as pb;
use dtkv_node_base::peer_v1::message::Body;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_net::transport::ReplySender;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How long the leader may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long reads wait for a read index to arrive and be applied. Beyond that, the replica counts as lagging.
const READ_INDEX_TIMEOUT: Duration = Duration::from_millis(100);
/// After a timeout or any other failure, the replica leaves linearizable reads to the leader for at least this long.
const COOLDOWN: Duration = Duration::from_secs(1);
/// A read may wait for two ReadIndex requests, and must still have time to be forwarded.
const TIME_LEFT_MIN: Duration = READ_INDEX_TIMEOUT.saturating_mul(4);
/// How far the remaining TTLs in an answer may be from those of the leader.
const CLOCK_ERROR_MS_MAX: u64 = 100;

/// The read index that a follower has applied, and the term of the leader that gave it out.
#[derive(Clone, Copy, Debug)]
pub struct CaughtUp {
    index: u64,
    term: u64,
}

/// The reads that wait on a follower.
#[derive(Debug, Default)]
pub struct FollowerReads {
    linearizable: Mutex<Queue>,
    /// When a stale read last asked the leader. The lock lets one read ask while the others wait for it.
    refreshed_at: tokio::sync::Mutex<Option<Instant>>,
    /// Locked while a new watch fetches a commit, so that later ones wait for it too.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<oneshot::Sender<CaughtUp>>,
    is_asking: bool,
    /// When the last ReadIndex request failed, if it did.
    failed_at: Option<Instant>,
}

impl Group {
    /// Waits until this follower has applied every write that was acknowledged before this call. None if the leader has
    /// to answer the read, which has `time_left`.
    pub async fn catch_up_for_read(&self, time_left: Duration) -> Option<CaughtUp> {
        let (grant, granted) = oneshot::channel();
        let (starts, has_failed) = {
            let mut queue = self.0.follower_reads.linearizable.lock();
            if time_left < TIME_LEFT_MIN
                || queue.failed_at.is_some_and(|at| queue.is_asking || at.elapsed() < COOLDOWN)
            {
                return None;
            }
            queue.waiting.push(grant);
            (!std::mem::replace(&mut queue.is_asking, true), queue.failed_at.is_some())
        };
        if starts {
            self.spawn("read-index", self.clone().ask_for_reads());
        }
        // After a failure, the request is only a probe of whether follower reads work again, and no read waits for it.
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

    /// Sends one ReadIndex request after another, each for all reads that wait when it begins.
    async fn ask_for_reads(self) {
        let queue = &self.0.follower_reads.linearizable;
        loop {
            let mut waiting = {
                let mut queue = queue.lock();
                queue.is_asking = !queue.waiting.is_empty();
                if !queue.is_asking {
                    return;
                }
                std::mem::take(&mut queue.waiting)
            };
            let Ok(Some(caught_up)) = tokio::time::timeout(READ_INDEX_TIMEOUT, self.reach_read_index()).await
            else {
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
        let replica = &self.0.replica;
        let at = clock::now();
        let is_sound = || self.is_ready() && !replica.is_disputed();
        let leader = self.leader()?;
        if leader == self.node_id() || !is_sound() {
            return None;
        }
        let answer = self.ask_index(leader, Body::ReadIndexQuery(true)).await;
        let pb::ReadIndex { index, term, clock_ms } = answer.ok()?;
        if planted::has(Mistake::ReadIndexNotAwaited) {
            return Some(CaughtUp { index: 0, term });
        }
        // The clock of a replica that was down is behind until the next entry.
        if clock_ms.is_some_and(|theirs| theirs.abs_diff(replica.clock_ms()) > CLOCK_ERROR_MS_MAX) {
            return None;
        }
        self.wait_for_mark(CommitMark { index, at }).await?;
        // Only an entry of the leader's term shows that this replica has the leader's history.
        (replica.applied_term() == term && is_sound()).then_some(CaughtUp { index, term })
    }

    /// Whether the data of this replica is recent enough for a stale read.
    pub(in crate::group) fn is_fresh(&self) -> bool {
        self.0.contact.data_age().is_some_and(|age| age <= self.fresh_for())
    }

    fn fresh_for(&self) -> Duration {
        Duration::from_millis(self.0.options.heartbeat_interval_ms)
    }

    /// Tries to make the data fresh for a stale read. If that takes too long, reads report the older age for a while.
    pub(in crate::group) async fn refresh(&self) {
        let mut last = self.0.follower_reads.refreshed_at.lock().await;
        if self.is_fresh() || last.is_some_and(|at| at.elapsed() < self.fresh_for()) {
            return;
        }
        self.reach_committed_index().await;
        *last = Some(clock::now());
    }

    /// To be awaited before a watch is added. The leader may be holding a commit back from a follower that has had no
    /// readers, and the watch would then begin before writes that were acknowledged already. The heartbeats with which
    /// the leader confirms its answer carry that commit.
    pub async fn fetch_held_commit(&self) {
        let _guard = self.0.follower_reads.fetching.lock().await;
        let was_expected = self.0.leader_view.record_reader();
        if !was_expected && !self.is_leader() && self.applied_index() < self.last_index() {
            self.reach_committed_index().await;
        }
    }

    /// Waits until this replica has applied what is committed now, but not for long.
    async fn reach_committed_index(&self) {
        let group = self.clone();
        let at = clock::now();
        // On a task, so that the late answer of a distant leader counts for later reads.
        let asking = tokio::spawn(async move {
            let index = group.committed_index().await.ok()?;
            group.wait_for_mark(CommitMark { index, at }).await
        });
        let _ = tokio::time::timeout(READ_INDEX_TIMEOUT, asking).await;
    }

    /// Waits until the replica has applied the mark. Returns None on a timeout; the mark then still counts for the age
    /// of the data once it is reached.
    async fn wait_for_mark(&self, mark: CommitMark) -> Option<()> {
        self.0.leader_view.record_pending(mark);
        if self.applied_index() < mark.index {
            let wait = self.raft().wait(Some(READ_INDEX_TIMEOUT));
            wait.applied_index_at_least(Some(mark.index), "a read index").await.ok()?;
        }
        if self.applied_index() < mark.index {
            return None;
        }
        self.0.leader_view.record_reached(mark);
        Some(())
    }

    /// Whether a quorum confirms the leader of this replica now.
    pub(crate) async fn has_confirmed_leader(&self) -> bool {
        self.committed_index().await.is_ok()
    }

    /// A committed index, at least as high as any that was committed before this call.
    pub(super) async fn committed_index(&self) -> Result<u64, Failure> {
        match self.leader().ok_or_else(|| Failure::not_leader(self.id(), None))? {
            leader if leader == self.node_id() => self.confirm_committed().await,
            leader => Ok(self.ask_index(leader, Body::CommittedQuery(true)).await?.index),
        }
    }

    /// Asks `leader` for a confirmed commit index. Only a `ReadIndexQuery` gets the term and the clock too. Use that
    /// for linearizable reads alone, because it restricts the leader's lease for the rest of its term.
    pub(in crate::group) async fn ask_index(
        &self,
        leader: NodeId,
        question: Body,
    ) -> Result<pb::ReadIndex, Failure> {
        let question = self.message_of(question);
        self.0.leader_view.record_reader();
        match self.0.transport.call_within(ANSWER_TIMEOUT, leader, pb::Lane::Control, question).await?.body {
            Some(Body::ReadIndex(answer)) => Ok(answer),
            Some(Body::Committed(index)) => Ok(pb::ReadIndex { index, ..Default::default() }),
            _ => Err(Failure::internal(format!("{leader} did not report the index of {}", self.id()))),
        }
    }

    /// On the leader: returns the applied index after a round of ReadIndex.
    async fn confirm_committed(&self) -> Result<u64, Failure> {
        self.touch();
        self.check_quorum()?;
        self.0.reads.permit(Consistency::Linearizable, clock::now() + ANSWER_TIMEOUT).await?;
        Ok(self.applied_index())
    }

    /// Returns the end of the leader's log to a rolled-back replica, after a quorum has confirmed the leader. It
    /// waits for no commit, because that replica may be the only one that can take entries.
    async fn confirm_log(&self, asker: NodeId) -> Result<u64, Failure> {
        self.touch();
        self.0.quorum.record_rollback(asker);
        self.check_quorum()?;
        let last_index = self.0.log.last_index();
        self.0.reads.confirm_leader(clock::now() + ANSWER_TIMEOUT).await?;
        Ok(last_index)
    }

    async fn confirm_read_index(&self) -> Result<pb::ReadIndex, Failure> {
        self.check_serves(Consistency::Linearizable)?;
        let index = self.confirm_committed().await?;
        let term = self.0.reads.share();
        let has_ttls = self.0.replica.state()?.machine.tree.next_deadline().is_some();
        let clock_ms = has_ttls.then(|| self.0.replica.clock_ms());
        Ok(pb::ReadIndex { index, term, clock_ms })
    }

    /// Answers [`Group::ask_index`].
    pub(in crate::group) fn answer_index(&self, from: NodeId, question: Body, call: u64, reply: ReplySender) {
        let group = self.clone();
        tokio::spawn(async move {
            let answer = match question {
                Body::ReadIndexQuery(_) => group.confirm_read_index().await.map(Body::ReadIndex),
                Body::CommittedQuery(false) => group.confirm_log(from).await.map(Body::Committed),
                _ => group.confirm_committed().await.map(Body::Committed),
            };
            let body = answer.unwrap_or_else(|failure| Body::Refused(failure.message));
            reply.send(pb::Message { call, ..group.message_of(body) });
        });
    }
}
