//! Collects the changes of a directory while its pages are read.

use crate::overlay::Overlay;
use crate::{Error, Source, Torn, Writes};
use bytes::Bytes;
use dtkv_contract::keyspace::cursor::{Cursor, Position};
use dtkv_contract::v1;
use futures::StreamExt;
use futures::stream::BoxStream;
use prost::Message;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// Catching up alternates between a new watch and the open one, each for this time. It doubles for the sake of narrow
/// links.
const WAIT_MIN: Duration = Duration::from_millis(100);
/// A watch that has not advanced in this time has stalled.
const WAIT_MAX: Duration = Duration::from_secs(20);

pub struct Tracker<'a, S: Source> {
    source: &'a S,
    key: Bytes,
    /// The overlay has all changes between the start and this position.
    cursor: Cursor,
    overlay: Overlay,
    watch: Option<BoxStream<'a, Result<Writes, Error<S::Error>>>>,
}

/// The position after an index of one partition.
pub fn cursor_after(index: u64) -> Cursor {
    Cursor { positions: vec![Position { index: index + 1, ..Position::default() }] }
}

/// The position of the first page of a directory above the partitions.
pub fn cursor_of(page: Option<&v1::ListResponse>) -> Result<Cursor, Torn> {
    page.and_then(|page| Cursor::read(&page.watch_cursor)).ok_or(Torn::Gap)
}

/// The present position of all shards, for a directory above the partitions.
async fn cursor_of_shards<S: Source>(source: &S, key: &Bytes) -> Result<Cursor, Error<S::Error>> {
    let request = v1::ListRequest { key: key.clone(), limit: 1, keys_only: true, ..Default::default() };
    let page = source.list(request).await.map_err(Error::Source)?;
    Ok(cursor_of(page.as_ref())?)
}

/// The number of log entries, in all shards, between a cursor and a goal. Either may be from before a split.
fn lag(cursor: &Cursor, goal: &Cursor) -> u64 {
    let mut lag: u64 = 0;
    for own in &cursor.positions {
        let next = own.index + u64::from(own.skip > 0);
        for wanted in goal.positions.iter().filter(|wanted| wanted.overlaps(own)) {
            lag = lag.saturating_add(wanted.index.saturating_sub(next));
        }
    }
    lag
}

/// Reads the writes up to a goal with a new watch. Returns `None` if that watch fails, or the writes are too many.
async fn replay<S: Source>(source: &S, key: Bytes, from: Cursor, goal: &Cursor) -> Option<Writes> {
    let mut watch = source.watch(key, from.clone());
    let mut all = Writes { events: Vec::new(), cursor: from };
    let mut bytes_left = S::OVERLAY_BYTES_MAX;
    while lag(&all.cursor, goal) > 0 {
        let writes = watch.next().await?.ok()?;
        let bytes: usize = writes.events.iter().map(|event| size_of_val(event) + event.encoded_len()).sum();
        bytes_left = bytes_left.checked_sub(bytes)?;
        all.events.extend(writes.events);
        all.cursor = writes.cursor;
    }
    Some(all)
}

impl<'a, S: Source> Tracker<'a, S> {
    pub fn new(source: &'a S, key: Bytes, start: Cursor) -> Tracker<'a, S> {
        let overlay = Overlay::new(key.clone(), source.partition_depth());
        Tracker { source, key, cursor: start, overlay, watch: None }
    }

    /// Begins at the present.
    pub async fn from_now(source: &'a S, key: Bytes) -> Result<Tracker<'a, S>, Error<S::Error>> {
        let start = if source.spans_partitions(&key) {
            cursor_of_shards(source, &key).await?
        } else {
            cursor_after(source.get(&key).await.map_err(Error::Source)?.0)
        };
        Ok(Tracker::new(source, key, start))
    }

    /// Takes events while it waits for a read, because the event history may be shorter than the scan.
    pub async fn during<T>(
        &mut self,
        read: impl Future<Output = Result<T, S::Error>>,
    ) -> Result<T, Error<S::Error>> {
        let mut read = pin!(read);
        loop {
            let writes = tokio::select! {
                biased;
                result = &mut read => return result.map_err(Error::Source),
                writes = self.next_writes() => writes,
            };
            match writes {
                Ok(writes) => self.record(writes)?,
                // The failure matters only if keys have changed, and `finish` finds that out.
                Err(_) => {
                    self.watch = None;
                    return read.await.map_err(Error::Source);
                }
            }
        }
    }

    /// Returns the changes up to a moment after all earlier reads.
    pub async fn finish(mut self) -> Result<Overlay, Error<S::Error>> {
        let goal = Tracker::read_goal(self.source, &self.key).await?;
        let mut wait = WAIT_MIN;
        while let lag_before @ 1.. = lag(&self.cursor, &goal) {
            // A new watch reports its progress at once, and an idle one only every few seconds. But the open one must
            // stay: writes to other keys may have pushed its cursor out of the event history.
            let shortcut = replay(self.source, self.key.clone(), self.cursor.clone(), &goal);
            if let Ok(Some(writes)) = timeout(wait, shortcut).await {
                self.record(writes)?;
                break;
            }
            match timeout(wait, self.catch_up(&goal)).await {
                Ok(result) => result?,
                Err(_) if wait == WAIT_MAX && lag(&self.cursor, &goal) == lag_before => {
                    return Err(Torn::Stalled.into());
                }
                Err(_) => wait = WAIT_MAX.min(2 * wait),
            }
        }
        Ok(self.overlay)
    }

    /// A position after every committed change of the key.
    async fn read_goal(source: &S, key: &Bytes) -> Result<Cursor, Error<S::Error>> {
        if source.spans_partitions(key) {
            return cursor_of_shards(source, key).await;
        }
        // The index of a directory changes with everything below it, so an unchanged one needs no watch.
        let (index, node) = source.get(key).await.map_err(Error::Source)?;
        Ok(cursor_after(node.map_or(index, |node| node.update_index)))
    }

    async fn catch_up(&mut self, goal: &Cursor) -> Result<(), Error<S::Error>> {
        while lag(&self.cursor, goal) > 0 {
            let writes = self.next_writes().await?;
            self.record(writes)?;
        }
        Ok(())
    }

    async fn next_writes(&mut self) -> Result<Writes, Error<S::Error>> {
        let watch =
            self.watch.get_or_insert_with(|| self.source.watch(self.key.clone(), self.cursor.clone()));
        watch.next().await.unwrap_or(Err(Torn::Gap.into()))
    }

    fn record(&mut self, writes: Writes) -> Result<(), Torn> {
        for event in &writes.events {
            self.overlay.record(event)?;
        }
        if self.overlay.bytes() > S::OVERLAY_BYTES_MAX {
            return Err(Torn::TooManyChanges(S::OVERLAY_BYTES_MAX));
        }
        self.cursor = writes.cursor;
        Ok(())
    }
}
