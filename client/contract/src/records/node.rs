//! The binary format of a node on disk and in snapshots.
//!
//! The format is hand-written instead of protobuf, because the store encodes every changed node on its
//! way to disk and decodes every node of a group on a restart. All integers are little endian:
//!
//! | field | bytes | |
//! |---|---|---|
//! | version | 1 | 1 |
//! | flags | 1 | 0x01 directory, 0x02 lock, 0x04 has a TTL, 0x08 has a label |
//! | create index, create time, update index, update time | 4 x 8 | |
//! | owner, TTL, start, TTL index | 16 + 3 x 8 | with flag 0x04 |
//! | length and bytes of the label | 1 + length | with flag 0x08, which needs 0x04; since data format 6 |
//! | value | the rest | nothing for directories |

use super::Ttl;
use std::sync::Arc;

const VERSION: u8 = 1;
const DIR: u8 = 1;
const LOCK: u8 = 2;
const TTL_FLAG: u8 = 4;
const LABEL: u8 = 8;
const META_BYTES: usize = 32;
const TTL_BYTES: usize = 40;

/// Raft index and leader's wall clock at a node's creation and at its last change. The last change of a
/// directory is the last one anywhere below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Meta {
    pub create_index: u64,
    pub create_time_ms: u64,
    pub update_index: u64,
    pub update_time_ms: u64,
}

/// A node without its key. Cloning a record, or making one from a node, does not copy the value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRecord {
    /// Indexes and times.
    pub meta: Meta,
    /// Whether the node is a lock directory or an entry in one.
    pub lock: bool,
    /// Owner and TTL; only temporary nodes and lock entries have them.
    pub ttl: Option<Box<Ttl>>,
    /// `None` for a directory.
    pub value: Option<Arc<[u8]>>,
}

impl NodeRecord {
    /// The number of bytes that [`NodeRecord::encode`] appends.
    #[inline]
    pub fn encoded_len(&self) -> usize {
        let ttl = if self.ttl.is_some() { TTL_BYTES } else { 0 };
        let label = self.label().map_or(0, |label| 1 + label.len());
        2 + META_BYTES + ttl + label + self.value.as_ref().map_or(0, |value| value.len())
    }

    #[inline]
    fn label(&self) -> Option<&[u8]> {
        self.ttl.as_ref()?.label.as_deref()
    }

    /// Appends the record to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.encoded_len());
        out.push(VERSION);
        let flag = |on: bool, flag: u8| if on { flag } else { 0 };
        out.push(
            flag(self.value.is_none(), DIR)
                | flag(self.lock, LOCK)
                | flag(self.ttl.is_some(), TTL_FLAG)
                | flag(self.label().is_some(), LABEL),
        );
        let meta = &self.meta;
        for number in [meta.create_index, meta.create_time_ms, meta.update_index, meta.update_time_ms] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        if let Some(ttl) = &self.ttl {
            out.extend_from_slice(&ttl.owner);
            for number in [ttl.ttl_ms, ttl.start_ms, ttl.ttl_index] {
                out.extend_from_slice(&number.to_le_bytes());
            }
        }
        if let Some(label) = self.label() {
            out.push(label.len() as u8);
            out.extend_from_slice(label);
        }
        out.extend_from_slice(self.value.as_deref().unwrap_or_default());
    }

    /// Decodes a record; `bytes` must contain nothing else.
    ///
    /// # Errors
    /// The reason why the bytes are not a valid record.
    pub fn decode(bytes: &[u8]) -> Result<NodeRecord, &'static str> {
        NodeRecord::decode_into(bytes, None)
    }

    /// Whether a record is that of a directory.
    #[inline]
    pub fn is_dir(bytes: &[u8]) -> bool {
        bytes.get(1).is_some_and(|flags| flags & DIR != 0)
    }

    /// Whether a record is that of a temporary node or a lock entry.
    #[inline]
    pub fn has_ttl(bytes: &[u8]) -> bool {
        bytes.get(1).is_some_and(|flags| flags & TTL_FLAG != 0)
    }

    /// The length of the value in a record.
    pub fn value_len(bytes: &[u8]) -> Option<usize> {
        let ttl = if bytes.get(1)? & TTL_FLAG == 0 { 0 } else { TTL_BYTES };
        let fixed = 2 + META_BYTES + ttl;
        let label = if bytes[1] & LABEL == 0 { 0 } else { 1 + usize::from(*bytes.get(fixed)?) };
        bytes.len().checked_sub(fixed + label)
    }

    /// Decodes a record, and reuses `memory` for its value if that fits.
    ///
    /// # Errors
    /// The reason why the bytes are not a valid record.
    pub fn decode_into(bytes: &[u8], memory: Option<Arc<[u8]>>) -> Result<NodeRecord, &'static str> {
        let (&[version, flags], rest) = bytes.split_first_chunk().ok_or(CUT)?;
        if version != VERSION {
            return Err("its format version is unknown; it was written by a newer release or is damaged");
        }
        if flags & !(DIR | LOCK | TTL_FLAG | LABEL) != 0 || flags & (TTL_FLAG | LABEL) == LABEL {
            return Err("it has unknown flags");
        }
        let (meta, rest) = decode_meta(rest).ok_or(CUT)?;
        let (ttl, rest) = if flags & TTL_FLAG == 0 {
            (None, rest)
        } else {
            decode_ttl(rest, flags & LABEL != 0).map(|(l, r)| (Some(l), r)).ok_or(CUT)?
        };
        let dir = flags & DIR != 0;
        if dir && !rest.is_empty() {
            return Err("it is a directory with a value");
        }
        Ok(NodeRecord { meta, lock: flags & LOCK != 0, ttl, value: (!dir).then(|| fill(memory, rest)) })
    }
}

