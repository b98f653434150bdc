//! Periodic maintenance of a replica: decides when to checkpoint, and how much of the log to purge (Raft's log
//! compaction).

use crate::group::Group;
use crate::group::consensus::types::LogId;
use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

/// A checkpoint of fewer bytes of commands can wait.
const SMALL_CHECKPOINT_BYTES_MAX: u64 = 256 << 10;
/// Number of checkpointed entries that stay in the log for members that lag a little.
const ENTRIES_KEPT: u64 = 64;
/// Caps the total size of the `ENTRIES_KEPT` entries, because a single entry can have 4 MiB.
const ENTRIES_KEPT_BYTES_MAX: u64 = 4 << 20;
/// A group that writes this many bytes a second shortens its log between its upkeeps as well.
const BUSY_RATE_MIN: f64 = 16_000_000.0;

/// The last checkpoint and purge, and whether the replica has recovered.
pub struct Upkeep {
    last_checkpoint: Mutex<Instant>,
    is_purge_due: AtomicBool,
    /// The log up to here is kept for no follower, because a member lacks the space for it.
    unwanted_index: AtomicU64,
    written: Mutex<Written>,
    recovered: AtomicBool,
    recover_to: u64,
}

/// The applied index and the write rate at the last upkeep.
struct Written {
    applied: u64,
    /// In bytes a second, since the upkeep before.
    rate: f64,
    at: Instant,
}

impl Upkeep {
    /// `recover_to` is the last index of the log at the start. A replica serves once it has applied the log
    /// up to there, or has learnt from a leader that it need not.
    pub fn new(now: Instant, recover_to: u64) -> Upkeep {
        Upkeep {
            last_checkpoint: Mutex::new(now),
            is_purge_due: AtomicBool::new(false),
            unwanted_index: AtomicU64::new(0),
            written: Mutex::new(Written { applied: 0, rate: 0.0, at: now }),
            recovered: AtomicBool::new(recover_to == 0),
            recover_to,
        }
    }
}

impl Group {
    /// Measures the rate of writes, and shortens the log.
    pub(in crate::group) fn upkeep(&self, now: Instant, log_tail_bytes: u64) {
        self.update_write_rate(now);
        self.shorten_log(now, log_tail_bytes);
    }

    /// Begins a checkpoint if one is due, and purges the log entries that the last one covers.
    pub(crate) fn shorten_log(&self, now: Instant, log_tail_bytes: u64) {
        self.begin_checkpoint_if_due(now);
        self.purge_behind_checkpoint(now, log_tail_bytes);
    }

    /// Whether the log grew quickly before the last upkeep.
    pub(crate) fn is_log_busy(&self) -> bool {
        self.0.upkeep.written.lock().rate >= BUSY_RATE_MIN
    }

    fn update_write_rate(&self, now: Instant) {
        let applied = self.0.replica.applied_index();
        let mut last = self.0.upkeep.written.lock();
        let bytes = if applied == last.applied { 0 } else { self.0.log.bytes_after(last.applied) };
        let rate = bytes as f64 / now.saturating_duration_since(last.at).as_secs_f64();
        let before = std::mem::replace(&mut *last, Written { applied, rate, at: now });
        drop(last);
        if applied != before.applied {
            let share = self.0.options.fair_share.record(self.id(), now);
            self.0.proposals.set_share(share);
        }
    }

    /// Whether the replica has applied the log that it had at its start. Computed on demand, because the
    /// upkeep skips a replica that is parked soon after its start.
    pub(in crate::group) fn is_recovered(&self) -> bool {
        let Upkeep { recovered, recover_to, .. } = &self.0.upkeep;
        if !recovered.load(Ordering::Relaxed) {
            let last = self.0.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
            let has_applied = self.0.replica.applied_index() >= last.min(*recover_to);
            recovered.store(has_applied, Ordering::Relaxed);
        }
        recovered.load(Ordering::Relaxed)
    }

    /// The size of the entries that no checkpoint contains yet.
    pub(crate) fn unsaved_log_bytes(&self) -> u64 {
        self.0.log.bytes_after(self.0.replica.checkpointed().map_or(0, |id| id.index()))
    }

    /// About how much the next checkpoints will write. Applied entries may have changed more than their size.
    pub(crate) fn owed_bytes(&self) -> u64 {
        self.unsaved_log_bytes().max(self.0.replica.unwritten_bytes())
    }

    /// How much renewals and removes can add to the next checkpoints.
    pub(crate) fn rewritable_bytes(&self) -> u64 {
        self.0.replica.rewritable_bytes()
    }

    /// Whether the next checkpoint waits for disk space.
    pub(crate) fn is_checkpoint_waiting(&self) -> bool {
        self.0.replica.lacks_disk_space()
    }

    /// Whether a snapshot would replace a stored state.
    pub(crate) fn has_checkpoint(&self) -> bool {
        self.0.replica.checkpointed().is_some()
    }

