//! Fan-out of one group's events: finds the watches that each event concerns, and offers it to their streams.

use crate::tree::Event;
use crate::watch::ahead::Ahead;
use crate::watch::by_key::ByKey;
use crate::watch::history::{Compacted, EntryEvents, History, NodeHistory};
use crate::watch::outbox::Outbox;
use crate::watch::{WatchMetrics, WatchOptions};
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::work;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;

/// The number of entries that are dispatched before the task yields.
const DISPATCHED_AT_ONCE: usize = 256;

/// History and watches of one replica.
///
/// Locks are taken in this order: registry, an outbox, history. Applying an entry takes only the lock of the
/// history, and only for a moment.
pub struct Hub {
    group: GroupId,
    pub(super) history: Mutex<History>,
    registry: Mutex<Registry>,
    ahead: Mutex<Vec<Ahead>>,
    /// Whether a task dispatches events. Changes only under the lock of the history.
    is_running: AtomicBool,
    /// A copy of [`History::is_watched`], because every append reads it.
    is_watched: AtomicBool,
    /// Whether a follower has reported a watch since the last trim.
    is_watched_on_follower: AtomicBool,
    /// Index of the last entry whose dispatch is complete.
    completed: AtomicU64,
    woken: Notify,
    node: Arc<NodeHistory>,
    metrics: WatchMetrics,
}

impl fmt::Debug for Hub {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Hub").field("group", &self.group).finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Registry {
    by_key: ByKey<Subscribers>,
    closed: Option<Failure>,
}

/// The watches on one key, by the address of their stream's outbox.
type Subscribers = FxHashMap<usize, Subscriber>;

/// The watches of one stream on one key.
struct Subscriber {
    outbox: Arc<Outbox>,
    ids: BTreeSet<u32>,
}

impl Hub {
    /// The hub of a replica that has applied everything up to `applied`.
    pub fn new(group: GroupId, applied: u64, options: &WatchOptions) -> Hub {
        let bytes = options.history_bytes_max;
        let age = options.history_age_max;
        Hub {
            group,
            history: Mutex::new(History::new(applied, bytes, age, options.node.clone())),
            registry: Mutex::default(),
            ahead: Mutex::default(),
            is_running: AtomicBool::new(false),
            is_watched: AtomicBool::new(false),
            is_watched_on_follower: AtomicBool::new(false),
            completed: AtomicU64::new(applied),
            woken: Notify::new(),
            node: options.node.clone(),
            metrics: options.metrics.clone(),
        }
    }

    /// The memory for the events of all groups of the node.
    pub(super) fn node_history(&self) -> &Arc<NodeHistory> {
        &self.node
    }

    #[inline]
    pub fn group(&self) -> GroupId {
        self.group
    }

    pub(super) fn metrics(&self) -> &WatchMetrics {
        &self.metrics
    }

    /// Whether any watch waits for events. It stays true for a moment after the last one has ended.
    pub fn has_watches(&self) -> bool {
        self.is_running.load(Ordering::SeqCst)
    }

    /// Whether a recent watch may still resume here.
    #[inline]
    pub fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Makes the leader keep events as long as a follower that [is watched](Hub::is_watched) does, because the child of
    /// a split gets only the leader's events.
    #[inline]
    pub fn record_watch_on_follower(&self) {
        self.is_watched_on_follower.store(true, Ordering::Relaxed);
    }

    /// Adds the events of an applied entry. Called in the order of entries; never waits for a watch.
    pub fn publish(&self, index: u64, time_ms: u64, events: Vec<Event>) {
        if events.is_empty() {
            return self.history.lock().record_applied(index);
        }
        let batch = EntryEvents::new(index, time_ms, events);
        let mut history = self.history.lock();
        let is_running = self.is_running.load(Ordering::SeqCst);
        history.push(batch, is_running);
        drop(history);
        if is_running {
            self.woken.notify_one();
        }
    }

