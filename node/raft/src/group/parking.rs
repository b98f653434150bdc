//! Quiescence. An idle group is *parked*: the node's ticker skips it, so thousands of unused groups cost nothing.
//!
//! Every replica decides alone, and any use wakes it. The loss of the leader is still noticed, because one failure
//! detector for each node covers all groups.
//!
//! A parked follower also suspends openraft. Writes are held back from the start of the suspension until openraft runs
//! again.

use crate::group::Group;
use crate::group::consensus::raft_handle::SuspendOutcome;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::counter::Subtract;
use dtkv_node_base::failure::Failure;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Whether the replica is parked, and when it was last used.
pub struct Parking {
    started: Instant,
    last_use_ms: AtomicU64,
    is_parked: AtomicBool,
    long_uses: AtomicU32,
}

/// Keeps the replica awake until it is dropped.
pub struct InUse(Group);

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.touch();
        self.0.0.parking.long_uses.subtract(1, Ordering::SeqCst);
    }
}

impl Parking {
    /// The state of a replica that is awake.
    pub fn new(now: Instant) -> Parking {
        Parking {
            started: now,
            last_use_ms: AtomicU64::new(0),
            is_parked: AtomicBool::new(false),
            long_uses: AtomicU32::new(0),
        }
    }

    pub fn is_parked(&self) -> bool {
        self.is_parked.load(Ordering::Relaxed)
    }

    fn idle_for(&self) -> Duration {
        if self.long_uses.load(Ordering::SeqCst) > 0 {
            return Duration::ZERO;
        }
        let last = Duration::from_millis(self.last_use_ms.load(Ordering::Relaxed));
        self.started.elapsed().saturating_sub(last)
    }
}

impl Group {
    pub fn is_parked(&self) -> bool {
        self.0.parking.is_parked()
    }

    /// Whether the replica is parked and has also stopped openraft, as only a follower does.
    #[cfg(test)]
    pub fn is_suspended(&self) -> bool {
        self.is_parked() && self.0.raft.is_suspended()
    }

    /// Answers a stale read with the data and the age that the replica has now. Unlike [`Group::read`], this neither
    /// wakes the replica nor asks its leader.
    #[cfg(test)]
    pub fn read_without_waking(&self, frame: crate::group::requests::read::ReadFrame) {
        self.0.reads.read(frame);
    }

    /// Records a use of the replica, and wakes it.
    pub fn touch(&self) {
        let parking = &self.0.parking;
        parking.last_use_ms.store(parking.started.elapsed().as_millis() as u64, Ordering::Relaxed);
        self.wake();
    }

    /// Keeps the replica awake until the guard is dropped.
    pub(super) fn keep_awake(&self) -> InUse {
        self.0.parking.long_uses.fetch_add(1, Ordering::SeqCst);
        self.touch();
        InUse(self.clone())
    }

    /// Unparks the replica. Unless it is used, it is parked again as soon as nothing is left to do.
    pub(super) fn wake(&self) {
        let parking = &self.0.parking;
        if parking.is_parked() && parking.is_parked.swap(false, Ordering::SeqCst) {
            self.0.metrics.woken.inc();
            if self.0.raft.wake() {
                self.on_resumed();
            }
        }
    }

    /// Starts openraft if the first attempt to wake it failed.
    pub(super) fn retry_to_wake(&self) {
        if self.0.raft.is_suspended() && !self.is_parked() && self.0.raft.wake() {
            self.on_resumed();
        }
    }

    /// Checks whether this replica can work for a caller that is prepared to wait.
    ///
    /// # Errors
    /// GROUP_NOT_READY when it leads and cannot reach a quorum, or when this process is fenced as a clone; NOT_LEADER
    /// when it has resigned. Nothing has happened then.
    pub fn check_quorum(&self) -> Result<(), Failure> {
        self.0.transport.check_fence()?;
        if self.0.contact.has_resigned() {
            return Err(Failure::not_leader(self.id(), None));
        }
        if self.0.contact.reaches_quorum() || !self.is_leader() {
            return Ok(());
        }
        Err(self.quorum_lost())
    }

    pub(super) fn quorum_lost(&self) -> Failure {
        let message = format!("{}: the leader has lost contact with its quorum", self.id());
        Failure { retry_after_ms: Some(100), ..Failure::new(Reason::GroupNotReady, message) }
    }

    /// Parks the replica if it has been idle long enough and nothing is left to do.
    pub(super) fn park_if_idle(&self) {
        let Some(after) = self.0.options.park_after else { return };
        let parking = &self.0.parking;
        if parking.is_parked() || parking.idle_for() < after || !self.is_quiescent() {
            return;
        }
        parking.is_parked.store(true, Ordering::SeqCst);
        self.0.metrics.parked.inc();
        if parking.idle_for() < after && parking.is_parked.swap(false, Ordering::SeqCst) {
            // It was used in the meantime.
            self.0.metrics.woken.inc();
            return;
        }
        // While TTLs are pending, the expiry scheduler has to keep running.
        if self.0.replica.until_deadline().is_none() {
            self.spawn("rest", self.clone().suspend());
        }
    }

    /// Suspends openraft until the next use, unless it leads. Writes wait until it runs again.
    async fn suspend(self) {
        self.0.proposals.pause();
        let is_used = || !self.is_parked();
        // Usually there is nothing to wait for, and a slow disk must not keep reads from waking the replica.
        let flush = async { if self.0.log.is_synced() { Ok(()) } else { self.0.log.flush().await } };
        match self.0.raft.suspend(is_used, flush).await {
            SuspendOutcome::Suspended => {}
            SuspendOutcome::Skipped => self.0.proposals.resume(),
            SuspendOutcome::Resumed => {
                // It may have been parked again in the meantime.
                self.wake();
                self.on_resumed();
            }
        }
    }

    /// To be called when openraft has been started again.
    fn on_resumed(&self) {
        self.follow_raft();
        self.0.proposals.resume();
    }

    /// Whether the replica has nothing left to write or to send.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.0.replica.unsaved_bytes() == 0
            && self.0.replica.is_durable()
            && self.0.log.is_synced()
            && !self.is_purge_due()
            && self.0.proposals.is_idle()
            && self.0.reads.is_idle()
            && self.has_leader()
            && !self.is_rolled_back()
            && (!self.is_leader() || (self.0.contact.all_know_commit() && !self.has_earlier_members()))
    }
}
