//! Counts steps of work in unit tests, which compare them with the size of the input. Time would depend on
//! the machine. In all other builds this module does nothing.

#[cfg(test)]
pub use count::{add, of};

/// Counts bytes or items that were processed here.
#[cfg(not(test))]
#[inline(always)]
pub const fn add(_: usize) {}

#[cfg(test)]
mod count {
    use std::cell::Cell;

    thread_local! {
        static DONE: Cell<usize> = const { Cell::new(0) };
    }

    /// So many bytes or items are looked at, here and now.
    pub fn add(amount: usize) {
        DONE.set(DONE.get() + amount);
    }

    /// The work that this takes, as far as it is done by this thread.
    pub fn of(task: impl FnOnce()) -> usize {
        let before = DONE.get();
        task();
        DONE.get() - before
    }
}
