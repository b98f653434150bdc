//! Watches that return whole writes.

use super::position::WatchCursor;
use super::stream::Flags;
use super::{Change, Event, EventWatch, EventWatchBuilder, Resync, Start};
use crate::error::Error;
use crate::group::Group;
use futures::Stream;
use rustc_hash::FxHashMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The events at or below a watched key that the store has applied in one step: those of a put, a batch, a transaction or a
/// rollback. Concurrent calls may share a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Write {
    /// Raft index of the step. Indexes of different partitions are not comparable.
    pub index: u64,
    /// The changes of values and directories, in order.
    pub events: Vec<Event>,
    /// The changes of locks and their queues, in order.
    pub lock_events: Vec<Event>,
}

/// An item of a [`WriteWatch`].
#[derive(Clone, Debug, PartialEq)]
pub enum Update {
    /// Keys have changed.
    Write(Write),
    /// The current state, which replaces everything before it. It is the first item of [`Group::watch_writes`], but not of
    /// [`Group::watch_writes_after`]. Either watch returns it whenever the store no longer has the next events.
    ///
    /// The state may already contain some changes of the writes that follow it, so applying a write must be idempotent.
    Resynced(Resync),
}

/// Returns every write at or below a key, also as a `futures::Stream`. Dropping it ends the watch.
pub struct WriteWatch {
    events: EventWatch,
    assembler: Assembler,
    /// The last position at which no write was incomplete.
    safe_cursor: Option<WatchCursor>,
}

impl Group {
    /// Returns the state of a key and everything below it, and then each later write as a whole. The key need not exist, and
    /// may be [above the partitions](crate#keys-above-the-partitions);
    /// the writes of one partition arrive in order.
    ///
    /// ```no_run
    /// # async fn example(config: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// use dtkv_client::Update;
    ///
    /// let mut watch = config.watch_writes("app");
    /// loop {
    ///     match watch.next().await? {
    ///         Update::Resynced(state) => println!("{} keys exist", state.nodes.len()),
    ///         Update::Write(write) => println!("{} keys have changed", write.events.len()),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch_writes(&self, key: impl AsRef<[u8]>) -> WriteWatch {
        WriteWatch::new(self.watch_events(key).with_state(), None)
    }

    /// Like [`Group::watch_writes`], but continues at the [cursor](WriteWatch::cursor) of an earlier watch of the same key.
    pub fn watch_writes_after(&self, key: impl AsRef<[u8]>, cursor: &WatchCursor) -> WriteWatch {
        let builder = EventWatchBuilder { start: Start::Cursor(cursor.clone()), ..self.watch_events(key) };
        WriteWatch::new(builder, Some(cursor.clone()))
    }
}

impl WriteWatch {
    fn new(builder: EventWatchBuilder, safe_cursor: Option<WatchCursor>) -> WriteWatch {
        WriteWatch { events: builder.marking_writes().start(), assembler: Assembler::default(), safe_cursor }
    }

    /// Waits for the next update. Cancel safe: dropping this call loses nothing.
    ///
    /// # Errors
    /// See [`EventWatch::next`].
    pub async fn next(&mut self) -> Result<Update, Error> {
        poll_fn(|context| self.poll_update(context)).await
    }

    /// Returns the position after the last update; `None` before the first state. Save it with your results, and pass it to
    /// [`Group::watch_writes_after`]. No write is skipped then. A few may repeat if the key is
    /// [above the partitions](crate#keys-above-the-partitions).
    pub fn cursor(&self) -> Option<WatchCursor> {
        if !self.assembler.is_empty() {
            return self.safe_cursor.clone();
        }
        self.events.0.inbox.cursor().or_else(|| self.safe_cursor.clone())
    }

    /// See [`EventWatch::missing_shards`].
    pub fn missing_shards(&self) -> tokio::sync::watch::Receiver<Vec<u32>> {
        self.events.missing_shards()
    }

    fn poll_update(&mut self, context: &Context<'_>) -> Poll<Result<Update, Error>> {
        loop {
            let update = match ready!(self.events.0.poll(context))? {
                Change::Resynced(state) => {
                    self.assembler = Assembler::default();
                    Update::Resynced(state)
                }
                Change::Event(event) => {
                    let (shard, flags) = self.events.0.inbox.last_flags();
                    let Some(write) = self.assembler.push(shard, event, flags) else { continue };
                    Update::Write(write)
                }
            };
            self.safe_cursor = self.cursor();
            return Poll::Ready(Ok(update));
        }
    }
}

/// The stream ends after the first error.
impl Stream for WriteWatch {
    type Item = Result<Update, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.events.0.is_over() {
            return Poll::Ready(None);
        }
        self.poll_update(context).map(Some)
    }
}

/// Collects events until their write is complete. The writes of several shards can arrive interleaved.
#[derive(Default)]
pub(crate) struct Assembler {
    incomplete: FxHashMap<u32, Write>,
}

impl Assembler {
    /// Returns the write if this event completes it.
    pub fn push(&mut self, shard: u32, event: Event, flags: Flags) -> Option<Write> {
        let write = self.incomplete.entry(shard).or_default();
        write.index = event.index;
        if flags.is_lock {
            write.lock_events.push(event);
        } else {
            write.events.push(event);
        }
        if flags.has_more { None } else { self.incomplete.remove(&shard) }
    }

    /// The index of the write of which this shard has sent only a part.
    pub fn incomplete_index(&self, shard: u32) -> Option<u64> {
        self.incomplete.get(&shard).map(|write| write.index)
    }

    fn is_empty(&self) -> bool {
        self.incomplete.is_empty()
    }
}
