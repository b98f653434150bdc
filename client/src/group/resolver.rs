//! A cache of a keyspace's shard map. Concurrent calls share one lookup (singleflight), and the map is replaced when
//! the keyspace changes.

use super::Group;
use super::map::{Map, Shard};
use crate::channel::call_error;
use crate::dispatch::frame::Waiter;
use crate::dispatch::lane::LaneKind;
use crate::dispatch::stamp::{MapOwner, Stamp};
use crate::dispatch::{Handle, Shared, dropped, ended};
use crate::error::Error;
use crate::keyspace::check_name;
use crate::packed::Op;
use crate::retry;
use crate::route::Hop;
use crate::v1::failure::Reason;
use crate::v1::keyspace::Kind;
use crate::v1::{GetKeyspaceRequest, Keyspace};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use std::mem::take;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

const ATTEMPT_MAX: Duration = Duration::from_secs(2);
/// Background revalidations cause at most one lookup in this time.
const REVALIDATE_INTERVAL: Duration = Duration::from_secs(1);
/// The retry delay if a fresh lookup returns the same map. A shard can change, and refuse calls, before the catalog
/// does.
const UNCHANGED_PAUSE: Duration = Duration::from_millis(50);
/// Resolution of the deadlines of waiting calls.
const TICK: Duration = Duration::from_millis(10);

/// How recent a map must be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The client's cached map.
    Cached,
    /// From a node's copy of the catalog.
    Recent,
    /// From the catalog, if it can be read.
    Fresh,
}

type Then = Box<dyn FnOnce(Result<Arc<Map>, Error>) + Send>;

#[derive(Default)]
struct Resolvers(Mutex<FxHashMap<Arc<str>, Arc<Resolver>>>);

/// Resolves one keyspace name. A client has one resolver for each name.
pub(crate) struct Resolver {
    pub name: Arc<str>,
    this: Weak<Resolver>,
    shared: Arc<Shared>,
    client: Weak<Handle>,
    maps: Maps,
    /// The version of the map that calls use. While it is 0, they wait in order.
    current: AtomicUsize,
    state: Mutex<State>,
}

/// An append-only list of the maps by version, from 1. Like lanes they are never removed, so calls borrow one without a
/// lock or a reference count.
#[derive(Default)]
struct Maps([OnceLock<Box<[Slot]>>; 32]);

type Slot = OnceLock<Arc<Map>>;

impl Maps {
    #[inline]
    fn slot(&self, version: usize) -> Option<&Slot> {
        let row = version.checked_ilog2()?;
        self.0.get(row as usize)?.get_or_init(|| vec![Slot::new(); 1 << row].into()).get(version - (1 << row))
    }

    #[inline]
    fn get(&self, version: usize) -> Option<&Arc<Map>> {
        self.slot(version)?.get()
    }
}

#[derive(Default)]
struct State {
    /// The highest version.
    latest: usize,
    /// Calls with their deadlines, which no lookup has taken yet.
    waiting: Vec<(Instant, Then)>,
    wants_fresh: bool,
    is_running: bool,
    revalidated_at: Option<Instant>,
}

impl Resolver {
    pub fn of(handle: &Arc<Handle>, name: &str) -> Arc<Resolver> {
        let all = handle.part(Resolvers::default);
        let mut all = all.0.lock();
        if let Some(known) = all.get(name) {
            return known.clone();
        }
        let made = Arc::new_cyclic(|this| Resolver {
            name: name.into(),
            this: this.clone(),
            shared: handle.shared().clone(),
            client: Arc::downgrade(handle),
            maps: Maps::default(),
            current: AtomicUsize::new(0),
            state: Mutex::default(),
        });
        all.insert(made.name.clone(), made.clone());
        made
    }

    #[inline]
    pub fn current(&self) -> Option<&Arc<Map>> {
        self.maps.get(self.current.load(Ordering::Acquire))
    }

    /// Calls `then` with the map, in the order of the calls.
    pub fn with_map(&self, lookup: Lookup, deadline: Instant, then: Then) {
        let mut state = self.state.lock();
        if let (Lookup::Cached, Some(map)) = (lookup, self.current()) {
            drop(state);
            return then(Ok(map.clone()));
        }
        state.waiting.push((deadline, then));
        state.wants_fresh |= lookup == Lookup::Fresh;
        self.start(&mut state);
    }

