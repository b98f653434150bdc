//! Checks whether a history of client operations is linearizable.
//!
//! Every response contains an index, which makes most checks cheap:
//! 1. The order of indexes must agree with real time ([`order`]).
//! 2. Every value that a read returned must come from a write ([`provenance`]).
//! 3. Replaying each key in the order of indexes must explain all results. Only operations with an unknown outcome
//!    require a search ([`search`]).
//!
//! A second search ignores the indexes and relies only on the clients' clock.
//!
//! Other modules check the events of watches ([`events`]), the expiry of temporary nodes ([`expiry`]), locks
//! ([`locks`]) and writes that must happen exactly once ([`once`]). They report violations as a broken
//! [`promise`](mod@promise).
//!
//! Tests of all crates [`wait`] for conditions and get their [`ports`] here, and [`leftover`] stops the nodes that a test
//! leaves behind. Three modules check the project itself: [`released`] keeps what users rely on,
//! [`reference`](mod@reference) keeps pages up to date, and [`layers`] keeps crates acyclic.

pub mod events;
pub mod expiry;
pub mod history;
pub mod layers;
pub mod leftover;
pub mod locks;
pub mod once;
pub mod order;
pub mod planted;
pub mod ports;
pub mod promise;
pub mod provenance;
pub mod reference;
pub mod released;
pub mod search;
pub mod seeds;
pub mod wait;

use crate::history::{History, Operation};
use order::Bounds;
use search::{Interval, Verdict};
use std::fmt;

/// Limit for the replay of one key by index.
const STEPS_MAX: u64 = 20_000_000;
/// Limit for the search without indexes, which is an additional check.
const TIME_STEPS_MAX: u64 = 1_000_000;

/// Statistics of a successful check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of operations with a response.
    pub answered: usize,
    /// Number of operations with an unknown outcome.
    pub unknown: usize,
    /// Number of keys.
    pub keys: usize,
    /// Number of keys for which the search without indexes gave up. They were still checked by index.
    pub gave_up: usize,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { answered, unknown, keys, gave_up } = self;
        write!(f, "linearizable: {answered} operations and {unknown} with unknown outcome on {keys} keys")?;
        if *gave_up > 0 { write!(f, " ({gave_up} keys by index only)") } else { Ok(()) }
    }
}

/// Why a history is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// See [`order`].
    #[error(
        "VIOLATION: indexes contradict real time:\n  {before}\ncompleted before this operation started:\n  {after}"
    )]
    Order {
        /// The operation that completed first.
        before: String,
        /// The operation that started later, but has a lower index.
        after: String,
    },
    /// See [`provenance`].
    #[error("VIOLATION: impossible result of a read: {what}\n  {read}")]
    Provenance {
        /// The read.
        read: String,
        /// Why its result is impossible.
        what: String,
    },
    /// See [`search`].
    #[error("VIOLATION: no order {by} explains key {key}; the first operations that do not fit:\n  {}", operations.join("\n  "))]
    Search {
        /// Whether the search ordered operations by index or by real time.
        by: &'static str,
        /// The key whose operations contradict each other.
        key: u32,
        /// A few operations that do not fit into the order.
        operations: Vec<String>,
    },
    /// The replay by index took too long, so the check is inconclusive.
    #[error("gave up the replay of key {key} after {STEPS_MAX} steps: too many unknown outcomes")]
    GaveUp {
        /// The key with too many unknown outcomes.
        key: u32,
    },
}

/// Checks the history of one group.
///
/// # Errors
/// With the operations that contradict linearizability.
pub fn check(history: &History) -> Result<Summary, Violation> {
    let name = |at: usize| history.operations[at].to_string();
    let bounds = order::bounds(history)
        .map_err(|wrong| Violation::Order { before: name(wrong.before), after: name(wrong.after) })?;
    provenance::check(history)
        .map_err(|wrong| Violation::Provenance { read: name(wrong.read), what: wrong.what })?;
    let keys = history.by_key();
    let mut summary =
        Summary { answered: history.answered(), unknown: history.unknown(), keys: keys.len(), gave_up: 0 };
    for (&key, positions) in &keys {
        let by_index = |at: usize| index_interval(&history.operations[at], at, &bounds);
        if !search_key(history, key, positions, ("by index", STEPS_MAX), by_index)? {
            return Err(Violation::GaveUp { key });
        }
        let by_time = |at: usize| time_interval(&history.operations[at]);
        let decided = search_key(history, key, positions, ("by real time", TIME_STEPS_MAX), by_time)?;
        summary.gave_up += usize::from(!decided);
    }
    Ok(summary)
}

fn search_key(
    history: &History,
    key: u32,
    positions: &[usize],
    (by, steps_max): (&'static str, u64),
    interval: impl Fn(usize) -> Interval,
) -> Result<bool, Violation> {
    let mut intervals: Vec<Interval> = positions.iter().map(|&at| interval(at)).collect();
    search::merge_unseen(&mut intervals);
    match search::search(&intervals, steps_max) {
        Verdict::Linearizable => Ok(true),
        Verdict::GaveUp => Ok(false),
        Verdict::Violation(left) => {
            let name = |&at: &usize| history.operations[positions[at]].to_string();
            Err(Violation::Search { by, key, operations: left.iter().take(6).map(name).collect() })
        }
    }
}

fn time_interval(op: &Operation) -> Interval {
    Interval {
        from: op.invoked_ns,
        to: op.answer.map(|answer| answer.at_ns),
        action: op.action,
        outcome: op.answer.map(|answer| answer.outcome),
    }
}

/// Maps indexes to positions: all writes of entry i are at 2i, and reads that saw entry i are at 2i + 1. An operation
/// without an index lies between its bounds.
fn index_interval(op: &Operation, at: usize, bounds: &Bounds) -> Interval {
    let lowest = 2 * bounds.floor[at] + if op.action.is_write() { 2 } else { 1 };
    let (from, to) = match (op.index(), op.answer) {
        (Some(index), _) if op.action.is_write() => (2 * index, Some(2 * index)),
        (Some(index), _) => (2 * index + 1, Some(2 * index + 1)),
        (None, Some(_)) => {
            (lowest, Some(bounds.ceiling[at].map_or(u64::MAX, |index| 2 * index + 1).max(lowest)))
        }
        (None, None) => (lowest, None),
    };
    Interval { from, to, ..time_interval(op) }
}

#[cfg(test)]
mod tests;
