//! Point-in-time reads. A [`Past`] is a view of the journal that is taken under the machine's lock and searched outside
//! of it, so no search blocks a write.
//!
//! If a key has changed since a moment, its state at that moment is the "before" of its first later change. Any other
//! key is as it is now. So a search also needs part of the tree, as it was when the `Past` was taken.

mod changes;
mod diff;
mod entry;
mod list;
mod moment;

pub use changes::ChangeFilter;

use super::block::{Before, Block, Change, Value, fingerprint};
use super::timeline::Timeline;
use bytes::Bytes;
use dtkv_contract::v1::key_state::{Gap, Kind};
use dtkv_contract::v1::{KeyState, Shard};
use dtkv_node_base::peer_v1::{JournalHead, Lapse, Point};
use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included};
use std::sync::Arc;

/// The index that stands for the present.
const NOW: u64 = u64::MAX;

/// Why the past cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// There is no journal.
    Off,
    /// The moment is before this horizon.
    BeforeHorizon(Point),
    /// A restore or revival has lost the writes around the moment.
    Lost(Lapse),
    /// Because of a wrong clock, it is unknown which writes after the first index, up to the second, came before the
    /// time.
    Misdated([u64; 2]),
    /// Like [`Unreadable::Misdated`], but the clock may have been right: no other node has confirmed it.
    Unconfirmed([u64; 2]),
    /// The journal lacks a value or the contents of a directory. The text says why.
    Gap(String),
}

/// A journal at one index.
pub struct Past {
    head: JournalHead,
    timeline: Timeline,
    blocks: Vec<(u64, Arc<Block>)>,
    shard: Option<Shard>,
}

impl Past {
    pub(super) fn new(head: JournalHead, blocks: Vec<(u64, Arc<Block>)>, shard: Option<Shard>) -> Past {
        Past { timeline: Timeline::of(&head), head, blocks, shard }
    }

    /// The earliest moment that can be read.
    ///
    /// # Errors
    /// If the journal is off.
    pub fn horizon(&self) -> Result<Point, Unreadable> {
        let horizon = self.head.horizon.filter(|_| self.head.age_ms > 0).ok_or(Unreadable::Off)?;
        Ok(self.timeline.shown(horizon))
    }

    /// The size of the journal, which bounds the work of a search.
    pub fn bytes(&self) -> u64 {
        self.blocks.iter().map(|(_, block)| block.bytes()).sum()
    }

    /// The state of a key at an index, given its present state.
    pub fn state(&self, key: &[u8], index: u64, present: KeyState) -> KeyState {
        self.undone(&[(key, index)]).pop().flatten().unwrap_or_else(|| unchanged(&present))
    }

    /// The numbers of the blocks that have values of a key, and the number of those values.
    pub fn values_of(&self, key: &[u8], is_recursive: bool) -> (Vec<u64>, u64) {
        let mut numbers = Vec::new();
        let mut values = 0;
        for (number, block) in self.blocks.iter().filter(|(_, block)| is_recursive || may_concern(block, key))
        {
            let is_meant =
                |change: &Change<'_>| change.has_value_of(key, is_recursive) && self.is_own(change.key);
            let count = block.changes().filter(is_meant).count();
            numbers.extend((count > 0).then_some(number));
            values += count as u64;
        }
        (numbers, values)
    }

    /// Whether a key belongs to this shard. After a split, the parent keeps the child's changes until it has shed them.
    fn is_own(&self, key: &[u8]) -> bool {
        !self.shard.as_ref().is_some_and(|shard| shard.excludes(key))
    }

    fn blocks_after(&self, index: u64) -> impl DoubleEndedIterator<Item = &Block> {
        self.numbered_after(index).iter().map(|(_, block)| &**block)
    }

    fn numbered_after(&self, index: u64) -> &[(u64, Arc<Block>)] {
        &self.blocks[self.blocks.partition_point(|(_, block)| block.last().index <= index)..]
    }

    fn changes_after(&self, index: u64) -> impl Iterator<Item = Change<'_>> {
        self.blocks_after(index).flat_map(Block::changes).skip_while(move |change| change.at.index <= index)
    }

    /// The state of each key at its index, or `None` for a key that has not changed since.
    fn undone(&self, wanted: &[(&[u8], u64)]) -> Vec<Option<KeyState>> {
        let mut search = Search::new(wanted);
        for block in self.blocks_after(wanted.iter().map(|(_, index)| *index).min().unwrap_or(NOW)) {
            if search.open == 0 {
                break;
            }
            search.read(block);
        }
        search.found
    }
}

