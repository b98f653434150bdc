//! The reference model for the history of a keyspace. A *diary* records all states of a directory that has one writer,
//! and which old values the history may or must lack.

use super::Shared;
use super::limits::{Limits, SLACK};
use crate::time::{self, Ms};
use bytes::Bytes;
use dtkv_client::history::SIZE_BYTES_MIN;
use dtkv_client::v1::key_state::Gap;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Every history keeps at least this many bytes of the values that one write replaces: half of one shard's share, with
/// eight shards and the smallest size limit.
pub(super) const KEPT_VALUE_BYTES: usize = SIZE_BYTES_MIN as usize / 16;

/// Maps each key to its value, or to `None` for a directory. Keys have only letters and digits, so they sort by
/// segment.
pub(super) type State = BTreeMap<String, Option<Bytes>>;

/// Whether the key is `dir`, or is below it.
pub(super) fn covers(dir: &str, key: &str) -> bool {
    key.strip_prefix(dir).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// The keys that differ, sorted.
pub(super) fn differences(one: &State, other: &State) -> BTreeSet<String> {
    one.keys().chain(other.keys()).filter(|key| one.get(*key) != other.get(*key)).cloned().collect()
}

#[derive(Clone)]
pub(super) struct Write {
    /// Unique, so it identifies the write in the history.
    pub reason: String,
    /// The state afterwards.
    pub state: Rc<State>,
    pub changed: BTreeSet<String>,
    pub began: Ms,
    /// `ended` and `index` have their maximum values until the write is acknowledged.
    pub ended: Ms,
    pub index: u64,
}

/// A call that erases the earlier values at and below a key.
#[derive(Clone)]
pub(super) struct Forget {
    pub key: String,
    /// Values that were replaced up to this index are certainly erased; 0 until the call is acknowledged.
    pub certain_through: u64,
    /// Values that were replaced after this index are certainly not erased.
    pub possible_through: u64,
}

pub(super) struct Diary {
    pub root: String,
    pub limits: Shared<Limits>,
    /// The acknowledged writes.
    pub writes: Vec<Write>,
    /// The writes after the acknowledged ones. Their outcome is unknown.
    pub unsure: Vec<Write>,
    pub forgets: Vec<Forget>,
    /// Whether a restore or a revival has left gaps in the history between the diary's writes.
    pub has_lapses: bool,
    attempts: u32,
}

impl Diary {
    pub fn new(root: String, limits: Shared<Limits>) -> Shared<Diary> {
        let writes = Vec::new();
        let unsure = Vec::new();
        let forgets = Vec::new();
        Rc::new(RefCell::new(Diary { root, limits, writes, unsure, forgets, has_lapses: false, attempts: 0 }))
    }

    /// Whether the diary can take another write. A write with an unknown outcome may take effect at any time, so none
    /// can follow it.
    pub fn is_open(&self) -> bool {
        self.unsure.is_empty()
    }

    pub fn last_index(&self) -> u64 {
        self.writes.last().map_or(0, |write| write.index)
    }

    pub fn writes_through(&self, index: u64) -> &[Write] {
        &self.writes[..self.writes.partition_point(|write| write.index <= index)]
    }

    pub fn state_at(&self, index: u64) -> Rc<State> {
        self.writes_through(index).last().map(|write| write.state.clone()).unwrap_or_default()
    }

    pub fn present(&self) -> Rc<State> {
        self.state_at(u64::MAX)
    }

    /// An index with the diary's state at the time `at`; `None` if a write was in flight then.
    pub fn index_at(&self, at: Ms) -> Option<u64> {
        let mut begun = self.writes.iter().chain(&self.unsure).filter(|write| write.began <= at + SLACK);
        match begun.next_back() {
            Some(last) => (last.ended.saturating_add(SLACK) < at).then_some(last.index),
            None => Some(0),
        }
    }

    /// Records a write that is about to be sent, and returns its reason.
    pub fn begin(&mut self, state: State) -> String {
        self.attempts += 1;
        let reason = format!("write {} of {}", self.attempts, self.root);
        let changed = differences(&self.present(), &state);
        let state = Rc::new(state);
        let began = time::now();
        self.unsure.push(Write {
            reason: reason.clone(),
            state,
            changed,
            began,
            ended: Ms::MAX,
            index: u64::MAX,
        });
        reason
    }

    /// The write that has just begun also writes these keys, even if their values stay the same.
    pub fn record_rewritten(&mut self, keys: &[String]) {
        self.unsure.last_mut().expect("it has begun").changed.extend(keys.iter().cloned());
    }

    pub fn acknowledge(&mut self, index: u64) {
        let write = self.unsure.pop().expect("it has begun");
        self.writes.push(Write { ended: time::now(), index, ..write });
    }

    /// The first write after `index` that has changed `key`.
    fn replaced_by(&self, key: &str, index: u64) -> Option<&Write> {
        let mut later = self.writes[self.writes_through(index).len()..].iter().chain(&self.unsure);
        later.find(|write| write.changed.contains(key))
    }

    /// The size of all values that a write has replaced.
    fn replaced_bytes(&self, write: &Write) -> usize {
        let before = self.state_at(write.index - 1);
        write.changed.iter().filter_map(|key| before.get(key)?.as_ref()).map(Bytes::len).sum()
    }

    /// Whether one of these calls has erased the value that a key had at an index.
    pub fn is_erased(&self, key: &str, index: u64, forgets: &[Forget]) -> bool {
        let through = forgets.iter().filter(|it| covers(&it.key, key)).map(|it| it.certain_through).max();
        through.is_some_and(|through| self.replaced_by(key, index).is_some_and(|it| it.index <= through))
    }

    /// Whether `gap` is a valid cause for the history to lack the value that a key had at an index.
    pub fn may_lack(&self, key: &str, index: u64, gap: Gap) -> bool {
        let state = self.state_at(index);
        let Some((Some(_), write)) = state.get(key).zip(self.replaced_by(key, index)) else {
            return false;
        };
        match gap {
            Gap::None => false,
            Gap::Forgotten => {
                self.forgets.iter().any(|it| covers(&it.key, key) && write.index <= it.possible_through)
            }
            Gap::TooLarge => {
                self.replaced_bytes(write) > KEPT_VALUE_BYTES && self.limits.borrow().may_have_been_small(0)
            }
        }
    }

    /// Whether the history may lack, for any cause, some value that a key at or below `dir` had at an index.
    pub fn may_lack_any(&self, dir: &str, index: u64) -> bool {
        let may_lack =
            |key: &String| [Gap::Forgotten, Gap::TooLarge].iter().any(|gap| self.may_lack(key, index, *gap));
        self.state_at(index).keys().filter(|key| covers(dir, key)).any(may_lack)
    }

    /// Continues after a restore or a revival, which has kept `writes` and at least the first `forgets` calls that
    /// erase values.
    pub fn rewind(&mut self, writes: &[Write], forgets: usize) {
        self.writes = writes.to_vec();
        self.has_lapses = true;
        for forget in &mut self.forgets[forgets..] {
            forget.certain_through = 0;
        }
    }
}
