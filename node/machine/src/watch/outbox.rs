//! The send queue of one watch stream, with credit-based flow control: the client acknowledges bytes to open a window.
//!
//! A state watch is either marked or not. Its state is read when it is sent, so the cost does not depend on
//! how often it changes. An event watch is either *live*: the hub queues each of its events here; or it is
//! *catching up*: the hub skips it, and the stream reads the history. An event watch catches up if it begins at an
//! index, and when the queue is full.
//!
//! There is no gap between catching up and live. A watch becomes live when it has read the history to its end,
//! under the lock of the outbox. The hub dispatches only events that are in the history, and needs the same lock, so
//! all later events will be queued here.

mod build;
mod catch_up;
mod more;
mod queue;
mod traffic;

use crate::watch::ahead::Ahead;
use crate::watch::history::EntryEvents;
use crate::watch::{Hub, Source};
use catch_up::{CatchUp, Position};
use dtkv_contract::v1;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::failure::{Failure, Limit};
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use queue::{Queue, Queued};
use rustc_hash::FxHashMap;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Notify;

/// Limits of one stream.
#[derive(Clone, Debug)]
pub struct OutboxOptions {
    /// Maximum bytes that are sent before the client acknowledges some.
    pub window_bytes: u64,
    /// Maximum memory for queued events. Beyond it, watches fall back to the history.
    pub queue_bytes_max: u64,
    /// Maximum watches on the stream.
    pub watches_max: usize,
    /// A response is sent at least this often.
    pub progress_interval: Duration,
}

/// A client's request for a watch. The service has checked it.
#[derive(Clone)]
pub struct WatchRequest {
    /// Chosen by the client.
    pub id: u32,
    /// The key; empty for the root.
    pub key: Arc<[u8]>,
    pub mode: v1::WatchMode,
    /// See `WatchCreate.index`.
    pub index: Option<u64>,
    /// Whether to leave out values.
    pub keys_only: bool,
    /// Kinds of events; empty: all.
    pub kinds: Vec<v1::EventKind>,
    /// Generation of the group to which `index` belongs; 0: not known.
    pub generation: u64,
    /// A guard for the resources that are reserved for the watch. It is dropped when the watch ends.
    pub hold: Option<Arc<dyn Send + Sync>>,
}

/// The most control messages (created, ended, refused) that may wait for a client which sends requests without reading.
const CONTROL_MESSAGES_WAITING_MAX: usize = 16_384;

/// The deliveries of one stream that wait to be sent.
pub struct Outbox {
    /// Orders the streams of a key, in the same way in every run of a simulation.
    pub(super) id: usize,
    options: OutboxOptions,
    state: Mutex<State>,
    /// Notified when some control messages have been sent.
    control_sent: Notify,
    /// Wakes the stream.
    waker: AtomicWaker,
}

#[derive(Default)]
struct State {
    watches: FxHashMap<u32, Watch>,
    /// Marked state watches, each once.
    marked: VecDeque<u32>,
    queue: Queue,
    catching_up: FxHashMap<GroupId, CatchUp>,
    created: VecDeque<v1::WatchCreated>,
    ended: VecDeque<v1::WatchEnded>,
    /// Progress marks. They are sent in a response of their own, before any control message.
    marks: Vec<v1::WatchProgress>,
    /// Requests for an id that is in use.
    refused: VecDeque<v1::WatchEnded>,
    /// Watches that have ended here, but are still registered at their hub.
    orphans: Vec<(u32, Watch)>,
    /// See [`Outbox::keep_order`].
    keeps_order: bool,
    /// See [`Outbox::has_more_of_entry`].
    has_more_of_entry: bool,
    /// See [`Outbox::skip`].
    known: v1::WatchCursor,
    is_opened: bool,
    is_finished: bool,
    /// The client has closed the stream.
    is_closed: bool,
    is_progress_due: bool,
    sent_bytes: u64,
    acknowledged_bytes: u64,
}

struct Watch {
    hub: Arc<Hub>,
    source: Arc<dyn Source>,
    key: Arc<[u8]>,
    keys_only: bool,
    mode: Mode,
    _hold: Option<Arc<dyn Send + Sync>>,
}

