//! The task that keeps the watches of a client registered on nodes.

mod assignments;
mod failback;
mod history;
mod shards;

use super::cursor::Cursor;
use super::inbox::{EventInbox, StateInbox};
use super::links::{Accepted, Incoming, Links};
use super::registration::{Audience, Delivered, Location, Registration, Spec};
use super::{Resync, Start};
use crate::channel::Address;
use crate::dispatch::{Handle, Shared};
use crate::error::Error;
use crate::group::map::Shard;
use crate::group::resolver::Lookup;
use crate::packed::delivery::deliveries;
use crate::route::Discovery;
use crate::v1::failure::Reason;
use crate::v1::{Code, GroupStatus, WatchEnded, WatchProgress, WatchResponse};
use assignments::Assignment;
use failback::Failback;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use rustc_hash::{FxHashMap, FxHashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, MissedTickBehavior};

const TICK: Duration = Duration::from_millis(50);
/// Watches leave a replica that has had no contact with its leader for this time.
const LAG_MAX_MS: u64 = 15_000;
/// How long to avoid such a replica.
const LAG_PAUSE: Duration = Duration::from_secs(15);
/// How long to avoid a replica without enough history for a watch.
const SHORT_HISTORY_PAUSE: Duration = Duration::from_secs(1);
const COMMANDS_AT_ONCE: usize = 4096;

/// A command from a caller to the task.
pub(crate) enum Command {
    State {
        spec: Spec,
        inbox: Arc<StateInbox>,
    },
    Events {
        spec: Spec,
        start: Start,
        inbox: Arc<EventInbox>,
    },
    /// A paused inbox has capacity again.
    Resume {
        inbox: u64,
        cursor: Cursor,
    },
    Forget {
        inbox: u64,
    },
    Close,
}

/// The callers' handle of the task.
pub(crate) struct Watcher {
    commands: UnboundedSender<Command>,
    next_inbox: AtomicU64,
}

impl Watcher {
    /// Starts the task. It ends with the client.
    pub fn start(handle: &Arc<Handle>) -> Watcher {
        let (commands, receiver) = unbounded_channel();
        let shared = handle.shared();
        shared.runtime.spawn(run(shared.clone(), Arc::downgrade(handle), receiver));
        Watcher { commands, next_inbox: AtomicU64::new(1) }
    }

    fn inbox_id(&self) -> u64 {
        self.next_inbox.fetch_add(1, Ordering::Relaxed)
    }

    pub fn state_inbox(&self, known: Option<u64>) -> Arc<StateInbox> {
        Arc::new(StateInbox::new(self.inbox_id(), known))
    }

    pub fn event_inbox(&self) -> Arc<EventInbox> {
        Arc::new(EventInbox::new(self.inbox_id(), self.commands.clone()))
    }

    pub fn watch_state(&self, spec: Spec, inbox: Arc<StateInbox>) {
        let _ = self.commands.send(Command::State { spec, inbox });
    }

    pub fn watch_events(&self, spec: Spec, start: Start, inbox: Arc<EventInbox>) {
        let _ = self.commands.send(Command::Events { spec, start, inbox });
    }

    pub fn forget(&self, inbox: u64) {
        let _ = self.commands.send(Command::Forget { inbox });
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.commands.send(Command::Close);
    }
}

/// The result of work that the task has started.
enum Job {
    Accepted(Accepted),
    Discovered(u32, Discovery),
    Located(u64, Result<Shard, Error>),
    /// With the number of earlier attempts.
    Resynced(u64, u32, Result<Resync, Error>),
    /// The replicas of a node, if it has answered.
    Visited(Address, Option<Vec<GroupStatus>>),
}

struct Task {
    shared: Arc<Shared>,
    handle: Weak<Handle>,
    registrations: FxHashMap<u64, Registration>,
    next_registration: u64,
    next_watch_id: u32,
    by_watch_id: FxHashMap<u32, u64>,
    by_inbox: FxHashMap<u64, u64>,
    /// Registrations that new watches can share, if they do not ask for an index.
    shared_states: FxHashMap<Spec, u64>,
    shared_events: FxHashMap<Spec, u64>,
    /// Paused inboxes, with their key and the generation of its group.
    paused: FxHashMap<u64, (Arc<EventInbox>, Spec, u64)>,
    assignments: FxHashMap<u32, Assignment>,
    /// Replicas to avoid, and until when.
    avoided: FxHashMap<(u32, Address), Instant>,
    failback: Failback,
    links: Links,
    jobs: FuturesUnordered<BoxFuture<'static, Job>>,
}