    pub async fn map(&self, lookup: Lookup, deadline: Instant) -> Result<Arc<Map>, Error> {
        if let (Lookup::Cached, Some(map)) = (lookup, self.current()) {
            return Ok(map.clone());
        }
        let (caller, answer) = oneshot::channel();
        self.with_map(lookup, deadline, Box::new(|map| drop(caller.send(map))));
        answer.await.unwrap_or_else(|_| Err(ended().of_read()))
    }

    /// The map for another attempt, after a shard of `tried` has refused a request with `cause`.
    pub async fn after(&self, tried: &Arc<Map>, cause: &Error, deadline: Instant) -> Result<Arc<Map>, Error> {
        let is_replaced = self.current().is_some_and(|map| !Arc::ptr_eq(map, tried));
        match self.map(if is_replaced { Lookup::Cached } else { Lookup::Fresh }, deadline).await {
            _ if deadline <= Instant::now() => Err(Error::did_not_happen(cause.reason(), cause.message())
                .context(format!("keyspace {} is not as its catalog describes it", self.name))),
            map => map,
        }
    }

    fn start(&self, state: &mut State) {
        if !state.is_running
            && let Some(this) = self.this.upgrade()
        {
            state.is_running = true;
            self.shared.runtime.spawn(async move { this.run().await });
        }
    }

    /// Looks the name up until no call waits.
    async fn run(&self) {
        let mut asking = Vec::new();
        let mut attempt = 0;
        let mut failure = Error::did_not_happen(Reason::Timeout, "no node has answered in time");
        loop {
            // Only calls that began before this lookup get its error. The keyspace may be created before later ones
            // begin.
            asking.append(&mut self.state.lock().waiting);
            let mut lookup = pin!(self.look_up(attempt));
            let found = loop {
                match timeout(TICK, &mut lookup).await {
                    Ok(found) => break found,
                    Err(_) => self.expire(&mut asking, &failure),
                }
            };
            match found {
                Ok(keyspace) => {
                    attempt = 0;
                    self.publish(self.install(keyspace), take(&mut asking));
                }
                Err(error) if retry::may_succeed_later(&error) => {
                    attempt += 1;
                    failure = error;
                }
                Err(error) => {
                    if error.reason() == Reason::KeyspaceNotFound {
                        let known = self.maps.get(self.current.swap(0, Ordering::AcqRel));
                        known
                            .into_iter()
                            .flat_map(|map| &map.shards)
                            .flat_map(|shard| &shard.stamp)
                            .for_each(|stamp| stamp.mark_outdated());
                    }
                    asking.drain(..).for_each(|(_, then)| then(Err(error.clone())));
                }
            }
            let mut state = self.state.lock();
            if asking.is_empty() && state.waiting.is_empty() {
                state.is_running = false;
                return;
            }
        }
    }

    fn expire(&self, asking: &mut Vec<(Instant, Then)>, failure: &Error) {
        let now = Instant::now();
        let later: Vec<_> =
            self.state.lock().waiting.extract_if(.., |(deadline, _)| *deadline <= now).collect();
        for (_, then) in asking.extract_if(.., |(deadline, _)| *deadline <= now).chain(later) {
            then(Err(failure.context(format!("cannot look up keyspace {}", self.name))));
        }
    }

    async fn look_up(&self, attempt: u32) -> Result<Keyspace, Error> {
        check_name(&self.name).map_err(Error::invalid)?;
        if attempt > 0 {
            sleep(retry::delay(attempt)).await;
        }
        // After a failure, accept a node's copy, because the catalog may have no quorum.
        let fresh = take(&mut self.state.lock().wants_fresh) && attempt == 0;
        let until = Instant::now() + ATTEMPT_MAX;
        let found =
            self.shared.ask_one_node(until, until, |hop, left| self.fetch_entry(hop, left, fresh)).await?;
        if !found.is_valid() || found.name != *self.name || found.kind != i32::from(Kind::Tree) {
            let name = &self.name;
            return Err(Error::invalid(format!(
                "this client does not know the kind or shape of keyspace {name}; update it"
            )));
        }
        if fresh && self.current().is_some_and(|map| map.keyspace == found) {
            sleep(UNCHANGED_PAUSE).await;
        }
        Ok(found)
    }