    /// Clears the history after the tree has jumped to index `applied` without events.
    pub fn reset(&self, applied: u64) {
        self.history.lock().reset(applied);
        self.woken.notify_one();
    }

    /// Drops history that is too old.
    pub fn trim(&self) {
        let now = clock::now();
        let mut history = self.history.lock();
        let is_watched_on_follower = self.is_watched_on_follower.swap(false, Ordering::Relaxed);
        if is_watched_on_follower || self.is_running.load(Ordering::SeqCst) {
            history.record_watched(now);
        }
        self.is_watched.store(history.is_watched(now), Ordering::Relaxed);
        history.trim(now);
    }

    /// The first index that the history covers.
    pub(super) fn oldest(&self) -> u64 {
        self.history.lock().oldest()
    }

    /// The index of the last entry that has been published.
    pub(super) fn applied(&self) -> u64 {
        self.history.lock().applied()
    }

    /// Bytes of history.
    pub fn history_bytes(&self) -> u64 {
        self.history.lock().bytes()
    }

    /// Accepts watches again after [`Hub::close`].
    pub fn reopen(&self) {
        self.registry.lock().closed = None;
    }

    /// Ends all watches and refuses new ones, because the replica is gone or damaged.
    pub fn close(&self, failure: Failure) {
        self.registry.lock().closed = Some(failure.clone());
        self.end_watches(&failure);
    }

    /// Makes all streams send a progress mark. Otherwise a watch of a quiet key that is ended next would resume from
    /// its last periodic mark, which may be older than the history of a busy group.
    pub fn mark_progress(&self) {
        while self.dispatch() {}
        let registry = self.registry.lock();
        let streams: FxHashMap<_, _> = registry.by_key.values().flatten().collect();
        streams.values().for_each(|subscriber| subscriber.outbox.mark_progress(self));
    }

    /// Ends all watches.
    pub fn end_watches(&self, failure: &Failure) {
        let mut registry = self.registry.lock();
        for subscriber in registry.by_key.drain().flat_map(Subscribers::into_values) {
            subscriber.outbox.end(&subscriber.ids, failure);
        }
        drop(registry);
        self.woken.notify_one();
    }

    /// Adds a watch, which gets every event after the returned applied index. True if [`Hub::run`] must be
    /// started.
    ///
    /// # Errors
    /// When the replica is gone.
    pub(super) fn register(
        &self,
        key: &Arc<[u8]>,
        outbox: &Arc<Outbox>,
        id: u32,
    ) -> Result<(u64, bool), Failure> {
        let mut registry = self.registry.lock();
        if let Some(failure) = &registry.closed {
            return Err(failure.clone());
        }
        let (applied, must_start) = {
            let mut history = self.history.lock();
            history.record_watched(clock::now());
            self.is_watched.store(true, Ordering::Relaxed);
            (history.applied(), !self.is_running.swap(true, Ordering::SeqCst))
        };
        if must_start {
            // There were no watches, so there was nothing to dispatch.
            self.completed.store(applied, Ordering::SeqCst);
        }
        work::add(1);
        let subscribers = registry.by_key.or_default(key);
        let new = || Subscriber { outbox: outbox.clone(), ids: BTreeSet::new() };
        subscribers.entry(outbox.id).or_insert_with(new).ids.insert(id);
        Ok((applied, must_start))
    }

    /// Removes a watch.
    pub(super) fn unregister(&self, key: &Arc<[u8]>, outbox: &Arc<Outbox>, id: u32) {
        let mut registry = self.registry.lock();
        let Some(subscribers) = registry.by_key.get_mut(key) else { return };
        work::add(1);
        let Some(known) = subscribers.get_mut(&outbox.id) else { return };
        known.ids.remove(&id);
        if known.ids.is_empty() {
            subscribers.remove(&outbox.id);
        }
        if subscribers.is_empty() {
            registry.by_key.remove(key);
        }
        if registry.by_key.is_empty() {
            self.woken.notify_one();
        }
    }

