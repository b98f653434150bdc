//! Options of the engine.

use super::{DiskProbe, Durability, advice, disk_size};
use dtkv_contract::capacity;
use dtkv_node_base::config::Config;
use dtkv_node_base::supervisor::Supervisor;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Number of table files that stay open, if the process may open enough files.
pub const OPEN_TABLES_MAX: u32 = 512;

/// Called with the cause when a write or a sync has failed. It must stop the node.
pub type FailStop = Arc<dyn Fn(&str) + Send + Sync>;

#[derive(Clone)]
pub struct EngineOptions {
    /// The data directory; created if missing.
    pub path: PathBuf,
    /// When a write counts as done.
    pub durability: Durability,
    /// Size of the log's memtable in bytes. Write-ahead log files become about as large.
    pub write_buffer_bytes: usize,
    /// Number of the log's memtables, at least 2. Writes wait while all are full.
    pub write_buffers_max: u8,
    /// Maximum size of a batch. A single write may be larger.
    pub batch_bytes_max: usize,
    /// With more bytes than this in the queue, [`Engine::wait_for_queue_capacity`](super::Engine::wait_for_queue_capacity) waits.
    pub queue_bytes_max: usize,
    /// With fewer free bytes than this, the disk counts as low. `None` derives the reserve from the pending writes plus
    /// a margin, and 0 turns the check off.
    pub disk_reserve_bytes: Option<u64>,
    /// A disk that takes longer for one write or sync counts as stalled; None: never.
    pub disk_stall: Option<Duration>,
    /// Number of table files that stay open, at least 20. Others are opened when they are read.
    pub open_tables_max: u32,
    /// Whether table files are mapped into memory. That needs no buffers, but an error of the disk ends the process.
    pub maps_tables: bool,
    /// Measures the free space.
    pub disk_probe: DiskProbe,
    /// The longest time until written state is flushed to table files, after which the log before it can be purged.
    pub state_flush_interval: Duration,
    /// Called when the disk fails.
    pub fail_stop: FailStop,
    /// Stops the node when a thread of the engine dies.
    pub supervisor: Supervisor,
}

impl EngineOptions {
    /// The default options for this directory.
    pub fn new(path: impl Into<PathBuf>) -> EngineOptions {
        EngineOptions { path: path.into(), ..EngineOptions::of(&Config::default()) }
    }

    /// Shrinks the buffers to fit the disk, and with them the files of RocksDB.
    pub fn fit_to_disk(self) -> EngineOptions {
        let total = (self.disk_probe)(&self.path).map_or(u64::MAX, |size| size.total);
        let fitting = usize::try_from(capacity::write_buffer_max(total)).unwrap_or(usize::MAX);
        EngineOptions { write_buffer_bytes: self.write_buffer_bytes.min(fitting), ..self }
    }

    /// Options from the configuration.
    pub fn of(config: &Config) -> EngineOptions {
        let node = &config.node;
        let engine = &config.engine;
        EngineOptions {
            path: node.data_dir.clone(),
            durability: node.durability,
            write_buffer_bytes: engine.write_buffer_bytes.0,
            write_buffers_max: 4,
            batch_bytes_max: engine.batch_bytes_max.0,
            queue_bytes_max: engine.queue_bytes_max.0,
            disk_reserve_bytes: node.disk_reserve_bytes.map(|size| size.0 as u64),
            disk_stall: Some(node.disk_stall_ms).filter(|ms| *ms > 0).map(Duration::from_millis),
            open_tables_max: OPEN_TABLES_MAX,
            maps_tables: false,
            disk_probe: Arc::new(disk_size),
            state_flush_interval: Duration::from_secs(5),
            fail_stop: Arc::new(abort),
            supervisor: Supervisor::default(),
        }
    }
}

fn abort(cause: &str) {
    let advice = advice(cause);
    tracing::error!(
        cause,
        advice,
        "disk write failed; stopping the node so that no unsynced write is acknowledged"
    );
    dtkv_host::stderr::line(format_args!(
        "disk write failed; stopping the node so that no unsynced write is acknowledged: {cause}. {advice}."
    ));
    dtkv_host::stderr::flush();
    std::process::abort();
}

#[cfg(test)]
mod tests {
    use super::*;
    use dtkv_node_base::config::ByteSize;

    #[test]
    fn estimates_know_the_default_write_buffer() {
        assert_eq!(EngineOptions::new(".").write_buffer_bytes as u64, capacity::WRITE_BUFFER_BYTES_DEFAULT);
    }

    #[test]
    fn what_the_engine_can_be_told_reaches_it() {
        let mut config = Config::default();
        config.node.data_dir = "there".into();
        config.node.durability = Durability::Os;
        config.node.disk_reserve_bytes = Some(ByteSize(1));
        config.node.disk_stall_ms = 2;
        config.engine.write_buffer_bytes = ByteSize(3);
        config.engine.batch_bytes_max = ByteSize(4);
        config.engine.queue_bytes_max = ByteSize(5);
        let options = EngineOptions::of(&config);
        assert_eq!((options.path, options.durability), ("there".into(), Durability::Os));
        assert_eq!(
            (options.disk_reserve_bytes, options.disk_stall),
            (Some(1), Some(Duration::from_millis(2)))
        );
        assert_eq!((options.write_buffer_bytes, options.batch_bytes_max, options.queue_bytes_max), (3, 4, 5));
        config.node.disk_stall_ms = 0;
        assert_eq!(EngineOptions::of(&config).disk_stall, None);
    }
}
