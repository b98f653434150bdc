//! The program of a node: the product's own wiring, on a simulated disk.

use crate::machine::disk::{Disk, NO_SPACE};
use crate::time;
use crate::trace::{self, reach};
use dtkv_node_api::Service;
use dtkv_node_base::config::Config;
use dtkv_node_engine::{Engine, EngineError, EngineOptions};
use dtkv_node_net::transport::{Inbound, Transport};
use dtkv_node_raft::store::Store;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::Notify;

/// The parts of a node that has started.
pub(crate) type Parts = (Service, Store, Transport, Engine);

/// Wraps a node's inbound handler, to check the messages from its peers.
pub(crate) type Tap = fn(Arc<dyn Inbound>, Arc<Disk>) -> Arc<dyn Inbound>;

#[derive(Default)]
pub(super) struct Node {
    pub parts: OnceCell<Parts>,
    pub metrics: OnceCell<prometheus::Registry>,
    pub stop: Arc<Notify>,
    pub has_ended: Cell<bool>,
}

impl Node {
    pub async fn run(self: Rc<Self>, config: Config, disk: Arc<Disk>, tap: Tap) {
        std::fs::create_dir_all(&config.node.data_dir).expect("a temporary directory");
        let tapped = disk.clone();
        let watched = disk.clone();
        let open_engine = move |options: EngineOptions, metrics| {
            let probed = disk.clone();
            let options = EngineOptions {
                disk_probe: Arc::new(move |_| Ok(probed.size())),
                fail_stop: Arc::new(|cause| {
                    if cause.contains(NO_SPACE) {
                        trace::violation("no node ends for space", cause.to_owned());
                    }
                    if cause.contains("simulated error") {
                        trace::reach(reach::DISK_FAILED);
                        trace::event(&format!("aborting: {cause}"));
                        trace::abort();
                    }
                }),
                ..options
            }
            .fit_to_disk();
            let recovered = disk.recover(options.write_buffer_bytes);
            recovered.map_err(|cause| EngineError::Io { path: options.path.clone(), cause })?;
            *disk.batch_bytes_max.lock() = options.batch_bytes_max;
            Ok(Engine::on(disk.clone(), disk.format(), options, &metrics))
        };
        let served = async {
            let node = dtkv_node::Node::build_on(config, Box::new(open_engine)).await?;
            let (_, _, transport, engine) = self.parts.get_or_init(|| node.parts());
            self.metrics.get_or_init(|| node.registry());
            tokio::spawn(watch_space(engine.clone(), watched));
            transport.tap_inbound(|inbound| tap(inbound, tapped));
            let stop = self.stop.clone();
            node.run(Box::pin(async move { stop.notified().await })).await
        };
        if let Err(error) = served.await {
            trace::violation("nodes start and keep running", error.to_string());
        }
        self.has_ended.set(true);
    }
}

/// Monitors free disk space and reclaims it. On RocksDB, the threads of the engine do this.
async fn watch_space(engine: Engine, disk: Arc<Disk>) {
    loop {
        time::sleep(500).await;
        engine.refresh_disk_space();
        if engine.is_disk_low() {
            disk.reclaim();
        }
    }
}
