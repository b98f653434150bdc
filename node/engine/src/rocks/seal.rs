//! Seals each batch in the WAL with a keyed hash, so that recovery can distinguish it from stale bytes.
//!
//! A recycled file has old bytes after the end of the log, and users have chosen most of them. Those bytes can look
//! like a record with a correct checksum, but they cannot contain the random key of this process. So a batch begins
//! with that key, and ends with a hash seeded with it. Both are "log data", which RocksDB writes to the WAL and never
//! applies, in any release.

use rocksdb::WriteBatch;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A batch begins with its sequence number and its number of operations.
pub(crate) const BATCH_HEADER_BYTES: usize = 12;
/// The tag of log data in a batch, and the length of ours.
const LOG_DATA: [u8; 2] = [3, 8];
const PART_BYTES: usize = LOG_DATA.len() + 8;

/// The key of a process. All batches in one file have the same key, because RocksDB begins a new file at each start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seal(u64);

impl Seal {
    pub(crate) fn random() -> Seal {
        Seal(rand::random())
    }

    /// The key with which a batch begins. Releases up to 0.24.0 and RocksDB itself write batches without one.
    pub(crate) fn claimed_by(batch: &[u8]) -> Option<Seal> {
        let key = batch.get(BATCH_HEADER_BYTES..)?.strip_prefix(&LOG_DATA)?.first_chunk()?;
        Some(Seal(u64::from_le_bytes(*key)))
    }

    /// A sealed batch with the operations that `fill` adds.
    pub(crate) fn batch(self, bytes: usize, fill: impl FnOnce(&mut WriteBatch)) -> WriteBatch {
        let mut batch = WriteBatch::with_capacity_bytes(BATCH_HEADER_BYTES + bytes + 2 * PART_BYTES);
        batch.put_log_data(self.0.to_le_bytes());
        fill(&mut batch);
        let hash = self.hash(&batch.data()[BATCH_HEADER_BYTES..]);
        batch.put_log_data(hash);
        batch
    }

    /// Whether a batch was sealed with this key, and is unchanged.
    pub(crate) fn is_on(self, batch: &[u8]) -> bool {
        let parts = batch.get(BATCH_HEADER_BYTES..).and_then(<[u8]>::split_last_chunk::<PART_BYTES>);
        parts.is_some_and(|(content, end)| end.strip_prefix(&LOG_DATA) == Some(&self.hash(content)))
    }

    fn hash(self, content: &[u8]) -> [u8; 8] {
        xxh3_64_with_seed(content, self.0).to_le_bytes()
    }
}
