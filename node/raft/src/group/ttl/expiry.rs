//! Removes nodes whose TTL has expired.
//!
//! Only the leader does it, and only through the log. Its entry names each node with the index at which the
//! TTL began, and has no effect on a node whose TTL has been renewed by an earlier entry. So an entry that is
//! late, or comes from a former leader, does no harm.
//!
//! The group clock decides what has expired. A new leader knows it once it has applied the first entry of its
//! term; until then it proposes nothing, and clients' frames wait.
//!
//! The scheduler of a replica sleeps until the next deadline, and an earlier deadline or a change of leadership wakes
//! it. It also runs in a parked group and wakes the group when a node expires. While there are TTLs, it checks from time
//! to time whether the group has a quorum; see `outage`.
//!
//! If many nodes expire at once, each entry removes as many as replicas apply in about a millisecond (see
//! `expiry_batch`), and the entries are pipelined. The writes of clients are interleaved with them, so a renewal still
//! saves a node that no entry names yet.
//!
//! The same entries start the TTLs that a restored or revived group has inherited, once their owners can renew them.

use crate::group::requests::propose::WriteFrame;
use crate::group::requests::reply::FrameResult;
use crate::group::ttl::outage::{CHECK_INTERVAL_MAX, DELAYED_FOR, Quorum};
use crate::group::{Group, Inner};
use bytes::Bytes;
use dtkv_contract::packed::expiry::Expired;
use dtkv_contract::packed::{self, Kind, Op, PackedResult};
use dtkv_contract::v1::Consistency;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::planted::{self, Mistake, Spot};
use dtkv_node_machine::tree::Due;
use futures::TryFutureExt;
use futures::channel::oneshot;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// Maximum expiry entries in flight.
const IN_FLIGHT_MAX: usize = 2;
/// Pause before a failed proposal is repeated.
const RETRY: Duration = Duration::from_secs(1);
/// Timeout of a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A group with TTLs proposes something at least this often, because a restart loses the part of the group
/// clock that is not in the log.
const TICK_AFTER: Duration = Duration::from_secs(30);
/// A leader that inherits TTLs first writes the clock after this interval, and then backs off. Otherwise TTLs would
/// never expire while leadership keeps moving between restarting nodes.
const FIRST_TICK_AFTER: Duration = Duration::from_millis(500);
/// Shortest time between two checks of the quorum.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Time between two checks in a parked group whose next deadline is far off. A node may have thousands of those.
const CHECK_INTERVAL_IDLE: Duration = Duration::from_secs(15);
/// How often a leader with TTLs that have not started checks whether their owners can reach it.
const OWNERS_INTERVAL: Duration = Duration::from_millis(250);
/// How long a leader that hands over waits for its clock to be in the log.
const LAST_TICK_TIMEOUT: Duration = Duration::from_millis(200);
/// Nothing to do until something changes.
const NEVER: Duration = Duration::from_secs(3600);

/// The term in which the replica leads; sent again whenever its vote, leader or members change.
type Roles = watch::Receiver<Option<u64>>;

/// The last term that a replica has led, and when it began if there were TTLs then.
type Tenure = (u64, Option<Instant>);

/// The scheduler of a replica; dropping it ends its task.
pub(in crate::group) struct Scheduler(tokio::task::JoinHandle<()>);

