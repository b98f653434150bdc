//! Storage quotas: refuses writes that add data to a keyspace that has reached its quota. Like a full node, a full
//! keyspace keeps a `reserve` for the writes that keep applications alive, and a transaction or batch gets `credit` for
//! the bytes that it removes. The deduplication cache (`answers`) has a limit of its own.
//!
//! The leader of a shard decides, by the last known sizes of the other shards. The state machine cannot: it knows only
//! its own shard, and replicas free removed directories at different times. `control` fetches sizes only for keyspaces
//! in use.

mod answers;
mod credit;
mod reserve;

pub(crate) use credit::Reservation;

use crate::admission::{self, scope};
use credit::{Reservations, Use};
use dtkv_contract::cost::grows;
use dtkv_contract::packed::{self, Kind, Op, single_ops};
use dtkv_contract::v1::Keyspace;
use dtkv_contract::v1::failure::Reason;
use dtkv_node_base::clock;
use dtkv_node_base::failure::Failure;
use dtkv_node_base::ids::GroupId;
use dtkv_node_base::planted::{self, Mistake};
use dtkv_node_machine::tree::{Demand, NetGrowth, Tree};
use dtkv_node_raft::group::Group;
use dtkv_node_raft::store::Store;
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use prost::Message;
use reserve::Reserve;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How often the sizes of shards on this node are read again.
const LOCAL_INTERVAL: Duration = Duration::from_millis(10);
/// For how long after a write the sizes of shards on other nodes are fetched.
const IN_USE: Duration = Duration::from_secs(60);

/// Checks writes against the quotas.
pub(crate) struct Quotas {
    store: Store,
    refusals: IntCounterVec,
    /// The keyspaces with a quota to which this node was asked to write, by name.
    by_name: Mutex<BTreeMap<String, Usage>>,
    reservations: Reservations,
}

#[derive(Default)]
struct Usage {
    sizes: Sizes,
    /// When a write last refreshed the sizes of the local replicas.
    refreshed_at: Option<Instant>,
    /// The state of the reserve, while the keyspace is full.
    reserve: Option<Reserve>,
}

/// The sizes of shards, by group id. In a request, all sizes are 0.
#[derive(Message)]
pub(crate) struct Sizes {
    #[prost(btree_map = "uint32, uint64", tag = "1")]
    keys: BTreeMap<u32, u64>,
    #[prost(btree_map = "uint32, uint64", tag = "2")]
    answers: BTreeMap<u32, u64>,
    #[prost(btree_map = "uint32, uint32", tag = "3")]
    levels: BTreeMap<u32, u32>,
    #[prost(btree_map = "uint32, uint64", tag = "4")]
    markers: BTreeMap<u32, u64>,
}

impl Sizes {
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    fn set(&mut self, id: u32, Used { keys, answers, markers, level }: Used) {
        self.levels.extend(level.map(|level| (id, level)));
        self.keys.insert(id, keys);
        self.answers.insert(id, answers);
        self.markers.insert(id, markers);
    }

    fn iter(&self) -> impl Iterator<Item = (u32, Used)> {
        self.keys.iter().map(|(id, keys)| {
            let size = |sizes: &BTreeMap<u32, u64>| sizes.get(id).copied().unwrap_or(0);
            let level = self.levels.get(id).copied();
            (*id, Used { keys: *keys, answers: size(&self.answers), markers: size(&self.markers), level })
        })
    }

    /// Whether the known size of an ancestor predates its split, and so includes this shard's keys.
    fn is_in_ancestor(&self, first_id: u32, shard: u32) -> bool {
        let has_it = |level: u32| self.levels.get(&(first_id + shard % (1 << level))) == Some(&level);
        shard.checked_ilog2().is_some_and(|highest| (0..=highest).any(has_it))
    }
}

/// The bytes of a shard or a keyspace.
#[derive(Clone, Copy)]
struct Used {
    keys: u64,
    answers: u64,
    /// The part of `answers` that cannot be evicted.
    markers: u64,
    /// The split level of a shard. Nodes up to 0.24.0 report none.
    level: Option<u32>,
}

impl Used {
    fn by(group: &Group) -> Used {
        // Read the level first, because a size from before a split must not be paired with the level after it.
        let level = group.shard().map(|defined| defined.shard.level);
        Used {
            keys: group.used_bytes(),
            answers: group.answers_bytes(),
            markers: group.marker_bytes(),
            level,
        }
    }

    fn is_within_limits(self, keyspace: &Keyspace) -> bool {
        self.keys < keyspace.quota_bytes && !self.is_cache_full(keyspace)
    }
}

impl Usage {
    fn of(&self, keyspace: &Keyspace) -> Used {
        let first_id = keyspace.group_id(0);
        let counts =
            |id: u32| keyspace.growth.is_none() || !self.sizes.is_in_ancestor(first_id, id - first_id);
        let sum = |sizes: &BTreeMap<u32, u64>| {
            sizes.range(keyspace.group_ids()).filter(|(id, _)| counts(**id)).map(|(_, bytes)| bytes).sum()
        };
        let Sizes { keys, answers, markers, .. } = &self.sizes;
        Used { keys: sum(keys), answers: sum(answers), markers: sum(markers), level: None }
    }

