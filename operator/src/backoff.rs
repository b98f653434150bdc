//! Exponential backoff with jitter for each object, which kube-rs does not provide.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

const FIRST: Duration = Duration::from_secs(1);
/// The maximum delay. It is short because no event reports that the cause of a failure is fixed, and because some
/// requests to the store expire and must be renewed (a leader eviction after 5 min).
pub const LONGEST: Duration = Duration::from_secs(60);

/// Counts the consecutive failures of each object.
#[derive(Debug)]
pub struct Backoff<K> {
    failures: Mutex<HashMap<K, u32>>,
}

impl<K> Default for Backoff<K> {
    fn default() -> Backoff<K> {
        Backoff { failures: Mutex::default() }
    }
}

impl<K: Eq + Hash> Backoff<K> {
    /// Counts a failure and returns the delay before the next attempt.
    pub fn failed(&self, key: K) -> Duration {
        let mut all = self.failures.lock();
        let failures = all.entry(key).or_insert(0);
        *failures = failures.saturating_add(1);
        delay(*failures, rand::random())
    }

    /// Forgets the failures of an object that recovered or was deleted.
    pub fn succeeded(&self, key: &K) {
        self.failures.lock().remove(key);
    }
}

/// The delay after so many consecutive failures. It doubles from 1 s to 1 min. `jitter` (0 to 1) subtracts up to a
/// quarter, so that objects that failed together are not retried together.
pub fn delay(failures: u32, jitter: f64) -> Duration {
    let backoff = dtkv_host::backoff::Backoff::new(FIRST, LONGEST);
    let delay = backoff.delay_at(failures.saturating_sub(1));
    delay.mul_f64(1.0 - 0.25 * jitter.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_a_minute() {
        let seconds: Vec<u64> = (1..=10).map(|n| delay(n, 0.0).as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 32, 60, 60, 60, 60]);
        assert_eq!(delay(u32::MAX, 0.0), LONGEST);
    }

    #[test]
    fn jitter_takes_at_most_a_quarter() {
        assert_eq!(delay(3, 1.0), Duration::from_secs(3));
        assert_eq!(delay(3, 7.0), Duration::from_secs(3));
    }

    #[test]
    fn success_begins_anew_for_that_object_alone() {
        let backoff = Backoff::default();
        for _ in 0..6 {
            backoff.failed("a");
            backoff.failed("b");
        }
        backoff.succeeded(&"a");
        assert!(backoff.failed("a") <= Duration::from_secs(1));
        assert!(backoff.failed("b") >= Duration::from_secs(45));
    }
}
