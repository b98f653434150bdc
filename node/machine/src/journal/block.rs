//! Consecutive changes, packed. A block is the unit in which the journal is stored, copied and trimmed.
//!
//! Its record has a version (1), the number of large values (4), each of those with its length (4), and then the items.
//! All integers are little endian. An item begins with its tag:
//!
//! | tag | item | after the tag |
//! |---|---|---|
//! | 0 | the entry of the following changes | index (8), time (8) |
//! | 1 | their author | length (2), an encoded `Author` |
//! | 2 to 8 | a change, by what the key was [`Before`]; plus 0x80 if it removes the key | length (2), key; for a small value also length (2), value |

use dtkv_node_base::peer_v1::Point;
use std::ops::{Deref, Range};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 5;
const LARGE_LENGTH_BYTES: usize = 4;
/// A larger value is shared with the tree instead of copied. Copying could take a second for one batch of removes.
const SMALL_VALUE_BYTES_MAX: usize = 1 << 10;

const POINT: u8 = 0;
const AUTHOR: u8 = 1;
const ABSENT: u8 = 2;
const DIRECTORY: u8 = 3;
const SMALL_VALUE: u8 = 4;
const LARGE_VALUE: u8 = 5;
const FORGOTTEN: u8 = 6;
const OVERSIZED_VALUE: u8 = 7;
const OVERSIZED_DIRECTORY: u8 = 8;
const REMOVAL: u8 = 0x80;

/// What a key was before a change.
#[derive(Clone, Copy)]
pub(crate) enum Before<'a> {
    Absent,
    Directory,
    Value(Value<'a>),
    /// A value that was erased on request.
    Forgotten,
    /// A value that was too large to keep.
    OversizedValue,
    /// A removed directory whose contents were too large to keep. The keys below it have no changes of their own.
    OversizedDirectory,
}

#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Packed(&'a [u8]),
    Shared(&'a Arc<[u8]>),
}

impl Deref for Value<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Value::Packed(value) => value,
            Value::Shared(value) => value,
        }
    }
}

/// One change of one key.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub at: Point,
    pub author: &'a [u8],
    pub key: &'a [u8],
    pub before: Before<'a>,
    pub is_removal: bool,
}

/// A short hash of a key. It is never stored.
#[inline]
pub(super) fn fingerprint(key: &[u8]) -> u16 {
    xxh3_64(key) as u16
}

#[derive(Clone, Default)]
pub(super) struct Block {
    items: Vec<u8>,
    large_values: Vec<Arc<[u8]>>,
    large_bytes: usize,
    /// A filter by key, with one fingerprint for each change. A search unpacks only the blocks that match.
    fingerprints: Vec<u16>,
    has_oversized_directory: bool,
    first: Point,
    last: Point,
    /// Where the author of the last change is among the items.
    author: Range<usize>,
}

impl Block {
    /// An empty block with slightly more capacity than `earlier` has used, so that it will probably not reallocate.
    pub fn with_capacity_of(earlier: Option<&Block>) -> Block {
        let with_slack = |len: usize| len + len / 32;
        Block {
            items: Vec::with_capacity(earlier.map_or(0, |earlier| with_slack(earlier.items.len()))),
            fingerprints: Vec::with_capacity(
                earlier.map_or(0, |earlier| with_slack(earlier.fingerprints.len())),
            ),
            ..Block::default()
        }
    }

    /// A block of these changes, or `None` if there are none.
    pub fn of<'a>(changes: impl Iterator<Item = Change<'a>>) -> Option<Block> {
        Block::default().filled(changes)
    }

    /// Adds changes and releases unused capacity. Returns `None` if the block stays empty.
    pub fn filled<'a>(mut self, changes: impl Iterator<Item = Change<'a>>) -> Option<Block> {
        changes.for_each(|change| self.push(&change));
        self.items.shrink_to_fit();
        (!self.fingerprints.is_empty()).then_some(self)
    }

    /// The size of the block's record.
    #[inline]
    pub fn bytes(&self) -> u64 {
        (HEADER_BYTES + self.large_bytes + self.items.len()) as u64
    }

    /// The entry of the first change.
    #[inline]
    pub fn first(&self) -> Point {
        self.first
    }

    /// The entry of the last change.
    #[inline]
    pub fn last(&self) -> Point {
        self.last
    }

    pub fn fingerprints(&self) -> &[u16] {
        &self.fingerprints
    }

    /// Whether the block removes an oversized directory. That change affects keys which have no fingerprint here.
    pub fn has_oversized_directory(&self) -> bool {
        self.has_oversized_directory
    }

    #[inline]
    pub fn push(&mut self, change: &Change<'_>) {
        if self.fingerprints.is_empty() || change.at != self.last {
            self.push_point(change.at);
        }
        if *change.author != self.items[self.author.clone()] {
            self.items.push(AUTHOR);
            self.push_sized(change.author);
            self.author = self.items.len() - change.author.len()..self.items.len();
        }
        let tag = match change.before {
            Before::Absent => ABSENT,
            Before::Directory => DIRECTORY,
            Before::Value(Value::Shared(value)) if value.len() > SMALL_VALUE_BYTES_MAX => LARGE_VALUE,
            Before::Value(_) => SMALL_VALUE,
            Before::Forgotten => FORGOTTEN,
            Before::OversizedValue => OVERSIZED_VALUE,
            Before::OversizedDirectory => OVERSIZED_DIRECTORY,
        };
        self.items.push(if change.is_removal { tag | REMOVAL } else { tag });
        self.push_sized(change.key);
        match change.before {
            Before::Value(Value::Shared(value)) if tag == LARGE_VALUE => {
                self.large_bytes += LARGE_LENGTH_BYTES + value.len();
                self.large_values.push(Arc::clone(value));
            }
            Before::Value(value) => self.push_sized(&value),
            _ => {}
        }
        self.has_oversized_directory |= tag == OVERSIZED_DIRECTORY;
        self.fingerprints.push(fingerprint(change.key));
    }

    fn push_point(&mut self, at: Point) {
        if self.fingerprints.is_empty() {
            self.first = at;
        }
        self.last = at;
        self.items.push(POINT);
        self.items.extend_from_slice(&at.index.to_le_bytes());
        self.items.extend_from_slice(&at.time_ms.to_le_bytes());
    }

    /// Appends bytes with a 16-bit length. Keys, authors and small values are all smaller than 64 KiB.
    #[inline]
    fn push_sized(&mut self, bytes: &[u8]) {
        self.items.extend_from_slice(&(bytes.len() as u16).to_le_bytes());
        self.items.extend_from_slice(bytes);
    }

    /// The changes in the order in which they were applied.
    pub fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        Reader::new(&self.items, &self.large_values)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut record = Vec::with_capacity(self.bytes() as usize);
        record.push(VERSION);
        record.extend_from_slice(&(self.large_values.len() as u32).to_le_bytes());
        for value in &self.large_values {
            record.extend_from_slice(&(value.len() as u32).to_le_bytes());
            record.extend_from_slice(value);
        }
        record.extend_from_slice(&self.items);
        record
    }

    /// Decodes a record. Returns `None` if it is damaged, or was written by a newer release.
    pub fn decode(record: &[u8]) -> Option<Block> {
        let mut rest = record.strip_prefix(&[VERSION])?;
        let mut large_values = Vec::new();
        for _ in 0..u32::from_le_bytes(take(&mut rest)?) {
            let len = u32::from_le_bytes(take(&mut rest)?) as usize;
            large_values.push(Arc::from(rest.split_off(..len)?));
        }
        // The reader stops silently at an item that it cannot parse, so check that the block encodes to the same bytes.
        let block = Block::of(Reader::new(rest, &large_values))?;
        (block.items == rest && block.bytes() == record.len() as u64).then_some(block)
    }
}

