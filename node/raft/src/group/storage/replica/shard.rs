//! Tracks which shard a replica is, and applies the steps of a split that change it.

use super::{Replica, apply_commands};
use crate::group::consensus::types::{Commands, LogId};
use crate::group::ttl::outage::DELAYED_FOR;
use bytes::Bytes;
use dtkv_contract::keyspace::SHARDS_MAX;
use dtkv_contract::packed;
use dtkv_contract::v1::Shard;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::peer_v1::split_step::Step;
use dtkv_node_base::peer_v1::{Closed, ExpiryDelay, SplitStep};
use dtkv_node_machine::machine::{EntryResult, Machine};
use dtkv_node_machine::tree::ApplyContext;
use prost::Message;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const LEVELS: usize = SHARDS_MAX.ilog2() as usize + 1;

/// The definition of a shard.
pub struct Defined {
    /// The definition as the machine stores it.
    pub shard: Shard,
    /// The name of its keyspace, to be shared.
    pub keyspace: Arc<str>,
    /// The stamp that requests with an up-to-date shard map carry.
    pub stamp: u64,
}

/// The shard's definition, cached from the machine so that requests need not lock the state. The child of a split has
/// none until it opens.
#[derive(Default)]
pub(super) struct KnownShard {
    by_level: [OnceLock<Box<Defined>>; LEVELS],
    level: AtomicUsize,
    /// Whether the level has changed, so that the hub may still have watches of a lower one.
    has_changed: AtomicBool,
    has_journal: AtomicBool,
    is_recording: AtomicBool,
}

impl KnownShard {
    #[inline]
    fn get(&self) -> Option<&Defined> {
        self.by_level[self.level.load(SeqCst)].get().map(Box::as_ref)
    }

    /// To be called under the lock of the state, so that a reader of the new state also finds the new level.
    #[inline]
    pub(super) fn update(&self, machine: &Machine) {
        let Some(shard) = machine.tree.shard() else { return };
        if machine.is_closed() {
            return;
        }
        self.has_journal.store(machine.tree.journal().exists(), Relaxed);
        self.is_recording.store(machine.tree.journal().is_on(), Relaxed);
        let known_level = self.get().map(|known| known.shard.level);
        if known_level != Some(shard.level) {
            let defined = Defined {
                keyspace: shard.keyspace.as_str().into(),
                stamp: shard.stamp(),
                shard: shard.clone(),
            };
            self.by_level[shard.level as usize].get_or_init(|| Box::new(defined));
            self.level.store(shard.level as usize, SeqCst);
            self.has_changed.store(known_level.is_some(), SeqCst);
        }
    }
}

impl Replica {
    /// Which shard this is, once it serves as one.
    #[inline]
    pub fn shard(&self) -> Option<&Defined> {
        self.known_shard.get()
    }

    /// Whether its journal has ever been turned on.
    pub fn has_journal(&self) -> bool {
        self.known_shard.has_journal.load(Relaxed)
    }

    /// Whether its journal is on.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.known_shard.is_recording.load(Relaxed)
    }

    /// Ends all watches after a split, and before any later event. The state must be unlocked.
    #[inline]
    pub(super) fn end_outdated_watches(&self) {
        if self.known_shard.has_changed.load(SeqCst) {
            self.known_shard.has_changed.store(false, SeqCst);
            let message = format!("{} has split; look up the keyspace again", self.id);
            self.hub.end_watches(&Failure::new(Reason::WrongShard, message));
        }
    }

    /// Like `end_outdated_watches`, for the entry that switches a split. The watches then resume from that entry.
    #[inline]
    pub(super) fn hand_watches_over(&self) {
        if self.known_shard.has_changed.load(SeqCst) {
            self.hub.mark_progress();
            self.end_outdated_watches();
        }
    }

    pub(super) fn apply_split_step(
        &self,
        machine: &mut Machine,
        log_id: LogId,
        step: &Commands,
        outcome: &mut EntryResult,
    ) {
        let before = machine.split().closed;
        apply_commands(self.id, machine, log_id, step, outcome);
        if let Some(history) = machine.take_inherited() {
            self.hub.copy_in(history);
        }
        if let Some(closed) = before
            && !machine.is_closed()
        {
            // The time since the last piece does not count, so TTLs expire late, and never early.
            let clock_ms = machine.tree.counters().clock_ms;
            self.clock.restart(clock_ms, clock::now());
            if machine.next_deadline().is_some() {
                self.outages.start_tracking(Duration::ZERO, clock::now());
                if let Some(delay) = inherited_delay(closed, machine) {
                    self.outages.adopt(delay, clock_ms, &self.clock, clock::now());
                }
            }
        }
    }

    /// Calls `copy` with the machine and its index. `copy` may change only the change tracking of a split.
    pub(in crate::group) fn with_copy<T>(
        &self,
        copy: impl FnOnce(&mut Machine, u64) -> Option<T>,
    ) -> Option<T> {
        let mut state = self.state.write();
        let index = state.applied_index();
        if state.is_dropped || state.damage.is_some() { None } else { copy(&mut state.machine, index) }
    }
}

/// Applies a step to the machine; None if its conditions do not hold. A child that opens stores the delay of its parent.
pub(super) fn apply_step(machine: &mut Machine, at: ApplyContext, ops: &Bytes) -> Option<()> {
    let before = machine.split().closed;
    machine.apply_step(at, unpack_step(ops)?)?;
    if let Some(closed) = before
        && !machine.is_closed()
        && let Some(delay) = inherited_delay(closed, machine)
    {
        machine.record_expiry_delays(at, &[delay]);
    }
    Some(())
}

/// A child treats the expiry delay of its parent as an outage that has just ended, so later outages add to it.
fn inherited_delay(closed: Closed, child: &Machine) -> Option<ExpiryDelay> {
    let until_ms = child.tree.counters().clock_ms + DELAYED_FOR.as_millis() as u64;
    let delay = ExpiryDelay { by_ms: closed.expiry_delay_ms, until_ms, is_grace: false };
    (delay.by_ms > 0).then_some(delay)
}

pub(in crate::group) fn unpack_step(ops: &Bytes) -> Option<Step> {
    let put = packed::ops(ops).next()?.ok()?;
    SplitStep::decode(ops.slice_ref(put.value)).ok()?.step
}
