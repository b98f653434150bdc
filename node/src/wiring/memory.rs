//! Sizes the buffers, caches and histories of the node in proportion to its memory, so that enough is left for the
//! data.

use super::Reloads;
use dtkv_node_base::config::{ByteSize, Config};
use dtkv_node_base::memory::{MemoryLimits, is_small, is_tiny};
use dtkv_node_engine::EngineOptions;
use dtkv_node_net::transport::TransportOptions;
use dtkv_node_raft::store::Store;
use std::time::Duration;
use tokio::task::JoinSet;

/// Minimum memory for the log entries that replicas cache.
const LOG_BYTES_MIN: u64 = 8 << 20;
/// Memory for these entries on a large node.
const LOG_BYTES_MAX: u64 = 128 << 20;
/// A checkpoint begins after this many bytes of changes if the node has much memory.
const CHECKPOINT_BYTES_MAX: u64 = 32 << 20;
/// A node may send one extra snapshot at a time for each this many bytes of memory, and at least one, so that small
/// snapshots can overtake a large one.
const BYTES_PER_SNAPSHOT: u64 = 128 << 20;
/// How often the limits of the container are read again.
const LIMITS_INTERVAL: Duration = Duration::from_secs(5);

/// The limits of each of `nodes` in this process: the setting, or else its share of those of the container.
pub(super) fn limits(config: &Config, nodes: usize) -> MemoryLimits {
    let found = || MemoryLimits::read().unwrap_or_default().share(nodes);
    config.node.memory_bytes.map_or_else(found, |size| MemoryLimits::fixed(size.0 as u64))
}

/// Starts the loop that follows the limits of the container, unless the setting replaces them.
pub(super) fn spawn_loop(
    config: &Config,
    nodes: usize,
    store: &Store,
    reloads: &Reloads,
    loops: &mut JoinSet<()>,
) {
    if config.node.memory_bytes.is_some() || dtkv_host::is_simulated() {
        return;
    }
    let memory = store.memory().clone();
    let reload = move || MemoryLimits::read().map(|limits| memory.set_limits(limits.share(nodes))).is_ok();
    loops.spawn(reloads.every(store.supervisor(), "memory-limit", LIMITS_INTERVAL, reload));
}

/// The sizes of the buffers of one node. They follow the limit at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemoryPlan {
    /// All memory of the node; 0: no limit.
    pub(super) limit: u64,
    /// Entries of all logs in memory.
    pub(super) log: u64,
    /// Changes of one group that are written at once. They are in memory several times meanwhile.
    pub(super) checkpoint: u64,
}

impl MemoryPlan {
    /// The plan for a node with this limit. Lowers the limits of the configuration to what fits into it.
    pub(super) fn take(config: &mut Config, limit: u64) -> MemoryPlan {
        let plan = MemoryPlan::within(config, limit);
        let Config { engine, limits, watch, .. } = config;
        tracing::info!(
            limit,
            log = plan.log,
            write_buffer = %engine.write_buffer_bytes,
            in_flight = %limits.inflight_bytes_max,
            watch_history = %watch.history_bytes_max,
            "memory of this node"
        );
        plan
    }

    /// Lowers the flow-control window of each stream from a peer, whose data waits in memory while the disk is busy,
    /// and the number of snapshots that are read at once.
    pub(super) fn fit(&self, options: TransportOptions) -> TransportOptions {
        let part = |divisor: u64| {
            if self.limit == 0 {
                return u32::MAX;
            }
            u32::try_from(self.limit / divisor).unwrap_or(u32::MAX)
        };
        TransportOptions {
            stream_window_bytes: options.stream_window_bytes.min(part(128).max(1 << 20)),
            extra_snapshots_max: options.extra_snapshots_max.min(part(BYTES_PER_SNAPSHOT).max(1) as usize),
            ..options
        }
    }

    /// Makes the engine of a small node use fewer buffers.
    pub(super) fn fit_engine(&self, options: EngineOptions) -> EngineOptions {
        let write_buffers_max = if is_tiny(self.limit) { 2 } else { options.write_buffers_max };
        EngineOptions { maps_tables: is_small(self.limit), write_buffers_max, ..options }
    }

    fn within(config: &mut Config, limit: u64) -> MemoryPlan {
        if limit == 0 {
            return MemoryPlan { limit, log: LOG_BYTES_MAX, checkpoint: CHECKPOINT_BYTES_MAX };
        }
        let mib = |count: usize| ByteSize::mib(count);
        let largest = config.limits.request_bytes_max;
        // Each setting, the divisor of the limit that caps it, and the least that it keeps.
        let parts = [
            // The engine may have four write buffers, and other buffers in proportion.
            (&mut config.engine.write_buffer_bytes, 32, mib(4)),
            // A checkpoint must fit into the queue, or client writes would be refused while it is written.
            (&mut config.engine.queue_bytes_max, 8, mib(16)),
            (&mut config.limits.inflight_bytes_max, 8, mib(8).max(largest)),
            (&mut config.peers.queue_bytes_max, 32, mib(8).max(largest)),
            (&mut config.peers.append_bytes_max, 32, mib(8).max(largest)),
            (&mut config.watch.history_bytes_max, 16, mib(1)),
            (&mut config.raft.log_tail_bytes, 32, mib(1)),
        ];
        for (size, part, least) in parts {
            let fitting = usize::try_from(limit / part).unwrap_or(usize::MAX);
            *size = (*size).min(ByteSize(fitting).max(least));
        }
        MemoryPlan {
            limit,
            log: (limit / 8).clamp(LOG_BYTES_MIN, LOG_BYTES_MAX),
            checkpoint: (limit / 64).clamp(1 << 20, CHECKPOINT_BYTES_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_node_sends_few_snapshots_at_once() {
        let extra = |mib: u64| {
            let plan = MemoryPlan::within(&mut Config::default(), mib << 20);
            plan.fit(TransportOptions::default()).extra_snapshots_max
        };
        assert_eq!([64, 320, 1024, 0].map(extra), [1, 2, 8, 1_000]);
    }

    #[test]
    fn a_small_node_takes_little_and_a_large_one_what_is_configured() {
        let mut config = Config::default();
        for limit in [0, 64 << 30] {
            let much = MemoryPlan { limit, log: 128 << 20, checkpoint: 32 << 20 };
            assert_eq!(MemoryPlan::within(&mut config, limit), much);
        }
        assert_eq!(config, Config::default());

        let little = MemoryPlan { limit: 512 << 20, log: 64 << 20, checkpoint: 8 << 20 };
        assert_eq!(MemoryPlan::within(&mut config, 512 << 20), little);
        let sizes = |config: &Config| {
            [
                config.engine.write_buffer_bytes,
                config.engine.queue_bytes_max,
                config.limits.inflight_bytes_max,
                config.watch.history_bytes_max,
            ]
        };
        assert_eq!(sizes(&config), [16, 64, 64, 32].map(ByteSize::mib));
        MemoryPlan::within(&mut config, 64 << 20);
        assert_eq!(sizes(&config), [4, 16, 8, 4].map(ByteSize::mib));
    }
}