impl Drop for Scheduler {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Scheduler {
    /// Starts the scheduler of a replica.
    pub(in crate::group) fn start(group: &Group, roles: Roles) -> Scheduler {
        let earlier = group.0.replica.earlier_deadline();
        Scheduler(group.spawn("expiry", run(Arc::downgrade(&group.0), earlier, roles)))
    }
}

async fn run(group: Weak<Inner>, earlier: Arc<Notify>, mut roles: Roles) {
    let mut tenure = (0, None);
    loop {
        let Some(inner) = group.upgrade() else { return };
        let led_term = *roles.borrow_and_update();
        let wait = Group(inner).run_expiry_step(led_term, &mut tenure).await;
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = earlier.notified() => {}
            changed = roles.changed(), if !planted::has(Mistake::ExpiryNotTakenOver) => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

impl Group {
    /// Runs one step of the scheduler. Returns the time until the next one.
    async fn run_expiry_step(&self, led_term: Option<u64>, tenure: &mut Tenure) -> Duration {
        let next_check = self.record_quorum();
        let Some(term) = led_term else {
            return if planted::has(Mistake::ExpiryNotTakenOver) { NEVER } else { next_check };
        };
        let keep_checking = async {
            loop {
                tokio::time::sleep(CHECK_INTERVAL_MIN).await;
                self.record_quorum();
            }
        };
        tokio::select! {
            biased;
            wait = self.lead(term, tenure) => wait.min(self.record_quorum()),
            never = keep_checking => never,
        }
    }

    /// Records whether the group has a working quorum. Returns the time until the next check. An outage that ends in
    /// between is too short to matter for the next deadline.
    fn record_quorum(&self) -> Duration {
        let Some(left) = self.0.replica.until_deadline() else {
            self.0.replica.record_quorum(None);
            return NEVER;
        };
        let contact = &self.0.contact;
        let is_led = self.has_leader() && self.0.replica.applied_term() == self.term();
        let (quorum, next) = match contact.silence() {
            _ if !contact.reaches_quorum() || self.refuses_renewals() => (Quorum::Lost, left / 4),
            Some(silence) if is_led => (Quorum::Heard(silence.max(self.commit_wait())), left / 4),
            _ => (Quorum::Electing, Duration::ZERO),
        };
        self.0.replica.record_quorum(Some(quorum));
        let outages = self.0.replica.outages();
        let is_calm = matches!(quorum, Quorum::Heard(_)) && outages.delay(clock::now()).is_zero();
        if is_calm && self.is_parked() && next >= CHECK_INTERVAL_IDLE {
            outages.postpone_check(CHECK_INTERVAL_IDLE - CHECK_INTERVAL_MAX);
            return CHECK_INTERVAL_IDLE;
        }
        next.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    /// Records that writes, including renewals, have waited this long on the leader. Every replica delays expiries by
    /// as much.
    pub(crate) fn record_backlog(&self, wait: Duration) {
        self.0.replica.outages().record_slow_commit(wait, clock::now());
    }

    /// By how much expiries are delayed now.
    pub fn expiry_delay(&self) -> Duration {
        self.0.replica.outages().delay(clock::now())
    }

    /// Makes the replica believe that the group has not worked for this long, until its next check.
    #[cfg(test)]
    pub fn begin_outage(&self, age: Duration) {
        self.0.replica.record_quorum(Some(Quorum::Heard(age)));
        self.0.replica.record_quorum(Some(Quorum::Lost));
    }

    /// Whether owners cannot renew their TTLs although the nodes answer.
    fn refuses_renewals(&self) -> bool {
        let is_recent = |dropped: Instant| clock::now() < dropped + DELAYED_FOR;
        self.commits_nothing()
            || self.is_halted()
            || self.0.proposals.dropped_renewal_at().is_some_and(is_recent)
    }

    /// Expires nodes as the leader. Returns the time until the next step.
    async fn lead(&self, term: u64, tenure: &mut Tenure) -> Duration {
        if self.0.replica.applied_term() < term {
            self.0.proposals.pause();
            // This waits for the first entry of the term. If it fails, the frames are refused with their own
            // reasons.
            let _ = self.0.reads.permit(Consistency::Linearizable, clock::now() + PROPOSAL_TIMEOUT).await;
            self.0.proposals.resume();
        }
        if tenure.0 != term {
            *tenure = (term, self.0.replica.until_deadline().map(|_| clock::now()));
        }
        let tick_after = tenure.1.map_or(TICK_AFTER, |began| began.elapsed() / 2);
        self.expire(tick_after.clamp(FIRST_TICK_AFTER, TICK_AFTER)).await
    }

    /// Writes the group clock to the log if TTLs or a history age by it. It gives up after a short time. The next
    /// leader may have been down recently, and continues from the clock in the log.
    pub(in crate::group) async fn write_clock(&self) {
        if self.0.replica.until_deadline().is_some() || self.is_recording() {
            let _ = tokio::time::timeout(LAST_TICK_TIMEOUT, self.record_clock()).await;
        }
    }

    /// Removes expired nodes, starts inherited TTLs or writes the clock, whichever is due. Returns the time until the
    /// next step.
    async fn expire(&self, tick_after: Duration) -> Duration {
        let Some(wait) = self.0.replica.until_deadline() else { return NEVER };
        let tick = self.0.replica.until_idle_for(tick_after);
        let awaits_owners = self.0.replica.has_not_started();
        let done = if wait.is_zero() {
            self.remove_expired().await
        } else if awaits_owners && (self.0.admits_owners)() {
            self.start_inherited().await
        } else if tick.is_zero() {
            self.await_quorum().and_then(|()| self.record_clock()).await
        } else {
            return wait.min(tick).min(if awaits_owners { OWNERS_INTERVAL } else { NEVER });
        };
        match done {
            Ok(()) => Duration::ZERO,
            Err(failure) => {
                tracing::debug!(group = %self.id(), %failure, "cannot remove expired nodes yet");
                RETRY
            }
        }
    }

    /// Confirms the quorum before an expiry is proposed. A leader may have lost its quorum without knowing it yet. Its
    /// entry would then be committed after the outage, with a clock that has kept running, and before the renewals that
    /// the outage has held up.
    async fn await_quorum(&self) -> Result<(), Failure> {
        self.check_quorum()?;
        if self.refuses_renewals() {
            return Err(self.quorum_lost());
        }
        if self.0.contact.data_age().is_none_or(|age| age > CHECK_INTERVAL_MIN) {
            self.touch();
            self.0.reads.permit(Consistency::Linearizable, clock::now() + PROPOSAL_TIMEOUT).await?;
            self.record_quorum();
        }
        Ok(())
    }

    async fn record_clock(&self) -> Result<(), Failure> {
        self.confirm(self.propose_expiry(Vec::new())).await
    }

    /// Drops idle sessions, and large answers while all take more than this much memory. One call may not be enough.
    ///
    /// # Errors
    /// Those of a write.
    pub async fn trim_sessions(&self, memory_bytes_max: u64) -> Result<(), Failure> {
        self.await_quorum().await?;
        let trim = Op { expect_index: Some(memory_bytes_max), ..Op::new(Kind::Expire, b"", b"") };
        self.confirm(self.propose_op(&trim, Vec::new())).await
    }

    /// Starts as many inherited TTLs as fit into one entry.
    async fn start_inherited(&self) -> Result<(), Failure> {
        self.await_quorum().await?;
        let proposed = self.propose_expiry(self.0.replica.not_started());
        // Started TTLs must not count as expiries in the metrics.
        self.confirm(Proposed { due: Vec::new(), ..proposed }).await
    }

    /// Removes everything that has expired by now. A node that an entry fails to remove is due again the next time.
    async fn remove_expired(&self) -> Result<(), Failure> {
        self.await_quorum().await?;
        let clock_ms = self.0.replica.expired_ms();
        let mut in_flight = VecDeque::new();
        let mut last = None;
        loop {
            while in_flight.len() < IN_FLIGHT_MAX {
                let due = self.0.replica.due(clock_ms, last.as_ref());
                if due.is_empty() {
                    break;
                }
                last = due.last().cloned();
                planted::pause(Spot::Expiry);
                in_flight.push_back(self.propose_expiry(due));
            }
            match in_flight.pop_front() {
                Some(proposed) => self.confirm(proposed).await?,
                None => return Ok(()),
            }
        }
    }

    /// Proposes to remove these nodes. Without any, the entry only records the group clock.
    fn propose_expiry(&self, due: Vec<Due>) -> Proposed {
        let mut value = Vec::new();
        due.iter().for_each(|due| Expired { ttl_index: due.ttl_index, key: &due.key }.pack(&mut value));
        self.propose_op(&Op::new(Kind::Expire, b"", &value), due)
    }

    fn propose_op(&self, op: &Op<'_>, due: Vec<Due>) -> Proposed {
        let mut ops = Vec::new();
        op.pack(&mut ops);
        let (send, answer) = oneshot::channel();
        self.propose(WriteFrame {
            ops: Bytes::from(ops),
            count: 1,
            deadline: clock::now() + PROPOSAL_TIMEOUT,
            // The scheduler may have ended.
            reply: Box::new(move |answer| drop(send.send(answer))),
        });
        Proposed { due, answer }
    }

    /// Waits until the nodes have been removed.
    async fn confirm(&self, proposed: Proposed) -> Result<(), Failure> {
        let answer = proposed.answer.await.map_err(|_| Failure::stopping(self.id()).unknown())??;
        if let Ok(PackedResult::Count(_, removed)) = packed::results(&answer.results).next(Kind::Expire) {
            self.0.metrics.expired.inc_by(removed.into());
        }
        let clock_ms = self.0.replica.clock_ms();
        for due in proposed.due {
            let late_ms = clock_ms.saturating_sub(due.deadline_ms);
            self.0.metrics.expiry_lag_seconds.observe(Duration::from_millis(late_ms).as_secs_f64());
        }
        Ok(())
    }
}

/// An expiry entry in flight, and the nodes that it names.
struct Proposed {
    due: Vec<Due>,
    answer: oneshot::Receiver<Result<FrameResult, Failure>>,
}
