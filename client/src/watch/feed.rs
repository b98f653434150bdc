//! A change feed for `dtkv mirror` and for scans, whose memory must not grow with the data: it never lists, and reports a gap
//! instead. The caller takes all buffered writes at once, so its batches grow with the load.

use super::position::{Scope, WatchCursor};
use super::registration::Spec;
use super::stream::{Origin, Response, Stream};
use super::stream_reader::{Sink, StreamReader};
use super::{Event, Resync, Start};
use crate::error::Error;
use crate::group::Group;
use crate::group::list;
use crate::keyspace::partition;
use crate::retry;
use crate::v1::{self, Code, Consistency};
use bytes::Bytes;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

/// Backpressure: the stream pauses while this many bytes wait for the caller.
const BYTES_MAX: usize = 4 << 20;
/// A recursive removal has an event for each key. If incomplete writes take more bytes than this, the feed reports a
/// gap.
const INCOMPLETE_BYTES_MAX: usize = 32 << 20;
/// Memory of an event besides its key and value.
const EVENT_BYTES: usize = 160;

/// An event, and whether its node is temporary.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Marked {
    /// The change.
    pub event: Event,
    /// See `WatchedEvent.temp`.
    pub is_temp: Option<bool>,
}

/// The writes that have arrived since the last call of [`Feed::take`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Arrived {
    /// The events of each log entry. Those of one partition are in order.
    pub writes: Vec<Vec<Marked>>,
    /// The position after them, which is never within an entry.
    pub cursor: WatchCursor,
}

/// The writes at or below a key. Dropping it ends the watch.
pub struct Feed {
    inbox: Arc<Inbox>,
    task: AbortHandle,
}

struct Inbox {
    queue: Mutex<Queue>,
    has_news: Notify,
    has_space: Notify,
    needs_mark: Notify,
}

struct Queue {
    writes: Vec<Vec<Marked>>,
    bytes: usize,
    /// By shard: the first events of a write whose last one has not arrived.
    incomplete: FxHashMap<u32, Vec<Marked>>,
    incomplete_bytes: usize,
    /// The position after the last response.
    cursor: WatchCursor,
    error: Option<Error>,
}

impl Group {
    /// Follows a key from a cursor.
    #[doc(hidden)]
    pub fn feed(&self, key: &[u8], cursor: &WatchCursor, keys_only: bool) -> Feed {
        let queue = Queue {
            writes: Vec::new(),
            bytes: 0,
            incomplete: FxHashMap::default(),
            incomplete_bytes: 0,
            cursor: cursor.clone(),
            error: None,
        };
        let start = Start::Cursor(cursor.clone());
        let inbox = Arc::new(Inbox {
            queue: Mutex::new(queue),
            has_news: Notify::new(),
            has_space: Notify::new(),
            needs_mark: Notify::new(),
        });
        let spec = Spec::new(self, Bytes::copy_from_slice(key), keys_only, Vec::new());
        let group = self.clone();
        let sink = inbox.clone();
        let task = self.handle.shared().runtime.spawn(async move {
            let error = StreamReader::new(group, spec, start, &*sink).run().await;
            sink.queue.lock().error.get_or_insert(error);
            sink.has_news.notify_one();
        });
        Feed { inbox, task: task.abort_handle() }
    }

    /// The position of a watch that has had every change which was committed before this call, with the generation of each
    /// shard.
    #[doc(hidden)]
    pub async fn latest_cursor(&self, key: &[u8], partition_depth: u32) -> Result<WatchCursor, Error> {
        let group = &self.clone().with_consistency(Consistency::Linearizable);
        let key = Bytes::copy_from_slice(key);
        if partition::of(&key, partition_depth).is_none() {
            return Ok(WatchCursor(Scope::Keyspace(list::watch_cursor(group, key).await?)));
        }
        let index = group.read(&key).await?.index + 1;
        // Within a partition, only a watch reports the generation.
        let spec = Spec::new(group, key, true, Vec::new());
        let open = |hop, _| Stream::open(group, &spec, Origin::Partition(None), hop);
        let (_, first) = group.handle.shared().ask_any_node(group.deadline(), open).await?;
        let generation = first.cursor.positions().first().map_or(0, |position| position.generation);
        Ok(WatchCursor(Scope::Partition(v1::WatchCursor { index, skip: 0, generation })))
    }
}

/// Whether a call that is safe to repeat may succeed later, without a person's help.
pub fn is_transient(error: &Error) -> bool {
    retry::is_transient(error) || retry::is_misdirected(error)
}

impl Feed {
    /// Waits until [`Feed::take`] may have something new. Cancel safe.
    pub async fn ready(&self) {
        self.inbox.has_news.notified().await;
    }

    /// Takes the writes that have arrived, maybe none.
    ///
    /// # Errors
    /// Refused with `Compacted` if events are missing, or a write has too many. See also [`EventWatch::next`](super::EventWatch::next).
    pub fn take(&mut self) -> Result<Arrived, Error> {
        let mut queue = self.inbox.queue.lock();
        if let Some(error) = &queue.error {
            return Err(error.clone());
        }
        let incomplete =
            queue.incomplete.iter().filter_map(|(shard, events)| Some((*shard, events.first()?)));
        let cursor = incomplete
            .fold(queue.cursor.clone(), |cursor, (shard, first)| cursor.before(shard, first.event.index));
        queue.bytes = 0;
        self.inbox.has_space.notify_one();
        Ok(Arrived { writes: std::mem::take(&mut queue.writes), cursor })
    }

    /// Makes the cursor pass entries without events now, instead of at the next regular progress mark.
    pub fn request_progress(&self) {
        self.inbox.needs_mark.notify_one();
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn bytes_of(event: &Event) -> usize {
    EVENT_BYTES + event.key.len() + event.value.as_ref().map_or(0, Bytes::len)
}

impl Sink for Inbox {
    const RESYNCS: bool = false;

    async fn ready(&self) {
        while self.queue.lock().bytes >= BYTES_MAX {
            self.has_space.notified().await;
        }
    }

    async fn needs_progress_mark(&self) {
        self.needs_mark.notified().await;
    }

    fn resync(&self, _: Resync, _: Response) {}

    fn deliver(&self, response: Response) {
        let queue = &mut *self.queue.lock();
        for (event, flags) in response.events {
            queue.bytes += bytes_of(&event);
            queue.incomplete_bytes += bytes_of(&event);
            queue
                .incomplete
                .entry(response.shard)
                .or_default()
                .push(Marked { event, is_temp: flags.is_temp });
            if !flags.has_more {
                let write = queue.incomplete.remove(&response.shard).unwrap_or_default();
                queue.incomplete_bytes -= write.iter().map(|marked| bytes_of(&marked.event)).sum::<usize>();
                queue.writes.push(write);
            }
        }
        if queue.incomplete_bytes > INCOMPLETE_BYTES_MAX {
            queue.error.get_or_insert(Error::refused(Code::Compacted));
        }
        queue.cursor = response.cursor;
        self.has_news.notify_one();
    }

    fn interrupted(&self, _: &Error) {}
}