enum Mode {
    State {
        known: Option<u64>,
        is_marked: bool,
    },
    Events {
        /// The first event that the watch still needs.
        next: Position,
        is_live: bool,
        /// A bit for each kind.
        kinds: u8,
    },
}

impl Mode {
    /// Makes an event watch live from this index. The index must have been read under the lock of the outbox, so that
    /// the hub has not passed it.
    fn go_live_at(&mut self, index: u64) {
        if let Mode::Events { next, is_live, .. } = self {
            *next = Position::of_entry(index + u64::from(planted::has(Mistake::RegistrationGap)));
            *is_live = true;
        }
    }
}

fn bit(kind: i32) -> u8 {
    1u8.checked_shl(kind as u32).unwrap_or(0)
}

fn kinds_wanted(kinds: &[v1::EventKind]) -> u8 {
    if kinds.is_empty() { u8::MAX } else { kinds.iter().fold(0, |all, kind| all | bit(*kind as i32)) }
}

impl Outbox {
    pub fn new(options: OutboxOptions) -> Arc<Outbox> {
        let state = Mutex::default();
        let control_sent = Notify::new();
        static CREATED: AtomicUsize = AtomicUsize::new(0);
        let id = CREATED.fetch_add(1, Ordering::Relaxed);
        Arc::new(Outbox { id, options, state, control_sent, waker: AtomicWaker::new() })
    }

    /// Keeps the events of different watches in the order of the log. The watches must belong to one group, share no
    /// event, begin at the same index, and all be added before the first poll.
    pub fn keep_order(&self) {
        self.state.lock().keeps_order = true;
    }

    /// Whether a later response has further events of the last entry that was sent. Only with [`Outbox::keep_order`].
    pub fn has_more_of_entry(&self) -> bool {
        self.state.lock().has_more_of_entry
    }

    /// Skips the first events of the cursor's entry, which the client already has. Call it before the first poll.
    pub fn skip(&self, known: v1::WatchCursor) {
        self.state.lock().known = known;
    }

    /// Lets all event watches begin with the next entry, and returns its index. Without this, each watch of new events
    /// begins where it was added. All watches must belong to this hub. Call it before the first poll.
    pub fn align(&self, hub: &Hub) -> u64 {
        let mut state = self.state.lock();
        let first = hub.applied() + 1;
        state.queue = Queue::default();
        state.catching_up.clear();
        for watch in state.watches.values_mut() {
            watch.mode.go_live_at(first);
        }
        first
    }

    /// Adds a watch. True if the hub must be started.
    ///
    /// # Errors
    /// When the id is in use, there are too many watches, or the stream or the replica is gone. Nothing has
    /// changed then.
    pub fn watch(
        self: &Arc<Self>,
        request: WatchRequest,
        hub: &Arc<Hub>,
        source: Arc<dyn Source>,
    ) -> Result<bool, Failure> {
        let id = request.id;
        let key = request.key.clone();
        let generation = source.generation();
        let is_other_generation = ![0, generation].contains(&request.generation);
        self.insert(&request, is_other_generation, hub, source)?;
        match hub.register(&key, self, id) {
            Ok((applied, must_run)) => {
                let created = v1::WatchCreated { watch_id: id, index: applied, generation };
                if !self.begin(created, request.index) {
                    // The stream was closed before the hub knew the watch.
                    hub.unregister(&key, self, id);
                } else if is_other_generation && request.index.is_some() {
                    self.end_events(id, hub.oldest());
                } else if let Some((asked, needed)) = needed(&request).filter(|(_, needed)| *needed > applied)
                {
                    hub.add_ahead(Ahead::new(self, id, key, asked, needed));
                }
                Ok(must_run)
            }
            Err(failure) => {
                if self.state.lock().watches.remove(&id).is_some() {
                    hub.metrics().watches.dec();
                }
                Err(failure)
            }
        }
    }