const CUT: &str = "it is too short";

/// Copies `bytes` into the allocation of `spare` if that has the same length and is not shared, and otherwise into a
/// new one.
fn fill(mut spare: Option<Arc<[u8]>>, bytes: &[u8]) -> Arc<[u8]> {
    match spare.as_mut().and_then(Arc::get_mut) {
        Some(memory) if memory.len() == bytes.len() => memory.copy_from_slice(bytes),
        _ => spare = None,
    }
    spare.unwrap_or_else(|| Arc::from(bytes))
}

fn decode_u64(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_le_bytes(*number), rest))
}

fn decode_meta(bytes: &[u8]) -> Option<(Meta, &[u8])> {
    let (create_index, rest) = decode_u64(bytes)?;
    let (create_time_ms, rest) = decode_u64(rest)?;
    let (update_index, rest) = decode_u64(rest)?;
    let (update_time_ms, rest) = decode_u64(rest)?;
    Some((Meta { create_index, create_time_ms, update_index, update_time_ms }, rest))
}

fn decode_ttl(bytes: &[u8], has_label: bool) -> Option<(Box<Ttl>, &[u8])> {
    let (owner, rest) = bytes.split_first_chunk()?;
    let (ttl_ms, rest) = decode_u64(rest)?;
    let (start_ms, rest) = decode_u64(rest)?;
    let (ttl_index, rest) = decode_u64(rest)?;
    let mut ttl = Box::new(Ttl { owner: *owner, ttl_ms, start_ms, ttl_index, label: None });
    if !has_label {
        return Some((ttl, rest));
    }
    let (length, rest) = rest.split_first()?;
    let (label, rest) = rest.split_at_checked(usize::from(*length))?;
    ttl.label = Some(Arc::from(label));
    Some((ttl, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encoded(record: &NodeRecord) -> Vec<u8> {
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        assert_eq!(bytes.len(), record.encoded_len());
        bytes
    }

    #[test]
    fn the_layout_of_version_1_stays_as_it_is() {
        let meta = Meta { create_index: 1, create_time_ms: 2, update_index: 3, update_time_ms: 0x0102 };
        let ttl = Some(Box::new(Ttl { owner: [9; 16], ttl_ms: 4, start_ms: 5, ttl_index: 6, label: None }));
        let record = NodeRecord { meta, lock: true, ttl, value: Some(Arc::from(&b"ab"[..])) };
        let mut expected = vec![1, 6];
        expected.extend([
            1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0,
        ]);
        expected.extend([9; 16]);
        expected.extend([4, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0, b'a', b'b']);
        assert_eq!(encoded(&record), expected);
        let dir = NodeRecord { meta: Meta::default(), lock: false, ttl: None, value: None };
        assert_eq!(encoded(&dir)[..2], [1, 1]);
    }

    #[test]
    fn damaged_records_are_refused_with_a_reason() {
        let dir = NodeRecord { meta: Meta::default(), lock: false, ttl: None, value: None };
        let good = encoded(&dir);
        for cut in 0..good.len() {
            assert_eq!(NodeRecord::decode(&good[..cut]), Err(CUT));
        }
        let with = |at: usize, byte: u8| {
            let mut bytes = good.clone();
            bytes[at] = byte;
            NodeRecord::decode(&bytes)
        };
        assert!(with(0, 2).unwrap_err().contains("version"));
        assert!(with(1, 9).unwrap_err().contains("flags"));
        assert_eq!(with(1, 5), Err(CUT));
        assert!(NodeRecord::decode(&[good.clone(), vec![0]].concat()).unwrap_err().contains("directory"));
    }

    proptest! {
        #[test]
        fn records_round_trip(numbers: [u64; 4], lock: bool, ttl: Option<([u8; 16], [u64; 3])>,
                              label: Option<Vec<u8>>, value: Option<Vec<u8>>) {
            let [create_index, create_time_ms, update_index, update_time_ms] = numbers;
            let record = NodeRecord {
                meta: Meta { create_index, create_time_ms, update_index, update_time_ms },
                lock,
                ttl: ttl.map(|(owner, [ttl_ms, start_ms, ttl_index])| {
                    Box::new(Ttl { owner, ttl_ms, start_ms, ttl_index, label: label.map(Arc::from) })
                }),
                value: value.map(Arc::from),
            };
            let length = record.value.as_ref().map_or(0, |value| value.len());
            prop_assert_eq!(NodeRecord::value_len(&encoded(&record)), Some(length));
            prop_assert_eq!(NodeRecord::decode(&encoded(&record)), Ok(record));
        }

        #[test]
        fn any_bytes_are_decoded_without_panic(bytes: Vec<u8>) {
            if let Ok(record) = NodeRecord::decode(&bytes) {
                prop_assert_eq!(encoded(&record), bytes);
            }
        }
    }
}
