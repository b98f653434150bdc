//! The records of a group's state as snapshots and backups stream them: the length of the key (4) and of the content (4),
//! little endian, and then both.

mod key;
mod node;
mod ttl;

pub use key::{
    JOURNAL_HEAD_KEY, MACHINE_KEY, NODE_KEY_BYTE_MIN, StateKey, journal_block_key, session_key, state_key_of,
};
pub use node::{Meta, NodeRecord};
pub use ttl::{ClientId, Ttl};

use crate::v1::RecordsSum;
use bytes::{Buf, Bytes};
use std::{fmt, io};
use xxhash_rust::xxh3::Xxh3;

/// The newest data format whose records this release can read.
pub const DATA_FORMAT: u32 = 11;

/// The size of the two lengths before each record.
pub const HEAD_BYTES: usize = 8;

/// Encodes the two lengths that precede this record.
pub fn head(key: &[u8], record: &[u8]) -> [u8; HEAD_BYTES] {
    (key.len() as u64 | (record.len() as u64) << 32).to_le_bytes()
}

/// Splits a chunk into keys and records, which are slices of it.
///
/// # Errors
/// When the chunk is malformed.
pub fn unpack(mut chunk: Bytes) -> io::Result<Vec<(Bytes, Bytes)>> {
    let cut = || io::Error::new(io::ErrorKind::InvalidData, "a record is cut off");
    let mut records = Vec::new();
    while chunk.has_remaining() {
        if chunk.len() < HEAD_BYTES {
            return Err(cut());
        }
        let key = chunk.get_u32_le() as usize;
        let record = chunk.get_u32_le() as usize;
        if chunk.len() < key.saturating_add(record) {
            return Err(cut());
        }
        records.push((chunk.split_to(key), chunk.split_to(record)));
    }
    Ok(records)
}

/// Computes a [`RecordsSum`].
#[derive(Clone, Default)]
pub struct Hasher {
    records: u64,
    bytes: u64,
    digest: Box<Xxh3>,
}

impl Hasher {
    /// Adds a chunk with this number of records.
    pub fn add_chunk(&mut self, chunk: &[u8], records: u64) {
        self.records += records;
        self.bytes += chunk.len() as u64;
        self.digest.update(chunk);
    }

    /// The count, size and digest of all records added so far.
    pub fn sum(&self) -> RecordsSum {
        RecordsSum {
            records: self.records,
            bytes: self.bytes,
            digest: format!("{:032x}", self.digest.digest128()),
        }
    }
}

impl fmt::Display for RecordsSum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records of {} bytes with digest {}", self.records, self.bytes, self.digest)
    }
}
