//! Event watches across the partitions of a keyspace. Each has a stream of its own, from any node, which merges the shards.

use super::inbox::EventInbox;
use super::registration::Spec;
use super::{Change, Event, EventKind, Start, resync};
use crate::channel::{Address, call_error};
use crate::error::Error;
use crate::group::Group;
use crate::group::resolver::Lookup;
use crate::keyspace::cursor::Cursor;
use crate::retry;
use crate::route::Way;
use crate::v1::failure::Reason;
use crate::v1::{self, Code, WatchKeyspaceRequest, WatchKeyspaceResponse};
use bytes::Bytes;
use dtkv_contract::metadata::{MISSING_SHARDS, MISSING_SHARDS_ALLOW};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Streaming;
use tonic::metadata::MetadataValue;

/// A stream whose caller takes no events for so long is closed, because it would fill the window of its connection.
const FULL_MAX: Duration = Duration::from_millis(100);

/// The position after a response, and the shard of its events.
pub(crate) struct Mark {
    cursor: Bytes,
    shard: u32,
}

/// The position of the caller, who is behind the stream by the changes in the inbox.
#[derive(Default)]
pub(crate) struct Marks {
    /// After the last response that the caller has taken completely.
    passed: Option<Bytes>,
    /// The indexes of the events that it has taken from the next one.
    taken: Vec<u64>,
    /// The responses in the inbox, each with the number of its changes.
    ahead: VecDeque<(usize, Mark)>,
}

impl Marks {
    pub fn push(&mut self, changes: usize, mark: Mark) {
        match (changes, self.ahead.back_mut()) {
            (0, None) => self.passed = Some(mark.cursor),
            (0, Some((_, last))) => last.cursor = mark.cursor,
            _ => self.ahead.push_back((changes, mark)),
        }
    }

    pub fn take(&mut self, change: &Change) {
        match (change, self.ahead.front()) {
            (Change::Event(event), Some((changes, _))) if self.taken.len() + 1 < *changes => {
                self.taken.push(event.index)
            }
            _ => {
                self.taken.clear();
                self.passed = self.ahead.pop_front().map(|(_, mark)| mark.cursor);
            }
        }
    }

    pub fn cursor(&self) -> Option<Bytes> {
        let passed = self.passed.as_ref()?;
        let (Some((_, next)), Some(mut cursor)) = (self.ahead.front(), Cursor::read(passed)) else {
            return Some(passed.clone());
        };
        self.taken.iter().for_each(|index| cursor.pass(next.shard, *index));
        Some(cursor.to_bytes())
    }
}

/// Starts an event watch on a keyspace. Within one partition it becomes a watch on that shard.
pub(super) fn start(group: Group, spec: Spec, start: Start, inbox: Arc<EventInbox>) {
    let (runtime, closed) = (group.handle.shared().runtime.clone(), inbox.closed.clone());
    let watch = Watch { group, spec, start, inbox, failures: 0 };
    runtime.spawn(async move { closed.run_until_cancelled(watch.run()).await });
}

struct Watch {
    group: Group,
    spec: Spec,
    /// Where the next stream begins.
    start: Start,
    inbox: Arc<EventInbox>,
    failures: u32,
}

/// A stream with its node and its first response.
type Opened = (Address, Streaming<WatchKeyspaceResponse>, WatchKeyspaceResponse);

impl Watch {
    async fn run(mut self) {
        let mut is_wide = matches!(self.start, Start::Cursor(_));
        loop {
            let outcome =
                if is_wide { self.follow().await.map(|()| false) } else { self.hand_to_shard().await };
            match outcome {
                Ok(true) => return,
                Ok(false) => is_wide = true,
                // The next attempt shows whether the keyspace is gone with its shard.
                Err(error) if retry::may_pass(&error) || retry::is_misdirected(&error) => {
                    tracing::debug!(%error, "a watch on a keyspace has failed; trying again");
                    self.failures = self.failures.saturating_add(1);
                    sleep(retry::delay(self.failures)).await;
                }
                Err(error) => return self.inbox.fail(error),
            }
        }
    }

    /// The group, with the timeout for this attempt.
    fn attempt(&self) -> Group {
        resync::with_more_time(self.group.clone(), self.failures)
    }

    /// False if the key is above the partitions.
    async fn hand_to_shard(&self) -> Result<bool, Error> {
        let Some(shards) = self.group.shards(self.attempt().deadline()) else { return Ok(false) };
        match (shards.shard_of(shards.map(Lookup::Cached).await?, &self.spec.key).await, &self.start) {
            (Ok(shard), start) => {
                let spec = Spec { group: shard.id(), stamp: shard.stamp_value(), ..self.spec.clone() };
                self.group.watcher().watch_events(spec, start.clone(), self.inbox.clone());
                Ok(true)
            }
            (Err(error), _) if error.code() != Some(Code::AbovePartition) => Err(error),
            (Err(_), Start::Index(_)) => Err(Error::refused_with(
                Code::AbovePartition,
                "this watch spans partitions, whose indexes are not comparable; continue from the cursor of an earlier \
                 watch instead, or watch a key within one partition",
            )),
            (Err(_), _) => Ok(false),
        }
    }

