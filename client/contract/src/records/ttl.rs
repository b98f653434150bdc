//! The owner and the TTL in the record of a node.

use crate::v1::OwnerLabel;
use prost::Message;
use std::sync::Arc;

/// Id of a client, which can own temporary nodes and lock entries.
pub type ClientId = [u8; 16];

/// Owner and TTL of a temporary node or a lock entry. All times are on the group clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ttl {
    /// Client id of the owner.
    pub owner: ClientId,
    /// Length of the TTL, in ms.
    pub ttl_ms: u64,
    /// Time at which the TTL was set or last renewed, in ms.
    pub start_ms: u64,
    /// Log index of the operation that set or last renewed the TTL; 0 while it is inherited from an earlier generation.
    pub ttl_index: u64,
    /// A description of the owner: an encoded `OwnerLabel` of at most 255 bytes.
    pub label: Option<Arc<[u8]>>,
}

impl Ttl {
    /// Decodes the label of the owner.
    pub fn owner_label(&self) -> Option<OwnerLabel> {
        OwnerLabel::decode(self.label.as_deref()?).ok()
    }

    /// The bytes of the label; 0 without one.
    #[inline]
    pub fn label_len(&self) -> usize {
        self.label.as_ref().map_or(0, |label| label.len())
    }

    /// The last millisecond of the TTL.
    #[inline]
    pub fn deadline_ms(&self) -> u64 {
        self.start_ms.saturating_add(self.ttl_ms)
    }

    /// Whether the TTL has expired. The clock counts whole milliseconds, and the TTL started somewhere within
    /// one. The full TTL has certainly passed only in the millisecond after the deadline.
    #[inline]
    pub fn is_over(&self, clock_ms: u64) -> bool {
        clock_ms > self.deadline_ms()
    }

    /// Time left until the deadline, in ms. A replica's clock may be a little behind the start.
    pub fn remaining_ms(&self, clock_ms: u64) -> u64 {
        self.deadline_ms().saturating_sub(clock_ms).min(self.ttl_ms)
    }
}
