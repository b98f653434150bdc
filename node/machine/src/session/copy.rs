//! Copies the sessions and markers to the child of a split. They do not show which keys they are for, so the child gets all.

use super::markers::Position;
use super::{ClientId, Sessions, record};
use bytes::Bytes;
use dtkv_node_base::peer_v1::CopiedRecord;
use std::collections::BTreeSet;

/// The clients whose records a child lacks.
pub(super) struct Outgoing {
    /// Those with a session, and those that have changed since the copy began.
    listed: BTreeSet<ClientId>,
    /// Markers are too many to list, so a cursor passes over them. `None` once it has reached the end.
    next_marker: Option<Position>,
}

impl Sessions {
    /// Begins or ends the tracking of the records that must be copied to a child.
    pub(crate) fn set_copying(&mut self, is_copying: bool) {
        self.outgoing = is_copying.then(|| Outgoing {
            listed: self.clients.keys().copied().collect(),
            next_marker: Some(Position::default()),
        });
    }

    #[inline]
    pub(super) fn mark_outgoing(&mut self, id: &ClientId) {
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.listed.insert(*id);
        }
    }

    fn next_outgoing(&mut self) -> Option<ClientId> {
        let outgoing = self.outgoing.as_mut()?;
        let markers = outgoing.next_marker.into_iter().flat_map(|position| self.markers.iter_from(position));
        let mut positions = markers.map(|(position, _)| position);
        let marked = positions.next().map(|(_, id)| id);
        outgoing.next_marker = positions.next();
        marked.or_else(|| outgoing.listed.pop_first())
    }

    /// At least the memory of the markers whose sessions were last used by this value of the group clock.
    pub(crate) fn marker_bytes_until(&self, clock_ms: u64) -> u64 {
        self.markers.bytes_until(clock_ms)
    }

    /// Whether a session was last used before this index.
    pub(crate) fn has_unused_since(&self, index: u64) -> bool {
        self.lru
            .oldest()
            .and_then(|(id, _)| self.clients.get(&id))
            .is_some_and(|client| client.used.index < index)
    }

    /// Takes outgoing records until the byte budget `budget` is used up.
    pub(crate) fn copy_out(&mut self, budget: &mut usize) -> Vec<CopiedRecord> {
        let mut records = Vec::new();
        while *budget > 0
            && let Some(id) = self.next_outgoing()
        {
            let record = self.entry(&id).map(record::encode).unwrap_or_default();
            *budget = budget.saturating_sub(id.len() + record.len());
            records.push(CopiedRecord {
                shared: 0,
                rest: Bytes::copy_from_slice(&id),
                record: record.into(),
            });
        }
        records
    }

    /// Stores the records of a piece. None if one is malformed.
    pub(crate) fn copy_in(&mut self, records: &[CopiedRecord]) -> Option<()> {
        for CopiedRecord { rest, record, .. } in records {
            let id = rest[..].try_into().ok()?;
            self.forget(&id);
            if !record.is_empty() {
                self.add(id, record::decode(record).ok()?);
            }
        }
        Some(())
    }
}