    fn insert(
        &self,
        request: &WatchRequest,
        is_other_generation: bool,
        hub: &Arc<Hub>,
        source: Arc<dyn Source>,
    ) -> Result<(), Failure> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(Failure::new(Reason::Stopping, "the stream of watches has ended"));
        }
        if state.watches.contains_key(&request.id) {
            return Err(Failure::invalid(format!("watch id {} is in use on this stream", request.id)));
        }
        let limit = self.options.watches_max;
        if state.watches.len() >= limit {
            let message = format!("the stream has {limit} watches, which is the limit; open another stream");
            return Err(Failure::overloaded(Limit::StreamWatches, message, 0));
        }
        let mode = match request.mode {
            // Marked, but not in the queue of marked watches yet, so nothing is sent before the registration.
            v1::WatchMode::WatchState => {
                Mode::State { known: if is_other_generation { None } else { request.index }, is_marked: true }
            }
            v1::WatchMode::WatchEvents => {
                let kinds = kinds_wanted(&request.kinds);
                Mode::Events { next: Position::of_entry(u64::MAX), is_live: false, kinds }
            }
        };
        let hub = hub.clone();
        let key = request.key.clone();
        hub.metrics().watches.inc();
        let watch =
            Watch { hub, source, key, keys_only: request.keys_only, mode, _hold: request.hold.clone() };
        state.watches.insert(request.id, watch);
        Ok(())
    }

    /// Ends an event watch whose index belongs to a destroyed group.
    fn end_events(self: &Arc<Self>, id: u32, oldest: u64) {
        let mut state = self.state.lock();
        if !matches!(state.watches.get(&id), Some(Watch { mode: Mode::Events { .. }, .. })) {
            return;
        }
        let Some(watch) = state.remove(id) else { return };
        state.ended.push_back(compacted(id, oldest));
        drop(state);
        watch.hub.metrics().compacted.inc();
        self.forget(id, &watch);
    }

    /// Ends the watch that owns this copy of the key, because it asks for index `asked` and its group is only at
    /// `reached`.
    pub(super) fn end_ahead(self: &Arc<Self>, id: u32, key: &Arc<[u8]>, asked: u64, reached: u64) {
        let mut state = self.state.lock();
        if state.watches.get(&id).is_none_or(|watch| !Arc::ptr_eq(&watch.key, key)) {
            return;
        }
        let Some(watch) = state.remove(id) else { return };
        state.ended.push_back(ahead(id, watch.hub.group(), asked, reached));
        drop(state);
        self.waker.wake();
        self.forget(id, &watch);
    }

    /// Starts a watch, which the hub notifies of every change after the index of the registration. False if
    /// the watch has already ended.
    fn begin(&self, mut created: v1::WatchCreated, from: Option<u64>) -> bool {
        let id = created.watch_id;
        let mut state = self.state.lock();
        let Some(watch) = state.watches.get_mut(&id) else { return false };
        match (&mut watch.mode, from) {
            (Mode::State { .. }, _) => state.marked.push_back(id),
            (Mode::Events { next, .. }, Some(from)) => {
                *next = Position::of_entry(from.max(1));
                state.catch_up(id);
            }
            (mode, None) => {
                // The history may already have dropped what was applied since the registration.
                created.index = watch.hub.applied();
                mode.go_live_at(created.index + 1);
            }
        }
        state.created.push_back(created);
        drop(state);
        self.waker.wake();
        true
    }

    /// Reports that a watch was refused. If a running watch has the same id, the client must not conclude that it has
    /// ended.
    pub fn refuse(&self, id: u32, failure: v1::Failure) {
        let ended = v1::WatchEnded { watch_ids: vec![id], failure: Some(failure), ..Default::default() };
        let mut state = self.state.lock();
        if state.watches.contains_key(&id) {
            state.refused.push_back(ended)
        } else {
            state.ended.push_back(ended)
        }
        drop(state);
        self.waker.wake();
    }

    /// Ends the watches for whose group and key `check` returns a failure.
    pub fn forbid(self: &Arc<Self>, check: impl Fn(GroupId, &[u8]) -> Option<v1::Failure>) {
        let mut state = self.state.lock();
        let verdict = |(id, watch): (&u32, &Watch)| Some((*id, check(watch.hub.group(), &watch.key)?));
        let forbidden: FxHashMap<u32, v1::Failure> = state.watches.iter().filter_map(verdict).collect();
        // Drop the queued events, or a new watch with the same id would get them.
        state.queue.retain(|id| !forbidden.contains_key(&id));
        let mut ended = Vec::new();
        for (id, failure) in forbidden {
            ended.extend(state.remove(id).map(|watch| (id, watch)));
            state.ended.push_back(v1::WatchEnded {
                watch_ids: vec![id],
                failure: Some(failure),
                ..Default::default()
            });
        }
        drop(state);
        ended.iter().for_each(|(id, watch)| self.forget(*id, watch));
        self.waker.wake();
    }

    /// Ends a watch without reporting it.
    pub fn cancel(self: &Arc<Self>, id: u32) {
        let watch = self.state.lock().remove(id);
        if let Some(watch) = watch {
            self.forget(id, &watch);
        }
    }

    fn forget(self: &Arc<Self>, id: u32, watch: &Watch) {
        watch.hub.metrics().watches.dec();
        watch.hub.unregister(&watch.key, self, id);
    }

    /// Ends all watches and accepts no more, because the stream is closed.
    pub fn close(self: &Arc<Self>) {
        let closed = State { is_closed: true, ..State::default() };
        let state = std::mem::replace(&mut *self.state.lock(), closed);
        for (id, watch) in state.watches.into_iter().chain(state.orphans) {
            self.forget(id, &watch);
        }
    }

    /// Ends the stream, because the client has finished.
    pub fn finish(&self) {
        self.state.lock().is_finished = true;
        self.waker.wake();
    }

    /// Backpressure on the client's requests: waits until at most `CONTROL_MESSAGES_WAITING_MAX` control messages are unsent.
    pub async fn wait_for_control_capacity(&self) {
        while self.state.lock().control_message_count() > CONTROL_MESSAGES_WAITING_MAX {
            self.control_sent.notified().await;
        }
    }

    /// The client has processed this many bytes since the stream began.
    pub fn acknowledge(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.acknowledged_bytes = state.acknowledged_bytes.max(bytes).min(state.sent_bytes);
        drop(state);
        self.waker.wake();
    }

    /// Makes the next response report the progress.
    pub fn progress_due(&self) {
        self.state.lock().is_progress_due = true;
    }

    /// The next response; None after the last one.
    pub fn poll(self: &Arc<Self>, context: &Context<'_>) -> Poll<Option<v1::WatchResponse>> {
        self.waker.register(context.waker());
        let mut state = self.state.lock();
        if state.is_finished {
            return Poll::Ready(None);
        }
        let (response, again) = state.build(&self.options);
        let orphans = std::mem::take(&mut state.orphans);
        drop(state);
        self.control_sent.notify_one();
        for (id, watch) in &orphans {
            self.forget(*id, watch);
        }
        match response {
            Some(response) => Poll::Ready(Some(response)),
            None => {
                if again {
                    context.waker().wake_by_ref();
                }
                Poll::Pending
            }
        }
    }

    /// See [`Hub::mark_progress`].
    pub(super) fn mark_progress(&self, hub: &Hub) {
        let mut state = self.state.lock();
        let mark = state.mark_for(hub.group());
        state.marks.extend(mark);
    }

    /// Offers an event to these watches.
    pub(super) fn offer(&self, batch: &Arc<EntryEvents>, at: u32, ids: &BTreeSet<u32>) {
        let mut state = self.state.lock();
        let mut is_new = false;
        for id in ids {
            is_new |= state.offer(&self.options, batch, at, *id);
        }
        drop(state);
        if is_new {
            self.waker.wake();
        }
    }

    /// The hub has lost the events below `oldest`. Event watches that needed them end and are removed from
    /// `ids`.
    pub(super) fn lose(&self, ids: &mut BTreeSet<u32>, oldest: u64) {
        let mut state = self.state.lock();
        ids.retain(|id| {
            let Some(watch) = state.watches.get_mut(id) else { return false };
            let hub = watch.hub.clone();
            match &mut watch.mode {
                Mode::State { .. } => {
                    state.mark(*id);
                    true
                }
                // This watch reads the history itself, and will notice the loss there.
                Mode::Events { is_live: false, .. } => true,
                Mode::Events { next, .. } if next.index >= oldest => true,
                Mode::Events { .. } => {
                    state.watches.remove(id);
                    hub.metrics().watches.dec();
                    hub.metrics().compacted.inc();
                    state.ended.push_back(compacted(*id, oldest));
                    false
                }
            }
        });
        drop(state);
        self.waker.wake();
    }

    /// Ends these watches, because the replica is gone. The hub has already forgotten them.
    pub(super) fn end(&self, ids: &BTreeSet<u32>, failure: &Failure) {
        let mut state = self.state.lock();
        let mut watch_ids = Vec::new();
        for id in ids {
            if let Some(watch) = state.remove(*id) {
                watch.hub.metrics().watches.dec();
                watch_ids.push(*id);
            }
        }
        let failure = v1::Failure {
            reason: failure.reason.into(),
            message: failure.message.clone(),
            ..Default::default()
        };
        if !watch_ids.is_empty() {
            state.ended.push_back(v1::WatchEnded { watch_ids, failure: Some(failure), ..Default::default() });
        }
        drop(state);
        self.waker.wake();
    }
}