async fn run(shared: Arc<Shared>, handle: Weak<Handle>, mut commands: UnboundedReceiver<Command>) {
    let mut task = Task {
        shared,
        handle,
        registrations: FxHashMap::default(),
        next_registration: 0,
        next_watch_id: 0,
        by_watch_id: FxHashMap::default(),
        by_inbox: FxHashMap::default(),
        shared_states: FxHashMap::default(),
        shared_events: FxHashMap::default(),
        paused: FxHashMap::default(),
        assignments: FxHashMap::default(),
        avoided: FxHashMap::default(),
        failback: Failback::new(),
        links: Links::default(),
        jobs: FuturesUnordered::new(),
    };
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let is_idle = task.registrations.is_empty() && task.links.is_empty();
        tokio::select! {
            command = commands.recv() => {
                let Some(command) = command else { return };
                let mut next = Some(command);
                for _ in 0..COMMANDS_AT_ONCE {
                    match next {
                        Some(Command::Close) => return,
                        Some(command) => task.command(command),
                        None => break,
                    }
                    next = commands.try_recv().ok();
                }
                if let Some(command) = next {
                    task.command(command);
                }
                task.register_all_waiting();
            }
            incoming = task.links.next() => task.incoming(incoming),
            Some(job) = task.jobs.next() => task.finished(job),
            _ = tick.tick(), if !is_idle => task.tick(Instant::now()),
        }
        task.links.flush();
    }
}

impl Task {
    fn command(&mut self, command: Command) {
        match command {
            Command::State { spec, inbox } => self.add_state(spec, inbox),
            Command::Events { spec, start, inbox } => self.add_events(spec, start, inbox),
            Command::Resume { inbox, cursor } => {
                if let Some((inbox, spec, generation)) = self.paused.remove(&inbox) {
                    let ids = [inbox.id];
                    let audience = Audience::Events { cursor, inboxes: [(inbox.id, inbox)].into() };
                    let id = self.add(spec, audience, &ids);
                    if let Some(registration) = self.registrations.get_mut(&id) {
                        registration.generation = generation;
                    }
                }
            }
            Command::Forget { inbox } => self.forget(inbox),
            // Handled by the loop in `run`.
            Command::Close => {}
        }
    }

    fn add_state(&mut self, spec: Spec, inbox: Arc<StateInbox>) {
        let id = inbox.id;
        let known = inbox.known();
        if let (None, Some(shared)) = (known, self.shared_states.get(&spec))
            && let Some(registration) = self.registrations.get_mut(shared)
            && let Audience::State { last, inboxes, .. } = &mut registration.audience
        {
            if let Some(last) = last {
                inbox.put(last);
            }
            inboxes.insert(id, inbox);
            self.by_inbox.insert(id, *shared);
            return;
        }
        let audience = Audience::State { known, last: None, inboxes: [(id, inbox)].into() };
        let registration = self.add(spec.clone(), audience, &[id]);
        if spec.is_of_keyspace() {
            self.locate(registration, Lookup::Cached);
        }
        if known.is_none() {
            self.shared_states.insert(spec, registration);
        }
    }

    fn add_events(&mut self, spec: Spec, start: Start, inbox: Arc<EventInbox>) {
        // The caller dropped the watch while its keyspace was being looked up.
        if inbox.closed.is_cancelled() {
            return;
        }
        let id = inbox.id;
        let from = if let Start::Index(index) = start { Some(index) } else { None };
        if let (Start::Now, Some(known)) = (&start, self.shared_events.get(&spec))
            && let Some(registration) = self.registrations.get_mut(known)
            && matches!(registration.location, Location::At { is_created: true, .. })
            && let Audience::Events { cursor, inboxes } = &mut registration.audience
        {
            inbox.join(cursor.known());
            inboxes.insert(id, inbox);
            self.by_inbox.insert(id, *known);
            return;
        }
        let audience = Audience::Events { cursor: Cursor::new(from), inboxes: [(id, inbox)].into() };
        let registration = self.add(spec.clone(), audience, &[id]);
        match start {
            Start::Now => drop(self.shared_events.insert(spec, registration)),
            Start::State => self.resync(registration),
            Start::Index(_) | Start::Cursor(_) => {}
        }
    }

    fn add(&mut self, spec: Spec, audience: Audience, inboxes: &[u64]) -> u64 {
        self.next_registration += 1;
        let id = self.next_registration;
        let assignment = self.assignments.entry(spec.group).or_default();
        assignment.registrations.insert(id);
        assignment.waiting.insert(id);
        self.registrations.insert(
            id,
            Registration { spec, location: Location::Nowhere, audience, search: None, generation: 0 },
        );
        for inbox in inboxes {
            self.by_inbox.insert(*inbox, id);
        }
        id
    }

