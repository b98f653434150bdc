//! Bounded buffers between the watch task and the callers.

use super::cursor::Cursor;
use super::marks::{Mark, Marks};
use super::position::WatchCursor;
use super::stream::{Flags, Response};
use super::stream_reader::Sink;
use super::task::Command;
use super::{Change, Resync, State};
use crate::error::Error;
use crate::group::Group;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// Maximum number of changes in the buffer of one watch.
const CHANGES_MAX: usize = 4096;
/// Maximum size of these changes.
const BYTES_MAX: usize = 1 << 20;

/// The buffer of one watch.
pub(crate) trait Inbox {
    /// A state or a change.
    type Item;

    fn id(&self) -> u64;

    /// The caller has dropped the watch.
    fn close(&self) {}

    /// Takes the next item.
    fn poll(&self, context: &Context<'_>) -> Poll<Result<Self::Item, Error>>;
}

/// A caller's end of a watch; dropping it ends the watch.
pub(crate) struct Subscription<I: Inbox> {
    pub group: Group,
    pub inbox: Arc<I>,
    is_over: bool,
}

impl<I: Inbox> Subscription<I> {
    pub fn new(group: Group, inbox: Arc<I>) -> Subscription<I> {
        Subscription { group, inbox, is_over: false }
    }

    /// Polls the watch as a stream, which ends after the first error.
    pub fn poll_next(&mut self, context: &Context<'_>) -> Poll<Option<Result<I::Item, Error>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        self.poll(context).map(Some)
    }

    pub fn poll(&mut self, context: &Context<'_>) -> Poll<Result<I::Item, Error>> {
        let next = self.inbox.poll(context);
        self.is_over = matches!(next, Poll::Ready(Err(_)));
        next
    }

    /// Whether a poll has returned an error.
    pub fn is_over(&self) -> bool {
        self.is_over
    }
}

impl<I: Inbox> Drop for Subscription<I> {
    fn drop(&mut self) {
        self.inbox.close();
        self.group.watcher().forget(self.inbox.id());
    }
}

/// Buffers the latest state.
pub(crate) struct StateInbox {
    pub id: u64,
    state: Mutex<Latest>,
    waker: AtomicWaker,
}

struct Latest {
    known: Option<u64>,
    next: Option<State>,
    error: Option<Error>,
}

impl StateInbox {
    pub fn new(id: u64, known: Option<u64>) -> StateInbox {
        let state = Mutex::new(Latest { known, next: None, error: None });
        StateInbox { id, state, waker: AtomicWaker::new() }
    }

    /// Index of the last state that was put in or given by the caller.
    pub fn known(&self) -> Option<u64> {
        self.state.lock().known
    }

    /// Replaces the buffered state with a newer one.
    pub fn put(&self, state: &State) {
        let mut latest = self.state.lock();
        if latest.known.is_some_and(|known| state.index <= known) {
            return;
        }
        latest.known = Some(state.index);
        latest.next = Some(state.clone());
        drop(latest);
        self.waker.wake();
    }

    /// Accepts lower indexes, because the group was destroyed and created again.
    pub fn forget(&self) {
        self.state.lock().known = None;
    }

    pub fn fail(&self, error: Error) {
        self.state.lock().error = Some(error);
        self.waker.wake();
    }
}

impl Inbox for StateInbox {
    type Item = State;

    fn id(&self) -> u64 {
        self.id
    }

    fn poll(&self, context: &Context<'_>) -> Poll<Result<State, Error>> {
        self.waker.register(context.waker());
        let mut latest = self.state.lock();
        match (latest.next.take(), &latest.error) {
            (Some(state), _) => Poll::Ready(Ok(state)),
            (None, Some(error)) => Poll::Ready(Err(error.clone())),
            (None, None) => Poll::Pending,
        }
    }
}

/// Buffers changes in order.
pub(crate) struct EventInbox {
    pub id: u64,
    queue: Mutex<Queue>,
    waker: AtomicWaker,
    commands: UnboundedSender<Command>,
    pub closed: CancellationToken,
    /// For a watch with a stream of its own: signals that the caller has freed capacity.
    capacity: Notify,
    /// For a watch with a stream of its own: the shards whose events are held up.
    pub missing: watch::Sender<Vec<u32>>,
}

#[derive(Default)]
struct Queue {
    changes: VecDeque<Change>,
    bytes: usize,
    /// The position to resume from, while the watch is paused because the buffer is full.
    paused: Option<Cursor>,
    last_taken: Option<u64>,
    begun: Option<u64>,
    /// The watch joined a registration at this index and ignores earlier changes.
    joined_at: u64,
    error: Option<Error>,
    /// Only for a watch with a stream of its own.
    marks: Option<Box<Marks>>,
}

impl Queue {
    fn has_capacity(&self) -> bool {
        self.changes.len() <= CHANGES_MAX / 2 && self.bytes <= BYTES_MAX / 2
    }
}

fn bytes(change: &Change) -> usize {
    match change {
        Change::Event(event) => event.key.len() + event.value.as_ref().map_or(0, |value| value.len()),
        Change::Resynced(_) => 0,
    }
}

impl EventInbox {
    pub fn new(id: u64, commands: UnboundedSender<Command>) -> EventInbox {
        EventInbox {
            id,
            queue: Mutex::default(),
            waker: AtomicWaker::new(),
            commands,
            closed: CancellationToken::new(),
            capacity: Notify::new(),
            missing: watch::Sender::default(),
        }
    }