fn compacted(id: u32, oldest: u64) -> v1::WatchEnded {
    let code = v1::Code::Compacted.into();
    v1::WatchEnded { watch_ids: vec![id], code, oldest_index: oldest, ..Default::default() }
}

/// The index that a watch asks for, and the last index that its group must have reached for it.
fn needed(request: &WatchRequest) -> Option<(u64, u64)> {
    let asked = request.index?;
    let needed = match request.mode {
        v1::WatchMode::WatchState => asked,
        v1::WatchMode::WatchEvents => asked.saturating_sub(1),
    };
    Some((asked, needed))
}

/// The end of a watch whose index is ahead of its group. Clients of earlier releases do not know the code, and use the
/// failure instead.
fn ahead(id: u32, group: GroupId, asked: u64, reached: u64) -> v1::WatchEnded {
    let message = format!(
        "the watch asks for index {asked}, but {group} is only at {reached}; use an index that the group has returned"
    );
    let reason = Reason::InvalidArgument.into();
    v1::WatchEnded {
        watch_ids: vec![id],
        code: v1::Code::IndexAhead.into(),
        latest_index: reached,
        failure: Some(v1::Failure { reason, message, ..Default::default() }),
        ..Default::default()
    }
}

impl State {
    fn control_message_count(&self) -> usize {
        self.created.len() + self.ended.len() + self.refused.len()
    }

