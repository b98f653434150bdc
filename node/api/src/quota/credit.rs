//! A full keyspace takes a step that removes as much as it writes. The leader checks that against the applied tree, so
//! several writes in flight could count on the same bytes: ten steps that each remove one key and write another, or an
//! overwrite of a key that a step is about to remove. Such a step therefore reserves its keys until it is applied.

use dtkv_contract::key::{ancestors, is_below};
use dtkv_contract::packed::{Kind, single_ops};
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_raft::group::Group;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

const RETRY_AFTER_MS: u32 = 20;

/// The steps in flight that a full keyspace has taken for their net effect.
#[derive(Default)]
pub(super) struct Reservations(Mutex<Vec<Arc<Reserved>>>);

struct Reserved {
    group: GroupId,
    keys: BTreeSet<Vec<u8>>,
    /// The end of the log when the step was answered. After a timeout, it may still be in there.
    last_index: OnceLock<u64>,
}

/// To be kept until the step is answered.
pub(crate) struct Reservation {
    group: Group,
    reserved: Arc<Reserved>,
}

impl Reservation {
    /// For a step that is not proposed.
    pub(super) fn cancel(self) {
        let _ = self.reserved.last_index.set(0);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let _ = self.reserved.last_index.set(self.group.last_index());
    }
}

impl Reserved {
    fn overlaps(&self, key: &[u8]) -> bool {
        let has_below =
            || self.keys.range([key, b"."].concat()..).next().is_some_and(|other| is_below(other, key));
        self.keys.contains(key) || ancestors(key).any(|dir| self.keys.contains(dir)) || has_below()
    }
}

impl Reservations {
    /// Refuses writes to reserved keys, for a moment.
    pub fn check(&self, group: &Group, ops: &[u8]) -> Result<(), Failure> {
        let applied = group.look(|_| ())?.1;
        check(&mut self.0.lock(), group, applied, ops)
    }

    /// Like [`Reservations::check`], and reserves the keys.
    pub fn reserve(&self, group: &Group, ops: &[u8]) -> Result<Reservation, Failure> {
        let keys = written_keys(ops).map(<[u8]>::to_vec).collect();
        let reserved = Arc::new(Reserved { group: group.id(), keys, last_index: OnceLock::new() });
        let applied = group.look(|_| ())?.1;
        let mut all = self.0.lock();
        check(&mut all, group, applied, ops)?;
        all.push(reserved.clone());
        Ok(Reservation { group: group.clone(), reserved })
    }

    /// Frees the memory of those that have ended. `find` returns the replica of a group.
    pub fn trim(&self, find: impl Fn(GroupId) -> Option<Group>) {
        let groups = BTreeSet::from_iter(self.0.lock().iter().map(|reserved| reserved.group));
        for id in groups {
            let led = find(id).filter(Group::is_leader);
            let applied = led.and_then(|group| group.look(|_| ()).ok()).map_or(u64::MAX, |((), index)| index);
            remove_ended(&mut self.0.lock(), id, applied);
        }
    }
}

fn remove_ended(all: &mut Vec<Arc<Reserved>>, group: GroupId, applied: u64) {
    all.retain(|reserved| {
        reserved.group != group || reserved.last_index.get().is_none_or(|last| applied < *last)
    });
}

fn check(all: &mut Vec<Arc<Reserved>>, group: &Group, applied: u64, ops: &[u8]) -> Result<(), Failure> {
    remove_ended(all, group.id(), applied);
    let mut own = all.iter().filter(|reserved| reserved.group == group.id());
    if !own.any(|reserved| written_keys(ops).any(|key| reserved.overlaps(key))) {
        return Ok(());
    }
    let message =
        "the keyspace is full, and another write that makes headroom is changing these keys; try again";
    let failure =
        Failure { retry_after_ms: Some(RETRY_AFTER_MS), ..Failure::new(Reason::Overloaded, message) };
    Err(group.refuse_write(failure))
}

fn written_keys(ops: &[u8]) -> impl Iterator<Item = &[u8]> {
    let writes = single_ops(ops)
        .filter(|op| matches!(op.kind, Kind::Put | Kind::Mkdir | Kind::Remove | Kind::CompareAndSet));
    writes.map(|op| op.key)
}
