//! Dynamic thresholds, as network switches use them to share a buffer among their ports.
//!
//! Fixed shares waste a pool while few use it, and without shares one user can take all of it. So each user may hold a
//! multiple of what is still free. With the factor `f`, each of `n` busy users ends up with `f / (1 + n * f)` of the
//! capacity, and the rest stays free for the next.

/// The limit for each user of a pool, at one moment. The pool keeps its own counters and exemptions.
#[derive(Clone, Copy, Debug)]
pub struct DynamicThreshold {
    factor: u64,
    free: u64,
}

impl DynamicThreshold {
    /// Lets a user hold `factor` times what is free. `used` may exceed `capacity`, for example after a pool has shrunk.
    #[inline]
    pub fn new(factor: u64, capacity: u64, used: u64) -> DynamicThreshold {
        DynamicThreshold { factor, free: capacity.saturating_sub(used) }
    }

    /// Whether one user may hold this amount in all.
    #[inline]
    pub fn allows(self, amount: u64) -> bool {
        amount <= self.free.saturating_mul(self.factor)
    }

    /// The most that a user could hold after releasing `released`. Each byte that it takes is no longer free and lowers
    /// the threshold, so this is the amount at which the two meet.
    #[inline]
    pub fn share_after_release(self, released: u64) -> u64 {
        let free = self.free.saturating_add(released);
        let stays_free = free.div_ceil(self.factor + 1);
        free - stays_free
    }

    /// The most that a user could take who holds nothing yet.
    #[inline]
    pub fn share(self) -> u64 {
        self.share_after_release(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_the_most_that_is_still_allowed_once_it_is_taken() {
        for factor in 1..=3 {
            for others in 0..=100 {
                let is_allowed = |own| DynamicThreshold::new(factor, 100, others + own).allows(own);
                let share = DynamicThreshold::new(factor, 100, others).share();
                assert!(is_allowed(share), "factor {factor}, others hold {others}");
                assert!(!is_allowed(share + 1), "factor {factor}, others hold {others}");
            }
        }
    }

    #[test]
    fn busy_users_get_equal_shares_and_leave_some_free() {
        for (factor, users, expected) in [(1, 1, 3_000), (1, 3, 1_500), (3, 1, 4_500), (3, 3, 1_800)] {
            let mut held = vec![0_u64; users];
            for user in (0..users).cycle().take(300) {
                let threshold = DynamicThreshold::new(factor, 6_000, held.iter().sum());
                held[user] = threshold.share_after_release(held[user]);
                assert!(held.iter().sum::<u64>() < 6_000, "{held:?}");
            }
            assert!(held.iter().all(|own| own.abs_diff(expected) <= 3), "factor {factor}: {held:?}");
        }
    }

    #[test]
    fn an_overdrawn_pool_allows_nothing_and_a_huge_one_does_not_overflow() {
        let overdrawn = DynamicThreshold::new(3, 100, 101);
        assert!(!overdrawn.allows(1));
        assert_eq!(overdrawn.share(), 0);
        let huge = DynamicThreshold::new(3, u64::MAX, 0);
        assert!(huge.allows(u64::MAX));
        assert_eq!(huge.share_after_release(1), (3 << 62) - 1);
    }
}
