//! Keeps RocksDB from replaying stale bytes of a recycled WAL file, which are mostly user values.
//!
//! RocksDB accepts any bytes with a correct checksum as the next record. So before recovery, this module parses each
//! file as RocksDB would, and breaks the checksum of the first *foreign* record: one that the node did not write at
//! that position. To RocksDB, a bad checksum is the usual end of a recycled file. The format is that of
//! `db/log_format.h`.

use crate::EngineError;
use crate::rocks::seal::{BATCH_HEADER_BYTES, Seal};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// No fragment of a record crosses the end of a block, so the first bytes of a block are never part of a value.
const BLOCK_BYTES: usize = 32 << 10;
/// Checksum, length and type.
const HEADER_BYTES: usize = 7;
/// The types for recycled files add the number of the file.
const RECYCLABLE_HEADER_BYTES: usize = HEADER_BYTES + 4;
/// The checksum covers a fragment from here.
const TYPE_AT: usize = 6;

/// The types of fragments in recycled files.
const FULL: u8 = 5;
const FIRST: u8 = 6;
const MIDDLE: u8 = 7;
const LAST: u8 = 8;
/// The types whose header has the file number. The last two are for features that the engine does not use.
const RECYCLABLE: [u8; 6] = [FULL, FIRST, MIDDLE, LAST, 11, 131];

/// Invalidates the first foreign record in each WAL file of a database. A file without such a record is not changed.
pub(crate) fn invalidate_foreign_records(database: &Path) -> Result<(), EngineError> {
    // The inspection reports a folder that is missing or cannot be read.
    for entry in database.read_dir().into_iter().flatten() {
        let path = entry.map_err(|e| EngineError::io(database, e))?.path();
        if let Some(number) = file_number(&path) {
            invalidate_in_file(&path, number).map_err(|e| EngineError::io(&path, e))?;
        }
    }
    Ok(())
}

/// The number of a write-ahead file, cut to the 32 bits that its records have.
fn file_number(path: &Path) -> Option<u32> {
    let number: u64 = path.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok()?;
    Some(number as u32)
}

fn invalidate_in_file(path: &Path, number: u32) -> io::Result<()> {
    let Some(offset) = find_foreign_record(File::open(path)?, number)? else {
        return Ok(());
    };
    tracing::info!(file = %path.display(), offset, "ignoring bytes behind the end of the write-ahead log");
    let file = File::options().read(true).write(true).open(path)?;
    let mut checksum = [0];
    file.read_exact_at(&mut checksum, offset)?;
    file.write_all_at(&[!checksum[0]], offset)?;
    file.sync_data()
}

/// The offset of the first record that RocksDB would accept, but that does not continue the log.
fn find_foreign_record(mut file: impl Read, number: u32) -> io::Result<Option<u64>> {
    let mut log = Log::default();
    let mut block = Vec::with_capacity(BLOCK_BYTES);
    for start in (0u64..).step_by(BLOCK_BYTES) {
        block.clear();
        if file.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block)? == 0 {
            break;
        }
        let mut at = 0;
        while at < block.len() {
            let offset = start + at as u64;
            match parse(&block[at..], number) {
                Parsed::End => return Ok(None),
                Parsed::Padding => break,
                // RocksDB notices a record whose fragments are interrupted or out of order, and stops.
                Parsed::Zeros if log.unfinished.is_some() => return Ok(None),
                Parsed::Fragment { kind, .. } if !log.expects(kind) => return Ok(None),
                Parsed::Zeros => {
                    log.has_gap = true;
                    break;
                }
                // A file that begins with such a type was not recycled.
                Parsed::Other if offset == 0 => return Ok(None),
                Parsed::Other => return Ok(Some(offset)),
                Parsed::Fragment { kind, payload } => {
                    if let Err(foreign) = log.add(offset, kind, payload) {
                        return Ok(Some(foreign));
                    }
                    at += RECYCLABLE_HEADER_BYTES + payload.len();
                }
            }
        }
    }
    Ok(None)
}

