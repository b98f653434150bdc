//! Watches: notifications of changes.
//!
//! All watches of a client on the same node share a stream, and identical watches share a registration. Followers are
//! preferred, to leave the leaders for writes. If a stream, node or leader fails, or a node sends nothing for two
//! progress intervals, its watches resume on another replica, and return when the node has recovered.
//!
//! The shared stream neither spans partitions nor marks the end of a write. A watch that needs one of these gets a stream of
//! its own from any node; see [`stream_reader`].

mod cursor;
pub mod feed;
mod inbox;
mod links;
mod marks;
mod order;
mod position;
mod registration;
mod relayed;
mod resync;
mod search;
mod stream;
mod stream_reader;
mod task;
mod writes;

pub use position::WatchCursor;
#[cfg(test)]
pub(crate) use stream::Flags;
pub(crate) use stream::Response;
pub(crate) use stream_reader::{Sink, StreamReader};
pub(crate) use writes::Assembler;
pub use writes::{Update, Write, WriteWatch};

use crate::answer::Node;
use crate::error::Error;
use crate::group::Group;
use crate::limits::check_key_or_root;
use crate::v1;
use bytes::Bytes;
use futures::Stream;
use inbox::{EventInbox, Inbox, StateInbox, Subscription};
use position::Scope;
use registration::Spec;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
pub(crate) use task::Watcher;

/// Content of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The key does not exist.
    NotExists,
    /// A value; empty in keys-only watches.
    Value(Bytes),
    /// A directory or a lock.
    Directory,
}

/// State of a watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// Update index of the node; for a directory, it grows with each change below it. If the key does not exist, the
    /// index of the nearest existing directory above it, which is not lower than that of the removal.
    pub index: u64,
    /// Content of the key.
    pub presence: Presence,
}

impl State {
    /// Returns the value; `None` if the key does not exist or is not a value.
    pub fn value(&self) -> Option<&Bytes> {
        match &self.presence {
            Presence::Value(value) => Some(value),
            _ => None,
        }
    }

    /// Returns whether the key exists.
    pub fn exists(&self) -> bool {
        self.presence != Presence::NotExists
    }
}

/// Kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// A value was created or overwritten.
    Put,
    /// A node was removed.
    Remove,
    /// A node expired, or a directory above it did.
    Expire,
    /// A directory or a lock was created.
    Mkdir,
}

impl From<EventKind> for v1::EventKind {
    fn from(kind: EventKind) -> v1::EventKind {
        match kind {
            EventKind::Put => v1::EventKind::EventPut,
            EventKind::Remove => v1::EventKind::EventRemove,
            EventKind::Expire => v1::EventKind::EventExpire,
            EventKind::Mkdir => v1::EventKind::EventMkdir,
        }
    }
}

/// A change of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Kind of the change.
    pub kind: EventKind,
    /// Key of the node.
    pub key: Bytes,
    /// Puts: the new value; `None` in keys-only watches.
    pub value: Option<Bytes>,
    /// Whether the node is, or was, a directory.
    pub dir: bool,
    /// Raft index of the change. Several events can share it, but for one key only those of the same call.
    pub index: u64,
    /// Leader's wall clock when it accepted the operation, in ms since the Unix epoch.
    pub time_ms: u64,
    /// Update index of the node before the change; 0 if it did not exist.
    pub prev_index: u64,
}

/// An item of an [`EventWatch`].
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// A node changed.
    Event(Event),
    /// Events are missing, because the history of the store does not reach back far enough or the group was destroyed
    /// and created again. This is the current state instead; the events after it are complete.
    Resynced(Resync),
}

/// The current state of a watched key and everything below it.
#[derive(Clone, Debug, PartialEq)]
pub struct Resync {
    /// All changes after this index follow as events. `nodes` can already include some of them. It is 0 across the
    /// partitions of a keyspace.
    pub index: u64,
    /// The node and everything below it. Other nodes do not exist.
    pub nodes: Vec<Node>,
}

/// Options of a [`StateWatch`].
#[derive(Clone, Copy, Debug, Default)]
pub struct StateWatchOptions {
    /// Omit values.
    pub keys_only: bool,
    /// Return only states with a higher index than this. It must be an index that the group has returned. With `None`,
    /// the watch returns the current state at once.
    pub known_index: Option<u64>,
}

/// Returns the latest state of a key after each change, also as a `futures::Stream`. Dropping it ends the watch.
pub struct StateWatch(Subscription<StateInbox>);

/// Returns every change at or below a key, also as a `futures::Stream`. Dropping it ends the watch.
pub struct EventWatch(Subscription<EventInbox>);

/// Sets the options of an [`EventWatch`] and starts it. Created by [`Group::watch_events`].
#[derive(Clone, Debug)]
#[must_use = "nothing is watched before start()"]
pub struct EventWatchBuilder {
    group: Group,
    key: Bytes,
    start: Start,
    keys_only: bool,
    kinds: Vec<EventKind>,
    marks_writes: bool,
}

/// Where an event watch begins.
#[derive(Clone, Debug)]
pub(crate) enum Start {
    Now,
    Index(u64),
    Cursor(WatchCursor),
    /// With the current state.
    State,
}

