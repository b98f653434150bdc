//! Plans a copy or a move.

use super::{Plan, Refusal};
use crate::Node;
use crate::history::REASON_BYTES_MAX;
use crate::key::{by_segment, covers, is_below, parent, shown};
use crate::limits::check_key;
use crate::v1::key_state::Kind;
use crate::v1::{Code, Edit, KeyState};
use bytes::Bytes;
use std::collections::BTreeMap;

/// What a copy or a move does if its target exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Existing {
    /// Refuses the copy or move.
    #[default]
    Refuse,
    /// Overwrites the keys that source and target both have, and keeps the others.
    Merge,
    /// Like `Merge`, but also removes the keys that only the target has.
    Replace,
}

/// The source, target and mode of a copy or a move.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyOptions {
    /// The key of the source, which is a value or a directory.
    pub from: Bytes,
    /// The key of the target.
    pub to: Bytes,
    /// Whether the original is removed.
    pub is_move: bool,
    /// What happens if `to` exists.
    pub existing: Existing,
}

impl CopyOptions {
    /// A copy to a key that does not exist.
    pub fn new(from: impl AsRef<[u8]>, to: impl AsRef<[u8]>) -> CopyOptions {
        let [from, to] = [from.as_ref(), to.as_ref()].map(Bytes::copy_from_slice);
        CopyOptions { from, to, is_move: false, existing: Existing::Refuse }
    }

    /// Sets whether the original is removed.
    #[must_use]
    pub fn moving(self, is_move: bool) -> CopyOptions {
        CopyOptions { is_move, ..self }
    }

    /// Sets what happens if the target exists.
    #[must_use]
    pub fn if_existing(self, existing: Existing) -> CopyOptions {
        CopyOptions { existing, ..self }
    }

    /// The reason for a caller that gives none, so that the history of the new key names the old one.
    pub fn default_reason(&self) -> String {
        let noun = if self.is_move { "move" } else { "copy" };
        let mut reason = format!("{noun} of {} to {}", shown(&self.from), shown(&self.to));
        while reason.len() > REASON_BYTES_MAX {
            reason.pop();
        }
        reason
    }

    /// Checks both keys.
    ///
    /// # Errors
    /// If one is invalid, or contains the other.
    pub fn check(&self) -> Result<(), Refusal> {
        let CopyOptions { from, to, .. } = self;
        if covers(from, to) || covers(to, from) {
            let from = shown(from);
            let to = shown(to);
            return Err(Refusal::Invalid(format!(
                "{from} and {to} overlap; choose a target outside the source"
            )));
        }
        [from, to].into_iter().try_for_each(|key| check_new_key(key))
    }
}

impl Plan {
    /// Plans a copy or a move. `source` and `target` each hold the node at that key, if there is one, followed by a
    /// recursive listing.
    ///
    /// # Errors
    /// If the source is missing or temporary, or the target is in the way.
    pub fn copy(
        options: &CopyOptions,
        source: &[Node],
        target: &[Node],
        partition_depth: u32,
    ) -> Result<Plan, Refusal> {
        options.check()?;
        check_ends(options, source, target)?;
        let mut present: BTreeMap<Bytes, KeyState> = states(target).collect();
        let mut edits = Vec::new();
        for (key, state) in states(source).filter(|(_, state)| state.exists()) {
            let new_key = Bytes::from([&options.to[..], &key[options.from.len()..]].concat());
            check_new_key(&new_key)?;
            let copy = KeyState::new((state.kind() == Kind::Value).then(|| state.value.clone()));
            let before = present.remove(&new_key).unwrap_or_default();
            let is_same = (before.kind, &before.value) == (copy.kind, &copy.value);
            // A move in batches cannot check its target while it removes. The write makes an opposite move fail.
            let is_written = !is_same || options.is_move && copy.kind() == Kind::Value;
            edits.push(Edit { key: new_key, before: Some(before), after: is_written.then_some(copy) });
            edits.push(Edit { key, before: Some(state), after: options.is_move.then(KeyState::default) });
        }
        let copies = Vec::from_iter(edits.iter().filter(|edit| edit.writes()).map(|edit| edit.key.clone()));
        if options.existing == Existing::Replace {
            let removal = |(key, state)| Edit { key, before: Some(state), after: Some(KeyState::default()) };
            edits.extend(present.into_iter().map(removal));
        }
        let plan = Plan::new(edits, partition_depth)?;
        let moved = options.is_move.then(|| options.from.clone());
        plan.check_written(&copies).map(|()| Plan { moved, ..plan })
    }

    /// A move must not remove a key whose copy is left out.
    fn check_written(&self, copies: &[Bytes]) -> Result<(), Refusal> {
        let is_copy = |key: &&Bytes| copies.binary_search_by(|copy| by_segment(copy, key)).is_ok();
        let Some(key) = self.left_alone.iter().find(is_copy) else { return Ok(()) };
        let message = format!(
            "{} is in the way: it is temporary or a lock, or a directory whose keys would stay; remove it first",
            shown(key)
        );
        Err(Refusal::Keys(Code::DirExists, message))
    }
}

fn check_new_key(key: &[u8]) -> Result<(), Refusal> {
    check_key(key).map_err(|code| {
        let why = if code == Code::KeyTooLong { "has more than 8,192 bytes" } else { "is not a valid key" };
        Refusal::Keys(code, format!("{} {why}", shown(key)))
    })
}

fn check_ends(options: &CopyOptions, source: &[Node], target: &[Node]) -> Result<(), Refusal> {
    let from = shown(&options.from);
    let to = shown(&options.to);
    let (code, message) = match (source.first(), target.first()) {
        (None, _) => (Code::NotFound, format!("{from} does not exist")),
        (Some(node), _) if node.temp || node.lock => (
            Code::IsTempNode,
            format!("{from} is temporary or a lock; only permanent keys can be copied or moved"),
        ),
        (_, Some(node)) if options.existing == Existing::Refuse => {
            let code = if node.dir { Code::DirExists } else { Code::ValueExists };
            let inside = [&options.to[..], last_segment(&options.from)].join(&b'.');
            let hint =
                if node.dir { format!("name a new key like {}, or ", shown(&inside)) } else { String::new() };
            (code, format!("{to} exists; {hint}ask to merge or replace it"))
        }
        _ => return Ok(()),
    };
    Err(Refusal::Keys(code, message))
}

fn last_segment(key: &[u8]) -> &[u8] {
    let rest = &key[parent(key).len()..];
    rest.strip_prefix(b".").unwrap_or(rest)
}

/// The states of listed nodes. Those below a temporary directory are temporary too.
fn states(nodes: &[Node]) -> impl Iterator<Item = (Bytes, KeyState)> {
    let mut temporary: Option<&[u8]> = None;
    nodes.iter().map(move |node| {
        let mut state = KeyState::of(node);
        if temporary.is_some_and(|dir| is_below(&node.key, dir)) {
            state.set_kind(Kind::Temporary);
        } else if !state.exists() {
            temporary = Some(&node.key);
        }
        (node.key.clone(), state)
    })
}
