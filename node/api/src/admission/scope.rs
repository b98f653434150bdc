//! Parses and validates scopes: the client id and sequence number by which a session deduplicates writes. A frame has
//! its scope before its operations, and a unary call has one if it has a sequence.

use crate::service::Service;
use dtkv_contract::packed::scope::Scope;
use dtkv_contract::packed::{self, Kind, Op};
use dtkv_contract::v1::{self, Code};
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;

/// The answer of a write that reads at most this much enters the deduplication cache even when memory is short.
pub(crate) const SMALL_ANSWER_BYTES_MAX: usize = 4 << 10;

impl Service {
    /// If these results refuse the scope, the lowest sequence that its session accepts. It is read after the entry was
    /// applied, so it may have risen since; the client needs the latest one anyway.
    pub(crate) fn lowest_sequence(&self, group_id: u32, scope: Option<Scope>, results: &[u8]) -> Option<u64> {
        let scope = scope?;
        if results.first() != Some(&(Code::SessionExpired as u8)) {
            return None;
        }
        self.0.store.group(GroupId(group_id)).ok()?.lowest_sequence(&scope.client_id)
    }
}

/// The scope of a frame that has been checked.
pub fn first(ops: &[u8]) -> Option<Scope> {
    if ops.first() != Some(&(Kind::Scope as u8)) {
        return None;
    }
    let op = packed::ops(ops).next()?.ok()?;
    Scope::read(&op)
}

/// Splits the scope, if there is one, from the operations of a frame.
///
/// # Errors
/// If the scope is malformed or does not cover exactly the operations of the frame.
pub fn take(ops: &[u8], count: u32) -> Result<(Option<Scope>, &[u8]), Failure> {
    if ops.first() != Some(&(Kind::Scope as u8)) {
        return Ok((None, ops));
    }
    let Some(Ok(op)) = packed::ops(ops).next() else {
        return Ok((None, ops));
    };
    let malformed = || {
        Failure::invalid(
            "the scope is malformed: it has a session with a sequence from 1, no key, and a value of 11 bytes"
                .to_owned(),
        )
    };
    let scope = Scope::read(&op).ok_or_else(malformed)?;
    check_sequence(scope.sequence)?;
    if u32::from(scope.operations) != count {
        return Err(Failure::invalid(format!(
            "the scope covers {} operations and the frame says {count}",
            scope.operations
        )));
    }
    Ok((Some(scope), &ops[Scope::PACKED_BYTES..]))
}

/// A session that drops an answer stores the next sequence as its lower limit, so every sequence needs a next one.
fn check_sequence(sequence: u64) -> Result<(), Failure> {
    if sequence == u64::MAX {
        let message = format!("the sequence must be below {sequence}; start at 1, and add 1 for each write");
        return Err(Failure::invalid(message));
    }
    Ok(())
}

/// Sets the client of the scope as the caller of the operation.
///
/// # Errors
/// If the operation names another client or is a second scope.
#[inline]
pub fn own(op: &mut Op<'_>, scope: Option<&Scope>) -> Result<(), String> {
    let Some(scope) = scope else { return Ok(()) };
    if op.kind == Kind::Scope {
        return Err("a second scope; a frame has one at most".to_owned());
    }
    if op.session.is_some_and(|(client, _)| client != scope.client_id) {
        return Err("the operation comes from another client than the scope".to_owned());
    }
    op.session = Some((scope.client_id, scope.sequence));
    Ok(())
}

/// Converts bytes to a client id.
///
/// # Errors
/// If there are not exactly 16 bytes; the message names `field`.
pub fn client_id(field: &str, bytes: &[u8]) -> Result<[u8; 16], Failure> {
    let length = bytes.len();
    bytes
        .try_into()
        .map_err(|_| Failure::invalid(format!("{field} has {length} bytes, it must have 16")).in_field(field))
}

/// Returns the caller and, if the request has a sequence, the scope of its one operation.
///
/// # Errors
/// If the client id has a wrong length, the sequence is the highest number, or `acknowledged_below` is above the sequence.
pub fn of_session(session: &v1::Session) -> Result<([u8; 16], Option<Scope>), Failure> {
    let client_id = client_id("session.client_id", &session.client_id)?;
    let v1::Session { sequence, acknowledged_below, retry: is_retry, .. } = *session;
    if sequence == 0 {
        return Ok((client_id, None));
    }
    check_sequence(sequence).map_err(|failure| failure.in_field("session.sequence"))?;
    if acknowledged_below > sequence {
        return Err(Failure::invalid(format!(
            "session.acknowledged_below is {acknowledged_below}, above session.sequence, which is {sequence}"
        ))
        .in_field("session.acknowledged_below"));
    }
    Ok((client_id, Some(Scope { client_id, sequence, acknowledged_below, operations: 1, is_retry })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_contract::v1::failure::Reason;

    fn frame(sequence: u64) -> Vec<u8> {
        let mut ops = Vec::new();
        Scope { client_id: [1; 16], sequence, acknowledged_below: 0, operations: 1, is_retry: false }
            .pack(&mut ops);
        Op::new(Kind::Put, b"key", b"value").pack(&mut ops);
        ops
    }

    #[test]
    fn the_sequence_that_a_session_could_not_deduplicate_is_refused() {
        assert!(take(&frame(u64::MAX - 1), 1).is_ok());
        assert_eq!(take(&frame(u64::MAX), 1).unwrap_err().reason, Reason::InvalidArgument);
        let session = v1::Session { client_id: vec![1; 16].into(), sequence: u64::MAX, ..Default::default() };
        assert_eq!(of_session(&session).unwrap_err().reason, Reason::InvalidArgument);
    }
}
