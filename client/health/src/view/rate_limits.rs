//! The rate limits of a keyspace, in the form that the command lines show.

use dtkv_contract::v1::RateLimits;
use dtkv_text::text::size;
use serde::Serialize;
use std::fmt;

/// How fast the clients of a keyspace may call each node. Displays as `1000 ops/s and 10.0 MiB/s`.
#[derive(Clone, Copy, Debug, Serialize)]
#[non_exhaustive]
pub struct RateLimitsView {
    /// The limit for operations.
    pub operations_per_second: Option<u64>,
    /// The limit for requests, responses and events together.
    pub bytes_per_second: Option<u64>,
}

impl RateLimitsView {
    /// Builds the view, or returns `None` if neither rate is limited.
    pub fn new(limits: RateLimits) -> Option<RateLimitsView> {
        let view = RateLimitsView {
            operations_per_second: Some(limits.operations_per_second).filter(|limit| *limit > 0),
            bytes_per_second: Some(limits.bytes_per_second).filter(|limit| *limit > 0),
        };
        (!limits.is_unlimited()).then_some(view)
    }
}

impl fmt::Display for RateLimitsView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operations = self.operations_per_second.map(|limit| format!("{limit} ops/s"));
        let bytes = self.bytes_per_second.map(|limit| format!("{}/s", size(limit)));
        let parts: Vec<String> = operations.into_iter().chain(bytes).collect();
        f.write_str(&parts.join(" and "))
    }
}
