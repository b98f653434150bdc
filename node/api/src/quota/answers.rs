//! Bounds the deduplication cache: the answers that groups keep for retries, and the markers of evicted clients.
//!
//! Answers can be evicted at any time, but a marker must stay for its hour. So at the limit of a keyspace its leaders evict
//! sessions, and they refuse new clients only once markers alone fill the limit. Without a quota, each group has a limit
//! for its markers, and its state machine bounds the sessions.

use super::{Quotas, Usage, Used};
use crate::admission::{self, scope};
use dtkv_contract::limits::{DEDUPLICATION_BYTES_MIN, MARKERS_BYTES_MAX};
use dtkv_contract::packed::single_ops;
use dtkv_contract::v1::Keyspace;
use dtkv_node_base::disk_format::FORMAT_MARKERS;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::session::only_renews;
use dtkv_node_raft::group::Group;

/// Beyond the limit, this fraction of it remains for the markers of removes, locks and registrations.
const RESERVE_DIVISOR: u64 = 4;
/// Sessions keep this fraction of the limit however many markers there are, so that known clients can still retry.
const SESSIONS_MIN_DIVISOR: u64 = 4;
const RETRY_AFTER_MS: u32 = 500;

/// The limit of a keyspace with a quota.
fn limit(keyspace: &Keyspace) -> u64 {
    if planted::has(Mistake::AnswersUnbounded) {
        u64::MAX
    } else {
        keyspace.quota_bytes.max(DEDUPLICATION_BYTES_MIN)
    }
}

impl Used {
    /// The two sizes are read one after the other, so the markers may be ahead.
    fn sessions(self) -> u64 {
        self.answers.saturating_sub(self.markers)
    }

    /// The size above which the sessions of a keyspace are evicted.
    fn sessions_max(self, keyspace: &Keyspace) -> u64 {
        let limit = limit(keyspace);
        limit.saturating_sub(self.markers).max(limit / SESSIONS_MIN_DIVISOR)
    }

    fn is_eviction_behind(self, keyspace: &Keyspace) -> bool {
        self.sessions().saturating_sub(self.sessions_max(keyspace)) > limit(keyspace) / 2
    }

    /// Whether the cache of a keyspace refuses some writes.
    pub(super) fn is_cache_full(self, keyspace: &Keyspace) -> bool {
        self.markers >= limit(keyspace) || self.is_eviction_behind(keyspace)
    }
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

/// Whether writes remove data, or keep an application alive.
fn is_vital(group: &Group, ops: &[u8]) -> bool {
    // Only steps that shrink the data count, so that steps of constant size cannot use up the reserve.
    let shrinks = || {
        let growth =
            super::only_step(ops).and_then(|step| group.with_tree(|tree| tree.net_growth(&step)).ok()?.0);
        growth.is_some_and(|growth| growth.shrinks && growth.otherwise == 0)
    };
    !admission::grows(ops) || single_ops(ops).any(|op| op.ttl_ms.is_some()) || shrinks()
}

impl Quotas {
    /// Checks writes to a group that no quota covers.
    pub(super) fn check_group_cache(&self, group: &Group, ops: &[u8]) -> Result<(), Failure> {
        let used = group.marker_bytes();
        if self.has_capacity_for_marker(used, MARKERS_BYTES_MAX, group, ops)? {
            return Ok(());
        }
        let remedy = "use a keyspace with more shards or with a quota above that limit";
        Err(markers_full(group, &group.id().to_string(), used, MARKERS_BYTES_MAX, remedy))
    }

    /// Checks writes to a shard of a keyspace with a quota.
    pub(super) fn check_keyspace_cache(
        &self,
        keyspace: &Keyspace,
        used: Used,
        group: &Group,
        ops: &[u8],
    ) -> Result<(), Failure> {
        let name = &keyspace.name;
        let limit = limit(keyspace);
        // Upgrade from 0.26.0: without markers, an evicted client would be forgotten, so whole sessions must stay.
        let kept = if self.store.data_format() < FORMAT_MARKERS { used.answers } else { used.markers };
        if !self.has_capacity_for_marker(kept, limit, group, ops)? {
            let remedy = "raise the quota above that limit";
            return Err(markers_full(group, &format!("keyspace {name}"), kept, limit, remedy));
        }
        if used.is_eviction_behind(keyspace)
            && group.is_leader()
            && scope::first(ops).is_some_and(|scope| !group.remembers(&scope))
            && group.bytes_read_by(ops)? > scope::SMALL_ANSWER_BYTES_MAX
        {
            let message = format!(
                "keyspace {name} has {} bytes of answers for retries, its limit is {limit}, and it has not evicted them \
                 yet; try again, read less in transactions, or raise the quota",
                used.answers
            );
            return Err(group.refuse_write(Failure::overloaded(Limit::NewSessions, message, RETRY_AFTER_MS)));
        }
        Ok(())
    }

