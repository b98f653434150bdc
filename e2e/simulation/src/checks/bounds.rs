//! Checks that queues, logs and histories stay within their configured limits, and that nothing has leaked in the end.

use super::replicas::Replicas;
use super::shares;
use crate::cluster::{Cluster, Machine};
use crate::machine::disk::Disk;
use crate::plan::{Addition, Setup};
use crate::time::{self, Ms};
use crate::trace::{ProcessId, require};
use dtkv_client::limits::REQUEST_BYTES_MAX;
use dtkv_client::v1::{GroupStatus, Integrity};
use dtkv_node_base::disk_format::{self, Family, KeyRange};
use dtkv_node_base::ids::GroupId;
use dtkv_node_engine::databases::Databases;
use std::collections::{BTreeMap, BTreeSet};

/// The largest entry that the clients write. A limit may be exceeded by one such entry.
const ENTRY_BYTES_MAX: usize = 128 << 10;
/// A replica appends up to this much at once.
const APPEND_BYTES_MAX: usize = 1 << 20;
/// A replica that loads its state checks the memory after each chunk of this size.
const LOADED_AT_ONCE: usize = 64 << 10;
/// The highest values that these gauges of a node may have after the last call.
const LEFT_AT_MOST: [(&str, usize); 3] = [
    ("dtkv_service_inflight_bytes", 0),
    ("dtkv_engine_queue_bytes", 0),
    ("dtkv_transport_queue_bytes", 1 << 10),
];
/// A node with a working disk stops within this time.
const STOPPED_WITHIN: Ms = 20_000;
/// After this time, an applied entry is in a durable checkpoint, and counts against `raft.log_bytes_max`.
const PURGED_WITHIN: Ms = 40_000;

#[derive(Default)]
pub(super) struct Bounds {
    /// For each replica that may purge its log: since when, and its applied index at that time.
    purging: BTreeMap<(u32, ProcessId), (Ms, u64)>,
    /// Since when each node has been stopping.
    stopping: BTreeMap<ProcessId, Ms>,
}

/// The further bytes by which a limit may be exceeded in seeds with large requests.
fn large_request_bytes(setup: &Setup) -> usize {
    if setup.has(Addition::LargeRequests) { REQUEST_BYTES_MAX } else { 0 }
}

pub(super) fn bytes_of(disk: &Disk, family: Family, (from, to): &KeyRange) -> usize {
    disk.scan(family, from, to).flatten().map(|(_, value)| value.len()).sum()
}

/// Whether a replica is expected to purge its log. A damaged or unloaded replica keeps it, and so does a leader for a
/// member that catches up after a snapshot.
fn may_purge(status: &GroupStatus) -> bool {
    status.integrity() != Integrity::Damaged
        && status.unloaded_bytes == 0
        && !status.peers.iter().any(|peer| peer.snapshot_in_flight)
}