    /// Whether everything that was applied is in a durable checkpoint.
    #[cfg(test)]
    pub fn is_checkpointed(&self) -> bool {
        self.0.replica.durable_index() >= self.0.replica.applied_index()
    }

    fn begin_checkpoint_if_due(&self, now: Instant) {
        let unsaved = self.0.replica.unsaved_bytes();
        // openraft purges only behind the checkpoints that it knows, and comparisons and digests write others.
        let known = || self.0.raft.metrics().borrow_watched().snapshot;
        if unsaved == 0 && known() >= self.0.replica.checkpointed() {
            return;
        }
        let options = &self.0.options;
        // A small entry may remove much, and only its checkpoint frees the disk.
        let interval = if unsaved < SMALL_CHECKPOINT_BYTES_MAX && !self.0.log.engine().is_disk_low() {
            options.small_checkpoint_interval
        } else {
            options.checkpoint_interval
        };
        let mut last = self.0.upkeep.last_checkpoint.lock();
        let is_due =
            unsaved == 0 || unsaved >= options.checkpoint_log_bytes || now.duration_since(*last) >= interval;
        if !is_due {
            return;
        }
        // openraft begins no checkpoint while another one is being written.
        let raft = self.raft();
        let trigger = raft.trigger();
        if tokio::task::unconstrained(trigger.snapshot()).now_or_never().is_some() {
            *last = now;
        }
    }

    /// Followers keep a tail of the log as well. If one of them becomes the leader, it can serve a member
    /// that lags a little from its log.
    pub(crate) fn purge_behind_checkpoint(&self, now: Instant, log_tail_bytes: u64) {
        let durable = if self.keeps_whole_log() { 0 } else { self.0.replica.durable_index() };
        let serves_followers = self.0.options.log_budget.serves_followers();
        let needed = if serves_followers { self.needed_by_followers(now) } else { u64::MAX };
        let keeps_tail = serves_followers && !self.0.log.engine().is_disk_low();
        let bytes_max = if keeps_tail { self.0.options.log_bytes_max } else { 0 };
        let purgeable = |upto: u64, keep: u64| self.0.log.purgeable(upto.min(needed), keep.min(bytes_max));
        let upto = purgeable(durable.saturating_sub(ENTRIES_KEPT), log_tail_bytes)
            .max(purgeable(durable, log_tail_bytes.max(ENTRIES_KEPT_BYTES_MAX)))
            .max(durable.min(self.unwanted_index()));
        let is_due = upto > self.0.raft.metrics().borrow_watched().purged.map_or(0, |id| id.index());
        self.0.upkeep.is_purge_due.store(is_due, Ordering::Relaxed);
        self.0.catch_up.give_up(if is_due { upto } else { 0 });
        if is_due {
            // If openraft is busy, the next upkeep asks again.
            let _ = tokio::task::unconstrained(self.raft().trigger().purge_log(upto)).now_or_never();
        }
    }

    /// Purges the log up to this index as soon as a checkpoint covers it. A member that lacks it then gets a snapshot.
    pub(in crate::group) fn give_up_log(&self, index: u64) {
        self.0.upkeep.unwanted_index.fetch_max(index, Ordering::Relaxed);
    }

    /// The index from `give_up_log`, if this replica is a leader with a sound state; otherwise 0. Only such a leader
    /// can send the snapshot. The log of any other replica may yet be the only way to complete a sound state.
    fn unwanted_index(&self) -> u64 {
        let index = self.0.upkeep.unwanted_index.load(Ordering::Relaxed);
        let can_send = || self.is_leader() && !self.is_damaged() && !self.0.replica.is_disputed();
        if index > 0 && can_send() { index } else { 0 }
    }

    /// Whether a requested purge is still pending. openraft defers a purge until its next attempt to reach a lost
    /// follower, and forgets it when it is suspended.
    pub(in crate::group) fn is_purge_due(&self) -> bool {
        self.0.upkeep.is_purge_due.load(Ordering::Relaxed)
    }

    /// The index up to which every follower has the log. If the log has outgrown its limit, only followers that catch
    /// up after a snapshot count, as long as there is space on the disk.
    fn needed_by_followers(&self, now: Instant) -> u64 {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = |id: &Option<LogId>| id.map_or(0, |id| id.index());
        let followers = metrics.replication.as_ref();
        let catching_up =
            self.0.catch_up.index(now, |node| followers.and_then(|all| all.get(&node)).map_or(0, matched));
        self.0.catch_up.drop_slow(self.0.options.log_bytes_max, |index| self.0.log.bytes_after(index));
        if self.0.log.has_outgrown(self.0.options.log_bytes_max) {
            return match catching_up {
                Some(index) if self.0.log.has_disk_space() => index,
                _ => u64::MAX,
            };
        }
        followers.and_then(|all| all.values().map(matched).min()).unwrap_or(u64::MAX)
    }
}