    fn drop_outdated_reserve(&mut self, keyspace: &Keyspace) {
        let used = self.of(keyspace).keys;
        self.reserve.take_if(|reserve| !reserve.lasts(keyspace.quota_bytes, used));
    }
}

/// The transaction or batch of a frame in which nothing else can grow the data.
fn only_step(ops: &[u8]) -> Option<Op<'_>> {
    let mut growing = packed::ops(ops).flatten().filter(grows);
    let step = growing.next()?;
    let is_only_step = matches!(step.kind, Kind::Txn | Kind::Batch) && growing.next().is_none();
    is_only_step.then_some(step)
}

/// Whether a frame has several writes that may grow the data, of which a full keyspace might accept one if it came
/// alone.
fn has_acceptable_part(tree: &Tree, ops: &[u8]) -> bool {
    let growing = || packed::ops(ops).flatten().filter(grows);
    let may_be_accepted = |op: Op<'_>| match op.kind {
        // Assume so, because forecasting each would cost too much.
        Kind::Txn | Kind::Batch => true,
        _ => op.ttl_ms.is_none() && tree.is_no_larger(&op),
    };
    growing().nth(1).is_some() && growing().any(may_be_accepted)
}

impl Quotas {
    pub fn new(store: Store, refusals: IntCounterVec) -> Quotas {
        Quotas { store, refusals, by_name: Mutex::default(), reservations: Reservations::default() }
    }

    /// Checks well-formed writes to any group.
    #[inline]
    pub fn check(&self, group: &Group, ops: &[u8]) -> Result<Option<Reservation>, Failure> {
        let catalog = group.is_of_keyspaces().then(|| self.store.catalog());
        let keyspace = catalog.as_ref().and_then(|catalog| catalog.of_group(group.id().0));
        let Some(keyspace) = keyspace.filter(|keyspace| keyspace.quota_bytes > 0) else {
            return self.check_group_cache(group, ops).map(|()| None);
        };
        let keyspace = &*self.store.current_map(keyspace);
        let used = self.usage(keyspace, group);
        self.check_keyspace_cache(keyspace, used, group, ops)?;
        // A follower redirects the write to the leader, which checks it.
        if used.keys < keyspace.quota_bytes || !group.is_leader() {
            return Ok(None);
        }
        // A retry of the write that filled the keyspace must get its cached answer, not a definite failure.
        if scope::first(ops).is_some_and(|scope| group.remembers(&scope)) {
            return Ok(None);
        }
        self.check_keys(keyspace, used.keys, group, ops)
    }

    fn check_keys(
        &self,
        keyspace: &Keyspace,
        used: u64,
        group: &Group,
        ops: &[u8],
    ) -> Result<Option<Reservation>, Failure> {
        let Keyspace { name, quota_bytes, .. } = keyspace;
        if !admission::grows(ops) || planted::has(Mistake::QuotaIgnored) {
            return Ok(None);
        }
        // Check the demand before reserving, so that a writer that keeps being refused cannot block the step that
        // removes its keys.
        if group.demand_of(ops)? != Demand::Growth
            && let Some(reservation) = self.admit_without_growth(keyspace, group, ops)?
        {
            return Ok(Some(reservation));
        }
        if let Some(reservation) = self.take_credit(keyspace, group, ops)? {
            return Ok(Some(reservation));
        }
        let until_then = match group.demand_of(ops)? {
            Demand::Growth => "Until then, it accepts no writes that grow the data",
            _ => "Its reserve for locks and registrations has no room for this write either",
        };
        let message = format!(
            "keyspace {name} uses {used} bytes, and its quota is {quota_bytes}; remove keys or raise the quota. {until_then}"
        );
        // A retry delay asks the client to send the calls of this frame separately.
        let retry_after_ms = group.with_tree(|tree| has_acceptable_part(tree, ops))?.0.then_some(1);
        Err(Failure { retry_after_ms, ..self.exceeded(keyspace, group, message) })
    }

    /// Admits values that are no larger than those they replace, and the locks and registrations that fit into the reserve.
    fn admit_without_growth(
        &self,
        keyspace: &Keyspace,
        group: &Group,
        ops: &[u8],
    ) -> Result<Option<Reservation>, Failure> {
        // Reserve first, so that no step can remove the keys between the forecast and the reservation.
        let reservation = self.reservations.reserve(group, ops, Use::Overwrite)?;
        let is_admitted = group.demand_of(ops)? != Demand::Growth
            && self.take_reserve(keyspace, group.bytes_added_by(ops)?, ops);
        Ok(is_admitted.then_some(reservation))
    }

