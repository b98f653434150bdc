//! Exactly-once writes: a scope precedes the operations of a frame and numbers them.
//!
//! These operations are one unit. The store applies them once for each client and sequence number, and answers a
//! repeated frame with the first results. The scope contains their count, because a log entry can hold several frames.

use super::{Kind, Op, Reader};

/// Length of the value of a scope.
const VALUE_BYTES: usize = 11;
const RETRY: u8 = 1;

/// The client that sends the operations, and their number among its writes to the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    /// Id of the client.
    pub client_id: [u8; 16],
    /// Starts at 1 and grows by one with each scope that the client sends to the group.
    pub sequence: u64,
    /// The client has received the answers to all lower sequence numbers and will not send those scopes again.
    pub acknowledged_below: u64,
    /// Number of operations that follow and belong to the scope; at least 1.
    pub operations: u16,
    /// The scope was sent before, with an unknown outcome.
    pub is_retry: bool,
}

impl Scope {
    /// Bytes of the packed form.
    pub const PACKED_BYTES: usize = super::HEADER_BYTES + VALUE_BYTES + 24;

    /// The packed form.
    pub fn to_bytes(&self) -> [u8; Scope::PACKED_BYTES] {
        let mut bytes = [0; Scope::PACKED_BYTES];
        bytes[0] = Kind::Scope as u8;
        bytes[1] = super::SESSION;
        bytes[4] = VALUE_BYTES as u8;
        let (value, session) = bytes[super::HEADER_BYTES..].split_at_mut(VALUE_BYTES);
        value[..8].copy_from_slice(&self.acknowledged_below.to_le_bytes());
        value[8..10].copy_from_slice(&self.operations.to_le_bytes());
        value[10] = if self.is_retry { RETRY } else { 0 };
        session[..16].copy_from_slice(&self.client_id);
        session[16..].copy_from_slice(&self.sequence.to_le_bytes());
        bytes
    }

    /// Appends the packed form.
    pub fn pack(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_bytes());
    }

    /// Reads a scope. `None` if the operation is not a scope, has a key, a wrong length or unknown flags, covers no
    /// operations, or has the sequence number 0 or one that is already acknowledged.
    pub fn read(op: &Op<'_>) -> Option<Scope> {
        if op.kind != Kind::Scope || !op.key.is_empty() {
            return None;
        }
        let (client_id, sequence) = op.session?;
        let mut reader = Reader { bytes: op.value, at: 0 };
        let acknowledged_below = reader.u64()?;
        let operations = reader.u16()?;
        let flags = reader.u8()?;
        let is_valid = reader.is_done()
            && flags & !RETRY == 0
            && sequence > 0
            && operations > 0
            && acknowledged_below <= sequence
            && op.packed_len() == Scope::PACKED_BYTES;
        let is_retry = flags & RETRY != 0;
        is_valid.then_some(Scope { client_id, sequence, acknowledged_below, operations, is_retry })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packed::ops;

    fn packed(scope: &Scope) -> Vec<u8> {
        let mut bytes = Vec::new();
        scope.pack(&mut bytes);
        assert_eq!(bytes.len(), Scope::PACKED_BYTES);
        bytes
    }

    #[test]
    fn scopes_round_trip_and_broken_ones_are_none() {
        let scope =
            Scope { client_id: [3; 16], sequence: 9, acknowledged_below: 7, operations: 2, is_retry: true };
        let read = |scope: &Scope| ops(&packed(scope)).next().unwrap().ok().and_then(|op| Scope::read(&op));
        assert_eq!(read(&scope), Some(scope));
        assert_eq!(read(&Scope { sequence: 0, acknowledged_below: 0, ..scope }), None);
        assert_eq!(read(&Scope { acknowledged_below: 10, ..scope }), None);
        assert_eq!(read(&Scope { operations: 0, ..scope }), None);
        assert_eq!(Scope::read(&Op::new(Kind::Put, b"k", b"v")), None);
        let session = Some(([3; 16], 9));
        assert_eq!(Scope::read(&Op { session, ..Op::new(Kind::Scope, b"", b"short") }), None);
        assert_eq!(
            Scope::read(&Op { session, ..Op::new(Kind::Scope, b"", &[0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 2]) }),
            None
        );
        let recursive = Op { session, recursive: true, ..Op::new(Kind::Scope, b"key", &[1; 11]) };
        assert_eq!(Scope::read(&recursive), None);
    }
}