    /// Whether the writes need no new marker, or it fits beside the `used` bytes of markers.
    ///
    /// # Errors
    /// When markers have begun to accumulate, and the node has no memory for more.
    fn has_capacity_for_marker(
        &self,
        used: u64,
        limit: u64,
        group: &Group,
        ops: &[u8],
    ) -> Result<bool, Failure> {
        // A follower redirects the write to the leader, which checks it.
        if used == 0 || !group.is_leader() {
            return Ok(true);
        }
        let has_memory = self.store.memory().growth_headroom() > 0;
        if used < limit && has_memory {
            return Ok(true);
        }
        let needs_marker = scope::first(ops).is_some_and(|scope| !group.is_marked(&scope.client_id));
        let has_reserve = used.saturating_sub(limit) < limit / RESERVE_DIVISOR;
        if !needs_marker || only_renews(ops) || (has_reserve && is_vital(group, ops)) {
            return Ok(true);
        }
        self.store.check_own_memory().map_err(|failure| group.refuse_write(failure))?;
        Ok(used < limit)
    }

    /// The shards of the keyspaces whose deduplication cache is too large, each with the size that its sessions may keep.
    pub fn excessive_shards(&self) -> Vec<(GroupId, u64)> {
        let catalog = self.store.catalog();
        let shards_of = |(name, usage): (&String, &Usage)| {
            let keyspace = catalog.named(name).filter(|keyspace| keyspace.quota_bytes > 0)?;
            let shards = usage.sizes.iter().filter(|(id, _)| keyspace.group_ids().contains(id));
            let sizes = shards.map(|(_, used)| used.sessions()).collect();
            let bytes_max = shard_bytes_max(sizes, usage.of(keyspace).sessions_max(keyspace))?;
            Some(keyspace.group_ids().map(move |id| (GroupId(id), bytes_max)))
        };
        self.by_name.lock().iter().filter_map(shards_of).flatten().collect()
    }
}

fn markers_full(group: &Group, subject: &str, used: u64, limit: u64, remedy: &str) -> Failure {
    let message = format!(
        "the deduplication cache of {subject} is full: the clients and idempotency keys of the last hour take {used} \
         bytes, and the limit is {limit}. New ones must wait until others expire; keep clients for longer, number HTTP \
         writes instead of giving each a key, or {remedy}"
    );
    group.refuse_write(Failure::overloaded(Limit::NewSessions, message, RETRY_AFTER_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markers_displace_answers_until_they_fill_the_limit() {
        let keyspace = Keyspace { quota_bytes: 1, ..Keyspace::default() };
        let used = |sessions: u64, markers: u64| Used {
            keys: 0,
            answers: (sessions + markers) << 20,
            markers: markers << 20,
            level: None,
        };
        let sessions_max = |markers| used(0, markers).sessions_max(&keyspace) >> 20;
        assert_eq!([0, 10, 15, 20].map(sessions_max), [16, 6, 4, 4]);
        let is_full = |(sessions, markers)| used(sessions, markers).is_cache_full(&keyspace);
        assert_eq!([(24, 0), (25, 0), (4, 15), (4, 16)].map(is_full), [false, true, false, true]);
    }

    #[test]
    fn the_largest_shards_share_what_the_others_leave() {
        assert_eq!(shard_bytes_max(vec![80, 10, 10], 100), None);
        assert_eq!(shard_bytes_max(vec![90, 10, 10], 100), Some(80));
        assert_eq!(shard_bytes_max(vec![90, 10, 50], 100), Some(45));
    }
}
