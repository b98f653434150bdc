//! Checkpoints of a journal: one record for its head, and one for each block. As in the tree, a checkpoint first
//! freezes the dirty records, and then drains them in pieces.

use super::Journal;
use super::block::Block;
use dtkv_node_base::disk_format::{JOURNAL_HEAD_KEY, decode_record, encode_record, journal_block_key};
use dtkv_node_base::peer_v1::{JournalHead, Lapse, Point};
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_base::tally::{Checksum, Tally};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Tracks which blocks are on disk, and which are dirty.
#[derive(Default)]
pub(super) struct Stored {
    changed: BTreeSet<u64>,
    /// The blocks of the running checkpoint. `None` marks a removed block.
    frozen: BTreeMap<u64, Option<Arc<Block>>>,
    /// The head's record as it was frozen or loaded; empty if there was none.
    head: Vec<u8>,
    /// The checksums of the blocks that were drained or loaded.
    checksums: BTreeMap<u64, Checksum>,
    tally: Tally,
}

impl Stored {
    #[inline]
    pub(super) fn mark_changed(&mut self, number: u64) {
        self.changed.insert(number);
    }

    /// Updates the checksum and the tally for a block that is written or removed. Returns whether the block had a
    /// record before.
    fn update_checksum(&mut self, number: u64, record: Option<&[u8]>) -> bool {
        let new = record.map(|record| Checksum::of(&journal_block_key(number), record));
        let old = match new {
            Some(checksum) => self.checksums.insert(number, checksum),
            None => self.checksums.remove(&number),
        };
        self.tally.replace(old, new);
        old.is_some()
    }
}

/// Records to write and to delete, by their keys.
#[derive(Debug, Default)]
pub(crate) struct Drained {
    pub changed: Vec<(Vec<u8>, Vec<u8>)>,
    pub removed: Vec<Vec<u8>>,
}

impl Journal {
    /// Every record with its key, in the order of the keys.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let head = self.head_record().map(|record| (JOURNAL_HEAD_KEY.to_vec(), record));
        let blocks =
            self.blocks.iter().map(|(number, block)| (journal_block_key(*number).to_vec(), block.encode()));
        head.into_iter().chain(blocks)
    }

    pub(super) fn head_record(&self) -> Option<Vec<u8>> {
        self.exists().then(|| encode_record(&self.head))
    }

    /// The size of the blocks that the next freeze takes.
    pub(crate) fn changed_bytes(&self) -> u64 {
        let blocks = self.stored.changed.iter().filter_map(|number| self.blocks.get(number));
        blocks.map(|block| block.bytes()).sum()
    }

    pub(crate) fn freeze_dirty(&mut self) {
        debug_assert_eq!(
            self.bytes,
            self.blocks.values().map(|block| block.bytes()).sum::<u64>(),
            "the size of the journal must be that of its blocks"
        );
        self.stored.head = self.head_record().unwrap_or_default();
        for number in std::mem::take(&mut self.stored.changed) {
            self.stored.frozen.insert(number, self.blocks.get(&number).cloned());
        }
    }

    /// Drains about `budget` bytes of frozen blocks. Returns true if none are left.
    pub(crate) fn drain_frozen(&mut self, mut budget: usize, into: &mut Drained) -> bool {
        while budget > 0
            && let Some((number, block)) = self.stored.frozen.pop_first()
        {
            let key = journal_block_key(number).to_vec();
            let record = block.map(|block| block.encode());
            let record =
                if record.is_some() && planted::has(Mistake::JournalNotSaved) { None } else { record };
            budget = budget.saturating_sub(key.len() + record.as_ref().map_or(0, Vec::len));
            let was_stored = self.stored.update_checksum(number, record.as_deref());
            match record {
                Some(record) => into.changed.push((key, record)),
                None if was_stored => into.removed.push(key),
                None => {}
            }
        }
        self.stored.frozen.is_empty()
    }

    /// Adds the frozen head, which comes with the last piece.
    pub(crate) fn drain_head(&self, into: &mut Drained) {
        if !self.stored.head.is_empty() {
            into.changed.push((JOURNAL_HEAD_KEY.to_vec(), self.stored.head.clone()));
        }
    }

    pub(crate) fn tally(&self) -> Tally {
        let mut tally = self.stored.tally;
        if !self.stored.head.is_empty() {
            tally.add(&JOURNAL_HEAD_KEY, &self.stored.head);
        }
        tally
    }

    /// Loads the head. Returns `None` if the record is damaged.
    pub(crate) fn load_head(&mut self, record: &[u8]) -> Option<()> {
        self.head = decode_head(record)?;
        self.stored.head = record.to_vec();
        Some(())
    }

    /// Loads a block. Returns `None` if the record is damaged, or if the head has not assigned its number.
    pub(crate) fn load_block(&mut self, number: u64, record: &[u8]) -> Option<()> {
        let block = Block::decode(record)?;
        if number >= self.head.next_block {
            return None;
        }
        self.bytes += block.bytes();
        self.blocks.insert(number, Arc::new(block));
        self.stored.update_checksum(number, Some(record));
        Some(())
    }
}

/// Decodes a head. Refuses fields of later releases, which the next checkpoint would lose.
pub(super) fn decode_head(record: &[u8]) -> Option<JournalHead> {
    decode_record(record)
        .ok()
        .filter(|head: &JournalHead| head.limits_index > 0 && encode_record(head) == record)
}

/// Opens a lapse in a head's record, for the next generation of the group. That generation may lack the writes after
/// `complete_at_ms` and after its last entry. Returns `None` if the record needs no change.
pub(crate) fn interrupted(record: &[u8], complete_at_ms: u64) -> Option<Vec<u8>> {
    let mut head = decode_head(record).filter(|head| head.age_ms > 0)?;
    if head.lapses.last().is_some_and(|lapse| lapse.to.is_none()) {
        return None;
    }
    let latest = head.latest?;
    let from = Point { time_ms: latest.time_ms.max(complete_at_ms), ..latest };
    head.lapses.push(Lapse { from: Some(from), to: None });
    head.term = 0;
    Some(encode_record(&head))
}
