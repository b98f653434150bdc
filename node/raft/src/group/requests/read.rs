//! Serves reads at three levels of consistency: linearizable by ReadIndex, by leader lease, or stale. ReadIndex is
//! batched: all waiting reads share one *round*, in which a quorum confirms the leader.

use crate::group::consensus::raft_handle::RaftHandle;
use crate::group::consensus::state_machine::StateMachine;
use crate::group::consensus::types::TypeConfig;
use crate::group::leader::contact::{Contact, Role};
use crate::group::leader::quorum_clock::QuorumClock;
use crate::group::metrics::ReplicaMetrics;
use crate::group::requests::reply::{FrameResult, Reply};
use crate::group::storage::replica::Replica;
use bytes::Bytes;
use dtkv_contract::limits::{ANSWER_BYTES_MAX, GET_PAGE_BYTES_MAX};
use dtkv_contract::packed;
use dtkv_contract::v1::Consistency;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake, Spot};
use dtkv_node_machine::tree::Lookahead;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{Fatal, LinearizableReadError, RaftError};
use openraft::{LinearizerOption, Raft};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Packed gets of one caller. The service has checked them.
pub struct ReadFrame {
    /// Packed operations.
    pub ops: Bytes,
    /// Number of operations.
    pub count: u32,
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// When the caller gives up.
    pub deadline: Instant,
    /// Receives the answer.
    pub reply: Reply,
}

/// Called when the tree may be read, or with the reason why it may not.
type Grant = Box<dyn FnOnce(Result<(), Failure>) + Send>;

#[derive(Default)]
struct Queue {
    waiting: Vec<(Instant, Grant)>,
    is_round_running: bool,
    /// The start of the first round since the last successful one.
    unconfirmed_since: Option<Instant>,
}

/// What a round waits for, once a quorum has confirmed the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaits {
    /// Until the leader has applied everything that is committed. A new leader must commit an entry for that.
    Apply,
    Nothing,
}

/// The lease and the timeouts of reads.
#[derive(Clone, Copy, Debug)]
pub struct ReadTimeouts {
    /// How long a leader may answer alone after a quorum last confirmed it. Shorter than the vote hold of its voters.
    pub lease: Duration,
    /// After this time without an answer, the leader sends heartbeats again, unless enough are still in flight.
    pub round: Duration,
    /// After this time without a confirmation, the quorum counts as unreachable.
    pub rounds: Duration,
}

/// The reads of one replica.
pub struct Reads {
    group: GroupId,
    raft: Arc<RaftHandle<StateMachine>>,
    replica: Arc<Replica>,
    contact: Arc<Contact>,
    quorum: Arc<QuorumClock>,
    queue: Mutex<Queue>,
    timeouts: ReadTimeouts,
    /// The last term in which a round succeeded here. From then on this leader has applied everything that
    /// earlier leaders committed, so its lease is enough.
    confirmed_term: AtomicU64,
    /// The last term in which this leader gave out a read index.
    shared_term: AtomicU64,
    metrics: ReplicaMetrics,
}

impl Reads {
    pub fn new(
        group: GroupId,
        raft: Arc<RaftHandle<StateMachine>>,
        replica: Arc<Replica>,
        contact: Arc<Contact>,
        quorum: Arc<QuorumClock>,
        timeouts: ReadTimeouts,
        metrics: ReplicaMetrics,
    ) -> Reads {
        let (queue, confirmed_term, shared_term) = Default::default();
        Reads { group, raft, replica, contact, quorum, queue, timeouts, confirmed_term, shared_term, metrics }
    }

    /// Starts a read without waiting. The reply is called exactly once.
    pub fn read(self: &Arc<Self>, frame: ReadFrame) {
        match frame.consistency {
            Consistency::Stale => {
                let lag_ms = self.lag_ms();
                let answer = answer_gets(&self.replica, &frame.ops, frame.count);
                (frame.reply)(answer.map(|answer| FrameResult { lag_ms, ..answer }));
            }
            Consistency::Lease => match self.by_lease(|| answer_gets(&self.replica, &frame.ops, frame.count))
            {
                Some(answer) => (frame.reply)(answer),
                None => self.read_by_index(frame),
            },
            Consistency::Linearizable => self.read_by_index(frame),
        }
    }

