//! A pool of connections for watches that need an HTTP/2 stream of their own. On the main connection to a node, many of them
//! would use up its limit of streams, and all calls would wait.

use super::connection::Connection;
use super::{Address, Channels, REPLY_BYTES_MAX};
use crate::error::Error;
use crate::v1::kv_client::KvClient;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio_util::sync::CancellationToken;

/// The most streams on one pooled connection. It is below the limits of nodes and of the usual proxies.
const STREAMS_MAX: usize = 64;

/// The further connections to one address. Each closes when its last slot is dropped.
#[derive(Default)]
pub(super) struct Pool(Vec<Weak<Pooled>>);

struct Pooled {
    connection: Connection,
    is_retired: AtomicBool,
}

/// A permit for one stream on a pooled connection.
pub(crate) struct StreamSlot(Arc<Pooled>);

impl StreamSlot {
    pub fn kv(&self) -> KvClient<Connection> {
        KvClient::new(self.0.connection.clone()).max_decoding_message_size(REPLY_BYTES_MAX)
    }

    /// Cancelled when the stream should move to a newer connection.
    pub fn replaced(&self) -> &CancellationToken {
        &self.0.connection.replaced
    }

    /// Gives further streams another connection, which may reach another node behind the same name.
    pub fn retire(&self) {
        self.0.is_retired.store(true, Ordering::Relaxed);
    }
}

impl Pool {
    fn free_slot(&mut self) -> Option<StreamSlot> {
        self.0.retain(|pooled| pooled.strong_count() > 0);
        let with_capacity = self.0.iter().filter(|pooled| pooled.strong_count() < STREAMS_MAX);
        let mut candidates = with_capacity.filter_map(Weak::upgrade);
        candidates.find(|pooled| !pooled.is_retired.load(Ordering::Relaxed)).map(StreamSlot)
    }
}

impl Channels {
    /// A slot on a connection to this address. The pool is replaced together with the main connection.
    pub fn stream_slot(&self, address: &Address) -> Result<StreamSlot, Error> {
        let mut all = self.open.lock();
        let main = self.main_connection(&mut all, address)?;
        if let Some(slot) = main.pool.free_slot() {
            return Ok(slot);
        }
        let dial = self.dial(self.connector(address), main.transfers.clone());
        let channel = dial.lazily(self.endpoint(address)?);
        let connection = Connection { channel, ..main.connection.clone() };
        let pooled = Arc::new(Pooled { connection, is_retired: AtomicBool::new(false) });
        main.pool.0.push(Arc::downgrade(&pooled));
        Ok(StreamSlot(pooled))
    }
}
