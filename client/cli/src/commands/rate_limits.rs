//! Extends a command's timeout to suit the rate limits of its keyspace. A large call puts the node's token bucket into
//! debt, and the next call waits until that is repaid.

use crate::context::Context;
use crate::settings::Settings;
use dtkv_client::v1::keyspace::State;
use dtkv_client::v1::{Keyspace, RateLimits};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::time::Duration;

/// The size of a full page, and of the largest value.
const CALL_BYTES: f64 = 1_048_576.0;
/// Nodes cap the debt at this many seconds of the limit.
const DEBT_SECONDS_MAX: f64 = 20.0;
/// A read prepays at most this many seconds of the limit for its response.
const BURST_SECONDS: f64 = 1.0;
/// While a node repays large calls, a small one gets only this fraction of the limit.
const SMALL_CALL_FRACTION: f64 = 0.75;
/// The timeout for looking up the limits, so that a hanging node delays a command by no more than this.
const LOOKUP_MAX: Duration = Duration::from_secs(1);

/// Adds the time for which a call may have to wait until the debt of the previous one is paid.
pub fn extended(timeout: Duration, limits: &RateLimits) -> Duration {
    if limits.bytes_per_second == 0 {
        return timeout;
    }
    let debt = (CALL_BYTES / limits.bytes_per_second as f64).min(DEBT_SECONDS_MAX);
    timeout.saturating_add(Duration::from_secs_f64((debt + BURST_SECONDS) / SMALL_CALL_FRACTION))
}

/// A context on the same connection, with a timeout that lets a command read page after page at the rate limit.
pub async fn with_paging_timeout(context: &Context) -> Context {
    let limits = tokio::time::timeout(LOOKUP_MAX, fetch(context)).await.ok().flatten().unwrap_or_default();
    let timeout = extended(context.settings.timeout, &limits);
    context.with(Settings { timeout, ..context.settings.clone() })
}

/// Fetches the rate limits from the first node that lists the keyspace, so that a node that is down delays no command.
/// Failures return `None`, because the nodes enforce the limits anyway.
pub async fn fetch(context: &Context) -> Option<RateLimits> {
    let name = context.settings.keyspace.as_ref()?;
    let is_wanted = |entry: &&Keyspace| entry.name == *name && entry.state() != State::Destroying;
    let admin = &context.admin();
    let endpoints = context.settings.endpoints.iter().cloned();
    let ask = |endpoint: String| async move { admin.node(endpoint).list_keyspaces(false).await };
    let mut answers = FuturesUnordered::from_iter(endpoints.map(ask));
    while let Some(answer) = answers.next().await {
        let listed = answer.unwrap_or_default();
        if let Some(entry) = listed.keyspaces.iter().find(is_wanted) {
            return Some(listed.rate_limits_of(entry.number));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_covers_the_debt_of_a_full_page() {
        for (bytes_per_second, seconds) in [(0, 5), (128 << 10, 17), (1, 33)] {
            let limits = RateLimits { number: 1, operations_per_second: 100, bytes_per_second };
            assert_eq!(extended(Duration::from_secs(5), &limits), Duration::from_secs(seconds));
        }
    }
}
