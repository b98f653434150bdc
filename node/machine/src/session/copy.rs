//! Copies the sessions to the child of a split. An answer does not show which keys it is for, so the child gets all.

use super::{ClientId, Sessions, record};
use bytes::Bytes;
use dtkv_node_base::peer_v1::CopiedRecord;

impl Sessions {
    /// Begins or ends the tracking of the sessions that must be copied to a child.
    pub(crate) fn set_copying(&mut self, is_copying: bool) {
        self.outgoing = is_copying.then(|| self.clients.keys().copied().collect());
    }

    #[inline]
    pub(super) fn mark_outgoing(&mut self, id: &ClientId) {
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.insert(*id);
        }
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
            && let Some(id) = self.outgoing.as_mut().and_then(|outgoing| outgoing.pop_first())
        {
            let record = self.clients.get(&id).map(record::encode).unwrap_or_default();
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