impl Bounds {
    pub fn check(&mut self, cluster: &Cluster, replicas: &Replicas) {
        let now = time::tick();
        let setup = &cluster.records.setup;
        let before = std::mem::take(&mut self.purging);
        for (node, machine) in cluster.nodes() {
            let since = self.stopping.remove(&node).unwrap_or(now);
            if machine.is_stopping() && machine.is_running() && !machine.disk.has(|_| true) {
                require!(
                    now - since < STOPPED_WITHIN,
                    "nodes stop",
                    "n{node} is stopping since {}",
                    time::show(since)
                );
                self.stopping.insert(node, since);
            }
            let Some(queued) = machine.inspect(|(.., engine)| engine.queue_bytes()) else { continue };
            let queue_max = setup.config(node).engine.queue_bytes_max.0;
            let log_max = setup.config(node).raft.log_bytes_max.0;
            // The queue admits a write while it is below its limit, so it can exceed the limit by one write. In data
            // format 1, a whole checkpoint is one write, and only the filled group has checkpoints that are larger than
            // an append.
            let filling = setup.filled_group().and_then(|group| replicas.get(group, node));
            let write_max = APPEND_BYTES_MAX.max(filling.map_or(0, |status| status.log_bytes as usize));
            require!(
                queued <= queue_max + write_max + large_request_bytes(setup),
                "queues are bounded",
                "n{node} has queued {queued} bytes"
            );
            check_memory(node, machine, setup, replicas);
            shares::check(node, machine, setup, replicas);
            for group in setup.groups() {
                if machine.disk.has(|_| true) {
                    continue;
                }
                let Some(status) = replicas.get(group, node).filter(|status| may_purge(status)) else {
                    continue;
                };
                let (since, index) =
                    before.get(&(group, node)).copied().unwrap_or((now, status.applied_index));
                if now - since < PURGED_WITHIN {
                    self.purging.insert((group, node), (since, index));
                    continue;
                }
                let index = index.min(status.applied_index);
                let range = disk_format::log_range(GroupId(group), 0, index);
                let kept = bytes_of(&machine.disk, Family::Log, &range);
                // The oldest entry is the one that exceeds the limit. A piece of a split is larger than those of clients.
                let oldest = machine.disk.scan(Family::Log, &range.0, &range.1).flatten().next();
                let entry_bytes = oldest.map_or(0, |(_, entry)| entry.len()).max(ENTRY_BYTES_MAX);
                require!(
                    kept <= log_max + entry_bytes + large_request_bytes(setup),
                    "logs are bounded",
                    "n{node} keeps {kept} bytes of g{group} that it had applied at {}; the limit is {log_max}",
                    time::show(since)
                );
            }
        }
    }
}

fn check_memory(node: ProcessId, machine: &Machine, setup: &Setup, replicas: &Replicas) {
    let limit = machine.memory.map(|(_, limit)| limit).or(setup.config(node).node.memory_bytes);
    let loaded = setup.groups().filter_map(|group| replicas.get(group, node)).map(|it| it.tree_bytes);
    let loaded = loaded.sum::<u64>() as usize;
    let limit = limit.expect("every node has one").0;
    require!(
        loaded <= limit + ENTRY_BYTES_MAX + setup.groups().count() * LOADED_AT_ONCE,
        "the data fits into memory",
        "n{node} has {loaded} of {limit} bytes"
    );
}

/// Names a gauge that shows leaked requests, messages or watches.
fn leak_of(machine: &Machine, setup: &Setup) -> Option<String> {
    let gauges = machine.gauges();
    // Each of the two clients still has three watches, one of them on all shards.
    let watches = ("dtkv_watch_watches", 2 * (2 + setup.shards().count().max(1)));
    let (name, _) = LEFT_AT_MOST
        .iter()
        .chain([&watches])
        .find(|(name, most)| gauges.get(*name).is_none_or(|left| left > most))?;
    Some(format!("{name} at {:?}", gauges.get(*name)))
}

pub(super) fn why_not_converged(cluster: &Cluster, replicas: &Replicas) -> Option<String> {
    let setup = &cluster.records.setup;
    for (node, machine) in cluster.nodes() {
        if let Some(leak) = leak_of(machine, setup) {
            return Some(format!("n{node} keeps {leak}"));
        }
        for group in setup.groups().chain([setup.recovered_group()]) {
            let status = replicas.get(group, node);
            if status.is_none() && group != setup.recovered_group() {
                continue;
            }
            let history_bytes = status.map_or(0, |status| status.history_bytes);
            if history_bytes > setup.config(node).watch.history_group_bytes_max.0 as u64 {
                return Some(format!("n{node} keeps {history_bytes} bytes of history for g{group}"));
            }
            let (from, to) = disk_format::group_state_range(GroupId(group));
            let records =
                [Family::State1, Family::State].into_iter().flat_map(|it| machine.disk.scan(it, &from, &to));
            let epochs =
                records.flatten().filter_map(|(key, _)| Some(disk_format::decode_state_key(&key)?.1));
            let epochs: BTreeSet<u64> = epochs.filter(|epoch| *epoch > 0).collect();
            if epochs.len() > usize::from(status.is_some()) {
                return Some(format!("n{node} keeps the states of the epochs {epochs:?} of g{group}"));
            }
        }
    }
    None
}
