//! A watch on a dedicated stream, which resumes from its cursor after failures. If events are missing, it lists the key
//! and watches from there (list-and-watch). Watches across partitions, watches of whole writes and caches all use it.

use super::position::{Scope, WatchCursor};
use super::registration::Spec;
use super::stream::{Origin, Response, Stream, lost};
use super::{Resync, Start, resync};
use crate::channel::{Address, StreamSlot};
use crate::error::Error;
use crate::group::Group;
use crate::group::map::Shard;
use crate::group::resolver::Lookup;
use crate::retry;
use crate::v1::failure::Reason;
use crate::v1::{self, Code};
use bytes::Bytes;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A stream whose caller takes no events for this long is closed, because it would fill the flow control window of its
/// connection.
const FULL_MAX: Duration = Duration::from_millis(100);
/// After this time, a watch goes through any node instead of looking for a replica.
const DISCOVERY_MAX: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Replicas keep event histories of different lengths, so a watch asks this many nodes before it lists.
const HISTORY_ATTEMPTS: u32 = 3;

/// Receives the responses that a [`StreamReader`] reads.
pub(crate) trait Sink: Send + Sync {
    /// Whether the sink takes the state if events are missing. Otherwise the follower ends with `Compacted`.
    const RESYNCS: bool = true;

    /// Waits until the sink can take another response.
    fn ready(&self) -> impl Future<Output = ()> + Send;

    /// Resolves if the sink should not wait for the next regular progress mark. A new stream begins with one.
    fn needs_progress_mark(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Takes a listing, which replaces all earlier events. The events after the cursor of `mark` follow.
    fn resync(&self, state: Resync, mark: Response);

    fn deliver(&self, response: Response);

    /// An attempt has failed, and another one follows.
    fn interrupted(&self, cause: &Error);
}

pub(crate) struct StreamReader<'a, S> {
    group: Group,
    spec: Spec,
    /// Where the next stream begins.
    start: Start,
    spans_partitions: bool,
    /// The group that has the key; `None` across partitions.
    group_id: Option<u32>,
    sink: &'a S,
    failures: u32,
    /// The number of nodes in a row that no longer had the next events.
    history_misses: u32,
    /// Keeps the connection of the last stream open for the next one.
    _slot: Option<StreamSlot>,
}

