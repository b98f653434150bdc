//! Deliveries on a stream of watches: events and states, each for one or more watches.

use super::{Malformed, Reader};

/// Kind of an event or state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
#[allow(missing_docs)]
pub enum DeliveryKind {
    Put = 1,
    Remove = 2,
    Expire = 3,
    Mkdir = 4,
    StateNotExists = 16,
    StateValue = 17,
    StateDirectory = 18,
}

impl DeliveryKind {
    fn from_byte(byte: u8) -> Option<DeliveryKind> {
        Some(match byte {
            1 => DeliveryKind::Put,
            2 => DeliveryKind::Remove,
            3 => DeliveryKind::Expire,
            4 => DeliveryKind::Mkdir,
            16 => DeliveryKind::StateNotExists,
            17 => DeliveryKind::StateValue,
            18 => DeliveryKind::StateDirectory,
            _ => return None,
        })
    }

    /// Whether this is a state; the others are events.
    pub fn is_state(self) -> bool {
        self as u8 >= DeliveryKind::StateNotExists as u8
    }
}

const DIR: u8 = 1;
const LOCK: u8 = 2;
const TEMP: u8 = 4;
const PERMANENT: u8 = 8;

/// One delivery without its watches, borrowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery<'a> {
    /// Kind of the event or state.
    pub kind: DeliveryKind,
    /// The node is, or was, a directory.
    pub dir: bool,
    /// Events: index of the change. States: update index of the node.
    pub index: u64,
    /// Events: the leader's clock when it accepted the operation, in ms.
    pub time_ms: u64,
    /// Events: update index of the node before the change; 0 if it did not exist.
    pub prev_index: u64,
    /// Events: the key that changed.
    pub key: &'a [u8],
    /// The new value; empty if there is none, or if the watch is keys-only.
    pub value: &'a [u8],
}

/// Length of a delivery to one watch, without key and value.
pub const DELIVERY_BYTES: usize = 2 + 4 + 8 + 24;

/// Maximum number of watches in one delivery: the layout counts them in two bytes.
const WATCHES_MAX: usize = u16::MAX as usize;

impl Delivery<'_> {
    /// Appends the packed form for these watches, once for every 65,535 of them.
    pub fn pack(&self, watches: &[u32], out: &mut Vec<u8>) {
        self.pack_marked(false, watches, out);
    }

    /// Like [`Delivery::pack`], with a mark if the node is a lock or an entry in one.
    pub fn pack_marked(&self, is_lock: bool, watches: &[u32], out: &mut Vec<u8>) {
        self.pack_event(is_lock, None, watches, out);
    }

    /// Like [`Delivery::pack_marked`], with the mark that [`Deliveries::is_temp`] reads.
    pub fn pack_event(&self, is_lock: bool, is_temp: Option<bool>, watches: &[u32], out: &mut Vec<u8>) {
        let lifetime = is_temp.map_or(0, |is_temp| if is_temp { TEMP } else { PERMANENT });
        let flags = if self.dir { DIR } else { 0 } | if is_lock { LOCK } else { 0 } | lifetime;
        watches.chunks(WATCHES_MAX).for_each(|watches| self.pack_one(flags, watches, out));
    }

    fn pack_one(&self, flags: u8, watches: &[u32], out: &mut Vec<u8>) {
        out.reserve(DELIVERY_BYTES + 4 * watches.len() + self.key.len() + self.value.len());
        out.extend_from_slice(&(watches.len() as u16).to_le_bytes());
        for id in watches {
            out.extend_from_slice(&id.to_le_bytes());
        }
        out.push(self.kind as u8);
        out.push(flags);
        out.extend_from_slice(&(self.key.len() as u16).to_le_bytes());
        out.extend_from_slice(&(self.value.len() as u32).to_le_bytes());
        out.extend_from_slice(&self.index.to_le_bytes());
        out.extend_from_slice(&self.time_ms.to_le_bytes());
        out.extend_from_slice(&self.prev_index.to_le_bytes());
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.value);
    }
}

/// Ids of the watches that receive a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchIds<'a>(&'a [u8]);

impl WatchIds<'_> {
    /// The ids, in the order in which they were packed.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.0.as_chunks::<4>().0.iter().map(|id| u32::from_le_bytes(*id))
    }
}

/// Iterates over packed deliveries; ends after the first error.
pub struct Deliveries<'a> {
    reader: Reader<'a>,
    /// The flags of the last delivery.
    flags: u8,
}

/// Reads packed deliveries.
pub fn deliveries(bytes: &[u8]) -> Deliveries<'_> {
    Deliveries { reader: Reader { bytes, at: 0 }, flags: 0 }
}