    /// Records a watch for an index that has not been applied here.
    pub(super) fn add_ahead(&self, watch: Ahead) {
        self.ahead.lock().push(watch);
    }

    /// Whether there are watches for [`Hub::take_ahead`].
    pub fn has_ahead(&self) -> bool {
        !self.ahead.lock().is_empty()
    }

    /// Takes the watches that still wait for an index which has not been applied here.
    pub fn take_ahead(&self) -> Vec<Ahead> {
        let mut ahead = std::mem::take(&mut *self.ahead.lock());
        if !ahead.is_empty() {
            let applied = self.applied();
            ahead.retain(|watch| watch.waits_at(applied));
        }
        ahead
    }

    /// Puts watches back, because the group's index could not be determined.
    pub fn put_back(&self, mut ahead: Vec<Ahead>) {
        self.ahead.lock().append(&mut ahead);
    }

    /// Dispatches events while there are watches.
    pub async fn run(self: Arc<Hub>) {
        loop {
            while self.dispatch() {
                tokio::task::yield_now().await;
            }
            if self.retire() {
                return;
            }
            self.woken.notified().await;
        }
    }

    fn retire(&self) -> bool {
        let registry = self.registry.lock();
        if registry.by_key.is_empty() {
            let mut history = self.history.lock();
            self.is_running.store(false, Ordering::SeqCst);
            history.move_to_share(u64::MAX);
        }
        registry.by_key.is_empty()
    }

    /// Dispatches the next events. True if there are more.
    pub(super) fn dispatch(&self) -> bool {
        let mut registry = self.registry.lock();
        let from = self.completed.load(Ordering::SeqCst) + 1;
        let batches = match self.read(from, DISPATCHED_AT_ONCE) {
            Ok(batches) => batches,
            Err(Compacted { oldest }) => {
                registry.lose(oldest);
                self.completed.store(oldest - 1, Ordering::SeqCst);
                return true;
            }
        };
        for batch in &batches {
            debug_assert!(
                !self.has_dispatched(batch.index),
                "entry {} must be dispatched only once",
                batch.index
            );
            registry.fan_out(batch);
            self.completed.store(batch.index, Ordering::SeqCst);
        }
        if let Some(last) = batches.last() {
            self.history.lock().move_to_share(last.index);
        }
        batches.len() == DISPATCHED_AT_ONCE
    }

    pub(super) fn read(&self, from: u64, limit: usize) -> Result<Vec<Arc<EntryEvents>>, Compacted> {
        self.history.lock().read(from, limit)
    }

    /// Whether all events of this entry have been offered to the outboxes.
    pub(super) fn has_dispatched(&self, index: u64) -> bool {
        self.completed.load(Ordering::SeqCst) >= index
    }

    /// Index up to which every event has reached the outboxes.
    pub(super) fn completed(&self) -> u64 {
        // Read in this order, so that entries completed later are not claimed.
        let completed = self.completed.load(Ordering::SeqCst);
        self.history.lock().known_through(completed)
    }
}

impl Registry {
    fn fan_out(&self, batch: &Arc<EntryEvents>) {
        for (at, event) in (0..).zip(&batch.events) {
            let subscribers = self.by_key.at_and_above(&event.key).flat_map(Subscribers::values);
            subscribers.for_each(|subscriber| subscriber.outbox.offer(batch, at, &subscriber.ids));
        }
    }

    /// Handles events that were evicted before their dispatch. The history continues from `oldest`.
    fn lose(&mut self, oldest: u64) {
        self.by_key.retain(|subscribers| {
            subscribers.retain(|_, subscriber| {
                subscriber.outbox.lose(&mut subscriber.ids, oldest);
                !subscriber.ids.is_empty()
            });
            !subscribers.is_empty()
        });
    }
}
