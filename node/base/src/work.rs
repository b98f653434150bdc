//! Counts steps of work for tests, which compare them with the size of the input. Time would depend on the machine.
//! Without debug assertions, nothing is counted.

use crate::planted;
use std::cell::Cell;

thread_local! {
    static DONE: Cell<usize> = const { Cell::new(0) };
}

/// Counts bytes or items that were processed.
#[inline(always)]
pub fn add(amount: usize) {
    if planted::ENABLED {
        DONE.set(DONE.get() + amount);
    }
}

/// The work that a task does on this thread.
pub fn of(task: impl FnOnce()) -> usize {
    planted::require_hooks();
    let before = DONE.get();
    task();
    DONE.get() - before
}