impl Group {
    /// Watches the state of a key, which need not exist. A directory changes with everything below it. The empty key
    /// names the root.
    ///
    /// The watch returns the current state at once, and then new states, with growing indexes unless the group is
    /// destroyed and created again. It can skip states in between, but never the last one. It can be slightly behind a
    /// linearizable read.
    ///
    /// ```no_run
    /// # async fn example(group: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// let mut watch = group.watch("app.leader");
    /// loop {
    ///     let state = watch.next().await?;
    ///     match state.value() {
    ///         Some(leader) => println!("{:?} leads since index {}", leader, state.index),
    ///         None => println!("no leader"),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch(&self, key: impl AsRef<[u8]>) -> StateWatch {
        self.watch_with(key, StateWatchOptions::default())
    }

    /// Like [`Group::watch`], with options.
    pub fn watch_with(&self, key: impl AsRef<[u8]>, options: StateWatchOptions) -> StateWatch {
        let key = Bytes::copy_from_slice(key.as_ref());
        let watcher = self.watcher();
        let inbox = watcher.state_inbox(options.known_index);
        match check_key_or_root(&key) {
            Ok(()) => {
                let spec = Spec::new(self, key, options.keys_only, Vec::new());
                watcher.watch_state(spec, inbox.clone());
            }
            Err(code) => inbox.fail(Error::refused(code)),
        }
        StateWatch(Subscription::new(self.clone(), inbox))
    }

    /// Watches every change at or below a key, in order. The empty key names the root. Across the partitions of a
    /// keyspace, every change arrives once, and those of one partition in order.
    ///
    /// ```no_run
    /// # async fn example(group: dtkv_client::Group) -> Result<(), dtkv_client::Error> {
    /// use dtkv_client::{Change, EventKind};
    ///
    /// let mut watch = group.watch_events("app").from(4711).kinds([EventKind::Put]).start();
    /// loop {
    ///     match watch.next().await? {
    ///         Change::Event(event) => println!("{:?} at {}: {:?}", event.key, event.index, event.value),
    ///         Change::Resynced(state) => println!("events are missing; {} nodes exist", state.nodes.len()),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch_events(&self, key: impl AsRef<[u8]>) -> EventWatchBuilder {
        let key = Bytes::copy_from_slice(key.as_ref());
        EventWatchBuilder {
            group: self.clone(),
            key,
            start: Start::Now,
            keys_only: false,
            kinds: Vec::new(),
            marks_writes: false,
        }
    }

    fn watcher(&self) -> Arc<Watcher> {
        self.handle.part(|| Watcher::start(&self.handle))
    }
}

impl EventWatchBuilder {
    /// Starts with the changes of this index: at most the last index of the group plus one; 0 means all changes. By
    /// default, the watch starts with the changes after its registration on a node. Across the partitions of a keyspace
    /// there is no common index: use [`EventWatchBuilder::after`].
    pub fn from(mut self, index: u64) -> EventWatchBuilder {
        self.start = Start::Index(index.max(1));
        self
    }

    /// Continues a watch across partitions after its [`EventWatch::cursor`]. Key and kinds must be the same.
    pub fn after(mut self, cursor: impl Into<Bytes>) -> EventWatchBuilder {
        self.start = Start::Cursor(WatchCursor(Scope::Keyspace(cursor.into())));
        self
    }

    /// Lists and then watches, without a gap: the first change is a [`Change::Resynced`] with the current state. This
    /// replaces an index or a cursor to start from.
    pub fn with_state(mut self) -> EventWatchBuilder {
        self.start = Start::State;
        self
    }

    /// Omits values.
    pub fn keys_only(mut self) -> EventWatchBuilder {
        self.keys_only = true;
        self
    }

    /// Returns only events of these kinds.
    pub fn kinds(mut self, kinds: impl IntoIterator<Item = EventKind>) -> EventWatchBuilder {
        self.kinds = kinds.into_iter().collect();
        self
    }

    /// For `dtkv watch`: makes [`EventWatch::has_more`] work, at the cost of a stream. [`EventWatch::begun`] is then 0, and
    /// there is no [`EventWatch::resume_index`].
    #[doc(hidden)]
    pub fn marking_writes(mut self) -> EventWatchBuilder {
        self.marks_writes = true;
        self
    }

    /// Starts the watch.
    pub fn start(self) -> EventWatch {
        let watcher = self.group.watcher();
        let inbox = watcher.event_inbox();
        let kinds = self.kinds.into_iter().map(|kind| v1::EventKind::from(kind) as i32).collect();
        let spec = Spec::new(&self.group, self.key, self.keys_only, kinds);
        match (check_key_or_root(&spec.key), self.start) {
            (Err(code), _) => inbox.fail(Error::refused(code)),
            (_, Start::Cursor(WatchCursor(Scope::Keyspace(cursor))))
                if cursor.is_empty() || !spec.is_of_keyspace() =>
            {
                inbox.fail(Error::invalid(format!("this is not the cursor of a watch on {}", self.group)));
            }
            (_, start) if spec.is_of_keyspace() || self.marks_writes => {
                let watch = follow(self.group.clone(), spec, start, inbox.clone(), self.marks_writes);
                let runtime = &self.group.handle.shared().runtime;
                runtime.spawn(inbox.closed.clone().run_until_cancelled_owned(watch));
            }
            (_, start) => watcher.watch_events(spec, start, inbox.clone()),
        }
        EventWatch(Subscription::new(self.group, inbox))
    }
}