    async fn fetch_entry(&self, hop: Hop, left: Duration, fresh: bool) -> Result<Keyspace, Error> {
        let mut request = hop.request(GetKeyspaceRequest { name: self.name.to_string(), fresh });
        request.set_timeout(left);
        match self.shared.channels.admin(&hop.address)?.get_keyspace(request).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) if status.code() == tonic::Code::Unimplemented => Err(Error::did_not_happen(
                Reason::KeyspaceNotFound,
                format!(
                    "{} has no keyspaces; upgrade all nodes to 0.22.0 or later, or name a group",
                    hop.address
                ),
            )),
            Err(status) => Err(call_error(&hop.address, &status).of_read()),
        }
    }

    /// Returns the version of the map for this entry of the catalog.
    fn install(&self, keyspace: Keyspace) -> usize {
        let latest = self.state.lock().latest;
        let current = self.current();
        if current.is_some_and(|map| map.keyspace == keyspace) {
            return latest;
        }
        let earlier = self.maps.get(latest).into_iter().flat_map(|map| &map.shards);
        let unused = earlier.map(|shard| shard.lanes.write().raise_numbers(0)).max().unwrap_or(0);
        let mut old: Vec<&Shard> = current.into_iter().flat_map(|map| &map.shards).collect();
        let shard = |number| {
            let id = keyspace.group_id(number);
            let stamp = keyspace.stamp(number);
            if let Some(at) = old.iter().position(|old| (old.id(), old.stamp_value()) == (id, stamp)) {
                return old.swap_remove(at).clone();
            }
            let lanes = self.shared.lanes(id);
            // A new shard may have inherited the sessions of an old one, and would mistake a lower sequence number for
            // a retry.
            lanes.write().raise_numbers(unused);
            Shard { lanes, stamp: Some(Arc::new(Stamp::new(stamp, self.this.clone()))) }
        };
        let shards = (0..keyspace.shards).map(shard).collect();
        if let Some(slot) = self.maps.slot(latest + 1) {
            slot.get_or_init(|| Arc::new(Map { keyspace, shards }));
        }
        self.state.lock().latest = latest + 1;
        if current.is_some() {
            self.current.store(latest + 1, Ordering::Release);
        }
        old.iter().flat_map(|shard| &shard.stamp).for_each(|stamp| stamp.mark_outdated());
        latest + 1
    }

    /// Serves the waiting calls. A first map becomes current only after all of them, so that no call overtakes them.
    fn publish(&self, version: usize, mut calls: Vec<(Instant, Then)>) {
        loop {
            for (_, then) in calls {
                then(self.maps.get(version).cloned().ok_or_else(Error::wrong_shard));
            }
            let mut state = self.state.lock();
            if state.waiting.is_empty() || self.current().is_some() {
                return self.current.store(version, Ordering::Release);
            }
            calls = take(&mut state.waiting);
        }
    }
}

impl MapOwner for Resolver {
    fn keyspace_name(&self) -> &str {
        &self.name
    }

    fn revalidate(&self) {
        let mut state = self.state.lock();
        if state.revalidated_at.is_none_or(|at| at.elapsed() >= REVALIDATE_INTERVAL) {
            state.revalidated_at = Some(Instant::now());
            self.start(&mut state);
        }
    }

    fn repack(
        &self,
        stamp: &Stamp,
        op: &Op<'_>,
        waiter: Waiter,
        kind: LaneKind,
        deadline: Instant,
        reason: Option<Arc<str>>,
    ) {
        let Some(handle) = self.client.upgrade() else { return waiter.fail(dropped()) };
        let lookup = if stamp.is_outdated() { Lookup::Cached } else { Lookup::Fresh };
        let group = Group::of_keyspace(&handle, &self.name).with_consistency(kind.consistency());
        if let Some(shards) = (Group { reason, ..group }).shards(deadline) {
            shards.send_again(op, waiter, lookup);
        }
    }
}
