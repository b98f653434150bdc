//! A consistent view of a range of keys that outlives the call which created it.

use crate::databases::Record;
use crate::rocks::Rocks;
use crossbeam_channel::{Receiver, bounded};
use dtkv_node_base::disk_format::Family;
use dtkv_node_base::memory::reclaim_buffers;
use std::io;
use std::sync::Arc;

type Chunk = Vec<io::Result<Record>>;

const CHUNK_BYTES: usize = 256 << 10;

/// Records of a range as they were when the scan was created. A separate thread holds RocksDB's iterator until the scan
/// is dropped or read to the end. The thread reads one chunk ahead, but starts only when the first record is requested:
/// a node opens a scan for every group at once when a follower returns.
pub(super) struct ThreadScan {
    chunks: Receiver<Chunk>,
    current: std::vec::IntoIter<io::Result<Record>>,
}

impl ThreadScan {
    pub(crate) fn start(
        rocks: Arc<Rocks>,
        family: Family,
        from: Vec<u8>,
        to: Vec<u8>,
    ) -> io::Result<ThreadScan> {
        let (chunks_in, chunks) = bounded(0);
        let (send_ready, ready) = bounded(1);
        std::thread::Builder::new().name("engine-scan".into()).spawn(move || {
            let mut chunk = Chunk::new();
            let mut bytes = 0;
            let begun = || send_ready.send(()).is_ok() && chunks_in.send(Chunk::new()).is_ok();
            rocks.scan_snapshot(family, &from, &to, begun, |record| {
                bytes += record.as_ref().map_or(0, |(key, value)| key.len() + value.len());
                chunk.push(record);
                if bytes < CHUNK_BYTES {
                    return true;
                }
                bytes = 0;
                reclaim_buffers();
                chunks_in.send(std::mem::take(&mut chunk)).is_ok()
            });
            // The remaining records. If the scan was dropped, nothing needs them.
            let _ = chunks_in.send(chunk);
        })?;
        ready.recv().map_err(|_| io::Error::other("the scan's thread ended before it began"))?;
        Ok(ThreadScan { chunks, current: Vec::new().into_iter() })
    }
}

impl Iterator for ThreadScan {
    type Item = io::Result<Record>;

    fn next(&mut self) -> Option<io::Result<Record>> {
        loop {
            if let Some(record) = self.current.next() {
                return Some(record);
            }
            self.current = self.chunks.recv().ok()?.into_iter();
        }
    }
}