#[inline]
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

struct Reader<'a> {
    rest: &'a [u8],
    large_values: std::slice::Iter<'a, Arc<[u8]>>,
    at: Point,
    author: &'a [u8],
}

impl<'a> Reader<'a> {
    fn new(items: &'a [u8], large_values: &'a [Arc<[u8]>]) -> Reader<'a> {
        Reader { rest: items, large_values: large_values.iter(), at: Point::default(), author: &[] }
    }

    #[inline]
    fn sized(&mut self) -> Option<&'a [u8]> {
        let len = u16::from_le_bytes(take(&mut self.rest)?);
        self.rest.split_off(..usize::from(len))
    }

    #[inline]
    fn number(&mut self) -> Option<u64> {
        take(&mut self.rest).map(u64::from_le_bytes)
    }

    #[inline]
    fn change(&mut self, tag: u8) -> Option<Change<'a>> {
        let key = self.sized()?;
        let before = match tag & !REMOVAL {
            ABSENT => Before::Absent,
            DIRECTORY => Before::Directory,
            SMALL_VALUE => Before::Value(Value::Packed(self.sized()?)),
            LARGE_VALUE => Before::Value(Value::Shared(self.large_values.next()?)),
            FORGOTTEN => Before::Forgotten,
            OVERSIZED_VALUE => Before::OversizedValue,
            OVERSIZED_DIRECTORY => Before::OversizedDirectory,
            _ => return None,
        };
        Some(Change { at: self.at, author: self.author, key, before, is_removal: tag & REMOVAL != 0 })
    }
}

impl<'a> Iterator for Reader<'a> {
    type Item = Change<'a>;

    #[inline]
    fn next(&mut self) -> Option<Change<'a>> {
        loop {
            match take(&mut self.rest)? {
                [POINT] => self.at = Point { index: self.number()?, time_ms: self.number()? },
                [AUTHOR] => self.author = self.sized()?,
                [tag] => return self.change(tag),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn record() -> Vec<u8> {
        let small = Arc::from(&b"v"[..]);
        let large = Arc::from(vec![7; SMALL_VALUE_BYTES_MAX + 1]);
        let at = Point { index: 1, time_ms: 2 };
        let first = Change { at, author: b"me", key: b"a", before: Before::Absent, is_removal: false };
        let changes = [
            first,
            Change { before: Before::Value(Value::Shared(&small)), is_removal: true, ..first },
            Change { author: b"", before: Before::Value(Value::Shared(&large)), ..first },
        ];
        Block::of(changes.into_iter()).unwrap().encode()
    }

    #[test]
    fn the_layout_of_version_1_stays_as_it_is() {
        let golden = [
            &[1, 1, 0, 0, 0, 1, 4, 0, 0][..],
            &[7; 1025],
            &[0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0],
            b"\x01\x02\0me",
            b"\x02\x01\0a",
            b"\x84\x01\0a\x01\0v",
            b"\x01\0\0",
            b"\x05\x01\0a",
        ];
        assert_eq!(record(), golden.concat());
        assert_eq!(Block::decode(&record()).map(|block| block.encode()), Some(record()));
    }

    proptest! {
        #[test]
        fn a_damaged_record_is_refused_or_comes_back_as_it_is(at in 0..1_074_usize, byte: u8, is_cut: bool) {
            let mut record = record();
            if is_cut { record.truncate(at) } else { record[at] = byte }
            prop_assert!(Block::decode(&record).is_none_or(|block| block.encode() == record));
        }
    }
}