fn may_concern(block: &Block, key: &[u8]) -> bool {
    block.has_oversized_directory() || block.fingerprints().contains(&fingerprint(key))
}

/// Looks for the first change of each key after its index.
struct Search<'a> {
    /// For each key, its unresolved indexes in descending order, each with its position in `found`.
    waiting: BTreeMap<&'a [u8], Vec<(u64, usize)>>,
    /// For each fingerprint, whether a wanted key has it.
    is_wanted: Vec<bool>,
    /// The key, if there is only one. Comparing its fingerprint is several times as fast as looking each one up.
    only_key: Option<&'a [u8]>,
    found: Vec<Option<KeyState>>,
    open: usize,
}

impl<'a> Search<'a> {
    fn new(wanted: &[(&'a [u8], u64)]) -> Search<'a> {
        let is_wanted = vec![false; 1 << u16::BITS];
        let found = vec![None; wanted.len()];
        let first_key = wanted.first().map(|(key, _)| *key);
        let only_key = first_key.filter(|first| wanted.iter().all(|(key, _)| key == first));
        let mut search = Search { waiting: BTreeMap::new(), is_wanted, only_key, found, open: 0 };
        for (position, (key, index)) in wanted.iter().enumerate() {
            search.waiting.entry(key).or_default().push((*index, position));
            search.is_wanted[usize::from(fingerprint(key))] = true;
            search.open += 1;
        }
        search.waiting.values_mut().for_each(|indexes| indexes.sort_unstable_by(|a, b| b.cmp(a)));
        search
    }

    fn may_find_in(&self, block: &Block) -> bool {
        let is_wanted = |fingerprint: &u16| self.is_wanted[usize::from(*fingerprint)];
        match self.only_key {
            Some(key) => may_concern(block, key),
            None => block.has_oversized_directory() || block.fingerprints().iter().any(is_wanted),
        }
    }

    fn read(&mut self, block: &Block) {
        if !self.may_find_in(block) {
            return;
        }
        for (change, fingerprint) in block.changes().zip(block.fingerprints()) {
            if self.is_wanted[usize::from(*fingerprint)] {
                self.resolve(Included(change.key), Included(change.key), &change, state_before);
            }
            if matches!(change.before, Before::OversizedDirectory) {
                let [from, to] = [b'.', b'.' + 1].map(|byte| [change.key, &[byte]].concat());
                self.resolve(Included(&from), Excluded(&to), &change, |_| unknown());
            }
        }
    }

    /// For a range of keys, resolves all waiting indexes that are before `change`.
    fn resolve(
        &mut self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        change: &Change<'_>,
        state: fn(&Change<'_>) -> KeyState,
    ) {
        for (_, indexes) in self.waiting.range_mut::<[u8], _>((from, to)) {
            while let Some((_, position)) = indexes.pop_if(|(index, _)| *index < change.at.index) {
                self.found[position] = Some(state(change));
                self.open -= 1;
            }
        }
    }
}

fn state_before(change: &Change<'_>) -> KeyState {
    let (kind, gap) = match change.before {
        Before::Value(Value::Packed(value)) => return KeyState::new(Some(Bytes::copy_from_slice(value))),
        Before::Value(Value::Shared(value)) => {
            return KeyState::new(Some(Bytes::from_owner(Arc::clone(value))));
        }
        Before::Absent => (Kind::Absent, Gap::None),
        Before::Directory => (Kind::Directory, Gap::None),
        Before::Forgotten => (Kind::Value, Gap::Forgotten),
        Before::OversizedValue => (Kind::Value, Gap::TooLarge),
        Before::OversizedDirectory => (Kind::Directory, Gap::TooLarge),
    };
    KeyState { kind: kind.into(), gap: gap.into(), ..KeyState::default() }
}

/// The state of a key below an oversized directory.
fn unknown() -> KeyState {
    KeyState { kind: Kind::Unknown.into(), gap: Gap::TooLarge.into(), ..KeyState::default() }
}

/// The past state of an unchanged key: its present kind and value, without the metadata that the journal does not keep.
fn unchanged(present: &KeyState) -> KeyState {
    if present.exists() {
        KeyState { kind: present.kind, value: present.value.clone(), ..KeyState::default() }
    } else {
        KeyState::default()
    }
}

/// The approximate size of a change in a page.
fn bytes_of(change: &Change<'_>, keys_only: bool) -> usize {
    match change.before {
        Before::Value(value) if !keys_only => change.key.len() + value.len(),
        _ => change.key.len(),
    }
}