    /// Returns the result of `read` if this leader had a lease throughout; otherwise None.
    pub fn by_lease<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        if !self.holds_lease() || self.is_behind_followers() {
            return None;
        }
        planted::pause(Spot::LeaseRead);
        let found = read();
        // The thread may have paused between the check and the read, and the lease may have run out
        // meanwhile.
        (self.holds_lease() || planted::has(Mistake::LeaseNotCheckedAgain)).then_some(found)
    }

    /// Records that followers answer reads in this term, and returns the term. Call this after a round, before a read
    /// index is given out.
    pub(super) fn share(&self) -> u64 {
        let term = self.confirmed_term.load(Ordering::Acquire);
        self.shared_term.fetch_max(term, Ordering::SeqCst);
        term
    }

    /// Whether a lease read could be stale. A follower can apply an entry before its leader does, and show it to a
    /// client that then reads here.
    fn is_behind_followers(&self) -> bool {
        self.shared_term.load(Ordering::SeqCst) >= self.confirmed_term.load(Ordering::Acquire)
            && self.quorum.announced() > self.replica.applied_index()
            && !planted::has(Mistake::LeaseReadBehindFollower)
    }

    fn read_by_index(self: &Arc<Self>, frame: ReadFrame) {
        let replica = self.replica.clone();
        let grant: Grant = Box::new(move |granted| {
            let answer = granted.and_then(|()| answer_gets(&replica, &frame.ops, frame.count));
            (frame.reply)(answer);
        });
        self.wait_for_round(frame.deadline, grant);
    }

    /// Waits until the tree may be read with this consistency, without using a lease. Returns the lag of a
    /// stale read.
    ///
    /// # Errors
    /// When this replica cannot answer. Nothing has happened then.
    pub async fn permit(
        self: &Arc<Self>,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Option<u64>, Failure> {
        if consistency == Consistency::Stale {
            return Ok(self.lag_ms());
        }
        let (send, receive) = tokio::sync::oneshot::channel();
        self.wait_for_round(deadline, Box::new(move |granted| drop(send.send(granted))));
        receive.await.unwrap_or_else(|_| Err(Failure::stopping(self.group))).map(|()| None)
    }

    /// Waits until a quorum has confirmed this leader. It may not have committed anything, so this permits no read.
    pub(super) async fn confirm_leader(&self, deadline: Instant) -> Result<(), Failure> {
        self.round_unless_resigned(deadline, Awaits::Nothing).await
    }

    /// Whether no read waits for a quorum.
    pub fn is_idle(&self) -> bool {
        !self.queue.lock().is_round_running
    }

    /// How long this leader has been trying in vain to be confirmed. Answers count even if they came too late for their reads.
    pub fn unconfirmed_for(&self) -> Duration {
        let Some(since) = self.queue.lock().unconfirmed_since else { return Duration::ZERO };
        let confirmed = self.quorum.confirmed_at(&self.raft.metrics().borrow_watched());
        confirmed.map_or(since, |at| at.max(since)).elapsed()
    }

    /// Whether this replica leads, a quorum confirmed it recently enough, and no other node can be elected
    /// before the lease runs out.
    fn holds_lease(&self) -> bool {
        let term = self.confirmed_term.load(Ordering::Acquire);
        self.led_at(term).is_some_and(|at| at.elapsed() < self.timeouts.lease)
            && self.quorum.allows_lease(term)
    }

    /// The latest time at which a quorum confirmed that this replica leads in `term`.
    fn led_at(&self, term: u64) -> Option<Instant> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let confirmed_at = self.quorum.confirmed_at(&metrics)?;
        (metrics.current_term == term).then_some(confirmed_at)
    }

    /// Maximum age of the data for a stale read; None if it is not known.
    fn lag_ms(&self) -> Option<u64> {
        self.contact.data_age().map(|age| age.as_millis() as u64)
    }

    fn wait_for_round(self: &Arc<Self>, deadline: Instant, grant: Grant) {
        let starts = {
            let mut queue = self.queue.lock();
            queue.waiting.push((deadline, grant));
            !std::mem::replace(&mut queue.is_round_running, true)
        };
        if starts {
            self.raft.tasks.spawn("read-rounds", self.clone().run_rounds());
        }
    }

    /// Runs one round after another, each for all reads that wait when it begins.
    ///
    /// A leader whose round has failed keeps trying even without reads. It is not ready meanwhile, so it might never
    /// get another read to trigger a round.
    async fn run_rounds(self: Arc<Self>) {
        let mut is_retry_due = false;
        loop {
            let now = clock::now();
            let waiting = {
                let mut queue = self.queue.lock();
                if !is_retry_due {
                    queue.unconfirmed_since = None;
                }
                if queue.waiting.is_empty() && !is_retry_due {
                    queue.is_round_running = false;
                    return;
                }
                queue.unconfirmed_since.get_or_insert(now);
                std::mem::take(&mut queue.waiting)
            };
            let deadline = waiting.iter().map(|(deadline, _)| *deadline).max();
            let deadline = deadline.unwrap_or(now + self.timeouts.rounds);
            let granted = self.round_unless_resigned(deadline, Awaits::Apply).await;
            for (_, grant) in waiting {
                grant(granted.clone());
            }
            // A round that fails at once has another cause, and a leader without a quorum is not ready anyway.
            let has_waited = now.elapsed() >= self.timeouts.round;
            is_retry_due = granted.is_err_and(|failure| has_waited || failure.reason == Reason::Timeout)
                && matches!(self.contact.role(), Role::Leads(..))
                && self.contact.reaches_quorum();
        }
    }

    /// Runs a round, but fails when the leader resigns. It may resign because openraft hangs, and then the round would
    /// never end.
    async fn round_unless_resigned(&self, deadline: Instant, awaits: Awaits) -> Result<(), Failure> {
        let resignation = self.quorum.next_resignation();
        if !self.contact.has_resigned() {
            tokio::select! {
                biased;
                granted = self.round(deadline, awaits) => return granted,
                () = resignation => {}
            }
        }
        Err(Failure::not_leader(self.group, None))
    }

    async fn round(&self, deadline: Instant, awaits: Awaits) -> Result<(), Failure> {
        self.metrics.read_rounds.inc();
        if planted::has(Mistake::ReadWithoutQuorum) {
            return Ok(());
        }
        let began = clock::now();
        loop {
            let time_left = self.timeouts.rounds.saturating_sub(began.elapsed()).max(self.timeouts.round);
            let question = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(time_left);
            let raft = self.raft.get();
            let asking = async {
                match awaits {
                    Awaits::Apply => raft.ensure_linearizable(question).await,
                    Awaits::Nothing => Ok(raft.get_read_linearizer(question).await?.read_log_id()),
                }
            };
            let round = tokio::select! {
                biased;
                round = tokio::time::timeout_at(deadline.into(), asking) => round,
                never = self.repeat_heartbeats(&raft) => match never {},
            };
            let read_log_id = match round.map_err(|_| self.unconfirmed())? {
                Ok(read_log_id) => read_log_id,
                Err(RaftError::Fatal(Fatal::Stopped)) if self.raft.is_suspended() => {
                    let message = format!("{} is being woken", self.group);
                    let failure = Failure::new(Reason::GroupNotReady, message);
                    return Err(Failure { retry_after_ms: Some(10), ..failure });
                }
                Err(error) => return Err(self.failure_of(&error)),
            };
            // The read log id carries the term of the leader that returned it.
            let term = read_log_id.log_id().committed_leader_id().term;
            // openraft may count answers that confirm nothing: see `quorum_clock`.
            if self.led_at(term).is_some_and(|at| at >= began) {
                if awaits == Awaits::Apply {
                    self.confirmed_term.store(term, Ordering::Release);
                }
                return Ok(());
            }
        }
    }

    /// Resends the heartbeats of a round, which may have failed. Skips that while enough are in flight, because a
    /// duplicate would only delay the next round.
    async fn repeat_heartbeats(&self, raft: &Raft<TypeConfig, StateMachine>) -> Infallible {
        loop {
            tokio::time::sleep(self.timeouts.round).await;
            let members = raft.server_metrics().borrow_watched().membership_config.clone();
            if !self.quorum.is_asking_quorum(members.membership()) {
                // If openraft has stopped, the round fails too.
                let _ = raft.trigger().heartbeat().await;
            }
        }
    }

    fn unconfirmed(&self) -> Failure {
        let message = format!("{}: no quorum confirmed the leader before the deadline", self.group);
        Failure::new(Reason::Timeout, message)
    }

    fn failure_of(&self, error: &RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Failure {
        match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                Failure::not_leader(self.group, forward.leader_id)
            }
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => Failure {
                retry_after_ms: Some(100),
                ..Failure::new(
                    Reason::GroupNotReady,
                    format!("{}: the leader cannot reach a quorum", self.group),
                )
            },
            RaftError::Fatal(_) => Failure::stopping(self.group),
        }
    }
}