    /// Appends the changes of one response from a stream of its own.
    fn put_all(&self, changes: Vec<Change>, mark: Mark, missing_shards: Vec<u32>) {
        if *self.missing.borrow() != missing_shards {
            self.missing.send_replace(missing_shards);
        }
        let mut queue = self.queue.lock();
        queue.marks.get_or_insert_default().push(mark);
        queue.bytes += changes.iter().map(bytes).sum::<usize>();
        queue.changes.extend(changes);
        drop(queue);
        self.begun(0);
    }

    pub fn cursor(&self) -> Option<WatchCursor> {
        self.queue.lock().marks.as_ref()?.cursor()
    }

    /// The shard and the flags of the last change that the caller has taken.
    pub fn last_flags(&self) -> (u32, Flags) {
        self.queue.lock().marks.as_ref().map(|marks| marks.last).unwrap_or_default()
    }

    /// Appends a change. Returns false if the buffer is full: the watch then pauses, and later resumes from `cursor`.
    pub fn put(&self, change: &Change, cursor: Cursor) -> bool {
        let mut queue = self.queue.lock();
        match change {
            Change::Event(event) if event.index <= queue.joined_at => return true,
            Change::Event(_) => {}
            // The group may have been created again, with lower indexes.
            Change::Resynced(_) => queue.joined_at = 0,
        }
        if queue.changes.len() >= CHANGES_MAX || queue.bytes >= BYTES_MAX {
            queue.paused = Some(cursor);
            return false;
        }
        // The first change wakes the caller, who then takes the others without waiting.
        let is_first = queue.changes.is_empty();
        queue.bytes += bytes(change);
        queue.changes.push_back(change.clone());
        drop(queue);
        if is_first {
            self.waker.wake();
        }
        true
    }

    pub fn fail(&self, error: Error) {
        self.queue.lock().error = Some(error);
        self.waker.wake();
    }

    /// A node has registered the watch, and sends every change after this index.
    pub fn begun(&self, index: u64) {
        self.queue.lock().begun.get_or_insert(index);
        self.waker.wake();
    }

    /// The watch joins an existing registration, which has received every change up to this index.
    pub fn join(&self, index: u64) {
        self.queue.lock().joined_at = index;
        self.begun(index);
    }

    pub fn poll_begun(&self, context: &Context<'_>) -> Poll<Result<u64, Error>> {
        self.waker.register(context.waker());
        let queue = self.queue.lock();
        match (queue.begun, &queue.error) {
            (Some(index), _) => Poll::Ready(Ok(index)),
            (None, Some(error)) => Poll::Ready(Err(error.clone())),
            (None, None) => Poll::Pending,
        }
    }

    pub fn resume_index(&self) -> Option<u64> {
        self.queue.lock().last_taken
    }
}

impl Sink for EventInbox {
    async fn ready(&self) {
        while !self.queue.lock().has_capacity() {
            self.capacity.notified().await;
        }
    }

    fn resync(&self, state: Resync, mark: Response) {
        let Response { cursor, shard, missing_shards, .. } = mark;
        let mark = Mark { cursor, shard, flags: vec![Flags::default()] };
        self.put_all(vec![Change::Resynced(state)], mark, missing_shards);
    }

    fn deliver(&self, response: Response) {
        let Response { events, cursor, shard, missing_shards, .. } = response;
        let (changes, flags) = events.into_iter().map(|(event, flags)| (Change::Event(event), flags)).unzip();
        self.put_all(changes, Mark { cursor, shard, flags }, missing_shards);
    }

    fn interrupted(&self, _: &Error) {}
}

impl Inbox for EventInbox {
    type Item = Change;

    fn close(&self) {
        self.closed.cancel();
    }

    fn id(&self) -> u64 {
        self.id
    }

    fn poll(&self, context: &Context<'_>) -> Poll<Result<Change, Error>> {
        self.waker.register(context.waker());
        let mut queue = self.queue.lock();
        let next = queue.changes.pop_front();
        if let Some(change) = &next {
            queue.bytes -= bytes(change);
            match (&mut queue.marks, change) {
                (Some(marks), _) => marks.take(change),
                (None, Change::Event(event)) => queue.last_taken = Some(event.index),
                (None, Change::Resynced(resync)) => queue.last_taken = Some(resync.index + 1),
            }
        }
        if queue.marks.is_some() && queue.has_capacity() {
            self.capacity.notify_one();
        }
        if queue.has_capacity()
            && let Some(cursor) = queue.paused.take()
        {
            // The task may have ended with the client.
            let _ = self.commands.send(Command::Resume { inbox: self.id, cursor });
        }
        match (next, &queue.error) {
            (Some(change), _) => Poll::Ready(Ok(change)),
            (None, Some(error)) => Poll::Ready(Err(error.clone())),
            (None, None) => Poll::Pending,
        }
    }
}
