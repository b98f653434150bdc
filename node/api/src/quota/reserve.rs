//! The headroom that a full keyspace keeps for locks and registrations. No I/O.
//!
//! The last writes can take a keyspace far beyond its quota, and a quota can be lowered, so the reserve cannot begin at
//! the quota. The first writes pass until they add up to a margin, and the rest of the reserve begins at the usage of
//! that time.

const MARGIN_DIVISOR: u64 = 64;
const MARGIN_BYTES_MIN: u64 = 128 << 10;

/// The use of the reserve since this node found the keyspace full.
pub(super) struct Reserve {
    quota_bytes: u64,
    asked_bytes: u64,
    /// The lowest usage since the first margin was spent.
    base_bytes: u64,
}

impl Reserve {
    pub fn new(quota_bytes: u64) -> Reserve {
        Reserve { quota_bytes, asked_bytes: 0, base_bytes: u64::MAX }
    }

    /// Whether the keyspace is still full, under the same quota.
    pub fn lasts(&self, quota_bytes: u64, used: u64) -> bool {
        quota_bytes == self.quota_bytes && used >= quota_bytes
    }

    /// Whether a write that adds `added` bytes fits. Locks get one more margin, so that registrations cannot prevent a
    /// leader election.
    pub fn admit(&mut self, used: u64, added: u64, has_lock: bool) -> bool {
        let margin = (self.quota_bytes / MARGIN_DIVISOR).max(MARGIN_BYTES_MIN);
        self.asked_bytes = self.asked_bytes.saturating_add(added);
        if added == 0 || self.asked_bytes <= margin {
            return true;
        }
        self.base_bytes = self.base_bytes.min(used);
        let headroom = if has_lock { 2 * margin } else { margin };
        used + added <= self.base_bytes + headroom
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: u64 = 1 << 20;
    const WRITE: u64 = 1 << 10;

    #[test]
    fn it_has_the_same_size_however_far_the_quota_was_passed() {
        for start in [QUOTA, 20 * QUOTA] {
            let mut reserve = Reserve::new(QUOTA);
            let mut used = start;
            for (has_lock, margins) in [(false, 2), (true, 3)] {
                while reserve.admit(used, WRITE, has_lock) {
                    used += WRITE;
                }
                assert_eq!(used - start, margins * MARGIN_BYTES_MIN);
            }
            assert!(reserve.admit(used + WRITE, 0, false), "what adds nothing always fits");
        }
    }

    #[test]
    fn locks_that_are_released_never_use_it_up() {
        let mut reserve = Reserve::new(QUOTA);
        assert!((0..10_000).all(|_| reserve.admit(2 * QUOTA, WRITE, true)));
    }
}
