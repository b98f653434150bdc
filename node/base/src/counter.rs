//! Overflow checks for atomic counters.
//!
//! Debug builds check `-=` on integers, but `fetch_sub` always wraps around. A budget that is released twice would then
//! look full, far from the mistake.

use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};

/// An atomic counter from which callers subtract only what has been added before.
pub trait Subtract<T> {
    /// Like `fetch_sub`, and returns the previous value. Debug builds assert that the counter had this much.
    #[track_caller]
    fn subtract(&self, amount: T, order: Ordering) -> T;
}

macro_rules! subtract {
    ($($atomic:ty: $integer:ty),*) => {$(
        impl Subtract<$integer> for $atomic {
            #[inline]
            fn subtract(&self, amount: $integer, order: Ordering) -> $integer {
                let before = self.fetch_sub(amount, order);
                debug_assert!(before >= amount, "a counter must not go below zero: {before} - {amount}");
                before
            }
        }
    )*};
}

subtract!(AtomicU32: u32, AtomicU64: u64, AtomicUsize: usize);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_may_reach_zero() {
        let counter = AtomicU64::new(3);
        assert_eq!(counter.subtract(3, Ordering::Relaxed), 3);
        assert_eq!(counter.into_inner(), 0);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "must not go below zero: 3 - 4")]
    fn subtracting_more_than_was_added_panics() {
        AtomicU64::new(3).subtract(4, Ordering::Relaxed);
    }
}
