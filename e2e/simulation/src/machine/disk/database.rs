//! An ordered map with an undo log, so that a crash can roll back the batches that are not durable.

use bytes::Bytes;
use dtkv_node_base::disk_format::Family;
use dtkv_node_engine::WriteOp;
use dtkv_node_engine::databases::{Record, Seek};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

/// Copy-on-write: views share the map, and a write copies it while they exist.
type Records = Arc<BTreeMap<Vec<u8>, Bytes>>;

#[derive(Clone, Default)]
pub(super) struct Database {
    families: [Records; Family::ALL.len()],
    pub sequence: u64,
    pub written_bytes: u64,
    unsynced: VecDeque<Batch>,
}

/// The undo record of a batch.
#[derive(Clone)]
struct Batch {
    sequence_before: u64,
    bytes_before: u64,
    old: Vec<(Family, Vec<u8>, Option<Bytes>)>,
}

impl Database {
    /// Applies a batch, and returns the sequence number of its last operation.
    pub fn write<'a>(&mut self, ops: impl IntoIterator<Item = &'a WriteOp>) -> u64 {
        let mut batch =
            Batch { sequence_before: self.sequence, bytes_before: self.written_bytes, old: Vec::new() };
        for op in ops {
            let family = op.family();
            let records = Arc::make_mut(&mut self.families[family as usize]);
            match op {
                WriteOp::Put { key, value, .. } => {
                    batch.old.push((family, key.clone(), records.insert(key.clone(), value.clone())));
                }
                WriteOp::Delete { key, .. } => batch.old.push((family, key.clone(), records.remove(key))),
                WriteOp::DeleteRange { from, to, .. } if from < to => {
                    let removed = records.extract_if(from.clone()..to.clone(), |_, _| true);
                    batch.old.extend(removed.map(|(key, value)| (family, key, Some(value))));
                }
                WriteOp::DeleteRange { .. } => continue,
            }
            self.sequence += 1;
            self.written_bytes += op.bytes() as u64;
        }
        if self.sequence > batch.sequence_before {
            self.unsynced.push_back(batch);
        }
        self.sequence
    }

    pub fn make_durable(&mut self, sequence: u64) {
        self.unsynced.retain(|batch| batch.sequence_before >= sequence);
    }

    /// Number of batches that are not durable.
    pub fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    pub fn is_unsynced(&self, family: Family, key: &[u8]) -> bool {
        self.unsynced
            .iter()
            .flat_map(|batch| &batch.old)
            .any(|(of, changed, _)| *of == family && changed == key)
    }

    pub fn unsynced_bytes(&self) -> u64 {
        self.unsynced.front().map_or(0, |first| self.written_bytes - first.bytes_before)
    }

    /// The size of the records of each family.
    pub fn live_bytes(&self) -> [u64; Family::ALL.len()] {
        let bytes =
            |records: &Records| records.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
        self.families.each_ref().map(bytes)
    }

    /// Rolls back the newest `batches` batches, and makes the others durable.
    pub fn undo(&mut self, batches: usize) {
        for batch in std::mem::take(&mut self.unsynced).into_iter().rev().take(batches) {
            self.sequence = batch.sequence_before;
            for (family, key, value) in batch.old.into_iter().rev() {
                let records = Arc::make_mut(&mut self.families[family as usize]);
                match value {
                    Some(value) => records.insert(key, value),
                    None => records.remove(&key),
                };
            }
        }
    }

    pub fn get(&self, family: Family, key: &[u8]) -> Option<Vec<u8>> {
        self.families[family as usize].get(key).map(|value| value.to_vec())
    }

    pub fn view(&self, family: Family, from: &[u8], to: &[u8]) -> View {
        View { records: self.families[family as usize].clone(), from: from.to_vec(), to: to.to_vec() }
    }
}

/// A range of records as they were at one moment.
pub(super) struct View {
    records: Records,
    from: Vec<u8>,
    to: Vec<u8>,
}

impl View {
    fn first_from(&self, key: &[u8]) -> Option<(&[u8], &[u8])> {
        let from = Bound::Included(key.max(self.from.as_slice()));
        let (key, value) = self.records.range::<[u8], _>((from, Bound::Unbounded)).next()?;
        (*key < self.to).then_some((key, value))
    }
}

impl Seek for View {
    fn seek(&mut self, key: &[u8]) -> io::Result<Option<(&[u8], &[u8])>> {
        Ok(self.first_from(key))
    }
}

impl Iterator for View {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<io::Result<Record>> {
        let record: Record = self.first_from(&[]).map(|(key, value)| (key.into(), value.into()))?;
        self.from = [&record.0[..], &[0]].concat();
        Some(Ok(record))
    }
}
