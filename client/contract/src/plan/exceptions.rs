//! The keys that a rollback or an export leaves out.

use super::{Plan, Refusal};
use crate::key::{ancestors, by_segment, is_below, shown};
use crate::limits::check_key;
use crate::v1::key_state::Kind;
use crate::v1::{Code, Edit};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Maximum number of keys that are named as exceptions.
pub const EXCEPTIONS_MAX: usize = 1_000;

/// Keys that are left out, each with everything below it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exceptions(BTreeSet<Bytes>);

impl Exceptions {
    /// Takes full keys below a directory.
    ///
    /// # Errors
    /// If a key is invalid or not below the directory, or if they are too many.
    pub fn new<K: AsRef<[u8]>>(
        dir: impl AsRef<[u8]>,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Exceptions, Refusal> {
        let dir = dir.as_ref();
        let keys = BTreeSet::from_iter(keys.into_iter().map(|key| Bytes::copy_from_slice(key.as_ref())));
        if keys.len() > EXCEPTIONS_MAX {
            let count = keys.len();
            let message =
                format!("{count} keys are left out, the limit is {EXCEPTIONS_MAX}; name their directories");
            return Err(Refusal::Invalid(message));
        }
        match keys.iter().find(|key| check_key(key).is_err() || !is_below(key, dir)) {
            Some(key) => Err(Refusal::Invalid(format!(
                "{} cannot be left out, because it is no key below {}; give the full key",
                shown(key),
                shown(dir)
            ))),
            None => Ok(Exceptions(keys)),
        }
    }

    /// The keys that were named.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter()
    }

    /// Whether this key is left out.
    pub fn covers(&self, key: &[u8]) -> bool {
        !self.0.is_empty() && (self.0.contains(key) || ancestors(key).any(|dir| self.0.contains(dir)))
    }

    /// Whether a key below this directory is left out.
    pub fn has_below(&self, dir: &[u8]) -> bool {
        let first = if dir.is_empty() { Bytes::new() } else { [dir, b"."].concat().into() };
        self.0.range(first..).next().is_some_and(|key| is_below(key, dir))
    }

    /// The exceptions that leave nothing out of this plan. If such a key does not exist, it is
    /// [unknown](Exceptions::unknown).
    pub fn unused<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = &'a Bytes> {
        self.keys().filter(|key| {
            let at = plan.excepted.partition_point(|other| by_segment(other, key).is_lt());
            plan.excepted.get(at).is_none_or(|other| other != *key && !is_below(other, key))
        })
    }

    /// The refusal for an exception that exists at neither moment. It is probably a typo, and the intended key would be
    /// changed.
    pub fn unknown(key: &[u8]) -> Refusal {
        let message =
            format!("{} is to be left out, but neither exists nor existed then; check the key", shown(key));
        Refusal::Keys(Code::NotFound, message)
    }
}

impl Plan {
    /// Like [`Plan::new`], but the exceptions stay as they are, and so do the directories that they need.
    ///
    /// # Errors
    /// Those of [`Plan::new`], for the other keys.
    pub fn except(edits: Vec<Edit>, exceptions: &Exceptions, partition_depth: u32) -> Result<Plan, Refusal> {
        let (left_out, edits): (Vec<_>, Vec<_>) =
            edits.into_iter().partition(|edit| exceptions.covers(&edit.key));
        let is_needed = |edit: &&Edit| edit.kinds().0 == Kind::Directory && exceptions.has_below(&edit.key);
        let above = BTreeSet::from_iter(edits.iter().filter(is_needed).map(|edit| edit.key.clone()));
        let mut plan = Plan::new(edits, partition_depth)?;
        (plan.excepted, plan.left_alone) = plan.left_alone.into_iter().partition(|key| above.contains(key));
        plan.excepted.extend(left_out.into_iter().map(|edit| edit.key));
        plan.excepted.sort_by(|a, b| by_segment(a, b));
        Ok(plan)
    }

    /// The keys that differ, but stay as they are because of the exceptions.
    pub fn excepted(&self) -> &[Bytes] {
        &self.excepted
    }
}

impl Edit {
    /// Whether the history lacks the state that the key is to get. A rollback must leave such a key out.
    pub fn has_gap(&self) -> bool {
        self.after.as_ref().is_some_and(|after| after.gap() != crate::v1::key_state::Gap::None)
    }
}
