//! One watch on a node, shared by identical watches of this client.

use super::cursor::Cursor;
use super::inbox::{EventInbox, StateInbox};
use super::search::Search;
use super::{Change, Event, EventKind, Presence, State};
use crate::channel::Address;
use crate::error::Error;
use crate::group::{Group, Name};
use crate::packed::delivery::{Delivery, DeliveryKind};
use crate::v1;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The key to watch, with options.
#[derive(Clone, Debug)]
pub(crate) struct Spec {
    pub name: Name,
    /// In a keyspace, the shard that has the key; 0 until it is known.
    pub group: u32,
    pub stamp: u64,
    pub key: Bytes,
    pub keys_only: bool,
    /// Numbers of the kinds; empty for all.
    pub kinds: Vec<i32>,
}

impl Spec {
    pub fn new(group: &Group, key: Bytes, keys_only: bool, kinds: Vec<i32>) -> Spec {
        Spec { name: group.name(), group: group.id(), stamp: 0, key, keys_only, kinds }
    }

    pub fn is_of_keyspace(&self) -> bool {
        matches!(self.name, Name::Keyspace(_))
    }

    /// The fields that identify a watch. They exclude the shard, so a watch stays the same when its key moves to
    /// another.
    fn identity(&self) -> (&Name, &Bytes, bool, &[i32]) {
        (&self.name, &self.key, self.keys_only, &self.kinds)
    }
}

impl PartialEq for Spec {
    fn eq(&self, other: &Spec) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for Spec {}

impl Hash for Spec {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

/// Where a watch is registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// Nowhere; the watch waits for a node.
    Nowhere,
    /// The registration was sent to this node. `is_created` once the node has confirmed it.
    At { address: Address, stream: u64, watch_id: u32, is_created: bool },
    /// Nowhere; the client reads the current state, because events are missing, or looks for the shard.
    Resyncing,
}

/// The inboxes that share the watch, by id, and its position.
pub(super) enum Audience {
    /// `known` is the index that the caller passed in the options.
    State {
        known: Option<u64>,
        last: Option<State>,
        inboxes: BTreeMap<u64, Arc<StateInbox>>,
    },
    Events {
        cursor: Cursor,
        inboxes: BTreeMap<u64, Arc<EventInbox>>,
    },
}

pub(super) struct Registration {
    pub spec: Spec,
    pub location: Location,
    pub audience: Audience,
    /// The search for a replica with enough history, while there is one.
    pub search: Option<Search>,
    /// Generation of the group to which the indexes belong; 0 if unknown.
    pub generation: u64,
}

/// A delivery in the form for callers, created once for all inboxes.
pub(super) enum Delivered {
    State(State),
    Event(Change),
}

impl Delivered {
    /// Copies key and value, so that a buffered change does not keep a whole response in memory.
    pub fn of(delivery: &Delivery<'_>, keys_only: bool) -> Delivered {
        let bytes = Bytes::from([delivery.key, delivery.value].concat());
        let value = bytes.slice(delivery.key.len()..);
        let kind = match delivery.kind {
            DeliveryKind::StateNotExists => return Delivered::state(delivery, Presence::NotExists),
            DeliveryKind::StateValue => return Delivered::state(delivery, Presence::Value(value)),
            DeliveryKind::StateDirectory => return Delivered::state(delivery, Presence::Directory),
            DeliveryKind::Put => EventKind::Put,
            DeliveryKind::Remove => EventKind::Remove,
            DeliveryKind::Expire => EventKind::Expire,
            DeliveryKind::Mkdir => EventKind::Mkdir,
        };
        Delivered::Event(Change::Event(Event {
            kind,
            key: bytes.slice(..delivery.key.len()),
            value: (kind == EventKind::Put && !keys_only).then_some(value),
            dir: delivery.dir,
            index: delivery.index,
            time_ms: delivery.time_ms,
            prev_index: delivery.prev_index,
        }))
    }

    fn state(delivery: &Delivery<'_>, presence: Presence) -> Delivered {
        Delivered::State(State { index: delivery.index, presence })
    }
}

impl Registration {
    /// The request that registers the watch.
    pub fn create(&mut self, watch_id: u32) -> v1::WatchCreate {
        let (mode, index) = match &mut self.audience {
            Audience::State { known, last, .. } => {
                (v1::WatchMode::WatchState, last.as_ref().map(|last| last.index).or(*known))
            }
            Audience::Events { cursor, .. } => (v1::WatchMode::WatchEvents, cursor.register()),
        };
        v1::WatchCreate {
            watch_id,
            group_id: self.spec.group,
            key: self.spec.key.clone(),
            mode: mode.into(),
            index,
            keys_only: self.spec.keys_only,
            kinds: self.spec.kinds.clone(),
            generation: self.generation,
            shard_stamp: self.spec.stamp,
        }
    }

