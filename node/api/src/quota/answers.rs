//! Bounds the deduplication cache of a keyspace: the answers that its shards keep for retries.
//!
//! At the limit, the keyspace refuses writes that would add much to the cache. Other writes still grow it, so at 1.5
//! times the limit large answers are evicted, as they are in a full group. No session may be evicted early, so beyond
//! twice the limit new sessions are rate-limited.

use super::{Quotas, Usage};
use crate::admission::{self, scope};
use dtkv_contract::limits::SESSION_IDLE_MS;
use dtkv_contract::packed::single_ops;
use dtkv_contract::v1::Keyspace;
use dtkv_node_base::clock;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_raft::group::Group;
use std::time::{Duration, Instant};

/// Enough for about 20,000 clients or idempotency keys.
const LIMIT_BYTES_MIN: u64 = 16 << 20;
/// The size of a session with one small answer.
const SESSION_BYTES: f64 = 800.0;
/// The burst of the rate limiter, as the time for which unused rate accumulates.
const BURST_TIME: Duration = Duration::from_secs(180);
const RETRY_AFTER_MS: u32 = 200;

/// A rate limiter (GCRA) that admits new sessions so slowly that they expire before they fill the limit once more.
#[derive(Default)]
pub(super) struct SessionRateLimiter {
    spent_until: Option<Instant>,
}

impl SessionRateLimiter {
    fn take(&mut self, limit: u64, now: Instant) -> bool {
        let spent_until = self.spent_until.map_or(now, |until| until.max(now));
        let is_left = spent_until <= now + BURST_TIME;
        if is_left {
            let interval = Duration::from_millis(SESSION_IDLE_MS).mul_f64(SESSION_BYTES / limit as f64);
            self.spent_until = Some(spent_until + interval);
        }
        is_left
    }
}

pub(super) fn limit(keyspace: &Keyspace) -> u64 {
    if planted::has(Mistake::AnswersUnbounded) { u64::MAX } else { keyspace.quota_bytes.max(LIMIT_BYTES_MIN) }
}

/// Max-min fairness: the size to which the largest shards must shrink, so that all fit into `capacity`. `None` if they fit
/// already.
fn shard_bytes_max(mut sizes: Vec<u64>, mut capacity: u64) -> Option<u64> {
    sizes.sort_unstable();
    for (at, bytes) in sizes.iter().enumerate() {
        let share = capacity / (sizes.len() - at) as u64;
        if *bytes > share {
            return Some(share);
        }
        capacity -= bytes;
    }
    None
}

impl Quotas {
    pub(super) fn check_answers(
        &self,
        keyspace: &Keyspace,
        used: u64,
        group: &Group,
        ops: &[u8],
    ) -> Result<(), Failure> {
        let name = &keyspace.name;
        let limit = limit(keyspace);
        let Some(scope) = scope::first(ops) else { return Ok(()) };
        if used < limit {
            return Ok(());
        }
        // A client that has a session acknowledges its earlier answers.
        let is_known = group.lowest_sequence(&scope.client_id).is_some();
        let is_vital = !admission::grows(ops) || single_ops(ops).any(|op| op.ttl_ms.is_some());
        // Only steps that shrink the data count, so that steps of constant size cannot use up the new sessions.
        let makes_headroom = || {
            let growth =
                super::only_step(ops).and_then(|step| group.with_tree(|tree| tree.net_growth(&step)).ok()?.0);
            growth.is_some_and(|growth| growth.shrinks && growth.otherwise == 0)
        };
        if (is_known || is_vital || makes_headroom())
            && group.bytes_read_by(ops)? <= scope::SMALL_ANSWER_BYTES_MAX
        {
            return if is_known || used / 2 < limit {
                Ok(())
            } else {
                self.rate_limit_session(keyspace, group, ops)
            };
        }
        let message = format!(
            "keyspace {name} remembers {used} bytes of answers for retries, each for an hour, and the limit is {limit}; \
             raise the quota above that, use fewer idempotency keys or short-lived clients, or read less in transactions"
        );
        Err(self.exceeded(keyspace, group, message))
    }

    fn rate_limit_session(&self, keyspace: &Keyspace, group: &Group, ops: &[u8]) -> Result<(), Failure> {
        let name = &keyspace.name;
        let limit = limit(keyspace);
        let kind = usize::from(admission::grows(ops));
        if self.by_name.lock().entry(name.clone()).or_default().new_sessions[kind].take(limit, clock::now()) {
            return Ok(());
        }
        let message = format!(
            "keyspace {name} remembers over twice its limit of {limit} bytes of answers for retries, so it takes new \
             idempotency keys and clients only slowly; try again, leave out the key, or raise the quota"
        );
        Err(group.refuse_write(Failure::overloaded(Limit::NewSessions, message, RETRY_AFTER_MS)))
    }

    /// The shards of the keyspaces whose deduplication cache is too large, each with the size that it may keep.
    pub fn excessive_shards(&self) -> Vec<(GroupId, u64)> {
        let catalog = self.store.catalog();
        let shards_of = |(name, usage): (&String, &Usage)| {
            let keyspace = catalog.named(name).filter(|keyspace| keyspace.quota_bytes > 0)?;
            let sizes = usage.sizes.answers.range(keyspace.group_ids()).map(|(_, bytes)| *bytes);
            let bytes_max = shard_bytes_max(sizes.collect(), (limit(keyspace) / 2).saturating_mul(3))?;
            Some(keyspace.group_ids().map(move |id| (GroupId(id), bytes_max)))
        };
        self.by_name.lock().iter().filter_map(shards_of).flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rationed_sessions_never_stop_and_fill_about_one_limit_in_their_life() {
        let mut ration = SessionRateLimiter::default();
        let began = clock::now();
        let in_second = |second| {
            let now = began + Duration::from_secs(second);
            (0..2_000).take_while(|_| ration.take(LIMIT_BYTES_MIN, now)).count()
        };
        let taken = Vec::from_iter((0..SESSION_IDLE_MS / 1_000).map(in_second));
        assert!(taken[0] > 1_000 && taken.iter().all(|sessions| *sessions >= 5));
        assert!(taken.iter().sum::<usize>() as f64 * SESSION_BYTES < 1.1 * LIMIT_BYTES_MIN as f64);
    }

    #[test]
    fn the_largest_shards_share_what_the_others_leave() {
        assert_eq!(shard_bytes_max(vec![80, 10, 10], 100), None);
        assert_eq!(shard_bytes_max(vec![90, 10, 10], 100), Some(80));
        assert_eq!(shard_bytes_max(vec![90, 10, 50], 100), Some(45));
    }
}
