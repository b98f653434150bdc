//! The markers of evicted sessions: enough to refuse a repeated write, but not to answer it.
//!
//! A busy group has millions, and an index by expiry would double their memory. So they are kept in time buckets, by the
//! last use of their session, and freed once a whole bucket has expired. A lookup searches all buckets. B-trees never
//! stall for a resize, and have the same order on every replica.

use super::ClientId;
use std::collections::BTreeMap;

/// The memory of a marker. Measured: 46 bytes after inserts in random order, and 58 after loading, which leaves the
/// B-tree nodes half full.
pub const MARKER_BYTES: u64 = 56;
/// More buckets free memory sooner, and make lookups slower.
const BUCKETS_PER_IDLE_TIME: u64 = 6;

/// What remains of an evicted session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marker {
    /// Any lower sequence may have been applied.
    pub(super) evicted_below: u64,
    /// The group clock at the last use of the session.
    pub(super) used_ms: u64,
}

/// A marker within its bucket, in 12 bytes.
#[derive(Clone, Copy)]
#[repr(C, packed(4))]
struct CompactMarker {
    evicted_below: u64,
    offset_ms: u32,
}

impl CompactMarker {
    fn expand(self, start_ms: u64) -> Marker {
        Marker { evicted_below: self.evicted_below, used_ms: start_ms + u64::from(self.offset_ms) }
    }
}

/// The start of a bucket, and a client in it.
pub(super) type Position = (u64, ClientId);

pub(super) struct Markers {
    idle_ms: u64,
    bucket_ms: u64,
    /// By the group clock at which they start. None is empty.
    buckets: BTreeMap<u64, BTreeMap<ClientId, CompactMarker>>,
}

impl Markers {
    pub(super) fn new(idle_ms: u64) -> Markers {
        let bucket_ms = (idle_ms / BUCKETS_PER_IDLE_TIME).clamp(1, u32::MAX.into());
        Markers { idle_ms, bucket_ms, buckets: BTreeMap::new() }
    }

    /// The marker of a client, even if it has expired.
    pub(super) fn get(&self, id: &ClientId) -> Option<Marker> {
        self.buckets.iter().rev().find_map(|(start_ms, bucket)| Some(bucket.get(id)?.expand(*start_ms)))
    }

    /// The marker of a client, unless it has expired at this value of the group clock.
    pub(super) fn get_valid(&self, id: &ClientId, clock_ms: u64) -> Option<Marker> {
        self.get(id).filter(|marker| clock_ms.saturating_sub(marker.used_ms) < self.idle_ms)
    }

    /// Adds the marker of a client that has none.
    pub(super) fn insert(&mut self, id: ClientId, marker: Marker) {
        let offset_ms = marker.used_ms % self.bucket_ms;
        let compact = CompactMarker { evicted_below: marker.evicted_below, offset_ms: offset_ms as u32 };
        self.buckets.entry(marker.used_ms - offset_ms).or_default().insert(id, compact);
    }

    pub(super) fn remove(&mut self, id: &ClientId) {
        if self.buckets.values_mut().any(|bucket| bucket.remove(id).is_some()) {
            self.buckets.retain(|_, bucket| !bucket.is_empty());
        }
    }

    /// A client in a bucket whose markers have all expired.
    pub(super) fn first_expired(&self, clock_ms: u64) -> Option<ClientId> {
        let (start_ms, bucket) = self.buckets.first_key_value()?;
        let has_expired = clock_ms.saturating_sub(*start_ms) >= self.bucket_ms + self.idle_ms;
        if has_expired { bucket.keys().next().copied() } else { None }
    }

    #[inline]
    pub(super) fn bytes(&self) -> u64 {
        self.buckets.values().map(|bucket| bucket.len() as u64 * MARKER_BYTES).sum()
    }

    /// The memory of the buckets that had started at this value of the group clock.
    pub(super) fn bytes_until(&self, clock_ms: u64) -> u64 {
        self.buckets.range(..=clock_ms).map(|(_, bucket)| bucket.len() as u64 * MARKER_BYTES).sum()
    }

    /// The markers at and after a position, bucket by bucket.
    pub(super) fn iter_from(&self, (from_ms, from_id): Position) -> impl Iterator<Item = (Position, Marker)> {
        self.buckets.range(from_ms..).flat_map(move |(&start_ms, bucket)| {
            let first = if start_ms == from_ms { from_id } else { ClientId::default() };
            bucket.range(first..).map(move |(id, compact)| ((start_ms, *id), compact.expand(start_ms)))
        })
    }
}