    fn forget(&mut self, inbox: u64) {
        self.paused.remove(&inbox);
        let Some(id) = self.by_inbox.remove(&inbox) else { return };
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        registration.remove(inbox);
        if registration.is_unused() {
            self.remove(id);
        }
    }

    /// Removes a registration, here and on its node.
    fn remove(&mut self, id: u64) -> Option<Registration> {
        self.leave(id);
        let registration = self.registrations.remove(&id)?;
        for inbox in registration.inbox_ids() {
            self.by_inbox.remove(&inbox);
        }
        let spec = &registration.spec;
        let shared = match registration.audience {
            Audience::State { .. } => &mut self.shared_states,
            Audience::Events { .. } => &mut self.shared_events,
        };
        if shared.get(spec) == Some(&id) {
            shared.remove(spec);
        }
        self.unassign(id, spec.group);
        if self.registrations.is_empty() {
            self.links.clear();
        }
        Some(registration)
    }

    /// Removes a registration from its node.
    fn leave(&mut self, id: u64) {
        let Some(registration) = self.registrations.get(&id) else { return };
        if let Location::At { stream, watch_id, .. } = &registration.location {
            self.by_watch_id.remove(watch_id);
            if let Some(link) = self.links.get(*stream) {
                link.cancel(*watch_id);
            }
        }
        self.set_location(id, Location::Nowhere);
    }

    /// Sets where a watch is registered. Also updates the set of waiting registrations, which avoids a search through
    /// all of them.
    fn set_location(&mut self, id: u64, location: Location) {
        let Some(registration) = self.registrations.get_mut(&id) else { return };
        if let Some(assignment) = self.assignments.get_mut(&registration.spec.group) {
            match location {
                Location::Nowhere => assignment.waiting.insert(id),
                Location::At { .. } | Location::Resyncing => assignment.waiting.remove(&id),
            };
        }
        registration.location = location;
    }

    fn finished(&mut self, job: Job) {
        match job {
            Job::Accepted(Accepted { stream, responses: Ok(responses), .. }) => {
                self.links.opened(stream, responses);
            }
            Job::Accepted(Accepted { address, stream, responses: Err(error) }) => {
                self.link_lost(&address, stream, &error);
            }
            Job::Discovered(group, discovery) => self.discovered(group, &discovery),
            Job::Located(id, found) => self.located(id, found),
            Job::Resynced(id, failures, outcome) => self.resynced(id, failures, outcome),
            Job::Visited(address, replicas) => self.visited(&address, replicas),
        }
    }

    fn fail(&mut self, id: u64, error: &Error) {
        if let Some(registration) = self.remove(id) {
            registration.fail(error);
        }
    }

    fn incoming(&mut self, incoming: Incoming) {
        let Incoming { address, stream, response } = incoming;
        match response {
            Ok(response) => self.response(&address, stream, response),
            Err(error) => self.link_lost(&address, stream, &error),
        }
    }

    /// Moves all watches away from a node whose stream has ended.
    fn link_lost(&mut self, address: &Address, stream: u64, error: &Error) {
        if self.links.get(stream).is_none() {
            return;
        }
        tracing::debug!(node = %address, %error, "stream of watches ended");
        if error.reason() == Reason::Forbidden {
            self.on_stream(stream).into_iter().for_each(|id| self.fail(id, error));
        }
        self.move_all(address);
    }

    fn on_stream(&self, stream: u64) -> Vec<u64> {
        self.registrations.iter().filter(|(_, found)| found.is_on(stream)).map(|(id, _)| *id).collect()
    }

    fn response(&mut self, address: &Address, stream: u64, response: WatchResponse) {
        let Some(link) = self.links.get(stream) else { return };
        link.responded(&response);
        for created in response.created {
            let Some(id) = self.by_watch_id.get(&created.watch_id).copied() else { continue };
            let Some(registration) = self.registrations.get_mut(&id) else { continue };
            let is_another = registration.created(&created);
            if let Some(assignment) = self.assignments.get_mut(&registration.spec.group) {
                assignment.attempt = 0;
            }
            if is_another {
                self.leave(id);
                self.resync(id);
            }
        }
        self.deliver(address, &response.deliveries);
        if let Some(link) = self.links.get(stream) {
            link.process(response.bytes);
        }
        let mut groups = FxHashSet::default();
        for ended in response.ended {
            self.ended(address, stream, ended, &mut groups);
        }
        groups.into_iter().for_each(|group| self.register_waiting(group));
        for progress in response.progress {
            self.progress(address, stream, &progress);
        }
    }