/// Runs a watch on a stream of its own, unless its key turns out to be within a partition and the shared stream will do.
async fn follow(group: Group, spec: Spec, start: Start, inbox: Arc<EventInbox>, marks_writes: bool) {
    let mut stream_reader = StreamReader::new(group.clone(), spec.clone(), start.clone(), &*inbox);
    match stream_reader.locate().await {
        Ok(Some(shard)) if !marks_writes => {
            let spec = Spec { group: shard.id(), stamp: shard.stamp_value(), ..spec };
            group.watcher().watch_events(spec, start, inbox.clone());
        }
        Ok(_) => inbox.fail(stream_reader.follow().await),
        Err(error) => inbox.fail(error),
    }
}

impl StateWatch {
    /// Waits for the next state. Cancel safe: dropping this call loses no state.
    ///
    /// # Errors
    /// The watch recovers from failures of nodes and connections. It ends after an error that is not transient:
    /// - `Refused` with `InvalidKey` or `KeyTooLong`.
    /// - `Refused` with `AbovePartition`: only events can be watched
    ///   [above the partitions](crate#keys-above-the-partitions) of a keyspace.
    /// - `Refused` with `IndexAhead`: the group has not reached [`StateWatchOptions::known_index`], which probably
    ///   belongs to another group.
    /// - `DidNotHappen` with the reason `KeyspaceNotFound`, `GroupNotFound` or `ClusterMismatch`.
    pub async fn next(&mut self) -> Result<State, Error> {
        poll_fn(|context| self.0.inbox.poll(context)).await
    }

    /// Returns the group of the key.
    pub fn group(&self) -> &Group {
        &self.0.group
    }
}

impl Stream for StateWatch {
    type Item = Result<State, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(context)
    }
}

impl EventWatch {
    /// Waits for the next change. Cancel safe: dropping this call loses no change.
    ///
    /// The client buffers up to 1 MiB of changes. If the buffer is full, the watch pauses, and later resumes at the
    /// same point. This does not affect other watches.
    ///
    /// # Errors
    /// The watch recovers from failures of nodes and connections. It ends after an error that is not transient:
    /// - `Refused` with `InvalidKey` or `KeyTooLong`.
    /// - `Refused` with `IndexAhead`: the group has not reached [`EventWatchBuilder::from`], which probably belongs to
    ///   another group.
    /// - `DidNotHappen` with the reason `KeyspaceNotFound`, `GroupNotFound` or `ClusterMismatch`.
    pub async fn next(&mut self) -> Result<Change, Error> {
        poll_fn(|context| self.0.inbox.poll(context)).await
    }

    /// Waits until a node has registered the watch. Returns an index; the watch reports every change after it. Across
    /// partitions it is 0.
    ///
    /// # Errors
    /// See [`EventWatch::next`].
    pub async fn begun(&mut self) -> Result<u64, Error> {
        poll_fn(|context| self.0.inbox.poll_begun(context)).await
    }

    /// Returns the index with which another watch can continue after the last change that this one returned; pass it to
    /// [`EventWatchBuilder::from`]. Changes with this index can be repeated. `None` before the first change, and across
    /// partitions.
    pub fn resume_index(&self) -> Option<u64> {
        self.0.inbox.resume_index()
    }

    /// Returns the position of a watch across partitions, after the last change that it returned. Save it with your
    /// results, and pass it to [`EventWatchBuilder::after`]: no change is then repeated or skipped.
    ///
    /// `None` until the watch has [begun](EventWatch::begun) and returned the state that it was to start with. Within one
    /// partition or group, use [`EventWatch::resume_index`].
    pub fn cursor(&self) -> Option<Bytes> {
        match self.0.inbox.cursor()?.0 {
            Scope::Keyspace(cursor) => Some(cursor),
            Scope::Partition(_) => None,
        }
    }

    /// Whether further events of the same write follow the last change; see [`EventWatchBuilder::marking_writes`].
    #[doc(hidden)]
    pub fn has_more(&self) -> bool {
        let (_, flags) = self.0.inbox.last_flags();
        flags.has_more
    }

    /// Returns a receiver of the shards whose changes are held up, as the node has last reported them. A watch across
    /// partitions continues with the other shards. It later catches up, or returns [`Change::Resynced`].
    pub fn missing_shards(&self) -> tokio::sync::watch::Receiver<Vec<u32>> {
        self.0.inbox.missing.subscribe()
    }

    /// Returns the group of the key.
    pub fn group(&self) -> &Group {
        &self.0.group
    }
}

impl Stream for EventWatch {
    type Item = Result<Change, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(context)
    }
}