    /// Admits a transaction or a batch whose net effect does not grow the data.
    fn take_credit(
        &self,
        keyspace: &Keyspace,
        group: &Group,
        ops: &[u8],
    ) -> Result<Option<Reservation>, Failure> {
        let Some(step) = only_step(ops) else { return Ok(None) };
        // Reserve first, so that no other step can be applied between the forecast and the reservation.
        let reservation = self.reservations.reserve(group, ops, Use::Credit)?;
        // A write in flight can make a transaction take its other branch, so the reserve must cover that one.
        let is_admitted = match group.with_tree(|tree| tree.net_growth(&step))?.0 {
            Some(NetGrowth { expected: 0, otherwise, .. }) => self.take_reserve(keyspace, otherwise, ops),
            _ => false,
        };
        if is_admitted {
            return Ok(Some(reservation));
        }
        reservation.cancel();
        Ok(None)
    }

    fn exceeded(&self, keyspace: &Keyspace, group: &Group, message: String) -> Failure {
        self.refusals.with_label_values(&[&keyspace.name]).inc();
        group.refuse_write(Failure::new(Reason::QuotaExceeded, message))
    }

    fn take_reserve(&self, keyspace: &Keyspace, added: u64, ops: &[u8]) -> bool {
        let has_lock = single_ops(ops).any(|op| op.kind == Kind::TryLock);
        let mut all = self.by_name.lock();
        let usage = all.entry(keyspace.name.clone()).or_default();
        let used = usage.of(keyspace).keys;
        usage.reserve.get_or_insert_with(|| Reserve::new(keyspace.quota_bytes)).admit(used, added, has_lock)
    }

    fn usage(&self, keyspace: &Keyspace, own: &Group) -> Used {
        let now = clock::now();
        let own_bytes = Used::by(own);
        let mut all = self.by_name.lock();
        if let Some(usage) = all.get_mut(&keyspace.name) {
            usage.sizes.set(own.id().0, own_bytes);
            let used = usage.of(keyspace);
            // Refresh the sizes before any refusal, because the caller may just have freed space.
            if usage.refreshed_at.is_some_and(|at| now < at + LOCAL_INTERVAL)
                && used.is_within_limits(keyspace)
            {
                return used;
            }
        }
        drop(all);
        let local = self.sizes(keyspace.group_ids(), |group| group.id() == own.id() || group.is_ready());
        let mut all = self.by_name.lock();
        let usage = all.entry(keyspace.name.clone()).or_default();
        local.iter().for_each(|(id, used)| usage.sizes.set(id, used));
        usage.refreshed_at = Some(now);
        usage.drop_outdated_reserve(keyspace);
        usage.of(keyspace)
    }

    fn sizes(&self, ids: impl Iterator<Item = u32>, counts: impl Fn(&Group) -> bool) -> Sizes {
        let groups = ids.filter_map(|id| self.store.group(GroupId(id)).ok()).filter(counts);
        let mut sizes = Sizes::default();
        groups.for_each(|group| sizes.set(group.id().0, Used::by(&group)));
        sizes
    }

    /// Answers a peer's request: the sizes of those shards in it that this node leads.
    pub fn led_sizes(&self, question: Sizes) -> Sizes {
        self.sizes(question.keys.into_keys(), |group| group.is_leader() && group.is_ready())
    }

    /// The shards whose sizes must be fetched from other nodes. Also forgets destroyed keyspaces. A full keyspace
    /// always counts as in use, so that stale sizes refuse no write.
    pub fn wanted_sizes(&self) -> Sizes {
        self.reservations.trim(|id| self.store.group(id).ok());
        let catalog = self.store.catalog();
        let mut wanted = Sizes::default();
        self.by_name.lock().retain(|name, usage| {
            let Some(keyspace) = catalog.named(name).filter(|keyspace| keyspace.quota_bytes > 0) else {
                let _ = self.refusals.remove_label_values(&[name]);
                return false;
            };
            let keyspace = &*self.store.current_map(keyspace);
            usage.sizes.levels.retain(|id, _| keyspace.group_ids().contains(id));
            usage.sizes.keys.retain(|id, _| keyspace.group_ids().contains(id));
            usage.sizes.answers.retain(|id, _| keyspace.group_ids().contains(id));
            usage.sizes.markers.retain(|id, _| keyspace.group_ids().contains(id));
            usage.drop_outdated_reserve(keyspace);
            if usage.refreshed_at.is_some_and(|at| at.elapsed() < IN_USE)
                || !usage.of(keyspace).is_within_limits(keyspace)
            {
                wanted.keys.extend(keyspace.group_ids().map(|id| (id, 0)));
            }
            true
        });
        let local = self.sizes(wanted.keys.keys().copied(), Group::is_ready);
        wanted.keys.retain(|id, _| !local.keys.contains_key(id));
        self.record_sizes(local);
        wanted
    }

    pub fn record_sizes(&self, sizes: Sizes) {
        let catalog = self.store.catalog();
        let mut all = self.by_name.lock();
        for (id, used) in sizes.iter() {
            if let Some(usage) = catalog.of_group(id).and_then(|keyspace| all.get_mut(&keyspace.name)) {
                usage.sizes.set(id, used);
            }
        }
    }
}