    fn deliver(&mut self, address: &Address, packed: &[u8]) {
        for delivery in deliveries(packed) {
            let Ok((ids, delivery)) = delivery else {
                tracing::warn!(node = %address, "malformed delivery; moving watches to another replica");
                return self.move_all(address);
            };
            // The watches that share an event agree in `keys_only`.
            let mut shared = None;
            for watch_id in ids.iter() {
                let Some(id) = self.by_watch_id.get(&watch_id).copied() else { continue };
                let Some(registration) = self.registrations.get_mut(&id) else { continue };
                let delivered =
                    shared.get_or_insert_with(|| Delivered::of(&delivery, registration.spec.keys_only));
                let full = registration.deliver(delivered);
                self.pause_inboxes(id, full);
            }
        }
    }

    /// Pauses full inboxes: they leave their registration until they have capacity again.
    fn pause_inboxes(&mut self, id: u64, full: Vec<Arc<EventInbox>>) {
        if full.is_empty() {
            return;
        }
        let Some(registration) = self.registrations.get(&id) else { return };
        for inbox in full {
            self.by_inbox.remove(&inbox.id);
            let spec = registration.spec.clone();
            let generation = registration.generation;
            self.paused.insert(inbox.id, (inbox, spec, generation));
        }
        if registration.is_unused() {
            self.remove(id);
        }
    }

    /// Handles watches that a node has ended. Adds the groups whose watches need another node to `groups`.
    fn ended(&mut self, address: &Address, stream: u64, ended: WatchEnded, groups: &mut FxHashSet<u32>) {
        if ended.watch_ids.is_empty() {
            return self.move_all(address);
        }
        let code = ended.code();
        let failure = ended.failure.unwrap_or_default();
        let error = match code {
            Code::IndexAhead => Error::refused_with(code, &failure.message),
            Code::WrongShard | Code::AbovePartition => Error::refused(code),
            _ => Error::from(failure),
        };
        for watch_id in ended.watch_ids {
            let Some(id) = self.by_watch_id.remove(&watch_id) else { continue };
            if let Some(link) = self.links.get(stream) {
                link.ended();
            }
            let Some(registration) = self.registrations.get(&id) else { continue };
            groups.insert(registration.spec.group);
            let is_of_keyspace = registration.spec.is_of_keyspace();
            self.set_location(id, Location::Nowhere);
            match (code, error.reason()) {
                (Code::Compacted, _) => self.history_is_gone(id, address),
                (Code::WrongShard, _) | (_, Reason::WrongShard) if is_of_keyspace => {
                    self.locate(id, Lookup::Fresh)
                }
                _ if error.code().is_some() => self.fail(id, &error),
                (_, Reason::WrongShard | Reason::InvalidArgument | Reason::Internal | Reason::Forbidden) => {
                    self.fail(id, &error)
                }
                _ => self.displace(id, address, error.retry_after().unwrap_or_default()),
            }
        }
    }

    /// Handles a progress report. It counts only for the watches of its stream: another stream to the same node may
    /// have a backlog.
    fn progress(&mut self, address: &Address, stream: u64, progress: &WatchProgress) {
        let Some(assignment) = self.assignments.get(&progress.group_id) else { return };
        let ids: Vec<u64> = assignment.registrations.iter().copied().collect();
        let is_behind = progress.lag_ms > LAG_MAX_MS;
        let must_move = is_behind && self.has_other(progress.group_id, address);
        for id in ids {
            let Some(registration) = self.registrations.get_mut(&id).filter(|found| found.is_on(stream))
            else {
                continue;
            };
            registration.passed(progress.index);
            if must_move {
                self.displace(id, address, LAG_PAUSE);
            }
        }
        self.register_waiting(progress.group_id);
    }

    fn tick(&mut self, now: Instant) {
        for address in self.links.silent(now) {
            if self.shared.channels.is_transferring(&address) {
                continue;
            }
            tracing::debug!(node = %address, "no response on a stream of watches; moving them");
            self.move_all(&address);
        }
        // These watches resume on the same node.
        for stream in self.links.take_replaced() {
            self.on_stream(stream).into_iter().for_each(|id| self.leave(id));
        }
        self.leave_relays();
        self.register_all_waiting();
        self.fail_back(now);
    }
}
