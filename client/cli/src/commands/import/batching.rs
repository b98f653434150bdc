//! Cuts the changes of an import into batches that fit the rate limits of its keyspace.

use crate::commands::rate_limits;
use crate::context::Context;
use dtkv_client::limits::{BATCH_ITEMS_MAX, CREATED_NODE_BYTES};
use dtkv_client::v1::RateLimits;
use dtkv_transfer::Change;
use std::io;
use std::time::Duration;

/// The most batches in flight: enough to hide the RTT, and few enough to leave capacity for other clients.
const IN_FLIGHT_MAX: usize = 4;
/// Well below the limits for the size of a batch and for the nodes that it creates.
const WEIGHT_MAX: usize = 2 << 20;
/// Under a rate limit, the batches in flight take at most this long, and at most a fraction of the timeout. So they fit a
/// node's burst of one second, and other clients of the keyspace do not queue long behind them.
const BACKLOG_MAX: Duration = Duration::from_millis(500);
const TIMEOUT_DIVISOR: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Batching {
    items_max: usize,
    weight_max: usize,
    pub in_flight: usize,
    /// The timeout of each call of the import.
    pub timeout: Duration,
}

impl Batching {
    pub async fn for_keyspace(context: &Context) -> Batching {
        let limits = rate_limits::fetch(context).await.unwrap_or_default();
        Batching::new(&limits, context.settings.timeout)
    }

    fn new(limits: &RateLimits, timeout: Duration) -> Batching {
        let backlog = BACKLOG_MAX.min(timeout / TIMEOUT_DIVISOR);
        let in_backlog = |per_second: u64| match per_second {
            0 => usize::MAX,
            _ => (per_second as f64 * backlog.as_secs_f64()) as usize,
        };
        let items = in_backlog(limits.operations_per_second);
        let weight = in_backlog(limits.bytes_per_second);
        Batching {
            items_max: items.clamp(1, BATCH_ITEMS_MAX),
            weight_max: weight.min(WEIGHT_MAX),
            in_flight: (items / BATCH_ITEMS_MAX).min(weight / WEIGHT_MAX).clamp(1, IN_FLIGHT_MAX),
            timeout: rate_limits::extended(timeout, limits),
        }
    }

    pub fn batches(
        self,
        changes: impl Iterator<Item = io::Result<Change>>,
    ) -> impl Iterator<Item = io::Result<Vec<Change>>> {
        let mut changes = changes.peekable();
        std::iter::from_fn(move || {
            let mut batch = Vec::new();
            let mut total = 0;
            while let Some(change) = changes.next_if(|change| {
                total += change.as_ref().map_or(0, weight);
                batch.is_empty() || (batch.len() < self.items_max && total <= self.weight_max)
            }) {
                batch.push(change);
            }
            (!batch.is_empty()).then(|| batch.into_iter().collect())
        })
    }
}

/// The size that a change counts against the batch limits. The store counts every parent of a key as new.
fn weight(Change { key, value, .. }: &Change) -> usize {
    key.split(|byte| *byte == b'.').count() * (CREATED_NODE_BYTES + key.len())
        + value.as_ref().map_or(0, Vec::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn fitted(operations_per_second: u64, bytes_per_second: u64, timeout: Duration) -> Batching {
        Batching::new(&RateLimits { number: 1, operations_per_second, bytes_per_second }, timeout)
    }

    #[test]
    fn the_batches_in_flight_take_half_a_second_of_the_tighter_limit() {
        for (operations, bytes, expected) in [
            (0, 0, (1_024, WEIGHT_MAX, 4)),
            (u64::MAX, u64::MAX, (1_024, WEIGHT_MAX, 4)),
            (5_000, 0, (1_024, WEIGHT_MAX, 2)),
            (100, 0, (50, WEIGHT_MAX, 1)),
            (1, 0, (1, WEIGHT_MAX, 1)),
            (0, 12 << 20, (1_024, WEIGHT_MAX, 3)),
            (100_000, 10_000, (1_024, 5_000, 1)),
        ] {
            let Batching { items_max, weight_max, in_flight, .. } = fitted(operations, bytes, TIMEOUT);
            assert_eq!((items_max, weight_max, in_flight), expected, "{operations}, {bytes}");
        }
    }

    #[test]
    fn a_short_timeout_makes_smaller_batches() {
        assert_eq!(fitted(100, 0, Duration::from_millis(2_500)).items_max, 25);
    }

    #[test]
    fn the_timeout_covers_the_debt_of_the_largest_value() {
        assert_eq!(fitted(100, 0, TIMEOUT).timeout, TIMEOUT);
        assert_eq!(fitted(0, 128 << 10, TIMEOUT).timeout, TIMEOUT + Duration::from_secs(12));
        assert_eq!(fitted(0, 1, TIMEOUT).timeout, TIMEOUT + Duration::from_secs(28));
    }
}
