//! Starts and stops the background threads that only an engine on RocksDB needs, not a simulated one.

use crate::EngineMetrics;
use crate::directory::watermark::{self, WatermarkFile, WatermarkUpdater};
use crate::health::space::DiskMonitor;
use crate::rocks::Rocks;
use crate::write::commit::Commit;
use crate::write::flush::{self, Flusher};
use crate::write::reclaim::{self, Reclaimer};
use dtkv_host::thread::Thread;
use dtkv_node_base::supervisor::Supervisor;
use parking_lot::Mutex;
use std::sync::Arc;

pub(crate) struct Housekeeping {
    pub rocks: Arc<Rocks>,
    pub reclaimer: Arc<Reclaimer>,
    flusher: Arc<Flusher>,
    updater: Arc<WatermarkUpdater>,
    threads: Mutex<Option<[Thread; 3]>>,
}

impl Housekeeping {
    pub fn start(
        rocks: Arc<Rocks>,
        file: WatermarkFile,
        flusher: Arc<Flusher>,
        commit: Arc<Commit>,
        space: Arc<DiskMonitor>,
        metrics: EngineMetrics,
        supervisor: &Supervisor,
    ) -> Housekeeping {
        let reclaimer = Arc::new(Reclaimer::new(rocks.clone(), space.clone()));
        let updater =
            Arc::new(WatermarkUpdater::new(commit, rocks.clone(), space, reclaimer.clone(), metrics));
        let threads = [
            flush::spawn(&flusher, supervisor),
            reclaim::spawn(&reclaimer, supervisor),
            watermark::spawn(&updater, file, supervisor),
        ];
        Housekeeping { rocks, reclaimer, flusher, updater, threads: Mutex::new(Some(threads)) }
    }

    /// Ends the threads. The engine must have written everything.
    pub fn stop(&self) {
        let Some([flusher, reclaimer, updater]) = self.threads.lock().take() else { return };
        self.flusher.stop();
        join(flusher);
        self.reclaimer.stop();
        join(reclaimer);
        self.updater.stop();
        join(updater);
    }
}

/// Joins a thread, unless it is the current one: a completion callback can drop the last handle of the engine on one of
/// the engine's own threads.
pub(crate) fn join(thread: Thread) {
    if !thread.join() {
        tracing::error!("a thread of the engine panicked");
    }
}