/// Answers packed gets from the tree. The size of the answer is known only while it is built, so the limit is
/// checked after each key.
fn answer_gets(replica: &Replica, ops: &[u8], count: u32) -> Result<FrameResult, Failure> {
    const FIRST_RESULT_BYTES: usize = 64;
    const SPARE_BYTES: usize = 8;
    const RESERVED_BYTES_MAX: usize = 128 << 10;
    let clock_ms = replica.clock_ms();
    let state = replica.state()?;
    let mut results = Vec::with_capacity(FIRST_RESULT_BYTES);
    let mut ahead = Lookahead::new(ops);
    for (at, op) in packed::ops(ops).flatten().enumerate() {
        ahead.step(&state.machine.tree);
        state.machine.tree.pack_get(op.key, clock_ms, &mut results);
        if at == 0 {
            // Values tend to be alike, and a growing buffer would be copied several times.
            let others = (count as usize).saturating_sub(1);
            results.reserve((others * (results.len() + SPARE_BYTES)).min(RESERVED_BYTES_MAX));
        }
        if results.len() > ANSWER_BYTES_MAX {
            return Err(Failure::invalid(format!(
                "the response is too large: {} bytes after key {} of the request, the limit is {ANSWER_BYTES_MAX}; request fewer keys at a time",
                results.len(),
                at + 1
            )));
        }
    }
    // Budgets count the length, and the buffer may be kept until the client has read it.
    results.shrink_to(2 * results.len() + FIRST_RESULT_BYTES);
    Ok(FrameResult { index: state.applied_index(), results: results.into(), lag_ms: None })
}

/// Answers as many keys as fit into a page, which is at least one, and returns their number.
pub(in crate::group) fn answer_page(
    replica: &Replica,
    keys: &[Bytes],
    lag_ms: Option<u64>,
) -> Result<(usize, FrameResult), Failure> {
    /// What the message of a node may take beyond its key and its packed form.
    const ENVELOPE_BYTES: usize = 32;
    let clock_ms = replica.clock_ms();
    let state = replica.state()?;
    let mut results = Vec::new();
    let mut count = 0;
    let mut other_bytes = 0;
    for key in keys {
        let before = results.len();
        state.machine.tree.pack_get(key, clock_ms, &mut results);
        other_bytes += key.len() + ENVELOPE_BYTES;
        if count > 0 && results.len() + other_bytes > GET_PAGE_BYTES_MAX {
            results.truncate(before);
            break;
        }
        count += 1;
    }
    Ok((count, FrameResult { index: state.applied_index(), results: results.into(), lag_ms }))
}
