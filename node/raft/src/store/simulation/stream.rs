//! A client that watches the key `key`.

use super::cluster::Cluster;
use dtkv_contract::packed::delivery::deliveries;
use dtkv_contract::v1::{WatchEnded, WatchMode};
use dtkv_node_machine::watch::{Outbox, OutboxOptions, WatchRequest};
use futures::task::noop_waker;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// A watch stream on n3.
pub struct Stream {
    pub outbox: Arc<Outbox>,
    /// Watch id and index of the deliveries.
    pub delivered: Vec<(u32, u64)>,
    pub ended: Vec<WatchEnded>,
}

impl Stream {
    pub fn new() -> Stream {
        let outbox = Outbox::new(OutboxOptions {
            window_bytes: 1 << 20,
            queue_bytes_max: 1 << 20,
            watches_max: 100,
            progress_interval: Duration::from_secs(5),
        });
        Stream { outbox, delivered: Vec::new(), ended: Vec::new() }
    }

    pub fn watch(&self, cluster: &Cluster, id: u32, mode: WatchMode, index: impl Into<Option<u64>>) {
        let key = Arc::from(&b"key"[..]);
        let kinds = Vec::new();
        let request = WatchRequest {
            id,
            key,
            mode,
            index: index.into(),
            keys_only: false,
            kinds,
            generation: 0,
            hold: None,
        };
        cluster.group(3).expect("it runs").watch(request, &self.outbox).expect("it is taken");
    }

    pub fn take(&mut self) {
        while let Poll::Ready(Some(response)) = self.outbox.poll(&Context::from_waker(&noop_waker())) {
            for delivery in deliveries(&response.deliveries) {
                let (ids, delivery) = delivery.expect("well formed");
                self.delivered.extend(ids.iter().map(|id| (id, delivery.index)));
            }
            self.ended.extend(response.ended);
        }
    }
}