    /// Reads one stream, until another one is needed.
    async fn follow(&mut self) -> Result<(), Error> {
        self.inbox.room().await;
        let shared = self.group.handle.shared().clone();
        let (address, mut stream, mut response) =
            shared.ask_any_node(self.attempt().deadline(), |way, _| self.open(way)).await?;
        if matches!(self.start, Start::State) && response.end.is_none() {
            drop(stream);
            // Read after the cursor was taken, so every change is in the state or follows as an event.
            let (_, state) = resync::read(self.attempt(), &self.spec).await?;
            self.deliver(vec![state], &response);
            return Ok(());
        }
        let replaced = shared.channels.get(&address)?.replaced;
        loop {
            if response.end.is_none() || !response.events.is_empty() {
                let changes = response.events.iter().filter_map(|event| change(event, self.spec.keys_only));
                self.deliver(changes.collect(), &response);
            }
            if let Some(end) = response.end {
                return self.ended(end.code());
            }
            if timeout(FULL_MAX, self.inbox.room()).await.is_err() {
                return Ok(());
            }
            let patience = Duration::from_millis(2 * u64::from(response.progress_interval_ms.max(100)));
            let silence = async {
                sleep(patience).await;
                shared.channels.after_transfers(&address).await;
            };
            let answer = async {
                tokio::select! {
                    biased;
                    next = next(&address, &mut stream) => next,
                    () = silence => Err(lost(&address)),
                }
            };
            let Some(next) = replaced.run_until_cancelled(answer).await else { return Ok(()) };
            response = next.inspect_err(|_| shared.router.pass_over(&address))?;
            self.failures = 0;
        }
    }

    fn ended(&mut self, code: Code) -> Result<(), Error> {
        if code != Code::Compacted {
            return Err(Error::refused(code));
        }
        self.start = Start::State;
        Err(Error::did_not_happen(Reason::Unspecified, "events are missing"))
    }

    fn deliver(&mut self, changes: Vec<Change>, response: &WatchKeyspaceResponse) {
        let cursor = Bytes::copy_from_slice(&response.cursor);
        self.start = Start::Cursor(cursor.clone());
        if *self.inbox.missing.borrow() != response.missing_shards {
            self.inbox.missing.send_replace(response.missing_shards.clone());
        }
        self.inbox.put_all(changes, Mark { cursor, shard: response.shard });
    }

    async fn open(&self, way: Way) -> Result<Opened, Error> {
        let Spec { key, keys_only, kinds, .. } = self.spec.clone();
        let cursor = if let Start::Cursor(cursor) = &self.start { cursor.clone() } else { Bytes::new() };
        let mut request = way.request(WatchKeyspaceRequest { keys: vec![key], cursor, keys_only, kinds });
        if let Some((name, value)) = self.group.keyspace_metadata()? {
            request.metadata_mut().insert(name, value);
        }
        request.metadata_mut().insert(MISSING_SHARDS, MetadataValue::from_static(MISSING_SHARDS_ALLOW));
        let opened = self.group.handle.shared().channels.kv(&way.address)?.watch_keyspace(request).await;
        let mut stream = opened.map_err(|status| call_error(&way.address, &status))?.into_inner();
        let first = next(&way.address, &mut stream).await?;
        Ok((way.address, stream, first))
    }
}

async fn next(
    address: &str,
    stream: &mut Streaming<WatchKeyspaceResponse>,
) -> Result<WatchKeyspaceResponse, Error> {
    stream
        .message()
        .await
        .map_err(|status| call_error(address, &status).of_read())?
        .ok_or_else(|| lost(address))
}

fn lost(address: &str) -> Error {
    Error::did_not_happen(Reason::Unspecified, format!("{address} closed the stream or stopped responding"))
}

/// Copies key and value, so that a change does not keep a whole response in memory.
fn change(event: &v1::WatchedEvent, keys_only: bool) -> Option<Change> {
    let kinds = [EventKind::Put, EventKind::Remove, EventKind::Expire, EventKind::Mkdir];
    let kind = kinds.into_iter().find(|kind| event.kind() == (*kind).into())?;
    let v1::WatchedEvent { dir, index, time_ms, prev_index, ref key, ref value, .. } = *event;
    let key = Bytes::copy_from_slice(key);
    let value = (kind == EventKind::Put && !keys_only).then(|| Bytes::copy_from_slice(value));
    Some(Change::Event(Event { kind, key, value, dir, index, time_ms, prev_index }))
}