    /// Records that a node has confirmed the registration. Returns true if the group was created again since the last
    /// one, so that events are missing.
    pub fn created(&mut self, created: &v1::WatchCreated) -> bool {
        let known = std::mem::replace(&mut self.generation, created.generation);
        let is_another = known != 0 && created.generation != known;
        if let Location::At { is_created, .. } = &mut self.location {
            *is_created = true;
        }
        match &mut self.audience {
            Audience::State { known, last, inboxes } if is_another => {
                *known = None;
                *last = None;
                inboxes.values().for_each(|inbox| inbox.forget());
                false
            }
            Audience::State { .. } => false,
            Audience::Events { .. } if is_another => true,
            Audience::Events { cursor, inboxes } => {
                cursor.registered(created.index);
                inboxes.values().for_each(|inbox| inbox.begun(created.index));
                false
            }
        }
    }

    /// Puts a delivery into the inboxes. Returns those that are full.
    pub fn deliver(&mut self, delivered: &Delivered) -> Vec<Arc<EventInbox>> {
        match (&mut self.audience, delivered) {
            (Audience::State { last, inboxes, .. }, Delivered::State(state)) => {
                if last.as_ref().is_none_or(|last| state.index > last.index) {
                    *last = Some(state.clone());
                    inboxes.values().for_each(|inbox| inbox.put(state));
                }
                Vec::new()
            }
            (Audience::Events { cursor, inboxes }, Delivered::Event(change @ Change::Event(event))) => {
                let before = *cursor;
                if !cursor.take(event.index) {
                    return Vec::new();
                }
                self.search = None;
                take_full(inboxes, change, before)
            }
            _ => Vec::new(),
        }
    }

    /// Delivers the current state, because events are missing. Returns the inboxes that are full.
    pub fn resynced(&mut self, index: u64, change: &Change) -> Vec<Arc<EventInbox>> {
        let Audience::Events { cursor, inboxes } = &mut self.audience else { return Vec::new() };
        let before = *cursor;
        *cursor = Cursor::new(Some(index + 1));
        self.search = None;
        take_full(inboxes, change, before)
    }

    /// The node has sent every event up to this index.
    pub fn passed(&mut self, index: u64) {
        let is_created = matches!(self.location, Location::At { is_created: true, .. });
        if is_created
            && let Audience::Events { cursor, .. } = &mut self.audience
            && cursor.passed(index)
        {
            self.search = None;
        }
    }

    /// Whether the watch is registered on this stream.
    pub fn is_on(&self, number: u64) -> bool {
        matches!(self.location, Location::At { stream, .. } if stream == number)
    }

    pub fn is_unused(&self) -> bool {
        match &self.audience {
            Audience::State { inboxes, .. } => inboxes.is_empty(),
            Audience::Events { inboxes, .. } => inboxes.is_empty(),
        }
    }

    pub fn remove(&mut self, inbox: u64) {
        match &mut self.audience {
            Audience::State { inboxes, .. } => drop(inboxes.remove(&inbox)),
            Audience::Events { inboxes, .. } => drop(inboxes.remove(&inbox)),
        }
    }

    pub fn inbox_ids(&self) -> Vec<u64> {
        match &self.audience {
            Audience::State { inboxes, .. } => inboxes.keys().copied().collect(),
            Audience::Events { inboxes, .. } => inboxes.keys().copied().collect(),
        }
    }

    /// Ends all watches with an error.
    pub fn fail(&self, error: &Error) {
        match &self.audience {
            Audience::State { inboxes, .. } => inboxes.values().for_each(|inbox| inbox.fail(error.clone())),
            Audience::Events { inboxes, .. } => inboxes.values().for_each(|inbox| inbox.fail(error.clone())),
        }
    }
}

/// Puts a change into the inboxes. Removes and returns those that are full.
fn take_full(
    inboxes: &mut BTreeMap<u64, Arc<EventInbox>>,
    change: &Change,
    before: Cursor,
) -> Vec<Arc<EventInbox>> {
    inboxes.extract_if(.., |_, inbox| !inbox.put(change, before)).map(|(_, inbox)| inbox).collect()
}