    fn remove(&mut self, id: u32) -> Option<Watch> {
        let watch = self.watches.remove(&id)?;
        self.leave_catch_up(id, &watch.hub, &watch.key);
        Some(watch)
    }

    /// Clears the recipients of an event of this entry, if the client already has the event.
    fn skip_known(&mut self, index: u64, ids: &mut [Vec<u32>; 2]) {
        if self.known.skip > 0 && index == self.known.index && ids.iter().any(|ids| !ids.is_empty()) {
            self.known.skip -= 1;
            ids.iter_mut().for_each(Vec::clear);
        }
    }

    fn mark(&mut self, id: u32) -> bool {
        match self.watches.get_mut(&id).map(|watch| &mut watch.mode) {
            Some(Mode::State { is_marked, .. }) if !*is_marked => {
                *is_marked = true;
                self.marked.push_back(id);
                true
            }
            _ => false,
        }
    }

    /// Offers an event to a watch. True if the stream has something new to do.
    fn offer(&mut self, options: &OutboxOptions, batch: &Arc<EntryEvents>, at: u32, id: u32) -> bool {
        let here = Position { index: batch.index, at };
        let Some(watch) = self.watches.get_mut(&id) else { return false };
        match &mut watch.mode {
            Mode::State { .. } => self.mark(id),
            Mode::Events { is_live: false, .. } => false,
            Mode::Events { next, kinds, .. }
                if here < *next && !planted::has(Mistake::EventDoubled)
                    || *kinds & bit(batch.events[at as usize].kind as i32) == 0 =>
            {
                false
            }
            // Fall back to the history. If the event lacks its value, the scan ends the watch, after the events that
            // are queued.
            Mode::Events { is_live, next, .. }
                if !self.queue.has_capacity(batch, options.queue_bytes_max)
                    || !watch.hub.node_history().may_queue(batch)
                    || batch.lacks_value(at) && !watch.keys_only =>
            {
                *is_live = false;
                *next = if planted::has(Mistake::EventLost) { here.after_event() } else { here };
                watch.hub.metrics().fallbacks.inc();
                self.catch_up(id);
                if self.keeps_order {
                    self.catch_up_all(here);
                }
                true
            }
            Mode::Events { .. } => {
                self.queue.push(Queued { id, at, batch: batch.clone() }, watch.hub.node_history());
                true
            }
        }
    }
}