impl<'a, S: Sink> StreamReader<'a, S> {
    /// A follower that begins with the state, and gets all events.
    pub fn with_state(group: Group, key: Bytes, sink: &'a S) -> StreamReader<'a, S> {
        let spec = Spec::new(&group, key, false, Vec::new());
        StreamReader::new(group, spec, Start::State, sink)
    }

    pub(super) fn new(group: Group, spec: Spec, start: Start, sink: &'a S) -> StreamReader<'a, S> {
        let spans_partitions = matches!(start, Start::Cursor(WatchCursor(Scope::Keyspace(_))));
        let group_id = (!spec.is_of_keyspace()).then(|| group.id());
        StreamReader {
            group,
            spec,
            start,
            spans_partitions,
            group_id,
            sink,
            failures: 0,
            history_misses: 0,
            _slot: None,
        }
    }

    /// Follows the key until an error that is not transient.
    pub async fn run(mut self) -> Error {
        match self.locate().await {
            Ok(_) => self.follow().await,
            Err(error) => error,
        }
    }

    /// Finds out whether the key is above the partitions. Returns its shard if it is in a partition of a keyspace.
    pub(super) async fn locate(&mut self) -> Result<Option<Shard>, Error> {
        while !self.spans_partitions {
            match self.find_shard().await {
                Err(error) if error.code() == Some(Code::AbovePartition) => self.spans_partitions = true,
                Err(error) => self.back_off(error).await?,
                Ok(shard) => {
                    self.group_id = shard.as_ref().map(Shard::id).or(self.group_id);
                    return Ok(shard);
                }
            }
        }
        Ok(None)
    }

    async fn find_shard(&self) -> Result<Option<Shard>, Error> {
        let Some(shards) = self.group.shards(self.attempt().deadline()) else { return Ok(None) };
        let map = shards.map(Lookup::Cached).await?;
        shards.shard_of(map, &self.spec.key).await.map(Some)
    }

    /// Like [`StreamReader::run`], after [`StreamReader::locate`].
    pub(super) async fn follow(mut self) -> Error {
        loop {
            if let Err(error) = self.read_stream().await
                && let Err(permanent) = self.back_off(error).await
            {
                return permanent;
            }
        }
    }

    /// Waits before the next attempt, or returns the error if there must be none.
    async fn back_off(&mut self, error: Error) -> Result<(), Error> {
        // After a misdirected request, the next attempt shows whether the keyspace is gone with its shard.
        let is_shard_gone = self.spec.is_of_keyspace() && retry::is_misdirected(&error);
        if !retry::may_succeed_later(&error) && !is_shard_gone {
            return Err(error);
        }
        tracing::debug!(%error, "a watch has failed; trying again");
        self.sink.interrupted(&error);
        self.failures = self.failures.saturating_add(1);
        sleep(retry::delay(self.failures)).await;
        Ok(())
    }

    /// The group, with the timeout for this attempt.
    fn attempt(&self) -> Group {
        resync::with_more_time(self.group.clone(), self.failures)
    }

    fn origin(&self) -> Result<Origin, Error> {
        match (&self.start, self.spans_partitions) {
            (Start::Cursor(WatchCursor(Scope::Keyspace(cursor))), _) => Ok(Origin::Keyspace(cursor.clone())),
            (Start::Now | Start::State, true) => Ok(Origin::Keyspace(Bytes::new())),
            (Start::Now | Start::State, false) => Ok(Origin::Partition(None)),
            (Start::Cursor(WatchCursor(Scope::Partition(cursor))), false) => {
                Ok(Origin::Partition(Some(*cursor)))
            }
            (Start::Index(index), false) => {
                Ok(Origin::Partition(Some(v1::WatchCursor { index: *index, ..Default::default() })))
            }
            (Start::Cursor(_) | Start::Index(_), true) => Err(Error::refused_with(
                Code::AbovePartition,
                "this watch spans partitions, whose indexes are not comparable; continue from the cursor of an earlier \
                 watch instead, or watch a key within one partition",
            )),
        }
    }

    /// Reads one stream, until another one is needed.
    async fn read_stream(&mut self) -> Result<(), Error> {
        self.sink.ready().await;
        let origin = self.origin()?;
        self.prefer_replica().await;
        let open = |hop, _| Stream::open(&self.group, &self.spec, origin.clone(), hop);
        let (mut stream, first) =
            self.group.handle.shared().ask_any_node(self.attempt().deadline(), open).await?;
        if matches!(self.start, Start::State) && first.end.is_none() {
            self._slot = Some(stream.close());
            return self.read_state(&first).await;
        }
        if let Some(mark) = mark_before(&origin, &first) {
            self.deliver(mark);
        }
        let result = self.read_responses(&mut stream, first).await;
        self._slot = Some(stream.close());
        result
    }

    /// Prefers a node that has a replica. Any other node gets the events from a replica's event history, which lacks
    /// the largest writes.
    async fn prefer_replica(&self) {
        let Some(id) = self.group_id else { return };
        let shared = self.group.handle.shared();
        if !shared.router.knows_group(id) {
            let _ = timeout(DISCOVERY_MAX, shared.router.discover(&shared.channels, &[id])).await;
        }
        shared.router.prefer_replica(id);
    }

    /// Lists the key. The listing begins after the cursor of `first` was taken, so every change is in it or follows as
    /// an event.
    async fn read_state(&mut self, first: &Response) -> Result<(), Error> {
        let state = resync::read(self.attempt(), &self.spec).await?;
        let mut cursor = first.cursor.clone();
        if let Scope::Partition(position) = &mut cursor.0 {
            // The generation of the stream shows whether the group has been created again since.
            position.index = state.index + 1;
            position.skip = 0;
        }
        self.start = Start::Cursor(cursor.clone());
        self.sink.resync(state, first.mark_at(cursor));
        Ok(())
    }

    async fn read_responses(&mut self, stream: &mut Stream, mut response: Response) -> Result<(), Error> {
        let shared = self.group.handle.shared().clone();
        let address = stream.address.clone();
        let replaced = stream.replaced();
        loop {
            let end = response.end;
            let progress_interval = response.progress_interval;
            if end.is_none() || !response.events.is_empty() {
                self.deliver(response);
            }
            if let Some(end) = end {
                return self.ended(&address, end);
            }
            if timeout(FULL_MAX, self.sink.ready()).await.is_err() {
                return Ok(());
            }
            let silence = async {
                sleep(2 * progress_interval.max(PROGRESS_INTERVAL_MIN)).await;
                shared.channels.after_transfers(&address).await;
            };
            let next = tokio::select! {
                biased;
                () = replaced.cancelled() => return Ok(()),
                next = stream.next() => next,
                () = self.sink.needs_progress_mark() => return Ok(()),
                () = silence => Err(lost(&address)),
            };
            response = next.inspect_err(|_| shared.router.mark_unresponsive(&address))?;
            if response.end.is_none() {
                self.failures = 0;
                self.history_misses = 0;
            }
        }
    }

    fn ended(&mut self, address: &Address, end: v1::WatchEnd) -> Result<(), Error> {
        match end.code() {
            Code::Compacted => {}
            Code::IndexAhead => {
                let message = format!("{} has only reached index {}", self.group, end.latest_index);
                return Err(Error::refused_with(Code::IndexAhead, &message));
            }
            code => return Err(Error::refused(code)),
        }
        self.history_misses += 1;
        if self.history_misses < HISTORY_ATTEMPTS {
            self.group.handle.shared().router.mark_unresponsive(address);
        } else if S::RESYNCS {
            self.history_misses = 0;
            self.start = Start::State;
        } else {
            return Err(Error::refused(Code::Compacted));
        }
        Err(Error::did_not_happen(Reason::Unspecified, "the event history no longer has the next events"))
    }

    fn deliver(&mut self, response: Response) {
        self.start = Start::Cursor(response.cursor.clone());
        self.sink.deliver(response);
    }
}

/// A progress mark for the position before the events of the first response. Within a partition that response may have
/// events, and a caller that stops among them needs this position.
fn mark_before(origin: &Origin, first: &Response) -> Option<Response> {
    let (Origin::Partition(start), Scope::Partition(after)) = (origin, &first.cursor.0) else { return None };
    let (event, _) = first.events.first()?;
    let start = start.unwrap_or(v1::WatchCursor { index: event.index, ..Default::default() });
    let before = v1::WatchCursor { generation: after.generation, ..start };
    Some(first.mark_at(WatchCursor(Scope::Partition(before))))
}
