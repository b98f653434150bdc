//! Looks up the rate limits of a keyspace.

use crate::v1::{ListKeyspacesResponse, RateLimits};

impl RateLimits {
    /// Whether neither operations nor bytes are limited.
    pub fn is_unlimited(&self) -> bool {
        self.operations_per_second == 0 && self.bytes_per_second == 0
    }
}

impl ListKeyspacesResponse {
    /// The rate limits of the keyspace with this number. Both are 0 if it has none.
    pub fn rate_limits_of(&self, number: u32) -> RateLimits {
        let found = self.rate_limits.iter().find(|limits| limits.number == number);
        found.copied().unwrap_or(RateLimits { number, ..RateLimits::default() })
    }
}
