//! Key reservations, against spending the same freed bytes twice.
//!
//! A full keyspace accepts a step (a transaction or batch) that removes as much as it writes. The leader checks that
//! against the applied tree, so several writes in flight could count on the same bytes: ten steps that each remove one
//! key and write another, or an overwrite of a key that a step is about to remove. Such a step therefore reserves its
//! keys until it is applied.
//!
//! An overwrite reserves its keys too, but only until it is queued. Otherwise a step could be checked later and queued
//! earlier, and the overwrite would create again what the step has removed.

use dtkv_contract::key::{ancestors, is_below};
use dtkv_contract::packed::{Kind, single_ops};
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_raft::group::Group;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

const RETRY_AFTER_MS: u32 = 20;

/// The writes in flight that a full keyspace has accepted because of the bytes that they replace.
#[derive(Default)]
pub(super) struct Reservations(Mutex<Vec<Arc<Reserved>>>);

/// What a write does with the bytes of its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    /// The bytes stay with the same keys, so any number of such writes can be in flight.
    Overwrite,
    /// The freed bytes pay for other keys.
    Credit,
}

struct Reserved {
    group: GroupId,
    keys: BTreeSet<Vec<u8>>,
    used_for: Use,
    /// The reservation ends when this index is applied. For a credit, it is the end of the log when the step was
    /// answered, because after a timeout the step may still be in the log.
    last_index: OnceLock<u64>,
}

/// A guard for reserved keys. Keep it until the write is answered, unless it [ends when that is
/// queued](Reservation::ends_when_queued).
pub(crate) struct Reservation {
    group: Group,
    reserved: Arc<Reserved>,
}

impl Reservation {
    /// Whether this is an overwrite. The group's queue is FIFO, so no later step can overtake a queued one.
    pub fn ends_when_queued(&self) -> bool {
        self.reserved.used_for == Use::Overwrite
    }

    /// Ends the reservation at once, for a step that is not proposed.
    pub(super) fn cancel(self) {
        let _ = self.reserved.last_index.set(0);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let last_index = if self.ends_when_queued() { 0 } else { self.group.last_index() };
        let _ = self.reserved.last_index.set(last_index);
    }
}

impl Reserved {
    fn new(group: GroupId, ops: &[u8], used_for: Use) -> Arc<Reserved> {
        let writes = single_ops(ops)
            .filter(|op| matches!(op.kind, Kind::Put | Kind::Mkdir | Kind::Remove | Kind::CompareAndSet));
        let keys = writes.map(|op| op.key.to_vec()).collect();
        Arc::new(Reserved { group, keys, used_for, last_index: OnceLock::new() })
    }

    fn conflicts_with(&self, other: &Reserved) -> bool {
        let (fewer, more) = if self.keys.len() < other.keys.len() { (self, other) } else { (other, self) };
        self.group == other.group
            && [self.used_for, other.used_for].contains(&Use::Credit)
            && fewer.keys.iter().any(|key| more.overlaps(key))
    }

    fn overlaps(&self, key: &[u8]) -> bool {
        let has_below =
            || self.keys.range([key, b"."].concat()..).next().is_some_and(|other| is_below(other, key));
        self.keys.contains(key) || ancestors(key).any(|dir| self.keys.contains(dir)) || has_below()
    }
}

impl Reservations {
    /// Reserves the keys of these writes. On a conflict, refuses them with a short retry delay.
    pub fn reserve(&self, group: &Group, ops: &[u8], used_for: Use) -> Result<Reservation, Failure> {
        let reserved = Reserved::new(group.id(), ops, used_for);
        let applied = group.with_tree(|_| ())?.1;
        self.add(&reserved, applied).map_err(|failure| group.refuse_write(failure))?;
        Ok(Reservation { group: group.clone(), reserved })
    }

    fn add(&self, reserved: &Arc<Reserved>, applied: u64) -> Result<(), Failure> {
        let mut all = self.0.lock();
        remove_ended(&mut all, reserved.group, applied);
        if all.iter().any(|other| other.conflicts_with(reserved)) {
            let message = "the keyspace is full, and another write is changing these keys; try again";
            return Err(Failure::overloaded(Limit::ReservedKeys, message, RETRY_AFTER_MS));
        }
        all.push(reserved.clone());
        Ok(())
    }

    /// Removes the reservations that have ended. `find` returns the replica of a group.
    pub fn trim(&self, find: impl Fn(GroupId) -> Option<Group>) {
        let groups = BTreeSet::from_iter(self.0.lock().iter().map(|reserved| reserved.group));
        for id in groups {
            let led = find(id).filter(Group::is_leader);
            let applied =
                led.and_then(|group| group.with_tree(|_| ()).ok()).map_or(u64::MAX, |((), index)| index);
            remove_ended(&mut self.0.lock(), id, applied);
        }
    }
}

fn remove_ended(all: &mut Vec<Arc<Reserved>>, group: GroupId, applied: u64) {
    all.retain(|reserved| {
        reserved.group != group || reserved.last_index.get().is_none_or(|last| applied < *last)
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::packed::Op;

    fn reserved(key: &str, used_for: Use) -> Arc<Reserved> {
        let mut ops = Vec::new();
        Op::new(Kind::Put, key.as_bytes(), b"v").pack(&mut ops);
        Reserved::new(GroupId(1), &ops, used_for)
    }

    #[test]
    fn a_step_cannot_overtake_an_overwrite_that_is_not_queued_yet() {
        let all = Reservations::default();
        let overwrites = [(); 2].map(|()| reserved("a.b", Use::Overwrite));
        overwrites.iter().for_each(|overwrite| all.add(overwrite, 7).unwrap());
        for key in ["a", "a.b", "a.b.c"] {
            assert_eq!(all.add(&reserved(key, Use::Credit), 7).unwrap_err().limit, Some(Limit::ReservedKeys));
        }
        all.add(&reserved("a.bc", Use::Credit), 7).unwrap();
        overwrites.iter().for_each(|overwrite| overwrite.last_index.set(0).unwrap());
        all.add(&reserved("a.b", Use::Credit), 7).unwrap();
    }

    #[test]
    fn a_step_keeps_its_keys_until_it_is_applied() {
        let all = Reservations::default();
        let step = reserved("a", Use::Credit);
        all.add(&step, 7).unwrap();
        step.last_index.set(9).unwrap();
        for used_for in [Use::Overwrite, Use::Credit] {
            assert!(all.add(&reserved("a.b", used_for), 8).is_err());
        }
        all.add(&reserved("a.b", Use::Overwrite), 9).unwrap();
    }
}
