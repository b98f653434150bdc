//! Checks tenant isolation: each keyspace stays within the limits that the manual gives for it.

use super::replicas::Replicas;
use crate::cluster::Machine;
use crate::plan::{Addition, Setup};
use crate::trace::{ProcessId, require};
use dtkv_client::v1::{GroupStatus, Keyspace, KeyspaceActivity};

const ANSWERS_BYTES_MIN: u64 = 16 << 20;
/// An answer is counted only once it exists, so a limit may be exceeded by one answer of this size.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

pub(super) fn check(node: ProcessId, machine: &Machine, setup: &Setup, replicas: &Replicas) {
    machine.inspect(|(service, store, ..)| {
        for keyspace in store.catalog().all().filter(|keyspace| keyspace.quota_bytes > 0) {
            check_stored(node, keyspace, replicas);
        }
        for status in setup.shards().filter_map(|id| replicas.get(id, node)) {
            check_history(node, status, setup);
        }
        service.activities().iter().for_each(|activity| check_in_flight(node, activity, setup));
    });
}

/// Allows twice the limits, for the reserves and for writes that arrive before a node has learned the sizes of the
/// other shards.
fn check_stored(node: ProcessId, keyspace: &Keyspace, replicas: &Replicas) {
    let Keyspace { name, quota_bytes, .. } = keyspace;
    let shards = || keyspace.group_ids().filter_map(|id| replicas.get(id, node));
    let keys: u64 = shards().map(|status| status.used_bytes).sum();
    require!(keys <= 2 * quota_bytes, "a keyspace keeps to its quota", "{name} has {keys} bytes on n{node}");
    let answers: u64 = shards().map(|status| status.answers_bytes - status.copied_answers_bytes).sum();
    require!(
        answers <= 2 * ANSWERS_BYTES_MIN.max(*quota_bytes),
        "the answers of a keyspace are bounded",
        "{name} has {answers} bytes on n{node}"
    );
}

/// A shard may exceed its share while it still has the changes of the other half of a split.
fn check_history(node: ProcessId, status: &GroupStatus, setup: &Setup) {
    let Some((history, shard)) = status.history.zip(status.shard.as_ref()) else { return };
    let level = if setup.has(Addition::Splits) { 0 } else { shard.level };
    require!(
        history.used_bytes <= history.limits.unwrap_or_default().size_bytes >> level,
        "a history keeps to its size",
        "g{} on n{node} has {history:?}",
        status.group_id
    );
}

fn check_in_flight(node: ProcessId, activity: &KeyspaceActivity, setup: &Setup) {
    let config = setup.config(node);
    let share_of = |limit: u64| limit * 3 / 4;
    require!(
        activity.watches <= share_of(config.watch.watches_max.into())
            && activity.inflight_bytes
                <= share_of(config.limits.inflight_bytes_max.0 as u64) + ANSWER_BYTES_MAX,
        "a keyspace leaves room for others",
        "n{node} has {activity:?}"
    );
}
