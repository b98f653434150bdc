//! Checks that every value that a read returned comes from a write.
//!
//! The update index of a key is the index of the write that set its value. It must match the index in the response to
//! that write, and be the same in all reads. This detects writes that were applied twice and values that no client
//! wrote.

use crate::history::{Action, History, Key, Outcome, Value};
use rustc_hash::FxHashMap;

/// A read with an impossible result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImpossibleRead {
    /// Position of the read.
    pub read: usize,
    /// Why its result is impossible.
    pub what: String,
}

struct Origin {
    index: Option<u64>,
}

/// Checks every read of the history.
///
/// # Errors
/// With the first read that returned a value that was never written, or with the wrong index.
pub fn check(history: &History) -> Result<(), ImpossibleRead> {
    let mut origins = origins(history);
    for (read, op) in history.operations.iter().enumerate() {
        let Some(answer) = op.answer else { continue };
        let Outcome::Read { value: Some(value), update_index } = answer.outcome else { continue };
        let impossible = |what: String| Err(ImpossibleRead { read, what });
        let Some(origin) = origins.get_mut(&(op.key, value)) else {
            return impossible(format!("value {value} was never written to this key"));
        };
        let Some(seen) = update_index else { continue };
        if answer.index.is_some_and(|index| index < seen) {
            return impossible(format!(
                "saw update index {seen}, which is higher than the applied index of the read"
            ));
        }
        match origin.index {
            Some(index) if index != seen => {
                return impossible(format!(
                    "value {value} was written at index {index}, but read with update index {seen}"
                ));
            }
            _ => origin.index = Some(seen),
        }
    }
    Ok(())
}

/// The writes by key and value, with the index in their response, if any.
fn origins(history: &History) -> FxHashMap<(Key, Value), Origin> {
    let mut origins = FxHashMap::default();
    for op in &history.operations {
        let Some(value) = op.action.written() else { continue };
        let happened = match op.answer.map(|answer| answer.outcome) {
            Some(Outcome::CompareAndSet { swapped }) => swapped,
            Some(_) => true,
            None => true,
        };
        if happened {
            debug_assert!(!matches!(op.action, Action::Get));
            origins.insert((op.key, value), Origin { index: op.index() });
        }
    }
    origins
}