impl<'a> Deliveries<'a> {
    /// Whether the last delivery was about a lock or an entry in one.
    pub fn is_lock(&self) -> bool {
        self.flags & LOCK != 0
    }

    /// Whether the last delivery was about a node that is temporary or a lock, or is below one. `None` for a state, and
    /// for an event from a node up to 0.25.0.
    pub fn is_temp(&self) -> Option<bool> {
        (self.flags & (TEMP | PERMANENT) != 0).then_some(self.flags & TEMP != 0)
    }

    fn read(&mut self) -> Option<(WatchIds<'a>, Delivery<'a>)> {
        let reader = &mut self.reader;
        let count = reader.u16()? as usize;
        let ids = WatchIds(reader.take(count * 4)?);
        let kind = DeliveryKind::from_byte(reader.u8()?)?;
        let flags = reader.u8()?;
        let key_len = reader.u16()? as usize;
        let value_len = reader.u32()? as usize;
        let index = reader.u64()?;
        let time_ms = reader.u64()?;
        let prev_index = reader.u64()?;
        let key = reader.take(key_len)?;
        let value = reader.take(value_len)?;
        let dir = flags & DIR != 0;
        self.flags = flags;
        Some((ids, Delivery { kind, dir, index, time_ms, prev_index, key, value }))
    }
}

impl<'a> Iterator for Deliveries<'a> {
    type Item = Result<(WatchIds<'a>, Delivery<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.reader.is_done() {
            return None;
        }
        let offset = self.reader.at;
        let read = self.read();
        if read.is_none() {
            self.reader.at = self.reader.bytes.len();
        }
        Some(read.ok_or(Malformed { offset, what: "a delivery" }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn kinds() -> impl Strategy<Value = DeliveryKind> {
        prop::sample::select(vec![1u8, 2, 3, 4, 16, 17, 18])
            .prop_map(|byte| DeliveryKind::from_byte(byte).unwrap())
    }

    #[test]
    fn layout_is_as_specified() {
        let delivery = Delivery {
            kind: DeliveryKind::Mkdir,
            dir: true,
            index: 5,
            time_ms: 6,
            prev_index: 7,
            key: b"k",
            value: b"",
        };
        let mut out = Vec::new();
        delivery.pack(&[258], &mut out);
        let mut expected = vec![1, 0, 2, 1, 0, 0, 4, 1, 1, 0, 0, 0, 0, 0];
        for number in [5u64, 6, 7] {
            expected.extend_from_slice(&number.to_le_bytes());
        }
        expected.push(b'k');
        assert_eq!(out, expected);
        assert_eq!(out.len(), DELIVERY_BYTES + 1);
        assert!(deliveries(&out[..out.len() - 1]).next().unwrap().is_err());
    }

    #[test]
    fn deliveries_to_more_watches_than_fit_are_repeated() {
        let ids: Vec<u32> = (0..150_000).collect();
        let kind = DeliveryKind::Put;
        let key = b"k";
        let delivery = Delivery { kind, dir: false, index: 5, time_ms: 6, prev_index: 0, key, value: b"v" };
        let mut out = Vec::new();
        delivery.pack(&ids, &mut out);
        let read: Vec<_> = deliveries(&out).map(Result::unwrap).collect();
        assert_eq!(read.len(), 3);
        assert!(read.iter().all(|(_, read)| *read == delivery));
        assert_eq!(read.iter().flat_map(|(ids, _)| ids.iter()).collect::<Vec<_>>(), ids);
    }

    proptest! {
        #[test]
        fn deliveries_round_trip(
            kind in kinds(), dir: bool, index: u64, time_ms: u64, prev_index: u64,
            key in prop::collection::vec(any::<u8>(), 0..20),
            value in prop::collection::vec(any::<u8>(), 0..40),
            ids in prop::collection::vec(any::<u32>(), 1..5),
        ) {
            let delivery = Delivery { kind, dir, index, time_ms, prev_index, key: &key, value: &value };
            let mut out = Vec::new();
            delivery.pack(&ids, &mut out);
            delivery.pack(&[9], &mut out);
            let read: Vec<_> = deliveries(&out).map(Result::unwrap).collect();
            prop_assert_eq!(read.len(), 2);
            prop_assert_eq!(read[0].1, delivery);
            prop_assert_eq!(read[0].0.iter().collect::<Vec<_>>(), ids);
            prop_assert_eq!(read[1].0.iter().collect::<Vec<_>>(), [9]);
        }

        #[test]
        fn any_bytes_are_read_without_panic(bytes: Vec<u8>) {
            let _ = deliveries(&bytes).count();
        }
    }
}