/// What RocksDB sees in the rest of a block.
enum Parsed<'a> {
    /// A part of a record, with the number of this file and a correct checksum.
    Fragment { kind: u8, payload: &'a [u8] },
    /// A correct checksum, but a type that the engine does not write.
    Other,
    /// Too few bytes for a header. RocksDB continues with the next block.
    Padding,
    /// A header of zeros. RocksDB continues with the next block, and does not notice the gap.
    Zeros,
    /// RocksDB stops reading here.
    End,
}

fn parse(rest: &[u8], number: u32) -> Parsed<'_> {
    let Some(&[a, b, c, d, low, high, kind]) = rest.first_chunk::<HEADER_BYTES>() else {
        return Parsed::Padding;
    };
    let length = usize::from(u16::from_le_bytes([low, high]));
    let is_zeros = kind == 0 && length == 0;
    let is_recyclable = RECYCLABLE.contains(&kind);
    if rest.len() < RECYCLABLE_HEADER_BYTES && (is_zeros || is_recyclable) {
        return Parsed::Padding;
    }
    if is_zeros {
        return Parsed::Zeros;
    }
    let header_bytes = if is_recyclable { RECYCLABLE_HEADER_BYTES } else { HEADER_BYTES };
    let Some(whole) = rest.get(..header_bytes + length) else {
        return Parsed::End;
    };
    let is_old = is_recyclable && whole[HEADER_BYTES..header_bytes] != number.to_le_bytes();
    if is_old || checksum(&whole[TYPE_AT..]) != u32::from_le_bytes([a, b, c, d]) {
        return Parsed::End;
    }
    match kind {
        FULL..=LAST => Parsed::Fragment { kind, payload: &whole[header_bytes..] },
        _ => Parsed::Other,
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8)
}

/// The state of the parser after the records read so far.
#[derive(Default)]
struct Log {
    /// The fragments of the latest batch.
    batch: Vec<u8>,
    /// The offset of a batch that lacks its last fragment so far.
    unfinished: Option<u64>,
    /// The seal of the first batch that has one. All later batches must carry it.
    seal: Option<Seal>,
    next_sequence: Option<u64>,
    has_gap: bool,
}

impl Log {
    /// Whether a fragment of this type can come next. RocksDB tolerates an unfinished record if its first fragment is
    /// empty.
    fn expects(&self, kind: u8) -> bool {
        match kind {
            FULL | FIRST => self.unfinished.is_none() || self.batch.is_empty(),
            _ => self.unfinished.is_some(),
        }
    }

    /// Adds a fragment. If it completes a record that does not continue the log, fails with the offset of that record.
    fn add(&mut self, offset: u64, kind: u8, payload: &[u8]) -> Result<(), u64> {
        if matches!(kind, FULL | FIRST) {
            self.batch.clear();
            self.unfinished = Some(offset);
        }
        self.batch.extend_from_slice(payload);
        match self.unfinished.take_if(|_| matches!(kind, FULL | LAST)) {
            Some(start) if !self.accept_batch() => Err(start),
            _ => Ok(()),
        }
    }

    /// Whether the completed batch continues the log: it has the seal and the next sequence number, and follows no gap.
    fn accept_batch(&mut self) -> bool {
        let Some((sequence, count)) = header(&self.batch) else {
            return false;
        };
        self.seal = self.seal.or_else(|| Seal::claimed_by(&self.batch));
        let is_sealed = self.seal.is_none_or(|seal| seal.is_on(&self.batch));
        let is_next = self.next_sequence.is_none_or(|next| sequence == next);
        // RocksDB begins with an empty batch after a recovery, whose number may lag.
        if count > 0 {
            self.next_sequence = Some(sequence.saturating_add(count.into()));
        }
        is_sealed && is_next && !self.has_gap
    }
}

/// The sequence number of the first operation of a batch, and the number of operations.
fn header(batch: &[u8]) -> Option<(u64, u32)> {
    let (sequence, count) = batch.get(..BATCH_HEADER_BYTES)?.split_first_chunk()?;
    Some((u64::from_le_bytes(*sequence), u32::from_le_bytes(*count.first_chunk()?)))
}

#[cfg(test)]
mod tests;
