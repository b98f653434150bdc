//! Divides the journal in a split. The child gets the changes of its partitions under the same block numbers, and the
//! parent sheds them afterwards. Otherwise a value that the child forgets would stay in the parent.

use super::Journal;
use super::block::Block;
use super::stored::decode_head;
use dtkv_contract::v1::Shard;
use dtkv_node_base::disk_format::{JOURNAL_HEAD_KEY, StateKey, journal_block_key, state_key_of};
use dtkv_node_base::peer_v1::{CopiedRecord, JournalHead};
use dtkv_node_base::planted::{self, Mistake};

/// The number of blocks from which one entry removes the child's changes.
const SHED_AT_ONCE: usize = if cfg!(test) { 2 } else { 32 };

impl Journal {
    /// Begins or ends the tracking of the blocks that must be copied to a child.
    pub(crate) fn set_copying(&mut self, is_copying: bool) {
        let is_left_behind = is_copying && planted::has(Mistake::JournalNotCopied);
        self.outgoing = if is_left_behind {
            Some(Default::default())
        } else {
            is_copying.then(|| self.blocks.keys().copied().collect())
        };
    }

    /// Returns the head, and the child's part of outgoing blocks until the byte budget `budget` is used up.
    pub(crate) fn copy_out(&mut self, child: &Shard, budget: &mut usize) -> Vec<CopiedRecord> {
        let copied = |key: &[u8], record: Vec<u8>| CopiedRecord {
            shared: 0,
            rest: key.to_vec().into(),
            record: record.into(),
        };
        let mut records = Vec::from_iter(self.head_record().map(|head| copied(&JOURNAL_HEAD_KEY, head)));
        while *budget > 0
            && let Some(number) = self.outgoing.as_mut().and_then(|outgoing| outgoing.pop_first())
        {
            let key = journal_block_key(number);
            let block = self.blocks.get(&number);
            // The whole block counts, which bounds the time for which the machine is locked.
            *budget = budget.saturating_sub(key.len() + block.map_or(0, |block| block.bytes() as usize));
            let half =
                block.and_then(|block| Block::of(block.changes().filter(|it| !child.excludes(it.key))));
            records.push(copied(&key, half.map(|half| half.encode()).unwrap_or_default()));
        }
        records
    }

    /// Stores the records of a piece. None if one is malformed.
    pub(crate) fn copy_in(&mut self, records: &[CopiedRecord]) -> Option<()> {
        for CopiedRecord { rest: key, record, .. } in records {
            match state_key_of(key)? {
                StateKey::JournalHead => self.head = JournalHead { term: 0, ..decode_head(record)? },
                StateKey::JournalBlock(number) if record.is_empty() => self.replace(number, None),
                StateKey::JournalBlock(number) => self.replace(number, Some(Block::decode(record)?)),
                _ => return None,
            }
        }
        Some(())
    }

    /// Removes the changes of other shards from a few blocks below the number `before`. Returns where to continue, or
    /// `None` if no block was left. It goes backwards, so that new blocks cannot keep it from ending.
    pub(crate) fn shed(&mut self, shard: &Shard, before: Option<u64>) -> Option<u64> {
        let left = self.blocks.range(..before.unwrap_or(u64::MAX)).rev();
        let numbers = Vec::from_iter(left.take(SHED_AT_ONCE).map(|(number, _)| *number));
        for number in &numbers {
            self.rewrite(*number, |change| (!shard.excludes(change.key)).then_some(change));
        }
        numbers.last().copied()
    }
}
